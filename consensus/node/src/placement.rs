//! Moves leadership to a member that is better placed: with a much faster disk, more reachable
//! voters, or a higher priority. A leader also hands over if its state machine is
//! [far behind](crate::machine_watch) that of a follower.
//!
//! Leadership does not flap. A successor's state machine must keep up. A better placed member must
//! also be no worse in disk and reach, and must have been better for some time; that time doubles
//! with each recent outage of the successor, and with each transfer that did not succeed.

use std::cmp::Reverse;

use synod_core::{NodeId, Time, mutant};

use crate::effects::{Effect, Effects};
use crate::liveness::Liveness;
use crate::machine_mutants::Mutant;
use crate::view::View;
use crate::{Beat, Report};

/// A member must be better placed for this many election timeouts.
const HOLD_ELECTIONS: u32 = 3;
/// How often the time doubles for which a member must be better placed than the leader.
const HOLD_DOUBLINGS_MAX: u32 = 3;
/// A leader that sends a snapshot may lag for this many further election timeouts.
const COPY_ELECTIONS: u32 = 6;

/// The state of a leader's search for a successor.
#[derive(Default)]
pub(crate) struct Placement {
    /// The best placed member, which has been so since `candidate_since`.
    candidate: Option<NodeId>,
    candidate_since: Time,
    /// The transfers that this leader has tried.
    attempts: u32,
    /// The commit index at the previous beat. A successor must have reached it; under load no
    /// follower may have the present commit index.
    previous_commit: u64,
    /// Since when this leader's state machine has been far behind.
    lagging_since: Option<Time>,
    /// The earliest time for the next transfer because of that lag.
    retry_at: Time,
    /// The snapshots for followers that such transfers have interrupted, in all terms.
    interrupted_copies: u32,
}

impl Placement {
    /// Hands over to a member that has been better placed for long enough. Called after each
    /// regular beat.
    pub(crate) fn judge(&mut self, view: &View, liveness: &Liveness, out: &mut Effects) {
        // A liar could claim to be the best.
        if !view.leads() || !view.protocol.peers_are_honest {
            *self =
                Placement { interrupted_copies: self.interrupted_copies, ..Placement::default() };
            return;
        }
        let goal = std::mem::replace(&mut self.previous_commit, view.status.decided);
        if self.replace_lagging_leader(view, liveness, goal, out) {
            return;
        }
        let Some((best, reason)) = better_leader(view, liveness) else {
            self.candidate = None;
            return;
        };
        if self.candidate != Some(best) {
            self.candidate = Some(best);
            self.candidate_since = view.now;
        }

        let repeated_outages = liveness.outages_of(best).saturating_sub(1);
        let doublings = (self.attempts + repeated_outages).min(HOLD_DOUBLINGS_MAX);
        let hold_time = view.settings.election_timeout * (HOLD_ELECTIONS << doublings);
        let has_held = view.now.since(self.candidate_since) >= hold_time;
        if has_held && has_log(view, best, goal) && !view.is_reorganizing {
            tracing::info!(to = %best, reason, "moving leadership to a better placed member");
            self.candidate = None;
            self.attempts += 1;
            out.push(Effect::Report(Report::HandingOver));
            out.push(Effect::HandOver { to: best, fallbacks: Vec::new() });
        }
    }

    /// Hands over if this leader's state machine is far behind: the leader can then serve no read,
    /// and runs none of the application's tasks. Returns whether a transfer begins. A successor's
    /// log must have reached `goal`.
    fn replace_lagging_leader(
        &mut self,
        view: &View,
        liveness: &Liveness,
        goal: u64,
        out: &mut Effects,
    ) -> bool {
        let machines = view.machines;
        let timeout = view.settings.election_timeout;
        let lags = machines.lags(view.now, view.settings);
        self.lagging_since = lags.then(|| self.lagging_since.unwrap_or(view.now));

        // Taking a copy for a follower may stall every leader alike. The patience doubles, so that
        // some leader finishes the copy.
        let sends_copy =
            view.followers.iter().any(|peer| peer.snapshotting && liveness.reaches(view, peer.id));
        let factor = 2_u32.saturating_pow(self.interrupted_copies);
        let patience = if sends_copy { COPY_ELECTIONS.saturating_mul(factor) } else { 0 };
        let has_lagged =
            self.lagging_since.is_some_and(|since| view.now.since(since) >= timeout * patience);
        // A leader with a full backlog ignores its peers, and can then no longer hand over.
        let must_leave = has_lagged || machines.is_nearly_full();
        mutant!(HungLeaderStays => let must_leave = false);
        if !must_leave || view.now < self.retry_at || view.is_reorganizing {
            return false;
        }

        // Leadership moves only to a state machine that is further, so it cannot cycle.
        let can_take_over = |id: &NodeId| {
            let Some(beat) = beat_of_follower(view, liveness, *id) else { return false };
            let reaches_quorum = view.quorum().is_met_by(|id| !beat.unreachable.contains(&id));
            let is_ahead = machines.applied_by(*id) > machines.own_reach();
            reaches_quorum && is_ahead && view.machine_keeps_up(*id) && has_log(view, *id, goal)
        };
        let voters = view.roster.latest().voters.iter().copied();
        let mut fallbacks: Vec<NodeId> = voters.filter(can_take_over).collect();
        fallbacks.sort_by_key(|id| machines.applied_by(*id));
        let Some(to) = fallbacks.pop() else { return false };
        tracing::warn!(
            %to,
            entries_behind = machines.applied_by(to) - machines.own_reach(),
            "moving leadership, because this member's state machine hangs or is much slower than \
             its peers'"
        );
        self.retry_at = view.now + timeout * HOLD_ELECTIONS;
        self.interrupted_copies += u32::from(sends_copy);
        out.push(Effect::Report(Report::HandingOver));
        out.push(Effect::HandOver { to, fallbacks });
        true
    }
}

/// Whether the log of the follower `id` has reached `index`.
fn has_log(view: &View, id: NodeId, index: u64) -> bool {
    view.followers.iter().any(|peer| peer.id == id && peer.matched.0 >= index)
}

/// The last beat of the member `id`, if that is a reachable follower of this leader.
fn beat_of_follower<'a>(view: &View, liveness: &'a Liveness, id: NodeId) -> Option<&'a Beat> {
    let beat = liveness.beat_of(view, id)?;
    let follows = id != view.me && liveness.reaches(view, id) && beat.leader == Some(view.me);
    follows.then_some(beat)
}

/// The best of the followers that are better placed than this leader, with the reason.
fn better_leader(view: &View, liveness: &Liveness) -> Option<(NodeId, &'static str)> {
    let mut best = None;
    let mut best_rank = None;
    for &id in &view.roster.latest().voters {
        let Some(beat) = beat_of_follower(view, liveness, id) else { continue };
        let keeps_up = view.machine_keeps_up(id);
        mutant!(PrefersLaggingMember => let keeps_up = true);
        if !keeps_up {
            continue;
        }
        let Some(reason) = advantage(view, liveness.own_beat(), beat) else { continue };
        let rank = Some((reach(view, beat), beat.priority, Reverse(id)));
        if rank > best_rank {
            best = Some((id, reason));
            best_rank = rank;
        }
    }
    best
}

/// Why the sender of `theirs` would be a better leader than this member, if it would.
fn advantage(view: &View, own: &Beat, theirs: &Beat) -> Option<&'static str> {
    let fast = view.settings.fast_sync_max();
    let has_much_faster_disk = own.sync_time > (fast * 2).max(theirs.sync_time.saturating_mul(4));
    // These margins are half as wide as the margins above, so that a small change does not move
    // leadership back.
    let has_slower_disk = theirs.sync_time > fast.max(own.sync_time * 2);
    let has_spare_voter = view.quorum().is_exceeded_by(|id| !own.unreachable.contains(&id));

    if has_slower_disk || reach(view, theirs) < reach(view, own) {
        None
    } else if has_much_faster_disk {
        Some("this member's disk is slow")
    } else if !has_spare_voter && reach(view, theirs) > reach(view, own) {
        Some("this member reaches only a bare majority")
    } else if theirs.priority > own.priority {
        Some("it has a higher leader priority")
    } else {
        None
    }
}

/// The number of voters that the sender of `beat` reaches, including itself.
fn reach(view: &View, beat: &Beat) -> usize {
    view.roster.latest().voters.iter().filter(|id| !beat.unreachable.contains(id)).count()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use synod_core::{Index, Peer};

    use super::*;
    use crate::fixture::{A, B, ELECTION, Fixture};

    /// Lets the leader A hear this beat of B once in each election timeout. Returns the timeouts in
    /// which A hands over. The commit index is 5, and B has the entries up to `matched`.
    fn handovers(beat: &Beat, matched: u64) -> Vec<u32> {
        let mut node = Fixture::member(A);
        node.status.decided = 5;
        node.followers =
            vec![Peer { id: B, matched: Index(matched), silent: None, snapshotting: false }];
        let mut liveness = Liveness::default();
        node.drive(|view, out| liveness.judge_peers(view, out));
        let mut placement = Placement::default();
        let mut found = Vec::new();
        for round in 0..12 {
            let effects = node.drive(|view, out| {
                liveness.on_heard(view, B, out);
                liveness.on_beat(view, B, beat.clone(), out);
                placement.judge(view, &liveness, out);
            });
            if effects.iter().any(|effect| matches!(effect, Effect::HandOver { to: B, .. })) {
                found.push(round);
            }
            node.wait(ELECTION);
        }
        found
    }

    /// A preferred follower gets the leadership after the hold time, which doubles after a transfer
    /// that has failed. It gets nothing while it lags, or while its disk is slower.
    #[test]
    fn only_a_follower_that_is_no_worse_takes_over() {
        let preferred = Beat { term: 1, leader: Some(A), priority: 1, ..Beat::default() };
        assert_eq!(handovers(&preferred, 5), [3, 10]);
        assert_eq!(handovers(&preferred, 4), []);
        assert_eq!(handovers(&Beat { priority: 0, ..preferred.clone() }, 5), []);
        assert_eq!(handovers(&Beat { sync_time: Duration::from_secs(1), ..preferred }, 5), []);
    }
}
