//! Nests the elements of a stack: the main step of `stack`.
//!
//! Each period has a *bottom*: an element that is pushed before all others of the period, and
//! popped after them. An element can be the bottom if its push starts by the start of the period,
//! and its pop lasts until the period's end.
//!
//! Such an element can enclose any order of the others, so the period is possible exactly if it is
//! possible without that element. Any candidate will do, and there is no backtracking. The bottom
//! is removed, and if the remaining stays leave a moment free, the period splits there. For
//! example, the stays (1, 9), (2, 4) and (6, 8) are one period. Without the first they are two.
//!
//! Trees over the elements and over time find each bottom and each free moment in O(log n).

use std::ops::Range;

use super::cover_counts::CoverCounts;
use super::element::Element;
use super::interval::Interval;
use super::max_tree::{ABSENT, MaxTree};

/// The push or the pop of the element with this index.
#[derive(Clone, Copy, Debug)]
pub(super) enum Step {
    Push(u32),
    Pop(u32),
}

/// Pending work. The list of tasks replaces recursion, which could be as deep as the stack is high.
enum Task {
    /// Orders the remaining elements with these indexes.
    Nest(Range<usize>),
    /// Pops a bottom, now that all elements above it are ordered.
    Pop(u32),
}

/// Orders the pushes and pops of `elements`, which must all have a stay, and be sorted by its
/// start. The error has the elements of a period that has no bottom.
pub(super) fn nest<'a>(elements: &[&'a Element]) -> Result<Vec<Step>, Vec<&'a Element>> {
    let mut remaining = Remaining::new(elements);
    let mut steps = Vec::with_capacity(2 * elements.len());
    let mut tasks = vec![Task::Nest(0..elements.len())];
    while let Some(task) = tasks.pop() {
        let range = match task {
            Task::Nest(range) => range,
            Task::Pop(index) => {
                steps.push(Step::Pop(index));
                continue;
            }
        };
        // Nothing is left to order once all elements of the range were removed as bottoms.
        let Some(first) = remaining.first_in(range.clone()) else { continue };
        let range = first..range.end;
        // From the start of the first stay to the end of the last. Without a free moment inside,
        // this is one period.
        let span = Interval {
            start: elements[first].put_time.end,
            end: remaining.stay_ends.greatest(range.clone()),
        };
        if let Some(free) = remaining.cover.first_free_inside(span) {
            // These are several periods, so split them at the free moment. No stay crosses that
            // moment, so the elements whose stays start before it are exactly the earlier half.
            let middle = elements.partition_point(|element| element.put_time.end < free);
            // Tasks are taken from the end of the list, so the earlier half is added last.
            tasks.push(Task::Nest(middle..range.end));
            tasks.push(Task::Nest(first..middle));
            continue;
        }
        let Some(bottom) = remaining.find_bottom(range.clone(), span) else {
            let period = range.filter(|&index| remaining.contains(index));
            return Err(period.map(|index| elements[index]).collect());
        };
        remaining.remove(bottom, elements[bottom]);
        steps.push(Step::Push(bottom as u32));
        // The last task runs first, so the rest of the period is ordered before the bottom's pop.
        tasks.push(Task::Pop(bottom as u32));
        tasks.push(Task::Nest(range));
    }
    Ok(steps)
}

/// The value of a candidate in [`Remaining::candidates`]. Any number but [`ABSENT`] would do.
const CANDIDATE: i64 = 0;

/// The elements that have not been removed as a bottom. All trees and lists are by element index.
///
/// A *candidate* for the bottom has a push that starts early enough for its period, and a pop that
/// ends late enough. Periods only shrink, so a push or pop that qualifies once does so permanently.
/// Each element therefore leaves `push_starts` and `pop_ends` once, when it qualifies, and is never
/// examined again. In every tree, an element that has left has the number `ABSENT`.
struct Remaining {
    /// The end of each remaining element's stay. This tree also records which elements remain.
    stay_ends: MaxTree,
    /// The start of each push that is not yet early enough. Its bits are inverted, because the tree
    /// finds large numbers. Negation would also reverse the order, but overflows for `i64::MIN`.
    push_starts: MaxTree,
    /// The end of each pop that is not yet late enough.
    pop_ends: MaxTree,
    is_pushed_early: Vec<bool>,
    is_popped_late: Vec<bool>,
    /// The remaining elements that are both pushed early and popped late.
    candidates: MaxTree,
    /// The stays of the remaining elements.
    cover: CoverCounts,
}

impl Remaining {
    fn new(elements: &[&Element]) -> Remaining {
        Remaining {
            stay_ends: MaxTree::of(elements.iter().map(|element| element.take_time.start)),
            push_starts: MaxTree::of(elements.iter().map(|element| !element.put_time.start)),
            pop_ends: MaxTree::of(elements.iter().map(|element| element.take_time.end)),
            is_pushed_early: vec![false; elements.len()],
            is_popped_late: vec![false; elements.len()],
            candidates: MaxTree::absent(elements.len()),
            cover: CoverCounts::of(elements),
        }
    }

    fn contains(&self, index: usize) -> bool {
        self.stay_ends.get(index) != ABSENT
    }

    /// The first remaining element in `range`.
    fn first_in(&self, range: Range<usize>) -> Option<usize> {
        // Every number but `ABSENT` reaches this limit.
        self.stay_ends.first_at_least(range, ABSENT + 1)
    }

    /// An element that can be the bottom of `period`, whose elements are those in `range`.
    fn find_bottom(&mut self, range: Range<usize>, period: Interval) -> Option<usize> {
        // The first loop finds the pushes that start by the start of the period: `!push >= !start`
        // means `push <= start`. The second finds the pops that last until its end. An element
        // becomes a candidate when it has passed both tests, which may be in different calls.
        while let Some(index) = self.push_starts.first_at_least(range.clone(), !period.start) {
            self.push_starts.set(index, ABSENT);
            self.is_pushed_early[index] = true;
            if self.is_popped_late[index] {
                self.candidates.set(index, CANDIDATE);
            }
        }
        while let Some(index) = self.pop_ends.first_at_least(range.clone(), period.end) {
            self.pop_ends.set(index, ABSENT);
            self.is_popped_late[index] = true;
            if self.is_pushed_early[index] {
                self.candidates.set(index, CANDIDATE);
            }
        }
        self.candidates.first_at_least(range, CANDIDATE)
    }

    /// Removes a bottom. As a candidate it has left `push_starts` and `pop_ends` already.
    fn remove(&mut self, index: usize, element: &Element) {
        self.stay_ends.set(index, ABSENT);
        self.candidates.set(index, ABSENT);
        self.cover.remove(element);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::Value;

    #[test]
    fn a_push_may_start_at_the_smallest_time() {
        let element = Element {
            value: Value(1),
            put: 0,
            take: Some(1),
            put_time: Interval { start: i64::MIN, end: 1 },
            take_time: Interval { start: 5, end: 6 },
        };
        let steps = nest(&[&element]).unwrap();
        assert!(matches!(steps[..], [Step::Push(0), Step::Pop(0)]));
    }
}
