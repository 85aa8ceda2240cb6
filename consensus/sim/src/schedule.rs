//! Draws the single faults of a plan: their times, cues, targets and durations.

use std::time::Duration;

use synod_core::{Rng, Time};

use crate::disk::{Call, Damage, Effect, Loss, Trap};
use crate::faults::{Cue, Fault, FaultKind, Packets, Planned, Side, Target, Until};
use crate::partition::Shape;
use crate::plan::Plan;

/// Draws the times of the faults: each kind at its own rate, over the whole safety phase.
pub(crate) fn schedule(rng: &mut Rng, plan: &Plan) -> Vec<Planned> {
    let mut planned = Vec::new();
    // The more kinds a seed has, the rarer each: a cluster that never decides anything shows
    // little.
    let crowding = (plan.faults.kinds().count() as u32).saturating_sub(4).max(4);
    for kind in FaultKind::ALL.iter().copied() {
        if (matches!(kind, FaultKind::Decay | FaultKind::ReadError | FaultKind::NearlyFull)
            || kind.is_accident())
            && !plan.faults.has(kind)
        {
            continue;
        }
        let mut rng = rng.fork();
        if !plan.faults.has(kind) {
            continue;
        }
        // The mean time between two faults of a kind. Faults with many variants, or that only
        // matter in combination, are more frequent.
        let often = matches!(
            kind,
            FaultKind::CrashPoint | FaultKind::Members | FaultKind::Transfer | FaultKind::Rot
        );
        let pace = plan.election * (1 + rng.below(16) as u32) / if often { 2 } else { 1 };
        let pace = match kind {
            FaultKind::Rollback | FaultKind::LateMount | FaultKind::Revert => {
                (pace / 4).min(plan.safety / 6)
            }
            FaultKind::Growth => plan.election,
            FaultKind::Decay | FaultKind::ReadError => pace.min(plan.safety / 4),
            FaultKind::Members | FaultKind::Transfer | FaultKind::OlderRelease => pace,
            _ => pace * crowding / 4,
        };
        let mut at = Time::ZERO + pace / 2;
        loop {
            at = at + rng.span(pace / 8, pace * 2);
            if at.since(Time::ZERO) >= plan.safety {
                break;
            }
            let lurks = rng.chance(plan.lurking) && kind != FaultKind::Growth;
            let cues = [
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
            let cue = cues[rng.below(cues.len() as u64) as usize];
            // Half of them at once, before the cue has other effects.
            let after =
                rng.span(Duration::ZERO, plan.election / 10).saturating_sub(plan.election / 20);
            if let Some(fault) = fault(kind, &mut rng, plan) {
                let (cue, after) = if lurks { (cue, after) } else { (Cue::Clock, Duration::ZERO) };
                planned.push(Planned { at, cue, after, kind, fault });
            }
        }
    }
    if plan.faults.has(FaultKind::Partition) && plan.lurking > 0.0 {
        planned.extend(left_out(rng, &planned, plan.election));
    }
    planned.sort_by_key(|planned| planned.at);
    planned
}

/// Every other time that a leader is asked for a transfer or a configuration change, it is
/// partitioned from the result; or, once the members change, the others are.
fn left_out(rng: &mut Rng, planned: &[Planned], election: Duration) -> Vec<Planned> {
    let asks =
        planned.iter().filter(|it| matches!(it.kind, FaultKind::Members | FaultKind::Transfer));
    asks.filter_map(|ask| {
        // Half of them at once, while the request is still in flight.
        let after = rng.span(Duration::ZERO, election / 10).saturating_sub(election / 20);
        let fault = Fault::LeaveOut { lasts: rng.span(election / 2, election * 4) };
        let at = Time(ask.at.0.saturating_sub(1));
        let changes = ask.kind == FaultKind::Members && rng.chance(0.4);
        let cue = if changes { Cue::Members } else { Cue::Asked };
        let planned = Planned { at, cue, after, kind: FaultKind::Partition, fault };
        rng.chance(0.5).then_some(planned)
    })
    .collect()
}

pub(crate) fn fault(kind: FaultKind, rng: &mut Rng, plan: &Plan) -> Option<Fault> {
    let election = plan.election;
    let target =
        if rng.chance(0.4) { Target::Leader(rng.next_u64()) } else { Target::Any(rng.next_u64()) };
    // One in three is back before the others notice, with its messages still in flight.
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
    let victim = |rng: &mut Rng| {
        let count = plan.victims.len() as u64;
        (count > 0).then(|| Target::Node(plan.victims[rng.below(count) as usize]))
    };
    // A disk that fails at every start would do nothing else if it were retried at once.
    let repair = down.max(election / 2);
    let harm =
        |rng: &mut Rng, damage| Some(Fault::Harm { target: victim(rng)?, damage, down: repair });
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
            // Some end before the others notice, so that a lease may cover the pause or just not.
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
            let (target, effect) = match victim(rng).filter(|_| rng.chance(0.4)) {
                Some(victim) => (victim, Effect::FailForEver),
                None => (target, Effect::FailOnce),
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
        FaultKind::Bandwidth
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

/// A trap for a future call: for any that changes something, or for one kind, which may be rare.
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
