//! A topological order that is maintained while edges are added (Pearce and Kelly 2006). The
//! search for an order of transactions adds and removes edges here, and learns at once whether an
//! edge closes a cycle.
//!
//! A new edge that points forwards changes nothing. For an edge that points backwards, only nodes
//! between its two ends can be out of order. Those that lead to its source are moved before those
//! that its target leads to, and all others stay.
//!
//! For example, the order is `a b c d`, with the edge a→b. The new edge d→a moves d before a and b.
//! These three reuse their own places, so the result is `d a c b`. An edge b→d would now close a
//! cycle, and is refused with the path d→a→b.
//!
//! Adding an edge costs two searches among the nodes between its ends, and a sort of the nodes that
//! move. Removing an edge costs nothing, because the order stays valid.

use super::rows::Rows;
use super::topological::{self, UNPLACED};

/// No node, or no index of an added edge.
const NONE: u32 = u32::MAX;

/// An edge that was added after the start. It is in two linked lists: the added edges that leave
/// `from`, and those that enter `to`.
struct AddedEdge {
    from: u32,
    to: u32,
    /// The index of the next older edge in each of the two lists, or [`NONE`].
    next_out: u32,
    next_in: u32,
}

/// The edges that were there from the start, and a stack of added ones.
struct Graph {
    fixed_successors: Rows<u32>,
    fixed_predecessors: Rows<u32>,
    added: Vec<AddedEdge>,
    /// For each node, the index of the newest added edge that leaves it, or [`NONE`].
    newest_out: Vec<u32>,
    /// For each node, the index of the newest added edge that enters it, or [`NONE`].
    newest_in: Vec<u32>,
}

impl Graph {
    fn push(&mut self, from: u32, to: u32) {
        let index = self.added.len() as u32;
        let next_out = std::mem::replace(&mut self.newest_out[from as usize], index);
        let next_in = std::mem::replace(&mut self.newest_in[to as usize], index);
        self.added.push(AddedEdge { from, to, next_out, next_in });
    }

    /// Removes the newest added edge, if there is one. Being the newest, it heads both its lists.
    fn pop(&mut self) {
        let Some(AddedEdge { from, to, next_out, next_in }) = self.added.pop() else { return };
        self.newest_out[from as usize] = next_out;
        self.newest_in[to as usize] = next_in;
    }

    /// Each successor of a node, with the index of the added edge to it, or [`NONE`] if it is
    /// fixed.
    fn successors(&self, node: u32) -> impl Iterator<Item = (u32, u32)> {
        let mut next = self.newest_out[node as usize];
        let added = std::iter::from_fn(move || {
            let index = next;
            // `NONE` lies beyond the end of `added`, so `get` ends the list there.
            let edge = self.added.get(index as usize)?;
            next = edge.next_out;
            Some((edge.to, index))
        });
        self.fixed_successors.row(node).iter().map(|&later| (later, NONE)).chain(added)
    }

    fn predecessors(&self, node: u32) -> impl Iterator<Item = u32> {
        // As in `successors`, `get` ends the list at `NONE`.
        let newest = self.added.get(self.newest_in[node as usize] as usize);
        let added = std::iter::successors(newest, |edge| self.added.get(edge.next_in as usize));
        self.fixed_predecessors.row(node).iter().copied().chain(added.map(|edge| edge.from))
    }
}

/// An acyclic graph, and an order of its nodes in which every edge points forwards.
pub(super) struct Order {
    graph: Graph,
    /// The place of each node.
    places: Vec<u32>,
    /// The number of the current search. Each search has a new one, so `visited_in` is never reset.
    search: u32,
    /// For each node, the number of the last search that reached it.
    visited_in: Vec<u32>,
    /// For each node, how the last forward search reached it: the previous node, and the index of
    /// the added edge from there, or [`NONE`].
    reached_by: Vec<(u32, u32)>,
    /// The nodes that were moved since the caller last emptied this list. The caller need only
    /// check these nodes again.
    pub(super) moved: Vec<u32>,
    /// How many nodes all searches have expanded. This counts against the caller's budget.
    pub(super) steps: u64,
}

/// A shortest path from the target of a refused edge back to its source.
#[derive(Debug, Default)]
pub(super) struct BlockingPath {
    pub(super) nodes: Vec<u32>,
    /// The indexes of the added edges on the path. The first edge that was added has index 0.
    /// Fixed edges are left out, because the caller can undo only added ones.
    pub(super) added_edges: Vec<u32>,
}

impl Order {
    /// Starts with the fixed `edges`, in the topological order that `schedule` chooses. `schedule`
    /// gets the successors and the predecessors of all nodes. It returns the place of each node, or
    /// [`UNPLACED`] for a node on or behind a cycle. If the edges have a cycle, the error has the
    /// nodes that lie on a cycle or between two cycles.
    pub(super) fn new(
        nodes: u32,
        edges: &[(u32, u32)],
        schedule: impl FnOnce(&Rows<u32>, &Rows<u32>) -> Vec<u32>,
    ) -> Result<Order, Vec<u32>> {
        let successors = topological::successors(nodes, edges);
        let predecessors = topological::predecessors(nodes, edges);
        let places = schedule(&successors, &predecessors);
        if places.contains(&UNPLACED) {
            return Err(topological::cyclic_among_unplaced(&successors, &predecessors, &places));
        }
        let count = nodes as usize;
        let graph = Graph {
            fixed_successors: successors,
            fixed_predecessors: predecessors,
            added: Vec::new(),
            newest_out: vec![NONE; count],
            newest_in: vec![NONE; count],
        };
        Ok(Order {
            graph,
            places,
            search: 0,
            visited_in: vec![0; count],
            reached_by: vec![(NONE, NONE); count],
            moved: Vec::new(),
            steps: 0,
        })
    }

    pub(super) fn place(&self, node: u32) -> u32 {
        self.places[node as usize]
    }

    /// How many edges were added and not rolled back.
    pub(super) fn added_edges(&self) -> u32 {
        self.graph.added.len() as u32
    }

    /// Adds an edge, and repairs the order. If the edge would close a cycle, nothing changes.
    pub(super) fn add(&mut self, from: u32, to: u32) -> Result<(), BlockingPath> {
        // An edge to itself is a cycle, which the comparison of places below would miss.
        if from == to {
            return Err(BlockingPath { nodes: vec![from], added_edges: Vec::new() });
        }
        let points_backwards = self.place(from) > self.place(to);
        if points_backwards {
            let descendants = self.descendants_up_to(to, from)?;
            let ancestors = self.ancestors_down_to(from, to);
            self.reorder(ancestors, descendants);
        }
        self.graph.push(from, to);
        Ok(())
    }

    /// Removes the newest added edges until `count` are left.
    pub(super) fn roll_back_to(&mut self, count: u32) {
        while self.added_edges() > count {
            self.graph.pop();
        }
    }

    /// Begins a breadth-first search, and returns its queue.
    fn begin_search(&mut self, start: u32) -> Vec<u32> {
        self.search += 1;
        self.visited_in[start as usize] = self.search;
        vec![start]
    }

    /// `start` and the nodes that it leads to, as far as they lie before `end`. Fails if `start`
    /// leads to `end` itself.
    fn descendants_up_to(&mut self, start: u32, end: u32) -> Result<Vec<u32>, BlockingPath> {
        let mut found = self.begin_search(start);
        let last_place = self.place(end);
        let mut next = 0;
        while let Some(&node) = found.get(next) {
            next += 1;
            self.steps += 1;
            for (later, edge) in self.graph.successors(node) {
                // Edges point forwards, so no path returns to `end` from beyond it.
                let is_beyond = self.places[later as usize] > last_place;
                if is_beyond || self.visited_in[later as usize] == self.search {
                    continue;
                }
                self.visited_in[later as usize] = self.search;
                self.reached_by[later as usize] = (node, edge);
                if later == end {
                    return Err(self.path(start, end));
                }
                found.push(later);
            }
        }
        Ok(found)
    }

    /// The path on which the current search got from `start` to `end`.
    fn path(&self, start: u32, end: u32) -> BlockingPath {
        let mut path = BlockingPath { nodes: vec![end], added_edges: Vec::new() };
        let mut node = end;
        while node != start {
            let (previous, edge) = self.reached_by[node as usize];
            if edge != NONE {
                path.added_edges.push(edge);
            }
            path.nodes.push(previous);
            node = previous;
        }
        path.nodes.reverse();
        path
    }

    /// `start` and the nodes that lead to it, as far as they lie after `end`. This search cannot
    /// meet `end`, because `descendants_up_to` has already ruled out a path between the two.
    fn ancestors_down_to(&mut self, start: u32, end: u32) -> Vec<u32> {
        let mut found = self.begin_search(start);
        let first_place = self.place(end);
        let mut next = 0;
        while let Some(&node) = found.get(next) {
            next += 1;
            self.steps += 1;
            for earlier in self.graph.predecessors(node) {
                // A node before `end` already precedes all nodes that move, so it can stay.
                let is_between = self.places[earlier as usize] >= first_place;
                if is_between && self.visited_in[earlier as usize] != self.search {
                    self.visited_in[earlier as usize] = self.search;
                    found.push(earlier);
                }
            }
        }
        found
    }

    /// Puts all `ancestors` before all `descendants`, in the places that they have together. Each
    /// group keeps its inner order, so the edges within it still point forwards.
    ///
    /// Edges to and from the other nodes stay valid too. An ancestor only moves earlier, and every
    /// predecessor that it could overtake is an ancestor as well. Likewise, a descendant only moves
    /// later, and takes its successors along.
    fn reorder(&mut self, mut ancestors: Vec<u32>, mut descendants: Vec<u32>) {
        ancestors.sort_unstable_by_key(|&node| self.place(node));
        descendants.sort_unstable_by_key(|&node| self.place(node));
        let mut places: Vec<u32> =
            ancestors.iter().chain(&descendants).map(|&node| self.place(node)).collect();
        places.sort_unstable();
        for (node, place) in ancestors.into_iter().chain(descendants).zip(places) {
            self.places[node as usize] = place;
            self.moved.push(node);
        }
    }
}
