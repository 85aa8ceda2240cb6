//! Leaves the first election after a start to a voter that has applied more than this member's log
//! holds.
//!
//! Normally this changes nothing that matters: a committed entry is on a majority, so a member
//! without it cannot overwrite it. But volume snapshots that are taken milliseconds apart can leave
//! a committed entry in one copy only. No peer has noted a promise in so short a time, so no
//! rollback is found. If the other copies elected one of themselves, they would replace that entry,
//! and the member with the newest copy would have to stop.

use synod_core::{Time, mutant};

use super::{HistoryGuard, Phase};
use crate::claim::ClaimVerdict;
use crate::effects::{Effect, Effects};
use crate::mutants::Mutant;
use crate::view::View;

/// How many election timeouts after its start a member may hold back. The other voter campaigns
/// within two, and the limit keeps a voter that cannot win from blocking the cluster.
const HOLD_BACK_ELECTIONS: u32 = 3;

/// Whether this member leaves the first election to a peer.
#[derive(Default)]
pub(super) struct HoldBack {
    /// Until when the member may hold back; `None` outside the first election.
    allowed_until: Option<Time>,
    /// Whether the replica is paused for this reason.
    is_active: bool,
}

impl HoldBack {
    /// Allows holding back from now on, for `HOLD_BACK_ELECTIONS` election timeouts.
    pub(super) fn allow(&mut self, view: &View) {
        // The protocols that can be repaired are those that elect a leader among honest members.
        if view.protocol.is_repairable {
            let limit = view.settings.election_timeout * HOLD_BACK_ELECTIONS;
            self.allowed_until = Some(view.now + limit);
        }
    }
}

impl HistoryGuard {
    /// Pauses the protocol's timeouts while a better candidate is known. The member still votes and
    /// follows.
    pub(super) fn hold_back_if_behind(&mut self, view: &View, out: &mut Effects) {
        let Some(limit) = self.hold_back.allowed_until else { return };
        if self.phase != Phase::Running {
            // A repair has begun, and it decides when the replica continues.
            self.hold_back = HoldBack::default();
            return;
        }
        let is_over = view.now >= limit || view.replica.knows_leader();
        if is_over {
            self.hold_back.allowed_until = None;
        }
        let holds_back = !is_over && self.lacks_entries_of_a_voter(view);
        if holds_back == self.hold_back.is_active {
            return;
        }
        self.hold_back.is_active = holds_back;
        if holds_back {
            out.push(Effect::PauseReplica);
        } else {
            out.push(Effect::ResumeReplica);
            out.push(Effect::Flush);
        }
    }

    /// Whether a voter that could be elected has applied more than this member's log holds.
    fn lacks_entries_of_a_voter(&self, view: &View) -> bool {
        mutant!(CampaignsBesideNewerCopy => return false);
        let own_end = view.replica.log_end().index.max(view.replica.applied());
        for (id, contact) in &self.contacts {
            let takes_part = contact.verdict() == ClaimVerdict::Accepted && view.is_connected(*id);
            if !takes_part || !view.roster.latest().is_voter(*id) {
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
