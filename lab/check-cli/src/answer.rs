//! The report of `synod check` for another command that has recorded a history, such as
//! `synod demo check`.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::bail;
use synod_check::budget::Budget;
use synod_check::formats::Reader;
use synod_check::history::History;
use synod_check::verdict::{Exhausted, Limit, Property, Verdict};
use synod_check::{Wanted, check};

use crate::report::{Checked, Report, Style};

/// The search steps for each level and key. The caller waits for the answer, so a hard history gets
/// "unknown".
const STEPS: u64 = 5_000_000;

/// The report on a history. It refers to an operation by its line, counted from 1.
pub struct Answer {
    /// The text for the user.
    pub text: String,
    /// The operations that the text lists, in the order in which it numbers them.
    pub cited_lines: Vec<u32>,
    /// The read that the text blames, if there is one.
    pub blamed_line: Option<u32>,
}

/// Checks a history of a live store, and returns the answer in one line, the four levels, and the
/// reason.
///
/// The caller has compared the store's replicas, and says whether they `have_converged`. In JSON
/// lines, an operation may have a field `note`, which the text shows in brackets after that
/// operation.
///
/// # Errors
/// If the text is not exactly one history.
pub fn answer(history: &str, have_converged: bool) -> anyhow::Result<Answer> {
    let histories = Reader::default().read_all(history.as_bytes(), "history")?;
    let [recorded] = &histories[..] else {
        bail!("expected one history, but found {}", histories.len())
    };
    let budget = Budget { steps_max: STEPS, ..Budget::default() };
    let mut checked = Checked { history: recorded, report: check(recorded, Wanted::All, &budget) };
    // The checker judges this level by the last reads, which a user may have made long before the
    // replicas converged. Only a value that nobody wrote stays a violation.
    if !has_invented_value(recorded) {
        for finding in &mut checked.report.findings {
            if finding.property == Property::Eventual {
                finding.verdict = eventual_verdict(have_converged);
            }
        }
    }
    let style = Style { notes: Some(notes(history)), ..Style::default() };
    let report = Report::new(&checked, None, &style, &budget);
    let line = |operation: u32| recorded.operations[operation as usize].line;
    Ok(Answer {
        text: report.text(),
        cited_lines: report.cited().iter().copied().map(line).collect(),
        blamed_line: report.culprit().map(line),
    })
}

fn eventual_verdict(have_converged: bool) -> Verdict {
    if have_converged {
        return Verdict::holds();
    }
    let progress = "not all members are known to hold the same values yet".to_owned();
    Verdict::Unknown(Exhausted { limit: Limit::Unsupported, progress })
}

/// Whether a read has returned a value that its key never had.
fn has_invented_value(history: &History) -> bool {
    let operations = &history.operations;
    let written: BTreeSet<_> =
        operations.iter().filter_map(|write| Some((write.key, write.value_written()?))).collect();
    operations.iter().any(|read| {
        read.value_read()
            .is_some_and(|value| value != history.initial && !written.contains(&(read.key, value)))
    })
}

/// The notes of the operations, by line.
fn notes(history: &str) -> BTreeMap<u32, String> {
    let mut notes = BTreeMap::new();
    for (number, line) in (1..).zip(history.lines()) {
        if let Ok(operation) = serde_json::from_str::<serde_json::Value>(line)
            && let Some(note) = operation["note"].as_str()
        {
            notes.insert(number, note.to_owned());
        }
    }
    notes
}
