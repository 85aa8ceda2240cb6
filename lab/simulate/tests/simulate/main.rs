//! The store in the simulator, under every protocol.

mod accidents;
mod causal;
mod continuous_backup;
mod demotions;
mod dictionaries;
#[cfg(feature = "mutants")]
mod mutants;
mod partitions;
mod pbft;
mod primary_backup;
mod raft;
mod repair;
mod space;
mod sweeps;
mod witness;

use std::time::Duration;

use synod_sim::faults::FaultSet;
use synod_sim::swarm::RunOptions;
use synod_sim::trace::Recorder;
use synod_store_sim::protocols::Simulator;

/// The options of a run with these faults for so many simulated seconds.
fn run_options(faults: &str, seconds: u64) -> RunOptions {
    let faults = FaultSet::parse(faults).expect("the faults exist");
    RunOptions { faults, safety: Duration::from_secs(seconds), ..RunOptions::default() }
}

/// Runs a seed that has a rare constellation. A change of what seeds draw makes it an ordinary seed.
#[track_caller]
fn assert_seed_passes(sim: &Simulator, seed: u64, faults: &str, seconds: u64) {
    let options = run_options(faults, seconds);
    let outcome = sim.run(seed, &options, Recorder::default()).expect("it was drawn");
    assert_eq!(outcome.violation, None);
}

/// Whether tests run all their cases, as in the gate of `just prove`, which sets `SYNOD_FULL`.
fn is_full_run() -> bool {
    std::env::var_os("SYNOD_FULL").is_some()
}

/// The number of seeds of a sweep: `SYNOD_SEEDS`, or else `full` in a full run and a fifth of that
/// in a quick one.
fn seeds(full: u64) -> u64 {
    match std::env::var("SYNOD_SEEDS") {
        Ok(count) => count.parse().expect("SYNOD_SEEDS is a number"),
        Err(_) if is_full_run() => full,
        Err(_) => full.div_ceil(5),
    }
}

/// Whether a sweep that must cover some rare event may end after `done` seeds. It runs its
/// [`seeds`], and then continues until the event `is_covered`, up to the `full` number.
fn is_enough(done: u64, full: u64, is_covered: bool) -> bool {
    let needs_more = !is_covered && done < full;
    done >= seeds(full) && !needs_more
}
