//! Back pressure: decides when a node holds its callers' commands back.
//!
//! A node is *congested* while its state machine is far behind its log. It then notifies its peers.
//! Notices expire, so a lost message or a crash cannot block the cluster.

use std::collections::BTreeMap;
use std::time::Duration;

use synod_core::{Members, NodeId, Time, mutant};
use synod_node::Quorum;

use super::jobs::Jobs;
use super::mutants::Mutant;

/// The time between two notices of a congested node. Each notice counts for three intervals.
const NOTICE_INTERVAL: Duration = Duration::from_millis(20);

/// What one node knows of the congestion in its cluster.
pub(crate) struct Congestion {
    me: NodeId,
    /// Until when each peer counts as congested.
    peers: BTreeMap<NodeId, Time>,
    /// When this node's next notice is due; `None` if it has sent none lately.
    next_notice: Option<Time>,
}

impl Congestion {
    pub(crate) fn new(me: NodeId) -> Congestion {
        Congestion { me, peers: BTreeMap::new(), next_notice: None }
    }

    pub(crate) fn on_notice(&mut self, now: Time, from: NodeId) {
        self.peers.insert(from, now + NOTICE_INTERVAL * 3);
    }

    /// Expires old notices, and returns whether this node must notify its peers now.
    pub(crate) fn tick(&mut self, now: Time, jobs: &Jobs) -> bool {
        self.peers.retain(|_, until| {
            mutant!(CongestionNeverEnds => return true);
            now < *until
        });
        if self.next_notice.is_some_and(|due| now < due) {
            return false;
        }
        self.next_notice = jobs.is_congested().then(|| now + NOTICE_INTERVAL);
        self.next_notice.is_some()
    }

    /// Whether no node was congested lately, so that [`Congestion::tick`] has nothing to expire.
    pub(crate) fn is_idle(&self) -> bool {
        self.peers.is_empty() && self.next_notice.is_none()
    }

    /// Whether commands must wait for the state machine of this node, or for those of a majority.
    /// A slow peer may fall behind, as long as a majority of the voters is connected and keeps up. A
    /// leader that falls behind hands over.
    pub(crate) fn holds_commands(
        &self,
        jobs: &Jobs,
        members: impl FnOnce() -> Members,
        is_connected: impl Fn(NodeId) -> bool,
    ) -> bool {
        if jobs.is_congested() {
            return true;
        }
        if self.peers.is_empty() {
            return false;
        }
        let keeps_up = |id| id == self.me || (is_connected(id) && !self.peers.contains_key(&id));
        !Quorum::majority(&members()).is_met_by(keeps_up)
    }
}
