//! Numbers the states of a model, which hides the model's types from the [`search`](super::search).
//!
//! A configuration contains a state's number, whatever the size of the state. The search sees only
//! these numbers and the indexes of entries, so it is compiled once for all models. The threads of
//! one search agree on the numbers.

use std::hash::{BuildHasher, Hash};
use std::sync::{Mutex, MutexGuard, PoisonError};

use foldhash::fast::FixedState;
use hashbrown::HashTable;

use super::entry::Entry;
use super::tables::{allocated, table_bytes};
use crate::model::Model;

/// Stands for no state, or for no level.
pub(super) const NONE: u32 = u32::MAX;

/// The lock's content, also when a thread has panicked: the panic is passed on when the threads are
/// joined.
pub(super) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// One thread's view of a model and its entries. States are numbers, and entries are indexes.
pub(super) trait StateSpace<'a> {
    /// The model's first state.
    fn initial(&mut self) -> u32;
    /// The state after `entry`; `NONE` if its reply is impossible in the state `from`.
    fn step(&mut self, from: u32, entry: u32) -> u32;
    /// See [`Model::can_lead_to`].
    fn can_lead_to(&self, state: u32, read: u32) -> bool;
    /// Those of `changes` that can precede `read` and make it possible ([`Model::resets_to`]).
    fn resets(&self, changes: &[u32], read: u32) -> Vec<u32>;
    /// Learns the states that other threads have numbered.
    fn catch_up(&mut self);
    /// How many states this thread knows. Their numbers count from 0.
    fn count(&self) -> usize;
    /// The bytes that the states own indirectly.
    fn held(&self) -> usize;
    /// All bytes of the states and their index.
    fn memory(&self) -> usize;
    /// Makes this thread's numbering the common one of a parallel search.
    fn share(self: Box<Self>) -> Box<dyn SharedStates + 'a>;
}

/// The numbering that the threads of a parallel search have in common.
pub(super) trait SharedStates: Sync {
    /// A view for one more thread. It knows no state until it catches up.
    fn join(&self) -> Box<dyn StateSpace<'_> + '_>;
    /// All bytes of the common states and their index.
    fn memory(&self) -> usize;
}

/// The states of `model` for a search that starts on this thread.
pub(super) fn of<'a, M: Model>(
    model: &'a M,
    entries: &'a [Entry<'a, M>],
) -> Box<dyn StateSpace<'a> + 'a> {
    Box::new(ThreadStates { model, entries, known: Interner::new(M::held), common: None })
}

struct ThreadStates<'a, M: Model> {
    model: &'a M,
    entries: &'a [Entry<'a, M>],
    known: Interner<M::State>,
    /// In a parallel search: the common numbering, of which `known` is a prefix.
    common: Option<&'a Mutex<Interner<M::State>>>,
}

impl<'a, M: Model> StateSpace<'a> for ThreadStates<'a, M> {
    fn initial(&mut self) -> u32 {
        self.known.intern(self.model.initial(), self.common)
    }

    fn step(&mut self, from: u32, entry: u32) -> u32 {
        let entry = &self.entries[entry as usize];
        match self.model.step(&self.known.states[from as usize], entry.call, entry.reply) {
            Some(state) => self.known.intern(state, self.common),
            None => NONE,
        }
    }

    fn can_lead_to(&self, state: u32, read: u32) -> bool {
        let state = &self.known.states[state as usize];
        let read = &self.entries[read as usize];
        read.reply.is_none_or(|reply| self.model.can_lead_to(state, read.call, reply))
    }

    fn resets(&self, changes: &[u32], read: u32) -> Vec<u32> {
        let read = &self.entries[read as usize];
        let reply = read.reply.expect("any state can lead to a read without a reply");
        let helps = |&change: &u32| {
            let change = &self.entries[change as usize];
            change.invoked <= read.completed && self.model.resets_to(change.call, read.call, reply)
        };
        changes.iter().copied().filter(helps).collect()
    }

    fn catch_up(&mut self) {
        if let Some(common) = self.common {
            self.known.follow(&lock(common));
        }
    }

    fn count(&self) -> usize {
        self.known.states.len()
    }

    fn held(&self) -> usize {
        self.known.held
    }

    fn memory(&self) -> usize {
        self.known.memory()
    }

    fn share(self: Box<Self>) -> Box<dyn SharedStates + 'a> {
        let ThreadStates { model, entries, known, .. } = *self;
        Box::new(CommonStates { model, entries, known: Mutex::new(known) })
    }
}

struct CommonStates<'a, M: Model> {
    model: &'a M,
    entries: &'a [Entry<'a, M>],
    known: Mutex<Interner<M::State>>,
}

impl<M: Model> SharedStates for CommonStates<'_, M> {
    fn join(&self) -> Box<dyn StateSpace<'_> + '_> {
        Box::new(ThreadStates {
            model: self.model,
            entries: self.entries,
            known: Interner::new(M::held),
            common: Some(&self.known),
        })
    }

    fn memory(&self) -> usize {
        lock(&self.known).memory()
    }
}

/// Distinct states, numbered in the order in which they were added.
struct Interner<S> {
    states: Vec<S>,
    /// The numbers of the states, by the states' hashes.
    index: HashTable<u32>,
    hasher: FixedState,
    /// The bytes that the states own indirectly.
    held: usize,
    /// [`Model::held`]. With a pointer, models with one type of state share this code.
    held_by: fn(&S) -> usize,
}

impl<S: Clone + Eq + Hash> Interner<S> {
    fn new(held_by: fn(&S) -> usize) -> Self {
        Interner {
            states: Vec::new(),
            index: HashTable::new(),
            hasher: FixedState::default(),
            held: 0,
            held_by,
        }
    }

    /// The number of a state. A new state gets its number from `common`, if there is one.
    fn intern(&mut self, state: S, common: Option<&Mutex<Self>>) -> u32 {
        if let Some(id) = self.find(&state) {
            return id;
        }
        let Some(common) = common else { return self.add(state) };
        let mut common = lock(common);
        let id = common.find(&state).unwrap_or_else(|| common.add(state));
        self.follow(&common);
        id
    }

    /// Copies the states that `common` has in addition, so that they can be read without its lock.
    fn follow(&mut self, common: &Self) {
        for state in &common.states[self.states.len()..] {
            self.add(state.clone());
        }
    }

    fn find(&self, state: &S) -> Option<u32> {
        let hash = self.hasher.hash_one(state);
        self.index.find(hash, |&i| self.states[i as usize] == *state).copied()
    }

    /// Gives the next number to a state that has none.
    fn add(&mut self, state: S) -> u32 {
        let hash = self.hasher.hash_one(&state);
        let id = self.states.len() as u32;
        self.held += allocated((self.held_by)(&state));
        self.states.push(state);
        self.index.insert_unique(hash, id, |&i| self.hasher.hash_one(&self.states[i as usize]));
        id
    }

    fn memory(&self) -> usize {
        self.held
            + self.states.capacity() * size_of::<S>()
            // Three times, since it is copied when it grows.
            + 3 * table_bytes::<u32>(self.index.capacity())
    }
}
