//! The program that the members of `synod test --cluster` run, Synod or etcd, and the flags that
//! the user may pass to it after `--`.
//!
//! The test does not parse those flags fully. It refuses the ones that would break the test, and
//! looks for Synod's `--protocol`, because the replication protocol decides what can be tested.

use std::path::Path;

use anyhow::{Result, bail};
use synod_rig::Program;

/// The flags that the user must not pass. The user's flags are the same for all members, and
/// override those of the test. So these would give two members the same name, files or ports, or
/// let their traffic bypass the relays that inject partitions.
const RESERVED_FLAGS: [&str; 11] = [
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
/// If it is neither, or a flag is reserved.
pub(super) fn identify(path: &Path, flags: &[String]) -> Result<Program> {
    let mut names = flags.iter().filter_map(|flag| flag_name(flag));
    if let Some(name) = names.find(|name| RESERVED_FLAGS.contains(name)) {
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
        // With this check, etcd adds a member only after five seconds without any fault. The test
        // replaces members while other faults continue.
        program = program.with_flags(["--strict-reconfig-check=false"]);
    }
    // The members of the protocol PBFT sign their messages, so keys must be created for them.
    program.needs_keys = chosen_protocol(flags).as_deref() == Some("pbft");
    // The user's flags come last, so that they override the one for etcd above.
    Ok(program.with_flags(flags))
}

/// Whether the protocol that these flags choose has learners. Read replicas are learners, so they
/// need such a protocol. The default protocol has learners.
pub(super) fn has_learners(flags: &[String]) -> bool {
    let protocol = chosen_protocol(flags);
    matches!(protocol.as_deref(), None | Some("raft" | "multipaxos" | "primarybackup"))
}

/// The value in `--protocol=NAME` or `--protocol NAME`; `None` for the default protocol. If the
/// flag is repeated, the last one counts, as it does for the members. They also ignore letter case
/// and separators, so the result has neither: `Multi-Paxos` becomes `multipaxos`.
fn chosen_protocol(flags: &[String]) -> Option<String> {
    let index = flags.iter().rposition(|flag| flag_name(flag) == Some("protocol"))?;
    let name = match flags[index].split_once('=') {
        Some((_, value)) => value,
        None => flags.get(index + 1)?.as_str(),
    };
    Some(name.to_lowercase().replace(['-', '_', ' '], ""))
}

/// The name in `--name`, `-name` or `--name=value`; `None` if the word is no flag.
fn flag_name(word: &str) -> Option<&str> {
    word.strip_prefix('-')?.trim_start_matches('-').split('=').next()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_protocol_flag_counts() {
        for (line, protocol, learners) in [
            ("--snapshot-count=10", None, true),
            ("--protocol pbft --snapshot-count=10", Some("pbft"), false),
            ("--protocol pbft --protocol=raft", Some("raft"), true),
            ("--protocol=raft -protocol pbft", Some("pbft"), false),
            ("--protocol PBFT", Some("pbft"), false),
            ("--protocol primary-backup", Some("primarybackup"), true),
        ] {
            let flags: Vec<String> = line.split(' ').map(str::to_owned).collect();
            assert_eq!(chosen_protocol(&flags).as_deref(), protocol, "{line}");
            assert_eq!(has_learners(&flags), learners, "{line}");
        }
    }
}
