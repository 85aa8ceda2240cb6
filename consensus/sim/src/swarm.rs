//! Swarm testing: each seed draws its own cluster and workload, with only some kinds of faults.
//!
//! "Swarm testing" (Groce et al., 2012): a test that may do everything at any time does most things
//! rarely. A seed here draws a *subset* of the allowed faults, then rates for each, a workload, a
//! disk, a network and the protocol's options; so some seeds are all crashes, some all partitions,
//! some nearly without faults.
//!
//! A seed must always give the same plan, or a reported failure cannot be replayed. Adding,
//! removing or reordering a draw from `rng` changes every later draw. That is why some numbers are
//! drawn and then discarded, and why some choices use a hash of the seed instead.

use std::time::Duration;

use synod_core::{AnyOptions, NodeId, Order, Rng, Time};

pub use synod_node::Detection;
use synod_node::manages_members;

use crate::any_family::AnyFamily;
use crate::family::{Clocks, Finality};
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
    /// Whether the cluster begins as two members with a witness.
    pub has_witness: bool,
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
            has_witness: false,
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
    /// A witness was requested for a cluster that cannot use one.
    #[error("a witness needs the protocol raft, and two members")]
    Witness,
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
    // The world's generator starts from the plain seed. The constant gives the plan other numbers.
    let mut rng = Rng::new(seed ^ 0x5eed_0f5e_ed0f);
    let possible = family.nodes();
    if wishes.has_witness
        && (family.name() != "raft" || wishes.nodes.is_some_and(|nodes| nodes != 2))
    {
        return Err(RunOptionsError::Witness);
    }
    let wanted_nodes = if wishes.has_witness { Some(2) } else { wishes.nodes };
    let nodes = match wanted_nodes {
        Some(nodes) if possible.contains(&nodes) => nodes,
        Some(nodes) => {
            let low = *possible.start();
            let high = *possible.end();
            return Err(RunOptionsError::Nodes { protocol: family.name(), nodes, low, high });
        }
        None => usual_nodes(&mut rng, *possible.start(), *possible.end()),
    };
    let mut options = family.options(&mut rng.fork());
    let defect = override_options::<S>(family, &mut options, &wishes.options)?;
    if let Some(cause) = family.protocol().conflict_of(&options) {
        return Err(RunOptionsError::Conflict { seed, cause });
    }
    let properties = &family.protocol().properties;
    let election = family.election_timeout(&options);

    let intensity = Intensity::draw(&mut rng);
    let mut faults = draw_fault_kinds(&mut rng, intensity, wishes.faults, seed);

    // Under proof of work, competing histories and lost disks are part of the protocol.
    let forks_by_design = family.finality(&options) == Finality::Probable;
    if intensity != Intensity::Calm && wishes.liars.is_none() && !forks_by_design {
        faults = with_accidents(faults, wishes.faults, seed);
    }
    if wishes.has_witness && intensity != Intensity::Calm {
        faults = with_witness_faults(faults, wishes.faults, seed);
    }
    let has_one_history =
        family.order() == Order::Total && family.finality(&options) == Finality::Certain;
    if !has_one_history {
        faults = faults.without(FaultKind::OlderRelease);
    }
    // Most clusters have their size from the start, so that all faults meet them at once.
    let drew_growth = rng.chance(0.25);
    let starts_alone = match wanted_nodes {
        Some(nodes) => nodes == 1,
        None => drew_growth,
    };
    let can_grow = properties.changes_members && family.order() == Order::Total;
    if !starts_alone || !can_grow {
        faults = faults.without(FaultKind::Growth);
    }
    let grows = faults.has(FaultKind::Growth);
    let nodes = if grows { 1 } else { nodes };
    // Decay is repaired from the copy of a peer.
    let stays_alone = nodes == 1 && !grows;
    if !properties.is_repairable || stays_alone {
        faults = faults.without(FaultKind::Decay);
    }
    if !properties.is_repairable {
        faults = faults.without(FaultKind::CombinedDamage);
    }
    if !properties.has_one_order {
        faults = faults.without(FaultKind::ReadError);
    }
    // Only the node knows which changes a witness allows.
    let is_requested = rng.chance(0.5) || grows || wishes.has_witness;
    let mut older = pick_nodes(&mut rng.fork(), nodes, nodes as usize);
    older.truncate(rng.between(1, nodes) as usize);
    if !faults.has(FaultKind::OlderRelease) {
        older.clear();
    }

    let clocks = family.clocks(&options);
    if clocks != Clocks::Free {
        // A clock jump would exceed the drift that the protocol tolerates, and could break a lease
        // without any bug.
        faults = faults.without(FaultKind::Jump);
    }
    // Every number is drawn whether it is needed or not: leaving a fault out must not change the
    // others.
    let drift_ppm = match clocks {
        Clocks::Free => rng.below(200_000) as u32,
        Clocks::Bounded(ppm) => rng.below(u64::from(ppm) + 1) as u32,
    };
    let drift_ppm = if faults.has(FaultKind::Drift) { drift_ppm } else { 0 };
    // One seed in four takes a snapshot after every decision, for example in the middle of a
    // configuration change.
    let snapshot_every = [1, 6, 60, 60][rng.below(4) as usize].min(rng.between(3, 60));
    let rates = draw_network(&mut rng.fork(), faults, election);
    let disk_slowness = rng.between(1, 20);
    let expendable = pick_nodes(&mut rng, nodes, properties.losses_max(nodes as usize));
    let liars = match wishes.liars {
        Some(count) => pick_nodes(&mut rng.fork(), nodes, count),
        None if faults.has(FaultKind::Byzantine) => {
            let liars_max = properties.liars_max(nodes as usize);
            let mut liars = pick_nodes(&mut rng.fork(), nodes, liars_max);
            liars.truncate(rng.below(liars_max as u64 + 1) as usize);
            liars
        }
        None => Vec::new(),
    };
    // Liars use up the faults that the protocol tolerates, so no other replica may be lost
    // permanently.
    let victims =
        if liars.is_empty() && allows_permanent_loss(faults) { expendable } else { liars.clone() };

    // The fields are drawn in the order in which they are written here.
    let mut plan = Plan {
        family,
        nodes,
        election,
        answer: family.answer_within(&options),
        faults,
        rates,
        calm: Rates::calm(election / 400, election / 400),
        disk: (
            Duration::from_micros(50 * disk_slowness),
            Duration::from_micros(400 * disk_slowness),
        ),
        drift_ppm,
        snapshot_every: if faults.has(FaultKind::Snapshots) { snapshot_every } else { 2000 },
        applies_max: if rng.chance(0.2) { rng.between(1, 16) as usize } else { 8192 },
        clients: rng.between(1, 6) as usize,
        watchers: rng.below(4) as usize,
        think: Duration::from_millis(rng.between(5, 250)),
        // With a short timeout, clients often retry at a replica that does not answer. A deposed
        // leader then gets reads until it steps down.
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
            && manages_members(properties)
            && !seed.is_multiple_of(3),
        waits_for_leader: rng.chance(0.5),
        detection: [Detection::Off, Detection::Fixed, Detection::Adaptive, Detection::Adaptive]
            [rng.below(4) as usize],
        preferred: draw_preferred_leaders(&mut rng, nodes),
        unsynced_bytes_max: if rng.chance(0.5) && faults.has(FaultKind::StuckDisk) {
            8 << 10
        } else {
            64 << 20
        },
        witness_delay: wishes.has_witness.then(|| rng.span(election / 400, election / 20)),
        planned: Vec::new(),
        defect,
        options,
    };
    // A seed with one client gets no extra clients after elections, so that some runs have no
    // concurrent clients.
    plan.passers = plan.clients > 1;
    plan.planned = schedule(&mut rng.fork(), &plan);
    if let Some(keep) = &wishes.keep {
        let numbered = std::mem::take(&mut plan.planned).into_iter().enumerate();
        let kept = numbered.filter(|(number, _)| keep.contains(number));
        plan.planned = kept.map(|(_, planned)| planned).collect();
    }
    Ok(plan)
}

/// Replaces drawn options by those that the user has given. Returns the requested mutant if it
/// belongs to a layer other than the protocol, because the protocol's options cannot hold such a
/// mutant.
fn override_options<S: Subject>(
    family: &'static dyn AnyFamily,
    options: &mut AnyOptions,
    given: &[(String, String)],
) -> Result<Option<&'static str>, RunOptionsError> {
    let mut mutant = None;
    for (name, value) in given {
        if name == "mutant" && mutant.is_none() {
            mutant = mutants::named::<S>(value);
            if mutant.is_some() {
                continue;
            }
        }
        let is_accepted = family.protocol().set_option(options, name, value);
        if !is_accepted {
            return Err(RunOptionsError::Option {
                protocol: family.name(),
                name: name.clone(),
                value: value.clone(),
            });
        }
    }
    Ok(mutant)
}

/// How many kinds of faults a seed has.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Intensity {
    /// The seed has no faults.
    Calm,
    /// The seed has a random subset of the kinds.
    Mixed,
    /// The seed has nearly all kinds.
    Full,
}

impl Intensity {
    fn draw(rng: &mut Rng) -> Intensity {
        match rng.below(8) {
            0 => Intensity::Calm,
            1 => Intensity::Full,
            _ => Intensity::Mixed,
        }
    }
}

/// Draws the kinds of faults of a seed, except for accidents. A kind is drawn even if it is not
/// `allowed`, so that forbidding one kind does not change the choice of the others.
fn draw_fault_kinds(rng: &mut Rng, intensity: Intensity, allowed: FaultSet, seed: u64) -> FaultSet {
    let mut faults = FaultSet::NONE;
    for kind in
        FaultKind::ALL.iter().copied().filter(|kind| !kind.is_accident() && !kind.needs_witness())
    {
        let is_drawn = match (intensity, kind) {
            // This trial replaces all others, so few seeds have it, unless it is one of a few kinds
            // that were asked for.
            (_, FaultKind::CombinedDamage) => {
                let is_named = allowed.kinds().count() < FaultKind::ALL.len() / 2;
                is_named || crate::machine::mix(12, seed).is_multiple_of(12)
            }
            (Intensity::Calm, _) => false,
            // These two kinds rule out the permanent loss of members, so even a full seed may lack
            // them. They share one hash, so only a third of the seeds has either.
            (_, FaultKind::Decay) => crate::machine::mix(3, seed).is_multiple_of(3),
            (_, FaultKind::ReadError) => crate::machine::mix(3, seed).is_multiple_of(6),
            (Intensity::Full, _) => true,
            (Intensity::Mixed, FaultKind::NearlyFull) => {
                crate::machine::mix(11, seed).is_multiple_of(4)
            }
            (Intensity::Mixed, _) => rng.chance(0.4),
        };
        if is_drawn && allowed.has(kind) {
            faults = faults.with(kind);
        }
    }
    faults
}

/// Returns whether a run with these faults may also destroy the disks of honest replicas.
fn allows_permanent_loss(faults: FaultSet) -> bool {
    // A repair may need an answer from every voter.
    let needs_repairs = faults.has(FaultKind::Decay) || faults.has(FaultKind::ReadError);
    // A minority of the present members may be a majority of a later configuration.
    let changes_members = faults.has(FaultKind::Members) || faults.has(FaultKind::Growth);
    !needs_repairs && !changes_members && !faults.has_accident()
}

fn draw_preferred_leaders(rng: &mut Rng, nodes: u64) -> Vec<NodeId> {
    let mut preferred = Vec::new();
    for id in 1..=nodes {
        if rng.chance(0.1) {
            preferred.push(NodeId(id));
        }
    }
    preferred
}

/// Adds accidents with data directories to about one seed in five, or to most seeds if the fault
/// `members` is not allowed.
///
/// A seed with accidents loses the `excluded` kinds. A wrong directory can be detected only by
/// peers that have known the member, and have kept their own data.
fn with_accidents(mut faults: FaultSet, allowed: FaultSet, seed: u64) -> FaultSet {
    let excluded = [
        FaultKind::Members,
        FaultKind::OlderRelease,
        FaultKind::Byzantine,
        FaultKind::ReadError,
        FaultKind::Decay,
        FaultKind::Wipe,
    ];
    let mut rng = Rng::new(crate::machine::mix(4, seed));
    let needs_repairs = faults.has(FaultKind::Decay) || faults.has(FaultKind::ReadError);
    let displaces_little = !allowed.has(FaultKind::Members) && !needs_repairs;
    let may_have_accidents = rng.chance(0.2) || displaces_little;
    for kind in ACCIDENTS {
        let is_drawn = rng.chance(0.6);
        if is_drawn && may_have_accidents && allowed.has(kind) {
            faults = faults.with(kind);
        }
    }
    if faults.has_accident() {
        excluded.into_iter().fold(faults, FaultSet::without)
    } else {
        faults
    }
}

/// Adds a random subset of the witness's faults.
fn with_witness_faults(mut faults: FaultSet, allowed: FaultSet, seed: u64) -> FaultSet {
    let mut rng = Rng::new(crate::machine::mix(12, seed));
    for kind in FaultKind::ALL.iter().copied().filter(|kind| kind.needs_witness()) {
        if rng.chance(0.4) && allowed.has(kind) {
            faults = faults.with(kind);
        }
    }
    faults
}

/// Draws a cluster size from `low` to `high`, with a bias towards the sizes that people deploy.
fn usual_nodes(rng: &mut Rng, low: u64, high: u64) -> u64 {
    // Even sizes are included because adding one member and removing another then give majorities
    // that need not overlap.
    let sizes = [3, 3, 3, 5, 5, 1, 2, 4, 4, 7];
    sizes[rng.below(sizes.len() as u64) as usize].clamp(low, high)
}

/// Picks `count` of the replicas `1..=nodes` at random. The number of draws does not depend on
/// `count`.
fn pick_nodes(rng: &mut Rng, nodes: u64, count: usize) -> Vec<NodeId> {
    let mut all: Vec<NodeId> = (1..=nodes).map(NodeId).collect();
    for i in (1..all.len()).rev() {
        all.swap(i, rng.below(i as u64 + 1) as usize);
    }
    all.truncate(count);
    all
}

/// Draws the network of the safety phase. Its delays are proportional to the election timeout.
fn draw_network(rng: &mut Rng, faults: FaultSet, election: Duration) -> Rates {
    let mut rates = Rates::calm(election / 400, election / 400);
    let steps_per_election = 20 + rng.below(200) as u32;
    let doublings = rng.between(3, 8) as u32;
    let cube = |share: f64| share * share * share;
    let mut share = |kind: FaultKind, max: f64| {
        let drawn = rng.unit() * max;
        if faults.has(kind) { drawn } else { 0.0 }
    };
    // The cube makes most rates small. With 40 % loss for a whole run, hardly anything is decided.
    rates.loss = cube(share(FaultKind::Loss, 1.0)) * 0.4;
    rates.duplication = share(FaultKind::Duplicate, 0.5);
    rates.corruption = share(FaultKind::Corrupt, 0.02);
    rates.encoded = 0.02 + share(FaultKind::Corrupt, 0.2);
    if faults.has(FaultKind::Delay) {
        rates.delay_step = election / steps_per_election;
        rates.doublings_max = doublings;
    }
    if faults.has(FaultKind::Reorder) {
        rates.order = LinkOrder::Free;
    }
    rates
}

/// Returns the plan of a long run: a wide-area cluster of three, or of the protocol's minimum size.
/// `pace` is the mean time between two faults of one kind. Accidents and the kinds in
/// `for_short_runs` are left out.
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
    duration: Duration,
    pace: Duration,
) -> Result<Plan, RunOptionsError> {
    let wide_area_options = [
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
    // Each protocol knows only some of these options, and `draw` would refuse the others.
    let mut scratch = family.options(&mut Rng::new(seed));
    let mut options = Vec::new();
    for (name, value) in wide_area_options {
        let is_known = family.protocol().set_option(&mut scratch, name, value);
        if is_known {
            options.push((name.to_owned(), value.to_owned()));
        }
    }
    let wishes = RunOptions {
        nodes: Some(3.clamp(*family.nodes().start(), *family.nodes().end())),
        faults: FaultSet::NONE,
        safety: duration,
        options,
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
        FaultKind::CombinedDamage,
    ];
    plan.faults = for_short_runs
        .into_iter()
        .chain(ACCIDENTS)
        .chain(FaultSet::all().kinds().filter(|kind| kind.needs_witness()))
        .fold(FaultSet::all(), FaultSet::without);
    if family.clocks(&plan.options) != Clocks::Free {
        // As in `draw`: a jump would break the bound on clocks that the protocol assumes.
        plan.faults = plan.faults.without(FaultKind::Jump);
    }
    plan.changes = Changes::Direct;
    plan.is_automatic = manages_members(&family.protocol().properties)
        && family.finality(&plan.options) == Finality::Certain;
    // The messages of the failure detector would multiply the events of a year.
    plan.detection = Detection::Off;
    plan.rates = Rates::calm(Duration::from_millis(20), Duration::from_millis(10));
    plan.rates.loss = 0.001;
    plan.rates.duplication = 0.001;
    plan.rates.corruption = 0.0001;
    plan.rates.doublings_max = 6;
    plan.rates.encoded = 0.01;
    plan.calm = plan.rates;
    plan.drift_ppm = 200;
    plan.snapshot_every = 1000;
    plan.applies_max = 8192;
    plan.clients = 4;
    plan.watchers = 1;
    plan.keys = 6;
    plan.workload = 0;
    plan.patience = plan.election * 4;
    plan.loyal = false;
    plan.passers = false;
    plan.think = Duration::from_secs(120);
    plan.operations_max = usize::MAX;
    plan.victims = (1..=plan.nodes).map(NodeId).collect();
    plan.planned = schedule_long_run(&mut Rng::new(seed ^ 0x1009_11fe), &plan, pace);
    Ok(plan)
}

/// Draws the faults of a long run, in the order of time. `pace` is the mean time between two faults
/// of one kind.
fn schedule_long_run(rng: &mut Rng, plan: &Plan, pace: Duration) -> Vec<Planned> {
    let mut planned = Vec::new();
    for kind in plan.faults.kinds() {
        let mut rng = rng.fork();
        let damages_disk = matches!(
            kind,
            FaultKind::Rot
                | FaultKind::Misdirect
                | FaultKind::Stale
                | FaultKind::Wipe
                | FaultKind::ZeroedEnd
        );
        let pace = if damages_disk { pace * 10 } else { pace };
        let mut at = Time::ZERO;
        loop {
            at = at + rng.span(Duration::ZERO, pace * 2);
            if at.since(Time::ZERO) >= plan.safety {
                break;
            }
            if let Some(fault) = fault(kind, &mut rng, plan) {
                planned.push(Planned { at, cue: Cue::Clock, after: Duration::ZERO, kind, fault });
            }
        }
    }
    planned.sort_by_key(|planned| planned.at);
    planned
}
