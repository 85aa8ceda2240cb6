//! Linearizability of transactions over many keys, which is also called strict serializability.
//!
//! The values that transactions read give dependencies between them: for example, a transaction
//! must follow the one whose write it read. These mostly determine the order of the transactions.
//! [`transactions`](crate::transactions) has that algorithm. This file runs it as a first attempt.
//! If it does not decide, the caller runs the general [`search`](super::search) over all orders.
//!
//! The attempt has a fixed number of steps of its own, so that the search still gets a turn. It
//! does not see the caller's budget, so neither the caller's deadline nor its memory limit stops
//! it.

use crate::budget::Budget;
use crate::history::History;
use crate::transactions::Judge;
use crate::verdict::{Level, Verdict};

/// How many steps are taken before the other search has its turn. A higher limit decides more
/// histories here, and delays the search for the rest.
const STEPS_MAX: u64 = 50_000_000;

/// Judges transactions over lists and registers. Returns `None` if their dependencies do not
/// decide: the reads leave the order of some writes open, or the steps run out.
///
/// `part` has the positions of the operations to judge. For other models it may be those of one
/// key, but here it must be the whole history, because a `Judge` always checks all transactions.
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
