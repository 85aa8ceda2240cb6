//! Campaigns: runs many seeds, and adds up the figures.

use crate::any_family::AnyFamily;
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
pub fn campaign<S: Subject>(
    family: &'static dyn AnyFamily,
    config: &S::Config,
    seeds: impl Iterator<Item = u64>,
    wishes: &RunOptions,
    mut watch: impl FnMut(u64, &Outcome<S>) -> Proceed,
) -> Result<Report, RunOptionsError> {
    let mut report = Report::new(family.name(), wishes);
    for seed in seeds {
        let outcome = run::<S>(family, config, seed, wishes, Recorder::default())?;
        let proceed = watch(seed, &outcome);
        let failure = match &outcome.violation {
            Some(violation) => Some(Failure::of::<S>(family, config, seed, wishes, violation)?),
            None => None,
        };
        report.add(seed, &outcome, failure);
        if proceed == Proceed::No {
            break;
        }
    }
    Ok(report)
}
