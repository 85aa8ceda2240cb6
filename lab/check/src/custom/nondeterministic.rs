//! Models whose steps have several possible outcomes.
//!
//! The search for an order that explains all replies needs one next state for each step. The *power
//! set construction*, which also makes a finite automaton deterministic, provides it: the search's
//! state is the set of all states that the object can be in. Take a counter that may drop an
//! increment. An increment leads from {0} to {0, 1}, a read of 1 narrows that to {1}, and a read of
//! 2 leaves no state, so it is impossible.
//!
//! A step of the set costs one step of the model for each of its states.

use std::fmt;
use std::hash::{BuildHasher, Hash, Hasher};

use crate::model::Model;

/// A sequential specification in which a call can lead to several states: a cache that may evict, a
/// queue that may drop.
///
/// ```
/// use synod_check::budget::Budget;
/// use synod_check::custom::{Checker, NondeterministicModel, Operation, PowerSet};
///
/// /// A counter that may drop an increment. Calls increment (true) or read (false).
/// struct Lossy;
///
/// impl NondeterministicModel for Lossy {
///     type Call = bool;
///     type Reply = u32;
///     type State = u32;
///     fn initial(&self) -> Vec<u32> {
///         vec![0]
///     }
///     fn step(&self, count: &u32, increment: &bool, reply: Option<&u32>) -> Vec<u32> {
///         match (increment, reply) {
///             (true, _) => vec![*count, count + 1],
///             (false, Some(read)) if read != count => vec![],
///             (false, _) => vec![*count],
///         }
///     }
/// }
///
/// let checker = Checker::new(&PowerSet(Lossy));
/// for (read, possible) in [(0, true), (1, true), (2, false)] {
///     let increment = Operation::answered(0, true, 0, 0, 1);
///     let operations = [increment, Operation::answered(0, false, read, 2, 3)];
///     let report = checker.check(&operations, &Budget::default()).unwrap();
///     assert_eq!(report.linearizable(), Some(possible));
/// }
/// ```
pub trait NondeterministicModel: Sync {
    /// A request of a client, with its arguments.
    type Call: Eq + Hash + Sync;
    /// The answer that a client receives.
    type Reply: Eq + Hash + Sync;
    /// One possible state of the object. Equal states must behave alike.
    type State: Clone + Eq + Hash + Send;

    /// The states that the object can start in.
    fn initial(&self) -> Vec<Self::State>;

    /// The states after `call` took effect in `state` and was answered `reply`; none if it cannot
    /// be answered so. A `reply` of `None` is unknown, and agrees with everything.
    fn step(
        &self,
        state: &Self::State,
        call: &Self::Call,
        reply: Option<&Self::Reply>,
    ) -> Vec<Self::State>;
}

/// The [`Model`] of a [`NondeterministicModel`].
///
/// It declares no operation as read-only, because even a read narrows the set of states. So the
/// search must try each read in every position, and is slower than for a model whose reads change
/// nothing.
pub struct PowerSet<M>(pub M);

/// The states that an object can be in. Equal sets hash alike, in whatever order they were built,
/// so that the search recognises a set that it has visited.
#[derive(Clone)]
pub struct StateSet<S> {
    /// Distinct states with their hashes. They are sorted by hash, because states need not be
    /// `Ord`. States with the same hash are in any order.
    states: Box<[(u64, S)]>,
}

impl<S> StateSet<S> {
    /// The states, in no particular order.
    pub fn iter(&self) -> impl Iterator<Item = &S> {
        self.states.iter().map(|(_, state)| state)
    }
}

impl<S: Eq + Hash> FromIterator<S> for StateSet<S> {
    fn from_iter<I: IntoIterator<Item = S>>(states: I) -> Self {
        // The seed is fixed, because sets are compared by the hashes that they store.
        let hasher = foldhash::fast::FixedState::default();
        let mut hashed: Vec<(u64, S)> =
            states.into_iter().map(|state| (hasher.hash_one(&state), state)).collect();
        hashed.sort_by_key(|(hash, _)| *hash);
        // `dedup` could miss a duplicate: a different state with the same hash may lie between two
        // equal ones.
        let mut distinct = Vec::with_capacity(hashed.len());
        for state in hashed {
            if !contains(&distinct, &state) {
                distinct.push(state);
            }
        }
        StateSet { states: distinct.into() }
    }
}

/// Whether a list that is sorted by hash has a state.
fn contains<S: Eq>(sorted: &[(u64, S)], (wanted_hash, wanted): &(u64, S)) -> bool {
    let start = sorted.partition_point(|(hash, _)| hash < wanted_hash);
    let mut same_hash = sorted[start..].iter().take_while(|(hash, _)| hash == wanted_hash);
    same_hash.any(|(_, state)| state == wanted)
}

// This is not derived, because equal sets may list the states of one hash in different orders.
// Neither set has duplicates, so with equal lengths it is enough that one contains the other.
impl<S: Eq> PartialEq for StateSet<S> {
    fn eq(&self, other: &Self) -> bool {
        self.states.len() == other.states.len()
            && self.states.iter().all(|state| contains(&other.states, state))
    }
}

impl<S: Eq> Eq for StateSet<S> {}

impl<S> Hash for StateSet<S> {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        // Equal sets have the same sequence of hashes, even if their states are in different
        // orders.
        for (hash, _) in &self.states {
            hasher.write_u64(*hash);
        }
    }
}

// A report shows states in this form by default: "0 or 1".
impl<S: fmt::Debug> fmt::Debug for StateSet<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut states: Vec<String> = self.iter().map(|state| format!("{state:?}")).collect();
        // The order of the hashes would mean nothing to a reader.
        states.sort_unstable();
        f.write_str(&states.join(" or "))
    }
}

impl<M: NondeterministicModel> Model for PowerSet<M> {
    type Call = M::Call;
    type Reply = M::Reply;
    type State = StateSet<M::State>;

    fn initial(&self) -> Self::State {
        self.0.initial().into_iter().collect()
    }

    fn step(
        &self,
        state: &Self::State,
        call: &M::Call,
        reply: Option<&M::Reply>,
    ) -> Option<Self::State> {
        let next: Self::State =
            state.iter().flat_map(|state| self.0.step(state, call, reply)).collect();
        // The reply is impossible only if no state allows it.
        if next.states.is_empty() { None } else { Some(next) }
    }

    fn held(state: &Self::State) -> usize {
        // The heap bytes of the set, for the search's memory limit. Memory that the states
        // themselves own is not counted, because a `NondeterministicModel` does not report it.
        size_of_val(&*state.states)
    }
}
