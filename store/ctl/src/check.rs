//! The checks `perf` and `datascale` of etcdctl: whether a cluster carries a workload.

use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail};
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

/// The default of `--prefix`.
const DEFAULT_PREFIX: &str = "/etcdctl-check/";
/// How long `perf` takes.
const PERF_TIME: Duration = Duration::from_secs(60);
/// Bytes of each value.
const VALUE_BYTES: usize = 1024;
/// The highest latency of a single write with which `perf` passes.
const SLOWEST_GOOD: Duration = Duration::from_millis(500);
/// The largest standard deviation of the latency that passes, in seconds.
const DEVIATION_GOOD: f64 = 0.1;
/// The fraction of the target throughput that `perf` must reach to pass.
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
    #[arg(long, default_value = DEFAULT_PREFIX)]
    prefix: String,
    /// Discard old revisions at the end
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
    /// The number of concurrent clients.
    fn clients(self) -> u64 {
        match self {
            Size::S => 50,
            Size::M => 200,
            Size::L => 500,
            Size::Xl => 1000,
        }
    }

    /// The throughput that `perf` aims for, over all clients.
    fn writes_per_second(self) -> u64 {
        match self {
            Size::S => 150,
            Size::M => 1000,
            Size::L => 8000,
            Size::Xl => 15_000,
        }
    }

    /// The number of keys that `datascale` writes.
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
    if must_be_unused(&load.prefix, Style::get().is_etcdctl) {
        refuse_used_prefix(connection, &load.prefix, matches!(check, Check::Perf(_))).await?;
    }
    let mut verdicts = Vec::new();
    let is_good = match check {
        Check::Perf(load) => perf(connection, load, &mut verdicts).await,
        Check::Datascale(load) => data_scale(connection, load, &mut verdicts).await,
    };
    // Delete the keys even if the check has failed.
    let cleaned = clean_up(connection, load).await;
    verdicts.iter().for_each(|line| print::say(line));
    cleaned?;
    Ok(if is_good? { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Returns whether existing keys under `prefix` prevent a check. Keys under the default prefix are
/// leftovers of an interrupted check, which only etcdctl refuses to delete.
fn must_be_unused(prefix: &str, is_etcdctl: bool) -> bool {
    is_etcdctl || prefix != DEFAULT_PREFIX
}

/// Fails if keys with the prefix exist, because the clean-up would delete them.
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
    if !Style::get().is_etcdctl {
        bail!(
            "--prefix={prefix}: keys with this prefix exist, and the check would delete them; choose an unused prefix"
        );
    }
    let quote = if is_perf { "'" } else { "" };
    let error = anyhow!(
        "prefix {prefix:?} has keys. Delete with {quote}etcdctl del --prefix {prefix}{quote} first"
    );
    Err(with_status(etcdctl_status::INVALID_INPUT, error))
}

/// Writes distinct keys with all clients, and returns the latency of each write. `pause` is the
/// interval between two writes of one client.
async fn write(
    connection: &Connection,
    load: &Load,
    pause: Option<Duration>,
    until: Until,
) -> Result<Vec<Duration>> {
    let clients = load.load.clients();
    let begun = Instant::now();
    let mut writers = JoinSet::new();
    for number in 0..clients {
        let mut client = connection.connect().await?;
        let prefix = load.prefix.clone();
        writers.spawn(async move {
            let mut latencies = Vec::new();
            let mut ticks = pause.map(interval);
            if let Some(ticks) = &mut ticks {
                ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
            }
            for key in (number..).step_by(clients as usize) {
                if !until.continues(key, begun) {
                    break;
                }
                if let Some(ticks) = &mut ticks {
                    ticks.tick().await;
                }
                latencies.push(put(&mut client, format!("{prefix}{key:032}")).await?);
            }
            Ok::<_, anyhow::Error>(latencies)
        });
    }
    let mut all = Vec::new();
    while let Some(latencies) = writers.join_next().await {
        all.extend(latencies??);
    }
    Ok(all)
}

/// When a workload stops.
#[derive(Clone, Copy)]
enum Until {
    Keys(u64),
    Time(Duration),
}

impl Until {
    fn continues(self, key: u64, begun: Instant) -> bool {
        match self {
            Until::Keys(keys) => key < keys,
            Until::Time(time) => begun.elapsed() < time,
        }
    }
}

/// Writes one key, and returns the latency.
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

/// Runs `check perf`, and returns whether it passed. The report goes to `lines`, in etcdctl's
/// words.
async fn perf(connection: &Connection, load: &Load, lines: &mut Vec<String>) -> Result<bool> {
    let clients = load.load.clients();
    let rate = load.load.writes_per_second();
    let pause = Duration::from_secs_f64(clients as f64 / rate as f64);
    let latencies = write(connection, load, Some(pause), Until::Time(PERF_TIME)).await?;
    let seconds: Vec<f64> = latencies.iter().map(Duration::as_secs_f64).collect();
    let count = seconds.len().max(1) as f64;
    let mean = seconds.iter().sum::<f64>() / count;
    let variance = seconds.iter().map(|latency| (latency - mean).powi(2)).sum::<f64>() / count;
    let deviation = variance.sqrt();
    let slowest = latencies.iter().max().copied().unwrap_or_default();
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

/// Runs `check datascale`, which reports the growth of a member's memory and has no threshold.
async fn data_scale(connection: &Connection, load: &Load, lines: &mut Vec<String>) -> Result<bool> {
    let before = memory(connection).await?;
    let keys = load.load.keys();
    print::say(&format!(
        "Start data scale check for work load [{keys} key-value pairs, {VALUE_BYTES} bytes per key-value, {} concurrent clients].",
        load.load.clients()
    ));
    write(connection, load, None, Until::Keys(keys)).await?;
    let used = (memory(connection).await? - before).max(0.0) / f64::from(1 << 20);
    lines.push(format!("PASS: Approximate system memory used : {used:.2} MB."));
    Ok(true)
}

/// Returns the resident memory of the first reachable member, in bytes.
async fn memory(connection: &Connection) -> Result<f64> {
    let client = connection.connect().await?;
    let figures = poll::figures_of(connection, &client).await?;
    figures
        .get("process_resident_memory_bytes")
        .copied()
        .context("the member's metrics do not include its memory usage")
}

/// Deletes all keys with the prefix, and then compacts and defragments if the flags ask for it.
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
    if !load.auto_defrag {
        return Ok(());
    }
    for endpoint in &connection.endpoints {
        let name = if Style::get().is_etcdctl { format!(" \"{endpoint}\"") } else { String::new() };
        if Style::get().is_etcdctl {
            print::say(&format!("Defragmenting{name}"));
        }
        let mut client = connection.connect_at(endpoint).await?;
        let request = pb::DefragmentRequest {};
        connection.ask::<pb::DefragmentResponse>(&mut client, Method::Defragment, &request).await?;
        print::say(&format!("Defragmented{name}"));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A check may delete existing keys only under its default prefix, and never as etcdctl.
    #[test]
    fn only_leftovers_may_be_deleted() {
        assert!(must_be_unused("/registry/", false));
        assert!(must_be_unused("/", false));
        assert!(must_be_unused(DEFAULT_PREFIX, true));
        assert!(!must_be_unused(DEFAULT_PREFIX, false));
    }
}
