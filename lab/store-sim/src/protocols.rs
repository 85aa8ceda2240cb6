//! The simulator of the store for each protocol, compiled once.
//!
//! Simulator, node and replica are generic over the protocol, and each crate that names them
//! compiles them again. Only this file does. Its users choose a [`Simulator`], and cross the trait
//! object once for each run or manual step.

use std::any::Any;
use std::marker::PhantomData;
use std::ops::RangeInclusive;
use std::time::Duration;

use synod_core::{Described as _, Order, Protocol, Rng};
use synod_sim::endurance::{LongRun, LongRunResult};
use synod_sim::families::{self, Simulated};
use synod_sim::family::{Family, Finality, Reads};
use synod_sim::mutants::{self, Mutant};
use synod_sim::report::Report;
use synod_sim::swarm::{self, RunOptions, RunOptionsError};
use synod_sim::sweep::{self, Proceed};
use synod_sim::trace::Recorder;
use synod_sim::world::{Experiment, Observer};

use crate::store::{Outcome, StoreSubject};

/// The plan of a run. Its `options` are of the protocol's own type; [`RunOptions::options`] sets
/// them by name.
pub type Plan = swarm::Plan<Box<dyn Any>>;

/// A simulated cluster of the store, under manual control.
pub type World = Box<dyn Experiment<StoreSubject>>;

/// The simulator of the store under one protocol.
///
/// Methods with a [`Plan`] panic if another protocol has drawn it. Those with a [`RunOptionsError`]
/// return it if the protocol does not support the options.
pub trait Simulator: Sync {
    /// The protocol's name on command lines.
    fn name(&self) -> &'static str;

    /// The order in which it delivers commands.
    fn order(&self) -> Order;

    /// How it serves reads.
    fn reads(&self) -> Reads;

    /// The cluster sizes that it supports.
    fn nodes(&self) -> RangeInclusive<u64>;

    /// The function that names one of its terms, views or ballots.
    fn term_names(&self) -> fn(u64) -> String;

    /// Whether it has an option of this name that accepts the value.
    fn has_option(&self, name: &str, value: &str) -> bool;

    /// Whether it may undo decisions under a plan.
    fn finality(&self, plan: &Plan) -> Finality;

    /// Draws the plan of a seed.
    fn draw(&self, seed: u64, options: &RunOptions) -> Result<Plan, RunOptionsError>;

    /// Draws the plan of a long run: see [`swarm::long_life`].
    fn draw_long(
        &self,
        seed: u64,
        duration: Duration,
        pace: Duration,
    ) -> Result<Plan, RunOptionsError>;

    /// Creates a cluster at time zero.
    fn world(&self, seed: u64, plan: Plan, recorder: Recorder) -> World;

    /// Runs one seed.
    fn run(
        &self,
        seed: u64,
        options: &RunOptions,
        recorder: Recorder,
    ) -> Result<Outcome, RunOptionsError>;

    /// Runs many seeds: see [`sweep::campaign`].
    fn campaign(
        &self,
        seeds: &mut dyn Iterator<Item = u64>,
        options: &RunOptions,
        watch: &mut dyn FnMut(u64, &Outcome) -> Proceed,
    ) -> Result<Report, RunOptionsError>;

    /// Runs one cluster for a long time: see [`LongRun::live`].
    fn endure(
        &self,
        run: &LongRun,
        watch: &mut dyn FnMut(u64, usize),
    ) -> Result<LongRunResult<StoreSubject>, RunOptionsError>;

    /// The protocol's mutants: see [`mutants::of`].
    fn mutants(&self) -> Vec<Mutant>;
}

struct Of<F>(PhantomData<fn() -> F>);

type OptionsOf<F> = <<F as Family>::Protocol as Protocol>::Options;

const OWN_PLAN: &str = "a plan is run by the protocol that has drawn it";

fn boxed<O: 'static>(plan: swarm::Plan<O>) -> Plan {
    plan.map_options(|options| Box::new(options) as Box<dyn Any>)
}

impl<F: Family> Simulator for Of<F> {
    fn name(&self) -> &'static str {
        F::NAME
    }

    fn order(&self) -> Order {
        F::ORDER
    }

    fn reads(&self) -> Reads {
        F::READS
    }

    fn nodes(&self) -> RangeInclusive<u64> {
        F::nodes()
    }

    fn term_names(&self) -> fn(u64) -> String {
        F::term
    }

    fn has_option(&self, name: &str, value: &str) -> bool {
        F::Protocol::set_option(&mut F::options(&mut Rng::new(1)), name, value)
    }

    fn finality(&self, plan: &Plan) -> Finality {
        F::finality(plan.options.downcast_ref().expect(OWN_PLAN))
    }

    fn draw(&self, seed: u64, options: &RunOptions) -> Result<Plan, RunOptionsError> {
        swarm::draw::<F, StoreSubject>(seed, options).map(boxed)
    }

    fn draw_long(
        &self,
        seed: u64,
        duration: Duration,
        pace: Duration,
    ) -> Result<Plan, RunOptionsError> {
        swarm::long_life::<F, StoreSubject>(seed, duration, pace).map(boxed)
    }

    fn world(&self, seed: u64, plan: Plan, recorder: Recorder) -> World {
        let plan = plan.map_options(|options| *options.downcast::<OptionsOf<F>>().expect(OWN_PLAN));
        Box::new(synod_sim::world::World::<F, StoreSubject>::new(seed, plan, recorder))
    }

    fn run(
        &self,
        seed: u64,
        options: &RunOptions,
        recorder: Recorder,
    ) -> Result<Outcome, RunOptionsError> {
        sweep::run::<F, StoreSubject>(&(), seed, options, recorder)
    }

    fn campaign(
        &self,
        seeds: &mut dyn Iterator<Item = u64>,
        options: &RunOptions,
        watch: &mut dyn FnMut(u64, &Outcome) -> Proceed,
    ) -> Result<Report, RunOptionsError> {
        sweep::campaign::<F, StoreSubject>(&(), seeds, options, watch)
    }

    fn endure(
        &self,
        run: &LongRun,
        watch: &mut dyn FnMut(u64, usize),
    ) -> Result<LongRunResult<StoreSubject>, RunOptionsError> {
        run.live::<F, StoreSubject>(watch)
    }

    fn mutants(&self) -> Vec<Mutant> {
        mutants::of::<F, StoreSubject>()
    }
}

// Statics, to be read at run time only: a crate that evaluates one in a constant compiles all its
// methods again.

/// Raft.
pub static RAFT: &dyn Simulator = &Of::<families::RaftFamily>(PhantomData);
/// Multi-Paxos.
pub static MULTIPAXOS: &dyn Simulator = &Of::<families::MultiPaxosFamily>(PhantomData);
/// Paxos.
pub static PAXOS: &dyn Simulator = &Of::<families::PaxosFamily>(PhantomData);
/// PBFT.
pub static PBFT: &dyn Simulator = &Of::<families::PbftFamily>(PhantomData);
/// Primary-backup.
pub static BACKUP: &dyn Simulator = &Of::<families::BackupFamily>(PhantomData);
/// Causal broadcast.
pub static CAUSAL: &dyn Simulator = &Of::<families::CausalFamily>(PhantomData);
/// Proof of work.
pub static POW: &dyn Simulator = &Of::<families::PowFamily>(PhantomData);

/// The simulator of the protocol with this name.
///
/// # Errors
/// One sentence with the list of protocols.
pub fn find(name: &str) -> anyhow::Result<&'static dyn Simulator> {
    ALL.iter().copied().find(|simulator| simulator.name() == name).ok_or_else(|| {
        let names: Vec<&str> = ALL.iter().map(|simulator| simulator.name()).collect();
        anyhow::anyhow!(
            "there is no protocol `{name}` in the simulator; there are: {}",
            names.join(", ")
        )
    })
}

/// A protocol whose runs can be observed, by the playground, which draws each protocol's own state.
pub trait Observable: Family {
    /// Runs one seed with an observer that sees the simulation after every event.
    ///
    /// # Errors
    /// If the options are invalid.
    fn run_observed(
        seed: u64,
        options: &RunOptions,
        recorder: Recorder,
        observer: Observer<Self, StoreSubject>,
    ) -> Result<Outcome, RunOptionsError>;
}

macro_rules! compile {
    ($($module:ident: $protocol:ident,)*) => {
        /// The simulators of all protocols; the first is the default.
        pub static ALL: &[&dyn Simulator] =
            &[$(&Of::<Simulated<synod_protocols::$module::$protocol>>(PhantomData)),*];

        $(impl Observable for Simulated<synod_protocols::$module::$protocol> {
            // Inlined, it would be compiled in the caller's crate.
            #[inline(never)]
            fn run_observed(
                seed: u64,
                options: &RunOptions,
                recorder: Recorder,
                observer: Observer<Self, StoreSubject>,
            ) -> Result<Outcome, RunOptionsError> {
                sweep::run_observed(&(), seed, options, recorder, Some(observer))
            }
        })*
    };
}

synod_protocols::each_protocol!(compile);
