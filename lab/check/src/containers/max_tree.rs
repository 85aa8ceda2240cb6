//! An array of numbers that finds the maximum of a range, or its first number that reaches a limit.
//!
//! It is a segment tree, so each query and each update takes O(log n). The checks of stacks use it
//! for questions such as "which of these elements is the first whose pop ends at time 7 or later?".

use std::ops::Range;

/// The number at an index that holds nothing. It is less than every other number, so it never
/// changes a maximum. It also fills the leaves beyond the end of the array.
pub(super) const ABSENT: i64 = i64::MIN;

/// A complete binary tree whose leaves are the numbers. Each inner node has the maximum below it.
pub(super) struct MaxTree {
    /// The number of leaves, which is a power of two. Index `i` is node `leaves + i`.
    leaves: usize,
    /// Node 1 is the root, and the children of node `i` are `2 * i` and `2 * i + 1`. So a left
    /// child is even, and a right child is odd.
    nodes: Vec<i64>,
}

impl MaxTree {
    /// Builds the tree in O(n).
    pub(super) fn of(numbers: impl ExactSizeIterator<Item = i64>) -> MaxTree {
        let mut tree = MaxTree::absent(numbers.len());
        for (index, number) in numbers.enumerate() {
            tree.nodes[tree.leaves + index] = number;
        }
        // Go backwards, so that each node is computed after its children.
        for node in (1..tree.leaves).rev() {
            tree.update(node);
        }
        tree
    }

    /// A tree of `len` numbers that are all [`ABSENT`].
    pub(super) fn absent(len: usize) -> MaxTree {
        let leaves = len.next_power_of_two();
        MaxTree { leaves, nodes: vec![ABSENT; 2 * leaves] }
    }

    pub(super) fn get(&self, index: usize) -> i64 {
        self.nodes[self.leaves + index]
    }

    pub(super) fn set(&mut self, index: usize, number: i64) {
        let mut node = self.leaves + index;
        self.nodes[node] = number;
        while node > 1 {
            node /= 2;
            self.update(node);
        }
    }

    /// The greatest number in `range`; [`ABSENT`] if the range is empty.
    pub(super) fn greatest(&self, range: Range<usize>) -> i64 {
        let mut low = self.leaves + range.start;
        let mut high = self.leaves + range.end;
        let mut greatest = ABSENT;
        // Visit the few subtrees that make up `low..high`, one level in each round. Two siblings in
        // the range are left to their parent. A node whose sibling is outside counts by itself:
        // `low` if it is a right child (odd), and `high - 1` if it is a left child.
        while low < high {
            if low % 2 == 1 {
                greatest = greatest.max(self.nodes[low]);
                low += 1;
            }
            if high % 2 == 1 {
                high -= 1;
                greatest = greatest.max(self.nodes[high]);
            }
            low /= 2;
            high /= 2;
        }
        greatest
    }

    /// The first index in `range` whose number is at least `limit`.
    pub(super) fn first_at_least(&self, range: Range<usize>, limit: i64) -> Option<usize> {
        // An empty range may start beyond the last leaf, where the walk below cannot begin.
        if range.is_empty() {
            return None;
        }
        // Move right, through ever larger subtrees, until one contains such a number. A right child
        // has no sibling to its right, so each move first climbs to a left child. The walk ignores
        // the end of the range; the result is compared with it afterwards.
        let mut node = self.leaves + range.start;
        while self.nodes[node] < limit {
            while node % 2 == 1 {
                node /= 2;
            }
            // The root is odd too, so a climb from the right edge of the tree passes it and ends at
            // 0. No subtree is left to the right then.
            if node == 0 {
                return None;
            }
            node += 1;
        }
        // Descend to the leftmost such number.
        while node < self.leaves {
            node *= 2;
            if self.nodes[node] < limit {
                node += 1;
            }
        }
        let index = node - self.leaves;
        if index < range.end { Some(index) } else { None }
    }

    /// Recomputes an inner node from its children.
    fn update(&mut self, node: usize) {
        self.nodes[node] = self.nodes[2 * node].max(self.nodes[2 * node + 1]);
    }
}
