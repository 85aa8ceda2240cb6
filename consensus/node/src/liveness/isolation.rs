//! A member is *isolated* if it reaches neither a leader nor a quorum that could elect one.
//!
//! It then refuses writes and linearizable reads at once. Its clients can try another member, and
//! do not wait for a timeout that leaves the outcome of a write unknown.

use std::time::Duration;

use synod_core::Time;

use super::Liveness;
use crate::Detection;
use crate::view::View;

/// A member is isolated after this many heartbeats without a leader or a quorum that could elect
/// one. The others may need that long to suspect the leader, too.
const ISOLATED_HEARTBEATS: u32 = 3;

impl Liveness {
    /// Decides whether this member is isolated, or when it will be if nothing changes.
    pub(crate) fn judge_isolation(&mut self, view: &View) {
        if !self.is_cut_off(view) {
            self.isolated_at = None;
        } else if self.isolated_at.is_none() {
            self.isolated_at = Some(view.now + self.isolation_delay(view));
        }
        let was_isolated = self.is_isolated;
        self.is_isolated = self.isolated_at.is_some_and(|at| at <= view.now);
        if self.is_isolated && !was_isolated {
            tracing::warn!(
                "this member reaches neither a leader nor a quorum; refusing writes and linearizable reads"
            );
        } else if was_isolated && !self.is_isolated {
            tracing::info!("this member is no longer isolated");
        }
    }

    /// Whether this member belongs to the configuration, and cannot get a command committed.
    fn is_cut_off(&self, view: &View) -> bool {
        let follows_leader = !self.suspects_leader
            && view
                .status
                .leader
                .is_some_and(|leader| leader != view.me && self.reaches(view, leader));
        // A peer that follows a leader out of this member's reach will not help to elect another.
        let can_help = |id| {
            let its_leader = self.beat_of(view, id).and_then(|beat| beat.leader);
            self.reaches(view, id) && its_leader.is_none_or(|leader| self.reaches(view, leader))
        };
        let can_commit = follows_leader
            || view.is_quorum_with(can_help)
            || view.replica.decides_alone()
            || view.status.witness.could_grant(view.me);
        !can_commit && view.roster.latest().contains(view.me)
    }

    /// How long a member that has just been cut off waits before it counts as isolated.
    fn isolation_delay(&self, view: &View) -> Duration {
        let delay = view.settings.heartbeat * ISOLATED_HEARTBEATS;
        if view.settings.detection != Detection::Fixed {
            return delay;
        }
        // The operator has said how long an outage may last before clients notice it. A silent peer
        // has used that time up already, but a closed connection is known at once.
        let mut outage_began = Time::ZERO;
        for (id, peer) in &self.peers {
            if !self.reaches(view, *id) {
                outage_began = outage_began.max(peer.lost_at().unwrap_or(view.now));
            }
        }
        delay + view.settings.election_timeout.saturating_sub(view.now.since(outage_began))
    }
}
