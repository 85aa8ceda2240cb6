//! The results of a run as text, JSON and a section of an HTML page.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::time::Duration;

use serde_json::{Value, json};
use synod_rig::usage::Usage;

use crate::drive::Outcome;
use crate::html::Chapter;
use crate::measure::Meter;
use crate::plan::{Choice, Kind, Pace, Plan};
use crate::units::{each_second, micros, short};
use crate::watch::{WatchOutcome, WatchPlan};

/// The reported percentiles.
pub const PERCENTILES: [f64; 6] = [50.0, 90.0, 95.0, 99.0, 99.9, 99.99];

/// A run with its parameters and its cost.
#[derive(Clone, Debug)]
pub struct Report {
    /// The parameters.
    pub plan: Plan,
    /// The result.
    pub outcome: Outcome,
    /// The resources used by the server processes, if known.
    pub used: Option<Usage>,
}

/// Appends a line with the percentiles and the maximum; nothing without measurements.
pub(crate) fn latencies(out: &mut String, name: &str, meter: &Meter) {
    if meter.succeeded() > 0 {
        let told =
            PERCENTILES.map(|percent| format!("p{percent} {}", short(meter.percentile(percent))));
        let max = Duration::from_nanos(meter.latencies.max());
        let _ = writeln!(out, "  {name}: {}, max {}", told.join(", "), short(max));
    }
}

pub(crate) fn percentiles(meter: &Meter) -> Value {
    let told = |percent: &f64| (format!("p{percent}"), json!(micros(meter.percentile(*percent))));
    Value::Object(PERCENTILES.iter().map(told).collect())
}

/// The servers' CPU time per request.
fn cpu_for_each(used: Option<Usage>, count: u64) -> Option<Duration> {
    let cpu = used?.cpu.as_secs_f64();
    (count > 0).then(|| Duration::from_secs_f64(cpu / count as f64))
}

/// Appends a line for each reason why requests failed or connections were lost.
fn failures(out: &mut String, things: &str, meter: &Meter, connections: &BTreeMap<String, u64>) {
    for (what, count) in &meter.errors {
        let _ = writeln!(out, "  failed: {count}{things} x {what}");
    }
    for (why, count) in connections {
        let _ = writeln!(out, "  connections: {count} x {why}");
    }
}

fn costs(out: &mut String, used: Option<Usage>, count: u64) {
    let Some((used, cpu)) = used.zip(cpu_for_each(used, count)) else { return };
    let _ = write!(out, "  servers: {} of CPU time each", short(cpu));
    // A process that has ended has no resident memory.
    let _ = match used.resident >> 20 {
        0 => writeln!(out),
        mebibytes => writeln!(out, ", {mebibytes} MiB resident"),
    };
}

/// The main figures at the top of a page.
fn tiles(rate: f64, meter: &Meter, cpu: Option<Duration>) -> Vec<(String, &'static str)> {
    let mut tiles = vec![(each_second(rate), "achieved")];
    if meter.succeeded() > 0 {
        for (percent, name) in [(50.0, "median"), (99.0, "p99"), (99.9, "p99.9")] {
            tiles.push((short(meter.percentile(percent)), name));
        }
        tiles.push((short(Duration::from_nanos(meter.latencies.max())), "longest"));
    }
    tiles.extend(cpu.map(|cpu| (short(cpu), "server CPU time each")));
    if meter.dropped > 0 {
        tiles.push((meter.dropped.to_string(), "dropped"));
    }
    if meter.failed() > 0 {
        tiles.push((meter.failed().to_string(), "failed"));
    }
    tiles
}

impl Report {
    /// Successful requests per second.
    #[must_use]
    pub fn rate(&self) -> f64 {
        self.outcome.meter.succeeded() as f64 / self.outcome.elapsed.as_secs_f64().max(1e-9)
    }

    /// The servers' CPU time per successful request.
    #[must_use]
    pub fn cpu_per_request(&self) -> Option<Duration> {
        cpu_for_each(self.used, self.outcome.meter.succeeded())
    }

    /// Separate measurements of reads and writes, for a mixed load.
    fn reads_and_writes(&self) -> Option<(Meter, &Meter)> {
        let writes = self.outcome.writes.as_ref()?;
        let mut reads = self.outcome.meter.clone();
        reads.latencies.subtract(&writes.latencies).expect("writes are among all");
        Some((reads, writes))
    }

    /// The parameters in one line.
    fn about(&self) -> String {
        let plan = &self.plan;
        let pace = match plan.pace {
            Pace::Closed => "closed loop".to_owned(),
            Pace::Open { rate } => format!("open loop at {}", each_second(rate)),
        };
        let choice = match plan.choice {
            Choice::Uniform => String::new(),
            Choice::Sequential => " in sequence".to_owned(),
            Choice::Zipf(exponent) => format!(" by Zipf's law (s = {exponent})"),
            Choice::Hot(keys) => format!(", {keys} of them hot"),
        };
        let lengths = match plan.value_bytes_min {
            None => plan.value_bytes.to_string(),
            Some(least) => format!("{least} to {}", plan.value_bytes),
        };
        let (connections, streams, keys) = (plan.connections, plan.streams, plan.keys);
        format!(
            "{connections} connections x {streams} streams, {pace}, {keys} keys{choice}, values of {lengths} bytes"
        )
    }

    /// Text for a terminal.
    #[must_use]
    pub fn text(&self) -> String {
        let (plan, outcome, meter) = (&self.plan, &self.outcome, &self.outcome.meter);
        let mut out = format!("{}: {}\n", plan.kind.name(), self.about());
        let seconds = outcome.elapsed.as_secs_f64();
        let _ = writeln!(
            out,
            "  {} in {seconds:.2} s: {}",
            meter.succeeded(),
            each_second(self.rate())
        );
        latencies(&mut out, "latency", meter);
        if let Some((reads, writes)) = self.reads_and_writes() {
            latencies(&mut out, "reads", &reads);
            latencies(&mut out, "writes", writes);
        }
        costs(&mut out, self.used, meter.succeeded());
        if meter.dropped > 0 {
            let all = meter.dropped + meter.succeeded() + meter.failed();
            let share = meter.dropped as f64 / all as f64 * 100.0;
            let _ = writeln!(
                out,
                "  dropped: {} ({share:.1} %) were due but never started, because no stream was free",
                meter.dropped
            );
        }
        if let Some(period) = plan.compact_every {
            let _ = writeln!(
                out,
                "  compactions: {}, every {}",
                outcome.compactions.count,
                short(period)
            );
        }
        for (why, count) in &outcome.compactions.errors {
            let _ = writeln!(out, "  failed: {count} compactions x {why}");
        }
        failures(&mut out, "", meter, &outcome.lost);
        // Requests in flight at the end are mentioned only if they waited far longer than any
        // completed one.
        let waiting = outcome.waiting;
        if waiting.longest > 2 * Duration::from_nanos(meter.latencies.max()) {
            let (count, longest) = (waiting.count, short(waiting.longest));
            let _ = writeln!(
                out,
                "  pending at the end: {count}, the oldest for {longest}; not included in the latencies"
            );
        }
        if plan.end.requests != u64::MAX && meter.succeeded() + meter.failed() < plan.end.requests {
            let _ = writeln!(
                out,
                "  the time limit was reached before all {} requests were sent",
                plan.end.requests
            );
        }
        out
    }

    /// JSON: rates in requests per second, times in microseconds, memory in bytes.
    #[must_use]
    pub fn json(&self) -> Value {
        let (plan, outcome, meter) = (&self.plan, &self.outcome, &self.outcome.meter);
        let mut json = json!({
            "kind": plan.kind.name(),
            "connections": plan.connections,
            "streams": plan.streams,
            "rate_wanted": match plan.pace { Pace::Closed => Value::Null, Pace::Open { rate } => json!(rate) },
            "keys": plan.keys,
            "key_bytes": plan.key_bytes,
            "key_choice": match plan.choice {
                Choice::Uniform => "uniform".to_owned(),
                Choice::Sequential => "sequential".to_owned(),
                Choice::Zipf(exponent) => format!("zipf:{exponent}"),
                Choice::Hot(keys) => format!("hot:{keys}"),
            },
            "value_bytes": plan.value_bytes,
            "value_bytes_min": plan.value_lengths().start(),
            "seed": plan.seed,
            "deadline_seconds": plan.deadline.map(|deadline| deadline.as_secs_f64()),
            "compact_every_seconds": plan.compact_every.map(|period| period.as_secs_f64()),
            "compactions": outcome.compactions.count,
            "compaction_errors": outcome.compactions.errors,
            "seconds": outcome.elapsed.as_secs_f64(),
            "succeeded": meter.succeeded(),
            "failed": meter.failed(),
            "dropped": meter.dropped,
            "errors": meter.errors,
            "connections_lost": outcome.lost,
            "unanswered": outcome.waiting.count,
            "unanswered_longest_us": micros(outcome.waiting.longest),
            "rate": self.rate(),
            "latency_us": percentiles(meter),
            "latency_mean_us": meter.latencies.mean() / 1e3,
            "latency_max_us": meter.latencies.max() as f64 / 1e3,
            "each_second": meter.seconds,
            "timeline": outcome.timeline.json(),
            "server_cpu_us_per_request": self.cpu_per_request().map(micros),
            "server_resident_bytes": self.used.map(|used| used.resident),
        });
        if let Some((reads, writes)) = self.reads_and_writes() {
            for (name, meter) in [("reads", &reads), ("writes", writes)] {
                json[name] =
                    json!({ "succeeded": meter.succeeded(), "latency_us": percentiles(meter) });
            }
        }
        match plan.kind {
            Kind::Mixed { reads } => json["reads_percent"] = json!(reads),
            Kind::Range { limit } => json["limit"] = json!(limit),
            _ => {}
        }
        json
    }

    /// The section of an HTML page.
    #[must_use]
    pub fn chapter(&self) -> Chapter<'_> {
        Chapter {
            title: self.plan.kind.name(),
            about: self.about(),
            tiles: tiles(self.rate(), &self.outcome.meter, self.cpu_per_request()),
            things: "Requests",
            meter: &self.outcome.meter,
            timeline: &self.outcome.timeline,
            elapsed: self.outcome.elapsed,
            wanted: match self.plan.pace {
                Pace::Closed => None,
                Pace::Open { rate } => Some(rate),
            },
            text: self.text(),
        }
    }
}

/// A watch benchmark with its parameters and its cost.
#[derive(Clone, Debug)]
pub struct WatchReport {
    /// The parameters.
    pub plan: WatchPlan,
    /// The result.
    pub outcome: WatchOutcome,
    /// The resources used by the server processes since the first put, if known.
    pub used: Option<Usage>,
}

impl WatchReport {
    fn per_second(&self, count: u64) -> f64 {
        count as f64 / self.outcome.elapsed.as_secs_f64().max(1e-9)
    }

    fn about(&self) -> String {
        let plan = &self.plan;
        let pace = plan.puts.rate.map_or("one put at a time".to_owned(), |rate| {
            format!("open loop at {} puts per second", each_second(rate).trim_end_matches("/s"))
        });
        let connections = plan.connections.min(plan.watchers);
        format!(
            "{} watchers over {connections} connections, {pace}, values of {} bytes",
            plan.watchers, plan.puts.value_bytes
        )
    }

    /// Text for a terminal.
    #[must_use]
    pub fn text(&self) -> String {
        let (outcome, meter) = (&self.outcome, &self.outcome.meter);
        let mut out = format!("watch: {}; created in {}\n", self.about(), short(outcome.creating));
        let _ = writeln!(
            out,
            "  {} puts ({}), {} events in {:.2} s: {}, {} lost",
            outcome.puts,
            each_second(self.per_second(outcome.puts)),
            meter.succeeded(),
            outcome.elapsed.as_secs_f64(),
            each_second(self.per_second(meter.succeeded())),
            outcome.lost
        );
        latencies(&mut out, "delivery", meter);
        costs(&mut out, self.used, meter.succeeded());
        if meter.dropped > 0 {
            let _ = writeln!(
                out,
                "  dropped: {} puts were due while too many were pending",
                meter.dropped
            );
        }
        failures(&mut out, " puts", meter, &outcome.refused);
        if let Some(why) = &outcome.cut {
            let _ = writeln!(out, "  ended early: {why}");
        }
        out
    }

    /// JSON: rates per second, times in microseconds, memory in bytes.
    #[must_use]
    pub fn json(&self) -> Value {
        let (plan, outcome, meter) = (&self.plan, &self.outcome, &self.outcome.meter);
        json!({
            "watchers": plan.watchers,
            "connections": plan.connections.min(plan.watchers),
            "rate_wanted": plan.puts.rate,
            "value_bytes": plan.puts.value_bytes,
            "seconds": outcome.elapsed.as_secs_f64(),
            "puts": outcome.puts,
            "puts_per_second": self.per_second(outcome.puts),
            "failed": meter.failed(),
            "dropped": meter.dropped,
            "errors": meter.errors,
            "connections_lost": outcome.refused,
            "ended_early": outcome.cut,
            "events": meter.succeeded(),
            "events_lost": outcome.lost,
            "events_per_second": self.per_second(meter.succeeded()),
            "creating_ms": outcome.creating.as_millis() as u64,
            "delivery_us": percentiles(meter),
            "delivery_mean_us": meter.latencies.mean() / 1e3,
            "delivery_max_us": meter.latencies.max() as f64 / 1e3,
            "timeline": outcome.timeline.json(),
            "server_cpu_us_per_event": cpu_for_each(self.used, meter.succeeded()).map(micros),
            "server_resident_bytes": self.used.map(|used| used.resident),
        })
    }

    /// The section of an HTML page.
    #[must_use]
    pub fn chapter(&self) -> Chapter<'_> {
        let meter = &self.outcome.meter;
        let cpu = cpu_for_each(self.used, meter.succeeded());
        Chapter {
            title: "watch",
            about: self.about(),
            tiles: tiles(self.per_second(meter.succeeded()), meter, cpu),
            things: "Events",
            meter,
            timeline: &self.outcome.timeline,
            elapsed: self.outcome.elapsed,
            wanted: self.plan.puts.rate.map(|rate| rate * self.plan.watchers as f64),
            text: self.text(),
        }
    }
}
