//! The last trial of a run without accidents: how soon the cluster comes back beside dead machines.
//!
//! The liveness phase shows that a healed core makes progress, but its faulty machines refuse
//! connections, and it allows much time. Here a minority dies, and stays silent for ever. Then one
//! ordinary [event](Day) happens. From the moment when a majority with its data runs and is
//! connected, a write must commit within:
//!
//! | event | bound |
//! |---|---|
//! | a restart, also without the identity file; a join | [`BRIEF_BOUND`] and [`ELECTIONS_MAX`] election timeouts |
//! | a restore | [`LONG_BOUND`] and as many election timeouts |
//! | the leader's process is killed, far from the others | [`FAILOVER_ROUND_TRIPS_MAX`] round trips |

use std::time::Duration;

use synod_core::{CommandId, Level, Members, NodeId};
use synod_node::Detection;

use super::World;
use super::node::{JoinMethod, NextStart};
use crate::faults::FaultKind;
use crate::oracle::ledger::Judging;
use crate::subject::Subject;
use crate::trace::TraceKind;

/// The manual's limit for the wait of a member with its data, or of an added member.
const BRIEF_BOUND: Duration = Duration::from_secs(5);
/// The manual's limit for the wait of a founder.
const LONG_BOUND: Duration = Duration::from_secs(15);
/// The election timeouts after that wait within which a simulated majority must commit a write.
const ELECTIONS_MAX: u32 = 8;
/// The round trips within which a simulated cluster must commit a write after a distant leader's death.
const FAILOVER_ROUND_TRIPS_MAX: u32 = 14;

const PROPERTY: &str = "a dead machine costs little time";

/// What happens beside the dead machines.
#[derive(Clone, Copy, Debug)]
enum Day {
    PowerCut,
    LostIdentity,
    Reboot,
    Join,
    Restore,
    DistantFailover,
}

impl Day {
    fn story(self) -> &'static str {
        match self {
            Day::PowerCut => "all lose power",
            Day::LostIdentity => "all lose power, and one loses its identity file",
            Day::Reboot => "one of them is down for a while",
            Day::Join => "a new machine joins",
            Day::Restore => "all lose their disks, and are restored from a backup",
            Day::DistantFailover => "the leader's process is killed while packets take long",
        }
    }
}

const DAYS: [Day; 6] =
    [Day::PowerCut, Day::LostIdentity, Day::Reboot, Day::Join, Day::Restore, Day::DistantFailover];

impl<S: Subject> World<S> {
    /// Runs the trial, if the protocol has a quorum that can do without a voter. `core` has the
    /// machines that the liveness phase has healed.
    pub(super) fn run_trial_of_dead_machines(&mut self, core: &[NodeId]) {
        let has_quorums = self.ledger.judging() == Judging::Places;
        // The trials of accidents leave forks behind, and a narrow link or a full volume may delay
        // a member that catches up by any time.
        let faults = self.plan.faults;
        let is_ordinary = !self.plan.has_accidents()
            && !faults.has(FaultKind::Bandwidth)
            && !faults.has(FaultKind::NearlyFull);
        if !has_quorums || !is_ordinary || self.violation.is_some() {
            return;
        }
        self.run_for(self.plan.answer);
        let day = DAYS[self.rng.below(DAYS.len() as u64) as usize];
        if !self.can_happen(day) {
            return;
        }
        let Some(alive) = self.choose_majority(core, day) else { return };
        self.recorder.note(self.now, None, || {
            let names = Vec::from_iter(alive.iter().map(|id| format!("{id:?}"))).join(", ");
            TraceKind::Fault(format!("only {names} stay alive, and {}", day.story()))
        });
        match day {
            Day::PowerCut => self.cut_power(&alive),
            Day::LostIdentity => {
                self.node(alive[0]).next_start = NextStart::WithoutIdentity;
                self.cut_power(&alive);
            }
            Day::Reboot => self.reboot(&alive),
            Day::Join => self.join_beside_dead(&alive),
            Day::Restore => self.restore_beside_dead(&alive),
            Day::DistantFailover => self.fail_over_at_a_distance(&alive),
        }
    }

    fn can_happen(&mut self, day: Day) -> bool {
        match day {
            Day::Join => self.has_requests(),
            Day::Restore => {
                let voters = self.voters();
                let founders = self.nodes.iter().filter(|node| node.joined == JoinMethod::AtFirst);
                S::ALLOWS_SECOND_HISTORY && founders.map(|node| node.id).eq(voters)
            }
            _ => true,
        }
    }

    /// Draws the voters that stay alive: a quorum that serves, and not all voters.
    fn choose_majority(&mut self, core: &[NodeId], day: Day) -> Option<Vec<NodeId>> {
        let voters = self.voters();
        let mut alive = voters.clone();
        alive.retain(|id| core.contains(id) && self.is_open(*id));
        let is_settled = |id: &NodeId| {
            let node = &self.nodes[id.0 as usize - 1];
            let replica = node.running.as_ref().expect("it is open").replica();
            let members = replica.status().members;
            node.level == Level::CURRENT
                && !members.is_joint()
                && members.voters.iter().eq(&voters)
                && self.plan.family.copies_on_majority(replica.protocol())
        };
        if !alive.iter().all(is_settled) {
            return None;
        }
        let needed = voters.len() - self.plan.properties().losses_max(voters.len());
        if let (Day::DistantFailover, Some(leader)) = (day, self.leader()) {
            alive.retain(|id| *id != leader);
        } else if alive.len() > needed {
            let turn = self.rng.below(alive.len() as u64) as usize;
            alive.rotate_left(turn);
            alive.truncate(self.rng.between(needed as u64, alive.len() as u64 - 1) as usize);
        }
        (needed..voters.len()).contains(&alive.len()).then_some(alive)
    }

    /// Switches off all machines but these. They drop all packets from now on.
    fn silence_all_but(&mut self, alive: &[NodeId]) {
        let all = Vec::from_iter(self.nodes.iter().map(|node| node.id));
        for &dead in all.iter().filter(|id| !alive.contains(id)) {
            for &other in &all {
                self.network.cut(dead, other);
            }
            self.take_down(dead);
            self.node(dead).is_silent = true;
        }
    }

    fn cut_power(&mut self, alive: &[NodeId]) {
        self.silence_all_but(alive);
        for id in alive {
            self.take_down(*id);
        }
        // The machines boot one after the other.
        for id in alive {
            let pause = self.rng.span(Duration::ZERO, self.plan.election);
            self.run_for(pause);
            self.bring_up(*id);
        }
        self.expect_write_within(alive[0], BRIEF_BOUND + self.plan.answer * ELECTIONS_MAX);
    }

    fn reboot(&mut self, alive: &[NodeId]) {
        self.silence_all_but(alive);
        self.take_down(alive[0]);
        let down = self.rng.span(Duration::ZERO, self.plan.election * 4);
        self.run_for(down);
        self.bring_up(alive[0]);
        self.expect_write_within(alive[0], BRIEF_BOUND + self.plan.answer * ELECTIONS_MAX);
    }

    /// Adds a learner while all voters run. It starts when the minority is dead, and must serve.
    fn join_beside_dead(&mut self, alive: &[NodeId]) {
        let edit = self.addition(None, true, u64::MAX);
        let added = edit.member();
        // `start_added` leaves a machine alone that knows an address.
        self.introduce(added, &Members::of(self.voters()));
        let is_added = self.write_until(alive[0], |world| {
            world.request_edit(edit.clone());
            alive.iter().all(|id| world.has_peer(*id, added))
        });
        if is_added {
            self.silence_all_but(&[alive, &[added]].concat());
            self.bring_up(added);
            self.expect_write_within(added, BRIEF_BOUND + self.plan.answer * ELECTIONS_MAX);
        }
    }

    /// An empty directory stands for the backup.
    fn restore_beside_dead(&mut self, alive: &[NodeId]) {
        self.silence_all_but(alive);
        self.is_forked = true;
        for id in alive {
            self.take_down(*id);
        }
        for id in alive {
            let empty = self.empty_volume();
            self.swap_volume(*id, empty);
            self.node(*id).is_restored = true;
            self.node(*id).next_start = NextStart::FromBackup;
            self.bring_up(*id);
        }
        self.expect_write_within(alive[0], LONG_BOUND + self.plan.answer * ELECTIONS_MAX);
    }

    /// With a round trip of several heartbeats, candidates that take their turns by the heartbeat
    /// would keep outbidding each other.
    fn fail_over_at_a_distance(&mut self, alive: &[NodeId]) {
        let (Some((heartbeat, timeout)), Some(leader)) = (self.plan.timing(), self.leader()) else {
            // Without a leader, the other members must let a distant proposer finish.
            self.silence_all_but(alive);
            self.set_latency(self.plan.election / 10);
            self.expect_write_within(alive[0], self.plan.answer * ELECTIONS_MAX);
            return;
        };
        // Without the failure detector, elections do not know the round trip. Only their random
        // timeouts then end split votes, which needs a round trip far below their jitter.
        let jitter = self.plan.election - timeout;
        let longest = if self.plan.detection == Detection::Off { jitter / 10 } else { timeout / 2 };
        let round_trip = self.rng.span(heartbeat, heartbeat * 4).min(longest);
        self.silence_all_but(&[alive, &[leader]].concat());
        self.set_latency(round_trip / 2);
        self.run_for(timeout * 3);
        let Some(running) = self.leader().and_then(|id| self.node(id).running.as_ref()) else {
            return;
        };
        // Otherwise the followers wait for an election timeout, at any distance.
        let elects_early = !running.replica().protocol().uses_leases()
            && self.plan.detection != Detection::Off
            && !self.plan.faults.has(FaultKind::MissingHint);
        if self.leader() != Some(leader) {
            return;
        }
        self.crash(leader, None, Duration::ZERO);
        let mut bound = round_trip * FAILOVER_ROUND_TRIPS_MAX + self.plan.disk.1 * 20;
        if !elects_early {
            bound += self.plan.answer * ELECTIONS_MAX;
        }
        self.expect_write_within(alive[0], bound);
    }

    /// Checks that a write which the machine gets from now on is acknowledged within `bound`.
    fn expect_write_within(&mut self, at: NodeId, bound: Duration) {
        let began = self.now;
        let step = bound / 100;
        let mut first = None;
        while self.now.since(began) < bound && self.violation.is_none() {
            if self.is_open(at) || self.is_forked {
                first.get_or_insert(self.node(at).commands);
                self.submit(at);
            }
            self.run_for(step);
            let is_new =
                |id: CommandId| id.origin == at && first.is_some_and(|first| id.number > first);
            // The ledger does not follow a restored cluster, which begins without any command.
            let has_written = self.is_forked && self.stands_behind(at) > Some(0);
            if has_written || self.ledger.acknowledged().any(is_new) {
                return;
            }
        }
        self.report_violation((PROPERTY, format!("{at:?} commits no write within {bound:?}")));
    }
}
