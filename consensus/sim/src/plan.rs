//! The plan of a run: cluster, workload and faults. [`crate::swarm`] draws it from a seed.
//!
//! A run has two phases. Faults occur in the *safety phase*. In the *liveness phase* enough
//! replicas to decide, the *core*, are healed and must make progress.

use std::time::Duration;

use synod_core::{AnyOptions, NodeId};
use synod_node::Detection;

use crate::any_family::AnyFamily;
use crate::family::{Consistency, Finality};
use crate::faults::{FaultKind, FaultSet, Planned};
use crate::network::Rates;

/// The number of request mixes that a seed draws from.
pub const WORKLOADS: usize = 5;

/// Everything that is decided before the first event.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The protocol that the replicas run.
    pub family: &'static dyn AnyFamily,
    /// The initial number of replicas.
    pub nodes: u64,
    /// The protocol's options. Their concrete type must be the one that `family` expects.
    pub options: AnyOptions,
    /// The longest election timeout under these options.
    pub election: Duration,
    /// The longest time in which a healthy core replies.
    pub answer: Duration,
    /// The kinds of faults that this seed drew.
    pub faults: FaultSet,
    /// The network in the safety phase.
    pub rates: Rates,
    /// The network of the core in the liveness phase.
    pub calm: Rates,
    /// The shortest and longest time of a write with its sync.
    pub disk: (Duration, Duration),
    /// The most by which a machine's clock runs fast, in parts per million.
    pub drift_ppm: u32,
    /// The number of delivered log positions between two snapshots.
    pub snapshot_every: u64,
    /// The number of commands that one flush may apply.
    pub applies_max: usize,
    /// The number of clients.
    pub clients: usize,
    /// The number of watchers.
    pub watchers: usize,
    /// The longest pause of a client between two operations.
    pub think: Duration,
    /// The clients' timeout.
    pub patience: Duration,
    /// The number of keys.
    pub keys: u64,
    /// Which of the subject's request mixes the clients use: below [`WORKLOADS`], and 0 is a
    /// typical one.
    pub workload: usize,
    /// Whether the first client keeps using the previous leader after an election, to find stale
    /// reads.
    pub loyal: bool,
    /// Whether two more clients use the new and the previous leader after every election (see
    /// `world/callers.rs`).
    pub passers: bool,
    /// The share of faults that wait for a cue, such as the next election, instead of starting at
    /// their planned time.
    pub lurking: f64,
    /// The number of operations that clients may start, limited by what the checker can handle.
    pub operations_max: usize,
    /// The duration of the safety phase.
    pub safety: Duration,
    /// The replicas that may lose their disk permanently.
    pub victims: Vec<NodeId>,
    /// The Byzantine replicas.
    pub liars: Vec<NodeId>,
    /// The founders that start with an older release.
    pub older: Vec<NodeId>,
    /// How membership changes are made.
    pub changes: Changes,
    /// Whether members replace themselves, are promoted and are scaled without an operator.
    pub is_automatic: bool,
    /// Whether members hold requests until there is a leader, as the server does, or refuse them at
    /// once.
    pub waits_for_leader: bool,
    /// How members detect failures.
    pub detection: Detection,
    /// The members with a higher priority for leadership.
    pub preferred: Vec<NodeId>,
    /// The usual time of one way to the witness; `None` in a run without a witness.
    pub witness_delay: Option<Duration>,
    /// The bytes of memory that a member's writes may hold while they wait for its disk.
    pub unsynced_bytes_max: usize,
    /// The single faults, in the order of time.
    pub planned: Vec<Planned>,
    /// The mutant of log, replica, node or state machine ([`crate::mutants`]) that all replicas run
    /// with.
    pub defect: Option<&'static str>,
}

impl Plan {
    /// Whether the members may change in this run.
    #[must_use]
    pub fn changes_members(&self) -> bool {
        self.faults.has(FaultKind::Members)
            || self.faults.has(FaultKind::Growth)
            || self.replaces_wiped()
            || self.has_accidents()
            || self.witness_delay.is_some()
    }

    /// Whether operators have accidents with data directories in this run.
    #[must_use]
    pub fn has_accidents(&self) -> bool {
        self.faults.has_accident()
    }

    /// Returns the number of voters that a growing cluster reaches: 3 or 5. The number of keys only
    /// serves as a random bit.
    pub(crate) fn grown_voters(&self) -> usize {
        3 + 2 * (self.keys as usize % 2)
    }

    /// Whether disks are wiped in this run, and their members replace themselves.
    #[must_use]
    pub fn replaces_wiped(&self) -> bool {
        self.is_automatic && self.faults.has(FaultKind::Wipe) && !self.victims.is_empty()
    }

    /// Returns the constants of the protocol.
    #[must_use]
    pub fn properties(&self) -> &'static synod_core::Properties {
        &self.family.protocol().properties
    }

    /// Returns whether applied commands are final under the plan's options.
    #[must_use]
    pub fn finality(&self) -> Finality {
        self.family.finality(&self.options)
    }

    /// Returns the consistency level under the plan's options.
    #[must_use]
    pub fn level(&self) -> Consistency {
        self.family.level(&self.options)
    }

    /// Returns the heartbeat interval and the shortest election timeout under the plan's options.
    #[must_use]
    pub fn timing(&self) -> Option<(Duration, Duration)> {
        self.family.timing(&self.options)
    }
}

/// How the operators of a run change the members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Changes {
    /// By membership requests at any member, as clients of the server do. Requests may overlap.
    Requested,
    /// As `Requested`, but voters are demoted instead of removed. No seed draws this.
    Demotions,
    /// By calling the protocol directly, which bypasses the node's checks. One call may carry
    /// several changes.
    Direct,
}
