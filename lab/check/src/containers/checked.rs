//! The result of an algorithm that needs no search.

/// Operations that contradict one another.
pub(crate) struct Impossible {
    pub(crate) operations: Vec<u32>,
    pub(crate) reason: String,
}

impl Impossible {
    /// Operations whose sentence is left to [`describe`](crate::explain::sentence::describe).
    pub(crate) fn among(operations: Vec<u32>) -> Impossible {
        Impossible { operations, reason: String::new() }
    }
}

/// The result of a check.
pub(crate) enum Checked {
    /// A linearization; empty if none is built.
    Order(Vec<u32>),
    /// There is no linearization.
    Impossible(Impossible),
    /// The algorithm does not apply, for this reason.
    Declined(&'static str),
}

/// A contradiction among some operations.
pub(super) fn impossible(mut operations: Vec<u32>, reason: String) -> Checked {
    operations.sort_unstable();
    operations.dedup();
    Checked::Impossible(Impossible { operations, reason })
}
