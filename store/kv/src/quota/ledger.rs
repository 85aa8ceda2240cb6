//! The running usage of each prefix with a quota, kept as `mvcc` keeps the size of the whole store.

use std::collections::VecDeque;

use bytes::Bytes;
use synod_core::mutant;

use super::{QUOTA_PREFIX_BYTES_MAX, QUOTAS_MAX, Quota, QuotaLimits, QuotaTable};
use crate::arena::mix;
use crate::error::OpError;
use crate::interval::Interval;
use crate::mutants::Mutant;
use crate::view::View;
use crate::weight::Weight;

/// All quotas.
///
/// Invariant: the accounts ascend by prefix, and each has the usage that [`Account::count`] would
/// find.
#[derive(Clone, Debug, Default)]
pub(crate) struct Ledger {
    pub(super) accounts: Vec<Account>,
    /// Whether a quota was ever set or removed: the log may then have a command that older releases
    /// do not know.
    is_used: bool,
}

/// The usage of one prefix.
#[derive(Clone, Debug)]
pub(crate) struct Account {
    pub(super) quota: Quota,
    pub(super) interval: Interval,
    /// The position of the enclosing account: the one with the longest prefix with which this
    /// account's prefix begins.
    parent: Option<usize>,
    /// Revisions in ascending order, each with the bytes that its compaction frees.
    history: VecDeque<(i64, u64)>,
}

impl Account {
    /// Counts a prefix in a view without deferred deletions. Most keys with a single version are
    /// counted from the summaries of the index's leaves, without reading their records.
    fn count(view: &View, prefix: &[u8], limits: QuotaLimits) -> Account {
        assert!(view.deletions.is_empty(), "all tombstones are written");
        let interval = Interval::of_prefix(prefix);
        let live = view.weigh(prefix, interval.range_end());
        let prefix = Bytes::copy_from_slice(prefix);
        let superseded = view.superseded(view.span(&prefix, interval.range_end()));
        let quota =
            Quota { prefix, limits, bytes: live.bytes, keys: live.keys as u64, refusals: 0 };
        let mut account = Account { quota, interval, parent: None, history: VecDeque::new() };
        for (revision, version) in superseded {
            // Compacted versions stay in the index until this replica has scrubbed them.
            if revision <= view.compacted {
                continue;
            }
            account.quota.bytes += version.size;
            *account.freed_at(revision) += version.size;
        }
        account
    }

    /// The counter of the bytes that the compaction of `revision` frees. It is searched from the
    /// back, and created if it is missing.
    fn freed_at(&mut self, revision: i64) -> &mut u64 {
        let later = self.history.iter().rev().take_while(|(at, _)| *at >= revision).count();
        let place = self.history.len() - later;
        if self.history.get(place).is_none_or(|(at, _)| *at != revision) {
            self.history.insert(place, (revision, 0));
        }
        &mut self.history[place].1
    }

    /// Counts a put at the revision `main`, and the size of the version that it replaces.
    pub(crate) fn put(&mut self, main: i64, bytes: u64, replaced: Option<u64>) {
        self.quota.bytes += bytes;
        let Some(old_bytes) = replaced else {
            self.quota.keys += 1;
            return;
        };
        // The old version counts until it is compacted. Otherwise a client could fill the store by
        // rewriting one key.
        mutant!(QuotaIgnoresHistory => { self.quota.bytes -= old_bytes; return });
        *self.freed_at(main) += old_bytes;
    }

    /// Counts a deletion at the revision `main`.
    pub(crate) fn delete(&mut self, main: i64, deleted: Weight) {
        self.quota.keys =
            self.quota.keys.checked_sub(deleted.keys as u64).expect("deleted keys were counted");
        self.quota.bytes += deleted.tombstone_bytes;
        *self.freed_at(main) += deleted.bytes;
        // A tombstone survives the compaction of its own revision, so that a watch from there still
        // reports the deletion.
        *self.freed_at(main + 1) += deleted.tombstone_bytes;
    }

    /// Counts that the write at `main` has deleted a key and put it again. The tombstone, of
    /// `bytes` bytes, is then freed by the compaction of `main` instead of `main + 1`.
    pub(crate) fn supersede_tombstone(&mut self, main: i64, bytes: u64) {
        *self.freed_at(main + 1) -= bytes;
        *self.freed_at(main) += bytes;
    }
}

impl Ledger {
    /// Counts the usage of stored quotas.
    pub(crate) fn of(table: Option<QuotaTable>, view: &View) -> Ledger {
        let Some(QuotaTable(table)) = table else { return Ledger::default() };
        let view = view.completed();
        let accounts =
            table.iter().map(|(prefix, limits)| Account::count(&view, prefix, *limits)).collect();
        let mut ledger = Ledger { accounts, is_used: true };
        ledger.link();
        ledger
    }

    /// The limits by prefix, which a snapshot stores; `None` if quotas were never used.
    pub(crate) fn table(&self) -> Option<QuotaTable> {
        if !self.is_used {
            return None;
        }
        Some(QuotaTable(self.quotas().map(|quota| (quota.prefix.clone(), quota.limits)).collect()))
    }

    pub(crate) fn is_used(&self) -> bool {
        self.is_used
    }

    pub(crate) fn quotas(&self) -> impl Iterator<Item = &Quota> {
        self.accounts.iter().map(|account| &account.quota)
    }

    /// Sets, changes or removes a quota.
    pub(crate) fn set(
        &mut self,
        view: &View,
        prefix: &[u8],
        limits: QuotaLimits,
    ) -> Result<(), OpError> {
        match self.accounts.binary_search_by(|account| account.quota.prefix[..].cmp(prefix)) {
            Ok(place) if limits == QuotaLimits::NONE => drop(self.accounts.remove(place)),
            Ok(place) => self.accounts[place].quota.limits = limits,
            Err(_) if limits == QuotaLimits::NONE => {}
            Err(_) if self.accounts.len() >= QUOTAS_MAX => return Err(OpError::TooManyQuotas),
            Err(_) if prefix.len() > QUOTA_PREFIX_BYTES_MAX => return Err(OpError::Malformed),
            Err(place) => {
                self.accounts.insert(place, Account::count(&view.completed(), prefix, limits))
            }
        }
        self.is_used = true;
        self.link();
        Ok(())
    }

    /// Recomputes each account's parent, because adding or removing an account shifts the
    /// positions.
    fn link(&mut self) {
        for place in 0..self.accounts.len() {
            self.accounts[place].parent =
                self.innermost_before(place, &self.accounts[place].quota.prefix);
        }
    }

    /// Finds the account with the longest prefix of `key` among the first `end` accounts, none of
    /// which may sort after `key`.
    ///
    /// Every such prefix is also a prefix of the last of these accounts, so it is enough to follow
    /// that account's parents.
    fn innermost_before(&self, end: usize, key: &[u8]) -> Option<usize> {
        self.with_parents(end.checked_sub(1))
            .find(|place| key.starts_with(&self.accounts[*place].quota.prefix))
    }

    fn with_parents(&self, first: Option<usize>) -> impl Iterator<Item = usize> {
        std::iter::successors(first, |place| self.accounts[*place].parent)
    }

    /// The positions of the accounts whose prefix a key has, longest prefix first.
    pub(super) fn covering(&self, key: &[u8]) -> impl Iterator<Item = usize> {
        let end = self.accounts.partition_point(|account| account.quota.prefix[..] <= *key);
        self.with_parents(self.innermost_before(end, key))
    }

    /// Updates the accounts whose prefix a key has.
    pub(crate) fn update(&mut self, key: &[u8], change: impl Fn(&mut Account)) {
        let mut next = self.covering(key).next();
        while let Some(place) = next {
            change(&mut self.accounts[place]);
            next = self.accounts[place].parent;
        }
    }

    /// Counts a deferred deletion of the keys in an interval that have `lease`, or of all for 0.
    /// `whole` is their weight. Call it before the deletion is added to the view, which then hides
    /// the keys.
    pub(crate) fn defer(
        &mut self,
        view: &View,
        main: i64,
        keys: &Interval,
        lease: i64,
        whole: Weight,
    ) {
        for account in &mut self.accounts {
            let Some(part) = account.interval.intersection(keys) else { continue };
            let deleted = if part == *keys {
                whole
            } else if lease == 0 {
                view.weigh(&part.from, part.range_end())
            } else {
                let records =
                    view.live_span(&part.from, part.range_end()).map(|at| view.arena.record(at));
                records
                    .filter(|record| record.lease() == lease)
                    .map(|record| Weight::of(&record))
                    .sum()
            };
            account.delete(main, deleted);
        }
    }

    /// Subtracts the history up to a revision.
    pub(crate) fn compact(&mut self, revision: i64) {
        for Account { quota, history, .. } in &mut self.accounts {
            let count = history.partition_point(|(at, _)| *at <= revision);
            let freed = history.drain(..count).map(|(_, bytes)| bytes).sum();
            quota.bytes = quota.bytes.checked_sub(freed).expect("compacted versions were counted");
            history.shrink_to(4 * history.len());
        }
    }

    /// A digest of limits and usage.
    pub(crate) fn digest(&self) -> u64 {
        let numbers = self.quotas().flat_map(|Quota { prefix, limits, bytes, keys, .. }| {
            [crc32c::crc32c(prefix).into(), limits.bytes, limits.keys, *bytes, *keys]
        });
        numbers.fold(0, |sum, number| mix(sum ^ number))
    }
}
