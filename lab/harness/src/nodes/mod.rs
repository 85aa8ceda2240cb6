//! Tests a program that speaks Maelstrom's protocol: its processes exchange JSON lines on standard input and output.
//!
//! One thread runs a whole test. [`run`] is its event loop, which routes every message among the [`node`]s, the
//! [`services`] and the [`clients`], through the [`network`] and past the [`nemesis`]. The run sends the clients'
//! [`requests`] and injects the [`faults`]. [`phases`] is its course, and [`verdict`] its conclusion.

mod address;
mod args;
mod clients;
mod faults;
pub mod fuzzing;
mod history;
mod nemesis;
mod network;
mod node;
mod phases;
mod program;
mod requests;
mod run;
mod services;
mod verdict;

pub(crate) use self::args::Args;
pub(crate) use self::program::Program;
use crate::outcome::Outcome;
use crate::schedule::FaultKind;
use crate::subject::{Subject, Trial};

impl Subject for Program {
    fn name(&self) -> String {
        self.workload.name.to_string()
    }

    fn nodes(&self) -> Vec<String> {
        self.nodes.clone()
    }

    fn fault_kinds(&self) -> &[FaultKind] {
        use FaultKind::{Duplicate, Kill, Loss, Partition, Pause, Reorder};
        &[Partition, Kill, Pause, Loss, Duplicate, Reorder]
    }

    fn run(&self, trial: &Trial) -> anyhow::Result<Outcome> {
        let mut run = run::Run::new(self, trial)?;
        let ending = run.execute();
        run.conclude(ending)
    }
}
