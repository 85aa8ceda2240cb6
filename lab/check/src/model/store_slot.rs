//! One key of etcd's store: what it holds, and how replies and transactions are compared with it.
//!
//! A history may begin when the store has contents already, and may not record every field of a
//! reply. So a whole key can be [`Slot::Unknown`], and each of its numbers can be [`UNRECORDED`].
//! What is not known agrees with everything; otherwise a correct store would be reported as wrong.

use super::store_names::Names;
use crate::etcd::{Compare, CompareResult, CompareTarget, KeyValue, Put, UNRECORDED};
use crate::history::Value;

/// What a key holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Slot {
    /// The history does not show whether the key exists, as for a key that it has neither read nor
    /// written yet.
    Unknown,
    /// The key does not exist.
    Absent,
    /// The key exists.
    Present(Entry),
}

/// A key's value and metadata. A number that is not known is [`UNRECORDED`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Entry {
    /// The value that was written last.
    pub(crate) value: Value,
    /// The revision that created the key.
    pub(crate) create: i64,
    /// The revision that last wrote the key.
    pub(crate) modified: i64,
    /// How often the key was written, starting at 1 with its creation.
    pub(crate) version: i64,
    /// The ID of the key's lease, or 0 if it has none.
    pub(crate) lease: i64,
}

/// A reply that the store cannot have given. The text says how it differs from the right one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Mismatch(pub String);

impl Slot {
    /// The slot of an unknown key, after a read has returned it.
    pub(super) fn learned_from(pair: &KeyValue) -> Slot {
        Slot::Present(Entry {
            value: pair.value,
            create: pair.create,
            modified: pair.modified,
            version: pair.version,
            lease: pair.lease,
        })
    }

    /// The slot after a put that takes effect at `revision`.
    pub(super) fn after_put(&self, put: &Put, revision: i64) -> Slot {
        let (create, version) = match self {
            Slot::Absent => (revision, 1),
            // A known version is at least 1, and `UNRECORDED` is -1. Adding 1 to that would give a
            // version that looks known, so an unknown version needs the second arm.
            Slot::Present(entry) if entry.version > 0 => (entry.create, entry.version + 1),
            Slot::Present(entry) => (entry.create, UNRECORDED),
            // The put may have created the key, or overwritten it, so neither number is known.
            Slot::Unknown => (UNRECORDED, UNRECORDED),
        };
        Slot::Present(Entry {
            value: put.value,
            create,
            modified: revision,
            version,
            lease: put.lease,
        })
    }

    /// The lease that the key is known to be attached to; `None` if it has none, or that is
    /// unknown.
    pub(super) fn lease(&self) -> Option<i64> {
        match self {
            Slot::Present(entry) if entry.lease != 0 && entry.lease != UNRECORDED => {
                Some(entry.lease)
            }
            _ => None,
        }
    }

    /// Whether a transaction's comparison holds for this key; `None` if that is not known.
    pub(super) fn satisfies(&self, names: &Names, compare: &Compare) -> Option<bool> {
        let (actual, operand) = match compare.target {
            CompareTarget::Version(operand) => (self.number(|entry| entry.version)?, operand),
            CompareTarget::Create(operand) => (self.number(|entry| entry.create)?, operand),
            CompareTarget::Mod(operand) => (self.number(|entry| entry.modified)?, operand),
            CompareTarget::Lease(operand) => (self.number(|entry| entry.lease)?, operand),
            CompareTarget::Value(operand) => {
                return self.compare_value(names, compare.result, operand);
            }
        };
        Some(match compare.result {
            CompareResult::Equal => actual == operand,
            CompareResult::NotEqual => actual != operand,
            CompareResult::Greater => actual > operand,
            CompareResult::Less => actual < operand,
        })
    }

    /// One of the key's numbers, if it is known. In etcd, all numbers of an absent key are 0.
    fn number(&self, field: fn(&Entry) -> i64) -> Option<i64> {
        match self {
            Slot::Unknown => None,
            Slot::Absent => Some(0),
            Slot::Present(entry) => Some(field(entry)).filter(|number| *number != UNRECORDED),
        }
    }

    /// Whether the key's value has this relation to `operand`; `None` if that is not known.
    fn compare_value(
        &self,
        names: &Names,
        relation: CompareResult,
        operand: Value,
    ) -> Option<bool> {
        match (self, relation) {
            (Slot::Unknown, _) => None,
            // In etcd, every comparison with the value of an absent key fails, even "not equal".
            (Slot::Absent, _) => Some(false),
            (Slot::Present(entry), CompareResult::Equal) => Some(entry.value == operand),
            (Slot::Present(entry), CompareResult::NotEqual) => Some(entry.value != operand),
            (Slot::Present(entry), CompareResult::Greater) => {
                Some(names.compare_values(entry.value, operand)?.is_gt())
            }
            (Slot::Present(entry), CompareResult::Less) => {
                Some(names.compare_values(entry.value, operand)?.is_lt())
            }
        }
    }
}

/// Checks a pair from a reply against the store's entry. A number is compared only if both have it.
pub(crate) fn agrees(entry: &Entry, pair: &KeyValue) -> Result<(), Mismatch> {
    let differs = |actual: i64, reported: i64| {
        actual != UNRECORDED && reported != UNRECORDED && actual != reported
    };
    // Only the first difference is reported, so the value comes first. The text of a `Value` is in
    // the history's table, which is not available here. So a wrong value is described by its
    // revision.
    let problem = if entry.value != pair.value {
        let reported = match pair.modified {
            UNRECORDED => "unknown number".to_string(),
            revision => revision.to_string(),
        };
        format!(
            "it answers a value of revision {reported}, but the key was last written at {}",
            entry.modified
        )
    } else if differs(entry.modified, pair.modified) {
        format!("it says modified at {}, but that was at {}", pair.modified, entry.modified)
    } else if differs(entry.create, pair.create) {
        format!("it says created at {}, but that was at {}", pair.create, entry.create)
    } else if differs(entry.version, pair.version) {
        format!("it says version {}, but it was {}", pair.version, entry.version)
    } else if differs(entry.lease, pair.lease) {
        format!("it says lease {}, but it was {}", pair.lease, entry.lease)
    } else {
        return Ok(());
    };
    Err(Mismatch(problem))
}
