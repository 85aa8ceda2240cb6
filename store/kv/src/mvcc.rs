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

use crate::arena::{Accounts, Arena, At, Record, Rev, tombstone_size};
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
    pub(crate) at: At,
    /// The previous version, if the key existed.
    pub(crate) before: Option<At>,
}

/// The versions, with their total size and digest.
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
    /// By ascending revision.
    doomed: VecDeque<Garbage>,
    lookahead: Lookahead,
    /// The same sums for each prefix with a quota.
    pub(crate) quotas: Ledger,
}

/// The superseded version's fields that a write needs, so that its record is parsed only once.
#[derive(Clone, Copy)]
struct Superseded {
    version: Version,
    tombstone: bool,
    /// The key's creation revision and version, if it exists.
    create: i64,
    count: i64,
    accounts: Accounts,
}

impl Superseded {
    fn of(arena: &Arena, at: At) -> Superseded {
        let record = arena.record(at);
        let pair = if record.tombstone { KeyValue::default() } else { record.numbers() };
        let main = if record.tombstone { record.main() } else { pair.modified };
        Superseded {
            version: Version { main, at },
            tombstone: record.tombstone,
            create: pair.create,
            count: pair.version,
            accounts: record.accounts_at(main),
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
            doomed: VecDeque::new(),
            lookahead: Lookahead::default(),
            quotas: Ledger::default(),
        }
    }

    /// Takes over versions from a snapshot, whose sizes and digests sum up to `sum`, and notes
    /// which are superseded.
    pub(crate) fn of(view: View, sum: Accounts, quotas: Option<QuotaTable>) -> Mvcc {
        let doomed = view.superseded((view.index.first(), view.index.end()));
        let mut mvcc = Mvcc {
            quotas: Ledger::of(quotas, &view),
            keys: view.count(view.index.first(), view.index.end(), LATEST),
            view,
            size: sum.size,
            digest: sum.digest,
            doomed: VecDeque::new(),
            lookahead: Lookahead::default(),
        };
        for (revision, accounts) in doomed {
            mvcc.note(revision, accounts);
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
    pub(crate) fn accounts(&self) -> Accounts {
        if self.view.deletions.is_empty() {
            return Accounts { size: self.size, digest: self.digest };
        }
        let (view, doomed) = (self.view.clone(), self.doomed.clone());
        let mut copy = Mvcc {
            view,
            doomed,
            lookahead: Lookahead::default(),
            quotas: Ledger::default(),
            ..*self
        };
        while !copy.view.deletions.is_empty() {
            copy.write_tombstones(usize::MAX, None, |_| {});
        }
        copy.accounts()
    }

    /// The same, computed afresh from all versions: the running sums must equal it.
    pub(crate) fn audit(&self) -> Accounts {
        let view = self.view.completed();
        let mut sum = Accounts::default();
        for (_, slot) in view.index.slots(view.index.first(), view.index.end()) {
            let doomed = slot.doomed(&view.arena, view.compacted);
            for at in slot.versions().skip(doomed) {
                let record = view.arena.record(at);
                let accounts = record.accounts_at(record.main());
                sum.size += accounts.size;
                sum.digest = sum.digest.wrapping_add(accounts.digest);
            }
        }
        sum
    }

    /// A hint that these keys are written next, in this order.
    pub(crate) fn expect<'a>(&mut self, keys: impl Iterator<Item = &'a [u8]>) {
        self.lookahead.prepare(&self.view, keys);
    }

    /// Sets a key. `pair` has the key, value and lease; the other fields follow from the previous
    /// version. Also returns the previous version if a deferred deletion hides it.
    pub(crate) fn put(&mut self, rev: Rev, mut pair: KeyValue<'_>) -> (Change, Option<At>) {
        let place = self.lookahead.find(&self.view, pair.key);
        let head = place
            .ok()
            .map(|place| Superseded::of(&self.view.arena, self.view.index.slot(place).head));
        let deleted_at = head
            .and_then(|head| self.view.hidden_by(head.version.at, LATEST))
            .map(|it| it.rev.main);
        // The deletion has noted a hidden version as superseded already.
        let (old, hidden) = if deleted_at.is_some() { (None, head) } else { (head, None) };
        let before = old.filter(|old| !old.tombstone).map(|old| old.version.at);
        (pair.create, pair.version) = match old {
            Some(old) if !old.tombstone => (old.create, old.count + 1),
            _ => (rev.main, 1),
        };
        pair.modified = rev.main;
        let View { arena, index, .. } = &mut self.view;
        let (at, accounts) = arena.append(rev, false, &pair);
        index.push(arena, place, pair.key, rev.main, at, head.map(|head| head.version));
        self.settle(old, rev.main, false, accounts);
        self.keys += usize::from(before.is_none());
        self.quotas.update(pair.key, |account| {
            account.put(
                rev.main,
                accounts.size,
                old.filter(|old| !old.tombstone).map(|old| old.accounts.size),
            );
            if deleted_at.or(old.filter(|old| old.tombstone).map(|old| old.version.main))
                == Some(rev.main)
            {
                account.supersede_tombstone(rev.main, tombstone_size(pair.key));
            }
        });
        if deleted_at == Some(rev.main) {
            // As in `settle`: its own write supersedes the tombstone.
            let tombstone = Accounts { size: tombstone_size(pair.key), digest: 0 };
            self.unnote(rev.main + 1, tombstone);
            self.note(rev.main, tombstone);
        }
        (Change { at, before }, hidden.map(|hidden| hidden.version.at))
    }

    /// Deletes the existing keys of an interval that have `lease`, or all for 0, without writing
    /// their tombstones. The first of these has the revision `rev`.
    pub(crate) fn defer(&mut self, rev: Rev, keys: Interval, lease: i64, weight: Weight) {
        let last = u32::try_from(rev.sub as usize + weight.keys - 1)
            .expect("fewer than 2^32 changes in one write");
        self.quotas.defer(&self.view, rev.main, &keys, lease, weight);
        self.view.arena.leave_gap(Rev { main: rev.main, sub: last });
        self.view.deletions.push_back(Deletion { rev, left: weight.keys, keys, lease });
        self.keys -= weight.keys;
        self.size += weight.tombstone_bytes;
        self.note(rev.main, Accounts { size: weight.bytes, digest: 0 });
        self.note(rev.main + 1, Accounts { size: weight.tombstone_bytes, digest: 0 });
    }

    /// As [`View::write_tombstones`]; `gone` gets the deleted version of each key that was not put
    /// again since.
    pub(crate) fn write_tombstones(
        &mut self,
        budget: usize,
        candidates: Option<&mut BTreeSet<Box<[u8]>>>,
        mut gone: impl FnMut(&Record<'_>),
    ) {
        let Some(main) = self.view.deletions.front().map(|deletion| deletion.rev.main) else {
            return;
        };
        // The digests that go when `main` is compacted, and when the next revision is.
        let mut doomed = [0u64; 2];
        self.view.write_tombstones(
            budget,
            candidates,
            |Tombstone { accounts, deleted, next_main }| {
                self.digest = self.digest.wrapping_add(accounts.digest);
                doomed[0] = doomed[0].wrapping_add(deleted.accounts_at(deleted.main()).digest);
                let end = usize::from(next_main != Some(main));
                doomed[end] = doomed[end].wrapping_add(accounts.digest);
                if next_main.is_none() {
                    gone(&deleted);
                }
            },
        );
        for (revision, digest) in (main..).zip(doomed) {
            match self.doomed.binary_search_by_key(&revision, |note| note.revision) {
                Ok(place) => {
                    self.doomed[place].digest = self.doomed[place].digest.wrapping_add(digest)
                }
                // That revision was compacted in the meantime.
                Err(_) => self.digest = self.digest.wrapping_sub(digest),
            }
        }
    }

    /// Deletes a key; `None` if it does not exist.
    pub(crate) fn delete(&mut self, rev: Rev, key: &[u8]) -> Option<Change> {
        let place = self.lookahead.find(&self.view, key).ok()?;
        let head = self.view.live_in(self.view.index.slot(place), LATEST)?;
        let View { arena, index, .. } = &mut self.view;
        let old = Superseded::of(arena, head);
        self.keys -= 1;
        let (at, accounts) = arena.append(rev, true, &KeyValue { key, ..KeyValue::default() });
        index.push(arena, Ok(place), key, rev.main, at, Some(old.version));
        self.settle(Some(old), rev.main, true, accounts);
        let deleted = Weight { keys: 1, bytes: old.accounts.size, tombstone_bytes: accounts.size };
        self.quotas.update(key, |account| account.delete(rev.main, deleted));
        Some(Change { at, before: Some(old.version.at) })
    }

    /// Updates the sums for a new version, of the write at `main`, and for the one that it
    /// supersedes.
    fn settle(&mut self, old: Option<Superseded>, main: i64, tombstone: bool, accounts: Accounts) {
        self.size += accounts.size;
        self.digest = self.digest.wrapping_add(accounts.digest);
        if let Some(old) = old {
            let noted = old.tombstone.then(|| old.version.main + 1);
            match noted {
                None => self.note(main, old.accounts),
                // A tombstone was noted when it was written. If its own write supersedes it, it
                // goes earlier.
                Some(end) if end > main => {
                    self.unnote(end, old.accounts);
                    self.note(main, old.accounts);
                }
                Some(_) => {}
            }
        }
        if tombstone {
            self.note(main + 1, accounts);
        }
    }

    fn note(&mut self, revision: i64, accounts: Accounts) {
        let garbage = Garbage { revision, bytes: accounts.size, digest: accounts.digest };
        if self.doomed.back().is_none_or(|last| last.revision < revision) {
            return self.doomed.push_back(garbage);
        }
        // Notes are for this revision or the next, so at most two steps from the back.
        let mut place = self.doomed.len();
        while place > 0 && self.doomed[place - 1].revision > revision {
            place -= 1;
        }
        if place > 0 && self.doomed[place - 1].revision == revision {
            let note = &mut self.doomed[place - 1];
            note.bytes += accounts.size;
            note.digest = note.digest.wrapping_add(accounts.digest);
        } else {
            self.doomed.insert(place, garbage);
        }
    }

    fn unnote(&mut self, revision: i64, accounts: Accounts) {
        let note = self.doomed.iter_mut().rev().find(|note| note.revision == revision);
        let note = note.expect("a tombstone's end was noted when it was written");
        note.bytes -= accounts.size;
        note.digest = note.digest.wrapping_sub(accounts.digest);
    }

    /// Compacts: subtracts the removed versions at once; their memory is freed later. Returns their
    /// size.
    pub(crate) fn compact(&mut self, revision: i64) -> u64 {
        assert!(
            revision > self.view.compacted && revision <= self.view.revision,
            "checked by the caller"
        );
        self.view.compacted = revision;
        self.quotas.compact(revision);
        let before = self.size;
        while let Some(note) = self.doomed.front().filter(|note| note.revision <= revision) {
            self.size -= note.bytes;
            self.digest = self.digest.wrapping_sub(note.digest);
            self.doomed.pop_front();
        }
        if self.doomed.len() < self.doomed.capacity() / 4 {
            self.doomed.shrink_to(2 * self.doomed.len());
        }
        before - self.size
    }
}
