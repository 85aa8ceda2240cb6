//! The traits of release 0.3 that users implement or use as bounds.
//!
//! A trait has an implementation with only the required items, which fails if an item becomes required. It is generic,
//! so that it also fails if a bound becomes stricter. The functions pin the provided items, and the bounds that users
//! may rely on.

use std::fmt::Debug;
use std::io::{Read, Write};
use std::marker::PhantomData;
use std::ops::RangeInclusive;
use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;
use synod::protocol::{Described, MultiPaxos, Paxos, PrimaryBackup, Raft};
use synod::sim::{Rng, Simulate, Testable};
use synod::{BoxError, Commit, DiskStateMachine, Position, StateMachine, StateView};

/// A state machine with the state `T`, the command `C` and the reply `R`.
struct InMemory<T, C, R>(T, PhantomData<fn(C) -> R>);

impl<T, C, R> StateMachine for InMemory<T, C, R>
where
    T: Send + 'static,
    C: Serialize + DeserializeOwned + 'static,
    R: Serialize + DeserializeOwned + Send + 'static,
{
    type Command = C;
    type Reply = R;

    fn apply(&mut self, _command: C) -> R {
        unreachable!("this code is only compiled")
    }

    fn snapshot(&self) -> Vec<u8> {
        Vec::new()
    }

    fn restore(&mut self, _snapshot: &[u8]) -> Result<(), BoxError> {
        Ok(())
    }
}

fn state_machine_provided_items<S: StateMachine>() {
    let _: u64 = <S as StateMachine>::FEATURE_LEVEL;
    let _: fn(&S::Command) -> u64 = <S as StateMachine>::feature_level;
}

fn state_machine_bounds<S: StateMachine>(
    values: (S, S::Command, S::Reply),
) -> (
    impl Send + 'static,
    impl Serialize + DeserializeOwned,
    impl Serialize + DeserializeOwned + Send + 'static,
) {
    values
}

fn state_machine_is_disk_state_machine<S: StateMachine>(
    machine: S,
) -> impl DiskStateMachine<Command = S::Command, Reply = S::Reply> {
    machine
}

/// A state machine with files, with the same parameters as [`InMemory`].
struct OnDisk<T, C, R>(T, PhantomData<fn(C) -> R>);

impl<T, C, R> DiskStateMachine for OnDisk<T, C, R>
where
    T: Send + 'static,
    C: Serialize + DeserializeOwned + 'static,
    R: Serialize + DeserializeOwned + Send + 'static,
{
    type Command = C;
    type Reply = R;

    fn applied_position(&self) -> Result<Position, BoxError> {
        Ok(Position::default())
    }

    fn apply_batch(&mut self, _index: u64, _commands: Vec<C>) -> Result<Vec<R>, BoxError> {
        Ok(Vec::new())
    }

    fn commit_batch(&mut self, _commit: &Commit) -> Result<(), BoxError> {
        Ok(())
    }

    fn stored_reply(&self, _client: u64) -> Result<Option<Vec<u8>>, BoxError> {
        Ok(None)
    }

    fn sync_commits(&mut self) -> Result<(), BoxError> {
        Ok(())
    }

    fn state_view(&mut self) -> Result<Box<dyn StateView>, BoxError> {
        Ok(Box::new(Vec::<u8>::new()))
    }

    fn install_snapshot(
        &mut self,
        _position: Position,
        _snapshot: &mut dyn Read,
    ) -> Result<(), BoxError> {
        Ok(())
    }
}

fn disk_state_machine_provided_items<S: DiskStateMachine>() {
    let _: u64 = S::FEATURE_LEVEL;
    let _: fn(&S::Command) -> u64 = S::feature_level;
}

fn disk_state_machine_bounds<S: DiskStateMachine>(
    values: (S, S::Command, S::Reply),
) -> (
    impl Send + 'static,
    impl Serialize + DeserializeOwned,
    impl Serialize + DeserializeOwned + Send + 'static,
) {
    values
}

/// A view of the state `T`.
struct View<T>(T);

impl<T: Send + 'static> StateView for View<T> {
    fn write_to(&mut self, _out: &mut dyn Write) -> Result<(), BoxError> {
        Ok(())
    }
}

fn state_view_provided_items<V: StateView>() {
    let _: fn(&mut V, &mut dyn Write) -> Result<(), BoxError> = V::write_comparable;
}

fn state_view_bounds(view: impl StateView) -> impl Send + 'static {
    view
}

fn bytes_are_a_state_view(bytes: Vec<u8>) -> impl StateView {
    bytes
}

fn testable_is_automatic<S>(machine: S) -> impl Testable
where
    S: StateMachine<Command: Debug, Reply: PartialEq + Debug> + Clone + PartialEq + Debug,
{
    machine
}

fn testable_bounds(
    machine: impl Testable,
) -> impl StateMachine<Command: Debug, Reply: PartialEq + Debug> + Clone + PartialEq + Debug {
    machine
}

/// An application's own protocol. The bound below stands for its implementation of `Described`, which is not pinned.
struct OwnProtocol<T>(T);

impl<T> Simulate for OwnProtocol<T>
where
    Self: Described + 'static,
{
    fn timeout(_options: &Self::Options) -> Duration {
        Duration::ZERO
    }
}

fn simulate_provided_items<P: Simulate>() {
    let _: RangeInclusive<u64> = P::NODES;
    let _: fn(&mut Rng) -> P::Options = <P as Simulate>::options;
}

fn simulate_bounds(protocol: impl Simulate) -> impl Described + 'static {
    protocol
}

fn our_protocols_can_be_simulated(
    protocols: (Raft, MultiPaxos, Paxos, PrimaryBackup),
) -> (impl Simulate + Send, impl Simulate + Send, impl Simulate + Send, impl Simulate + Send) {
    protocols
}
