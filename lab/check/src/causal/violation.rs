//! The form in which the causal and sequential checks report a violation.
//!
//! The operations of a bad pattern are numbered as in a
//! [`ReadsFrom`](crate::reads_from::ReadsFrom). [`shrink`](crate::causal::shrink) removes the
//! operations that the violation does not need, and translates the rest into evidence about the
//! history.

use crate::reads_from::Op;
use crate::verdict::Why;

/// One step of a contradiction: "`before` must come before `after`, because `why`".
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Step {
    pub(crate) before: Op,
    pub(crate) after: Op,
    pub(crate) why: Why,
}

/// An occurrence of a bad pattern in a history.
#[derive(Clone, Debug, Default)]
pub(crate) struct BadPattern {
    /// What is wrong, in one sentence. It starts with the pattern's name, if it has one in "On
    /// verifying causal consistency" (POPL'17).
    pub(crate) pattern: &'static str,
    /// The steps of the contradiction. Empty if one operation is wrong by itself.
    pub(crate) steps: Vec<Step>,
    /// Further steps, which prove those among `steps` that the history does not show directly. For
    /// example, "x=1 is written before x=2" is proven by a process that read 1 and then 2.
    pub(crate) justification: Vec<Step>,
    /// All operations that take part, ascending and distinct. Shrinking starts from them.
    pub(crate) operations: Vec<Op>,
}

impl BadPattern {
    /// A pattern that consists of `steps` and the operations at their ends.
    pub(crate) fn of(pattern: &'static str, steps: Vec<Step>) -> BadPattern {
        let ends = ends_of(&steps);
        let mut found = BadPattern { pattern, steps, ..BadPattern::default() };
        found.add(&ends);
        found
    }

    /// A pattern that consists of one operation, such as a read of a value that nobody wrote.
    pub(crate) fn single(pattern: &'static str, op: Op) -> BadPattern {
        BadPattern { pattern, operations: vec![op], ..BadPattern::default() }
    }

    /// Adds operations that the pattern needs, even if no step names them.
    pub(crate) fn add(&mut self, ops: &[Op]) {
        self.operations.extend_from_slice(ops);
        self.operations.sort_unstable();
        self.operations.dedup();
    }

    /// Adds steps to the justification, and their operations to the pattern.
    pub(crate) fn justify(&mut self, steps: Vec<Step>) {
        self.add(&ends_of(&steps));
        self.justification.extend(steps);
    }
}

fn ends_of(steps: &[Step]) -> Vec<Op> {
    steps.iter().flat_map(|step| [step.before, step.after]).collect()
}
