//! Draws the single faults of a plan: their times, cues, targets and durations.
//!
//! A *cue* is an event, such as the next election, for which a fault waits after its planned time.
//! Most durations are proportional to the election timeout, so that they suit any protocol options.

use std::time::Duration;

use synod_core::{Rng, Time};

use crate::disk::{Call, Damage, Effect, Loss, Trap};
use crate::faults::{Cue, Fault, FaultKind, Packets, Planned, Side, Target, Until};
use crate::partition::Shape;
use crate::plan::Plan;

/// The events for which a fault may wait. A cue is listed several times to make it more likely.
const CUES: [Cue; 10] = [
    Cue::Lead,
    Cue::Lead,
    Cue::Lead,
    Cue::Snapshot,
    Cue::Members,
    Cue::Members,
    Cue::Apart,
    Cue::Apart,
    Cue::Asked,
    Cue::Asked,
];

/// Draws the times of the faults: each kind at its own rate, over the whole safety phase.
pub(crate) fn schedule(rng: &mut Rng, plan: &Plan) -> Vec<Planned> {
    let mut planned = Vec::new();
    for kind in FaultKind::ALL.iter().copied() {
        // Each kind has its own generator. Most kinds fork it even if they are unused, so that
        // leaving a kind out does not move the faults of the others. Changing the exceptions would
        // change the plans of existing seeds.
        let forks_only_if_used = kind.is_accident()
            || kind.needs_witness()
            || kind == FaultKind::CombinedDamage
            || matches!(kind, FaultKind::Decay | FaultKind::ReadError | FaultKind::NearlyFull);
        if forks_only_if_used && !plan.faults.has(kind) {
            continue;
        }
        let mut rng = rng.fork();
        if !plan.faults.has(kind) {
            continue;
        }
        let pace = draw_pace(kind, &mut rng, plan);
        let mut at = Time::ZERO + pace / 2;
        loop {
            at = at + rng.span(pace / 8, pace * 2);
            if at.since(Time::ZERO) >= plan.safety {
                break;
            }
            let waits_for_cue = rng.chance(plan.lurking) && kind != FaultKind::Growth;
            let cue = CUES[rng.below(CUES.len() as u64) as usize];
            let after = draw_delay_after_cue(&mut rng, plan.election);
            if let Some(fault) = fault(kind, &mut rng, plan) {
                let (cue, after) =
                    if waits_for_cue { (cue, after) } else { (Cue::Clock, Duration::ZERO) };
                planned.push(Planned { at, cue, after, kind, fault });
            }
        }
    }
    if plan.faults.has(FaultKind::Partition) && plan.lurking > 0.0 {
        planned.extend(partitions_during_changes(rng, &planned, plan.election));
    }
    planned.sort_by_key(|planned| planned.at);
    planned
}

/// Draws the typical time between two faults of one kind.
fn draw_pace(kind: FaultKind, rng: &mut Rng, plan: &Plan) -> Duration {
    let mut pace = plan.election * (1 + rng.below(16) as u32);
    // Faults with many variants, or that only matter in combination, are more frequent.
    if matches!(
        kind,
        FaultKind::CrashPoint | FaultKind::Members | FaultKind::Transfer | FaultKind::Rot
    ) {
        pace /= 2;
    }
    match kind {
        FaultKind::Rollback | FaultKind::LateMount | FaultKind::Revert => {
            (pace / 4).min(plan.safety / 6)
        }
        FaultKind::Growth => plan.election,
        // These do little harm by themselves, and must overlap other faults.
        FaultKind::WitnessSlow | FaultKind::WitnessLoss | FaultKind::WitnessLate => pace,
        FaultKind::Decay | FaultKind::ReadError => pace.min(plan.safety / 4),
        FaultKind::Members | FaultKind::Transfer | FaultKind::OlderRelease => pace,
        _ => {
            // The more kinds a seed has, the rarer each is: a cluster that never decides anything
            // reveals few bugs.
            let crowding = (plan.faults.kinds().filter(|kind| !kind.needs_witness()).count()
                as u32)
                .saturating_sub(4)
                .max(4);
            pace * crowding / 4
        }
    }
}

/// Draws the time from a cue to its fault. Half of the delays are zero, so that the fault strikes
/// while the messages of the cue are still in flight.
fn draw_delay_after_cue(rng: &mut Rng, election: Duration) -> Duration {
    rng.span(Duration::ZERO, election / 10).saturating_sub(election / 20)
}

/// Draws a [`Fault::LeaveOut`] for about half of the planned configuration changes and transfers of
/// leadership, so that some member does not learn the result.
fn partitions_during_changes(
    rng: &mut Rng,
    planned: &[Planned],
    election: Duration,
) -> Vec<Planned> {
    let mut partitions = Vec::new();
    for change in planned {
        if !matches!(change.kind, FaultKind::Members | FaultKind::Transfer) {
            continue;
        }
        let after = draw_delay_after_cue(rng, election);
        let fault = Fault::LeaveOut { lasts: rng.span(election / 2, election * 4) };
        // The partition must already wait for its cue when the change is requested.
        let at = Time(change.at.0.saturating_sub(1));
        let waits_for_new_members = change.kind == FaultKind::Members && rng.chance(0.4);
        let cue = if waits_for_new_members { Cue::Members } else { Cue::Asked };
        if rng.chance(0.5) {
            partitions.push(Planned { at, cue, after, kind: FaultKind::Partition, fault });
        }
    }
    partitions
}

/// Draws one of the replicas that may lose their disk permanently, if the plan has any.
fn draw_victim(rng: &mut Rng, plan: &Plan) -> Option<Target> {
    if plan.victims.is_empty() {
        return None;
    }
    let index = rng.below(plan.victims.len() as u64) as usize;
    Some(Target::Node(plan.victims[index]))
}

/// Draws one fault of this kind. Returns `None` if the kind is not a scheduled event (packet loss,
/// for example, is a rate of the network), or if it destroys data and the plan has no victim.
pub(crate) fn fault(kind: FaultKind, rng: &mut Rng, plan: &Plan) -> Option<Fault> {
    let election = plan.election;
    let target =
        if rng.chance(0.4) { Target::Leader(rng.next_u64()) } else { Target::Any(rng.next_u64()) };
    // Some processes restart before their peers notice, with their old messages still in flight.
    let down = if rng.chance(0.3) {
        rng.span(election / 400, election / 20)
    } else {
        rng.span(election / 20, election * 3)
    };
    let lasts = if rng.chance(0.2) {
        rng.span(election * 3, election * 12)
    } else {
        rng.span(election / 10, election * 5)
    };
    let draw = rng.next_u64();
    let loss = Loss::ALL[rng.below(Loss::ALL.len() as u64) as usize];
    // The downtime after a disk fault has a minimum. Otherwise a member whose disk fails at every
    // start would restart in a tight loop.
    let repair = down.max(election / 2);
    let harm = |rng: &mut Rng, damage| {
        Some(Fault::Harm { target: draw_victim(rng, plan)?, damage, down: repair })
    };
    match kind {
        FaultKind::Partition => {
            let shape = Shape::ALL[rng.below(Shape::ALL.len() as u64) as usize];
            let until = if rng.chance(0.3) { Until::Lead } else { Until::Clock };
            Some(Fault::Partition { shape, lasts, until, draw })
        }
        FaultKind::Clog => Some(Fault::Clog { draw, lasts }),
        FaultKind::Kill => Some(Fault::Kill { target, down }),
        FaultKind::Power => Some(Fault::Power { target, loss, down }),
        FaultKind::Blackout => Some(Fault::Blackout { loss, down }),
        FaultKind::CrashPoint if rng.chance(0.5) => {
            let side = if rng.chance(0.5) { Side::Before } else { Side::After };
            let loss = rng.chance(0.5).then_some(loss);
            let (packets, skip) = if rng.chance(0.5) {
                (Packets::Rare, rng.below(4))
            } else {
                (Packets::Any, rng.below(30))
            };
            Some(Fault::CrashAtSend { target, side, packets, skip, loss, down })
        }
        FaultKind::CrashPoint => {
            let effect = if rng.chance(0.5) { Effect::CutBefore } else { Effect::CutAfter };
            Some(Fault::CrashAtDisk { target, trap: trap(rng, effect), loss, down })
        }
        FaultKind::Pause => {
            // Some pauses end before the peers notice, shortly before or after a lease expires.
            let short = rng.span(election / 20, election);
            Some(Fault::Pause { target, lasts: if rng.chance(0.4) { short } else { lasts } })
        }
        FaultKind::Jump => {
            Some(Fault::Jump { target, by: rng.span(election / 10, Duration::from_secs(3600)) })
        }
        FaultKind::SlowDisk => {
            Some(Fault::SlowDisk { target, extra: rng.span(election / 100, election * 2), lasts })
        }
        FaultKind::StuckDisk => Some(Fault::StuckDisk { target, lasts }),
        FaultKind::FullDisk => Some(Fault::FullDisk { target, lasts }),
        FaultKind::NearlyFull => {
            let is_log_apart = rng.chance(0.3);
            let free = rng.below(if is_log_apart { 4 << 10 } else { 32 << 10 });
            Some(Fault::NearlyFull { target, lasts, free, is_log_apart })
        }
        FaultKind::DiskError => {
            // Lasting failures hit no more replicas than the protocol tolerates.
            let (target, effect) = match draw_victim(rng, plan) {
                Some(victim) if rng.chance(0.4) => (victim, Effect::FailForEver),
                _ => (target, Effect::FailOnce),
            };
            Some(Fault::DiskError { target, trap: trap(rng, effect), down: repair })
        }
        FaultKind::Rot => harm(rng, Damage::Rot),
        FaultKind::Misdirect => harm(rng, Damage::Misdirected),
        FaultKind::Stale => harm(rng, Damage::Stale),
        FaultKind::Wipe => harm(rng, Damage::Wiped),
        FaultKind::Decay => Some(Fault::Decay { draw, down }),
        FaultKind::ReadError => Some(Fault::ReadError { draw, down }),
        FaultKind::Members => Some(Fault::Members { draw }),
        FaultKind::Transfer => Some(Fault::Transfer { draw }),
        FaultKind::ZeroedEnd => harm(rng, Damage::ZeroedEnd),
        FaultKind::Reset => Some(Fault::Reset { target }),
        FaultKind::FalseHint => {
            Some(Fault::FalseHint { target: Target::Leader(draw), lasts: down })
        }
        FaultKind::Growth => Some(Fault::Grow { voters: plan.grown_voters(), draw }),
        FaultKind::OlderRelease if rng.chance(0.4) => Some(Fault::NewCommand { draw }),
        FaultKind::OlderRelease => {
            Some(Fault::Upgrade { target, may_roll_back: rng.chance(0.3), down })
        }
        FaultKind::Rollback | FaultKind::LateMount | FaultKind::Clone | FaultKind::Revert => {
            Some(Fault::Accident { target, lasts, draw })
        }
        FaultKind::WitnessSlow
        | FaultKind::WitnessCut
        | FaultKind::WitnessLoss
        | FaultKind::WitnessLate
        | FaultKind::WitnessDeaf
        | FaultKind::WitnessNotFound
        | FaultKind::WitnessReadOnly
        | FaultKind::WitnessDeleted
        | FaultKind::WitnessPutBack
        | FaultKind::WitnessMoved => Some(Fault::Witness { target, lasts, draw }),
        FaultKind::Bandwidth
        | FaultKind::CombinedDamage
        | FaultKind::MissedRestore
        | FaultKind::VolumeSnapshots
        | FaultKind::MissingHint
        | FaultKind::Delay
        | FaultKind::Loss
        | FaultKind::Duplicate
        | FaultKind::Reorder
        | FaultKind::Corrupt
        | FaultKind::Drift
        | FaultKind::Snapshots
        | FaultKind::Byzantine => None,
    }
}

/// Draws the future disk call at which `effect` strikes. Half of the traps wait for a rare kind of
/// call, such as a rename, which a uniform choice would hardly ever hit.
fn trap(rng: &mut Rng, effect: Effect) -> Trap {
    let rare = [
        Call::Create,
        Call::Rename,
        Call::Remove,
        Call::SyncDir,
        Call::SyncAll,
        Call::Preallocate,
        Call::Settle,
        Call::Shrink,
    ];
    let common = [Call::Write, Call::SyncData];
    match rng.below(4) {
        0 => Trap { skip: rng.below(40), only: None, effect },
        1 => Trap { skip: rng.below(8), only: Some(common[rng.below(2) as usize]), effect },
        _ => Trap {
            skip: rng.below(3),
            only: Some(rare[rng.below(rare.len() as u64) as usize]),
            effect,
        },
    }
}
