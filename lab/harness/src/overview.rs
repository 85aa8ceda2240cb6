//! The overview at the top of a run's page: a chart of outages, a chart of latency, and a table of
//! the faults. Below the overview the page has the *diagram*, which draws the messages among the
//! nodes over time.
//!
//! A run has too many requests to draw each one. So both charts divide its time into equal
//! *intervals*, and draw a summary of the requests in each interval.

use std::fmt::Write as _;
use std::ops::Range;
use std::time::Duration;

use synod_chart::{Axis, Chart, Color, escape};

use crate::events::{Answer, EventLog, Exchange};
use crate::outcome::InjectedFault;
use crate::report::{LISTED_NODES_MAX, node_requests};

// Sizes in pixels.
const CHART_WIDTH: f64 = 1160.0;
const LATENCY_CHART_HEIGHT: f64 = 150.0;
const OUTAGE_ROW_HEIGHT: f64 = 16.0;
const TIME_AXIS_HEIGHT: f64 = 30.0;

/// The number of requests that an interval should have, on average. With fewer, chance leaves gaps
/// in the charts; with more, short outages blur.
const REQUESTS_PER_INTERVAL: usize = 25;
/// A run with few requests still gets this many intervals, so that its faults can be told apart.
const FEWEST_INTERVALS: usize = 60;
/// More intervals than this would be only a few pixels wide.
const MOST_INTERVALS: usize = 200;

// The keys of the legends: a class in `overview.css`, and what that color means.
const OUTAGE_LEGEND: [(&str, &str); 4] = [
    ("teal", "all succeeded"),
    ("amber", "some succeeded"),
    ("red", "none succeeded"),
    ("gray", "down"),
];
const LATENCY_LEGEND: [(&str, &str); 3] =
    [("blue", "median"), ("gray", "maximum"), ("purple", "fault")];

/// The ticks of the latency axis, each as its value in milliseconds and its text.
const LATENCY_TICKS: [(f64, &str); 5] =
    [(1.0, "1 ms"), (10.0, "10 ms"), (100.0, "100 ms"), (1e3, "1 s"), (1e4, "10 s")];

/// The overview as HTML.
pub(crate) fn section(faults: &[InjectedFault], events: &EventLog) -> String {
    let mut out =
        format!(r#"<section id="overview"><style>{}</style>"#, include_str!("overview.css"));
    if let Some(timeline) = Timeline::new(faults, events) {
        let note = legend(&OUTAGE_LEGEND) + "blank: not asked";
        write_part(&mut out, "Outages", &note, &timeline.outage_chart().svg());
        let note = legend(&LATENCY_LEGEND);
        let chart = timeline.latency_chart().svg();
        write_part(&mut out, "Latency of successful requests", &note, &chart);
    }
    if !faults.is_empty() {
        write_part(&mut out, "Faults", "requests meanwhile: succeeded/sent", &fault_table(faults));
    }
    out + "</section>"
}

/// Appends a chart or table with its heading. All arguments are HTML. The contents may be larger
/// than their box, and `tabindex` lets a user scroll them with the keyboard.
fn write_part(out: &mut String, title: &str, note: &str, contents: &str) {
    _ = write!(
        out,
        r#"<h2>{title} <small>{note}</small></h2><div class="scroll" tabindex="0">{contents}</div>"#
    );
}

fn legend(keys: &[(&str, &str)]) -> String {
    let mut out = String::new();
    for (color, name) in keys {
        _ = write!(out, r#"<span class="key"><i class="{color}"></i>{name}</span>"#);
    }
    out
}

/// A label of a vertical axis. A chart's left margin depends on its longest label. So labels are
/// padded to one length, with room for "n1 writes" or a somewhat longer name, which makes the time
/// axes of the two charts line up.
fn axis_label(text: &str) -> String {
    format!("{text:>14}")
}

/// The vertical extent of a bar in a row of the outage chart. The row `r` reaches from `r` to
/// `r + 1`, and the bar leaves a gap at both edges.
fn bar_in_row(row: usize) -> Range<f64> {
    row as f64 + 0.15..row as f64 + 0.85
}

/// The time of a run, divided into equal intervals.
struct Timeline<'a> {
    faults: &'a [InjectedFault],
    events: &'a EventLog,
    /// The time until the last request or fault has ended.
    seconds: f64,
    intervals: usize,
}

impl<'a> Timeline<'a> {
    /// Returns `None` for a run without requests, which has nothing to chart.
    fn new(faults: &'a [InjectedFault], events: &'a EventLog) -> Option<Timeline<'a>> {
        let last_reply = events.exchanges.iter().map(|exchange| exchange.time.end).max()?;
        let end = faults.iter().map(|fault| fault.to).fold(last_reply, Duration::max);
        let intervals = (events.exchanges.len() / REQUESTS_PER_INTERVAL)
            .clamp(FEWEST_INTERVALS, MOST_INTERVALS);
        Some(Timeline { faults, events, seconds: end.as_secs_f64(), intervals })
    }

    fn interval_at(&self, time: Duration) -> usize {
        let interval = (time.as_secs_f64() / self.seconds * self.intervals as f64) as usize;
        // The very end of the run belongs to the last interval.
        interval.min(self.intervals - 1)
    }

    fn seconds_of(&self, interval: usize) -> Range<f64> {
        let length = self.seconds / self.intervals as f64;
        interval as f64 * length..(interval + 1) as f64 * length
    }

    fn time_axis(&self) -> Axis {
        // The ticks are at round numbers of seconds, and divide the axis into at most 12 steps.
        Axis::linear(0.0..self.seconds).round_ticks(12)
    }

    fn draw_faults(&self, chart: &mut Chart, opacity: f64, y: Range<f64>) {
        let bars = self
            .faults
            .iter()
            .map(|fault| (fault.from.as_secs_f64()..fault.to.as_secs_f64(), y.clone()));
        chart.bars(Color::Purple, opacity, bars);
    }

    /// A chart with a row for the faults, and then for each node a row of reads and a row of
    /// writes. If there are too many nodes, they are merged into one pair of rows. All bars are
    /// opaque: the `1.0` in each call is the opacity.
    fn outage_chart(&self) -> Chart {
        let exchanges = &self.events.exchanges;
        // `events.rows` has the names of the nodes, followed by other names such as that of the
        // clients. So the number of nodes is taken from the highest node that got a request. A
        // timeline has at least one request.
        let nodes = exchanges.iter().map(|exchange| exchange.node + 1).max().unwrap_or(0);
        let is_merged = nodes > LISTED_NODES_MAX;
        let names = if is_merged { &["all".to_owned()] } else { &self.events.rows[..nodes] };
        let mut labels = vec![axis_label("faults")];
        for name in names {
            labels.push(axis_label(&format!("{name} reads")));
            labels.push(axis_label(&format!("{name} writes")));
        }

        let size = (CHART_WIDTH, TIME_AXIS_HEIGHT + OUTAGE_ROW_HEIGHT * labels.len() as f64);
        let mut chart = Chart::new("outages over time", size, self.time_axis(), Axis::rows(labels));
        self.draw_faults(&mut chart, 1.0, bar_in_row(0));
        for node in 0..names.len() {
            // The rows follow the labels: row 0 has the faults, and each node then takes two.
            let reads_row = 1 + 2 * node;
            let writes_row = reads_row + 1;
            for (row, is_write) in [(reads_row, false), (writes_row, true)] {
                let in_row = exchanges.iter().filter(|exchange| {
                    exchange.is_write == is_write && (is_merged || exchange.node == node)
                });
                self.draw_availability(&mut chart, row, &self.availability(in_row));

                // Downtimes are drawn last, to cover the failed requests that they explain. A
                // merged row has no downtimes, because the other nodes in it may be up.
                if !is_merged {
                    self.draw_downtimes(&mut chart, row, node);
                }
            }
        }
        chart
    }

    /// Draws a gray bar for each period in which `node` was down.
    fn draw_downtimes(&self, chart: &mut Chart, row: usize, node: usize) {
        let downtimes = self.events.downtimes.iter().filter(|(down, ..)| *down == node);
        let bars =
            downtimes.map(|(_, from, to)| (from.as_secs_f64()..to.as_secs_f64(), bar_in_row(row)));
        chart.bars(Color::Gray, 1.0, bars);
    }

    /// Draws the color of each interval. All bars of one color are drawn together, because each
    /// call of `bars` adds one element to the SVG.
    fn draw_availability(&self, chart: &mut Chart, row: usize, colors: &[Option<Color>]) {
        for color in [Color::Teal, Color::Amber, Color::Red] {
            let intervals = (0..self.intervals).filter(|&at| colors[at] == Some(color));
            chart.bars(color, 1.0, intervals.map(|at| (self.seconds_of(at), bar_in_row(row))));
        }
    }

    /// The color of each interval, as in [`OUTAGE_LEGEND`]; `None` if it has no request.
    fn availability<'e>(
        &self,
        exchanges: impl Iterator<Item = &'e Exchange>,
    ) -> Vec<Option<Color>> {
        let mut colors = vec![None; self.intervals];
        for exchange in exchanges {
            let first = self.interval_at(exchange.time.start);
            let last = self.interval_at(exchange.time.end);
            // A request that waits through a whole interval has not succeeded in it. Otherwise a
            // node that stalls its clients, but answers in the end, would show no outage. The loop
            // covers the intervals strictly between `first` and `last`, if there are any.
            for color in colors.iter_mut().take(last).skip(first + 1) {
                mix(color, Color::Red);
            }
            // A success counts where its reply came, because only then has the node served. A
            // failure counts where it was sent, because its timeout may come after the outage.
            if exchange.answer == Answer::Ok {
                mix(&mut colors[last], Color::Teal);
            } else {
                mix(&mut colors[first], Color::Red);
            }
        }
        colors
    }

    /// A chart with the median and the maximum latency of the successful requests that started in
    /// each interval. Unlike in the outage chart, a success counts where it was sent, so a slow
    /// request appears at the fault that delayed it. Failed requests are left out, because their
    /// duration is often only the timeout.
    fn latency_chart(&self) -> Chart {
        // All latencies are in milliseconds.
        let mut by_interval = vec![Vec::new(); self.intervals];
        for Exchange { time, answer, .. } in &self.events.exchanges {
            if *answer == Answer::Ok {
                let latency = (time.end - time.start).as_secs_f64() * 1e3;
                by_interval[self.interval_at(time.start)].push(latency);
            }
        }

        // The axis reaches at least 100 ms, so that the noise of a fast run does not fill it. It
        // leaves some room above the highest bar, and starts at 0.1 ms because a logarithmic axis
        // cannot start at 0.
        let highest = by_interval.iter().flatten().copied().fold(100.0, f64::max);
        let top = highest * 1.5;
        let y_range = 0.1..top;
        let ticks = LATENCY_TICKS
            .into_iter()
            .filter(|(value, _)| *value < top)
            .map(|(value, text)| (value, axis_label(text)));
        let x_axis = self.time_axis().title("seconds");
        let y_axis = Axis::log(y_range.clone()).ticks(ticks);
        let size = (CHART_WIDTH, LATENCY_CHART_HEIGHT);
        let mut chart = Chart::new("latency over time", size, x_axis, y_axis);

        // The faults are a pale background over the whole height.
        self.draw_faults(&mut chart, 0.15, y_range);
        for (interval, latencies) in by_interval.iter_mut().enumerate() {
            latencies.sort_by(f64::total_cmp);
            // An interval without a success stays blank.
            let Some(&maximum) = latencies.last() else { continue };
            let median = latencies[latencies.len() / 2];
            let x = self.seconds_of(interval);
            // A translucent bar reaches from the median up to the maximum, and a line marks the
            // median.
            chart.bars(Color::Gray, 0.6, [(x.clone(), median..maximum)]);
            chart.line(Color::Blue, [(x.start, median), (x.end, median)]);
        }
        chart
    }
}

/// Adds the color of one request to that of an interval. Success and failure together are amber.
fn mix(interval: &mut Option<Color>, request: Color) {
    let is_mixed = interval.is_some_and(|color| color != request);
    *interval = Some(if is_mixed { Color::Amber } else { request });
}

/// A table with a row for each fault and a column for each node. `faults` must not be empty.
fn fault_table(faults: &[InjectedFault]) -> String {
    let mut out = String::from("<table><tr><th>Fault</th><th>Start</th><th>Duration</th>");
    // Every fault lists the same nodes in the same order, so the first one gives the headings. A
    // large cluster would make the table too wide, so only its first nodes get a column.
    for node in faults[0].nodes.iter().take(LISTED_NODES_MAX) {
        _ = write!(out, "<th>{}</th>", escape(&node.node));
    }
    out += "<th>Effect</th></tr>";
    for fault in faults {
        write_fault_row(&mut out, fault);
    }
    out + "</table>"
}

fn write_fault_row(out: &mut String, fault: &InjectedFault) {
    let duration = fault.to.saturating_sub(fault.from);
    // A click shows the fault in the diagram, with a little of the time before and after it. The
    // diagram's JavaScript function `visit` takes a start and a duration in nanoseconds, and the
    // link `#tools` scrolls to the diagram's toolbar.
    let margin = duration / 8;
    let start_nanos = fault.from.saturating_sub(margin).as_nanos();
    let duration_nanos = (duration + 2 * margin).as_nanos();
    let on_click = format!("visit({start_nanos}, {duration_nanos})");
    let name = escape(&format!("{} of {}", fault.title, fault.target));
    _ = write!(out, r##"<tr><td><a href="#tools" onclick="{on_click}">{name}</a></td>"##);

    for time in [fault.from, duration] {
        _ = write!(out, r#"<td class="count">{:.2} s</td>"#, time.as_secs_f64());
    }
    for node in fault.nodes.iter().take(LISTED_NODES_MAX) {
        // The text is such as "38/40 reads, 0/4 writes", and is split into two lines to keep the
        // column narrow. It has only counts and fixed words, so it needs no escaping.
        let reads_above_writes = node_requests(node).replace(", ", "\n");
        _ = write!(out, r#"<td class="count">{reads_above_writes}</td>"#);
    }
    _ = write!(out, "<td>{}", escape(fault.effect.as_deref().unwrap_or("no effect")));
    for shortcoming in &fault.shortcomings {
        _ = write!(out, "<p>but {}</p>", escape(shortcoming));
    }
    out.push_str("</td></tr>");
}
