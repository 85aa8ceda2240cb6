//! An interval of time.

use crate::history::{Operation, Time};

/// The time from `start` to `end`.
///
/// The interval in which an operation can take effect is closed: it includes both ends. The
/// interval in which an element is certainly present is open, because the element may arrive at
/// the very start, and leave at the very end.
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

    /// Whether this interval ends before `other` starts. Intervals that touch are concurrent.
    pub(super) fn precedes(self, other: Interval) -> bool {
        self.end < other.start
    }
}
