//! What `--details` adds to a report: every level and guarantee with its algorithm and its time,
//! and each key.

use std::time::Duration;

use synod_chart::text::{COLUMNS, hanging};
use synod_check::assessment::Assessment;
use synod_check::guarantees::Guarantee;
use synod_check::verdict::{Evidence, Finding, Level, Limit, Verdict};
use synod_check::{explain, transactions};

use super::levels::{answer, why_unknown};
use super::{counted, has_transactions};

/// Keys named in the table.
const KEYS_SHOWN_MAX: usize = 10;

/// The whole table.
pub(super) fn table(assessment: &Assessment<'_>) -> String {
    let report = &assessment.report;
    let history = &assessment.recording.history;
    let mut text = format!("All levels:\n{}", levels(assessment));
    for finding in &report.watch {
        text += &format!("  watch: {:<21} {}\n", finding.guarantee, answer(&finding.verdict));
    }
    let mut lines = Vec::new();
    if !report.keys.is_empty() {
        lines.push(counted(history.keys.len(), "key", "keys"));
    }
    for key in
        report.keys.iter().filter(|key| key.strongest() != report.strongest()).take(KEYS_SHOWN_MAX)
    {
        let strongest = key.strongest().map_or("none", Level::title);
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
    lines.push(format!("strongest level: {}", strongest(assessment)));
    text.extend(lines.iter().map(|line| hanging("  ", line, COLUMNS)));
    text
}

/// The rows of the levels and guarantees.
fn levels(assessment: &Assessment<'_>) -> String {
    let history = &assessment.recording.history;
    let has_model = assessment.recording.has_model();
    let of_transactions = has_transactions(assessment);
    let mut rows = Rows { width: if of_transactions { 36 } else { 28 }, ..Rows::default() };
    let reason = |evidence: &Evidence| evidence.reason.clone();
    for Finding { level, verdict, algorithm, elapsed } in &assessment.report.findings {
        let headline = |evidence: &Evidence| explain::headline(history, *level, evidence);
        let note = match verdict {
            Verdict::Unknown(exhausted) if exhausted.limit == Limit::NoSharedClock => {
                format!("{}: {}", exhausted.limit.name(), why_unknown(history, *level, exhausted))
            }
            _ if has_model => note(verdict, headline),
            _ => note(verdict, reason),
        };
        let title = match level {
            Level::Linearizable if !has_model => level.title().to_owned(),
            _ if !has_model || of_transactions && !Level::TRANSACTIONS.contains(level) => continue,
            _ if of_transactions => transactions::branch(*level, history),
            _ => level.title().to_owned(),
        };
        rows.add(&title, verdict, *elapsed, algorithm, note);
    }
    for Finding { level, verdict, algorithm, elapsed } in &assessment.isolation {
        rows.add(level.title(), verdict, *elapsed, algorithm, note(verdict, reason));
    }
    for finding in &assessment.guarantees {
        let is_in_ladder = of_transactions && finding.guarantee == Guarantee::ReadUncommitted;
        let title = format!(
            "{}{}",
            if is_in_ladder { "        └ " } else { "" },
            finding.guarantee.title()
        );
        rows.add(
            &title,
            &finding.verdict,
            finding.elapsed,
            finding.algorithm,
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
fn strongest(assessment: &Assessment<'_>) -> String {
    let model = assessment.recording.history.model;
    let report = &assessment.report;
    let holds = |verdict: &Verdict| verdict.decided() == Some(true);
    let mut titles: Vec<&str> = match has_transactions(assessment) {
        true => report.maximal().into_iter().map(|level| level.title_in(model)).collect(),
        false => report.strongest().into_iter().map(Level::title).collect(),
    };
    if report.decided(Level::Sequential) != Some(true) {
        let isolation = assessment.isolation.iter().find(|finding| holds(&finding.verdict));
        titles.extend(isolation.map(|finding| finding.level.title()));
    }
    if titles.is_empty() {
        let weakest = assessment
            .guarantee(Guarantee::ReadUncommitted)
            .filter(|finding| holds(&finding.verdict));
        titles.extend(weakest.map(|finding| finding.guarantee.title()));
    }
    let is_undecided = report.findings.iter().any(|finding| finding.verdict.decided().is_none());
    match titles.is_empty() {
        false => titles.join(", "),
        true if is_undecided && assessment.recording.has_model() => "unknown".to_owned(),
        true if report.decided(Level::Linearizable).is_none() => "unknown".to_owned(),
        true => "none".to_owned(),
    }
}
