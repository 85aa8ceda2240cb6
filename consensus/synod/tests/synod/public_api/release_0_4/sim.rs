//! What release 0.4 added to `synod::sim`.

use std::fmt::Debug;
use std::hash::Hash;

use synod::sim::{FailureKind, Simulation, Summary};

fn failure_kind_traits(value: FailureKind) -> impl Hash {
    value
}

fn summary_fields(value: Summary) {
    let _: u64 = value.backups;
    let _: u64 = value.imports;
    let _: u64 = value.holds;
}

fn simulation_traits<S>(value: Simulation<S>) -> impl Debug {
    value
}
