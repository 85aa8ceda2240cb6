//! The readable part of the store: all versions of all keys.
//!
//! The store reads from its [`View`] while it applies commands; snapshots, large ranges and hashes
//! read from copies on other threads. Copies share chunks and leaves, so they take a few bytes for
//! each thousand keys.

use std::collections::VecDeque;
use std::ops::Bound;

use crate::arena::{Arena, At, Record};
use crate::deletion::Deletion;
use crate::error::OpError;
use crate::index::{Index, Place};
use crate::interval::NO_END;
use crate::version::Accounts;

/// The revision of an empty store; the first write gets the next.
pub const REVISION_FIRST: i64 = 1;

/// The compacted revision of a store that was never compacted: one below the lowest revision that
/// can be requested.
pub const COMPACTED_NEVER: i64 = -1;

/// All kept versions.
#[derive(Clone, Debug)]
pub struct View {
    pub(crate) arena: Arena,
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
        match revision {
            now if now <= 0 => Ok(self.revision),
            future if future > self.revision => Err(OpError::FutureRevision),
            gone if gone < self.compacted => Err(OpError::Compacted),
            kept => Ok(kept),
        }
    }

    /// The versions that are kept, and whose values are in files.
    pub(crate) fn stubs(&self) -> impl Iterator<Item = (At, Record<'_>)> {
        let slots = self.index.slots(self.index.first(), self.index.end());
        let mut versions: Vec<At> = slots.flat_map(|(_, slot)| slot.versions()).collect();
        // In the order of keys, nearly every record would miss the CPU's cache.
        versions.sort_unstable_by_key(|at| at.chunk());
        versions
            .into_iter()
            .map(|at| (at, self.arena.record(at)))
            .filter(|(_, record)| record.inline().is_none())
    }

    /// The old versions and the tombstones between two places, each with the revision whose
    /// compaction removes it, in the order of those revisions.
    pub(crate) fn superseded(&self, (from, to): (Place, Place)) -> Vec<(i64, Accounts)> {
        let mut doomed: Vec<(i64, Accounts)> = Vec::new();
        let of = |record: &Record<'_>| record.accounts_at(record.main());
        for (_, slot) in self.index.slots(from, to) {
            // Most keys have a single version: their records need not be read.
            if slot.older.is_none() && !slot.head.is_tombstone() {
                continue;
            }
            let mut before: Option<Record<'_>> = None;
            for at in slot.versions() {
                let record = self.arena.record(at);
                if let Some(before) = before {
                    let end = if before.tombstone {
                        record.main().min(before.main() + 1)
                    } else {
                        record.main()
                    };
                    doomed.push((end, of(&before)));
                }
                before = Some(record);
            }
            if let Some(head) = before.filter(|head| head.tombstone) {
                doomed.push((head.main() + 1, of(&head)));
            }
        }
        doomed.sort_unstable_by_key(|(revision, _)| *revision);
        doomed
    }

    /// The positions in the index that a request's interval covers.
    pub(crate) fn span(&self, key: &[u8], range_end: &[u8]) -> (Place, Place) {
        let (index, arena) = (&self.index, &self.arena);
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
        // An end below the beginning is an empty range, not an error.
        (from, to.max(from))
    }

    /// The previous pair of a change, as watch events contain it: none for a creation, or if that
    /// version is below `compacted`.
    pub(crate) fn before(&self, record: &Record<'_>, compacted: i64) -> Option<Record<'_>> {
        let main = record.main();
        if main - 1 < compacted || (!record.tombstone && record.numbers().version == 1) {
            return None;
        }
        self.live_at(record.key(), main - 1)
    }
}
