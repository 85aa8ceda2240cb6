//! Matches the valueless writes of a versioned register with the versions that they created.
//!
//! [`super::late`] defines valueless writes. A versioned register counts its writes, so a read of
//! `[4 8]` shows which write stored the 8: the fourth. If no answered write reports version 4, a
//! write of unknown outcome created it.
//!
//! That write took effect before any reply with version 4 or higher arrived. This is the version's
//! *deadline*. The version goes to the last valueless write that was invoked by then. The earlier
//! writes stay free, because lower versions may need them, even versions that nobody has read.
//!
//! The method is our own. Its cost is that of sorting the versions, and of removing one entry from
//! a key's list of valueless writes for each match.

use std::collections::BTreeMap;

use foldhash::fast::FixedState;
use hashbrown::HashSet;

use crate::history::{Call, Datum, History, Key, NEVER, Operation, Reply, Time, Value};

/// What the replies show about one version of a key.
#[derive(Default)]
struct Version {
    /// Whether the reply to a write reported it.
    is_acknowledged: bool,
    /// The value that a read or a compare-and-set found at this version.
    value: Option<Value>,
    /// The completion time of the first operation that showed it.
    first_shown: Option<Time>,
}

/// What the history shows about one key.
#[derive(Default)]
struct Register {
    versions: BTreeMap<i64, Version>,
    /// The values of the writes of unknown outcome, which need no valueless write to explain them.
    unknown_values: HashSet<Value, FixedState>,
    /// The positions of the valueless writes, in the order of their invocation.
    valueless: Vec<usize>,
    /// A deletion resets the version, so the order of the versions then says nothing about time.
    has_deletes: bool,
}

/// Gives their values to the valueless writes whose versions were seen. The operations must be
/// sorted by their invocation.
pub(super) fn infer_values(history: &mut History) {
    let mut registers: BTreeMap<Key, Register> = BTreeMap::new();
    for (position, operation) in history.operations.iter().enumerate() {
        registers.entry(operation.key).or_default().note(history, position, operation);
    }
    for register in registers.into_values().filter(|register| !register.has_deletes) {
        register.assign(&mut history.operations);
    }
}

impl Register {
    fn note(&mut self, history: &History, position: usize, operation: &Operation) {
        let completed = operation.completed;
        match (&operation.call, operation.reply()) {
            (Call::Delete, _) => self.has_deletes = true,
            (Call::Write(Value::NIL), _) if operation.is_unknown() => self.valueless.push(position),
            (Call::Write(value) | Call::Cas { new: value, .. }, _) if operation.is_unknown() => {
                self.unknown_values.insert(*value);
            }
            (Call::Write(_), Some(Reply::Number(number))) => {
                self.show(*number, completed).is_acknowledged = true;
            }
            (Call::Cas { expected, .. }, Some(Reply::Number(number))) => {
                self.show(*number, completed).is_acknowledged = true;
                self.show(number.saturating_sub(1), completed).value = Some(*expected);
            }
            (Call::Read, Some(Reply::Values(pair))) => {
                if let [version, value] = pair[..]
                    && let Datum::Int(number) = *history.value(version)
                {
                    self.show(number, completed).value = Some(value);
                }
            }
            _ => {}
        }
    }

    /// Notes that an operation which completed at `completed` has shown the version `number`.
    fn show(&mut self, number: i64, completed: Time) -> &mut Version {
        let version = self.versions.entry(number).or_default();
        version.first_shown = Some(completed.min(version.first_shown.unwrap_or(NEVER)));
        version
    }

    fn assign(mut self, operations: &mut [Operation]) {
        let mut deadline = NEVER;
        // Version 0 is the initial state, which no write creates.
        for (_, version) in self.versions.range(1..).rev() {
            deadline = deadline.min(version.first_shown.unwrap_or(NEVER));
            let Some(value) = version.value else { continue };
            if version.is_acknowledged || self.unknown_values.contains(&value) {
                continue;
            }
            let in_time =
                self.valueless.partition_point(|&write| operations[write].invoked <= deadline);
            // Without such a write the version stays unexplained, and the checker will report it.
            if in_time > 0 {
                operations[self.valueless.remove(in_time - 1)].call = Call::Write(value);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::budget::Budget;
    use crate::formats::Reader;
    use crate::history::ModelKind;
    use crate::linearizable;

    /// Each step is a function, a type and a value. The steps run one after another.
    fn is_linearizable(steps: &[(&str, &str, &str)]) -> Option<bool> {
        let mut text = String::new();
        for (process, (f, outcome, value)) in steps.iter().enumerate() {
            let argument = if *f == "cas" { "[nil [7 8]]" } else { "[nil nil]" };
            text += &format!("{{:process {process} :type :invoke :f :{f} :value {argument}}}\n");
            text += &format!("{{:process {process} :type :{outcome} :f :{f} :value {value}}}\n");
        }
        let histories = Reader::default().read_all(text.as_bytes(), "test").unwrap();
        assert_eq!(histories[0].model, ModelKind::Versioned);
        linearizable::check(&histories[0], &Budget::default()).0.decided()
    }

    const FIRST: (&str, &str, &str) = ("write", "ok", "[1 5]");
    const LOST: (&str, &str, &str) = ("write", "info", "[nil nil]");

    #[test]
    fn a_valueless_write_gets_the_value_that_was_seen() {
        for seen in [("read", "ok", "[2 7]"), ("read", "ok", "[2 5]"), ("cas", "ok", "[3 [7 8]]")] {
            assert_eq!(is_linearizable(&[FIRST, LOST, seen]), Some(true), "{seen:?}");
        }
    }

    #[test]
    fn a_version_that_nobody_read_keeps_its_write() {
        let steps = [FIRST, LOST, ("write", "ok", "[3 6]"), LOST, ("read", "ok", "[4 8]")];
        assert_eq!(is_linearizable(&steps), Some(true));
    }

    #[test]
    fn one_write_creates_one_version() {
        let reads = [("read", "ok", "[2 7]"), ("read", "ok", "[3 7]")];
        assert_eq!(is_linearizable(&[FIRST, LOST, LOST, reads[0], reads[1]]), Some(true));
        assert_eq!(is_linearizable(&[FIRST, LOST, reads[0], reads[1]]), Some(false));
        assert_eq!(is_linearizable(&[FIRST, reads[0], LOST]), Some(false));
    }
}
