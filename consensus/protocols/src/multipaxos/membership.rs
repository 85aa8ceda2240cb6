//! Configurations as decided values (PMMC 2.1 and 4.4; Made Simple, section 3; Made Live 5.1), and
//! learners.
//!
//! In the papers a configuration takes effect a window of *alpha* slots after its own, so that up
//! to alpha slots can be proposed while it is unknown whether they contain a change. Here a
//! configuration takes effect right after its slot, and the leader waits instead: it proposes no
//! later slot before the configuration is decided. Then it requests missing promises from the new
//! voters, and continues once a quorum of the new configuration has promised.
//!
//! Why this is safe. Call the slot *s*, the configurations before and after it C and C'. (1) The
//! proposer of a new configuration in *s* has promises of a quorum of C for all slots from *s* on,
//! without any accepted value: so C decides nothing after *s* in an earlier ballot. (2) In a later
//! ballot no slot after *s* is proposed before *s* is decided: so C never decides anything after
//! *s*. (3) After *s*, only C' counts, and both phases need quorums of C', which overlap. A gap is
//! filled with a no-op and never with a configuration, or (1) would not hold.
//!
//! As any two configurations may follow one another, there is no joint one in between: any number
//! of members changes in one step.
//!
//! A removed member may stop for ever as soon as it learns of its removal, while the new members
//! may not know of the change yet. So removed members learn of the decision last, when a quorum of
//! the new configuration has it on disk; this includes a leader that removed itself. If that leader
//! fails in between, a removed member without a leader leads once more.

use std::sync::Arc;

use synod_core::quorum;
use synod_core::{Change, Index, Members, NodeId, Output, Refusal};

use super::message::Value;
use super::progress::Progress;
use super::{MultiPaxos, Part};
use crate::flow::{LeaderBased as _, TransfersLeadership as _};

impl MultiPaxos {
    pub(super) fn reconfigure(&mut self, changes: &[Change], out: &mut Output<Self>) {
        let Part::Leader(leading) = &self.part else {
            return out.decline(Refusal::NotLeader { leader: self.leader });
        };
        let pending =
            leading.barrier > self.decided || leading.is_changing() || leading.handing.is_some();
        if pending || !self.is_settled() || leading.transfer.is_some() || self.is_busy() {
            return out.decline(Refusal::Busy);
        }
        let members = self.slots.members();
        let changed = members.enter_joint(changes).and_then(|joint| joint.leave_joint());
        match changed {
            Ok(changed) if !self.can_reach_quorum_of(&changed) => out.decline(Refusal::Invalid(
                "a quorum of the voters would be unreachable: first restart or remove the members that are down"
                    .to_owned(),
            )),
            Ok(changed) => {
                if let Part::Leader(leading) = &mut self.part {
                    leading.queue(Value::Members(Arc::new(changed)));
                }
            }
            Err(error) => out.decline(Refusal::Invalid(error.to_string())),
        }
    }

    /// Whether a quorum seems reachable; new voters are assumed to be.
    fn can_reach_quorum_of(&self, changed: &Members) -> bool {
        let Part::Leader(leading) = &self.part else { return false };
        let is_near = |node: NodeId| {
            let old = leading.peers.get(&node).filter(|_| self.slots.members().is_voter(node));
            old.is_none_or(|peer| {
                self.now.since(peer.presence.heard) < self.options.election_timeout
            })
        };
        quorum::joint_vote(changed, |node| Some(is_near(node))) == quorum::Outcome::Won
    }

    /// The configuration decided at `at` takes effect after it.
    pub(super) fn members_changed(&mut self, at: Index, out: &mut Output<Self>) {
        let is_voter = self.slots.members().is_voter(self.id);
        let unprepared = self.unprepared_since();
        match &mut self.part {
            Part::Leader(leading) => {
                leading.handing = Some(at);
                leading.unprepared = unprepared;
                self.meet_members();
                self.ask_for_promises(out);
            }
            Part::Scout(_) if is_voter => self.ask_for_promises(out),
            Part::Scout(_) | Part::Probing(_) => self.part = Part::Follower,
            Part::Follower => {}
        }
    }

    /// Ends a configuration change once a quorum of the new configuration has recorded the
    /// decision.
    pub(super) fn settle_change(&mut self) {
        let Part::Leader(leading) = &self.part else { return };
        let Some(at) = leading.handing else { return };
        let known = |node| leading.peers.get(&node).map_or(self.knows, |peer| peer.knows);
        let settled =
            quorum::joint_reached(self.slots.members(), known).is_none_or(|known| known >= at);
        if let Part::Leader(leading) = &mut self.part
            && settled
        {
            leading.handing = None;
        }
    }

    /// A removed leader keeps leading until the others know of the decision, and can continue
    /// without it.
    pub(super) fn leave_if_removed(&mut self, out: &mut Output<Self>) {
        let Part::Leader(leading) = &self.part else { return };
        let handed = leading.handing.is_none() && leading.unprepared.is_none();
        if handed && !self.slots.members().is_voter(self.id) {
            self.invite_heir(out);
            self.step_down(out);
        }
    }

    /// Tracks the other members of the configuration; removed ones are notified for a while.
    pub(super) fn meet_members(&mut self) {
        let (members, decided, now) = (self.slots.members().clone(), self.decided, self.now);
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
                    // Its promise contained its progress.
                    peer.matched = known;
                    peer.next = Some(known.next());
                }
                peer
            });
        }
    }

    /// Stops notifying removed members after a while.
    pub(super) fn forget_the_removed(&mut self) {
        let (now, patience) = (self.now, self.options.election_timeout * 2);
        if let Part::Leader(leading) = &mut self.part
            && leading.handing.is_none()
        {
            leading
                .peers
                .retain(|_, peer| peer.leaving.is_none_or(|since| now.since(since) < patience));
        }
    }
}
