//! A member's summary of the cluster and of its own progress.

use synod_core::{NodeId, Role};

/// A member's view of the cluster and of its own progress.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NodeStatus {
    /// Its role.
    pub role: Role,
    /// The leader, possibly itself.
    pub leader: Option<NodeId>,
    /// The member that expires leases and compacts: the leader, if the protocol has one, otherwise
    /// the first connected member. `None` without a known quorum, and while the leader is
    /// suspected.
    pub coordinator: Option<NodeId>,
    /// Its term.
    pub term: u64,
    /// The highest log position known to be committed.
    pub decided: u64,
    /// The highest log position applied.
    pub applied: u64,
    /// The position of the newest saved snapshot.
    pub snapshot: u64,
    /// Whether its disk has completed no write for two election timeouts.
    pub is_disk_stalled: bool,
    /// Whether writes wait or are refused for lack of disk space.
    pub is_disk_full: bool,
    /// Whether it reaches neither a leader nor a quorum, and refuses requests that need one.
    pub is_isolated: bool,
    /// Whether it has had no coordinator for longer than a failover should take.
    pub lacks_leader: bool,
    /// Whether it takes no part until its damaged files are repaired.
    pub is_repairing: bool,
}

impl NodeStatus {
    /// Whether the member `me`, whose status this is, is the leader.
    pub(crate) fn is_led_by(&self, me: NodeId) -> bool {
        self.leader == Some(me) && matches!(self.role, Role::Leader | Role::Primary)
    }
}

impl Default for NodeStatus {
    fn default() -> Self {
        NodeStatus {
            role: Role::Follower,
            leader: None,
            coordinator: None,
            term: 0,
            decided: 0,
            applied: 0,
            snapshot: 0,
            is_disk_stalled: false,
            is_disk_full: false,
            is_isolated: false,
            lacks_leader: true,
            is_repairing: false,
        }
    }
}
