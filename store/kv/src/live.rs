//! Which keys exist at a revision: those with a version in the index that no deferred deletion
//! hides.
//!
//! Ranges are judged leaf by leaf, so that counting or skipping millions of deleted keys reads few
//! records.

use crate::arena::{At, Record};
use crate::deletion::Deletion;
use crate::index::{Place, Run};
use crate::leaf::Leaf;
use crate::slot::Slot;
use crate::view::View;
use crate::weight::Weight;

/// Above every revision: includes the changes of a write in progress.
pub(crate) const LATEST: i64 = i64::MAX;

/// The number of keys counted for the work of reading one record.
pub(crate) const COUNTED_AT_ONCE: usize = 8;

/// How the keys of a leaf that exist at a revision are found.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Liveness {
    /// There are none.
    None,
    /// They are those whose newest version is no tombstone.
    Heads,
    /// Each key's versions are searched.
    Versions,
    /// Each key's record is also compared with the deferred deletions.
    Records,
}

impl View {
    /// The oldest deferred deletion up to a main revision that hides this version, which is its
    /// key's newest then.
    #[inline]
    pub(crate) fn hidden_by(&self, at: At, main: i64) -> Option<&Deletion> {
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
    pub(crate) fn live_in(&self, slot: &Slot, main: i64) -> Option<At> {
        let at = match main >= self.arena.newest() {
            // The newest version is the right one, and its record need not be read.
            true => (!slot.head.is_tombstone()).then_some(slot.head),
            false => slot.live_at(&self.arena, main),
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
    pub(crate) fn live_span(&self, key: &[u8], range_end: &[u8]) -> impl Iterator<Item = At> {
        let (from, to) = self.span(key, range_end);
        self.live_between(from, to, LATEST).map(|(_, at)| at)
    }

    /// As [`View::live_span`], but with only the first key of each leaf for which `one_is_enough`.
    pub(crate) fn live_sample(
        &self,
        key: &[u8],
        range_end: &[u8],
        one_is_enough: impl Fn(&Leaf) -> bool,
    ) -> impl Iterator<Item = At> {
        let (from, to) = self.span(key, range_end);
        self.index.runs(from, to).flat_map(move |run| {
            let live = self.live_of(run, self.liveness(run.leaf, LATEST), LATEST).map(|(_, at)| at);
            live.take(if one_is_enough(run.leaf) { 1 } else { usize::MAX })
        })
    }

    /// The keys between two places that exist at a main revision, with their versions then.
    pub(crate) fn live_between(
        &self,
        from: Place,
        to: Place,
        main: i64,
    ) -> impl Iterator<Item = (Place, At)> {
        self.index
            .runs(from, to)
            .flat_map(move |run| self.live_of(run, self.liveness(run.leaf, main), main))
    }

    fn live_of<'a>(
        &'a self,
        run: Run<'a>,
        liveness: Liveness,
        main: i64,
    ) -> impl Iterator<Item = (Place, At)> {
        let slots = if liveness == Liveness::None { &[] } else { run.slots };
        slots.iter().enumerate().filter_map(move |(number, slot)| {
            let at = match liveness {
                Liveness::None | Liveness::Heads => {
                    (!slot.head.is_tombstone()).then_some(slot.head)
                }
                Liveness::Versions => slot.live_at(&self.arena, main),
                Liveness::Records => self.live_in(slot, main),
            };
            Some((run.place(number), at?))
        })
    }

    #[inline]
    fn liveness(&self, leaf: &Leaf, main: i64) -> Liveness {
        let stored = match leaf.newest <= main {
            true if leaf.live.keys == 0 => return Liveness::None,
            true => Liveness::Heads,
            false => Liveness::Versions,
        };
        if self.deletions.is_empty() {
            stored
        } else {
            self.liveness_if_hidden(leaf, main).unwrap_or(stored)
        }
    }

    /// `None` if no deferred deletion up to a main revision reaches the leaf.
    #[cold]
    fn liveness_if_hidden(&self, leaf: &Leaf, main: i64) -> Option<Liveness> {
        let key = |slot: &Slot| self.arena.record(slot.head).key();
        let (first, last) = (key(leaf.slots.first()?), key(leaf.slots.last()?));
        let mut liveness = None;
        for Deletion { rev, keys, lease, .. } in self.deletions_until(main) {
            let is_whole = keys.contains(first) && keys.ends_after(last);
            if is_whole && leaf.newest < rev.main && (*lease == 0 || *lease == leaf.lease) {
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
        let count = |run: Run<'_>| match self.liveness(run.leaf, main) {
            Liveness::None => 0,
            Liveness::Heads if run.is_whole() => run.leaf.live.keys,
            liveness => self.live_of(run, liveness, main).count(),
        };
        self.index.runs(from, to).map(count).sum()
    }

    /// The work of [`View::count`], in leaves and slots. Stops counting above `enough`.
    pub(crate) fn counting(&self, from: Place, to: Place, main: i64, enough: usize) -> usize {
        let mut work = 0;
        for run in self.index.runs(from, to) {
            if work > enough {
                break;
            }
            work += match self.liveness(run.leaf, main) {
                Liveness::None | Liveness::Heads => 1,
                Liveness::Versions => run.slots.len(),
                Liveness::Records => run.slots.len() * COUNTED_AT_ONCE,
            };
        }
        work
    }

    /// The weight of the existing keys in a request's interval.
    pub(crate) fn weigh(&self, key: &[u8], range_end: &[u8]) -> Weight {
        let (from, to) = self.span(key, range_end);
        let weigh = |run: Run<'_>| match self.liveness(run.leaf, LATEST) {
            Liveness::Heads if run.is_whole() => run.leaf.live,
            liveness => self
                .live_of(run, liveness, LATEST)
                .map(|(_, at)| Weight::of(&self.arena.record(at)))
                .sum(),
        };
        self.index.runs(from, to).map(weigh).sum()
    }
}
