//! Campaigns: runs many seeds, and adds up the figures.

use crate::family::Family;
use crate::report::{Failure, Report};
pub use crate::seed::{run, run_observed};
use crate::subject::Subject;
use crate::swarm::{RunOptions, RunOptionsError};
use crate::trace::Recorder;
use crate::world::Outcome;

/// Whether a campaign continues.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Proceed {
    /// It continues.
    Yes,
    /// It stops, on request or at its time limit.
    No,
}

/// Runs many seeds and adds them up; a failed one is shrunk to the fewest faults.
///
/// `watch` gets the result of every seed, and decides whether to continue.
///
/// # Errors
/// If the options are invalid.
pub fn campaign<F: Family, S: Subject>(
    config: &S::Config,
    seeds: impl Iterator<Item = u64>,
    wishes: &RunOptions,
    mut watch: impl FnMut(u64, &Outcome<S>) -> Proceed,
) -> Result<Report, RunOptionsError> {
    let mut report = Report::new(F::NAME, wishes);
    for seed in seeds {
        let outcome = run::<F, S>(config, seed, wishes, Recorder::default())?;
        let go_on = watch(seed, &outcome);
        let failure = match &outcome.violation {
            Some(violation) => Some(Failure::of::<F, S>(config, seed, wishes, violation)?),
            None => None,
        };
        report.add(seed, &outcome, failure);
        if go_on == Proceed::No {
            break;
        }
    }
    Ok(report)
}
