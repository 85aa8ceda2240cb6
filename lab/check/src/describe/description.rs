//! The result of matching a violation of linearizability against the known patterns of a model, by
//! `register` or `set`. `sentence` turns it into evidence.

use crate::verdict::Edge;

/// A violation in words, with its proof.
pub(super) struct Description {
    /// Names the wrong operation, and says why it is wrong.
    pub(super) sentence: String,
    /// The positions in the history of the operations that prove it, ascending and distinct.
    pub(super) operations: Vec<u32>,
    /// The steps of the contradiction, each of which puts one operation before another. For a stale
    /// read, real time puts the newer write first, but the reply puts the read first. There are no
    /// steps if the sentence is the whole proof, as for a value that was never written.
    pub(super) cycle: Vec<Edge>,
}

impl Description {
    /// The operations may come in any order, and may repeat. A pattern lists them by their roles,
    /// and one operation can have two roles.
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
