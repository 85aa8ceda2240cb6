//! Explains why a level fails: the smallest violating part of the history, and a description of it.
//!
//! - [`shrink`] reduces a history to the few operations that still violate a level; [`piece`] does
//!   so for linearizability where only a search could decide it
//! - `sentence`, with `register` and `set`, finds the operation that is not linearizable; `causal`
//!   does so for weaker levels
//! - [`words`] names operations; `summary` turns evidence into one sentence, and this file into a
//!   whole explanation

mod causal;
mod description;
pub mod piece;
mod register;
pub(crate) mod sentence;
mod set;
pub mod shrink;
pub(crate) mod summary;
pub(crate) mod units;
pub mod words;

use std::fmt::Write as _;

pub use self::summary::headline;
use crate::history::{Call, History, NEVER, Operation};
use crate::transactions::{self, is_transactional};
use crate::verdict::{Edge, Evidence, Finding, Level, Report, Verdict, Why};

/// How many operations and steps are spelt out.
const LINES_MAX: usize = 24;

/// A finding in words: one line if the level holds or is unknown; the contradiction, the operations
/// and the steps if it is violated.
///
/// ```
/// use std::time::Duration;
/// use synod_check::{budget::Budget, explain, generate::Script, sequential, verdict::{Finding, Level}};
///
/// let history = Script::new().write("2", "x", 1).write("2", "x", 2).read("4", "x", 2).read("4", "x", 1).history();
/// let (verdict, algorithm) = sequential::check(&history, &Budget::default());
/// let finding = Finding { level: Level::Sequential, verdict, algorithm, elapsed: Duration::ZERO };
/// let text = explain::explain(&history, &finding);
/// assert!(text.starts_with("Not sequentially consistent: process 4 read x=1"));
/// ```
pub fn explain(history: &History, finding: &Finding) -> String {
    let title = finding.level.title_in(history.model);
    match &finding.verdict {
        Verdict::Holds(_) => format!("{}: holds ({}).\n", capital(title), finding.algorithm),
        Verdict::Unknown(exhausted) => {
            format!(
                "{}: unknown ({}): {}.\n",
                capital(title),
                exhausted.limit.name(),
                exhausted.progress
            )
        }
        Verdict::Violated(evidence) => {
            let narrowed = piece::narrowed(history, finding.level, evidence);
            violated(history, finding.level, narrowed.as_ref().unwrap_or(evidence))
        }
    }
}

/// The verdict on a history in one sentence: it is linearizable, or why it is not.
///
/// ```
/// use synod_check::{budget::Budget, explain, formats, ladder};
///
/// let text = r#"
/// {"process":0,"f":"write","value":1,"start":0,"end":10}
/// {"process":0,"f":"write","value":2,"start":20,"end":30}
/// {"process":1,"f":"read","value":1,"start":40,"end":50}
/// "#;
/// let history = formats::read_all(text.as_bytes(), "stale", &formats::Options::default()).unwrap().remove(0);
/// let report = ladder::check(&history, &Budget::default());
/// assert_eq!(explain::in_brief(&history, &report), "not linearizable: process 1 read 1 after 2 had replaced it");
/// ```
pub fn in_brief(history: &History, report: &Report) -> String {
    if is_transactional(history.model) {
        return transactions::brief(history, report);
    }
    let strongest =
        report.findings.iter().find(|finding| matches!(finding.verdict, Verdict::Holds(_)));
    match report.findings.iter().find(|finding| matches!(finding.verdict, Verdict::Violated(_))) {
        Some(Finding { level, verdict: Verdict::Violated(evidence), .. }) => {
            let narrowed = piece::narrowed(history, *level, evidence);
            let sentence = headline(history, *level, narrowed.as_ref().unwrap_or(evidence));
            format!("not {}: {sentence}", level.title())
        }
        _ => match (strongest, report.findings.first()) {
            (Some(finding), _) => finding.level.title().to_string(),
            (None, Some(Finding { level, verdict: Verdict::Unknown(exhausted), .. })) => {
                format!("whether it is {} is unknown: {}", level.title(), exhausted.progress)
            }
            _ => "nothing was judged".to_string(),
        },
    }
}

/// The steps of a contradiction so that what was known comes before what was read in spite of it.
pub(crate) fn in_reading_order(evidence: &Evidence) -> Vec<Edge> {
    let mut steps = evidence.cycle.clone();
    let in_spite = |edge: &Edge| matches!(edge.why, Why::Overwrites | Why::WriteOrder);
    if steps.len() > 1 && in_spite(&steps[0]) && !steps.iter().all(in_spite) {
        // A cycle may be told from anywhere.
        steps.rotate_left(1);
    }
    steps
}

fn violated(history: &History, level: Level, evidence: &Evidence) -> String {
    let sentence = headline(history, level, evidence);
    let mut out = format!("Not {}: {sentence}.\n", level.title_in(history.model));
    if !sentence.contains(&evidence.reason) {
        _ = writeln!(out, "  ({})", evidence.reason);
    }
    let count = evidence.operations.len();
    let enough =
        if evidence.sufficient { "these alone show it" } else { "seen in the whole history" };
    _ = writeln!(out, "  Operations ({count} of {}; {enough}):", history.operations.len());
    for &i in evidence.operations.iter().take(LINES_MAX) {
        if let Some(operation) = history.operations.get(i as usize) {
            _ = writeln!(out, "    {}", line(history, operation));
        }
    }
    if count > LINES_MAX {
        _ = writeln!(out, "    and {} more", count - LINES_MAX);
    }
    if !evidence.cycle.is_empty() {
        _ = writeln!(out, "  Because:");
        for edge in in_reading_order(evidence).iter().take(LINES_MAX) {
            _ = writeln!(out, "    - {}", step(history, edge));
        }
        if evidence.cycle.len() > LINES_MAX {
            _ = writeln!(out, "    - and {} more steps", evidence.cycle.len() - LINES_MAX);
        }
    }
    out
}

fn line(history: &History, operation: &Operation) -> String {
    let done = if operation.completed == NEVER {
        "?".to_string()
    } else {
        operation.completed.to_string()
    };
    let place = match operation.line {
        0 => format!("id {}", operation.id),
        line => format!("id {}, line {line}", operation.id),
    };
    format!(
        "{} {}   [{}, {done}] ({place})",
        words::who(history, operation),
        words::did(history, operation),
        operation.invoked
    )
}

/// One step of a contradiction in words.
///
/// ```
/// use synod_check::{explain, generate::Script, verdict::{Edge, Why}};
///
/// let history = Script::new().write("2", "x", 1).read("4", "x", 1).history();
/// let edge = Edge { before: 0, after: 1, why: Why::ReadsFrom };
/// assert_eq!(explain::step(&history, &edge), "process 4 read x=1 from process 2's write of x=1");
/// ```
pub fn step(history: &History, edge: &Edge) -> String {
    if is_transactional(history.model) {
        return transactions::step(history, edge);
    }
    let op = |i: u32| history.operations.get(i as usize);
    let (Some(before), Some(after)) = (op(edge.before), op(edge.after)) else {
        return String::new();
    };
    let sentence = |operation| {
        format!("{} {}", words::who(history, operation), words::did(history, operation))
    };
    let (first, second) = (words::the(history, before), words::the(history, after));
    match edge.why {
        Why::RealTime => format!("{first} had completed before {second} was called"),
        Why::Session => {
            format!("{}, and after that {}", sentence(before), words::did(history, after))
        }
        Why::ReadsFrom => match after.call {
            Call::Read | Call::Cas { .. } => format!("{} from {first}", sentence(after)),
            _ => format!("{second} saw {first}"),
        },
        Why::Overwrites => format!("but {}, as if {second} came after that", sentence(before)),
        Why::WriteOrder => format!("what was read puts {first} before {second}"),
        Why::Revision => format!("the store's revisions put {first} before {second}"),
        Why::Causality => format!("it follows that {first} comes before {second}"),
    }
}

fn capital(text: &str) -> String {
    let mut letters = text.chars();
    letters.next().map_or(String::new(), |first| first.to_uppercase().chain(letters).collect())
}
