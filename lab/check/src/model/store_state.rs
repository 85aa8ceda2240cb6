//! The specification of etcd's store: its state, and its answer to each request. The terms are
//! defined in [`etcd`](crate::etcd).
//!
//! Each request is executed and checked in one step: the store does what etcd would do, and returns
//! a [`Mismatch`] if the recorded reply is not the one that etcd would give.
//!
//! A history may begin when the store has contents already. A key that the history names is then
//! *unknown* until it is read or written, and there may also be *unnamed* keys, which the history
//! never mentions.
//!
//! A request without a reply may never have arrived. The code here assumes that it did arrive. The
//! caller, which looks for an order of the requests, also tries the history without it.

use std::collections::BTreeMap;

use super::store_log::{Log, Replaced};
use super::store_names::Names;
use super::store_slot::{Mismatch, Slot, agrees};
use crate::etcd::{
    COUNT_ONLY, Compare, DeleteRange, Put, Range, RangeEnd, RangeReply, Reply, ReplyBody, Request,
    Txn, TxnOp, TxnReply, UNRECORDED,
};
use crate::history::Key;

/// Whether the store was empty when the history began.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Origin {
    /// The store was new: at revision 1, without keys.
    Fresh,
    /// The store was at this revision, with contents that are not known.
    Unknown(i64),
}

/// The keys and leases of the store, and its earlier revisions.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Store {
    /// The revision of the last change of any key, or 1 in a new store.
    pub(crate) revision: i64,
    /// What each key holds, by its rank in [`Names`].
    slots: Vec<Slot>,
    /// `None` for a history that never looks back, which then needs no memory for the past.
    log: Option<Log>,
    /// The leases that the history has shown. Any other lease may exist or not.
    leases: BTreeMap<i64, Lease>,
    /// The revision up to which the store had unknown contents; 0 if it was fresh.
    unknown_until: i64,
    /// The revision of the last compaction, which is the oldest that can be read; 0 before the
    /// first.
    pub(crate) compacted: i64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Lease {
    /// Revoked or expired.
    Revoked,
    Granted,
}

/// Whether a refusal has its cause. The variants ascend from wrong to right.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Cause {
    Absent,
    /// The refusal is right if this lease has expired. It has no keys, so nothing else shows that.
    Expiry(i64),
    /// The cause is there, or may be left from before the history.
    Present,
}

/// Whether a request has changed a key, and so creates a revision. The variants ascend, so that the
/// effect of a transaction is the maximum of the effects of its steps.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Effect {
    Unchanged,
    /// It has removed no known key, but may have removed one from before the history.
    Unclear,
    Changed,
}

/// Estimates of the memory for one entry of `Store::leases`, and for a state's own part of the log.
const LEASE_BYTES: usize = 24;
const LOG_BYTES: usize = 96;

type Checked<T = ()> = Result<T, Mismatch>;

impl Store {
    /// The store before the first operation of a history.
    pub(crate) fn new(names: &Names, origin: Origin) -> Store {
        let (revision, unknown_until, slot) = match origin {
            Origin::Fresh => (1, 0, Slot::Absent),
            Origin::Unknown(revision) => (revision, revision, Slot::Unknown),
        };
        let slots = vec![slot; names.keys().len()];
        let log = Some(Log::default());
        Store { revision, slots, log, leases: BTreeMap::new(), unknown_until, compacted: 0 }
    }

    /// Like [`Store::new`], for the requests of the history of `names` alone.
    pub(crate) fn for_history(names: &Names, origin: Origin) -> Store {
        let store = Store::new(names, origin);
        if names.looks_back() { store } else { Store { log: None, ..store } }
    }

    /// What a key holds at the current revision.
    pub(crate) fn slot(&self, names: &Names, key: Key) -> Slot {
        self.slots[names.rank(key)]
    }

    /// All keys of the history with what they hold, in the order of their names.
    pub(crate) fn slots<'a>(&'a self, names: &'a Names) -> impl Iterator<Item = (Key, Slot)> + 'a {
        names.keys().iter().copied().zip(self.slots.iter().copied())
    }

    /// The keys that the current revision has changed or may have, each with what it held before.
    pub(crate) fn last_changes(&self, names: &Names) -> Vec<(Key, Slot)> {
        let changes = self.log.iter().flat_map(|log| log.after(self.revision - 1));
        let changes = changes.filter(|change| change.revision == self.revision);
        changes.map(|change| (names.keys()[change.rank], change.before)).collect()
    }

    /// The leases that have keys, ascending. The expiry of one of them would create a revision.
    pub(crate) fn expirable(&self) -> Vec<i64> {
        let mut leases: Vec<i64> = self.slots.iter().filter_map(Slot::lease).collect();
        leases.sort_unstable();
        leases.dedup();
        leases
    }

    /// The memory that the store owns on the heap, in bytes.
    pub(super) fn heap_bytes(&self) -> usize {
        let log = if self.log.is_some() { LOG_BYTES } else { 0 };
        self.slots.capacity() * size_of::<Slot>() + self.leases.len() * LEASE_BYTES + log
    }

    /// Executes `request`, and checks `reply` as far as it was recorded. A `reply` of `None` is
    /// unknown. After a mismatch the store may be half changed, and must not be used any more.
    pub(crate) fn apply(
        &mut self,
        names: &Names,
        request: &Request,
        reply: Option<&Reply>,
    ) -> Checked {
        let effect = match reply.map(|reply| &reply.body) {
            Some(refusal) if refusal.is_refusal() => self.refuse(names, request, refusal)?,
            body => self.execute(names, request, body)?,
        };
        let creates_revision = match effect {
            Effect::Unchanged => false,
            // The revision in the reply shows whether something was removed. Without a reply,
            // assume a change. That loses no case: a request that changed nothing is like one that
            // never arrived, and the caller also tries the history without the request.
            Effect::Unclear => reply.is_none_or(|reply| reply.revision > self.revision),
            Effect::Changed => true,
        };
        if creates_revision {
            self.revision += 1;
        }
        // The header of a reply has the revision after the request, or 0 if that was not recorded.
        match reply.map_or(0, |reply| reply.revision) {
            header if header <= 0 || header == self.revision => Ok(()),
            header => Err(Mismatch(format!(
                "it says revision {header}, but the store is at {}",
                self.revision
            ))),
        }
    }

    /// Checks a reply that is a refusal.
    fn refuse(&mut self, names: &Names, request: &Request, refusal: &ReplyBody) -> Checked<Effect> {
        match self.cause(names, request, refusal) {
            Cause::Present => {}
            Cause::Expiry(lease) => _ = self.leases.insert(lease, Lease::Revoked),
            Cause::Absent => {
                return Err(Mismatch(match refusal {
                    ReplyBody::FutureRevision => {
                        format!("it was refused as future, but the store is at {}", self.revision)
                    }
                    ReplyBody::Compacted if self.compacted == 0 => {
                        "it was refused as compacted, but nothing was compacted".into()
                    }
                    ReplyBody::Compacted => format!(
                        "it was refused as compacted, but only {} was compacted",
                        self.compacted
                    ),
                    _ => "it was refused because of its lease, which gives no cause".into(),
                }));
            }
        }
        Ok(Effect::Unchanged)
    }

    /// Whether etcd can answer `request` with this refusal now.
    pub(crate) fn cause(&self, names: &Names, request: &Request, refusal: &ReplyBody) -> Cause {
        let present_if = |is_present| if is_present { Cause::Present } else { Cause::Absent };
        match (request, refusal) {
            (Request::Range(range), _) => self.cause_in_step(&TxnOp::Range(range.clone()), refusal),
            (Request::Put(put), _) => self.cause_in_step(&TxnOp::Put(put.clone()), refusal),
            (Request::Txn(txn), _) => {
                let holds = self.all_hold(names, &txn.compares);
                let then = txn.then.iter().filter(|_| holds != Some(false));
                let steps = then.chain(txn.otherwise.iter().filter(|_| holds != Some(true)));
                let causes = steps.map(|step| self.cause_in_step(step, refusal));
                causes.fold(Cause::Absent, |one, other| match (one, other) {
                    // The refusal does not say which lease is missing, so neither is ended.
                    (Cause::Expiry(one), Cause::Expiry(other)) if one != other => Cause::Present,
                    _ => one.max(other),
                })
            }
            (Request::Compact { revision }, ReplyBody::FutureRevision) => {
                present_if(*revision > self.revision)
            }
            (Request::Compact { revision }, ReplyBody::Compacted) => {
                present_if(*revision <= self.compacted.max(self.unknown_until))
            }
            (Request::LeaseGrant { id, .. }, ReplyBody::LeaseRefused) => {
                present_if(!self.is_revoked(*id))
            }
            (Request::LeaseRevoke { id }, ReplyBody::LeaseRefused) => self.is_missing(*id),
            // The leader renews leases by its own clock, so the order of the store's requests does
            // not determine this reply. The guarantee `lease-timing` compares it with the times.
            (Request::LeaseKeepAlive { .. }, ReplyBody::LeaseRefused) => Cause::Present,
            _ => Cause::Absent,
        }
    }

    fn cause_in_step(&self, step: &TxnOp, refusal: &ReplyBody) -> Cause {
        match (step, refusal) {
            _ if self.refusal_of(step).as_ref() == Some(refusal) => Cause::Present,
            // A compaction before the history may have reached any revision of that time.
            (TxnOp::Range(range), ReplyBody::Compacted)
                if (1..self.unknown_until).contains(&range.revision) =>
            {
                Cause::Present
            }
            (TxnOp::Put(put), ReplyBody::LeaseRefused) if put.lease != 0 => {
                self.is_missing(put.lease)
            }
            _ => Cause::Absent,
        }
    }

    /// The store has no clock, so any lease may have expired. But the expiry of a lease with keys
    /// creates a revision, which the caller must execute first.
    fn is_missing(&self, lease: i64) -> Cause {
        if lease == 0 || self.is_revoked(lease) {
            Cause::Present
        } else if self.has_keys(lease) {
            Cause::Absent
        } else {
            Cause::Expiry(lease)
        }
    }

    /// The refusal that etcd certainly gives to a read or a write now.
    fn refusal_of(&self, step: &TxnOp) -> Option<ReplyBody> {
        match step {
            // A revision of 0 or less asks for the current one.
            TxnOp::Range(range) if range.revision <= 0 => None,
            TxnOp::Range(range) if range.revision > self.revision => {
                Some(ReplyBody::FutureRevision)
            }
            TxnOp::Range(range) if range.revision < self.compacted => Some(ReplyBody::Compacted),
            TxnOp::Put(put) if self.is_revoked(put.lease) => Some(ReplyBody::LeaseRefused),
            TxnOp::Range(_) | TxnOp::Put(_) | TxnOp::Delete(_) => None,
        }
    }

    /// Executes a request whose reply is missing, or is no refusal.
    fn execute(
        &mut self,
        names: &Names,
        request: &Request,
        body: Option<&ReplyBody>,
    ) -> Checked<Effect> {
        let is_answered = body.is_some();
        match (request, body.unwrap_or(&ReplyBody::Nothing)) {
            (Request::Range(range), ReplyBody::Nothing | ReplyBody::Range(_)) => {
                if let Some(refusal) = self.refusal_of(&TxnOp::Range(range.clone())) {
                    return self.refused(&refusal, is_answered);
                }
                if let Some(ReplyBody::Range(reply)) = body {
                    self.range(names, range, reply)?;
                }
                Ok(Effect::Unchanged)
            }
            (Request::Put(put), ReplyBody::Nothing) => {
                self.run(names, &[TxnOp::Put(put.clone())], &[], is_answered)
            }
            (Request::Delete(range), ReplyBody::Nothing) => self.delete(names, range, UNRECORDED),
            (Request::Delete(range), ReplyBody::Deleted(count)) => {
                self.delete(names, range, *count)
            }
            (Request::Txn(txn), ReplyBody::Nothing) => {
                self.run(names, self.branch(names, txn, None)?, &[], is_answered)
            }
            (Request::Txn(txn), ReplyBody::Txn { succeeded, replies }) => {
                self.run(names, self.branch(names, txn, *succeeded)?, replies, is_answered)
            }
            (Request::LeaseGrant { id, .. }, ReplyBody::Nothing) => {
                // A granted lease without keys may have expired unnoticed, which frees its ID.
                if self.knows_lease(*id) && self.has_keys(*id) && is_answered {
                    return Err(Mismatch(format!("lease {id} was granted, but it still has keys")));
                }
                self.leases.insert(*id, Lease::Granted);
                Ok(Effect::Unchanged)
            }
            (Request::LeaseRevoke { id }, ReplyBody::Nothing) if self.is_revoked(*id) => {
                self.refused(&ReplyBody::LeaseRefused, is_answered)
            }
            (Request::LeaseRevoke { id }, ReplyBody::Nothing) => Ok(self.end_lease(*id)),
            (Request::Compact { revision }, ReplyBody::Nothing) => {
                if *revision > self.revision {
                    return self.refused(&ReplyBody::FutureRevision, is_answered);
                }
                if *revision <= self.compacted && self.compacted > 0 {
                    return self.refused(&ReplyBody::Compacted, is_answered);
                }
                self.compacted = (*revision).max(0);
                Ok(Effect::Unchanged)
            }
            // These replies have only their header.
            (Request::LeaseKeepAlive { .. } | Request::Other, ReplyBody::Nothing) => {
                Ok(Effect::Unchanged)
            }
            _ => Err(Mismatch("it is the reply to another kind of request".into())),
        }
    }

    /// The result of a request that etcd refuses. Without a reply, that may be what happened.
    fn refused(&self, refusal: &ReplyBody, is_answered: bool) -> Checked<Effect> {
        if !is_answered {
            return Ok(Effect::Unchanged);
        }
        let why = match refusal {
            ReplyBody::FutureRevision => format!("the store is only at revision {}", self.revision),
            ReplyBody::Compacted => format!("the store was compacted at {}", self.compacted),
            _ => "its lease had been revoked".to_string(),
        };
        Err(Mismatch(format!("it was not refused, but {why}")))
    }

    /// The branch that a transaction runs. `reported` says whether its comparisons held.
    fn branch<'a>(
        &self,
        names: &Names,
        txn: &'a Txn,
        reported: Option<bool>,
    ) -> Checked<&'a [TxnOp]> {
        let succeeded = match (self.all_hold(names, &txn.compares), reported) {
            (Some(actual), Some(reported)) if actual != reported => {
                let held = |holds: bool| if holds { "held" } else { "did not hold" };
                let said = held(reported);
                let was = held(actual);
                return Err(Mismatch(format!("it says that the comparison {said}, but it {was}")));
            }
            // If the comparison involves unknown contents, believe the reply.
            (Some(succeeded), _) | (None, Some(succeeded)) => succeeded,
            // Nothing shows the branch, so prefer one that can change the store. A branch that only
            // reads is like a request that never arrived, which the caller also tries. `must_guess`
            // reports when this choice may be wrong.
            (None, None) => only_reads(&txn.otherwise),
        };
        Ok(if succeeded { &txn.then } else { &txn.otherwise })
    }

    /// Executes steps at one revision. `replies` is empty if they were not recorded.
    fn run(
        &mut self,
        names: &Names,
        steps: &[TxnOp],
        replies: &[TxnReply],
        is_answered: bool,
    ) -> Checked<Effect> {
        // etcd checks all steps before it executes any.
        if let Some(refusal) = steps.iter().find_map(|step| self.refusal_of(step)) {
            return self.refused(&refusal, is_answered);
        }
        if !replies.is_empty() && replies.len() != steps.len() {
            return Err(Mismatch(format!(
                "it has {} replies to {} steps",
                replies.len(),
                steps.len()
            )));
        }
        let mut effect = Effect::Unchanged;
        for (index, step) in steps.iter().enumerate() {
            // `Put` is the only reply without a result, so it also stands for an unrecorded one.
            match (step, replies.get(index).unwrap_or(&TxnReply::Put)) {
                (TxnOp::Range(range), TxnReply::Range(reply)) => self.range(names, range, reply)?,
                (TxnOp::Range(_), TxnReply::Put) => {}
                (TxnOp::Put(put), TxnReply::Put) => effect = self.put(names, put),
                (TxnOp::Delete(range), TxnReply::Deleted(count)) => {
                    effect = effect.max(self.delete(names, range, *count)?);
                }
                (TxnOp::Delete(range), TxnReply::Put) => {
                    effect = effect.max(self.delete(names, range, UNRECORDED)?);
                }
                _ => return Err(Mismatch(format!("step {} has another kind of reply", index + 1))),
            }
        }
        Ok(effect)
    }

    /// Checks the reply to a read against the contents at its revision, and learns the unknown keys
    /// that it reveals.
    pub(crate) fn range(&mut self, names: &Names, range: &Range, reply: &RangeReply) -> Checked {
        let limit = match range.limit {
            COUNT_ONLY => 0,
            // In etcd, a limit of 0 means no limit.
            limit if limit <= 0 => i64::MAX,
            limit => limit,
        };
        let returned = reply.pairs.len() as i64;
        if returned > limit {
            return Err(Mismatch(format!("it has {returned} pairs, but its limit is {limit}")));
        }
        let is_complete = returned < limit;
        let revision = if range.revision > 0 { range.revision } else { i64::MAX };
        // What the keys held at that revision, if they have changed since. The oldest change wins.
        let mut replaced = BTreeMap::new();
        let ranks = names.ranks(range.key, range.end);
        for change in self.log.iter().flat_map(|log| log.after(revision)) {
            if ranks.contains(&change.rank) {
                replaced.insert(change.rank, change.before);
            }
        }
        // The slots and the pairs are both in key order, so one pass matches them.
        let mut pairs = reply.pairs.iter().peekable();
        // The keys that are known to exist. The limit may have hidden unnamed or unknown ones.
        let mut count = 0;
        let mut is_count_exact = is_complete || !self.may_have_unnamed_keys(range.end);
        for rank in ranks {
            let pair = pairs.next_if(|pair| pair.key == names.keys()[rank]);
            let is_before_limit = is_complete || pairs.peek().is_some();
            let then = replaced.get(&rank);
            // Before the history, only a pair that has not changed since then is known.
            let is_known = revision >= self.unknown_until
                || matches!(then.unwrap_or(&self.slots[rank]),
                    Slot::Present(entry) if (1..=revision).contains(&entry.modified));
            let then = if is_known { then } else { Some(&Slot::Unknown) };
            let learned = match (then.unwrap_or(&self.slots[rank]), pair) {
                (Slot::Present(entry), None) if is_before_limit => {
                    let written = entry.modified;
                    return Err(Mismatch(format!(
                        "a key written at revision {written} is missing"
                    )));
                }
                (Slot::Present(entry), pair) => {
                    count += 1;
                    pair.map_or(Ok(()), |pair| agrees(entry, pair))?;
                    continue;
                }
                (Slot::Absent, None) => continue,
                (Slot::Absent, Some(_)) => {
                    return Err(Mismatch("a key is answered that was not there".into()));
                }
                (Slot::Unknown, Some(pair)) if pair.modified > revision.min(self.unknown_until) => {
                    return Err(Mismatch(format!(
                        "it says modified at {}, but the key is from before that",
                        pair.modified
                    )));
                }
                (Slot::Unknown, Some(pair)) => {
                    count += 1;
                    Slot::learned_from(pair)
                }
                (Slot::Unknown, None) if is_before_limit => Slot::Absent,
                (Slot::Unknown, None) => {
                    is_count_exact = false;
                    continue;
                }
            };
            if then.is_none() {
                self.slots[rank] = learned;
            }
        }
        // The loop has taken every pair that is in the range and in key order.
        if let Some(extra) = pairs.next() {
            return Err(Mismatch(format!(
                "a key is answered twice, out of order or out of range (modified at {})",
                extra.modified
            )));
        }
        // etcd counts all keys in the range, even those that the limit leaves out of the reply.
        let is_count_wrong = reply.count < count || (is_count_exact && reply.count > count);
        if reply.count != UNRECORDED && is_count_wrong {
            return Err(Mismatch(format!("it says {} keys, but there were {count}", reply.count)));
        }
        Ok(())
    }

    /// Whether a range may contain keys that the history never names. A single key is always named,
    /// by the request itself.
    fn may_have_unnamed_keys(&self, end: RangeEnd) -> bool {
        self.unknown_until > 0 && end != RangeEnd::Single
    }

    /// Changes a key at the next revision. The caller advances the revision, because all changes of
    /// a request share one.
    fn replace(&mut self, rank: usize, after: Slot) {
        let before = std::mem::replace(&mut self.slots[rank], after);
        if let Some(log) = &mut self.log {
            log.push(Replaced { revision: self.revision + 1, rank, before });
        }
    }

    fn put(&mut self, names: &Names, put: &Put) -> Effect {
        let rank = names.rank(put.key);
        self.replace(rank, self.slots[rank].after_put(put, self.revision + 1));
        Effect::Changed
    }

    /// Deletes a range. `reported` is the number of deleted keys according to the reply, or
    /// `UNRECORDED`.
    fn delete(&mut self, names: &Names, range: &DeleteRange, reported: i64) -> Checked<Effect> {
        let mut present = 0;
        let mut unknown = 0;
        for rank in names.ranks(range.key, range.end) {
            match self.slots[rank] {
                Slot::Present(_) => present += 1,
                Slot::Unknown => unknown += 1,
                Slot::Absent => continue,
            }
            self.replace(rank, Slot::Absent);
        }
        // The deletion removed every present key. It may also have removed each unknown key, and
        // any number of unnamed ones. So only the bounds of the number are known.
        let at_most =
            if self.may_have_unnamed_keys(range.end) { i64::MAX } else { present + unknown };
        if reported != UNRECORDED && !(present..=at_most).contains(&reported) {
            let actual = if present == at_most {
                present.to_string()
            } else if reported < present {
                format!("at least {present}")
            } else {
                format!("at most {at_most}")
            };
            let problem = format!("it says {reported} keys deleted, but there were {actual}");
            return Err(Mismatch(problem));
        }
        // A deletion creates a revision only if it removes a key. If no key was known to exist and
        // the reply has no count, nothing shows whether it did.
        Ok(if present > 0 || reported > 0 {
            Effect::Changed
        } else if reported == UNRECORDED && at_most > 0 {
            Effect::Unclear
        } else {
            Effect::Unchanged
        })
    }

    /// Whether [`Store::apply`] would have to guess the branch of a transaction. A mismatch after a
    /// guess proves nothing.
    pub(crate) fn must_guess(
        &self,
        names: &Names,
        request: &Request,
        reply: Option<&Reply>,
    ) -> bool {
        let Request::Txn(txn) = request else { return false };
        let is_choice_open = match reply.map(|reply| &reply.body) {
            // The reply names the branch, or none has run.
            Some(ReplyBody::Txn { succeeded: Some(_), .. }) => false,
            Some(body) if body.is_refusal() => false,
            // The transaction was answered, but its branch was not recorded. The choice matters if
            // either branch writes.
            Some(_) => !only_reads(&txn.then) || !only_reads(&txn.otherwise),
            // Without a reply, a branch that only reads is like a request that never arrived, which
            // the caller also tries. So the choice is a guess only if both branches write.
            None => !only_reads(&txn.then) && !only_reads(&txn.otherwise),
        };
        is_choice_open && self.all_hold(names, &txn.compares).is_none()
    }

    /// Whether all comparisons hold; `None` if that depends on unknown contents. One comparison
    /// that certainly fails decides it.
    fn all_hold(&self, names: &Names, compares: &[Compare]) -> Option<bool> {
        let mut all_hold = Some(true);
        for compare in compares {
            match self.slots[names.rank(compare.key)].satisfies(names, compare) {
                Some(true) => {}
                Some(false) => return Some(false),
                None => all_hold = None,
            }
        }
        all_hold
    }

    /// Ends a lease, by revocation or expiry. If it has keys, they are deleted at one new revision.
    pub(crate) fn revoke(&mut self, lease: i64) {
        if self.end_lease(lease) == Effect::Changed {
            self.revision += 1;
        }
    }

    /// Ends a lease, and deletes its keys. The caller advances the revision.
    fn end_lease(&mut self, lease: i64) -> Effect {
        let is_known = self.leases.insert(lease, Lease::Revoked).is_some();
        // A lease that the history has neither granted nor revoked is from before the history.
        // Unless the store was fresh, it may have keys that no reply has shown.
        let may_have_old_keys = self.unknown_until > 0 && !is_known;
        let mut effect = if may_have_old_keys { Effect::Unclear } else { Effect::Unchanged };
        for rank in 0..self.slots.len() {
            match self.slots[rank] {
                slot if slot.lease() == Some(lease) => {
                    self.replace(rank, Slot::Absent);
                    effect = Effect::Changed;
                }
                // No read has shown the lease of this old key, so the key may be gone.
                Slot::Present(entry) if may_have_old_keys && entry.lease == UNRECORDED => {
                    self.replace(rank, Slot::Unknown);
                }
                Slot::Unknown if may_have_old_keys => self.replace(rank, Slot::Unknown),
                Slot::Present(_) | Slot::Unknown | Slot::Absent => {}
            }
        }
        effect
    }

    /// Whether a lease was revoked or has expired. This is false for the ID 0, which stands for no
    /// lease.
    pub(crate) fn is_revoked(&self, lease: i64) -> bool {
        lease != 0 && self.leases.get(&lease) == Some(&Lease::Revoked)
    }

    /// Whether the lease has been granted or has ended since the history began.
    pub(crate) fn knows_lease(&self, lease: i64) -> bool {
        self.leases.contains_key(&lease)
    }

    fn has_keys(&self, lease: i64) -> bool {
        self.slots.iter().any(|slot| slot.lease() == Some(lease))
    }
}

fn only_reads(branch: &[TxnOp]) -> bool {
    branch.iter().all(|operation| matches!(operation, TxnOp::Range(_)))
}
