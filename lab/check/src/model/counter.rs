//! The model of a counter, with increments and reads.
//!
//! A reply that has a number must be the count after the operation. An increment is often only
//! acknowledged, so the search accepts any other reply, and leaves it to the specification. An
//! increment that overflows an `i64` is impossible.

use super::Model;
use crate::history::{Call, Reply};

/// One counter. Its state is the count.
pub(crate) struct Counter {
    /// The count before the first operation.
    pub(crate) initial: i64,
}

impl Model for Counter {
    type Call = Call;
    type Reply = Reply;
    type State = i64;

    fn initial(&self) -> i64 {
        self.initial
    }

    fn step(&self, state: &i64, call: &Call, reply: Option<&Reply>) -> Option<i64> {
        let after = match call {
            Call::Read => *state,
            Call::Increment(by) => state.checked_add(*by)?,
            _ => return None,
        };
        match reply {
            Some(Reply::Number(reported)) if *reported != after => None,
            _ => Some(after),
        }
    }

    fn reads_only(&self, call: &Call, _: Option<&Reply>) -> bool {
        matches!(call, Call::Read)
    }
}
