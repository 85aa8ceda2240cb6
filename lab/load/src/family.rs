//! Compares the protocols: the same cluster and load for each in turn.
//!
//! Requests go to the leader, or to the first member in a protocol without one. Each column
//! therefore means the same in every row: the service that clients of one member get, and the
//! resources that all members use.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use futures_util::stream::{FuturesUnordered, StreamExt};
use synod_api::Method;
use synod_api::etcdserverpb as pb;
use synod_client::ServerAddress;
use synod_net::{PeerSecurity, http};
use synod_rig::{Program, Tls};

use crate::cluster::Cluster;
use crate::connect::call;
use crate::experiments::measured;
use crate::plan::{End, Kind, Plan};

/// Failures of the leader that are measured.
const FAILURES: usize = 3;
/// The interval of requests to the surviving members.
const AGAIN_EVERY: Duration = Duration::from_millis(20);
/// The longest time until a surviving member completes a put.
const RECOVERY_MAX: Duration = Duration::from_secs(60);

/// The figures of one protocol at one cluster size.
#[derive(Clone, Copy, Debug)]
pub struct Figures {
    /// Puts per second, with a thousand in flight.
    pub rate: f64,
    /// CPU time of all members per put.
    pub cpu: Duration,
    /// The median latency of a single client's puts.
    pub alone: Duration,
    /// Bytes between members per put of a single client, including heartbeats.
    pub bytes: f64,
    /// Syncs of all members per put of a single client.
    pub syncs: f64,
    /// The time from killing the leader to the first put that another member completes: the median
    /// of three.
    pub recovery: Duration,
}

/// Starts a cluster, runs each measurement for `measure`, or for twice the time of its first put if
/// that is longer, and stops it.
///
/// # Errors
/// If the cluster does not serve.
pub async fn figures(
    contender: &Program,
    members: usize,
    directory: &Path,
    measure: Duration,
) -> Result<Figures> {
    let cluster = Cluster::start(contender, members, directory, Tls::None).await?;
    let asked = asked(&cluster).await;
    let started = Instant::now();
    let put = pb::PutRequest { key: "first".into(), ..pb::PutRequest::default() };
    let _: pb::PutResponse = call(cluster.endpoints()[asked], Method::Put, &put).await?;
    // Where a write takes seconds (proof of work waits for blocks), a short measurement would see
    // none.
    let measure = measure.max(started.elapsed() * 2);
    let closed = |connections, streams| Plan {
        endpoints: vec![cluster.endpoints()[asked]],
        connections,
        streams,
        kind: Kind::Put,
        end: End { after: measure, requests: u64::MAX },
        ..Plan::default()
    };
    let many = measured(&cluster, &closed(20, 50)).await?;
    let plan = closed(1, 1);
    let before = spent(&cluster).await?;
    let alone = measured(&cluster, &plan).await?;
    let after = spent(&cluster).await?;
    // The warm-up is included in both numerator and denominator: it has the same rate as the
    // measured part.
    let puts = alone.rate() * (plan.warmup + measure).as_secs_f64();
    let each = |name: fn(&Spent) -> f64| (name(&after) - name(&before)) / puts.max(1.0);
    let recovery = match members {
        1 | 2 => Duration::ZERO,
        _ => recovery(&cluster).await?,
    };
    Ok(Figures {
        rate: many.rate(),
        cpu: many.cpu_per_request().unwrap_or_default(),
        alone: alone.outcome.meter.percentile(50.0),
        bytes: each(|spent| spent.bytes),
        syncs: each(|spent| spent.syncs),
        recovery,
    })
}

/// The leader, or the first running member in a protocol without one.
async fn asked(cluster: &Cluster) -> usize {
    cluster.leader().await.unwrap_or(0)
}

async fn recovery(cluster: &Cluster) -> Result<Duration> {
    let mut times = Vec::new();
    for _ in 0..FAILURES {
        let dead = asked(cluster).await;
        let survivors: Vec<ServerAddress> = (0..cluster.endpoints().len())
            .filter(|at| *at != dead)
            .map(|at| cluster.endpoints()[at])
            .collect();
        cluster.rig.member(dead).kill();
        let killed = Instant::now();
        let recovered = tokio::time::timeout(RECOVERY_MAX, first_answer(&survivors)).await.is_ok();
        ensure!(recovered, "no surviving member answered a put within {RECOVERY_MAX:?}");
        times.push(killed.elapsed());
        cluster.rig.member(dead).start()?;
        cluster.wait_until_served().await?;
    }
    times.sort_unstable();
    Ok(times[FAILURES / 2])
}

/// Sends puts to all endpoints repeatedly, without waiting for earlier ones: a request forwarded to
/// the dead member may never complete.
async fn first_answer(endpoints: &[ServerAddress]) {
    let put = pb::PutRequest { key: "recovered".into(), ..pb::PutRequest::default() };
    let mut puts = FuturesUnordered::new();
    let mut again = tokio::time::interval(AGAIN_EVERY);
    loop {
        tokio::select! {
            Some(answer) = puts.next() => if answer { return },
            _ = again.tick() => {
                for endpoint in endpoints {
                    let put = &put;
                    puts.push(async move { call::<pb::PutResponse>(*endpoint, Method::Put, put).await.is_ok() });
                }
            }
        }
    }
}

/// The sum of the members' own counters.
struct Spent {
    bytes: f64,
    syncs: f64,
}

async fn spent(cluster: &Cluster) -> Result<Spent> {
    let mut spent = Spent { bytes: 0.0, syncs: 0.0 };
    for endpoint in cluster.endpoints() {
        let page = metrics(endpoint)
            .await
            .with_context(|| format!("cannot read the metrics of {endpoint}"))?;
        let sum = |name: &str| -> f64 {
            let lines = page.lines().filter(|line| line.starts_with(name));
            lines.filter_map(|line| line.rsplit(' ').next()?.parse::<f64>().ok()).sum()
        };
        spent.bytes += sum("etcd_network_peer_sent_bytes_total{");
        spent.syncs += sum("etcd_disk_wal_fsync_duration_seconds_count");
    }
    Ok(spent)
}

async fn metrics(endpoint: ServerAddress) -> Result<String> {
    let (status, page) = http::get(&endpoint.into(), "/metrics", &PeerSecurity::default()).await?;
    ensure!(status == 200, "HTTP status {status}");
    Ok(String::from_utf8_lossy(&page).into_owned())
}
