//! Searches for an order in which every read returns the last write before it. This decides
//! snapshot isolation, serializability and the stronger levels.
//!
//! The order of writes to a register is unknown, which makes the problem NP-complete (Biswas and
//! Enea 2019). The search is our own, and exponential at worst. It starts from a good guess
//! (`schedule`) that respects the certain edges (`precedence`), and repairs only what is wrong:
//!
//! - If W1 writes x, R reads that value, and the order is W1 W2 R with another write W2 of x, then
//!   W2 must move either before W1 or after R.
//! - Under snapshot isolation, if two writers of one key overlap, either must commit before the
//!   other starts.
//!
//! Either situation is a *fault*. Each repair adds one of two edges to the graph, and `order` moves
//! the nodes accordingly. Taking the first edge is a *choice*. If that edge would close a cycle,
//! the second is *forced*. If the second would too, the search undoes the latest choice that the
//! cycles depend on, and forces its alternative (backjumping). If they depend on no choice, no
//! order exists, and the transactions on those cycles are the proof.

use std::collections::BinaryHeap;

use super::facts::{Facts, INITIAL};
use super::order::{BlockingPath, Order};
use super::precedence::{PrecedenceGraph, RegisterRead, Shape, register_reads};
use super::rows::Rows;
use super::schedule::schedule;
use super::short_cycle;
use crate::budget::{Budget, STEPS_BETWEEN_LOOKS};
use crate::history::History;
use crate::verdict::{Limit, Property};

/// The result of judging a level. Transactions are named by their numbers in the [`Facts`], which
/// say whose write each read saw.
pub(super) enum SearchOutcome {
    /// An order that satisfies the level. It is empty if the level has no single order.
    Order(Vec<u32>),
    /// Transactions that contradict each other, in any order.
    Contradiction(Vec<u32>),
    /// The budget ran out. The number says how far the check got, for the report.
    Exhausted(Limit, usize),
}

/// Two nodes as `(earlier, later)`.
type Edge = (u32, u32);

/// Why the search added an edge.
enum Reason {
    /// It is the first of two edges that repair a fault among `transactions`.
    Choice { alternative: Edge, transactions: [u32; 3] },
    /// Its alternative led to this conflict.
    Forced(Conflict),
}

/// Why an edge is impossible: the fault that it should repair, and the cycles that it leads to.
struct Conflict {
    /// The transactions of those faults and cycles. They become the proof if no order exists.
    transactions: Vec<u32>,
    /// The edges on those cycles that the search added, as indexes into `Search::reasons`. Only
    /// these edges can be undone.
    added_edges: Vec<u32>,
}

/// Why the search ended without an order.
enum Stop {
    Contradiction(Vec<u32>),
    Exhausted(Limit),
}

struct Search<'a, 'b> {
    facts: &'a Facts,
    graph: &'a PrecedenceGraph,
    budget: &'a Budget<'b>,
    /// The reads of each register. The rows of lists are empty.
    reads: Rows<RegisterRead>,
    /// The writers of each key.
    writers: Rows<u32>,
    order: Order,
    /// The reason for each added edge, by its index in `order`.
    reasons: Vec<Reason>,
    /// How many choices were made, including those that were undone.
    choices: usize,
    /// How many faults were repaired. The number of edges does not show a repair, because a
    /// backjump may remove as many as it adds.
    repairs: usize,
    /// The value of `order.steps`, the work done so far, at which the budget is checked next.
    next_budget_check: u64,
}

/// Looks for an order that satisfies the level, and real time among the transactions that are
/// marked in `timely`. With `None`, real time orders no transactions.
pub(super) fn search(
    history: &History,
    facts: &Facts,
    level: Property,
    timely: Option<&[bool]>,
    budget: &Budget<'_>,
) -> SearchOutcome {
    let reads = register_reads(facts);
    let writers = facts.writers_by_key();
    let graph = PrecedenceGraph::of(history, facts, level, timely, &reads, &writers);
    let first_guess = |successors: &Rows<u32>, predecessors: &Rows<u32>| {
        schedule(history, facts, &graph, &reads, successors, predecessors)
    };
    let order = match Order::new(graph.nodes, &graph.edges, first_guess) {
        Ok(order) => order,
        // The certain edges alone have a cycle, so no choice can help.
        Err(cyclic) => return SearchOutcome::Contradiction(transactions_on_cycle(&graph, &cyclic)),
    };
    let mut search = Search {
        facts,
        graph: &graph,
        budget,
        reads,
        writers,
        order,
        reasons: Vec::new(),
        choices: 0,
        repairs: 0,
        next_budget_check: STEPS_BETWEEN_LOOKS,
    };
    match search.run() {
        // Under snapshot isolation transactions overlap, so there is no single order of
        // transactions to show.
        Ok(()) if graph.shape == Shape::Snapshot => SearchOutcome::Order(Vec::new()),
        Ok(()) => {
            let mut order: Vec<u32> = (0..facts.len() as u32).collect();
            search.sort_by_commit(&mut order);
            SearchOutcome::Order(order)
        }
        Err(Stop::Contradiction(transactions)) => SearchOutcome::Contradiction(transactions),
        Err(Stop::Exhausted(limit)) => SearchOutcome::Exhausted(limit, search.choices),
    }
}

/// The transactions on a short cycle among the nodes `cyclic`, which lie on or between cycles.
/// Helper nodes, which only bundle edges, belong to no transaction and are left out.
fn transactions_on_cycle(graph: &PrecedenceGraph, cyclic: &[u32]) -> Vec<u32> {
    let is_transaction = |node: u32| graph.transaction(node).is_some();
    let cycle = short_cycle::shortest(graph.nodes, &graph.edges, cyclic, is_transaction);
    cycle.iter().filter_map(|&node| graph.transaction(node)).collect()
}

/// The keys that must be checked against the current order: a stack that holds each key once.
struct PendingKeys {
    stack: Vec<u32>,
    is_pending: Vec<bool>,
}

impl PendingKeys {
    /// Every key is pending at first. The stack is reversed so that key 0 is checked first.
    fn all(keys: usize) -> PendingKeys {
        PendingKeys { stack: (0..keys as u32).rev().collect(), is_pending: vec![true; keys] }
    }

    fn push(&mut self, key: u32) {
        if !self.is_pending[key as usize] {
            self.is_pending[key as usize] = true;
            self.stack.push(key);
        }
    }

    fn pop(&mut self) -> Option<u32> {
        let key = self.stack.pop()?;
        self.is_pending[key as usize] = false;
        Some(key)
    }
}

impl Search<'_, '_> {
    /// Repairs the order until no key has a fault.
    fn run(&mut self) -> Result<(), Stop> {
        let mut pending = PendingKeys::all(self.facts.keys);
        let mut writer_index = vec![0u32; self.facts.len()];
        while let Some(key) = pending.pop() {
            let repairs_before = self.repairs;
            self.repair_key(key, &mut writer_index)?;
            // A key is free of faults only after a pass without repairs, for two reasons. The pass
            // sorts the writers once, and each repair can make that order outdated. And a repair
            // that backjumps only changes an earlier choice, so its own fault may remain.
            if self.repairs != repairs_before {
                pending.push(key);
            }
            // A transaction that moved may now cause a fault at any key that it accesses.
            for node in std::mem::take(&mut self.order.moved) {
                // A helper node accesses no key.
                let Some(transaction) = self.graph.transaction(node) else { continue };
                for read in self.facts.reads.row(transaction) {
                    pending.push(read.key);
                }
                for &written in self.facts.writes.row(transaction) {
                    pending.push(written);
                }
            }
        }
        Ok(())
    }

    fn sort_by_commit(&self, transactions: &mut [u32]) {
        transactions.sort_unstable_by_key(|&one| self.order.place(self.graph.commit(one)));
    }

    /// Makes one pass over the writes and reads of a key. `writer_index` is scratch space, with an
    /// entry for each transaction.
    fn repair_key(&mut self, key: u32, writer_index: &mut [u32]) -> Result<(), Stop> {
        // Both kinds of fault need two writers, because a read of the initial value is never a
        // fault (see below).
        if self.writers.row(key).len() < 2 {
            return Ok(());
        }
        let mut writers = self.writers.row(key).to_vec();
        self.sort_by_commit(&mut writers);
        if self.graph.shape == Shape::Snapshot {
            // Neighbours suffice: if each writer commits before the next starts, no two overlap.
            for pair in writers.windows(2) {
                self.separate_writers(pair[0], pair[1])?;
            }
        }

        for (index, &writer) in (0u32..).zip(&writers) {
            writer_index[writer as usize] = index;
        }
        // For a list this loop does nothing. Its reads show the order of its appends, so the graph
        // has their edges already.
        for at in 0..self.reads.row(key).len() {
            let RegisterRead { from, reader } = self.reads.row(key)[at];
            // The graph has put readers of the initial value before all writers already.
            if from == INITIAL {
                continue;
            }
            // The reader saw the write of `from`. If any writer lies between those two, then so
            // does the writer that comes right after `from`, so only that one is tested. The
            // reader's own write does not count, because it follows the read.
            let later_writers = &writers[writer_index[from as usize] as usize + 1..];
            if let Some(&next) = later_writers.iter().find(|&&writer| writer != reader) {
                self.clear_read(from, next, reader)?;
            }
        }
        Ok(())
    }

    /// Under snapshot isolation two writers of one key must not overlap, or one update is lost.
    fn separate_writers(&mut self, first: u32, second: u32) -> Result<(), Stop> {
        let graph = self.graph;
        let overlap = self.order.place(graph.commit(first)) > self.order.place(graph.start(second));
        if !overlap {
            return Ok(());
        }
        let in_commit_order = (graph.commit(first), graph.start(second));
        let reversed = (graph.commit(second), graph.start(first));
        // Keeping the order of the commits is tried first. This fault has only two transactions, so
        // one is repeated to fill the array.
        self.add_either(in_commit_order, reversed, [first, second, first])
    }

    /// Moves the writer `other` away if it lies between `from` and `reader`, which would then have
    /// read the value of `other`.
    fn clear_read(&mut self, from: u32, other: u32, reader: u32) -> Result<(), Stop> {
        let graph = self.graph;
        let written_at = self.order.place(graph.commit(from));
        let replaced_at = self.order.place(graph.commit(other));
        let read_at = self.order.place(graph.start(reader));
        let lies_between = written_at < replaced_at && replaced_at < read_at;
        if !lies_between {
            return Ok(());
        }
        // `other` must commit before `from` even starts, because writers of one key must not
        // overlap.
        let before_write = (graph.commit(other), graph.start(from));
        let after_read = (graph.start(reader), graph.commit(other));
        let transactions = [from, other, reader];
        // Try the shorter move first, because it disturbs less of the order.
        if read_at - replaced_at <= replaced_at - written_at {
            self.add_either(after_read, before_write, transactions)
        } else {
            self.add_either(before_write, after_read, transactions)
        }
    }

    /// Adds one of the two edges that repair a fault among `transactions`, if possible the first.
    fn add_either(
        &mut self,
        preferred: Edge,
        alternative: Edge,
        transactions: [u32; 3],
    ) -> Result<(), Stop> {
        self.check_budget()?;
        self.repairs += 1;
        match self.order.add(preferred.0, preferred.1) {
            Ok(()) => {
                self.choices += 1;
                self.reasons.push(Reason::Choice { alternative, transactions });
                Ok(())
            }
            Err(path) => {
                let mut conflict =
                    Conflict { transactions: transactions.to_vec(), added_edges: Vec::new() };
                self.blame(&mut conflict, path);
                self.force(alternative, conflict)
            }
        }
    }

    /// Adds the second edge of a fault, after `conflict` has ruled out the first. If this edge
    /// closes a cycle too, an earlier choice was wrong. That choice is undone, and its alternative
    /// is forced instead, which may again fail.
    fn force(&mut self, mut edge: Edge, mut conflict: Conflict) -> Result<(), Stop> {
        loop {
            self.check_budget()?;
            let Err(path) = self.order.add(edge.0, edge.1) else { break };
            self.blame(&mut conflict, path);
            edge = self.backjump(&mut conflict)?;
        }
        // Conflicts are merged into later ones, so duplicates would multiply.
        sort_and_dedup(&mut conflict.transactions);
        sort_and_dedup(&mut conflict.added_edges);
        self.reasons.push(Reason::Forced(conflict));
        Ok(())
    }

    /// Adds to a conflict the path that made an edge impossible.
    fn blame(&self, conflict: &mut Conflict, path: BlockingPath) {
        let transactions = path.nodes.iter().filter_map(|&node| self.graph.transaction(node));
        conflict.transactions.extend(transactions);
        conflict.added_edges.extend(path.added_edges);
    }

    /// Undoes the latest choice that a conflict depends on, with all edges that were added after
    /// it, and returns its alternative. The rest of the conflict is the reason for that
    /// alternative.
    fn backjump(&mut self, conflict: &mut Conflict) -> Result<Edge, Stop> {
        // The causes of a forced edge are older than that edge. So if the edges are examined newest
        // first, the first choice that appears is the latest one that the conflict depends on.
        let mut newest_first: BinaryHeap<u32> = std::mem::take(&mut conflict.added_edges).into();
        let mut previous = None;
        while let Some(edge) = newest_first.pop() {
            // Duplicates leave the heap one after the other.
            if previous == Some(edge) {
                continue;
            }
            previous = Some(edge);
            match &self.reasons[edge as usize] {
                // A forced edge has no alternative left, so the blame passes to its causes.
                Reason::Forced(causes) => {
                    conflict.transactions.extend(&causes.transactions);
                    newest_first.extend(&causes.added_edges);
                }
                &Reason::Choice { alternative, transactions } => {
                    conflict.transactions.extend(transactions);
                    // The older edges remain as the reason for the alternative. The heap may still
                    // hold duplicates of the undone edge, whose index is about to be reused.
                    conflict.added_edges = newest_first.into_vec();
                    conflict.added_edges.retain(|&other| other != edge);
                    self.reasons.truncate(edge as usize);
                    // No node moves back: an order that respects more edges also respects fewer.
                    self.order.roll_back_to(edge);
                    return Ok(alternative);
                }
            }
        }
        // The conflict depends on no choice, so every order has it.
        sort_and_dedup(&mut conflict.transactions);
        Err(Stop::Contradiction(std::mem::take(&mut conflict.transactions)))
    }

    /// Checks the budget, but only at intervals, because that may read a clock.
    fn check_budget(&mut self) -> Result<(), Stop> {
        if self.order.steps < self.next_budget_check {
            return Ok(());
        }
        self.next_budget_check = self.order.steps + STEPS_BETWEEN_LOOKS;
        // The 0 is the memory in use, which this search does not count.
        match self.budget.over(self.order.steps, 0) {
            Some(limit) => Err(Stop::Exhausted(limit)),
            None => Ok(()),
        }
    }
}

fn sort_and_dedup(numbers: &mut Vec<u32>) {
    numbers.sort_unstable();
    numbers.dedup();
}
