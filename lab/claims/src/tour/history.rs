//! A history as a stop shows it: in textbook notation and as a picture, with the offending reads
//! marked.

use std::fmt::Write as _;

use anyhow::Result;
use synod_chart::{Axis, Chart, Color};
use synod_check::Wanted;
use synod_check::budget::Budget;
use synod_check::formats::Reader;
use synod_check::verdict::{Property, Report};

use super::pictures;

/// The clients of a history.
pub(super) const CLIENTS: [&str; 3] = ["P1", "P2", "P3"];

/// An answered operation.
pub(super) struct Step {
    pub(super) client: usize,
    pub(super) is_write: bool,
    pub(super) key: char,
    /// 0 for a key that does not exist.
    pub(super) value: u64,
    /// Start and end, since the start of the history.
    pub(super) ms: [u64; 2],
}

impl Step {
    fn notation(&self) -> String {
        let Step { key, value, ms: [start, end], .. } = self;
        format!("{}({key},{value})[{start},{end}]", if self.is_write { "write" } else { "read" })
    }
}

/// Operations that ran one after the other, with the checker's verdicts.
pub(super) struct Judged {
    pub(super) steps: Vec<Step>,
    pub(super) report: Report,
    /// The positions of the reads that break a level.
    offenders: Vec<usize>,
}

impl Judged {
    /// Judges a history, and finds the reads that break the first violated one of `levels`.
    pub(super) fn new(steps: Vec<Step>, levels: &[Property]) -> Result<Judged> {
        let report = check(&steps)?;
        let offenders = match levels.iter().find(|level| report.decided(**level) == Some(false)) {
            None => Vec::new(),
            // Convergence is about the end only, where the final reads contradict each other.
            Some(Property::Eventual) => (0..CLIENTS.len())
                .filter_map(|client| {
                    steps.iter().rposition(|step| step.client == client && !step.is_write)
                })
                .collect(),
            Some(level) => vec![first_offender(&steps, *level)?],
        };
        Ok(Judged { steps, report, offenders })
    }

    /// The history in textbook notation. A comment below each offending read points at it.
    pub(super) fn text(&self, remark: &str) -> String {
        notation(&self.steps, &self.offenders, remark)
    }

    pub(super) fn has_offender(&self) -> bool {
        !self.offenders.is_empty()
    }

    /// A row for each client, and a column for each operation.
    pub(super) fn timeline(&self) -> Chart {
        let clients = self.steps.iter().map(|step| step.client + 1).max().unwrap_or(0);
        let x = Axis::linear(0.0..self.steps.len() as f64);
        let y = Axis::rows(CLIENTS[..clients].iter().copied());
        let mut chart = Chart::new(&notation(&self.steps, &[], ""), pictures::size(clients), x, y);
        for (position, step) in self.steps.iter().enumerate() {
            let left = position as f64;
            let top = step.client as f64;
            let mut color = if step.is_write { Color::Amber } else { Color::Blue };
            if self.offenders.contains(&position) {
                color = Color::Red;
                let right = left + 0.98;
                let bottom = top + 0.9;
                chart.line(
                    color,
                    [
                        (left, bottom),
                        (left, top + 0.08),
                        (right, top + 0.08),
                        (right, bottom),
                        (left, bottom),
                    ],
                );
            }
            chart.bar(color, left + 0.06..left + 0.92, top + 0.62..top + 0.8);
            let verb = if step.is_write { 'w' } else { 'r' };
            chart.label((left, top + 0.35), &format!("{verb}({},{})", step.key, step.value));
        }
        chart
    }
}

/// The position of the operation with which the history first breaks a level. The whole history
/// must break it.
fn first_offender(steps: &[Step], level: Property) -> Result<usize> {
    let last = steps.len() - 1;
    for position in 0..last {
        if check(&steps[..=position])?.decided(level) == Some(false) {
            return Ok(position);
        }
    }
    Ok(last)
}

/// The checker reads the notation that is shown, so `synod check` gives a reader the same verdicts.
fn check(steps: &[Step]) -> Result<Report> {
    let text = notation(steps, &[], "");
    let history = Reader::default().read_all(text.as_bytes(), "tour")?.remove(0);
    Ok(synod_check::check(&history, Wanted::All, &Budget::default()))
}

fn notation(steps: &[Step], marked: &[usize], remark: &str) -> String {
    let mut out = String::new();
    for (client, name) in CLIENTS.iter().enumerate() {
        let mut line = String::new();
        let mut pointer = String::new();
        for (position, step) in steps.iter().enumerate().filter(|(_, step)| step.client == client) {
            line += &if line.is_empty() { format!("{name}: ") } else { " -> ".to_owned() };
            let operation = step.notation();
            if marked.contains(&position) {
                pointer = format!(
                    "{:indent$}{} {remark}\n",
                    "#",
                    "^".repeat(operation.len()),
                    indent = line.len()
                );
            }
            line += &operation;
        }
        if !line.is_empty() {
            let _ = write!(out, "{line}\n{pointer}");
        }
    }
    out
}
