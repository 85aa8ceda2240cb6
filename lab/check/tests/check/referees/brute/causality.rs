//! The three causal levels by their definitions (Bouajjani, Enea, Guerraoui and Hamza, POPL'17,
//! section 3), for the brute-force checker in the parent module.
//!
//! Each definition asks for some causal order in which the past of each read explains its result. A
//! causal order must contain program order and the edges from each write to its reads. Only the
//! smallest such order is tried, the transitive closure of the two. A larger one cannot help: it
//! only adds writes that a read must not miss, and constraints on their order.
//!
//! Written values must be unique, and no operation may have an unknown outcome.

use super::operations::{RegisterOperation, Set, in_program_order, sources};
use super::replay::replays;
use synod_check::history::History;

/// The smallest causal order of some operations.
pub(super) struct CausalOrder<'a> {
    history: &'a History,
    all: &'a [RegisterOperation],
    /// For each operation, those that causally precede it. It is not in its own past.
    past: Vec<Set>,
}

impl<'a> CausalOrder<'a> {
    /// Computes the order. Returns `None` if causality has a cycle, or a value was read that was
    /// never written. Either violates every causal level.
    pub(super) fn of(history: &'a History, all: &'a [RegisterOperation]) -> Option<Self> {
        // For each operation, the write that it read, if any.
        let sources = sources(all, history.initial)?;
        let mut past = vec![Set::EMPTY; all.len()];
        for later in 0..all.len() {
            for earlier in 0..all.len() {
                if in_program_order(all, earlier, later) || sources[later] == Some(earlier) {
                    past[later] = past[later].with(earlier);
                }
            }
        }
        // Warshall's transitive closure: whatever follows `middle` also follows its past.
        for middle in 0..all.len() {
            for later in 0..all.len() {
                if past[later].contains(middle) {
                    past[later] = past[later].union(past[middle]);
                }
            }
        }
        let has_cycle = (0..all.len()).any(|index| past[index].contains(index));
        if has_cycle { None } else { Some(CausalOrder { history, all, past }) }
    }

    pub(super) fn precedes(&self, earlier: usize, later: usize) -> bool {
        self.past[later].contains(earlier)
    }

    /// CC: for each operation, some order of its past explains what it read. The other reads in
    /// that past are not checked, so a process may order two concurrent writes differently at each
    /// of its reads.
    pub(super) fn is_weakly_causal(&self) -> bool {
        (0..self.all.len()).all(|index| self.past_explains(index, Set::EMPTY.with(index)))
    }

    /// CM: like CC, but the same order must also explain the earlier reads of the process. So a
    /// process must keep to the order in which it has seen concurrent writes, although another
    /// process may see a different one.
    pub(super) fn is_causal_memory(&self) -> bool {
        for (index, op) in self.all.iter().enumerate() {
            let session = Set::of(self.all, |other| other.process == op.process);
            let session_so_far = session.intersection(self.past[index].with(index));
            if !self.past_explains(index, session_so_far) {
                return false;
            }
        }
        true
    }

    /// Whether an operation and its past have an order that respects causality, and in which the
    /// operations in `checked` read the right values.
    fn past_explains(&self, index: usize, checked: Set) -> bool {
        let causal_order = |earlier, later| self.precedes(earlier, later);
        replays(self.history, self.all, self.past[index].with(index), &causal_order, checked)
    }

    /// CCv: there is one order of all writes that respects causality, such that each read returns
    /// the last write among those in its past.
    pub(super) fn is_convergent(&self) -> bool {
        let writes = Set::of(self.all, |op| op.write.is_some());
        self.can_complete_write_order(&mut Vec::new(), writes)
    }

    /// Whether some continuation of `order` with the `remaining` writes explains every read.
    fn can_complete_write_order(&self, order: &mut Vec<usize>, remaining: Set) -> bool {
        if remaining == Set::EMPTY {
            return (0..self.all.len()).all(|index| self.reads_last_write(index, order));
        }
        for write in remaining.iter() {
            // The order must respect causality, so the writes in the past of this one come first.
            let must_wait = self.past[write].intersection(remaining) != Set::EMPTY;
            if must_wait {
                continue;
            }
            order.push(write);
            if self.can_complete_write_order(order, remaining.without(write)) {
                return true;
            }
            order.pop();
        }
        false
    }

    /// Whether an operation read the write of its past that is last in `write_order`. It is true
    /// for an operation that does not read.
    fn reads_last_write(&self, index: usize, write_order: &[usize]) -> bool {
        let op = &self.all[index];
        let Some(value) = op.read else { return true };
        for &write in write_order.iter().rev() {
            if self.all[write].key == op.key && self.precedes(write, index) {
                return self.all[write].write == Some(value);
            }
        }
        // The past of the read has no write of its key.
        value == self.history.initial
    }
}
