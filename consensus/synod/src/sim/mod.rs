//! Tests a state machine in a simulated cluster, under crashes, partitions and disk faults.
//!
//! The nodes are the production code; their clocks, network and disks are simulated, and a seed
//! determines each run.
//!
//! ```
//! # use synod::StateMachine;
//! # #[derive(Clone, Debug, Default, PartialEq, serde::Serialize, serde::Deserialize)]
//! # struct Counter(u64);
//! # impl StateMachine for Counter {
//! #     type Command = u64;
//! #     type Reply = u64;
//! #     fn apply(&mut self, amount: u64) -> u64 { self.0 += amount; self.0 }
//! # }
//! use synod::sim::Simulation;
//!
//! Simulation::new(Counter::default, |rng| 2 * rng.below(10))
//!     .invariant(|counter| counter.0 % 2 == 0)
//!     .model(0, |total, amount| {
//!         *total += amount;
//!         *total
//!     })
//!     .seeds(1..=10)
//!     .check();
//! ```

mod backups;
mod campaign;
mod difference;
mod files;
mod libc_hooks;
mod panics;
mod probe;
mod process;
mod program;
mod protocols;
mod reference;
mod replica;
mod report;
mod setup;
mod slowness;
mod subject;

use std::fmt::Debug;
use std::marker::PhantomData;
use std::ops::RangeInclusive;
use std::panic::Location;
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

pub use protocols::Simulate;
pub use report::{Failure, FailureKind, Summary};
pub use synod_core::Rng;
pub use synod_sim::family::Promise;

use self::campaign::Campaign;
use self::program::{Program, Value};
use self::setup::{OfMachine, Setup};
use crate::encoding::Format;
use crate::protocol::Raft;
#[doc(hidden)]
pub use crate::state::mutants::Mutant;
use crate::{BoxError, DiskStateMachine, StateMachine};

/// A state machine whose states and replies can be compared and printed. Implemented automatically.
pub trait Testable:
    StateMachine<Command: Debug, Reply: PartialEq + Debug> + Clone + PartialEq + Debug
{
}

impl<S> Testable for S where
    S: StateMachine<Command: Debug, Reply: PartialEq + Debug> + Clone + PartialEq + Debug
{
}

/// A test of a state machine: one simulated cluster for each seed.
#[must_use = "call `check` or `run`"]
pub struct Simulation<S> {
    campaign: Campaign,
    machine: PhantomData<fn() -> S>,
}

impl<S> Debug for Simulation<S> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Simulation")
            .field("seeds", &self.campaign.seeds)
            .field("duration", &self.campaign.duration)
            .finish_non_exhaustive()
    }
}

/// Erases the state machine's type from a function of it.
fn of_machine<S: 'static, T>(function: impl Fn(&S) -> T + 'static) -> OfMachine<T> {
    Rc::new(move |machine| function(machine.downcast_ref().expect("it is of the present version")))
}

impl<S: Testable> Simulation<S> {
    /// A test of the machines that `machine` creates, whose clients send the commands that
    /// `command` returns.
    ///
    /// `command` must take all randomness from its argument. It may keep state, such as a clock:
    /// each run starts with a fresh clone of it.
    pub fn new(
        machine: impl Fn() -> S + 'static,
        command: impl FnMut(&mut Rng) -> S::Command + Clone + 'static,
    ) -> Self {
        Simulation::on_disk(move |_| Ok(machine()), S::clone, command)
    }
}

impl<S: DiskStateMachine<Command: Debug, Reply: PartialEq + Debug>> Simulation<S> {
    /// As [`Simulation::new`], for a state machine with files. `open` gets a directory that is
    /// empty, or as a crash has left it. `contents` returns the whole state as a value to compare.
    pub fn on_disk<T: PartialEq + Debug + 'static>(
        open: impl Fn(&Path) -> Result<S, BoxError> + 'static,
        contents: impl Fn(&S) -> T + 'static,
        command: impl FnMut(&mut Rng) -> S::Command + Clone + 'static,
    ) -> Self {
        let setup = Setup {
            present: Rc::new(Program::new(open, command)),
            older: None,
            contents: of_machine(move |machine| Rc::new(contents(machine)) as Value),
            invariants: Vec::new(),
            model: None,
            seed: 0,
            is_long: false,
            commands: Rc::default(),
            counts: Rc::default(),
        };
        Simulation {
            campaign: Campaign { setup, seeds: 1..=20, duration: Duration::from_secs(10) },
            machine: PhantomData,
        }
    }

    /// In every second run, some nodes begin with the state machine of `older`, and are upgraded
    /// when they restart. Clients send the commands of both versions. An older state is compared
    /// after this version has restored its snapshot.
    pub fn upgrade_from<Older>(mut self, older: Simulation<Older>) -> Self {
        self.campaign.setup.older = Some(older.campaign.setup.present);
        self
    }

    /// Adds a condition that must hold after every command.
    #[track_caller]
    pub fn invariant(mut self, holds: impl Fn(&S) -> bool + 'static) -> Self {
        self.campaign.setup.invariants.push((of_machine(holds), Location::caller()));
        self
    }

    /// Sets a simple implementation without replication. It gets the commands in the order of the
    /// log, and every reply of the state machine must equal its reply.
    pub fn model<M: Clone + 'static>(
        mut self,
        initial: M,
        apply: impl Fn(&mut M, S::Command) -> S::Reply + 'static,
    ) -> Self {
        let apply = Rc::new(apply);
        self.campaign.setup.model = Some(Rc::new(move || {
            let mut state = initial.clone();
            let apply = apply.clone();
            Box::new(move |bytes| {
                Rc::new(apply(&mut state, Format::Named.command(bytes).expect("clients check it")))
            })
        }));
        self
    }

    /// Sets the seeds; by default 1 to 20. The environment variable `SYNOD_SIM_SEED` replaces them
    /// with one seed.
    pub fn seeds(mut self, seeds: RangeInclusive<u64>) -> Self {
        self.campaign.seeds = seeds;
        self
    }

    /// Runs only this seed.
    pub fn seed(self, seed: u64) -> Self {
        self.seeds(seed..=seed)
    }

    /// Sets the simulated time with faults in each run; by default 10 s, and at most a day.
    /// Afterwards the cluster must recover.
    pub fn duration(mut self, duration: Duration) -> Self {
        self.campaign.duration = duration.min(Duration::from_hours(24));
        self
    }

    /// Runs the seeds with Raft, up to the first failure.
    ///
    /// # Errors
    /// The failure, after its faults have been reduced to those that it needs.
    ///
    /// # Panics
    /// If there are no seeds, or `SYNOD_SIM_SEED` is not a number.
    pub fn run(&self) -> Result<Summary, Failure> {
        self.run_with::<Raft>()
    }

    /// As [`run`](Self::run), with another protocol.
    ///
    /// # Errors
    /// As [`run`](Self::run).
    pub fn run_with<P: Simulate>(&self) -> Result<Summary, Failure> {
        P::simulate(&self.campaign)
    }

    /// As [`run`](Self::run), for a `#[test]`.
    ///
    /// # Panics
    /// With the report of a failure.
    #[track_caller]
    pub fn check(&self) -> Summary {
        self.check_with::<Raft>()
    }

    /// As [`check`](Self::check), with another protocol.
    ///
    /// # Panics
    /// With the report of a failure.
    #[track_caller]
    pub fn check_with<P: Simulate>(&self) -> Summary {
        match self.run_with::<P>() {
            Ok(summary) => summary,
            Err(failure) => panic!("{failure}"),
        }
    }
}
