//! A versioned register, which counts its writes: each reply contains the version that it wrote or
//! read, as in Jepsen's tests of etcd.
//!
//! The reply to a write or compare-and-set is [`Reply::Number`], its own version; that to a read is
//! `[version value]`. A version of nil is unknown. A deletion resets the version, as in etcd.

use super::{Model, is_read};
use crate::history::{Call, Datum, History, Reply, Value};

/// One such register, at version 0 and without a value at first.
pub struct Versioned<'a> {
    /// Whose values it speaks of.
    pub history: &'a History,
}

impl Versioned<'_> {
    /// The number that a version is, if it is known.
    pub fn number(&self, version: Value) -> Option<i64> {
        match self.history.value(version) {
            Datum::Int(number) => Some(*number),
            _ => None,
        }
    }
}

impl Model for Versioned<'_> {
    super::of_calls!((i64, Value));

    fn initial(&self) -> (i64, Value) {
        (0, Value::NIL)
    }

    fn step(
        &self,
        state: &(i64, Value),
        call: &Call,
        reply: Option<&Reply>,
    ) -> Option<(i64, Value)> {
        let (version, value) = *state;
        let written = |new: Value| match reply {
            Some(Reply::Number(said)) if *said != version + 1 => None,
            _ => Some((version + 1, new)),
        };
        match (call, reply) {
            (Call::Read, Some(Reply::Values(read))) => {
                let [of, read] = read[..] else { return None };
                let right = self.number(of).is_none_or(|of| of == version) && read == value;
                right.then_some(*state)
            }
            (Call::Read, _) => Some(*state),
            (Call::Write(new), _) => written(*new),
            (Call::Cas { expected, .. }, Some(Reply::Flag(false))) => {
                (*expected != value).then_some(*state)
            }
            (Call::Cas { expected, new }, Some(_)) => {
                (*expected == value).then(|| written(*new)).flatten()
            }
            (Call::Cas { expected, new }, None) => {
                if *expected == value {
                    written(*new)
                } else {
                    Some(*state)
                }
            }
            (Call::Delete, _) => Some((0, Value::NIL)),
            _ => None,
        }
    }

    fn reads_only(&self, call: &Call, reply: Option<&Reply>) -> bool {
        is_read(call, reply)
    }
}
