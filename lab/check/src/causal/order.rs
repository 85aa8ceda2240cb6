//! The operations of a [`ReadsFrom`] as a graph: its topological order, its clocks and its cycles.
//!
//! The graph has three kinds of edges: program order (`po`), reads-from (`rf`), and the [`Extra`]
//! edges that a level derives. A [`View`] selects the part of the graph that a level considers.
//!
//! "The causal order is the transitive closure of program order and reads-from, `co = (po ∪ rf)+`"
//! (POPL'17, section 5; [`causal`](super) has the reference). If p writes x, and q reads that value
//! and then writes y, then p's write is causally before q's. With extra edges, the closure also has
//! the orders that the reads force under causal memory or sequential consistency.
//!
//! A closure is never stored as a relation, but as vector [`clocks`](super::clocks). Clocks are
//! filled in topological order. Sorting takes linear time, and the clocks take `O(k)` for each edge
//! in a history with k sessions at a time.

pub(crate) use crate::causal::extra::{Derived, Extra};
pub(crate) use crate::causal::indexes::{Group, KeyWrites, Readers};

use crate::budget::{Budget, Limit, STEPS_BETWEEN_LOOKS};
use crate::causal::clocks::Clocks;
use crate::reads_from::{Op, ReadsFrom};
use crate::verdict::Exhausted;

/// The operations and reads-from edges that a level considers, and the reads that it must explain.
#[derive(Clone, Copy, Debug)]
pub(crate) enum View<'a> {
    /// The whole history.
    Everything,
    /// For pipelined memory: all operations, but only the reads-from edges into one session. At
    /// that level, what other processes have read does not constrain a process.
    Pipelined {
        /// The session whose reads must be explained.
        session: usize,
    },
    /// For causal memory: the causal past of one session's last operation. The reads of other
    /// sessions carry causality, so their edges count, but only this session's reads are checked.
    Past {
        /// The session whose reads must be explained.
        session: usize,
        /// The clock of that operation: for each session, how many of its operations take part.
        prefix: &'a [u32],
    },
}

impl View<'_> {
    /// Whether an operation is a node of this view's graph.
    pub(crate) fn contains(&self, reads_from: &ReadsFrom, op: Op) -> bool {
        match self {
            View::Everything | View::Pipelined { .. } => true,
            View::Past { prefix, .. } => {
                prefix[reads_from.session_of(op)] > reads_from.position(op)
            }
        }
    }

    /// The write that an operation read, if this view has that reads-from edge.
    pub(crate) fn source(&self, reads_from: &ReadsFrom, op: Op) -> Option<Op> {
        match self {
            View::Pipelined { session } if reads_from.session_of(op) != *session => None,
            _ => reads_from.source_write(op),
        }
    }

    /// Whether this view must explain the value that the read `op` returned. Edges are derived only
    /// from such reads.
    pub(crate) fn explains(&self, reads_from: &ReadsFrom, op: Op) -> bool {
        match self {
            View::Everything => true,
            View::Pipelined { session } | View::Past { session, .. } => {
                reads_from.session_of(op) == *session
            }
        }
    }
}

/// Fills `order` with the operations of the view, each after its predecessors (Kahn's algorithm).
///
/// Returns `None` if the graph has a cycle. Then `order` lacks the operations on or after a cycle,
/// and [`cycle`] finds one. Operations are placed in the order in which they become ready, so the
/// sessions are interleaved.
pub(crate) fn topological(
    reads_from: &ReadsFrom,
    readers: &Readers,
    extra: &Extra,
    view: View,
    order: &mut Vec<Op>,
) -> Option<()> {
    order.clear();
    // For each operation, the number of edges into it whose start has not been visited.
    let mut waits_for = vec![0u32; reads_from.len()];
    let mut view_size = 0;
    for op in reads_from.ops().filter(|&op| view.contains(reads_from, op)) {
        view_size += 1;
        let has_previous = reads_from.position(op) > 0;
        let has_source = view.source(reads_from, op).is_some();
        let extra_edges = extra.before(op).count() as u32;
        let predecessors = u32::from(has_previous) + u32::from(has_source) + extra_edges;
        waits_for[op as usize] = predecessors;
        if predecessors == 0 {
            order.push(op);
        }
    }

    // The rest of `order` serves as the queue of operations to visit.
    let mut visited = 0;
    while visited < order.len() {
        let op = order[visited];
        visited += 1;
        let mut release = |successor: Op| {
            // A successor may lie outside the view. A predecessor cannot, because a causal past
            // contains the past of each of its operations. So the counts above need no such test.
            if view.contains(reads_from, successor) {
                waits_for[successor as usize] -= 1;
                if waits_for[successor as usize] == 0 {
                    order.push(successor);
                }
            }
        };
        if let Some(next) = reads_from.next(op) {
            release(next);
        }
        for &reader in readers.of_write(op) {
            // A reads-from edge that the view lacks was not counted in `waits_for`.
            if view.source(reads_from, reader).is_some() {
                release(reader);
            }
        }
        for edge in extra.after(op) {
            release(edge.after);
        }
    }
    if order.len() == view_size { Some(()) } else { None }
}

/// The clocks of the causal order, and all operations in a topological order. If causality is
/// cyclic, the error holds the operations that [`topological`] could place.
pub(crate) type CausalOrder = Result<(Clocks, Vec<Op>), Vec<Op>>;

/// Computes the causal order. Fails if its clocks would not fit into the budget's memory. A cycle
/// is a fact about the history and no failure, so it is returned as `Ok(Err(..))`.
pub(crate) fn causal_clocks(
    reads_from: &ReadsFrom,
    readers: &Readers,
    budget: &Budget,
) -> Result<CausalOrder, Exhausted> {
    let mut clocks = Clocks::zero(reads_from);
    let mut order = Vec::with_capacity(reads_from.len());
    let no_edges = Extra::new(reads_from.len());
    if topological(reads_from, readers, &no_edges, View::Everything, &mut order).is_none() {
        return Ok(Err(order));
    }
    // In this order the clocks of an operation's predecessors are final, so one pass suffices.
    for (done, &op) in order.iter().enumerate() {
        if (done as u64).is_multiple_of(STEPS_BETWEEN_LOOKS)
            && clocks.store.bytes() > budget.memory_max
        {
            let (operations, sessions) = (reads_from.len(), reads_from.sessions());
            let progress = format!(
                "vector clocks of {operations} operations and {sessions} sessions do not fit"
            );
            return Err(Exhausted { limit: Limit::Memory, progress });
        }
        advance(reads_from, &no_edges, View::Everything, &mut clocks, op);
    }
    Ok(Ok((clocks, order)))
}

/// Joins the clocks of an operation's predecessors into its own. Returns whether its clock grew.
pub(crate) fn advance(
    reads_from: &ReadsFrom,
    extra: &Extra,
    view: View,
    clocks: &mut Clocks,
    op: Op,
) -> bool {
    // Program order comes first. The operation can then share the stored clock of its predecessor,
    // and needs a copy only if one of the other edges adds to it.
    let mut has_grown = clocks.follow(reads_from, op);
    if let Some(write) = view.source(reads_from, op) {
        has_grown |= clocks.join(reads_from, write, op);
    }
    for edge in extra.before(op) {
        has_grown |= clocks.join(reads_from, edge.before, op);
    }
    has_grown
}

/// Finds a cycle among the operations that [`topological`] could not place; empty if it placed all.
///
/// Each operation comes before the next, and the last before the first. Of consecutive operations
/// of one session, only the first and the last are listed.
pub(crate) fn cycle(reads_from: &ReadsFrom, extra: &Extra, view: View, placed: &[Op]) -> Vec<Op> {
    const NOT_ON_PATH: u32 = u32::MAX;
    // An operation is stuck if it is in the view and could not be placed.
    let is_placed = flags(reads_from, placed);
    let is_stuck = |op: &Op| view.contains(reads_from, *op) && !is_placed[*op as usize];
    let Some(mut op) = reads_from.ops().find(is_stuck) else { return Vec::new() };

    // Every stuck operation has a stuck predecessor, so a walk backwards must meet itself. Any
    // stuck predecessor will do; the choice affects only which cycle is shown.
    let mut index_on_path = vec![NOT_ON_PATH; reads_from.len()];
    let mut path = Vec::new();
    while index_on_path[op as usize] == NOT_ON_PATH {
        index_on_path[op as usize] = path.len() as u32;
        path.push(op);
        op = predecessors_of(reads_from, extra, view, op)
            .find(is_stuck)
            .expect("what could not be placed waits for something that could not be placed");
    }
    // The walk may have started outside the cycle, which begins at the operation met twice.
    path.drain(..index_on_path[op as usize] as usize);
    // The walk followed the edges backwards.
    path.reverse();
    ends_of_runs(reads_from, &path)
}

/// The start of each edge into `op`: by reads-from, by the extra edges, and by program order.
fn predecessors_of(
    reads_from: &ReadsFrom,
    extra: &Extra,
    view: View,
    op: Op,
) -> impl Iterator<Item = Op> {
    let source = view.source(reads_from, op);
    let derived = extra.before(op).map(|edge| edge.before);
    source.into_iter().chain(derived).chain(reads_from.previous(op))
}

/// A cycle without the operations that lie between their two neighbours in a session. One step of
/// program order explains such a run, however long it is.
fn ends_of_runs(reads_from: &ReadsFrom, cycle: &[Op]) -> Vec<Op> {
    let len = cycle.len();
    let mut ends = Vec::new();
    for (i, &op) in cycle.iter().enumerate() {
        let previous = cycle[(i + len - 1) % len];
        let next = cycle[(i + 1) % len];
        let is_inside_run =
            reads_from.next(previous) == Some(op) && reads_from.next(op) == Some(next);
        if !is_inside_run {
            ends.push(op);
        }
    }
    ends
}

/// Each operation of a cycle with its successor, including the last with the first.
pub(super) fn edges_of_cycle(cycle: &[Op]) -> impl Iterator<Item = (Op, Op)> {
    (0..cycle.len()).map(|i| (cycle[i], cycle[(i + 1) % cycle.len()]))
}

/// For each operation of the history, whether it is one of `ops`.
pub(super) fn flags(reads_from: &ReadsFrom, ops: &[Op]) -> Vec<bool> {
    let mut flags = vec![false; reads_from.len()];
    for &op in ops {
        flags[op as usize] = true;
    }
    flags
}
