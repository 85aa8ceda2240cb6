//! Renders a run of real processes as the HTML page that simulated runs use. Such a run has named
//! rows and log lines, but no roles or leaders. All times count from the start of the run.

use std::time::Duration;

use serde_json::json;

use super::{Columns, fill};

/// The kinds of events.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A message that arrived.
    Message,
    /// A message that was lost.
    Lost,
    /// A client's operation completes.
    Operation,
    /// A line of a process's standard error.
    Stderr,
    /// A fault starts.
    Fault,
    /// Anything else.
    Note,
    /// The violation.
    Violation,
}

/// The names of [`Kind`]. `data.js` relies on the positions of the first three and the last.
const KINDS: [&str; 7] = ["message", "lost", "operation", "stderr", "fault", "note", "violation"];

/// A message, or a mark on one row.
#[derive(Clone, Debug)]
pub struct Event {
    /// When it happened or was sent.
    pub at: Duration,
    /// Its kind.
    pub kind: Kind,
    /// Its row, or the sender's; `None` for the whole cluster.
    pub row: Option<usize>,
    /// The receiver's row.
    pub to: Option<usize>,
    /// How long a message was in flight.
    pub took: Duration,
    /// Its text.
    pub text: String,
}

/// The duration of a fault.
#[derive(Clone, Debug)]
pub struct Period {
    /// Its row; `None` for the whole cluster.
    pub row: Option<usize>,
    /// Its start.
    pub from: Duration,
    /// Its end.
    pub to: Duration,
    /// Its label.
    pub name: String,
}

/// A recorded run of real processes.
#[derive(Clone, Debug)]
pub struct ExternalRun {
    /// The command that repeats the run.
    pub command: String,
    /// The heading.
    pub verdict: String,
    /// The text below the heading.
    pub evidence: String,
    /// Whether the run is valid, if that is known.
    pub valid: Option<bool>,
    /// The time of the violation.
    pub violation: Option<Duration>,
    /// Sentences about the run, some with the period that a click shows.
    pub story: Vec<(String, Option<(Duration, Duration)>)>,
    /// The names of the rows.
    pub rows: Vec<String>,
    /// Row, start and end of each time that a process was down, in the order of time.
    pub downtimes: Vec<(usize, Duration, Duration)>,
    /// The faults, by their start.
    pub faults: Vec<Period>,
    /// The events, in any order.
    pub events: Vec<Event>,
}

impl ExternalRun {
    /// Renders the run as one HTML page that works offline.
    #[must_use]
    pub fn page(mut self) -> String {
        let nanos = |time: Duration| time.as_nanos() as u64;
        // The page numbers rows from 1, and 0 stands for the whole cluster.
        let row = |row: Option<usize>| row.map_or(0, |row| row as u64 + 1);
        self.events.sort_by_key(|event| event.at);
        let mut columns = Columns::default();
        for event in &self.events {
            let rows = (row(event.row), row(event.to));
            columns.push(nanos(event.at), event.kind as u64, rows, nanos(event.took), &event.text);
        }
        let ends = self
            .events
            .iter()
            .map(|event| event.at + event.took)
            .chain(self.faults.iter().map(|fault| fault.to));
        let end = ends.max().unwrap_or_default();
        // The page draws a row's line while it has a role, and shows the gaps as downtime.
        let mut uptimes = Vec::new();
        for number in 0..self.rows.len() {
            let downtimes = self.downtimes.iter().filter(|(row, ..)| *row == number);
            let mut since = Duration::ZERO;
            for (from, to) in downtimes.map(|(_, from, to)| (*from, *to)).chain([(end, end)]) {
                uptimes.push(json!([number + 1, nanos(since), nanos(from), 0, "", ""]));
                since = to;
            }
        }
        let story = self
            .story
            .iter()
            .map(|(text, time)| json!([text, time.map(|(from, to)| [nanos(from), nanos(to)])]));
        let faults = self
            .faults
            .iter()
            .map(|fault| json!([row(fault.row), nanos(fault.from), nanos(fault.to), fault.name]));
        let mut data = json!({
            "command": self.command,
            "verdict": self.verdict,
            "evidence": self.evidence,
            "valid": self.valid,
            "violation": self.violation.map(nanos),
            "story": story.collect::<Vec<_>>(),
            "nodes": self.rows,
            "end": nanos(end),
            "leaders": false,
            "reigns": [],
            "standings": uptimes,
            "faults": faults.collect::<Vec<_>>(),
            "kinds": KINDS,
            "complete": true,
        });
        columns.add_to(&mut data);
        fill(&data)
    }
}
