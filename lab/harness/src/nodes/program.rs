//! The program under test: its executable, its nodes' names, and the defaults of its flags.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, bail, ensure};

use super::address::{CLIENTS_ROW, SERVICES};
use super::args::Args;
use super::server_file::{SERVERS_MAX, ServerFile};
use crate::args::{Common, Concurrency, NODES_MAX};
use crate::message;
use crate::schedule::FaultKind;
use crate::workloads::{self, Name};

/// A program under test, with the flags resolved.
pub(crate) struct Program {
    pub(super) args: Args,
    /// The executable of `--bin`; empty with a server.
    pub(super) path: PathBuf,
    pub(super) server: Option<ServerFile>,
    /// Why the servers cannot have namespaces.
    pub(super) without_namespaces: Option<String>,
    /// Servers preallocate large files, so the data of many valid runs would fill the disk.
    pub(super) discards_valid_data: bool,
    /// The faults of `--nemesis all`.
    pub(super) fault_kinds: Vec<FaultKind>,
    pub(super) arguments: Vec<OsString>,
    pub(super) nodes: Vec<String>,
    pub(super) workload: workloads::Options,
    pub(super) clients: usize,
    pub(super) rate: f64,
    pub(super) timeout: Duration,
    pub(super) init_timeout: Duration,
    pub(super) recovery_time: Duration,
}

impl Program {
    /// Resolves the flags. The faults are left to the caller, which tries what the system allows.
    pub(super) fn resolve(
        common: &Common,
        args: &Args,
        workload: Option<&str>,
        arguments: &[String],
    ) -> anyhow::Result<Program> {
        ensure!(
            args.bin.is_some() || args.server.is_some(),
            "name the program to test, for example: synod test -w echo --bin ./node, synod test --server FILE, or synod test --cluster etcd"
        );
        let server = args.server.as_deref().map(ServerFile::read).transpose()?;
        let nodes = node_names(common, args, server.as_ref())?;
        if let Some(server) = &server {
            ensure!(
                nodes.len() <= SERVERS_MAX,
                "too many nodes; the limit with --server is {SERVERS_MAX}"
            );
            let uses_arguments = |script: &String| {
                ["$@", "$*", "$1", "${@", "${*", "${1"].iter().any(|it| script.contains(it))
            };
            ensure!(
                arguments.is_empty()
                    || uses_arguments(&server.start)
                    || uses_arguments(&server.client),
                "nothing takes the arguments `{}`; add \"$@\" to start in the file of --server",
                arguments.join(" ")
            );
        }
        let workload = workload.or_else(|| server.as_ref()?.workload.as_deref());
        let workload = workloads::Options {
            name: workload.map_or(Ok(Name::LinKv), Name::parse)?,
            topology: args.topology,
            key_count: args.key_count,
            max_writes_per_key: args.max_writes_per_key,
            max_txn_length: args.max_txn_length,
            models: args.consistency_models.clone(),
        };
        workload.validate()?;
        let timeout = match workload.name {
            _ if server.is_some() => Duration::from_secs(3) + args.latency.unwrap_or_default() * 10,
            Name::LinKv => (args.latency.unwrap_or_default() * 10).max(Duration::from_secs(1)),
            _ => Duration::from_secs(5),
        };
        // Nodes that start together share the CPU.
        let is_parallel =
            common.shrink || common.seeds.or(common.repeat).is_some_and(|runs| runs > 1);
        let start_seconds =
            nodes.len().max(if is_parallel || server.is_some() { 40 } else { 10 }) as u64;
        // Web pages turn `--` into a dash. Maelstrom passes such a word on as well, silently.
        if let Some(word) = arguments.iter().find(|word| word.starts_with(['–', '—'])) {
            eprintln!(
                "synod test: warning: `{word}` starts with a dash instead of two hyphens, so it is not a flag; it is passed to the program"
            );
        }
        // A node runs in its own directory, where a relative name such as that of a script would
        // not be found.
        let argument = |word: &String| match std::path::absolute(word) {
            Ok(path) if path.is_file() => path.into_os_string(),
            _ => word.into(),
        };
        Ok(Program {
            path: args.bin.as_deref().map(locate).transpose()?.unwrap_or_default(),
            without_namespaces: None,
            discards_valid_data: server.is_some() && (is_parallel || common.test_count.is_some()),
            fault_kinds: Vec::new(),
            arguments: arguments.iter().map(argument).collect(),
            clients: common.concurrency.unwrap_or(Concurrency::PerNode(1)).clients(nodes.len())?,
            rate: common.rate.unwrap_or(if server.is_some() { 50.0 } else { 5.0 }),
            timeout: args.timeout.unwrap_or(timeout),
            init_timeout: args.init_timeout.unwrap_or(Duration::from_secs(start_seconds)),
            recovery_time: args.recovery_time.unwrap_or(Duration::from_secs(10)),
            args: args.clone(),
            server,
            nodes,
            workload,
        })
    }
}

/// The absolute path of the program. A bare name is looked up in the current directory first, then
/// in `PATH`.
fn locate(bin: &Path) -> anyhow::Result<PathBuf> {
    let search =
        std::env::var_os("PATH").filter(|_| bin.components().count() == 1).unwrap_or_default();
    let in_path = std::env::split_paths(&search).map(|directory| directory.join(bin));
    match [bin.to_owned()].into_iter().chain(in_path).find(|path| path.is_file()) {
        Some(path) => Ok(std::path::absolute(path)?),
        None if bin.is_dir() => {
            bail!("--bin {} is a directory; name the executable file", bin.display())
        }
        None if bin.to_string_lossy().contains(' ') => {
            bail!(
                "--bin '{}' does not exist; put the program's arguments last, after --",
                bin.display()
            )
        }
        None => bail!(
            "--bin {} does not exist; check the path, or build the program first",
            bin.display()
        ),
    }
}

fn node_names(
    common: &Common,
    args: &Args,
    server: Option<&ServerFile>,
) -> anyhow::Result<Vec<String>> {
    if let Some(count) = common.node_count {
        // Only Maelstrom counts from 0.
        return Ok((usize::from(server.is_some())..)
            .take(count)
            .map(|number| format!("n{number}"))
            .collect());
    }
    if args.nodes.is_empty() && args.nodes_file.is_none() {
        return Ok((1..=server.map_or(5, |server| server.nodes.unwrap_or(3)))
            .map(|number| format!("n{number}"))
            .collect());
    }
    let file = match &args.nodes_file {
        Some(file) => std::fs::read_to_string(file)
            .with_context(|| format!("cannot read {}", file.display()))?,
        None => String::new(),
    };
    let given =
        file.trim_start_matches('\u{feff}').lines().chain(args.nodes.iter().map(String::as_str));
    let mut names: Vec<String> = Vec::new();
    for name in given.map(str::trim).filter(|name| !name.is_empty()) {
        let is_plain =
            name.chars().all(|letter| letter.is_ascii_alphanumeric() || "-_.".contains(letter));
        ensure!(
            is_plain && !name.starts_with('.'),
            "invalid node name {name:?}; use letters, digits, - and _"
        );
        let is_reserved = name == CLIENTS_ROW
            || message::client_number(name).is_some()
            || SERVICES.contains(&name);
        ensure!(
            !is_reserved,
            "the node name {name} belongs to a client or a service; choose another"
        );
        ensure!(!names.iter().any(|known| known == name), "the node name {name} is given twice");
        ensure!(names.len() < NODES_MAX, "too many nodes; the limit is {NODES_MAX}");
        names.push(name.to_owned());
    }
    ensure!(
        !names.is_empty(),
        "the list of nodes is empty; give at least one name, or use --node-count"
    );
    Ok(names)
}
