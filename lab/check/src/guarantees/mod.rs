//! Guarantees outside the ladder of consistency levels: read uncommitted, and the invariants that
//! Jepsen and Maelstrom check for their workloads. An [`Assessment`](crate::assessment::Assessment)
//! has the verdicts on those that apply.

pub(crate) mod balances;
pub(crate) mod finding;
pub(crate) mod log;
pub(crate) mod replies;

pub use self::finding::{Guarantee, GuaranteeFinding};
use crate::budget::Budget;
use crate::history::{History, ModelKind};
use crate::recording::{Recording, Workload};
use crate::verdict::Verdict;

/// The guarantees of a workload, except those that may follow from its levels.
pub(crate) fn check(recording: &Recording, budget: &Budget<'_>) -> Vec<GuaranteeFinding> {
    let history = &recording.history;
    let run = |guarantee, algorithm, check: &dyn Fn(&History) -> Verdict| {
        GuaranteeFinding::of(guarantee, algorithm, history, budget, check)
    };
    match (&recording.workload, history.model) {
        (Workload::Log(log), _) => vec![
            run(Guarantee::Kafka, "offsets", &|history| log.check(history)),
            run(Guarantee::Delivered, "offsets", &|history| log.delivered(history)),
        ],
        (Workload::Echo, _) => vec![run(Guarantee::Echo, "replies", &replies::echo)],
        (Workload::UniqueIds, _) => {
            vec![run(Guarantee::UniqueIds, "replies", &replies::unique_ids)]
        }
        (_, ModelKind::Bank) => vec![
            run(Guarantee::ConstantTotal, "totals", &|history| {
                balances::constant_total(history, recording.total)
            }),
            run(Guarantee::Bank, "totals and balances", &|history| {
                balances::invariants(history, recording.total)
            }),
        ],
        _ => Vec::new(),
    }
}
