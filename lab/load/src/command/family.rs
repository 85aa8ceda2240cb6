//! `synod bench family`: guarantees and cost of all protocols in one table.
//!
//! Times come from real members on loopback. Message counts come from the simulator, which counts
//! exactly and separates heartbeats from commits.

use std::fmt::Write as _;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use clap::Args;
use synod_chart::markdown;
use synod_rig::Program;

use super::compare::machine;
use super::setting::{CommitCost, Protocol, Setting};
use crate::cluster::this_synod;
use crate::family::{Figures, figures};

/// The cluster sizes to choose from.
const SIZES: [usize; 6] = [3, 4, 5, 7, 9, 10];

#[derive(Args)]
pub(super) struct Options {
    /// Only these protocols
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    protocols: Vec<String>,
    /// Only these cluster sizes
    #[arg(long, value_name = "COUNT", value_delimiter = ',')]
    members: Vec<usize>,
    /// Duration of each measurement, in seconds
    #[arg(long, default_value_t = 4.0)]
    seconds: f64,
    /// Directory for the clusters' data; use a real disk, or syncs cost nothing
    #[arg(long, default_value = "target/bench")]
    data_dir: PathBuf,
    /// Also write the table to this file
    #[arg(long, value_name = "FILE")]
    markdown: Option<PathBuf>,
}

/// A row of the table.
struct Line {
    name: String,
    members: usize,
    cost: Option<CommitCost>,
    outcome: Result<Figures>,
}

pub(super) async fn run(setting: &Setting<'_>, options: &Options) -> Result<ExitCode> {
    let names: Vec<&str> = setting.protocols.iter().map(|protocol| protocol.name).collect();
    if let Some(name) = options.protocols.iter().find(|name| !names.contains(&name.as_str())) {
        bail!("--protocol={name}: expected {}", names.join(", "));
    }
    if let Some(count) = options.members.iter().find(|count| !(1..=13).contains(*count)) {
        bail!("--members={count}: expected 1 to 13");
    }
    if !(0.1..=3600.0).contains(&options.seconds) {
        bail!("--seconds must be 0.1 to 3600");
    }
    let sizes = if options.members.is_empty() { &SIZES[..] } else { &options.members };
    let wanted = |served: &&Protocol| {
        options.protocols.is_empty() || options.protocols.iter().any(|name| name == served.name)
    };
    let mut lines = Vec::new();
    for members in sizes {
        for served in
            setting.protocols.iter().filter(wanted).filter(|served| is_size(served, *members))
        {
            for contender in contenders(served)? {
                eprintln!("{} with {members} members", contender.name);
                let measure = Duration::from_secs_f64(options.seconds);
                let outcome = figures(&contender, *members, &options.data_dir, measure).await;
                let cost = (setting.commit_cost)(served.name, *members as u64);
                let line = Line { name: contender.name, members: *members, cost, outcome };
                eprintln!("    {}", line.shown());
                lines.push(line);
            }
        }
    }
    let table = table(&lines);
    println!("{table}");
    if let Some(file) = &options.markdown {
        synod_output::write(file, synod_output::Kind::Report, format!("{}\n{table}", machine()))
            .with_context(|| format!("cannot write {}", file.display()))?;
    }
    Ok(ExitCode::SUCCESS)
}

/// Whether to measure this size: 3, 5, 7 and 9, or the first three possible sizes of a protocol
/// that needs 3f + 1.
fn is_size(served: &Protocol, members: usize) -> bool {
    let possible = served.is_possible;
    if possible(3) {
        members % 2 == 1 && members < 10 && possible(members)
    } else {
        possible(members) && members % 3 == 1
    }
}

/// The protocol with each setting that changes its guarantees.
fn contenders(served: &Protocol) -> Result<Vec<Program>> {
    let ours = this_synod()?;
    let with = |name: String, flags: &[(&str, &str)]| {
        let mut contender = ours.clone();
        contender.name = name;
        contender.flags.push(format!("--protocol={}", served.name));
        contender.flags.extend(flags.iter().map(|(flag, value)| format!("--{flag}={value}")));
        contender.needs_keys = served.flags.contains(&"pbft-key");
        if served.flags.contains(&"after-loss") {
            // After a failover, asynchronous replication otherwise waits for an operator, and
            // recovery could not be measured.
            contender.flags.push("--after-loss=serve".to_owned());
        }
        contender
    };
    Ok(match served.variants.as_slice() {
        [] => vec![with(served.name.to_owned(), &[])],
        variants => variants
            .iter()
            .map(|(name, flags)| with(format!("{} {name}", served.name), flags))
            .collect(),
    })
}

impl Line {
    fn shown(&self) -> String {
        let counted = match &self.cost {
            Some(cost) => format!("{:.1} | {:.0} | {:.1}", cost.messages, cost.bytes, cost.syncs),
            None => " | | ".to_owned(),
        };
        match &self.outcome {
            Ok(it) => format!(
                "{:.0} | {:.1} | {} | {counted} | {:.0} | {:.1} | {}",
                it.rate,
                it.cpu.as_nanos() as f64 / 1e3,
                millis(it.alone),
                it.bytes,
                it.syncs,
                millis(it.recovery)
            ),
            Err(error) => format!("failed: {error:#} | | | {counted} | | |"),
        }
    }
}

fn millis(time: Duration) -> String {
    format!("{:.2}", time.as_nanos() as f64 / 1e6)
}

fn table(lines: &[Line]) -> String {
    let titles = [
        "protocol",
        "members",
        "puts/s, 1,000 in flight",
        "CPU us per put",
        "one client, median ms",
        "messages per commit",
        "bytes",
        "syncs",
        "network bytes per put, one client",
        "syncs",
        "failover, ms",
    ];
    let mut out = markdown::header(&titles, &[]);
    for line in lines {
        let _ = writeln!(out, "| {} | {} | {} |", line.name, line.members, line.shown());
    }
    let rate = |name: &str| {
        let line = lines.iter().find(|line| line.name == name && line.members == 3)?;
        line.outcome.as_ref().ok().map(|figures| figures.rate)
    };
    if let (Some(raft), Some(multipaxos)) = (rate("raft"), rate("multipaxos")) {
        let _ = writeln!(
            out,
            "\nMulti-Paxos with three members has {:.2} of Raft's throughput.",
            multipaxos / raft
        );
    }
    out
}
