//! An unordered queue: each element comes out once, in any order (RabbitMQ, for one, requeues
//! unacknowledged elements).
//!
//! A dequeue of unknown outcome may have taken any element. Instead of a state for each choice, the
//! model keeps all elements and only counts such dequeues. The count is needed when a later dequeue
//! finds the queue empty: `enqueue 1`, a dequeue that times out, and `dequeue nil` are possible.

use super::Model;
use crate::history::{Call, Reply, Value};

/// An unordered queue, initially empty.
pub struct Bag;

impl Model for Bag {
    type Call = Call;
    type Reply = Reply;
    /// The elements that may be inside, ascending; and how many dequeues of unknown outcome may
    /// have taken one of them.
    type State = (Box<[Value]>, u32);

    fn initial(&self) -> Self::State {
        (Box::default(), 0)
    }

    fn step(&self, state: &Self::State, call: &Call, reply: Option<&Reply>) -> Option<Self::State> {
        let (inside, unknown_dequeues) = state;
        match (call, reply) {
            (Call::Enqueue(value), _) => {
                let at = inside.partition_point(|other| other < value);
                Some(([&inside[..at], &[*value], &inside[at..]].concat().into(), *unknown_dequeues))
            }
            // The queue was empty, so each element must have gone to a dequeue of unknown outcome.
            // Those dequeues are now used up. If there were too few, the reply is impossible.
            (Call::Dequeue, Some(Reply::Value(Value::NIL))) => {
                let unused = unknown_dequeues.checked_sub(inside.len() as u32)?;
                Some((Box::default(), unused))
            }
            // The count stays: each dequeue of unknown outcome may still have taken another
            // element.
            (Call::Dequeue, Some(Reply::Value(taken))) => {
                let at = inside.binary_search(taken).ok()?;
                Some(([&inside[..at], &inside[at + 1..]].concat().into(), *unknown_dequeues))
            }
            // The outcome is unknown, or the reply names no single element. Importers split a call
            // that took several elements into single dequeues.
            (Call::Dequeue, _) => Some((inside.clone(), unknown_dequeues + 1)),
            // The model defines no result for a read, so it accepts any.
            (Call::Read, _) => Some(state.clone()),
            _ => None,
        }
    }

    fn held((inside, _): &Self::State) -> usize {
        size_of_val(&**inside)
    }

    fn reads_only(&self, call: &Call, _: Option<&Reply>) -> bool {
        matches!(call, Call::Read)
    }
}
