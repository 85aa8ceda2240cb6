//! The simulator without the store. `lab/simulate/tests/` has the simulated clusters.

#[cfg(feature = "mutants")]
mod oracle;
mod script;
