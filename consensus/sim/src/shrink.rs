//! Shrinks a failing seed to the fewest faults with which it still fails.
//!
//! First the time after the failure is left out, then whole kinds of faults, then single faults of
//! the plan (by halves, then by quarters, and so on: delta debugging, Zeller 2002). A smaller plan
//! counts only if the *same* property is violated. Single faults are removed after the whole plan
//! is drawn, so leaving one out does not change the others.

use std::time::Duration;

use synod_core::Time;

use crate::any_family::AnyFamily;
use crate::oracle::Violation;
use crate::seed;
use crate::subject::Subject;
use crate::swarm::{self, RunOptions, RunOptionsError};
use crate::trace::Recorder;

/// The most runs that are spent on shrinking one seed.
pub const RUNS_MAX: u32 = 150;

/// A smaller plan with the same failure.
#[derive(Clone, Debug)]
pub struct Shrunk {
    /// Its options.
    pub wishes: RunOptions,
    /// Its violation.
    pub violation: Violation,
    /// The number of its faults.
    pub faults: usize,
    /// The number of faults before shrinking.
    pub faults_before: usize,
}

/// Shrinks a seed that fails with `violation` under the options `wishes`. `may_continue` is called
/// before each run, and skips it by returning false. The result is the smallest failing plan found,
/// which need not be minimal.
///
/// # Errors
/// If the options are invalid.
pub fn shrink<S: Subject>(
    family: &'static dyn AnyFamily,
    config: &S::Config,
    seed: u64,
    wishes: &RunOptions,
    violation: &Violation,
    mut may_continue: impl FnMut() -> bool,
) -> Result<Shrunk, RunOptionsError> {
    let plan = swarm::draw::<S>(family, seed, wishes)?;
    let mut best = Shrunk {
        wishes: RunOptions { nodes: Some(plan.nodes), faults: plan.faults, ..wishes.clone() },
        violation: violation.clone(),
        faults: plan.planned.len(),
        faults_before: plan.planned.len(),
    };
    // Runs the seed with `candidate`. If it violates the same property, the candidate becomes the
    // best, and the result is true.
    let mut runs = 0;
    let mut attempt = |candidate: RunOptions, best: &mut Shrunk| -> Result<bool, RunOptionsError> {
        runs += 1;
        if runs > RUNS_MAX || !may_continue() {
            return Ok(false);
        }
        let outcome = seed::run::<S>(family, config, seed, &candidate, Recorder::default())?;
        match outcome.violation {
            Some(violation) if violation.property == best.violation.property => {
                best.violation = violation;
                best.wishes = candidate;
                Ok(true)
            }
            _ => Ok(false),
        }
    };

    // Pin the cluster size and the kinds of faults that the seed drew. That can change the plan, so
    // the failure must be confirmed.
    let still_fails = attempt(best.wishes.clone(), &mut best)?;
    if !still_fails {
        best.wishes = wishes.clone();
    }

    // End the safety phase just after the violation.
    if violation.at < Time::ZERO + best.wishes.safety && violation.at > Time::ZERO {
        let safety = Duration::from_secs(violation.at.since(Time::ZERO).as_secs() + 1);
        attempt(RunOptions { safety, ..best.wishes.clone() }, &mut best)?;
    }

    // Leave out whole kinds of faults.
    for kind in best.wishes.faults.kinds().collect::<Vec<_>>() {
        let faults = best.wishes.faults.without(kind);
        attempt(RunOptions { faults, ..best.wishes.clone() }, &mut best)?;
    }

    // Leave out ever smaller chunks of the remaining faults.
    let fault_count = swarm::draw::<S>(family, seed, &best.wishes)?.planned.len();
    let mut kept = fault_numbers(best.wishes.keep.as_deref(), fault_count);
    let mut chunk = kept.len().div_ceil(2);
    while chunk > 0 {
        let mut start = 0;
        while start < kept.len() {
            let end = (start + chunk).min(kept.len());
            let fewer: Vec<usize> = [&kept[..start], &kept[end..]].concat();
            let candidate = RunOptions { keep: Some(fewer.clone()), ..best.wishes.clone() };
            let still_fails = attempt(candidate, &mut best)?;
            if still_fails {
                kept = fewer;
            } else {
                start += chunk;
            }
        }
        chunk /= 2;
    }
    best.faults = kept.len();
    Ok(best)
}

/// The numbers of the `count` faults that `keep` has left in a plan. They are positions in the
/// whole plan, so they have gaps if it was shrunk before.
fn fault_numbers(keep: Option<&[usize]>, count: usize) -> Vec<usize> {
    let Some(keep) = keep else { return (0..count).collect() };
    let mut numbers = keep.to_vec();
    numbers.sort_unstable();
    numbers.dedup();
    // Any further numbers are beyond the end of the plan.
    numbers.truncate(count);
    numbers
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn faults_keep_their_numbers_in_a_shrunk_plan() {
        assert_eq!(fault_numbers(None, 3), [0, 1, 2]);
        assert_eq!(fault_numbers(Some(&[900, 7, 4, 4]), 2), [4, 7]);
    }
}
