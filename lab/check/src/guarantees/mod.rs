//! Guarantees outside the hierarchy of consistency levels: read uncommitted, and the invariants
//! that Jepsen and Maelstrom check for their workloads, such as a bank's constant total.
//!
//! A consistency level asks for an order of all operations, which may need a search. A workload's
//! invariants are read off the replies, so they are decided even when that search gives up.

pub(crate) mod balances;
pub(crate) mod log;
mod offsets;
mod records;
pub(crate) mod replies;

use crate::budget::Budget;
use crate::evidence::timed_finding;
use crate::history::{History, ModelKind};
use crate::verdict::{Finding, Property, Verdict};
use crate::workload::Workload;

/// Judges the invariants of a history's workload. Guarantees that may follow from a level, such
/// as read uncommitted and a set's "no lost adds", are left to the caller, which has the verdicts
/// on the levels.
pub(crate) fn check(history: &History, budget: &Budget<'_>) -> Vec<Finding> {
    // `algorithm` is the name under which the report lists the check.
    let run = |guarantee, algorithm, check: &dyn Fn(&History) -> Verdict| {
        timed_finding(guarantee, algorithm, history, budget, check)
    };
    // Logs, echoes and unique IDs are stored as the operations of other models, so only the
    // workload identifies them. A bank has a model of its own.
    match (&history.workload, history.model) {
        (Workload::Log(log), _) => vec![
            run(Property::Kafka, "offsets", &|history| log.check(history)),
            run(Property::Delivered, "offsets", &|history| log.delivered(history)),
        ],
        (Workload::Echo, _) => vec![run(Property::Echo, "replies", &replies::echo)],
        (Workload::UniqueIds, _) => {
            vec![run(Property::UniqueIds, "replies", &replies::unique_ids)]
        }
        (_, ModelKind::Bank) => {
            // `history.total` is the total that the user declared, if any. The constant total is
            // also judged alone, for banks that allow negative balances.
            let constant_total = |bank: &History| balances::constant_total(bank, history.total);
            let invariants = |bank: &History| balances::invariants(bank, history.total);
            vec![
                run(Property::ConstantTotal, "totals", &constant_total),
                run(Property::Bank, "totals and balances", &invariants),
            ]
        }
        _ => Vec::new(),
    }
}
