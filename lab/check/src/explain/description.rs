//! The result of matching a violation of linearizability against the known patterns of a model.

use crate::verdict::Edge;

/// A described violation, with the operations that prove it and the steps from one to the next.
pub(super) struct Description {
    pub(super) sentence: String,
    pub(super) operations: Vec<u32>,
    pub(super) cycle: Vec<Edge>,
}

impl Description {
    pub(super) fn new(
        sentence: String,
        operations: impl IntoIterator<Item = u32>,
        cycle: Vec<Edge>,
    ) -> Self {
        let mut operations: Vec<u32> = operations.into_iter().collect();
        operations.sort_unstable();
        operations.dedup();
        Description { sentence, operations, cycle }
    }
}
