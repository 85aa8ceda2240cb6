//! Swarm testing: each seed draws its own cluster and workload, with only some kinds of faults.
//!
//! "Swarm testing" (Groce et al., 2012): a test that may do everything at any time does most things
//! rarely. A seed here draws a *subset* of the allowed faults, then rates for each, a workload, a
//! disk, a network and the protocol's options; so some seeds are all crashes, some all partitions,
//! some nearly without faults.

use std::time::Duration;

use synod_core::{Described as _, NodeId, Order, Rng, Time};

pub use synod_node::Detection;
use synod_node::manages_members;

use crate::any_family::AnyFamily;
use crate::family::{Clocks, Family, Finality};
use crate::faults::{ACCIDENTS, Cue, FaultKind, FaultSet, Planned};
use crate::mutants;
use crate::network::{LinkOrder, Rates};
pub use crate::plan::{Changes, Plan, WORKLOADS};
use crate::schedule::{fault, schedule};
use crate::subject::Subject;

/// The options of a run.
#[derive(Clone, Debug)]
pub struct RunOptions {
    /// The number of replicas; `None`: drawn for each seed.
    pub nodes: Option<u64>,
    /// The kinds of faults that a seed may draw.
    pub faults: FaultSet,
    /// The length of the safety phase.
    pub safety: Duration,
    /// Options of the protocol by name, which override the drawn ones.
    pub options: Vec<(String, String)>,
    /// Keeps only the faults of the plan with these numbers; `None`: all. For shrinking and
    /// replaying.
    pub keep: Option<Vec<usize>>,
    /// The number of Byzantine replicas, which may exceed what the protocol tolerates, to test the
    /// oracles.
    pub liars: Option<usize>,
}

impl Default for RunOptions {
    fn default() -> Self {
        RunOptions {
            nodes: None,
            faults: FaultSet::all(),
            safety: Duration::from_secs(40),
            options: Vec::new(),
            keep: None,
            liars: None,
        }
    }
}

/// An invalid option of a run.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RunOptionsError {
    /// The protocol does not have this option or value.
    #[error("{protocol} has no option `{name}`, or not with the value `{value}`")]
    Option {
        /// The protocol.
        protocol: &'static str,
        /// The option.
        name: String,
        /// The value.
        value: String,
    },
    /// The given options contradict each other, or those that the seed has drawn.
    #[error("the options conflict in seed {seed}, which draws those that are not given: {cause}")]
    Conflict {
        /// The seed.
        seed: u64,
        /// The rule that they break.
        cause: String,
    },
    /// The protocol does not support this number of replicas.
    #[error("{protocol} cannot run on {nodes} replicas: {low} to {high} are possible")]
    Nodes {
        /// The protocol.
        protocol: &'static str,
        /// The requested number.
        nodes: u64,
        /// The fewest.
        low: u64,
        /// The most.
        high: u64,
    },
}

/// Draws the plan of a seed.
///
/// # Errors
/// If the options are invalid.
pub fn draw<S: Subject>(
    family: &'static dyn AnyFamily,
    seed: u64,
    wishes: &RunOptions,
) -> Result<Plan, RunOptionsError> {
    let mut rng = Rng::new(seed ^ 0x5eed_0f5e_ed0f);
    let possible = family.nodes();
    let nodes = match wishes.nodes {
        Some(nodes) if possible.contains(&nodes) => nodes,
        Some(nodes) => {
            let (low, high) = (*possible.start(), *possible.end());
            return Err(RunOptionsError::Nodes { protocol: family.name(), nodes, low, high });
        }
        None => usual_nodes(&mut rng, *possible.start(), *possible.end()),
    };
    let mut options = family.options(&mut rng.fork());
    let mut defect = None;
    for (name, value) in &wishes.options {
        if name == "mutant" && defect.is_none() {
            defect = mutants::named::<S>(value);
            if defect.is_some() {
                continue;
            }
        }
        if !family.protocol().set_option(&mut options, name, value) {
            let (name, value) = (name.clone(), value.clone());
            return Err(RunOptionsError::Option { protocol: family.name(), name, value });
        }
    }
    if let Some(cause) = family.protocol().conflict_of(&options) {
        return Err(RunOptionsError::Conflict { seed, cause });
    }
    let election = family.election_timeout(&options);

    // One seed in eight has no faults, one in eight has all; the others draw each kind with even
    // odds.
    let mood = rng.below(8);
    let mut faults = FaultSet::NONE;
    for kind in FaultKind::ALL.iter().filter(|kind| !kind.is_accident()) {
        let drawn = match mood {
            0 => false,
            // It excludes the loss of members, so it is not in every seed with all faults.
            _ if *kind == FaultKind::Decay => crate::machine::mix(3, seed).is_multiple_of(3),
            _ if *kind == FaultKind::ReadError => crate::machine::mix(3, seed).is_multiple_of(6),
            1 => true,
            _ if *kind == FaultKind::NearlyFull => crate::machine::mix(11, seed).is_multiple_of(4),
            _ => rng.chance(0.4),
        };
        if drawn && wishes.faults.has(*kind) {
            faults = faults.with(*kind);
        }
    }

    // Under proof of work, competing histories and lost disks are part of the protocol.
    if mood > 0 && wishes.liars.is_none() && family.finality(&options) != Finality::Probable {
        faults = with_accidents(faults, wishes.faults, seed);
    }
    let has_one_history =
        family.order() == Order::Total && family.finality(&options) == Finality::Certain;
    if !has_one_history {
        faults = faults.without(FaultKind::OlderRelease);
    }
    // Most clusters have their size from the start, so that all faults meet them at once.
    let is_grown = rng.chance(0.25) && wishes.nodes.is_none() || wishes.nodes == Some(1);
    if !(is_grown && family.protocol().properties.changes_members && family.order() == Order::Total)
    {
        faults = faults.without(FaultKind::Growth);
    }
    let nodes = if faults.has(FaultKind::Growth) { 1 } else { nodes };
    if !family.protocol().properties.is_repairable || nodes == 1 && !faults.has(FaultKind::Growth) {
        faults = faults.without(FaultKind::Decay);
    }
    if !family.protocol().properties.has_one_order {
        faults = faults.without(FaultKind::ReadError);
    }
    let is_requested = rng.chance(0.5) || faults.has(FaultKind::Growth);
    let mut older = victims(&mut rng.fork(), nodes, nodes as usize);
    older.truncate(
        rng.between(1, nodes) as usize * usize::from(faults.has(FaultKind::OlderRelease)),
    );

    let clocks = family.clocks(&options);
    if clocks != Clocks::Free {
        // No system's leases survive a pause or a clock jump: see the paper's own caveat.
        faults = faults.without(FaultKind::Jump);
    }
    // Every number is drawn whether it is needed or not: leaving a fault out must not change the
    // others.
    let drift_ppm = match clocks {
        Clocks::Free => rng.below(200_000) as u32,
        Clocks::Bounded(ppm) => rng.below(u64::from(ppm) + 1) as u32,
    };
    let drift_ppm = if faults.has(FaultKind::Drift) { drift_ppm } else { 0 };
    // One in four takes a snapshot after every decision, for example in the middle of a
    // configuration change.
    let snapshot_every = [1, 6, 60, 60][rng.below(4) as usize].min(rng.between(3, 60));
    let rates = network(&mut rng.fork(), faults, election);
    let slow = rng.between(1, 20);
    let victims = victims(&mut rng, nodes, family.protocol().properties.losses_max(nodes as usize));
    let liars_max = wishes.liars.unwrap_or(family.protocol().properties.liars_max(nodes as usize));
    let liars = if faults.has(FaultKind::Byzantine) || wishes.liars.is_some() {
        let mut liars = self::victims(&mut rng.fork(), nodes, liars_max);
        liars.truncate(if wishes.liars.is_some() {
            liars_max
        } else {
            rng.below(liars_max as u64 + 1) as usize
        });
        liars
    } else {
        Vec::new()
    };
    // Liars use up the faults that the protocol tolerates, so no other replica may be lost
    // permanently. And with configuration changes, a majority of the new members may be a minority
    // of the present ones.
    let victims =
        match (liars.is_empty(), faults.has(FaultKind::Members) || faults.has(FaultKind::Growth)) {
            // A repair may need an answer from every voter.
            _ if faults.has(FaultKind::Decay) || faults.has(FaultKind::ReadError) => liars.clone(),
            (true, false) if !faults.has_accident() => victims,
            _ => liars.clone(),
        };
    let mut plan = Plan {
        family,
        nodes,
        election,
        answer: family.answer_within(&options),
        faults,
        rates,
        calm: Rates::calm(election / 400, election / 400),
        disk: (Duration::from_micros(50 * slow), Duration::from_micros(400 * slow)),
        drift_ppm,
        snapshot_every: if faults.has(FaultKind::Snapshots) { snapshot_every } else { 2000 },
        applies_max: if rng.chance(0.2) { rng.between(1, 16) as usize } else { 8192 },
        clients: rng.between(1, 6) as usize,
        watchers: rng.below(4) as usize,
        think: Duration::from_millis(rng.between(5, 250)),
        // Clients with a short timeout ask often where there is no reply: a deposed leader then
        // gets reads until it steps down.
        patience: family.answer_within(&options) * [1, 2, 4, 4, 8][rng.below(5) as usize] / 2,
        keys: rng.between(1, 6),
        workload: rng.below(WORKLOADS as u64) as usize,
        loyal: rng.chance(0.5),
        passers: false,
        lurking: [0.0, 0.3, 0.6, 0.9][rng.below(4) as usize],
        operations_max: 3000,
        safety: wishes.safety,
        victims,
        liars,
        older,
        changes: if is_requested { Changes::Requested } else { Changes::Direct },
        is_automatic: is_requested
            && has_one_history
            && manages_members(&family.protocol().properties)
            && !seed.is_multiple_of(3),
        waits_for_leader: rng.chance(0.5),
        detection: [Detection::Off, Detection::Fixed, Detection::Adaptive, Detection::Adaptive]
            [rng.below(4) as usize],
        preferred: (1..=nodes).map(NodeId).filter(|_| rng.chance(0.1)).collect(),
        unsynced_bytes_max: if rng.chance(0.5) && faults.has(FaultKind::StuckDisk) {
            8 << 10
        } else {
            64 << 20
        },
        planned: Vec::new(),
        defect,
        options,
    };
    // A single client must have the cluster for itself in some seeds.
    plan.passers = plan.clients > 1;
    plan.planned = schedule(&mut rng.fork(), &plan);
    if let Some(keep) = &wishes.keep {
        let mut number = 0;
        plan.planned.retain(|_| {
            number += 1;
            keep.contains(&(number - 1))
        });
    }
    Ok(plan)
}

/// Adds accidents to one seed in five, or to most seeds if the members never change. They exclude
/// some faults: a member can be shown to have a wrong directory only by peers that have known it,
/// and have kept their own.
fn with_accidents(faults: FaultSet, allowed: FaultSet, seed: u64) -> FaultSet {
    let excluded = [
        FaultKind::Members,
        FaultKind::OlderRelease,
        FaultKind::Byzantine,
        FaultKind::ReadError,
        FaultKind::Decay,
        FaultKind::Wipe,
    ];
    let mut rng = Rng::new(crate::machine::mix(4, seed));
    let has_turn = rng.chance(0.2)
        || !allowed.has(FaultKind::Members)
            && !faults.has(FaultKind::Decay)
            && !faults.has(FaultKind::ReadError);
    let drawn =
        ACCIDENTS.into_iter().filter(|kind| rng.chance(0.6) && has_turn && allowed.has(*kind));
    let faults = drawn.fold(faults, FaultSet::with);
    if faults.has_accident() {
        excluded.into_iter().fold(faults, FaultSet::without)
    } else {
        faults
    }
}

fn usual_nodes(rng: &mut Rng, low: u64, high: u64) -> u64 {
    // With an even number, adding and removing one member give majorities that may not overlap.
    let sizes = [3, 3, 3, 5, 5, 1, 2, 4, 4, 7];
    sizes[rng.below(sizes.len() as u64) as usize].clamp(low, high)
}

fn victims(rng: &mut Rng, nodes: u64, count: usize) -> Vec<NodeId> {
    let mut all: Vec<NodeId> = (1..=nodes).map(NodeId).collect();
    for i in (1..all.len()).rev() {
        all.swap(i, rng.below(i as u64 + 1) as usize);
    }
    all.truncate(count);
    all
}

fn network(rng: &mut Rng, faults: FaultSet, election: Duration) -> Rates {
    let mut rates = Rates::calm(election / 400, election / 400);
    let (step, doublings) = (20 + rng.below(200) as u32, rng.between(3, 8) as u32);
    let cube = |share: f64| share * share * share;
    let mut share = |kind: FaultKind, max: f64| {
        let drawn = rng.unit() * max;
        if faults.has(kind) { drawn } else { 0.0 }
    };
    // Mostly little: with two in five lost for a whole run, hardly anything is decided.
    rates.loss = cube(share(FaultKind::Loss, 1.0)) * 0.4;
    rates.duplication = share(FaultKind::Duplicate, 0.5);
    rates.corruption = share(FaultKind::Corrupt, 0.02);
    rates.encoded = 0.02 + share(FaultKind::Corrupt, 0.2);
    if faults.has(FaultKind::Delay) {
        rates.delay_step = election / step;
        rates.doublings_max = doublings;
    }
    if faults.has(FaultKind::Reorder) {
        rates.order = LinkOrder::Free;
    }
    rates
}

/// The plan of a long run: a wide-area cluster of three, with every kind of fault at `pace` on
/// average.
///
/// Heartbeats of 1 s and election timeouts of 10 to 20 s suit a cluster across continents; one
/// packet in a thousand is lost, one duplicated, one in ten thousand corrupted. Disks are corrupted
/// at a tenth of the pace, each time on one machine.
///
/// # Errors
/// If the protocol does not support the options.
pub fn long_life<S: Subject>(
    family: &'static dyn AnyFamily,
    seed: u64,
    span: Duration,
    pace: Duration,
) -> Result<Plan, RunOptionsError> {
    let slow = [
        ("election_timeout", "10s"),
        ("election_jitter", "10s"),
        ("heartbeat", "1s"),
        ("view_timeout", "10s"),
        ("backup_timeout", "10s"),
        ("disk_stuck_after", "20s"),
        ("pre_vote", "on"),
        ("check_quorum", "on"),
        ("lease_reads", "off"),
    ];
    let mut scratch = family.options(&mut Rng::new(seed));
    let slow =
        slow.iter().filter(|(name, value)| family.protocol().set_option(&mut scratch, name, value));
    let wishes = RunOptions {
        nodes: Some(3.clamp(*family.nodes().start(), *family.nodes().end())),
        faults: FaultSet::NONE,
        safety: span,
        options: slow.map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect(),
        ..RunOptions::default()
    };
    let mut plan = draw::<S>(family, seed, &wishes)?;
    let for_short_runs = [
        FaultKind::Byzantine,
        FaultKind::Bandwidth,
        FaultKind::NearlyFull,
        FaultKind::Growth,
        FaultKind::OlderRelease,
        FaultKind::Decay,
        FaultKind::ReadError,
    ];
    plan.faults =
        for_short_runs.into_iter().chain(ACCIDENTS).fold(FaultSet::all(), FaultSet::without);
    plan.changes = Changes::Direct;
    plan.is_automatic = manages_members(&family.protocol().properties)
        && family.finality(&plan.options) == Finality::Certain;
    // Beats would multiply the events of a year.
    plan.detection = Detection::Off;
    plan.rates = Rates::calm(Duration::from_millis(20), Duration::from_millis(10));
    (plan.rates.loss, plan.rates.duplication, plan.rates.corruption) = (0.001, 0.001, 0.0001);
    (plan.rates.doublings_max, plan.rates.encoded) = (6, 0.01);
    plan.calm = plan.rates;
    plan.drift_ppm = 200;
    plan.snapshot_every = 1000;
    plan.applies_max = 8192;
    (plan.clients, plan.watchers, plan.keys, plan.workload) = (4, 1, 6, 0);
    (plan.patience, plan.loyal, plan.passers) = (plan.election * 4, false, false);
    plan.think = Duration::from_secs(120);
    plan.operations_max = usize::MAX;
    plan.victims = (1..=plan.nodes).map(NodeId).collect();
    let mut rng = Rng::new(seed ^ 0x1009_11fe);
    plan.planned.clear();
    for kind in plan.faults.kinds() {
        let mut rng = rng.fork();
        let harms = matches!(
            kind,
            FaultKind::Rot
                | FaultKind::Misdirect
                | FaultKind::Stale
                | FaultKind::Wipe
                | FaultKind::ZeroedEnd
        );
        let pace = if harms { pace * 10 } else { pace };
        let mut at = Time::ZERO;
        loop {
            at = at + rng.span(Duration::ZERO, pace * 2);
            if at.since(Time::ZERO) >= span {
                break;
            }
            if let Some(fault) = fault(kind, &mut rng, &plan) {
                plan.planned.push(Planned {
                    at,
                    cue: Cue::Clock,
                    after: Duration::ZERO,
                    kind,
                    fault,
                });
            }
        }
    }
    plan.planned.sort_by_key(|planned| planned.at);
    Ok(plan)
}
