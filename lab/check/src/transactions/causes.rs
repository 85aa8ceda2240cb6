//! The rule of causal consistency: a read returns the newest write in its causal past. This is a
//! step of `weak`, which looks for a cycle among the edges that are inferred here.
//!
//! A transaction *knows* the earlier ones of its session, those that it read from, and all that
//! they know. If R knows a write of x by W, but read x from V, then W must precede V. If R read the
//! initial value, the level is violated.
//!
//! Knowledge is kept in vector clocks, as in AWDIT (Møldrup and Pavlogiannis 2025). The clock
//! `[2, 0, 1]` knows two transactions of the first session and one of the third. Of the known
//! writes of x in one session only the newest needs an edge, because the older ones precede it
//! anyway.
//!
//! For n reads and edges and k sessions at a time, this takes about n × k steps. A clock is kept
//! only until all direct successors of its node have been processed.

use std::collections::VecDeque;
use std::ops::Range;

use super::edges::RequiredEdges;
use super::facts::{Facts, INITIAL};
use super::rows::Rows;
use super::search::SearchOutcome;
use super::short_cycle;
use super::topological::{self, UNPLACED};
use crate::budget::Budget;
use crate::history::History;
use crate::vector_clock::{ClockStore, VectorClock};

/// How many nodes are processed between two checks of the budget, which may read a clock.
const NODES_PER_BUDGET_CHECK: usize = 1024;

/// No node.
const NONE: u32 = u32::MAX;

/// A read of a list. Its helper knows the writers of the elements that were read, and all that
/// those writers know. All reads of the same elements share one helper, which spares an edge from
/// every writer to every reader.
#[derive(Clone, Copy, Default)]
pub(super) struct PrefixRead {
    pub(super) key: u32,
    pub(super) helper: u32,
}

/// The acyclic graph of who knows whom. Its nodes are the transaction numbers, and then helpers.
pub(super) struct CausalOrder<'a> {
    facts: &'a Facts,
    predecessors: Rows<u32>,
    successors: Rows<u32>,
    /// All nodes, each after those that it knows.
    order: Vec<u32>,
}

impl<'a> CausalOrder<'a> {
    /// Fails with a contradiction if the edges have a cycle: a transaction would be its own cause.
    pub(super) fn new(
        facts: &'a Facts,
        nodes: u32,
        edges: &[(u32, u32)],
    ) -> Result<CausalOrder<'a>, SearchOutcome> {
        let successors = topological::successors(nodes, edges);
        let predecessors = topological::predecessors(nodes, edges);
        let order = topological::sorted(&successors, &predecessors);
        if order.len() == nodes as usize {
            return Ok(CausalOrder { facts, predecessors, successors, order });
        }
        // The sort cannot place a node on a cycle, so the cycle is among the nodes that it left
        // out. Helpers are not in the history, so the proof names only the transactions.
        let places = topological::places(nodes, &order);
        let unplaced: Vec<u32> =
            (0..nodes).filter(|&node| places[node as usize] == UNPLACED).collect();
        let is_transaction = |node: u32| (node as usize) < facts.len();
        let mut cycle = short_cycle::shortest(nodes, edges, &unplaced, is_transaction);
        cycle.retain(|&node| is_transaction(node));
        Err(SearchOutcome::Contradiction(cycle))
    }

    /// Applies the rule to every read. `prefixes` has the reads of lists of each transaction. Fails
    /// at a violation that needs no cycle, or when the budget is used up.
    pub(super) fn infer_edges(
        &self,
        history: &History,
        prefixes: &Rows<PrefixRead>,
        budget: &Budget<'_>,
        edges: &mut RequiredEdges,
    ) -> Result<(), SearchOutcome> {
        let (slots, sessions) = session_slots(history, self.facts);
        let writers = SessionWriters::of(self.facts, &slots);
        let mut clocks = Clocks::new(&self.successors, sessions);
        // In this order, the clocks of a node's predecessors are complete when its turn comes.
        for (done, &node) in self.order.iter().enumerate() {
            if done % NODES_PER_BUDGET_CHECK == 0 {
                clocks.store.collect_garbage(&mut clocks.clocks);
                // No search is involved, so no steps are counted.
                if let Some(limit) = budget.over(0, clocks.store.bytes() + edges.bytes()) {
                    return Err(SearchOutcome::Exhausted(limit, done));
                }
            }
            let predecessors = self.predecessors.row(node);
            let slot = slots.get(node as usize);
            let clock = clocks.merge(predecessors, slot);
            if let Some(&slot) = slot {
                let reader = Reader { node, slot, clock, prefixes: prefixes.row(node) };
                self.infer_from_reads(&reader, &clocks, &writers, edges)?;
            }
            clocks.keep(node, clock, predecessors);
        }
        Ok(())
    }

    fn is_transaction(&self, node: u32) -> bool {
        (node as usize) < self.facts.len()
    }

    /// Applies the rule to the reads of one transaction.
    fn infer_from_reads(
        &self,
        reader: &Reader<'_>,
        clocks: &Clocks,
        writers: &SessionWriters,
        edges: &mut RequiredEdges,
    ) -> Result<(), SearchOutcome> {
        for read in self.facts.reads.row(reader.node) {
            // A writer that the source knows is the source itself or precedes it already, and so
            // needs no edge.
            let source_clock = match reader.prefixes.iter().find(|prefix| prefix.key == read.key) {
                // A list has many writers, and its helper stands for them all.
                Some(prefix) => clocks.of(prefix.helper),
                // The initial value, which includes the empty list, knows nobody.
                None if read.from == INITIAL => VectorClock::ZERO,
                None => clocks.of(read.from),
            };
            let mut missed = None;
            let mut order_before_source = |range: &SessionRange, [known, excepted]: [u32; 2]| {
                // A transaction that reads x and then writes x has not missed its own write.
                let known = known - u32::from(range.session == reader.slot.session);
                let Some(writer) = writers.newest(read.key, range, excepted..known) else { return };
                if read.from == INITIAL {
                    missed.get_or_insert(writer);
                    return;
                }
                // For a register, this edge is the rule: the known write precedes the one that was
                // read. For a list, the known append is missing from the read. The order of appends
                // puts it after `read.from`, so this edge closes a cycle.
                edges.add_inferred(writer, read.from, reader.node);
            };
            clocks.store.visit_greater(
                [reader.clock, source_clock],
                writers.ranges.row(read.key),
                |range| range.session as usize,
                &mut order_before_source,
            );
            // The reader knew a write of the key, and no write can precede the initial value.
            if let Some(writer) = missed {
                let mut proof = causal_path(&self.predecessors, writer, reader.node);
                proof.retain(|&node| self.is_transaction(node));
                return Err(SearchOutcome::Contradiction(proof));
            }
        }
        Ok(())
    }
}

/// A transaction whose reads are being judged.
struct Reader<'a> {
    node: u32,
    slot: SessionSlot,
    /// What it knows, including itself.
    clock: VectorClock,
    /// Its reads of lists.
    prefixes: &'a [PrefixRead],
}

/// The vector clocks of the nodes that still have unprocessed successors.
struct Clocks {
    store: ClockStore,
    /// By node. A clock is zero before its node is processed, and after it is released.
    clocks: Vec<VectorClock>,
    /// For each node, how many of its edges lead to a node that is not processed yet.
    uses_left: Vec<u32>,
}

impl Clocks {
    fn new(successors: &Rows<u32>, sessions: usize) -> Clocks {
        let nodes = successors.len();
        Clocks {
            store: ClockStore::new(sessions),
            clocks: vec![VectorClock::ZERO; nodes],
            uses_left: (0..nodes as u32).map(|node| successors.row(node).len() as u32).collect(),
        }
    }

    fn of(&self, node: u32) -> VectorClock {
        self.clocks[node as usize]
    }

    /// A clock that knows everything that one of the nodes knows, and the transaction in `slot`.
    fn merge(&mut self, nodes: &[u32], slot: Option<&SessionSlot>) -> VectorClock {
        let entry = slot.map(|slot| (slot.session as usize, slot.index + 1));
        self.store.join(nodes.iter().map(|&node| self.clocks[node as usize]), entry)
    }

    /// Keeps the clock of a processed node, and releases the clocks that nobody needs any more.
    fn keep(&mut self, node: u32, clock: VectorClock, predecessors: &[u32]) {
        if self.uses_left[node as usize] > 0 {
            self.clocks[node as usize] = clock;
        }
        for &earlier in predecessors {
            self.uses_left[earlier as usize] -= 1;
            if self.uses_left[earlier as usize] == 0 {
                self.clocks[earlier as usize] = VectorClock::ZERO;
            }
        }
    }
}

/// A transaction's session, and its index in that session.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct SessionSlot {
    session: u32,
    index: u32,
}

/// The slot of each transaction, and the number of sessions.
fn session_slots(history: &History, facts: &Facts) -> (Vec<SessionSlot>, usize) {
    let mut lengths = vec![0u32; history.processes.len()];
    let mut slots = Vec::with_capacity(facts.len());
    for transaction in 0..facts.len() as u32 {
        // A transaction of unknown outcome may have committed late, so the later ones of its
        // process need not know it. A clock always knows a prefix of a session, and cannot skip a
        // transaction. So the one of unknown outcome gets a new session of its own.
        let session = if facts.is_unknown[transaction as usize] {
            lengths.push(0);
            lengths.len() as u32 - 1
        } else {
            facts.operation(history, transaction).process.0
        };
        slots.push(SessionSlot { session, index: lengths[session as usize] });
        lengths[session as usize] += 1;
    }
    (slots, lengths.len())
}

/// The writers of each key, grouped by session.
struct SessionWriters {
    /// For each key, its writers with their slots, sorted by slot.
    writers: Rows<(SessionSlot, u32)>,
    /// For each key, the parts of its row in `writers`.
    ranges: Rows<SessionRange>,
}

/// The writers of one session are at `begin..end` in their key's row.
#[derive(Clone, Copy)]
struct SessionRange {
    session: u32,
    begin: u32,
    end: u32,
}

impl SessionWriters {
    fn of(facts: &Facts, slots: &[SessionSlot]) -> SessionWriters {
        let writes_of = |writer: u32| {
            let slot = slots[writer as usize];
            facts.writes.row(writer).iter().map(move |&key| (key, (slot, writer)))
        };
        let mut writers = Rows::new(facts.keys, (0..facts.len() as u32).flat_map(writes_of));
        writers.sort_rows();

        let mut ranges = Vec::new();
        for key in 0..facts.keys as u32 {
            let row = writers.row(key);
            let mut begin = 0;
            for group in row.chunk_by(|(one, _), (other, _)| one.session == other.session) {
                let (first, _) = group[0];
                let end = begin + group.len() as u32;
                ranges.push((key, SessionRange { session: first.session, begin, end }));
                begin = end;
            }
        }
        SessionWriters { writers, ranges: Rows::new(facts.keys, ranges.iter().copied()) }
    }

    /// The newest of a session's writers of a key whose index in that session is in `indexes`.
    fn newest(&self, key: u32, range: &SessionRange, indexes: Range<u32>) -> Option<u32> {
        let writers = &self.writers.row(key)[range.begin as usize..range.end as usize];
        let known = writers.partition_point(|(slot, _)| slot.index < indexes.end);
        let &(slot, writer) = writers[..known].last()?;
        indexes.contains(&slot.index).then_some(writer)
    }
}

/// A shortest path from `writer` to `reader`, which shows how the reader knows the writer. If there
/// is no path, the result is `writer` alone. That can happen when `weak` calls this for read
/// atomic. That graph has no helpers, so only the last writer of a list has an edge to its reader.
pub(super) fn causal_path(predecessors: &Rows<u32>, writer: u32, reader: u32) -> Vec<u32> {
    // Search backwards from the reader, and note for each node its next one towards the reader.
    let mut next = vec![NONE; predecessors.len()];
    let mut queue = VecDeque::from([reader]);
    while let Some(node) = queue.pop_front() {
        if node == writer {
            break;
        }
        for &earlier in predecessors.row(node) {
            // The edges may have a cycle through the reader. Its entry must stay `NONE`, which ends
            // the walk below.
            if next[earlier as usize] == NONE && earlier != reader {
                next[earlier as usize] = node;
                queue.push_back(earlier);
            }
        }
    }
    let mut path = vec![writer];
    let mut node = writer;
    while next[node as usize] != NONE {
        node = next[node as usize];
        path.push(node);
    }
    path
}
