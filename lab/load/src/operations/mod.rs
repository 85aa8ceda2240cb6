//! The cost of each kind of operation, on one member whose keys were written in random order.
//!
//! An operation runs twice. It runs alone for its CPU time, which includes the background work that
//! follows it. Then it runs beside small puts, for their latency.

mod calls;
mod collection;

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use synod_client::ServerAddress;

use self::calls::{Operation, Target};
use crate::cluster::{Cluster, settle};
use crate::drive;
use crate::plan::{End, Pace, Plan};
use crate::results::{Better, Figure};
use crate::units::micros;

/// The small puts a second beside an operation.
const PUT_RATE: f64 = 500.0;
/// A server that needs this much longer than planned for one pass counts as hanging.
const PATIENCE: Duration = Duration::from_secs(1800);

/// Each operation with its name and its unit. Reads come first, so that they find the same history
/// on a fast server as on a slow one.
const OPERATIONS: [(&str, &str, Operation); 15] = [
    ("watch catching up", "cpu us an event", Operation::CatchUp),
    ("get", "cpu us", Operation::Get),
    ("pages of 500", "cpu us a key", Operation::Pages(500)),
    ("pages of 10000", "cpu us a key", Operation::Pages(10_000)),
    ("pages of 500 pods", "cpu us a pod", Operation::PodPages(500)),
    ("RangeStream", "cpu us a key", Operation::RangeStream),
    ("count", "cpu us", Operation::Count),
    ("keys only", "cpu us a key", Operation::KeysOnly(10_000)),
    ("snapshot", "cpu us a key", Operation::Snapshot),
    ("lease renewal", "cpu us", Operation::Renewal),
    ("put", "cpu us", Operation::Put),
    ("transaction", "cpu us", Operation::Txn),
    ("watch events", "cpu us an event", Operation::Events),
    ("compaction", "cpu us a key", Operation::Compaction),
    ("deletion of a range", "cpu us a key", Operation::Deletion),
];

/// Fills an empty cluster with `keys` small objects and a tenth as many pods, and measures each
/// operation. Those that can be repeated run for at least `duration`.
pub(crate) async fn measure(
    cluster: &Cluster,
    keys: u64,
    duration: Duration,
) -> Result<Vec<Figure>> {
    let endpoint = cluster.endpoints()[cluster.leader().await?];
    let filling = tokio::time::timeout(PATIENCE, Target::fill(endpoint, keys));
    let target = filling.await.context("cannot fill the store")??;
    let mut figures = Vec::new();
    for (name, unit, operation) in OPERATIONS {
        let passes = both_passes(cluster, &target, operation, duration);
        let in_time = tokio::time::timeout(2 * (duration + PATIENCE), passes).await;
        let (cpu_micros, p99) = in_time.context(name)?.context(name)?;
        for (unit, value) in [(unit, cpu_micros), ("p99 us of puts beside it", micros(p99))] {
            figures.push(Figure { name, unit, better: Better::Less, value });
        }
    }
    Ok(figures)
}

/// Returns the CPU time for one unit of an operation in microseconds, and the p99 of puts beside it.
async fn both_passes(
    cluster: &Cluster,
    target: &Target,
    operation: Operation,
    duration: Duration,
) -> Result<(f64, Duration)> {
    target.prepare(operation).await?;
    settle(cluster).await?;
    let began = Instant::now();
    let before = cluster.usage()?.cpu;
    let units = target.run(operation, began + duration).await?;
    settle(cluster).await?;
    let cpu = cluster.usage()?.cpu - before;
    // The puts last as long as this pass did, so that they also meet a compaction's cleanup.
    let window = began.elapsed();

    target.prepare(operation).await?;
    settle(cluster).await?;
    let endpoint = target.endpoint;
    let puts = tokio::task::spawn_blocking(move || p99_of_puts(endpoint, window));
    target.run(operation, Instant::now() + window).await?;
    Ok((micros(cpu) / units as f64, puts.await??))
}

/// Puts at a fixed rate. It has a thread of its own, so that decoding the operation's responses
/// does not count as latency.
fn p99_of_puts(endpoint: ServerAddress, duration: Duration) -> Result<Duration> {
    let plan = Plan {
        endpoints: vec![endpoint],
        streams: 100,
        keys: 100,
        value_bytes: 16,
        pace: Pace::Open { rate: PUT_RATE },
        warmup: Duration::ZERO,
        end: End { after: duration, requests: u64::MAX },
        ..Plan::default()
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let meter = runtime.block_on(drive::run(&plan, |_| {}))?.meter;
    ensure!(meter.failed() == 0, "puts beside it have failed: {:?}", meter.errors);
    Ok(meter.percentile(99.0))
}
