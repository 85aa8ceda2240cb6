//! The first line of a report, such as "causally consistent, but not sequentially consistent".

use synod_check::assessment::{Assessment, Requirement};
use synod_check::guarantees::Guarantee;
use synod_check::transactions;
use synod_check::verdict::{Level, Limit, Verdict};

use super::{MAIN_LEVELS, Required, has_transactions, lacks, title, verdict};

/// The strongest level that holds, and the next one that does not.
pub(super) fn of(assessment: &Assessment<'_>) -> String {
    let levels = if has_transactions(assessment) {
        of_transactions(assessment)
    } else {
        of_operations(assessment)
    };
    let has_violation =
        assessment.report.findings.iter().any(|finding| finding.verdict.decided() == Some(false));
    if has_violation {
        return levels;
    }
    // The levels alone would look like a pass.
    if let Some(guarantee) = violated_guarantee(assessment) {
        return format!("{levels}, but it violates {guarantee}");
    }
    match assessment.caveat() {
        Some(caveat) => format!("{levels}, but {caveat}"),
        None => levels,
    }
}

/// The answer to `--require`.
pub(super) fn of_requirement(assessment: &Assessment<'_>, required: &Required<'_>) -> String {
    let name = match (required.derived_name, required.decided_by) {
        (Some(name), _) => name,
        (None, Requirement::Level(level)) => title(assessment, level),
        (None, Requirement::Guarantee(guarantee)) => guarantee.title(),
    };
    let is_adjective = required.derived_name.is_none()
        && matches!(required.decided_by, Requirement::Level(level) if MAIN_LEVELS.contains(&level) || level == Level::Serializable);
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
pub(super) fn weakest_violated(assessment: &Assessment<'_>) -> Option<Level> {
    let chain: &[Level] =
        if assessment.recording.has_model() { &MAIN_LEVELS[..3] } else { &MAIN_LEVELS[..1] };
    chain.iter().copied().rfind(|level| decided(assessment, *level) == Some(false))
}

fn decided(assessment: &Assessment<'_>, level: Level) -> Option<bool> {
    verdict(assessment, level)?.decided()
}

fn of_operations(assessment: &Assessment<'_>) -> String {
    let levels: &[Level] =
        if assessment.recording.has_model() { &MAIN_LEVELS } else { &MAIN_LEVELS[..1] };
    let strongest = levels.iter().copied().find(|level| decided(assessment, *level) == Some(true));
    let holds = strongest.map(|level| title(assessment, level));
    let fails = weakest_violated(assessment).map(|level| title(assessment, level));
    let diverges =
        assessment.recording.has_model() && decided(assessment, Level::Eventual) == Some(false);
    let causal = verdict(assessment, Level::Causal);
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
        (Some(holds), None) => match open_question(assessment, levels) {
            Some(level) => format!("{holds}; unknown whether it is {}", title(assessment, level)),
            None => holds.to_owned(),
        },
        (None, None) if diverges => "not eventually consistent".to_owned(),
        (None, None) => {
            let level = open_question(assessment, levels).unwrap_or(Level::Linearizable);
            format!("unknown whether it is {}", title(assessment, level))
        }
    }
}

/// The strongest level that is undecided and stronger than all that hold. Without times, nobody
/// asks about linearizability.
fn open_question(assessment: &Assessment<'_>, levels: &[Level]) -> Option<Level> {
    for &level in levels {
        let verdict = verdict(assessment, level)?;
        match verdict {
            Verdict::Holds(_) => return None,
            Verdict::Unknown(_) if !lacks(verdict, Limit::NoSharedClock) => return Some(level),
            _ => {}
        }
    }
    None
}

/// Isolation levels are only partially ordered, so several may be the strongest.
fn of_transactions(assessment: &Assessment<'_>) -> String {
    let strongest: Vec<&str> =
        assessment.report.maximal().into_iter().map(|level| title(assessment, level)).collect();
    let holds = strongest.join(" and ");
    let uncommitted = assessment
        .guarantee(Guarantee::ReadUncommitted)
        .and_then(|finding| finding.verdict.decided());
    let Some(violated) = transactions::next(&assessment.report) else {
        let open =
            open_question(assessment, &Level::TRANSACTIONS).map(|level| title(assessment, level));
        return match open {
            Some(open) if holds.is_empty() => format!("unknown whether it is {open}"),
            Some(open) => format!("{holds}; unknown whether it is {open}"),
            None if holds.is_empty() => "no isolation level could be decided".to_owned(),
            None => holds,
        };
    };
    let fails = title(assessment, violated.level);
    match (holds.is_empty(), violated.level, uncommitted) {
        (false, ..) => format!("{holds}, but not {fails}"),
        (true, Level::ReadCommitted, Some(true)) => {
            "read uncommitted, but not read committed".to_owned()
        }
        (true, Level::ReadCommitted, _) => {
            "not serializable, and not even read committed".to_owned()
        }
        (true, ..) => format!("not {fails}"),
    }
}

/// The first violated guarantee of the workload or of its watches.
fn violated_guarantee(assessment: &Assessment<'_>) -> Option<String> {
    if let Some(finding) =
        assessment.guarantees.iter().find(|finding| finding.verdict.decided() == Some(false))
    {
        return Some(finding.guarantee.title().to_owned());
    }
    let finding =
        assessment.report.watch.iter().find(|finding| finding.verdict.decided() == Some(false))?;
    Some(format!("the watch guarantee \"{}\"", finding.guarantee))
}
