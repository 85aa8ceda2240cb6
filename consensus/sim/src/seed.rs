//! Runs one seed, and catches panics.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use synod_core::Time;

use crate::any_family::AnyFamily;
use crate::disk::Coverage;
use crate::mutants::ActiveMutant;
use crate::oracle::Violation;
use crate::subject::Subject;
use crate::swarm::{self, RunOptions, RunOptionsError};
use crate::trace::Recorder;
use crate::world::{Counts, Observer, Outcome, Recovery, World};

/// Runs one seed.
///
/// A panic (an assertion of a protocol, an overflow) counts as a violation. The outcome then has
/// the recorded events, but its hash and statistics are zero.
///
/// # Errors
/// If the options are invalid.
pub fn run<S: Subject>(
    family: &'static dyn AnyFamily,
    config: &S::Config,
    seed: u64,
    wishes: &RunOptions,
    recorder: Recorder,
) -> Result<Outcome<S>, RunOptionsError> {
    run_observed::<S>(family, config, seed, wishes, recorder, None)
}

/// As [`run`], with an observer that sees the simulation after every event.
///
/// # Errors
/// If the options are invalid.
pub fn run_observed<S: Subject>(
    family: &'static dyn AnyFamily,
    config: &S::Config,
    seed: u64,
    wishes: &RunOptions,
    recorder: Recorder,
    observer: Option<Observer<S>>,
) -> Result<Outcome<S>, RunOptionsError> {
    let plan = swarm::draw::<S>(family, seed, wishes)?;
    let safety = plan.safety;
    let _mutant = ActiveMutant::<S>::new(plan.defect);
    // A panic drops the world. This clone shares its recording, and keeps the events.
    let recorded = recorder.clone();
    let result = catch_unwind(AssertUnwindSafe(|| {
        let mut world = World::<S>::with_config(config, seed, plan, recorder);
        if let Some(observer) = observer {
            world.observe_with(observer);
        }
        world.run()
    }));
    Ok(result.unwrap_or_else(|panic| {
        let happenings = recorded.into_happenings();
        let at = happenings.last().map_or(Time::ZERO + safety, |last| last.at);
        let what = panic.downcast_ref::<String>().cloned();
        let what = what.or_else(|| panic.downcast_ref::<&str>().map(|text| (*text).to_owned()));
        let what = what.unwrap_or_else(|| "a panic without a message".to_owned());
        Outcome {
            violation: Some(Violation { property: "no panic", what, at }),
            hash: 0,
            simulated: Duration::ZERO,
            election: Duration::ZERO,
            counts: Counts::default(),
            coverage: Coverage::default(),
            recovery: Recovery::NotTried,
            progress: 0.0,
            operations: 0,
            answered: 0,
            decided: 0,
            leaders: 0,
            judged: None,
            happenings,
            records: Vec::new(),
            level: family.usual_level(),
        }
    }))
}
