//! A member that believes that it has little memory. It needs user and mount namespaces.

use std::process::Command;

use super::{Cluster, Member, Process, until};

/// Starts a member with a memory limit in the files that it reads. The kernel does not enforce that
/// limit, so a test compares the peak with it.
pub(crate) fn start_within(member: &Member, limit_bytes: usize) -> Process {
    let script = "mount -t tmpfs none /sys/fs/cgroup; cd /sys/fs/cgroup; mkdir memory; \
                  echo $0 | tee memory.max > memory/memory.limit_in_bytes; exec \"$@\"";
    let member = member.command();
    let mut command = Command::new("unshare");
    command.args(["-rm", "sh", "-ec", script, &limit_bytes.to_string()]);
    Process::start(command.arg(member.get_program()).args(member.get_args()))
}

/// Starts the only member with a memory limit of 256 MiB.
pub(crate) fn start_limited(cluster: &Cluster) -> Process {
    let process = start_within(&cluster.members[0], 256 << 20);
    until("the member serves", || cluster.members[0].is_healthy());
    process
}
