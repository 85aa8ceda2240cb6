//! Numbers the states of a model, which hides the model's types from the [`search`](super::search).
//!
//! The search tries orders of the operations, and remembers each of the millions of points that it
//! reaches, together with the model's state there. A state can be large, such as the contents of a
//! queue. So each distinct state is stored once, and the search sees only its number. Entries are
//! numbers too. Behind the traits of this file, the search is therefore compiled once for all
//! models.
//!
//! Two methods let the search look ahead. For example, a register holds 1, and the next read
//! returned 2. The state cannot lead to that reply (`can_lead_to`), except through a reset: here, a
//! write of 2 (`resets`). If the order has used up all resets, no continuation of it can explain
//! the read.
//!
//! The threads of a parallel search must agree on the numbers. A common table under a lock assigns
//! them, and each thread keeps a copy that it can read without the lock.

use std::hash::{BuildHasher, Hash};
use std::sync::Mutex;

use foldhash::fast::FixedState;
use hashbrown::HashTable;

use super::entry::Entry;
use super::tables::{allocation_bytes, growing_table_bytes, lock};
use crate::model::Model;

/// Stands for no state. As the result of a step, it means that the model cannot give the reply.
pub(super) const NO_STATE: u32 = u32::MAX;

/// One thread's view of a model and its entries. States are numbers, and entries are indexes.
pub(super) trait StateSpace<'a> {
    /// The number of the model's initial state.
    fn initial(&mut self) -> u32;
    /// The state after `entry`; [`NO_STATE`] if its reply is impossible in the state `from`.
    fn step(&mut self, from: u32, entry: u32) -> u32;
    /// Whether `state` can lead to the reply of the entry `read` without a reset
    /// ([`Model::can_lead_to`]). It is always true for a read without a reply.
    fn can_lead_to(&self, state: u32, read: u32) -> bool;
    /// The resets of `read`: the entries that can precede it and make its reply possible
    /// ([`Model::resets_to`]). `changes` lists all entries that may change the state. `read` must
    /// have a reply. The search asks only after `can_lead_to` was false, which ensures that.
    fn resets(&self, changes: &[u32], read: u32) -> Vec<u32>;
    /// Learns the states that other threads have numbered.
    fn catch_up(&mut self);
    /// How many states this thread knows. Their numbers count from 0.
    fn count(&self) -> usize;
    /// The bytes that the states own on the heap ([`Model::held`]). This part of `memory` can grow
    /// by much in one step, so the search watches it between its regular checks of the budget.
    fn heap_bytes(&self) -> usize;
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

/// The [`StateSpace`] of the model `M`.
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
            None => NO_STATE,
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
        let mut resets = Vec::new();
        for &index in changes {
            let change = &self.entries[index as usize];
            let can_precede_read = change.invoked <= read.completed;
            if can_precede_read && self.model.resets_to(change.call, read.call, reply) {
                resets.push(index);
            }
        }
        resets
    }

    fn catch_up(&mut self) {
        if let Some(common) = self.common {
            self.known.copy_new_states(&lock(common));
        }
    }

    fn count(&self) -> usize {
        self.known.states.len()
    }

    fn heap_bytes(&self) -> usize {
        self.known.heap_bytes
    }

    fn memory(&self) -> usize {
        self.known.memory()
    }

    fn share(self: Box<Self>) -> Box<dyn SharedStates + 'a> {
        let ThreadStates { model, entries, known, .. } = *self;
        Box::new(CommonStates { model, entries, known: Mutex::new(known) })
    }
}

/// The [`SharedStates`] of the model `M`.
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
    /// The bytes that the states own on the heap.
    heap_bytes: usize,
    /// [`Model::held`]. It is a pointer, so that models with the same type of state share this
    /// code.
    heap_bytes_of: fn(&S) -> usize,
}

impl<S: Clone + Eq + Hash> Interner<S> {
    fn new(heap_bytes_of: fn(&S) -> usize) -> Self {
        Interner {
            states: Vec::new(),
            index: HashTable::new(),
            hasher: FixedState::default(),
            heap_bytes: 0,
            heap_bytes_of,
        }
    }

    /// The number of a state. A new state gets its number from `common`, if there is one.
    fn intern(&mut self, state: S, common: Option<&Mutex<Self>>) -> u32 {
        if let Some(number) = self.find(&state) {
            return number;
        }
        let Some(common) = common else { return self.add(state) };
        let mut common = lock(common);
        // Another thread may have numbered the state since this one last caught up.
        let number = match common.find(&state) {
            Some(number) => number,
            None => common.add(state),
        };
        // A state's number is its index in `states`. So this thread needs the new state, and also
        // every state that other threads have numbered before it.
        self.copy_new_states(&common);
        number
    }

    /// Copies the states that `common` has in addition, so that they can be read without its lock.
    fn copy_new_states(&mut self, common: &Self) {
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
        let number = self.states.len() as u32;
        self.heap_bytes += allocation_bytes((self.heap_bytes_of)(&state));
        self.states.push(state);
        self.index.insert_unique(hash, number, |&i| self.hasher.hash_one(&self.states[i as usize]));
        number
    }

    fn memory(&self) -> usize {
        let list = self.states.capacity() * size_of::<S>();
        // The index is counted with the room that it needs for a moment while it doubles.
        self.heap_bytes + list + growing_table_bytes::<u32>(self.index.capacity())
    }
}
