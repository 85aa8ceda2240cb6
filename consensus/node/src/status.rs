//! A member's summary of the cluster and of its own progress.

use synod_core::{NodeId, Role};

use crate::WitnessStatus;

/// A member's view of the cluster and of its own progress.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NodeStatus {
    /// The member's role in its protocol.
    pub role: Role,
    /// The leader, which may be this member.
    pub leader: Option<NodeId>,
    /// The member that expires leases and compacts: the leader if the protocol has one, this member
    /// under causal broadcast, and otherwise the connected voter with the lowest ID. `None` while
    /// the protocol lacks a leader or a majority that it needs, and while the leader is suspected.
    pub coordinator: Option<NodeId>,
    /// The member's term, ballot or view.
    pub term: u64,
    /// The highest log position known to be committed.
    pub decided: u64,
    /// The highest log position applied.
    pub applied: u64,
    /// The position of the newest saved snapshot; zero if there is none.
    pub snapshot: u64,
    /// Whether records have waited for two election timeouts in which the disk completed no write.
    pub is_disk_stalled: bool,
    /// Whether writes wait or are refused for lack of disk space.
    pub is_disk_full: bool,
    /// Whether the member reaches neither a leader nor a quorum, and refuses requests that need
    /// them.
    pub is_isolated: bool,
    /// Whether the member has no coordinator, and no early election is expected to provide one
    /// soon.
    pub lacks_leader: bool,
    /// Whether the member takes no part until its damaged or outdated files are repaired.
    pub is_repairing: bool,
    /// What the witness of a pair allows.
    pub witness: WitnessStatus,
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
            witness: WitnessStatus::default(),
        }
    }
}
