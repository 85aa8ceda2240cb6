//! A set: add, remove, and a read of all members in any order.

use super::Model;
use crate::history::{Call, Reply, Value};

/// One set, empty at first. The state has ascending elements.
pub struct Set;

impl Model for Set {
    super::of_elements!();

    fn step(
        &self,
        state: &Box<[Value]>,
        call: &Call,
        reply: Option<&Reply>,
    ) -> Option<Box<[Value]>> {
        match (call, reply) {
            (Call::Read, Some(Reply::Values(read))) => {
                let mut read = read.to_vec();
                read.sort_unstable();
                (*read == **state).then(|| state.clone())
            }
            (Call::Read, _) => Some(state.clone()),
            (Call::Add(value) | Call::Remove(value), reply) => {
                let at = state.binary_search(value);
                let changes = at.is_ok() == matches!(call, Call::Remove(_));
                // A set that answers whether the element was new, or was there, says so with a
                // flag.
                if matches!(reply, Some(Reply::Flag(said)) if *said != changes) {
                    return None;
                }
                Some(match at {
                    _ if !changes => state.clone(),
                    Ok(at) => [&state[..at], &state[at + 1..]].concat().into(),
                    Err(at) => [&state[..at], &[*value], &state[at..]].concat().into(),
                })
            }
            _ => None,
        }
    }
}
