//! Topological sorting of a fixed graph, by Kahn's algorithm, in linear time. The checks of
//! transactions use it on edges of the form "must come before", where a cycle is a violation.
//!
//! A node is placed once all its predecessors are. Nodes on a cycle wait for each other and are
//! never placed, and neither are the nodes behind them. With the edges a→b, b→c, c→b and c→d, only
//! a is placed; b and c are on a cycle, and d is behind it.
//!
//! Nodes are numbered from 0. A graph is given as two `Rows` tables, which have a row for each node
//! with its successors or its predecessors. An edge may occur several times, and then counts as
//! often in both tables.

use super::rows::Rows;

/// The place of a node that lies on or behind a cycle.
pub(super) const UNPLACED: u32 = u32::MAX;

/// The successors of each node, from edges `(earlier, later)`.
pub(super) fn successors(nodes: u32, edges: &[(u32, u32)]) -> Rows<u32> {
    Rows::new(nodes as usize, edges.iter().copied())
}

/// The predecessors of each node, from edges `(earlier, later)`.
pub(super) fn predecessors(nodes: u32, edges: &[(u32, u32)]) -> Rows<u32> {
    Rows::new(nodes as usize, edges.iter().map(|&(earlier, later)| (later, earlier)))
}

/// The nodes in a topological order, without those on or behind a cycle.
pub(super) fn sorted(successors: &Rows<u32>, predecessors: &Rows<u32>) -> Vec<u32> {
    let nodes = 0..successors.len() as u32;
    let mut unplaced_predecessors: Vec<u32> =
        nodes.clone().map(|node| predecessors.row(node).len() as u32).collect();
    // The order is also the queue: the nodes from `next` on have not released their successors.
    let mut order: Vec<u32> =
        nodes.filter(|&node| unplaced_predecessors[node as usize] == 0).collect();
    let mut next = 0;
    while let Some(&node) = order.get(next) {
        next += 1;
        for &later in successors.row(node) {
            unplaced_predecessors[later as usize] -= 1;
            if unplaced_predecessors[later as usize] == 0 {
                order.push(later);
            }
        }
    }
    order
}

/// The place of each of `nodes` nodes in `order`, or [`UNPLACED`].
pub(super) fn places(nodes: u32, order: &[u32]) -> Vec<u32> {
    let mut places = vec![UNPLACED; nodes as usize];
    for (place, &node) in (0u32..).zip(order) {
        places[node as usize] = place;
    }
    places
}

/// The nodes that lie on a cycle, or on a path from one cycle to another. The latter cannot be told
/// apart by sorting. The result is empty exactly if the graph has no cycle.
pub(super) fn cyclic_nodes(nodes: u32, edges: &[(u32, u32)]) -> Vec<u32> {
    let successors = successors(nodes, edges);
    let predecessors = predecessors(nodes, edges);
    let order = sorted(&successors, &predecessors);
    if order.len() == nodes as usize {
        return Vec::new();
    }
    cyclic_among_unplaced(&successors, &predecessors, &places(nodes, &order))
}

/// The unplaced nodes from which a cycle can be reached. A search for a cycle would waste its time
/// on the others, such as d in the module's example.
///
/// This is Kahn's algorithm backwards. A *dead end* is a node without a remaining successor, which
/// cannot be on a cycle. Removing it may turn its predecessors into dead ends too.
pub(super) fn cyclic_among_unplaced(
    successors: &Rows<u32>,
    predecessors: &Rows<u32>,
    places: &[u32],
) -> Vec<u32> {
    let nodes = 0..places.len() as u32;
    let mut remains: Vec<bool> = places.iter().map(|&place| place == UNPLACED).collect();
    let mut remaining_successors = vec![0u32; places.len()];
    let mut dead_ends = Vec::new();
    for node in nodes.clone().filter(|&node| remains[node as usize]) {
        let count = successors.row(node).iter().filter(|&&later| remains[later as usize]).count();
        remaining_successors[node as usize] = count as u32;
        if count == 0 {
            dead_ends.push(node);
        }
    }
    while let Some(node) = dead_ends.pop() {
        remains[node as usize] = false;
        for &earlier in predecessors.row(node) {
            // A predecessor that was placed is on no cycle, and has no count of successors.
            if !remains[earlier as usize] {
                continue;
            }
            remaining_successors[earlier as usize] -= 1;
            if remaining_successors[earlier as usize] == 0 {
                dead_ends.push(earlier);
            }
        }
    }
    nodes.filter(|&node| remains[node as usize]).collect()
}
