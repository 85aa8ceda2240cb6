//! Which keys exist at a revision: those with a version in the index that no deferred deletion
//! hides. A *deferred* deletion has taken effect, but its tombstones are not all written yet; see
//! `deletion`.
//!
//! Ranges are judged leaf by leaf, so that counting or skipping millions of deleted keys reads few
//! records.

use crate::arena::{Record, RecordRef};
use crate::deletion::Deletion;
use crate::index::{LeafSlice, Place};
use crate::leaf::Leaf;
use crate::slot::Slot;
use crate::view::View;
use crate::weight::Weight;

/// Above every revision: includes the changes of a write in progress.
pub(crate) const LATEST: i64 = i64::MAX;

/// Counting this many keys is about as much work as reading one record.
pub(crate) const COUNTED_AT_ONCE: usize = 8;

/// The cheapest correct way to find the keys of a leaf that exist at a revision.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Liveness {
    /// No key of the leaf exists.
    None,
    /// The leaf has not changed since the revision, so a key exists unless its newest version is a
    /// tombstone.
    Heads,
    /// Each key's versions are searched.
    Versions,
    /// Each key's record is also compared with the deferred deletions.
    Records,
}

impl View {
    /// Finds the oldest deferred deletion that hides the version `at` from a read at the revision
    /// `main`. The version must be its key's newest at that revision.
    #[inline]
    pub(crate) fn hidden_by(&self, at: RecordRef, main: i64) -> Option<&Deletion> {
        if self.deletions.is_empty() {
            return None;
        }
        let record = self.arena.record(at);
        self.deletions_until(main).find(|deletion| deletion.hides(&record))
    }

    fn deletions_until(&self, main: i64) -> impl Iterator<Item = &Deletion> {
        self.deletions.iter().take_while(move |deletion| deletion.rev.main <= main)
    }

    /// A slot's version at a main revision, if its key existed then.
    pub(crate) fn live_in(&self, slot: &Slot, main: i64) -> Option<RecordRef> {
        let at = if main >= self.arena.newest() {
            // The newest version is the right one, and its record need not be read.
            slot.live_head()
        } else {
            slot.live_at(&self.arena, main)
        };
        at.filter(|at| self.hidden_by(*at, main).is_none())
    }

    /// The key's record at a main revision, if it existed then.
    pub(crate) fn live_at(&self, key: &[u8], main: i64) -> Option<Record<'_>> {
        let at = self.live_in(self.index.get(&self.arena, key)?, main)?;
        Some(self.arena.record(at))
    }

    /// The key's current record, if it exists.
    pub(crate) fn live(&self, key: &[u8]) -> Option<Record<'_>> {
        self.live_at(key, LATEST)
    }

    /// The current versions of the keys in a request's interval.
    pub(crate) fn live_span(
        &self,
        key: &[u8],
        range_end: &[u8],
    ) -> impl Iterator<Item = RecordRef> {
        let (from, to) = self.span(key, range_end);
        self.live_between(from, to, LATEST).map(|(_, at)| at)
    }

    /// As [`View::live_span`], but with only the first key of each leaf for which `one_is_enough`.
    pub(crate) fn live_sample(
        &self,
        key: &[u8],
        range_end: &[u8],
        one_is_enough: impl Fn(&Leaf) -> bool,
    ) -> impl Iterator<Item = RecordRef> {
        let (from, to) = self.span(key, range_end);
        self.index.leaf_slices(from, to).flat_map(move |slice| {
            let live =
                self.live_of(slice, self.liveness(slice.leaf, LATEST), LATEST).map(|(_, at)| at);
            live.take(if one_is_enough(slice.leaf) { 1 } else { usize::MAX })
        })
    }

    /// The keys between two places that exist at a main revision, with their versions then.
    pub(crate) fn live_between(
        &self,
        from: Place,
        to: Place,
        main: i64,
    ) -> impl Iterator<Item = (Place, RecordRef)> {
        self.index
            .leaf_slices(from, to)
            .flat_map(move |slice| self.live_of(slice, self.liveness(slice.leaf, main), main))
    }

    /// The keys in a part of one leaf that exist at a main revision, found as `liveness` says.
    fn live_of<'a>(
        &'a self,
        slice: LeafSlice<'a>,
        liveness: Liveness,
        main: i64,
    ) -> impl Iterator<Item = (Place, RecordRef)> {
        let slots = if liveness == Liveness::None { &[] } else { slice.slots };
        slots.iter().enumerate().filter_map(move |(number, slot)| {
            let at = match liveness {
                Liveness::None | Liveness::Heads => slot.live_head(),
                Liveness::Versions => slot.live_at(&self.arena, main),
                Liveness::Records => self.live_in(slot, main),
            };
            Some((slice.place(number), at?))
        })
    }

    /// Chooses how to read a leaf at a main revision.
    #[inline]
    fn liveness(&self, leaf: &Leaf, main: i64) -> Liveness {
        let is_unchanged = leaf.newest <= main;
        if is_unchanged && leaf.live.keys == 0 {
            return Liveness::None;
        }
        let stored = if is_unchanged { Liveness::Heads } else { Liveness::Versions };
        if self.deletions.is_empty() {
            stored
        } else {
            self.liveness_if_hidden(leaf, main).unwrap_or(stored)
        }
    }

    /// Chooses how to read a leaf that a deferred deletion up to `main` overlaps. Returns `None` if
    /// none does.
    #[cold]
    fn liveness_if_hidden(&self, leaf: &Leaf, main: i64) -> Option<Liveness> {
        let key = |slot: &Slot| self.arena.record(slot.head).key();
        let first = key(leaf.slots.first()?);
        let last = key(leaf.slots.last()?);
        let mut liveness = None;
        for Deletion { rev, keys, lease, .. } in self.deletions_until(main) {
            let covers_leaf = keys.contains(first) && keys.ends_after(last);
            let matches_all_leases = *lease == 0 || *lease == leaf.lease;
            let follows_all_writes = leaf.newest < rev.main;
            if covers_leaf && matches_all_leases && follows_all_writes {
                return Some(Liveness::None);
            }
            if *keys.from <= *last && keys.ends_after(first) {
                liveness = Some(Liveness::Records);
            }
        }
        liveness
    }

    /// How many keys between two places exist at a main revision.
    pub(crate) fn count(&self, from: Place, to: Place, main: i64) -> usize {
        let count = |slice: LeafSlice<'_>| match self.liveness(slice.leaf, main) {
            Liveness::None => 0,
            Liveness::Heads if slice.is_whole() => slice.leaf.live.keys,
            liveness => self.live_of(slice, liveness, main).count(),
        };
        self.index.leaf_slices(from, to).map(count).sum()
    }

    /// Estimates the work of [`View::count`]. The unit is the work for one key whose record is not
    /// read; a leaf that needs no search of versions also costs 1. Stops counting above `enough`.
    pub(crate) fn count_cost(&self, from: Place, to: Place, main: i64, enough: usize) -> usize {
        let mut work = 0;
        for slice in self.index.leaf_slices(from, to) {
            if work > enough {
                break;
            }
            work += match self.liveness(slice.leaf, main) {
                Liveness::None | Liveness::Heads => 1,
                Liveness::Versions => slice.slots.len(),
                Liveness::Records => slice.slots.len() * COUNTED_AT_ONCE,
            };
        }
        work
    }

    /// The number and size of the existing keys in a request's interval.
    pub(crate) fn weigh(&self, key: &[u8], range_end: &[u8]) -> Weight {
        let (from, to) = self.span(key, range_end);
        let weigh = |slice: LeafSlice<'_>| match self.liveness(slice.leaf, LATEST) {
            Liveness::Heads if slice.is_whole() => slice.leaf.live,
            liveness => self
                .live_of(slice, liveness, LATEST)
                .map(|(_, at)| Weight::of(&self.arena.record(at)))
                .sum(),
        };
        self.index.leaf_slices(from, to).map(weigh).sum()
    }
}
