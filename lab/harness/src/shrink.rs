//! Reduces a failing schedule to the fewest faults, by delta debugging (Zeller and Hildebrandt
//! 2002).
//!
//! The simulator's shrinker tries one deterministic run at a time. A run of real processes takes
//! seconds and may pass by chance, so this one proposes a whole batch of smaller schedules, each
//! twice, to be run side by side.

use std::time::Duration;

use crate::schedule::Schedule;
use crate::subject::Trial;

/// The most runs that `synod test --shrink` proposes for one failure.
const SHRINK_RUNS_MAX: usize = 200;

/// How often a candidate is run before it counts as passing.
const ATTEMPTS: usize = 2;

/// Shrinks a trial. `find_failure` runs candidates in the given order, and returns one that fails,
/// if any.
pub(crate) fn shrink(
    mut best: Trial,
    mut find_failure: impl FnMut(Vec<Trial>) -> anyhow::Result<Option<Trial>>,
) -> anyhow::Result<Trial> {
    let mut runs_left = SHRINK_RUNS_MAX;
    let mut attempt = |best: &Trial, schedules: Vec<Schedule>, time_limit: Duration| {
        let trials =
            schedules.into_iter().map(|schedule| Trial { schedule, time_limit, ..best.clone() });
        let trials: Vec<Trial> = trials.collect();
        let batch: Vec<Trial> =
            trials.iter().cycle().take(runs_left.min(ATTEMPTS * trials.len())).cloned().collect();
        runs_left -= batch.len();
        if batch.is_empty() { Ok(None) } else { find_failure(batch) }
    };
    // The first batch also asks whether any fault is needed.
    let mut untried = vec![Schedule::default()];
    let mut parts = 4;
    loop {
        let mut candidates = std::mem::take(&mut untried);
        candidates.extend(smaller(&best.schedule, parts));
        match attempt(&best, candidates, best.time_limit)? {
            Some(failing) => {
                best = failing;
                parts = 4;
            }
            // No part can be left out, so try smaller parts, down to single faults.
            None if parts < best.schedule.0.len() => parts *= 2,
            None => break,
        }
    }
    // The load after the last fault is often not needed either.
    let end = best.schedule.0.iter().map(|fault| fault.at + fault.duration).max();
    let time_limit = Duration::from_secs(end.unwrap_or(best.time_limit / 4).as_secs() + 2);
    if time_limit < best.time_limit {
        best = attempt(&best, vec![best.schedule.clone()], time_limit)?.unwrap_or(best);
    }
    Ok(best)
}

/// Splits the faults into parts, and returns each part and the rest of each part, shortest first.
fn smaller(schedule: &Schedule, parts: usize) -> Vec<Schedule> {
    // Faults of one kind stay together, since most failures need only one kind.
    let mut faults = schedule.0.clone();
    faults.sort_by_key(|fault| fault.kind);
    let size = faults.len().div_ceil(parts).max(1);
    let mut candidates: Vec<Schedule> = Vec::new();
    for start in (0..faults.len()).step_by(size) {
        let mut rest = faults.clone();
        let part: Vec<_> = rest.drain(start..faults.len().min(start + size)).collect();
        for mut subset in
            [part, rest].into_iter().filter(|subset| (1..faults.len()).contains(&subset.len()))
        {
            subset.sort_by_key(|fault| fault.at);
            if !candidates.iter().any(|known| known.0 == subset) {
                candidates.push(Schedule(subset));
            }
        }
    }
    candidates.sort_by_key(|candidate| candidate.0.len());
    candidates
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::schedule::FaultKind;

    /// Shrinking finds exactly the faults that are needed, even if every first attempt passes by
    /// chance.
    #[test]
    fn only_the_needed_faults_remain() {
        let time_limit = Duration::from_secs(20);
        let kinds = [FaultKind::Partition, FaultKind::Kill, FaultKind::Pause];
        let schedule = Schedule::draw(1, &kinds, Duration::from_secs(2), time_limit);
        for needed in [&[][..], &[3], &[1, 7]] {
            let needed: Vec<_> = needed.iter().map(|&i| schedule.0[i].clone()).collect();
            let trial =
                Trial { seed: 1, schedule: schedule.clone(), time_limit, directory: "".into() };
            let shrunk = shrink(trial, |batch| {
                let mut second_attempts = batch[batch.len() / 2..].iter();
                Ok(second_attempts
                    .find(|it| needed.iter().all(|fault| it.schedule.0.contains(fault)))
                    .cloned())
            });
            let shrunk = shrunk.unwrap();
            assert_eq!(shrunk.schedule.0, needed);
            assert!(shrunk.time_limit < time_limit);
        }
    }
}
