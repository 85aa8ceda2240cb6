//! What the load costs the members that the benchmark has started: CPU time, memory, disk, and the
//! time of a restart.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use synod_rig::usage::{anonymous_bytes, written_bytes};

use crate::cluster::{Cluster, QUOTED_LINES};
use crate::compact::revision;

/// How long a member may take to restart.
const RESTART_MAX: Duration = Duration::from_secs(600);

/// The costs of a run. Lists have an entry for each member.
#[derive(Default)]
pub(super) struct Costs {
    /// Of all members during the updates.
    pub(super) cpu: Duration,
    /// The mean of the members' writes to storage meanwhile.
    pub(super) written: u64,
    /// Peak anonymous memory meanwhile, and while the objects were created.
    pub(super) anonymous: Vec<u64>,
    pub(super) anonymous_creating: Vec<u64>,
    /// Allocated bytes of the data directories at the end.
    pub(super) disk: Vec<u64>,
    /// From the start after `kill -9` to the first linearizable read, and the member's anonymous
    /// memory then.
    pub(super) restart: Option<(Duration, u64)>,
}

/// Raises each member's peak to its current anonymous memory; the kernel keeps no peak of that.
pub(super) fn sample(pids: &[u32], peaks: &mut Vec<u64>) {
    peaks.resize(pids.len(), 0);
    for (pid, peak) in pids.iter().zip(peaks) {
        *peak = anonymous_bytes(*pid).max(*peak);
    }
}

/// The members' CPU time so far, and the mean of their writes.
pub(super) fn counters(cluster: &Cluster) -> Result<(Duration, u64)> {
    let pids = cluster.pids();
    Ok((
        cluster.usage()?.cpu,
        pids.iter().map(|pid| written_bytes(*pid)).sum::<u64>() / pids.len() as u64,
    ))
}

/// The allocated bytes below a directory. Files may be deleted meanwhile.
pub(super) fn disk_bytes(directory: &Path) -> u64 {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    let size = |entry: fs::DirEntry| match entry.metadata() {
        Ok(metadata) if metadata.is_dir() => disk_bytes(&entry.path()),
        metadata => metadata.map_or(0, |metadata| metadata.blocks() * 512),
    };
    entries.map(size).sum()
}

/// Kills and restarts a member: a follower if there is one, so that no election is measured.
pub(super) async fn restart(cluster: &Cluster) -> Result<(Duration, u64)> {
    let endpoints = cluster.endpoints();
    let at = (cluster.leader().await.unwrap_or(0) + 1) % endpoints.len();
    let member = cluster.rig.member(at);
    member.kill();
    let started = Instant::now();
    member.start()?;
    while let Err(error) = revision(endpoints[at], "0").await {
        if started.elapsed() > RESTART_MAX || member.take_exit().is_some() {
            bail!(
                "member {at} did not restart ({error:#}); its log ends:\n{}",
                member.log_tail(QUOTED_LINES)
            );
        }
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    Ok((started.elapsed(), anonymous_bytes(cluster.pids()[at])))
}
