//! Linearizability of transactions over many keys, which is also called strict serializability.
//!
//! The values that transactions read give dependencies between them, and mostly determine their
//! order. [`transactions`](crate::transactions) has that algorithm. This file runs it as a
//! shortcut, with a budget of its own, so that the [`search`](super::search) still gets a turn if
//! it fails.

use crate::budget::Budget;
use crate::history::History;
use crate::transactions::Judge;
use crate::verdict::{Level, Verdict};

/// How many steps are taken before the other search has its turn. A higher limit decides more
/// histories here, and delays the search for the rest.
const STEPS_MAX: u64 = 50_000_000;

/// Judges transactions over lists and registers; `part` must be all of them. Returns `None` if
/// their dependencies do not decide.
pub(super) fn judge(history: &History, part: &[u32]) -> Option<Verdict> {
    debug_assert_eq!(
        part.len(),
        history.operations.len(),
        "transactions span keys, so nothing is judged in parts"
    );
    let budget = Budget { steps_max: STEPS_MAX, ..Budget::default() };
    match Judge::new(history, &budget).level(Level::Linearizable) {
        Verdict::Unknown(_) => None,
        decided => Some(decided),
    }
}
