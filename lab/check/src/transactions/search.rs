//! Searches an order in which every read returns the last write before it, for serializability and
//! snapshot isolation.
//!
//! Both are NP-complete for registers, whose writes have no known order (Biswas and Enea 2019). So
//! the search starts with an order that respects the known edges, with writes near the time of
//! their reply. Where a write then lies between another one and its reader it has to move before
//! the one or after the other; under snapshot isolation, of two transactions that write one key one
//! has to see the other. Such a choice is made where it shows, and only there: the nearer way
//! first, and the other one by itself if a cycle forbids the first. A choice that leads to a
//! contradiction is undone together with its consequences, and unrelated ones stay. If no choice is
//! left, that is a proof, and [`SearchOutcome::Contradiction`] names the transactions in it.

use std::collections::BinaryHeap;

use super::facts::{Facts, INITIAL};
use super::order::{BlockingPath, Order};
use super::precedence::{PrecedenceGraph, ReadsOfKey, Shape, register_reads, writers};
use super::rows::Rows;
use super::schedule::schedule;
use super::short_cycle;
use crate::budget::{Budget, STEPS_BETWEEN_LOOKS};
use crate::history::{History, NEVER};
use crate::verdict::{Level, Limit};

/// The result of a search.
pub(super) enum SearchOutcome {
    /// The transactions in an order that satisfies the level; empty where there is no single one.
    Order(Vec<u32>),
    /// Transactions that contradict each other, in any order.
    Contradiction(Vec<u32>),
    /// The budget ran out after so many choices.
    Exhausted(Limit, usize),
}

/// Why an edge was added.
enum Reason {
    /// A choice; the other pair is what is left if it fails.
    Choice { other: (u32, u32), transactions: [u32; 3] },
    /// It follows from other added pairs and these transactions.
    Forced { transactions: Vec<u32>, pairs: Vec<u32> },
}

/// A contradiction: its transactions, and the added edges.
#[derive(Default)]
struct Conflict {
    transactions: Vec<u32>,
    pairs: Vec<u32>,
}

struct Search<'a, 'b> {
    facts: &'a Facts,
    graph: &'a PrecedenceGraph,
    budget: &'a Budget<'b>,
    reads: ReadsOfKey,
    writers: Rows<u32>,
    order: Order,
    /// One for each added pair.
    reasons: Vec<Reason>,
    choices: usize,
    next_look: u64,
}

/// Looks for an order that satisfies the level, and real time among the transactions that are
/// marked `timely`.
pub(super) fn search(
    history: &History,
    facts: &Facts,
    level: Level,
    timely: Option<&[bool]>,
    budget: &Budget<'_>,
) -> SearchOutcome {
    let (reads, writers) = (register_reads(facts), writers(facts));
    let graph = PrecedenceGraph::of(history, facts, level, timely, &reads, &writers);
    let rank = |moment: u32| match graph.transaction(moment) {
        None => i64::MIN,
        Some(transaction) => {
            let operation = &history.operations[facts.position[transaction as usize] as usize];
            let reads = graph.shape == Shape::Snapshot && moment == graph.start(transaction);
            if reads || operation.completed == NEVER {
                operation.invoked
            } else {
                operation.completed
            }
        }
    };
    let scheduled =
        |out: &Rows<u32>, into: &Rows<u32>| schedule(facts, &graph, &reads, out, into, rank);
    let order = match Order::new(graph.moments, &graph.edges, scheduled) {
        Ok(order) => order,
        Err(left) => {
            let weight = |moment: u32| u32::from(graph.transaction(moment).is_some());
            let cycle = short_cycle::shortest(graph.moments, &graph.edges, &left, weight);
            return SearchOutcome::Contradiction(
                cycle.iter().filter_map(|moment| graph.transaction(*moment)).collect(),
            );
        }
    };
    let mut search = Search {
        facts,
        budget,
        reads,
        writers,
        order,
        reasons: Vec::new(),
        choices: 0,
        next_look: STEPS_BETWEEN_LOOKS,
        graph: &graph,
    };
    match search.run() {
        // Snapshots have no single order that could be shown.
        Ok(()) if graph.shape == Shape::Snapshot => SearchOutcome::Order(Vec::new()),
        Ok(()) => {
            let mut order: Vec<u32> = (0..facts.len() as u32).collect();
            order
                .sort_unstable_by_key(|transaction| search.order.place(graph.commit(*transaction)));
            SearchOutcome::Order(order)
        }
        Err(Stop::Contradiction(transactions)) => SearchOutcome::Contradiction(transactions),
        Err(Stop::Exhausted(limit)) => SearchOutcome::Exhausted(limit, search.choices),
    }
}

enum Stop {
    Contradiction(Vec<u32>),
    Exhausted(Limit),
}

impl Search<'_, '_> {
    fn run(&mut self) -> Result<(), Stop> {
        let mut waiting: Vec<u32> = (0..self.facts.keys as u32).rev().collect();
        let mut waits = vec![true; self.facts.keys];
        let mut rank = vec![0u32; self.facts.len()];
        while let Some(key) = waiting.pop() {
            waits[key as usize] = false;
            self.order.moved.clear();
            if self.key(key, &mut rank)? && !waits[key as usize] {
                waits[key as usize] = true;
                waiting.push(key);
            }
            // What moved may lie between a write and its reader now.
            for moment in std::mem::take(&mut self.order.moved) {
                let Some(transaction) = self.graph.transaction(moment) else { continue };
                let read = self.facts.reads.row(transaction).iter().map(|read| read.key);
                for key in read.chain(self.facts.writes.row(transaction).iter().copied()) {
                    if !waits[key as usize] {
                        waits[key as usize] = true;
                        waiting.push(key);
                    }
                }
            }
        }
        Ok(())
    }

    /// Goes over the writes and reads of a key as the order has them; whether something had to be
    /// added.
    fn key(&mut self, key: u32, rank: &mut [u32]) -> Result<bool, Stop> {
        let mut writers = self.writers.row(key).to_vec();
        if writers.len() < 2 {
            return Ok(false);
        }
        writers.sort_unstable_by_key(|writer| self.order.place(self.graph.commit(*writer)));
        let added = self.order.added();
        if self.graph.shape == Shape::Snapshot {
            for pair in writers.windows(2) {
                let [one, other] = [pair[0], pair[1]];
                let forth = (self.graph.commit(one), self.graph.start(other));
                if self.order.place(forth.0) > self.order.place(forth.1) {
                    self.either(
                        forth,
                        (self.graph.commit(other), self.graph.start(one)),
                        [one, other, one],
                    )?;
                }
            }
        }
        writers.iter().enumerate().for_each(|(at, writer)| rank[*writer as usize] = at as u32);
        for at in 0..self.reads.row(key).len() {
            let (from, reader) = self.reads.row(key)[at];
            if from == INITIAL {
                continue;
            }
            let mut later = writers[rank[from as usize] as usize + 1..]
                .iter()
                .filter(|writer| **writer != reader);
            let Some(&between) = later.next() else { continue };
            let (written, replaced) = (self.graph.commit(from), self.graph.commit(between));
            let read = self.graph.start(reader);
            let [first, second, third] =
                [written, replaced, read].map(|moment| self.order.place(moment));
            if first < second && second < third {
                let before = (replaced, self.graph.start(from));
                let after = (read, replaced);
                let transactions = [from, between, reader];
                if third - second <= second - first {
                    self.either(after, before, transactions)?;
                } else {
                    self.either(before, after, transactions)?;
                }
            }
        }
        Ok(self.order.added() != added)
    }

    /// One of two pairs must hold; the first unless it cannot.
    fn either(
        &mut self,
        first: (u32, u32),
        second: (u32, u32),
        transactions: [u32; 3],
    ) -> Result<(), Stop> {
        self.look()?;
        let Err(way) = self.order.add(first.0, first.1) else {
            self.choices += 1;
            self.reasons.push(Reason::Choice { other: second, transactions });
            return Ok(());
        };
        let mut conflict = Conflict { transactions: transactions.to_vec(), pairs: Vec::new() };
        self.note(&mut conflict, way);
        self.force(second, conflict)
    }

    /// Adds a pair that a contradiction leaves as the only one; goes back as far as that needs.
    fn force(&mut self, mut pair: (u32, u32), mut conflict: Conflict) -> Result<(), Stop> {
        loop {
            self.look()?;
            let Err(way) = self.order.add(pair.0, pair.1) else {
                let Conflict { mut transactions, mut pairs } = conflict;
                [&mut transactions, &mut pairs].into_iter().for_each(|all| {
                    all.sort_unstable();
                    all.dedup();
                });
                self.reasons.push(Reason::Forced { transactions, pairs });
                return Ok(());
            };
            self.note(&mut conflict, way);
            pair = self.back(&mut conflict)?;
        }
    }

    fn note(&self, conflict: &mut Conflict, way: BlockingPath) {
        conflict
            .transactions
            .extend(way.moments.iter().filter_map(|moment| self.graph.transaction(*moment)));
        conflict.pairs.extend(way.added);
    }

    /// Takes back the latest choice in a contradiction and everything after it; returns what is
    /// left of the choice.
    fn back(&mut self, conflict: &mut Conflict) -> Result<(u32, u32), Stop> {
        let mut pairs: BinaryHeap<u32> = std::mem::take(&mut conflict.pairs).into();
        let mut last = u32::MAX;
        while let Some(pair) = pairs.pop() {
            if pair == last {
                continue;
            }
            last = pair;
            match &self.reasons[pair as usize] {
                Reason::Forced { transactions, pairs: more } => {
                    conflict.transactions.extend(transactions);
                    pairs.extend(more);
                }
                Reason::Choice { other, transactions } => {
                    let other = *other;
                    conflict.transactions.extend(transactions);
                    conflict.pairs = pairs.into_vec();
                    conflict.pairs.retain(|other| *other != pair);
                    self.reasons.truncate(pair as usize);
                    self.order.back_to(pair);
                    return Ok(other);
                }
            }
        }
        conflict.transactions.sort_unstable();
        conflict.transactions.dedup();
        Err(Stop::Contradiction(std::mem::take(&mut conflict.transactions)))
    }

    fn look(&mut self) -> Result<(), Stop> {
        if self.order.steps < self.next_look {
            return Ok(());
        }
        self.next_look = self.order.steps + STEPS_BETWEEN_LOOKS;
        match self.budget.over(self.order.steps, 0) {
            Some(limit) => Err(Stop::Exhausted(limit)),
            None => Ok(()),
        }
    }
}
