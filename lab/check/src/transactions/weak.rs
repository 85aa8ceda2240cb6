//! Decides the levels that need no search: read committed, read atomic and causal consistency.
//!
//! Each level requires one order of all transactions that contains certain edges. These edges do
//! not depend on the order itself, so the level holds exactly if they have no cycle (Biswas and
//! Enea 2019).
//!
//! - Read committed: a writer precedes its readers, and appends are in the order that lists show.
//!   This takes linear time.
//! - Read atomic (`atomic`) adds: if a reader saw one write of W, then no value that it read is
//!   older than W's write of that key.
//! - Causal (`causes`) adds sessions, and the same rule for every W in the reader's causal past.
//!
//! For example, W1 writes x=1 and y=1, and W2 reads x=1 and writes x=2 and y=2. R reads x=2 and
//! y=1. Read committed holds. Under read atomic R saw W2, so the y=1 that it read must be newer
//! than y=2. That edge W2→W1 closes a cycle with W1→W2.
//!
//! A transaction's *causal past* is all that leads to it through sessions and reads. Each read of a
//! list returns a prefix of its final content.
//!
//! The nodes of the graph are the numbers of the transactions, followed by helpers. A helper stands
//! for a prefix of a list: it comes after all writers of that prefix, and before its readers.

use super::causes::{self, CausalOrder, PrefixRead};
use super::edges::RequiredEdges;
use super::facts::{Facts, INITIAL};
use super::rows::Rows;
use super::search::SearchOutcome;
use super::{atomic, short_cycle, topological};
use crate::budget::Budget;
use crate::history::History;
use crate::verdict::Property;

/// Judges one of the three levels. If it holds, the returned order is empty: the absence of a cycle
/// decides the level, so no order is kept.
pub(super) fn check(
    history: &History,
    facts: &Facts,
    level: Property,
    budget: &Budget<'_>,
) -> SearchOutcome {
    // First come the edges along which a transaction learns of another. A read of the initial value
    // has no writer to learn of. The capacity is only a guess.
    let mut edges = RequiredEdges::with_capacity(2 * facts.len());
    let mut nodes = facts.len() as u32;
    for reader in 0..facts.len() as u32 {
        for read in facts.reads.row(reader).iter().filter(|read| read.from != INITIAL) {
            edges.add(read.from, reader);
        }
    }
    let mut prefixes = Rows::default();
    // Only causal consistency has sessions. It also needs the helpers, because the reader of a list
    // has every writer of that list in its causal past. The other levels only need those writers to
    // precede the reader. That follows from the order of appends and the last writer's edge.
    if level == Property::Causal {
        facts.visit_session_order(history, &mut |earlier, later| edges.add(earlier, later));
        prefixes = add_list_prefixes(facts, &mut nodes, &mut edges);
    }
    // Edges stay in the order of their addition, so this count separates the two kinds.
    let causal_edges = edges.all().len();

    // The remaining edges order writes. They pass on no knowledge: an append can follow another
    // without having seen it.
    add_append_orders(facts, &mut edges);
    let inferred = match level {
        Property::ReadAtomic => atomic::infer_edges(facts, &mut edges),
        Property::Causal => CausalOrder::new(facts, nodes, &edges.all()[..causal_edges])
            .and_then(|order| order.infer_edges(history, &prefixes, budget, &mut edges)),
        // Read committed has no further edges.
        _ => Ok(()),
    };
    // The inference ends early if the budget runs out, or if it finds a violation by itself. An
    // example is a read of a key's initial value by a reader that saw a writer of that key.
    if let Err(outcome) = inferred {
        return outcome;
    }

    let cyclic = topological::cyclic_nodes(nodes, edges.all());
    if cyclic.is_empty() {
        return SearchOutcome::Order(Vec::new());
    }
    SearchOutcome::Contradiction(proof(facts, nodes, &edges, causal_edges, &cyclic))
}

/// The transactions of a short cycle among the nodes `cyclic`, with those that justify its inferred
/// edges. The first `causal_edges` edges are those along which a transaction learns of another.
fn proof(
    facts: &Facts,
    nodes: u32,
    edges: &RequiredEdges,
    causal_edges: usize,
    cyclic: &[u32],
) -> Vec<u32> {
    let is_transaction = |node: u32| (node as usize) < facts.len();
    let cycle = short_cycle::shortest(nodes, edges.all(), cyclic, is_transaction);
    let mut proof = cycle.clone();
    for (at, &earlier) in cycle.iter().enumerate() {
        let later = cycle[(at + 1) % cycle.len()];
        // An edge that was not inferred needs no third transaction.
        let Some(reader) = edges.reader_behind((earlier, later)) else { continue };
        // The edge was inferred because `reader` knew of `earlier`, and yet read from `later`. So
        // the proof needs the path along which the reader learned of `earlier`.
        let predecessors = topological::predecessors(nodes, &edges.all()[..causal_edges]);
        proof.extend(causes::causal_path(&predecessors, earlier, reader));
        // Under read atomic there may be no such path: without helpers, no edge leads from a writer
        // in the middle of a list to its reader. So the reader is added here too. Otherwise a false
        // violation could be reported: the reader may have read a value that was written twice, and
        // the caller retries with the other writer only if that reader is in the proof.
        proof.push(reader);
    }
    // Helpers are not in the history.
    proof.retain(|&node| is_transaction(node));
    proof
}

/// Makes every transaction in a list a cause of the list's readers, and returns the prefixes that
/// each transaction read.
///
/// An edge from each writer to each reader would be quadratic. So each length that was read gets a
/// new helper node, which follows the helper of the next shorter length and the writers in between.
fn add_list_prefixes(
    facts: &Facts,
    nodes: &mut u32,
    edges: &mut RequiredEdges,
) -> Rows<PrefixRead> {
    let mut prefixes = Vec::new();
    for list in &facts.lists {
        let mut reads = list.reads.clone();
        reads.sort_unstable_by_key(|read| read.length);
        let mut previous_length = 0;
        for same_length in reads.chunk_by(|one, other| one.length == other.length) {
            let length = same_length[0].length as usize;
            // A reader of the empty list has seen no writer.
            if length == 0 {
                continue;
            }
            let helper = *nodes;
            *nodes += 1;
            // The helpers of one list have consecutive numbers, so `helper - 1` stands for its next
            // shorter prefix. The list's first helper has no such predecessor.
            if previous_length > 0 {
                edges.add(helper - 1, helper);
            }
            for &writer in &list.order[previous_length..length] {
                edges.add(writer, helper);
            }
            for read in same_length {
                edges.add(helper, read.reader);
                prefixes.push((read.reader, PrefixRead { key: list.key, helper }));
            }
            previous_length = length;
        }
    }
    Rows::new(facts.len(), prefixes.iter().copied())
}

/// Orders the appends to each list as its longest read shows them. An append that no read returned
/// can only have come after all of those.
fn add_append_orders(facts: &Facts, edges: &mut RequiredEdges) {
    // This only saves building the tables below.
    if facts.lists.is_empty() {
        return;
    }
    let writers = facts.writers_by_key();
    // For each transaction, the key of the last list that showed one of its appends, or `u32::MAX`
    // if none did. With the key instead of a flag, the table need not be cleared for each list.
    let mut last_list_of = vec![u32::MAX; facts.len()];
    for list in &facts.lists {
        // If every read found the list empty, nothing orders its appends.
        let Some(&newest) = list.order.last() else { continue };
        for pair in list.order.windows(2) {
            edges.add(pair[0], pair[1]);
        }
        for &writer in &list.order {
            last_list_of[writer as usize] = list.key;
        }
        for &writer in writers.row(list.key) {
            let is_unread = last_list_of[writer as usize] != list.key;
            if is_unread {
                edges.add(newest, writer);
            }
        }
    }
}
