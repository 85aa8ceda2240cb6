//! The settings of a node.

use std::time::Duration;

use synod_core::Level;
use synod_core::MemberAttributes;
use synod_replica::Limits;

/// Everything that a node is told apart from its protocol's options.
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
    /// Whether this member, as leader, admits processes at new addresses, and scales on request.
    pub scales: bool,
    /// How long a client waits for a command, a read barrier or the coordinator.
    pub request_timeout: Duration,
    /// Whether a request that finds no leader waits for one; otherwise it fails at once.
    pub waits_for_leader: bool,
    /// How often the protocol's status is read under load: that costs more than a flush.
    pub status_interval: Duration,
    /// A peer counts for a membership change when it has been connected this long, and has responded within this time.
    pub steady_after: Duration,
    /// The budget of the state's [background work](synod_core::Managed::background_work) in one flush.
    pub background_budget: usize,
    /// What this release understands.
    pub level: Level,
    /// The name and URLs that this member publishes, if any.
    pub attributes: Option<MemberAttributes>,
    /// Earlier runs used no higher command number.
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
            scales: false,
            request_timeout: Duration::from_secs(5) + election_timeout * 2,
            waits_for_leader: true,
            status_interval: Duration::from_millis(2),
            // As in etcd.
            steady_after: Duration::from_secs(5),
            background_budget: 2_000,
            level: Level::CURRENT,
            attributes: None,
            first_number: 0,
            limits: Limits::default(),
        }
    }

    /// The pause before a refused request is tried again.
    pub(crate) fn retry_interval(&self) -> Duration {
        self.heartbeat / 5
    }
}
