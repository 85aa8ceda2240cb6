//! Explains why a level fails: finds a small violating part of the history, and describes it.
//!
//! An explanation has a *headline*, which is one sentence; the *cited* operations, which prove the
//! violation; and the *steps* of the contradiction, each of which puts one operation before
//! another. A *trial* is a check of what remains after a removal. This file lays them out as text.
//! The other modules supply the parts:
//!
//! - `piece` finds the operations for linearizability, where only a search could decide it.
//! - `summary` chooses the headline, and `report` the sentence and the violation for a whole
//!   report.
//! - `isolation` names the levels of transactions.
//! - [`words`] puts operations, keys and values into words.

mod isolation;
mod needed_writes;
mod piece;
mod report;
mod summary;
mod units;

use std::fmt::Write as _;

pub use self::isolation::{branch, next as nearest_isolation_violation};
pub use self::piece::narrowed;
pub use self::report::{explanation, in_brief};
pub use self::summary::headline;
use crate::budget::Budget;
pub use crate::describe::words;
use crate::history::{Call, History, NEVER, Operation, is_transactional};
use crate::transactions;
pub use crate::transactions::anomaly::Anomaly;
use crate::verdict::{Edge, Evidence, Finding, Property, Report, Verdict, Why};

/// How many operations and steps are spelt out. The rest are counted, so that evidence which could
/// not be shrunk does not flood the terminal.
const LINES_MAX: usize = 24;

/// A finding in words: one line if the level holds or is unknown; the contradiction, the operations
/// and the steps if it is violated.
/// The search for a small counter-example stops at the deadline of `budget`.
pub fn explain(history: &History, finding: &Finding, budget: &Budget<'_>) -> String {
    let title = capitalized(finding.property.title_in(history.model));
    match &finding.verdict {
        Verdict::Holds(_) => format!("{title}: holds ({}).\n", finding.algorithm),
        Verdict::Unknown(exhausted) => {
            format!("{title}: unknown ({}): {}.\n", exhausted.limit.name(), exhausted.progress)
        }
        // Only a model has the terms in which a violated level is described.
        Verdict::Violated(evidence) if !finding.property.is_level() => {
            describe(history, &format!("Violates {}", finding.property.title()), evidence)
        }
        Verdict::Violated(evidence) if !history.has_model() => {
            describe(history, &format!("Not {}", finding.property.title()), evidence)
        }
        // A search for a linearization reports only where it got stuck. `narrowed` then looks for a
        // few operations that show the violation by themselves. It returns `None` if the checker's
        // evidence needs no improvement, or cannot be improved.
        Verdict::Violated(evidence) => {
            let narrowed = piece::narrowed(history, finding.property, evidence, budget);
            violated(history, finding.property, narrowed.as_ref().unwrap_or(evidence))
        }
    }
}

/// The text for a violation: `heading`, the reason, and one line for each operation of the
/// evidence. That line has the operation's ID and line number, by which the user finds it in the
/// input.
fn describe(history: &History, heading: &str, evidence: &Evidence) -> String {
    let mut out = format!("{heading}: {}.\n", evidence.reason);
    let shown = evidence.operations.len();
    // Writing to a string cannot fail.
    _ = writeln!(out, "  Operations ({shown} of {}):", history.operations.len());
    for &position in &evidence.operations {
        let operation = &history.operations[position as usize];
        let who = words::who(history, operation);
        let did = words::did(history, operation);
        _ = writeln!(out, "    {who} {did}   (id {}, line {})", operation.id, operation.line);
    }
    out
}

/// The verdict on the levels in one sentence.
fn levels_in_brief(history: &History, report: &Report) -> String {
    if is_transactional(history.model) {
        return isolation::brief(history, report);
    }
    // Findings run from strong to weak, so this names the strongest level that is violated. Some
    // levels have another name for transactions, which `title_in` knows. Transactions were handled
    // above, so `title` suffices from here on.
    for finding in &report.findings {
        if let Verdict::Violated(evidence) = &finding.verdict {
            let narrowed = piece::narrowed(history, finding.property, evidence, &Budget::default());
            let sentence =
                headline(history, finding.property, narrowed.as_ref().unwrap_or(evidence));
            return format!("not {}: {sentence}", finding.property.title());
        }
    }
    // No level is violated. Name the strongest that holds, or else say why the strongest level is
    // unknown.
    let holds = |finding: &&Finding| matches!(finding.verdict, Verdict::Holds(_));
    if let Some(strongest) = report.findings.iter().find(holds) {
        return strongest.property.title().to_string();
    }
    match report.findings.first() {
        Some(Finding { property: level, verdict: Verdict::Unknown(exhausted), .. }) => {
            format!("whether it is {} is unknown: {}", level.title(), exhausted.progress)
        }
        // Every finding is unknown by now, so only a report without findings gets here.
        _ => "nothing was judged".to_string(),
    }
}

/// The steps of a contradiction in the order in which to show them: the cycle, then its reasons.
///
/// Some steps are facts ("the write of 2 had completed before the read was called"). Others are
/// *inferred* from a reply ("but p read 1, as if the write of 2 came after that"), and are easier
/// to follow after the facts that they contradict. The steps form a cycle, which can start
/// anywhere, so an inferred first step is moved to the end.
///
/// Only one step is moved, even if the second is inferred too. If all steps are inferred, no fact
/// could come first, and the order stays.
pub(crate) fn in_reading_order(evidence: &Evidence) -> Vec<Edge> {
    let (mut steps, reasons) = evidence.cycle_and_reasons();
    let is_inferred = |edge: &Edge| matches!(edge.why, Why::Overwrites | Why::WriteOrder);
    if steps.first().is_some_and(is_inferred) && !steps.iter().all(is_inferred) {
        steps.rotate_left(1);
    }
    steps.extend(reasons);
    steps
}

/// The whole explanation of a violation: headline, operations and steps.
fn violated(history: &History, level: Property, evidence: &Evidence) -> String {
    let sentence = headline(history, level, evidence);
    let mut out = format!("Not {}: {sentence}.\n", level.title_in(history.model));
    // The checker's own reason, such as the name of a bad pattern, unless the headline has it.
    if !sentence.contains(&evidence.reason) {
        _ = writeln!(out, "  ({})", evidence.reason);
    }
    write_operations(&mut out, history, evidence);
    if !evidence.cycle.is_empty() {
        write_steps(&mut out, history, evidence);
    }
    out
}

fn write_operations(out: &mut String, history: &History, evidence: &Evidence) {
    let count = evidence.operations.len();
    // Evidence is not `sufficient` if the violation may depend on operations that are not cited.
    // For example, only the whole history shows that no write came after two differing reads.
    let scope =
        if evidence.sufficient { "these alone show it" } else { "seen in the whole history" };
    _ = writeln!(out, "  Operations ({count} of {}; {scope}):", history.operations.len());
    for &i in evidence.operations.iter().take(LINES_MAX) {
        // The checkers cite only positions of the history. Another position can come only from a
        // user of the library who built the evidence, or took it from another history.
        if let Some(operation) = history.operations.get(i as usize) {
            _ = writeln!(out, "    {}", operation_line(history, operation));
        }
    }
    if count > LINES_MAX {
        _ = writeln!(out, "    and {} more", count - LINES_MAX);
    }
}

fn write_steps(out: &mut String, history: &History, evidence: &Evidence) {
    _ = writeln!(out, "  Because:");
    let (cycle, _) = evidence.cycle_and_reasons();
    for (index, edge) in in_reading_order(evidence).iter().take(LINES_MAX).enumerate() {
        if index > 0 && index == cycle.len() {
            _ = writeln!(out, "  The reasons for these steps:");
        }
        _ = writeln!(out, "    - {}", step(history, edge));
    }
    if evidence.cycle.len() > LINES_MAX {
        _ = writeln!(out, "    - and {} more steps", evidence.cycle.len() - LINES_MAX);
    }
}

/// An operation with its times and its place in the input, such as
/// `process 1 read 1   [40, 50] (id 2, line 3)`.
fn operation_line(history: &History, operation: &Operation) -> String {
    // An operation of unknown outcome, such as one that timed out, never completes.
    let completed = match operation.completed {
        NEVER => "?".to_string(),
        time => time.to_string(),
    };
    // The line is 0 if the operation was not read from a line of a file.
    let place = match operation.line {
        0 => format!("id {}", operation.id),
        line => format!("id {}, line {line}", operation.id),
    };
    format!(
        "{} {}   [{}, {completed}] ({place})",
        words::who(history, operation),
        words::did(history, operation),
        operation.invoked
    )
}

/// One step of a contradiction in words: why `edge.before` must come before `edge.after`.
///
/// Unless the history has transactions, the result is empty if the edge has a position outside the
/// history. No checker produces such an edge, but a caller can build one.
pub fn step(history: &History, edge: &Edge) -> String {
    if is_transactional(history.model) {
        return transactions::step(history, edge);
    }
    let Some(before) = history.operations.get(edge.before as usize) else { return String::new() };
    let Some(after) = history.operations.get(edge.after as usize) else { return String::new() };
    let first = words::the(history, before);
    let second = words::the(history, after);
    match edge.why {
        Why::RealTime => format!("{first} had completed before {second} was called"),
        Why::Session => {
            let earlier = words::clause(history, edge.before);
            format!("{earlier}, and after that {}", words::did(history, after))
        }
        Why::ReadsFrom => match after.call {
            Call::Read | Call::Cas { .. } => {
                format!("{} from {first}", words::clause(history, edge.after))
            }
            // "... from the write" fits only a call that read a value, so the others just "saw" it.
            _ => format!("{second} saw {first}"),
        },
        // The first operation read a value that the second replaced, so it must have come earlier.
        Why::Overwrites => {
            format!("but {}, as if {second} came after that", words::clause(history, edge.before))
        }
        Why::WriteOrder => format!("what was read puts {first} before {second}"),
        Why::Revision => format!("the store's revisions put {first} before {second}"),
        Why::Causality => format!("it follows that {first} comes before {second}"),
    }
}

fn capitalized(text: &str) -> String {
    let mut letters = text.chars();
    let Some(first) = letters.next() else { return String::new() };
    first.to_uppercase().chain(letters).collect()
}
