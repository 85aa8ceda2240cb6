//! Years of a simulated cluster: for how long it answered no client, and why.
//!
//! Faults come at random moments of the year, each cause at its own rate. After each change the
//! simulator runs until the cluster is in one of two steady states, and only then skips to the next
//! change:
//!
//! - A majority is up and connected, each of its members answers, and no other does. The skipped
//!   time counts as uptime.
//! - No majority is, and no member answers. The skipped time counts as downtime, and is reported
//!   separately.
//!
//! Every other outage is simulated to its end, and a cluster that reaches neither state is a
//! violation. A pause is never skipped: it ends by the simulator's clock, so it would reach into
//! the next fault, which may be days later.
//!
//! Each member has one client that writes all the time. The service is down while none of them gets
//! an answer for longer than [`LIMIT`].

use std::collections::BTreeMap;
use std::time::Duration;

use serde::Serialize;
use synod_core::{NodeId, Rng, Role, Time};
use synod_store_sim::store::Ask;

use synod_sim::swarm::Detection;

use super::faults::{ActiveFaults, Cause, Change, Edge, Rates, calendar};
use super::{Share, YEAR};
use crate::lab::{self, Agenda, ReadLevel, RunOptionsError, Simulator, World, is_answered};

/// A wait of this length does not count as down-time.
pub const LIMIT: Duration = Duration::from_millis(100);
/// A request that is not answered by then has failed.
pub const PATIENCE: Duration = Duration::from_secs(1);
/// A state is steady when it has lasted for the longest election timeout.
const STEADY: Duration = Duration::from_secs(2);
/// A simulated cluster that is not steady this long after a fault began or ended has violated
/// liveness.
const RECOVERY_MAX: Duration = Duration::from_secs(60);

/// The outages of one simulated year.
#[derive(Clone, Debug, Default, Serialize)]
pub struct LongRunResult {
    /// Seconds without an answer, by cause.
    pub down: BTreeMap<Cause, f64>,
    /// How many of those seconds were not simulated, because no majority was up and connected.
    pub down_skipped: f64,
    /// How many seconds of the year were simulated.
    pub simulated: f64,
    /// How many causes there were, by kind.
    pub causes: BTreeMap<Cause, u32>,
    /// Outages in seconds, each.
    pub outages: Vec<f64>,
    /// Of each leader that was lost: seconds until another member noticed, until one led, and until
    /// a client was answered.
    pub takeovers: Vec<[f64; 3]>,
    /// A property that broke, if one did.
    pub violation: Option<String>,
}

impl LongRunResult {
    /// Seconds without an answer.
    #[must_use]
    pub fn seconds_down(&self) -> f64 {
        self.down.values().sum()
    }

    /// Of requests that come at any time, the share that waits longer than [`PATIENCE`].
    #[must_use]
    pub fn share_failed(&self) -> f64 {
        let patience = PATIENCE.as_secs_f64();
        self.outages.iter().map(|lasted| (lasted - patience).max(0.0)).sum::<f64>()
            / YEAR.as_secs_f64()
    }
}

/// The mean over years, of the share of time in which clients were answered.
#[must_use]
pub fn up(years: &[LongRunResult], seed: u64) -> Share {
    let shares: Vec<f64> =
        years.iter().map(|year| 1.0 - year.seconds_down() / YEAR.as_secs_f64()).collect();
    Share::bootstrap(&shares, seed)
}

/// The mean over years, of the share of requests that succeeded.
#[must_use]
pub fn success(years: &[LongRunResult], seed: u64) -> Share {
    let shares: Vec<f64> = years.iter().map(|year| 1.0 - year.share_failed()).collect();
    Share::bootstrap(&shares, seed)
}

/// When clients were answered.
struct Answers {
    /// The last answer of each member.
    last: Vec<Time>,
    /// The end of the last outage.
    recovered: Time,
}

impl Answers {
    fn latest(&self) -> Time {
        self.last.iter().copied().max().unwrap_or(Time::ZERO)
    }

    /// Notes an answer of a member; returns the start of the outage that it ends, if any.
    fn note(&mut self, member: usize, at: Time) -> Option<Time> {
        let before = self.latest();
        self.last[member] = at;
        if at.since(before) <= LIMIT {
            return None;
        }
        self.recovered = at;
        Some(before)
    }

    /// Whether the cluster has done what its faults allow for long enough since they `changed`.
    fn is_steady(&self, quorum: Option<&[NodeId]>, changed: Time, now: Time) -> bool {
        let Some(members) = quorum else { return now.since(changed.max(self.latest())) >= STEADY };
        let answers = |id: &NodeId| now.since(self.last[id.0 as usize - 1]) <= LIMIT;
        // A member that answers although it is down or cut off shows that its fault was not
        // injected.
        let matches_faults = |id: &NodeId| answers(id) == members.contains(id);
        let all = lab::everybody(self.last.len() as u64);
        now.since(changed.max(self.recovered)) >= STEADY && all.iter().all(matches_faults)
    }
}

/// A year in progress.
struct Year {
    world: World,
    nodes: u64,
    faults: ActiveFaults,
    agenda: Agenda,
    rng: Rng,
    answers: Answers,
    /// The cause of the present or the next outage.
    cause: Cause,
    /// The seconds of the present outage that were skipped.
    skipped: f64,
    result: LongRunResult,
}

impl Year {
    /// Runs the clients until `end`; returns the start and the end of each outage that ended in
    /// that time.
    fn run_clients(&mut self, end: Time) -> Vec<(Time, Time)> {
        let mut outages = Vec::new();
        loop {
            let due = self.agenda.next(&mut self.world, end, |client, record| {
                if is_answered(record) {
                    let since = self.answers.note(client, record.completed);
                    outages.extend(since.map(|since| (since, record.completed)));
                }
                Some(
                    record.completed
                        + self.rng.span(Duration::from_millis(30), Duration::from_millis(70)),
                )
            });
            let Some(client) = due else { return outages };
            // A deletion is replicated like a put. Puts would pile up in the store's history, and
            // slow the simulation down.
            let ask = Ask::Delete { key: 0 };
            let was_sent =
                self.world.visit(client, NodeId(client as u64 + 1), ask, ReadLevel::Linearizable);
            if !was_sent {
                self.agenda.add(self.world.now() + Duration::from_millis(10), client);
            }
        }
    }

    fn is_down(&self) -> bool {
        self.world.now().since(self.answers.latest()) > LIMIT
    }

    /// Records an outage that has ended. It lasted for its `simulated` part and the skipped one.
    fn count_outage(&mut self, simulated: Duration) {
        let lasted = simulated.as_secs_f64() + std::mem::take(&mut self.skipped);
        *self.result.down.entry(self.cause).or_default() += lasted;
        self.result.outages.push(lasted);
    }

    /// Applies a change, and simulates or skips the `gap` until the next one. An error is a
    /// violated property.
    fn live_through(&mut self, change: &Change, gap: Duration) -> Result<(), String> {
        let began = self.world.now();
        let elected = self.world.elected();
        let term = elected.map_or(0, |(.., term)| term);
        let mut lost_leader = self.world.leader().filter(|leader| {
            change.edge != Edge::Ends && change.cause != Cause::Common && change.member == *leader
        });
        let had_quorum = self.faults.quorum().is_some();
        self.faults.apply(&mut self.world, change);
        let quorum = self.faults.quorum();
        // An outage in progress keeps its cause, unless this change takes the majority away.
        let has_lost_quorum = had_quorum && quorum.is_none();
        if !self.is_down() || has_lost_quorum {
            self.cause = change.cause;
        }
        let end = began + gap;
        let mut noticed = None;
        while self.world.now() < end {
            let now = self.world.now();
            if !self.faults.has_pause() && self.answers.is_steady(quorum.as_deref(), began, now) {
                break;
            }
            if now.since(began) > RECOVERY_MAX {
                let what = if quorum.is_some() {
                    "a majority is up and connected, but one of its members is silent or a faulty member answers"
                } else {
                    "members answer without a majority"
                };
                return Err(format!(
                    "{RECOVERY_MAX:?} after second {:.0} of the year, {what}",
                    change.at
                ));
            }
            for (since, until) in self.run_clients((now + Duration::from_millis(5)).min(end)) {
                self.count_outage(until.since(since));
            }
            if let Some(violation) = self.world.violation() {
                return Err(violation.to_string());
            }
            if noticed.is_none()
                && lost_leader
                    .is_some_and(|leader| is_noticed(&self.world, self.nodes, leader, term))
            {
                noticed = Some(self.world.now());
            }
            // A takeover is complete when a client is answered after the election. It counts once.
            if lost_leader.is_some()
                && let Some(noticed) = noticed
                && let Some((at, ..)) = self.world.elected().filter(|now| Some(*now) != elected)
                && self.answers.latest() > at
            {
                lost_leader = None;
                let seconds = |at: Time| at.since(began).as_secs_f64();
                self.result
                    .takeovers
                    .push([noticed.min(at), at, self.answers.latest()].map(seconds));
            }
        }
        self.result.simulated += self.world.now().since(began).as_secs_f64();
        if quorum.is_none() {
            let skipped = end.since(self.world.now()).as_secs_f64();
            self.skipped += skipped;
            self.result.down_skipped += skipped;
        }
        Ok(())
    }
}

/// Simulates one year with faults at these `rates`.
///
/// # Errors
/// If the protocol refuses this number of members.
pub fn live(
    simulator: &Simulator,
    seed: u64,
    nodes: u64,
    rates: &Rates,
    detection: Detection,
) -> Result<LongRunResult, RunOptionsError> {
    let mut plan = lab::plan(
        simulator,
        seed,
        nodes,
        &[("election_timeout", "1s"), ("election_jitter", "1s"), ("heartbeat", "100ms")],
    )?;
    plan.patience = Duration::from_millis(400);
    plan.detection = detection;
    // As in the server, a request waits through an election.
    plan.waits_for_leader = true;
    // Without snapshots each restart would replay the whole year.
    plan.snapshot_every = 1000;
    let mut world = simulator.world(seed, plan, Default::default());
    world.hush();
    world.run_for(STEADY * 4);
    let mut rng = Rng::new(seed ^ 0x91_9e5);
    let changes = calendar(nodes, rates, &mut rng);
    let mut agenda = Agenda::default();
    let start = world.now();
    for _ in 0..nodes {
        agenda.add(start, world.invite());
    }
    let mut year = Year {
        world,
        nodes,
        faults: ActiveFaults::none(nodes),
        agenda,
        rng,
        answers: Answers { last: vec![start; nodes as usize], recovered: start },
        cause: Cause::Common,
        skipped: 0.0,
        result: LongRunResult::default(),
    };
    // The year begins with a cluster at work.
    year.run_clients(start + STEADY);
    for (place, change) in changes.iter().enumerate() {
        if change.edge != Edge::Ends {
            *year.result.causes.entry(change.cause).or_default() += 1;
        }
        let next = changes.get(place + 1).map_or(YEAR.as_secs_f64(), |next| next.at);
        if let Err(violation) = year.live_through(change, Duration::from_secs_f64(next - change.at))
        {
            year.result.violation = Some(violation);
            break;
        }
    }
    if year.is_down() {
        year.count_outage(year.world.now().since(year.answers.latest()));
    }
    Ok(year.result)
}

/// Whether another member than the one that led reacts to its silence: it campaigns, or the term
/// has changed.
fn is_noticed(world: &World, nodes: u64, leader: NodeId, term: u64) -> bool {
    let others = lab::everybody(nodes).into_iter().filter(|id| *id != leader);
    others
        .filter_map(|id| world.role_and_term(id))
        .any(|(role, now)| now > term || matches!(role, Role::Candidate | Role::PreCandidate))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Time is skipped only when the answers match the faults: silence of a majority is never
    /// steady, however long it lasts.
    #[test]
    fn only_a_steady_state_is_skipped() {
        let at = |ms| Time::ZERO + Duration::from_millis(ms);
        let majority = Some(&[NodeId(1), NodeId(2)][..]);
        let mut answers = Answers { last: vec![at(0); 3], recovered: at(0) };
        assert!(!answers.is_steady(majority, at(0), at(30_000)));
        assert!(answers.is_steady(None, at(0), at(30_000)));
        assert_eq!(answers.note(0, at(30_000)), Some(at(0)));
        assert_eq!(answers.note(1, at(30_000)), None);
        assert!(!answers.is_steady(majority, at(0), at(30_000)), "it has only just recovered");
        for ms in (30_050..=33_000).step_by(50) {
            assert_eq!(answers.note(0, at(ms)), None);
        }
        assert!(!answers.is_steady(majority, at(0), at(33_000)), "the second member is silent");
        answers.note(1, at(33_000));
        assert!(answers.is_steady(majority, at(0), at(33_000)));
        assert!(!answers.is_steady(None, at(0), at(33_000)));
        answers.note(2, at(33_000));
        assert!(!answers.is_steady(majority, at(0), at(33_000)), "the third member should be down");
    }
}
