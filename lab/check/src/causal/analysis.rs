//! The indexes and the causal order of a history. The checks of all causal levels, and of
//! sequential consistency, need them, so they are computed once.

use std::cell::OnceCell;
use std::collections::BTreeMap;

use crate::budget::Budget;
use crate::causal::order::{self, CausalOrder, KeyWrites, Readers};
use crate::causal::saturate::Saturation;
use crate::causal::violation::BadPattern;
use crate::reads_from::ReadsFrom;
use crate::verdict::{Exhausted, Property};

/// The violated ones among the four session guarantees, such as read your writes. Each has the
/// first pattern that violates it. A guarantee without an entry holds.
pub(super) type SessionViolations = BTreeMap<Property, BadPattern>;

/// A history, prepared for the search for bad patterns.
pub(crate) struct Analysis<'a> {
    /// The operations, in sessions, with the write that each read saw.
    pub(crate) reads_from: &'a ReadsFrom,
    /// For each write, the reads of its value.
    pub(crate) readers: Readers,
    /// For each key, its writes, grouped by session.
    pub(crate) key_writes: KeyWrites,
    /// The clocks of the causal order, and a topological order of all operations. If causality is
    /// cyclic, it is `Err` with the operations that could be sorted. The cycle is among the others.
    pub(crate) causal: CausalOrder,
    /// Filled when the first session guarantee is checked, because one pass judges all four.
    pub(super) session_violations: OnceCell<SessionViolations>,
}

impl<'a> Analysis<'a> {
    /// Fails if the vector clocks would not fit into the budget's memory. A cyclic causal order is
    /// no failure: it is a violation to report, and levels that ignore that order may still hold.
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

    /// Prepares a saturation of this history. It allocates clocks of its own, so reuse it.
    pub(crate) fn saturation(&self) -> Saturation<'_> {
        Saturation::new(self.reads_from, &self.readers, &self.key_writes)
    }

    /// A budget without the memory that the clocks of the causal order take.
    pub(crate) fn remaining<'b>(&self, budget: &Budget<'b>) -> Budget<'b> {
        let used = self.causal.as_ref().map_or(0, |(clocks, _)| clocks.store.bytes());
        Budget { memory_max: budget.memory_max.saturating_sub(used), ..*budget }
    }
}
