//! Guesses a first order that explains most reads, so that `search` has little to repair.
//!
//! This heuristic is our own. It sorts the graph of `precedence` topologically, earliest node
//! first, and simulates the store while it does so. A node is *blocked* at a key, and waits, if
//! - it would read a register that does not hold the value that it really read;
//! - it would replace a value that another transaction has yet to read; or
//! - under snapshot isolation, it would start while another writer of the key has not committed.
//!
//! For example, W1 writes x=1, W2 writes x=2, and R reads x=1 after both completed. W2 waits for R,
//! so the order is W1 R W2. If all nodes are blocked, the earliest is placed anyway, and `search`
//! repairs the reads that this makes wrong. A bad guess costs time, but never changes a verdict.
//!
//! Each node passes through a heap once, and once more whenever the key that blocks it changes.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use super::facts::{Facts, INITIAL};
use super::precedence::{PrecedenceGraph, RegisterRead, Shape};
use super::rows::Rows;
use super::topological::UNPLACED;
use crate::history::{Clock, History, NEVER, Time};

/// Nodes with their estimated times. The earliest comes out first.
type Queue = BinaryHeap<Reverse<(Time, u32)>>;

/// The state of a key in the simulated store.
#[derive(Clone)]
struct KeyState {
    /// The last writer, or [`INITIAL`] while the key has its initial value.
    writer: u32,
    /// How many readers of the current value are not placed yet.
    pending_readers: u32,
    /// Whether a transaction that writes the key has started and not committed.
    is_locked: bool,
    /// The nodes that wait for a change of this key.
    blocked: Queue,
}

/// What a transaction does at one of its nodes.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// It reads its snapshot.
    Start,
    /// It writes.
    Commit,
    /// It reads and then writes, because it has only one node.
    Whole,
}

struct Scheduler<'a> {
    /// The estimated times at which each transaction starts and commits.
    times: Vec<[Time; 2]>,
    facts: &'a Facts,
    graph: &'a PrecedenceGraph,
    /// The sorted reads of each register.
    reads: &'a Rows<RegisterRead>,
    keys: Vec<KeyState>,
    /// For each key, whether it is a list. Reads of lists block nothing, because the graph orders
    /// them already.
    is_list: Vec<bool>,
    /// The nodes whose predecessors are all placed, and that do not wait at a key.
    ready: Queue,
    /// Every node that was ever blocked. When nothing is ready, this gives the earliest blocked
    /// node without a look at the queue of every key.
    ever_blocked: Queue,
}

/// The place of each node in the guessed order, or [`UNPLACED`] for those on or behind a cycle.
pub(super) fn schedule(
    history: &History,
    facts: &Facts,
    graph: &PrecedenceGraph,
    reads: &Rows<RegisterRead>,
    successors: &Rows<u32>,
    predecessors: &Rows<u32>,
) -> Vec<u32> {
    let mut scheduler = Scheduler::new(history, facts, graph, reads);
    // Kahn's algorithm: a node becomes ready when its last predecessor has been placed.
    let mut unplaced_predecessors: Vec<u32> =
        (0..graph.nodes).map(|node| predecessors.row(node).len() as u32).collect();
    let sources = (0..graph.nodes).filter(|&node| unplaced_predecessors[node as usize] == 0);
    scheduler.ready = sources.map(|node| scheduler.entry(node)).collect();

    let mut places = vec![UNPLACED; graph.nodes as usize];
    let mut next_place = 0;
    while let Some(node) = scheduler.next_node(&places) {
        places[node as usize] = next_place;
        next_place += 1;
        scheduler.execute(node);
        for &later in successors.row(node) {
            unplaced_predecessors[later as usize] -= 1;
            if unplaced_predecessors[later as usize] == 0 {
                let entry = scheduler.entry(later);
                scheduler.ready.push(entry);
            }
        }
    }
    places
}

impl<'a> Scheduler<'a> {
    fn new(
        history: &'a History,
        facts: &'a Facts,
        graph: &'a PrecedenceGraph,
        reads: &'a Rows<RegisterRead>,
    ) -> Scheduler<'a> {
        let initial_state = |key: u32| KeyState {
            writer: INITIAL,
            pending_readers: count_readers(reads.row(key), INITIAL),
            is_locked: false,
            blocked: Queue::new(),
        };
        Scheduler {
            times: estimated_times(history, facts),
            facts,
            graph,
            reads,
            keys: (0..facts.keys as u32).map(initial_state).collect(),
            is_list: facts.list_keys(),
            ready: Queue::new(),
            ever_blocked: Queue::new(),
        }
    }

    /// The transaction of a node and what it does there, or `None` for a helper node.
    fn phase(&self, node: u32) -> Option<(u32, Phase)> {
        let transaction = self.graph.transaction(node)?;
        let phase = match self.graph.shape {
            Shape::Serial => Phase::Whole,
            Shape::Snapshot if node == self.graph.start(transaction) => Phase::Start,
            Shape::Snapshot => Phase::Commit,
        };
        Some((transaction, phase))
    }

    /// A node's entry in a queue. A helper node does nothing, so it goes first.
    fn entry(&self, node: u32) -> Reverse<(Time, u32)> {
        let Some((transaction, phase)) = self.phase(node) else {
            return Reverse((Time::MIN, node));
        };
        let [start, commit] = self.times[transaction as usize];
        Reverse((if phase == Phase::Start { start } else { commit }, node))
    }

    /// The earliest node that is not blocked, or else the earliest that is. `None` means that all
    /// nodes are placed, except for those on or behind a cycle.
    ///
    /// Both queues can hold nodes that are placed already, which are skipped. `ever_blocked` keeps
    /// a node that was woken and then placed. And a node that was placed although it was blocked
    /// stays in the queue of its key, from which `wake` returns it to `ready`.
    fn next_node(&mut self, places: &[u32]) -> Option<u32> {
        while let Some(entry) = self.ready.pop() {
            let Reverse((time, node)) = entry;
            if places[node as usize] != UNPLACED {
                continue;
            }
            // A transaction that may not have happened comes after even the blocked ones.
            if time == NEVER {
                self.ever_blocked.push(entry);
                continue;
            }
            let Some(key) = self.blocking_key(node) else { return Some(node) };
            self.keys[key as usize].blocked.push(entry);
            self.ever_blocked.push(entry);
        }
        while let Some(Reverse((_, node))) = self.ever_blocked.pop() {
            if places[node as usize] == UNPLACED {
                return Some(node);
            }
        }
        None
    }

    /// A key at which the node is blocked, for one of the three reasons at the top of this file.
    fn blocking_key(&self, node: u32) -> Option<u32> {
        let (transaction, phase) = self.phase(node)?;
        let reads = self.facts.reads.row(transaction);
        // A node that reads waits until each register holds the write that it really read.
        if phase != Phase::Commit {
            for read in reads {
                let key = read.key as usize;
                let would_read_other_value =
                    !self.is_list[key] && self.keys[key].writer != read.from;
                if would_read_other_value {
                    return Some(read.key);
                }
            }
        }

        let mut written = self.facts.writes.row(transaction).iter().copied();
        if phase == Phase::Start {
            // Two writers of a key must not overlap, whether the key is a register or a list.
            return written.find(|&key| self.keys[key as usize].is_locked);
        }
        // A write of a register replaces the value that others may still have to read. The graph
        // already puts the readers of a list before the appends that they missed.
        for key in written.filter(|&key| !self.is_list[key as usize]) {
            // A transaction must not wait for its own read, which is still pending if it reads and
            // writes at one node.
            let is_pending_reader =
                phase == Phase::Whole && reads.iter().any(|read| read.key == key);
            if self.keys[key as usize].pending_readers > u32::from(is_pending_reader) {
                return Some(key);
            }
        }
        None
    }

    /// Applies a node that was placed to the simulated store.
    fn execute(&mut self, node: u32) {
        let Some((transaction, phase)) = self.phase(node) else { return };
        if phase != Phase::Commit {
            self.execute_reads(transaction);
        }
        let facts = self.facts;
        for &key in facts.writes.row(transaction) {
            let state = &mut self.keys[key as usize];
            if phase == Phase::Start {
                state.is_locked = !self.graph.allows_overlap;
                continue;
            }
            state.writer = transaction;
            state.pending_readers = count_readers(self.reads.row(key), transaction);
            state.is_locked = false;
            self.wake(key);
        }
    }

    fn execute_reads(&mut self, transaction: u32) {
        let facts = self.facts;
        for read in facts.reads.row(transaction) {
            let state = &mut self.keys[read.key as usize];
            // Only reads of a register's current value are counted. A node that was placed although
            // it was blocked may have read another value.
            if self.is_list[read.key as usize] || state.writer != read.from {
                continue;
            }
            // This read was counted when the value became current, and is executed only once.
            state.pending_readers -= 1;
            // Blocked writers are woken already when one reader is left. That reader may be one of
            // those writers, and the count would then never reach 0.
            if state.pending_readers <= 1 {
                self.wake(read.key);
            }
        }
    }

    /// Lets the nodes that wait at a key try again.
    fn wake(&mut self, key: u32) {
        let mut blocked = std::mem::take(&mut self.keys[key as usize].blocked);
        self.ready.append(&mut blocked);
    }
}

/// The times at which each transaction probably started and committed.
fn estimated_times(history: &History, facts: &Facts) -> Vec<[Time; 2]> {
    let operations = || (0..facts.len() as u32).map(|one| facts.operation(history, one));
    let mut lengths = vec![0; history.processes.len()];
    for operation in operations() {
        lengths[operation.process.0 as usize] += 1;
    }
    // A file without times may list one session after another. All sessions then probably ran
    // during the whole test, each at a constant pace.
    let runs = history.operations.chunk_by(|one, next| one.process == next.process).count();
    let is_listed_by_session = history.clock == Clock::PerProcess && runs <= lengths.len();
    let mut indexes = vec![0; lengths.len()];
    let mut times = Vec::with_capacity(facts.len());
    for (operation, &is_optional) in operations().zip(&facts.is_optional) {
        let process = operation.process.0 as usize;
        indexes[process] += 1;
        times.push(if is_optional {
            [NEVER; 2]
        } else if is_listed_by_session {
            [indexes[process] * facts.len() as Time / (lengths[process] + 1); 2]
        } else if operation.completed == NEVER {
            [operation.invoked; 2]
        } else {
            // Most stores take the snapshot soon after the invocation, and commit just before the
            // reply.
            [operation.invoked, operation.completed]
        });
    }
    times
}

/// How many of a register's sorted reads saw the write of `from`.
fn count_readers(reads: &[RegisterRead], from: u32) -> u32 {
    let begin = reads.partition_point(|read| read.from < from);
    reads[begin..].partition_point(|read| read.from == from) as u32
}
