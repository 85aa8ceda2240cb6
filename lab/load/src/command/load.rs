//! `synod bench load`: requests in a closed or an open loop.

use std::process::ExitCode;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail};
use clap::{Args, ValueEnum};
use synod_api::Method;
use synod_api::etcdserverpb as pb;
use synod_client::Client;

use super::flags::{Common, seconds, seconds_or_off};
use super::monitor::Monitor;
use super::setting::Setting;
use crate::connect::with_deadline;
use crate::drive;
use crate::plan::{Choice, End, Kind, Pace, Plan};
use crate::report::Report;
use crate::workload::key_name;

#[derive(Clone, Copy, ValueEnum)]
enum Word {
    Put,
    Get,
    GetSerializable,
    Mixed,
    Range,
    Txn,
    Lease,
}

#[derive(Args)]
pub(super) struct Options {
    /// The kind of requests
    #[arg(value_enum, default_value = "put")]
    kind: Word,
    #[command(flatten)]
    pub(super) common: Common,
    /// Maximum number of requests in flight per connection
    #[arg(long, default_value_t = 50)]
    streams: usize,
    /// Send this many requests per second (an open loop); latency counts from when a request was
    /// due. Without this flag, each stream sends its next request when it gets a reply
    #[arg(long)]
    rate: Option<f64>,
    /// Stop after this many requests, or at the time limit
    #[arg(long)]
    requests: Option<u64>,
    /// Duration of the warm-up, in seconds, which is not counted
    #[arg(long, default_value_t = 1.0)]
    warmup: f64,
    /// Number of keys
    #[arg(long, default_value_t = 10_000)]
    keys: u64,
    /// Length of a key, in bytes
    #[arg(long, default_value_t = 16)]
    key_bytes: usize,
    /// Length of a value, in bytes; a range such as 16..4096 for uniformly distributed lengths
    #[arg(long, default_value = "256", value_name = "LENGTH", value_parser = lengths)]
    value_bytes: (Option<usize>, usize),
    /// Distribution of keys: uniform, sequential, zipf:EXPONENT, or hot:KEYS (90 % of the requests
    /// go to that number of hot keys)
    #[arg(long, default_value = "uniform")]
    choice: String,
    /// Percentage of reads, for mixed
    #[arg(long, default_value_t = 90)]
    reads: u8,
    /// Maximum number of keys per response, for range
    #[arg(long, default_value_t = 100)]
    limit: u64,
    /// The deadline that each request carries, as those of real clients do; 0 for none
    #[arg(long, default_value_t = 60.0, value_name = "SECONDS")]
    deadline: f64,
    /// Compact this often, as production clusters do. Permanently discards the old revisions of all
    /// keys in the cluster, so it is off by default
    #[arg(long, default_value_t = 0.0, value_name = "SECONDS")]
    compact_every: f64,
    /// Write all keys first
    #[arg(long)]
    fill: bool,
    /// Seed of the random generator
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Record the history for `synod check` in this file; the run then uses keys of its own
    #[arg(long, value_name = "FILE")]
    history: Option<std::path::PathBuf>,
}

fn choice(word: &str) -> Result<Choice> {
    Ok(match word.split_once(':') {
        None if word == "uniform" => Choice::Uniform,
        None if word == "sequential" => Choice::Sequential,
        None if word == "zipf" => Choice::Zipf(1.0),
        Some(("zipf", exponent)) => Choice::Zipf(
            exponent.parse().with_context(|| format!("--choice={word}: invalid exponent"))?,
        ),
        Some(("hot", keys)) => Choice::Hot(
            keys.parse().with_context(|| format!("--choice={word}: invalid number of keys"))?,
        ),
        _ => {
            bail!("--choice={word}: expected uniform, sequential, zipf, zipf:EXPONENT or hot:KEYS")
        }
    })
}

/// Parses a length, or a range of lengths.
fn lengths(word: &str) -> Result<(Option<usize>, usize), String> {
    let number = |word: &str| {
        word.parse()
            .map_err(|_| "expected a number of bytes, or a range such as 16..4096".to_owned())
    };
    match word.split_once("..") {
        None => Ok((None, number(word)?)),
        Some((least, most)) => Ok((Some(number(least)?), number(most.trim_start_matches('='))?)),
    }
}

pub(super) async fn run(setting: &Setting<'_>, load: &Options) -> Result<ExitCode> {
    let common = &load.common;
    let kind = match load.kind {
        Word::Put => Kind::Put,
        Word::Get => Kind::Get,
        Word::GetSerializable => Kind::SerializableGet,
        Word::Mixed => Kind::Mixed { reads: load.reads },
        Word::Range => Kind::Range { limit: load.limit },
        Word::Txn => Kind::Txn,
        Word::Lease => Kind::Lease,
    };
    let plan = Plan {
        endpoints: (setting.endpoints)()?,
        connections: common.connections,
        streams: load.streams,
        kind,
        pace: load.rate.map_or(Pace::Closed, |rate| Pace::Open { rate }),
        end: End { after: common.after()?, requests: load.requests.unwrap_or(u64::MAX) },
        warmup: seconds("warmup", load.warmup)?,
        keys: load.keys,
        key_bytes: load.key_bytes,
        value_bytes: load.value_bytes.1,
        value_bytes_min: load.value_bytes.0,
        choice: choice(&load.choice)?,
        seed: load.seed,
        history: load.history.clone(),
        deadline: seconds_or_off("deadline", load.deadline)?,
        compact_every: seconds_or_off("compact-every", load.compact_every)?,
        ..Plan::default()
    };
    plan.check().map_err(|why| anyhow!(why))?;
    common.check_page()?;
    let is_recorded = load.history.is_some();
    if load.fill
        || !is_recorded
            && matches!(
                kind,
                Kind::Get | Kind::SerializableGet | Kind::Mixed { .. } | Kind::Range { .. }
            )
    {
        prepare(
            &plan,
            load.fill,
            Duration::from_secs_f64(setting.timeout_seconds.clamp(0.001, 86_400.0)),
        )
        .await?;
    }
    let mut monitor = Monitor::new(&common.pids, plan.warmup + plan.end.after)?;
    let outcome = drive::run(&plan, |shared| {
        let done = shared.done.load(Relaxed);
        let message =
            if shared.has_begun() { format!("{done} done") } else { "warming up".to_owned() };
        // The first Ctrl-C ends the run, and the results until then are printed.
        if !monitor.look(shared.has_begun(), done as f64 / plan.end.requests as f64, message) {
            shared.stop();
        }
    })
    .await?;
    let report = Report { plan, outcome, used: monitor.used() };
    drop(monitor);
    common.report(&report.text(), &report.json(), report.chapter())?;
    // A run fails without a successful request, or if all connections were lost at the end.
    let is_good = report.outcome.meter.succeeded() > 0 && report.outcome.connected > 0;
    Ok(if is_good { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Writes the keys for the reads, or warns how many are missing: reading a missing key is cheaper.
async fn prepare(plan: &Plan, fill: bool, patience: Duration) -> Result<()> {
    let mut client = Client::connect(&plan.endpoints, with_deadline()).await?;
    if fill {
        return drive::fill_with(client.address(), plan.keys, plan.key_bytes, plan.value_lengths())
            .await;
    }
    let count = pb::RangeRequest {
        key: key_name(0, plan.key_bytes),
        range_end: key_name(plan.keys, plan.key_bytes),
        count_only: true,
        ..pb::RangeRequest::default()
    };
    let asking = client.call::<pb::RangeResponse>(Method::Range, &count);
    let Ok(answer) = tokio::time::timeout(patience, asking).await else {
        bail!(
            "no response from {} within {patience:?}; raise --command-timeout to wait longer",
            plan.endpoints[0]
        );
    };
    let found = answer?.count;
    if found < plan.keys as i64 {
        eprintln!(
            "note: {found} of {} keys exist, so some reads find nothing; use --fill to write them",
            plan.keys
        );
    }
    Ok(())
}
