//! Finds the moments that a set of open intervals leaves free.
//!
//! The intervals are the stays of elements. Intervals that only touch leave a moment free: (1, 4)
//! and (4, 7) do not cover 4, when one element can leave before the other arrives.
//!
//! [`Cover`] is for a fixed set of intervals, and [`GrowingCover`] for a set that grows.
//! [`covering_chain`] gives the evidence that no moment is free.

use super::element::Element;
use super::interval::Interval;
use crate::history::Time;

/// The union of some open intervals. It is built in O(n log n), and a query takes O(log n).
pub(crate) struct Cover {
    /// Disjoint and ascending.
    merged: Vec<Interval>,
}

impl Cover {
    /// Merges the intervals that overlap. They may be given in any order.
    pub(crate) fn of(mut intervals: Vec<Interval>) -> Cover {
        intervals.sort_unstable();
        let mut merged: Vec<Interval> = Vec::new();
        for interval in intervals {
            match merged.last_mut() {
                // Intervals that only touch stay apart, because their shared moment is free.
                Some(last) if interval.start < last.end => last.end = last.end.max(interval.end),
                _ => merged.push(interval),
            }
        }
        Cover { merged }
    }

    /// The first free moment at or after `time`.
    pub(crate) fn first_free_from(&self, time: Time) -> Time {
        // The merged intervals are disjoint, so only the last one that starts before `time` can
        // cover it. The end of that interval is free.
        let started = self.merged.partition_point(|interval| interval.start < time);
        match self.merged[..started].last() {
            Some(interval) if time < interval.end => interval.end,
            _ => time,
        }
    }
}

/// The fewest elements whose stays together cover all of `window`, including its ends, in order of
/// time. Returns `None` if a moment of the window is free.
pub(super) fn covering_chain<'a>(
    elements: &[&'a Element],
    window: Interval,
) -> Option<Vec<&'a Element>> {
    let mut stays: Vec<(Interval, &Element)> = Vec::new();
    for &element in elements {
        if let Some(stay) = element.stay() {
            stays.push((stay, element));
        }
    }
    let mut by_start: Vec<usize> = (0..stays.len()).collect();
    by_start.sort_unstable_by_key(|&index| stays[index].0.start);
    let mut by_start = by_start.into_iter().map(|index| stays[index]).peekable();

    let mut chain = Vec::new();
    let mut first_uncovered = window.start;
    loop {
        // Of the stays that cover `first_uncovered`, the one that ends last leaves the least to
        // cover. The others end no later, so they are of no use in later rounds either.
        let mut longest = None;
        let mut longest_end = first_uncovered;
        while let Some((stay, element)) = by_start.next_if(|(stay, _)| stay.start < first_uncovered)
        {
            if stay.end > longest_end {
                longest = Some(element);
                longest_end = stay.end;
            }
        }
        // If no stay covers `first_uncovered`, that moment is free, and there is no chain.
        chain.push(longest?);
        first_uncovered = longest_end;
        // A stay does not cover its own end, so it must reach beyond the end of the window.
        if first_uncovered > window.end {
            return Some(chain);
        }
    }
}

/// The union of open intervals that are added one by one. It tracks only some moments, which are
/// chosen in advance. The start of each window that will be queried and the end of each stay are
/// enough, because the first free moment of a window is one of these.
///
/// It is a union-find structure in which each covered moment points to a later moment. A moment is
/// covered only once, so all additions together take O(n log n), however much they overlap.
pub(super) struct GrowingCover {
    /// Ascending and distinct.
    moments: Vec<Time>,
    /// For the index of a free moment, that index. For a covered moment, a later index up to which
    /// all moments are covered. One extra entry at the end is always free, and stops every walk.
    skip_to: Vec<u32>,
}

impl GrowingCover {
    /// Tracks these moments, which are all free at first.
    pub(super) fn over(mut moments: Vec<Time>) -> GrowingCover {
        moments.sort_unstable();
        moments.dedup();
        let skip_to = (0..=moments.len() as u32).collect();
        GrowingCover { moments, skip_to }
    }

    /// Covers the moments strictly between the ends of `stay`.
    pub(super) fn add(&mut self, stay: Interval) {
        let first_inside = self.moments.partition_point(|&moment| moment <= stay.start);
        let mut index = self.first_free_from(first_inside);
        while index < self.moments.len() && self.moments[index] < stay.end {
            self.skip_to[index] = index as u32 + 1;
            index = self.first_free_from(index);
        }
    }

    /// The first tracked moment of `window`, including its ends, that is free.
    pub(super) fn free_moment(&mut self, window: Interval) -> Option<Time> {
        let first_inside = self.moments.partition_point(|&moment| moment < window.start);
        let index = self.first_free_from(first_inside);
        self.moments.get(index).copied().filter(|&moment| moment <= window.end)
    }

    /// The index of the first free moment at or after `index`, or the number of moments.
    fn first_free_from(&mut self, mut index: usize) -> usize {
        while self.skip_to[index] as usize != index {
            // Halve the path, so that the next walk is shorter.
            let two_ahead = self.skip_to[self.skip_to[index] as usize];
            self.skip_to[index] = two_ahead;
            index = two_ahead as usize;
        }
        index
    }
}
