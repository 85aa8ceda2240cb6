//! Checks reads of a past revision of etcd's store, for [`revisions`](super::revisions).
//!
//! The store's *revision* grows by one with each change. The *replay* executes the operations in
//! order of revision, on a store that has only its current contents. So a log records what each
//! operation, or expiry of a lease, left in the keys. A read at revision 7 must then agree with the
//! key's last record up to revision 7.
//!
//! Only reads of a single key are checked, and only if the log has a record of that key. All other
//! reads pass, so a violation may be missed, but none is invented. Each check scans the log from
//! its end.

use crate::etcd::{Range, RangeEnd, RangeReply, ReplyBody, Request};
use crate::history::{Call, Key, Operation, Reply};
use crate::model::store::{Mismatch, Names, Slot, Store, agrees};

/// An answered read that names a revision.
pub(super) struct PastRead<'a> {
    pub(super) range: &'a Range,
    reply: &'a RangeReply,
}

impl PastRead<'_> {
    /// Returns `None` if the operation is no such read. In a request, revision 0 stands for the
    /// current revision.
    pub(super) fn of(operation: &Operation) -> Option<PastRead<'_>> {
        if let Call::Etcd(request) = &operation.call
            && let Request::Range(range) = &**request
            && range.revision > 0
            && let Some(Reply::Etcd(reply)) = operation.reply()
            && let ReplyBody::Range(reply) = &reply.body
        {
            return Some(PastRead { range, reply });
        }
        None
    }
}

/// What a key held at a revision.
struct Record {
    key: Key,
    revision: i64,
    /// The key's value and metadata, or the fact that the key was absent or its contents unknown.
    slot: Slot,
}

/// The earlier contents of the store, in order of revision.
#[derive(Default)]
pub(super) struct ChangeLog {
    records: Vec<Record>,
}

impl ChangeLog {
    pub(super) fn len(&self) -> usize {
        self.records.len()
    }

    /// Undoes the records since the log had this length, when the replay backtracks.
    pub(super) fn truncate(&mut self, len: usize) {
        self.records.truncate(len);
    }

    /// Records the effect of `operation`, which has just created the store's revision.
    pub(super) fn record(&mut self, names: &Names, store: &Store, operation: &Operation) {
        // The replay runs only on histories in which all calls are requests to etcd.
        let Call::Etcd(request) = &operation.call else { return };
        let key = match &**request {
            Request::Put(put) => put.key,
            Request::Delete(range) if range.end == RangeEnd::Single => range.key,
            // A transaction, a deletion of a range or a revocation may have changed any key.
            _ => return self.record_all(names, store),
        };
        self.records.push(Record { key, revision: store.revision, slot: store.slot(names, key) });
    }

    /// Records all keys, after a change that may have affected many, such as the end of a lease.
    pub(super) fn record_all(&mut self, names: &Names, store: &Store) {
        for (key, slot) in store.slots(names) {
            self.records.push(Record { key, revision: store.revision, slot });
        }
    }

    /// Compares the reply of a read with what its key held at the revision that it names.
    pub(super) fn check(&self, read: &PastRead<'_>) -> Result<(), Mismatch> {
        let Range { key, end, revision, .. } = *read.range;
        // A range may contain keys of which the log has no record, so the log cannot say what the
        // whole reply must be.
        if end != RangeEnd::Single {
            return Ok(());
        }
        let mut newest_first = self.records.iter().rev();
        let record = newest_first.find(|record| record.key == key && record.revision <= revision);
        // Without a record, the key still had its contents from before the history. The log does
        // not know those, so any reply passes.
        let Some(Record { slot, .. }) = record else { return Ok(()) };
        // The reply to a read of a single key has one pair if the key existed, and none otherwise.
        // The revision of a record need not be that of a change, because `record_all` also records
        // untouched keys. So the messages do not name it.
        match (slot, read.reply.pairs.first()) {
            (Slot::Present(entry), Some(pair)) => agrees(entry, pair),
            (Slot::Present(entry), None) => Err(Mismatch(format!(
                "a key written at revision {} is missing at {revision}",
                entry.modified
            ))),
            (Slot::Absent, Some(_)) => Err(Mismatch(format!(
                "a key is answered that was not there at revision {revision}"
            ))),
            // An unknown key may be from before the history, so any reply can be right.
            (Slot::Absent, None) | (Slot::Unknown, _) => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::builder::Builder;
    use crate::etcd::{KeyValue, Put};
    use crate::history::{Datum, ModelKind};
    use crate::model::store::Origin;

    #[test]
    fn a_mismatch_names_no_change_that_did_not_happen() {
        let mut builder = Builder::new("past", "none", ModelKind::Etcd);
        let [a, b, c] = ["a", "b", "c"].map(|name| builder.key(Datum::text(name)));
        let value = builder.value(Datum::Int(1));
        let names = Names::new(&builder.finish());
        let mut store = Store::new(&names, Origin::Fresh);
        for key in [a, b] {
            store.apply(&names, &Request::Put(Put { key, value, lease: 0 }), None).unwrap();
        }
        let mut log = ChangeLog::default();
        log.record_all(&names, &store);
        let problem = |key: Key, reply: RangeReply| {
            let range =
                Range { key, end: RangeEnd::Single, revision: 3, limit: 0, serializable: false };
            log.check(&PastRead { range: &range, reply: &reply }).unwrap_err()
        };

        let pair = KeyValue { key: c, value, create: 2, modified: 2, version: 1, lease: 0 };
        assert_eq!(
            problem(c, RangeReply { pairs: Box::new([pair]), count: 1 }),
            Mismatch("a key is answered that was not there at revision 3".into())
        );
        assert_eq!(
            problem(a, RangeReply { pairs: Box::new([]), count: 0 }),
            Mismatch("a key written at revision 2 is missing at 3".into())
        );
    }
}
