//! The graph that `weak` builds for read committed, read atomic and causal consistency.
//!
//! An edge says that one node must come before another, so a cycle violates the level.
//!
//! Most edges are *direct*: the history states them, as when a writer precedes its reader. An
//! *inferred* edge orders two writers because of what a third transaction read. For example, R saw
//! W1's write of y, but read x from W2, although W1 wrote x too. Then W1 must precede W2. R need
//! not be on the cycle, but the proof is incomplete without it, so it is recorded with the edge.

/// Stands for the reader of an edge that is not inferred.
const NO_READER: u32 = u32::MAX;

/// The edges that a level requires. No edge leads from a node to itself.
pub(super) struct RequiredEdges {
    /// Each edge as `(earlier, later)`. An edge may occur several times, for different reasons.
    edges: Vec<(u32, u32)>,
    /// For each edge, the reader from which it was inferred, or [`NO_READER`].
    readers: Vec<u32>,
}

impl RequiredEdges {
    pub(super) fn with_capacity(edges: usize) -> RequiredEdges {
        RequiredEdges { edges: Vec::with_capacity(edges), readers: Vec::with_capacity(edges) }
    }

    /// The edges as `(earlier, later)`, in the order in which they were added.
    pub(super) fn all(&self) -> &[(u32, u32)] {
        &self.edges
    }

    /// The memory of the edges, with the two tables that sorting them takes.
    pub(super) fn bytes(&self) -> usize {
        self.edges.len() * 5 * size_of::<u32>()
    }

    /// Adds a direct edge.
    pub(super) fn add(&mut self, earlier: u32, later: u32) {
        self.add_inferred(earlier, later, NO_READER);
    }

    /// Orders two writers of a key: `reader` knew of `earlier`, and yet read from `later`.
    pub(super) fn add_inferred(&mut self, earlier: u32, later: u32, reader: u32) {
        // An edge from a node to itself would be a false cycle. `add` is called with such an edge
        // for two adjacent elements of a list that one transaction appended.
        if earlier != later {
            self.edges.push((earlier, later));
            self.readers.push(reader);
        }
    }

    /// The reader that is needed to prove an edge. It is `None` if the edge also occurs as a direct
    /// edge, which is the simpler proof, or if it does not occur at all.
    pub(super) fn reader_behind(&self, edge: (u32, u32)) -> Option<u32> {
        let copies = self.edges.iter().zip(&self.readers).filter(|(other, _)| **other == edge);
        // `NO_READER` is the largest number, so a direct copy wins. Otherwise any reader will do.
        let reader = copies.map(|(_, reader)| *reader).max()?;
        if reader == NO_READER { None } else { Some(reader) }
    }
}
