//! The *record*: every change of the store that a history proves, by revision and key. `streams`
//! compares each watch stream with it. All changes of one request share a revision.
//!
//! The checker cannot see the store's log, so it rebuilds what it can from the events of all
//! streams and the replies to all writes. The record may have *gaps*: a write that timed out, on a
//! key that nobody watched, took a revision that nothing reports. In a gap any key may have
//! changed. A revision may also be known only in part: if a transaction timed out, the record has
//! only its changes of watched keys.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use hashbrown::{HashMap, HashSet};

use crate::etcd::*;
use crate::history::{Call, Datum, History, Key, Operation, Outcome, Reply as AnyReply};
use crate::linearizable::revisions;
use crate::model::store::Origin;

/// The known changes of the store.
pub(super) struct Record<'a> {
    history: &'a History,
    /// The keys that changed at each revision.
    by_revision: BTreeMap<i64, Vec<(Key, Change)>>,
    /// The changes of each key with their revisions, ascending.
    by_key: HashMap<Key, Vec<(i64, Change)>, foldhash::fast::FixedState>,
    /// The stretches of revisions without a gap, ascending. If changes are known at the revisions
    /// 2, 3, 4 and 7, the runs are `2..=4` and `7..=7`.
    runs: Vec<RangeInclusive<i64>>,
    /// The revisions for which a reply shows all changes.
    complete: HashSet<i64, foldhash::fast::FixedState>,
    /// Each stream that has events, with the revisions from its first event to its last. Within
    /// those, a reliable stream has reported every change of the keys that it watches.
    coverage: Vec<(&'a WatchStream, RangeInclusive<i64>)>,
    /// A sentence about the first change of which two reports disagree.
    pub(super) conflict: Option<String>,
    /// The highest revision at which the store may have been compacted; 0 if it was not.
    pub(super) compacted_max: i64,
}

/// The events of a stream, in the order of their delivery.
pub(super) fn events(stream: &WatchStream) -> impl Iterator<Item = &WatchEvent> {
    stream.responses.iter().flat_map(|response| &response.events)
}

impl<'a> Record<'a> {
    pub(super) fn of(history: &'a History) -> Record<'a> {
        let mut record = Record {
            history,
            by_revision: BTreeMap::new(),
            by_key: HashMap::default(),
            runs: Vec::new(),
            complete: HashSet::default(),
            coverage: Vec::new(),
            conflict: None,
            compacted_max: match revisions::origin(history) {
                // A history of streams alone does not show the compactions.
                Origin::Fresh if history.operations.is_empty() => i64::MAX,
                Origin::Fresh => 0,
                Origin::Unknown(revision) => revision,
            },
        };
        for event in history.watches.iter().flat_map(events) {
            record.note(event.revision, event.key, event.change);
        }
        for stream in &history.watches {
            // Coverage assumes that the stream is reliable, which is checked separately. It leaves
            // out the revisions before the first event and after the last, for which the stream may
            // have been not yet open or already broken.
            if let (Some(first), Some(last)) = (events(stream).next(), events(stream).last()) {
                record.coverage.push((stream, first.revision..=last.revision));
            }
        }
        for operation in &history.operations {
            record.note_operation(operation);
        }
        record.build_indexes();
        record
    }

    /// Adds one report of a change. Several streams and a reply may report the same change; the
    /// first report is kept, and the others are compared with it.
    fn note(&mut self, revision: i64, key: Key, change: Change) {
        let changes = self.by_revision.entry(revision).or_default();
        let Some((_, known)) = changes.iter().find(|(changed, _)| *changed == key) else {
            changes.push((key, change));
            return;
        };
        // A transaction may write a key only once, so two reports of one change must agree.
        if *known != change && self.conflict.is_none() {
            let name = self.history.key(key);
            self.conflict = Some(format!(
                "the change of {name} at revision {revision} is reported in two different ways"
            ));
        }
    }

    /// Notes what a request certainly changed, according to its reply.
    fn note_operation(&mut self, operation: &Operation) {
        let Call::Etcd(request) = &operation.call else { return };
        if let Request::Compact { revision } = **request
            && operation.outcome != Outcome::Failed
            && !matches!(operation.reply(), Some(AnyReply::Etcd(reply)) if reply.body.is_refusal())
        {
            self.compacted_max = self.compacted_max.max(revision);
        }
        let Some(AnyReply::Etcd(reply)) = operation.reply() else { return };
        let revision = reply.revision;
        // Revisions start at 1, and 0 means that the input has none. The changes of such a reply
        // cannot be placed in the record.
        let is_revision_recorded = revision > 0;
        if !is_revision_recorded {
            return;
        }
        if shows_all_changes(request, &reply.body) {
            self.complete.insert(revision);
        }
        match (&**request, &reply.body) {
            // `Nothing` is the reply of a successful put, which always changes its key.
            (Request::Put(put), ReplyBody::Nothing) => self.note_put(revision, put),
            // The reply of a deletion only counts the removed keys. With 0 nothing changed, and the
            // revision is that of an earlier request. With more than 1 the keys are not known.
            (Request::Delete(range), ReplyBody::Deleted(1)) => self.note_delete(revision, range),
            // A transaction counts only if the input recorded which branch ran. The replies of its
            // steps may still be missing. A put needs no reply, but a deletion needs its count.
            (Request::Txn(txn), ReplyBody::Txn { succeeded: Some(succeeded), replies }) => {
                let branch = if *succeeded { &txn.then } else { &txn.otherwise };
                for (index, step) in branch.iter().enumerate() {
                    match (step, replies.get(index)) {
                        (TxnOp::Put(put), _) => self.note_put(revision, put),
                        (TxnOp::Delete(range), Some(TxnReply::Deleted(1))) => {
                            self.note_delete(revision, range);
                        }
                        _ => {}
                    }
                }
            }
            _ => {}
        }
    }

    fn note_put(&mut self, revision: i64, put: &Put) {
        self.note(revision, put.key, Change::Put(put.value));
    }

    /// Notes a deletion that removed one key. If it named a range, that key is not known.
    fn note_delete(&mut self, revision: i64, range: &DeleteRange) {
        if range.end == RangeEnd::Single {
            self.note(revision, range.key, Change::Delete);
        }
    }

    /// Derives `runs` and `by_key` from `by_revision`.
    fn build_indexes(&mut self) {
        for (&revision, changes) in &self.by_revision {
            match self.runs.last_mut() {
                Some(run) if run.end() + 1 == revision => *run = *run.start()..=revision,
                _ => self.runs.push(revision..=revision),
            }
            for &(key, change) in changes {
                self.by_key.entry(key).or_default().push((revision, change));
            }
        }
    }

    pub(super) fn key_name(&self, key: Key) -> &'a Datum {
        self.history.key(key)
    }

    /// Whether a key is in the range that a stream watches. etcd orders keys by their bytes.
    pub(super) fn is_watched(&self, key: Key, stream: &WatchStream) -> bool {
        let bytes = |key: Key| match self.key_name(key) {
            Datum::Text(text) => text.as_bytes(),
            // The importers of etcd histories store every key as text.
            _ => b"",
        };
        match stream.end {
            RangeEnd::Single => key == stream.key,
            RangeEnd::Until(end) => bytes(stream.key) <= bytes(key) && bytes(key) < bytes(end),
            RangeEnd::Open => bytes(stream.key) <= bytes(key),
        }
    }

    /// The revision and key of the first change within `revisions` that a stream should have
    /// delivered, but for which `was_delivered` is false.
    pub(super) fn first_missing(
        &self,
        stream: &WatchStream,
        revisions: RangeInclusive<i64>,
        was_delivered: impl Fn(i64, Key) -> bool,
    ) -> Option<(i64, Key)> {
        // `BTreeMap::range` panics if the range ends before it starts.
        if revisions.is_empty() {
            return None;
        }
        for (&revision, changes) in self.by_revision.range(revisions) {
            for &(key, _) in changes {
                if self.is_watched(key, stream) && !was_delivered(revision, key) {
                    return Some((revision, key));
                }
            }
        }
        None
    }

    /// The last recorded change of an event's key before that event, with its revision.
    pub(super) fn change_before(&self, event: &WatchEvent) -> Option<(i64, Change)> {
        let changes = self.by_key.get(&event.key)?;
        let earlier = changes.partition_point(|(revision, _)| *revision < event.revision);
        changes[..earlier].last().copied()
    }

    /// Whether a change of `key` may be missing from the record, at a revision strictly between the
    /// recorded revisions `after` and `before`. Callers report no violation if so, because that
    /// change could explain what they saw.
    pub(super) fn may_lack_change(&self, key: Key, after: i64, before: i64) -> bool {
        // A gap counts even if a stream of this key covers it, which can only hide a violation.
        // Without a gap, the loop below visits only revisions that are in the record.
        if self.has_gap(after, before) {
            return true;
        }
        // The record has what happened to this key at a revision in two cases: a reply lists all
        // changes of that revision, or a stream that watches the key covers the revision, and would
        // have reported a change.
        let is_covered = |revision: i64| {
            self.coverage.iter().any(|(stream, revisions)| {
                revisions.contains(&revision) && self.is_watched(key, stream)
            })
        };
        let is_known = |revision: i64| self.complete.contains(&revision) || is_covered(revision);
        !(after + 1..before).all(is_known)
    }

    /// Whether the record has no change at all for some revision from `first` to `last`.
    fn has_gap(&self, first: i64, last: i64) -> bool {
        // There is no gap only if one run contains both ends. The only candidate is the first run
        // that reaches `last`.
        let index = self.runs.partition_point(|run| *run.end() < last);
        self.runs.get(index).is_none_or(|run| *run.start() > first)
    }
}

/// Whether a reply shows that its request created a revision, and every key that it changed. These
/// are the changes that `note_operation` records. A deletion of a range does not qualify, because
/// its reply only counts the keys.
fn shows_all_changes(request: &Request, body: &ReplyBody) -> bool {
    match (request, body) {
        (Request::Put(_), ReplyBody::Nothing) => true,
        (Request::Delete(range), ReplyBody::Deleted(1)) => range.end == RangeEnd::Single,
        (Request::Txn(txn), ReplyBody::Txn { succeeded: Some(succeeded), replies }) => {
            let branch = if *succeeded { &txn.then } else { &txn.otherwise };
            // A transaction that changes nothing creates no revision. Its reply has the revision of
            // an earlier request, whose changes it does not show.
            let mut has_change = false;
            for (index, step) in branch.iter().enumerate() {
                match (step, replies.get(index)) {
                    // A read, or a deletion that found no key, changes nothing.
                    (TxnOp::Range(_), _) | (TxnOp::Delete(_), Some(TxnReply::Deleted(0))) => {}
                    // These change exactly the key that the request names.
                    (TxnOp::Put(_), _)
                    | (
                        TxnOp::Delete(DeleteRange { end: RangeEnd::Single, .. }),
                        Some(TxnReply::Deleted(1)),
                    ) => has_change = true,
                    // This deletion names a range, or its count was not recorded. Either way, it is
                    // not known which keys it removed.
                    (TxnOp::Delete(_), _) => return false,
                }
            }
            has_change
        }
        _ => false,
    }
}
