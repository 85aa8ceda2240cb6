//! Stopping a member because of its data directory, and what becomes of that at its next start.
//!
//! The reason is stored: otherwise a majority of stopped members would continue their history as
//! soon as the peer that has stopped them is down. But that peer may have been the one on a wrong
//! volume. So the next run begins *on probation*: it only compares histories, and stops again
//! unless that peer, or a majority without this member, accepts it.

use std::time::Duration;

use synod_core::{NodeId, Time, mutant};

use super::{HistoryGuard, Phase};
use crate::DialProgress;
use crate::claim::ClaimVerdict;
use crate::effects::{Effect, Effects};
use crate::failure::Exclusion;
use crate::mutants::Mutant;
use crate::runs::Usability;
use crate::view::View;

/// How many election timeouts a member on probation waits for its peers.
const PROBATION_ELECTIONS: u32 = 3;
/// How long a member that was stopped, and is started again, waits for peers that are slow to
/// connect. It then stops again.
const SLOW_PROBATION_MAX: Duration = Duration::from_secs(30);

impl HistoryGuard {
    /// Stops this member at the next flush. If there are several reasons, the first one counts.
    pub(super) fn exclude(&mut self, why: Exclusion, out: &mut Effects) {
        if self.stop.is_some() {
            return;
        }
        self.store_exclusion(why, out);
        self.stop = Some(why.into());
        out.push(Effect::Flush);
    }

    /// Stores that a peer knows of this member's removal, which its own log may lack.
    pub(crate) fn on_removed(&mut self, reported_by: NodeId, out: &mut Effects) {
        self.store_exclusion(Exclusion::Removed(reported_by), out);
    }

    /// Stores whether the next start is refused, or begins on probation.
    fn store_exclusion(&mut self, why: Exclusion, out: &mut Effects) {
        mutant!(ForgetsExclusion => return);
        let usability = match self.runs.usability {
            // The runs that show a rollback are forgotten when its repair begins, so a probation
            // could not find the rollback again.
            Usability::RolledBack | Usability::Excluded(_) => Usability::Excluded(why),
            // Only peers that this member has known can accept it again.
            _ if why.may_be_lifted() && !self.records.is_empty() => Usability::Suspended(why),
            _ => Usability::Excluded(why),
        };
        self.store_usability(usability, out);
    }

    /// Notes what the host's attempts to connect have shown of a peer.
    pub(crate) fn on_dial(&mut self, now: Time, peer: NodeId, progress: DialProgress) {
        match progress {
            DialProgress::Slow | DialProgress::HostDown => {
                self.slow_peers.entry(peer).or_insert(now);
            }
            DialProgress::Absent => _ = self.slow_peers.remove(&peer),
        }
        if progress != DialProgress::Slow {
            self.note_heard(peer);
        }
    }

    /// Ends the probation if the peers accept this member, and stops the member if the time is
    /// over.
    pub(super) fn judge_probation(&mut self, view: &View, out: &mut Effects) {
        assert_eq!(self.phase, Phase::Probation);
        let Usability::Suspended(why) = self.runs.usability else { return };
        let accepts = |id: NodeId| {
            self.contacts.get(&id).is_some_and(|contact| {
                contact.their_verdict == ClaimVerdict::Accepted
                    && contact.own_verdict >= ClaimVerdict::SameHistory
            })
        };
        let is_accepted = accepts(why.peer()) || view.majority().is_met_by(accepts);
        mutant!(ExcludesForEver => let is_accepted = false);
        // Passing would erase a new reason to stop that this run has stored.
        let is_stopping = self.stop.is_some() || view.is_leaving;
        let mut duration = view.settings.election_timeout * PROBATION_ELECTIONS;
        // A distant peer needs longer than that for its connections, and may then accept.
        let may_yet_accept = |id: &NodeId| self.verdict(*id) != ClaimVerdict::Conflict;
        if self.slow_peers.keys().any(may_yet_accept) {
            duration = duration.max(SLOW_PROBATION_MAX);
        }
        let ends_at = self.listen_until + duration;
        if is_accepted && !is_stopping {
            tracing::warn!(stopped_because = %why, "the peers are on this member's history again; continuing");
            self.store_usability(Usability::Usable, out);
            self.enter(Phase::Listening, out);
        } else if view.now >= ends_at {
            self.exclude(why, out);
        }
    }
}
