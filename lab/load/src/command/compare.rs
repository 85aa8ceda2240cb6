//! `synod bench compare`: clusters of Synod and of etcd in turn, with the same load.

use std::fs;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use clap::Args;
use synod_rig::Program;
use tokio::signal::unix::{SignalKind, signal};

use super::flags::seconds_or_off;
use crate::cluster::{other_synod, this_synod};
use crate::compare::{Options as Plan, compare, names};

#[derive(Args)]
pub(super) struct Options {
    /// An etcd executable; may be repeated, and the best result is compared with Synod's
    #[arg(long, value_name = "PROGRAM")]
    etcd: Vec<PathBuf>,
    /// Another build of Synod to compare with; may be repeated
    #[arg(long, value_name = "PROGRAM")]
    synod: Vec<PathBuf>,
    /// Run only experiments whose names begin with one of these; `--list` shows them
    #[arg(long, value_name = "NAME", value_delimiter = ';')]
    only: Vec<String>,
    /// List the experiments
    #[arg(long)]
    list: bool,
    /// Number of times to run all experiments
    #[arg(long, default_value_t = 3)]
    rounds: usize,
    /// Measurements per server, experiment and round; many short turns reveal small differences
    /// between builds. Experiments that fill the memory run once per round
    #[arg(long, default_value_t = 1)]
    turns: usize,
    /// Duration of each measurement, in seconds
    #[arg(long, default_value_t = 5.0)]
    seconds: f64,
    /// Seconds between compactions during write loads, for all servers; 0 for none [default: a
    /// quarter of --seconds]
    #[arg(long, value_name = "SECONDS")]
    compact_every: Option<f64>,
    /// Directory for the clusters' data; use a real disk, or syncs cost nothing
    #[arg(long, default_value = "target/bench")]
    data_dir: PathBuf,
    /// Additional flags for Synod's members, such as --protocol=multipaxos
    #[arg(long, value_name = "FLAG", allow_hyphen_values = true)]
    synod_flag: Vec<String>,
    /// Write to 3 GiB of free memory before each experiment, for virtual machines where its first
    /// use is slow.
    #[arg(long)]
    warm_memory: bool,
    /// Write every value of every turn as JSON
    #[arg(long, value_name = "FILE")]
    json: Option<PathBuf>,
    /// Also write the table to this file
    #[arg(long, value_name = "FILE")]
    markdown: Option<PathBuf>,
}

pub(super) async fn run(options: &Options) -> Result<ExitCode> {
    if options.list {
        names().iter().for_each(|name| println!("{name}"));
        return Ok(ExitCode::SUCCESS);
    }
    if options.etcd.is_empty() && options.synod.is_empty() {
        bail!(
            "nothing to compare with; name an etcd executable with --etcd PROGRAM, or another build of Synod with --synod PROGRAM"
        );
    }
    let unknown = options.only.iter().find(|word| {
        word.is_empty() || !names().iter().any(|name| name.starts_with(word.as_str()))
    });
    if let Some(word) = unknown {
        bail!("--only: no experiment begins with '{word}'; --list shows them");
    }
    if options.rounds == 0
        || !(1..=1000).contains(&options.turns)
        || !(0.1..=3600.0).contains(&options.seconds)
    {
        bail!("--rounds must be at least 1, --turns 1 to 1000, and --seconds 0.1 to 3600");
    }
    let period = options.compact_every.unwrap_or(options.seconds / 4.0);
    let compact_every = seconds_or_off("compact-every", period)?;
    if compact_every.is_some() && period < 0.01 {
        bail!("--compact-every={period}: expected 0, or at least 0.01 seconds");
    }
    let mut ours = this_synod()?;
    ours.flags.clone_from(&options.synod_flag);
    let mut contenders = vec![ours];
    for program in &options.synod {
        contenders.push(other_synod(program));
    }
    for program in &options.etcd {
        contenders.push(Program::etcd(program)?);
    }
    let plan = Plan {
        contenders,
        rounds: options.rounds,
        turns: options.turns,
        measure: Duration::from_secs_f64(options.seconds),
        compact_every,
        directory: options.data_dir.clone(),
        only: options.only.clone(),
        warms_memory: options.warm_memory,
    };
    let (mut interrupt, mut terminate) =
        (signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?);
    // Dropping the comparison kills its members; those that are paused would not act on a signal.
    let results = tokio::select! {
        results = compare(&plan, |said| eprintln!("{said}")) => results?,
        _ = interrupt.recv() => bail!("interrupted"),
        _ = terminate.recv() => bail!("terminated"),
    };
    let table = format!("{}\n{}", machine(), results.markdown());
    println!("{table}");
    let write = |file: &PathBuf, kind, text: String| {
        synod_output::write(file, kind, text)
            .with_context(|| format!("cannot write {}", file.display()))
    };
    if let Some(file) = &options.json {
        let mut json = results.json();
        json["machine"] = machine().trim().into();
        json["rounds"] = options.rounds.into();
        json["turns"] = options.turns.into();
        json["seconds"] = options.seconds.into();
        json["compact_every_seconds"] = compact_every.map(|_| period).into();
        write(file, synod_output::Kind::Results, format!("{json:#}\n"))?;
    }
    if let Some(file) = &options.markdown {
        write(file, synod_output::Kind::Report, table)?;
    }
    Ok(ExitCode::SUCCESS)
}

/// The machine in one line, for the table.
pub(super) fn machine() -> String {
    let read = |file: &str| fs::read_to_string(file).unwrap_or_default();
    let cpu = read("/proc/cpuinfo");
    let model = cpu
        .lines()
        .find_map(|line| line.strip_prefix("model name")?.split(':').nth(1))
        .unwrap_or("?");
    let cores = std::thread::available_parallelism().map_or(0, std::num::NonZero::get);
    let memory = read("/proc/meminfo");
    let kilobytes: u64 = memory
        .lines()
        .find_map(|line| line.strip_prefix("MemTotal:")?.split_whitespace().next()?.parse().ok())
        .unwrap_or(0);
    let load = read("/proc/loadavg");
    let load = load.split_whitespace().next().unwrap_or("?");
    format!(
        "{cores} cores ({}), {} GiB, Linux {}, load {load} at the end\n",
        model.trim(),
        (kilobytes + (1 << 19)) >> 20,
        read("/proc/sys/kernel/osrelease").trim()
    )
}
