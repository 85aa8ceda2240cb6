//! The node's side of connections, and what it does about members that have left.

use synod_core::{Level, Members, NodeId, Time};
use synod_core::{Managed as _, MemberAttributes, NodeCommand};
use synod_replica::Opening;

use crate::publishing::Publishing;
use crate::roster::Context;
use crate::{Application, Greeting, Host, LinkEvent, Node, Rejection, Report};

impl<M: Application, H: Host<M>> Node<M, H> {
    /// Decides about a peer of this cluster that connects. If it is admitted, the host has been
    /// told its address.
    ///
    /// # Errors
    /// The reason, for the peer.
    pub fn admit(&mut self, now: Time, greeting: Greeting) -> Result<(), Rejection> {
        let checked = self.check_credentials(now, &greeting);
        if checked == Err(Rejection::OtherFounders(greeting.from)) {
            self.report_other_founders(&greeting);
        }
        checked?;
        self.check_rival(now, &greeting)?;
        let Greeting { from, credentials, .. } = greeting;
        let admitted = self.roster.admit(now, greeting, self.context());
        self.update_peers(now);
        admitted.inspect(|()| self.on_admitted(now, from, credentials))
    }

    /// Processes a change of this member's connection to a peer.
    pub fn link(&mut self, now: Time, peer: NodeId, event: LinkEvent) {
        self.roster.on_link(now, peer, event);
        self.on_link_event(now, peer, event);
        // Before anything is sent: the peer may be of a release that is barred.
        self.update_peers(now);
        self.on_history_link(now, peer, event);
        // Where members never change, the peer must be lying.
        if event == LinkEvent::Removed && self.replica.properties().changes_members {
            self.leave(now, peer);
        }
    }

    /// Whether the configuration is stable, and the store has everything that was decided with it.
    pub(crate) fn is_settled(&self) -> bool {
        !self.roster.is_changing() && self.seen.status.applied == self.seen.status.decided
    }

    pub(crate) fn observe_members(&mut self, now: Time, latest: Members) {
        let in_force = self.replica.protocol().members_in_force();
        if self.roster.set_members(in_force, latest) {
            let (in_force, latest) = (self.roster.in_force(), self.roster.latest());
            self.outside.host.report(Report::Members { in_force, latest });
            self.forget_notices(now);
        }
        let roster = &mut self.roster;
        self.replica.machine_mut().with_state(|state| {
            roster.set_table(state.shared_member_table(), state.level_in_use())
        });
        self.update_peers(now);
        if self.replica.properties().changes_members {
            self.bury(now);
            if self.roster.is_removed(self.id()) {
                self.leave(now, self.id());
            }
        }
    }

    fn context(&self) -> Context {
        let has_published =
            self.settings.attributes.is_some() && self.publishing == Publishing::Done;
        let has_caught_up =
            has_published || self.leads() || self.replica.opening() == Opening::UpToDate;
        Context { has_caught_up, leader: self.seen.status.coordinator }
    }

    fn update_peers(&mut self, now: Time) {
        if let Some((peers, barred)) = self.roster.update(now, self.context()) {
            self.replica.set_repair_peers(peers.addresses.keys().copied());
            let knows = |level: Level| level.min(self.settings.level) >= Level::HISTORIES;
            self.replica.compress_for(
                peers.levels.iter().filter(|(_, level)| knows(**level)).map(|(id, _)| *id),
            );
            self.outside.host.set_peers(peers, barred);
        }
    }

    /// Writes tombstones for members that have left. They stop only then: a command that the new
    /// configuration has committed proves that it no longer needs them.
    fn bury(&mut self, now: Time) {
        let me = self.id();
        let is_coordinator =
            self.seen.status.coordinator == Some(me) && self.roster.in_force().contains(me);
        if !is_coordinator || now < self.bury_at || !self.is_settled() {
            return;
        }
        // Also paces the search, and the retries after a refusal.
        self.bury_at = now + self.settings.heartbeat * 2;
        for id in self.roster.unburied() {
            assert!(!self.roster.is_member(id), "only a member that has left gets a tombstone");
            let tombstone = M::State::encode(NodeCommand::Publish(id, MemberAttributes::default()));
            for payload in
                self.with_state(|state| state.cleanup_after(id)).into_iter().chain([tombstone])
            {
                self.submit_own(now, payload, None);
            }
            self.bury_at = now + self.settings.election_timeout;
        }
    }

    /// Stops this member after a moment, in which its last responses leave.
    fn leave(&mut self, now: Time, told_by: NodeId) {
        if self.leave_at.is_none() {
            tracing::warn!(%told_by, "this member was removed from the cluster");
            self.leave_at = Some(now + self.settings.heartbeat * 2);
            if told_by != self.id() {
                self.store_removal(told_by);
            }
        }
    }
}
