//! Saturation: adds the edges that the reads force to the causal order, until no more follow.
//!
//! There are two rules for a read `r` of key `x` that saw the write `w`. Both say that no other
//! write `v` of `x` may lie between `w` and `r`, because `r` would then have seen `v`.
//!
//! - *Earlier writes*: if `v` comes before `r`, then it comes before `w`.
//! - *Later writes*: if `v` comes after `w`, then it comes after `r`.
//!
//! For example, p writes x=1 and reads x=2, while q writes x=2 and reads x=1. By the first rule,
//! p's read puts 1 before 2, and q's read puts 2 before 1. No single order has both.
//!
//! The initial value counts as a write before all others. So a write before a read of the initial
//! value is a cycle too. The graph has no node for the initial value, so that case is detected and
//! reported separately.
//!
//! Three levels use this, each with its own [`View`]:
//! - Causal memory applies the first rule to one process's reads, over the causal past of its last
//!   operation. The result is the happened-before order `HB_o` (POPL'17, section 5.3;
//!   [`causal`](super) has the reference). The level holds exactly when no such order has a cycle.
//! - Pipelined memory applies the first rule to one process's reads, over all writes.
//! - Sequential consistency applies both rules to everything before it searches for an order, as
//!   gradual consistency checking does (Zennou, Bouajjani, Enea, Erradi, CAV'19). There a cycle
//!   refutes the level, but the absence of a cycle proves nothing yet.
//!
//! One *pass* visits the operations in a topological order, updates their clocks, and applies the
//! first rule to reads and the second to writes. Of each session it considers only the last earlier
//! write of the key, since program order covers the rest. That takes `O(n k log n)` for n
//! operations of k sessions. Passes repeat until one derives nothing. A new edge updates the clock
//! at its end at once, so that nearly all edges are found in the first pass.

use crate::budget::{Budget, STEPS_BETWEEN_LOOKS};
use crate::causal::clocks::Clocks;
use crate::causal::order::{
    Derived, Extra, Group, KeyWrites, Readers, View, advance, cycle, topological,
};
use crate::reads_from::{Op, ReadsFrom, Source};
use crate::verdict::Exhausted;

/// Which of the two rules are applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Rules {
    /// Only the rule for earlier writes. It suffices to decide the reads of one session.
    EarlierWrites,
    /// The rules for earlier and for later writes.
    Both,
}

/// The state and the result of a saturation. It can be run for several views in turn.
pub(crate) struct Saturation<'a> {
    reads_from: &'a ReadsFrom,
    readers: &'a Readers,
    key_writes: &'a KeyWrites,
    /// The edges that the last run derived.
    pub(crate) extra: Extra,
    /// The clocks of the order so far. They are exact only after [`Ending::Consistent`].
    pub(crate) clocks: Clocks,
    /// The order in which the last pass visited the operations.
    pub(crate) order: Vec<Op>,
    /// How many passes the last run took.
    pub(crate) passes: u32,
    /// For each operation, whether a new edge has grown its clock since the rules were last applied
    /// to it. It is true at the start of a run, so that the first pass applies them everywhere.
    has_grown: Vec<bool>,
    /// For each key, the last read of its initial value in each session.
    initial_reads: Vec<Vec<Op>>,
    /// The visits of operations in all runs together, which count against the budget.
    steps: u64,
}

/// How a saturation ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Ending {
    /// There is no cycle, and the last pass derived nothing new.
    Consistent,
    /// A cycle: each operation must come before the next, and the last before the first.
    Cycle(Vec<Op>),
    /// A read of the initial value must come after a write of its key.
    LateInitialRead {
        /// The read that returned the initial value.
        read: Op,
        /// A write that it should have seen.
        write: Op,
    },
}

impl<'a> Saturation<'a> {
    /// Prepares a saturation.
    pub(crate) fn new(
        reads_from: &'a ReadsFrom,
        readers: &'a Readers,
        key_writes: &'a KeyWrites,
    ) -> Saturation<'a> {
        Saturation {
            has_grown: vec![true; reads_from.len()],
            initial_reads: last_initial_reads(reads_from),
            reads_from,
            readers,
            key_writes,
            extra: Extra::new(reads_from.len()),
            clocks: Clocks::zero(reads_from),
            order: Vec::with_capacity(reads_from.len()),
            passes: 0,
            steps: 0,
        }
    }

    /// Saturates the order of a view. The edges and clocks of an earlier run are discarded.
    pub(crate) fn run(
        &mut self,
        view: View,
        rules: Rules,
        budget: &Budget,
    ) -> Result<Ending, Exhausted> {
        let reads_from = self.reads_from;
        self.extra.clear();
        self.clocks = Clocks::zero(reads_from);
        self.has_grown.fill(true);
        self.passes = 0;
        loop {
            // The edges of the previous pass may have changed the order, or closed a cycle.
            if topological(reads_from, self.readers, &self.extra, view, &mut self.order).is_none() {
                return Ok(Ending::Cycle(cycle(reads_from, &self.extra, view, &self.order)));
            }
            let edges_before = self.extra.edges().len();
            self.passes += 1;
            if let Some(ending) = self.pass(view, rules, budget)? {
                return Ok(ending);
            }
            if self.extra.edges().len() == edges_before {
                return Ok(Ending::Consistent);
            }
        }
    }

    /// Visits each operation once. Returns an ending only for a late read of the initial value;
    /// cycles are found by the next topological sort.
    fn pass(
        &mut self,
        view: View,
        rules: Rules,
        budget: &Budget,
    ) -> Result<Option<Ending>, Exhausted> {
        let reads_from = self.reads_from;
        for i in 0..self.order.len() {
            let op = self.order[i];
            self.steps += 1;
            if self.steps.is_multiple_of(STEPS_BETWEEN_LOOKS) {
                self.check_budget(budget)?;
            }
            // With the same past as at the last visit, the rules would derive nothing new. A past
            // grows either now, from the operation's predecessors, or earlier in `derive`.
            let grows_now = advance(reads_from, &self.extra, view, &mut self.clocks, op);
            let grew_earlier = std::mem::take(&mut self.has_grown[op as usize]);
            if !grows_now && !grew_earlier {
                continue;
            }
            if reads_from.reads(op) && view.explains(reads_from, op) {
                match reads_from.source(op) {
                    Source::Write(source) => self.order_earlier_writes(op, source),
                    Source::Initial => {
                        if let Some(write) = self.write_before(view, op) {
                            return Ok(Some(Ending::LateInitialRead { read: op, write }));
                        }
                    }
                    // A value that was never written has no source to order. The callers report
                    // such a read before they saturate.
                    Source::Nothing | Source::ThinAir => {}
                }
            }
            if rules == Rules::Both && reads_from.writes(op) {
                self.order_later_write(op);
            }
        }
        Ok(None)
    }

    fn check_budget(&mut self, budget: &Budget) -> Result<(), Exhausted> {
        let memory = self.clocks.bytes() + size_of_val(self.extra.edges());
        let Some(limit) = budget.over(self.steps, memory) else { return Ok(()) };
        let progress = format!(
            "saturation was in pass {} over {} operations with {} derived edges",
            self.passes,
            self.order.len(),
            self.extra.edges().len()
        );
        Err(Exhausted { limit, progress })
    }

    /// The first rule: puts the writes of the key that come before `read` before its source.
    fn order_earlier_writes(&mut self, read: Op, source: Op) {
        let reads_from = self.reads_from;
        let groups = self.key_writes.groups(reads_from.key(read));
        for (group, prefix) in self.clocks.groups_beyond_source(reads_from, read, groups) {
            if let Some(last) = self.key_writes.last_within(reads_from, &group, prefix) {
                self.derive(Derived { before: last, after: source, because: read });
            }
        }
    }

    /// A write of the key that comes before `read`, which refutes a read of the initial value.
    fn write_before(&self, view: View, read: Op) -> Option<Op> {
        let reads_from = self.reads_from;
        for group in self.key_writes.groups(reads_from.key(read)) {
            let prefix = self.clocks.seen_before(reads_from, read, group.session as usize);
            if let Some(last) = self.key_writes.last_within(reads_from, group, prefix) {
                // Any write of the prefix refutes the read. The first is cited, because its proof
                // is the simplest: it reaches the later ones by program order alone. For all three
                // levels the past of `read` lies within the view, so `last` is never needed.
                return Some(self.first_within(view, group, prefix).unwrap_or(last));
            }
        }
        None
    }

    /// The first write of a group, if it is in the view and among the first `prefix` operations of
    /// its session.
    fn first_within(&self, view: View, group: &Group, prefix: u32) -> Option<Op> {
        let first = *self.key_writes.of_group(group).first()?;
        let is_within =
            view.contains(self.reads_from, first) && self.reads_from.position(first) < prefix;
        is_within.then_some(first)
    }

    /// The second rule: puts the reads of the values that `write` overwrites before it.
    ///
    /// The last earlier write of each session suffices. The reads of that session's older writes
    /// come before its last write, by the same rule.
    fn order_later_write(&mut self, write: Op) {
        let reads_from = self.reads_from;
        let key = reads_from.key(write);
        for group in self.key_writes.groups(key) {
            let prefix = self.clocks.seen_before(reads_from, write, group.session as usize);
            let Some(overwritten) = self.key_writes.last_within(reads_from, group, prefix) else {
                continue;
            };
            for &read in self.readers.of_write(overwritten) {
                self.derive(Derived { before: read, after: write, because: read });
            }
        }
        // Every write overwrites the initial value. The loop uses indexes, because `derive` borrows
        // all of `self`.
        for i in 0..self.initial_reads[key as usize].len() {
            let read = self.initial_reads[key as usize][i];
            self.derive(Derived { before: read, after: write, because: read });
        }
    }

    /// Adds an edge, unless the order implies it already. `run` ends when a pass adds no edge, so
    /// an implied edge must not count as new.
    fn derive(&mut self, edge: Derived) {
        let Derived { before, after, .. } = edge;
        // The two ends are equal if, for example, a compare-and-set is both the read of a value and
        // the write that overwrites it.
        if before == after || self.clocks.at_or_before(self.reads_from, before, after) {
            return;
        }
        self.extra.push(edge);
        self.has_grown[after as usize] |= self.clocks.join(self.reads_from, before, after);
    }
}

/// For each key, the last read of its initial value in each session. If that read comes before a
/// write, so do the session's earlier reads.
fn last_initial_reads(reads_from: &ReadsFrom) -> Vec<Vec<Op>> {
    let mut by_key: Vec<Vec<Op>> = vec![Vec::new(); reads_from.keys()];
    for read in reads_from.ops().filter(|&op| reads_from.source(op) == Source::Initial) {
        let reads = &mut by_key[reads_from.key(read) as usize];
        // Operations are numbered session by session, so an earlier read of the same session can
        // only be the last entry.
        match reads.last_mut() {
            Some(last) if reads_from.session_of(*last) == reads_from.session_of(read) => {
                *last = read;
            }
            _ => reads.push(read),
        }
    }
    by_key
}
