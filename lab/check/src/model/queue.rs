//! A first-in-first-out queue.
//!
//! A dequeue returns the *head*, which is the oldest element, or nil if the queue is empty. A
//! dequeue that returns a list is a *drain*, which takes all elements at once. A read returns the
//! head or all elements, and takes nothing.

use super::Model;
use crate::history::{Call, Reply, Value};

/// One queue, empty at first.
pub struct Queue;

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
            // A dequeue or read is impossible if its reply is neither the head nor the whole queue.
            (Call::Dequeue | Call::Read, Some(Reply::Value(one))) if *one != head => None,
            (Call::Dequeue | Call::Read, Some(Reply::Values(all))) if all != state => None,
            (Call::Dequeue, Some(Reply::Values(_))) => Some(Box::default()),
            // A dequeue of unknown outcome also takes the head, if it takes effect at all.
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
