//! The state of etcd's store, and the effect of each request on it. [`store`](super) has the terms.
//!
//! Each request is applied and checked in one step: the store does what etcd would do, and returns
//! a [`Mismatch`] if the recorded reply is not the one that etcd would give. A *refusal* is a reply
//! with one of etcd's errors. It changes nothing, and is wrong only if the history shows that its
//! cause did not exist.

use std::collections::BTreeMap;

use super::names::Names;
use super::slot::{Mismatch, Slot, agrees};
use crate::etcd::{
    Compare, DeleteRange, Put, Range, RangeReply, Reply, ReplyBody, Request, Txn, TxnOp, TxnReply,
    UNRECORDED,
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
    /// What each key holds, by its rank in [`Names`].
    slots: Vec<Slot>,
    /// The leases that the history has granted or revoked. Any other lease may exist or not.
    leases: BTreeMap<i64, Lease>,
    /// Reads below this revision are refused. It is 0 until the history shows a compaction.
    pub compacted: i64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Lease {
    /// Revoked or expired.
    Revoked,
    Granted,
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
        Store { revision, slots, leases: BTreeMap::new(), compacted: 0 }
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
        match request {
            Request::Range(range) => self.on_range(names, range, body)?,
            Request::Put(put) => self.on_put(names, put, body)?,
            Request::Delete(range) => self.on_delete(names, range, body)?,
            Request::Txn(txn) => self.on_txn(names, txn, body)?,
            Request::LeaseGrant { id, .. } => self.on_lease_grant(*id, body)?,
            Request::LeaseRevoke { id } => self.on_lease_revoke(*id, body)?,
            Request::Compact { revision } => self.on_compact(*revision, body)?,
            Request::LeaseKeepAlive { .. } | Request::Other => {}
        }
        // The header of a reply has the revision after the request. A refusal has no header.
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
        let is_future = range.revision > self.revision;
        let is_current = range.revision == 0 || range.revision == self.revision;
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
            // A read of an older revision is left to a caller that remembers old contents.
            _ => Ok(()),
        }
    }

    /// Checks the reply to a read against the current contents, and learns the unknown keys that it
    /// reveals.
    pub fn range(&mut self, names: &Names, range: &Range, reply: &RangeReply) -> Checked {
        let limit = if range.limit > 0 { range.limit } else { i64::MAX };
        // A reply that reaches the limit may omit keys that exist.
        let is_complete = (reply.pairs.len() as i64) < limit;
        // The slots and the pairs are both in key order, so one pass matches them.
        let mut pairs = reply.pairs.iter().peekable();
        // How many keys are known to exist in the range so far, and whether there may be more.
        let mut count = 0;
        let mut is_count_exact = true;
        for rank in names.ranks(range.key, range.end) {
            let pair = pairs.next_if(|pair| pair.key == names.keys()[rank]);
            match (self.slots[rank], pair) {
                (Slot::Present(entry), Some(pair)) => {
                    count += 1;
                    agrees(&entry, pair)?;
                }
                (Slot::Present(entry), None) => {
                    count += 1;
                    // Only the limit excuses the omission of a key that exists.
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
                (Slot::Unknown, None) if is_complete => self.slots[rank] = Slot::Absent,
                (Slot::Unknown, None) => is_count_exact = false,
            }
        }
        if let Some(extra) = pairs.next() {
            return Err(Mismatch(format!(
                "a key is answered twice, out of order or out of range (modified at {})",
                extra.modified
            )));
        }
        // The reply's count ignores the limit.
        if reply.count != UNRECORDED && is_count_exact && reply.count != count {
            return Err(Mismatch(format!("it says {} keys, but there were {count}", reply.count)));
        }
        Ok(())
    }

    fn on_put(&mut self, names: &Names, put: &Put, body: Option<&ReplyBody>) -> Checked {
        if let Some(ReplyBody::LeaseRefused) = body {
            if self.leases.get(&put.lease) == Some(&Lease::Granted) {
                return Err(Mismatch(format!("the lease {} was refused, but is there", put.lease)));
            }
            return Ok(());
        }
        self.put(names, put, body)?;
        self.revision += 1;
        Ok(())
    }

    /// Writes a key at the next revision. The caller advances the revision, because all changes of
    /// a transaction share one. `body` is the reply to the whole request.
    fn put(&mut self, names: &Names, put: &Put, body: Option<&ReplyBody>) -> Checked {
        // etcd refuses a put with a revoked lease. Without a reply, that may be what happened.
        if put.lease != 0 && self.is_revoked(put.lease) {
            if body.is_none() {
                return Ok(());
            }
            let lease = put.lease;
            return Err(Mismatch(format!(
                "it was attached to lease {lease}, which had been revoked"
            )));
        }
        let slot = &mut self.slots[names.rank(put.key)];
        *slot = slot.after_put(put, self.revision + 1);
        Ok(())
    }

    fn on_delete(
        &mut self,
        names: &Names,
        range: &DeleteRange,
        body: Option<&ReplyBody>,
    ) -> Checked {
        let reported = match body {
            Some(ReplyBody::Deleted(count)) => *count,
            _ => UNRECORDED,
        };
        // A deletion that finds no key creates no revision.
        if self.delete(names, range, reported)? > 0 {
            self.revision += 1;
        }
        Ok(())
    }

    /// Deletes a range, and returns the number of keys in it. `reported` is that number according
    /// to the reply. The caller advances the revision.
    fn delete(
        &mut self,
        names: &Names,
        range: &DeleteRange,
        reported: i64,
    ) -> Result<i64, Mismatch> {
        let mut deleted = 0;
        for slot in &mut self.slots[names.ranks(range.key, range.end)] {
            if matches!(slot, Slot::Present(_)) {
                deleted += 1;
            }
            *slot = Slot::Absent;
        }
        if reported != UNRECORDED && reported != deleted {
            let problem = format!("it says {reported} keys deleted, but there were {deleted}");
            return Err(Mismatch(problem));
        }
        Ok(deleted)
    }

    fn on_txn(&mut self, names: &Names, txn: &Txn, body: Option<&ReplyBody>) -> Checked {
        let (reported, replies) = match body {
            // The cause of a transaction's refusal is not checked.
            Some(ReplyBody::LeaseRefused | ReplyBody::Compacted | ReplyBody::FutureRevision) => {
                return Ok(());
            }
            Some(ReplyBody::Txn { succeeded, replies }) => (*succeeded, &replies[..]),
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
            (None, None) => false,
        };

        let branch = if succeeded { &txn.then } else { &txn.otherwise };
        let mut has_changed = false;
        for (i, operation) in branch.iter().enumerate() {
            match (operation, replies.get(i)) {
                (TxnOp::Range(range), Some(TxnReply::Range(reply))) => {
                    self.range(names, range, reply)?;
                }
                (TxnOp::Range(_), _) => {}
                (TxnOp::Put(put), _) => {
                    self.put(names, put, body)?;
                    has_changed = true;
                }
                (TxnOp::Delete(range), Some(TxnReply::Deleted(count))) => {
                    has_changed |= self.delete(names, range, *count)? > 0;
                }
                (TxnOp::Delete(range), _) => {
                    has_changed |= self.delete(names, range, UNRECORDED)? > 0;
                }
            }
        }
        if has_changed {
            self.revision += 1;
        }
        Ok(())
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
            Some(ReplyBody::LeaseRefused) if self.is_revoked(id) => {
                Err(Mismatch(format!("lease {id} was refused as existing, but had been revoked")))
            }
            Some(ReplyBody::LeaseRefused) => Ok(()),
            _ => {
                self.leases.insert(id, Lease::Granted);
                Ok(())
            }
        }
    }

    fn on_lease_revoke(&mut self, id: i64, body: Option<&ReplyBody>) -> Checked {
        match body {
            // Even a granted lease may be missing, because it can expire unnoticed. But its keys
            // would then be gone.
            Some(ReplyBody::LeaseRefused) if self.expirable().contains(&id) => {
                Err(Mismatch(format!("lease {id} was refused as missing, but keys hang on it")))
            }
            Some(ReplyBody::LeaseRefused) => Ok(()),
            _ => {
                self.revoke(id);
                Ok(())
            }
        }
    }

    /// Ends a lease, by revocation or expiry. If it has keys, they are deleted at one new revision.
    pub fn revoke(&mut self, lease: i64) {
        self.leases.insert(lease, Lease::Revoked);
        let mut has_deleted = false;
        for slot in &mut self.slots {
            if matches!(slot, Slot::Present(entry) if entry.lease == lease) {
                *slot = Slot::Absent;
                has_deleted = true;
            }
        }
        if has_deleted {
            self.revision += 1;
        }
    }

    fn is_revoked(&self, lease: i64) -> bool {
        self.leases.get(&lease) == Some(&Lease::Revoked)
    }

    fn on_compact(&mut self, revision: i64, body: Option<&ReplyBody>) -> Checked {
        // Until the history shows a compaction, one from outside it may explain any refusal.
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

fn held_or_not(holds: bool) -> &'static str {
    if holds { "held" } else { "did not hold" }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::builder::Builder;
    use crate::etcd::{KeyValue, RangeEnd};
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
}
