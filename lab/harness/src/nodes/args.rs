//! The flags of `synod test` for a program (`--bin`) or a server (`--server`). The doc comments of
//! the fields are the text of `--help`.
//!
//! Such a program speaks the protocol of Maelstrom, Jepsen's workbench for distributed systems. A
//! flag that Maelstrom has too keeps Maelstrom's name and default, so that its command lines work
//! unchanged. That is why some defaults are irregular, such as the names of the nodes.
//!
//! Some defaults depend on other flags. So the defaults are applied later, and a field is `None` or
//! empty here unless its flag was given.

use std::path::PathBuf;
use std::time::Duration;

use crate::parse::{count, non_negative, positive_seconds, seconds};
use crate::workloads::{ConsistencyModel, Topology};

// `--cluster` tests members of Synod or etcd instead, for which none of these flags has a meaning.
#[derive(clap::Args, Clone, Debug)]
#[group(id = "program-flags", conflicts_with = "cluster")]
pub(crate) struct Args {
    /// The program to test; it is started once for each node
    #[arg(long, value_name = "PROGRAM", help_heading = "Program")]
    pub(super) bin: Option<PathBuf>,
    /// Test a server that has its own network protocol. The YAML file names its start command, its
    /// ready-port, and a client program. Defaults: 3 nodes, --timeout 3, --init-timeout 40
    #[arg(long, value_name = "FILE", conflicts_with = "bin", help_heading = "Program")]
    pub(super) server: Option<PathBuf>,
    /// Names of the nodes [default: n1 to n5; with --node-count, n0 and up]
    #[arg(long, short, alias = "node", value_name = "NAMES", value_delimiter = ',', action = clap::ArgAction::Append, help_heading = "Program")]
    pub(super) nodes: Vec<String>,
    /// File with the names of the nodes, one on each line
    #[arg(long, value_name = "FILE", help_heading = "Program")]
    pub(super) nodes_file: Option<PathBuf>,
    /// Mean delay of a message between nodes or services [default: 0]
    #[arg(long, value_name = "MILLISECONDS", value_parser = milliseconds, help_heading = "Program")]
    pub(super) latency: Option<Duration>,
    /// Distribution of that delay [default: constant]
    #[arg(long, value_name = "NAME", help_heading = "Program")]
    pub(super) latency_dist: Option<Distribution>,
    /// How long a client waits for a reply [default: 5; for lin-kv 1, or ten times the latency]
    #[arg(long, value_name = "SECONDS", value_parser = positive_seconds, help_heading = "Program")]
    pub(super) timeout: Option<Duration>,
    /// How long a node may take to start and answer init [default: 10, or 40 with parallel runs; at
    /// least the node count]
    #[arg(long, value_name = "SECONDS", value_parser = positive_seconds, help_heading = "Program")]
    pub(super) init_timeout: Option<Duration>,
    /// How long nodes may take to serve again after the faults end, also between two faults. The
    /// final reads of sets, counters and logs wait this long again [default: 10]
    #[arg(long, value_name = "SECONDS", value_parser = seconds, help_heading = "Program")]
    pub(super) recovery_time: Option<Duration>,
    /// With --server, how much longer than --recovery-time the replicas may differ or lack
    /// acknowledged writes [default: 30]
    #[arg(long, value_name = "SECONDS", value_parser = seconds, help_heading = "Program")]
    pub(super) convergence_time: Option<Duration>,

    /// The neighbors offered to each node, for broadcast [default: grid]
    #[arg(long, value_name = "NAME", help_heading = "Workload")]
    pub(super) topology: Option<Topology>,
    /// Keys in use at one time [default: 10 for transactions, 4 for kafka, 2 for lin-kv]
    #[arg(long, value_name = "N", value_parser = count::<100_000>, help_heading = "Workload")]
    pub(super) key_count: Option<usize>,
    /// Writes to a key before a new key replaces it [default: 16]
    #[arg(long, value_name = "N", value_parser = count::<1_000_000_000>, help_heading = "Workload")]
    pub(super) max_writes_per_key: Option<usize>,
    /// Maximum number of reads and writes in a transaction [default: 4]
    #[arg(long, value_name = "N", value_parser = count::<1_000>, help_heading = "Workload")]
    pub(super) max_txn_length: Option<usize>,
    /// What transactions or lin-kv must satisfy, separated by commas [default: strict-serializable]
    #[arg(long, value_name = "MODELS", value_delimiter = ',', help_heading = "Workload")]
    pub(super) consistency_models: Vec<ConsistencyModel>,
    /// Pass a run whose nodes still differ, or lack acknowledged writes, when it ends. Only a
    /// level that allows stale reads can have such a run
    #[arg(long, help_heading = "Workload")]
    pub(super) allow_divergence: bool,
    /// Fraction of the requests that must succeed: a number from 0 to 1, or total
    #[arg(long, value_name = "FRACTION", value_parser = fraction, help_heading = "Workload")]
    pub(super) availability: Option<f64>,

    /// Print the nodes' standard error as it arrives
    #[arg(long, help_heading = "Output")]
    pub(super) log_stderr: bool,
    /// Print each message when it is sent
    #[arg(long, help_heading = "Output")]
    pub(super) log_net_send: bool,
    /// Print each message when it is delivered
    #[arg(long, help_heading = "Output")]
    pub(super) log_net_recv: bool,
}

/// How the delays of messages are distributed. Each distribution has `--latency` as its mean, so a
/// uniform delay lies between 0 and twice that value.
#[derive(clap::ValueEnum, Clone, Copy, Debug, Default)]
pub(super) enum Distribution {
    #[default]
    Constant,
    Uniform,
    Exponential,
}

/// Parses a latency such as `20` or `20ms`. It needs some upper bound, because the conversion of a
/// huge number to a `Duration` would panic.
fn milliseconds(text: &str) -> Result<Duration, String> {
    let digits = text.trim().strip_suffix("ms").unwrap_or(text);
    match non_negative(digits) {
        Ok(number) if number <= 1e6 => Ok(Duration::from_secs_f64(number / 1e3)),
        _ => Err("expected a number of milliseconds from 0 to 1000000".to_owned()),
    }
}

/// Parses the value of `--availability`, a number from 0 to 1. Total availability means that every
/// request succeeds, so the word `total` stands for 1.
fn fraction(text: &str) -> Result<f64, String> {
    if text.trim() == "total" {
        return Ok(1.0);
    }
    match non_negative(text) {
        Ok(number) if number <= 1.0 => Ok(number),
        _ => Err("expected a number from 0 to 1, or total".to_owned()),
    }
}
