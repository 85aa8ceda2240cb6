//! `load`, `delay` and `busy`: conditions in which no member fails, so that every election is
//! needless.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use clap::Args;
use serde::{Deserialize, Serialize};
use serde_json::json;
use synod_rig::{Cluster, Latency, Process};

use crate::options::Options;
use crate::report::{Report, count, millis};
use crate::store::{Leader, Store, all_endpoints, tls_flags};
use crate::time::{duration, positive_duration, sleep};
use crate::waits::WARM_UP;
use crate::workload::Workload;

const COUNTERS: [&str; 3] = [
    "synod_leader_suspicions_total",
    "synod_false_suspicions_total",
    "synod_leader_handovers_total",
];

#[derive(Args)]
pub(crate) struct Load {
    /// Duration for each store
    #[arg(long, default_value = "30m", value_parser = positive_duration)]
    duration: Duration,
    /// The synod program that generates the load, if --synod was built without the feature lab
    #[arg(long, value_name = "PROGRAM")]
    generator: Option<PathBuf>,
}

#[derive(Args)]
pub(crate) struct Delay {
    /// Duration for each store
    #[arg(long, default_value = "5m", value_parser = positive_duration)]
    duration: Duration,
    /// Delay between members, in each direction
    #[arg(long, default_value = "150ms", value_parser = duration)]
    delay: Duration,
    /// The delay varies uniformly by up to this much, up and down
    #[arg(long, default_value = "50ms", value_parser = duration)]
    jitter: Duration,
}

#[derive(Args)]
#[command(mut_arg("duration", |flag| flag.default_value("5m")))]
pub(crate) struct Busy {
    #[command(flatten)]
    load: Load,
}

pub(crate) fn load(settings: &Load, options: &Options) -> Result<Report> {
    settings.stress(options).measure(options)
}

pub(crate) fn delay(
    &Delay { duration, delay, jitter }: &Delay,
    options: &Options,
) -> Result<Report> {
    ensure!(jitter <= delay, "--jitter must be between 0 and --delay");
    let relays = (!delay.is_zero()).then_some(Latency { delay, jitter });
    Stress { name: "delay", duration, relays, generator: None, busy_processes: 0 }.measure(options)
}

pub(crate) fn busy(settings: &Busy, options: &Options) -> Result<Report> {
    let busy_processes = 2 * std::thread::available_parallelism()?.get();
    Stress { name: "busy", busy_processes, ..settings.load.stress(options) }.measure(options)
}

impl Load {
    fn stress<'a>(&'a self, options: &'a Options) -> Stress<'a> {
        let generator = Some(self.generator.as_deref().unwrap_or(&options.synod));
        Stress { name: "load", duration: self.duration, relays: None, generator, busy_processes: 0 }
    }
}

struct Stress<'a> {
    name: &'static str,
    duration: Duration,
    relays: Option<Latency>,
    /// The program that saturates the cluster, if any.
    generator: Option<&'a Path>,
    busy_processes: usize,
}

/// A part of the output of `synod bench load --json`.
#[derive(Deserialize, Serialize)]
struct LoadResult {
    succeeded: u64,
    failed: u64,
    rate: f64,
    errors: BTreeMap<String, u64>,
}

impl Stress<'_> {
    fn measure(&self, options: &Options) -> Result<Report> {
        let mut report =
            Report::new(&["store"], &["elections", "requests", "failed requests", "longest wait"]);
        for store in options.stores()? {
            eprintln!("{}, {}: running for {:?}", store.name, self.name, self.duration);
            self.run(&store, &options.client, &mut report).context(store.name)?;
        }
        Ok(report)
    }

    fn run(&self, store: &Store, client: &Path, report: &mut Report) -> Result<()> {
        let cluster = store.start(self.name, self.relays)?;
        let leader = Leader::wait_for(&cluster)?;
        let mut workload = Workload::start(client, &cluster, &leader.follower_endpoints(&cluster))?;
        sleep(WARM_UP)?;
        workload.end_warm_up();

        let spin = |_| Process::spawn(Command::new(std::env::current_exe()?).arg("spin"));
        let mut busy: Vec<Process> =
            (0..self.busy_processes).map(spin).collect::<Result<_, _>>()?;
        let mut load: Option<LoadResult> = None;
        if let Some(generator) = self.generator {
            workload.start_compactions()?;
            load = Some(self.saturate(generator, &cluster)?);
        } else {
            sleep(self.duration)?;
        }

        let outcome = workload.verify()?;
        // Without its stress, a run would have no elections for the wrong reason.
        ensure!(
            busy.iter_mut().all(|process| process.exit_status().is_none()),
            "a busy process exited early"
        );
        ensure!(
            load.as_ref().is_none_or(|load| load.succeeded > 0),
            "no request of the load succeeded"
        );
        if let Some(Latency { delay, jitter }) = self.relays {
            let round_trip_ms = (delay - jitter).as_secs_f64() * 2e3;
            ensure!(
                outcome.waits.longest_wait_ms >= round_trip_ms,
                "no request took as long as the added delay"
            );
        }
        let elections = Leader::wait_for(&cluster)?.term - leader.term;
        let mut details = json!({"store": store.name, "elections": elections});
        let mut requests = outcome.waits.requests;
        let mut failed = outcome.waits.failed_requests;
        if let Some(load) = load {
            requests += load.succeeded + load.failed;
            failed += load.failed;
            details["load"] = json!(load);
        }
        if store.program.is_synod() {
            details["counters"] = json!(counters(&cluster)?);
        }
        let longest = millis(outcome.waits.longest_wait_ms);
        let cells = [store.name, &count(elections), &count(requests), &count(failed), &longest];
        report.add_row(&cells, &[json!(outcome), details]);
        report.add_violations(store.name, &outcome.violations);
        Ok(())
    }

    /// Runs puts in a closed loop, spread over all members.
    fn saturate(&self, generator: &Path, cluster: &Cluster) -> Result<LoadResult> {
        let output = cluster.directory().join("load.json");
        let mut command = Command::new(generator);
        command
            .args(["bench", "load", "put", "--json", "--warmup=0"])
            .arg(format!("--seconds={}", self.duration.as_secs_f64()))
            .arg(format!("--endpoints={}", all_endpoints(cluster)))
            .args(tls_flags(cluster))
            .stdout(File::create(&output)?);
        let mut process = Process::spawn(&mut command)
            .with_context(|| format!("cannot run {}", generator.display()))?;
        // Failed requests are a result, so the exit status does not matter.
        while process.exit_status().is_none() {
            sleep(Duration::from_millis(100))?;
        }
        serde_json::from_slice(&fs::read(output)?).context("synod bench load printed no result")
    }
}

/// Synod's [`COUNTERS`] since the start, summed over the members.
fn counters(cluster: &Cluster) -> Result<BTreeMap<&'static str, f64>> {
    let mut sums = BTreeMap::new();
    for member in cluster.members() {
        for name in COUNTERS {
            if let Some(value) = member.http().metric(name)? {
                *sums.entry(name).or_default() += value;
            }
        }
    }
    Ok(sums)
}
