//! A topological order that is maintained while edges are added (Marchetti-Spaccamela, Nanni and
//! Rohnert 1996). The search for an order of transactions adds and removes edges here, and learns
//! at once whether an edge closes a cycle.
//!
//! A new edge that points forwards changes nothing. For an edge that points backwards, only nodes
//! between its two ends can be out of order. Either those that its target leads to move right after
//! its source, or those that lead to its source move right before its target. The smaller group
//! moves, and all other nodes stay.
//!
//! For example, the order is `a b c d`, with the edge a→b. The new edge d→a moves d before a, which
//! gives `d a b c`. An edge b→d would now close a cycle, and is refused with the path d→a→b.
//!
//! Removing an edge costs nothing, because the order stays valid.

use super::rows::Rows;
use super::sequence::Sequence;
use super::topological::{self, UNPLACED};

/// No node, or no index of an added edge.
const NONE: u32 = u32::MAX;

/// The size up to which each of the two groups is collected at first. It grows until one fits.
const FIRST_GROUP_MAX: usize = 8;

/// Two nodes as `(earlier, later)`.
pub(super) type Edge = (u32, u32);

/// The edges in one direction: those that were there from the start, and a stack of added ones.
struct Neighbours {
    fixed: Rows<u32>,
    added: Vec<AddedEdge>,
    /// For each node, the index of its newest added edge, or [`NONE`].
    newest: Vec<u32>,
}

struct AddedEdge {
    node: u32,
    neighbour: u32,
    /// The index of the node's next older edge, or [`NONE`].
    older: u32,
}

impl Neighbours {
    fn new(fixed: Rows<u32>) -> Neighbours {
        Neighbours { newest: vec![NONE; fixed.len()], added: Vec::new(), fixed }
    }

    fn push(&mut self, node: u32, neighbour: u32) {
        let older = std::mem::replace(&mut self.newest[node as usize], self.added.len() as u32);
        self.added.push(AddedEdge { node, neighbour, older });
    }

    fn truncate(&mut self, count: usize) {
        for edge in self.added.drain(count..).rev() {
            self.newest[edge.node as usize] = edge.older;
        }
    }

    /// Each neighbour of a node, with the index of the added edge to it, or [`NONE`] if it is
    /// fixed.
    fn of(&self, node: u32) -> impl Iterator<Item = (u32, u32)> {
        let mut next = self.newest[node as usize];
        let added = std::iter::from_fn(move || {
            let index = next;
            // `NONE` lies beyond the end of `added`, so `get` ends the list there.
            let edge = self.added.get(index as usize)?;
            next = edge.older;
            Some((edge.neighbour, index))
        });
        self.fixed.row(node).iter().map(|&neighbour| (neighbour, NONE)).chain(added)
    }
}

/// An acyclic graph, and an order of its nodes in which every edge points forwards.
pub(super) struct Order {
    successors: Neighbours,
    predecessors: Neighbours,
    pub(super) sequence: Sequence,
    /// The number of the current search. Each search has a new one, so `visited_in` is never reset.
    search: u64,
    /// For each node, the number of the last search that reached it.
    visited_in: Vec<u64>,
    /// For each node, how the last search for a path reached it: the previous node, and the index
    /// of the added edge from there, or [`NONE`].
    reached_by: Vec<(u32, u32)>,
    /// The nodes that the last search has collected.
    group: Vec<u32>,
    /// For each move since the caller last emptied this list, the first node that was affected.
    /// The order before that node was left as it was.
    pub(super) disturbed: Vec<u32>,
    /// How many nodes all searches have expanded. This counts against the caller's budget.
    pub(super) steps: u64,
}

/// A path from the target of a refused edge back to its source.
#[derive(Debug, Default)]
pub(super) struct BlockingPath {
    pub(super) nodes: Vec<u32>,
    /// The indexes of the added edges on the path. The first edge that was added has index 0.
    /// Fixed edges are left out, because the caller can undo only added ones.
    pub(super) added_edges: Vec<u32>,
}

/// How the collection of a group ended.
enum Group {
    Complete,
    TooLarge,
    /// It reached the other end of the new edge.
    Cycle,
}

impl Order {
    /// Starts with the fixed `edges`, in the topological order that `schedule` chooses. `schedule`
    /// gets the successors and the predecessors of all nodes. It returns the index of each node, or
    /// [`UNPLACED`] for a node on or behind a cycle. If the edges have a cycle, the error has the
    /// nodes that lie on a cycle or between two cycles.
    pub(super) fn new(
        nodes: u32,
        edges: &[Edge],
        schedule: impl FnOnce(&Rows<u32>, &Rows<u32>) -> Vec<u32>,
    ) -> Result<Order, Vec<u32>> {
        let successors = topological::successors(nodes, edges);
        let predecessors = topological::predecessors(nodes, edges);
        let indexes = schedule(&successors, &predecessors);
        if indexes.contains(&UNPLACED) {
            return Err(topological::cyclic_among_unplaced(&successors, &predecessors, &indexes));
        }
        Ok(Order {
            successors: Neighbours::new(successors),
            predecessors: Neighbours::new(predecessors),
            sequence: Sequence::new(&indexes),
            search: 0,
            visited_in: vec![0; nodes as usize],
            reached_by: vec![(NONE, NONE); nodes as usize],
            group: Vec::new(),
            disturbed: Vec::new(),
            steps: 0,
        })
    }

    /// How far an edge points backwards; 0 if it points forwards.
    pub(super) fn distance(&self, (from, to): Edge) -> u64 {
        self.sequence.place(from).saturating_sub(self.sequence.place(to))
    }

    /// Adds an edge between two different nodes, and repairs the order. If the edge would close a
    /// cycle, nothing changes, and the result is false.
    pub(super) fn add(&mut self, (from, to): Edge) -> bool {
        assert_ne!(from, to, "no node precedes itself");
        let mut size_max = FIRST_GROUP_MAX;
        while self.distance((from, to)) > 0 {
            for (start, end) in [(to, from), (from, to)] {
                match self.collect(start, end, size_max) {
                    Group::Cycle => return false,
                    Group::TooLarge => continue,
                    Group::Complete if start == to => {
                        self.sequence.move_after(&mut self.group, from);
                    }
                    Group::Complete => self.sequence.move_before(&mut self.group, to),
                }
                self.disturbed.push(to);
                break;
            }
            size_max *= 4;
        }
        self.successors.push(from, to);
        self.predecessors.push(to, from);
        true
    }

    /// Removes the newest added edges until `count` are left.
    pub(super) fn roll_back_to(&mut self, count: usize) {
        self.successors.truncate(count);
        self.predecessors.truncate(count);
    }

    /// Collects in `group` the nodes between `start` and `end` that must move with `start`: its
    /// descendants if it is the earlier of the two, and otherwise its ancestors.
    fn collect(&mut self, start: u32, end: u32, size_max: usize) -> Group {
        let (here, there) = (self.sequence.place(start), self.sequence.place(end));
        let neighbours = if here < there { &self.successors } else { &self.predecessors };
        let between = here.min(there)..=here.max(there);
        self.search += 1;
        self.group.clear();
        self.group.push(start);
        let mut next = 0;
        while let Some(&node) = self.group.get(next) {
            if next == size_max {
                return Group::TooLarge;
            }
            next += 1;
            self.steps += 1;
            for (neighbour, _) in neighbours.of(node) {
                if neighbour == end {
                    return Group::Cycle;
                }
                let is_new = self.visited_in[neighbour as usize] != self.search;
                if is_new && between.contains(&self.sequence.place(neighbour)) {
                    self.visited_in[neighbour as usize] = self.search;
                    self.group.push(neighbour);
                }
            }
        }
        Group::Complete
    }

    /// The path that made `add` refuse an edge. Of the added edges, the first `permanent` are never
    /// removed. The path has as few of the others as possible, so that it applies to more cases.
    pub(super) fn blocking_path(&mut self, (end, start): Edge, permanent: usize) -> BlockingPath {
        self.search += 1;
        let last_place = self.sequence.place(end);
        // Each item is a node, and how it was reached. A layer needs one more removable edge than
        // the layer before it.
        let mut layer = vec![(start, (NONE, NONE))];
        let mut next_layer = Vec::new();
        let mut next = 0;
        while self.visited_in[end as usize] != self.search {
            if next == layer.len() {
                assert!(!next_layer.is_empty(), "a refused edge closes a cycle");
                layer = std::mem::take(&mut next_layer);
                next = 0;
            }
            let (node, reached_by) = layer[next];
            next += 1;
            if std::mem::replace(&mut self.visited_in[node as usize], self.search) == self.search {
                continue;
            }
            self.reached_by[node as usize] = reached_by;
            self.steps += 1;
            for (later, edge) in self.successors.of(node) {
                // Edges point forwards, so no path returns to `end` from beyond it.
                let is_beyond = self.sequence.place(later) > last_place;
                if is_beyond || self.visited_in[later as usize] == self.search {
                    continue;
                }
                let is_removable = edge != NONE && edge as usize >= permanent;
                let queue = if is_removable { &mut next_layer } else { &mut layer };
                queue.push((later, (node, edge)));
            }
        }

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
        path
    }
}
