//! Random runs, aimed at a mutant by their options and by skipping the seeds that cannot show it.
//!
//! Drawing a plan costs almost nothing, and no plan is edited, so `synod simulate --seed N` repeats
//! every run.

use synod_sim::faults::FaultSet;
use synod_sim::swarm::RunOptions;
use synod_sim::trace::Recorder;
use synod_store_sim::protocols::{Plan, Simulator};

use crate::RunArgs;
use crate::scenarios::RunResult;

/// Ends a search whose conditions no plan meets.
const LAST_SEED: u64 = 10_000_000;

/// What the plan of a seed must have, in words and as a test.
pub(super) struct Condition(pub(super) &'static str, pub(super) fn(&Plan) -> bool);

/// A set of runs.
pub(super) struct Search {
    /// The command that repeats a run, without its seed.
    pub(super) command: String,
    simulator: &'static Simulator,
    options: RunOptions,
    conditions: &'static [Condition],
}

impl Search {
    /// The runs with these flags of `synod simulate`.
    pub(super) fn new(
        simulator: &'static Simulator,
        flags: &str,
        conditions: &'static [Condition],
    ) -> anyhow::Result<Search> {
        let options = RunArgs::typed(flags.split(' '))?.wishes()?;
        simulator.draw(1, &options)?;
        let command = format!("synod simulate --protocol {} {flags}", simulator.name());
        Ok(Search { command, simulator, options, conditions })
    }

    /// The seeds that draw every named fault, or any if none is named, and that meet the
    /// conditions.
    pub(super) fn seeds(&self) -> impl Iterator<Item = u64> {
        let has_faults = |plan: &Plan| match self.options.faults == FaultSet::all() {
            true => plan.faults != FaultSet::NONE,
            false => plan.faults == self.options.faults,
        };
        let suits =
            move |plan: Plan| has_faults(&plan) && self.conditions.iter().all(|it| it.1(&plan));
        (1..=LAST_SEED)
            .filter(move |seed| self.simulator.draw(*seed, &self.options).is_ok_and(suits))
    }

    pub(super) fn run(&self, seed: u64, mutant: Option<&str>) -> RunResult {
        let mut options = self.options.clone();
        options.options.extend(mutant.map(|name| ("mutant".to_owned(), name.to_owned())));
        let outcome = self.simulator.run(seed, &options, Recorder::default());
        outcome
            .expect("the protocol has the mutant")
            .violation
            .map_or(Ok(()), |it| Err(it.property))
    }
}
