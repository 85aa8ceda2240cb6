//! Guarantees outside the hierarchy of consistency levels: read uncommitted, and the invariants
//! that Jepsen and Maelstrom check for their workloads, such as a bank's constant total.
//!
//! A consistency level asks for an order of all operations, which may need a search. A workload's
//! invariants are read off the replies, so they are decided even when that search gives up. An
//! [`Assessment`](crate::assessment::Assessment) has the verdicts on the guarantees that apply.

pub(crate) mod balances;
pub(crate) mod finding;
pub(crate) mod log;
mod offsets;
mod records;
pub(crate) mod replies;

pub use self::finding::{Guarantee, GuaranteeFinding};
use crate::budget::Budget;
use crate::history::{History, ModelKind};
use crate::recording::{Recording, Workload};
use crate::verdict::Verdict;

/// Judges the invariants of a recording's workload. Guarantees that may follow from a level, such
/// as read uncommitted and a set's "no lost adds", are left to the caller, which has the verdicts
/// on the levels.
pub(crate) fn check(recording: &Recording, budget: &Budget<'_>) -> Vec<GuaranteeFinding> {
    let history = &recording.history;
    // `algorithm` is the name under which the report lists the check.
    let run = |guarantee, algorithm, check: &dyn Fn(&History) -> Verdict| {
        GuaranteeFinding::of(guarantee, algorithm, history, budget, check)
    };
    // Logs, echoes and unique IDs are stored as the operations of other models, so only the
    // workload identifies them. A bank has a model of its own.
    match (&recording.workload, history.model) {
        (Workload::Log(log), _) => vec![
            run(Guarantee::Kafka, "offsets", &|history| log.check(history)),
            run(Guarantee::Delivered, "offsets", &|history| log.delivered(history)),
        ],
        (Workload::Echo, _) => vec![run(Guarantee::Echo, "replies", &replies::echo)],
        (Workload::UniqueIds, _) => {
            vec![run(Guarantee::UniqueIds, "replies", &replies::unique_ids)]
        }
        (_, ModelKind::Bank) => {
            // `recording.total` is the total that the user declared, if any. The constant total is
            // also judged alone, for banks that allow negative balances.
            let constant_total = |bank: &History| balances::constant_total(bank, recording.total);
            let invariants = |bank: &History| balances::invariants(bank, recording.total);
            vec![
                run(Guarantee::ConstantTotal, "totals", &constant_total),
                run(Guarantee::Bank, "totals and balances", &invariants),
            ]
        }
        _ => Vec::new(),
    }
}
