//! A configuration: a point that the [`search`](super::search) has reached.
//!
//! The remembered configurations take most of the search's memory, so this type is kept small.
//!
//! Only the open entries have a bit. The others need none: those that have completed are all
//! placed, and none of the later ones is.

use super::plan::Plan;
use super::states::NO_STATE;

/// A point of the search, for up to `64 * W` open entries.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct Configuration<const W: usize> {
    /// How many completions have been passed.
    pub(super) stage: u32,
    /// The state of the object after the placed entries. The search numbers the distinct states,
    /// and this is such a number.
    pub(super) state: u32,
    /// If the last placed entry has an unknown outcome, the state before that entry, and otherwise
    /// [`NO_STATE`]. If the next entry leads to the same result from this earlier state, the entry
    /// of unknown outcome was needless, as a write of 1 is directly before a write of 2. The search
    /// then drops the branch, because it also tries the order without that entry.
    pub(super) state_before_unknown: u32,
    /// One bit for each slot: whether the open entry that has the slot is placed.
    placed: [u64; W],
}

impl<const W: usize> Configuration<W> {
    /// The configuration in which nothing is placed, with the model's initial state.
    pub(super) fn initial(state: u32) -> Self {
        Configuration { stage: 0, state, state_before_unknown: NO_STATE, placed: [0; W] }
    }

    /// Whether the open entry with this slot is placed.
    pub(super) fn has_placed(&self, slot: u16) -> bool {
        self.placed[slot as usize / 64] & (1 << (slot % 64)) != 0
    }

    /// Marks the open entry with this slot as placed. The caller updates the state.
    pub(super) fn place(&mut self, slot: u16) {
        self.placed[slot as usize / 64] |= 1 << (slot % 64);
    }

    /// Passes the next completion, whose entry has this slot. An entry that is invoked later reuses
    /// the slot, and must not look placed.
    pub(super) fn pass_completion(&mut self, slot: u16) {
        self.placed[slot as usize / 64] &= !(1 << (slot % 64));
        self.stage += 1;
    }

    /// Whether an entry is placed. The entry need not be open at this stage, but some completion
    /// must still be ahead. `plan` has the times and slots of all entries.
    pub(super) fn has_placed_entry(&self, plan: &Plan, entry: u32) -> bool {
        let entry = entry as usize;
        // `entries.stage` has the stage at which each entry completes. For an entry of unknown
        // outcome, which never completes, it is greater than every stage.
        let has_completed = plan.entries.stage[entry] < self.stage;
        if has_completed {
            return true;
        }
        // The bit counts only while the entry is open. Before the entry's invocation, its slot may
        // belong to another entry.
        let next_to_complete = plan.completions[self.stage as usize] as usize;
        let is_open = plan.entries.invoked[entry] <= plan.entries.completed[next_to_complete];
        is_open && self.has_placed(plan.entries.slot[entry])
    }
}
