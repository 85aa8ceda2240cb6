//! The sections of `docs/figures.md`: tables and charts from the runs that `bench/measure` has recorded.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result};
use serde_json::Value;
use synod_chart::{Axis, Chart, Color};

use super::numbers::{Samples, rounded};

/// A row of a table: a field of the results of `synod bench kube`.
#[derive(Clone, Copy)]
struct Figure {
    title: &'static str,
    /// A JSON pointer to a number, or to an array with a number for each member.
    pointer: &'static str,
    /// The title's unit, in the field's unit.
    unit: f64,
}

const fn figure(title: &'static str, pointer: &'static str, unit: f64) -> Figure {
    Figure { title, pointer, unit }
}

const MIB: f64 = 1024.0 * 1024.0;

const RATE: Figure = figure("writes a second", "/rate", 1.0);
const P50: Figure = figure("median latency, ms", "/latency_us/p50", 1e3);
const P99: Figure = figure("p99 latency, ms", "/latency_us/p99", 1e3);
const P99_BESIDE_LIST: Figure = figure("p99 beside a list, ms", "/latency_during_list_us/p99", 1e3);
const CPU: Figure = figure("CPU time per write, us", "/server_cpu_us_per_write", 1.0);
const LIST: Figure = figure("a full list, s", "/list_us", 1e6);
const MEMORY: Figure = figure("anonymous memory, MiB", "/anonymous_bytes", MIB);
const MEMORY_RESTARTED: Figure = figure("memory after a restart, MiB", "/anonymous_bytes_restarted", MIB);
const DISK: Figure = figure("on disk, MiB", "/disk_bytes", MIB);
const WRITTEN: Figure = figure("bytes written per byte", "/written_per_byte", 1.0);
const RESTART: Figure = figure("restart, s", "/restart_us", 1e6);
const FAILED: Figure = figure("failed writes", "/failed", 1.0);
const LOST: Figure = figure("lost events", "/events_lost", 1.0);

/// A column of a table: its title, the load, and the server.
type Column = (&'static str, &'static str, &'static str);

const NODES: [Column; 4] = [
    ("Synod, 32,500 nodes", "nodes-32500", "synod"),
    ("Synod, 130,000 nodes", "nodes-130000", "synod"),
    ("etcd, 6,500", "nodes-etcd-6500", "etcd"),
    ("etcd, 13,000", "nodes-etcd-13000", "etcd"),
];

const SIZES: [Column; 3] =
    [("0.3 GB", "size-0.3", "synod"), ("3 GB", "size-3", "synod"), ("30 GB", "size-30", "synod")];

/// The rows of the peak rates: the title, and the row of `synod bench compare`.
const PEAK_LOADS: [(&str, &str); 6] = [
    ("puts, 1,000 in flight", "put"),
    ("guarded transactions", "txn"),
    ("linearizable reads", "get"),
    ("serializable reads", "get-serializable"),
    ("puts of one client", "put, one client"),
    ("reads of one client", "get, one client"),
];

/// The directory with a file `LOAD.json` for each load.
pub(super) struct Data<'a> {
    directory: &'a Path,
}

impl Data<'_> {
    pub(super) fn new(directory: &Path) -> Data<'_> {
        Data { directory }
    }

    fn runs(&self, load: &str, server: &str) -> Result<Vec<Value>> {
        let path = self.directory.join(format!("{load}.json"));
        let text = fs::read_to_string(&path).with_context(|| format!("read {}", path.display()))?;
        let file: Value = serde_json::from_str(&text).with_context(|| format!("parse {}", path.display()))?;
        let runs = file["runs"][server].as_array().filter(|runs| !runs.is_empty());
        runs.cloned().with_context(|| format!("{} has no runs of {server}", path.display()))
    }

    /// A figure in each run that has it: a short run completes no list.
    fn samples(&self, load: &str, server: &str, figure: Figure) -> Result<Samples> {
        let value = |run: &Value| match run.pointer(figure.pointer)? {
            Value::Array(members) => members.iter().filter_map(Value::as_f64).reduce(f64::max),
            number => number.as_f64(),
        };
        Ok(self.runs(load, server)?.iter().filter_map(value).map(|value| value / figure.unit).collect())
    }
}

/// The generated part between two markers of the page.
pub(super) struct Section {
    pub(super) name: &'static str,
    pub(super) chart: Option<Picture>,
    pub(super) table: String,
}

/// A chart as an SVG file.
pub(super) struct Picture {
    pub(super) title: &'static str,
    pub(super) svg: String,
}

pub(super) fn sections(data: &Data<'_>) -> Result<Vec<Section>> {
    Ok(vec![
        Section {
            name: "kube",
            chart: Some(bars(data, "kube", "5,000 nodes on three members", &[P50, P99, CPU, LIST])?),
            table: beside_etcd(data, "kube", &[P50, P99, CPU, LIST, MEMORY, WRITTEN])?,
        },
        Section {
            name: "nodes",
            chart: None,
            table: side_by_side(data, &NODES, &[RATE, P50, P99, FAILED, LOST, MEMORY])?,
        },
        Section { name: "peak", chart: None, table: peak_rates(data)? },
        Section {
            name: "2gb",
            chart: Some(bars(data, "2gb", "2 GB of pods on one member", &[MEMORY_RESTARTED, WRITTEN, P99])?),
            table: beside_etcd(data, "2gb", &[MEMORY, MEMORY_RESTARTED, DISK, WRITTEN, RESTART, P99])?,
        },
        Section {
            name: "sizes",
            chart: None,
            table: side_by_side(
                data,
                &SIZES,
                &[MEMORY, MEMORY_RESTARTED, DISK, RESTART, LIST, P99_BESIDE_LIST],
            )?,
        },
    ])
}

/// A Markdown table with a column of names, and columns of numbers.
struct Table(String);

impl Table {
    fn new(corner: &str, titles: &[&str]) -> Table {
        Table(format!("| {corner} | {} |\n|---|{}\n", titles.join(" | "), "---:|".repeat(titles.len())))
    }

    fn row(&mut self, name: &str, cells: &[String]) {
        self.0 += &format!("| {name} | {} |\n", cells.join(" | "));
    }
}

/// Both servers under a load, and under its variant with values that do not compress.
fn beside_etcd(data: &Data<'_>, load: &str, figures: &[Figure]) -> Result<String> {
    let mut table = Table::new("", &["Synod", "etcd", "ratio", "Synod, `--random`", "etcd, `--random`"]);
    let random = format!("{load}-random");
    for &figure in figures {
        let synod = data.samples(load, "synod", figure)?;
        let etcd = data.samples(load, "etcd", figure)?;
        let cells = [
            synod.with_range(),
            etcd.with_range(),
            rounded(synod.ratio_to(&etcd)),
            data.samples(&random, "synod", figure)?.with_range(),
            data.samples(&random, "etcd", figure)?.with_range(),
        ];
        table.row(figure.title, &cells);
    }
    Ok(table.0)
}

fn side_by_side(data: &Data<'_>, columns: &[Column], figures: &[Figure]) -> Result<String> {
    let titles: Vec<&str> = columns.iter().map(|(title, ..)| *title).collect();
    let mut table = Table::new("", &titles);
    for &figure in figures {
        let mut cells = Vec::new();
        for (_, load, server) in columns {
            cells.push(data.samples(load, server, figure)?.with_range());
        }
        table.row(figure.title, &cells);
    }
    Ok(table.0)
}

fn peak_rates(data: &Data<'_>) -> Result<String> {
    let mut table = Table::new("a second", &["Synod", "etcd", "ratio"]);
    let mut row = |title: &str, synod: Samples, etcd: Samples| {
        let to_etcd = rounded(synod.ratio_to(&etcd));
        table.row(title, &[synod.with_range(), etcd.with_range(), to_etcd]);
    };
    for (title, load) in PEAK_LOADS {
        // A server's only run has the rate of every turn.
        let turns = |server| anyhow::Ok(Samples::of(&data.runs("peak", server)?[0][format!("{load}: rate")]));
        row(title, turns("synod")?, turns("etcd")?);
    }
    let h2load = |server| data.samples("h2load", server, RATE);
    row("puts from h2load", h2load("synod")?, h2load("etcd")?);
    Ok(table.0)
}

/// A pair of bars for each figure, on a scale of its own.
fn bars(data: &Data<'_>, load: &str, title: &'static str, figures: &[Figure]) -> Result<Picture> {
    /// In rows; the rest of a row separates the pairs.
    const THICKNESS: f64 = 0.36;
    // The longer bar of a pair has length 1, and its label needs room.
    let lengths = Axis::linear(0.0..1.25);
    let rows = Axis::rows(figures.iter().map(|figure| figure.title));
    let size = (720.0, 10.0 + 50.0 * figures.len() as f64);
    let mut chart = Chart::new(&format!("{title}; shorter is better"), size, lengths, rows);
    for (row, &figure) in figures.iter().enumerate() {
        let median = |server| {
            let samples = data.samples(load, server, figure)?;
            samples.median().with_context(|| format!("{load}.json has no {} of {server}", figure.pointer))
        };
        let synod = median("synod")?;
        let etcd = median("etcd")?;
        let pair = [("Synod", Color::Blue, synod, 0.3), ("etcd", Color::Gray, etcd, 0.7)];
        for (name, color, value, offset) in pair {
            let length = value / synod.max(etcd);
            let middle = row as f64 + offset;
            chart.bar(color, 0.0..length, middle - THICKNESS / 2.0..middle + THICKNESS / 2.0);
            chart.label((length, middle), &format!("{name} {}", rounded(Some(value))));
        }
    }
    Ok(Picture { title, svg: chart.document(&[]) })
}
