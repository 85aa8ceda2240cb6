//! Counts the stays that cover each moment, while elements are removed one by one.
//!
//! After each removal, the check of stacks asks for a free moment, one with a count of 0, because
//! the stays before and after such a moment can be ordered separately. For example, without (1, 9),
//! the stays (2, 4) and (6, 8) leave 4 to 6 free.
//!
//! Such a gap always begins at the end of a stay. So it is enough to track the moments at which
//! stays start or end.
//!
//! The counts are in a segment tree with range addition and range minimum. A removal and a query
//! each take O(log n).

use std::ops::Range;

use super::element::Element;
use super::interval::Interval;
use crate::history::Time;

/// The number of stays that cover each tracked moment.
///
/// Node 1 is the root, and the children of node `i` are `2 * i` and `2 * i + 1`. The count of a
/// moment is the sum of `added` over its leaf and all ancestors of that leaf.
pub(super) struct CoverCounts {
    /// Ascending and distinct. The leaf of `moments[i]` is node `leaves + i`.
    moments: Vec<Time>,
    /// The number of leaves, which is a power of two. The leaves beyond the last moment have a
    /// count of 0, but are never reported as free, because queries ask only for indexes of
    /// `moments`.
    leaves: usize,
    /// For each node, the amount that was added to all its moments at once.
    added: Vec<i32>,
    /// For each node, the least count of its moments, without the `added` of its ancestors.
    least: Vec<i32>,
}

impl CoverCounts {
    /// Counts the stays of these elements, each of which must have one.
    pub(super) fn of(elements: &[&Element]) -> CoverCounts {
        let mut moments = Vec::with_capacity(2 * elements.len());
        for element in elements {
            // These are the start and the end of the stay.
            moments.extend([element.put_time.end, element.take_time.start]);
        }
        moments.sort_unstable();
        moments.dedup();
        let leaves = moments.len().next_power_of_two();
        let mut counts =
            CoverCounts { moments, leaves, added: vec![0; 2 * leaves], least: vec![0; 2 * leaves] };
        for element in elements {
            counts.add_to_stay(element, 1);
        }
        counts
    }

    /// Stops counting the stay of an element.
    pub(super) fn remove(&mut self, element: &Element) {
        self.add_to_stay(element, -1);
    }

    /// The first free moment strictly between the ends of `interval`.
    pub(super) fn first_free_inside(&self, interval: Interval) -> Option<Time> {
        let wanted = self.moments_inside(interval);
        let index = self.first_free_below(1, 0..self.leaves, &wanted, 0)?;
        Some(self.moments[index])
    }

    /// The indexes of the moments strictly between the ends of `interval`.
    fn moments_inside(&self, interval: Interval) -> Range<usize> {
        let start = self.moments.partition_point(|&moment| moment <= interval.start);
        let end = self.moments.partition_point(|&moment| moment < interval.end);
        start..end
    }

    /// Adds `amount` to the count of each moment in the element's stay.
    fn add_to_stay(&mut self, element: &Element, amount: i32) {
        let stay = element.stay().expect("only elements with a stay are counted");
        let inside = self.moments_inside(stay);
        let mut low = self.leaves + inside.start;
        let mut high = self.leaves + inside.end;
        let first_leaf = low;
        // If the stay contains no tracked moment, `high` equals `low`, and no count changes. The
        // `max` then keeps `last_leaf` from falling before `first_leaf`.
        let last_leaf = (high - 1).max(low);
        // Add the amount to the few subtrees that make up `low..high`, one level in each round. Two
        // siblings in the range are left to their parent. A node whose sibling is outside gets the
        // amount itself: `low` if it is a right child (odd), and `high - 1` if it is a left child.
        while low < high {
            if low % 2 == 1 {
                self.add_to_node(low, amount);
                low += 1;
            }
            if high % 2 == 1 {
                high -= 1;
                self.add_to_node(high, amount);
            }
            low /= 2;
            high /= 2;
        }
        // `least` is now out of date above the changed nodes. They all lie along the two edges of
        // the range, so their ancestors are also ancestors of its first or last leaf.
        self.update_ancestors(first_leaf);
        self.update_ancestors(last_leaf);
    }

    fn add_to_node(&mut self, node: usize, amount: i32) {
        self.added[node] += amount;
        self.least[node] += amount;
    }

    fn update_ancestors(&mut self, mut node: usize) {
        while node > 1 {
            node /= 2;
            let least_of_children = self.least[2 * node].min(self.least[2 * node + 1]);
            self.least[node] = least_of_children + self.added[node];
        }
    }

    /// The index of the first free moment in `wanted` within the subtree of `node`. `span` has the
    /// indexes of the subtree's moments. `inherited` is the sum of `added` over the ancestors of
    /// `node`.
    fn first_free_below(
        &self,
        node: usize,
        span: Range<usize>,
        wanted: &Range<usize>,
        inherited: i32,
    ) -> Option<usize> {
        let is_outside = span.end <= wanted.start || wanted.end <= span.start;
        let is_all_covered = self.least[node] + inherited > 0;
        if is_outside || is_all_covered {
            return None;
        }
        if node >= self.leaves {
            return Some(span.start);
        }
        let middle = span.start.midpoint(span.end);
        let inherited = inherited + self.added[node];
        self.first_free_below(2 * node, span.start..middle, wanted, inherited)
            .or_else(|| self.first_free_below(2 * node + 1, middle..span.end, wanted, inherited))
    }
}
