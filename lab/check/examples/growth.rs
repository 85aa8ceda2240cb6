//! Measures how each checker scales from a thousand operations to a million: a table for the
//! terminal and a plot for the docs.
//!
//! `cargo run --release -p synod-check --example growth -- docs/evidence/checker-growth.svg`
//! measures each algorithm on histories of the store that just satisfies its level, so that none
//! stops early at a violation: ten processes, a hundred keys, half of the operations writes. Each
//! point is CPU time, averaged over as many runs as fill a quarter of a second.

#[path = "../tests/check/referees/mod.rs"]
mod referees;

use std::time::{Duration, Instant};

use crate::referees::workload::{Store, Workload};
use synod_chart::{Axis, Chart, Color};
use synod_check::budget::Budget;
use synod_check::history::{Clock, History};
use synod_check::verdict::Property;
use synod_check::{Wanted, check};

const ENOUGH: Duration = Duration::from_millis(250);

const SIZES: [usize; 7] = [1_000, 3_000, 10_000, 30_000, 100_000, 300_000, 1_000_000];

/// A line of the plot: the level that is checked, and the store whose histories satisfy it.
struct Curve {
    name: &'static str,
    color: Color,
    store: Store,
    level: Property,
}

impl Curve {
    const fn new(name: &'static str, color: Color, store: Store, level: Property) -> Curve {
        Curve { name, color, store, level }
    }

    fn holds(&self, history: &History) -> Option<bool> {
        check(history, Wanted::Only(&[self.level]), &Budget::default()).decided(self.level)
    }
}

const LINES: [Curve; 6] = [
    Curve::new(
        "linearizable, unique values",
        Color::Amber,
        Store::Linearizable,
        Property::Linearizable,
    ),
    Curve::new("sequential", Color::Red, Store::Sequential, Property::Sequential),
    Curve::new("causal memory (CM)", Color::Purple, Store::CausalMemory, Property::CausalMemory),
    Curve::new(
        "causal convergence (CCv)",
        Color::Blue,
        Store::Convergent,
        Property::CausalConvergence,
    ),
    Curve::new("pipelined (PRAM)", Color::Teal, Store::CausalMemory, Property::Pram),
    Curve::new("session guarantees", Color::Gray, Store::Convergent, Property::WritesFollowReads),
];

/// CPU time where the system reports it, so that a busy machine does not matter; otherwise
/// wall-clock time.
struct Stopwatch {
    busy: Option<Duration>,
    begin: Instant,
}

impl Stopwatch {
    fn start() -> Stopwatch {
        Stopwatch { busy: Stopwatch::busy(), begin: Instant::now() }
    }

    /// Nanoseconds that this thread spent on a CPU, as Linux counts them.
    fn busy() -> Option<Duration> {
        let text = std::fs::read_to_string("/proc/thread-self/schedstat").ok()?;
        text.split_whitespace().next()?.parse().ok().map(Duration::from_nanos)
    }

    fn elapsed(&self) -> Duration {
        match (self.busy, Stopwatch::busy()) {
            (Some(before), Some(after)) => after.saturating_sub(before),
            _ => self.begin.elapsed(),
        }
    }
}

fn measure(line: &Curve, operations: usize) -> Duration {
    let mut history = Workload::new(line.store, operations, 1).history();
    if line.store != Store::Linearizable {
        // Sequential consistency must not profit from the order of calls.
        history.clock = Clock::PerProcess;
    }
    let (mut runs, stopwatch) = (0, Stopwatch::start());
    loop {
        assert_eq!(line.holds(&history), Some(true), "{} of {operations} holds", line.name);
        runs += 1;
        let elapsed = stopwatch.elapsed();
        // CPU time is counted in ticks of some milliseconds, so short runs are repeated.
        if elapsed >= ENOUGH {
            return elapsed / runs;
        }
    }
}

fn main() -> std::io::Result<()> {
    let mut times = Vec::new();
    print!("| operations |");
    LINES.iter().for_each(|line| print!(" {} |", line.name));
    println!("\n|---|{}", "---:|".repeat(LINES.len()));
    for operations in SIZES {
        let row: Vec<f64> =
            LINES.iter().map(|line| measure(line, operations).as_secs_f64()).collect();
        let cells: Vec<String> = row.iter().map(|&seconds| format_seconds(seconds)).collect();
        println!("| {operations} | {} |", cells.join(" | "));
        times.push(row);
    }
    match std::env::args().nth(1) {
        Some(path) => std::fs::write(path, plot(&times)),
        None => Ok(()),
    }
}

fn format_seconds(seconds: f64) -> String {
    if seconds < 1.0 { format!("{:.1} ms", seconds * 1e3) } else { format!("{seconds:.2} s") }
}

fn plot(times: &[Vec<f64>]) -> String {
    let x = Axis::log(1e3..1e6).ticks([
        (1e3, "1,000"),
        (1e4, "10,000"),
        (1e5, "100,000"),
        (1e6, "1,000,000"),
    ]);
    let ticks = [
        (1e-4, "0.1 ms"),
        (1e-3, "1 ms"),
        (1e-2, "10 ms"),
        (0.1, "0.1 s"),
        (1.0, "1 s"),
        (10.0, "10 s"),
    ];
    let y = Axis::log(1e-4..10.0).ticks(ticks);
    let mut chart = Chart::new(
        "CPU time to check a history, by its length",
        (560.0, 410.0),
        x.title("operations"),
        y,
    );
    chart.dashed([(1e3, 1e-4), (1e6, 0.1)]);
    chart.label((1e6, 0.04), "linear");
    for (column, line) in LINES.iter().enumerate() {
        let points =
            SIZES.iter().zip(times).map(|(operations, row)| (*operations as f64, row[column]));
        chart.line(line.color, points.clone());
        points.for_each(|point| chart.point(line.color, point, ""));
    }
    chart.document(&LINES.map(|line| (line.color, line.name)))
}
