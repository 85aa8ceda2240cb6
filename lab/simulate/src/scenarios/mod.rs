//! Scenarios: fixed sequences of faults that few random runs reach.
//!
//! Each takes a seed, which varies the timing, and the name of a mutant. The simulator's oracles
//! judge the run, and some scenarios check a property of their own.

mod cluster;
pub(crate) mod leases;
pub(crate) mod log;
pub(crate) mod members;
pub(crate) mod protocols;
pub(crate) mod repair;
pub(crate) mod values;

/// The outcome of a run; the error is the violated property.
pub(crate) type RunResult = Result<(), &'static str>;
