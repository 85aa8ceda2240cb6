//! The settings of a node.

use std::collections::BTreeMap;
use std::time::Duration;

use synod_core::{Level, MemberAttributes, NodeId};
use synod_replica::Limits;

use crate::started_run::StartedRun;

/// The configuration of a node, apart from its protocol's options.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The protocol's heartbeat interval; retries follow it.
    pub heartbeat: Duration,
    /// The protocol's election timeout.
    pub election_timeout: Duration,
    /// How failures of peers are detected.
    pub detection: Detection,
    /// Leadership moves to the healthy member with the highest priority.
    pub leader_priority: u64,
    /// Whether this member, as leader, promotes every learner that has kept up.
    pub promotes_learners: bool,
    /// Whether this member, while it is a learner, is a read replica: no leader promotes it or
    /// removes it by itself.
    pub is_read_replica: bool,
    /// Whether this member, as leader, admits processes at new addresses, and scales on request.
    pub scales: bool,
    /// Whether this member gives up a repair that stays blocked, because its host has it replaced.
    pub replaces_itself: bool,
    /// The location of the witness, which only the host interprets. It is replicated, so it must
    /// hold no secret. A witness needs Raft, and [`Settings::run`].
    pub witness: Option<String>,
    /// This run of the member. Without it, the member does not compare its history with its peers'.
    pub run: Option<StartedRun>,
    /// A digest of the founders' addresses, which distinguishes clusters with the same cluster ID.
    /// Zero if the cluster ID already depends on these addresses.
    pub founders_digest: u64,
    /// The operator's name for the cluster (`--initial-cluster-token`). Together with a member's
    /// name, it identifies that member after a restore has changed all IDs.
    pub token: String,
    /// How long a starting member waits for peers that have not connected.
    pub listen_at_start: Duration,
    /// How often a member that applies commands compares its history with its peers'.
    pub compare_interval: Duration,
    /// How long a client waits for a command, a read barrier or the coordinator.
    pub request_timeout: Duration,
    /// Whether a client's command or a read barrier that finds no leader waits for a leader;
    /// otherwise it fails at once. Requests for the coordinator wait in both cases.
    pub waits_for_leader: bool,
    /// How often the protocol's status is read under load: that costs more than a flush.
    pub status_interval: Duration,
    /// A peer counts for a membership change when it has been connected this long, and has
    /// responded within this time.
    pub steady_after: Duration,
    /// The budget of the state's [background work](synod_core::Managed::background_work) in one
    /// flush.
    pub background_budget: usize,
    /// What this release understands.
    pub level: Level,
    /// The name and URLs that this member publishes, if any.
    pub attributes: Option<MemberAttributes>,
    /// Peer URLs that replace the stored ones, because these members have moved while the cluster
    /// was down.
    pub moved: BTreeMap<NodeId, Vec<String>>,
    /// This run numbers its commands above this value. No earlier run may have used a higher
    /// number: see `first_command_number`.
    pub first_number: u64,
    /// The limits of the replica.
    pub limits: Limits,
}

/// How failures of peers are detected, beyond the protocol's own timeouts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Detection {
    /// Not at all: there are no beats.
    Off,
    /// By a closed connection, or by silence for the election timeout.
    Fixed,
    /// By a closed connection, or by a silence that is unusual for the link.
    Adaptive,
}

impl Settings {
    /// A server's settings with this timing.
    #[must_use]
    pub fn timed(heartbeat: Duration, election_timeout: Duration) -> Settings {
        Settings {
            heartbeat,
            election_timeout,
            detection: Detection::Adaptive,
            leader_priority: 0,
            promotes_learners: false,
            is_read_replica: false,
            scales: false,
            replaces_itself: false,
            witness: None,
            run: None,
            founders_digest: 0,
            token: String::new(),
            listen_at_start: Duration::from_millis(150),
            compare_interval: heartbeat,
            request_timeout: Duration::from_secs(5) + election_timeout * 2,
            waits_for_leader: true,
            status_interval: Duration::from_millis(2),
            // As in etcd.
            steady_after: Duration::from_secs(5),
            background_budget: 2_000,
            level: Level::CURRENT,
            attributes: None,
            moved: BTreeMap::new(),
            first_number: 0,
            limits: Limits::default(),
        }
    }

    /// The longest sync that never keeps a member from becoming the leader.
    #[must_use]
    pub fn fast_sync_max(&self) -> Duration {
        self.heartbeat / 4
    }

    /// How long the disk may complete no write before it counts as stalled.
    pub(crate) fn stall_after(&self) -> Duration {
        self.election_timeout * 2
    }

    /// The pause before a refused request is tried again.
    pub(crate) fn retry_interval(&self) -> Duration {
        self.heartbeat / 5
    }
}
