//! Turns the flags of `synod test --cluster` into a [`ClusterTest`]: the program, the workloads,
//! and the numbers of members and clients. Flags that cannot work are refused here, before any
//! member starts.
//!
//! A *register client* reads and writes a few shared keys. `--rate` and `--concurrency` apply only
//! to these clients: the test itself chooses how many clients use watches, leases and locks.

use std::path::Path;
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use synod_rig::{Program, slow};

use super::Args;
use super::program::{has_learners, identify};
use crate::args::{Common, Concurrency};

// Each member is a process on this machine.
/// The most members in a run of `synod test --cluster`.
const CLUSTER_MEMBERS_MAX: usize = 15;

// The history numbers all clients from 0, and uses the numbers above 1000 for operations of unknown
// outcome (`SINGLE_PROCESSES_ABOVE`). So this limit and the few other clients must stay below that.
/// The most register clients in a run of `synod test --cluster`; each is a thread.
const CLUSTER_CLIENTS_MAX: usize = 200;

/// The default of `--rate`: the requests per second of all register clients together.
const DEFAULT_RATE: f64 = 300.0;

/// The default of `--concurrency`. Every third register client only reads from one member, so this
/// gives each member such a reader.
const DEFAULT_CONCURRENCY: Concurrency = Concurrency::PerNode(3);

/// The time between a client's requests if `--rate` is 0 or nearly so, in seconds. The exact time
/// could be too long for a `Duration`.
const LONGEST_INTERVAL_SECONDS: f64 = 1e6;

/// A kind of client. Each has a module of its own, which says what it does and what it checks.
/// Cast to `usize`, a workload is its position in [`Workload::ALL`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Workload {
    Register,
    Watch,
    Lease,
    Lock,
}

impl Workload {
    pub(super) const ALL: [Workload; 4] =
        [Workload::Register, Workload::Watch, Workload::Lease, Workload::Lock];

    pub(super) fn name(self) -> &'static str {
        match self {
            Workload::Register => "register",
            Workload::Watch => "watch",
            Workload::Lease => "lease",
            Workload::Lock => "lock",
        }
    }

    /// Not every replication protocol has leases. A lock needs one too, which releases the lock if
    /// its holder crashes.
    pub(super) fn needs_leases(self) -> bool {
        matches!(self, Workload::Lease | Workload::Lock)
    }

    /// Parses names separated by commas. The result is sorted and has no workload twice, so that
    /// the report names each once and in a fixed order. Empty names are skipped, so an empty text
    /// gives an empty list, which stands for the default.
    pub(super) fn parse_list(text: &str) -> Result<Vec<Workload>> {
        let mut workloads = Vec::new();
        for name in text.split(',').map(str::trim).filter(|name| !name.is_empty()) {
            let Some(workload) = Workload::ALL.into_iter().find(|known| known.name() == name)
            else {
                let known = Workload::ALL.map(Workload::name).join(", ");
                bail!("unknown workload `{name}` for --cluster; use one or more of {known}");
            };
            workloads.push(workload);
        }
        workloads.sort_unstable();
        workloads.dedup();
        Ok(workloads)
    }
}

/// The settings that all runs of one `synod test --cluster` share.
pub(crate) struct ClusterTest {
    pub(super) program: Program,
    /// The number of voters and read replicas together.
    pub(super) members: usize,
    /// The number of voters, which are the first members.
    pub(super) voters: usize,
    /// The workloads that the user has named. If it is empty, all that the cluster supports run.
    pub(super) workloads: Vec<Workload>,
    pub(super) register_clients: usize,
    /// The average time between the requests of one register client.
    pub(super) register_interval: Duration,
    /// Whether the members run in the slow profile (`--slow`), which imitates a distant network.
    pub(super) is_slow: bool,
}

impl ClusterTest {
    /// `path` is the members' executable, and `flags` are passed to it. `workloads` are names
    /// separated by commas.
    pub(crate) fn new(
        path: &Path,
        workloads: &str,
        args: &Args,
        flags: &[String],
        common: &Common,
    ) -> Result<ClusterTest> {
        let workloads = Workload::parse_list(workloads)?;
        let program = identify(path, flags)?;

        // By default the cluster tolerates one failure. That takes three voters, but four with
        // PBFT, which needs 3f + 1 for f failures. PBFT is recognized as the only protocol that
        // needs keys.
        let default_voters = if program.needs_keys { 4 } else { 3 };
        let voters = common.node_count.unwrap_or(default_voters);
        ensure!(
            voters <= CLUSTER_MEMBERS_MAX,
            "--node-count {voters}: the limit with --cluster is {CLUSTER_MEMBERS_MAX}"
        );
        let read_replicas = args.read_replicas.unwrap_or(0);
        // The parser does not bound `--read-replicas`, so the sum could overflow.
        let members = voters.saturating_add(read_replicas);
        ensure!(
            members <= CLUSTER_MEMBERS_MAX,
            "--read-replicas {read_replicas}: the limit with --cluster is {CLUSTER_MEMBERS_MAX} members, including the voters"
        );
        // A read replica joins as a learner. So the protocol must have learners, and the program
        // must let them serve clients.
        if read_replicas > 0 {
            ensure!(
                program.is_synod(),
                "--read-replicas needs Synod: the learners of etcd do not serve clients"
            );
            ensure!(
                has_learners(flags),
                "--read-replicas needs the protocol raft, multipaxos or primary-backup"
            );
        }

        let clients = common.concurrency.unwrap_or(DEFAULT_CONCURRENCY).clients(members)?;
        ensure!(
            clients <= CLUSTER_CLIENTS_MAX,
            "--concurrency gives {clients} clients; the limit with --cluster is {CLUSTER_CLIENTS_MAX}"
        );
        // The parser refuses negative rates, but accepts -0, which would give an interval of minus
        // infinity.
        let rate = common.rate.unwrap_or(DEFAULT_RATE).abs();
        // The clients share the rate: 9 clients at 300 requests per second each send every 30 ms.
        let interval_seconds = (clients as f64 / rate).min(LONGEST_INTERVAL_SECONDS);

        // The slow profile needs network namespaces, which this system may not allow.
        if args.slow {
            slow::check_support()?;
        }
        Ok(ClusterTest {
            program,
            members,
            voters,
            workloads,
            register_clients: clients,
            register_interval: Duration::from_secs_f64(interval_seconds),
            is_slow: args.slow,
        })
    }

    /// The factor by which timeouts, leases and faults are longer than on loopback.
    pub(super) fn timeout_factor(&self) -> u32 {
        if self.is_slow { slow::TIMEOUT_FACTOR } else { 1 }
    }
}
