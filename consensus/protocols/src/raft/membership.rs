//! Configuration changes (Raft section 6; thesis chapter 4) and learners.
//!
//! A configuration takes effect when it is appended, committed or not, and is revoked when it is
//! truncated; `log` implements that. A change of a single voter is made directly, because any two
//! majorities still overlap; a larger one uses a joint configuration, which the leader leaves by
//! itself once it is committed.
//!
//! Two guards, without which two leaders can decide with disjoint quorums: one change at a time,
//! and none before the leader has committed an entry of its own term (Ongaro, raft-dev, 2015).
//!
//! When a second voter joins a single one, the single one commits alone up to the entry that adds
//! it. Otherwise a cluster of one could not grow, because the new voter is started only after it
//! was added. That is safe: the old quorum and every new one contain the first voter, so a later
//! leader has its vote, and with it all its entries (5.4.1).
//!
//! Left out: waiting for a learner to catch up before it is promoted. The operator can check
//! `status` before.

use std::sync::Arc;

use synod_core::{Change, Index, Output, Refusal};

use super::message::Body;
use super::{Part, Raft};
use crate::flow::{LeaderBased as _, TransfersLeadership as _};

impl Raft {
    pub(super) fn reconfigure(&mut self, changes: &[Change], out: &mut Output<Self>) {
        let Part::Leader(leading) = &self.part else {
            return out.decline(Refusal::NotLeader { leader: self.leader });
        };
        let members = self.log.members();
        let settled =
            self.log.configurations().newest_at() <= self.commit && self.may_change(leading);
        if !settled || members.is_joint() || leading.transfer.is_some() || self.is_busy() {
            return out.decline(Refusal::Busy);
        }
        // Directly, if any two majorities still overlap; otherwise with a joint configuration.
        match members.simple(changes).or_else(|_| members.enter_joint(changes)) {
            Ok(members) => {
                self.append_own(Body::Members(Arc::new(members)), out);
            }
            Err(error) => out.decline(Refusal::Invalid(error.to_string())),
        }
    }

    /// The entry that adds a second voter to a single one, while the latter commits it alone.
    pub(super) fn decided_alone(&self) -> Option<Index> {
        let at = self.log.configurations().newest_at();
        let grown = self.log.members();
        if at <= self.commit
            || grown.is_joint()
            || grown.voters.len() != 2
            || !grown.voters.contains(&self.id)
        {
            return None;
        }
        let before = self.log.configurations().at(at.previous());
        before.is_only_voter(self.id).then_some(at)
    }

    /// Leaves a joint configuration that is committed.
    pub(super) fn continue_change(&mut self, out: &mut Output<Self>) {
        let Part::Leader(leading) = &self.part else { return };
        if self.may_leave_joint(leading)
            && let Ok(members) = self.log.members().leave_joint()
        {
            self.append_own(Body::Members(Arc::new(members)), out);
        }
    }

    /// A removed leader keeps leading until its removal is committed and the others know of it
    /// (Raft section 6).
    pub(super) fn leave_if_removed(&mut self, out: &mut Output<Self>) {
        if matches!(self.part, Part::Leader(_))
            && self.log.configurations().newest_at() <= self.commit
            && !self.log.members().is_voter(self.id)
        {
            self.invite_heir(out);
            self.step_down();
        }
    }
}
