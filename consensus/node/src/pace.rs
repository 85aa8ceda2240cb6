//! Slow is not dead: how long the voters' disks and links take at present, so that the protocol
//! waits for them.
//!
//! A vote needs a sync and a round trip. If they take longer than the timers allow, each attempt is
//! cut short by the next, and the cluster gets a leader late or never.
//!
//! Every beat carries its sender's disk delay, and the host measures the round trips of its pings.
//! An election needs only the fastest quorum, so one hanging disk or one distant voter delays
//! nothing. For delays that neither shows, the allowance grows while a connected quorum has no
//! leader.

use std::time::Duration;

use synod_core::{Hint, NodeId, Pace, Time, mutant};

use crate::effects::{Effect, Effects};
use crate::liveness::Liveness;
use crate::mutants::Mutant;
use crate::view::View;

/// The most time that slow disks and links add to an election, in election timeouts.
const DELAY_ELECTIONS_MAX: u32 = 30;
/// The longest delay that elections allow for because earlier elections have failed, in election
/// timeouts.
const GROWTH_ELECTIONS_MAX: u32 = 2;

/// The pace of the voters, and how long the present election has lasted.
#[derive(Default)]
pub(crate) struct PaceWatch {
    /// The pace that the protocol was last given.
    pace: Pace,
    /// Since when a quorum has been reachable without a leader.
    electing_since: Option<Time>,
    /// How long the present election had lasted when it was last logged.
    logged_age: Duration,
}

impl PaceWatch {
    /// The time that the protocol allows for a step that needs a quorum's disks and links.
    pub(crate) fn quorum_delay(&self) -> Duration {
        self.pace.quorum
    }

    /// Sets the pace of a protocol without leaders. It has no beats, so this member's disk stands
    /// for all disks.
    pub(crate) fn judge_by_own_disk(&mut self, view: &View, out: &mut Effects) {
        let delay_max = view.settings.election_timeout * DELAY_ELECTIONS_MAX;
        // Any member may propose, and the others must not take its slot over before it has finished.
        // So the most distant member counts. Half its round trip is enough, because the protocol
        // allows for five such steps, and the two phases take four.
        let round_trips = view.roster.latest().all().map(|id| round_trip(view, id));
        let one_way = round_trips.max().unwrap_or_default() / 2;
        let quorum = (unless_healthy(view, view.disk.delay(view.now)) + one_way).min(delay_max);
        mutant!(ElectionsIgnoreSlowness => let quorum = Duration::ZERO);
        if quorum != self.pace.quorum {
            self.pace.quorum = quorum;
            out.push(Effect::Hint(Hint::Pace(self.pace)));
        }
    }

    /// Notes that no election can begin yet, so the time so far is no sign of slow disks or links.
    pub(crate) fn postpone_election(&mut self) {
        self.electing_since = None;
    }

    /// Sets the pace from the voters' beats.
    pub(crate) fn judge(&mut self, view: &View, liveness: &Liveness, out: &mut Effects) {
        let timeout = view.settings.election_timeout;
        let fastest = fastest_quorum(view, liveness, None);
        let for_disks = fastest.unwrap_or_default();
        let round_trip_of = |id| liveness.reaches(view, id).then(|| round_trip(view, id));
        let for_links = view.quorum().shortest_delay(round_trip_of).unwrap_or_default();
        let measured = for_disks.saturating_add(for_links).min(timeout * DELAY_ELECTIONS_MAX);

        let is_electing =
            fastest.is_some() && view.status.coordinator.is_none() && !liveness.is_isolated();
        if is_electing {
            self.electing_since.get_or_insert(view.now);
        } else {
            self.electing_since = None;
        }
        let age = self.electing_since.map_or(Duration::ZERO, |since| view.now.since(since));
        self.log_long_election(age, for_disks, timeout);
        // The allowance for other delays begins after four election timeouts without a leader, and
        // then grows by a sixteenth of the further time.
        let guessed = (age.saturating_sub(timeout * 4) / 16).min(timeout * GROWTH_ELECTIONS_MAX);

        let quorum = measured.max(guessed);
        mutant!(ElectionsIgnoreSlowness => let quorum = Duration::ZERO);
        // A leader with a slow disk should step down only if the others would do better.
        // `Duration::MAX` says that they have no quorum without this member.
        let others = fastest_quorum(view, liveness, Some(view.me)).unwrap_or(Duration::MAX);
        mutant!(SlowLeaderStepsDown => let others = Duration::ZERO);
        let pace = Pace { quorum, others };
        // An unusual pace is repeated, because a repair starts the protocol again.
        if pace != self.pace || pace != Pace::default() {
            out.push(Effect::Hint(Hint::Pace(pace)));
        }
        self.pace = pace;
    }

    /// Warns after three election timeouts, and again whenever the election's age has doubled.
    fn log_long_election(&mut self, age: Duration, disk_delay: Duration, timeout: Duration) {
        self.logged_age = self.logged_age.min(age);
        if age >= (self.logged_age * 2).max(timeout * 3) {
            self.logged_age = age;
            tracing::warn!(
                waited_ms = age.as_millis() as u64,
                sync_ms = disk_delay.as_millis() as u64,
                "no leader is elected yet; waiting longer for votes. Check the members' disks and links"
            );
        }
    }
}

/// The disk delay of the fastest reachable quorum, optionally `without` one member. `None` if no
/// quorum is reachable.
fn fastest_quorum(view: &View, liveness: &Liveness, without: Option<NodeId>) -> Option<Duration> {
    let delay_of = |id| {
        if Some(id) == without || !liveness.reaches(view, id) {
            None
        } else if id == view.me {
            Some(view.disk.announced_delay(view.now, view.settings))
        } else {
            Some(liveness.beat_of(view, id).map_or(Duration::ZERO, |beat| beat.sync_time))
        }
    };
    let mut quorum = view.quorum();
    // The other voter of a pair can continue without this member, if the witness allows it.
    if without.is_some()
        && let Some(pair) = view.replica.pair_status()
        && view.status.witness.could_grant(pair.peer)
    {
        quorum = quorum.with_holder(Some(pair.peer));
    }
    let delay = quorum.shortest_delay(delay_of)?;
    Some(unless_healthy(view, delay))
}

/// The round trip to a member; zero if it is near.
fn round_trip(view: &View, id: NodeId) -> Duration {
    mutant!(ElectionsIgnoreRoundTrip => return Duration::ZERO);
    unless_healthy(view, view.roster.round_trip(id))
}

/// Rounds the delay of a healthy disk or a short link down to zero: the ordinary timeouts cover it.
fn unless_healthy(view: &View, delay: Duration) -> Duration {
    if delay < view.settings.heartbeat / 2 { Duration::ZERO } else { delay }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Beat;
    use crate::fixture::{A, B, C, ELECTION, Fixture};

    /// The pace of A, whose own disk is fast, after beats of B and C with these sync times.
    fn pace_with(sync_times: [Duration; 2]) -> Pace {
        let node = Fixture::member(A);
        let mut liveness = Liveness::default();
        let mut watch = PaceWatch::default();
        node.drive(|view, out| {
            liveness.judge_peers(view, out);
            for (peer, sync_time) in [B, C].into_iter().zip(sync_times) {
                let beat = Beat { term: 1, leader: Some(A), sync_time, ..Beat::default() };
                liveness.on_heard(view, peer, out);
                liveness.on_beat(view, peer, beat, out);
            }
            watch.judge(view, &liveness, out);
        });
        watch.pace
    }

    /// Elections allow for the round trip to the nearest quorum, and Paxos for the farthest member.
    #[test]
    fn round_trips_set_the_pace() {
        for (millis, with_leader, without) in
            [([1, 40], 0, 0), ([1, 200], 0, 100), ([200, 300], 200, 150)]
        {
            let mut node = Fixture::member(A);
            for (peer, millis) in [B, C].into_iter().zip(millis) {
                node.roster.set_round_trip(peer, Duration::from_millis(millis));
            }
            let mut watch = PaceWatch::default();
            node.drive(|view, out| watch.judge(view, &Liveness::default(), out));
            assert_eq!(watch.quorum_delay().as_millis(), with_leader, "{millis:?}");
            node.drive(|view, out| watch.judge_by_own_disk(view, out));
            assert_eq!(watch.quorum_delay().as_millis(), without, "{millis:?}");
        }
    }

    /// Elections wait for the fastest quorum, up to a limit, and not for a single hanging disk.
    #[test]
    fn the_fastest_quorum_sets_the_pace() {
        let hanging = ELECTION * 100;
        assert_eq!(pace_with([Duration::from_millis(1), hanging]).quorum, Duration::ZERO);
        assert_eq!(pace_with([ELECTION, hanging]), Pace { quorum: ELECTION, others: hanging });
        assert_eq!(pace_with([hanging, hanging]).quorum, ELECTION * DELAY_ELECTIONS_MAX);
    }
}
