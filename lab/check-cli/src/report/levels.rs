//! The rows of a report: yes, no or unknown for each main level and each guarantee of the workload.

use synod_chart::text::{COLUMNS, hanging, width};
use synod_check::budget::Budget;
use synod_check::explain;
use synod_check::history::History;
use synod_check::verdict::{Exhausted, Limit, Property, Verdict};

use super::reason::Violation;
use super::{
    Checked, MAIN_LEVELS, Required, has_times, has_transactions, title, verdict, watch_name,
};

struct Row {
    title: String,
    answer: &'static str,
    note: String,
}

/// The rows, with a note where the reason below them does not explain an answer.
pub(super) fn rows(
    checked: &Checked<'_>,
    required: Option<&Required<'_>>,
    explained: Option<&Violation>,
    budget: &Budget<'_>,
) -> String {
    let history = checked.history;
    let mut rows = Vec::new();
    for level in shown_levels(checked, required) {
        let Some(verdict) = verdict(checked, level) else { continue };
        let title = match has_transactions(checked) {
            true => explain::branch(level, history),
            false => title(checked, level).to_owned(),
        };
        let note = match verdict {
            Verdict::Holds(_) => weak_sense(checked, level).to_owned(),
            Verdict::Violated(_) => {
                own_violation(checked, level, explained, budget).unwrap_or_default()
            }
            Verdict::Unknown(exhausted) => why_unknown(history, level, exhausted),
        };
        rows.push(Row { title, answer: answer(verdict), note });
    }
    for finding in &checked.report.guarantees {
        let title = finding.property.title();
        let is_required = required.is_some_and(|required| required.decided_by == finding.property);
        if finding.property != Property::ReadUncommitted
            || is_required && !has_transactions(checked)
        {
            rows.push(guarantee_row(title.to_owned(), &finding.verdict));
        } else if has_transactions(checked) {
            rows.push(guarantee_row(format!("        └ {title}"), &finding.verdict));
        }
    }
    let watches = &checked.report.watch;
    if !watches.is_empty() && watches.iter().all(|finding| finding.verdict.decided() == Some(true))
    {
        rows.push(guarantee_row("watch guarantees".to_owned(), &Verdict::holds()));
    }
    for finding in watches.iter().filter(|finding| finding.verdict.decided() != Some(true)) {
        // A required guarantee has its row above.
        if checked.report.guarantees.iter().any(|other| other.property == finding.property) {
            continue;
        }
        rows.push(guarantee_row(
            format!("watch: {}", watch_name(finding.property)),
            &finding.verdict,
        ));
    }
    render(&rows, explained)
}

/// The main levels of this kind of history, and the required level.
fn shown_levels(checked: &Checked<'_>, required: Option<&Required<'_>>) -> Vec<Property> {
    let mut levels = match (has_transactions(checked), checked.history.has_model()) {
        (true, _) => Property::TRANSACTIONS.to_vec(),
        (false, true) => MAIN_LEVELS.to_vec(),
        (false, false) => vec![Property::Linearizable],
    };
    if let Some(Required { decided_by: level, .. }) = required
        && level.is_level()
        && !levels.contains(level)
    {
        levels.push(*level);
    }
    levels
}

/// Books define causal consistency in several ways. The row means the weakest, so it says when a
/// common one fails.
fn weak_sense(checked: &Checked<'_>, level: Property) -> &'static str {
    let is_weak = level == Property::Causal
        && !has_transactions(checked)
        && checked.report.decided(Property::CausalMemory) == Some(false);
    if is_weak { "in the weak sense; it is not causal memory, which some books mean" } else { "" }
}

/// The sentence for a violated level that does not simply follow from the violation that the report
/// explains.
fn own_violation(
    checked: &Checked<'_>,
    level: Property,
    explained: Option<&Violation>,
    budget: &Budget<'_>,
) -> Option<String> {
    let explained_level = explained.and_then(|violation| violation.level);
    if explained_level == Some(level) {
        return None;
    }
    // With times, linearizability has a violation of its own, such as a stale read.
    let has_own = level == Property::Linearizable && has_times(checked.history);
    let follows = explained_level.is_some_and(|weaker| level.implies(weaker));
    if follows && !has_own || checked.report.finding(level)?.algorithm.starts_with("implied") {
        return None;
    }
    Some(Violation::of_level(checked, level, budget)?.sentence)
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
pub(super) fn why_unknown(history: &History, level: Property, exhausted: &Exhausted) -> String {
    let progress = &exhausted.progress;
    match exhausted.limit {
        Limit::NoSharedClock if level == Property::Eventual => {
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
        Limit::OpenOperations => {
            "more than 1,024 operations were in progress or had timed out".to_owned()
        }
        Limit::NotRequired => "not required; run without --require to check it".to_owned(),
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
