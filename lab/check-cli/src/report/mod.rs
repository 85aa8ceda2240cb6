//! The report of `synod check` for people: the answer in one line, then the levels, then the
//! reason.
//!
//! `headline` words the answer, `levels` the rows, and `reason` the violation. `details` adds every
//! other level.

mod details;
mod headline;
mod levels;
mod reason;

use std::collections::BTreeMap;

use synod_chart::text::{COLUMNS, hanging, paragraph};
use synod_check::budget::Budget;
use synod_check::history::{Clock, History, Skipped, is_transactional};
use synod_check::verdict::{self, Limit, Property, Verdict};

use reason::Violation;

/// The four levels that a report of single operations shows, from strong to weak.
const MAIN_LEVELS: [Property; 4] =
    [Property::Linearizable, Property::Sequential, Property::Causal, Property::Eventual];

/// A history with the checker's report on it.
pub(crate) struct Checked<'a> {
    pub(crate) history: &'a History,
    pub(crate) report: verdict::Report,
}

/// How much a report says.
#[derive(Default)]
pub(crate) struct Style {
    /// Whether the first line starts with the name of the history.
    pub(crate) is_named: bool,
    /// Whether the reason lists all its operations and steps.
    pub(crate) explains: bool,
    /// The caller's notes by line. They replace the line numbers, which the user of another command
    /// never sees.
    pub(crate) notes: Option<BTreeMap<u32, String>>,
}

/// What `--require` asked for, and the answer.
pub(crate) struct Required<'a> {
    /// The name that was given, if it is one of Elle's names that the checker derives from its own
    /// levels.
    pub(crate) derived_name: Option<&'a str>,
    /// The requirement whose verdict gave the answer.
    pub(crate) decided_by: Property,
    pub(crate) holds: Option<bool>,
}

/// The report on one history.
pub(crate) struct Report<'a> {
    checked: &'a Checked<'a>,
    required: Option<&'a Required<'a>>,
    style: &'a Style,
    /// Its deadline also limits the search for small counter-examples.
    budget: &'a Budget<'a>,
    /// The violation that the reason explains.
    violation: Option<Violation>,
}

impl<'a> Report<'a> {
    pub(crate) fn new(
        checked: &'a Checked<'a>,
        required: Option<&'a Required<'a>>,
        style: &'a Style,
        budget: &'a Budget<'a>,
    ) -> Self {
        let violation =
            Violation::most_telling(checked, required.map(|required| required.decided_by), budget);
        Report { checked, required, style, budget, violation }
    }

    /// The answer, the levels, the warnings and the reason.
    pub(crate) fn text(&self) -> String {
        let mut answer = headline::of(self.checked);
        let mut overall = String::new();
        if let Some(required) = self.required {
            overall = paragraph(&format!("overall: {answer}"));
            // The headline names only the caveat of linearizability.
            if let Some(caveat) = self.checked.report.caveat(required.decided_by)
                && required.holds.is_none()
                && !answer.contains(caveat)
            {
                overall += &paragraph(&format!("unknown, because {caveat}"));
            }
            answer = headline::of_requirement(self.checked, required);
        }
        if self.style.is_named {
            answer = format!("{}: {answer}", self.checked.history.name);
        }
        let reason = match &self.violation {
            Some(violation) => violation.text(self.checked.history, self.style),
            None => reason::valid_order(self.checked, self.style),
        };
        let rows = levels::rows(self.checked, self.required, self.violation.as_ref(), self.budget);
        let parts = [paragraph(&answer) + &overall, rows, self.warnings(), reason];
        let parts: Vec<String> = parts.into_iter().filter(|part| !part.is_empty()).collect();
        parts.join("\n")
    }

    /// The operations that the reason lists, in the order in which it numbers them.
    pub(crate) fn cited(&self) -> &[u32] {
        match &self.violation {
            Some(violation) => &violation.evidence.operations,
            None => reason::proving_order(self.checked),
        }
    }

    /// The read that the reason blames, if there is one.
    pub(crate) fn culprit(&self) -> Option<u32> {
        self.violation.as_ref()?.culprit(self.checked.history)
    }

    fn warnings(&self) -> String {
        let mut text = String::new();
        for warning in &self.checked.report.warnings {
            let has_line = warning.line > 0 && self.style.notes.is_none();
            let line = if has_line { format!("line {}: ", warning.line) } else { String::new() };
            let more = if warning.count > 1 {
                format!(" (and {} more)", warning.count - 1)
            } else {
                String::new()
            };
            text += &hanging("warning: ", &format!("{line}{}{more}", warning.message), COLUMNS);
        }
        text
    }

    /// How the input was read, because another reading may have another answer, and the flags that
    /// would help.
    pub(crate) fn footer(&self, with_details: bool) -> String {
        let history = self.checked.history;
        let mut size = format!(
            "{} of {}",
            counted(history.operations.len(), "operation", "operations"),
            counted(history.processes.len(), "process", "processes"),
        );
        let unanswered = history.unanswered();
        if unanswered > 0 {
            size += &format!(", {unanswered} without a response");
        }
        let mut lines = vec![format!("{size} (format: {})", history.format)];
        let Skipped { nemesis, notes, ignored } = history.skipped;
        let skipped = [
            (nemesis, "event of the nemesis", "events of the nemesis"),
            (notes, "note", "notes"),
            (ignored, "ignored entry", "ignored entries"),
        ];
        let skipped = skipped.into_iter().filter(|(count, ..)| *count > 0);
        let skipped: Vec<String> =
            skipped.map(|(count, one, many)| counted(count as usize, one, many)).collect();
        if !skipped.is_empty() {
            lines.push(format!("skipped: {}", skipped.join(", ")));
        }
        // Textbook notation has one model only.
        if history.format != "textbook" {
            lines.push(format!("read as: {}; override with --model", history.read_as()));
        }
        if let Some(initial) = history.assumed_initial() {
            lines.push(format!("initial value: {initial} (assumed; override with --initial)"));
        }
        let linearizable = verdict(self.checked, Property::Linearizable);
        if history.format == "textbook"
            && linearizable.is_some_and(|verdict| lacks(verdict, Limit::NoSharedClock))
        {
            lines.push(
                "to decide linearizability, give each operation a start and an end: w(x,1)[0,10]"
                    .to_owned(),
            );
        }
        for (limit, flag) in [
            (Limit::Steps, "--steps-max"),
            (Limit::Memory, "--memory-max"),
            (Limit::Time, "--time-max"),
        ] {
            if self.checked.report.findings.iter().any(|finding| lacks(&finding.verdict, limit)) {
                lines.push(format!("to search further, raise {flag}"));
            }
        }
        if !with_details {
            lines.push("--details shows all levels and the algorithms".to_owned());
        }
        let footer: String = lines.iter().map(|line| hanging("  ", line, COLUMNS)).collect();
        if with_details {
            format!("\n{}\n{footer}", details::table(self.checked))
        } else {
            format!("\n{footer}")
        }
    }
}

/// Whether the verdict is unknown because of this limit.
fn lacks(verdict: &Verdict, limit: Limit) -> bool {
    matches!(verdict, Verdict::Unknown(exhausted) if exhausted.limit == limit)
}

fn verdict<'a>(checked: &'a Checked<'_>, level: Property) -> Option<&'a Verdict> {
    checked.report.finding(level).map(|finding| &finding.verdict)
}

/// Whether the history is judged by the isolation levels of transactions, in place of the four main
/// levels.
fn has_transactions(checked: &Checked<'_>) -> bool {
    checked.history.has_model() && is_transactional(checked.history.model)
}

/// Whether the times of the history's operations can be compared. If not, a report says nothing
/// about time.
fn has_times(history: &History) -> bool {
    history.clock == Clock::Shared
}

/// The name of a level. For single operations, weak causal consistency goes by its everyday name.
fn title(checked: &Checked<'_>, level: Property) -> &'static str {
    match level {
        _ if has_transactions(checked) => level.title_in(checked.history.model),
        Property::Causal => "causally consistent",
        _ => level.title(),
    }
}

/// The name of a guarantee of watches or leases, as `--require` takes it.
fn watch_name(guarantee: Property) -> String {
    guarantee.name().replace('_', "-")
}

fn counted(count: usize, one: &str, many: &str) -> String {
    format!("{count} {}", if count == 1 { one } else { many })
}
