//! The program that the members run, Synod or etcd, and their command lines.

use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, bail};
pub use synod_load::cluster::Contender as Program;

/// Flags that the harness sets, or that would put two members in one place or hide their traffic from the proxies.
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
pub fn identify(path: &Path, flags: &[String]) -> Result<Program> {
    if let Some(name) = flags.iter().filter_map(|flag| flag_name(flag)).find(|name| RESERVED.contains(name)) {
        bail!("--{name} cannot be passed to the members: the test sets their names, directories and URLs");
    }
    let output = Command::new(path).arg("--version").stdin(Stdio::null()).output();
    let output = output.with_context(|| format!("cannot run {}", path.display()))?;
    let version = String::from_utf8_lossy(&output.stdout);
    let (name, subcommand, mut defaults) = match version.split_whitespace().collect::<Vec<_>>()[..] {
        ["synod", version, ..] => (format!("synod {version}"), Some("serve"), Vec::new()),
        // Otherwise etcd adds a member only after five seconds without any fault.
        ["etcd", "Version:", version, ..] => {
            (format!("etcd {version}"), None, vec!["--strict-reconfig-check=false".to_owned()])
        }
        _ => bail!(
            "{} is neither Synod nor etcd, according to its --version; use --bin for a node that speaks Maelstrom's protocol",
            path.display()
        ),
    };
    defaults.extend_from_slice(flags);
    let needs_keys = flags.join("=").contains("-protocol=pbft");
    Ok(Program { name, program: path.to_owned(), subcommand, flags: defaults, needs_keys, has_tls: false })
}

/// The name in `--name`, `-name` or `--name=value`.
fn flag_name(word: &str) -> Option<&str> {
    word.strip_prefix('-')?.trim_start_matches('-').split('=').next()
}

/// The command that starts a member, without the flags that differ between members.
pub(super) fn command(program: &Program) -> Command {
    let mut command = Command::new(&program.program);
    command.args(program.subcommand).args(&program.flags);
    // They are meant for the user's own server, and could name its data directory or its peers.
    for (name, _) in std::env::vars_os().filter(|(name, _)| name.as_encoded_bytes().starts_with(b"ETCD_")) {
        command.env_remove(name);
    }
    command
}
