//! Merges the linearizations of independent objects into one linearization of all of them.
//!
//! If each object has one, so has the whole history (Herlihy and Wing, theorem 1). To build it,
//! each operation gets the earliest moment that its object's order allows: the latest invocation
//! among it and the operations before it. If that order is a, b, c with invocations at 1, 5 and 3,
//! the moments are 1, 5 and 5.
//!
//! An object's order never puts an operation after one that was invoked after its completion. So
//! each moment lies between its operation's invocation and completion, and sorting by the moments
//! respects both real time and each object's order. It takes O(n log n).

use crate::history::{History, Time};
use crate::sort;
use crate::verdict::Witness;

/// The linearizations that were added so far.
pub(super) struct Merger {
    /// Each operation's moment, and its position in the history.
    moments: Vec<(Time, u32)>,
}

impl Merger {
    pub(super) fn with_capacity(operations: usize) -> Merger {
        Merger { moments: Vec::with_capacity(operations) }
    }

    /// Adds the linearization of one object, as positions in the history.
    pub(super) fn add(&mut self, history: &History, order: &[u32]) {
        let mut moment = Time::MIN;
        for &operation in order {
            moment = moment.max(history.operations[operation as usize].invoked);
            self.moments.push((moment, operation));
        }
    }

    pub(super) fn finish(mut self) -> Witness {
        // The sort is stable, so the operations of one object at one moment keep their order.
        sort::by_moment(&mut self.moments);
        Witness { order: self.moments.into_iter().map(|(_, operation)| operation).collect() }
    }
}
