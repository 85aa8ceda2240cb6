//! Intervals of time, with which the checks of containers (such as queues and stacks) say when an
//! operation can have taken effect, and when an element was certainly inside.

use crate::history::{Operation, Time};

/// The time from `start` to `end`.
///
/// The type does not record whether the ends are included; that follows from its use. The interval
/// in which an operation can take effect includes both ends. The interval in which an element is
/// certainly present excludes them, because the element may arrive at the very start, and leave at
/// the very end.
///
/// Intervals sort by their start, and then by their end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Interval {
    pub(crate) start: Time,
    pub(crate) end: Time,
}

impl Interval {
    /// From the invocation of an operation to its completion.
    pub(super) fn of(operation: &Operation) -> Interval {
        Interval { start: operation.invoked, end: operation.completed }
    }

    /// A single moment.
    pub(super) const fn at(moment: Time) -> Interval {
        Interval { start: moment, end: moment }
    }

    /// Whether this interval ends before `other` starts. Intervals that touch are concurrent: both
    /// operations can take effect at the shared moment, in either order.
    pub(super) fn precedes(self, other: Interval) -> bool {
        self.end < other.start
    }
}
