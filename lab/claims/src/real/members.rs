//! The real members of an experiment.

use anyhow::{Result, bail};
use synod_rig::{Cluster, Latency, Program};

/// The lines of a log that an error message quotes.
const QUOTED_LINES: usize = 4;

/// Starts members that can be partitioned, without waiting for them.
pub(super) fn start(program: &Program, count: usize) -> Result<Cluster> {
    let cluster =
        Cluster::builder(program, count).name_prefix("n").relayed(Latency::default()).prepare()?;
    cluster.start_all()?;
    Ok(cluster)
}

/// As [`start`], but each member has a second peer URL, which works from the first healing on.
pub(super) fn start_with_two_networks(program: &Program, count: usize) -> Result<Cluster> {
    let builder = Cluster::builder(program, count).name_prefix("n").relayed(Latency::default());
    let cluster = builder.second_network().prepare()?;
    cluster.start_all()?;
    Ok(cluster)
}

/// How often the members have moved a connection to another address of a peer.
pub(super) fn address_switches(cluster: &Cluster) -> Result<u64> {
    let mut switches = 0.0;
    for member in cluster.members() {
        let page = member.http().get("/metrics")?.text();
        for line in
            page.lines().filter(|line| line.starts_with("synod_peer_address_switches_total{"))
        {
            switches += line.rsplit(' ').next().unwrap_or_default().parse::<f64>()?;
        }
    }
    Ok(switches as u64)
}

/// Fails if a member has exited by itself.
pub(super) fn check_running(cluster: &Cluster) -> Result<()> {
    for member in cluster.members() {
        if let Some(status) = member.take_exit() {
            bail!(
                "member {} exited ({status}); its log ends:\n{}",
                member.name,
                member.log_tail(QUOTED_LINES)
            );
        }
    }
    Ok(())
}
