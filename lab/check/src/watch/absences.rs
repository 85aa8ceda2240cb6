//! Finds the replies which show that a leased key is gone, although no request has removed it.
//!
//! A reply shows an *absence* if a read lacks the key, a deletion finds nothing, a comparison is
//! true only of a missing key, or a pair was created again. If the key's last change before that
//! reply was a put with a lease, the lease had ended when the reply arrived.
//!
//! The changes and the absences are sorted by their revisions, and swept once. Replies without a
//! revision are not compared, which `doubts` reports.

use std::collections::BTreeMap;
use std::ops::Bound;

use crate::etcd::{
    COUNT_ONLY, Compare, CompareResult, CompareTarget, KeyValue, Range, RangeEnd, RangeReply,
    Reply, ReplyBody, Request, Txn, TxnOp, TxnReply,
};
use crate::history::{self, Call, Datum, History, Key, Operation, Outcome, Time};

/// A key that was attached to a lease, and is gone.
pub(super) struct Absence {
    pub(super) key: Key,
    pub(super) lease: i64,
    /// The position and the revision of the put that attached the key.
    pub(super) put: u32,
    pub(super) put_revision: i64,
    /// The position of the operation whose reply shows the absence.
    pub(super) shown_by: u32,
    /// The first reply with the revision of that operation, or a later one. The key was gone when
    /// this reply arrived.
    pub(super) first_reply: u32,
}

/// Keys from `key` to `end`.
#[derive(Clone, Copy)]
struct Keys {
    key: Key,
    end: RangeEnd,
}

impl Keys {
    fn one(key: Key) -> Keys {
        Keys { key, end: RangeEnd::Single }
    }

    /// The bounds of the names; `None` if the range is empty.
    fn bounds(self, history: &History) -> Option<(Bound<&Datum>, Bound<&Datum>)> {
        let first = history.key(self.key);
        let end = match self.end {
            RangeEnd::Single => Bound::Included(first),
            RangeEnd::Until(end) if history.key(end) <= first => return None,
            RangeEnd::Until(end) => Bound::Excluded(history.key(end)),
            RangeEnd::Open => Bound::Unbounded,
        };
        Some((Bound::Included(first), end))
    }
}

enum Fact<'a> {
    /// The key was written with this lease, or with 0 for none.
    Put(Key, i64),
    Deleted(Keys),
    /// These keys did not exist, except for these pairs.
    Absent(Keys, &'a [KeyValue]),
}

/// When a fact was true, in relation to the changes of its revision.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Phase {
    Before,
    Change,
    After,
}

/// What the replies of a history say about the existence of keys.
#[derive(Default)]
pub(super) struct Facts<'a> {
    /// Each fact with its revision and the position of its operation.
    ordered: Vec<(i64, Phase, u32, Fact<'a>)>,
    /// The keys that a request may have changed at an unknown revision, with its invocation.
    unordered: Vec<(Keys, Time)>,
    /// The revision and the position of each reply.
    replies: Vec<(i64, u32)>,
}

impl<'a> Facts<'a> {
    pub(super) fn of(history: &'a History) -> Facts<'a> {
        let mut facts = Facts::default();
        for (position, operation) in (0..).zip(&history.operations) {
            let Call::Etcd(request) = &operation.call else { continue };
            match &operation.outcome {
                Outcome::Failed => {}
                Outcome::Ok(history::Reply::Etcd(reply)) if reply.body.is_refusal() => {}
                Outcome::Ok(history::Reply::Etcd(reply)) if reply.revision > 0 => {
                    facts.replies.push((reply.revision, position));
                    facts.note_reply(position, operation, request, reply);
                }
                Outcome::Ok(_) | Outcome::Unknown => facts.note_unordered(operation, request),
            }
        }
        // The sort is stable, so the changes of a transaction keep their order.
        facts.ordered.sort_by_key(|&(revision, phase, ..)| (revision, phase));
        facts.replies.sort_unstable();
        // From here on, each entry names the first reply with its revision or a later one.
        let arrival = |position: u32| history.operations[position as usize].completed;
        for index in (1..facts.replies.len()).rev() {
            let (_, later) = facts.replies[index];
            if arrival(later) < arrival(facts.replies[index - 1].1) {
                facts.replies[index - 1].1 = later;
            }
        }
        facts
    }

    /// The first absence after each put with a lease.
    pub(super) fn absences(&self, history: &History) -> Vec<Absence> {
        let mut absences = Vec::new();
        // The keys whose last change attached them to a lease, each with that lease and that put.
        let mut attached: BTreeMap<&Datum, (Key, i64, u32, i64)> = BTreeMap::new();
        for &(revision, _, position, ref fact) in &self.ordered {
            match *fact {
                Fact::Put(key, 0) => _ = attached.remove(history.key(key)),
                Fact::Put(key, lease) => {
                    attached.insert(history.key(key), (key, lease, position, revision));
                }
                Fact::Deleted(keys) => {
                    let Some(bounds) = keys.bounds(history) else { continue };
                    attached.extract_if(bounds, |_, _| true).for_each(drop);
                }
                Fact::Absent(keys, pairs) => {
                    let Some(bounds) = keys.bounds(history) else { continue };
                    // Pairs come in the order of their keys, so a search usually suffices.
                    let is_present = |name: &Datum| {
                        pairs.binary_search_by_key(&name, |pair| history.key(pair.key)).is_ok()
                            || pairs.iter().any(|pair| history.key(pair.key) == name)
                    };
                    let gone = attached.extract_if(bounds, |name, _| !is_present(name));
                    let first = self.replies.partition_point(|&(other, _)| other < revision);
                    let first_reply = self.replies.get(first).map_or(position, |&(_, first)| first);
                    absences.extend(gone.map(|(_, (key, lease, put, put_revision))| Absence {
                        key,
                        lease,
                        put,
                        put_revision,
                        shown_by: position,
                        first_reply,
                    }));
                }
            }
        }
        absences
    }

    /// Whether a request of unknown revision may have changed `key` by the time `time`.
    pub(super) fn may_be_changed(&self, history: &History, key: Key, time: Time) -> bool {
        use std::ops::RangeBounds;
        self.unordered.iter().any(|&(keys, invoked)| {
            invoked <= time
                && keys.bounds(history).is_some_and(|bounds| bounds.contains(&history.key(key)))
        })
    }

    fn note_reply(
        &mut self,
        position: u32,
        operation: &Operation,
        request: &Request,
        reply: &'a Reply,
    ) {
        let revision = reply.revision;
        match (request, &reply.body) {
            (Request::Put(put), _) => {
                self.ordered.push((
                    revision,
                    Phase::Change,
                    position,
                    Fact::Put(put.key, put.lease),
                ));
            }
            (Request::Delete(delete), body) => {
                let keys = Keys { key: delete.key, end: delete.end };
                self.ordered.push(match body {
                    ReplyBody::Deleted(0) => {
                        (revision, Phase::After, position, Fact::Absent(keys, &[]))
                    }
                    _ => (revision, Phase::Change, position, Fact::Deleted(keys)),
                });
            }
            (Request::Range(range), ReplyBody::Range(found)) => {
                self.note_range(position, (revision, Phase::After), range, found);
            }
            (Request::Txn(txn), ReplyBody::Txn { succeeded, replies })
                if let Some(succeeded) = succeeded.or(txn.compares.is_empty().then_some(true)) =>
            {
                self.note_txn(position, revision, txn, succeeded, replies);
            }
            _ => self.note_unordered(operation, request),
        }
    }

    fn note_range(
        &mut self,
        position: u32,
        current: (i64, Phase),
        range: &Range,
        found: &'a RangeReply,
    ) {
        // A key is created only if it is absent.
        for pair in found.pairs.iter().filter(|pair| pair.create > 0) {
            let fact = Fact::Absent(Keys::one(pair.key), &[]);
            self.ordered.push((pair.create, Phase::Before, position, fact));
        }
        let is_complete = range.limit != COUNT_ONLY
            && (range.limit <= 0
                || (found.pairs.len() as i64) < range.limit
                || found.count == found.pairs.len() as i64);
        if is_complete {
            let (revision, phase) =
                if range.revision > 0 { (range.revision, Phase::After) } else { current };
            let keys = Keys { key: range.key, end: range.end };
            self.ordered.push((revision, phase, position, Fact::Absent(keys, &found.pairs)));
        }
    }

    fn note_txn(
        &mut self,
        position: u32,
        revision: i64,
        txn: &Txn,
        succeeded: bool,
        replies: &'a [TxnReply],
    ) {
        let steps = || txn.branch(succeeded).iter().zip((0..).map(|index| replies.get(index)));
        let is_read = |step: (&TxnOp, Option<&TxnReply>)| {
            matches!(step, (TxnOp::Range(_), _) | (TxnOp::Delete(_), Some(TxnReply::Deleted(0))))
        };
        for step in steps().filter(|&step| !is_read(step)) {
            let fact = match step.0 {
                TxnOp::Put(put) => Fact::Put(put.key, put.lease),
                TxnOp::Delete(delete) => Fact::Deleted(Keys { key: delete.key, end: delete.end }),
                TxnOp::Range(_) => continue,
            };
            self.ordered.push((revision, Phase::Change, position, fact));
        }
        // The comparisons and the first reads saw the store before the transaction's own changes.
        let is_write =
            |step| matches!(step, (&TxnOp::Put(_), _) | (_, Some(&TxnReply::Deleted(1..))));
        let phase = if steps().any(is_write) {
            Phase::Before
        } else if steps().all(is_read) {
            Phase::After
        } else {
            // The reply does not say whether the transaction has created its revision.
            return;
        };
        // If one of several comparisons was false, it is not known which.
        if succeeded || txn.compares.len() == 1 {
            for compare in txn.compares.iter().filter(|it| shows_absence(it, succeeded)) {
                let fact = Fact::Absent(Keys::one(compare.key), &[]);
                self.ordered.push((revision, phase, position, fact));
            }
        }
        for step in steps().take_while(|&step| is_read(step)) {
            match step {
                (TxnOp::Range(range), Some(TxnReply::Range(found))) => {
                    self.note_range(position, (revision, phase), range, found);
                }
                (TxnOp::Delete(delete), _) => {
                    let fact = Fact::Absent(Keys { key: delete.key, end: delete.end }, &[]);
                    self.ordered.push((revision, phase, position, fact));
                }
                _ => {}
            }
        }
    }

    fn note_unordered(&mut self, operation: &Operation, request: &Request) {
        let mut note = |key, end| self.unordered.push((Keys { key, end }, operation.invoked));
        match request {
            Request::Put(put) => note(put.key, RangeEnd::Single),
            Request::Delete(delete) => note(delete.key, delete.end),
            Request::Txn(txn) => {
                for step in txn.then.iter().chain(&txn.otherwise) {
                    match step {
                        TxnOp::Put(put) => note(put.key, RangeEnd::Single),
                        TxnOp::Delete(delete) => note(delete.key, delete.end),
                        TxnOp::Range(_) => {}
                    }
                }
            }
            _ => {}
        }
    }
}

/// Whether this result of a comparison is possible only for a missing key, whose numbers are 0.
fn shows_absence(compare: &Compare, is_true: bool) -> bool {
    use CompareResult::{Equal, Greater, Less, NotEqual};
    use CompareTarget::{Create, Mod, Version};
    let (Create(number) | Mod(number) | Version(number)) = compare.target else { return false };
    matches!(
        (compare.result, number, is_true),
        (Equal, 0, true) | (Less, 1, true) | (NotEqual | Greater, 0, false)
    )
}
