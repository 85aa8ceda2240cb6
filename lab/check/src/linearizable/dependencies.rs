//! Linearizability of transactions over many keys, which is also called strict serializability.
//!
//! The values that transactions read give dependencies between them: for example, a transaction
//! must follow the one whose write it read. These mostly determine the order of the transactions.
//! [`transactions`](crate::transactions) has that algorithm. This file runs it before the general
//! [`search`](super::search), with a budget of its own, so that the search still gets a turn if the
//! dependencies do not decide. The caller's deadline and memory limit do not apply here.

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
