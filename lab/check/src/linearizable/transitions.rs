//! Caches the transitions of a model.
//!
//! The [`search`](super::search) tries the same operation in the same state very often. Asking the
//! model takes a dynamic call, builds a state, and hashes it to find its number. The cache reduces
//! that to one lookup. The entries of a class share their transitions. Each thread has its own
//! cache, so a lookup takes no lock.

use foldhash::fast::FixedState;
use hashbrown::HashMap;

use super::states::{NO_STATE, StateSpace};
use super::tables::growing_table_bytes;

/// In the cache: the model has not been asked yet. It differs from [`NO_STATE`], the answer for an
/// impossible step, because that answer is cached too.
const NOT_COMPUTED: u32 = NO_STATE - 1;

/// With up to this many classes, a state's transitions are a row of an array. That is faster than a
/// hash table, but every state pays for a whole row, however few of its cells are used.
const DENSE_CLASSES_MAX: usize = 512;

/// The known states, and the transition of each class from each state.
///
/// Invariant: `dense` has a row for every known state, so `step` never meets a missing row. If
/// `sparse` is used instead, the rows have length 0.
pub(super) struct Transitions<'a> {
    states: Box<dyn StateSpace<'a> + 'a>,
    /// The length of a row of `dense`: the number of classes, or 0 if `sparse` is used instead.
    row_len: usize,
    /// The next state, in a row for each state and a column for each class.
    dense: Vec<u32>,
    /// The next state, by state and class.
    sparse: HashMap<(u32, u32), u32, FixedState>,
    /// A copy of [`StateSpace::heap_bytes`], which saves a dynamic call at every step.
    heap_bytes: usize,
}

impl<'a> Transitions<'a> {
    pub(super) fn new(states: Box<dyn StateSpace<'a> + 'a>, classes: usize) -> Self {
        let row_len = if classes <= DENSE_CLASSES_MAX { classes } else { 0 };
        Transitions {
            states,
            row_len,
            dense: Vec::new(),
            sparse: HashMap::default(),
            heap_bytes: 0,
        }
    }

    pub(super) fn states(&self) -> &dyn StateSpace<'a> {
        &*self.states
    }

    /// Frees the cache, and returns the states.
    pub(super) fn into_states(self) -> Box<dyn StateSpace<'a> + 'a> {
        self.states
    }

    /// The number of the model's initial state.
    pub(super) fn initial(&mut self) -> u32 {
        let state = self.states.initial();
        self.add_rows_for_new_states();
        state
    }

    /// Learns the states that other threads have numbered. Work from another thread refers to them.
    pub(super) fn catch_up(&mut self) {
        self.states.catch_up();
        self.add_rows_for_new_states();
    }

    /// The state after the operation `entry`, which is of this class; [`NO_STATE`] if its reply is
    /// impossible in the state `from`.
    #[inline]
    pub(super) fn step(&mut self, from: u32, class: u32, entry: u32) -> u32 {
        let cached = if self.is_sparse() {
            self.sparse.get(&(from, class)).copied().unwrap_or(NOT_COMPUTED)
        } else {
            self.dense[self.cell(from, class)]
        };
        if cached == NOT_COMPUTED { self.compute(from, class, entry) } else { cached }
    }

    /// Asks the model for a transition, and caches the answer.
    fn compute(&mut self, from: u32, class: u32, entry: u32) -> u32 {
        let to = self.states.step(from, entry);
        // A possible step may lead to a state that is new, and so has no row yet.
        if to != NO_STATE {
            self.add_rows_for_new_states();
        }
        if self.is_sparse() {
            self.sparse.insert((from, class), to);
        } else {
            let cell = self.cell(from, class);
            self.dense[cell] = to;
        }
        to
    }

    fn is_sparse(&self) -> bool {
        self.row_len == 0
    }

    /// The index of a transition in `dense`.
    fn cell(&self, state: u32, class: u32) -> usize {
        state as usize * self.row_len + class as usize
    }

    /// Restores the invariant, and `heap_bytes`, after a call that may have numbered more states.
    fn add_rows_for_new_states(&mut self) {
        self.dense.resize(self.states.count() * self.row_len, NOT_COMPUTED);
        self.heap_bytes = self.states.heap_bytes();
    }

    /// The bytes of the states and the cache, including what a table needs while it grows.
    pub(super) fn memory(&self) -> usize {
        self.states.memory()
            + self.dense.capacity() * size_of::<u32>()
            + growing_table_bytes::<((u32, u32), u32)>(self.sparse.capacity())
    }

    /// The part of [`Self::memory`] that a few steps can enlarge by much. It is cheap to compute,
    /// so the search watches it at every step. A new state may be large, and adds a whole row to
    /// `dense`. `sparse` is left out, because each cached transition adds only one item to it.
    pub(super) fn state_bytes(&self) -> usize {
        self.heap_bytes + self.dense.len() * size_of::<u32>()
    }
}
