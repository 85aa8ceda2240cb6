//! Configuration changes (Raft section 6; thesis chapter 4) and learners.
//!
//! A configuration takes effect when it is appended, committed or not, and is revoked when it is
//! truncated; `log` implements that. A change of a single voter is made directly, because any two
//! majorities still overlap; a larger one uses a joint configuration, which the leader leaves by
//! itself once it is committed.
//!
//! In a joint configuration, every election and commit needs a majority of the old voters and a
//! majority of the new ones. So there is no moment at which both groups can decide alone.
//!
//! When a cluster grows from one voter to two, the first voter commits alone up to the entry that
//! adds the second. Otherwise the cluster could not grow, because the new voter is started only
//! after it was added. That is safe: the old quorum and every new quorum contain the first voter,
//! so a later leader has the first voter's vote, and therefore its committed entries (5.4.1).
//!
//! Left out: waiting for a learner to catch up before it is promoted. The node checks that
//! before it asks for a promotion.

use std::sync::Arc;

use synod_core::{Change, Index, Members, Output, Refusal, mutant};

use super::message::Body;
use super::{Mutant, Part, Raft};
use crate::flow::{LeaderBased as _, TransfersLeadership as _};

impl Raft {
    /// The configuration by which votes and copies are counted: the latest in the log, committed or
    /// not (section 6). A replica may not have heard of a commit, so by its committed configuration
    /// it could be two changes behind the others. With the grant of a witness, only this replica
    /// counts.
    pub(super) fn members(&self) -> &Members {
        mutant!(self, MembersWhenCommitted => return self.log.configurations().at(self.commit));
        self.granted.as_ref().unwrap_or(self.log.members())
    }

    /// Appends a configuration with these changes, or declines them.
    pub(super) fn reconfigure(&mut self, changes: &[Change], out: &mut Output<Self>) {
        let Part::Leader(leading) = &self.part else {
            out.decline(Refusal::NotLeader { leader: self.leader });
            return;
        };
        let members = self.log.members();
        // One change at a time. Quorums of consecutive configurations overlap, but configurations
        // that are two changes apart could each elect a leader.
        let is_changing = !self.is_configuration_committed() || members.is_joint();
        // An earlier leader may have left a competing change in another replica's log. Once an
        // entry of this term is committed, that log can no longer win an election (Ongaro,
        // raft-dev, 2015).
        let is_established = self.commit >= leading.begins_at;
        mutant!(self, ChangeTooEarly => let is_established = true);
        if is_changing || !is_established || leading.transfer.is_some() || self.is_busy() {
            out.decline(Refusal::Busy);
            return;
        }
        // Change directly if any two majorities still overlap, otherwise by a joint configuration.
        match members.simple(changes).or_else(|_| members.enter_joint(changes)) {
            Ok(members) => {
                if members.voters != self.log.members().voters || members.is_joint() {
                    self.granted = None;
                }
                self.append_own(Body::Members(Arc::new(members)), out);
            }
            Err(error) => out.decline(Refusal::Invalid(error.to_string())),
        }
    }

    fn is_configuration_committed(&self) -> bool {
        self.log.configurations().newest_at() <= self.commit
    }

    /// The index of an uncommitted entry that adds a second voter, if this replica was the only
    /// voter before. It commits up to that index alone; the top of this file says why it may.
    pub(super) fn decided_alone(&self) -> Option<Index> {
        if self.is_configuration_committed() {
            return None;
        }
        let after = self.log.members();
        let is_one_of_two =
            !after.is_joint() && after.voters.len() == 2 && after.voters.contains(&self.id);
        if !is_one_of_two {
            return None;
        }
        let at = self.log.configurations().newest_at();
        let before = self.log.configurations().at(at.previous());
        before.is_only_voter(self.id).then_some(at)
    }

    /// Completes a joint change, by appending the configuration with the new voters alone.
    pub(super) fn continue_change(&mut self, out: &mut Output<Self>) {
        let Part::Leader(leading) = &self.part else { return };
        // Until the joint configuration is committed, the old voters can elect a leader alone, so
        // the new voters must not decide alone yet. Like any change, this one also waits for a
        // commit in the leader's own term.
        let may_leave = self.is_configuration_committed() && self.commit >= leading.begins_at;
        mutant!(self, LeavesJointEarly => let may_leave = true);
        if may_leave && let Ok(members) = self.log.members().leave_joint() {
            self.append_own(Body::Members(Arc::new(members)), out);
        }
    }

    /// Steps down once this leader's own removal is committed (section 6). Until then it leads
    /// without counting itself, because it may have the only log that can win an election.
    pub(super) fn leave_if_removed(&mut self, out: &mut Output<Self>) {
        if matches!(self.part, Part::Leader(_))
            && self.is_configuration_committed()
            && !self.log.members().is_voter(self.id)
        {
            self.invite_heir(out);
            self.step_down();
        }
    }
}
