//! The node's side of connections, and what it does about members that have left.

use std::time::Duration;

use synod_core::{Managed as _, MemberAttributes, Members, NodeCommand, NodeId, Time};
use synod_replica::Opening;

use super::Node;
use crate::roster::Context;
use crate::{
    Application, DialProgress, Greeting, Host, LinkEvent, Rejection, Report, read_replicas,
};

impl<M: Application, H: Host<M>> Node<M, H> {
    /// Decides about a peer of this cluster that connects. If it is admitted, the host has been
    /// told its address.
    ///
    /// # Errors
    /// The reason, for the peer.
    pub fn admit(&mut self, now: Time, greeting: Greeting) -> Result<(), Rejection> {
        self.drive_history(now, |guard, view, out| guard.check_greeting(view, &greeting, out))
            .unwrap_or(Ok(()))?;
        let Greeting { from, credentials, .. } = greeting;
        let admission = self.roster.admit(now, greeting, self.context());
        // A refusal can change the peers too: the host must disconnect a peer that is now *barred*,
        // because it could be sent a command that its release does not know.
        self.update_peers(now);
        admission?;
        self.drive_history(now, |guard, view, out| guard.on_admitted(view, from, credentials, out));
        Ok(())
    }

    /// Processes a change of this member's connection to a peer.
    pub fn link(&mut self, now: Time, peer: NodeId, event: LinkEvent) {
        self.roster.on_link(now, peer, event);
        self.drive(now, |parts, view, out| parts.liveness.on_link(view, peer, event, out));
        // This comes before anything is sent, because the peer may be of a release that is barred.
        self.update_peers(now);
        self.drive_history(now, |guard, view, out| guard.on_link(view, peer, event, out));
        if event == LinkEvent::Removed && self.believes_removal(now, peer) {
            self.leave(now, peer);
        }
    }

    fn believes_removal(&mut self, now: Time, told_by: NodeId) -> bool {
        // A forced member dials its old peers while it replays its log. If they were forced too,
        // each would stop the other.
        let is_dropped = self.drive_history(now, |guard, view, _| guard.has_dropped(view, told_by));
        // Where members never change, a peer that reports a removal must be lying.
        self.protocol.changes_members && is_dropped != Some(true)
    }

    /// Notes what the attempts to connect have shown of a peer. After a refusal, the host must
    /// first pass its reason to [`Node::link`].
    pub fn dial_progress(&mut self, now: Time, peer: NodeId, progress: DialProgress) {
        self.drive_history(now, |guard, _, _| guard.on_dial(now, peer, progress));
    }

    /// Notes the round trip of a ping to a connected peer. Elections allow for it.
    pub fn set_round_trip(&mut self, peer: NodeId, round_trip: Duration) {
        self.roster.set_round_trip(peer, round_trip);
    }

    /// Whether the configuration is stable, and the store has everything that was decided with it.
    pub(super) fn is_settled(&self) -> bool {
        !self.roster.is_changing() && self.status().applied == self.status().decided
    }

    /// Updates the roster from the protocol's configurations and from the state's table of members.
    pub(super) fn observe_members(&mut self, now: Time, latest: Members) {
        let in_force = self.replica.protocol().members_in_force();
        let has_changed = self.roster.set_members(in_force, latest);
        if has_changed {
            let report =
                Report::Members { in_force: self.roster.in_force(), latest: self.roster.latest() };
            self.outside.host.report(report);
            self.drive(now, |parts, view, out| parts.leases.on_members_changed(view, out));
        }
        self.replica.machine_mut().with_state(|state| {
            self.roster.set_table(state.shared_member_table(), state.level_in_use());
        });
        // A member can lead before it has applied its log.
        let is_current = self.context().has_caught_up && self.replica.opening() != Opening::Closed;
        self.roster.set_replaying(!is_current);
        self.update_peers(now);
        if self.protocol.changes_members {
            self.write_tombstones(now);
            if self.roster.is_removed(self.id()) {
                self.leave(now, self.id());
            }
        }
    }

    /// The facts that the roster needs to decide which peers are barred or forgotten.
    fn context(&self) -> Context {
        // Publishing begins with a read barrier, so it shows that the member has caught up.
        let has_caught_up = self.publication.is_published()
            || self.leads()
            || self.replica.opening() == Opening::UpToDate;
        Context { has_caught_up, leader: self.status().coordinator }
    }

    /// Gives the peers to the replica and the host, if they have changed.
    pub(super) fn update_peers(&mut self, now: Time) {
        let Some((peers, barred)) = self.roster.update(now, self.context()) else { return };
        self.replica.set_repair_peers(peers.addresses.keys().copied());
        self.outside.host.set_peers(peers, barred);
    }

    /// As the coordinator, proposes a tombstone (empty attributes) for each member that has left. A
    /// removed member stops only once it has a tombstone: a command that the new configuration has
    /// committed proves that the member is no longer needed.
    fn write_tombstones(&mut self, now: Time) {
        let me = self.id();
        let is_coordinator =
            self.status().coordinator == Some(me) && self.roster.in_force().contains(me);
        if !is_coordinator || now < self.tombstones_at || !self.is_settled() {
            return;
        }
        // The search reads the whole table, so it pauses even if it finds nothing.
        self.tombstones_at = now + self.settings.heartbeat * 2;
        for id in self.roster.lacking_tombstones() {
            assert!(!self.roster.is_member(id), "only a member that has left gets a tombstone");
            for cleanup in self.with_state(|state| state.cleanup_after(id)) {
                self.submit_own(now, cleanup, None);
            }
            if self.roster.has_replica_registration(id) {
                self.submit_own(now, M::State::encode(read_replicas::deregister(id)), None);
            }
            let tombstone = NodeCommand::Publish(id, MemberAttributes::default());
            self.submit_own(now, M::State::encode(tombstone), None);
            // Nobody waits for these commands. If they are lost, the next search repeats them.
            self.tombstones_at = now + self.settings.election_timeout;
        }
    }

    /// Stops this removed member after two heartbeats, in which its last responses are sent.
    /// `told_by` is the peer that has reported the removal, or this member if its own state shows
    /// it.
    fn leave(&mut self, now: Time, told_by: NodeId) {
        if self.leave_at.is_some() {
            return;
        }
        tracing::warn!(%told_by, "this member was removed from the cluster");
        self.leave_at = Some(now + self.settings.heartbeat * 2);
        if told_by != self.id() {
            self.drive_history(now, |guard, _, out| guard.on_removed(told_by, out));
        }
    }
}
