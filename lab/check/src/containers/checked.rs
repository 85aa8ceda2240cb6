//! The result of an algorithm that decides linearizability without a search.
//!
//! Operations are named by their positions in the history.

/// Operations that contradict one another.
pub(crate) struct Impossible {
    pub(crate) operations: Vec<u32>,
    /// The contradiction in one sentence. If it is empty, the caller writes the sentence.
    pub(crate) reason: String,
}

impl Impossible {
    /// A contradiction with its sentence. Operations may be given in any order, and repeatedly.
    pub(crate) fn new(mut operations: Vec<u32>, reason: String) -> Impossible {
        operations.sort_unstable();
        operations.dedup();
        Impossible { operations, reason }
    }

    /// A contradiction whose sentence is left to [`describe`](crate::explain::sentence::describe).
    /// The operations are not sorted here, because `of_contradiction` sorts them when it builds the
    /// evidence.
    pub(crate) fn among(operations: Vec<u32>) -> Impossible {
        Impossible { operations, reason: String::new() }
    }
}

/// What an algorithm found out about the operations of one object.
pub(crate) enum Checked {
    /// There is a linearization. The order is empty if the algorithm does not build one.
    Order(Vec<u32>),
    /// There is no linearization.
    Impossible(Impossible),
    /// The algorithm does not apply, so the search must decide. The report shows this reason.
    Declined(&'static str),
}

impl Checked {
    /// There is no linearization, because `operations` contradict one another.
    pub(super) fn impossible(operations: Vec<u32>, reason: String) -> Checked {
        Checked::Impossible(Impossible::new(operations, reason))
    }
}
