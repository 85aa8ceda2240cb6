//! A member that believes that it has little memory. It needs user and mount namespaces.

use std::process::Command;

use super::{Cluster, Process, until};

/// Starts the only member with a memory limit of 256 MiB in the files that it reads. The kernel does
/// not enforce that limit, so a test compares the peak with it.
pub(crate) fn start_limited(cluster: &Cluster) -> Process {
    let script = "mount -t tmpfs none /sys/fs/cgroup; cd /sys/fs/cgroup; mkdir memory; \
                  echo 268435456 | tee memory.max > memory/memory.limit_in_bytes; exec \"$@\"";
    let member = cluster.members[0].command();
    let mut command = Command::new("unshare");
    command.args(["-rm", "sh", "-ec", script, "sh"]);
    let process = Process::start(command.arg(member.get_program()).args(member.get_args()));
    until("the member serves", || cluster.members[0].is_healthy());
    process
}
