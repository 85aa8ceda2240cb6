//! A versioned register, which counts its writes: each reply contains the version that it wrote or
//! read, as in Jepsen's tests of etcd.
//!
//! A write or compare-and-set is answered with [`Reply::Number`], the version that it created. A
//! read is answered with the list `[version value]`, in which a version of nil is unknown. A
//! deletion resets the version to 0, as in etcd.

use super::Model;
use crate::history::{Call, Datum, History, Reply, Value};

/// One versioned register, at version 0 and without a value at first.
pub(crate) struct Versioned<'a> {
    /// The history. A read's reply has its version as a `Value`, which is an index into the
    /// history's table of values.
    pub(crate) history: &'a History,
}

impl Versioned<'_> {
    /// The version in a read's reply as a number; `None` if it is nil, or anything but an integer.
    pub(crate) fn number(&self, version: Value) -> Option<i64> {
        match self.history.value(version) {
            Datum::Int(number) => Some(*number),
            _ => None,
        }
    }
}

impl Model for Versioned<'_> {
    type Call = Call;
    type Reply = Reply;
    /// The version and the value.
    type State = (i64, Value);

    fn initial(&self) -> (i64, Value) {
        (0, Value::NIL)
    }

    fn step(&self, state: &Self::State, call: &Call, reply: Option<&Reply>) -> Option<Self::State> {
        let (version, value) = *state;
        match (call, reply) {
            (Call::Read, Some(Reply::Values(pair))) => {
                let [version_read, value_read] = pair[..] else { return None };
                // If the reply has no version, only its value is checked.
                let version_agrees = self.number(version_read).is_none_or(|read| read == version);
                if version_agrees && value_read == value { Some(*state) } else { None }
            }
            // A read without a recorded result agrees with every state.
            (Call::Read, _) => Some(*state),
            (Call::Write(new), _) => after_write(version, *new, reply),
            // The comparison holds, so the reply "false" is wrong.
            (Call::Cas { expected, new }, _) if *expected == value => match reply {
                Some(Reply::Flag(false)) => None,
                _ => after_write(version, *new, reply),
            },
            // The comparison fails, so nothing is written and the version stays. The reply must be
            // "false" or unknown.
            (Call::Cas { .. }, None | Some(Reply::Flag(false))) => Some(*state),
            (Call::Delete, _) => Some((0, Value::NIL)),
            _ => None,
        }
    }

    fn reads_only(&self, call: &Call, _: Option<&Reply>) -> bool {
        // A compare-and-set that is answered "false" would qualify too. Leaving it out costs the
        // search time, but changes no verdict.
        matches!(call, Call::Read)
    }
}

/// The state after `new` is written on top of `version`, unless the reply names another version.
fn after_write(version: i64, new: Value, reply: Option<&Reply>) -> Option<(i64, Value)> {
    let next = version + 1;
    match reply {
        Some(Reply::Number(reported)) if *reported != next => None,
        _ => Some((next, new)),
    }
}
