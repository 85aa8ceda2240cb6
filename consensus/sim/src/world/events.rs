//! The event queue: ordered by time, and by insertion at equal times.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use synod_core::Time;

/// With more pending events than this, messages are taken to multiply without a bound.
const FLOOD_EVENTS: usize = 1_000_000;

/// Events by time. The payloads are stored separately, so that heap operations move three words.
pub(crate) struct Events<E> {
    /// The time, the insertion number and the index in `slots` of each event, earliest first.
    heap: BinaryHeap<Reverse<(Time, u64, u32)>>,
    slots: Vec<Option<E>>,
    /// The indices of the empty `slots`.
    free: Vec<u32>,
    /// The number of events pushed so far, which orders events of equal time.
    pushed: u64,
}

impl<E> Events<E> {
    pub(crate) fn new() -> Events<E> {
        Events { heap: BinaryHeap::new(), slots: Vec::new(), free: Vec::new(), pushed: 0 }
    }

    /// Schedules `event` at `at`.
    pub(crate) fn push(&mut self, at: Time, event: E) {
        let slot = match self.free.pop() {
            Some(slot) => {
                self.slots[slot as usize] = Some(event);
                slot
            }
            None => {
                self.slots.push(Some(event));
                u32::try_from(self.slots.len() - 1).expect("fewer than 2^32 events wait at once")
            }
        };
        self.pushed += 1;
        self.heap.push(Reverse((at, self.pushed, slot)));
    }

    /// The events that wait, in no particular order.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &E> {
        self.slots.iter().flatten()
    }

    /// The time of the last event that passes the test.
    pub(crate) fn last_at(&self, test: impl Fn(&E) -> bool) -> Option<Time> {
        let passes = |slot: u32| self.slots[slot as usize].as_ref().is_some_and(&test);
        self.heap.iter().filter_map(|Reverse((at, _, slot))| passes(*slot).then_some(*at)).max()
    }

    /// Whether so many events wait that messages must be multiplying.
    pub(crate) fn is_flooded(&self) -> bool {
        self.heap.len() > FLOOD_EVENTS
    }

    /// Removes the next event before `end`.
    pub(crate) fn pop(&mut self, end: Time) -> Option<(Time, E)> {
        let Reverse((at, ..)) = self.heap.peek()?;
        if *at >= end {
            return None;
        }
        let Reverse((at, _, slot)) = self.heap.pop()?;
        self.free.push(slot);
        self.slots[slot as usize].take().map(|event| (at, event))
    }
}
