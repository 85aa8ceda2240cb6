//! The result of one run of `synod test`: the verdict, what the faults did, and the figures.
//!
//! A subject returns an [`Outcome`]. `report` formats it for the terminal, and `page` as the run's
//! page. All times count from the start of the run, as in the [`EventLog`].

use std::time::Duration;

use hdrhistogram::Histogram;
use serde::Serialize;
use serde_json::{Value, json};

use crate::events::EventLog;
use crate::schedule::Fault;

/// Whether the subject behaved correctly.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Validity {
    /// The subject behaved correctly.
    Valid,
    /// The run shows too little, or the checker reached a limit.
    Unknown,
    /// The subject misbehaved. The word names the class of failure, such as `crash`. `--shrink`
    /// repeats a failed run with fewer faults, and uses the class to recognize the same failure.
    Invalid(&'static str),
}

/// The verdict on a run.
#[derive(Clone, Debug)]
pub struct TrialVerdict {
    /// Whether the run has passed. It decides the exit status.
    pub validity: Validity,
    /// The reason, as one sentence. It has no final period, because clauses may be appended.
    pub sentence: String,
    /// Further lines: the operations that prove it, or a node's last output.
    pub evidence: String,
    /// The time of the failure, if there is one and its time is known. An unknown verdict may have
    /// a time too, such as when a server failed to recover.
    pub at: Option<Duration>,
    /// The operations that prove a violation. The page links each to the events that concern it.
    pub operations: Vec<CitedOperation>,
}

/// An operation that a verdict names as evidence.
#[derive(Clone, Debug)]
pub struct CitedOperation {
    /// The operation in words, such as "process c7@n2 added 6".
    pub text: String,
    /// When the client sent the request.
    pub invoked: Duration,
    /// When the reply arrived. An operation whose outcome is unknown has no such time, and repeats
    /// `invoked` here.
    pub completed: Duration,
    /// For each write of the operation, its key (if it has one) and its value: `[["3", "7"]]` for a
    /// write of 7 to the key 3, and `[["7"]]` for adding 7 to a set. The page shows the messages
    /// that contain all words of a write, because they show how that write was replicated.
    pub written: Vec<Vec<String>>,
}

impl TrialVerdict {
    /// A verdict without evidence or time.
    pub fn new(validity: Validity, sentence: impl Into<String>) -> TrialVerdict {
        TrialVerdict {
            validity,
            sentence: sentence.into(),
            evidence: String::new(),
            at: None,
            operations: Vec::new(),
        }
    }

    /// Whether the subject misbehaved. An unknown verdict is neither valid nor invalid.
    pub fn is_invalid(&self) -> bool {
        matches!(self.validity, Validity::Invalid(_))
    }

    /// The verdict in one line, such as "Valid: linearizable".
    pub fn headline(&self) -> String {
        let word = match self.validity {
            Validity::Valid => "Valid",
            Validity::Unknown => "Unknown",
            Validity::Invalid(_) => "Invalid",
        };
        format!("{word}: {}", self.sentence)
    }
}

/// A fault as it was injected.
#[derive(Clone, Debug)]
pub struct InjectedFault {
    /// The kind and any shape, from [`Fault::title`]: `kill`, or `partition:halves`.
    pub title: String,
    /// The row of the affected node in the [`EventLog`], and so on the page, which draws each node
    /// in a row of its own. It is `None` if the fault hit several nodes or none.
    pub row: Option<usize>,
    /// What the fault hit and why, such as "n1 (the busiest)". It starts with "no node" if the
    /// fault found no target.
    pub target: String,
    /// When the fault started. That is later than planned if it waited for an event, such as the
    /// election of a new leader.
    pub from: Duration,
    /// When the fault was undone.
    pub to: Duration,
    /// What the fault did, such as "dropped 14 messages"; `None` if it had no effect.
    pub effect: Option<String>,
    /// The fault's entry in the schedule.
    pub planned: Fault,
    /// The requests that each node got during the fault, for all nodes of the run. The list is
    /// empty until the module `coverage` assesses the fault after the run.
    pub nodes: Vec<NodeRequests>,
    /// What the fault failed to test, such as a failover, each with advice on what to change.
    /// `coverage` fills this in too.
    pub shortcomings: Vec<String>,
}

/// The requests that one node got during a fault.
#[derive(Clone, Debug, Default, Serialize)]
pub struct NodeRequests {
    /// The node's name, such as `n1`.
    pub node: String,
    /// Whether the node was down at any time during the fault.
    pub down: bool,
    /// The requests that change nothing.
    pub reads: RequestCounts,
    /// The requests that may change data, including transactions with any write.
    pub writes: RequestCounts,
}

/// How many requests were sent during a fault, and how many of them were answered before it ended.
///
/// A later reply says nothing about what the node could do during the fault. Such a request counts
/// only in `sent`, as does one with an unknown outcome, so `sent` may exceed `ok + refused`.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub struct RequestCounts {
    /// All requests.
    pub sent: u64,
    /// The successful requests.
    pub ok: u64,
    /// The requests that got an error which promises that they had no effect.
    pub refused: u64,
}

/// A measurement of a run, in one form for people and one for programs.
#[derive(Clone, Debug)]
pub struct Figure {
    /// The field in `results.json`. The report derives its label from it: `stable_latency` becomes
    /// "Stable latency".
    pub name: &'static str,
    /// The lines after that label.
    pub lines: Vec<String>,
    /// The value of that field.
    pub json: Value,
}

/// Everything that is reported of a run.
pub struct Outcome {
    /// The verdict. If several things went wrong, it names the worst.
    pub verdict: TrialVerdict,
    /// The faults, ordered by their start.
    pub faults: Vec<InjectedFault>,
    /// The measurements, in the order of the report.
    pub figures: Vec<Figure>,
    /// What the user should know although it does not change the verdict.
    pub warnings: Vec<String>,
    /// The events for the page.
    pub events: EventLog,
}

/// A histogram of durations in microseconds, exact to three significant digits.
#[derive(Clone, Debug)]
pub struct Latencies(Histogram<u64>);

impl Default for Latencies {
    fn default() -> Latencies {
        Latencies(Histogram::new(3).expect("three significant digits are supported"))
    }
}

impl Latencies {
    /// The reported quantiles, each with its name in the report and in `results.json`.
    const QUANTILES: [(&'static str, f64); 4] =
        [("median", 0.5), ("p95", 0.95), ("p99", 0.99), ("max", 1.0)];

    /// Adds a duration.
    pub fn record(&mut self, latency: Duration) {
        // The histogram grows as needed, so no duration of a run is refused as too large.
        _ = self.0.record(latency.as_micros() as u64);
    }

    /// Whether nothing was recorded.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The name of each reported quantile, and its value in milliseconds.
    fn milliseconds(&self) -> [(&'static str, f64); 4] {
        Latencies::QUANTILES
            .map(|(name, quantile)| (name, self.0.value_at_quantile(quantile) as f64 / 1e3))
    }

    /// The quantiles for the report: "median 0.4 ms, p95 2.1 ms, p99 15.0 ms, max 230 ms". If
    /// nothing was recorded they are all 0, which looks like a fast run, so check `is_empty` first.
    pub fn text(&self) -> String {
        let mut quantiles = Vec::new();
        for (name, milliseconds) in self.milliseconds() {
            // From 100 ms, a decimal would be a fourth digit, which the histogram does not keep.
            let decimals = if milliseconds < 100.0 { 1 } else { 0 };
            quantiles.push(format!("{name} {milliseconds:.decimals$} ms"));
        }
        quantiles.join(", ")
    }

    /// The quantiles in milliseconds, as an object; null if nothing was recorded.
    pub fn json(&self) -> Value {
        if self.is_empty() {
            return Value::Null;
        }
        self.milliseconds().into_iter().map(|(name, time)| (name, json!(time))).collect()
    }
}

/// A count with a noun that has a regular plural: "1 message", "2 messages".
pub fn counted(count: u64, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}
