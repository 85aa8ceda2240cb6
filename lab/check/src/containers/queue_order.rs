//! Finds the order in which elements passed through a queue: the last step of `queue`.
//!
//! An *item* is an element, or a take that found nothing. Such a take counts as an element that is
//! put and taken at one moment: all elements ahead of it must have left by then, and none behind it
//! can have arrived, so the queue is empty. Item A must be ahead of item B in three cases:
//! - the put of A completed before the put of B was invoked;
//! - the take of A completed before the take of B was invoked;
//! - one drain returned A and then B.
//!
//! This is a topological sort: it repeatedly places an item that no remaining item must be ahead
//! of. The first two cases can give n² edges, so the edges are not built. Instead, take the
//! remaining put that ends first. Every put that starts by that end has no remaining put before it,
//! and every other put has one. The same holds for takes. A sweep over the sorted starts and ends
//! finds these items in O(n log n).

use std::collections::VecDeque;

use super::element::Element;
use super::interval::Interval;
use crate::history::Time;

/// In a list of successors: no drain took another item after this one.
pub(super) const NO_SUCCESSOR: u32 = u32::MAX;

/// An element, or a take that found nothing.
pub(super) struct Item {
    /// `None` for a take that found nothing.
    pub(super) put: Option<u32>,
    /// `None` for an element that was never taken.
    pub(super) take: Option<u32>,
    /// When the put can have taken effect.
    pub(super) put_time: Interval,
    /// When the take can have taken effect. For an element that was never taken, it is after all
    /// other times, which puts the element behind all taken ones.
    pub(super) take_time: Interval,
}

impl Item {
    pub(super) fn of(element: &Element) -> Item {
        let Element { put, take, put_time, take_time, .. } = *element;
        Item { put: Some(put), take, put_time, take_time }
    }

    /// The item for a take that found the queue empty at `moment`.
    pub(super) fn empty_take(take: u32, moment: Time) -> Item {
        let time = Interval::at(moment);
        Item { put: None, take: Some(take), put_time: time, take_time: time }
    }

    pub(super) fn operations(&self) -> impl Iterator<Item = u32> {
        self.put.into_iter().chain(self.take)
    }
}

/// A linearization of the items' operations, or `None` if the items have no order.
///
/// `successors` has for each item the index of the item that its drain took next. An empty list
/// means that no item has a successor.
pub(super) fn linearize(items: &[Item], successors: &[u32]) -> Option<Vec<u32>> {
    let order = sort_topologically(items, successors)?;
    Some(interleave(items, &order))
}

/// The indexes of the items from the front of the queue to its back, or `None` if there is a cycle.
fn sort_topologically(items: &[Item], successors: &[u32]) -> Option<Vec<u32>> {
    let mut puts = Sweep::new(items, |item| item.put_time);
    let mut takes = Sweep::new(items, |item| item.take_time);
    let mut waiting = Waiting::new(items.len(), successors);
    let mut is_placed = vec![false; items.len()];
    let mut order = Vec::with_capacity(items.len());
    while order.len() < items.len() {
        puts.release_unblocked(&is_placed, &mut waiting);
        takes.release_unblocked(&is_placed, &mut waiting);
        // If no item is ready, each remaining item waits for another, which is a cycle.
        let item = waiting.ready.pop_front()?;
        is_placed[item as usize] = true;
        order.push(item);
        if let Some(&successor) = successors.get(item as usize)
            && successor != NO_SUCCESSOR
        {
            waiting.release(successor);
        }
    }
    Some(order)
}

/// The items that are not placed yet.
struct Waiting {
    /// For each item, how many of the three cases still put another item ahead of it.
    obstacles: Vec<u8>,
    /// The items without an obstacle.
    ready: VecDeque<u32>,
}

impl Waiting {
    fn new(items: usize, successors: &[u32]) -> Waiting {
        // Every item starts with two obstacles: the sweep over the puts removes one, and the sweep
        // over the takes the other. A successor in a drain has a third, until its predecessor is
        // placed.
        let mut obstacles = vec![2; items];
        for &successor in successors {
            if successor != NO_SUCCESSOR {
                obstacles[successor as usize] += 1;
            }
        }
        Waiting { obstacles, ready: VecDeque::new() }
    }

    /// Removes one obstacle of an item.
    fn release(&mut self, item: u32) {
        self.obstacles[item as usize] -= 1;
        if self.obstacles[item as usize] == 0 {
            self.ready.push_back(item);
        }
    }
}

/// A sweep over either the puts or the takes of all items. It *releases* an item, which removes one
/// of its obstacles, once all items with a preceding interval are placed.
struct Sweep<'a, F> {
    items: &'a [Item],
    interval_of: F,
    /// The indexes of the items, by the start of the interval.
    by_start: Vec<u32>,
    /// How many items of `by_start` have been released.
    released: usize,
    /// The indexes of the items, by the end of the interval.
    by_end: Vec<u32>,
    /// All items of `by_end` before this index are placed.
    first_unplaced: usize,
}

impl<'a, F: Fn(&Item) -> Interval> Sweep<'a, F> {
    fn new(items: &'a [Item], interval_of: F) -> Self {
        let by_start = indexes_by(items, &|item| interval_of(item).start);
        let by_end = indexes_by(items, &|item| interval_of(item).end);
        Sweep { items, interval_of, by_start, released: 0, by_end, first_unplaced: 0 }
    }

    /// Releases each item once, when the interval of no unplaced item precedes its own. At least
    /// one item must be unplaced.
    fn release_unblocked(&mut self, is_placed: &[bool], waiting: &mut Waiting) {
        while is_placed[self.by_end[self.first_unplaced] as usize] {
            self.first_unplaced += 1;
        }
        // If the unplaced interval that ends first does not precede an item, no unplaced one does.
        let ends_first = self.interval(self.by_end[self.first_unplaced]);
        while let Some(&item) = self.by_start.get(self.released)
            && !ends_first.precedes(self.interval(item))
        {
            waiting.release(item);
            self.released += 1;
        }
    }

    fn interval(&self, item: u32) -> Interval {
        (self.interval_of)(&self.items[item as usize])
    }
}

/// The indexes of the items, sorted by a time.
fn indexes_by(items: &[Item], time_of: &dyn Fn(&Item) -> Time) -> Vec<u32> {
    let mut indexes: Vec<u32> = (0..items.len() as u32).collect();
    indexes.sort_unstable_by_key(|&index| time_of(&items[index as usize]));
    indexes
}

/// Merges the puts and the takes of the ordered items into one linearization. Each operation takes
/// effect as early as its invocation and the items ahead of it allow.
fn interleave(items: &[Item], order: &[u32]) -> Vec<u32> {
    let mut linearization = Vec::with_capacity(2 * items.len());
    let mut put_moment = Time::MIN;
    let mut take_moment = Time::MIN;
    // The takes of the elements that are in the queue, each with its moment.
    let mut pending_takes: VecDeque<(Time, u32)> = VecDeque::new();
    for &index in order {
        let item = &items[index as usize];
        // Puts and takes both follow the order of the queue, so neither moment ever decreases. A
        // take also waits for the put of its own element.
        put_moment = put_moment.max(item.put_time.start);
        take_moment = take_moment.max(put_moment).max(item.take_time.start);
        let Some(put) = item.put else {
            // This take found nothing, so all elements ahead of it are taken first.
            linearization.extend(pending_takes.drain(..).map(|(_, take)| take));
            linearization.extend(item.take);
            continue;
        };
        // The takes with an earlier moment come before this put. At the same moment, either order
        // would do.
        while let Some((_, take)) = pending_takes.pop_front_if(|(moment, _)| *moment < put_moment) {
            linearization.push(take);
        }
        linearization.push(put);
        if let Some(take) = item.take {
            pending_takes.push_back((take_moment, take));
        }
    }
    linearization.extend(pending_takes.into_iter().map(|(_, take)| take));
    linearization
}
