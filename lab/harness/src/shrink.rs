//! Reduces a failing schedule to the fewest faults, by delta debugging (Zeller and Hildebrandt,
//! "Simplifying and Isolating Failure-Inducing Input", 2002, section 3).
//!
//! The faults are split into parts. The *candidates* are each part alone, and the schedule without
//! each part. If a candidate still fails, it replaces the schedule, and the search starts again.
//! If none fails, the parts are halved, until they are single faults. For example, if only B and D
//! of the faults ABCD are needed, the schedule may go from ABCD to BCD to BD.
//!
//! The simulator's shrinker tries one deterministic run at a time. A run of real processes takes
//! seconds and may pass by chance, so this one proposes a whole batch of candidates, each twice, to
//! be run side by side. The number of runs can grow with the square of the number of faults, so
//! the search ends at [`SHRINK_RUNS_MAX`]. The result has failed at least once, but is not sure to
//! be minimal.

use std::time::Duration;

use crate::schedule::{Fault, Schedule};
use crate::subject::Trial;

/// The most runs that `synod test --shrink` proposes for one failure.
const SHRINK_RUNS_MAX: usize = 200;

/// How often a candidate is run before it counts as passing.
const ATTEMPTS: usize = 2;

/// The number of parts at the start. The paper starts with two; four give a batch more candidates
/// to run side by side.
const INITIAL_PARTS: usize = 4;

/// How many seconds a shortened time limit leaves after the last fault, so that clients can still
/// see the damage. The limit is rounded down to whole seconds, so 2 leaves at least one second.
const SECONDS_AFTER_FAULTS: u64 = 2;

/// Returns the smallest trial that was found to fail, starting from the failing trial `best`.
/// `find_failure` runs trials in the given order, and returns one that fails, if any.
pub(crate) fn shrink(
    mut best: Trial,
    find_failure: impl FnMut(Vec<Trial>) -> anyhow::Result<Option<Trial>>,
) -> anyhow::Result<Trial> {
    let mut runner = BatchRunner { find_failure, runs_left: SHRINK_RUNS_MAX };
    let mut parts = INITIAL_PARTS;
    // The first batch also asks whether any fault is needed.
    let mut candidates = vec![Schedule::default()];
    candidates.extend(smaller_schedules(&best.schedule, parts));
    loop {
        match runner.run(&best, candidates, best.time_limit)? {
            Some(failing) => {
                best = failing;
                // The new schedule splits differently, so its large parts are worth trying first.
                parts = INITIAL_PARTS;
            }
            // No part can be left out, so try smaller parts, down to single faults.
            None if parts < best.schedule.0.len() => parts *= 2,
            // Even leaving out a single fault makes the failure disappear, or no runs are left.
            None => break,
        }
        candidates = smaller_schedules(&best.schedule, parts);
    }

    // The part of the load after the last fault is often not needed either.
    let time_limit = shortened_time_limit(&best);
    if time_limit < best.time_limit
        && let Some(failing) = runner.run(&best, vec![best.schedule.clone()], time_limit)?
    {
        best = failing;
    }
    Ok(best)
}

/// Runs batches of candidates within the limit on runs.
struct BatchRunner<F> {
    find_failure: F,
    runs_left: usize,
}

impl<F: FnMut(Vec<Trial>) -> anyhow::Result<Option<Trial>>> BatchRunner<F> {
    /// Runs `base` with each of these schedules, and returns a trial that has failed, if any.
    fn run(
        &mut self,
        base: &Trial,
        schedules: Vec<Schedule>,
        time_limit: Duration,
    ) -> anyhow::Result<Option<Trial>> {
        let runs = self.runs_left.min(ATTEMPTS * schedules.len());
        // The runs are used up, or no smaller schedule exists. All further batches of the search
        // then find no failure either, so it ends with the best trial so far.
        if runs == 0 {
            return Ok(None);
        }
        self.runs_left -= runs;
        // Every candidate gets its first attempt before any gets its second.
        let mut batch = Vec::new();
        for schedule in schedules.into_iter().cycle().take(runs) {
            batch.push(Trial { schedule, time_limit, ..base.clone() });
        }
        (self.find_failure)(batch)
    }
}

/// A time limit that ends soon after the last fault. If there is no fault, nothing shows when the
/// failure happens, and a quarter of the load is an arbitrary guess. A wrong guess costs only its
/// runs, because the shorter limit is kept only if the trial still fails.
fn shortened_time_limit(trial: &Trial) -> Duration {
    let end_of_faults = trial.schedule.0.iter().map(|fault| fault.at + fault.duration).max();
    let needed = end_of_faults.unwrap_or(trial.time_limit / 4);
    Duration::from_secs(needed.as_secs() + SECONDS_AFTER_FAULTS)
}

/// Splits the faults into parts, and returns each part and its complement. The shortest come first,
/// because a failure of one of them removes the most faults.
fn smaller_schedules(schedule: &Schedule, parts: usize) -> Vec<Schedule> {
    // Faults of one kind stay together, since most failures need only one kind.
    let mut faults = schedule.0.clone();
    faults.sort_by_key(|fault| fault.kind);
    // An empty schedule would give the size 0, with which `step_by` panics.
    let part_size = faults.len().div_ceil(parts).max(1);
    let mut candidates: Vec<Schedule> = Vec::new();
    for start in (0..faults.len()).step_by(part_size) {
        let end = faults.len().min(start + part_size);
        let mut complement = faults.clone();
        let part: Vec<Fault> = complement.drain(start..end).collect();
        for mut subset in [part, complement] {
            // The empty schedule is already tried in the first batch, and the whole schedule would
            // be no progress.
            if subset.is_empty() || subset.len() == faults.len() {
                continue;
            }
            // A schedule must be in the order of time, which the sort by kind has destroyed.
            subset.sort_by_key(|fault| fault.at);
            // If there are only two parts, each is the complement of the other, and would be listed
            // twice.
            let is_repeated = candidates.iter().any(|known| known.0 == subset);
            if !is_repeated {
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
