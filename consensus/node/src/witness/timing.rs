//! When a member wants to decide alone, and when it wants its peer back. A wrong guess here costs
//! time, but never safety.

use std::time::Duration;

use synod_core::{Index, PairRole, PairStatus, Time, mutant};

use super::channel::Channel;
use crate::liveness::Liveness;
use crate::mutants::Mutant;
use crate::view::View;

/// Watches whether the peer of a pair does its part.
#[derive(Default)]
pub(super) struct PeerWatch {
    /// `None` while the peer does its part, and while this member has the grant.
    suspicion: Option<Suspicion>,
    /// Since when this member has waited for a leader, or as leader for the peer to get past an
    /// index.
    waiting: Option<(Time, Option<Index>)>,
    /// Since when the holder has waited for the peer to reach an index.
    goal: Option<(Time, Index)>,
}

/// The progress from a missing peer to a claim.
struct Suspicion {
    /// The number of the first request for the carrier since the peer was missed.
    first_request: u64,
    /// `None` until this member knows that it can hear.
    claim_at: Option<Time>,
}

impl PeerWatch {
    /// When time alone will make this member claim, if that is still ahead.
    pub(super) fn deadline(&self, now: Time) -> Option<Time> {
        self.suspicion.as_ref()?.claim_at.filter(|at| *at > now)
    }

    /// Whether this member misses its peer, and has not asked the carrier anything since.
    pub(super) fn needs_probe(&self, channel: &Channel) -> bool {
        self.suspicion.as_ref().is_some_and(|since| !channel.has_sent(since.first_request))
    }

    pub(super) fn suspects_peer(&self) -> bool {
        self.suspicion.is_some()
    }

    /// Whether this member should claim the grant, or keep it.
    pub(super) fn wants_grant(
        &mut self,
        view: &View,
        liveness: &Liveness,
        channel: &Channel,
        pair: &PairStatus,
    ) -> bool {
        let is_lost = !liveness.reaches(view, pair.peer);
        if pair.has_grant {
            self.waiting = None;
            self.suspicion = None;
            return is_lost || !self.keeps_up(view, pair);
        }
        self.goal = None;
        if !self.is_stalled(view, pair) && !is_lost {
            self.suspicion = None;
            return false;
        }
        let first_request = channel.next_number();
        let suspicion = self.suspicion.get_or_insert(Suspicion { first_request, claim_at: None });
        // The peer also seems silent to a member that can send and not receive. That member's claim
        // would succeed without its knowledge, and lock the healthy peer out.
        let can_hear = channel.has_answer_since(suspicion.first_request)
            || (liveness.is_refused_by(pair.peer) && channel.is_reachable(view.now));
        mutant!(WitnessClaimsUnheard => let can_hear = true);
        if can_hear && suspicion.claim_at.is_none() {
            suspicion.claim_at = Some(view.now + claim_delay(view, pair));
        }
        suspicion.claim_at.is_some_and(|at| at <= view.now)
    }

    /// Whether the peer seems alive, but has long held up an election or the commits. Its disk may
    /// hang or be full, or it may need a large snapshot.
    fn is_stalled(&mut self, view: &View, pair: &PairStatus) -> bool {
        let awaited = match pair.role {
            // A member whose own disk hangs must leave the grant to its peer.
            PairRole::Leaderless if !view.status.is_disk_stalled => None,
            PairRole::Leader { needed, matched, durable } if matched < durable => Some(needed),
            _ => {
                self.waiting = None;
                return false;
            }
        };
        let since = match self.waiting {
            Some((since, before)) if before == awaited => since,
            _ => view.now,
        };
        self.waiting = Some((since, awaited));
        view.now.since(since) >= view.settings.stall_after()
    }

    /// Whether the peer gets within half an election timeout what was committed before. Under load
    /// it never has everything, so the holder drops the grant then, and commits wait for the rest.
    fn keeps_up(&mut self, view: &View, pair: &PairStatus) -> bool {
        let PairRole::Leader { needed, matched, .. } = pair.role else { return false };
        mutant!(WitnessReleasesEarly => return true);
        let patience = view.settings.election_timeout / 2;
        if self.goal.is_some_and(|(since, _)| view.now.since(since) > patience) {
            self.goal = None;
        }
        let (_, goal) = *self.goal.get_or_insert((view.now, needed));
        matched >= goal
    }
}

/// If only the link is cut, the leader should win, which saves an election. Both members notice a
/// closed connection at once, but a silence up to a heartbeat apart.
fn claim_delay(view: &View, pair: &PairStatus) -> Duration {
    match pair.role {
        PairRole::Leader { .. } => Duration::ZERO,
        _ if view.is_connected(pair.peer) => view.settings.heartbeat * 2,
        _ => view.settings.heartbeat,
    }
}
