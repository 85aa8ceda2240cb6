//! What a node concludes from the protocol's status: who leads and coordinates, and whether its
//! disk has stalled.

use std::time::Duration;

use synod_core::space::Room;
use synod_core::{Coordinator, Described, Lsn, NodeId, Order, Peer, Role, Status, Time};
use synod_replica::Opening;

use crate::mutants::Mutant;
use crate::{Application, Cause, Host, Node};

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

/// The last status, and what earlier ones have shown.
#[derive(Default)]
pub(crate) struct StatusTracker {
    pub(crate) status: NodeStatus,
    /// The leader's view of its peers, and the end of its log.
    pub(crate) peers: Vec<Peer>,
    pub(crate) last: u64,
    /// The end of the log when this member became leader, until a barrier has shown that it is
    /// applied.
    pub(crate) inherited: Option<u64>,
    /// When the status may be read again, and whether a flush has come before that.
    next_at: Time,
    is_stale: bool,
    /// When the current leader was first seen.
    elected_at: Option<Time>,
    /// The last time with a coordinator.
    coordinated_at: Option<Time>,
    /// Since when no majority has been connected.
    isolated_since: Option<Time>,
    /// The last durable record while later ones wait, and since when that has been so.
    waiting_for_disk: Option<(Lsn, Time)>,
    /// How long the last wait for the disk has lasted, and until when that says something about the
    /// next.
    last_disk_wait: (Duration, Time),
    pub(crate) is_log_full: bool,
    is_open: bool,
}

impl StatusTracker {
    /// The longer of the present and the last wait for the disk.
    pub(crate) fn disk_wait(&self, now: Time) -> Duration {
        let present = self.waiting_for_disk.map_or(Duration::ZERO, |(_, since)| now.since(since));
        let (last, until) = self.last_disk_wait;
        if now < until { present.max(last) } else { present }
    }

    /// The probable cause of a timeout for a client that has waited since `since`.
    pub(crate) fn cause(&self, since: Time, election_timeout: Duration) -> Cause {
        if self
            .elected_at
            .is_some_and(|elected| since <= elected && since >= elected - election_timeout * 2)
        {
            Cause::LeaderLost
        } else if self.isolated_since.is_some_and(|isolated| isolated <= since) {
            Cause::ConnectionLost
        } else {
            Cause::Plain
        }
    }
}

impl<M: Application, H: Host<M>> Node<M, H> {
    /// The status as of the last flush; under load, all but `applied` may be [a
    /// moment](crate::Settings::status_interval) older.
    pub fn status(&self) -> NodeStatus {
        self.seen.status
    }

    pub(crate) fn leads(&self) -> bool {
        let NodeStatus { leader, role, .. } = self.seen.status;
        leader == Some(self.id()) && matches!(role, Role::Leader | Role::Primary)
    }

    /// Reads the status if the last one is old, or if something is about to depend on it.
    pub(crate) fn observe_if_due(&mut self, now: Time) {
        let is_needed = self.outside.has_new_members
            || self.outside.waiters.has_done()
            || self.roster.is_changing()
            || !self.changes.is_empty()
            || self.handover.is_some()
            || !self.seen.is_open;
        if is_needed || now >= self.seen.next_at {
            return self.observe(now);
        }
        self.seen.is_stale = true;
        self.seen.status.applied = self.replica.applied().0;
    }

    pub(crate) fn observation_deadline(&self) -> Option<Time> {
        let StatusTracker { status, is_stale, next_at, waiting_for_disk, .. } = &self.seen;
        let stall = waiting_for_disk
            .filter(|_| !status.is_disk_stalled)
            .map(|(_, since)| since + self.stall_after());
        is_stale.then_some(*next_at).or(stall)
    }

    /// Reads the protocol's status, and reacts to changes.
    pub(crate) fn observe(&mut self, now: Time) {
        (self.seen.next_at, self.seen.is_stale) = (now + self.settings.status_interval, false);
        self.outside.has_new_members = false;
        let protocol = self.replica.status();
        let connected =
            protocol.members.voters.iter().filter(|id| self.roster.is_connected(now, **id));
        let has_majority = connected.count() * 2 > protocol.members.voters.len();
        self.seen.isolated_since = (!has_majority).then(|| self.seen.isolated_since.unwrap_or(now));
        let coordinator = self.coordinator(now, &protocol, has_majority);
        let is_isolated = self.liveness.is_isolated;
        self.seen.coordinated_at = coordinator.map(|_| now).or(self.seen.coordinated_at);
        let is_failing_over = self.detects_failures()
            && !is_isolated
            && self
                .seen
                .coordinated_at
                .is_some_and(|at| now.since(at) < self.settings.election_timeout);
        let status = NodeStatus {
            role: protocol.role,
            leader: protocol.leader,
            coordinator,
            is_isolated,
            lacks_leader: coordinator.is_none() && !is_failing_over,
            is_repairing: self.replica.repair_status().is_some(),
            term: protocol.term,
            decided: protocol.decided.0,
            applied: self.replica.applied().0,
            snapshot: self.replica.snapshot().map_or(0, |snapshot| snapshot.at.0),
            is_disk_stalled: self.is_disk_stalled(now),
            is_disk_full: self.seen.is_log_full || self.space.status.room > Room::Ample,
        };
        assert!(
            !status.is_repairing || status.leader.is_none(),
            "a member in repair takes no part"
        );
        let before = std::mem::replace(&mut self.seen.status, status);
        (self.seen.peers, self.seen.last) = (protocol.peers, protocol.last.0);
        self.observe_leases(now, status.leader, status.term);
        if (before.leader, before.term) != (status.leader, status.term) {
            self.liveness.check_at = Time::ZERO;
        }
        if before.coordinator != status.coordinator {
            self.on_new_coordinator(now);
        }
        if before.is_disk_stalled != status.is_disk_stalled {
            match status.is_disk_stalled {
                true => {
                    tracing::warn!(after = ?self.stall_after(), "the disk has stalled; this member is not ready")
                }
                false => tracing::info!("the disk has recovered"),
            }
        }
        self.observe_members(now, protocol.members);
        self.witness_followers();
        if (before.coordinator, before.role, before.term)
            != (status.coordinator, status.role, status.term)
        {
            self.mark_leadership(now);
        }
        if !self.seen.is_open && self.is_open() {
            self.seen.is_open = true;
            if self.replica.opening() == Opening::Alone
                && self.replica.properties().order == Order::Total
                && status.role != Role::Miner
            {
                tracing::warn!(
                    applied = status.applied,
                    "no quorum at startup; serving serializable reads from local data, which may be stale"
                );
            }
        }
    }

    fn coordinator(&self, now: Time, protocol: &Status, has_majority: bool) -> Option<NodeId> {
        match self.replica.properties().coordinator {
            Coordinator::Leader => {
                protocol.leader.filter(|leader| !self.liveness.rules_out(*leader))
            }
            Coordinator::Majority if !has_majority => None,
            // Without a total order, each member manages its own revisions and quota.
            Coordinator::Anyone if self.replica.properties().order == Order::Causal => {
                Some(self.id())
            }
            Coordinator::Majority | Coordinator::Anyone => {
                let mut voters = protocol.members.voters.iter().copied();
                voters.find(|id| self.roster.is_connected(now, *id)).or(Some(self.id()))
            }
        }
    }

    fn on_new_coordinator(&mut self, now: Time) {
        let NodeStatus { coordinator, term, .. } = self.seen.status;
        match (self.replica.properties().coordinator, coordinator) {
            (Coordinator::Leader, Some(leader)) => {
                self.seen.elected_at = Some(now);
                tracing::info!(%leader, term, "raft.node: elected leader");
            }
            (Coordinator::Leader, None) => tracing::warn!(term, "raft.node: lost leader"),
            (_, Some(coordinator)) => tracing::info!(%coordinator, "the coordinator has changed"),
            (_, None) => tracing::warn!("not connected to a quorum"),
        }
        self.retry_at = now;
        self.outside.waiters.park_sent(now);
    }

    fn stall_after(&self) -> Duration {
        self.settings.election_timeout * 2
    }

    fn is_disk_stalled(&mut self, now: Time) -> bool {
        let (written, durable) = self.replica.log_marks();
        let unchanged = self.seen.waiting_for_disk.filter(|(was, _)| *was == durable);
        if let (Some((_, since)), None) = (self.seen.waiting_for_disk, unchanged) {
            let waited = now.since(since);
            // Elections wait for this figure, and without a leader no write may come to correct it.
            let counts_for = match Mutant::RemembersHungDisk.is_on() {
                true => waited * 4,
                false => (waited * 4).min(self.stall_after() * 10),
            };
            self.seen.last_disk_wait = (waited, now + counts_for);
        }
        self.seen.waiting_for_disk =
            (written > durable).then(|| unchanged.unwrap_or((durable, now)));
        self.seen.waiting_for_disk.is_some_and(|(_, since)| now.since(since) >= self.stall_after())
    }
}
