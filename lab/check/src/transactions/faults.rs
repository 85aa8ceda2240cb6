//! Finds the first *fault* of an order, by executing the transactions in that order.
//!
//! A fault is a read of a register that would see another value than it really did. Under snapshot
//! isolation it may also be two writers of one key that overlap. Reads of lists have no faults,
//! because the precedence graph has all their edges.
//!
//! When the search moves nodes, the execution is undone up to the first node that was affected, and
//! continues from there. So a repair costs as much as the stretch of the order that it changes.

use super::facts::{Facts, INITIAL};
use super::order::Order;
use super::precedence::{PrecedenceGraph, Shape};

/// No transaction.
const NONE: u32 = u32::MAX;

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Fault {
    /// `reader` would see the write of `seen`, which is [`INITIAL`] if no write precedes it.
    Read { reader: u32, seen: u32, source: Source },
    /// `second` starts while `first` is running.
    Overlap { first: u32, second: u32 },
}

/// The write that a read really saw.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Source {
    Writer(u32),
    /// One of the writers in this row of [`Facts::open_writers`].
    OneOf(u32),
}

/// The store after a prefix of the order that has no fault.
pub(super) struct Execution<'a> {
    facts: &'a Facts,
    graph: &'a PrecedenceGraph,
    is_list: Vec<bool>,
    /// For each key, the last writer that has committed, or [`INITIAL`].
    committed: Vec<u32>,
    /// For each key, the writer that has started and not committed, or [`NONE`].
    running: Vec<u32>,
    /// The nodes of the prefix.
    pub(super) executed: Vec<u32>,
    is_executed: Vec<bool>,
    /// For each write of the prefix, the writer that it replaced.
    replaced: Vec<u32>,
    /// How many nodes were executed, including those that were undone.
    pub(super) steps: u64,
}

impl<'a> Execution<'a> {
    pub(super) fn new(facts: &'a Facts, graph: &'a PrecedenceGraph) -> Execution<'a> {
        Execution {
            facts,
            graph,
            is_list: facts.list_keys(),
            committed: vec![INITIAL; facts.keys],
            running: vec![NONE; facts.keys],
            executed: Vec::with_capacity(graph.nodes as usize),
            is_executed: vec![false; graph.nodes as usize],
            replaced: Vec::new(),
            steps: 0,
        }
    }

    /// The first fault of the order. If there is none, `executed` has the whole order.
    pub(super) fn first_fault(&mut self, order: &mut Order) -> Option<Fault> {
        for node in order.disturbed.drain(..) {
            while self.is_executed[node as usize] {
                self.undo();
            }
        }
        while let Some(node) = order.sequence.after(self.executed.last().copied()) {
            self.steps += 1;
            if let Some(transaction) = self.graph.transaction(node) {
                if node == self.graph.start(transaction)
                    && let Some(fault) = self.fault_of(transaction)
                {
                    return Some(fault);
                }
                self.write(transaction, node);
            }
            self.executed.push(node);
            self.is_executed[node as usize] = true;
        }
        None
    }

    /// The fault that a transaction would have if it started now.
    fn fault_of(&self, reader: u32) -> Option<Fault> {
        for read in self.facts.reads.row(reader) {
            let seen = self.committed[read.key as usize];
            if seen != read.from && !self.is_list[read.key as usize] {
                return Some(Fault::Read { reader, seen, source: Source::Writer(read.from) });
            }
        }
        if self.graph.shape == Shape::Snapshot && !self.graph.allows_overlap {
            let keys = self.facts.writes.row(reader).iter();
            let mut running = keys.map(|&key| self.running[key as usize]);
            if let Some(first) = running.find(|&writer| writer != NONE) {
                return Some(Fault::Overlap { first, second: reader });
            }
        }
        for read in self.facts.open_reads.row(reader) {
            let seen = self.committed[read.key as usize];
            if self.facts.open_writers.row(read.writers).binary_search(&seen).is_err() {
                return Some(Fault::Read { reader, seen, source: Source::OneOf(read.writers) });
            }
        }
        None
    }

    fn write(&mut self, transaction: u32, node: u32) {
        let is_commit = node == self.graph.commit(transaction);
        for &key in self.facts.writes.row(transaction) {
            let key = key as usize;
            self.running[key] = if is_commit { NONE } else { transaction };
            if is_commit {
                self.replaced.push(std::mem::replace(&mut self.committed[key], transaction));
            }
        }
    }

    /// Undoes the last node.
    fn undo(&mut self) {
        let node = self.executed.pop().expect("a node was executed");
        self.is_executed[node as usize] = false;
        let Some(transaction) = self.graph.transaction(node) else { return };
        let is_start = node == self.graph.start(transaction);
        let is_commit = node == self.graph.commit(transaction);
        for &key in self.facts.writes.row(transaction).iter().rev() {
            let key = key as usize;
            self.running[key] = if is_start { NONE } else { transaction };
            if is_commit {
                self.committed[key] = self.replaced.pop().expect("the write was executed");
            }
        }
    }
}
