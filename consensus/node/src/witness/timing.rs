//! When a member wants to decide alone, and when it wants its peer back. A wrong guess here costs
//! time, but never safety.

use std::time::Duration;

use synod_core::{Index, PairRole, PairStatus, Time, mutant};

use crate::liveness::Liveness;
use crate::mutants::Mutant;
use crate::view::View;

/// Watches whether the peer of a pair does its part.
#[derive(Default)]
pub(super) struct PeerWatch {
    /// When this member claims because it cannot reach the peer; `None` while it can.
    claim_at: Option<Time>,
    /// Since when this member has waited for a leader, or as leader for the peer to get past an
    /// index.
    waiting: Option<(Time, Option<Index>)>,
    /// Since when the holder has waited for the peer to reach an index.
    goal: Option<(Time, Index)>,
}

impl PeerWatch {
    /// When time alone will make this member claim, if that is still ahead.
    pub(super) fn deadline(&self, now: Time) -> Option<Time> {
        self.claim_at.filter(|at| *at > now)
    }

    /// Whether this member should claim the grant, or keep it.
    pub(super) fn wants_grant(
        &mut self,
        view: &View,
        liveness: &Liveness,
        pair: &PairStatus,
    ) -> bool {
        let is_lost = self.is_peer_lost(view, liveness, pair);
        if pair.has_grant {
            self.waiting = None;
            return self.claim_at.is_some() || !self.keeps_up(view, pair);
        }
        self.goal = None;
        let is_stalled = self.is_stalled(view, pair);
        is_lost || is_stalled
    }

    fn is_peer_lost(&mut self, view: &View, liveness: &Liveness, pair: &PairStatus) -> bool {
        if liveness.reaches(view, pair.peer) {
            self.claim_at = None;
            return false;
        }
        // If only the link is cut, the leader should win, which saves an election. Both notice a
        // closed connection at once, but a silence up to a heartbeat apart.
        let delay = match pair.role {
            PairRole::Leader { .. } => Duration::ZERO,
            _ if view.is_connected(pair.peer) => view.settings.heartbeat * 2,
            _ => view.settings.heartbeat,
        };
        *self.claim_at.get_or_insert(view.now + delay) <= view.now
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
