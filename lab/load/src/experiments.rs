//! The experiments of the comparison: each loads a running cluster and returns its figures.

use std::time::{Duration, Instant};

use anyhow::Result;
use bytes::Bytes;
use synod_api::Method;
use synod_api::etcdserverpb as pb;
use synod_client::ServerAddress;
use synod_rig::usage::{forget_peak, usage};

use crate::cluster::{Cluster, settle};
use crate::connect::{call, snapshot};
use crate::disk_probe::DiskProbe;
use crate::drive::{fill, run};
use crate::greedy;
use crate::measure::Meter;
use crate::operations;
use crate::plan::{End, Kind, Pace, Plan};
use crate::report::Report;
use crate::results::{Better, Figure};
use crate::rows::{Experiment, Row};
use crate::units::micros;
use crate::watch::{self, Puts, WatchPlan};

/// The keys that a greedy client reads at once.
const GREEDY_KEYS: u64 = 200_000;
/// The other clients' puts a second meanwhile.
const GREEDY_RATE: f64 = 1000.0;
/// New connections that are made at the same time: enough to keep all processors busy.
const CONNECTING: usize = 64;

/// Runs one experiment, in which each measurement takes `measure`; `etcd_put` is the rate of etcd's
/// puts, if known.
pub(crate) async fn experiment(
    cluster: &Cluster,
    row: &Row,
    measure: Duration,
    compact_every: Option<Duration>,
    etcd_put: f64,
) -> Result<Vec<Figure>> {
    let figure = |name, unit, better, value| Figure { name, unit, better, value };
    match row.experiment {
        Experiment::Closed { kind, connections, streams, value_bytes } => {
            let mut plan = plan(cluster, measure, kind, connections, streams, value_bytes).await?;
            plan.compact_every = compact_every.filter(|_| kind.writes_keys());
            let report = measured(cluster, &plan).await?;
            let cpu = report.cpu_per_request().unwrap_or_default();
            Ok(of_requests(report.rate(), cpu, &report.outcome.meter))
        }
        Experiment::Connecting => {
            let endpoint = cluster.endpoints()[cluster.leader().await?];
            let before = cluster.usage()?.cpu;
            let (meter, elapsed) = connecting(endpoint, measure).await?;
            let made = meter.succeeded().max(1);
            let cpu = (cluster.usage()?.cpu - before) / u32::try_from(made).unwrap_or(u32::MAX);
            Ok(of_requests(made as f64 / elapsed.as_secs_f64(), cpu, &meter))
        }
        Experiment::Greedy(form) => beside_a_greedy_client(cluster, measure, form).await,
        Experiment::HalfRate => {
            let rate = if etcd_put > 0.0 { etcd_put / 2.0 } else { 5000.0 };
            let mut plan = plan(cluster, measure, Kind::Put, 20, 50, 256).await?;
            plan.pace = Pace::Open { rate };
            plan.compact_every = compact_every;
            let quiet = measured(cluster, &plan).await?;
            let leader = plan.endpoints[0];
            let reading = tokio::task::LocalSet::new();
            let snapshots = reading.run_until(async {
                let reader = tokio::task::spawn_local(async move {
                    loop {
                        if snapshot(leader).await.is_err() {
                            tokio::time::sleep(Duration::from_millis(100)).await;
                        }
                    }
                });
                let report = measured(cluster, &plan).await;
                reader.abort();
                report
            });
            let busy = snapshots.await?;
            let tail = |report: &Report| micros(report.outcome.meter.percentile(99.9));
            Ok(vec![
                figure("rate", "/s", Better::More, quiet.rate()),
                figure("p50", "us", Better::Less, micros(quiet.outcome.meter.percentile(50.0))),
                figure("p99", "us", Better::Less, micros(quiet.outcome.meter.percentile(99.0))),
                figure("p99.9", "us", Better::Less, tail(&quiet)),
                figure("p99.9 with a snapshot", "us", Better::Less, tail(&busy)),
                figure("with by without", "x", Better::Less, tail(&busy) / tail(&quiet).max(1.0)),
            ])
        }
        Experiment::Operations(keys) => operations::measure(cluster, keys, measure).await,
        Experiment::Keys(keys) => with_keys(cluster, keys).await,
        Experiment::Watchers(watchers) => {
            // The writer uses the first one: the leader, as in all other rows.
            let mut endpoints = cluster.endpoints();
            endpoints.rotate_left(cluster.leader().await?);
            let plan = |rate| WatchPlan {
                endpoints: endpoints.clone(),
                watchers,
                connections: watchers.min(100),
                puts: Puts { after: measure, rate, value_bytes: 256 },
            };
            let before = cluster.usage()?.cpu;
            let fast = watch::run(&plan(None)).await?;
            let cpu = cluster.usage()?.cpu - before;
            // At a rate that both servers can sustain: this measures delivery and not the queue.
            let paced = watch::run(&plan(Some(4.0))).await?;
            let events = fast.meter.succeeded();
            Ok(vec![
                figure(
                    "events",
                    "/s",
                    Better::More,
                    events as f64 / fast.elapsed.as_secs_f64().max(1e-9),
                ),
                figure("cpu", "us", Better::Less, micros(cpu) / events.max(1) as f64),
                figure("p50", "us", Better::Less, micros(paced.meter.percentile(50.0))),
                figure("p99", "us", Better::Less, micros(paced.meter.percentile(99.0))),
                figure("p50 at full rate", "us", Better::Less, micros(fast.meter.percentile(50.0))),
                figure(
                    "longest at full rate",
                    "us",
                    Better::Less,
                    micros(fast.meter.percentile(100.0)),
                ),
                figure("lost", "events", Better::Less, (fast.lost + paced.lost) as f64),
            ])
        }
    }
}

/// What the table says of requests.
fn of_requests(rate: f64, cpu: Duration, meter: &Meter) -> Vec<Figure> {
    let mut figures = vec![
        Figure { name: "rate", unit: "/s", better: Better::More, value: rate },
        Figure { name: "cpu", unit: "us", better: Better::Less, value: micros(cpu) },
    ];
    figures.extend(waits(meter));
    figures
}

/// How long clients waited.
fn waits(meter: &Meter) -> impl Iterator<Item = Figure> {
    [("p50", 50.0), ("p99", 99.0), ("longest", 100.0)].into_iter().map(|(name, percent)| {
        let value = micros(meter.percentile(percent));
        Figure { name, unit: "us", better: Better::Less, value }
    })
}

/// Makes new connections, each for one answer, until the time is over.
async fn connecting(endpoint: ServerAddress, time: Duration) -> Result<(Meter, Duration)> {
    let began = Instant::now();
    let line = async || -> Result<Meter> {
        let mut meter = Meter::default();
        while began.elapsed() < time {
            let started = Instant::now();
            call::<pb::StatusResponse>(endpoint, Method::Status, &pb::StatusRequest {}).await?;
            meter.record_success(began.elapsed(), started.elapsed(), 0);
        }
        Ok(meter)
    };
    let mut all = Meter::default();
    for meter in futures_util::future::join_all((0..CONNECTING).map(|_| line())).await {
        all.merge(&meter?);
    }
    Ok((all, began.elapsed()))
}

/// A plan whose connections go to the leader.
async fn plan(
    cluster: &Cluster,
    measure: Duration,
    kind: Kind,
    connections: usize,
    streams: usize,
    value_bytes: usize,
) -> Result<Plan> {
    let leader = cluster.endpoints()[cluster.leader().await?];
    let keys = if value_bytes > 10_000 { 200 } else { 10_000 };
    if matches!(
        kind,
        Kind::Get | Kind::SerializableGet | Kind::Mixed { .. } | Kind::Range { .. } | Kind::Txn
    ) {
        fill(leader, keys, 16, value_bytes).await?;
        // The members may still be saving it.
        settle(cluster).await?;
    }
    Ok(Plan {
        endpoints: vec![leader],
        connections,
        streams,
        kind,
        keys,
        value_bytes,
        warmup: Plan::default().warmup.min(measure / 2),
        end: End { after: measure, requests: u64::MAX },
        ..Plan::default()
    })
}

/// Runs a plan and measures the members' resources during its measured part; the warm-up is a
/// separate run before.
pub(crate) async fn measured(cluster: &Cluster, plan: &Plan) -> Result<Report> {
    let warm = Plan {
        warmup: Duration::ZERO,
        end: End { after: plan.warmup, requests: u64::MAX },
        ..plan.clone()
    };
    run(&warm, |_| {}).await?;
    let before = cluster.usage()?;
    let plan = Plan { warmup: Duration::ZERO, ..plan.clone() };
    let outcome = run(&plan, |_| {}).await?;
    let mut used = cluster.usage()?;
    used.cpu -= before.cpu;
    let report = Report { plan, outcome, used: Some(used) };
    let failed = report.outcome.meter.failed();
    anyhow::ensure!(
        failed * 100 <= report.outcome.meter.succeeded(),
        "{failed} requests failed: {:?}",
        report.outcome.meter.errors
    );
    // A server that has not compacted must not be compared with one that has.
    let compactions = &report.outcome.compactions;
    anyhow::ensure!(
        compactions.count > 0 || compactions.errors.is_empty(),
        "no compaction succeeded: {:?}",
        compactions.errors
    );
    Ok(report)
}

/// Puts at a fixed rate while one client reads everything.
async fn beside_a_greedy_client(
    cluster: &Cluster,
    measure: Duration,
    form: greedy::Form,
) -> Result<Vec<Figure>> {
    let mut plan = plan(cluster, measure, Kind::Put, 10, 10, 256).await?;
    let leader = plan.endpoints[0];
    fill(leader, GREEDY_KEYS, 16, 256).await?;
    settle(cluster).await?;
    plan.pace = Pace::Open { rate: GREEDY_RATE };
    let before = cluster.usage()?.cpu;
    let probe = DiskProbe::start(cluster.rig.directory())?;
    let reader = greedy::Reader::start(leader, form, GREEDY_KEYS)?;
    let report = measured(cluster, &plan).await;
    let sync = report.as_ref().map_or(Ok(Duration::ZERO), |report| {
        probe.longest(Instant::now() - report.outcome.elapsed)
    });
    let (keys, elapsed) = reader.stop()?;
    let cpu = micros(cluster.usage()?.cpu - before) / keys.max(1) as f64;
    let figure = |name, unit, better, value| Figure { name, unit, better, value };
    let mut figures = vec![
        figure("keys read", "/s", Better::More, keys as f64 / elapsed.as_secs_f64()),
        figure("cpu", "us a key", Better::Less, cpu),
    ];
    figures.extend(waits(&report?.outcome.meter));
    figures.push(figure("longest sync of the disk", "us", Better::Less, micros(sync?)));
    Ok(figures)
}

async fn with_keys(cluster: &Cluster, keys: u64) -> Result<Vec<Figure>> {
    let count = cluster.endpoints().len();
    let leader = cluster.leader().await?;
    fill(cluster.endpoints()[leader], keys, 16, 256).await?;
    // Followers and snapshots still have to catch up with the last writes.
    tokio::time::sleep(Duration::from_secs(3)).await;
    let resident = cluster.usage()?.resident as f64 / count as f64;
    let endpoint = cluster.endpoints()[leader];
    let pid = [cluster.pids()[leader]];
    forget_peak(pid[0]).map_err(|why| anyhow::anyhow!(why))?;
    let before = usage(&pid).map_err(|why| anyhow::anyhow!(why))?.resident_peak;
    let request = pb::RangeRequest {
        key: Bytes::from_static(b"0"),
        range_end: Bytes::from_static(b"1"),
        limit: 100_000,
        serializable: true,
        ..pb::RangeRequest::default()
    };
    let mut times = Vec::new();
    for _ in 0..3 {
        let started = Instant::now();
        let answer: pb::RangeResponse = call(endpoint, Method::Range, &request).await?;
        times.push(started.elapsed());
        anyhow::ensure!(
            answer.kvs.len() as u64 == keys.min(100_000),
            "the range returned {} keys",
            answer.kvs.len()
        );
    }
    times.sort_unstable();
    let after = usage(&pid).map_err(|why| anyhow::anyhow!(why))?.resident_peak;
    cluster.rig.kill_all();
    let started = Instant::now();
    for at in 0..count {
        cluster.rig.member(at).start()?;
    }
    let put = pb::PutRequest { key: Bytes::from_static(b"first"), ..pb::PutRequest::default() };
    while call::<pb::PutResponse>(endpoint, Method::Put, &put).await.is_err() {
        anyhow::ensure!(
            started.elapsed() < Duration::from_secs(180),
            "no write succeeded within three minutes of the restart"
        );
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    let restart = started.elapsed();
    let mib = |bytes: f64| bytes / f64::from(1 << 20);
    let figure = |name, unit, value| Figure { name, unit, better: Better::Less, value };
    Ok(vec![
        figure("resident", "MiB each", mib(resident)),
        figure("range of 100000", "ms", micros(times[1]) / 1e3),
        // Less than half a MiB counts as half a MiB, to avoid a division by zero.
        figure("growth by it", "MiB", mib(after.saturating_sub(before) as f64).max(0.5)),
        figure("restart", "ms", micros(restart) / 1e3),
    ])
}
