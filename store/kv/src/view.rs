//! The readable part of the store: all versions of all keys.
//!
//! The store reads from its [`View`] while it applies commands; snapshots, large ranges and hashes
//! read from copies on other threads. A copy shares the arena's sealed chunks and the index's
//! leaves. It duplicates only the lists of those, and the buffers that are being filled.

use std::collections::VecDeque;
use std::ops::Bound;

use synod_core::mutant;

use crate::arena::{Arena, Record, RecordRef};
use crate::deletion::Deletion;
use crate::error::OpError;
use crate::index::{Index, Place};
use crate::interval::NO_END;
use crate::mutants::Mutant;
use crate::version::Totals;

/// The revision of an empty store. As in etcd, the first write gets revision 2.
pub const REVISION_FIRST: i64 = 1;

/// The compacted revision of a store that was never compacted: one below the lowest revision that
/// can be requested. So a compaction at 0 succeeds once, as in etcd.
pub const COMPACTED_NEVER: i64 = -1;

/// All kept versions.
///
/// Invariant: every revision from `compacted` to `revision` can be read. Arena and index may also
/// hold compacted versions that are not scrubbed yet; no result may depend on those.
#[derive(Clone, Debug)]
pub struct View {
    /// The records of the versions, in the order of their revisions.
    pub(crate) arena: Arena,
    /// The keys in order, each with references to its records.
    pub(crate) index: Index,
    /// Deletions whose tombstones are not written yet, oldest first.
    pub(crate) deletions: VecDeque<Deletion>,
    pub(crate) revision: i64,
    pub(crate) compacted: i64,
}

impl View {
    pub(crate) fn empty() -> View {
        View {
            arena: Arena::new(None),
            index: Index::default(),
            deletions: VecDeque::new(),
            revision: REVISION_FIRST,
            compacted: COMPACTED_NEVER,
        }
    }

    /// The main revision of the last write.
    #[must_use]
    pub fn revision(&self) -> i64 {
        self.revision
    }

    /// The lowest revision that can be read, or [`COMPACTED_NEVER`].
    #[must_use]
    pub fn compacted(&self) -> i64 {
        self.compacted
    }

    /// Whether reading values may wait for the disk.
    #[must_use]
    pub fn has_values_on_disk(&self) -> bool {
        self.arena.values.has_runs()
    }

    /// The revision that a request refers to; zero and below mean the current one.
    ///
    /// # Errors
    /// If it is above the current or below the compacted revision.
    pub fn resolve(&self, revision: i64) -> Result<i64, OpError> {
        if revision <= 0 {
            return Ok(self.revision);
        }
        if revision > self.revision {
            return Err(OpError::FutureRevision);
        }
        // As in etcd, the compacted revision itself is still readable.
        if revision < self.compacted {
            return Err(OpError::Compacted);
        }
        mutant!(RefusesAsCompacted => if revision == self.compacted { return Err(OpError::Compacted) });
        Ok(revision)
    }

    /// The versions whose values are not in their records, in no particular order. Includes
    /// compacted versions that are still in the index.
    pub(crate) fn stubs(&self) -> impl Iterator<Item = (RecordRef, Record<'_>)> {
        let slots = self.index.slots(self.index.first(), self.index.end());
        let mut versions: Vec<RecordRef> = slots.flat_map(|(_, slot)| slot.versions()).collect();
        // In the order of keys, nearly every record would miss the CPU's cache.
        versions.sort_unstable_by_key(|at| at.chunk());
        versions
            .into_iter()
            .map(|at| (at, self.arena.record(at)))
            .filter(|(_, record)| record.inline().is_none())
    }

    /// The old versions and the tombstones between two places, each with the revision whose
    /// compaction removes it, in the order of those revisions.
    pub(crate) fn superseded(&self, (from, to): (Place, Place)) -> Vec<(i64, Totals)> {
        let mut garbage: Vec<(i64, Totals)> = Vec::new();
        let of = |record: &Record<'_>| record.totals_at(record.main());
        for (_, slot) in self.index.slots(from, to) {
            // Most keys have a single version: their records need not be read.
            if slot.older.is_none() && !slot.head.is_tombstone() {
                continue;
            }
            let mut before: Option<Record<'_>> = None;
            for at in slot.versions() {
                let record = self.arena.record(at);
                if let Some(before) = before {
                    // A version is needed until its successor is compacted, but a tombstone for at
                    // most one revision after its own. It survives the compaction of its own
                    // revision, so that a watch from there still reports the deletion.
                    let end = if before.tombstone {
                        record.main().min(before.main() + 1)
                    } else {
                        record.main()
                    };
                    garbage.push((end, of(&before)));
                }
                before = Some(record);
            }
            if let Some(head) = before.filter(|head| head.tombstone) {
                garbage.push((head.main() + 1, of(&head)));
            }
        }
        garbage.sort_unstable_by_key(|(revision, _)| *revision);
        garbage
    }

    /// The positions in the index that a request's interval covers: the first, and the one after
    /// the last. An empty `range_end` means a single key.
    pub(crate) fn span(&self, key: &[u8], range_end: &[u8]) -> (Place, Place) {
        let View { index, arena, .. } = self;
        if range_end.is_empty() {
            return match index.find(arena, key) {
                Ok(place) => (place, index.lower_bound(arena, Bound::Excluded(key))),
                Err(_) => (index.end(), index.end()),
            };
        }
        let from = index.lower_bound(arena, Bound::Included(key));
        let to = if range_end == NO_END {
            index.end()
        } else {
            index.lower_bound(arena, Bound::Included(range_end))
        };
        // As in etcd, an end below the beginning is an empty range, not an error.
        (from, to.max(from))
    }

    /// Finds the previous pair for the watch event of `record`. As etcd does, it reads the key one
    /// revision earlier, and omits the pair if that revision is compacted.
    pub(crate) fn before(&self, record: &Record<'_>, compacted: i64) -> Option<Record<'_>> {
        let main = record.main();
        let is_creation = !record.tombstone && record.numbers().version == 1;
        if is_creation || main - 1 < compacted {
            return None;
        }
        self.live_at(record.key(), main - 1)
    }
}
