//! The store in the simulator, under every protocol.

mod accidents;
mod backup;
mod causal;
mod continuous_backup;
#[cfg(feature = "mutants")]
mod mutants;
mod partitions;
mod pbft;
mod raft;
mod repair;
mod space;
mod sweeps;

use std::time::Duration;

use synod_sim::faults::FaultSet;
use synod_sim::swarm::RunOptions;

/// The options of a run with these faults for so many simulated seconds.
fn run_options(faults: &str, seconds: u64) -> RunOptions {
    let faults = FaultSet::parse(faults).expect("the faults exist");
    RunOptions { faults, safety: Duration::from_secs(seconds), ..RunOptions::default() }
}

/// The number of seeds of a sweep: `SYNOD_SEEDS`, or else the usual one.
fn seeds(usual: u64) -> u64 {
    std::env::var("SYNOD_SEEDS")
        .map_or(usual, |count| count.parse().expect("SYNOD_SEEDS is a number"))
}
