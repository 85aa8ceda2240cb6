//! Checks one level for the `ladder`, with the algorithm that fits the history.
//!
//! `registers` is the conversion of a history of etcd or of versioned registers to plain registers,
//! and `None` for every other model.

use crate::budget::Budget;
use crate::history::{Call, History};
use crate::linearizable::revisions::{self, Binds};
use crate::registers::Registers;
use crate::transactions::Judge;
use crate::verdict::{Finding, Limit, Property, Staleness, Verdict};
use crate::{bank, eventual, linearizable, sequential, transactions};

/// The finding on eventual consistency, and the staleness of reads.
pub(super) fn check_eventual(
    history: &History,
    registers: Option<&Registers>,
    budget: &Budget<'_>,
) -> (Finding, Option<Staleness>) {
    let begin = budget.watcher.now();
    let judged = registers.map_or(history, |registers| &registers.history);
    let (mut verdict, algorithm, staleness) = eventual::check(judged);
    if let Some(registers) = registers {
        verdict = registers.translate(verdict);
    }
    let elapsed = budget.watcher.now().saturating_sub(begin);
    (Finding { property: Property::Eventual, verdict, algorithm, elapsed }, staleness)
}

/// Judges sequential consistency, and names the algorithm.
pub(super) fn check_sequential(
    history: &History,
    registers: Option<&Registers>,
    budget: &Budget<'_>,
) -> (Verdict, String) {
    let Some(registers) = registers else { return sequential::check(history, budget) };
    // etcd's revisions give the order of all writes, so prefer them to a search over the
    // conversion. The check returns `None` if the replies lack revisions, and also for versioned
    // registers, whose calls are not those of etcd.
    if let Some(verdict) =
        revisions::check(history, &all_positions(history), Binds::Session, budget)
    {
        return (verdict, "revision-order".into());
    }
    sequential::check_converted(history, registers, budget)
}

/// Checks one level of transactions. `judge` is `None` for a bank.
pub(super) fn check_transactions<'a>(
    history: &History,
    level: Property,
    judge: &mut Option<Judge<'_, 'a>>,
    budget: &Budget<'a>,
) -> Finding {
    let begin = budget.watcher.now();
    let (verdict, algorithm) = match judge {
        Some(judge) => {
            judge.budget = *budget;
            or_search_for_linearization(history, level, judge.level(level), budget)
        }
        None => bank::judge(history, level, budget),
    };
    let elapsed = budget.watcher.now().saturating_sub(begin);
    Finding { property: level, verdict, algorithm, elapsed }
}

/// Returns `by_dependencies`, the verdict from the dependencies between transactions, with its
/// algorithm's name. If that verdict leaves linearizability unknown, the general search for an
/// order may decide instead.
fn or_search_for_linearization(
    history: &History,
    level: Property,
    by_dependencies: Verdict,
    budget: &Budget<'_>,
) -> (Verdict, String) {
    if level == Property::Linearizable && search_may_decide(history, &by_dependencies) {
        let verdict = linearizable::search_part(history, &all_positions(history), budget);
        let algorithm = "wing-gong-lowe (the reads do not determine the order of some writes)";
        // If this search cannot even start, the limit of the first check is the one to raise.
        if limit_of(&verdict) != Some(Limit::OpenOperations) {
            return (verdict, algorithm.into());
        }
    }
    (by_dependencies, transactions::ALGORITHM.to_string())
}

/// Whether the search for a linearization may decide what the check of dependencies left unknown.
///
/// The search is worth a try after three of the reasons for an unknown `verdict`:
/// - `AmbiguousReads`: the check could not tell which write a read saw, for example because two
///   transactions appended the same element. The search does not need to know that, because it
///   executes the transactions in each order that it tries.
/// - `Steps` and `Memory`: the search gets the full budget again.
///
/// The other limits, such as the deadline or a missing clock, apply to the search as well.
fn search_may_decide(history: &History, verdict: &Verdict) -> bool {
    let Verdict::Unknown(why) = verdict else { return false };
    // The check of dependencies also reports `AmbiguousReads` if some operation is not a
    // transaction, such as a plain read in a history that a caller built by hand. The search's
    // model cannot execute that operation in any order, and would report a false violation. So the
    // verdict stays unknown unless all operations are transactions.
    matches!(why.limit, Limit::AmbiguousReads | Limit::Steps | Limit::Memory)
        && history.operations.iter().all(|operation| matches!(operation.call, Call::Txn(_)))
}

pub(super) fn limit_of(verdict: &Verdict) -> Option<Limit> {
    match verdict {
        Verdict::Unknown(exhausted) => Some(exhausted.limit),
        _ => None,
    }
}

fn all_positions(history: &History) -> Vec<u32> {
    (0..history.operations.len() as u32).collect()
}
