//! The result of one run: the verdict, what the faults did, and the figures.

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
    /// The subject misbehaved. The word names the class of failure, such as `crash`; shrinking
    /// keeps to that class.
    Invalid(&'static str),
}

/// The verdict on a run.
#[derive(Clone, Debug)]
pub struct TrialVerdict {
    /// Valid, invalid or unknown.
    pub validity: Validity,
    /// The reason, as one sentence without a final period.
    pub sentence: String,
    /// Further lines: the operations that prove it, or a node's last output.
    pub evidence: String,
    /// The time of the violation, on the clock of the [`EventLog`].
    pub at: Option<Duration>,
    /// The operations that prove a violation.
    pub operations: Vec<CitedOperation>,
}

/// An operation that a verdict names.
#[derive(Clone, Debug)]
pub struct CitedOperation {
    /// "process c7@n2 added 6".
    pub text: String,
    /// Its start, on the clock of the [`EventLog`].
    pub invoked: Duration,
    /// Its end; its start if the outcome is unknown.
    pub completed: Duration,
    /// For each of its writes the key, if it has one, and the value.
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

    /// Whether the run failed.
    pub fn is_invalid(&self) -> bool {
        matches!(self.validity, Validity::Invalid(_))
    }

    /// "Invalid: " and the sentence.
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
    /// Its kind and shape, from [`Fault::title`].
    pub title: String,
    /// The row of its node in the [`EventLog`], if it concerns one node.
    pub row: Option<usize>,
    /// What it hit: "n1 (sent the most)".
    pub target: String,
    /// Its start, on the clock of the [`EventLog`].
    pub from: Duration,
    /// Its end.
    pub to: Duration,
    /// What it did, such as "dropped 14 messages"; `None` if it had no effect.
    pub effect: Option<String>,
    /// Its entry in the schedule.
    pub planned: Fault,
    /// What each node was asked meanwhile.
    pub nodes: Vec<NodeRequests>,
    /// What it failed to test, each with what to change.
    pub shortcomings: Vec<String>,
}

/// The requests that one node got during a fault.
#[derive(Clone, Debug, Default, Serialize)]
pub struct NodeRequests {
    /// The node's name.
    pub node: String,
    /// Whether the node was down for some of the time.
    pub down: bool,
    /// The requests that change nothing.
    pub reads: RequestCounts,
    /// The other requests.
    pub writes: RequestCounts,
}

/// How many requests were sent during a fault, and how they had ended when the fault did. The rest
/// had no reply yet, or an unknown outcome.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub struct RequestCounts {
    /// All requests.
    pub sent: u64,
    /// The successful requests.
    pub ok: u64,
    /// The requests that certainly had no effect.
    pub refused: u64,
}

/// A measurement of a run.
#[derive(Clone, Debug)]
pub struct Figure {
    /// Its field in JSON. With spaces for underscores it is the label in the report.
    pub name: &'static str,
    /// Its lines in the report.
    pub lines: Vec<String>,
    /// Its value in JSON.
    pub json: Value,
}

/// Everything that is reported of a run.
pub struct Outcome {
    /// The verdict.
    pub verdict: TrialVerdict,
    /// The faults, by their start.
    pub faults: Vec<InjectedFault>,
    /// The measurements.
    pub figures: Vec<Figure>,
    /// What the user should know although it does not change the verdict.
    pub warnings: Vec<String>,
    /// The events for the page.
    pub events: EventLog,
}

/// A distribution of durations.
#[derive(Clone, Debug)]
pub struct Latencies(Histogram<u64>);

impl Default for Latencies {
    fn default() -> Latencies {
        Latencies(Histogram::new(3).expect("three significant digits are supported"))
    }
}

impl Latencies {
    const QUANTILES: [(&'static str, f64); 4] =
        [("median", 0.5), ("p95", 0.95), ("p99", 0.99), ("max", 1.0)];

    /// Adds a duration.
    pub fn record(&mut self, latency: Duration) {
        // The histogram grows as needed.
        _ = self.0.record(latency.as_micros() as u64);
    }

    /// Whether nothing was recorded.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    fn milliseconds(&self) -> [(&'static str, f64); 4] {
        Latencies::QUANTILES
            .map(|(name, quantile)| (name, self.0.value_at_quantile(quantile) as f64 / 1e3))
    }

    /// "median 0.4 ms, p95 ...".
    pub fn text(&self) -> String {
        self.milliseconds()
            .map(|(name, time)| format!("{name} {time:.*} ms", usize::from(time < 100.0)))
            .join(", ")
    }

    /// The same quantiles in milliseconds; null if there are none.
    pub fn json(&self) -> Value {
        if self.is_empty() {
            return Value::Null;
        }
        self.milliseconds().into_iter().map(|(name, time)| (name, json!(time))).collect()
    }
}

/// "1 message", "2 messages".
pub fn counted(count: u64, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}
