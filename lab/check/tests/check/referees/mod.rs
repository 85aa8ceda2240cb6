//! What the checker is compared with. None of it shares code with the algorithms.
//!
//! `brute` decides the levels of registers by their definitions. `generate` makes small histories,
//! and `workload` large ones of a known level. The unit tests and the examples include this module
//! too, and each uses a part of it.
#![allow(dead_code, unused_imports)]

pub(crate) mod brute;
pub(crate) mod generate;
pub(crate) mod workload;
