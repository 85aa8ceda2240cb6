//! The simulator of the store, for each protocol.
//!
//! The simulated world is generic over the state machine, and each crate that runs it compiles it
//! again. Only this file runs it for the store; other crates call a [`Simulator`]. All protocols
//! share that one copy, because the protocol is a value and not a type parameter.

use std::ops::RangeInclusive;
use std::time::Duration;

use synod_core::{Order, Rng};
use synod_sim::any_family::{AnyFamily, erase};
use synod_sim::endurance::{LongRun, LongRunResult};
use synod_sim::families::{self, Simulated};
use synod_sim::family::{Family, Reads};
use synod_sim::mutants::{self, Mutant};
use synod_sim::report::Report;
use synod_sim::swarm::{self, RunOptions, RunOptionsError};
use synod_sim::sweep::{self, Proceed};
use synod_sim::trace::Recorder;
use synod_sim::world::{Experiment, Observer};

use crate::store::{Outcome, StoreSubject, ValueFormats};

pub use synod_sim::swarm::Plan;

/// A simulated cluster of the store, under manual control.
pub type World = Box<dyn Experiment<StoreSubject>>;

/// The simulator of the store under one protocol.
///
/// Methods with a [`RunOptionsError`]
/// return it if the protocol does not support the options.
pub struct Simulator {
    family: &'static dyn AnyFamily,
}

impl Simulator {
    /// Returns the simulator of the family `F`.
    pub const fn of<F: Family>() -> Simulator {
        Simulator { family: erase::<F>() }
    }

    /// The description of the protocol.
    pub fn family(&self) -> &'static dyn AnyFamily {
        self.family
    }

    /// The protocol's name on command lines.
    pub fn name(&self) -> &'static str {
        self.family.name()
    }

    /// The order in which it delivers commands.
    pub fn order(&self) -> Order {
        self.family.order()
    }

    /// How it serves reads.
    pub fn reads(&self) -> Reads {
        self.family.reads()
    }

    /// The cluster sizes that it supports.
    pub fn nodes(&self) -> RangeInclusive<u64> {
        self.family.nodes()
    }

    /// The function that names one of its terms, views or ballots.
    pub fn term_names(&self) -> fn(u64) -> String {
        self.family.term_names()
    }

    /// Whether it has an option of this name that accepts the value.
    pub fn has_option(&self, name: &str, value: &str) -> bool {
        let mut options = self.family.options(&mut Rng::new(1));
        self.family.protocol().set_option(&mut options, name, value)
    }

    /// Draws the plan of a seed.
    pub fn draw(&self, seed: u64, options: &RunOptions) -> Result<Plan, RunOptionsError> {
        swarm::draw::<StoreSubject>(self.family, seed, options)
    }

    /// Draws the plan of a long run: see [`swarm::long_life`].
    pub fn draw_long(
        &self,
        seed: u64,
        duration: Duration,
        pace: Duration,
    ) -> Result<Plan, RunOptionsError> {
        swarm::long_life::<StoreSubject>(self.family, seed, duration, pace)
    }

    /// Creates a cluster at time zero.
    pub fn world(&self, seed: u64, plan: Plan, recorder: Recorder) -> World {
        Box::new(synod_sim::world::World::<StoreSubject>::new(seed, plan, recorder))
    }

    /// Runs one seed.
    pub fn run(
        &self,
        seed: u64,
        options: &RunOptions,
        recorder: Recorder,
    ) -> Result<Outcome, RunOptionsError> {
        sweep::run(self.family, &ValueFormats::First, seed, options, recorder)
    }

    /// Runs one seed with an observer that sees the simulation after every event.
    pub fn run_observed(
        &self,
        seed: u64,
        options: &RunOptions,
        recorder: Recorder,
        observer: Observer<StoreSubject>,
    ) -> Result<Outcome, RunOptionsError> {
        sweep::run_observed(
            self.family,
            &ValueFormats::First,
            seed,
            options,
            recorder,
            Some(observer),
        )
    }

    /// Runs many seeds: see [`sweep::campaign`].
    pub fn campaign(
        &self,
        seeds: &mut dyn Iterator<Item = u64>,
        options: &RunOptions,
        watch: &mut dyn FnMut(u64, &Outcome) -> Proceed,
    ) -> Result<Report, RunOptionsError> {
        sweep::campaign(self.family, &ValueFormats::First, seeds, options, watch)
    }

    /// Runs one cluster for a long time: see [`LongRun::live`].
    pub fn endure(
        &self,
        run: &LongRun,
        watch: &mut dyn FnMut(u64, usize),
    ) -> Result<LongRunResult<StoreSubject>, RunOptionsError> {
        run.live(self.family, watch)
    }

    /// The protocol's mutants: see [`mutants::of`].
    pub fn mutants(&self) -> Vec<Mutant> {
        mutants::of::<StoreSubject>(self.family)
    }
}

/// Raft.
pub static RAFT: &Simulator = &Simulator::of::<families::RaftFamily>();
/// Multi-Paxos.
pub static MULTIPAXOS: &Simulator = &Simulator::of::<families::MultiPaxosFamily>();
/// Paxos.
pub static PAXOS: &Simulator = &Simulator::of::<families::PaxosFamily>();
/// PBFT.
pub static PBFT: &Simulator = &Simulator::of::<families::PbftFamily>();
/// Primary-backup.
pub static BACKUP: &Simulator = &Simulator::of::<families::BackupFamily>();
/// Causal broadcast.
pub static CAUSAL: &Simulator = &Simulator::of::<families::CausalFamily>();
/// Proof of work.
pub static POW: &Simulator = &Simulator::of::<families::PowFamily>();

/// The simulator of the protocol with this name.
///
/// # Errors
/// One sentence with the list of protocols.
pub fn find(name: &str) -> anyhow::Result<&'static Simulator> {
    ALL.iter().copied().find(|simulator| simulator.name() == name).ok_or_else(|| {
        let names: Vec<&str> = ALL.iter().map(|simulator| simulator.name()).collect();
        anyhow::anyhow!(
            "there is no protocol `{name}` in the simulator; there are: {}",
            names.join(", ")
        )
    })
}

macro_rules! list_simulators {
    ($($module:ident: $protocol:ident,)*) => {
        /// The simulators of all protocols; the first is the default.
        pub static ALL: &[&Simulator] =
            &[$(&Simulator::of::<Simulated<synod_protocols::$module::$protocol>>()),*];
    };
}

synod_protocols::each_protocol!(list_simulators);

#[cfg(test)]
mod tests {
    use synod_sim::family::Clocks;
    use synod_sim::faults::FaultKind;

    use super::{ALL, Duration};

    /// Clocks jump in a long run only if the protocol assumes nothing about them.
    #[test]
    fn bounded_clocks_do_not_jump_in_long_runs() {
        let day = Duration::from_secs(86_400);
        for simulator in ALL {
            let plan = simulator.draw_long(1, day, day).expect("the options exist");
            let is_free = simulator.family().clocks(&plan.options) == Clocks::Free;
            assert_eq!(plan.faults.has(FaultKind::Jump), is_free, "{}", simulator.name());
        }
    }
}
