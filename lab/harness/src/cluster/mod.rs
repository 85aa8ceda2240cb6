//! `synod test --cluster`: tests real members of Synod or etcd through the etcd API.
//!
//! | module | contents |
//! |---|---|
//! | `program`, `members` | the executable, and its cluster in [`synod_rig`] |
//! | `nemesis`, `membership` | the faults |
//! | `registers`, `watches`, `leases`, `locks` | the workloads |
//! | `client`, `requests`, `session`, `history` | how clients send requests and record them |
//! | `run`, `verdict` | the phases of a run, and its result |

mod client;
mod history;
mod leases;
mod locks;
mod members;
mod membership;
mod nemesis;
mod program;
mod registers;
mod requests;
mod run;
mod session;
mod verdict;
mod watches;

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Result, anyhow, ensure};
use synod_rig::Program;

use self::members::node_name;
use self::program::identify;
use crate::args::{Common, Concurrency, Nemesis};
use crate::campaign::{Subject, Trial};
use crate::outcome::Outcome;
use crate::schedule::{FaultKind, Schedule};

/// The most members in a run of `synod test --cluster`.
const CLUSTER_MEMBERS_MAX: usize = 15;

/// The most register clients in a run of `synod test --cluster`; each is a thread.
const CLUSTER_CLIENTS_MAX: usize = 200;

/// The flags of a test of real members.
#[derive(clap::Args, Clone, Debug)]
#[group(id = "cluster-args")]
pub struct Args {
    /// Test members of this Synod or etcd executable; flags after -- are passed to them. Defaults: 3 nodes, --rate 300,
    /// --concurrency 3n, --nemesis all, --nemesis-interval at most 2.5, and the workloads register,watch,lease,lock together
    #[arg(long, value_name = "PROGRAM", help_heading = "Real clusters")]
    pub cluster: Option<PathBuf>,
}

/// What clients do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Workload {
    Register,
    Watch,
    Lease,
    Lock,
}

impl Workload {
    const ALL: [Workload; 4] = [Workload::Register, Workload::Watch, Workload::Lease, Workload::Lock];

    fn name(self) -> &'static str {
        ["register", "watch", "lease", "lock"][self as usize]
    }

    /// Parses names separated by commas.
    fn parse_list(text: &str) -> Result<Vec<Workload>> {
        let parse = |name: &str| {
            let found = Workload::ALL.into_iter().find(|workload| workload.name() == name);
            let known = Workload::ALL.map(Workload::name).join(", ");
            found
                .ok_or_else(|| anyhow!("unknown workload `{name}` for --cluster; use one or more of {known}"))
        };
        let names = text.split(',').map(str::trim).filter(|name| !name.is_empty());
        let mut workloads = names.map(parse).collect::<Result<Vec<_>>>()?;
        workloads.sort_unstable();
        workloads.dedup();
        Ok(workloads)
    }
}

/// A test of real members.
pub(crate) struct ClusterTest {
    program: Program,
    members: usize,
    /// The workloads that the user has named; if none, all that the cluster supports.
    workloads: Vec<Workload>,
    /// The number of register clients.
    clients: usize,
    /// The average time between the requests of one of them.
    interval: Duration,
}

impl ClusterTest {
    /// `workloads` are names separated by commas, and `flags` are passed to the members.
    pub(crate) fn new(
        path: &Path,
        workloads: &str,
        flags: &[String],
        common: &Common,
    ) -> Result<ClusterTest> {
        let (workloads, program) = (Workload::parse_list(workloads)?, identify(path, flags)?);
        // PBFT needs 3f + 1 members.
        let members = common.node_count.unwrap_or(if program.needs_keys { 4 } else { 3 });
        ensure!(
            members <= CLUSTER_MEMBERS_MAX,
            "--node-count {members}: the limit with --cluster is {CLUSTER_MEMBERS_MAX}"
        );
        let clients = common.concurrency.unwrap_or(Concurrency::PerNode(3)).clients(members)?;
        ensure!(
            clients <= CLUSTER_CLIENTS_MAX,
            "--concurrency gives {clients} clients; the limit with --cluster is {CLUSTER_CLIENTS_MAX}"
        );
        let seconds = (clients as f64 / common.rate.unwrap_or(300.0)).abs().min(1e6);
        Ok(ClusterTest { program, members, workloads, clients, interval: Duration::from_secs_f64(seconds) })
    }
}

impl Subject for ClusterTest {
    fn name(&self) -> String {
        self.program.name.replace([' ', '/'], "-")
    }

    fn nodes(&self) -> Vec<String> {
        (0..self.members).map(node_name).collect()
    }

    fn fault_kinds(&self) -> &[FaultKind] {
        const KINDS: [FaultKind; 4] =
            [FaultKind::Partition, FaultKind::Kill, FaultKind::Pause, FaultKind::Members];
        // PBFT's members are fixed by their keys. With fewer than three, a removal leaves no majority of the old ones.
        if self.program.needs_keys || self.members < 3 { &KINDS[..3] } else { &KINDS }
    }

    fn default_nemesis(&self) -> Nemesis {
        Nemesis::All
    }

    /// With several kinds that are each active half of the time, a cluster rarely has a quorum, and clients learn
    /// nothing. So faults are spaced twice as far apart. By default each lasts just long enough for an election.
    fn draw(
        &self,
        seed: u64,
        kinds: &[FaultKind],
        interval: Option<Duration>,
        time_limit: Duration,
    ) -> Schedule {
        let interval = interval.unwrap_or((time_limit / 5).min(Duration::from_millis(2500)));
        let spacing = kinds.len().clamp(1, 2) as u32;
        let mut schedule = Schedule::draw(seed, kinds, interval * spacing, time_limit);
        for fault in &mut schedule.0 {
            fault.duration = Duration::from_millis((fault.duration / spacing).as_millis() as u64);
        }
        schedule
    }

    fn jobs(&self, cores: usize) -> usize {
        (3 * cores / self.members).max(1)
    }

    fn run(&self, trial: &Trial) -> Result<Outcome> {
        run::run(self, trial)
    }
}
