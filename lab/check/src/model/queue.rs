//! The model of a first-in-first-out queue.
//!
//! A dequeue returns the *head*, which is the oldest element, or nil if the queue is empty. A
//! dequeue that returns a list is a drain. A read returns the head or all elements, and takes
//! nothing.

use super::Model;
use crate::history::{Call, Reply, Value};

/// One queue, empty at first.
pub(crate) struct Queue;

impl Model for Queue {
    type Call = Call;
    type Reply = Reply;
    /// The elements, oldest first.
    type State = Box<[Value]>;

    fn initial(&self) -> Self::State {
        Box::default()
    }

    fn step(&self, state: &Self::State, call: &Call, reply: Option<&Reply>) -> Option<Self::State> {
        let (head, rest) = match state.split_first() {
            Some((head, rest)) => (*head, rest),
            None => (Value::NIL, &[][..]),
        };
        match (call, reply) {
            (Call::Enqueue(value), _) => Some([&state[..], &[*value]].concat().into()),
            // A reply of one value must be the head, and a list must be the whole queue. The arms
            // after these two see only replies that are right or were not recorded.
            (Call::Dequeue | Call::Read, Some(Reply::Value(one))) if *one != head => None,
            (Call::Dequeue | Call::Read, Some(Reply::Values(all))) if all != state => None,
            // A drain leaves the queue empty.
            (Call::Dequeue, Some(Reply::Values(_))) => Some(Box::default()),
            // A dequeue of unknown outcome also takes the head. It may never have taken effect, but
            // the search covers that case by trying to leave the operation out.
            (Call::Dequeue, _) => Some(rest.into()),
            (Call::Read, _) => Some(state.clone()),
            _ => None,
        }
    }

    fn held(state: &Self::State) -> usize {
        size_of_val(&**state)
    }

    fn reads_only(&self, call: &Call, _: Option<&Reply>) -> bool {
        matches!(call, Call::Read)
    }
}
