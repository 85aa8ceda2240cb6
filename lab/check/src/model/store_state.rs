//! The state of etcd's store, and the effect of each request on it.
//!
//! The store's *revision* grows by one with each request that changes keys. A *lease* is a timer to
//! which keys can be attached: they are deleted when it expires or is revoked. A *compaction*
//! discards the revisions below a given one. A history may begin when the store has contents
//! already. A key that the history names is then *unknown* until it is read or written, and there
//! may also be *unnamed* keys, which the history never mentions.
//!
//! Each request is applied and checked in one step: the store does what etcd would do, and returns
//! a [`Mismatch`] if the recorded reply is not the one that etcd would give. A number that a reply
//! lacks is `UNRECORDED`, and is not checked. A *pair* is a key with its value and revisions, as a
//! read returns it.
//!
//! A *refusal* is a reply with one of etcd's errors. It is wrong only if the history shows that its
//! cause did not exist. It changes nothing, but may reveal that a lease has expired.
//!
//! Leases and compactions are checked only in part. A reply that is accepted unchecked can only
//! hide a violation, and never causes a report by itself.
//!
//! A request without a reply may never have arrived. The code here assumes that it did arrive. The
//! caller, which looks for an order of the requests, also tries the history without it.

use std::collections::BTreeMap;

use super::store_names::Names;
use super::store_slot::{Mismatch, Slot, agrees};
use crate::etcd::{
    Compare, DeleteRange, Put, Range, RangeEnd, RangeReply, Reply, ReplyBody, Request, Txn, TxnOp,
    TxnReply, UNRECORDED,
};
use crate::history::Key;

/// Whether the store was empty when the history began.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    /// The store was new: at revision 1, without keys.
    Fresh,
    /// The store was at this revision, with contents that are not known.
    Unknown(i64),
}

/// The keys and leases of the store at its current revision. Older revisions are not kept.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Store {
    /// The revision of the last change of any key, or 1 in a new store.
    pub revision: i64,
    /// What each key holds, by its *rank*: its position among the sorted key names in [`Names`].
    slots: Vec<Slot>,
    /// The leases that the history has granted or revoked. Any other lease may exist or not.
    leases: BTreeMap<i64, Lease>,
    /// Whether the store may have keys that the history never names, because it was not fresh.
    has_unnamed_keys: bool,
    /// The highest revision at which the history shows a compaction, or 0 if it shows none. It is
    /// used only to check the refusals of later compactions. A compaction creates no revision, so
    /// revisions do not show whether a read came before or after it, and reads are not checked
    /// against it. The cost is that a wrong "compacted" refusal of a read goes unnoticed, as does
    /// an answer from a compacted revision.
    pub compacted: i64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Lease {
    /// Revoked or expired.
    Revoked,
    Granted,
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

/// An estimate of the memory for one entry of `Store::leases`, with its share of the tree.
const LEASE_BYTES: usize = 24;

type Checked = Result<(), Mismatch>;

impl Store {
    /// The store before the first operation of a history.
    pub fn new(names: &Names, origin: Origin) -> Store {
        let (revision, slot) = match origin {
            Origin::Fresh => (1, Slot::Absent),
            Origin::Unknown(revision) => (revision, Slot::Unknown),
        };
        let slots = vec![slot; names.keys().len()];
        let has_unnamed_keys = origin != Origin::Fresh;
        Store { revision, slots, leases: BTreeMap::new(), has_unnamed_keys, compacted: 0 }
    }

    /// What a key holds at the current revision.
    pub fn slot(&self, names: &Names, key: Key) -> Slot {
        self.slots[names.rank(key)]
    }

    /// All keys of the history with what they hold, in the order of their names.
    pub fn slots<'a>(&'a self, names: &'a Names) -> impl Iterator<Item = (Key, Slot)> + 'a {
        names.keys().iter().copied().zip(self.slots.iter().copied())
    }

    /// The leases that have keys, ascending. The expiry of one of them would create a revision.
    pub fn expirable(&self) -> Vec<i64> {
        let mut leases: Vec<i64> = self.slots.iter().filter_map(Slot::lease).collect();
        leases.sort_unstable();
        leases.dedup();
        leases
    }

    /// The memory that the store owns on the heap, in bytes.
    pub(super) fn heap_bytes(&self) -> usize {
        self.slots.capacity() * size_of::<Slot>() + self.leases.len() * LEASE_BYTES
    }

    /// Executes `request`, and checks `reply` as far as it was recorded. A `reply` of `None` is
    /// unknown. After a mismatch the store may be half changed, and must not be used any more.
    pub fn apply(&mut self, names: &Names, request: &Request, reply: Option<&Reply>) -> Checked {
        let body = reply.map(|reply| &reply.body);
        let mut effect = Effect::Unchanged;
        match request {
            Request::Range(range) => self.on_range(names, range, body)?,
            Request::Put(put) => effect = self.on_put(names, put, body)?,
            Request::Delete(range) => effect = self.on_delete(names, range, body)?,
            Request::Txn(txn) => effect = self.on_txn(names, txn, body)?,
            Request::LeaseGrant { id, .. } => self.on_lease_grant(*id, body)?,
            Request::LeaseRevoke { id } => effect = self.on_lease_revoke(*id, body),
            Request::Compact { revision } => self.on_compact(*revision, body)?,
            // The model has no clock, so a keep-alive has no effect. Only the revision in these
            // replies is checked.
            Request::LeaseKeepAlive { .. } | Request::Other => {}
        }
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
        // The header of a reply has the revision after the request. A refusal has no header. Its
        // revision is then 0, like one that was not recorded.
        if let Some(reply) = reply
            && reply.revision > 0
            && reply.revision != self.revision
        {
            return Err(Mismatch(format!(
                "it says revision {}, but the store is at {}",
                reply.revision, self.revision
            )));
        }
        Ok(())
    }

    fn on_range(&mut self, names: &Names, range: &Range, body: Option<&ReplyBody>) -> Checked {
        // A request for a revision of 0 or less asks for the current revision.
        let is_future = range.revision > self.revision;
        let is_current = range.revision <= 0 || range.revision == self.revision;
        match body {
            Some(ReplyBody::FutureRevision) if !is_future => Err(Mismatch(format!(
                "revision {} was refused as future, but the store is at {}",
                range.revision, self.revision
            ))),
            Some(ReplyBody::Range(reply)) if is_current => self.range(names, range, reply),
            Some(ReplyBody::Range(_)) if is_future => Err(Mismatch(format!(
                "revision {} was answered, but the store is at {}",
                range.revision, self.revision
            ))),
            // The rest is accepted. The contents at an older revision are not kept, so a read of
            // them is left to a caller that remembers them. A refusal of the revision as compacted
            // is not checked, so a wrong one goes unnoticed. A reply without a result has nothing
            // to check.
            _ => Ok(()),
        }
    }

    /// Checks the reply to a read against the current contents, and learns the unknown keys that it
    /// reveals.
    pub fn range(&mut self, names: &Names, range: &Range, reply: &RangeReply) -> Checked {
        // In etcd, a limit of 0 means no limit.
        let limit = if range.limit > 0 { range.limit } else { i64::MAX };
        // A reply that reaches the limit may omit keys that exist.
        let is_complete = (reply.pairs.len() as i64) < limit;
        // The slots and the pairs are both in key order, so one pass matches them.
        let mut pairs = reply.pairs.iter().peekable();
        // `count` is the number of keys that are known to exist in the range so far. A complete
        // reply shows every key, so the count is then exact. Otherwise the limit may have hidden an
        // unnamed key, or an unknown one (see the last arm below).
        let mut count = 0;
        let mut is_count_exact = is_complete || !self.may_have_unnamed_keys(range.end);
        for rank in names.ranks(range.key, range.end) {
            let pair = pairs.next_if(|pair| pair.key == names.keys()[rank]);
            match (self.slots[rank], pair) {
                (Slot::Present(entry), Some(pair)) => {
                    count += 1;
                    agrees(&entry, pair)?;
                }
                (Slot::Present(entry), None) => {
                    count += 1;
                    // A key that exists may be missing only if `limit` keys come before it.
                    if count <= limit {
                        let written = entry.modified;
                        let problem = format!("a key written at revision {written} is missing");
                        return Err(Mismatch(problem));
                    }
                }
                (Slot::Absent, Some(_)) => {
                    return Err(Mismatch("a key is answered that was not there".into()));
                }
                (Slot::Absent, None) => {}
                (Slot::Unknown, Some(pair)) => {
                    count += 1;
                    self.slots[rank] = Slot::learned_from(pair);
                }
                // A complete reply would have had the key, so the key does not exist.
                (Slot::Unknown, None) if is_complete => self.slots[rank] = Slot::Absent,
                // The key may be absent, or hidden by the limit. It stays unknown.
                (Slot::Unknown, None) => is_count_exact = false,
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
        if reply.count != UNRECORDED && is_count_exact && reply.count != count {
            return Err(Mismatch(format!("it says {} keys, but there were {count}", reply.count)));
        }
        Ok(())
    }

    /// Whether a range may contain keys that the history never names. A single key is always named,
    /// by the request itself.
    fn may_have_unnamed_keys(&self, end: RangeEnd) -> bool {
        self.has_unnamed_keys && end != RangeEnd::Single
    }

    fn on_put(
        &mut self,
        names: &Names,
        put: &Put,
        body: Option<&ReplyBody>,
    ) -> Result<Effect, Mismatch> {
        // etcd refused the put because its lease is missing, so the put wrote nothing. But the
        // refusal may reveal that the lease has expired, which deleted the keys of that lease.
        if let Some(ReplyBody::LeaseRefused) = body {
            return Ok(self.note_expiry(put.lease));
        }
        if self.is_revoked(put.lease) {
            return refused_for_lease(put.lease, body);
        }
        self.put(names, put);
        Ok(Effect::Changed)
    }

    /// Writes a key at the next revision. The caller advances the revision, because all changes of
    /// a transaction share one.
    fn put(&mut self, names: &Names, put: &Put) {
        let slot = &mut self.slots[names.rank(put.key)];
        *slot = slot.after_put(put, self.revision + 1);
    }

    fn on_delete(
        &mut self,
        names: &Names,
        range: &DeleteRange,
        body: Option<&ReplyBody>,
    ) -> Result<Effect, Mismatch> {
        let reported = match body {
            Some(ReplyBody::Deleted(count)) => *count,
            _ => UNRECORDED,
        };
        self.delete(names, range, reported)
    }

    /// Deletes a range. `reported` is the number of deleted keys according to the reply, or
    /// `UNRECORDED`.
    fn delete(
        &mut self,
        names: &Names,
        range: &DeleteRange,
        reported: i64,
    ) -> Result<Effect, Mismatch> {
        let mut present = 0;
        let mut unknown = 0;
        for slot in &mut self.slots[names.ranks(range.key, range.end)] {
            match slot {
                Slot::Present(_) => present += 1,
                Slot::Unknown => unknown += 1,
                Slot::Absent => {}
            }
            *slot = Slot::Absent;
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
        let has_removed_key = present > 0 || reported > 0;
        let may_have_removed_key = reported == UNRECORDED && at_most > 0;
        Ok(if has_removed_key {
            Effect::Changed
        } else if may_have_removed_key {
            Effect::Unclear
        } else {
            Effect::Unchanged
        })
    }

    /// A transaction runs its branch `then` if all its comparisons hold, and else its branch
    /// `otherwise`. The field `succeeded` of the reply says whether they held.
    fn on_txn(
        &mut self,
        names: &Names,
        txn: &Txn,
        body: Option<&ReplyBody>,
    ) -> Result<Effect, Mismatch> {
        let (reported, replies) = match body {
            // A refused transaction changes nothing. The cause of the refusal is not checked, so a
            // wrong refusal goes unnoticed. Unlike a refused put, it ends no lease: a transaction
            // may name several leases, and the refusal does not say which one is missing.
            Some(ReplyBody::LeaseRefused | ReplyBody::Compacted | ReplyBody::FutureRevision) => {
                return Ok(Effect::Unchanged);
            }
            Some(ReplyBody::Txn { succeeded, replies }) => (*succeeded, &replies[..]),
            // There is no reply, or its contents were not recorded.
            _ => (None, &[][..]),
        };
        let succeeded = match (self.all_hold(names, &txn.compares), reported) {
            (Some(actual), Some(reported)) if actual != reported => {
                return Err(Mismatch(format!(
                    "it says that the comparison {}, but it {}",
                    held_or_not(reported),
                    held_or_not(actual)
                )));
            }
            (Some(actual), _) => actual,
            // The comparison involves unknown contents, so believe the reply.
            (None, Some(reported)) => reported,
            // Nothing shows the branch, so prefer one that can change the store: `then` if
            // `otherwise` only reads, and else `otherwise`. A branch that only reads is like a
            // request that never arrived, which the caller also tries. `must_guess` reports when
            // this choice may be wrong.
            (None, None) => only_reads(&txn.otherwise),
        };

        let branch = if succeeded { &txn.then } else { &txn.otherwise };
        // etcd checks the leases of the whole branch before it executes any step.
        for operation in branch {
            if let TxnOp::Put(put) = operation
                && self.is_revoked(put.lease)
            {
                return refused_for_lease(put.lease, body);
            }
        }
        let mut effect = Effect::Unchanged;
        for (i, operation) in branch.iter().enumerate() {
            match (operation, replies.get(i)) {
                // A revision of 0 or less asks for the current contents. Unlike in `on_range`,
                // `self.revision` need not name those: earlier steps may have changed the slots,
                // while the revision advances only after the transaction. So a read that names a
                // revision is not checked, which can only miss a violation.
                (TxnOp::Range(range), Some(TxnReply::Range(reply))) if range.revision <= 0 => {
                    self.range(names, range, reply)?;
                }
                (TxnOp::Range(_), _) => {}
                (TxnOp::Put(put), _) => {
                    self.put(names, put);
                    effect = Effect::Changed;
                }
                (TxnOp::Delete(range), Some(TxnReply::Deleted(count))) => {
                    effect = effect.max(self.delete(names, range, *count)?);
                }
                (TxnOp::Delete(range), _) => {
                    effect = effect.max(self.delete(names, range, UNRECORDED)?);
                }
            }
        }
        Ok(effect)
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
            // The reply names the branch.
            Some(ReplyBody::Txn { succeeded: Some(_), .. }) => false,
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
            match self.slots[names.rank(compare.key)].satisfies(compare) {
                Some(true) => {}
                Some(false) => return Some(false),
                None => all_hold = None,
            }
        }
        all_hold
    }

    fn on_lease_grant(&mut self, id: i64, body: Option<&ReplyBody>) -> Checked {
        match body {
            // etcd refuses to grant an ID that is in use. That is certainly wrong only for a lease
            // that has ended: any other ID may have been granted outside the history.
            Some(ReplyBody::LeaseRefused) if self.is_revoked(id) => {
                Err(Mismatch(format!("lease {id} was refused as existing, but had been revoked")))
            }
            Some(ReplyBody::LeaseRefused) => Ok(()),
            // A grant is accepted even if the lease counts as granted. The model has no clock, so
            // the lease may have expired unnoticed, which frees its ID.
            _ => {
                self.leases.insert(id, Lease::Granted);
                Ok(())
            }
        }
    }

    fn on_lease_revoke(&mut self, id: i64, body: Option<&ReplyBody>) -> Effect {
        match body {
            // etcd refuses to revoke a lease that does not exist, so the lease may have expired.
            Some(ReplyBody::LeaseRefused) => self.note_expiry(id),
            // Success is accepted even if the lease has ended already. That is a limitation, which
            // can only miss a violation: such a lease has no keys left to delete.
            _ => self.end_lease(id),
        }
    }

    /// Ends a lease that a refusal reports as missing. The model has no clock, so any lease may
    /// have expired unnoticed. Later replies must agree that the lease and its keys are gone.
    fn note_expiry(&mut self, lease: i64) -> Effect {
        // The refusal shows an expiry only if the lease is known to have existed: it was granted,
        // or a key is attached to it. Any other lease may never have existed. The ID 0 stands for
        // no lease.
        let is_granted = lease != 0 && self.leases.get(&lease) == Some(&Lease::Granted);
        let has_existed = is_granted || self.expirable().contains(&lease);
        if has_existed { self.end_lease(lease) } else { Effect::Unchanged }
    }

    /// Ends a lease, by revocation or expiry. If it has keys, they are deleted at one new revision.
    pub fn revoke(&mut self, lease: i64) {
        if self.end_lease(lease) == Effect::Changed {
            self.revision += 1;
        }
    }

    /// Ends a lease, and deletes its keys. The caller advances the revision.
    fn end_lease(&mut self, lease: i64) -> Effect {
        let is_known = self.leases.insert(lease, Lease::Revoked).is_some();
        // A lease that the history has neither granted nor revoked is from before the history.
        // Unless the store was fresh, it may have keys that no reply has shown.
        let may_have_old_keys = self.has_unnamed_keys && !is_known;
        let mut effect = if may_have_old_keys { Effect::Unclear } else { Effect::Unchanged };
        for slot in &mut self.slots {
            let Slot::Present(entry) = slot else { continue };
            if entry.lease == lease {
                *slot = Slot::Absent;
                effect = Effect::Changed;
            } else if entry.lease == UNRECORDED && may_have_old_keys {
                // The key is from before the history, and the read that showed it did not record
                // its lease. If the ending lease is that old too, it may be the key's, so the key
                // may be gone. A lease that the history granted cannot have such a key.
                *slot = Slot::Unknown;
            }
        }
        effect
    }

    /// Whether a lease was revoked or has expired. This is false for the ID 0, which stands for no
    /// lease.
    pub(crate) fn is_revoked(&self, lease: i64) -> bool {
        lease != 0 && self.leases.get(&lease) == Some(&Lease::Revoked)
    }

    fn on_compact(&mut self, revision: i64, body: Option<&ReplyBody>) -> Checked {
        // etcd refuses to compact at a revision that is compacted already. Until the history shows
        // a compaction, one from outside the history may explain any such refusal. From then on,
        // the history is assumed to show every compaction.
        //
        // Unlike for a read, a refusal of the revision as a future one is not compared with
        // `self.revision`. That is a limitation. A refused compaction changes nothing, so the only
        // cost is that a wrong refusal goes unnoticed.
        let is_known_uncompacted = self.compacted != 0 && revision > self.compacted;
        match body {
            Some(ReplyBody::Compacted) if is_known_uncompacted => Err(Mismatch(format!(
                "compaction at {revision} refused, but only {} was compacted",
                self.compacted
            ))),
            Some(ReplyBody::Compacted | ReplyBody::FutureRevision) => Ok(()),
            _ => {
                self.compacted = self.compacted.max(revision);
                Ok(())
            }
        }
    }
}

/// The result of a request that attaches a key to a revoked lease. etcd refuses such a request, and
/// without a reply that may be what happened. The callers have handled a recorded refusal already,
/// so any `body` here means that the request was wrongly accepted.
fn refused_for_lease(lease: i64, body: Option<&ReplyBody>) -> Result<Effect, Mismatch> {
    match body {
        None => Ok(Effect::Unchanged),
        Some(_) => {
            Err(Mismatch(format!("it was attached to lease {lease}, which had been revoked")))
        }
    }
}

fn only_reads(branch: &[TxnOp]) -> bool {
    branch.iter().all(|operation| matches!(operation, TxnOp::Range(_)))
}

fn held_or_not(holds: bool) -> &'static str {
    if holds { "held" } else { "did not hold" }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::builder::Builder;
    use crate::etcd::KeyValue;
    use crate::history::{Datum, ModelKind};

    /// A limited read may omit a known key, even if an unknown key lies before it.
    #[test]
    fn a_limit_excuses_keys_after_an_unknown_one() {
        let mut builder = Builder::new("limit", "none", ModelKind::Etcd);
        let [a, _b, c] = ["a", "b", "c"].map(|name| builder.key(Datum::text(name)));
        let value = builder.value(Datum::Int(1));
        let names = Names::new(&builder.finish());
        let mut store = Store::new(&names, Origin::Unknown(10));
        store.apply(&names, &Request::Put(Put { key: c, value, lease: 0 }), None).unwrap();

        let first = KeyValue { key: a, value, create: 5, modified: 5, version: 1, lease: 0 };
        let reply = RangeReply { pairs: Box::new([first]), count: 3 };
        let range =
            Range { key: a, end: RangeEnd::Open, revision: 0, limit: 1, serializable: false };
        assert_eq!(store.clone().range(&names, &range, &reply), Ok(()));
        // With room for a second pair, the reply must have `c`.
        assert!(store.range(&names, &Range { limit: 2, ..range }, &reply).is_err());
    }

    #[test]
    fn a_read_at_a_negative_revision_is_checked_as_current() {
        let mut builder = Builder::new("negative", "none", ModelKind::Etcd);
        let key = builder.key(Datum::text("a"));
        let [one, two] = [1, 2].map(|number| builder.value(Datum::Int(number)));
        let names = Names::new(&builder.finish());
        let mut store = Store::new(&names, Origin::Fresh);
        store.apply(&names, &Request::Put(Put { key, value: one, lease: 0 }), None).unwrap();

        let range =
            Range { key, end: RangeEnd::Single, revision: -1, limit: 0, serializable: false };
        for (value, is_right) in [(one, true), (two, false)] {
            let pair = KeyValue { key, value, create: 2, modified: 2, version: 1, lease: 0 };
            let body = ReplyBody::Range(RangeReply { pairs: Box::new([pair]), count: 1 });
            assert_eq!(store.on_range(&names, &range, Some(&body)).is_ok(), is_right);
        }
    }
}
