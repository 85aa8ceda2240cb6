//! Turns the flags into the description of the program under test: it finds the executable or reads
//! the server file, names the nodes, and fills in the defaults.
//!
//! With `--bin`, the program speaks the protocol of the test tool Maelstrom. The defaults are then
//! Maelstrom's, so that its command lines work unchanged. Real servers (`--server`) get longer
//! timeouts and a higher rate. A mistake in the flags is reported here, before any node starts.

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
    /// The file of `--server`; `None` with `--bin`.
    pub(super) server: Option<ServerFile>,
    /// Why the servers cannot have namespaces; `None` if they can, or if there are no servers.
    pub(super) namespace_error: Option<String>,
    /// Whether the nodes' directories are deleted after a valid run. Servers preallocate large
    /// files, so the data of many valid runs would fill the disk.
    pub(super) discards_valid_data: bool,
    /// The faults of `--nemesis all`.
    pub(super) fault_kinds: Vec<FaultKind>,
    /// The arguments for the program, or for the commands of the server file.
    pub(super) arguments: Vec<OsString>,
    /// The names of the nodes. Elsewhere a node is its position in this list.
    pub(super) nodes: Vec<String>,
    pub(super) workload: workloads::Options,
    /// How many clients produce the load.
    pub(super) clients: usize,
    /// The requests per second of all those clients together.
    pub(super) rate: f64,
    /// How long a client waits for a reply.
    pub(super) timeout: Duration,
    /// How long a node may take to start and answer `init`.
    pub(super) init_timeout: Duration,
    /// How long the nodes may take to serve again after the faults.
    pub(super) recovery_time: Duration,
}

impl Program {
    /// Resolves the flags. It leaves `fault_kinds` and `namespace_error` empty. `Program::new`
    /// fills them in, after it has probed which faults this system allows.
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
        if let Some(file) = &server {
            ensure!(
                nodes.len() <= SERVERS_MAX,
                "too many nodes; the limit with --server is {SERVERS_MAX}"
            );
            // If no command used the arguments, the run would silently test the server's default
            // settings. The file's other commands get the arguments too, but do not count here,
            // because only `start` and `client` run what is tested.
            ensure!(
                arguments.is_empty() || uses_arguments(&file.start) || uses_arguments(&file.client),
                "nothing takes the arguments `{}`; add \"$@\" to start in the file of --server",
                arguments.join(" ")
            );
        }
        let workload = workload_options(args, workload, server.as_ref())?;
        warn_of_dash(arguments);

        let is_server = server.is_some();
        // `--seeds` and `--repeat` execute several runs at once. So does `--shrink`, the search for
        // a smaller schedule that still fails.
        let is_parallel =
            common.shrink || common.seeds.or(common.repeat).is_some_and(|runs| runs > 1);
        let timeout = default_timeout(args, workload.name);
        // This is the default of `--init-timeout`. Nodes that start together share the CPU, and a
        // server may first create its files. So the time is longer with parallel runs or servers,
        // and at least a second for each node.
        let least_seconds = if is_parallel || is_server { 40 } else { 10 };
        let start_seconds = nodes.len().max(least_seconds) as u64;
        let path = match &args.bin {
            Some(bin) => locate(bin)?,
            None => PathBuf::new(),
        };
        Ok(Program {
            path,
            namespace_error: None,
            // `--test-count` makes many runs too. The data of a single run is kept for inspection.
            discards_valid_data: is_server && (is_parallel || common.test_count.is_some()),
            fault_kinds: Vec::new(),
            arguments: arguments.iter().map(|word| absolute_if_file(word)).collect(),
            // This is Maelstrom's default. For servers, `Program::new` replaces it.
            clients: common.concurrency.unwrap_or(Concurrency::PerNode(1)).clients(nodes.len())?,
            rate: common.rate.unwrap_or(if is_server { 50.0 } else { 5.0 }),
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

/// Whether a shell script mentions its arguments. It looks for all of them or for the first one,
/// with or without braces.
fn uses_arguments(script: &str) -> bool {
    ["$@", "$*", "$1", "${@", "${*", "${1"].iter().any(|variable| script.contains(variable))
}

/// The workload and its flags. `name` is `--workload`, which overrides the server file.
fn workload_options(
    args: &Args,
    name: Option<&str>,
    server: Option<&ServerFile>,
) -> anyhow::Result<workloads::Options> {
    let name_in_file = server.and_then(|file| file.workload.as_deref());
    let name = match name.or(name_in_file) {
        Some(name) => Name::parse(name)?,
        None => Name::LinKv,
    };
    let options = workloads::Options {
        name,
        topology: args.topology,
        key_count: args.key_count,
        max_writes_per_key: args.max_writes_per_key,
        max_txn_length: args.max_txn_length,
        models: args.consistency_models.clone(),
    };
    options.validate()?;
    Ok(options)
}

/// How long a client waits without `--timeout`. A request to a replicated store takes several
/// messages in a row, so the time grows with `--latency`. With `--bin` the values are Maelstrom's,
/// in which it grows only for `lin-kv`.
fn default_timeout(args: &Args, workload: Name) -> Duration {
    let ten_messages = args.latency.unwrap_or_default() * 10;
    if args.server.is_some() {
        Duration::from_secs(3) + ten_messages
    } else if workload == Name::LinKv {
        ten_messages.max(Duration::from_secs(1))
    } else {
        Duration::from_secs(5)
    }
}

/// Warns of a flag that was copied from a web page, which has turned its `--` into a dash.
/// Maelstrom passes such a word on to the program as well, but silently.
fn warn_of_dash(arguments: &[String]) {
    if let Some(word) = arguments.iter().find(|word| word.starts_with(['–', '—'])) {
        eprintln!(
            "synod test: warning: `{word}` starts with a dash instead of two hyphens, so it is not a flag; it is passed to the program"
        );
    }
}

/// Makes an argument absolute if it names a file. A node runs in its own directory, where a
/// relative name such as that of a script would not be found.
fn absolute_if_file(word: &str) -> OsString {
    match std::path::absolute(word) {
        Ok(path) if path.is_file() => path.into_os_string(),
        _ => word.into(),
    }
}

/// The absolute path of the program. A bare name is looked up in the current directory first, then
/// in `PATH`.
fn locate(bin: &Path) -> anyhow::Result<PathBuf> {
    let mut candidates = vec![bin.to_owned()];
    let is_bare_name = bin.components().count() == 1;
    if is_bare_name && let Some(search_path) = std::env::var_os("PATH") {
        candidates.extend(std::env::split_paths(&search_path).map(|directory| directory.join(bin)));
    }
    if let Some(path) = candidates.iter().find(|path| path.is_file()) {
        return Ok(std::path::absolute(path)?);
    }
    if bin.is_dir() {
        bail!("--bin {} is a directory; name the executable file", bin.display());
    }
    // The usual cause is a whole command line in quotes, as in `--bin 'python3 node.py'`.
    if bin.to_string_lossy().contains(' ') {
        bail!(
            "--bin '{}' does not exist; put the program's arguments last, after --",
            bin.display()
        );
    }
    bail!("--bin {} does not exist; check the path, or build the program first", bin.display())
}

/// The names of the nodes: from `--node-count`, else from `--nodes` and `--nodes-file`, else the
/// default ones.
fn node_names(
    common: &Common,
    args: &Args,
    server: Option<&ServerFile>,
) -> anyhow::Result<Vec<String>> {
    if let Some(count) = common.node_count {
        // With `--node-count`, Maelstrom names its nodes from `n0` on. Servers start at `n1`.
        let first = if server.is_some() { 1 } else { 0 };
        return Ok(numbered_names(first, count));
    }
    if args.nodes.is_empty() && args.nodes_file.is_none() {
        // Three servers are the fewest that tolerate a failure. Five nodes, `n1` to `n5`, are
        // Maelstrom's default.
        let count = match server {
            Some(file) => file.nodes.unwrap_or(3),
            None => 5,
        };
        return Ok(numbered_names(1, count));
    }
    let file = match &args.nodes_file {
        Some(file) => std::fs::File::open(file)
            .and_then(super::text_file::read)
            .with_context(|| format!("cannot read {}", file.display()))?,
        None => String::new(),
    };
    let given = file.lines().chain(args.nodes.iter().map(String::as_str));
    let mut names: Vec<String> = Vec::new();
    for name in given.map(str::trim).filter(|name| !name.is_empty()) {
        check_node_name(name)?;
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

/// So many names such as `n1`, from the number `first` on.
fn numbered_names(first: usize, count: usize) -> Vec<String> {
    (first..).take(count).map(|number| format!("n{number}")).collect()
}

fn check_node_name(name: &str) -> anyhow::Result<()> {
    // The name becomes part of paths, and is written into JSON without escaping. A leading dot is
    // refused, because `..` would lead out of the data directory.
    let is_plain =
        name.chars().all(|letter| letter.is_ascii_alphanumeric() || "-_.".contains(letter));
    ensure!(
        is_plain && !name.starts_with('.'),
        "invalid node name {name:?}; use letters, digits, - and _"
    );
    // A message to a node with the name of a client or a service would have two receivers.
    // `CLIENTS_ROW` names the clients' row in the diagram of `run.html`, where each node has a row
    // too.
    let is_reserved =
        name == CLIENTS_ROW || message::client_number(name).is_some() || SERVICES.contains(&name);
    ensure!(!is_reserved, "the node name {name} belongs to a client or a service; choose another");
    Ok(())
}
