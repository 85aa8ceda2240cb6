//! Reduces a history in which each read's write is known to a small part that still violates a
//! causal level or sequential consistency.
//!
//! Removing operations keeps every level that a history satisfies, provided that a write is removed
//! together with its reads: the order that explains the whole also explains the rest. So a
//! violating part proves that the whole violates. For example, if q reads x=2 and then the older
//! x=1, only the two writes and the two reads remain.
//!
//! Shrinking starts from the operations of the bad pattern that the checker found. `reduce` then
//! removes operations, until no single one can be removed. The cost is bounded by a limit on the
//! operations of all trials together.

use crate::budget::Budget;
use crate::causal::order::{Extra, Readers, View, topological};
use crate::causal::violation::{BadPattern, Step};
use crate::history::{History, Key};
use crate::reads_from::{Op, ReadsFrom};
use crate::reduce::{WorkLimit, minimize, without};
use crate::verdict::{Edge, Evidence};

/// How many operations all the trial checks together may look at. It trades the time of shrinking
/// against the size of the result.
const WORK_MAX: usize = 40_000_000;

/// In a counter-example with more operations, those of unknown outcome get no reader that proves
/// them. Such a reader shows that a write which timed out did take effect. Finding each one takes a
/// scan of the whole history.
const WITNESSED_MAX: usize = 100;

/// A counter-example with more operations than this is worth a second attempt from another start.
pub(crate) const READABLE_MAX: usize = 10;

/// The smallest violating part that could be found, ascending. Unless the work limit was reached,
/// no single operation of it can be removed.
///
/// Shrinking starts from the operations `seed` and their sources. If those do not violate by
/// themselves, it starts from a violating range of the whole history instead.
fn smallest(
    reads_from: &ReadsFrom,
    seed: &[Op],
    budget: &Budget<'_>,
    violates: &mut dyn FnMut(&ReadsFrom) -> bool,
) -> Vec<Op> {
    let work = WorkLimit::new(WORK_MAX, budget);
    let mut trial = |ops: &[Op]| work.admit(ops.len()) && violates(&reads_from.restricted(ops));
    let mut best = reads_from.with_sources(seed);
    if !trial(&best) && !work.is_reached() {
        best = violating_window(reads_from, &mut trial);
    }
    remove_unneeded(reads_from, &mut best, &work, &mut trial);

    // That is only a local minimum, and the history may have a smaller violation elsewhere. So if
    // the result is too long to read, start again from a violating range of the history. That is
    // pointless if no operation at all could be removed: either the violation needs the whole
    // history, or a limit has been reached.
    let is_too_long = best.len() > READABLE_MAX;
    let could_remove_any = best.len() < reads_from.len();
    if is_too_long && could_remove_any && !work.is_reached() {
        let mut other = violating_window(reads_from, &mut trial);
        remove_unneeded(reads_from, &mut other, &work, &mut trial);
        if other.len() < best.len() {
            best = other;
        }
    }
    best
}

/// Removes operations as long as the rest violates.
fn remove_unneeded(
    reads_from: &ReadsFrom,
    ops: &mut Vec<Op>,
    work: &WorkLimit<'_>,
    trial: &mut dyn FnMut(&[Op]) -> bool,
) {
    minimize(ops, |ops, chunk| {
        if work.is_reached() {
            return false;
        }
        // `closed` drops the reads of each removed write, or they would be violations of their own.
        let rest = reads_from.closed(&without(ops, chunk));
        if !trial(&rest) {
            return false;
        }
        *ops = rest;
        true
    });
}

/// Finds a short *window* that violates: a range of the operations, sorted so that each comes after
/// its causes. It finds the shortest violating prefix, and then cuts off as much of its beginning
/// as possible. More operations never repair a violation, so a binary search finds each of the two
/// ends. The order matters for that: every prefix has the sources of all its reads.
///
/// Returns all operations if causality is cyclic, because there is no such order then.
fn violating_window(reads_from: &ReadsFrom, trial: &mut dyn FnMut(&[Op]) -> bool) -> Vec<Op> {
    let mut order = Vec::new();
    let readers = Readers::of(reads_from);
    // `topological` fills `order`. An operation's causes are its source and the earlier operations
    // of its process. Some checkers pass further causes as `Extra` edges, but none are needed here.
    let no_edges = Extra::new(reads_from.len());
    if topological(reads_from, &readers, &no_edges, View::Everything, &mut order).is_none() {
        return reads_from.ops().collect();
    }
    let window = |start: usize, end: usize| {
        // A trial takes its operations in ascending order. A read whose write lies before the
        // window is dropped, or it would look like a read of a value that nobody wrote.
        let mut ops = order[start..end].to_vec();
        ops.sort_unstable();
        reads_from.closed(&ops)
    };

    // The prefix up to `end` violates, and the prefix up to `too_early` is not known to. A trial
    // that the work limit refuses counts as not violating, so the window stays longer then.
    let mut too_early = 0;
    let mut end = order.len();
    while end - too_early > 1 {
        let middle = too_early + (end - too_early) / 2;
        if trial(&window(0, middle)) {
            end = middle;
        } else {
            too_early = middle;
        }
    }
    // The window from `start` on violates, and the window from `too_late` on is not known to.
    let mut start = 0;
    let mut too_late = end;
    while too_late - start > 1 {
        let middle = start + (too_late - start) / 2;
        if trial(&window(middle, end)) {
            start = middle;
        } else {
            too_late = middle;
        }
    }
    window(start, end)
}

/// Adds a *witness* for each write of unknown outcome: an operation that read its value. Without
/// one, the write need not have happened, and the counter-example would prove nothing.
fn with_witnesses(reads_from: &ReadsFrom, history: &History, mut kept: Vec<Op>) -> Vec<Op> {
    // Finding a witness takes a scan of the whole history, which is too slow for many writes.
    if kept.len() > WITNESSED_MAX {
        return kept;
    }
    let is_unknown = |op: Op| history.operations[reads_from.origin(op) as usize].is_unknown();
    let mut unproven: Vec<Op> = kept.iter().copied().filter(|&op| is_unknown(op)).collect();
    while let Some(write) = unproven.pop() {
        let is_witness = |&op: &Op| reads_from.source_write(op) == Some(write);
        if kept.iter().any(is_witness) {
            continue;
        }
        // Prefer an answered witness: `false` sorts first. A witness of unknown outcome is a
        // compare-and-set, which is a write too, and needs a witness itself.
        let witnesses = reads_from.ops().filter(is_witness);
        // If no operation of the history read the write, there is no witness to add.
        let Some(witness) = witnesses.min_by_key(|&op| is_unknown(op)) else { continue };
        kept.push(witness);
        if is_unknown(witness) {
            unproven.push(witness);
        }
    }
    kept.sort_unstable();
    kept
}

/// Shrinks the pattern `found`, and returns evidence with positions in the history. `find` searches
/// a part for a pattern that violates the same level.
pub(crate) fn evidence(
    reads_from: &ReadsFrom,
    history: &History,
    found: BadPattern,
    budget: &Budget<'_>,
    find: &mut dyn FnMut(&ReadsFrom) -> Option<BadPattern>,
) -> Evidence {
    let kept = smallest(reads_from, &found.operations, budget, &mut |part| find(part).is_some());
    let kept = with_witnesses(reads_from, history, kept);
    let part = reads_from.restricted(&kept);
    // The steps of the original pattern may name removed operations, so search the part again.
    match find(&part) {
        // The part violates by itself, which is what `sufficient` claims. All its operations are
        // cited, because the pattern need not include the witnesses.
        Some(in_part) => {
            let evidence = cite(&part, history, &in_part, part.ops());
            Evidence { sufficient: true, ..evidence }
        }
        // The part violates, so `find` can miss that only if its budget ran out. The original
        // pattern still holds in the whole history.
        None => cite(reads_from, history, &found, found.operations.iter().copied()),
    }
}

/// Translates a pattern, and the operations to show with it, into positions in the history. The
/// evidence is not marked as sufficient, because only the caller knows whether these operations
/// were checked by themselves.
fn cite(
    reads_from: &ReadsFrom,
    history: &History,
    pattern: &BadPattern,
    ops: impl Iterator<Item = Op>,
) -> Evidence {
    let mut operations: Vec<u32> = ops.map(|op| reads_from.origin(op)).collect();
    operations.sort_unstable();
    let to_edge = |step: &Step| Edge {
        before: reads_from.origin(step.before),
        after: reads_from.origin(step.after),
        why: step.why,
    };
    // Some steps of the contradiction were derived. For example, one write must precede another
    // because a process that knew the first read the second. The `justification` has the steps that
    // prove the derived ones. They are shown last, and no step is shown twice.
    let mut cycle: Vec<Edge> = pattern.steps.iter().map(to_edge).collect();
    for edge in pattern.justification.iter().map(to_edge) {
        if !cycle.contains(&edge) {
            cycle.push(edge);
        }
    }
    let key = common_key(history, &operations);
    Evidence { operations, cycle, reason: pattern.pattern.to_string(), key, sufficient: false }
}

/// The key of these operations, if all have the same.
fn common_key(history: &History, operations: &[u32]) -> Option<Key> {
    let mut keys = operations.iter().map(|&i| history.operations[i as usize].key);
    let first = keys.next()?;
    keys.all(|key| key == first).then_some(first)
}
