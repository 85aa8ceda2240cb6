//! Narrows down what can have created a revision of etcd's store that no reply claims.
//!
//! The *candidates* for a gap are the operations of unknown outcome, and the expiries of leases,
//! which delete the keys that are attached to the lease. [`revisions`](super::revisions) replays
//! the store in order of revision, and backtracks over the candidates. So each candidate that is
//! ruled out here saves a whole branch.
//!
//! Later replies and watch events may show what changed in a gap. For example, a read returns key
//! "a" with value 1, last modified at revision 5. Only a put of 1 to "a" can then fill gap 5.
//!
//! Only histories of requests to etcd are replayed, so the fallbacks for other calls are never
//! used.

use foldhash::fast::FixedState;
use hashbrown::HashMap;

use super::ranking::Ranking;
use crate::etcd::{Change, DeleteRange, KeyValue, Put, RangeEnd, ReplyBody, Request};
use crate::etcd::{Txn, TxnOp, TxnReply, WatchStream};
use crate::history::{Call, History, Key, Operation, Outcome, Reply, Value};
use crate::model::store::{Entry, Names, Slot, Store};

/// What may have created a revision that no reply claims.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Candidate {
    /// The operation of unknown outcome at this position in the history.
    Operation(u32),
    /// The expiry of the lease with this ID.
    Expiry(i64),
    /// The answered operation at this position. Its reply has the revision, but does not say
    /// whether it changed the store. The replay adds these candidates itself.
    Answered(u32),
}

/// A change of one key that a reply or a watch event shows.
#[derive(Clone, Copy)]
struct SeenChange {
    key: Key,
    /// `None` if the key was deleted.
    value: Option<Value>,
}

/// The seen changes, by the revision at which they happened.
type SeenChanges = HashMap<i64, Vec<SeenChange>, FixedState>;

/// What a history reveals about its gaps, and about the causes of its refusals.
pub(super) struct Clues<'a> {
    history: &'a History,
    ranking: &'a Ranking,
    seen: SeenChanges,
    /// The compactions that took effect or may have, each after its revision, ascending. At one
    /// revision, an answered compaction is first.
    compactions: Vec<(i64, u32)>,
    /// The grants of each lease ID that took effect or may have.
    grants: HashMap<i64, Vec<u32>, FixedState>,
    /// Whether a request names a lease to revoke.
    has_revocations: bool,
}

impl<'a> Clues<'a> {
    /// `streams` are the watches whose events count as seen changes.
    pub(super) fn new(
        history: &'a History,
        ranking: &'a Ranking,
        streams: &[WatchStream],
    ) -> Clues<'a> {
        // Collecting the changes takes a pass over all replies, so skip it if it is of little use.
        // Without operations of unknown outcome, the only candidates are expiries. Only a seen
        // deletion tells one expiry from another, and only a watch shows deletions.
        let needs_changes = !ranking.unknown.is_empty() || !streams.is_empty();
        let mut clues = Clues {
            history,
            ranking,
            seen: if needs_changes {
                seen_changes(history, streams)
            } else {
                SeenChanges::default()
            },
            compactions: Vec::new(),
            grants: HashMap::default(),
            has_revocations: false,
        };
        for i in ranking.movable() {
            let operation = &history.operations[i as usize];
            let is_refused = matches!(&operation.outcome, Outcome::Ok(Reply::Etcd(reply)) if reply.body.is_refusal());
            let Call::Etcd(request) = &operation.call else { continue };
            match **request {
                _ if is_refused => {}
                Request::Compact { revision } => clues.compactions.push((revision, i)),
                Request::LeaseGrant { id, .. } => clues.grants.entry(id).or_default().push(i),
                Request::LeaseRevoke { .. } => clues.has_revocations = true,
                _ => {}
            }
        }
        let is_unknown = |i: u32| history.operations[i as usize].is_unknown();
        clues.compactions.sort_by_key(|&(revision, i)| (revision, is_unknown(i)));
        clues
    }

    /// The compactions above a revision, ascending, each after its own revision.
    pub(super) fn compactions_after(&self, revision: i64) -> &[(i64, u32)] {
        &self.compactions[self.compactions.partition_point(|(other, _)| *other <= revision)..]
    }

    pub(super) fn grants_of(&self, lease: i64) -> &[u32] {
        self.grants.get(&lease).map_or(&[], Vec::as_slice)
    }

    pub(super) fn is_granted(&self, lease: i64) -> bool {
        self.grants.contains_key(&lease)
    }

    pub(super) fn has_compactions_or_leases(&self) -> bool {
        !self.compactions.is_empty() || !self.grants.is_empty() || self.has_revocations
    }

    /// The candidates for the next revision of `store`, the most promising first. `is_placed` says
    /// which operations have taken effect already.
    pub(super) fn candidates(
        &self,
        names: &Names,
        store: &Store,
        is_placed: &[bool],
    ) -> Vec<Candidate> {
        let revision = store.revision + 1;
        let seen = self.seen.get(&revision).map_or(&[][..], Vec::as_slice);
        let mut candidates = Vec::new();
        for &i in &self.ranking.unknown {
            let operation = &self.history.operations[i as usize];
            if self.is_available(i, store, is_placed) && can_cause_all(operation, seen) {
                candidates.push(Candidate::Operation(i));
            }
        }
        // An expiry only deletes keys, so it cannot fill a gap in which a put was seen. Otherwise
        // any lease that has keys may have expired, because its duration is not checked here.
        let no_put_was_seen = seen.iter().all(|change| change.value.is_none());
        if no_put_was_seen {
            candidates.extend(store.expirable().into_iter().map(Candidate::Expiry));
        }
        // Start with the candidates that explain a seen deletion. Otherwise the replay might try
        // all orders of the leases that expire together. If the deleted key is not present in the
        // store, its lease is not known, and the order stays as it is.
        if let Some(deletion) = seen.iter().find(|change| change.value.is_none())
            && let Slot::Present(Entry { lease, .. }) = store.slot(names, deletion.key)
        {
            // `false` sorts first, hence the negation.
            candidates.sort_by_key(|&candidate| !self.may_delete(candidate, deletion.key, lease));
        }
        candidates
    }

    /// The grants of unknown outcome that must run before the operation `i`, so that it can create
    /// the next revision of `store`.
    ///
    /// etcd refuses a put whose lease has ended, but the lease's ID can be granted again. A grant
    /// creates no revision, so it never fills a gap, and must be found through the put that needs
    /// it. For example, lease 7 is revoked, a grant of 7 gets no reply, and a put with lease 7
    /// succeeds. That grant must have taken effect.
    pub(super) fn needed_grants(&self, store: &Store, i: u32, is_placed: &[bool]) -> Vec<u32> {
        let mut ended_leases = attached_leases(&self.history.operations[i as usize]);
        ended_leases.retain(|&lease| store.is_revoked(lease));
        ended_leases.sort_unstable();
        ended_leases.dedup();
        // One grant is enough for a lease. Any equal grants stay unused for later gaps.
        let is_usable = |&grant: &u32| {
            self.history.operations[grant as usize].is_unknown()
                && self.is_available(grant, store, is_placed)
        };
        let first_usable = |lease| self.grants_of(lease).iter().copied().find(is_usable);
        ended_leases.into_iter().filter_map(first_usable).collect()
    }

    /// Whether the operation `i` of unknown outcome has not taken effect, and may do so before the
    /// next revision: it follows no operation that has seen that revision.
    fn is_available(&self, i: u32, store: &Store, is_placed: &[bool]) -> bool {
        !is_placed[i as usize] && self.ranking.earliest(i) <= store.revision
    }

    /// Whether a candidate may delete `key`, which is attached to `lease`.
    fn may_delete(&self, candidate: Candidate, key: Key, lease: i64) -> bool {
        let operation = match candidate {
            Candidate::Operation(i) | Candidate::Answered(i) => {
                &self.history.operations[i as usize]
            }
            Candidate::Expiry(expired) => return expired == lease,
        };
        let Call::Etcd(request) = &operation.call else { return true };
        // This only orders the candidates, so any range of several keys may count as a match.
        let may_cover = |range: &DeleteRange| range.key == key || range.end != RangeEnd::Single;
        match &**request {
            Request::Delete(range) => may_cover(range),
            Request::LeaseRevoke { id } => *id == lease,
            Request::Txn(txn) => both_branches(txn)
                .any(|step| matches!(step, TxnOp::Delete(range) if may_cover(range))),
            _ => false,
        }
    }
}

/// Collects the changes that reads and watch events show. A change that is missing here only leaves
/// more candidates to try.
fn seen_changes(history: &History, streams: &[WatchStream]) -> SeenChanges {
    let mut seen = SeenChanges::default();
    for operation in &history.operations {
        let Some(Reply::Etcd(reply)) = operation.reply() else { continue };
        match &reply.body {
            ReplyBody::Range(range) => add_last_writes(&mut seen, &range.pairs),
            ReplyBody::Txn { replies, .. } => {
                for reply in replies {
                    if let TxnReply::Range(range) = reply {
                        add_last_writes(&mut seen, &range.pairs);
                    }
                }
            }
            _ => {}
        }
    }
    for stream in streams {
        for event in stream.responses.iter().flat_map(|response| &response.events) {
            let value = match event.change {
                Change::Put(value) => Some(value),
                Change::Delete => None,
            };
            seen.entry(event.revision).or_default().push(SeenChange { key: event.key, value });
        }
    }
    seen
}

/// Adds the puts that a read shows. Each pair has a key, its value, and in `modified` the revision
/// of the put that wrote this value. Revisions start at 1, so 0 means that none was recorded.
fn add_last_writes(seen: &mut SeenChanges, pairs: &[KeyValue]) {
    for pair in pairs.iter().filter(|pair| pair.modified > 0) {
        let change = SeenChange { key: pair.key, value: Some(pair.value) };
        seen.entry(pair.modified).or_default().push(change);
    }
}

/// Whether an operation of unknown outcome can have caused all these changes. A wrong "yes" only
/// costs time, because the replay checks the candidate.
fn can_cause_all(operation: &Operation, changes: &[SeenChange]) -> bool {
    let Call::Etcd(request) = &operation.call else { return true };
    changes.iter().all(|change| can_cause(request, change))
}

/// Whether a request can have caused a change. Any deletion matches any deleted key, because ranges
/// and leases are not examined here.
fn can_cause(request: &Request, change: &SeenChange) -> bool {
    let is_deletion = change.value.is_none();
    let is_written_by = |put: &Put| put.key == change.key && Some(put.value) == change.value;
    match request {
        Request::Put(put) => is_written_by(put),
        Request::Delete(_) | Request::LeaseRevoke { .. } => is_deletion,
        Request::Txn(txn) => both_branches(txn).any(|step| match step {
            TxnOp::Put(put) => is_written_by(put),
            TxnOp::Delete(_) => is_deletion,
            TxnOp::Range(_) => false,
        }),
        _ => false,
    }
}

/// The leases to which an operation may attach keys. The ID 0 in a put means that it has no lease.
pub(super) fn attached_leases(operation: &Operation) -> Vec<i64> {
    let Call::Etcd(request) = &operation.call else { return Vec::new() };
    let mut leases = Vec::new();
    match &**request {
        Request::Put(put) if put.lease != 0 => leases.push(put.lease),
        Request::Txn(txn) => {
            for step in both_branches(txn) {
                if let TxnOp::Put(put) = step
                    && put.lease != 0
                {
                    leases.push(put.lease);
                }
            }
        }
        _ => {}
    }
    leases
}

/// The steps that a transaction may have executed. Without a reply, either branch may have run.
fn both_branches(txn: &Txn) -> impl Iterator<Item = &TxnOp> {
    txn.then.iter().chain(&txn.otherwise)
}
