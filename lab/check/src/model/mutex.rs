//! A mutex with fencing: acquire may answer a token, and tokens grow with every acquisition.
//!
//! Any client may release it: a lock that allows this still guarantees mutual exclusion. A release
//! of a free mutex is refused by the model.

use super::Model;
use crate::history::{Call, Reply};

/// One mutex, free at first.
pub struct Mutex;

/// Free or held, with the last token.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Lock {
    /// The mutex is free.
    Free(i64),
    /// The mutex is held.
    Held(i64),
}

impl Model for Mutex {
    super::of_calls!(Lock);

    fn initial(&self) -> Lock {
        Lock::Free(i64::MIN)
    }

    fn step(&self, state: &Lock, call: &Call, reply: Option<&Reply>) -> Option<Lock> {
        match (state, call) {
            (Lock::Free(last), Call::Acquire) => match reply {
                Some(Reply::Number(token)) => (token > last).then_some(Lock::Held(*token)),
                Some(Reply::Flag(false)) => None,
                _ => Some(Lock::Held(*last)),
            },
            // Tried and told that it is taken.
            (Lock::Held(_), Call::Acquire) => {
                (reply == Some(&Reply::Flag(false))).then_some(*state)
            }
            (Lock::Held(last), Call::Release) => Some(Lock::Free(*last)),
            // A read of a lock has no checked result.
            (_, Call::Read) => Some(*state),
            _ => None,
        }
    }

    fn reads_only(&self, call: &Call, reply: Option<&Reply>) -> bool {
        matches!((call, reply), (Call::Acquire, Some(Reply::Flag(false))) | (Call::Read, _))
    }
}
