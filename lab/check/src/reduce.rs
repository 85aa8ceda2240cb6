//! The loop that reduces a violating history to a small counter-example: it removes chunks of a
//! list of operations, as long as the rest still fails the check.
//!
//! This is a simple form of delta debugging (Zeller and Hildebrandt, 2002). Of eight operations, it
//! tries to remove each half, then each pair, then each single operation. A list of n items needs
//! about 2n trials if nothing can be removed, and far fewer if large chunks can.

use std::cell::Cell;
use std::ops::Range;

use crate::budget::Budget;

/// The work that each trial counts for in addition to its operations, so that trials of tiny
/// histories also use up the limit. Its exact value is arbitrary.
const TRIAL_OVERHEAD: usize = 8;

/// A limit on the operations that all trials together may look at, and on the time. Once it is
/// reached, every trial is refused, and the caller keeps the chunk. The counter-example may then be
/// larger than necessary, but it still fails the check.
pub(crate) struct WorkLimit<'a> {
    used: Cell<usize>,
    limit: usize,
    budget: Budget<'a>,
}

impl<'a> WorkLimit<'a> {
    pub(crate) fn new(limit: usize, budget: &Budget<'a>) -> WorkLimit<'a> {
        WorkLimit { used: Cell::new(0), limit, budget: *budget }
    }

    /// Counts a trial with this number of operations, and returns whether it may run.
    pub(crate) fn admit(&self, operations: usize) -> bool {
        self.used.set(self.used.get() + operations + TRIAL_OVERHEAD);
        !self.is_reached()
    }

    /// Preparing a trial takes a pass over its operations too, so callers ask this first.
    pub(crate) fn is_reached(&self) -> bool {
        self.used.get() > self.limit || self.budget.has_expired()
    }
}

/// Tries to remove chunks of halving size, from halves down to single items.
///
/// `try_remove` gets the list and the indexes of a chunk. It either shortens the list and returns
/// true, or leaves it as it is and returns false. It edits the list itself, because what goes with
/// a chunk depends on the caller: a removed write may take its reads with it.
///
/// This makes one pass. A caller that wants a minimal list repeats it until nothing changes.
pub(crate) fn remove_chunks<T>(
    list: &mut Vec<T>,
    mut try_remove: impl FnMut(&mut Vec<T>, Range<usize>) -> bool,
) {
    sweep_large_chunks(list, &mut try_remove);
    sweep(list, 1, &mut try_remove);
}

/// Works like [`remove_chunks`], but retries single items until none can be removed. An item that
/// had to stay in one sweep may become removable once a later item is gone.
pub(crate) fn minimize<T>(
    list: &mut Vec<T>,
    mut try_remove: impl FnMut(&mut Vec<T>, Range<usize>) -> bool,
) {
    sweep_large_chunks(list, &mut try_remove);
    while sweep(list, 1, &mut try_remove) {}
}

/// A copy of a list without one chunk.
pub(crate) fn without<T: Copy>(list: &[T], chunk: Range<usize>) -> Vec<T> {
    [&list[..chunk.start], &list[chunk.end..]].concat()
}

/// Sweeps with each halving size above 1. Single items are left to the callers, which differ in how
/// often they try those.
fn sweep_large_chunks<T>(
    list: &mut Vec<T>,
    try_remove: &mut impl FnMut(&mut Vec<T>, Range<usize>) -> bool,
) {
    let mut size = list.len().div_ceil(2);
    while size > 1 {
        sweep(list, size, try_remove);
        size = size.div_ceil(2);
    }
}

/// Tries each chunk of one size, from left to right. Returns whether any was removed.
fn sweep<T>(
    list: &mut Vec<T>,
    size: usize,
    try_remove: &mut impl FnMut(&mut Vec<T>, Range<usize>) -> bool,
) -> bool {
    let mut has_removed = false;
    let mut start = 0;
    while start < list.len() {
        let end = (start + size).min(list.len());
        if try_remove(list, start..end) {
            // `start` stays, because the following items have moved up to it.
            has_removed = true;
        } else {
            start = end;
        }
    }
    has_removed
}
