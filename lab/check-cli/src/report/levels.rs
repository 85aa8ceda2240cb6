//! The rows of a report: yes, no or unknown for each main level and each guarantee of the workload.

use synod_chart::text::{COLUMNS, hanging, width};
use synod_check::assessment::{Assessment, Requirement};
use synod_check::budget::Budget;
use synod_check::guarantees::Guarantee;
use synod_check::history::History;
use synod_check::transactions;
use synod_check::verdict::{Exhausted, Level, Limit, Verdict};

use super::reason::Violation;
use super::{MAIN_LEVELS, Required, has_times, has_transactions, title, verdict};

struct Row {
    title: String,
    answer: &'static str,
    note: String,
}

/// The rows, with a note where the reason below them does not explain an answer.
pub(super) fn rows(
    assessment: &Assessment<'_>,
    required: Option<&Required<'_>>,
    explained: Option<&Violation>,
    budget: &Budget<'_>,
) -> String {
    let history = &assessment.recording.history;
    let mut rows = Vec::new();
    for level in shown_levels(assessment, required) {
        let Some(verdict) = verdict(assessment, level) else { continue };
        let title = match has_transactions(assessment) {
            true => transactions::branch(level, history),
            false => title(assessment, level).to_owned(),
        };
        let note = match verdict {
            Verdict::Holds(_) => weak_sense(assessment, level).to_owned(),
            Verdict::Violated(_) => {
                own_violation(assessment, level, explained, budget).unwrap_or_default()
            }
            Verdict::Unknown(exhausted) => why_unknown(history, level, exhausted),
        };
        rows.push(Row { title, answer: answer(verdict), note });
    }
    for finding in &assessment.guarantees {
        let title = finding.guarantee.title();
        let is_required = required.is_some_and(|required| {
            required.decided_by == Requirement::Guarantee(finding.guarantee)
        });
        if finding.guarantee != Guarantee::ReadUncommitted
            || is_required && !has_transactions(assessment)
        {
            rows.push(guarantee_row(title.to_owned(), &finding.verdict));
        } else if has_transactions(assessment) {
            rows.push(guarantee_row(format!("        └ {title}"), &finding.verdict));
        }
    }
    let watches = &assessment.report.watch;
    if !watches.is_empty() && watches.iter().all(|finding| finding.verdict.decided() == Some(true))
    {
        rows.push(guarantee_row("watch guarantees".to_owned(), &Verdict::holds()));
    }
    for finding in watches.iter().filter(|finding| finding.verdict.decided() != Some(true)) {
        // A required guarantee has its row above.
        if Guarantee::by_name(finding.guarantee)
            .is_some_and(|it| assessment.guarantee(it).is_some())
        {
            continue;
        }
        rows.push(guarantee_row(format!("watch: {}", finding.guarantee), &finding.verdict));
    }
    render(&rows, explained)
}

/// The main levels of this kind of history, and the required level.
fn shown_levels(assessment: &Assessment<'_>, required: Option<&Required<'_>>) -> Vec<Level> {
    let mut levels = match (has_transactions(assessment), assessment.recording.has_model()) {
        (true, _) => Level::TRANSACTIONS.to_vec(),
        (false, true) => MAIN_LEVELS.to_vec(),
        (false, false) => vec![Level::Linearizable],
    };
    if let Some(Required { decided_by: Requirement::Level(level), .. }) = required
        && !levels.contains(level)
    {
        levels.push(*level);
    }
    levels
}

/// Books define causal consistency in several ways. The row means the weakest, so it says when a
/// common one fails.
fn weak_sense(assessment: &Assessment<'_>, level: Level) -> &'static str {
    let is_weak = level == Level::Causal
        && !has_transactions(assessment)
        && assessment.report.decided(Level::CausalMemory) == Some(false);
    if is_weak { "in the weak sense; it is not causal memory, which some books mean" } else { "" }
}

/// The sentence for a violated level that does not simply follow from the violation that the report
/// explains.
fn own_violation(
    assessment: &Assessment<'_>,
    level: Level,
    explained: Option<&Violation>,
    budget: &Budget<'_>,
) -> Option<String> {
    let explained_level = explained.and_then(|violation| violation.level);
    if explained_level == Some(level) {
        return None;
    }
    // With times, linearizability has a violation of its own, such as a stale read.
    let has_own = level == Level::Linearizable && has_times(&assessment.recording.history);
    let follows = explained_level.is_some_and(|weaker| level.implies(weaker));
    if follows && !has_own || assessment.finding(level)?.algorithm.starts_with("implied") {
        return None;
    }
    Some(Violation::of_level(assessment, level, budget)?.sentence)
}

fn guarantee_row(title: String, verdict: &Verdict) -> Row {
    let note = match verdict {
        Verdict::Holds(_) => String::new(),
        Verdict::Violated(evidence) => evidence.reason.clone(),
        Verdict::Unknown(exhausted) => exhausted.progress.clone(),
    };
    Row { title, answer: answer(verdict), note }
}

pub(super) fn answer(verdict: &Verdict) -> &'static str {
    match verdict.decided() {
        Some(true) => "yes",
        Some(false) => "no",
        None => "unknown",
    }
}

/// Why a level is unknown, without the terms of the algorithms.
pub(super) fn why_unknown(history: &History, level: Level, exhausted: &Exhausted) -> String {
    let progress = &exhausted.progress;
    match exhausted.limit {
        Limit::NoSharedClock if level == Level::Eventual => {
            "the last reads differ, but the writes may still be on their way".to_owned()
        }
        // Only JSON lines can have times from a clock for each process.
        Limit::NoSharedClock if history.format == "synod" => {
            "the processes have no common clock".to_owned()
        }
        Limit::NoSharedClock => "the history has no times".to_owned(),
        Limit::AmbiguousReads => {
            "a value was written twice, so a read does not show which write it saw".to_owned()
        }
        Limit::Steps => format!("the search reached its limit of steps: {progress}"),
        Limit::Memory => format!("the search reached its limit of memory: {progress}"),
        Limit::Time => format!("the search reached its limit of time: {progress}"),
        Limit::Unsupported if progress.contains("is not a read, write") => {
            format!("not checked for these operations (model: {})", history.model.name())
        }
        Limit::Unsupported | Limit::Cancelled => progress.clone(),
    }
}

/// A note stands beside its answer if it fits there, and otherwise below. A sentence is said only
/// once.
fn render(rows: &[Row], explained: Option<&Violation>) -> String {
    let title_width = rows.iter().map(|row| width(&row.title)).max().unwrap_or_default();
    let mut said: Vec<&str> =
        explained.iter().map(|violation| violation.sentence.as_str()).collect();
    let mut text = String::new();
    for Row { title, answer, note } in rows {
        let start = format!("  {title:<title_width$}  {answer:<7}  ");
        let is_new = !note.is_empty() && !said.contains(&note.as_str());
        said.push(note);
        if is_new && width(&start) + width(note) <= COLUMNS {
            text += &format!("{start}{note}\n");
            continue;
        }
        text += start.trim_end();
        text.push('\n');
        if is_new {
            text += &hanging("      ", note, COLUMNS);
        }
    }
    text
}
