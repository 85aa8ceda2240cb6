//! The operations of a tiny history, in the form in which the brute-force checks enumerate them.

use synod_check::history::{Call, History, NEVER, Operation, Outcome, Reply, Time, Value};

/// The largest number of operations that is checked, because the checks take exponential time.
pub(crate) const OPERATIONS_MAX: usize = 16;

/// A read, a write, or a successful compare-and-set, which does both.
#[derive(Clone, Copy, Debug)]
pub(super) struct RegisterOperation {
    pub(super) process: u32,
    pub(super) key: u32,
    /// The value that a read returned, or that a compare-and-set expected; `None` for a write.
    pub(super) read: Option<Value>,
    /// The value that it wrote; `None` for a read.
    pub(super) write: Option<Value>,
    pub(super) invoked: Time,
    /// The largest possible time if the outcome is unknown.
    pub(super) completed: Time,
    /// Its outcome is unknown, so it may not have happened.
    pub(super) is_optional: bool,
}

/// A set of operations, with a bit for each index. `OPERATIONS_MAX` keeps the indexes below 32.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct Set(u32);

impl Set {
    pub(super) const EMPTY: Set = Set(0);

    /// The indexes of all operations for which `is_wanted` is true.
    pub(super) fn of(
        all: &[RegisterOperation],
        is_wanted: impl Fn(&RegisterOperation) -> bool,
    ) -> Set {
        let mut set = Set::EMPTY;
        for (index, op) in all.iter().enumerate() {
            if is_wanted(op) {
                set = set.with(index);
            }
        }
        set
    }

    pub(super) fn contains(self, index: usize) -> bool {
        self.0 & (1 << index) != 0
    }

    pub(super) fn with(self, index: usize) -> Set {
        Set(self.0 | (1 << index))
    }

    pub(super) fn without(self, index: usize) -> Set {
        Set(self.0 & !(1 << index))
    }

    pub(super) fn union(self, other: Set) -> Set {
        Set(self.0 | other.0)
    }

    pub(super) fn intersection(self, other: Set) -> Set {
        Set(self.0 & other.0)
    }

    /// The indexes, ascending.
    pub(super) fn iter(self) -> impl Iterator<Item = usize> {
        let end = (u32::BITS - self.0.leading_zeros()) as usize;
        (0..end).filter(move |&index| self.contains(index))
    }
}

/// The operations that had an effect or a result, or may have. It is `None` if they are too many,
/// or if one is not a read, a write or a successful compare-and-set.
pub(super) fn of_history(history: &History) -> Option<Vec<RegisterOperation>> {
    let mut all = Vec::new();
    for operation in &history.operations {
        let (read, write) = match (&operation.call, &operation.outcome) {
            // A failed operation did not happen, and a read without a reply says nothing.
            (_, Outcome::Failed) | (Call::Read, Outcome::Unknown) => continue,
            (Call::Read, Outcome::Ok(Reply::Value(value))) => (Some(*value), None),
            (Call::Write(value), _) => (None, Some(*value)),
            // A compare-and-set of unknown outcome whose comparison was false changed nothing. That
            // is the same as if it had not happened, so it counts as an optional success.
            (
                Call::Cas { expected, new },
                Outcome::Unknown | Outcome::Ok(Reply::Flag(true) | Reply::Done),
            ) => (Some(*expected), Some(*new)),
            // This includes a compare-and-set whose comparison is known to be false. It says only
            // which value the register did not have, and `read` cannot express that.
            _ => return None,
        };
        let Operation { process, key, invoked, completed, .. } = *operation;
        all.push(RegisterOperation {
            process: process.0,
            key: key.0,
            read,
            write,
            invoked,
            completed,
            is_optional: operation.is_unknown(),
        });
    }
    if all.len() <= OPERATIONS_MAX { Some(all) } else { None }
}

/// Decides the operations of unknown outcome, for the levels without real time. A write whose value
/// was read has happened. The others are dropped, because a write that nobody read explains
/// nothing, and could only add constraints. No operation of the result is optional.
pub(super) fn settle_unknown(all: &[RegisterOperation]) -> Vec<RegisterOperation> {
    let happened = known_to_have_happened(all);
    happened.iter().map(|index| RegisterOperation { is_optional: false, ..all[index] }).collect()
}

/// The operations that succeeded, and the writes of unknown outcome whose value was read by an
/// operation that has happened.
fn known_to_have_happened(all: &[RegisterOperation]) -> Set {
    let mut happened = Set::of(all, |op| !op.is_optional);
    // A compare-and-set that turns out to have happened has read a value too, so repeat.
    loop {
        let before = happened;
        for (index, write) in all.iter().enumerate() {
            if happened.contains(index) {
                continue;
            }
            // `write.write` is never `None` here, because `of_history` drops the reads of unknown
            // outcome. So an operation that reads nothing does not match.
            let reads_it =
                |reader: usize| all[reader].key == write.key && all[reader].read == write.write;
            if happened.iter().any(reads_it) {
                happened = happened.with(index);
            }
        }
        if happened == before {
            return happened;
        }
    }
}

/// Whether `earlier` precedes `later` in the same process. A write of unknown outcome precedes
/// nothing, because it may take effect after later operations of its process.
pub(super) fn in_program_order(all: &[RegisterOperation], earlier: usize, later: usize) -> bool {
    earlier < later && all[earlier].process == all[later].process && all[earlier].completed != NEVER
}

/// For each operation, the index of the write that it read; `None` if it reads the initial value,
/// or does not read. Written values must be unique.
///
/// The whole result is `None` if some operation read a value that was never written.
pub(super) fn sources(all: &[RegisterOperation], initial: Value) -> Option<Vec<Option<usize>>> {
    let mut sources = Vec::new();
    for op in all {
        let Some(value) = op.read else {
            sources.push(None);
            continue;
        };
        let source = all.iter().position(|write| write.key == op.key && write.write == Some(value));
        if source.is_none() && value != initial {
            return None;
        }
        sources.push(source);
    }
    Some(sources)
}
