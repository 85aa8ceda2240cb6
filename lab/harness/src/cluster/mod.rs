//! `synod test --cluster`: tests real members of Synod or etcd through the etcd API.
//!
//! A run starts a cluster on this machine. Clients of up to four workloads use it at the same time,
//! while members are killed, paused, cut off and replaced. All operations go into one history,
//! which must be linearizable, and after the faults the cluster must recover. Start reading at
//! `run`; docs/test-cluster.md describes the test for users.
//!
//! This file has the flags, and makes the cluster a `Subject`. The subject says which faults it
//! supports, and draws each run's schedule. Its members are *voters*, and optionally *read
//! replicas*, which serve clients. A read replica is a *learner*: a member without a vote.
//!
//! A client, or *session*, works in *rounds*: one operation on a register, or the whole life of a
//! lease or a lock. A *watcher* is a client that follows all changes through watch streams, which
//! have a *watch event* for each changed key. A *revision* numbers the changes of the whole store,
//! from 1.
//!
//! | module | contents |
//! |---|---|
//! | `settings` | the flags, checked and with their defaults |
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
mod settings;
mod verdict;
mod watches;

use std::path::PathBuf;
use std::time::Duration;

use anyhow::Result;

use self::members::node_name;
pub(crate) use self::settings::ClusterTest;
use crate::args::Nemesis;
use crate::outcome::Outcome;
use crate::schedule::{Aim, FaultKind, Schedule};
use crate::subject::{Subject, Trial};

/// How long a fault lasts on average, by default: just long enough for an election on loopback.
const DEFAULT_FAULT_DURATION: Duration = Duration::from_millis(2500);

/// How many members of parallel runs share a CPU core by default. More would finish a campaign
/// sooner, but a member that waits for the CPU causes timeouts that no fault explains.
const MEMBERS_PER_CORE: usize = 3;

/// The flags of a test of real members.
#[derive(clap::Args, Clone, Debug)]
#[group(id = "cluster-args")]
pub struct Args {
    /// Test members of this Synod or etcd executable; flags after -- are passed to them. Defaults:
    /// 3 nodes, --rate 300, --concurrency 3n, --nemesis all, --nemesis-interval at most 2.5, and
    /// the workloads register,watch,lease,lock together
    #[arg(long, value_name = "PROGRAM", help_heading = "Real clusters")]
    pub cluster: Option<PathBuf>,
    /// Add this many read replicas to the --node-count voters of a Synod cluster. Clients and
    /// faults treat them like the other members
    #[arg(long, value_name = "N", requires = "cluster", help_heading = "Real clusters")]
    pub read_replicas: Option<usize>,
    /// Use the slow profile: TLS, host names with lookups of 2 s and a dead first address, and a
    /// round trip of 800 ms between members. The default --nemesis-interval is then at most 12.5
    #[arg(long, requires = "cluster", help_heading = "Real clusters")]
    pub slow: bool,
}

impl Subject for ClusterTest {
    fn name(&self) -> String {
        // It becomes the name of a directory.
        self.program.name.replace([' ', '/'], "-")
    }

    fn nodes(&self) -> Vec<String> {
        (0..self.members).map(node_name).collect()
    }

    fn fault_kinds(&self) -> &[FaultKind] {
        // `Members` is the fault that replaces a member. PBFT, the only protocol that needs keys,
        // cannot do that, because the keys fix its members.
        let is_pbft = self.program.needs_keys;
        // The voters that remain after a removal must be a majority of the old ones. Two of three
        // are a majority, but one of two is not.
        let has_too_few_voters = self.voters < 3;
        if is_pbft || has_too_few_voters {
            &[FaultKind::Partition, FaultKind::Kill, FaultKind::Pause]
        } else {
            &[FaultKind::Partition, FaultKind::Kill, FaultKind::Pause, FaultKind::Members]
        }
    }

    /// Why this fault cannot be injected; `None` if it can. `--server` and `--bin` are the other
    /// subjects of `synod test`, which support more faults.
    fn obstacle(&self, kind: FaultKind, aim: &Aim) -> Option<String> {
        // An aim is the rule by which a fault chooses its target. The first two follow the
        // messages between nodes, which this test does not look at. Nor does it chain faults.
        if matches!(aim, Aim::NewLeader | Aim::MidWrite | Aim::Same) {
            return Some("its target needs --server or --bin".to_owned());
        }
        if self.fault_kinds().contains(&kind) {
            return None;
        }
        let reason = match kind {
            FaultKind::Members => "it needs three members, and a protocol that can change them",
            _ => "it needs --server or --bin",
        };
        Some(reason.to_owned())
    }

    fn default_nemesis(&self) -> Nemesis {
        Nemesis::All
    }

    fn draw(
        &self,
        seed: u64,
        kinds: &[FaultKind],
        interval: Option<Duration>,
        time_limit: Duration,
    ) -> Schedule {
        // The interval is the average duration of a fault, and of the pause after it. With at most
        // a fifth of the time limit, even a short run has time for a fault and for the recovery.
        // `--slow` lengthens elections, so its factor lengthens the faults too.
        let default_interval = (time_limit / 5).min(DEFAULT_FAULT_DURATION * self.timeout_factor());
        let interval = interval.unwrap_or(default_interval);
        // `Schedule::draw` makes each kind active half of the time. With several such kinds a
        // cluster rarely has a quorum, and clients learn nothing. So the faults are then drawn with
        // twice the interval, and their durations are halved. With an interval of 2 s, a fault
        // still lasts 2 s on average, but the pause after it is 6 s instead of 2 s.
        let spacing: u32 = if kinds.len() > 1 { 2 } else { 1 };
        let mut schedule = Schedule::draw(seed, kinds, interval * spacing, time_limit);
        for fault in &mut schedule.0 {
            // The text of a schedule has only whole milliseconds. Without rounding, a replay from
            // that text would have other durations.
            fault.duration = Duration::from_millis((fault.duration / spacing).as_millis() as u64);
        }
        schedule
    }

    fn jobs(&self, cores: usize) -> usize {
        // A cluster that is too large for this machine still gets one run at a time.
        (MEMBERS_PER_CORE * cores / self.members).max(1)
    }

    fn run(&self, trial: &Trial) -> Result<Outcome> {
        run::run(self, trial)
    }
}
