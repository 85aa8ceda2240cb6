//! Stopping a member because of its data directory, and what becomes of that at its next start.
//!
//! The reason is stored: otherwise a majority of stopped members would continue their history as
//! soon as the peer that has stopped them is down. But that peer may have been the one on a wrong
//! volume. So the next run begins *on probation*: it only compares histories, and stops again
//! unless that peer, or a majority without this member, accepts it.

use synod_core::{NodeId, Time};

use super::{HistoryGuard, Phase};
use crate::claim::Verdict;
use crate::failure::Exclusion;
use crate::mutants::Mutant;
use crate::run_files::RunWrite;
use crate::runs::Usability;
use crate::{Application, Host, Node};

/// How many election timeouts a member on probation waits for its peers.
const PROBATION_ELECTIONS: u32 = 3;

impl<M: Application, H: Host<M>> Node<M, H> {
    /// Stops this member at the next flush.
    pub(super) fn exclude(&mut self, guard: &mut HistoryGuard, why: Exclusion) {
        if guard.stop.is_none() {
            self.store_exclusion(guard, why);
            (guard.stop, self.is_flush_due) = (Some(why.into()), true);
        }
    }

    /// Stores that a peer knows of this member's removal, which its own log may lack.
    pub(crate) fn store_removal(&mut self, told_by: NodeId) {
        self.with_guard(|node, guard| node.store_exclusion(guard, Exclusion::Removed(told_by)));
    }

    fn store_exclusion(&mut self, guard: &mut HistoryGuard, why: Exclusion) {
        if Mutant::ForgetsExclusion.is_on() {
            return;
        }
        // The runs that show a rollback are forgotten when its repair begins, so a probation could
        // not find it again.
        guard.runs.usability = match guard.runs.usability {
            Usability::RolledBack | Usability::Excluded(_) => Usability::Excluded(why),
            // Only peers that it has known can take it back.
            _ if why.may_be_lifted() && !guard.witnessed.is_empty() => Usability::Suspended(why),
            _ => Usability::Excluded(why),
        };
        self.outside.host.record(RunWrite::of_runs(&guard.runs));
    }

    /// Whether the probation is passed. If its time is over, the member stops.
    pub(super) fn passes_probation(&mut self, guard: &mut HistoryGuard, now: Time) -> bool {
        assert_eq!(guard.phase, Phase::Probation);
        let Usability::Suspended(why) = guard.runs.usability else { return false };
        let accepts = |id: NodeId| {
            guard
                .contacts
                .get(&id)
                .is_some_and(|it| it.theirs == Verdict::Accepted && it.own >= Verdict::SameHistory)
        };
        let is_accepted = accepts(why.peer()) || self.is_majority(accepts);
        if is_accepted
            && guard.stop.is_none()
            && self.leave_at.is_none()
            && !Mutant::ExcludesForEver.is_on()
        {
            tracing::warn!(stopped_because = %why, "the peers are on this member's history again; continuing");
            guard.runs.usability = Usability::Usable;
            self.outside.host.record(RunWrite::of_runs(&guard.runs));
            return true;
        }
        if now >= guard.listen_until + self.settings.election_timeout * PROBATION_ELECTIONS {
            self.exclude(guard, why);
        }
        false
    }
}
