//! The elements of a container, each with the operation that put it in and the one that took it.

use super::interval::Interval;
use crate::history::{Time, Value};
use crate::sort;

/// The `take_time` of a leftover. Treating a leftover as if it were taken after everything else
/// lets the checks use the same rules for all elements.
pub(super) const NEVER_TAKEN: Interval = Interval::at(Time::MAX);

/// When a take of unknown outcome counts as complete. Such a take timed out, so it may take effect
/// arbitrarily late. But this time is still before [`NEVER_TAKEN`]: an element that the take
/// removed must leave before the leftovers that stay, and cannot wait behind them in a queue.
const UNKNOWN_TAKE_END: Time = Time::MAX - 1;

/// A value that was in the container.
#[derive(Clone, Copy, Debug)]
pub(super) struct Element {
    pub(super) value: Value,
    pub(super) put: u32,
    /// `None` for a leftover, unless `assign_unknown_take` has given it a take.
    pub(super) take: Option<u32>,
    /// When the put can have taken effect.
    pub(super) put_time: Interval,
    /// When the take can have taken effect; [`NEVER_TAKEN`] for a leftover.
    pub(super) take_time: Interval,
}

impl Element {
    /// The open interval in which the element was certainly in the container. There is none if its
    /// put and its take overlap, because both can then take effect at one moment.
    pub(super) fn stay(&self) -> Option<Interval> {
        if !self.put_time.precedes(self.take_time) {
            return None;
        }
        Some(Interval { start: self.put_time.end, end: self.take_time.start })
    }

    pub(super) fn is_taken(&self) -> bool {
        self.take.is_some()
    }

    /// The put, and the take if there is one.
    pub(super) fn operations(&self) -> impl Iterator<Item = u32> {
        std::iter::once(self.put).chain(self.take)
    }

    /// Assumes that this leftover was removed by `take`, whose outcome is unknown, and which was
    /// invoked at `invoked`. The element then counts as taken, and is no longer a leftover.
    pub(super) fn assign_unknown_take(&mut self, take: u32, invoked: Time) {
        self.take = Some(take);
        // The take cannot take effect before the put does.
        let start = invoked.max(self.put_time.start);
        self.take_time = Interval { start, end: UNKNOWN_TAKE_END };
    }
}

/// The puts and takes of all these elements.
pub(super) fn operations_of(elements: &[&Element]) -> Vec<u32> {
    elements.iter().flat_map(|element| element.operations()).collect()
}

/// Everything that happened to one container.
#[derive(Default)]
pub(super) struct Container {
    /// The values that were certainly put. A put of unknown outcome counts only if a take returned
    /// its value.
    pub(super) elements: Vec<Element>,
    /// The takes that found the container empty, in order of invocation.
    pub(super) empty_takes: Vec<u32>,
    /// The takes of unknown outcome, in order of invocation.
    pub(super) unknown_takes: Vec<u32>,
}

impl Container {
    /// The elements that a take returned.
    pub(super) fn taken_elements(&self) -> Vec<&Element> {
        self.elements.iter().filter(|element| element.is_taken()).collect()
    }

    /// The linearization in which each take has the given moment, and each put is as late as
    /// possible. `takes` has every element with the moment of its take, if it has one; takes of one
    /// moment keep this order. `empty_takes` has each take that found nothing, with its moment.
    pub(super) fn order_by_takes(
        takes: &[(&Element, Time)],
        empty_takes: impl Iterator<Item = (u32, Time)>,
    ) -> Vec<u32> {
        let mut moments = Vec::with_capacity(2 * takes.len());
        let mut early_puts = Vec::with_capacity(takes.len());
        for &(element, moment) in takes {
            if element.is_taken() && element.put_time.end >= moment {
                moments.push((moment, element.put));
            } else {
                early_puts.push((element.put_time.end, element.put));
            }
            moments.extend(element.take.map(|take| (moment, take)));
        }
        // The sort is stable. So at one moment the elements leave first, then the container is
        // found empty, and then new elements arrive.
        moments.extend(empty_takes.map(|(take, moment)| (moment, take)));
        moments.append(&mut early_puts);
        sort::by_moment(&mut moments);
        moments.into_iter().map(|(_, operation)| operation).collect()
    }

    /// The indexes in `elements` of the leftovers, ascending.
    pub(super) fn leftovers(&self) -> Vec<usize> {
        (0..self.elements.len()).filter(|&index| !self.elements[index].is_taken()).collect()
    }
}
