//! Stores the derived edges of the graph "must come before" over a history's operations.
//!
//! Edges are numbered from 0 in the order in which they are added. The edges that leave an
//! operation form a linked list through these numbers, newest first, and so do the edges that enter
//! it. Thus a million operations need five arrays instead of two million vectors.

use crate::reads_from::Op;

/// An edge that a rule derived: `before` must come before `after`, because of the read `because`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Derived {
    /// The earlier operation.
    pub(crate) before: Op,
    /// The later operation.
    pub(crate) after: Op,
    /// The read that forces this order. If the edge orders two writes, this read came after
    /// `before` and yet returned the value of `after`. If the edge puts a read before a write that
    /// overwrites its value, this read is `before` itself.
    pub(crate) because: Op,
}

/// The end of a linked list. No edge has this number, so looking it up yields `None`.
const END: u32 = u32::MAX;

/// A set of derived edges, which can be looked up by either end.
#[derive(Clone, Debug, Default)]
pub(crate) struct Extra {
    edges: Vec<Derived>,
    /// For each operation, the newest edge that leaves it.
    out_head: Vec<u32>,
    /// For each edge, the next older edge that leaves the same operation.
    out_next: Vec<u32>,
    /// For each operation, the newest edge that enters it.
    in_head: Vec<u32>,
    /// For each edge, the next older edge that enters the same operation.
    in_next: Vec<u32>,
}

impl Extra {
    /// An empty set, for a history with this number of operations.
    pub(crate) fn new(operations: usize) -> Extra {
        Extra {
            out_head: vec![END; operations],
            in_head: vec![END; operations],
            ..Extra::default()
        }
    }

    /// Adds an edge, even if an equal one exists.
    pub(crate) fn push(&mut self, edge: Derived) {
        let number = self.edges.len() as u32;
        self.edges.push(edge);
        // The edge becomes the head of both its lists, and links to their former heads.
        self.out_next.push(std::mem::replace(&mut self.out_head[edge.before as usize], number));
        self.in_next.push(std::mem::replace(&mut self.in_head[edge.after as usize], number));
    }

    /// All edges, oldest first. An edge's index here is its number.
    pub(crate) fn edges(&self) -> &[Derived] {
        &self.edges
    }

    /// Removes all edges, and keeps the memory.
    pub(crate) fn clear(&mut self) {
        self.edges.clear();
        self.out_next.clear();
        self.in_next.clear();
        self.out_head.fill(END);
        self.in_head.fill(END);
    }

    /// The edges that leave an operation, newest first.
    pub(crate) fn after(&self, op: Op) -> impl Iterator<Item = &Derived> {
        linked_list(&self.edges, &self.out_next, self.out_head[op as usize])
    }

    /// The edges that leave an operation and are older than the edge `number`, newest first. Each
    /// comes with its own number. The proof of a derived edge may use only older edges, or it could
    /// be circular.
    pub(crate) fn after_until(
        &self,
        op: Op,
        number: usize,
    ) -> impl Iterator<Item = (usize, &Derived)> {
        // The list is sorted newest first, so the edges that are too new are all at its start.
        let mut at = self.out_head[op as usize];
        while at != END && at as usize >= number {
            at = self.out_next[at as usize];
        }
        std::iter::from_fn(move || {
            let current = at as usize;
            let edge = self.edges.get(current)?;
            at = self.out_next[current];
            Some((current, edge))
        })
    }

    /// The edges that enter an operation, newest first.
    pub(crate) fn before(&self, op: Op) -> impl Iterator<Item = &Derived> {
        linked_list(&self.edges, &self.in_next, self.in_head[op as usize])
    }
}

/// The edges of the list that starts at `head`. It stops at `END`, for which `get` finds no edge.
fn linked_list<'a>(
    edges: &'a [Derived],
    next: &'a [u32],
    head: u32,
) -> impl Iterator<Item = &'a Derived> {
    let mut at = head;
    std::iter::from_fn(move || {
        let edge = edges.get(at as usize)?;
        at = next[at as usize];
        Some(edge)
    })
}
