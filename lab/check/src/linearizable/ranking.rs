//! Orders the operations on etcd's store by the revisions in their replies, and checks that order
//! against real time or the sessions: the first step of [`revisions`](super::revisions).
//!
//! Many replies can contain the same revision, but at most one of those operations created it. That
//! one comes first. The next step, the replay, executes the operations in this order and compares
//! their replies.

use hashbrown::HashMap;

use crate::etcd::{Reply, ReplyBody, Request, TxnOp, TxnReply};
use crate::history::{Call, History, NEVER, Outcome, Reply as AnyReply};
use crate::model::store::{Changes, changes};
use crate::verdict::{Edge, Evidence, Why};

/// The order between operations that is required in addition to the revisions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Binds {
    /// Real time: linearizability.
    RealTime,
    /// Each process's own order: sequential consistency.
    Session,
}

/// How an operation relates to the revision in its reply.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Role {
    /// It changed the store, and so created the revision.
    Creator,
    /// Its reply does not say whether it changed the store. It is ranked like an observer, and the
    /// replay moves it to the front if it did.
    PossibleCreator,
    /// It found the store at that revision, and left it there.
    Observer,
    /// Its reply has no revision: it is a refusal, or a read that names its own revision. It is
    /// ranked at the earliest revision that it can have found, and may wait for a later one.
    Floating,
}

/// An answered operation with the revision in its reply.
#[derive(Clone, Copy)]
pub(super) struct Ranked {
    pub(super) revision: i64,
    pub(super) role: Role,
    pub(super) operation: u32,
}

/// The operations that the replay needs.
pub(super) struct Ranking {
    /// The answered operations, sorted by revision. Within a revision, an operation that certainly
    /// created it is first, and the others follow in order of invocation.
    pub(super) ranked: Vec<Ranked>,
    /// The operations of unknown outcome that may have changed the store, in order of invocation.
    pub(super) unknown: Vec<u32>,
    /// See [`Ranking::earliest`].
    earliest: HashMap<u32, i64, foldhash::fast::FixedState>,
}

impl Ranking {
    /// Ranks the operations `part`. Returns `None` if one of them is no request to etcd, or if it
    /// needs a revision and has none.
    pub(super) fn of(history: &History, part: &[u32], binds: Binds) -> Option<Ranking> {
        let mut ranked = Vec::with_capacity(part.len());
        let mut unknown = Vec::new();
        let mut floating = Vec::new();
        // The operations whose place the replay chooses.
        let mut movable = Vec::new();
        for &i in part {
            let operation = &history.operations[i as usize];
            let Call::Etcd(request) = &operation.call else { return None };
            let names_revision = matches!(&**request, Request::Range(range) if range.revision > 0);
            match &operation.outcome {
                Outcome::Failed => continue,
                // A read of unknown outcome has no reply to check, and can have created no
                // revision.
                Outcome::Unknown if changes(request) == Changes::Never => continue,
                Outcome::Unknown => unknown.push(i),
                // Revisions start at 1, so a lower number means that none was recorded.
                Outcome::Ok(AnyReply::Etcd(reply)) if reply.revision > 0 => {
                    let role = role_of(request, reply);
                    ranked.push(Ranked { revision: reply.revision, role, operation: i });
                    if !matches!(
                        **request,
                        Request::Compact { .. }
                            | Request::LeaseGrant { .. }
                            | Request::LeaseRevoke { .. }
                    ) {
                        continue;
                    }
                }
                Outcome::Ok(AnyReply::Etcd(reply)) if reply.body.is_refusal() || names_revision => {
                    floating.push(i);
                }
                // This reply must be checked, but without a revision it has no place in the order.
                Outcome::Ok(_) => return None,
            }
            movable.push(i);
        }
        // Positions are in order of invocation, which agrees with real time and with the sessions.
        let place =
            |ranked: &Ranked| (ranked.revision, ranked.role != Role::Creator, ranked.operation);
        ranked.sort_unstable_by_key(place);
        let earliest = earliest_revisions(history, &ranked, &movable, binds);
        if !floating.is_empty() {
            let rank = |i| Ranked { revision: earliest[&i], role: Role::Floating, operation: i };
            ranked.extend(floating.into_iter().map(rank));
            ranked.sort_by_key(place);
        }
        Some(Ranking { ranked, unknown, earliest })
    }

    /// The highest revision in the reply to an operation that must precede the operation `i`, or 0.
    /// It is known for operations without a revision, and for compactions, grants and revocations.
    pub(super) fn earliest(&self, i: u32) -> i64 {
        self.earliest[&i]
    }

    /// The operations for which [`Ranking::earliest`] is known, ascending.
    pub(super) fn movable(&self) -> Vec<u32> {
        let mut movable: Vec<u32> = self.earliest.keys().copied().collect();
        movable.sort_unstable();
        movable
    }

    /// The operations whose replies have a revision.
    pub(super) fn with_revision(&self) -> impl Iterator<Item = &Ranked> {
        self.ranked.iter().filter(|ranked| ranked.role != Role::Floating)
    }

    /// Finds two operations that the revisions put in one order, and `binds` in the other.
    pub(super) fn find_inversion(&self, history: &History, binds: Binds) -> Option<Evidence> {
        match binds {
            Binds::RealTime => self.against_real_time(history),
            Binds::Session => self.against_sessions(history),
        }
    }

    fn against_real_time(&self, history: &History) -> Option<Evidence> {
        // An inversion is an operation that completed before an earlier-ranked one was invoked. It
        // is enough to compare it with `last_invoked`: of all earlier-ranked operations, the one
        // that was invoked last. Within a revision only the creator can cause an inversion, because
        // the other operations are sorted by invocation. An empty ranking has no inversion.
        let mut last_invoked = self.with_revision().next()?.operation;
        for current in self.with_revision().skip(1) {
            let operation = &history.operations[current.operation as usize];
            let ranked_earlier = &history.operations[last_invoked as usize];
            if operation.precedes(ranked_earlier) {
                let reason = format!(
                    "a reply of revision {} was complete before an operation began that revisions \
                     put before it",
                    current.revision
                );
                return Some(inversion(last_invoked, current.operation, Why::RealTime, reason));
            }
            if operation.invoked > ranked_earlier.invoked {
                last_invoked = current.operation;
            }
        }
        None
    }

    fn against_sessions(&self, history: &History) -> Option<Evidence> {
        let mut last_by_process: Vec<Option<&Ranked>> = vec![None; history.processes.len()];
        for current in self.with_revision() {
            let process = history.operations[current.operation as usize].process;
            let last = &mut last_by_process[process.0 as usize];
            // `previous` is the operation of the same process that is ranked just before this one.
            let Some(previous) = last.replace(current) else { continue };
            // The history is sorted by invocation, so positions give the order of each session.
            let was_issued_later = previous.operation > current.operation;
            // Revisions order two operations with the same revision only if one created it.
            let must_come_first =
                previous.revision < current.revision || previous.role == Role::Creator;
            if was_issued_later && must_come_first {
                let revision = previous.revision;
                let reason =
                    format!("a process was answered at revision {revision} after a later one");
                return Some(inversion(
                    previous.operation,
                    current.operation,
                    Why::Session,
                    reason,
                ));
            }
        }
        None
    }
}

/// Computes [`Ranking::earliest`] for the `movable` operations, which are ascending.
fn earliest_revisions(
    history: &History,
    ranked: &[Ranked],
    movable: &[u32],
    binds: Binds,
) -> HashMap<u32, i64, foldhash::fast::FixedState> {
    let at = |i: u32| &history.operations[i as usize];
    let mut earliest = HashMap::default();
    if movable.is_empty() {
        return earliest;
    }
    if binds == Binds::RealTime {
        // For each index, the earliest completion from that operation on. This ascends, and the
        // last one before an invocation is that of the highest operation which precedes it.
        let mut deadlines = vec![NEVER; ranked.len() + 1];
        for (index, one) in ranked.iter().enumerate().rev() {
            deadlines[index] = deadlines[index + 1].min(at(one.operation).completed);
        }
        for &i in movable {
            let preceding = deadlines.partition_point(|&deadline| deadline < at(i).invoked);
            earliest.insert(i, ranked[..preceding].last().map_or(0, |last| last.revision));
        }
        return earliest;
    }
    let mut answered: Vec<(u32, i64)> =
        ranked.iter().map(|one| (one.operation, one.revision)).collect();
    answered.sort_unstable();
    let mut answered = answered.into_iter().peekable();
    let mut highest_by_process = vec![0; history.processes.len()];
    for &i in movable {
        while let Some((earlier, revision)) = answered.next_if(|&(earlier, _)| earlier < i) {
            let highest = &mut highest_by_process[at(earlier).process.0 as usize];
            *highest = revision.max(*highest);
        }
        earliest.insert(i, highest_by_process[at(i).process.0 as usize]);
    }
    earliest
}

/// The evidence that revisions put `first` before `second`, while `why` requires the opposite.
fn inversion(first: u32, second: u32, why: Why, reason: String) -> Evidence {
    Evidence {
        operations: vec![first.min(second), first.max(second)],
        cycle: vec![
            Edge { before: first, after: second, why: Why::Revision },
            Edge { before: second, after: first, why },
        ],
        reason,
        key: None,
        // The two operations show the violation even without the rest of the history.
        sufficient: true,
    }
}

/// Whether an answered request created the revision in its reply. A put always creates a revision.
/// A delete, or the revocation of a lease, creates one only if it removes a key.
pub(super) fn role_of(request: &Request, reply: &Reply) -> Role {
    match (request, &reply.body) {
        (_, body) if body.is_refusal() => Role::Observer,
        (Request::Put(_), _) => Role::Creator,
        (Request::Delete(_), ReplyBody::Deleted(0)) => Role::Observer,
        (Request::Delete(_), ReplyBody::Deleted(1..)) => Role::Creator,
        // A transaction runs `then` if its comparisons succeed, and `otherwise` if not. `succeeded`
        // is `None` if the recording does not say which.
        (Request::Txn(txn), ReplyBody::Txn { succeeded, replies }) => match succeeded {
            Some(true) => role_of_branch(&txn.then, replies),
            Some(false) => role_of_branch(&txn.otherwise, replies),
            // Without comparisons, etcd always runs `then`.
            None if txn.compares.is_empty() => role_of_branch(&txn.then, replies),
            // The branch was not recorded, but both branches only read.
            None if changes(request) == Changes::Never => Role::Observer,
            None => Role::PossibleCreator,
        },
        // The recording lacks the deletion's count or the transaction's result. The reply to a
        // revocation never says whether the lease had keys.
        (Request::Delete(_) | Request::Txn(_) | Request::LeaseRevoke { .. }, _) => {
            Role::PossibleCreator
        }
        // Reads, compactions, grants of leases and the like create no revision.
        _ => Role::Observer,
    }
}

/// The role of a transaction that executed `branch`. Its `replies` may not have been recorded.
fn role_of_branch(branch: &[TxnOp], replies: &[TxnReply]) -> Role {
    let mut role = Role::Observer;
    for (index, step) in branch.iter().enumerate() {
        match (step, replies.get(index)) {
            (TxnOp::Put(_), _) | (TxnOp::Delete(_), Some(TxnReply::Deleted(1..))) => {
                return Role::Creator;
            }
            (TxnOp::Range(_), _) | (TxnOp::Delete(_), Some(TxnReply::Deleted(0))) => {}
            // The count was not recorded. A later step may still show a certain change.
            (TxnOp::Delete(_), _) => role = Role::PossibleCreator,
        }
    }
    role
}
