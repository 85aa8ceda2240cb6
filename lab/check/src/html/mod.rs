//! Renders a history and its report as one self-contained HTML page.
//!
//! Processes are rows and operations are bars, as in Herlihy and Wing's figures. The page has three
//! views: the counter-example alone, with the steps of the contradiction as arrows; the whole
//! history in time, with the offending operations marked; and, if a level holds and an order was
//! found, the history in that order. The page contains data, style and script and works offline; it
//! draws on a canvas, which handles a hundred thousand bars.
//!
//! This file turns a history and a report into the data that the script draws. `render` inserts
//! them into the template, which is `page.html`, `page.css` and `page.js`. If a history has more
//! than `OPERATIONS_SHOWN_MAX` operations, the page shows a window around the first violation.

mod render;

use std::collections::BTreeMap;

use serde_json::{Value as Json, json};

pub(crate) use render::{Bar, BarKind, Page, ShownOperations, render};

use crate::budget::Budget;
use crate::describe::words;
use crate::explain;
use crate::history::{Call, Clock, History, Operation, Outcome, Reply, Table, Value};
use crate::verdict::{Evidence, Finding, Report, Staleness, Verdict, Why};

/// How many operations a page holds; it has about fifty bytes for each.
pub const OPERATIONS_SHOWN_MAX: usize = 250_000;

/// The page for a history and its report.
/// The search for a small counter-example stops at the deadline of `budget`.
pub fn page(history: &History, report: &Report, budget: &Budget<'_>) -> String {
    // The window is centred on the first cited operation. The evidence of the strongest level comes
    // first, so a long history is shown around the violation of that level.
    let cited: Vec<u32> =
        evidences(report).flat_map(|evidence| evidence.operations.iter().copied()).collect();
    let shown = ShownOperations::new(history.operations.len(), &cited);
    let operations = shown.positions().map(|position| &history.operations[position as usize]);
    let verdict = explain::in_brief(history, report);
    let page = Page {
        name: &report.name,
        verdict: &verdict,
        model: report.model,
        total: report.operations,
        processes: names(&history.processes),
        keys: names(&history.keys),
        bars: operations.map(|operation| bar(history, operation)).collect(),
        findings: report
            .findings
            .iter()
            .map(|one| finding_json(history, &shown, one, budget))
            .collect(),
    };
    let warnings: Vec<String> = report
        .warnings
        .iter()
        .map(|warning| match warning.count {
            0 | 1 => warning.message.clone(),
            count => format!("{} ({count} times)", warning.message),
        })
        .collect();
    // `Page` has the fields that this page shares with the page of a custom model. These are the
    // rest.
    let data = json!({
        "format": report.format,
        // Without a shared clock, the script draws the operations in the order of the file.
        "shared": history.clock == Clock::Shared,
        "decimals": history.time_decimals,
        "source": sources(history, &shown),
        "warnings": warnings,
        "staleness": report.staleness.as_ref().map(staleness_json),
    });
    render(&page, data)
}

/// For each bar that is a read, the place of the write whose value it has returned. The page draws an
/// arrow from there. A read has no source if several writes, or the initial value, could explain it.
fn sources(history: &History, shown: &ShownOperations) -> Vec<Option<u32>> {
    // Other calls, such as appends, produce values that no write names.
    let is_plain = |operation: &Operation| {
        matches!(operation.call, Call::Read | Call::Write(_) | Call::Cas { .. } | Call::Delete)
    };
    if !history.operations.iter().all(is_plain) {
        return Vec::new();
    }
    let mut writes: BTreeMap<(u32, u32), Vec<u32>> = BTreeMap::new();
    for (position, operation) in (0..).zip(&history.operations) {
        if let Some(value) = operation.value_written() {
            writes.entry((operation.key.0, value.0)).or_default().push(position);
        }
    }
    let source = |position: u32| {
        let read = &history.operations[position as usize];
        let value = read.value_read().filter(|value| *value != history.initial)?;
        let begins_after_read = |write: u32| {
            let write = &history.operations[write as usize];
            let has_same_clock = history.clock == Clock::Shared || write.process == read.process;
            has_same_clock && read.precedes(write)
        };
        // Writes are sorted by invocation, so the first two show whether there is a choice.
        let write = match writes.get(&(read.key.0, value.0))?[..] {
            [only] => only,
            [first, second, ..] if history.clock == Clock::Shared && begins_after_read(second) => {
                first
            }
            _ => return None,
        };
        if begins_after_read(write) { None } else { shown.places(&[write]).pop() }
    };
    shown.positions().map(source).collect()
}

/// The text of every entry of a table, in the order of their numbers.
fn names(table: &Table) -> Vec<String> {
    (0..table.len() as u32).map(|id| table.get(id).to_string()).collect()
}

fn staleness_json(staleness: &Staleness) -> Json {
    json!({
        "fresh": staleness.fresh,
        "stale": staleness.stale,
        "oldest": staleness.oldest,
        "histogram": staleness.histogram,
    })
}

/// A finding as the script reads it. It names operations by their place among the bars.
fn finding_json(
    history: &History,
    shown: &ShownOperations,
    finding: &Finding,
    budget: &Budget<'_>,
) -> Json {
    let mut out = json!({
        "level": finding.property.name(),
        "title": finding.property.title_in(history.model),
        "algorithm": finding.algorithm,
        "text": explain::explain(history, finding, budget),
    });
    match &finding.verdict {
        Verdict::Holds(witness) => {
            out["verdict"] = json!("holds");
            // The view of the order is left out if the checker kept no order, or if some of the
            // ordered operations are outside the window.
            if let Some(order) = shown.order(&witness.order) {
                out["order"] = json!(order);
            }
        }
        Verdict::Unknown(exhausted) => {
            out["verdict"] = json!("unknown");
            out["headline"] = json!(exhausted.progress);
        }
        Verdict::Violated(evidence) => {
            // The search for a linearization cites only the operations at which it got stuck, and
            // those need not contradict one another. Prefer a few operations that show the
            // violation by themselves. If none are found, or the evidence is good enough already,
            // `narrowed` is `None`.
            let narrowed = explain::narrowed(history, finding.property, evidence, budget);
            let evidence = narrowed.as_ref().unwrap_or(evidence);
            out["verdict"] = json!("violated");
            out["headline"] = json!(explain::headline(history, finding.property, evidence));
            out["reason"] = json!(evidence.reason);
            out["operations"] = json!(shown.places(&evidence.operations));
            out["steps"] = json!(steps(history, shown, evidence));
        }
    }
    out
}

/// The arrows of a contradiction. Each is an array of the bar at which it starts, the bar at which
/// it ends, its label, and a sentence. A step is left out unless both its bars are on the page.
fn steps(history: &History, shown: &ShownOperations, evidence: &Evidence) -> Vec<Json> {
    let mut steps = Vec::new();
    for edge in explain::in_reading_order(evidence) {
        if let [before, after] = shown.places(&[edge.before, edge.after])[..] {
            let sentence = explain::step(history, &edge);
            steps.push(json!([before, after, arrow_label(edge.why), sentence]));
        }
    }
    steps
}

/// The evidence of each violated level, strongest level first.
fn evidences(report: &Report) -> impl Iterator<Item = &Evidence> {
    report.findings.iter().filter_map(|finding| match &finding.verdict {
        Verdict::Violated(evidence) => Some(evidence),
        Verdict::Holds(_) | Verdict::Unknown(_) => None,
    })
}

/// The text in a bar: "x=1" for a read and "x:=1" for a write, or "read 1" and "wrote 1" if there
/// is only one object, which has no name. An operation without such a short form gets the phrase
/// that reports use for it. The page shortens a text that does not fit.
fn label(history: &History, operation: &Operation) -> String {
    let value = |value: &Value| words::quoted(history.value(*value));
    match (words::named(history, operation.key), &operation.call, operation.reply()) {
        (None, Call::Read, Some(Reply::Value(read))) => format!("read {}", value(read)),
        (None, Call::Write(new), _) => format!("wrote {}", value(new)),
        (Some(key), Call::Read, Some(Reply::Value(read))) => format!("{key}={}", value(read)),
        (Some(key), Call::Write(new), _) => format!("{key}:={}", value(new)),
        (Some(key), Call::Cas { expected, new }, _) => {
            format!("{key}:{}→{}", value(expected), value(new))
        }
        _ => words::did(history, operation),
    }
}

fn bar(history: &History, operation: &Operation) -> Bar {
    Bar {
        process: operation.process.0,
        key: operation.key.0,
        kind: match operation.call {
            Call::Read => BarKind::Read,
            Call::Write(_) | Call::Delete => BarKind::Write,
            Call::Cas { .. } => BarKind::CompareAndSet,
            _ => BarKind::Other,
        },
        // `Flag(false)` is the reply to a conditional call that changed nothing, such as a
        // compare-and-set whose comparison was false. Such a call is drawn as failed too.
        failed: matches!(operation.outcome, Outcome::Ok(Reply::Flag(false)) | Outcome::Failed),
        label: label(history, operation),
        // Only the page of a custom model shows the state after each operation.
        state: None,
        invoked: operation.invoked,
        completed: operation.completed,
        id: operation.id,
    }
}

fn arrow_label(why: Why) -> &'static str {
    match why {
        Why::RealTime => "real time",
        Why::Session => "session",
        Why::ReadsFrom => "reads from",
        // The arrow leads from a read to a write that the read did not see.
        Why::Overwrites => "not seen",
        Why::WriteOrder => "write order",
        Why::Revision => "revision",
        Why::Causality => "causality",
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::history::ModelKind;
    use crate::verdict::Property;

    /// The page gives the levels of transactions the names that they have in the terminal.
    #[test]
    fn levels_are_named_for_the_model() {
        let history = History::empty("lists", "test", ModelKind::ListAppend);
        let finding = Finding {
            property: Property::Sequential,
            verdict: Verdict::holds(),
            algorithm: String::new(),
            elapsed: Duration::ZERO,
        };
        let page = page(&history, &Report::new(&history, vec![finding]), &Budget::default());
        assert!(page.contains(r#""title":"strong session serializable""#));
        assert!(!page.contains(Property::Sequential.title()));
    }
}
