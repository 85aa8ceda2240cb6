//! The isolation levels of a bank: accounts with transfers (Jepsen's bank).
//!
//! A transfer contains the amount, not the balances that it read, so there are no dependencies. But
//! every snapshot has the same total, so two reads with different totals break snapshot isolation
//! and all above it; and serializability is a search in which everything is concurrent. Otherwise
//! the verdict is unknown.

use super::{ledger, reach};
use crate::budget::Budget;
use crate::history::{Call, Clock, History, NEVER};
use crate::linearizable;
use crate::model::{Model, bank_of};
use crate::verdict::{Exhausted, Level, Limit, Verdict, Witness};

/// Above so many operations nothing is searched without real time, which is what keeps that search
/// short.
const OPERATIONS_MAX: usize = 500;

/// With more timed-out transfers than this, the general search rarely ends, and gets a part of the
/// budget only.
const TIMEOUTS_SEARCHED_MAX: usize = 12;
const BUDGET_DIVISOR: u64 = 40;

/// Steps of the general search before the one for timeouts is tried; they decide most small
/// histories.
const FIRST_STEPS: u64 = 20_000;

/// The verdict on one of [`Level::TRANSACTIONS`], with the algorithm.
pub(crate) fn judge(history: &History, level: Level, budget: &Budget<'_>) -> (Verdict, String) {
    let unknown = |limit: Limit, progress: &str| {
        Verdict::Unknown(Exhausted { limit, progress: progress.to_string() })
    };
    let needs_total = !matches!(level, Level::Causal | Level::ReadAtomic | Level::ReadCommitted);
    if needs_total && let Err(evidence) = bank_of(history) {
        return (Verdict::Violated(evidence), "totals".into());
    }
    match level {
        Level::Linearizable => linearize(history, budget),
        Level::Serializable if history.operations.len() <= OPERATIONS_MAX => {
            let mut timeless = history.clone();
            timeless.clock = Clock::Shared;
            for operation in &mut timeless.operations {
                operation.invoked = 0;
                operation.completed = if operation.completed == NEVER { NEVER } else { 0 };
            }
            linearizable::check(&timeless, &limited(history, budget))
        }
        Level::Serializable => {
            (unknown(Limit::Steps, "too many transfers to order without real time"), "none".into())
        }
        _ => (unknown(Limit::Unsupported, "transfers do not say what they read"), "none".into()),
    }
}

fn timeouts(history: &History) -> usize {
    let transfers =
        history.operations.iter().filter(|operation| matches!(operation.call, Call::Transfer(_)));
    transfers.filter(|transfer| transfer.is_unknown()).count()
}

fn limited<'a>(history: &History, budget: &Budget<'a>) -> Budget<'a> {
    let divisor = if timeouts(history) > TIMEOUTS_SEARCHED_MAX { BUDGET_DIVISOR } else { 1 };
    Budget { steps_max: budget.steps_max / divisor, ..*budget }
}

/// Linearizability. With many timeouts the general search rarely ends: [`reach`] may refute it, and
/// [`ledger`] prove it.
fn linearize(history: &History, budget: &Budget<'_>) -> (Verdict, String) {
    if history.clock == Clock::PerProcess {
        return linearizable::check(history, budget);
    }
    if timeouts(history) > 0 {
        let steps_max = budget.steps_max.min(FIRST_STEPS);
        let first = linearizable::check(history, &Budget { steps_max, ..*budget });
        if first.0.decided().is_some() {
            return first;
        }
        if let Some(evidence) = reach::unreachable_balance(history) {
            return (Verdict::Violated(evidence), "ranges of balances".into());
        }
        if let Some(order) =
            ledger::linearize(history, budget).filter(|order| is_linearization(history, order))
        {
            return (
                Verdict::Holds(Witness { order }),
                "differences between reads, verified".into(),
            );
        }
    }
    let (mut verdict, algorithm) = linearizable::check(history, &limited(history, budget));
    if let Verdict::Unknown(exhausted) = &mut verdict
        && let count @ 1.. = timeouts(history)
    {
        exhausted.progress =
            format!("{count} transfers timed out; the search for an order {}", exhausted.progress);
    }
    (verdict, algorithm)
}

/// Whether an order has all successful operations once, respects real time, and explains every
/// read.
fn is_linearization(history: &History, order: &[u32]) -> bool {
    let Ok(bank) = bank_of(history) else { return false };
    let mut placed = vec![false; history.operations.len()];
    let mut last_invocation = i64::MIN;
    let end = order.iter().try_fold(bank.initial(), |state, &i| {
        let operation = &history.operations[i as usize];
        last_invocation = last_invocation.max(operation.invoked);
        let fits = !std::mem::replace(&mut placed[i as usize], true)
            && last_invocation <= operation.completed;
        bank.step(&state, &operation.call, operation.reply()).filter(|_| fits)
    });
    end.is_some()
        && history
            .operations
            .iter()
            .zip(placed)
            .all(|(operation, placed)| placed || !operation.is_ok())
}
