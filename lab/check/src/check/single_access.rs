//! The isolation levels of a history whose transactions have one access each.
//!
//! Importers store such transactions as plain reads and writes of registers, because more checkers
//! and faster ones apply to those. This module adds the levels that only transactions have:
//! serializability, snapshot isolation, repeatable read, read atomic and read committed.
//!
//! These levels ignore real time and the order within each process, so each read can be placed
//! right after the write that it saw, and no cycle can form. Only a read of a value that no
//! committed transaction wrote violates them, and it violates them all. So one check of read
//! committed decides every level.

use std::time::Duration;

use crate::budget::Budget;
use crate::evidence::without_success;
use crate::explain;
use crate::history::{Access, AccessKind, Call, History, ModelKind, Outcome, Reply};
use crate::transactions::{ALGORITHM, Judge, uncommitted};
use crate::verdict::{Finding, Property, Report, Verdict};

/// Judges the levels that only transactions have, from strong to weak, and read uncommitted.
/// `report` has the verdicts on the history as registers.
pub(crate) fn judge(
    history: &History,
    report: &Report,
    budget: &Budget<'_>,
) -> (Vec<Finding>, Finding) {
    if let Some((verdict, algorithm)) = known_verdict(history, report) {
        let findings = same_for_all_levels(&verdict, algorithm);
        // Unlike below, the history is not converted to transactions. Read uncommitted looks at no
        // access here: sequential consistency implies it, or it is unknown as nothing succeeded.
        return (findings, uncommitted::judge(history, report, budget));
    }

    let transactions = as_transactions(history);
    let begin = budget.watcher.now();
    let verdict = match Judge::new(&transactions, budget).level(Property::ReadCommitted) {
        // The verdict is copied to the stronger levels. An order that satisfies read committed need
        // not satisfy those, so the verdict is given without an order as its witness.
        Verdict::Holds(_) => Verdict::holds(),
        other => other,
    };
    let elapsed = budget.watcher.now().saturating_sub(begin);

    let mut findings = same_for_all_levels(&verdict, "as read committed");
    // Only read committed was really checked, so it alone gets the name of the algorithm and the
    // time.
    if let Some(checked) = findings.iter_mut().find(|one| one.property == Property::ReadCommitted) {
        checked.algorithm = ALGORITHM.into();
        checked.elapsed = elapsed;
    }
    findings.extend(causal(history, report));
    (findings, uncommitted::judge(&transactions, report, budget))
}

/// The finding on causal consistency, if it differs from that on the registers. For transactions
/// this level needs one order of the writes, which for registers is causal convergence.
fn causal(history: &History, report: &Report) -> Option<Finding> {
    let mut finding = report.finding(Property::CausalConvergence)?.clone();
    if finding.verdict.decided() == report.implied(Property::Causal) {
        return None;
    }
    if let Verdict::Violated(evidence) = &mut finding.verdict {
        evidence.reason = explain::headline(history, Property::CausalConvergence, evidence);
    }
    Some(Finding { property: Property::Causal, ..finding })
}

/// The verdict on all levels and the name of its algorithm, if no check is needed.
fn known_verdict(history: &History, report: &Report) -> Option<(Verdict, &'static str)> {
    // Sequential consistency gives one order that explains all reads. That is a serial order of the
    // transactions, and so satisfies every isolation level.
    if report.implied(Property::Sequential) == Some(true) {
        return Some((Verdict::holds(), "implied by sequential"));
    }
    // If no operation succeeded, nothing was tested, and the verdict is unknown. Otherwise
    // `without_success` returns `None`, and the check is needed.
    let unknown = without_success(history)?;
    Some((unknown, "none"))
}

/// A finding with this verdict for each level that only transactions have. `Property::OPERATIONS`
/// has the levels of single operations. Those are left out, because the report on the registers has
/// them.
fn same_for_all_levels(verdict: &Verdict, algorithm: &str) -> Vec<Finding> {
    let levels =
        Property::TRANSACTIONS.into_iter().filter(|level| !Property::OPERATIONS.contains(level));
    let finding = |property| Finding {
        property,
        verdict: verdict.clone(),
        algorithm: algorithm.into(),
        elapsed: Duration::ZERO,
    };
    levels.map(finding).collect()
}

/// The same operations, each as a transaction. They keep their positions, so evidence about the
/// result is valid for the original too.
fn as_transactions(history: &History) -> History {
    let mut transactions = History { model: ModelKind::TxnRegister, ..history.clone() };
    for operation in &mut transactions.operations {
        let kind = match operation.call {
            Call::Write(value) => AccessKind::Write(value),
            // The importers turn each of these transactions into a write or a read, and into
            // nothing else. A read without a successful reply has no value.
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
