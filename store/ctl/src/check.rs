//! The checks `perf` and `datascale` of etcdctl: whether a cluster carries a workload.

use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow};
use clap::{Args, Subcommand, ValueEnum};
use synod_api::Method;
use synod_api::etcdserverpb as pb;
use synod_client::Client;
use tokio::task::JoinSet;
use tokio::time::{MissedTickBehavior, interval};

use super::connection::Connection;
use super::style::Style;
use super::usage::{etcdctl_status, with_status};
use super::{kv, poll, print};

/// How long `perf` takes.
const PERF_TIME: Duration = Duration::from_secs(60);
/// Bytes of each value.
const VALUE_BYTES: usize = 1024;
/// The slowest write may take this long.
const SLOWEST_GOOD: Duration = Duration::from_millis(500);
/// The standard deviation of the latency may be this large.
const DEVIATION_GOOD: f64 = 0.1;
/// This part of the wanted throughput must be reached.
const THROUGHPUT_GOOD: f64 = 0.9;

/// `synod check perf` and `synod check datascale`
#[derive(Subcommand)]
pub enum Check {
    /// Write for a minute, and check throughput and latency
    Perf(Load),
    /// Write many keys, and print how much memory they take
    Datascale(Load),
}

/// The workload.
#[derive(Args)]
pub struct Load {
    /// Size of the workload: s(mall), m(edium), l(arge) or xl
    #[arg(long, value_enum, default_value = "s", ignore_case = true)]
    load: Size,
    /// Prefix of the keys; they are deleted at the end
    #[arg(long, default_value = "/etcdctl-check/")]
    prefix: String,
    /// Compact the history at the end
    #[arg(long)]
    auto_compact: bool,
    /// Defragment at the end
    #[arg(long)]
    auto_defrag: bool,
}

#[derive(Clone, Copy, ValueEnum)]
enum Size {
    #[value(alias = "small")]
    S,
    #[value(alias = "medium")]
    M,
    #[value(alias = "large")]
    L,
    #[value(alias = "xLarge")]
    Xl,
}

impl Size {
    /// Clients, and writes per second of `perf`.
    fn rate(self) -> (u64, u64) {
        match self {
            Size::S => (50, 150),
            Size::M => (200, 1000),
            Size::L => (500, 8000),
            Size::Xl => (1000, 15_000),
        }
    }

    /// The keys of `datascale`.
    fn keys(self) -> u64 {
        match self {
            Size::S => 10_000,
            Size::M => 100_000,
            Size::L => 1_000_000,
            Size::Xl => 3_000_000,
        }
    }
}

pub(super) async fn run(connection: &Connection, check: &Check) -> Result<ExitCode> {
    let (Check::Perf(load) | Check::Datascale(load)) = check;
    anyhow::ensure!(
        !load.prefix.is_empty(),
        "--prefix: it must not be empty, because all keys with it are deleted at the end"
    );
    if Style::get().is_etcdctl {
        refuse_used_prefix(connection, &load.prefix, matches!(check, Check::Perf(_))).await?;
    }
    let mut verdicts = Vec::new();
    let is_good = match check {
        Check::Perf(load) => perf(connection, load, &mut verdicts).await,
        Check::Datascale(load) => data_scale(connection, load, &mut verdicts).await,
    };
    let cleaned = clean_up(connection, load).await;
    verdicts.iter().for_each(|line| print::say(line));
    cleaned?;
    Ok(if is_good? { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Users of etcdctl rely on it not to delete keys that were there before.
async fn refuse_used_prefix(connection: &Connection, prefix: &str, is_perf: bool) -> Result<()> {
    let range_end = kv::prefix_end(prefix.as_bytes()).into();
    let request = pb::RangeRequest {
        key: prefix.to_owned().into(),
        range_end,
        limit: 1,
        ..Default::default()
    };
    let found: pb::RangeResponse =
        connection.ask(&mut connection.connect().await?, Method::Range, &request).await?;
    if found.kvs.is_empty() {
        return Ok(());
    }
    let quote = if is_perf { "'" } else { "" };
    let error = anyhow!(
        "prefix {prefix:?} has keys. Delete with {quote}etcdctl del --prefix {prefix}{quote} first"
    );
    Err(with_status(etcdctl_status::INVALID_INPUT, error))
}

/// Writes with all clients, each after its own pause, until so many keys or so much time has gone;
/// returns the latencies.
async fn write(
    connection: &Connection,
    load: &Load,
    pause: Option<Duration>,
    until: Until,
) -> Result<Vec<Duration>> {
    let clients = load.load.rate().0;
    let begun = Instant::now();
    let mut writers = JoinSet::new();
    for number in 0..clients {
        let mut client = connection.connect().await?;
        let prefix = load.prefix.clone();
        writers.spawn(async move {
            let mut taken = Vec::new();
            let mut ticks = pause.map(interval);
            if let Some(ticks) = &mut ticks {
                ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
            }
            for key in (number..).step_by(clients as usize) {
                if !until.goes_on(key, begun) {
                    break;
                }
                if let Some(ticks) = &mut ticks {
                    ticks.tick().await;
                }
                taken.push(put(&mut client, format!("{prefix}{key:032}")).await?);
            }
            Ok::<_, anyhow::Error>(taken)
        });
    }
    let mut all = Vec::new();
    while let Some(taken) = writers.join_next().await {
        all.extend(taken??);
    }
    Ok(all)
}

#[derive(Clone, Copy)]
enum Until {
    Keys(u64),
    Time(Duration),
}

impl Until {
    fn goes_on(self, key: u64, begun: Instant) -> bool {
        match self {
            Until::Keys(keys) => key < keys,
            Until::Time(time) => begun.elapsed() < time,
        }
    }
}

async fn put(client: &mut Client, key: String) -> Result<Duration> {
    let request = pb::PutRequest {
        key: key.into(),
        value: vec![b'v'; VALUE_BYTES].into(),
        ..pb::PutRequest::default()
    };
    let begun = Instant::now();
    client.call::<pb::PutResponse>(Method::Put, &request).await?;
    Ok(begun.elapsed())
}

async fn perf(connection: &Connection, load: &Load, lines: &mut Vec<String>) -> Result<bool> {
    let (clients, rate) = load.load.rate();
    let pause = Duration::from_secs_f64(clients as f64 / rate as f64);
    let taken = write(connection, load, Some(pause), Until::Time(PERF_TIME)).await?;
    let seconds: Vec<f64> = taken.iter().map(Duration::as_secs_f64).collect();
    let count = seconds.len().max(1) as f64;
    let mean = seconds.iter().sum::<f64>() / count;
    let deviation = (seconds.iter().map(|it| (it - mean).powi(2)).sum::<f64>() / count).sqrt();
    let slowest = taken.iter().max().copied().unwrap_or_default();
    let reached = (seconds.len() as f64 / PERF_TIME.as_secs_f64()).round();
    let mut judge = |is_good: bool, good: String, bad: String| {
        lines.push(if is_good { format!("PASS: {good}") } else { format!("FAIL: {bad}") });
        is_good
    };
    let verdicts = [
        judge(
            reached >= rate as f64 * THROUGHPUT_GOOD,
            format!("Throughput is {reached} writes/s"),
            format!("Throughput too low: {reached} writes/s"),
        ),
        judge(
            slowest <= SLOWEST_GOOD,
            format!("Slowest request took {:.6}s", slowest.as_secs_f64()),
            format!("Slowest request took too long: {:.6}s", slowest.as_secs_f64()),
        ),
        judge(
            deviation <= DEVIATION_GOOD,
            format!("Stddev is {deviation:.6}s"),
            format!("Stddev too high: {deviation:.6}s"),
        ),
    ];
    let is_good = verdicts.iter().all(|good| *good);
    lines.push(if is_good { "PASS" } else { "FAIL" }.to_owned());
    Ok(is_good)
}

async fn data_scale(connection: &Connection, load: &Load, lines: &mut Vec<String>) -> Result<bool> {
    let before = memory(connection).await?;
    let keys = load.load.keys();
    print::say(&format!(
        "Start data scale check for work load [{keys} key-value pairs, {VALUE_BYTES} bytes per key-value, {} concurrent clients].",
        load.load.rate().0
    ));
    write(connection, load, None, Until::Keys(keys)).await?;
    let used = (memory(connection).await? - before).max(0.0) / f64::from(1 << 20);
    lines.push(format!("PASS: Approximate system memory used : {used:.2} MB."));
    Ok(true)
}

/// The memory of the member that answers.
async fn memory(connection: &Connection) -> Result<f64> {
    let client = connection.connect().await?;
    let figures = poll::figures_of(connection, &client).await?;
    figures
        .get("process_resident_memory_bytes")
        .copied()
        .context("the member's metrics do not include its memory usage")
}

async fn clean_up(connection: &Connection, load: &Load) -> Result<()> {
    let mut client = connection.connect().await?;
    let range_end = kv::prefix_end(load.prefix.as_bytes()).into();
    let delete =
        pb::DeleteRangeRequest { key: load.prefix.clone().into(), range_end, prev_kv: false };
    let answer: pb::DeleteRangeResponse =
        connection.change(&mut client, Method::DeleteRange, &delete).await?;
    if load.auto_compact {
        let revision = answer.header.map_or(0, |header| header.revision);
        if Style::get().is_etcdctl {
            print::say(&format!("Compacting with revision {revision}"));
        }
        let compact = pb::CompactionRequest { revision, physical: true };
        connection.change::<pb::CompactionResponse>(&mut client, Method::Compact, &compact).await?;
        print::say(&format!("Compacted with revision {revision}"));
    }
    for endpoint in connection.endpoints.iter().filter(|_| load.auto_defrag) {
        let name = if Style::get().is_etcdctl { format!(" \"{endpoint}\"") } else { String::new() };
        if Style::get().is_etcdctl {
            print::say(&format!("Defragmenting{name}"));
        }
        let (mut client, request) =
            (connection.connect_at(endpoint).await?, pb::DefragmentRequest {});
        connection.ask::<pb::DefragmentResponse>(&mut client, Method::Defragment, &request).await?;
        print::say(&format!("Defragmented{name}"));
    }
    Ok(())
}
