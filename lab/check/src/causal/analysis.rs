//! What the checks of all causal levels need of a history, computed once.

use std::cell::OnceCell;
use std::collections::BTreeMap;

use crate::budget::Budget;
use crate::causal::order::{self, CausalOrder, KeyWrites, Readers};
use crate::causal::saturate::Saturation;
use crate::causal::violation::BadPattern;
use crate::reads_from::ReadsFrom;
use crate::verdict::{Exhausted, Level};

/// The guarantees that are violated, each with the pattern that does it.
pub(super) type Guarantees = BTreeMap<Level, BadPattern>;

/// What all levels need, computed once.
pub(crate) struct Analysis<'a> {
    pub(crate) reads_from: &'a ReadsFrom,
    pub(crate) readers: Readers,
    pub(crate) key_writes: KeyWrites,
    /// The causal order.
    pub(crate) causal: CausalOrder,
    /// The session guarantees, once they are asked for.
    pub(super) guarantees: OnceCell<Guarantees>,
}

impl<'a> Analysis<'a> {
    pub(crate) fn of(
        reads_from: &'a ReadsFrom,
        budget: &Budget,
    ) -> Result<Analysis<'a>, Exhausted> {
        let readers = Readers::of(reads_from);
        let key_writes = KeyWrites::of(reads_from);
        let causal = order::causal_clocks(reads_from, &readers, budget)?;
        Ok(Analysis { reads_from, readers, key_writes, causal, guarantees: OnceCell::new() })
    }

    pub(crate) fn saturation(&self, budget: &Budget) -> Result<Saturation<'_>, Exhausted> {
        Saturation::new(self.reads_from, &self.readers, &self.key_writes, budget)
    }
}
