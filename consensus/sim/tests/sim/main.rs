//! The simulator without the store. `lab/simulate/tests/` has the simulated clusters.

mod script;
