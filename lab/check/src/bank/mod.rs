//! The isolation levels of a bank (Jepsen's bank workload).
//!
//! A transfer contains its amount, but not the balances that it read. So no read identifies a
//! write, and there is no graph of dependencies. This much can still be decided:
//! - Every snapshot has the same total. Two reads with different totals violate snapshot isolation,
//!   repeatable read and all stronger levels.
//! - Strict serializability is linearizability, which the general search of `crate::linearizable`
//!   decides. Timed-out transfers make that search slow, so two *algorithms for timeouts* help it.
//!   `reach` looks for a balance that no choice of transfers can produce, and `ledger` builds an
//!   order from the differences between consecutive reads.
//! - Serializability needs an order too, but ignores real time. So it is judged as linearizability
//!   with all operations concurrent.
//!
//! Every other verdict is unknown.

mod effort;
mod gap;
mod ledger;
mod reach;
mod timeouts;

use crate::budget::Budget;
use crate::history::{Call, Clock, History, NEVER};
use crate::linearizable;
use crate::model::bank_of;
use crate::model::specification::{Respects, confirm};
use crate::verdict::{Exhausted, Limit, Property, Verdict, Witness};

/// Serializability is searched only in histories of up to this many operations. Without real time
/// any operation may come next, so the orders to try grow much faster than for linearizability. A
/// higher limit would spend more time on histories that probably stay unknown.
const OPERATIONS_MAX: usize = 500;

/// With more timed-out transfers than this, the general search rarely ends, and gets a part of the
/// budget only. Each such transfer may or may not have taken effect, which doubles the cases.
const TIMEOUTS_SEARCHED_MAX: usize = 12;

/// With that many timeouts, the general search gets the budget's steps divided by this. Its verdict
/// will probably be unknown, and should then come soon.
const BUDGET_DIVISOR: u64 = 40;

/// The steps that the general search gets before the algorithms for timeouts are tried. That many
/// steps decide most small histories.
const FIRST_STEPS: u64 = 20_000;

/// The verdict on one of [`Property::TRANSACTIONS`], and the name of the algorithm that gave it.
pub(crate) fn judge(history: &History, level: Property, budget: &Budget<'_>) -> (Verdict, String) {
    // These three levels allow a lost update: two transfers read the same balance, and one
    // overwrites the other's result. That changes the total, so different totals refute nothing.
    let keeps_total =
        !matches!(level, Property::Causal | Property::ReadAtomic | Property::ReadCommitted);
    // Building the model of the bank fails if two reads have different totals.
    if keeps_total && let Err(evidence) = bank_of(history) {
        return (Verdict::Violated(evidence), "totals".into());
    }
    match level {
        Property::Linearizable => linearize(history, budget),
        Property::Serializable if history.operations.len() <= OPERATIONS_MAX => {
            linearizable::check(&all_concurrent(history), &search_budget(history, budget))
        }
        Property::Serializable => {
            unknown(Limit::Unsupported, "too many transfers to order without real time")
        }
        // These levels may still be decided by implication from the verdict on another level.
        _ => unknown(Limit::Unsupported, "transfers do not say what they read"),
    }
}

fn unknown(limit: Limit, progress: &str) -> (Verdict, String) {
    (Verdict::Unknown(Exhausted { limit, progress: progress.to_string() }), "none".into())
}

/// The history with all operations at the same time, so that real time orders none of them.
fn all_concurrent(history: &History) -> History {
    let mut concurrent = history.clone();
    // The general search refuses a history without a shared clock. The times are replaced here, so
    // it does not matter which clocks they came from.
    concurrent.clock = Clock::Shared;
    for operation in &mut concurrent.operations {
        operation.invoked = 0;
        // An operation of unknown outcome keeps the completion time that marks it as such.
        if operation.completed != NEVER {
            operation.completed = 0;
        }
    }
    concurrent
}

fn timed_out_transfers(history: &History) -> usize {
    let transfers =
        history.operations.iter().filter(|operation| matches!(operation.call, Call::Transfer(_)));
    transfers.filter(|transfer| transfer.is_unknown()).count()
}

/// The budget for the general search.
fn search_budget<'a>(history: &History, budget: &Budget<'a>) -> Budget<'a> {
    if timed_out_transfers(history) <= TIMEOUTS_SEARCHED_MAX {
        return *budget;
    }
    Budget { steps_max: budget.steps_max / BUDGET_DIVISOR, ..*budget }
}

/// The verdict on linearizability. If transfers timed out, the cheap attempts come first, and the
/// general search with its `search_budget` is the last resort.
fn linearize(history: &History, budget: &Budget<'_>) -> (Verdict, String) {
    let timeouts = timed_out_transfers(history);
    // Without timeouts the general search needs no help. Without a shared clock the algorithms for
    // timeouts cannot run, because they rely on real time. The general search then returns an
    // unknown verdict that names the missing clock.
    if timeouts == 0 || history.clock == Clock::PerProcess {
        return linearizable::check(history, budget);
    }
    if let Some(decided) = decide_despite_timeouts(history, budget) {
        return decided;
    }
    let (mut verdict, algorithm) = linearizable::check(history, &search_budget(history, budget));
    // The timeouts are the likely cause of an unknown verdict, so its message names them.
    if let Verdict::Unknown(Exhausted { progress, .. }) = &mut verdict {
        *progress = format!("{timeouts} transfers timed out; the search for an order {progress}");
    }
    (verdict, algorithm)
}

/// Tries a short general search, then [`reach`], which can only refute linearizability, and then
/// [`ledger`], which can only prove it. Returns `None` if none of the three decides.
fn decide_despite_timeouts(history: &History, budget: &Budget<'_>) -> Option<(Verdict, String)> {
    let short = Budget { steps_max: budget.steps_max.min(FIRST_STEPS), ..*budget };
    let (verdict, algorithm) = linearizable::check(history, &short);
    if verdict.decided().is_some() {
        return Some((verdict, algorithm));
    }
    if let Some(evidence) = reach::unreachable_balance(history) {
        return Some((Verdict::Violated(evidence), "ranges of balances".into()));
    }
    let order = ledger::linearize(history, budget)?;
    let all: Vec<u32> = (0..history.operations.len() as u32).collect();
    let verdict = confirm(history, &all, Respects::RealTime, Verdict::Holds(Witness { order }));
    verdict.decided()?;
    Some((verdict, "differences between reads, verified".into()))
}
