//! Unfolds the result of a [saturation](super::saturate) into the operations that force it.
//!
//! A reader of the verdict cannot verify a derived edge by itself. For example, the edge `v -> w`
//! between two writes holds because some read returned `w` although it had `v` in its past. The
//! proof is a path from `v` to that read. The path may use other derived edges, which need proofs
//! too, and so on down to program order and reads-from.
//!
//! The other kind of derived edge, `r -> v`, leads from a read to a write that overwrites the value
//! which the read returned. Its proof is a path from the write of that value to `v`.
//!
//! Derived edges are *numbered* in the order in which they were derived. The proof of an edge uses
//! only edges with lower numbers, so no proof is circular. Each path is found by Dijkstra's
//! algorithm, in `O(e log e)` for e edges. This step is our own.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use hashbrown::{HashMap, HashSet};

use crate::causal::order::{Derived, Extra, Readers, View, edges_of_cycle};
use crate::causal::saturate::{Ending, Saturation};
use crate::causal::violation::{BadPattern, Step};
use crate::reads_from::{Op, ReadsFrom};
use crate::verdict::Why;

/// The number of operations that all searches together may visit; beyond that the pattern is
/// reported without its justification, and shrinking starts from the whole history. Shrinking is
/// the later step that removes operations from the evidence while the violation remains.
const VISITS_MAX: usize = 8_000_000;

// The costs of edges favour paths that are short to explain. Program order is free, because any run
// within a session becomes one step. A derived edge costs most, because it needs its own proof. The
// exact numbers are a heuristic, and affect only which proof is shown.
const READS_FROM_COST: u32 = 2;
const DERIVED_COST: u32 = 5;

/// The graph of a saturation, and the progress of proving its edges.
struct Unfolding<'a> {
    reads_from: &'a ReadsFrom,
    readers: &'a Readers,
    /// The derived edges.
    extra: &'a Extra,
    /// The operations and reads-from edges that the checked consistency level considers. A proof
    /// must stay within them, as the saturation did.
    view: View<'a>,
    /// How many operations all searches have visited.
    visits: usize,
    /// The numbers of the derived edges that any step has used.
    used: HashSet<usize, foldhash::fast::FixedState>,
    /// The edges in `used` that have no proof yet.
    unproven: Vec<usize>,
}

/// The last edge of the cheapest known path to an operation.
#[derive(Clone, Copy)]
struct Arrival {
    /// The cost of the whole path.
    cost: u32,
    previous: Op,
    /// The number of the edge, if it is a derived one.
    derived: Option<u32>,
}

type Arrivals = HashMap<Op, Arrival, foldhash::fast::FixedState>;

/// The pattern that a saturation ended with, and the proofs of its derived edges. Returns `None` if
/// the ending is consistent.
///
/// `names` has the sentences for a cycle and for a late read of the initial value.
pub(crate) fn unfold(
    saturation: &Saturation,
    readers: &Readers,
    reads_from: &ReadsFrom,
    view: View,
    ending: &Ending,
    names: [&'static str; 2],
) -> Option<BadPattern> {
    let [cycle_name, late_read_name] = names;
    let mut unfolding = Unfolding {
        reads_from,
        readers,
        extra: &saturation.extra,
        view,
        visits: 0,
        used: HashSet::default(),
        unproven: Vec::new(),
    };
    let mut pattern = match ending {
        Ending::Consistent => return None,
        Ending::Cycle(cycle) => {
            let edges = edges_of_cycle(cycle);
            let steps = edges.filter_map(|(before, after)| unfolding.direct_step(before, after));
            let steps = steps.collect();
            unfolding.through_reads(BadPattern::of(cycle_name, steps))
        }
        &Ending::LateInitialRead { read, write } => {
            // A read returned the initial value, although a write of its key comes before it. The
            // cycle is the path from the write to the read, and one step back, because the write
            // overwrites the initial value.
            //
            // This path is not the proof of a derived edge, so it may use all derived edges.
            let all_edges = saturation.extra.edges().len();
            // The path exists, but is left out if finding it takes more than `VISITS_MAX`.
            let mut steps = unfolding.path(write, read, all_edges).unwrap_or_default();
            steps.push(Step { before: read, after: write, why: Why::Overwrites });
            BadPattern::of(late_read_name, steps)
        }
    };
    // A proof may use further derived edges, which then join `unproven`.
    while let Some(number) = unfolding.unproven.pop() {
        unfolding.prove(number, &mut pattern);
    }
    Some(pattern)
}

/// Whether an edge leads from a read to a write that overwrites its value. Every other derived edge
/// orders two writes. `because` is the read that forced the edge.
fn starts_at_its_read(edge: Derived) -> bool {
    edge.before == edge.because
}

impl Unfolding<'_> {
    /// Replaces a cycle that has one derived edge `v -> w` between writes, and otherwise shows that
    /// `w` precedes `v`. Such a cycle orders two writes both ways, and hides the cause in the proof
    /// of the edge: a read of `w` that comes after `v`. That read overlooked `v`, so the new cycle
    /// leads from `v` to the read and back, and the rest of the old cycle is the reason.
    fn through_reads(&mut self, mut pattern: BadPattern) -> BadPattern {
        loop {
            let mut derived = pattern.steps.iter().filter(|step| step.why == Why::WriteOrder);
            let (Some(&step), None) = (derived.next(), derived.next()) else { return pattern };
            let is_step = |&number: &usize| {
                let edge = self.extra.edges()[number];
                (edge.before, edge.after) == (step.before, step.after)
            };
            let Some(index) = self.unproven.iter().position(is_step) else { return pattern };
            let number = self.unproven[index];
            let read = self.extra.edges()[number].because;
            let Some(mut steps) = self.path(step.before, read, number) else { return pattern };
            self.unproven.remove(index);
            steps.push(Step { before: read, after: step.before, why: Why::Overwrites });
            let mut reasons = std::mem::replace(&mut pattern.steps, steps.clone());
            reasons.retain(|reason| *reason != step);
            reasons.insert(0, Step { before: step.after, after: read, why: Why::ReadsFrom });
            pattern.add(&BadPattern::of("", steps).operations);
            pattern.justify(reasons);
        }
    }

    /// Adds the proof of a derived edge to a pattern. If `VISITS_MAX` is used up, no path is found,
    /// and the proof lacks its path. The verdict does not depend on the proof.
    fn prove(&mut self, number: usize, pattern: &mut BadPattern) {
        let edge = self.extra.edges()[number];
        let read = edge.because;
        pattern.add(&[edge.before, edge.after, read]);
        if starts_at_its_read(edge) {
            // Prove that the overwriting write comes after `source`, the write that the read saw. A
            // read of the initial value has no source, and every write overwrites that value.
            if let Some(source) = self.reads_from.source_write(read) {
                pattern.justify(self.path(source, edge.after, number).unwrap_or_default());
            }
        } else {
            // The read had the first write in its past, and yet returned the second.
            pattern.justify(self.path(edge.before, read, number).unwrap_or_default());
            pattern.justify(vec![Step { before: edge.after, after: read, why: Why::ReadsFrom }]);
        }
    }

    /// Notes that a step uses a derived edge, which must then be proven. Returns the step's reason.
    fn use_edge(&mut self, number: usize) -> Why {
        if self.used.insert(number) {
            self.unproven.push(number);
        }
        let edge = self.extra.edges()[number];
        if starts_at_its_read(edge) { Why::Overwrites } else { Why::WriteOrder }
    }

    /// The step between two neighbours of a cycle. It prefers reads-from and program order, which
    /// need no proof. It returns `None` only if no edge joins the two, which does not happen in a
    /// cycle that the saturation found.
    fn direct_step(&mut self, before: Op, after: Op) -> Option<Step> {
        let reads_from = self.reads_from;
        // The operations of a session are numbered in program order.
        let is_in_program_order =
            reads_from.session_of(before) == reads_from.session_of(after) && before < after;
        let why = if self.view.source(reads_from, after) == Some(before) {
            Why::ReadsFrom
        } else if is_in_program_order {
            Why::Session
        } else {
            // Of parallel edges take the oldest, whose proof can depend on the fewest others.
            let newest_first = self.extra.after_until(before, usize::MAX);
            let (oldest, _) = newest_first.filter(|(_, edge)| edge.after == after).last()?;
            self.use_edge(oldest)
        };
        Some(Step { before, after, why })
    }

    /// The cheapest path between two operations that uses only derived edges with numbers below
    /// `edge_limit`. Returns `None` if there is none, or the visits are used up.
    fn path(&mut self, from: Op, to: Op, edge_limit: usize) -> Option<Vec<Step>> {
        let arrivals = self.search(from, to, edge_limit)?;
        // Walk backwards from `to`, which has no arrival if the search did not reach it.
        let mut steps: Vec<Step> = Vec::new();
        let mut at = to;
        while at != from {
            let Arrival { previous, derived, .. } = *arrivals.get(&at)?;
            let why = match derived {
                Some(number) => self.use_edge(number as usize),
                None if self.reads_from.next(previous) == Some(at) => Why::Session,
                None => Why::ReadsFrom,
            };
            match steps.last_mut() {
                // A run within a session becomes one step.
                Some(last) if why == Why::Session && last.why == Why::Session => {
                    last.before = previous;
                }
                _ => steps.push(Step { before: previous, after: at, why }),
            }
            at = previous;
        }
        steps.reverse();
        Some(steps)
    }

    /// Runs Dijkstra's algorithm until it reaches `to`. Returns `None` if the visits are used up.
    fn search(&mut self, from: Op, to: Op, edge_limit: usize) -> Option<Arrivals> {
        let mut arrivals = Arrivals::default();
        let mut queue = BinaryHeap::new();
        arrivals.insert(from, Arrival { cost: 0, previous: from, derived: None });
        queue.push(Reverse((0, from)));
        while let Some(Reverse((cost, op))) = queue.pop() {
            if op == to {
                break;
            }
            // The heap keeps the old entry of an operation to which a cheaper path was found.
            let is_superseded = arrivals[&op].cost < cost;
            if is_superseded {
                continue;
            }
            self.visits += 1;
            if self.visits > VISITS_MAX {
                return None;
            }
            let mut relax = |successor: Op, cost: u32, derived: Option<u32>| {
                if self.view.contains(self.reads_from, successor)
                    && arrivals.get(&successor).is_none_or(|known| cost < known.cost)
                {
                    arrivals.insert(successor, Arrival { cost, previous: op, derived });
                    queue.push(Reverse((cost, successor)));
                }
            };
            if let Some(next) = self.reads_from.next(op) {
                relax(next, cost, None);
            }
            for &reader in self.readers.of_write(op) {
                // A view may contain a read without its reads-from edge.
                if self.view.source(self.reads_from, reader).is_some() {
                    relax(reader, cost + READS_FROM_COST, None);
                }
            }
            for (number, edge) in self.extra.after_until(op, edge_limit) {
                relax(edge.after, cost + DERIVED_COST, Some(number as u32));
            }
        }
        Some(arrivals)
    }
}
