//! The first line of a report, such as "causally consistent, but not sequentially consistent".

use synod_check::explain;
use synod_check::verdict::{Limit, Property, Verdict};

use super::{Checked, MAIN_LEVELS, Required, has_transactions, lacks, title, verdict};

/// The strongest level that holds, and the next one that does not.
pub(super) fn of(checked: &Checked<'_>) -> String {
    let levels =
        if has_transactions(checked) { of_transactions(checked) } else { of_operations(checked) };
    let has_violation =
        checked.report.findings.iter().any(|finding| finding.verdict.decided() == Some(false));
    if has_violation {
        return levels;
    }
    // The levels alone would look like a pass.
    if let Some(guarantee) = violated_guarantee(checked) {
        return format!("{levels}, but it violates {guarantee}");
    }
    match checked.report.caveat(Property::Linearizable) {
        Some(caveat) => format!("{levels}, but {caveat}"),
        None => levels,
    }
}

/// The answer to `--require`.
pub(super) fn of_requirement(checked: &Checked<'_>, required: &Required<'_>) -> String {
    let name = match (required.derived_name, required.decided_by) {
        (Some(name), _) => name,
        (None, property) => title(checked, property),
    };
    let is_adjective = required.derived_name.is_none()
        && (MAIN_LEVELS.contains(&required.decided_by)
            || required.decided_by == Property::Serializable);
    match (required.holds, is_adjective) {
        (Some(true), true) => format!("{name}: the requirement is met"),
        (Some(true), false) => format!("satisfies {name}: the requirement is met"),
        (Some(false), true) => format!("not {name}: the requirement is not met"),
        (Some(false), false) => format!("violates {name}: the requirement is not met"),
        (None, true) => format!("unknown whether it is {name}, which is required"),
        (None, false) => format!("unknown whether it satisfies {name}, which is required"),
    }
}

/// The weakest violated level of the chain linearizable, sequential, causal. Its violation implies
/// the others.
///
/// Eventual consistency is not part of the chain: a history can be sequentially consistent and not
/// converge.
pub(super) fn weakest_violated(checked: &Checked<'_>) -> Option<Property> {
    let chain: &[Property] =
        if checked.history.has_model() { &MAIN_LEVELS[..3] } else { &MAIN_LEVELS[..1] };
    chain.iter().copied().rfind(|level| decided(checked, *level) == Some(false))
}

fn decided(checked: &Checked<'_>, level: Property) -> Option<bool> {
    verdict(checked, level)?.decided()
}

fn of_operations(checked: &Checked<'_>) -> String {
    let levels: &[Property] =
        if checked.history.has_model() { &MAIN_LEVELS } else { &MAIN_LEVELS[..1] };
    let strongest = levels.iter().copied().find(|level| decided(checked, *level) == Some(true));
    let holds = strongest.map(|level| title(checked, level));
    let fails = weakest_violated(checked).map(|level| title(checked, level));
    let diverges =
        checked.history.has_model() && decided(checked, Property::Eventual) == Some(false);
    let causal = verdict(checked, Property::Causal);
    let is_causal_open = causal
        .is_some_and(|causal| causal.decided().is_none() && !lacks(causal, Limit::Unsupported));
    match (holds, fails) {
        // Without the addition, the answer would read as if the history were not causally
        // consistent either.
        (Some(holds), Some(fails)) if is_causal_open => {
            format!("{holds}, but not {fails}; unknown whether it is causally consistent")
        }
        (Some(holds), Some(fails)) => format!("{holds}, but not {fails}"),
        (None, Some(fails)) if diverges => {
            format!("not {fails}, and not even eventually consistent")
        }
        (None, Some(fails)) => format!("not {fails}"),
        (Some(holds), None) if diverges => format!("{holds}, but not eventually consistent"),
        (Some(holds), None) => match open_question(checked, levels) {
            Some(level) => format!("{holds}; unknown whether it is {}", title(checked, level)),
            None => holds.to_owned(),
        },
        (None, None) if diverges => "not eventually consistent".to_owned(),
        (None, None) => {
            let level = open_question(checked, levels).unwrap_or(Property::Linearizable);
            format!("unknown whether it is {}", title(checked, level))
        }
    }
}

/// The strongest level that is undecided and stronger than all that hold. Without times, nobody
/// asks about linearizability.
fn open_question(checked: &Checked<'_>, levels: &[Property]) -> Option<Property> {
    for &level in levels {
        let verdict = verdict(checked, level)?;
        match verdict {
            Verdict::Holds(_) => return None,
            Verdict::Unknown(_) if !lacks(verdict, Limit::NoSharedClock) => return Some(level),
            _ => {}
        }
    }
    None
}

/// Isolation levels are only partially ordered, so several may be the strongest.
fn of_transactions(checked: &Checked<'_>) -> String {
    let strongest: Vec<&str> =
        checked.report.maximal().into_iter().map(|level| title(checked, level)).collect();
    let holds = strongest.join(" and ");
    let uncommitted = checked
        .report
        .finding(Property::ReadUncommitted)
        .and_then(|finding| finding.verdict.decided());
    let Some(violated) = explain::nearest_isolation_violation(&checked.report) else {
        let open =
            open_question(checked, &Property::TRANSACTIONS).map(|level| title(checked, level));
        return match open {
            Some(open) if holds.is_empty() => format!("unknown whether it is {open}"),
            Some(open) => format!("{holds}; unknown whether it is {open}"),
            None if holds.is_empty() => "no isolation level could be decided".to_owned(),
            None => holds,
        };
    };
    let fails = title(checked, violated.property);
    match (holds.is_empty(), violated.property, uncommitted) {
        (false, ..) => format!("{holds}, but not {fails}"),
        (true, Property::ReadCommitted, Some(true)) => {
            "read uncommitted, but not read committed".to_owned()
        }
        (true, Property::ReadCommitted, _) => {
            "not serializable, and not even read committed".to_owned()
        }
        (true, ..) => format!("not {fails}"),
    }
}

/// The first violated guarantee of the workload or of its watches.
fn violated_guarantee(checked: &Checked<'_>) -> Option<String> {
    let mut findings = checked.report.guarantees.iter().chain(&checked.report.watch);
    let violated = findings.find(|finding| finding.verdict.decided() == Some(false))?;
    Some(violated.property.title().to_owned())
}
