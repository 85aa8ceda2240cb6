//! Leaves the first election after a start to a voter that has applied more than this member's log
//! holds.
//!
//! Normally this changes nothing that matters: a committed entry is on a majority, so a member
//! without it cannot overwrite it. But volume snapshots that are taken milliseconds apart can leave
//! a committed entry in one copy only. No peer has noted a promise in so short a time, so no
//! rollback is found. If the other copies elected one of themselves, they would replace that entry,
//! and the member with the newest copy would have to stop.

use synod_core::Time;

use super::{HistoryGuard, Phase};
use crate::claim::Verdict;
use crate::mutants::Mutant;
use crate::{Application, Host, Node};

/// How many election timeouts after its start a member may hold back. The other voter campaigns
/// within two, and the limit keeps a voter that cannot win from blocking the cluster.
pub(super) const HOLD_BACK_ELECTIONS: u32 = 3;

impl<M: Application, H: Host<M>> Node<M, H> {
    /// Pauses the protocol's timeouts while a better candidate is known. The member still votes and
    /// follows.
    pub(super) fn hold_back_if_behind(&mut self, guard: &mut HistoryGuard, now: Time) {
        let Some(limit) = guard.may_hold_back_until else { return };
        if guard.phase != Phase::Running {
            // A repair has begun, and it decides when the replica continues.
            guard.may_hold_back_until = None;
            guard.is_holding_back = false;
            return;
        }
        let is_over = now >= limit || self.replica.status().leader.is_some();
        if is_over {
            guard.may_hold_back_until = None;
        }
        let holds_back = !is_over && self.lacks_entries_of_a_voter(guard, now);
        if holds_back == guard.is_holding_back {
            return;
        }
        guard.is_holding_back = holds_back;
        if holds_back {
            self.replica.pause();
        } else {
            self.replica.resume();
            self.is_flush_due = true;
        }
    }

    fn lacks_entries_of_a_voter(&self, guard: &HistoryGuard, now: Time) -> bool {
        if Mutant::CampaignsBesideNewerCopy.is_on() {
            return false;
        }
        let own_end = self.log_end().index.max(self.replica.applied());
        for (id, contact) in &guard.contacts {
            let takes_part =
                contact.verdict() == Verdict::Accepted && self.roster.is_connected(now, *id);
            if !takes_part || !self.roster.latest().is_voter(*id) {
                continue;
            }
            let Some(claim) = contact.claim else { continue };
            if claim.is_final && claim.head.is_some_and(|head| head.last.at > own_end) {
                return true;
            }
        }
        false
    }
}
