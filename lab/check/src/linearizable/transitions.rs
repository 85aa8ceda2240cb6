//! Caches where each operation leads from each state, so that the model is asked only once.
//!
//! The inner loop of the [`search`](super::search) reads this cache, and makes a dynamic call to
//! the model only on a miss. Each thread has its own cache.

use hashbrown::HashMap;

use super::states::{NONE, StateSpace};
use super::tables::table_bytes;

/// A transition that has not been computed yet.
const UNSEEN: u32 = NONE - 1;

/// With so few classes, a state's transitions are a row of an array.
const DENSE_CLASSES_MAX: usize = 512;

/// The known states, and the transition of each class of entries from each state.
///
/// Invariant: `dense` has a row for every known state.
pub(super) struct Transitions<'a> {
    states: Box<dyn StateSpace<'a> + 'a>,
    /// The length of a row of `dense`: the number of classes, or 0 if `sparse` is used instead.
    width: usize,
    dense: Vec<u32>,
    /// The next state, by state and class.
    sparse: HashMap<(u32, u32), u32, foldhash::fast::FixedState>,
    /// A copy of [`StateSpace::held`], which the search needs at every step.
    held: usize,
}

impl<'a> Transitions<'a> {
    pub(super) fn new(states: Box<dyn StateSpace<'a> + 'a>, classes: usize) -> Self {
        let width = if classes <= DENSE_CLASSES_MAX { classes } else { 0 };
        Transitions { states, width, dense: Vec::new(), sparse: HashMap::default(), held: 0 }
    }

    pub(super) fn states(&self) -> &dyn StateSpace<'a> {
        &*self.states
    }

    /// Frees the cache, and returns the states.
    pub(super) fn into_states(self) -> Box<dyn StateSpace<'a> + 'a> {
        self.states
    }

    /// The number of the model's first state.
    pub(super) fn initial(&mut self) -> u32 {
        let state = self.states.initial();
        self.cover_new_states();
        state
    }

    /// Learns the states that other threads have numbered, to which their jobs refer.
    pub(super) fn catch_up(&mut self) {
        self.states.catch_up();
        self.cover_new_states();
    }

    /// The state after `entry`, which is of this class; `NONE` if its reply is impossible in
    /// `from`.
    #[inline]
    pub(super) fn step(&mut self, from: u32, class: u32, entry: u32) -> u32 {
        let cached = match self.width {
            0 => self.sparse.get(&(from, class)).copied().unwrap_or(UNSEEN),
            _ => self.dense[self.cell(from, class)],
        };
        if cached == UNSEEN { self.compute(from, class, entry) } else { cached }
    }

    /// Asks the model for a transition, and caches the answer.
    fn compute(&mut self, from: u32, class: u32, entry: u32) -> u32 {
        let to = self.states.step(from, entry);
        if to != NONE {
            self.cover_new_states();
        }
        if self.width == 0 {
            self.sparse.insert((from, class), to);
        } else {
            let cell = self.cell(from, class);
            self.dense[cell] = to;
        }
        to
    }

    fn cell(&self, state: u32, class: u32) -> usize {
        state as usize * self.width + class as usize
    }

    /// Restores the invariant after a call that may have numbered more states.
    fn cover_new_states(&mut self) {
        self.dense.resize(self.states.count() * self.width, UNSEEN);
        self.held = self.states.held();
    }

    /// The bytes of the states and the cache, including what a table needs while it grows.
    pub(super) fn memory(&self) -> usize {
        self.states.memory()
            + self.dense.capacity() * size_of::<u32>()
            + 3 * table_bytes::<((u32, u32), u32)>(self.sparse.capacity())
    }

    /// The part of [`Self::memory`] that a few steps can enlarge by much. It is cheap to compute.
    pub(super) fn state_bytes(&self) -> usize {
        self.held + self.dense.len() * size_of::<u32>()
    }
}
