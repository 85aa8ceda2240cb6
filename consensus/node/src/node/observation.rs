//! Reads the protocol's status, concludes who coordinates, and notifies the parts of changes.
//!
//! Reading the status costs more than a flush. So under load the node works with a copy that is up
//! to [`Settings::status_interval`](crate::Settings::status_interval) old.

use std::time::Duration;

use synod_core::space::Room;
use synod_core::{Coordinator, NodeId, Order, Peer, Role, Status, Time};
use synod_replica::Opening;

use super::Node;
use crate::history::HistoryGuard;
use crate::liveness::detects_failures;
use crate::{Application, Cause, Envelope, Host, MachineProgress, NodeStatus, Quorum};

/// The last status, and what earlier ones have shown.
#[derive(Default)]
pub(super) struct Observation {
    status: NodeStatus,
    followers: Vec<Peer>,
    last_index: u64,
    /// When the status is old enough to be read again.
    next_at: Time,
    /// Whether a flush has skipped the reading, so that the node must wake up at `next_at`.
    is_stale: bool,
    /// When the current leader was first seen.
    elected_at: Option<Time>,
    /// The last time with a coordinator.
    coordinated_at: Option<Time>,
    /// Since when no majority has been connected.
    disconnected_since: Option<Time>,
    /// Whether the replica has been seen open for clients.
    has_opened: bool,
}

impl Observation {
    pub(super) fn status(&self) -> &NodeStatus {
        &self.status
    }

    /// A leader's record of its followers' progress.
    pub(super) fn followers(&self) -> &[Peer] {
        &self.followers
    }

    pub(super) fn follower(&self, id: NodeId) -> Option<&Peer> {
        self.followers.iter().find(|follower| follower.id == id)
    }

    /// The last index of the log.
    pub(super) fn last_index(&self) -> u64 {
        self.last_index
    }

    /// The probable cause of a timeout for a client that has waited since `since`.
    pub(super) fn cause(&self, since: Time, election_timeout: Duration) -> Cause {
        let began_just_before_election =
            self.elected_at.is_some_and(|at| since <= at && since >= at - election_timeout * 2);
        if began_just_before_election {
            Cause::LeaderLost
        } else if self.disconnected_since.is_some_and(|disconnected| disconnected <= since) {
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
        self.observation.status
    }

    pub(super) fn leads(&self) -> bool {
        self.observation.status.is_led_by(self.id())
    }

    /// The progress of a peer's state machine, unless the peer's log says all about it.
    pub fn progress_of(&self, peer: NodeId) -> Option<MachineProgress> {
        self.machines.progress_of(&self.roster, peer)
    }

    /// Reads the progress of this member's state machine.
    pub(super) fn observe_machine(&mut self) {
        let machine = self.replica.machine();
        self.machines.set_own(machine.progress(self.replica.applied()), machine.backlog());
    }

    /// Sends the progress of this member's state machine to the voters, if that is due.
    pub(super) fn report_progress(&mut self, now: Time) {
        self.observe_machine();
        let me = self.id();
        for (to, progress) in self.machines.take_due_reports(now, me, &self.roster, &self.settings)
        {
            self.outside.host.post(to, Envelope::Progress(progress));
        }
    }

    /// Reads the status if the last one is old, or if something is about to depend on it.
    pub(super) fn observe_if_due(&mut self, now: Time) {
        let is_needed = self.outside.needs_status
            || self.outside.waiters.has_completions()
            || self.roster.is_changing()
            || !self.changes.is_empty()
            || self.handover.is_some()
            || !self.observation.has_opened;
        if is_needed || now >= self.observation.next_at {
            self.observe(now);
        } else {
            self.observation.is_stale = true;
            self.observation.status.applied = self.replica.applied().0;
        }
    }

    /// When the status must be read although no input arrives.
    pub(super) fn observation_deadline(&self) -> Option<Time> {
        if self.observation.is_stale {
            Some(self.observation.next_at)
        } else if self.observation.status.is_disk_stalled {
            None
        } else {
            self.disk.stalls_at(&self.settings)
        }
    }

    /// Reads the protocol's status, and reacts to changes.
    pub(super) fn observe(&mut self, now: Time) {
        self.observation.next_at = now + self.settings.status_interval;
        self.observation.is_stale = false;
        self.outside.needs_status = false;
        let protocol = self.replica.status();
        let status = self.summarize(now, &protocol);
        assert!(
            !status.is_repairing || status.leader.is_none(),
            "a member in repair takes no part"
        );
        let before = std::mem::replace(&mut self.observation.status, status);
        self.observation.followers = protocol.peers;
        self.observation.last_index = protocol.last.0;

        let has_new_term = before.term != status.term;
        let has_new_coordinator = before.coordinator != status.coordinator;
        self.observe_leases(now);
        if has_new_term || before.leader != status.leader {
            self.parts.liveness.check_soon();
        }
        if has_new_coordinator {
            self.on_new_coordinator(now);
        }
        if status.is_disk_stalled && !before.is_disk_stalled {
            tracing::warn!(after = ?self.settings.stall_after(), "the disk has stalled; this member is not ready");
        } else if before.is_disk_stalled && !status.is_disk_stalled {
            tracing::info!("the disk has recovered");
        }
        self.observe_members(now, protocol.members);
        self.drive_history(now, |guard, view, _| guard.note_acknowledgements(view));
        // A new leader's mark goes before its clients' commands.
        if has_new_term || has_new_coordinator || before.role != status.role {
            self.drive_history(now, HistoryGuard::propose_mark);
        }
        if !self.observation.has_opened && self.is_open() {
            self.on_opened();
        }
    }

    /// Combines the protocol's status with the state of the connections and of the disk.
    fn summarize(&mut self, now: Time, protocol: &Status) -> NodeStatus {
        let mut witness = self.parts.witness.status();
        // The protocol may have dropped the grant since the last check.
        witness.decides_alone &= self.replica.pair_status().is_some_and(|pair| pair.has_grant);
        let holder = witness.decides_alone.then_some(self.id());
        let majority = Quorum::majority(&protocol.members).with_holder(holder);
        let has_majority = majority.is_met_by(|id| self.roster.is_connected(now, id));
        if has_majority {
            self.observation.disconnected_since = None;
        } else {
            self.observation.disconnected_since.get_or_insert(now);
        }
        let coordinator = self.coordinator(now, protocol, has_majority);
        if coordinator.is_some() {
            self.observation.coordinated_at = Some(now);
        }
        let (written, durable) = self.replica.log_marks();
        self.disk.observe(now, written, durable, &self.settings);
        NodeStatus {
            role: protocol.role,
            leader: protocol.leader,
            coordinator,
            is_isolated: self.parts.liveness.is_isolated(),
            lacks_leader: coordinator.is_none() && !self.is_failing_over(now),
            is_repairing: self.replica.repair_status().is_some(),
            term: protocol.term,
            decided: protocol.decided.0,
            applied: self.replica.applied().0,
            snapshot: self.replica.snapshot().map_or(0, |snapshot| snapshot.at.0),
            is_disk_stalled: self.disk.is_stalled(now, &self.settings),
            is_disk_full: self.disk.is_full() || self.space.room() > Room::Ample,
            witness,
        }
    }

    /// Whether the leader was lost so recently that an early election should soon replace it.
    fn is_failing_over(&mut self, now: Time) -> bool {
        let elects_early = self.drive(now, |_, view, _| detects_failures(view));
        let timeout = self.settings.election_timeout;
        let is_recent = self.observation.coordinated_at.is_some_and(|at| now.since(at) < timeout);
        elects_early && is_recent && !self.parts.liveness.is_isolated()
    }

    /// Chooses [`NodeStatus::coordinator`]. Without a leader it is the connected voter with the
    /// lowest ID, so members that reach each other choose alike.
    fn coordinator(&self, now: Time, protocol: &Status, has_majority: bool) -> Option<NodeId> {
        match self.protocol.coordinator {
            Coordinator::Leader => {
                protocol.leader.filter(|leader| !self.parts.liveness.rules_out(*leader))
            }
            Coordinator::Majority if !has_majority => None,
            // Without a total order, each member manages its own revisions and quota.
            Coordinator::Anyone if self.protocol.order == Order::Causal => Some(self.id()),
            Coordinator::Majority | Coordinator::Anyone => {
                let mut voters = protocol.members.voters.iter().copied();
                voters.find(|id| self.roster.is_connected(now, *id)).or(Some(self.id()))
            }
        }
    }

    /// Logs a new or lost coordinator, and makes the waiting requests due for a retry.
    fn on_new_coordinator(&mut self, now: Time) {
        let NodeStatus { coordinator, term, .. } = self.status();
        match (self.protocol.coordinator, coordinator) {
            (Coordinator::Leader, Some(leader)) => {
                self.observation.elected_at = Some(now);
                tracing::info!(%leader, term, "raft.node: elected leader");
            }
            (Coordinator::Leader, None) => tracing::warn!(term, "raft.node: lost leader"),
            (_, Some(coordinator)) => tracing::info!(%coordinator, "the coordinator has changed"),
            (_, None) => tracing::warn!("not connected to a quorum"),
        }
        // The old coordinator may never answer the requests in flight.
        self.retry_at = now;
        self.outside.waiters.park_sent(now);
    }

    /// Warns if clients are served before a quorum has confirmed that the state is current.
    fn on_opened(&mut self) {
        self.observation.has_opened = true;
        let status = self.status();
        let uses_quorums = self.protocol.order == Order::Total && status.role != Role::Miner;
        if uses_quorums && self.replica.opening() == Opening::Alone {
            tracing::warn!(
                applied = status.applied,
                "no quorum at startup; serving serializable reads from local data, which may be stale"
            );
        }
    }
}
