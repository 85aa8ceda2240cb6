//! The report of `synod check` for people: the verdict in one sentence, then one row for each level and guarantee.

use std::fmt::Write;
use std::time::Duration;

use synod_check::assessment::Assessment;
use synod_check::guarantees::Guarantee;
use synod_check::transactions::{self, is_transactional};
use synod_check::verdict::{Evidence, Finding, Level, Report, Verdict};
use synod_check::{explain, reading};

/// Keys named in the table.
const KEYS_SHOWN_MAX: usize = 10;

/// The whole table. Errors of `writeln!` are ignored here, because writing to a string cannot fail.
pub(super) fn table(assessment: &Assessment<'_>) -> String {
    let (recording, report) = (assessment.recording, &assessment.report);
    let history = &recording.history;
    let mut out = String::new();
    let keys = if report.keys.is_empty() { String::new() } else { format!(", {} keys", history.keys.len()) };
    let processes = history.processes.len();
    let Report { name, operations, model, format, .. } = report;
    let _ = writeln!(out, "{name}: {}", assessment.summary());
    let unanswered = reading::unanswered(history);
    let _ = writeln!(
        out,
        "  {operations} operations of {processes} processes{keys}, {unanswered} without a response ({model}, from {format})"
    );
    let _ = writeln!(out, "  read as: {}; override with --model", recording.read_as());
    if let Some(initial) = recording.assumed_initial() {
        let _ = writeln!(out, "  initial value: {initial} (assumed; override with --initial)");
    }
    out += &levels(assessment);
    for finding in &report.watch {
        let (answer, note) = match &finding.verdict {
            Verdict::Violated(evidence) => ("no", &*evidence.reason),
            Verdict::Holds(_) => ("yes", ""),
            Verdict::Unknown(exhausted) => ("unknown", &*exhausted.progress),
        };
        let _ = writeln!(out, "  watch: {:<21} {answer:<8} {note}", finding.guarantee);
    }
    for key in report.keys.iter().filter(|key| key.strongest() != report.strongest()).take(KEYS_SHOWN_MAX) {
        let strongest = key.strongest().map_or("none", Level::title);
        let _ = writeln!(out, "  key {}: {strongest} ({} operations)", history.key(key.key), key.operations);
    }
    if let Some(staleness) = &report.staleness {
        let (fresh, stale, oldest) = (staleness.fresh, staleness.stale, staleness.oldest);
        let _ = writeln!(out, "  reads: {fresh} fresh, {stale} stale, the oldest by {oldest} ticks");
    }
    for warning in &report.warnings {
        let times =
            if warning.count > 1 { format!(" (and {} more)", warning.count - 1) } else { String::new() };
        let line = if warning.line > 0 { format!("line {}: ", warning.line) } else { String::new() };
        let _ = writeln!(out, "  warning: {line}{}{times}", warning.message);
    }
    let _ = writeln!(out, "  strongest level: {}", strongest(assessment));
    out
}

/// Whether the report has the ladder of transactions.
fn has_isolation_ladder(assessment: &Assessment<'_>) -> bool {
    assessment.recording.has_model() && is_transactional(assessment.recording.history.model)
}

/// The rows of the levels and guarantees.
fn levels(assessment: &Assessment<'_>) -> String {
    let history = &assessment.recording.history;
    let has_model = assessment.recording.has_model();
    let of_transactions = has_isolation_ladder(assessment);
    let mut rows = Rows { width: if of_transactions { 36 } else { 28 }, ..Rows::default() };
    let reason = |evidence: &Evidence| evidence.reason.clone();
    for Finding { level, verdict, algorithm, elapsed } in &assessment.report.findings {
        let headline = |evidence: &Evidence| explain::headline(history, *level, evidence);
        match level {
            Level::Linearizable if !has_model => {
                rows.add(level.title(), verdict, *elapsed, algorithm, reason)
            }
            _ if !has_model || of_transactions && !Level::TRANSACTIONS.contains(level) => {}
            _ if of_transactions => {
                rows.add(&transactions::branch(*level, history), verdict, *elapsed, algorithm, headline);
            }
            _ => rows.add(level.title(), verdict, *elapsed, algorithm, headline),
        }
    }
    for Finding { level, verdict, algorithm, elapsed } in &assessment.isolation {
        rows.add(level.title(), verdict, *elapsed, algorithm, reason);
    }
    for finding in &assessment.guarantees {
        let is_in_ladder = of_transactions && finding.guarantee == Guarantee::ReadUncommitted;
        let title = format!("{}{}", if is_in_ladder { "        └ " } else { "" }, finding.guarantee.title());
        rows.add(&title, &finding.verdict, finding.elapsed, finding.algorithm, reason);
    }
    rows.text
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
        sentence: impl Fn(&Evidence) -> String,
    ) {
        let (answer, note) = match verdict {
            Verdict::Holds(_) => ("yes", String::new()),
            Verdict::Violated(evidence) => ("no", sentence(evidence)),
            Verdict::Unknown(exhausted) => {
                ("unknown", format!("{}: {}", exhausted.limit.name(), exhausted.progress))
            }
        };
        let (width, time) = (self.width, elapsed.as_secs_f64() * 1e3);
        let _ = writeln!(self.text, "  {title:<width$} {answer:<8} {time:>9.1} ms  {algorithm}");
        // The same violation often excludes several levels: it is shown once.
        if !note.is_empty() && note != self.last_note && !algorithm.starts_with("implied") {
            let _ = writeln!(self.text, "  {:<width$} {note}", "");
            self.last_note = note;
        }
    }
}

/// The strongest levels that hold. Isolation levels are partially ordered, so there may be several.
fn strongest(assessment: &Assessment<'_>) -> String {
    let (model, report) = (assessment.recording.history.model, &assessment.report);
    let holds = |verdict: &Verdict| verdict.decided() == Some(true);
    let mut titles: Vec<&str> = match has_isolation_ladder(assessment) {
        true => report.maximal().into_iter().map(|level| level.title_in(model)).collect(),
        false => report.strongest().into_iter().map(Level::title).collect(),
    };
    if report.decided(Level::Sequential) != Some(true) {
        let isolation = assessment.isolation.iter().find(|finding| holds(&finding.verdict));
        titles.extend(isolation.map(|finding| finding.level.title()));
    }
    if titles.is_empty() {
        let weakest =
            assessment.guarantee(Guarantee::ReadUncommitted).filter(|finding| holds(&finding.verdict));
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
