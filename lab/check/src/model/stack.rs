//! A last-in-first-out stack: push ([`Call::Enqueue`]) and pop ([`Call::Dequeue`], nil from an
//! empty one).

use super::{Model, Queue};
use crate::history::{Call, Reply, Value};

/// One stack, empty at first. The state has the top last.
pub struct Stack;

impl Model for Stack {
    super::of_elements!();

    fn step(
        &self,
        state: &Box<[Value]>,
        call: &Call,
        reply: Option<&Reply>,
    ) -> Option<Box<[Value]>> {
        match (call, reply) {
            // It differs from a queue only in where elements are taken.
            (Call::Enqueue(_), _) | (Call::Read, Some(Reply::Values(_))) => {
                Queue.step(state, call, reply)
            }
            _ => super::step_at_end(state, call, reply),
        }
    }
}
