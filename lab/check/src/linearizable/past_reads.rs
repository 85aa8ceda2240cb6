//! Checks reads of a past revision of etcd's store, for [`revisions`](super::revisions).
//!
//! The store of the replay has only its current contents. So a log records what each operation left
//! in the keys. A read at revision 7 must then agree with the key's last record up to revision 7.
//!
//! Only reads of a single key are checked, and only if the log has a record of that key. Each check
//! scans the log from its end.

use crate::etcd::{Range, RangeEnd, RangeReply, ReplyBody, Request};
use crate::history::{Call, Key, Operation, Reply};
use crate::model::store::{Entry, Mismatch, Names, Slot, Store, agrees};

/// An answered read that names a revision.
pub(super) struct PastRead<'a> {
    pub(super) range: &'a Range,
    reply: &'a RangeReply,
}

impl PastRead<'_> {
    /// Returns `None` if the operation is no such read.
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
    /// `None` if the key was absent, or its contents were not known.
    entry: Option<Entry>,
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
        let Call::Etcd(request) = &operation.call else { return };
        let key = match &**request {
            Request::Put(put) => put.key,
            Request::Delete(range) if range.end == RangeEnd::Single => range.key,
            // Any other request may have changed many keys, so record all of them.
            _ => {
                for (key, slot) in store.slots(names) {
                    self.push(key, store.revision, slot);
                }
                return;
            }
        };
        self.push(key, store.revision, store.slot(names, key));
    }

    fn push(&mut self, key: Key, revision: i64, slot: Slot) {
        let entry = match slot {
            Slot::Present(entry) => Some(entry),
            Slot::Absent | Slot::Unknown => None,
        };
        self.records.push(Record { key, revision, entry });
    }

    /// Compares the reply of a read with what its key held at the revision that it names.
    pub(super) fn check(&self, read: &PastRead<'_>) -> Result<(), Mismatch> {
        let Range { key, end, revision, .. } = *read.range;
        if end != RangeEnd::Single {
            return Ok(());
        }
        let mut newest_first = self.records.iter().rev();
        let record = newest_first.find(|record| record.key == key && record.revision <= revision);
        let Some(Record { entry, revision: changed, .. }) = record else { return Ok(()) };
        match (entry, read.reply.pairs.first()) {
            (Some(entry), Some(pair)) => agrees(entry, pair),
            (Some(_), None) => Err(Mismatch(format!(
                "a key written at revision {changed} is missing at {revision}"
            ))),
            (None, Some(_)) => Err(Mismatch(format!(
                "a key deleted at revision {changed} is answered at {revision}"
            ))),
            (None, None) => Ok(()),
        }
    }
}
