//! Orders the operations on etcd's store by the revisions in their replies, and checks that order
//! against real time or the sessions: the first step of [`revisions`](super::revisions).
//!
//! The store's *revision* grows by one with each change of its keys. Many replies can contain the
//! same revision, but at most one of those operations created it. That one comes first. The next
//! step, the *replay*, executes the operations in this order and compares their replies.
//!
//! A *session* is the operations of one process. Operations are named by their positions in the
//! history.

use crate::etcd::{Reply, ReplyBody, Request, TxnOp, TxnReply};
use crate::history::{Call, History, Operation, Outcome, Reply as AnyReply, Time};
use crate::model::store::{Changes, changes};
use crate::verdict::{Edge, Evidence, Why};

/// The order between operations that is required in addition to the revisions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Binds {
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
    /// created it is first, and the others follow by their [`moment`].
    pub(super) ranked: Vec<Ranked>,
    /// The operations of unknown outcome that may have changed the store, in order of invocation.
    pub(super) unknown: Vec<u32>,
    /// The reads of a past revision whose reply lacks the current revision. They have no place in
    /// the order, but their results can still be checked.
    pub(super) unranked_past_reads: Vec<u32>,
}

impl Ranking {
    /// Ranks the operations `part`. Returns `None` if one of them is no request to etcd, or if it
    /// needs a revision and has none.
    pub(super) fn of(history: &History, part: &[u32]) -> Option<Ranking> {
        let mut ranked = Vec::with_capacity(part.len());
        let mut unknown = Vec::new();
        let mut unranked_past_reads = Vec::new();
        for &i in part {
            let operation = &history.operations[i as usize];
            let Call::Etcd(request) = &operation.call else { return None };
            match &operation.outcome {
                Outcome::Failed => {}
                // A read of unknown outcome has no reply to check, and can have created no
                // revision.
                Outcome::Unknown if changes(request) == Changes::Never => {}
                Outcome::Unknown => unknown.push(i),
                // An error about a lease, or about a compacted or future revision, carries no
                // revision and so has no place in the order. It changed nothing, so the other
                // replies can be checked without it. A wrong refusal goes unnoticed here.
                Outcome::Ok(AnyReply::Etcd(reply)) if is_refusal(reply) => {}
                // Revisions start at 1, so a lower number means that none was recorded.
                Outcome::Ok(AnyReply::Etcd(reply)) if reply.revision > 0 => {
                    let role = role_of(request, reply);
                    ranked.push(Ranked { revision: reply.revision, role, operation: i });
                }
                // Such a read names its own revision, so it can be checked without the current one.
                Outcome::Ok(AnyReply::Etcd(_)) if reads_the_past(request) => {
                    unranked_past_reads.push(i);
                }
                // This reply must be checked, but without a revision it has no place in the order.
                Outcome::Ok(_) => return None,
            }
        }
        // Revisions do not order the operations that merely found the same revision. Their moments
        // do, in agreement with real time. The position makes the order the same in every run.
        ranked.sort_unstable_by_key(|&Ranked { revision, role, operation }| {
            let is_later = role != Role::Creator;
            (revision, is_later, moment(&history.operations[operation as usize]), operation)
        });
        Some(Ranking { ranked, unknown, unranked_past_reads })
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
        // the other operations are sorted by their moments. An empty ranking has no inversion.
        let mut last_invoked = self.ranked.first()?.operation;
        for current in &self.ranked[1..] {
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
        for current in &self.ranked {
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

/// The time at which an operation that created no revision is assumed to have taken effect.
///
/// Any time between its invocation and its completion agrees with real time. The grant of a lease
/// takes the latest, so that it follows a concurrent revocation of the same lease ID. In the other
/// order the lease would be gone, and a later put with that lease would look wrong.
fn moment(operation: &Operation) -> Time {
    match &operation.call {
        Call::Etcd(request) if matches!(**request, Request::LeaseGrant { .. }) => {
            operation.completed
        }
        _ => operation.invoked,
    }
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

fn is_refusal(reply: &Reply) -> bool {
    matches!(reply.body, ReplyBody::LeaseRefused | ReplyBody::Compacted | ReplyBody::FutureRevision)
}

/// Whether the request is a read that names a revision, instead of reading the current one.
pub(super) fn reads_the_past(request: &Request) -> bool {
    matches!(request, Request::Range(range) if range.revision > 0)
}

/// Whether an answered request created the revision in its reply. A put always creates a revision.
/// A delete, or the revocation of a lease, creates one only if it removes a key.
pub(super) fn role_of(request: &Request, reply: &Reply) -> Role {
    match (request, &reply.body) {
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
