//! The result of an algorithm that decides linearizability without a search.

/// Operations that contradict one another.
pub(crate) struct Impossible {
    pub(crate) operations: Vec<u32>,
    /// The contradiction in one sentence. If it is empty, the caller writes the sentence.
    pub(crate) reason: String,
}

impl Impossible {
    /// A contradiction with its sentence. Operations may be given in any order, and repeatedly.
    /// Sorting them here only tidies the value: the code that turns a contradiction into evidence
    /// sorts them and removes duplicates in any case.
    pub(crate) fn new(mut operations: Vec<u32>, reason: String) -> Impossible {
        operations.sort_unstable();
        operations.dedup();
        Impossible { operations, reason }
    }

    /// A contradiction without a sentence. It leaves the tidying of the operations to the code that
    /// builds the evidence, so the report is the same as with `new`.
    pub(crate) fn among(operations: Vec<u32>) -> Impossible {
        Impossible { operations, reason: String::new() }
    }
}

/// What an algorithm found out about the operations of one object.
pub(crate) enum Checked {
    /// There is a linearization, and these are its operations in order.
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
