//! The model of a set: add, remove, and a read of all members in any order.
//!
//! To add a member again, or to remove an absent element, is allowed and changes nothing. Some sets
//! reply with a flag that says whether the operation changed the set; that flag is then checked.

use super::Model;
use crate::history::{Call, Reply, Value};

/// One set, empty at first.
pub(crate) struct Set;

impl Model for Set {
    type Call = Call;
    type Reply = Reply;
    /// The members, ascending, so that equal sets are equal states.
    type State = Box<[Value]>;

    fn initial(&self) -> Self::State {
        Box::default()
    }

    fn step(&self, state: &Self::State, call: &Call, reply: Option<&Reply>) -> Option<Self::State> {
        match (call, reply) {
            (Call::Read, Some(Reply::Values(read))) => {
                // Sort the reply as the state is sorted. Do not remove duplicates: a read that
                // returns a member twice is wrong, and must differ from the state.
                let mut members = read.to_vec();
                members.sort_unstable();
                if *members == **state { Some(state.clone()) } else { None }
            }
            // A read without recorded members agrees with every state.
            (Call::Read, _) => Some(state.clone()),
            (Call::Add(value) | Call::Remove(value), _) => {
                let place = state.binary_search(value);
                let is_member = place.is_ok();
                let changes_set = if matches!(call, Call::Add(_)) { !is_member } else { is_member };
                if let Some(Reply::Flag(reported)) = reply
                    && *reported != changes_set
                {
                    return None;
                }
                if !changes_set {
                    return Some(state.clone());
                }
                // Only two cases are left: the removal of a member (`Ok`), and the addition of a
                // new element (`Err`).
                let after = match place {
                    Ok(at) => [&state[..at], &state[at + 1..]].concat(),
                    Err(at) => [&state[..at], &[*value], &state[at..]].concat(),
                };
                Some(after.into())
            }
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
