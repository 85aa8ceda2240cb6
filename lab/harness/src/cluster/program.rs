//! The program that the members run, Synod or etcd, and the flags that the user may pass to it.

use std::path::Path;

use anyhow::{Result, bail};
use synod_rig::Program;

/// Flags that the harness sets, or that would put two members in one place or hide their traffic
/// from the relays.
const RESERVED: [&str; 11] = [
    "name",
    "config-file",
    "data-dir",
    "wal-dir",
    "listen-client-urls",
    "listen-peer-urls",
    "advertise-client-urls",
    "initial-advertise-peer-urls",
    "initial-cluster",
    "initial-cluster-state",
    "force-new-cluster",
];

/// Finds out whether an executable is Synod or etcd. `flags` are passed to every member.
///
/// # Errors
/// If it is neither, or a flag is one that the harness sets.
pub(super) fn identify(path: &Path, flags: &[String]) -> Result<Program> {
    if let Some(name) =
        flags.iter().filter_map(|flag| flag_name(flag)).find(|name| RESERVED.contains(name))
    {
        bail!(
            "--{name} cannot be passed to the members: the test sets their names, directories and URLs"
        );
    }
    let Some(mut program) = Program::identify(path)? else {
        bail!(
            "{} is neither Synod nor etcd, according to its --version; use --bin for a node that speaks Maelstrom's protocol",
            path.display()
        )
    };
    if !program.is_synod() {
        // Otherwise etcd adds a member only after five seconds without any fault.
        program = program.with_flags(["--strict-reconfig-check=false"]);
    }
    program.needs_keys = flags.join("=").contains("-protocol=pbft");
    Ok(program.with_flags(flags))
}

/// Whether the protocol that these flags choose has learners.
pub(super) fn has_learners(flags: &[String]) -> bool {
    let flags = flags.join("=");
    let Some((_, chosen)) = flags.rsplit_once("-protocol=") else { return true };
    ["raft", "multipaxos", "primary-backup"].iter().any(|name| chosen.starts_with(name))
}

/// The name in `--name`, `-name` or `--name=value`.
fn flag_name(word: &str) -> Option<&str> {
    word.strip_prefix('-')?.trim_start_matches('-').split('=').next()
}
