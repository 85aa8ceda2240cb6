//! The public items of `synod::sim` in release 0.3.

use std::fmt::{Debug, Display};
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::time::Duration;

use synod::sim::{Failure, FailureKind, Rng, Simulate, Simulation, Summary, Testable};
use synod::{BoxError, DiskStateMachine};

use super::AutoTraits;

fn rng_traits(value: Rng) -> impl Clone + Debug + AutoTraits {
    value
}

fn rng_methods() {
    let _: fn(u64) -> Rng = Rng::new;
    let _: fn(&mut Rng) -> u64 = Rng::next_u64;
    let _: fn(&mut Rng, u64) -> u64 = Rng::below;
    let _: fn(&mut Rng, u64, u64) -> u64 = Rng::between;
    let _: fn(&mut Rng) -> f64 = Rng::unit;
    let _: fn(&mut Rng, f64) -> bool = Rng::chance;
    let _: fn(&mut Rng, Duration, Duration) -> Duration = Rng::span;
    let _: fn(&mut Rng) -> Rng = Rng::fork;
}

fn failure_fields(value: Failure) {
    let _: FailureKind = value.kind;
    let _: String = value.message;
    let _: &'static str = value.protocol;
    let _: u64 = value.seed;
    let _: Vec<String> = value.schedule;
    let _: Option<PathBuf> = value.page;
    let _: bool = value.is_reproducible;
}

fn failure_traits(value: Failure) -> impl Clone + Debug + Display + std::error::Error + AutoTraits {
    value
}

fn failure_kind_variants() {
    let _: FailureKind = FailureKind::Divergence;
    let _: FailureKind = FailureKind::SnapshotLosesState;
    let _: FailureKind = FailureKind::Panic;
    let _: FailureKind = FailureKind::Invariant;
    let _: FailureKind = FailureKind::NotLinearizable;
    let _: FailureKind = FailureKind::Protocol;
    let _: FailureKind = FailureKind::NotCrashSafe;
    let _: FailureKind = FailureKind::Upgrade;
    let _: FailureKind = FailureKind::Stopped;
}

fn failure_kind_traits(
    value: FailureKind,
) -> impl Clone + Copy + Debug + Display + PartialEq + Eq + AutoTraits {
    value
}

fn summary_fields(value: Summary) {
    let _: u64 = value.seeds;
    let _: Duration = value.simulated;
    let _: u64 = value.commands;
    let _: u64 = value.faults;
    let _: u64 = value.snapshots;
}

fn summary_traits(
    value: Summary,
) -> impl Clone + Debug + Display + Default + PartialEq + Eq + AutoTraits {
    value
}

fn simulation_traits<S>(value: Simulation<S>) -> impl Unpin {
    value
}

fn simulation_methods<S: DiskStateMachine<Command: Debug, Reply: PartialEq + Debug>>() {
    let _: fn(Simulation<S>, RangeInclusive<u64>) -> Simulation<S> = Simulation::<S>::seeds;
    let _: fn(Simulation<S>, u64) -> Simulation<S> = Simulation::<S>::seed;
    let _: fn(Simulation<S>, Duration) -> Simulation<S> = Simulation::<S>::duration;
    let _: fn(&Simulation<S>) -> Result<Summary, Failure> = Simulation::<S>::run;
    let _: fn(&Simulation<S>) -> Summary = Simulation::<S>::check;
}

fn simulation_new<S: Testable>(
    machine: impl Fn() -> S + 'static,
    command: impl FnMut(&mut Rng) -> S::Command + Clone + 'static,
) -> Simulation<S> {
    Simulation::<S>::new(machine, command)
}

fn simulation_on_disk<
    S: DiskStateMachine<Command: Debug, Reply: PartialEq + Debug>,
    T: PartialEq + Debug + 'static,
>(
    open: impl Fn(&Path) -> Result<S, BoxError> + 'static,
    contents: impl Fn(&S) -> T + 'static,
    command: impl FnMut(&mut Rng) -> S::Command + Clone + 'static,
) -> Simulation<S> {
    Simulation::<S>::on_disk::<T>(open, contents, command)
}

fn simulation_upgrade_from<S: DiskStateMachine<Command: Debug, Reply: PartialEq + Debug>, Older>(
    this: Simulation<S>,
    older: Simulation<Older>,
) -> Simulation<S> {
    Simulation::<S>::upgrade_from::<Older>(this, older)
}

fn simulation_invariant<S: DiskStateMachine<Command: Debug, Reply: PartialEq + Debug>>(
    this: Simulation<S>,
    holds: impl Fn(&S) -> bool + 'static,
) -> Simulation<S> {
    Simulation::<S>::invariant(this, holds)
}

fn simulation_model<
    S: DiskStateMachine<Command: Debug, Reply: PartialEq + Debug>,
    M: Clone + 'static,
>(
    this: Simulation<S>,
    initial: M,
    apply: impl Fn(&mut M, S::Command) -> S::Reply + 'static,
) -> Simulation<S> {
    Simulation::<S>::model::<M>(this, initial, apply)
}

fn simulation_run_with<
    S: DiskStateMachine<Command: Debug, Reply: PartialEq + Debug>,
    P: Simulate,
>(
    this: &Simulation<S>,
) -> Result<Summary, Failure> {
    Simulation::<S>::run_with::<P>(this)
}

fn simulation_check_with<
    S: DiskStateMachine<Command: Debug, Reply: PartialEq + Debug>,
    P: Simulate,
>(
    this: &Simulation<S>,
) -> Summary {
    Simulation::<S>::check_with::<P>(this)
}
