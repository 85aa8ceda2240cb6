//! Summarizes a report on transactions: in one sentence, and as a tree of the isolation levels.
//!
//! The levels form a partial order. Snapshot isolation and causal consistency, for example, do not
//! imply each other. So several levels can be the strongest that hold, or the weakest that fail.

use super::summary::headline;
use crate::history::History;
use crate::verdict::{Finding, Property, Report, Verdict};

/// The violated level that a summary explains, which is the *next* one up from those that hold. It
/// is `None` if no level is violated.
///
/// It is the first in the report that implies no other violated level. A weak level says the most:
/// that read committed is violated also explains why serializability is, but not the reverse.
pub fn next(report: &Report) -> Option<&Finding> {
    report.findings.iter().find(|finding| is_weakest_violated(report, finding.property))
}

fn is_weakest_violated(report: &Report, level: Property) -> bool {
    // Repeatable read differs from serializability only for reads by a predicate, which these
    // transactions do not have. So both are violated together. Repeatable read is the weaker, and
    // would always be chosen, but serializability is better known. So repeatable read is ignored.
    let is_violated =
        |level: Property| level != Property::RepeatableRead && report.implied(level) == Some(false);
    let mut weaker =
        Property::TRANSACTIONS.into_iter().filter(|&other| other != level && level.implies(other));
    is_violated(level) && !weaker.any(is_violated)
}

/// One sentence with the strongest levels that hold, the [`next`] level, which does not, and why.
pub(super) fn brief(history: &History, report: &Report) -> String {
    let holds = strongest_levels(history, report);
    let Some(Finding { property: level, verdict: Verdict::Violated(evidence), .. }) = next(report)
    else {
        // No level is violated. If none holds either, the sentence says why all are unknown.
        if holds.is_empty() {
            return format!("no level is known: {}", why_unknown(report));
        }
        return holds;
    };
    let title = level.title_in(history.model);
    let why = headline(history, *level, evidence);
    // Most users ask about linearizability. So if the level that is explained is a weaker one, the
    // sentence first says that linearizability is violated too.
    let also_not_linearizable =
        *level != Property::Linearizable && report.implied(Property::Linearizable) == Some(false);
    match (also_not_linearizable, holds.is_empty()) {
        (true, true) => format!("not linearizable, and not even {title}: {why}"),
        (true, false) => format!("not linearizable; {holds}, not {title}: {why}"),
        (false, true) => format!("not {title}: {why}"),
        (false, false) => format!("{holds}, not {title}: {why}"),
    }
}

/// "snapshot isolation and causal", or the empty string if no level is known to hold.
fn strongest_levels(history: &History, report: &Report) -> String {
    let titles: Vec<&str> =
        report.maximal().into_iter().map(|level| level.title_in(history.model)).collect();
    match &titles[..] {
        [] => String::new(),
        [one] => (*one).to_string(),
        [rest @ .., last] => format!("{} and {last}", rest.join(", ")),
    }
}

/// The reason of the first unknown verdict. The fallback is for a report without any finding.
fn why_unknown(report: &Report) -> &str {
    for finding in &report.findings {
        if let Verdict::Unknown(exhausted) = &finding.verdict {
            return &exhausted.progress;
        }
    }
    "nothing was judged"
}

/// A level's title as one line of a tree, for printing [`Property::TRANSACTIONS`] in their order.
///
/// A level is implied by its parent in the tree. Read atomic and read committed are implied by all
/// the lines above them.
///
/// ```text
/// Linearizable
/// └ Sequential
///   ├ Serializable
///   │ ├ SnapshotIsolation
///   │ └ RepeatableRead
///   └ Causal
///     └ ReadAtomic
///       └ ReadCommitted
/// ```
pub fn branch(level: Property, history: &History) -> String {
    let lines = match level {
        Property::Sequential => "└ ",
        Property::Serializable => "  ├ ",
        Property::SnapshotIsolation => "  │ ├ ",
        Property::RepeatableRead => "  │ └ ",
        Property::Causal => "  └ ",
        Property::ReadAtomic => "    └ ",
        Property::ReadCommitted => "      └ ",
        // Linearizability is the root of the tree.
        _ => "",
    };
    format!("{lines}{}", level.title_in(history.model))
}
