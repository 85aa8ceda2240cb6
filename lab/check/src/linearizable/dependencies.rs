//! Strict serializability of transactions over many keys, by their dependencies: the values read
//! determine the order.
//!
//! [`transactions`](crate::transactions) makes the decision; here its verdict is converted to the
//! form of this level's other algorithms. If it cannot decide within its share of the budget, the
//! search does.

use super::blocks::Placement;
use crate::budget::Budget;
use crate::history::History;
use crate::transactions::Judge;
use crate::verdict::{Evidence, Level, Verdict};

/// How many steps are taken before the other search has its turn.
const STEPS_MAX: u64 = 50_000_000;

/// The result of the dependency analysis.
pub(super) enum Ordered {
    /// An order of the transactions that explains every read.
    Order(Vec<u32>),
    /// Transactions that contradict each other.
    Cycle(Evidence),
    /// Not decided here.
    Other(Placement),
}

/// Judges transactions over lists and registers; `part` are all of them.
pub(super) fn order(history: &History, part: &[u32]) -> Ordered {
    debug_assert_eq!(
        part.len(),
        history.operations.len(),
        "transactions span keys, so nothing is judged in parts"
    );
    let budget = Budget { steps_max: STEPS_MAX, ..Budget::default() };
    match Judge::new(history, &budget).level(Level::Linearizable) {
        Verdict::Holds(witness) => Ordered::Order(witness.order),
        Verdict::Violated(evidence) => Ordered::Cycle(evidence),
        Verdict::Unknown(_) => Ordered::Other(Placement::Declined(
            "the reads do not determine the order of some writes",
        )),
    }
}
