//! Varies the timing of a drawn schedule. Independent faults of similar durations rarely hit a node
//! while it reacts to another fault, and rarely leave the cluster alone for long enough to show that
//! it is stuck.
//!
//! The probabilities are rules of thumb. Most faults must stay as they are, because only a long and
//! undisturbed fault shows a stale read.

use std::time::Duration;

use synod_core::Rng;

use crate::schedule::{Aim, FAULTS_PER_KIND_MAX, Fault, FaultKind, Shape, VERY_SHORT};

const SHORT_CHANCE: f64 = 0.25;
const SECOND_FAULT_CHANCE: f64 = 0.4;

/// The kinds that take a node out of the cluster at once.
const SECOND_KINDS: [FaultKind; 4] =
    [FaultKind::Partition, FaultKind::Pause, FaultKind::Kill, FaultKind::Power];

/// Makes some faults very short, and adds a second fault of another of the `kinds` to some. The
/// longest fault of each kind stays as it is.
pub(super) fn add_coincidences(
    faults: &mut Vec<Fault>,
    kinds: &[FaultKind],
    time_limit: Duration,
    rng: &mut Rng,
) {
    let length = |fault: &Fault| fault.duration.min(time_limit.saturating_sub(fault.at));
    let drawn = faults.clone();
    for (index, original) in drawn.iter().enumerate() {
        // Only a complete partition forces a failover, so it is a kind of its own here.
        let is_alike = |other: &&Fault| {
            other.kind == original.kind
                && other.is_complete_partition() == original.is_complete_partition()
        };
        if drawn.iter().filter(is_alike).max_by_key(|other| length(other)) == Some(original) {
            continue;
        }
        // The user's commands may need their time.
        let is_command = matches!(original.kind, FaultKind::Command(_));
        if !is_command && rng.chance(SHORT_CHANCE) {
            let short = Duration::from_millis(rng.between(20, VERY_SHORT.as_millis() as u64 - 1));
            faults[index].duration = original.duration.min(short);
        }
        if rng.chance(SECOND_FAULT_CHANCE) {
            let second = draw_second_fault(&faults[index], kinds, rng);
            faults.extend(second.filter(|second| second.at < time_limit));
        }
    }
    faults.sort_by_key(|fault| fault.at);
}

/// A fault that hits the node of `first` 10 to 100 ms later. Either of the two may end first.
fn draw_second_fault(first: &Fault, kinds: &[FaultKind], rng: &mut Rng) -> Option<Fault> {
    use FaultKind::{Command, Corrupt, Kill, Power, Wipe};
    let is_down = matches!(first.kind, Kill | Power | Wipe | Corrupt);
    // A kill would also interrupt the user's command, which need not survive that.
    let kills_command = |kind| matches!((first.kind, kind), (Command(_), Kill | Power));
    let candidates: Vec<FaultKind> = SECOND_KINDS
        .into_iter()
        .filter(|kind| kinds.contains(kind) && *kind != first.kind && !kills_command(*kind))
        .collect();
    if is_down || first.aim == Aim::All || candidates.is_empty() {
        return None;
    }
    let kind = candidates[rng.below(candidates.len() as u64) as usize];
    let millis = first.duration.as_millis() as u64;
    Some(Fault {
        kind,
        shape: (kind == FaultKind::Partition).then_some(Shape::OneAlone),
        at: first.at + Duration::from_millis(rng.between(10, 100)),
        duration: Duration::from_millis(rng.between(millis / 2, millis + millis / 2).max(1)),
        aim: Aim::Same,
    })
}

/// How many quiet periods a run gets: one if it has the time for three, and about a fifth of a longer
/// run.
pub(super) fn quiet_period_count(quiet: Duration, time_limit: Duration) -> u32 {
    let periods = time_limit.div_duration_f64(quiet) as u32;
    (periods.saturating_add(2) / 5).min(FAULTS_PER_KIND_MAX as u32)
}

/// Inserts `count` gaps of the duration `quiet`, evenly spread, into a schedule that was drawn for
/// `fault_time`. Faults that reach into a gap are cut short.
pub(super) fn insert_quiet_periods(
    faults: &mut [Fault],
    fault_time: Duration,
    quiet: Duration,
    count: u32,
) {
    // The last gap comes first, so that the times of the earlier ones stay right.
    for number in (1..=count).rev() {
        let earliest = fault_time * number / (count + 1);
        // A gap must follow some fault, and must not separate a second fault from its first.
        let mut later = faults.iter().skip(1).filter(|fault| fault.aim != Aim::Same);
        let gap = later.find(|fault| fault.at >= earliest).map_or(fault_time, |fault| fault.at);
        for fault in faults.iter_mut() {
            if fault.at < gap {
                fault.duration = fault.duration.min(gap - fault.at);
            } else {
                fault.at += quiet;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::nodes::progress::stages;
    use crate::schedule::Schedule;

    /// Every schedule gets a quiet period after some fault, keeps its kinds, and survives its text.
    /// Some faults are very short, and some coincide.
    #[test]
    fn varied_schedules() {
        let kinds = [FaultKind::Partition, FaultKind::Pause];
        let [interval, quiet, fault_time, time_limit] = [3, 10, 20, 30].map(Duration::from_secs);
        let mut all = Vec::new();
        for seed in 0..200 {
            let Schedule(mut faults) = Schedule::draw(seed, &kinds, interval, fault_time);
            add_coincidences(&mut faults, &kinds, fault_time, &mut Rng::new(seed));
            insert_quiet_periods(
                &mut faults,
                fault_time,
                quiet,
                quiet_period_count(quiet, time_limit),
            );
            for pair in faults.windows(2).filter(|pair| pair[1].aim == Aim::Same) {
                assert!(pair[1].at - pair[0].at <= Duration::from_millis(100), "{pair:?}");
            }
            assert!(faults.iter().all(|fault| fault.at < time_limit));
            let first = &stages(faults.clone(), quiet, time_limit)[0];
            assert!(!first.faults.is_empty() && first.quiet_until.is_some(), "{faults:?}");
            all.extend(faults.clone());
            let schedule = Schedule(faults);
            assert_eq!(schedule.to_string().parse(), Ok(schedule));
        }
        assert!(all.iter().filter(|fault| fault.aim == Aim::Same).count() > 100);
        assert!(all.iter().filter(|fault| fault.duration < VERY_SHORT).count() > 100);
    }
}
