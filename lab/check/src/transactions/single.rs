//! The isolation levels of transactions that have one access each.
//!
//! Importers store them as operations on registers, because more checkers and faster ones apply to
//! those. If the registers are sequentially consistent, every isolation level holds. Otherwise the
//! operations are converted back.

use std::time::Duration;

use super::{ALGORITHM, Judge, uncommitted};
use crate::budget::Budget;
use crate::evidence::without_success;
use crate::guarantees::finding::GuaranteeFinding;
use crate::history::*;
use crate::verdict::{Finding, Level, Report, Verdict};

/// The levels that only transactions have, from strong to weak, and read uncommitted.
pub(crate) fn judge(
    history: &History,
    report: &Report,
    budget: &Budget<'_>,
) -> (Vec<Finding>, GuaranteeFinding) {
    let levels = Level::TRANSACTIONS.into_iter().filter(|level| !Level::ALL.contains(level));
    let is_sequential = report.decided(Level::Sequential) == Some(true);
    if let Some(verdict) = is_sequential.then(Verdict::holds).or_else(|| without_success(history)) {
        let algorithm = if is_sequential { "implied by sequential" } else { "none" };
        let finding = |level| Finding {
            level,
            verdict: verdict.clone(),
            algorithm: algorithm.into(),
            elapsed: Duration::ZERO,
        };
        return (levels.map(finding).collect(), uncommitted::judge(history, report, budget));
    }
    let transactions = as_transactions(history);
    // A transaction of one access cannot take part in a cycle without sessions or real time: a read
    // can be placed right after the write that it saw. So the weakest level decides them all.
    let begin = budget.watcher.now();
    let verdict = match Judge::new(&transactions, budget).level(Level::ReadCommitted) {
        Verdict::Holds(_) => Verdict::holds(),
        other => other,
    };
    let elapsed = budget.watcher.now().saturating_sub(begin);
    let finding = |level| match level {
        Level::ReadCommitted => {
            Finding { level, verdict: verdict.clone(), algorithm: ALGORITHM.into(), elapsed }
        }
        _ => Finding {
            level,
            verdict: verdict.clone(),
            algorithm: "as read committed".into(),
            elapsed: Duration::ZERO,
        },
    };
    (levels.map(finding).collect(), uncommitted::judge(&transactions, report, budget))
}

/// The same operations at the same positions, each as a transaction.
fn as_transactions(history: &History) -> History {
    let mut transactions = History { model: ModelKind::TxnRegister, ..history.clone() };
    for operation in &mut transactions.operations {
        let kind = match operation.call {
            Call::Write(value) => AccessKind::Write(value),
            _ => AccessKind::Read(operation.value_read()),
        };
        let accesses: Box<[Access]> = Box::new([Access { key: operation.key, kind }]);
        if operation.is_ok() {
            operation.outcome = Outcome::Ok(Reply::Txn(accesses.clone()));
        }
        operation.call = Call::Txn(accesses);
    }
    transactions
}
