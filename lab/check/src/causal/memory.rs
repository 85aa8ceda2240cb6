//! Checks causal memory (CM) and pipelined memory (PRAM). In both, each process may see the writes
//! in an order of its own, but that one order must explain all its reads.
//!
//! For example, p writes x=1, while q writes x=2, reads x=1, and reads x=2. The first read puts 2
//! before 1, and the second puts 1 before 2. That violates both levels, but not weak causality.
//!
//! [`saturate`](super::saturate) derives such edges until no more follow. Applied to the reads of
//! one session, it gives that session's *happened-before* order.
//!
//! "A history is causal memory if for each operation `o` there is an order of the writes in its
//! causal past, and of the operations before it in its session, that explains what those returned"
//! (POPL'17, definition 3.3; [`causal`](super) has the reference). Beyond those of weak causality,
//! it has two bad patterns in the happened-before order: a cycle (*CyclicHB*), and a write before a
//! read of the initial value (*WriteHBInitRead*). That order only grows along a session, so only
//! the last operation of each session has to be checked.
//!
//! In pipelined memory (Lipton and Sandberg, 1988) other processes' reads have no effect: "each
//! process sees every other process's writes in that one's order". The same saturation decides it,
//! with only the process's own reads as reads-from edges.
//!
//! The cost is one saturation for each session, `O(n k² log n)` in all for n operations of k
//! sessions. A cheaper test first skips each session for which saturation would derive nothing.

use crate::budget::Budget;
use crate::causal::analysis::Analysis;
use crate::causal::clocks::Clocks;
use crate::causal::order::View;
use crate::causal::saturate::{Ending, Rules, Saturation};
use crate::causal::unfold::unfold;
use crate::causal::violation::BadPattern;
use crate::reads_from::Op;
use crate::verdict::Exhausted;

/// Searches for the patterns of causal memory. Those of weak causality must be absent.
pub(super) fn causal_memory(
    analysis: &Analysis,
    budget: &Budget,
) -> Result<Option<BadPattern>, Exhausted> {
    let reads_from = analysis.reads_from;
    // A cyclic causal order is a pattern of weak causality, which the caller has excluded.
    let Ok((clocks, _)) = &analysis.causal else { return Ok(None) };
    // The messages for the two patterns. `unfold` picks one, and finds the operations that show it.
    let names = [
        "CyclicHB: no order of its own explains what this process read",
        "WriteHBInitRead: this process must have seen a write before it read the initial value",
    ];
    let mut reusable = None;
    for session in 0..reads_from.sessions() {
        // If no read orders two concurrent writes, happened-before is just the causal order, in
        // which weak causality found no pattern. This also skips an empty session, which has no
        // last operation.
        let mut operations = reads_from.session(session);
        if !operations.any(|op| orders_concurrent_writes(analysis, clocks, op)) {
            continue;
        }
        let saturation = get_or_create(&mut reusable, analysis, budget)?;
        // Only the causal past of the last operation takes part. Its vector clock describes that
        // past, by the length of a prefix of each session.
        let last = reads_from.session(session).end - 1;
        let prefix = clocks.all(reads_from, last);
        let view = View::Past { session, prefix: &prefix };
        let ending = saturation.run(view, Rules::EarlierWrites, budget)?;
        if ending != Ending::Consistent {
            return Ok(unfold(saturation, &analysis.readers, reads_from, view, &ending, names));
        }
    }
    Ok(None)
}

/// Whether `read` has a write of its key in its causal past that is not causally before the write
/// that it saw. Saturation would derive an edge between these two writes.
fn orders_concurrent_writes(analysis: &Analysis, clocks: &Clocks, read: Op) -> bool {
    let reads_from = analysis.reads_from;
    // A read of the initial value has no write of its key in its causal past, because weak
    // causality holds.
    let Some(source) = reads_from.source_write(read) else { return false };
    // A group is the writes of one session to the key. Only its last write in the read's past
    // matters: if that one is before the source, so are the earlier ones.
    for group in analysis.key_writes.groups(reads_from.key(read)) {
        let writer = group.session as usize;
        let prefix = clocks.seen_before(reads_from, read, writer);
        // Save the binary search if the source had seen as much of that session as the read has.
        if prefix <= clocks.seen(reads_from, source, writer) {
            continue;
        }
        if let Some(write) = analysis.key_writes.last_within(reads_from, group, prefix)
            && !clocks.at_or_before(reads_from, write, source)
        {
            return true;
        }
    }
    false
}

/// Searches for the patterns of pipelined memory. Unlike causal memory, it does not need weak
/// causality or the causal order, because it ignores the reads of other processes.
pub(super) fn pipelined(
    analysis: &Analysis,
    budget: &Budget,
) -> Result<Option<BadPattern>, Exhausted> {
    let reads_from = analysis.reads_from;
    let names = [
        "CyclicHB: this process saw the writes of another out of their order",
        "WriteHBInitRead: this process saw a later write of another, and then not an earlier one",
    ];
    let mut reusable = None;
    let mut seen = vec![0u32; reads_from.sessions()];
    for session in 0..reads_from.sessions() {
        if is_plainly_pipelined(analysis, session, &mut seen) {
            continue;
        }
        let saturation = get_or_create(&mut reusable, analysis, budget)?;
        let view = View::Pipelined { session };
        let ending = saturation.run(view, Rules::EarlierWrites, budget)?;
        if ending != Ending::Consistent {
            return Ok(unfold(saturation, &analysis.readers, reads_from, view, &ending, names));
        }
    }
    Ok(None)
}

/// The cheaper test for pipelined memory: whether a saturation would derive no edge, and find no
/// pattern. That is so if, at each read, the process has seen no write of the key except the source
/// and the earlier writes of the source's session. If the test fails, the session may still be
/// pipelined, and a saturation decides.
///
/// `seen` is scratch space: for each session, how many of its operations this session has seen.
fn is_plainly_pipelined(analysis: &Analysis, session: usize, seen: &mut [u32]) -> bool {
    let reads_from = analysis.reads_from;
    seen.fill(0);
    for op in reads_from.session(session) {
        if let Some(source) = reads_from.source_write(op) {
            let writer = reads_from.session_of(source);
            // To read its own later write is a cycle, which the saturation will report.
            let reads_own_future = writer == session && source >= op;
            if reads_own_future {
                return false;
            }
            // With the source, the process has seen all earlier operations of the writer.
            seen[writer] = seen[writer].max(reads_from.position(source) + 1);
        }
        // A process has seen all its own earlier operations. `op` itself does not count, or a
        // compare-and-set would find its own write before its read.
        seen[session] = reads_from.position(op);
        if reads_from.reads(op) && has_rival_write(analysis, op, seen) {
            return false;
        }
    }
    true
}

/// Whether, in any session's `seen` prefix, the newest write of the key is not the one that `read`
/// returned. A read of the initial value has no source, so every write that was seen is its rival.
fn has_rival_write(analysis: &Analysis, read: Op, seen: &[u32]) -> bool {
    let reads_from = analysis.reads_from;
    let source = reads_from.source_write(read);
    analysis.key_writes.groups(reads_from.key(read)).iter().any(|group| {
        let prefix = seen[group.session as usize];
        let newest = analysis.key_writes.last_within(reads_from, group, prefix);
        newest.is_some() && newest != source
    })
}

/// The saturation that all sessions reuse. It is created on first use, because it has clocks of its
/// own, which a history that passes the cheaper tests never needs.
fn get_or_create<'slot, 'a>(
    slot: &'slot mut Option<Saturation<'a>>,
    analysis: &'a Analysis,
    budget: &Budget,
) -> Result<&'slot mut Saturation<'a>, Exhausted> {
    match slot {
        Some(saturation) => Ok(saturation),
        None => Ok(slot.insert(analysis.saturation(budget)?)),
    }
}
