//! Starts an election before the protocol's timeout, once a quorum has lost the leader.
//!
//! The followers notice a dead leader at almost the same moment, and would split the vote. So they
//! take turns: the member with the longest log goes first, and the others follow one by one in case
//! it fails.

use std::cmp::Reverse;
use std::time::Duration;

use synod_core::{Hint, NodeId, Time, mutant};

use super::{Leadership, Liveness};
use crate::effects::{Effect, Effects};
use crate::mutants::Mutant;
use crate::view::View;
use crate::{Beat, Detection};

/// With a fixed timeout, a peer that returns from an outage supports an early election only after
/// this many heartbeats.
const RECONNECT_HEARTBEATS: u32 = 3;

/// This member's place in an early election.
#[derive(Default)]
pub(super) struct EarlyElection {
    /// Since when a quorum has lost the leader.
    agreed_since: Option<Time>,
    /// When this member last campaigned early, possibly against an earlier leader.
    campaigned_at: Option<Time>,
    /// When this member campaigns next, according to the last check.
    next_turn: Option<Time>,
}

impl EarlyElection {
    pub(super) fn cancel(&mut self) {
        self.agreed_since = None;
    }

    pub(super) fn next_turn(&self) -> Option<Time> {
        self.next_turn
    }
}

impl Liveness {
    /// Starts an election if a quorum has lost the leader and it is this member's turn.
    /// `quorum_delay` is the time that the [pace](crate::pace) allows for a quorum's disks and
    /// links.
    pub(crate) fn campaign_if_due(
        &mut self,
        view: &View,
        quorum_delay: Duration,
        out: &mut Effects,
    ) {
        self.election.next_turn = None;
        let Some(lost) = self.leadership else { return };
        let Some(leader) = self.peers.get(&lost.leader) else { return };
        // A leader lease must run out first, and the protocol's own timeout waits for that.
        if !leader.leads_without_leases(lost.term) {
            return;
        }
        let agrees = |id| self.agreeing_beat(view, lost, id).is_some();
        if !self.suspects_leader || !view.is_quorum_with(agrees) {
            self.election.cancel();
            return;
        }

        let heartbeat = view.settings.heartbeat;
        // An attempt gets the time for its answers, before the next attempt replaces it.
        let retry_after = heartbeat + quorum_delay;
        let agreed_since = *self.election.agreed_since.get_or_insert(view.now);
        let mut turn = match self.election.campaigned_at {
            Some(last_attempt) if last_attempt >= agreed_since => last_attempt + retry_after,
            _ => {
                // A leader that has stepped down may have chosen a successor, which must not get a
                // rival.
                let head_start = if leader.is_unreachable() { Duration::ZERO } else { heartbeat };
                agreed_since + head_start + self.wait_for_others(view, lost, quorum_delay)
            }
        };
        // After an outage between all members, the connections return one by one, and the leader's
        // connection may be the last.
        if view.settings.detection == Detection::Fixed
            && let Some(returned_at) = self.last_return_of_a_supporter(view, lost)
        {
            turn = turn.max(returned_at + heartbeat * RECONNECT_HEARTBEATS);
        }
        if turn <= view.now {
            out.push(Effect::Hint(Hint::Campaign { term: lost.term }));
            self.election.campaigned_at = Some(view.now);
            turn = view.now + retry_after;
        }
        self.election.next_turn = Some(turn);
    }

    /// The beat of the follower `id`, if it says that the follower has lost the leader too.
    fn agreeing_beat(&self, view: &View, lost: Leadership, id: NodeId) -> Option<&Beat> {
        let beat = self.beat_of(view, id)?;
        // Where peers may lie, one member's view change draws no other along. A peer that saw the
        // quorum first must keep counting after it has left this view, or the rest would never see
        // a quorum and would stay in the view forever.
        let has_moved_on = !view.protocol.peers_are_honest && beat.term > lost.term;
        mutant!(OverlooksEarlyViewChange => let has_moved_on = false);
        let is_about_lost_term = beat.term == lost.term || has_moved_on;
        let agrees = id != lost.leader && beat.leader.is_none() && is_about_lost_term;
        agrees.then_some(beat)
    }

    /// How long this member leaves the election to the voters whose turn comes first.
    fn wait_for_others(&self, view: &View, lost: Leadership, quorum_delay: Duration) -> Duration {
        // Where peers may lie, every member asks for the view change itself.
        if !view.protocol.peers_are_honest {
            return Duration::ZERO;
        }
        // A turn allows for two round trips, the pre-vote and the vote; and for two syncs, the
        // candidate's vote and the voters' votes.
        let one_turn = view.settings.heartbeat / 2 + quorum_delay * 2;
        let rank = |id, beat: &Beat| (beat.last, beat.priority, Reverse(id));
        let mut wait = Duration::ZERO;
        for &id in &view.roster.latest().voters {
            if id == view.me || id == lost.leader || !self.reaches(view, id) {
                continue;
            }
            wait += match self.agreeing_beat(view, lost, id) {
                Some(beat) if rank(id, beat) > rank(view.me, &self.own_beat) => one_turn,
                Some(_) => Duration::ZERO,
                // The voter is a candidate, whose requests leave once its own vote is on its disk.
                None if self.beat_of(view, id).is_some_and(|beat| beat.term > lost.term) => {
                    one_turn
                }
                // The voter may be about to agree, and may rank higher.
                None => view.settings.heartbeat / 10,
            };
        }
        wait
    }

    /// The last time at which a peer that has lost the leader too came back from an outage.
    fn last_return_of_a_supporter(&self, view: &View, lost: Leadership) -> Option<Time> {
        let supporters =
            self.peers.iter().filter(|(id, _)| self.agreeing_beat(view, lost, **id).is_some());
        supporters.filter_map(|(_, peer)| peer.returned_at()).max()
    }
}
