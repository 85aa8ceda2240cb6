//! The result of matching a violation of linearizability against the known patterns of a model.
//! `register` and `set` produce it, and `sentence` turns it into evidence.

use crate::verdict::Edge;

/// A violation in words, with its proof.
pub(super) struct Description {
    /// Names the wrong operation, and says why it is wrong.
    pub(super) sentence: String,
    /// The positions in the history of the operations that prove it, ascending and distinct.
    pub(super) operations: Vec<u32>,
    /// The steps of the contradiction. Empty if the sentence says it all.
    pub(super) cycle: Vec<Edge>,
}

impl Description {
    /// The operations may come in any order, and may repeat.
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
