//! A tree for the maximum of a range, and the first number in it above a limit, with updates.

/// The numbers, as the leaves of a tree whose inner nodes have the greatest below them.
pub(super) struct MaxTree {
    size: usize,
    tree: Vec<i64>,
}

/// Not there.
pub(super) const NONE: i64 = i64::MIN;

impl MaxTree {
    /// These numbers.
    pub(super) fn of(numbers: impl ExactSizeIterator<Item = i64>) -> MaxTree {
        let size = numbers.len().next_power_of_two();
        let mut tree = vec![NONE; 2 * size];
        for (i, number) in numbers.enumerate() {
            tree[size + i] = number;
        }
        for node in (1..size).rev() {
            tree[node] = tree[2 * node].max(tree[2 * node + 1]);
        }
        MaxTree { size, tree }
    }

    /// Changes one.
    pub(super) fn set(&mut self, at: usize, number: i64) {
        let mut node = self.size + at;
        self.tree[node] = number;
        while node > 1 {
            node /= 2;
            self.tree[node] = self.tree[2 * node].max(self.tree[2 * node + 1]);
        }
    }

    /// The greatest from one place to before another.
    pub(super) fn greatest(&self, from: usize, to: usize) -> i64 {
        let (mut low, mut high, mut greatest) = (self.size + from, self.size + to, NONE);
        while low < high {
            if low % 2 == 1 {
                greatest = greatest.max(self.tree[low]);
                low += 1;
            }
            if high % 2 == 1 {
                high -= 1;
                greatest = greatest.max(self.tree[high]);
            }
            low /= 2;
            high /= 2;
        }
        greatest
    }

    /// The first place in a range whose number is at least this.
    pub(super) fn first(&self, from: usize, to: usize, least: i64) -> Option<usize> {
        let mut node = self.size + from;
        if from >= to {
            return None;
        }
        // Up to the right until a subtree has one, then down to it.
        while self.tree[node] < least {
            while node % 2 == 1 {
                node /= 2;
            }
            if node == 0 {
                return None;
            }
            node += 1;
            if node.is_power_of_two() {
                return None;
            }
        }
        while node < self.size {
            node *= 2;
            if self.tree[node] < least {
                node += 1;
            }
        }
        Some(node - self.size).filter(|at| *at < to)
    }
}
