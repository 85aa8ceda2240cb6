//! The isolation levels in one sentence, and drawn as a partial order.

use crate::explain::summary::headline;
use crate::history::History;
use crate::verdict::{Finding, Level, Report, Verdict};

/// The most informative violated level: all that it implies hold, or are unknown.
pub fn next(report: &Report) -> Option<&Finding> {
    let failing = |level: Level| {
        // Repeatable read fails with serializability and for the same reason.
        level != Level::RepeatableRead && report.decided(level) == Some(false)
    };
    let least = |level: Level| {
        !Level::TRANSACTIONS
            .into_iter()
            .any(|weaker| weaker != level && level.implies(weaker) && failing(weaker))
    };
    report.findings.iter().find(|finding| failing(finding.level) && least(finding.level))
}

/// The strongest levels that hold, the next that does not, and why.
///
/// ```
/// use synod_check::{budget::Budget, formats, ladder, transactions};
///
/// let text = r#"
/// {"process":0,"f":"txn","value":[["r","x",null],["w","x",1]],"start":0,"end":9}
/// {"process":1,"f":"txn","value":[["r","x",null],["w","x",2]],"start":0,"end":9}
/// "#;
/// let history = formats::read_all(text.as_bytes(), "lost", &formats::Options::default()).unwrap().remove(0);
/// let report = ladder::check(&history, &Budget::default());
/// assert_eq!(
///     transactions::brief(&history, &report),
///     "not linearizable; causal, not snapshot isolation: process 0 and process 1 both read x=nil, and both replaced it: lost update"
/// );
/// ```
pub fn brief(history: &History, report: &Report) -> String {
    let holding: Vec<&str> =
        report.maximal().into_iter().map(|level| level.title_in(history.model)).collect();
    let holds = match &holding[..] {
        [] => String::new(),
        [one] => (*one).to_string(),
        [rest @ .., last] => format!("{} and {last}", rest.join(", ")),
    };
    match next(report) {
        Some(Finding { level, verdict: Verdict::Violated(evidence), .. }) => {
            let (title, why) = (level.title_in(history.model), headline(history, *level, evidence));
            let all =
                report.decided(Level::Linearizable) == Some(false) && *level != Level::Linearizable;
            match (all, holds.is_empty()) {
                (true, true) => format!("not linearizable, and not even {title}: {why}"),
                (true, false) => format!("not linearizable; {holds}, not {title}: {why}"),
                (false, true) => format!("not {title}: {why}"),
                (false, false) => format!("{holds}, not {title}: {why}"),
            }
        }
        _ if !holds.is_empty() => holds,
        _ => {
            let why = report.findings.iter().find_map(|finding| match &finding.verdict {
                Verdict::Unknown(exhausted) => Some(&*exhausted.progress),
                _ => None,
            });
            format!("no level is known: {}", why.unwrap_or("nothing was judged"))
        }
    }
}

/// A level's title with the branch that leads to it: it follows from the nearest one above that
/// stands further left. Read atomic and read committed follow from all above them.
pub fn branch(level: Level, history: &History) -> String {
    let lines = match level {
        Level::Sequential => "└ ",
        Level::Serializable => "  ├ ",
        Level::SnapshotIsolation => "  │ ├ ",
        Level::RepeatableRead => "  │ └ ",
        Level::Causal => "  └ ",
        Level::ReadAtomic => "    └ ",
        Level::ReadCommitted => "      └ ",
        _ => "",
    };
    format!("{lines}{}", level.title_in(history.model))
}
