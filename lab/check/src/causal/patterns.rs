//! Finds the bad patterns of weak causal consistency (CC) and causal convergence (CCv).
//!
//! The patterns are those of POPL'17, tables 2 and 3 ([`causal`](super) has the reference), for
//! histories in which each value is written once. `co` is the causal order.
//!
//! - *CyclicCO*: `co` has a cycle.
//! - *ThinAirRead*: a read returns a value that was never written. The callers check this first.
//! - *WriteCOInitRead*: a write of `x` is `co`-before a read of `x`'s initial value.
//! - *WriteCORead*: `w1 co w2 co r` for two writes of `x` and a read `r` that saw `w1`. For
//!   example, p writes x=1 and then x=2, and q reads x=2 and then x=1.
//! - *CyclicCF*: `co ∪ cf` has a cycle. The *conflict* edge `v cf w` exists if a read saw `w`
//!   although another write `v` of its key is `co`-before the read. For example, p writes x=1 and
//!   reads x=2, while q writes x=2 and reads x=1: each puts its own write first.
//!
//! A history is CC exactly when it has none of the first four, and CCv when it has none of the
//! five. As in AWDIT (Møldrup and Pavlogiannis, 2025), only the last write of each session before a
//! read matters, because program order covers the earlier ones. That takes `O(n k)` clock lookups
//! for n operations of k sessions, and at most as many conflict edges.

use crate::causal::analysis::Analysis;
use crate::causal::clocks::Clocks;
use crate::causal::order::{
    Derived, Extra, KeyWrites, View, cycle, edges_of_cycle, flags, topological,
};
use crate::causal::violation::{BadPattern, Step};
use crate::reads_from::{Op, ReadsFrom, Source};
use crate::verdict::Why;

/// How many offending reads are compared to find the one that is shortest to explain. It trades
/// time for a shorter explanation, and does not affect the verdict. It also limits how many writes
/// are compared for one read of the initial value.
const READS_COMPARED_MAX: usize = 64;

/// How many conflict edges are tried in pairs to find a short cycle. That takes quadratic time, and
/// does not affect the verdict.
const EDGES_COMPARED_MAX: usize = 4096;

/// A read, and a write in its causal past that had overwritten the value that it returned.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct StaleRead {
    pub(super) read: Op,
    pub(super) newer: Op,
}

/// Searches for CyclicCO, WriteCOInitRead and WriteCORead.
pub(crate) fn weak_causal(analysis: &Analysis) -> Option<BadPattern> {
    let reads_from = analysis.reads_from;
    let clocks = match &analysis.causal {
        Ok((clocks, _)) => clocks,
        Err(placed) => return Some(cyclic_causality(reads_from, placed)),
    };
    // Any stale read refutes the level. Of the first few, report the one with the fewest operations
    // in its explanation.
    reads_from
        .ops()
        .filter(|&op| reads_from.reads(op))
        .flat_map(|read| overwritten(reads_from, &analysis.key_writes, clocks, read))
        .take(READS_COMPARED_MAX)
        .map(|stale| stale_read_pattern(analysis, clocks, stale))
        .min_by_key(|pattern| pattern.operations.len())
}

/// The writes that make `read` stale: causally after its source, and causally before the read. Only
/// the newest of each session is returned.
pub(super) fn overwritten<'a>(
    reads_from: &'a ReadsFrom,
    key_writes: &'a KeyWrites,
    clocks: &'a Clocks,
    read: Op,
) -> impl Iterator<Item = StaleRead> + 'a {
    newest_before(reads_from, key_writes, clocks, read).filter_map(move |newer| {
        let overwrites = match reads_from.source(read) {
            // Every write overwrites the initial value.
            Source::Initial => true,
            // A write that is only concurrent with the source does not make the read stale.
            Source::Write(source) => {
                newer != source && clocks.at_or_before(reads_from, source, newer)
            }
            // The operation does not read, or is a ThinAirRead, which the callers report.
            Source::Nothing | Source::ThinAir => false,
        };
        overwrites.then_some(StaleRead { read, newer })
    })
}

/// The newest write of each group that is causally before `read`. It omits a write if the clocks
/// show at once that it is the read's source or causally before it. Such a write neither makes the
/// read stale nor needs a conflict edge.
fn newest_before<'a>(
    reads_from: &'a ReadsFrom,
    key_writes: &'a KeyWrites,
    clocks: &Clocks,
    read: Op,
) -> impl Iterator<Item = Op> + use<'a> {
    let groups = key_writes.groups(reads_from.key(read));
    let groups = clocks.groups_beyond_source(reads_from, read, groups).into_iter();
    groups.filter_map(|(group, prefix)| key_writes.last_within(reads_from, &group, prefix))
}

/// The pattern CyclicCO. `placed` are the operations that the topological sort could place.
pub(super) fn cyclic_causality(reads_from: &ReadsFrom, placed: &[Op]) -> BadPattern {
    let no_edges = Extra::new(reads_from.len());
    let cycle = cycle(reads_from, &no_edges, View::Everything, placed);
    let mut steps = Vec::new();
    for (before, after) in edges_of_cycle(&cycle) {
        let is_read_from = reads_from.source_write(after) == Some(before);
        let why = if is_read_from { Why::ReadsFrom } else { Why::Session };
        steps.push(Step { before, after, why });
    }
    BadPattern::of("CyclicCO: the reads and the writes that follow them form a cycle", steps)
}

/// The pattern WriteCORead or WriteCOInitRead. Its last step closes the cycle: the read must come
/// before the newer write, because it did not see that write.
fn stale_read_pattern(analysis: &Analysis, clocks: &Clocks, stale: StaleRead) -> BadPattern {
    let reads_from = analysis.reads_from;
    let StaleRead { read, newer } = stale;
    let Some(source) = reads_from.source_write(read) else {
        // The read returned the initial value.
        let write = nearest_write(analysis, clocks, read, newer);
        let mut steps = causal_path(reads_from, clocks, write, read);
        steps.push(Step { before: read, after: write, why: Why::Overwrites });
        let name = "WriteCOInitRead: a write causally precedes a read of the initial value";
        return BadPattern::of(name, steps);
    };
    // `nearest_write` cannot be used here, because a write before `newer` in its session need not
    // come after the source.
    let mut steps = causal_path(reads_from, clocks, source, newer);
    steps.extend(causal_path(reads_from, clocks, newer, read));
    steps.push(Step { before: read, after: newer, why: Why::Overwrites });
    let name = "WriteCORead: a newer write causally precedes a read of an older one";
    BadPattern::of(name, steps)
}

/// Chooses the write to cite against a read of the initial value. `newest` refutes the read, and so
/// does each earlier write of that key in its session: take the one with the shortest path.
fn nearest_write(analysis: &Analysis, clocks: &Clocks, read: Op, newest: Op) -> Op {
    let reads_from = analysis.reads_from;
    let session = reads_from.session_of(newest);
    let groups = analysis.key_writes.groups(reads_from.key(read));
    // `newest` is a write of this key, so its session has a group, and both fallbacks to `newest`
    // below go unused.
    let Some(group) = groups.iter().find(|group| group.session as usize == session) else {
        return newest;
    };
    let writes = analysis.key_writes.of_group(group).iter().copied();
    writes
        .take_while(|&write| write <= newest)
        .take(READS_COMPARED_MAX)
        .min_by_key(|&write| causal_path(reads_from, clocks, write, read).len())
        .unwrap_or(newest)
}

/// A short path of program order and reads-from between two operations, of which `from` must be in
/// the causal past of `to`.
///
/// It walks backwards from `to`. In each session, the first operation that knows `from` must have
/// learned of it from the write that it read, so the walk continues at that write.
pub(super) fn causal_path(reads_from: &ReadsFrom, clocks: &Clocks, from: Op, to: Op) -> Vec<Step> {
    let mut steps = Vec::new();
    let mut at = to;
    while at != from {
        if reads_from.session_of(from) == reads_from.session_of(at) {
            steps.push(Step { before: from, after: at, why: Why::Session });
            break;
        }
        let first = first_to_know(reads_from, clocks, from, at);
        if first != at {
            steps.push(Step { before: first, after: at, why: Why::Session });
        }
        // The two exits below are taken only if `from` is not in the past of `to` after all.
        let Some(source) = reads_from.source_write(first) else { break };
        if !clocks.at_or_before(reads_from, from, first) {
            break;
        }
        steps.push(Step { before: source, after: first, why: Why::ReadsFrom });
        at = source;
    }
    steps.reverse();
    steps
}

/// The first operation in the session of `last` that has `cause` in its past, or else `last`. Pasts
/// only grow along a session, so a binary search finds it.
fn first_to_know(reads_from: &ReadsFrom, clocks: &Clocks, cause: Op, last: Op) -> Op {
    let mut low = reads_from.session(reads_from.session_of(last)).start;
    let mut high = last;
    while low < high {
        let middle = low + (high - low) / 2;
        if clocks.at_or_before(reads_from, cause, middle) {
            high = middle;
        } else {
            low = middle + 1;
        }
    }
    low
}

/// Searches for CyclicCF. The other four patterns must be absent.
pub(crate) fn convergence(analysis: &Analysis) -> Option<BadPattern> {
    let reads_from = analysis.reads_from;
    // A cyclic causal order is CyclicCO, which the caller has excluded.
    let Ok((clocks, _)) = &analysis.causal else { return None };
    let conflicts = conflict_edges(analysis, clocks);
    let mut placed = Vec::with_capacity(reads_from.len());
    let sorted =
        topological(reads_from, &analysis.readers, &conflicts, View::Everything, &mut placed);
    // A topological order exists exactly if causality and the conflict edges have no cycle.
    if sorted.is_some() {
        return None;
    }
    let cycle = short_cycle(reads_from, clocks, &conflicts, &placed)
        .unwrap_or_else(|| cycle(reads_from, &conflicts, View::Everything, &placed));

    let mut steps = Vec::new();
    let mut justification = Vec::new();
    for (before, after) in edges_of_cycle(&cycle) {
        // Two neighbours without a conflict edge are joined by causality.
        let Some(conflict) = conflicts.after(before).find(|edge| edge.after == after) else {
            steps.extend(causal_path(reads_from, clocks, before, after));
            continue;
        };
        steps.push(Step { before, after, why: Why::WriteOrder });
        // The proof of a conflict edge: a read knew `before`, and yet returned `after`.
        justification.extend(causal_path(reads_from, clocks, before, conflict.because));
        justification.push(Step { before: after, after: conflict.because, why: Why::ReadsFrom });
    }
    let name = "CyclicCF: the reads force two orders of the same writes";
    let mut pattern = BadPattern::of(name, steps);
    pattern.justify(justification);
    Some(pattern)
}

/// The conflict edges that the causal order does not imply already.
fn conflict_edges(analysis: &Analysis, clocks: &Clocks) -> Extra {
    let reads_from = analysis.reads_from;
    let key_writes = &analysis.key_writes;
    let mut conflicts = Extra::new(reads_from.len());
    for read in reads_from.ops() {
        // A read of the initial value orders no writes. A write in its past would be
        // WriteCOInitRead, which the caller has excluded.
        let Some(source) = reads_from.source_write(read) else { continue };
        for newest in newest_before(reads_from, key_writes, clocks, read) {
            if !clocks.at_or_before(reads_from, newest, source) {
                conflicts.push(Derived { before: newest, after: source, because: read });
            }
        }
    }
    conflicts
}

/// Looks for a cycle of two conflict edges, in which causality leads from the end of each edge to
/// the start of the other. It is easier to follow than the arbitrary cycle that [`cycle`] finds.
fn short_cycle(
    reads_from: &ReadsFrom,
    clocks: &Clocks,
    conflicts: &Extra,
    placed: &[Op],
) -> Option<Vec<Op>> {
    // An operation that the topological sort could place is on no cycle.
    let is_placed = flags(reads_from, placed);
    let candidates: Vec<&Derived> = conflicts
        .edges()
        .iter()
        .filter(|edge| !is_placed[edge.before as usize] && !is_placed[edge.after as usize])
        .take(EDGES_COMPARED_MAX)
        .collect();
    for one in &candidates {
        for other in &candidates {
            let is_cycle = clocks.at_or_before(reads_from, one.after, other.before)
                && clocks.at_or_before(reads_from, other.after, one.before);
            if !is_cycle {
                continue;
            }
            // One edge may end at the very write at which the other starts, and that write must be
            // listed once. For example, the edges a -> b and b -> a give the cycle [a, b].
            let mut cycle = vec![one.before, one.after, other.before, other.after];
            cycle.dedup();
            if cycle.first() == cycle.last() {
                cycle.pop();
            }
            return Some(cycle);
        }
    }
    None
}
