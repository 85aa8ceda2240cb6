//! The overview on the page of a run: outages and latency over time, and a row for each fault.

use std::fmt::Write as _;
use std::ops::Range;
use std::time::Duration;

use synod_chart::{Axis, Chart, Color, escape};

use crate::events::{Answer, EventLog, Exchange};
use crate::outcome::InjectedFault;
use crate::report::{LISTED_NODES_MAX, node_requests};

const CHART_WIDTH: f64 = 1160.0;

/// The number of requests that an interval of the charts should have, on average.
const REQUESTS_PER_INTERVAL: usize = 25;

/// The time of a run, divided into equal intervals.
struct Timeline<'a> {
    faults: &'a [InjectedFault],
    events: &'a EventLog,
    seconds: f64,
    intervals: usize,
}

/// The overview as HTML.
pub(crate) fn section(faults: &[InjectedFault], events: &EventLog) -> String {
    let mut out =
        format!(r#"<section id="overview"><style>{}</style>"#, include_str!("overview.css"));
    let mut add = |title: &str, note: &str, contents: &str| {
        _ = write!(
            out,
            r#"<h2>{title} <small>{note}</small></h2><div class="scroll" tabindex="0">{contents}</div>"#
        );
    };
    if let Some(last_reply) = events.exchanges.iter().map(|exchange| exchange.time.end).max() {
        let seconds =
            faults.iter().map(|fault| fault.to).fold(last_reply, Duration::max).as_secs_f64();
        let intervals = (events.exchanges.len() / REQUESTS_PER_INTERVAL).clamp(60, 200);
        let timeline = Timeline { faults, events, seconds, intervals };
        let keys = [
            ("teal", "all succeeded"),
            ("amber", "some succeeded"),
            ("red", "none succeeded"),
            ("gray", "down"),
        ];
        add("Outages", &(legend(&keys) + "blank: not asked"), &timeline.outages().svg());
        let keys = [("blue", "median"), ("gray", "maximum"), ("purple", "fault")];
        add("Latency of successful requests", &legend(&keys), &timeline.latency().svg());
    }
    if !faults.is_empty() {
        add("Faults", "requests meanwhile: succeeded/sent", &fault_table(faults));
    }
    out + "</section>"
}

fn legend(keys: &[(&str, &str)]) -> String {
    let mut out = String::new();
    for (color, name) in keys {
        _ = write!(out, r#"<span class="key"><i class="{color}"></i>{name}</span>"#);
    }
    out
}

/// A label of a vertical axis. All have one length, so that the time axes of the charts line up.
fn label(text: &str) -> String {
    format!("{text:>14}")
}

impl Timeline<'_> {
    fn interval_at(&self, time: Duration) -> usize {
        ((time.as_secs_f64() / self.seconds * self.intervals as f64) as usize)
            .min(self.intervals - 1)
    }

    fn seconds_of(&self, interval: usize) -> Range<f64> {
        let length = self.seconds / self.intervals as f64;
        interval as f64 * length..(interval + 1) as f64 * length
    }

    fn time_axis(&self) -> Axis {
        Axis::linear(0.0..self.seconds).round_ticks(12)
    }

    fn draw_faults(&self, chart: &mut Chart, opacity: f64, y: Range<f64>) {
        let bars = self
            .faults
            .iter()
            .map(|fault| (fault.from.as_secs_f64()..fault.to.as_secs_f64(), y.clone()));
        chart.bars(Color::Purple, opacity, bars);
    }

    /// A row for the faults, and rows for the reads and the writes of each node. Many nodes share
    /// their rows.
    fn outages(&self) -> Chart {
        let nodes =
            self.events.exchanges.iter().map(|exchange| exchange.node + 1).max().unwrap_or(0);
        let is_merged = nodes > LISTED_NODES_MAX;
        let names = if is_merged { &["all".to_owned()] } else { &self.events.rows[..nodes] };
        let mut labels = vec![label("faults")];
        for name in names {
            labels.extend(["reads", "writes"].map(|kind| label(&format!("{name} {kind}"))));
        }
        let size = (CHART_WIDTH, 30.0 + 16.0 * labels.len() as f64);
        let mut chart = Chart::new("outages over time", size, self.time_axis(), Axis::rows(labels));
        self.draw_faults(&mut chart, 1.0, 0.15..0.85);
        for node in 0..names.len() {
            for (row, is_write) in [(2 * node + 1, false), (2 * node + 2, true)] {
                let y = row as f64 + 0.15..row as f64 + 0.85;
                let belongs = |exchange: &&Exchange| {
                    exchange.is_write == is_write && (is_merged || exchange.node == node)
                };
                let colors = self.availability(self.events.exchanges.iter().filter(belongs));
                for color in [Color::Teal, Color::Amber, Color::Red] {
                    let intervals = (0..self.intervals).filter(|&at| colors[at] == Some(color));
                    chart.bars(color, 1.0, intervals.map(|at| (self.seconds_of(at), y.clone())));
                }
                let downtimes =
                    self.events.downtimes.iter().filter(|(row, ..)| *row == node && !is_merged);
                let bars = downtimes
                    .map(|(_, from, to)| (from.as_secs_f64()..to.as_secs_f64(), y.clone()));
                chart.bars(Color::Gray, 1.0, bars);
            }
        }
        chart
    }

    /// The color of each interval. A request that waits through a whole interval has not succeeded
    /// in it.
    fn availability<'e>(
        &self,
        exchanges: impl Iterator<Item = &'e Exchange>,
    ) -> Vec<Option<Color>> {
        let mut colors = vec![None; self.intervals];
        for exchange in exchanges {
            let first = self.interval_at(exchange.time.start);
            let last = self.interval_at(exchange.time.end);
            let result = if exchange.answer == Answer::Ok {
                (last, Color::Teal)
            } else {
                (first, Color::Red)
            };
            for (at, color) in (first + 1..last).map(|at| (at, Color::Red)).chain([result]) {
                let is_mixed = colors[at].is_some_and(|other| other != color);
                colors[at] = Some(if is_mixed { Color::Amber } else { color });
            }
        }
        colors
    }

    fn latency(&self) -> Chart {
        let mut milliseconds = vec![Vec::new(); self.intervals];
        for Exchange { time, answer, .. } in &self.events.exchanges {
            if *answer == Answer::Ok {
                milliseconds[self.interval_at(time.start)]
                    .push((time.end - time.start).as_secs_f64() * 1e3);
            }
        }
        let top = milliseconds.iter().flatten().copied().fold(100.0, f64::max) * 1.5;
        let ticks =
            [(1.0, "1 ms"), (10.0, "10 ms"), (100.0, "100 ms"), (1e3, "1 s"), (1e4, "10 s")];
        let ticks = ticks
            .into_iter()
            .filter(|(value, _)| *value < top)
            .map(|(value, text)| (value, label(text)));
        let x_axis = self.time_axis().title("seconds");
        let mut chart = Chart::new(
            "latency over time",
            (CHART_WIDTH, 150.0),
            x_axis,
            Axis::log(0.1..top).ticks(ticks),
        );
        self.draw_faults(&mut chart, 0.15, 0.1..top);
        for (interval, values) in milliseconds.iter_mut().enumerate() {
            values.sort_by(f64::total_cmp);
            let Some(&maximum) = values.last() else { continue };
            let median = values[values.len() / 2];
            let x = self.seconds_of(interval);
            chart.bars(Color::Gray, 0.6, [(x.clone(), median..maximum)]);
            chart.line(Color::Blue, [(x.start, median), (x.end, median)]);
        }
        chart
    }
}

fn fault_table(faults: &[InjectedFault]) -> String {
    let mut out = String::from("<table><tr><th>Fault</th><th>Start</th><th>Duration</th>");
    for node in faults[0].nodes.iter().take(LISTED_NODES_MAX) {
        _ = write!(out, "<th>{}</th>", escape(&node.node));
    }
    out += "<th>Effect</th></tr>";
    for fault in faults {
        let duration = fault.to.saturating_sub(fault.from);
        // The diagram's function `go` shows a period, given in nanoseconds.
        let margin = duration / 8;
        let view = format!(
            "go({}, {})",
            fault.from.saturating_sub(margin).as_nanos(),
            (duration + 2 * margin).as_nanos()
        );
        let name = escape(&format!("{} of {}", fault.title, fault.target));
        _ = write!(out, r##"<tr><td><a href="#tools" onclick="{view}">{name}</a></td>"##);
        let times = [fault.from, duration].map(|time| format!("{:.2} s", time.as_secs_f64()));
        let requests = fault.nodes.iter().take(LISTED_NODES_MAX).map(node_requests);
        for cell in times.into_iter().chain(requests) {
            _ = write!(out, r#"<td class="count">{}</td>"#, cell.replace(", ", "\n"));
        }
        _ = write!(out, "<td>{}", escape(fault.effect.as_deref().unwrap_or("no effect")));
        for shortcoming in &fault.shortcomings {
            _ = write!(out, "<p>but {}</p>", escape(shortcoming));
        }
        out += "</td></tr>";
    }
    out + "</table>"
}
