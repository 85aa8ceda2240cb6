//! Moves leadership to a member that is better placed: with a much faster disk, more reachable
//! voters, or a higher priority.
//!
//! Leadership does not flap. A successor must be no worse in disk and reach, and must have been
//! better for some time; that time doubles with each recent outage of the successor, and with each
//! transfer that did not succeed.

use std::cmp::Reverse;
use std::time::Duration;

use synod_core::{Described, NodeId, Time};

use crate::{Application, Beat, Host, Node, Report};

/// A member must be better placed for this many election timeouts.
const HOLD_ELECTIONS: u32 = 3;
const HOLD_DOUBLINGS_MAX: u32 = 3;

/// The state of a leader's search for a successor.
#[derive(Default)]
pub(crate) struct Placement {
    /// The better member, and since when it has been so.
    candidate: Option<(NodeId, Time)>,
    /// The transfers that this leader has tried.
    attempts: u32,
    /// The commit index at the previous beat: a successor must have reached it.
    decided: u64,
}

impl<M: Application, H: Host<M>> Node<M, H> {
    /// Called with each regular beat.
    pub(crate) fn place_leader(&mut self, now: Time) {
        // A liar could claim to be the best.
        if !self.leads() || !self.replica.properties().peers_are_honest {
            self.placement = Placement::default();
            return;
        }
        let decided = std::mem::replace(&mut self.placement.decided, self.seen.status.decided);
        let Some((best, reason)) = self.better_leader(now) else {
            return self.placement.candidate = None;
        };
        let since =
            self.placement.candidate.filter(|(id, _)| *id == best).map_or(now, |(_, since)| since);
        self.placement.candidate = Some((best, since));

        let outages = self.liveness.peers.get(&best).map_or(0, |peer| peer.outages.0);
        let doublings =
            (self.placement.attempts + outages.saturating_sub(1)).min(HOLD_DOUBLINGS_MAX);
        let has_held =
            now.since(since) >= self.settings.election_timeout * (HOLD_ELECTIONS << doublings);
        let has_caught_up =
            self.seen.peers.iter().any(|peer| peer.id == best && peer.matched.0 >= decided);
        if has_held && has_caught_up && self.handover.is_none() && self.changes.is_empty() {
            tracing::info!(to = %best, reason, "moving leadership to a better placed member");
            (self.placement.candidate, self.placement.attempts) =
                (None, self.placement.attempts + 1);
            self.outside.host.report(Report::HandingOver);
            self.begin_handover(now, best, Vec::new(), None);
        }
    }

    /// The best successor that is better than this leader, with the reason.
    fn better_leader(&self, now: Time) -> Option<(NodeId, &'static str)> {
        let (me, own, voters) = (self.id(), &self.liveness.beat, &self.roster.latest().voters);
        let reach = |beat: &Beat| voters.iter().filter(|id| !beat.unreachable.contains(id)).count();
        let has_bare_quorum =
            reach(own) + self.replica.properties().losses_max(voters.len()) <= voters.len();
        let slow: Duration = self.settings.heartbeat / 2;
        let reason = |beat: &Beat| match () {
            // Half the margins of the next rule, so that a small change does not move leadership
            // back.
            () if beat.sync_time > (slow / 2).max(own.sync_time * 2)
                || reach(beat) < reach(own) =>
            {
                None
            }
            () if own.sync_time > slow.max(beat.sync_time.saturating_mul(4)) => {
                Some("this member's disk is slow")
            }
            () if has_bare_quorum && reach(beat) > reach(own) => {
                Some("this member reaches only a bare majority")
            }
            () if beat.priority > own.priority => Some("it has a higher leader priority"),
            () => None,
        };
        let followers = voters.iter().filter(|id| **id != me && self.reaches(now, **id));
        let beats = followers.filter_map(|id| Some((*id, self.beat_of(now, *id)?)));
        let better = beats
            .filter(|(_, beat)| beat.leader == Some(me))
            .filter_map(|(id, beat)| Some((id, beat, reason(beat)?)));
        better
            .max_by_key(|(id, beat, _)| (reach(beat), beat.priority, Reverse(*id)))
            .map(|(id, _, reason)| (id, reason))
    }
}
