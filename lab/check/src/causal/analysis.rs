//! The indexes and the causal order of a history. The checks of all causal levels, and of
//! sequential consistency, need them, so they are computed once.
//!
//! A *session* is the sequence of one process's operations. The *causal order* leads along each
//! session (program order), and from each write to the reads of its value (reads-from). A *bad
//! pattern* is a set of operations that a level forbids.

use std::cell::OnceCell;
use std::collections::BTreeMap;

use crate::budget::Budget;
use crate::causal::order::{self, CausalOrder, KeyWrites, Readers};
use crate::causal::saturate::Saturation;
use crate::causal::violation::BadPattern;
use crate::reads_from::ReadsFrom;
use crate::verdict::{Exhausted, Level};

/// The session guarantees that are violated, each with the first pattern that violates it.
pub(super) type SessionViolations = BTreeMap<Level, BadPattern>;

/// A history, prepared for the search for bad patterns.
pub(crate) struct Analysis<'a> {
    pub(crate) reads_from: &'a ReadsFrom,
    pub(crate) readers: Readers,
    pub(crate) key_writes: KeyWrites,
    /// The transitive closure of program order and reads-from. It is `Err` if they form a cycle.
    pub(crate) causal: CausalOrder,
    /// Filled when the first session guarantee is checked.
    pub(super) session_violations: OnceCell<SessionViolations>,
}

impl<'a> Analysis<'a> {
    /// Fails if the vector clocks would not fit into the budget's memory.
    pub(crate) fn of(
        reads_from: &'a ReadsFrom,
        budget: &Budget,
    ) -> Result<Analysis<'a>, Exhausted> {
        let readers = Readers::of(reads_from);
        let key_writes = KeyWrites::of(reads_from);
        let causal = order::causal_clocks(reads_from, &readers, budget)?;
        let session_violations = OnceCell::new();
        Ok(Analysis { reads_from, readers, key_writes, causal, session_violations })
    }

    /// Prepares a *saturation* of this history, which adds to the causal order the edges that the
    /// reads force. It allocates clocks of its own, so reuse it.
    pub(crate) fn saturation(&self, budget: &Budget) -> Result<Saturation<'_>, Exhausted> {
        Saturation::new(self.reads_from, &self.readers, &self.key_writes, budget)
    }
}
