//! Finds a short cycle in a graph, because few transactions are easier to understand than many.
//!
//! The *length* of a cycle is the number of its nodes that belong to transactions. The other nodes
//! are helpers: T1 → helper → T2 → T1 has length 2.
//!
//! A breadth-first search from a node finds the shortest cycle through it. Helpers go to the front
//! of the queue, since they add no length (a 0-1 breadth-first search). One search is linear in the
//! size of the graph. A search from every node would be quadratic, so their number is limited, and
//! the result is not always the shortest cycle of all.

use std::collections::VecDeque;

use super::rows::Rows;

/// How many nodes of transactions are tried as the start of a cycle. More starts may find a shorter
/// cycle; the verdict is the same.
const STARTS_MAX: usize = 1000;

/// How many nodes all the searches together may look at. If the graph includes real time, each node
/// leads to all later ones, so a single search can cover most of the graph.
const LOOKS_MAX: usize = 10_000_000;

/// The shortest cycle that was found among the nodes `candidates`, in the order of its edges and
/// with its helpers. `nodes` is the number of nodes in the whole graph. A candidate may lie between
/// two cycles and on none, but it must have a successor among the candidates.
pub(super) fn shortest(
    nodes: u32,
    edges: &[(u32, u32)],
    candidates: &[u32],
    is_transaction: impl Fn(u32) -> bool,
) -> Vec<u32> {
    let mut search = Search::among(nodes, edges, candidates);
    let mut best: Option<Cycle> = None;
    // Helpers form no cycle among themselves, so every cycle has a transaction to start from.
    let starts = candidates.iter().copied().filter(|&node| is_transaction(node));
    for start in starts.take(STARTS_MAX) {
        let length_to_beat = best.as_ref().map_or(u32::MAX, |cycle| cycle.length);
        if let Some(shorter) = search.cycle_through(start, length_to_beat, &is_transaction) {
            best = Some(shorter);
        }
        // `LOOKS_MAX` applies only once there is a cycle, because any cycle is better than none.
        let Some(cycle) = &best else { continue };
        // No transaction precedes itself, so no cycle has a length below 2.
        let is_minimal = cycle.length <= 2;
        if is_minimal || search.looks > LOOKS_MAX {
            break;
        }
    }
    // Every start that was tried may lie between cycles, but a violation still needs its evidence.
    let best = best.or_else(|| {
        let start = search.start_on_cycle(candidates, &is_transaction)?;
        search.cycle_through(start, u32::MAX, &is_transaction)
    });
    best.map(|cycle| cycle.nodes).unwrap_or_default()
}

struct Cycle {
    length: u32,
    nodes: Vec<u32>,
}

/// The memory that all searches share.
struct Search {
    successors: Rows<u32>,
    /// The number of the current search. Each search has a new one, so `visited_in` is never reset.
    number: u32,
    /// For each node, the number of the last search that reached it.
    visited_in: Vec<u32>,
    /// For each node, the node from which that search reached it.
    parent: Vec<u32>,
    /// How many nodes all searches have taken from their queues.
    looks: usize,
}

impl Search {
    /// Prepares searches that follow only the edges between two candidates.
    fn among(nodes: u32, edges: &[(u32, u32)], candidates: &[u32]) -> Search {
        let nodes = nodes as usize;
        let mut is_candidate = vec![false; nodes];
        for &node in candidates {
            is_candidate[node as usize] = true;
        }
        let is_inner =
            |&(from, to): &(u32, u32)| is_candidate[from as usize] && is_candidate[to as usize];
        Search {
            successors: Rows::new(nodes, edges.iter().copied().filter(is_inner)),
            number: 0,
            visited_in: vec![0; nodes],
            parent: vec![0; nodes],
            looks: 0,
        }
    }

    /// A transaction's node that lies on a cycle. A walk that always takes the first edge has
    /// entered a cycle after as many steps as there are candidates, and stays on that cycle.
    fn start_on_cycle(
        &self,
        candidates: &[u32],
        is_transaction: &impl Fn(u32) -> bool,
    ) -> Option<u32> {
        let next = |&node: &u32| self.successors.row(node).first().copied();
        let walk = std::iter::successors(candidates.first().copied(), next);
        walk.skip(candidates.len()).take(candidates.len()).find(|&node| is_transaction(node))
    }

    /// The shortest cycle through a transaction's node, if it is shorter than `length_to_beat`.
    fn cycle_through(
        &mut self,
        start: u32,
        length_to_beat: u32,
        is_transaction: &impl Fn(u32) -> bool,
    ) -> Option<Cycle> {
        self.number += 1;
        // Each entry is a node and the length of the path to it. The start counts as 1.
        let mut queue = VecDeque::from([(start, 1)]);
        while let Some((node, length)) = queue.pop_front() {
            self.looks += 1;
            // A path only gets longer, so this one cannot close a shorter cycle.
            if length >= length_to_beat {
                continue;
            }
            for &later in self.successors.row(node) {
                // The start was counted already, so closing the cycle adds no length.
                if later == start {
                    return Some(Cycle { length, nodes: self.path(start, node) });
                }
                // Paths leave the queue shortest first, and a node adds the same length to each
                // path. So the first path that reaches a node is a shortest one.
                if self.visited_in[later as usize] == self.number {
                    continue;
                }
                self.visited_in[later as usize] = self.number;
                self.parent[later as usize] = node;
                if is_transaction(later) {
                    queue.push_back((later, length + 1));
                } else {
                    queue.push_front((later, length));
                }
            }
        }
        None
    }

    /// The path on which the current search got from `start` to `end`.
    fn path(&self, start: u32, end: u32) -> Vec<u32> {
        let mut path = vec![end];
        let mut node = end;
        while node != start {
            node = self.parent[node as usize];
            path.push(node);
        }
        path.reverse();
        path
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cycle_is_found_if_all_starts_lie_between_cycles() {
        // The path from 0 to `end` leads from one cycle to another.
        let end = STARTS_MAX as u32;
        let mut edges: Vec<(u32, u32)> = (0..end).map(|node| (node, node + 1)).collect();
        edges.extend([(end, end + 1), (end + 1, end)]);
        edges.extend([(end + 2, end + 3), (end + 3, end + 2), (end + 3, 0)]);
        let candidates = crate::transactions::topological::cyclic_nodes(end + 4, &edges);
        let mut cycle = shortest(end + 4, &edges, &candidates, |_| true);
        cycle.sort_unstable();
        assert_eq!(cycle, [end, end + 1]);
    }
}
