//! Writes versions, and keeps their total size and digest.
//!
//! Every write updates two sums: the size of all kept versions, which the quota limits, and their
//! digest. Both must be equal on every replica at every position, although each frees compacted
//! versions at its own pace. So each write also notes which versions a later compaction will
//! remove: a version that is superseded at revision r goes when r is compacted, a tombstone of
//! revision r when r + 1 is. A compaction subtracts these at once; the memory is freed later
//! (`scrub`).
//!
//! A deferred deletion (`deletion`) updates the sizes at once, and the digests as its tombstones
//! are written.

use std::collections::{BTreeSet, VecDeque};

use crate::arena::{Arena, Record, RecordRef, Rev, Totals, tombstone_size};
use crate::deletion::Deletion;
use crate::interval::Interval;
use crate::live::LATEST;
use crate::lookahead::Lookahead;
use crate::quota::QuotaTable;
use crate::quota::ledger::Ledger;
use crate::record::KeyValue;
use crate::slot::Version;
use crate::tombstones::Tombstone;
use crate::view::View;
use crate::weight::Weight;

/// The size and digest of the versions that become garbage when a revision is compacted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Garbage {
    revision: i64,
    bytes: u64,
    digest: u64,
}

/// One change of one key.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Change {
    /// The new version.
    pub(crate) at: RecordRef,
    /// The previous version, if the key existed.
    pub(crate) before: Option<RecordRef>,
}

/// The versions, with their total size and digest.
///
/// Invariants, once all tombstones are written: `size` and `digest` equal [`Mvcc::audit`], and each
/// superseded version and each tombstone that is not compacted counts in exactly one entry of
/// `garbage`.
#[derive(Debug)]
pub(crate) struct Mvcc {
    pub(crate) view: View,
    /// The size of all versions that are not compacted, whether or not compacted ones are still in
    /// memory.
    size: u64,
    /// The sum of the digests of those versions.
    digest: u64,
    /// The number of keys that exist.
    keys: usize,
    /// What future compactions will subtract from the sums, by ascending revision.
    garbage: VecDeque<Garbage>,
    lookahead: Lookahead,
    /// The size and the number of keys of each prefix with a quota.
    pub(crate) quotas: Ledger,
}

/// The superseded version's fields that a write needs, so that its record is parsed only once.
#[derive(Clone, Copy)]
struct PreviousVersion {
    version: Version,
    tombstone: bool,
    /// The revision that created the key, or 0 for a tombstone.
    create: i64,
    /// The number of puts since then, which etcd calls the key's version.
    count: i64,
    totals: Totals,
}

impl PreviousVersion {
    fn of(arena: &Arena, at: RecordRef) -> PreviousVersion {
        let record = arena.record(at);
        let pair = if record.tombstone { KeyValue::default() } else { record.numbers() };
        let main = if record.tombstone { record.main() } else { pair.modified };
        PreviousVersion {
            version: Version { main, at },
            tombstone: record.tombstone,
            create: pair.create,
            count: pair.version,
            totals: record.totals_at(main),
        }
    }
}

impl Mvcc {
    pub(crate) fn new() -> Mvcc {
        Mvcc {
            view: View::empty(),
            size: 0,
            digest: 0,
            keys: 0,
            garbage: VecDeque::new(),
            lookahead: Lookahead::default(),
            quotas: Ledger::default(),
        }
    }

    /// Takes over versions from a snapshot, whose sizes and digests sum up to `sum`, and notes
    /// which are superseded.
    pub(crate) fn of(view: View, sum: Totals, quotas: Option<QuotaTable>) -> Mvcc {
        let garbage = view.superseded((view.index.first(), view.index.end()));
        let mut mvcc = Mvcc {
            quotas: Ledger::of(quotas, &view),
            keys: view.count(view.index.first(), view.index.end(), LATEST),
            view,
            size: sum.size,
            digest: sum.digest,
            garbage: VecDeque::new(),
            lookahead: Lookahead::default(),
        };
        for (revision, totals) in garbage {
            mvcc.add_garbage(revision, totals);
        }
        mvcc
    }

    /// The size of all kept versions.
    pub(crate) fn size(&self) -> u64 {
        self.size
    }

    /// The number of keys that exist.
    pub(crate) fn keys(&self) -> usize {
        self.keys
    }

    /// The size and digest of all kept versions. Completes deferred deletions in a copy.
    pub(crate) fn totals(&self) -> Totals {
        if self.view.deletions.is_empty() {
            return Totals { size: self.size, digest: self.digest };
        }
        let mut copy = Mvcc {
            view: self.view.clone(),
            garbage: self.garbage.clone(),
            lookahead: Lookahead::default(),
            quotas: Ledger::default(),
            ..*self
        };
        while !copy.view.deletions.is_empty() {
            copy.write_tombstones(usize::MAX, None, |_| {});
        }
        copy.totals()
    }

    /// Recomputes the size and the digest from all versions. The running sums must equal the
    /// result.
    pub(crate) fn audit(&self) -> Totals {
        let view = self.view.completed();
        let mut sum = Totals::default();
        for (_, slot) in view.index.slots(view.index.first(), view.index.end()) {
            for at in slot.kept_versions(&view.arena, view.compacted) {
                let record = view.arena.record(at);
                sum += record.totals_at(record.main());
            }
        }
        sum
    }

    /// Prefetches the index entries of the keys that are written next, in this order.
    pub(crate) fn expect<'a>(&mut self, keys: impl Iterator<Item = &'a [u8]>) {
        self.lookahead.prepare(&self.view, keys);
    }

    /// Sets a key. `pair` has the key, value and lease; the other fields follow from the previous
    /// version. Also returns the previous version if a deferred deletion hides it: the caller must
    /// detach it from its lease.
    pub(crate) fn put(&mut self, rev: Rev, mut pair: KeyValue<'_>) -> (Change, Option<RecordRef>) {
        let place = self.lookahead.find(&self.view, pair.key);
        let head = place
            .ok()
            .map(|place| PreviousVersion::of(&self.view.arena, self.view.index.slot(place).head));
        // A deferred deletion may have removed the key, although the index has no tombstone yet.
        let deletion = head.and_then(|head| self.view.hidden_by(head.version.at, LATEST));
        let hidden_at = deletion.map(|deletion| deletion.rev.main);
        let hidden = if hidden_at.is_some() { head } else { None };
        // The deletion has counted a hidden version as garbage already.
        let superseded = if hidden_at.is_some() { None } else { head };
        let live = superseded.filter(|old| !old.tombstone);

        // As in etcd, a key that was deleted starts again with version 1.
        pair.create = live.map_or(rev.main, |old| old.create);
        pair.version = live.map_or(1, |old| old.count + 1);
        pair.modified = rev.main;
        let View { arena, index, .. } = &mut self.view;
        let (at, totals) = arena.append(rev, false, &pair);
        index.push(arena, place, pair.key, rev.main, at, head.map(|head| head.version));

        self.count_version(superseded, rev.main, false, totals);
        if live.is_none() {
            self.keys += 1;
        }
        // One transaction can delete a key and put it again; see `validate`.
        let is_hidden_by_this_write = hidden_at == Some(rev.main);
        self.quotas.update(pair.key, |account| {
            account.put(rev.main, totals.size, live.map(|old| old.totals.size));
            let follows_own_tombstone =
                superseded.is_some_and(|old| old.tombstone && old.version.main == rev.main);
            if is_hidden_by_this_write || follows_own_tombstone {
                account.supersede_tombstone(rev.main, tombstone_size(pair.key));
            }
        });
        if is_hidden_by_this_write {
            // As in `count_version`, but for a tombstone that is not written yet and so has no
            // digest.
            let tombstone = Totals { size: tombstone_size(pair.key), digest: 0 };
            self.remove_garbage(rev.main + 1, tombstone);
            self.add_garbage(rev.main, tombstone);
        }
        let change = Change { at, before: live.map(|old| old.version.at) };
        (change, hidden.map(|hidden| hidden.version.at))
    }

    /// Deletes the existing keys of an interval that have `lease`, or all its keys if `lease` is 0,
    /// without writing their tombstones. The first tombstone will have the revision `rev`. `weight`
    /// must be the exact number and size of these keys, and there must be at least one.
    pub(crate) fn defer(&mut self, rev: Rev, keys: Interval, lease: i64, weight: Weight) {
        let last = u32::try_from(rev.sub as usize + weight.keys - 1)
            .expect("fewer than 2^32 changes in one write");
        self.quotas.defer(&self.view, rev.main, &keys, lease, weight);
        self.view.arena.leave_gap(Rev { main: rev.main, sub: last });
        self.view.deletions.push_back(Deletion { rev, left: weight.keys, keys, lease });
        // The size decides which writes the quota refuses, so it cannot wait for the tombstones.
        self.keys -= weight.keys;
        self.size += weight.tombstone_bytes;
        self.add_garbage(rev.main, Totals { size: weight.bytes, digest: 0 });
        self.add_garbage(rev.main + 1, Totals { size: weight.tombstone_bytes, digest: 0 });
    }

    /// Runs [`View::write_tombstones`], and adds the digests that [`Mvcc::defer`] has left out.
    /// Calls `on_deleted` with the deleted version of each key that was not put again since.
    pub(crate) fn write_tombstones(
        &mut self,
        budget: usize,
        candidates: Option<&mut BTreeSet<Box<[u8]>>>,
        mut on_deleted: impl FnMut(&Record<'_>),
    ) {
        let Some(main) = self.view.deletions.front().map(|deletion| deletion.rev.main) else {
            return;
        };
        // The digests that become garbage when `main` is compacted, and when the next revision is.
        let mut at_main = 0u64;
        let mut after_main = 0u64;
        self.view.write_tombstones(budget, candidates, |tombstone| {
            let Tombstone { totals, deleted, next_main } = tombstone;
            self.digest = self.digest.wrapping_add(totals.digest);
            at_main = at_main.wrapping_add(deleted.totals_at(deleted.main()).digest);
            if next_main == Some(main) {
                // The same write has put the key again, and so superseded the tombstone.
                at_main = at_main.wrapping_add(totals.digest);
            } else {
                after_main = after_main.wrapping_add(totals.digest);
            }
            if next_main.is_none() {
                on_deleted(&deleted);
            }
        });
        self.add_garbage_digest(main, at_main);
        self.add_garbage_digest(main + 1, after_main);
    }

    /// Completes an entry of the garbage for which [`Mvcc::defer`] knew only the size.
    fn add_garbage_digest(&mut self, revision: i64, digest: u64) {
        match self.garbage.binary_search_by_key(&revision, |entry| entry.revision) {
            Ok(place) => {
                let entry = &mut self.garbage[place];
                entry.digest = entry.digest.wrapping_add(digest);
            }
            // The revision was compacted in the meantime.
            Err(_) => self.digest = self.digest.wrapping_sub(digest),
        }
    }

    /// Deletes a key; `None` if it does not exist.
    pub(crate) fn delete(&mut self, rev: Rev, key: &[u8]) -> Option<Change> {
        let place = self.lookahead.find(&self.view, key).ok()?;
        let head = self.view.live_in(self.view.index.slot(place), LATEST)?;
        let View { arena, index, .. } = &mut self.view;
        let old = PreviousVersion::of(arena, head);
        self.keys -= 1;
        let (at, totals) = arena.append(rev, true, &KeyValue { key, ..KeyValue::default() });
        index.push(arena, Ok(place), key, rev.main, at, Some(old.version));
        self.count_version(Some(old), rev.main, true, totals);
        let deleted = Weight { keys: 1, bytes: old.totals.size, tombstone_bytes: totals.size };
        self.quotas.update(key, |account| account.delete(rev.main, deleted));
        Some(Change { at, before: Some(old.version.at) })
    }

    /// Updates the sums for a new version, of the write at `main`, and for the one that it
    /// supersedes.
    fn count_version(
        &mut self,
        old: Option<PreviousVersion>,
        main: i64,
        tombstone: bool,
        totals: Totals,
    ) {
        self.size += totals.size;
        self.digest = self.digest.wrapping_add(totals.digest);
        if let Some(old) = old {
            if !old.tombstone {
                self.add_garbage(main, old.totals);
            } else if old.version.main >= main {
                // A tombstone counts as garbage from the start. If its own write supersedes it, it
                // is removed one revision earlier.
                self.remove_garbage(old.version.main + 1, old.totals);
                self.add_garbage(main, old.totals);
            }
        }
        // As in etcd, a tombstone survives the compaction of its own revision, so that a watch from
        // that revision still reports the deletion.
        if tombstone {
            self.add_garbage(main + 1, totals);
        }
    }

    /// Records that the compaction of `revision` removes versions of this size and digest.
    fn add_garbage(&mut self, revision: i64, totals: Totals) {
        let garbage = Garbage { revision, bytes: totals.size, digest: totals.digest };
        if self.garbage.back().is_none_or(|last| last.revision < revision) {
            self.garbage.push_back(garbage);
            return;
        }
        // A write adds garbage only at its own revision or the next, so this search is short.
        let mut place = self.garbage.len();
        while place > 0 && self.garbage[place - 1].revision > revision {
            place -= 1;
        }
        if place > 0 && self.garbage[place - 1].revision == revision {
            let entry = &mut self.garbage[place - 1];
            entry.bytes += totals.size;
            entry.digest = entry.digest.wrapping_add(totals.digest);
        } else {
            self.garbage.insert(place, garbage);
        }
    }

    /// Undoes [`Mvcc::add_garbage`].
    fn remove_garbage(&mut self, revision: i64, totals: Totals) {
        let entry = self.garbage.iter_mut().rev().find(|entry| entry.revision == revision);
        let entry = entry.expect("a tombstone's end was noted when it was written");
        entry.bytes -= totals.size;
        entry.digest = entry.digest.wrapping_sub(totals.digest);
    }

    /// Compacts: subtracts the removed versions at once; their memory is freed later. Returns their
    /// size. `revision` must be above the compacted revision, and at most the current one.
    pub(crate) fn compact(&mut self, revision: i64) -> u64 {
        assert!(
            revision > self.view.compacted && revision <= self.view.revision,
            "checked by the caller"
        );
        self.view.compacted = revision;
        self.quotas.compact(revision);
        let before = self.size;
        while let Some(entry) = self.garbage.front()
            && entry.revision <= revision
        {
            self.size -= entry.bytes;
            self.digest = self.digest.wrapping_sub(entry.digest);
            self.garbage.pop_front();
        }
        if self.garbage.len() < self.garbage.capacity() / 4 {
            self.garbage.shrink_to(2 * self.garbage.len());
        }
        before - self.size
    }
}
