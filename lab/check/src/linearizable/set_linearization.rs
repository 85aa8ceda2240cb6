//! Builds the linearization of a set from the moments of its reads: the last step of `sets`.
//!
//! The earlier steps have ordered the reads, and given each a moment. If no read shows an element,
//! no moment lies strictly between its add's completion and its remove's invocation.
//!
//! The reads divide time into *gaps*: gap k lies just before read k, and the last gap after all
//! reads. Each add and remove goes into a gap. Within a gap no read can tell the operations apart,
//! so they are ordered by the earliest time at which they can take effect.

use super::set_lifetimes::{Elements, Lifetime};
use crate::history::{Call, History, Time};

/// An operation's place in the linearization. The fields are in the order of their significance.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Place {
    /// 2k for an operation in gap k, and 2k + 1 for read k.
    slot: usize,
    /// The earliest time at which the operation can take effect.
    time: Time,
    /// At equal times an element's add must come before its remove.
    is_remove: bool,
    /// The position in the history.
    operation: u32,
}

/// The operations that have a place so far.
struct Places<'a> {
    history: &'a History,
    /// The moment of each read, ascending.
    moments: &'a [Time],
    places: Vec<Place>,
}

/// Orders all operations that took effect. `reads` are in order, and `moments` has a moment for
/// each of them that satisfies all constraints.
pub(super) fn linearize(
    history: &History,
    elements: &Elements,
    reads: &[u32],
    moments: &[Time],
) -> Vec<u32> {
    let mut places = Places { history, moments, places: Vec::new() };
    for (index, &read) in reads.iter().enumerate() {
        places.push(read, 2 * index + 1, moments[index]);
    }
    for &operation in &elements.no_ops {
        places.place_at_invocation(operation);
    }
    for lifetime in elements.lifetimes.values() {
        places.place_element(lifetime);
    }
    places.places.sort_unstable();
    places.places.into_iter().map(|place| place.operation).collect()
}

impl Places<'_> {
    fn push(&mut self, operation: u32, slot: usize, time: Time) {
        let is_remove = matches!(self.history.operations[operation as usize].call, Call::Remove(_));
        self.places.push(Place { slot, time, is_remove, operation });
    }

    /// The gap that follows all reads with a moment up to `time`.
    fn gap_at(&self, time: Time) -> usize {
        self.moments.partition_point(|&moment| moment <= time)
    }

    /// Places an operation that has no effect, so that only real time matters.
    fn place_at_invocation(&mut self, operation: u32) {
        let invoked = self.history.operations[operation as usize].invoked;
        self.push(operation, 2 * self.gap_at(invoked), invoked);
    }

    /// Places the add and the remove of one element.
    fn place_element(&mut self, lifetime: &Lifetime) {
        let operations = &self.history.operations;
        let add = &operations[lifetime.add as usize];
        // An add took effect if it was answered, or if a read or the remove found its element.
        let is_certainly_added =
            add.is_ok() || lifetime.shown.is_some() || lifetime.is_remove_confirmed;
        if !is_certainly_added {
            // The add has an unknown outcome, and nothing depends on it, so leave it out. An
            // answered remove must still be in the order, where it has no effect.
            if let Some(remove) = lifetime.remove
                && operations[remove as usize].is_ok()
            {
                self.place_at_invocation(remove);
            }
            return;
        }
        // The earliest time at which the remove can follow the add. Without a remove it is
        // `Time::MAX`, which the `min` below ignores.
        let remove_time = match lifetime.remove {
            Some(remove) => operations[remove as usize].invoked.max(add.invoked),
            None => Time::MAX,
        };
        let (add_gap, remove_gap) = match lifetime.shown {
            // The add goes just before the first read that shows the element, and the remove just
            // after the last.
            Some(shown) => (shown.first as usize, shown.last as usize + 1),
            None => {
                // No read may see the element, so both operations must share a gap. If they
                // overlap, both take effect at `remove_time`. Otherwise the add waits until it
                // completes, and no read has its moment between then and `remove_time`.
                let gap = self.gap_at(add.completed.min(remove_time));
                (gap, gap)
            }
        };
        self.push(lifetime.add, 2 * add_gap, add.invoked);
        let Some(remove) = lifetime.remove else { return };
        // An answered remove took effect, so the order must have it. A remove of unknown outcome is
        // needed only if a later read lacks the element.
        let has_later_read = remove_gap < self.moments.len();
        if has_later_read || operations[remove as usize].is_ok() {
            self.push(remove, 2 * remove_gap, remove_time);
        }
    }
}
