//! The simulated cluster: virtual time, machines, a network, clients and faults.
//!
//! The event loop takes one event at a time, passes it to its member, and *flushes* the member: it
//! collects the writes, packets and answers that result. These effects become further events. Time
//! advances only from event to event. Each component has its own random generator, forked from one
//! seed, so that leaving a fault out changes the other faults as little as possible. The digest
//! over all events ([`World::trace_hash`]) identifies a run.
//!
//! Node, replica, log, recovery and state machine are the production code; the machines around them
//! are simulated. The world is generic over the state machine only: it reaches the protocol through
//! [`crate::any_family`].
//!
//! The order of random draws and of events is part of a run. One draw more or less, even one whose
//! result is unused, changes what a seed means.
//!
//! # Terms
//!
//! - A *machine* has a disk and a clock. Each process on it is one *life*, and runs a member.
//! - The *ledger* is the one history that all correct replicas must apply.
//! - A *harmed* machine has corruption that may stop its member permanently. A *decayed* machine
//!   has damage that the cluster must repair.
//! - The *core* is the set of replicas that the liveness phase heals, and that must then decide.
//! - A *founder* is a member of the first configuration. A *liar* is a Byzantine replica.
//! - An *oracle* checks a property with a view of the whole cluster, as the `judge_*` functions do.
//! - A *trial* is a scripted scenario with an expected outcome, run once the cluster has recovered.
//!
//! # Reading order
//!
//! 1. The loop: this file, `events`, and `node` for a machine. `phases` is a run from start to end.
//! 2. A member: `starts` decides whether it may start, `lives` starts and crashes it, `outside`
//!    collects the effects of a flush, and `effects` checks and executes them.
//! 3. Its surroundings: `sending` and `connections` are the network, `disks` and `storage` the
//!    disk, `callers` and `watchers` the clients. `witness` is the witness of a pair, and
//!    `witness_trials` and `witness_proofs` have its trials.
//! 4. Faults: `nemesis` injects them, and `words` describes them. `decay` and `read_errors` damage
//!    files; `requests`, `applicants` and `releases` change members; `accidents`, `reverts` and
//!    `memory_copies` bring old state back; `lies` is for Byzantine replicas.
//! 5. Further checks: `foresight`, `showing` and `quorums`.
//! 6. Trials: `trials`, `slow_trials`, `machine_trials` and `space_trials`; then `forks`, which
//!    starts `revert_trials`, `forced_trials`, `volume_snapshots` and `replaced_founder`; or
//!    else `dead_machines`.
//! 7. Other uses: `lab`, `manual` and `experiment` for experiments, `operator` for long runs, and
//!    `stills` for observers.

mod accidents;
mod applicants;
mod callers;
mod connections;
mod damage_trials;
mod dead_machines;
mod decay;
mod disks;
mod effects;
mod empty_founders;
mod events;
mod experiment;
mod forced_trials;
mod foresight;
mod forks;
mod lab;
mod lies;
mod lives;
mod machine_trials;
mod manual;
mod memory_copies;
mod nemesis;
mod node;
mod operator;
mod outside;
mod phases;
mod quorums;
mod read_errors;
mod releases;
mod replaced_founder;
mod requests;
mod revert_trials;
mod reverts;
mod sending;

mod showing;
mod slow_trials;
mod space_trials;
mod starts;
mod stills;
mod storage;
mod trials;
mod volume_snapshots;
mod watchers;
mod witness;
mod witness_proofs;
mod witness_trials;
mod words;

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use synod_core::{Index, Level, Members, NodeId, Order, Rng, Time, Vector};
use synod_node::{Envelope, KnownPeers};

use crate::byzantine::{Memory, SharedInbox};
use crate::client::{Clients, Roaming};
use crate::disk::{Coverage, Loss, SimDisk};
use crate::family::{Finality, Sessions};
use crate::faults::FaultKind;
use crate::machine::{Applied, mix};
use crate::network::Network;
use crate::oracle::ledger::{Broken, Judging};
use crate::oracle::{Leaders, Ledger, Violation};
pub use crate::plan::Plan;
use crate::subject::Subject;
use crate::trace::{FaultDuration, Links, Recorder, TraceKind};
pub use decay::StoredBatch;
use events::Events;
pub use experiment::Experiment;
pub use manual::ReadLevel;
use node::{Clock, End, Health, JoinMethod, Member, SimMachine};
pub use operator::Operator;
use outside::Effects;
pub use phases::{LIVENESS_ELECTIONS_MAX, Outcome, Recovery};
pub use stills::{Logs, MachineView, Observer, PacketInFlight};

pub use storage::CLUSTER;
use storage::{AppliedNote, DurableLog};

type FrozenOf<S> = <<S as Subject>::Machine as synod_core::Machine>::Frozen;

/// Something that is scheduled for a simulated time. `World::handle_event` names the handler of
/// each.
///
/// An event with a `life` is ignored if that process has ended. `turn` identifies one operation of
/// a client, and `flight` one packet. Faults are named by their index in the plan: `Fault` is a
/// fault's planned time, and `Strike` its start after the cue for which it has waited.
enum Event<S: Subject> {
    Arrive { flight: u64, from: NodeId, to: NodeId, body: Body },
    Wake { node: NodeId, life: u64 },
    LogDone { node: NodeId, life: u64 },
    LogRetry { node: NodeId, life: u64 },
    SnapshotDone { node: NodeId, life: u64 },
    Mark { node: NodeId, life: u64 },
    Connection(connections::Step),
    Pings,
    RepairStep { node: NodeId, life: u64 },
    Watch { watcher: usize },
    Start { node: NodeId },
    Call { client: usize },
    GiveUp { client: usize, turn: u64 },
    Reaches { node: NodeId, life: u64, client: usize, turn: u64, ask: S::Ask },
    Fault(usize),
    Strike { number: usize, node: NodeId },
    Operator,
    Applicant(applicants::Step),
    Accident(accidents::Step),
    Revert(Box<reverts::MachineSnapshot>),
    Heal(nemesis::PendingHeal),
    Witness(Box<witness::Step>),
}

/// A packet in flight.
enum Body {
    /// Passed without encoding.
    Value(Envelope),
    /// Encoded, with the CRC-32C of its frame.
    Frame(Bytes, u32),
}

/// Counters of a run.
#[derive(Clone, Debug, Default)]
pub struct Counts {
    /// Injected faults by kind.
    pub faults: BTreeMap<FaultKind, u64>,
    /// Partitions, by shape and initial number of replicas.
    pub partitions: BTreeMap<(&'static str, u64), u64>,
    /// Processed events.
    pub events: u64,
    /// Packets sent.
    pub packets: u64,
    /// Corrupted frames that their checksum detected.
    pub frames_refused: u64,
    /// Crashes at sends: before or after, and the kind of message.
    pub send_crashes: BTreeMap<(&'static str, String), u64>,
    /// Starts of replicas, first ones included.
    pub starts: u64,
    /// Greetings that reached a member.
    pub handshakes: u64,
    /// Membership requests that were answered as done.
    pub changes_granted: u64,
    /// Machines without data that joined by themselves.
    pub admitted: u64,
    /// Members that stopped because they were removed.
    pub departed: u64,
    /// Torn batches that recovery found.
    pub torn: u64,
    /// Processes that stopped with an error: after corruption or a disk error, with a wrong
    /// directory, after a revert, or at data of a newer release.
    pub stopped: u64,
    /// Replicas whose damaged files were repaired.
    pub repaired: u64,
    /// Snapshots installed from peers.
    pub installed: u64,
    /// Snapshots saved.
    pub saved: u64,
    /// Acknowledged commands that were lost: only where a protocol may undo decisions.
    pub revoked: u64,
    /// Replicas of the core that report at the end that they cannot follow the others.
    pub estranged: u64,
    /// Reports that writes were lost because every member's volume was replaced by an older copy.
    pub accepted_losses: u64,
}

/// A simulated cluster.
pub struct World<S: Subject> {
    plan: Plan,
    now: Time,
    events: Events<Event<S>>,
    /// All machines, including lost and removed ones. Machine `n` is at index `n - 1`.
    nodes: Vec<SimMachine<S>>,
    network: Network,
    carriers: witness::Carriers,
    /// The time to transmit one byte: of a message at index 0, and of a snapshot chunk at index 1.
    /// Zero means unlimited bandwidth.
    time_per_byte: [Duration; 2],
    /// The number of connection attempts so far, which gives each attempt its ID.
    attempts: u64,
    membership: requests::Membership,
    /// The current machine at each address whose first machine was replaced. An address is named by
    /// the ID of its first machine.
    occupants: BTreeMap<NodeId, NodeId>,
    subject: S,
    clients: Clients<S>,
    /// The connection of each watcher, if it has one: the machine and its life.
    watchers: Vec<Option<(NodeId, u64)>>,
    ledger: Ledger,
    /// Whether members compare their histories, as they do in the server. It is off by default in
    /// experiments, because the extra commands and messages would distort their counts.
    compares_histories: bool,
    /// Whether a trial has begun a second history. Members are no longer compared with the ledger
    /// then.
    is_forked: bool,
    /// Whether restored members have another cluster ID than the rest.
    restore_changes_id: bool,
    /// Set in runs that copy the memory of a process.
    copier: Option<memory_copies::Copier<S>>,
    leaders: Leaders,
    rng: Rng,
    disk_rng: Rng,
    byzantine_rng: Rng,
    /// What each Byzantine replica remembers for later lies.
    memories: BTreeMap<NodeId, Memory>,
    heard_by_liars: SharedInbox,
    /// The effects of the flush in progress.
    effects: Effects<S::Machine>,
    /// The commands that the flush in progress has applied.
    trail: Vec<Applied>,
    recorder: Recorder,
    hash: u64,
    counts: Counts,
    coverage: Coverage,
    violation: Option<Violation>,
    /// The replicas that clients use; all if empty.
    reachable: Vec<NodeId>,
    calling: Calling,
    /// The number of the last packet sent.
    flights: u64,
    /// The time, the winner and the term of the last election.
    elected: Option<(Time, NodeId, u64)>,
    /// The previous leader.
    deposed: Option<NodeId>,
    /// The clients that become active after an election.
    election_clients: callers::ElectionClients,
    /// The decided position at the last check that no electable replica lacks a decided entry (see
    /// `foresight`).
    foresight_upto: Index,
    /// How many more times `foresight` runs its check. An election or a configuration change resets
    /// this budget.
    foresight_checks_left: u32,
    /// How often all faults were healed: zero during the safety phase. Faults and heals of an
    /// earlier epoch are ignored.
    epoch: u64,
    /// In the liveness phase: the replica to which each probing client writes.
    probes: BTreeMap<usize, NodeId>,
    /// The replicas that have answered their probe.
    probed: Vec<NodeId>,
    /// During a trial of slow state machines: the targets of the leadership transfers so far.
    successors: Option<Vec<NodeId>>,
    /// The operator of a long run.
    operator: Option<Operator>,
    /// The kind of an operator's last request: `Members` or `Transfer`.
    asked_for: Option<FaultKind>,
    /// The indices of the planned faults that wait for their cue, such as the next election.
    awaiting_cue: Vec<usize>,
    /// Partitions that end after the next election. Each has the index of its fault, the delay from
    /// the election to its end, and the cut links.
    partitions_until_election: Vec<(usize, Duration, Links)>,
    /// The number of packets sent of each kind.
    kinds_sent: sending::Kinds,
    manual: manual::ManualClients<S>,
    /// Sees every event, and changes none.
    observer: Option<Observer<S>>,
}

/// Whether clients begin new operations.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Calling {
    Yes,
    No,
    /// Only single writes, to find out which replicas reply.
    Probing,
}

impl<S: Subject<Config: Default>> World<S> {
    /// Creates a simulation at time zero.
    #[must_use]
    pub fn new(seed: u64, plan: Plan, recorder: Recorder) -> Self {
        World::with_config(&S::Config::default(), seed, plan, recorder)
    }
}

impl<S: Subject> World<S> {
    /// Creates a simulation at time zero, of a subject that needs a configuration.
    #[must_use]
    pub fn with_config(config: &S::Config, seed: u64, plan: Plan, recorder: Recorder) -> Self {
        let mut rng = Rng::new(seed);
        let network = Network::new(plan.rates, rng.fork());
        // Replicas can be compared position by position only if there is one order and it is final.
        let judging = match (plan.family.order(), plan.finality()) {
            (Order::Total, Finality::Certain) => Judging::Places,
            _ => Judging::Sets,
        };
        let mut clients = Clients::new(plan.clients, rng.fork());
        if plan.family.order() == Order::Causal
            && plan.family.sessions(&plan.options) == Sessions::Forgotten
        {
            clients.roaming = Roaming::AsSomebodyElse;
        }
        let time_per_chunk_byte = if plan.faults.has(FaultKind::Bandwidth) {
            plan.election * trials::SNAPSHOT_ELECTIONS / lives::BALLAST_BYTES as u32
        } else {
            Duration::ZERO
        };
        let mut world = World {
            now: Time::ZERO,
            events: Events::new(),
            nodes: Vec::new(),
            network,
            time_per_byte: [time_per_chunk_byte / 64, time_per_chunk_byte],
            attempts: 0,
            carriers: witness::Carriers::default(),
            membership: requests::Membership::founded_by(plan.nodes),
            occupants: BTreeMap::new(),
            clients,
            watchers: Vec::new(),
            subject: S::new(config, &plan),
            ledger: Ledger::new(judging),
            compares_histories: false,
            is_forked: false,
            restore_changes_id: false,
            copier: memory_copies::Copier::for_run(config, seed, &plan),
            leaders: Leaders::default(),
            disk_rng: rng.fork(),
            byzantine_rng: rng.fork(),
            memories: BTreeMap::new(),
            heard_by_liars: SharedInbox::default(),
            rng,
            effects: Effects::default(),
            trail: Vec::new(),
            recorder,
            hash: seed,
            counts: Counts::default(),
            coverage: Coverage::default(),
            violation: None,
            reachable: Vec::new(),
            calling: Calling::Yes,
            flights: 0,
            elected: None,
            deposed: None,
            election_clients: callers::ElectionClients::default(),
            foresight_upto: Index::ZERO,
            foresight_checks_left: 0,
            epoch: 0,
            probes: BTreeMap::new(),
            successors: None,
            probed: Vec::new(),
            operator: None,
            asked_for: None,
            awaiting_cue: Vec::new(),
            partitions_until_election: Vec::new(),
            kinds_sent: sending::Kinds::default(),
            manual: manual::ManualClients::default(),
            observer: None,
            plan,
        };
        world.schedule_first_events(judging);
        world
    }

    /// Creates the founders, and schedules their starts, the clients, the watchers and the faults.
    fn schedule_first_events(&mut self, judging: Judging) {
        for id in 1..=self.plan.nodes {
            self.add_machine(NodeId(id), JoinMethod::AtFirst);
            self.events.push(Time(self.rng.below(1_000_000)), Event::Start { node: NodeId(id) });
        }
        let founders = Members::of((1..=self.plan.nodes).map(NodeId));
        for id in founders.all() {
            self.introduce(id, &founders);
        }
        if self.has_requests() {
            self.events.push(Time::ZERO + self.plan.election, Event::Pings);
        }
        for client in 0..self.plan.clients {
            let at = Time::ZERO + self.clients.think(self.plan.think);
            self.events.push(at, Event::Call { client });
        }
        if judging == Judging::Places && self.plan.passers {
            self.election_clients = callers::ElectionClients::hired(&mut self.clients);
        }
        if judging == Judging::Places && self.subject.watchers().is_some() {
            for watcher in 0..self.plan.watchers {
                self.watchers.push(None);
                self.events.push(Time(2_000_000), Event::Watch { watcher });
            }
        }
        for (number, planned) in self.plan.planned.iter().enumerate() {
            self.events.push(planned.at, Event::Fault(number));
        }
    }

    /// The digest over all events: equal for equal seeds, on every machine.
    #[must_use]
    pub fn trace_hash(&self) -> u64 {
        self.hash
    }

    /// Adds a machine with an empty disk and a random clock, without starting its member.
    fn add_machine(&mut self, id: NodeId, joined: JoinMethod) {
        assert_eq!(id.0, self.nodes.len() as u64 + 1, "machines are numbered without gaps");
        let ppm = match self.plan.drift_ppm {
            0 => 0,
            most => self.rng.below(u64::from(most) + 1) as u32,
        };
        let origin = Time(self.rng.below(self.plan.family.clocks_apart().as_nanos() as u64));
        self.nodes.push(SimMachine {
            id,
            running: None,
            disk: SimDisk::new(self.disk_rng.next_u64()),
            life: 0,
            health: Health::Fine,
            clock: Clock::new(self.now, origin, ppm),
            paused_until: Time::ZERO,
            has_run: false,
            kept: DurableLog::default(),
            harmed: false,
            is_decayed: false,
            has_repair_news: false,
            sectors_lost: 0,
            failing: false,
            joined,
            address: id,
            known: KnownPeers::default(),
            has_published: false,
            level: if self.plan.older.contains(&id) {
                releases::OLDER_LEVEL
            } else {
                Level::CURRENT
            },
            is_rolled_back: false,
            commands: 0,
            first_number: 0,
            mounted: node::Mount::Own,
            revert: None,
            is_restored: false,
            is_forced: false,
            next_start: node::NextStart::Usual,
            is_silent: false,
            starting: None,
            distance: Duration::ZERO,
            replaces_itself: false,
            flights_void: 0,
            sends_left: None,
            end: End { loss: Loss::Everything, down: self.plan.election },
            slow: Duration::ZERO,
            slow_until: Time::ZERO,
            stuck_until: Time::ZERO,
            held_down: false,
            left: None,
            shown: Vector::default(),
            shown_upto: Index::ZERO,
            noted: AppliedNote::default(),
            promised: VecDeque::new(),
        });
    }

    fn node(&mut self, id: NodeId) -> &mut SimMachine<S> {
        &mut self.nodes[id.0 as usize - 1]
    }

    /// Counts an injected fault and adds it to the trace.
    fn record_fault(
        &mut self,
        node: Option<NodeId>,
        kind: FaultKind,
        lasts: FaultDuration,
        text: impl FnOnce() -> String,
    ) {
        *self.counts.faults.entry(kind).or_default() += 1;
        self.recorder.note(self.now, node, || TraceKind::Injected { kind, lasts, text: text() });
    }

    /// Records a violated property, which ends the run. Only the first is kept, since later ones
    /// may be its consequences.
    fn report_violation(&mut self, broken: Broken) {
        let (property, what) = broken;
        if self.violation.is_none() {
            self.recorder.note(self.now, None, || {
                TraceKind::Violated(format!("{property} is violated: {what}"))
            });
            self.violation = Some(Violation { property, what, at: self.now });
        }
    }

    /// Mixes a number into the trace hash.
    fn mix_into_hash(&mut self, number: u64) {
        self.hash = mix(self.hash, number);
    }

    /// Processes all events before `end`, unless a property is violated.
    fn run_until(&mut self, end: Time) {
        while self.violation.is_none() {
            let Some((at, event)) = self.events.pop(end) else { break };
            debug_assert!(at >= self.now, "time does not run backwards");
            self.now = at.max(self.now);
            self.counts.events += 1;
            self.mix_into_hash(at.0);
            self.handle_event(event);
            self.notify_observer();
            if self.events.is_flooded() {
                self.report_violation((
                    "termination",
                    "messages multiply without a bound".to_owned(),
                ));
            }
        }
        self.now = self.now.max(end);
    }

    fn handle_event(&mut self, event: Event<S>) {
        match event {
            Event::Arrive { flight, from, to, body } => self.arrive(flight, from, to, body),
            Event::Wake { node, life } => self.wake(node, life),
            Event::LogDone { node, life } => self.disk_done(node, life, Worker::Log),
            Event::SnapshotDone { node, life } => self.disk_done(node, life, Worker::Snapshot),
            Event::LogRetry { node, life } => self.try_for_room(node, life),
            Event::Mark { node, life } => self.mark(node, life),
            Event::Connection(step) => self.step_connection(step),
            Event::RepairStep { node, life } => self.repair_step(node, life),
            Event::Pings => self.ping(),
            Event::Watch { watcher } => self.watch(watcher),
            Event::Start { node } => self.start(node),
            Event::Call { client } => self.call(client),
            Event::GiveUp { client, turn } => self.give_up(client, turn),
            Event::Reaches { node, life, client, turn, ask } => {
                self.reach(node, life, (client, turn), ask)
            }
            Event::Fault(number) => self.fault_is_due(number),
            Event::Strike { number, node } => self.inject_fault(number, Some(node)),
            Event::Operator => self.run_operator_round(),
            Event::Applicant(step) => self.step_applicant(step),
            Event::Accident(step) => self.step_accident(step),
            Event::Revert(snapshot) => self.revert_among_faults(*snapshot),
            Event::Heal(heal) => self.apply_heal(heal),
            Event::Witness(step) => self.step_witness(*step),
        }
    }

    /// Passes an input to a running member and flushes it.
    fn with_member(&mut self, id: NodeId, input: impl FnOnce(&mut Member<S>, Time)) {
        let now = self.now;
        let node = self.node(id);
        let own = node.clock.shows(now);
        let Some(running) = &mut node.running else { return };
        input(&mut running.member, own);
        self.flush(id);
    }

    /// Returns when the pause of a machine's process ends; `None` if the process is down or not
    /// paused.
    fn paused(&mut self, id: NodeId) -> Option<Time> {
        let now = self.now;
        let node = self.node(id);
        (node.running.is_some() && node.paused_until > now).then_some(node.paused_until)
    }

    /// Handles a member's timer: ticks the member if it has work due, and otherwise sets the timer
    /// again.
    fn wake(&mut self, id: NodeId, life: u64) {
        if let Some(until) = self.paused(id) {
            self.events.push(turn_after_pause(until, Waits::Timer), Event::Wake { node: id, life });
            return;
        }
        let now = self.now;
        let node = self.node(id);
        let own = node.clock.shows(now);
        if node.life != life {
            return;
        }
        let Some(running) = &mut node.running else { return };
        if running.wake_at.is_some_and(|at| at > now) {
            return; // Another wake-up has replaced this one.
        }
        running.wake_at = None;
        if running.member.deadline().is_some_and(|deadline| deadline <= own)
            || running.member.has_background_work()
        {
            running.member.tick(own);
            self.flush(id);
        } else {
            self.ask_for_wake_up(id);
        }
    }

    /// Sets a member's timer to its next deadline, unless an earlier wake-up is scheduled.
    fn ask_for_wake_up(&mut self, id: NodeId) {
        let now = self.now;
        let node = &mut self.nodes[id.0 as usize - 1];
        let Some(running) = &mut node.running else { return };
        // Background work runs later than in the server, so that commands arrive while watchers
        // still lag or memory is still being freed.
        let background =
            running.member.has_background_work().then(|| now + self.plan.election / 20);
        let due = running.member.deadline().map(|deadline| node.clock.reaches(deadline));
        let Some(due) = due.into_iter().chain(background).min() else { return };
        // Time must advance, or a deadline in the past would cause an endless loop.
        let at = due.max(Time(now.0 + 1_000));
        if running.wake_at.is_none_or(|asked| at < asked) {
            running.wake_at = Some(at);
            self.events.push(at, Event::Wake { node: id, life: node.life });
            running.spins = if due <= now { running.spins + 1 } else { 0 };
        }
        if running.spins == SPINS_MAX {
            self.report_violation(("no busy loop", format!("{id:?} is always due at once")));
        }
    }
}

/// The number of wake-ups in a row that may be due at once. Reaching it is a violation, because a
/// real member would be in a busy loop.
const SPINS_MAX: u32 = 1000;

/// Events that wait at a paused machine.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Waits {
    Timer,
    Packets,
    Clients,
    Disk,
}

/// Returns when to process an event that has waited for the end of a pause at `until`.
///
/// A process that resumes finds everything ready at once, and may handle any kind of event first.
/// So each kind gets a delay of 0 to 3 µs, from two bits of a hash of `until`. The order within a
/// kind is kept.
fn turn_after_pause(until: Time, waits: Waits) -> Time {
    let shift = [0, 2, 4, 6][waits as usize];
    Time(until.0 + ((mix(1, until.0) >> shift) & 3) * 1_000)
}

/// A member's two disk workers, which run independently of each other.
#[derive(Clone, Copy)]
enum Worker {
    Log,
    Snapshot,
}
