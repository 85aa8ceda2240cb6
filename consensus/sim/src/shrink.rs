//! Shrinks a failing seed to the fewest faults with which it still fails.
//!
//! First whole kinds of faults are left out, then single faults of the plan (by halves, then by
//! quarters, and so on: delta debugging, Zeller 2002), then the time after the failure. A smaller
//! plan counts only if the *same* property is violated. All random numbers of a plan are drawn
//! whether they are used or not, so that leaving one fault out does not change the others.

use std::time::Duration;

use synod_core::Time;

use crate::any_family::AnyFamily;
use crate::family::Family;
use crate::oracle::Violation;
use crate::seed;
use crate::subject::Subject;
use crate::swarm::{self, RunOptions, RunOptionsError};
use crate::trace::Recorder;

/// The number of runs spent on shrinking one seed.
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

/// Shrinks a seed that violates `violation` with these options. `may_continue` is asked before each
/// run.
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
    let mut runs = 0;
    let mut may_run = || {
        runs += 1;
        runs <= RUNS_MAX && may_continue()
    };
    // Requests the drawn kinds by name, so that a calmer seed still draws them.
    if !attempt::<S>(family, config, seed, &mut best, &mut may_run, |_| {})? {
        best.wishes = wishes.clone();
    }
    if violation.at < Time::ZERO + best.wishes.safety && violation.at > Time::ZERO {
        let seconds = violation.at.since(Time::ZERO).as_secs() + 1;
        attempt::<S>(family, config, seed, &mut best, &mut may_run, |wishes| {
            wishes.safety = Duration::from_secs(seconds)
        })?;
    }
    for kind in best.wishes.faults.kinds().collect::<Vec<_>>() {
        attempt::<S>(family, config, seed, &mut best, &mut may_run, |wishes| {
            wishes.faults = wishes.faults.without(kind)
        })?;
    }
    let mut kept: Vec<usize> =
        (0..swarm::draw::<S>(family, seed, &best.wishes)?.planned.len()).collect();
    let mut chunk = kept.len().div_ceil(2);
    while chunk > 0 {
        let mut at = 0;
        while at < kept.len() {
            let fewer: Vec<usize> = kept
                .iter()
                .enumerate()
                .filter(|(i, _)| *i < at || *i >= at + chunk)
                .map(|(_, n)| *n)
                .collect();
            let tried = fewer.clone();
            if attempt::<S>(family, config, seed, &mut best, &mut may_run, |wishes| {
                wishes.keep = Some(tried)
            })? {
                kept = fewer;
            } else {
                at += chunk;
            }
        }
        chunk /= 2;
    }
    best.faults = kept.len();
    Ok(best)
}

/// Whether the same property is violated with changed options; if so, they become the best.
fn attempt<S: Subject>(
    family: &'static dyn AnyFamily,
    config: &S::Config,
    seed: u64,
    best: &mut Shrunk,
    may_run: &mut impl FnMut() -> bool,
    change: impl FnOnce(&mut RunOptions),
) -> Result<bool, RunOptionsError> {
    if !may_run() {
        return Ok(false);
    }
    let mut wishes = best.wishes.clone();
    change(&mut wishes);
    let outcome = seed::run::<S>(family, config, seed, &wishes, Recorder::default())?;
    match outcome.violation {
        Some(violation) if violation.property == best.violation.property => {
            best.violation = violation;
            best.wishes = wishes;
            Ok(true)
        }
        _ => Ok(false),
    }
}
