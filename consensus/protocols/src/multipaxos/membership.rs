//! Configurations as decided values (PMMC 2.1; Made Simple, section 3).
//!
//! In the papers a configuration takes effect a window of *alpha* slots after its own, so that up
//! to alpha slots can be proposed while it is unknown whether they contain a change. Here a
//! configuration takes effect right after its slot, and the leader waits instead: it proposes no
//! later slot before the configuration is decided. Then it requests missing promises from the new
//! voters, and continues once a quorum of the new configuration has promised.
//!
//! To see why this is safe, call the slot *s*, and the configurations before and after it C and C'.
//!
//! 1. The proposer of a new configuration in *s* has promises of a quorum of C for all slots from
//!    *s* on, without any accepted value. So C decides nothing after *s* in an earlier ballot.
//!    (This is why a gap is filled with a no-op, and never with a configuration.)
//! 2. In a later ballot no slot after *s* is proposed before *s* is decided. So C never decides
//!    anything after *s*.
//! 3. After *s* only C' counts, and both phases need quorums of C', which overlap.
//!
//! As any two configurations may follow one another, there is no joint one in between: any number
//! of members changes in one step.
//!
//! A removed member may stop for ever as soon as it learns of its removal, while the new members
//! may not know of the change yet. So removed members learn of the decision last, when a quorum of
//! the new configuration has it on disk. That wait is the *handover*, and it also applies to a
//! leader that removed itself. If the leader fails during the handover, a removed member may have
//! to lead once more.

use std::sync::Arc;

use synod_core::quorum;
use synod_core::{Change, Index, Members, NodeId, Output, Refusal, mutant};

use super::message::Value;
use super::progress::Progress;
use super::{MultiPaxos, Mutant, Part};
use crate::flow::{LeaderBased as _, TransfersLeadership as _};

impl MultiPaxos {
    /// Queues a configuration with these changes, or declines them.
    pub(super) fn reconfigure(&mut self, changes: &[Change], out: &mut Output<Self>) {
        let Part::Leader(leading) = &self.part else {
            out.decline(Refusal::NotLeader { leader: self.leader });
            return;
        };
        // One change at a time: the changes apply to the decided configuration, and would undo
        // another change that is in progress or among the values that phase 1 found.
        let is_changing = leading.barrier > self.decided
            || leading.has_queued_change()
            || leading.handover.is_some();
        if is_changing || !self.is_settled() || leading.transfer.is_some() || self.is_busy() {
            out.decline(Refusal::Busy);
            return;
        }
        // The joint configuration only serves to compute the result, and is never proposed.
        let joint = self.slots.members().enter_joint(changes);
        let changed = match joint.and_then(|joint| joint.leave_joint()) {
            Ok(changed) => changed,
            Err(error) => {
                out.decline(Refusal::Invalid(error.to_string()));
                return;
            }
        };
        // The old voters decide the change alone. Without a quorum of the new voters, the cluster
        // could then decide nothing, not even to undo it.
        if !self.can_reach_quorum_of(&changed) {
            out.decline(Refusal::Invalid(
                "a quorum of the voters would be unreachable: first restart or remove the members that are down"
                    .to_owned(),
            ));
            return;
        }
        if let Part::Leader(leading) = &mut self.part {
            leading.queue(Value::Members(Arc::new(changed)));
        }
    }

    /// Whether a quorum of the `changed` configuration seems reachable.
    fn can_reach_quorum_of(&self, changed: &Members) -> bool {
        let Part::Leader(leading) = &self.part else { return false };
        let is_reachable = |node: NodeId| match leading.peers.get(&node) {
            Some(peer) if self.slots.members().is_voter(node) => {
                self.now.since(peer.presence.heard) < self.options.election_timeout
            }
            // This is the leader itself, or a new voter, which may be started only after the
            // change.
            _ => true,
        };
        quorum::joint_vote(changed, |node| Some(is_reachable(node))) == quorum::Outcome::Won
    }

    /// Switches to the configuration that was just decided at `at`.
    pub(super) fn members_changed(&mut self, at: Index, out: &mut Output<Self>) {
        let is_voter = self.slots.members().is_voter(self.id);
        match &mut self.part {
            Part::Leader(leading) => {
                leading.handover = Some(at);
                // The promises so far need not overlap a quorum of the new voters, which may have
                // decided later slots under an earlier leader.
                leading.unprepared_since = Some(self.now);
                mutant!(self.options, LeadsUnprepared => leading.unprepared_since = None);
                self.update_peers();
                self.ask_for_promises(out);
            }
            // A lagging scout has learned of the change in phase 1, and now needs the new quorum.
            Part::Scout(_) if is_voter => self.ask_for_promises(out),
            Part::Scout(_) | Part::Probing(_) => self.part = Part::Follower,
            Part::Follower => {}
        }
    }

    /// Ends the handover once a quorum of the new configuration has the decision on disk.
    pub(super) fn settle_change(&mut self) {
        let Part::Leader(leading) = &mut self.part else { return };
        let Some(at) = leading.handover else { return };
        let known = |node| {
            leading.peers.get(&node).map_or(self.durably_decided, |peer| peer.durably_decided)
        };
        let known_to_quorum = quorum::joint_reached(self.slots.members(), known);
        if known_to_quorum.is_none_or(|known| known >= at) {
            leading.handover = None;
        }
    }

    /// Steps down if this leader is no longer a voter, once the others know of the decision and can
    /// continue without it.
    pub(super) fn leave_if_removed(&mut self, out: &mut Output<Self>) {
        let Part::Leader(leading) = &self.part else { return };
        let is_handed_over = leading.handover.is_none() && leading.unprepared_since.is_none();
        if is_handed_over && !self.slots.members().is_voter(self.id) {
            self.invite_heir(out);
            self.step_down(out);
        }
    }

    /// Tracks the other members of the configuration as peers. Removed members stay for a while, so
    /// that they learn of their removal.
    pub(super) fn update_peers(&mut self) {
        let members = self.slots.members();
        let decided = self.decided;
        let now = self.now;
        let Part::Leader(leading) = &mut self.part else { return };
        for (node, peer) in &mut leading.peers {
            if members.contains(*node) {
                peer.leaving = None;
            } else {
                peer.leaving.get_or_insert(now);
            }
        }
        for node in members.all().filter(|node| *node != self.id) {
            let known = leading.phase1.decided_by(node).map(|known| known.min(decided));
            leading.peers.entry(node).or_insert_with(|| {
                let mut peer = Progress::new(now);
                if let Some(known) = known {
                    // The peer's promise showed where to start, which saves a round of heartbeats.
                    peer.matched = known;
                    peer.next = Some(known.next());
                }
                peer
            });
        }
    }

    /// Stops sending to removed members after two election timeouts, but not during a handover,
    /// when they cannot learn of their removal yet.
    pub(super) fn forget_the_removed(&mut self) {
        let now = self.now;
        let patience = self.options.election_timeout * 2;
        if let Part::Leader(leading) = &mut self.part
            && leading.handover.is_none()
        {
            leading
                .peers
                .retain(|_, peer| peer.leaving.is_none_or(|since| now.since(since) < patience));
        }
    }
}
