//! Renders a history and its report as one self-contained HTML page.
//!
//! Processes are rows and operations are bars, as in Herlihy and Wing's figures. The page has three
//! views: the counter-example alone, with the steps of the contradiction as arrows; the whole
//! history in time, with the offending operations marked; and, if a level holds and an order was
//! found, the history in that order. The page contains data, style and script and works offline; it
//! draws on a canvas, which handles a hundred thousand bars.
//!
//! The template is `page.html`, `page.css` and `page.js`; `render` inserts the data. Left out:
//! editing, and histories beyond [`OPERATIONS_SHOWN_MAX`], of which a window around the first
//! violation is shown.

mod render;

use serde_json::{Value as Json, json};

pub(crate) use render::{Bar, BarKind, Page, ShownOperations, render};

use crate::explain::{self, words};
use crate::history::{Call, Clock, History, Operation, Outcome, Reply, Table, Value};
use crate::verdict::{Evidence, Finding, Report, Verdict, Why};

/// How many operations a page holds; it has about fifty bytes for each.
pub const OPERATIONS_SHOWN_MAX: usize = 250_000;

/// The page for a history and its report.
///
/// ```
/// use std::time::Duration;
/// use synod_check::{budget::Budget, generate::Script, html, sequential};
/// use synod_check::verdict::{Finding, Level, Report};
///
/// let history = Script::new().write("p", "x", 1).read("q", "x", 1).read("q", "x", 0).history();
/// let (verdict, algorithm) = sequential::check(&history, &Budget::default());
/// let finding = Finding { level: Level::Sequential, verdict, algorithm, elapsed: Duration::ZERO };
/// let page = html::page(&history, &html::report_of(&history, vec![finding]));
/// assert!(page.starts_with("<!doctype html>"));
/// assert!(!page.contains("http"), "nothing is loaded from anywhere");
/// ```
pub fn page(history: &History, report: &Report) -> String {
    let cited: Vec<u32> =
        evidences(report).flat_map(|evidence| evidence.operations.iter().copied()).collect();
    let shown = ShownOperations::new(history.operations.len(), &cited);
    let names = |table: &Table| (0..table.len() as u32).map(|i| table.get(i).to_string()).collect();
    let page = Page {
        name: &report.name,
        verdict: report.strongest().map_or("no level holds", |level| level.title()),
        model: report.model,
        total: report.operations,
        processes: names(&history.processes),
        keys: names(&history.keys),
        bars: shown.positions().map(|i| bar(history, &history.operations[i as usize])).collect(),
        findings: report.findings.iter().map(|one| finding(history, &shown, one)).collect(),
    };
    let warnings = report
        .warnings
        .iter()
        .map(|warning| format!("{} ({} times)", warning.message, warning.count));
    let staleness = report.staleness.as_ref().map(|staleness| {
        json!({
            "fresh": staleness.fresh,
            "stale": staleness.stale,
            "oldest": staleness.oldest,
            "histogram": staleness.histogram,
        })
    });
    let data = json!({
        "format": report.format,
        "shared": history.clock == Clock::Shared,
        "warnings": warnings.collect::<Vec<String>>(),
        "staleness": staleness,
    });
    render(&page, data)
}

/// A report with nothing but some findings, for those who call single checkers.
pub fn report_of(history: &History, findings: Vec<Finding>) -> Report {
    Report {
        name: history.name.clone(),
        format: history.format,
        model: history.model.name(),
        operations: history.operations.len(),
        findings,
        keys: Vec::new(),
        watch: Vec::new(),
        staleness: None,
        warnings: history.warnings.clone(),
        elapsed: std::time::Duration::ZERO,
    }
}

fn finding(history: &History, shown: &ShownOperations, finding: &Finding) -> Json {
    let mut out = json!({
        "level": finding.level.name(),
        "title": finding.level.title(),
        "algorithm": finding.algorithm,
        "text": explain::explain(history, finding),
    });
    match &finding.verdict {
        Verdict::Holds(witness) => {
            out["verdict"] = json!("holds");
            if let Some(order) = shown.order(&witness.order) {
                out["order"] = json!(order);
            }
        }
        Verdict::Unknown(exhausted) => {
            out["verdict"] = json!("unknown");
            out["headline"] = json!(exhausted.progress);
        }
        Verdict::Violated(evidence) => {
            let narrowed = explain::piece::narrowed(history, finding.level, evidence);
            let evidence = narrowed.as_ref().unwrap_or(evidence);
            out["verdict"] = json!("violated");
            out["headline"] = json!(explain::headline(history, finding.level, evidence));
            out["reason"] = json!(evidence.reason);
            out["operations"] = json!(shown.places(&evidence.operations));
            out["steps"] = json!(steps(history, shown, evidence));
        }
    }
    out
}

/// `[before, after, why, words]` of each step whose ends are on the page.
fn steps(history: &History, shown: &ShownOperations, evidence: &Evidence) -> Vec<Json> {
    let steps = explain::in_reading_order(evidence).into_iter().filter_map(|edge| {
        let [before, after] = shown.places(&[edge.before, edge.after])[..] else { return None };
        Some(json!([before, after, why(edge.why), explain::step(history, &edge)]))
    });
    steps.collect()
}

fn evidences(report: &Report) -> impl Iterator<Item = &Evidence> {
    report.findings.iter().filter_map(|finding| match &finding.verdict {
        Verdict::Violated(evidence) => Some(evidence),
        Verdict::Holds(_) | Verdict::Unknown(_) => None,
    })
}

/// What a bar says: "x=1" for a read, "x:=1" for a write; in words if there is only one object. The
/// page cuts long ones.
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
        failed: matches!(operation.outcome, Outcome::Ok(Reply::Flag(false)) | Outcome::Failed),
        label: label(history, operation),
        state: None,
        invoked: operation.invoked,
        completed: operation.completed,
        id: operation.id,
    }
}

fn why(why: Why) -> &'static str {
    match why {
        Why::RealTime => "real time",
        Why::Session => "session",
        Why::ReadsFrom => "reads from",
        Why::Overwrites => "not seen",
        Why::WriteOrder => "write order",
        Why::Revision => "revision",
        Why::Causality => "causality",
    }
}
