//! The traits of release 0.3 that users implement.
//!
//! Each trait has an implementation with only the required items, which fails if an item becomes required. A trait with
//! provided methods has a second implementation with all items, which fails if a signature changes. The implementations
//! are generic, so that they also fail if a bound becomes stricter. The functions pin the bounds that users may rely on.

use std::hash::Hash;
use std::marker::PhantomData;
use std::time::Duration;

use synod_check::budget::Watcher;
use synod_check::custom::NondeterministicModel;
use synod_check::model::Model;

/// Implements only the required items. It has no trait other than `Sync` that a new supertrait could ask for.
struct Minimal<T>(T);

/// Implements every item.
struct Complete<T>(T);

/// The types of a model: its call, its reply and its state.
type Types<T, C, R, S> = (T, PhantomData<fn(C, R, S)>);

impl<T: Sync> Watcher for Minimal<T> {}

impl<T: Sync> Watcher for Complete<T> {
    fn now(&self) -> Duration {
        Duration::ZERO
    }

    fn progress(&self, _phase: &str, _done: u64, _all: u64) {}

    fn cancelled(&self) -> bool {
        false
    }
}

fn watcher_bounds(watcher: impl Watcher) -> impl Sync {
    watcher
}

fn watcher_is_dyn_compatible(watcher: &impl Watcher) -> &dyn Watcher {
    watcher
}

impl<T, C, R, S> Model for Minimal<Types<T, C, R, S>>
where
    T: Sync,
    C: Eq + Hash + Sync,
    R: Eq + Hash + Sync,
    S: Clone + Eq + Hash + Send,
{
    type Call = C;
    type Reply = R;
    type State = S;

    fn initial(&self) -> S {
        unreachable!("this code is only compiled")
    }

    fn step(&self, _state: &S, _call: &C, _reply: Option<&R>) -> Option<S> {
        None
    }
}

impl Model for Complete<()> {
    type Call = u8;
    type Reply = u16;
    type State = u32;

    fn initial(&self) -> u32 {
        0
    }

    fn step(&self, _state: &u32, _call: &u8, _reply: Option<&u16>) -> Option<u32> {
        None
    }

    fn can_lead_to(&self, _state: &u32, _read: &u8, _reply: &u16) -> bool {
        true
    }

    fn resets_to(&self, _call: &u8, _read: &u8, _reply: &u16) -> bool {
        true
    }

    fn held(_state: &u32) -> usize {
        0
    }

    fn reads_only(&self, _call: &u8, _reply: Option<&u16>) -> bool {
        false
    }
}

fn model_bounds<M: Model>(
    values: (M, M::Call, M::Reply, M::State),
) -> (impl Sync, impl Eq + Hash + Sync, impl Eq + Hash + Sync, impl Clone + Eq + Hash + Send) {
    values
}

impl<T, C, R, S> NondeterministicModel for Minimal<Types<T, C, R, S>>
where
    T: Sync,
    C: Eq + Hash + Sync,
    R: Eq + Hash + Sync,
    S: Clone + Eq + Hash + Send,
{
    type Call = C;
    type Reply = R;
    type State = S;

    fn initial(&self) -> Vec<S> {
        Vec::new()
    }

    fn step(&self, _state: &S, _call: &C, _reply: Option<&R>) -> Vec<S> {
        Vec::new()
    }
}

fn nondeterministic_model_bounds<M: NondeterministicModel>(
    values: (M, M::Call, M::Reply, M::State),
) -> (impl Sync, impl Eq + Hash + Sync, impl Eq + Hash + Sync, impl Clone + Eq + Hash + Send) {
    values
}

fn nondeterministic_model_is_dyn_compatible<M: NondeterministicModel>(
    model: &M,
) -> &dyn NondeterministicModel<Call = M::Call, Reply = M::Reply, State = M::State> {
    model
}
