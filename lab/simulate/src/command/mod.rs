//! `synod simulate`: runs the production code under injected faults, reproducibly from a seed.
//!
//! It runs one seed or many, possibly as a shard of a larger campaign, records a run as text,
//! diagram or ShiViz log, replays scripts, and reproduces the papers' figures and the table of
//! mutants. Each protocol is described to the simulator by a [`Simulator`].

mod attack;
mod backup;
mod endure;

pub(crate) mod generals;
mod generals_games;
mod generals_page;
mod into;
pub mod messages;
#[cfg(feature = "mutants")]
mod mutants;
mod papers;
mod properties;
pub(crate) mod run_args;
mod script;
mod shard;
mod store_words;
mod summary;

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use clap::{Args, Subcommand};
use synod_chart::progress;
use synod_core::{NodeId, Time};
use synod_sim::diagram;
use synod_sim::report::Report;
use synod_sim::swarm::RunOptions;
use synod_sim::sweep::Proceed;
use synod_sim::trace::{self, Filter, Recorder};

use properties::Properties;
use run_args::RunArgs;
use synod_store_sim::protocols::{self, Simulator};
use synod_store_sim::store;

/// Run simulated clusters with injected faults
#[derive(Args)]
#[command(args_conflicts_with_subcommands = true)]
pub struct Options {
    #[command(subcommand)]
    action: Option<Action>,

    #[command(flatten)]
    run: RunArgs,

    /// Number of seeds, from --seed on
    #[arg(long, default_value_t = 1)]
    seeds: u64,

    /// Stop after this many minutes
    #[arg(long)]
    minutes: Option<f64>,

    /// Run only the i-th of n parts of the seeds
    #[arg(long, value_name = "I/N")]
    shard: Option<String>,

    /// Record the run of one seed: `.html` as a diagram, `.shiviz` for ShiViz, otherwise as text;
    /// `-` for standard output
    #[arg(long, value_name = "FILE")]
    trace: Option<PathBuf>,

    /// Write the clients' history of one seed, for `synod check`
    #[arg(long, value_name = "FILE")]
    history: Option<PathBuf>,

    /// Show only some events of a recorded run. Give a member such as n2, a word to search for, or
    /// a kind: sent, arrived, lost, synced, stands (a change of role), applied, client, fault or
    /// note
    #[arg(long, value_name = "WORD")]
    only: Vec<String>,

    /// Print the summary as JSON, with the trace hash of every seed
    #[arg(long)]
    json: bool,

    /// Print all counts: of events, of each fault and of each crash point
    #[arg(long)]
    details: bool,
}

#[derive(Subcommand)]
enum Action {
    /// Merge the JSON summaries of several shards
    Merge {
        /// The summaries
        #[arg(required = true)]
        files: Vec<PathBuf>,
        /// Print the result as JSON
        #[arg(long)]
        json: bool,
        /// Print all counts: of events, of each fault and of each crash point
        #[arg(long)]
        details: bool,
    },
    /// Replay a script and print the events
    Script {
        /// The protocol
        #[arg(long, default_value = "raft")]
        protocol: String,
        /// The script, such as a game saved in `synod play`; `consensus/sim/src/script/mod.rs`
        /// lists the commands
        file: PathBuf,
    },
    /// Run one cluster for a long time with recurring faults, and replace lost members
    Endure(endure::Options),
    /// Run the continuous backup and its restore against a bucket with faults
    Backup(backup::Options),
    /// Measure how often an attacker undoes a confirmed payment under proof of work
    Attack(attack::Options),
    /// Run the Byzantine generals' algorithms: OM(m) with oral messages, SM(m) with signed ones
    Generals(generals::Options),
    /// Reproduce the measurements of the papers as tables and figures
    Papers(papers::Options),
    /// Count the messages, bytes and syncs per commit, for every protocol
    Messages,
    /// Remove one rule of the protocol at a time, and check that the simulator detects it
    #[cfg(feature = "mutants")]
    Mutants(mutants::Options),
}

/// Runs the command.
pub fn run(options: &Options) -> ExitCode {
    let result = match &options.action {
        Some(Action::Merge { files, json, details }) => merge(files, *json, *details),
        Some(Action::Script { protocol, file }) => script::replay(protocol, file),
        Some(Action::Endure(options)) => endure::run(options),
        Some(Action::Backup(options)) => backup::run(options),
        Some(Action::Attack(options)) => attack::run(options),
        Some(Action::Generals(options)) => generals::run(options),
        Some(Action::Papers(options)) => papers::run(options),
        Some(Action::Messages) => messages::run(),
        #[cfg(feature = "mutants")]
        Some(Action::Mutants(options)) => mutants::run(options),
        None => simulate(options),
    };
    exit_status("simulate", result)
}

/// Runs `synod experiment generals`, which is the same as `synod simulate generals`.
pub fn run_generals(options: &generals::Options) -> ExitCode {
    exit_status("generals", generals::run(options))
}

/// Prints an error, which gets the exit status 2. The status 1 is for a violated property.
fn exit_status(command: &str, result: anyhow::Result<ExitCode>) -> ExitCode {
    progress::clear();
    result.unwrap_or_else(|error| {
        eprintln!("synod {command}: {error:#}");
        ExitCode::from(2)
    })
}

/// Runs the seeds, and prints their summary. `--trace` and `--history` each run their seed once
/// more.
fn simulate(options: &Options) -> anyhow::Result<ExitCode> {
    let simulator = protocols::find(&options.run.protocol)?;
    if options.run.lists_faults() {
        return Ok(ExitCode::SUCCESS);
    }
    let wishes = options.run.wishes()?;
    if let Some(path) = &options.trace {
        anyhow::ensure!(options.seeds == 1, "--trace records one seed: leave --seeds out");
        record(simulator, options, &wishes, path)?;
    }
    if let Some(path) = &options.history {
        anyhow::ensure!(
            options.seeds == 1,
            "--history writes what one seed's clients saw: leave --seeds out"
        );
        write_history(simulator, options, &wishes, path)?;
    }
    let (part, parts) = shard::parse(options.shard.as_deref())?;
    let last = options.run.seed.checked_add(options.seeds);
    let last =
        last.ok_or_else(|| anyhow::anyhow!("--seed and --seeds together are beyond 2^64"))?;
    let mut seeds = (options.run.seed..last).filter(|seed| seed % parts == part);
    let mut sweep = SweepProgress::new(options.seeds.div_ceil(parts) as usize);
    let mut properties = Properties::default();
    progress::step(0, sweep.total, &format!("seeds of {}", simulator.name()));
    let is_interrupted = watch_for_ctrl_c();
    let mut stopped = false;
    // A protocol's panic is a finding and is reported as such, without a backtrace in the middle of
    // the progress bar.
    std::panic::set_hook(Box::new(|_| {}));
    let report = simulator.campaign(&mut seeds, &wishes, &mut |seed, outcome| {
        properties.add(outcome);
        sweep.add(seed, outcome.violation.is_some(), outcome.simulated);
        let is_overdue = options.minutes.is_some_and(|minutes| sweep.seconds() > minutes * 60.0);
        stopped = is_overdue || is_interrupted.load(Relaxed);
        if stopped { Proceed::No } else { Proceed::Yes }
    });
    let _ = std::panic::take_hook();
    progress::clear();
    let report = report?;
    eprint!("{}", summary::members(simulator, &report, &wishes)?);
    let code = show(&report, options.json, options.details)?;
    if report.failures.is_empty() {
        // Standard output has only the report, so that it equals the output of `merge`.
        eprint!("{properties}");
    }
    if stopped {
        eprintln!("Stopped early.");
    }
    eprint!("{}", summary::verdict(&report, &wishes));
    Ok(code)
}

/// The counts behind the progress bar of a sweep over seeds.
struct SweepProgress {
    began: Instant,
    total: usize,
    done: usize,
    failed: usize,
    last_failed_seed: Option<u64>,
    simulated_seconds: f64,
}

impl SweepProgress {
    fn new(total: usize) -> SweepProgress {
        SweepProgress {
            began: Instant::now(),
            total,
            done: 0,
            failed: 0,
            last_failed_seed: None,
            simulated_seconds: 0.0,
        }
    }

    /// The real time since the sweep began.
    fn seconds(&self) -> f64 {
        self.began.elapsed().as_secs_f64()
    }

    /// Counts a finished seed, and redraws the bar.
    fn add(&mut self, seed: u64, has_failed: bool, simulated: Duration) {
        self.done += 1;
        self.simulated_seconds += simulated.as_secs_f64();
        if has_failed {
            self.failed += 1;
            self.last_failed_seed = Some(seed);
        }
        let mut words = format!("seeds, {} failed", self.failed);
        if let Some(seed) = self.last_failed_seed {
            words += &format!(" (last: seed {seed})");
        }
        let pace = self.simulated_seconds / self.seconds().max(1e-9);
        words += &format!(", {:.0} s simulated, {pace:.0} times real time", self.simulated_seconds);
        progress::step(self.done, self.total, &words);
    }
}

/// Returns a flag that the first Ctrl-C sets, so that the sweep can finish its current seed and
/// report what it has found. The second Ctrl-C exits the process.
fn watch_for_ctrl_c() -> Arc<AtomicBool> {
    let flag = Arc::new(AtomicBool::new(false));
    let set = flag.clone();
    std::thread::spawn(move || {
        let Ok(runtime) = tokio::runtime::Builder::new_current_thread().enable_all().build() else {
            return;
        };
        runtime.block_on(async {
            while tokio::signal::ctrl_c().await.is_ok() {
                let is_second = set.swap(true, Relaxed);
                if is_second {
                    std::process::exit(130);
                }
            }
        });
    });
    flag
}

/// Prints a report, and returns the exit status for it.
fn show(report: &Report, json: bool, details: bool) -> anyhow::Result<ExitCode> {
    if json {
        println!("{}", serde_json::to_string_pretty(report)?);
    } else if details {
        print!("{}", report.table());
    } else {
        print!("{}", summary::figures(report));
    }
    Ok(if report.failures.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Runs one seed with a recorder and writes the trace.
fn record(
    simulator: &Simulator,
    options: &Options,
    wishes: &RunOptions,
    path: &Path,
) -> anyhow::Result<()> {
    progress::step(0, 1, "recording the run");
    let outcome = simulator.run(options.run.seed, wishes, Recorder::recording())?;
    progress::clear();
    let filter = filter(&options.only);
    let extension = path.extension().unwrap_or_default().to_string_lossy().to_lowercase();
    let is_page = matches!(extension.as_str(), "html" | "htm");
    let content = match extension.as_str() {
        _ if is_page => {
            let command = synod_sim::report::command(simulator.name(), options.run.seed, wishes);
            let run = diagram::RecordedRun {
                protocol: simulator.name(),
                command: &command,
                term: simulator.term_names(),
                violation: outcome.violation.as_ref(),
                happenings: &outcome.happenings,
            };
            diagram::page_with_phrases(&run, &filter, store_words::PHRASES)
        }
        "shiviz" => trace::shiviz(&outcome.happenings, &filter),
        _ => trace::text(&outcome.happenings, &filter),
    };
    if path == Path::new("-") {
        print!("{content}");
        return Ok(());
    }
    let kind = if is_page { synod_output::Kind::Page } else { synod_output::Kind::Trace };
    synod_output::write(path, kind, content)
        .map_err(|error| anyhow::anyhow!("{}: {error}", path.display()))?;
    eprintln!("{} events written to {}", outcome.happenings.len(), path.display());
    Ok(())
}

/// Runs one seed and writes its clients' history.
fn write_history(
    simulator: &Simulator,
    options: &Options,
    wishes: &RunOptions,
    path: &Path,
) -> anyhow::Result<()> {
    progress::step(0, 1, "recording the run");
    let outcome = simulator.run(options.run.seed, wishes, Recorder::default())?;
    progress::clear();
    let model = store::history::model(outcome.level);
    let name = format!("{}, seed {}", simulator.name(), options.run.seed);
    let lines = store::lines::lines(&name, &outcome.records, model);
    synod_output::write(path, synod_output::Kind::History, lines)
        .map_err(|error| anyhow::anyhow!("{}: {error}", path.display()))?;
    let shown = path.display();
    eprintln!("{} operations written; `synod check {shown}` judges them", outcome.records.len());
    Ok(())
}

/// The kinds of events that `--only` can select.
const KINDS: [&str; 10] = [
    "sent", "arrived", "lost", "records", "synced", "stands", "applied", "client", "fault", "note",
];

/// Parses the words of `--only`. A word that is no kind, node or time is searched for as text.
fn filter(words: &[String]) -> Filter {
    let mut filter = Filter::default();
    for word in words {
        let node = word.strip_prefix('n').and_then(|id| u64::from_str_radix(id, 16).ok());
        if KINDS.contains(&word.as_str()) {
            filter.kinds.push(word.clone());
        } else if let Some(id) = node {
            filter.nodes.push(NodeId(id));
        } else if let Some(seconds) =
            word.strip_prefix("from=").and_then(|text| text.parse::<f64>().ok())
        {
            filter.from = Some(Time((seconds * 1e9) as u64));
        } else if let Some(seconds) =
            word.strip_prefix("to=").and_then(|text| text.parse::<f64>().ok())
        {
            filter.to = Some(Time((seconds * 1e9) as u64));
        } else {
            filter.text = Some(word.clone());
        }
    }
    filter
}

/// Prints the JSON summaries of several shards as one report.
fn merge(files: &[PathBuf], json: bool, details: bool) -> anyhow::Result<ExitCode> {
    let mut reports = Vec::new();
    for file in files {
        let text = std::fs::read_to_string(file)
            .map_err(|error| anyhow::anyhow!("{}: {error}", file.display()))?;
        // serde_json's error has line and column.
        let report: Report = serde_json::from_str(&text)
            .map_err(|error| anyhow::anyhow!("{}: {error}", file.display()))?;
        reports.push(report);
    }
    show(&Report::merge(reports)?, json, details)
}
