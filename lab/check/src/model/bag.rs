//! An unordered queue: each element comes out once, in any order (RabbitMQ, for one, requeues
//! unacknowledged elements).

use super::{Model, is_read};
use crate::history::{Call, Reply, Value};

/// An unordered queue, initially empty.
pub struct Bag;

impl Model for Bag {
    // Ascending, and how many takes of unknown outcome may have taken any of them: which ones shows
    // when something is missing.
    super::of_calls!((Box<[Value]>, u32));

    fn initial(&self) -> Self::State {
        Default::default()
    }

    fn step(&self, state: &Self::State, call: &Call, reply: Option<&Reply>) -> Option<Self::State> {
        let (inside, loose) = state;
        match (call, reply) {
            (Call::Enqueue(value), _) => {
                let at = inside.partition_point(|other| other < value);
                Some(([&inside[..at], &[*value], &inside[at..]].concat().into(), *loose))
            }
            (Call::Dequeue, Some(Reply::Value(Value::NIL))) => {
                let gone = inside.len() as u32;
                (gone <= *loose).then(|| (Box::default(), loose - gone))
            }
            (Call::Dequeue, Some(Reply::Value(taken))) => {
                let at = inside.binary_search(taken).ok()?;
                Some(([&inside[..at], &inside[at + 1..]].concat().into(), *loose))
            }
            (Call::Dequeue, _) => Some((inside.clone(), loose + 1)),
            (Call::Read, _) => Some(state.clone()),
            _ => None,
        }
    }

    fn held(state: &Self::State) -> usize {
        size_of_val(&*state.0)
    }

    fn reads_only(&self, call: &Call, reply: Option<&Reply>) -> bool {
        is_read(call, reply)
    }
}
