//! Deferred deletions: a large deletion takes effect at once, and its tombstones are written later,
//! in small steps.
//!
//! Applying it only reserves the revisions of its tombstones and adds a [`Deletion`] to the view,
//! which *hides* the deleted versions from every read (`live`). The steps then write the same
//! records, at the same places in the history, as an immediate deletion would have. So no result
//! depends on how far a replica has come, or on whether it defers at all. Whatever reads the whole
//! history (hashes, snapshots, exports) works on a [completed](crate::view::View::completed) copy.
//!
//! Deletions are completed in the order of their revisions. Until the last one is, no version is
//! removed or moved.

use crate::arena::{Record, Rev};
use crate::interval::Interval;

/// A deletion whose tombstones are not all written.
#[derive(Clone, Debug)]
pub(crate) struct Deletion {
    /// The revision of the next tombstone.
    pub(crate) rev: Rev,
    /// The number of tombstones still to be written.
    pub(crate) left: usize,
    /// Contains all keys that still need a tombstone. Its start advances with each step.
    pub(crate) keys: Interval,
    /// Only keys with this lease are deleted; 0 for all keys.
    pub(crate) lease: i64,
}

impl Deletion {
    /// Whether reads must treat a version as deleted. `record` must be the version that the index
    /// returns for the deletion's revision or a later one.
    pub(crate) fn hides(&self, record: &Record<'_>) -> bool {
        self.keys.contains(record.key()) && self.deletes(record)
    }

    /// As [`Deletion::hides`], for a key within the interval.
    pub(crate) fn deletes(&self, record: &Record<'_>) -> bool {
        // A key that was put again after the deletion must stay.
        if record.tombstone || record.rev() >= self.rev {
            return false;
        }
        self.lease == 0 || self.lease == record.lease()
    }
}
