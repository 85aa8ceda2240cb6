//! Linearizability of etcd's store, by the revisions in its replies.
//!
//! Every reply contains the store's revision. So the replies give the order: a change belongs at
//! the revision that it created, and a read between that change and the next. It remains to check
//! this order against real time, to replay the store in it, and to compare every reply. For
//! example, a put is answered with revision
//! 5. A read that is invoked afterwards, and answered with revision 4, is a violation.
//!
//! A *gap* is a revision that no answered operation created. It belongs to an operation of unknown
//! outcome, or to a lease that expired. The replay tries the candidates, and backtracks.
//!
//! etcd allows a *serializable* read to return stale data. But the verdict says whether the history
//! is linearizable, not whether etcd kept its promise. So such a read is checked like any other,
//! and a stale result is a violation. A read of a past revision is compared with the store's
//! contents at that revision.
//!
//! The algorithm is our own. Without gaps it takes near n log n; the backtracking is exponential at
//! worst, and stops at the budget. `ranking.rs` orders the operations, `replay.rs` replays them,
//! `gaps.rs` narrows down the candidates, and `waiting.rs` places refusals and compactions.

use super::gaps::Clues;
pub(crate) use super::ranking::Binds;
use super::ranking::{Ranked, Ranking, Role, role_of};
use super::replay::Replay;
pub(crate) use super::replay::Watching;
use crate::budget::Budget;
use crate::etcd::{Request, WatchStream};
use crate::history::{Call, Clock, History, Outcome, Reply};
use crate::model::store::{Changes, Origin, changes};
use crate::verdict::{Exhausted, Limit, Verdict};

/// The steps for each operation, and in addition to those, of a replay that only looks for another
/// explanation. Backtracking that takes longer rarely ends at all.
const STEPS_PER_OPERATION: u64 = 50;
const EXTRA_STEPS: u64 = 500_000;

/// Checks the operations at the positions `part` against the order of their revisions, and against
/// the order that `binds` names: real time for linearizability, or each process's own order for
/// sequential consistency. Returns `None` if replies carry no revisions, so that the search must
/// decide.
pub(crate) fn check(
    history: &History,
    part: &[u32],
    binds: Binds,
    budget: &Budget<'_>,
) -> Option<Verdict> {
    let ranking = Ranking::of(history, part, binds)?;
    // An inversion is two operations that the revisions put in one order, and `binds` in the other.
    // It does not depend on how the gaps are filled, so no backtracking could repair it.
    if let Some(evidence) = ranking.find_inversion(history, binds) {
        return Some(Verdict::Violated(evidence));
    }
    let verdict = replay(history, &ranking, binds, &history.watches, None, budget);
    if verdict.decided() != Some(false) || history.watches.is_empty() {
        return Some(verdict);
    }
    // The events have narrowed down the candidates for the gaps. If the replies fit without them,
    // the fault is a watch's.
    match replay(history, &ranking, binds, &[], None, &limited(history, budget)) {
        holds @ Verdict::Holds(_) => Some(holds),
        _ => Some(verdict),
    }
}

/// Whether some log of the store explains all replies, and satisfies `watching`. The events of
/// `trusted` narrow down the candidates for the gaps.
pub(crate) fn check_watches(
    history: &History,
    trusted: &[WatchStream],
    watching: &Watching<'_>,
    budget: &Budget<'_>,
) -> Verdict {
    let all: Vec<u32> = (0..history.operations.len() as u32).collect();
    // A stale read does not change the log, so the order of each process is enough for it.
    for binds in [Binds::RealTime, Binds::Session] {
        let is_defined = binds == Binds::Session || history.clock == Clock::Shared;
        if let Some(ranking) = Ranking::of(history, &all, binds).filter(|_| is_defined)
            && ranking.find_inversion(history, binds).is_none()
        {
            let budget = limited(history, budget);
            return replay(history, &ranking, binds, trusted, Some(watching), &budget);
        }
    }
    let progress = "the revisions in the replies do not give the store's log".to_string();
    Verdict::Unknown(Exhausted { limit: Limit::Unsupported, progress })
}

fn limited<'a>(history: &History, budget: &Budget<'a>) -> Budget<'a> {
    let steps = EXTRA_STEPS + STEPS_PER_OPERATION * history.operations.len() as u64;
    Budget { steps_max: budget.steps_max.min(steps), ..*budget }
}

fn replay(
    history: &History,
    ranking: &Ranking,
    binds: Binds,
    trusted: &[WatchStream],
    watching: Option<&Watching<'_>>,
    budget: &Budget<'_>,
) -> Verdict {
    let clues = Clues::new(history, ranking, trusted);
    // The origin must be inferred from the replies, and they may allow two.
    let from = |origin| Replay::new(history, ranking, &clues, binds, watching).run(origin, budget);
    let origin = origin(history);
    let verdict = from(origin);
    if matches!(verdict, Verdict::Holds(_)) {
        return verdict;
    }
    match earlier_origin(history, ranking, origin).map(from) {
        // The history is violated only if it is violated from both origins. So the first verdict
        // stands, whether it is a violation or undecided.
        None | Some(Verdict::Violated(_)) => verdict,
        Some(holds_or_undecided) => holds_or_undecided,
    }
}

/// The origin one revision before `origin`, if a transaction may have created the first revision
/// without saying so.
///
/// For example, the first reply is that of a transaction at revision 7, and does not say which
/// branch ran. The function `origin` then starts the store at 7. But if the branch had a put, the
/// store was at 6, and a replay from 7 would make one revision too many.
///
/// A deletion whose reply lacks its count needs no earlier origin. The contents at 7 are unknown,
/// so the replay can assume that the deletion found no key, and created no revision.
fn earlier_origin(history: &History, ranking: &Ranking, origin: Origin) -> Option<Origin> {
    // A fresh store has no earlier revision. Any other store began the history at the revision
    // `first`, with unknown contents.
    let Origin::Unknown(first) = origin else { return None };
    // A transaction is *open* here if its reply leaves open whether it changed the store.
    let is_open_transaction = |ranked: &Ranked| {
        let call = &history.operations[ranked.operation as usize].call;
        ranked.role == Role::PossibleCreator
            && matches!(call, Call::Etcd(request) if matches!(**request, Request::Txn(_)))
    };
    let mut at_first = ranking.with_revision().take_while(|ranked| ranked.revision == first);
    if !at_first.any(is_open_transaction) {
        return None;
    }
    // Before revision 2 comes revision 1, at which a store is new and certainly has no keys.
    Some(if first == 2 { Origin::Fresh } else { Origin::Unknown(first - 1) })
}

/// The state of the store when the history began.
///
/// The store counts as fresh, unless the first revision that replies show is higher than the
/// history can explain. It then had earlier contents, and reading those must not count as a
/// violation.
pub(crate) fn origin(history: &History) -> Origin {
    // The lowest revision at which an answered operation found the store.
    let mut lowest = i64::MAX;
    let mut unknown_changes = 0;
    for operation in &history.operations {
        let Call::Etcd(request) = &operation.call else { continue };
        match &operation.outcome {
            // Revisions start at 1, so a lower number means that none was recorded.
            Outcome::Ok(Reply::Etcd(reply)) if reply.revision > 0 => {
                // An operation that certainly changed the store found it one revision earlier. If
                // the reply leaves that open, the operation is assumed to have changed nothing.
                let found = match role_of(request, reply) {
                    Role::Creator => reply.revision - 1,
                    Role::PossibleCreator | Role::Observer | Role::Floating => reply.revision,
                };
                lowest = lowest.min(found);
            }
            Outcome::Unknown if changes(request) != Changes::Never => unknown_changes += 1,
            _ => {}
        }
    }
    // If no reply has a revision, nothing suggests earlier contents.
    if lowest == i64::MAX {
        return Origin::Fresh;
    }
    // A fresh store is at revision 1, and each operation of unknown outcome may have added one.
    //
    // The expiry of a lease adds one too, but needs no count of its own. Suppose that a lease
    // expired before `lowest`. Its grant came earlier still, so an answer to the grant would have
    // lowered `lowest`. The grant therefore has an unknown outcome, and is among `unknown_changes`.
    // A grant creates no revision, so its count is left for the expiry.
    let can_be_fresh = lowest <= 1 + unknown_changes;
    if can_be_fresh { Origin::Fresh } else { Origin::Unknown(lowest) }
}
