//! Converts versioned registers to plain ones, to check the levels below linearizability.
//!
//! A versioned register counts its writes, and each reply has the version. Values may repeat, but
//! versions do not, so the version becomes the value: a write of "a" that is answered with version
//! 3 writes 3, and a read of `[3 "a"]` reads 3. Version 0 becomes nil, the initial value.
//!
//! A write of unknown outcome has no reply, and so no version. It gets one if a read returns its
//! value with a version that no answered write has. If several such writes have that value, any of
//! them may be the source, so the read is left out and counted in [`Registers::cut`]. Once that
//! count is above 0, the registers can refute a level, but not prove it.
//!
//! A delete resets the version to 0, so versions repeat after it. An answered write without a
//! version leaves a version that no write claims. In both cases a correct read could look like a
//! violation, so all operations on such a key are left out and counted too.
//!
//! The conversion is our own, and takes linear time.

use super::plain::Registers;
use crate::history::{Call, Datum, History, Key, Operation, Outcome, Reply, Value};

type Map<K, V> = hashbrown::HashMap<K, V, foldhash::fast::FixedState>;

/// Converts a history of versioned registers.
pub(super) fn registers(history: &History) -> Registers {
    let mut converter = Converter::new(history);
    for (position, operation) in (0..).zip(&history.operations) {
        // A failed operation did not happen, so leaving it out loses nothing.
        if operation.outcome == Outcome::Failed {
            continue;
        }
        let Some((call, outcome)) = converter.convert(position, operation) else {
            converter.registers.cut += 1;
            continue;
        };
        let converted = Operation { call, outcome, ..operation.clone() };
        converter.registers.history.operations.push(converted);
        converter.registers.origin.push(position);
    }
    converter.finish()
}

struct Converter<'a> {
    history: &'a History,
    registers: Registers,
    /// Each key with each version that the reply to a write reported.
    acknowledged: hashbrown::HashSet<(Key, i64), foldhash::fast::FixedState>,
    /// The key, version and value of each write whose reply reported a version.
    written: hashbrown::HashSet<(Key, i64, Value), foldhash::fast::FixedState>,
    /// The keys with a delete, or with an answered write that has no version. They are left out.
    untracked: hashbrown::HashSet<Key, foldhash::fast::FixedState>,
    /// The positions of the writes of unknown outcome, by key and value.
    unknown_writes: Map<(Key, Value), Vec<u32>>,
    /// The version that a read revealed for a write of unknown outcome, by the write's position.
    revealed: Map<u32, Value>,
}

impl<'a> Converter<'a> {
    /// Indexes the writes first, because a read may come before the write that it saw.
    fn new(history: &'a History) -> Converter<'a> {
        let mut acknowledged = hashbrown::HashSet::default();
        let mut repeated = 0;
        let mut written = hashbrown::HashSet::default();
        let mut untracked = hashbrown::HashSet::default();
        let mut unknown_writes: Map<(Key, Value), Vec<u32>> = Map::default();
        for (position, operation) in (0..).zip(&history.operations) {
            match (&operation.call, &operation.outcome) {
                (
                    Call::Write(value) | Call::Cas { new: value, .. },
                    Outcome::Ok(Reply::Number(version)),
                ) => {
                    // No two writes create the same version, which the values would not show.
                    repeated += usize::from(!acknowledged.insert((operation.key, *version)));
                    written.insert((operation.key, *version, *value));
                }
                (Call::Write(value) | Call::Cas { new: value, .. }, Outcome::Unknown) => {
                    unknown_writes.entry((operation.key, *value)).or_default().push(position);
                }
                // This is a delete, or a write whose reply has no version.
                _ if operation.value_written().is_some() => {
                    untracked.insert(operation.key);
                }
                _ => {}
            }
        }
        let registers = Registers { cut: repeated, ..Registers::none_of(history) };
        Converter {
            history,
            registers,
            acknowledged,
            written,
            untracked,
            unknown_writes,
            revealed: Map::default(),
        }
    }

    /// The call and outcome on a plain register; `None` if the operation must be left out.
    fn convert(&mut self, position: u32, operation: &Operation) -> Option<(Call, Outcome)> {
        if self.untracked.contains(&operation.key) {
            return None;
        }
        match (&operation.call, &operation.outcome) {
            (Call::Read, Outcome::Ok(Reply::Values(reply))) => {
                let seen = self.convert_read(operation.key, reply)?;
                Some((Call::Read, Outcome::Ok(Reply::Value(seen))))
            }
            (Call::Write(_), Outcome::Ok(Reply::Number(version))) => {
                let written = self.intern(Datum::Int(*version));
                Some((Call::Write(written), Outcome::Ok(Reply::Done)))
            }
            // A compare-and-set that created a version has read the version before it.
            (Call::Cas { expected, .. }, Outcome::Ok(Reply::Number(version))) => {
                // A faulty reply may have a version below 1. `max` makes that a read of version 0,
                // and keeps the subtraction from overflowing.
                let seen = self.convert_seen(operation.key, (*version).max(1) - 1, *expected);
                let new = self.intern(Datum::Int(*version));
                let Some(expected) = seen else {
                    // The write that the comparison saw is ambiguous, so the comparison is left
                    // out. The write must stay, because other operations may have read the new
                    // version.
                    self.registers.cut += 1;
                    return Some((Call::Write(new), Outcome::Ok(Reply::Done)));
                };
                Some((Call::Cas { expected, new }, Outcome::Ok(Reply::Flag(true))))
            }
            // The version is not known, so the operation writes a unique placeholder that no read
            // returns. `finish` replaces it if a read reveals the version. A compare-and-set
            // becomes a plain write, because the version that it saw is not known either.
            (Call::Write(_) | Call::Cas { .. }, Outcome::Unknown) => {
                let placeholder =
                    self.intern(Datum::text(format!("written by operation {position}")));
                Some((Call::Write(placeholder), Outcome::Unknown))
            }
            // A read without a result, or a compare-and-set whose comparison failed. Neither names
            // a version.
            _ => None,
        }
    }

    /// The plain value for a read's reply of `[version value]`. It is `None` if the reply has no
    /// version, or does not determine the write that it saw.
    fn convert_read(&mut self, key: Key, reply: &[Value]) -> Option<Value> {
        let [version, value] = *reply else { return None };
        let Datum::Int(version) = *self.history.value(version) else { return None };
        self.convert_seen(key, version, value)
    }

    /// The plain value for a version that an operation saw with `value`. It is `None` if several
    /// writes of unknown outcome may have created that version.
    fn convert_seen(&mut self, key: Key, version: i64, value: Value) -> Option<Value> {
        let is_acknowledged = self.acknowledged.contains(&(key, version));
        // The right value is known for version 0, which is nil, and for the version of an answered
        // write. The version alone would hide that the operation saw another value. So such an
        // operation reads a text that nobody writes, which the checkers report as a violation.
        let needs_answered_write = if version == 0 { value != Value::NIL } else { is_acknowledged };
        if needs_answered_write && !self.written.contains(&(key, version, value)) {
            let text = format!("{} at version {version}", self.history.value(value));
            return Some(self.intern(Datum::text(text)));
        }
        if version == 0 {
            return Some(Value::NIL);
        }
        let seen = self.intern(Datum::Int(version));
        if is_acknowledged {
            return Some(seen);
        }
        // No answered write created the version, so a write of unknown outcome must have.
        match self.unknown_writes.get(&(key, value)).map(Vec::as_slice) {
            // No write explains the read. Keep it, so that the checkers report the violation.
            None | Some([]) => Some(seen),
            // Only this write can have created the version, so `finish` makes it write that
            // version. If its value was seen at two versions, the last one noted here wins, and the
            // reads of the other become a violation. That is right, because one write creates only
            // one version.
            Some([only_write]) => {
                self.revealed.insert(*only_write, seen);
                Some(seen)
            }
            // Any of several writes may be the source, and a wrong guess could invent a violation.
            Some(_) => None,
        }
    }

    /// Gives the writes of unknown outcome the versions that reads have revealed.
    fn finish(mut self) -> Registers {
        let Registers { history, origin, .. } = &mut self.registers;
        for (operation, position) in history.operations.iter_mut().zip(origin.iter()) {
            if let Some(version) = self.revealed.get(position) {
                operation.call = Call::Write(*version);
            }
        }
        self.registers
    }

    fn intern(&mut self, datum: Datum) -> Value {
        Value(self.registers.history.values.intern(datum))
    }
}
