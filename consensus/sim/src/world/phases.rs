//! The two phases of a run: safety under all faults, then liveness of a healthy core.
//!
//! Safety and liveness are tested separately, as in TigerBeetle's simulator. In the *safety phase*
//! any fault may happen at any time, and no property may be violated. In the *liveness phase* a
//! random *core*, at least enough replicas to decide, is healed. The others stay faulty: down,
//! isolated, or partly isolated. Within [`LIVENESS_ELECTIONS_MAX`] election timeouts every voter of
//! the core must reply to a write and have every decided command.

use std::collections::BTreeSet;
use std::time::Duration;

use synod_core::{CommandId, Members, NodeId, Order, Role, Time};

use super::{Calling, Counts, Event, Health, Loss, World};
use crate::client::Ended;
use crate::disk::Coverage;
use crate::family::{Consistency, Disruption, Finality};
use crate::machine::Auditable as _;
use crate::machine::Audited;
use crate::oracle::ledger::Judging;
use crate::oracle::{Judged, Violation};
use crate::subject::{RecordOf, Subject};
use crate::trace::{TraceEvent, TraceKind};

/// A healed core must decide again within so many (longest) election timeouts.
pub const LIVENESS_ELECTIONS_MAX: u32 = 30;

/// The result of a run.
pub struct Outcome<S: Subject> {
    /// The first violated property, if any.
    pub violation: Option<Violation>,
    /// The digest over all events.
    pub hash: u64,
    /// The simulated duration.
    pub simulated: Duration,
    /// The longest time in which a healthy core replies with the run's options: usually an election
    /// timeout.
    pub election: Duration,
    /// Counters.
    pub counts: Counts,
    /// The passes and power failures at each crash point of the disks.
    pub coverage: Coverage,
    /// The result of the liveness phase.
    pub recovery: Recovery,
    /// The share of the safety phase in which clients got replies, from 0 to 1.
    ///
    /// The phase is divided into periods of `election`, or of twice a client's longest pause if
    /// that is longer. A period counts if it has a reply. The time after the clients have used up
    /// their operations is left out.
    pub progress: f64,
    /// The number of operations that clients started.
    pub operations: u64,
    /// The number of operations with a reply.
    pub answered: u64,
    /// The number of decided commands.
    pub decided: u64,
    /// The number of terms with a leader.
    pub leaders: u64,
    /// The checker's result for the clients' history, if it ran.
    pub judged: Option<Judged>,
    /// The recorded events, if enabled.
    pub happenings: Vec<TraceEvent>,
    /// The clients' operations.
    pub records: Vec<RecordOf<S>>,
    /// The promised consistency level.
    pub level: Consistency,
}

/// The result of the liveness phase.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Recovery {
    /// No recovery was measured: a property was violated, the core missed its deadline, or too few
    /// replicas are left.
    NotTried,
    /// The core decided again after this time.
    After(Duration),
}

impl<S: Subject> World<S> {
    /// Runs both phases and all checks.
    pub fn run(mut self) -> Outcome<S> {
        self.run_safety_phase();
        self.conclude()
    }

    pub(super) fn run_safety_phase(&mut self) {
        self.compares_histories = true;
        self.run_until(Time::ZERO + self.plan.safety);
    }

    /// Runs the liveness phase and all checks, and ends the run.
    pub(super) fn conclude(mut self) -> Outcome<S> {
        let (recovery, judged) = self.run_last_phases();
        self.finish(recovery, judged)
    }

    /// Runs the liveness phase, the checks of the history, and the trials.
    pub(super) fn run_last_phases(&mut self) -> (Recovery, Option<Judged>) {
        for id in 1..=self.nodes.len() as u64 {
            self.mount_own(NodeId(id));
        }
        if self.violation.is_none() {
            self.try_lone_survivor();
        }
        let core = if self.violation.is_none() { self.choose_core() } else { None };
        let recovery =
            core.as_ref().map_or(Recovery::NotTried, |core| self.run_liveness_phase(core));
        self.judge_scrubs();
        let mut judged = None;
        // Under proof of work any decision may be undone, so no read is wrong. The comparison of
        // the idle replicas has checked the writes.
        let judges = self.plan.finality() != Finality::Probable;
        if self.violation.is_none() && judges {
            match self.subject.judge(
                self.plan.family.name(),
                self.plan.level(),
                &self.clients.history(),
            ) {
                Ok(verdict) => judged = Some(verdict),
                Err(broken) => self.report_violation(broken),
            }
        }
        if self.violation.is_none()
            && let Some(core) = core
        {
            if self.has_damage_trial(&core) {
                self.run_damage_trial();
            } else if self.plan.witness_delay.is_some() {
                self.run_witness_trials();
            } else {
                self.run_trials(&core);
                self.run_fork_trial();
                self.run_trial_of_dead_machines(&core);
            }
        }
        (recovery, judged)
    }

    /// See [`Outcome::progress`].
    fn progress(&self) -> f64 {
        let records = &self.clients.records;
        let period = self.plan.answer.max(self.plan.think * 2).as_nanos() as u64;
        let last = records.get(self.plan.operations_max - 1).map(|last| last.invoked);
        let periods = (Time::ZERO + self.plan.safety).min(last.unwrap_or(self.now)).0 / period;
        let replies = records.iter().filter(|record| matches!(record.ended, Ended::Said(_)));
        let busy: BTreeSet<u64> = replies
            .map(|record| record.completed.0 / period)
            .filter(|number| *number < periods)
            .collect();
        if periods == 0 { 1.0 } else { busy.len() as f64 / periods as f64 }
    }

    /// Collects the run's results and statistics.
    fn finish(mut self, recovery: Recovery, judged: Option<Judged>) -> Outcome<S> {
        for node in &self.nodes {
            self.coverage.add(&node.disk.coverage());
        }
        let answered = self
            .clients
            .records
            .iter()
            .filter(|record| matches!(record.ended, Ended::Said(_)))
            .count() as u64;
        Outcome {
            progress: self.progress(),
            violation: self.violation,
            hash: self.hash,
            simulated: self.now.since(Time::ZERO),
            election: self.plan.answer,
            counts: self.counts,
            coverage: self.coverage,
            recovery,
            operations: self.clients.records.len() as u64,
            answered,
            decided: self.ledger.len() as u64,
            leaders: self.leaders.count() as u64,
            judged,
            happenings: self.recorder.into_happenings(),
            records: self.clients.records,
            level: self.plan.level(),
        }
    }

    /// Heals the core, sends a write to each of its voters, and waits until all have answered and
    /// caught up.
    fn run_liveness_phase(&mut self, core: &[NodeId]) -> Recovery {
        self.calling = Calling::No;
        self.heal_everything();
        self.close_abandoned();
        self.network.rates = self.plan.calm;
        let began = self.now;
        self.recorder.note(began, None, || TraceKind::Mended {
            links: Vec::new(),
            text: format!("the core {core:?} is healed"),
        });
        for id in core {
            self.events.push(began + self.plan.election / 50, Event::Start { node: *id });
        }
        self.break_the_rest(core);
        self.break_way_to_witness(core);

        self.calling = Calling::Probing;
        self.plan.think = self.plan.answer / 10;
        self.plan.patience = self.plan.answer;
        let voters = self.voters();
        for id in core.iter().filter(|id| voters.contains(id)) {
            let client = self.clients.hire(*id);
            self.probes.insert(client, *id);
            self.events.push(began + self.plan.election / 10, Event::Call { client });
        }
        // Healing does not speed up a sync that hangs already.
        let synced = self
            .events
            .last_at(|event| matches!(event, Event::LogDone { node, .. } if core.contains(node)));
        let began = synced.map_or(began, |at| at.max(began));
        let end = began + self.plan.answer * LIVENESS_ELECTIONS_MAX;
        while self.now < end && self.violation.is_none() {
            self.run_until((self.now + self.plan.answer / 8).min(end));
            self.start_due_repairs(core);
            if self.is_recovered(core)
                && self.removed_but_running().is_empty()
                && self.unreplaced().is_empty()
            {
                let took = self.now.since(began);
                self.calling = Calling::No;
                self.run_until(self.now + self.plan.answer * 3);
                self.judge_own_files(core);
                self.compare(core);
                return Recovery::After(took);
            }
        }
        self.report_missed_recovery(core);
        Recovery::NotTried
    }

    /// Reports which condition of the liveness phase is still unmet at its deadline.
    fn report_missed_recovery(&mut self, core: &[NodeId]) {
        if self.is_recovered(core) && !self.unreplaced().is_empty() {
            self.report_violation((
                "a wiped member is replaced",
                format!("{:?} have no vote", self.unreplaced()),
            ));
        }
        if self.violation.is_none() && self.is_recovered(core) {
            self.report_violation((
                "a removed member is told",
                format!("{:?} still run", self.removed_but_running()),
            ));
        }
        if self.violation.is_none() {
            let silent: Vec<NodeId> =
                self.probes.values().copied().filter(|id| !self.probed.contains(id)).collect();
            let behind: Vec<NodeId> =
                core.iter().copied().filter(|id| !self.holds_everything(*id, core)).collect();
            let symptoms = [(silent, "answer no write"), (behind, "lack decided commands")];
            let symptoms = symptoms.iter().filter(|(members, _)| !members.is_empty());
            let symptoms: Vec<String> =
                symptoms.map(|(members, what)| format!("{members:?} {what}")).collect();
            let when = format!(
                "{LIVENESS_ELECTIONS_MAX} election timeouts after the core {core:?} was healed"
            );
            self.report_violation(("termination", format!("{when}, {}", symptoms.join(" and "))));
        }
    }

    /// Returns the voters of the latest known configuration, or the founders if there is none.
    pub(super) fn voters(&self) -> Vec<NodeId> {
        match self.ledger.members().or(self.primary_members().as_ref()) {
            Some(members) => members.all().filter(|id| members.is_voter(*id)).collect(),
            None => (1..=self.plan.nodes).map(NodeId).collect(),
        }
    }

    /// Returns the configuration of the running primary with the highest term, if replicas are
    /// compared by sets of commands. The ledger records no configurations in that case.
    fn primary_members(&self) -> Option<Members> {
        if self.ledger.judging() != Judging::Sets {
            return None;
        }
        let running = self.nodes.iter().filter_map(|node| node.running.as_ref());
        let primaries = running.filter(|running| running.role == Role::Primary);
        primaries
            .max_by_key(|running| running.term)
            .map(|running| running.replica().status().members)
    }

    /// Whether a machine can be part of the core: neither it nor its disk is lost.
    pub(super) fn is_sound(&self, node: &super::SimMachine<S>) -> bool {
        node.health == Health::Fine && !node.harmed
    }

    /// Draws enough replicas to decide from those that are neither lost nor Byzantine. Returns
    /// `None` if more are lost than the protocol tolerates, since it promises no progress then.
    fn choose_core(&mut self) -> Option<Vec<NodeId>> {
        let mut healthy: Vec<NodeId> =
            self.nodes.iter().filter(|node| self.is_sound(node)).map(|node| node.id).collect();
        let liars = self.plan.liars.clone();
        healthy.retain(|id| !liars.contains(id));
        if self.plan.changes_members() || self.nodes.iter().any(|node| node.is_decayed) {
            // The quorum depends on changes in progress, and a repair may need any replica: heal
            // all replicas.
            return Some(healthy);
        }
        let nodes = self.plan.nodes as usize;
        let needed = nodes - self.plan.properties().losses_max(nodes);
        if healthy.len() < needed {
            return None;
        }
        let size = needed + self.rng.below((healthy.len() - needed) as u64 + 1) as usize;
        for i in (1..healthy.len()).rev() {
            healthy.swap(i, self.rng.below(i as u64 + 1) as usize);
        }
        healthy.truncate(size);
        healthy.sort_unstable();
        Some(healthy)
    }

    /// Lets the replicas outside the core stay faulty, each in its own way.
    fn break_the_rest(&mut self, core: &[NodeId]) {
        let rest: Vec<NodeId> =
            self.nodes.iter().map(|node| node.id).filter(|id| !core.contains(id)).collect();
        for id in rest {
            if self.plan.liars.contains(&id) {
                continue; // Liars keep lying.
            }
            // The number selects how many arms of the `match way` below are possible. If outsiders
            // can disrupt the core, they must be down or fully isolated.
            //
            // The last way needs more than three replicas. With three, an outside leader that
            // reaches one other replica has a majority, and correctly remains the leader out of the
            // third one's reach (the chained scenario of the Omni-Paxos paper).
            let ways = match self.plan.family.disruption(&self.plan.options) {
                Disruption::Harmful => 2,
                Disruption::Harmless if self.plan.nodes > 3 => 5,
                Disruption::Harmless => 4,
            };
            let way = self.rng.below(ways);
            let everybody: Vec<NodeId> = self.nodes.iter().map(|node| node.id).collect();
            let cut = |network: &mut crate::network::Network, inward: Way, outward: Way| {
                for other in everybody.iter().filter(|other| **other != id) {
                    if outward == Way::Cut {
                        network.cut(id, *other);
                    }
                    if inward == Way::Cut {
                        network.cut(*other, id);
                    }
                }
            };
            let what = match way {
                0 => {
                    self.crash(id, Some(Loss::Everything), Duration::ZERO);
                    self.node(id).held_down = true;
                    "stays down"
                }
                1 => {
                    cut(&mut self.network, Way::Cut, Way::Cut);
                    "stays cut off"
                }
                2 => {
                    cut(&mut self.network, Way::Cut, Way::Open);
                    "is heard, but hears nothing"
                }
                3 => {
                    cut(&mut self.network, Way::Open, Way::Cut);
                    "hears, but is not heard"
                }
                _ => {
                    let partner = core[self.rng.below(core.len() as u64) as usize];
                    cut(&mut self.network, Way::Cut, Way::Cut);
                    self.network.mend(id, partner);
                    self.network.mend(partner, id);
                    "reaches one of the core alone"
                }
            };
            self.recorder.note(self.now, Some(id), || TraceKind::Fault(what.to_owned()));
        }
    }

    /// The acknowledged commands that this core must have at the end. Without a total order a
    /// replica replies once its own disk has a write, so a write may be lost with its replica; the
    /// same holds for a miner that never returns.
    fn promised(&self, core: &[NodeId]) -> impl Iterator<Item = CommandId> {
        let acknowledged = self.ledger.acknowledged();
        let by_core =
            self.plan.family.order() != Order::Total || self.plan.finality() == Finality::Probable;
        acknowledged.filter(move |id| !by_core || core.contains(&id.origin))
    }

    /// Whether a replica has caught up. Where decisions can be undone, a missing command proves
    /// nothing yet: `compare_sets` judges it later.
    fn holds_everything(&self, id: NodeId, core: &[NodeId]) -> bool {
        let Some(running) = &self.nodes[id.0 as usize - 1].running else { return false };
        let machine = running.replica().machine();
        match (&machine.seen, self.plan.finality()) {
            (None, _) => machine.count as usize >= self.ledger.len(),
            (Some(seen), Finality::Certain) => self.promised(core).all(|id| seen.contains(&id)),
            (Some(_), Finality::Revocable | Finality::Probable) => true,
        }
    }

    /// Whether each voter of the core has answered a write and caught up. Members that were removed
    /// meanwhile are exempt.
    fn is_recovered(&self, core: &[NodeId]) -> bool {
        let voters = self.voters();
        self.probes.values().all(|id| self.probed.contains(id) || !voters.contains(id))
            && core
                .iter()
                .filter(|id| voters.contains(id))
                .all(|id| self.holds_everything(*id, core))
    }

    /// Once idle, all replicas of the core must have the same state. A lease may expire at this
    /// moment, so replicas with different numbers of commands get time to catch up.
    fn compare(&mut self, core: &[NodeId]) {
        if self.ledger.judging() == Judging::Sets {
            self.compare_sets(core);
            return;
        }
        let highest = self.states(core).iter().map(|(_, count, _)| *count).max().unwrap_or(0);
        for _ in 0..CATCH_UP_TRIES {
            let states = self.states(core);
            let Some((first, count, state)) = states.first().copied() else { return };
            if states.iter().all(|(_, other, _)| *other == count) {
                if let Some((other, ..)) = states.iter().find(|(_, _, other)| *other != state) {
                    self.report_violation((
                        "convergence",
                        format!("{first:?} and {other:?} are in different states in the end"),
                    ));
                }
                return;
            }
            self.run_until(self.now + self.plan.answer / 2);
        }
        // The numbers may differ at every try while leases keep expiring. But by now each replica
        // must have the commands that another had at the first try.
        let behind = self.states(core).into_iter().find(|(_, count, _)| *count < highest);
        if let Some((id, count, _)) = behind {
            self.report_violation((
                "convergence",
                format!("{id:?} has only {count} of {highest} commands in the end"),
            ));
        }
    }

    /// Checks that the idle replicas of the core have the same commands and values, and every
    /// acknowledged command. If the protocol may undo decisions and reports the loss, a missing
    /// command is only counted.
    fn compare_sets(&mut self, core: &[NodeId]) {
        let mut differ = None;
        for tried in 1..=CATCH_UP_TRIES {
            // Computed each time: there may have been no primary a moment ago.
            let voters = self.voters();
            let has_primary = self.primary_members().is_some();
            let counts = |id: &NodeId| !has_primary || voters.contains(id);
            let (core, estranged) = self.without_estranged(core);
            let machines: Vec<_> = core
                .iter()
                .filter(|id| counts(id))
                .filter_map(|id| Some((*id, self.nodes[id.0 as usize - 1].running.as_ref()?)))
                .map(|(id, running)| (id, running.replica().machine()))
                .collect();
            let Some((first, one)) = machines.first().copied() else { return };
            let same = |other: &Audited<S::Machine>| {
                other.seen == one.seen
                    && other.inner.contents_digest() == one.inner.contents_digest()
            };
            differ =
                machines.iter().find(|(_, other)| !same(other)).map(|(other, _)| (first, *other));
            if differ.is_none() {
                let lost: Vec<CommandId> = match &one.seen {
                    Some(seen) => self.promised(&core).filter(|id| !seen.contains(id)).collect(),
                    None => Vec::new(),
                };
                let finality = self.plan.finality();
                if finality == Finality::Probable && !lost.is_empty() && tried < QUIET_TRIES_MAX {
                    // The missing commands may still be mined again.
                    self.run_until(self.now + self.plan.answer / 2);
                    continue;
                }
                self.counts.revoked += lost.len() as u64;
                self.clients
                    .revoked
                    .extend(lost.iter().filter_map(|id| self.clients.revocable.get(id)));
                self.counts.estranged += estranged;
                if !lost.is_empty() && !self.is_loss_admitted(&lost) {
                    let lost = lost.len();
                    self.report_violation((
                        "durability",
                        format!("{first:?} lacks {lost} acknowledged commands in the end"),
                    ));
                }
                return;
            }
            self.run_until(self.now + self.plan.answer / 2);
        }
        if let Some((one, other)) = differ {
            self.report_violation((
                "convergence",
                format!("{one:?} and {other:?} hold different things in the end"),
            ));
        }
    }

    /// Whether the loss of these acknowledged commands is allowed. A protocol that may undo
    /// decisions must still report the loss.
    fn is_loss_admitted(&self, lost: &[CommandId]) -> bool {
        let admits = |node: &super::SimMachine<S>| {
            node.running
                .as_ref()
                .is_some_and(|running| self.plan.family.admits_loss(running.replica().protocol()))
        };
        match self.plan.finality() {
            Finality::Certain => false,
            Finality::Revocable => self.nodes.iter().any(admits),
            Finality::Probable => {
                lost.iter().all(|id| admits(&self.nodes[id.origin.0 as usize - 1]))
            }
        }
    }

    /// The replicas of the core that keep up, and the number of those that report that they cannot.
    fn without_estranged(&self, core: &[NodeId]) -> (Vec<NodeId>, u64) {
        let estranged = |id: &NodeId| {
            let running = self.nodes[id.0 as usize - 1].running.as_ref();
            running
                .is_some_and(|running| self.plan.family.is_estranged(running.replica().protocol()))
        };
        let (apart, along): (Vec<NodeId>, Vec<NodeId>) = core.iter().copied().partition(estranged);
        (along, apart.len() as u64)
    }

    /// For each voter of the core: its ID, the number of its commands, and the digest of its state.
    fn states(&self, core: &[NodeId]) -> Vec<(NodeId, u64, u64)> {
        let voters = self.voters();
        let chosen = core.iter().filter(|id| voters.contains(id));
        let running =
            chosen.filter_map(|id| Some((*id, self.nodes[id.0 as usize - 1].running.as_ref()?)));
        running
            .map(|(id, running)| {
                let machine = running.replica().machine();
                (id, machine.count, machine.inner.state_digest())
            })
            .collect()
    }
}

/// The number of waits for idle replicas to agree. Each is half an election timeout, after three of
/// quiet: as long as any replica may take to catch up.
const CATCH_UP_TRIES: u32 = (LIVENESS_ELECTIONS_MAX - 3) * 2;

/// The number of waits for an acknowledged command to be mined again.
const QUIET_TRIES_MAX: u32 = 12;

/// The state of one direction of a replica's links.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Way {
    Open,
    Cut,
}
