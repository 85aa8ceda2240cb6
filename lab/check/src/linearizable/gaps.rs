//! Narrows down what can have created a revision of etcd's store that no reply claims.
//!
//! The store's *revision* grows by one with each change of its keys, and one that no reply claims
//! is a *gap*. Its *candidates* are the operations of unknown outcome, and the leases that may have
//! expired. [`revisions`](super::revisions) *replays* the store in order of revision, and
//! backtracks over the candidates. So each candidate that is ruled out here saves a whole branch.
//!
//! Later replies and watch events may show what changed in a gap. For example, a read returns key
//! "a" with value 1, last modified at revision 5. Only a put of 1 to "a" can then fill gap 5. All
//! calls here are requests to etcd, because `Ranking::of` declines any other history. So the
//! fallbacks for other calls are never used.

use foldhash::fast::FixedState;
use hashbrown::HashMap;

use super::ranking::{Binds, Ranking};
use crate::etcd::{Change, DeleteRange, KeyValue, Put, RangeEnd, ReplyBody, Request};
use crate::etcd::{Txn, TxnOp, TxnReply};
use crate::history::{Call, History, Key, Operation, Reply, Time, Value};
use crate::model::store::{Entry, Names, Slot, Store};

/// What may have created a revision that no reply claims.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Candidate {
    /// The operation of unknown outcome at this position in the history.
    Operation(u32),
    /// The expiry of the lease with this ID.
    Expiry(i64),
    /// The answered operation at this position. Its reply has the revision, but does not say
    /// whether it changed the store.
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

/// What a history reveals about its gaps.
pub(super) struct Clues<'a> {
    history: &'a History,
    /// Whether real time limits when an operation took effect, or only the order in its process.
    binds: Binds,
    /// The operations of unknown outcome, in order of invocation.
    unknown: &'a [u32],
    /// For each of those, the highest revision that its process had seen before invoking it.
    session_revisions: Vec<i64>,
    seen: SeenChanges,
}

impl<'a> Clues<'a> {
    pub(super) fn new(history: &'a History, ranking: &'a Ranking, binds: Binds) -> Clues<'a> {
        // Collecting the changes takes a pass over all replies, so skip it if it is of little use.
        // Without operations of unknown outcome, the only candidates are expiries. To choose among
        // those takes a seen deletion, and only a watch shows deletions.
        let needs_changes = !ranking.unknown.is_empty() || !history.watches.is_empty();
        Clues {
            history,
            binds,
            unknown: &ranking.unknown,
            session_revisions: session_revisions(history, ranking),
            seen: if needs_changes { seen_changes(history) } else { SeenChanges::default() },
        }
    }

    /// The candidates for the next revision of `store`, the most promising first.
    ///
    /// `deadline` is the earliest completion of an operation that comes after the gap. `used` has
    /// the operations that fill other gaps.
    pub(super) fn candidates(
        &self,
        names: &Names,
        store: &Store,
        deadline: Time,
        used: &[u32],
    ) -> Vec<Candidate> {
        let revision = store.revision + 1;
        let seen = self.seen.get(&revision).map_or(&[][..], Vec::as_slice);
        let mut candidates = Vec::new();
        for (&i, &session_revision) in self.unknown.iter().zip(&self.session_revisions) {
            let operation = &self.history.operations[i as usize];
            let is_early_enough = self.is_early_enough(i, session_revision, revision, deadline);
            if is_early_enough && !used.contains(&i) && can_cause_all(operation, seen) {
                candidates.push(Candidate::Operation(i));
            }
        }
        // An expiry only deletes keys.
        if seen.iter().all(|change| change.value.is_none()) {
            candidates.extend(store.expirable().into_iter().map(Candidate::Expiry));
        }
        // Start with the candidates that explain a seen deletion. Otherwise the replay might try
        // all orders of the leases that expire together. The key must be in the store, or its lease
        // is not known. The sort puts `false` first, hence the negation.
        if let Some(deletion) = seen.iter().find(|change| change.value.is_none())
            && let Slot::Present(Entry { lease, .. }) = store.slot(names, deletion.key)
        {
            candidates.sort_by_key(|&candidate| !self.may_delete(candidate, deletion.key, lease));
        }
        candidates
    }

    /// The grants of unknown outcome that the operation `i` needs to create the next revision of
    /// `store`, because it names leases that have ended. `deadline` and `used` are as for
    /// [`Clues::candidates`].
    pub(super) fn needed_grants(
        &self,
        store: &Store,
        i: u32,
        deadline: Time,
        used: &[u32],
    ) -> Vec<u32> {
        let mut leases = attached_leases(&self.history.operations[i as usize]);
        leases.retain(|&lease| store.is_revoked(lease));
        let mut grants = Vec::new();
        for (&grant, &session_revision) in self.unknown.iter().zip(&self.session_revisions) {
            if leases.is_empty() {
                break;
            }
            if let Call::Etcd(request) = &self.history.operations[grant as usize].call
                && let Request::LeaseGrant { id, .. } = **request
                && leases.contains(&id)
                && !used.contains(&grant)
                && self.is_early_enough(grant, session_revision, store.revision + 1, deadline)
            {
                // One grant is enough for a lease. Any equal grants stay unused for later gaps.
                leases.retain(|&lease| lease != id);
                grants.push(grant);
            }
        }
        grants
    }

    /// Whether the operation `i` of unknown outcome can have taken effect before `revision`
    /// existed. `session_revision` is the highest revision that its process had seen before, and
    /// `deadline` is the earliest completion of an operation that comes later.
    fn is_early_enough(
        &self,
        i: u32,
        session_revision: i64,
        revision: i64,
        deadline: Time,
    ) -> bool {
        match self.binds {
            Binds::RealTime => self.history.operations[i as usize].invoked <= deadline,
            Binds::Session => session_revision < revision,
        }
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

/// For each operation of unknown outcome, the highest revision in an earlier reply to its process.
/// It is 0 if there was no such reply. If the order within each process must hold, the operation
/// can only create a later revision.
fn session_revisions(history: &History, ranking: &Ranking) -> Vec<i64> {
    if ranking.unknown.is_empty() {
        return Vec::new();
    }
    let process_of = |i: u32| history.operations[i as usize].process.0 as usize;
    let mut answered: Vec<(u32, i64)> =
        ranking.ranked.iter().map(|ranked| (ranked.operation, ranked.revision)).collect();
    answered.sort_unstable();
    let mut answered = answered.into_iter().peekable();
    let mut highest_by_process = vec![0; history.processes.len()];
    let mut revisions = Vec::with_capacity(ranking.unknown.len());
    for &unknown in &ranking.unknown {
        while let Some((earlier, revision)) = answered.next_if(|&(i, _)| i < unknown) {
            let highest = &mut highest_by_process[process_of(earlier)];
            *highest = revision.max(*highest);
        }
        revisions.push(highest_by_process[process_of(unknown)]);
    }
    revisions
}

/// Collects the changes that reads and watch events show. A change that is missing here only leaves
/// more candidates to try.
fn seen_changes(history: &History) -> SeenChanges {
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
    for stream in &history.watches {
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

/// Each pair that a read returned shows the put that last modified it, if that revision was
/// recorded.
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

/// The steps that a transaction of unknown outcome may have executed.
fn both_branches(txn: &Txn) -> impl Iterator<Item = &TxnOp> {
    txn.then.iter().chain(&txn.otherwise)
}
