//! A first-in-first-out queue: enqueue, dequeue (nil from an empty one), a drain that takes all at
//! once, and a look at the head or at all of it.

use super::Model;
use crate::history::{Call, Reply, Value};

/// One queue, empty at first.
pub struct Queue;

impl Model for Queue {
    super::of_elements!();

    fn step(
        &self,
        state: &Box<[Value]>,
        call: &Call,
        reply: Option<&Reply>,
    ) -> Option<Box<[Value]>> {
        match (call, reply) {
            (Call::Enqueue(value), _) => Some([&state[..], &[*value]].concat().into()),
            (Call::Dequeue, Some(Reply::Value(taken))) => match state.split_first() {
                Some((head, rest)) if head == taken => Some(rest.into()),
                None if *taken == Value::NIL => Some(Box::default()),
                _ => None,
            },
            (Call::Dequeue, Some(Reply::Values(taken))) => (**taken == **state).then(Box::default),
            (Call::Dequeue, _) => {
                Some(state.split_first().map_or_else(Box::default, |(_, rest)| rest.into()))
            }
            (Call::Read, Some(Reply::Value(seen))) => {
                (state.first().copied().unwrap_or(Value::NIL) == *seen).then(|| state.clone())
            }
            (Call::Read, Some(Reply::Values(seen))) => (**seen == **state).then(|| state.clone()),
            (Call::Read, _) => Some(state.clone()),
            _ => None,
        }
    }
}
