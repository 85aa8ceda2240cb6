//! The real members of an experiment.

use anyhow::{Result, bail};
use synod_rig::{Cluster, Latency, Program};

/// The lines of a log that an error message quotes.
const QUOTED_LINES: usize = 4;

/// Starts members that can be partitioned, without waiting for them.
pub(super) fn start(program: &Program, count: usize) -> Result<Cluster> {
    let cluster = Cluster::builder(program, count).name_prefix("n").relayed(Latency::default()).prepare()?;
    cluster.start_all()?;
    Ok(cluster)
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
