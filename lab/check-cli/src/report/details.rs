//! What `--details` adds to a report: every level and guarantee with its algorithm and its time,
//! and each key.

use std::time::Duration;

use synod_chart::text::{COLUMNS, hanging};
use synod_check::explain;
use synod_check::verdict::{Evidence, Finding, Limit, Property, Verdict};

use super::levels::{answer, why_unknown};
use super::{Checked, counted, has_transactions, watch_name};

/// Keys named in the table.
const KEYS_SHOWN_MAX: usize = 10;

/// The whole table.
pub(super) fn table(checked: &Checked<'_>) -> String {
    let report = &checked.report;
    let history = checked.history;
    let mut text = format!("All levels:\n{}", levels(checked));
    for finding in &report.watch {
        text += &format!(
            "  watch: {:<21} {}\n",
            watch_name(finding.property),
            answer(&finding.verdict)
        );
    }
    let mut lines = Vec::new();
    if !report.keys.is_empty() {
        lines.push(counted(history.keys.len(), "key", "keys"));
    }
    for key in
        report.keys.iter().filter(|key| key.strongest() != report.strongest()).take(KEYS_SHOWN_MAX)
    {
        let strongest = key.strongest().map_or("none", Property::title);
        let operations = counted(key.operations, "operation", "operations");
        lines.push(format!("key {}: {strongest} ({operations})", history.key(key.key)));
    }
    if let Some(staleness) = &report.staleness {
        let unit = if staleness.oldest == 1 { "tick" } else { "ticks" };
        lines.push(format!(
            "reads: {} fresh, {} stale, the oldest by {} {unit}",
            staleness.fresh, staleness.stale, staleness.oldest
        ));
    }
    lines.push(format!("strongest level: {}", strongest(checked)));
    text.extend(lines.iter().map(|line| hanging("  ", line, COLUMNS)));
    text
}

/// The rows of the levels and guarantees.
fn levels(checked: &Checked<'_>) -> String {
    let history = checked.history;
    let has_model = checked.history.has_model();
    let of_transactions = has_transactions(checked);
    let mut rows = Rows { width: if of_transactions { 36 } else { 28 }, ..Rows::default() };
    let reason = |evidence: &Evidence| evidence.reason.clone();
    for Finding { property: level, verdict, algorithm, elapsed } in &checked.report.findings {
        let headline = |evidence: &Evidence| explain::headline(history, *level, evidence);
        let note = match verdict {
            Verdict::Unknown(exhausted) if exhausted.limit == Limit::NoSharedClock => {
                format!("{}: {}", exhausted.limit.name(), why_unknown(history, *level, exhausted))
            }
            _ if has_model => note(verdict, headline),
            _ => note(verdict, reason),
        };
        let title = match level {
            Property::Linearizable if !has_model => level.title().to_owned(),
            _ if !has_model || of_transactions && !Property::TRANSACTIONS.contains(level) => {
                continue;
            }
            _ if of_transactions => explain::branch(*level, history),
            _ => level.title().to_owned(),
        };
        rows.add(&title, verdict, *elapsed, algorithm, note);
    }
    for Finding { property: level, verdict, algorithm, elapsed } in &checked.report.isolation {
        rows.add(level.title(), verdict, *elapsed, algorithm, note(verdict, reason));
    }
    for finding in &checked.report.guarantees {
        let is_in_ladder = of_transactions && finding.property == Property::ReadUncommitted;
        let title =
            format!("{}{}", if is_in_ladder { "        └ " } else { "" }, finding.property.title());
        rows.add(
            &title,
            &finding.verdict,
            finding.elapsed,
            &finding.algorithm,
            note(&finding.verdict, reason),
        );
    }
    rows.text
}

fn note(verdict: &Verdict, sentence: impl Fn(&Evidence) -> String) -> String {
    match verdict {
        Verdict::Holds(_) => String::new(),
        Verdict::Violated(evidence) => sentence(evidence),
        Verdict::Unknown(exhausted) => {
            format!("{}: {}", exhausted.limit.name(), exhausted.progress)
        }
    }
}

#[derive(Default)]
struct Rows {
    text: String,
    width: usize,
    last_note: String,
}

impl Rows {
    fn add(
        &mut self,
        title: &str,
        verdict: &Verdict,
        elapsed: Duration,
        algorithm: &str,
        note: String,
    ) {
        let width = self.width;
        let milliseconds = elapsed.as_secs_f64() * 1e3;
        let start = format!("  {title:<width$} {:<8} {milliseconds:>9.1} ms  ", answer(verdict));
        self.text += &hanging(&start, algorithm, COLUMNS);
        // The same violation often excludes several levels: it is shown once.
        if !note.is_empty() && note != self.last_note && !algorithm.starts_with("implied") {
            self.text += &hanging("      ", &note, COLUMNS);
            self.last_note = note;
        }
    }
}

/// The strongest levels that hold. Isolation levels are partially ordered, so there may be several.
fn strongest(checked: &Checked<'_>) -> String {
    let model = checked.history.model;
    let report = &checked.report;
    let holds = |verdict: &Verdict| verdict.decided() == Some(true);
    let mut titles: Vec<&str> = match has_transactions(checked) {
        true => report.maximal().into_iter().map(|level| level.title_in(model)).collect(),
        false => report.strongest().into_iter().map(Property::title).collect(),
    };
    if report.decided(Property::Sequential) != Some(true) {
        let isolation = checked.report.isolation.iter().find(|finding| holds(&finding.verdict));
        titles.extend(isolation.map(|finding| finding.property.title()));
    }
    if titles.is_empty() {
        let weakest = checked
            .report
            .finding(Property::ReadUncommitted)
            .filter(|finding| holds(&finding.verdict));
        titles.extend(weakest.map(|finding| finding.property.title()));
    }
    let is_undecided = report.findings.iter().any(|finding| finding.verdict.decided().is_none());
    match titles.is_empty() {
        false => titles.join(", "),
        true if is_undecided && checked.history.has_model() => "unknown".to_owned(),
        true if report.decided(Property::Linearizable).is_none() => "unknown".to_owned(),
        true => "none".to_owned(),
    }
}
