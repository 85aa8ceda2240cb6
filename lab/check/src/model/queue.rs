//! The sequential specification of a first-in-first-out queue.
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

    /// The state after the call; `None` if the call or its reply is impossible in `state`. A
    /// `reply` of `None` means that the outcome is unknown.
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

    /// The bytes on the heap, which count towards the memory limit of the search.
    fn held(state: &Self::State) -> usize {
        size_of_val(&**state)
    }

    /// The search for an order of the operations places these calls as soon as their reply fits,
    /// and tries no other position.
    fn reads_only(&self, call: &Call, _: Option<&Reply>) -> bool {
        matches!(call, Call::Read)
    }
}
