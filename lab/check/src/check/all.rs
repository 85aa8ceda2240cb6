//! Judges every property that applies to a history: its levels, and the guarantees of its workload.
//!
//! [`ladder`] judges a history by its model. The special cases here come from the workloads that
//! are only stored as operations of a model (see [`Workload`]), and from the reads that are marked
//! final.

use super::effort::{Effort, not_required};
use super::{ladder, single_access};
use crate::budget::Budget;
use crate::evidence::timed_finding;
use crate::history::{History, ModelKind, Withholds, is_transactional};
use crate::verdict::{Finding, Property, Report};
use crate::workload::Workload;
use crate::{convergence, doubts, guarantees, transactions};

/// If some properties are `required`, the others get little effort.
pub(super) fn check(
    history: &History,
    required: Option<&[Property]>,
    budget: &Budget<'_>,
) -> Report {
    let effort = Effort::new(history, required, budget);
    let mut guarantees = guarantees::check(history, budget);
    let mut report = judge_levels(history, &guarantees, &effort);
    for finding in &mut report.findings {
        amend(finding, history, &guarantees);
    }
    // The remaining checks come after the levels, whose verdicts may save them work.
    if matches!(history.workload, Workload::SingleAccess) {
        let (findings, uncommitted) = single_access::judge(history, &report, budget);
        report.isolation = findings;
        guarantees.push(uncommitted);
    } else if is_transactional(history.model) && history.has_model() {
        // The test of `has_model` excludes a log, which is only stored as transactions. Read
        // uncommitted is an isolation level, so it is listed before the guarantees of a bank.
        let property = Property::ReadUncommitted;
        let is_judged = effort.for_extras().is_some()
            || required.is_some_and(|required| required.contains(&property))
            || report.implied(Property::ReadCommitted) == Some(true);
        let uncommitted = match is_judged {
            true => transactions::uncommitted::judge(history, &report, budget),
            false => ladder::unchecked(property, not_required()),
        };
        guarantees.insert(0, uncommitted);
    } else if history.model == ModelKind::Set && guarantees.is_empty() {
        // The test of `is_empty` excludes unique IDs, the only set with a guarantee so far. That
        // set is never read, so it cannot show a lost add.
        let check = |history: &History| convergence::no_lost_adds(history, &report);
        guarantees.push(timed_finding(Property::NoLostAdds, "last read", history, budget, check));
    }
    report.guarantees = guarantees;
    withhold(history, &mut report);
    report
}

/// Adds a guarantee that is wanted by name to `report.guarantees`, if it applies. Strong session
/// snapshot isolation is checked now, and a guarantee of watches or leases is copied.
pub(super) fn include(
    history: &History,
    report: &mut Report,
    wanted: Property,
    budget: &Budget<'_>,
) {
    if wanted == Property::StrongSessionSnapshotIsolation {
        report.guarantees.extend(judge_session_snapshots(history, budget));
        withhold(history, report);
    }
    report
        .guarantees
        .extend(report.watch.iter().find(|finding| finding.property == wanted).cloned());
}

/// Makes all verdicts unknown if the importer could not tell what some operation did.
fn withhold(history: &History, report: &mut Report) {
    let Some(unknown) = doubts::withheld(history, Withholds::AllVerdicts) else { return };
    for findings in [&mut report.findings, &mut report.isolation, &mut report.guarantees] {
        findings.iter_mut().for_each(|finding| finding.verdict = unknown.clone());
    }
}

/// Corrects a finding of the ladder by what the workload adds.
fn amend(finding: &mut Finding, history: &History, guarantees: &[Finding]) {
    match finding.verdict.decided() {
        Some(true) if finding.property == Property::Eventual => {
            require_final_reads(finding, history)
        }
        Some(false) => blame_wrong_total(finding, history, guarantees),
        _ => {}
    }
}

/// Withdraws the verdict that sets or counters converge, if one of them has no final read. The
/// ladder infers convergence from linearizability, but a store that loses every update after the
/// last read has a linearizable history too.
fn require_final_reads(eventual: &mut Finding, history: &History) {
    // Unique IDs are stored as a set too, but are never read, so no final read is expected.
    if !matches!(history.workload, Workload::Model) {
        return;
    }
    if let Some(unknown) = convergence::without_final_read(history, &history.final_reads) {
        eventual.verdict = unknown;
        eventual.algorithm = convergence::ALGORITHM.into();
    }
}

/// Improves the evidence against a bank whose reads have different totals. The ladder cannot know
/// which of those reads is wrong, but the total that the user declared says so. If all reads agree
/// with one another, the violation has another cause, and keeps its evidence.
fn blame_wrong_total(violation: &mut Finding, history: &History, guarantees: &[Finding]) {
    if history.total.is_none() {
        return;
    }
    let totals_differ = guarantees::balances::wrong_total(history).is_some();
    if !totals_differ {
        return;
    }
    // At least one of the totals is not the declared one. So `ConstantTotal` is violated, and its
    // verdict changes only the evidence.
    let constant_total =
        guarantees.iter().find(|finding| finding.property == Property::ConstantTotal);
    if let Some(constant_total) = constant_total {
        violation.verdict = constant_total.verdict.clone();
    }
}

/// Judges the consistency levels. A Kafka-style log and an echo service have no model, and the
/// model of unique IDs would miss a duplicate. So a log, an echo, and IDs with a duplicate are
/// judged only for linearizability, by their own rules. All other workloads go through the
/// [`ladder`].
fn judge_levels(history: &History, guarantees: &[Finding], effort: &Effort<'_>) -> Report {
    // For each of these three workloads, the first of `guarantees` is the finding on its own rules.
    let (model, linearizable) = match (&history.workload, guarantees.first()) {
        (Workload::Log(log), Some(kafka)) => ("kafka-log", log.linearizable(history, kafka)),
        // The guarantee of an echo service also demands a reply to each request. Linearizability
        // does not, so that finding cannot be reused.
        (Workload::Echo, Some(_)) => ("echo", guarantees::replies::echo_linearizable(history)),
        // IDs are stored as adds to a set, and the model of a set accepts a repeated add. A
        // duplicate ID is therefore taken from the guarantee.
        (Workload::UniqueIds, Some(ids)) if ids.verdict.decided() == Some(false) => {
            (history.model.name(), Finding { property: Property::Linearizable, ..ids.clone() })
        }
        _ => return ladder::check(history, effort),
    };
    ladder::of_one_verdict(history, model, linearizable)
}

/// The finding on strong session snapshot isolation, if the history has transactions on lists or
/// registers.
pub(super) fn judge_session_snapshots(history: &History, budget: &Budget<'_>) -> Option<Finding> {
    let applies = history.has_model()
        && matches!(history.model, ModelKind::ListAppend | ModelKind::TxnRegister);
    if !applies {
        return None;
    }
    let guarantee = Property::StrongSessionSnapshotIsolation;
    let check = |history: &History| transactions::session_snapshot_isolation(history, budget);
    Some(timed_finding(guarantee, transactions::ALGORITHM, history, budget, check))
}
