//! Gives each operation of a generated history a process, a start time and an end time.
//!
//! The generators apply one operation after another to a sequential store, and give each the next
//! *effect time*. This module then stretches that instant into an interval around it. For example,
//! operations with the effect times 100 and 102 may get the intervals 95..=110 and 90..=104. They
//! overlap, so the checker has to find their order. But an order always exists, because every
//! interval contains its effect time: the history is linearizable by construction.

/// The number of processes. Each runs one operation at a time.
const PROCESSES: usize = 20;

/// The effect time of the first operation. It leaves room for a start before it.
const FIRST_EFFECT_TIME: u64 = 100;

/// The time from one operation's effect to the next operation's effect.
const EFFECT_SPACING: u64 = 2;

/// An operation starts less than this long before its effect, and ends less than this long after
/// it. A larger number makes more operations overlap, and the history harder to check.
const SPREAD: u64 = 16;

/// The effect time of the operation with this index, counted from 0.
pub(crate) fn effect_time(index: u64) -> u64 {
    FIRST_EFFECT_TIME + EFFECT_SPACING * index
}

/// Who runs an operation, and when.
pub(crate) struct Interval {
    pub(crate) process: usize,
    pub(crate) start: u64,
    pub(crate) end: u64,
}

/// The processes of one history.
#[derive(Default)]
pub(crate) struct Schedule {
    /// The end time of each process's latest operation.
    busy_until: [u64; PROCESSES],
}

impl Schedule {
    /// Draws the interval of the operation that takes effect as number `index`.
    /// Call it for each index in turn. `below` returns a random number below its argument.
    pub(crate) fn draw(&mut self, index: u64, mut below: impl FnMut(u64) -> u64) -> Interval {
        let effect_time = effect_time(index);
        // This loop ends: fewer than `SPREAD / EFFECT_SPACING` earlier operations can still be
        // running, and there are more processes than that.
        let mut process = below(PROCESSES as u64) as usize;
        while self.busy_until[process] >= effect_time {
            process = (process + 1) % PROCESSES;
        }
        // The operations of one process must not overlap.
        let earliest_start = self.busy_until[process] + 1;
        let start = earliest_start.max(effect_time.saturating_sub(below(SPREAD)));
        let end = effect_time + below(SPREAD);
        self.busy_until[process] = end;
        Interval { process, start, end }
    }
}
