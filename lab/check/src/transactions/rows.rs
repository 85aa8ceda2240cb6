//! A table whose rows have different lengths, such as the reads of each transaction or the
//! successors of each node.
//!
//! A million transactions have a few accesses each, and a vector for each would need more memory
//! than its content. So all rows share one vector (the compressed sparse row format).

/// A table that is built once. Rows are numbered from 0.
#[derive(Debug, Default)]
pub(super) struct Rows<T> {
    /// Row `r` is `items[starts[r]..starts[r + 1]]`.
    starts: Vec<u32>,
    items: Vec<T>,
}

impl<T: Copy> Rows<T> {
    /// Builds `rows` rows from pairs of row number and item, by a counting sort. The pairs may come
    /// in any order, and the items of a row keep the order in which they came. `pairs` must be
    /// `Clone`, because one pass counts the items of each row, and another stores them.
    pub(super) fn new(rows: usize, pairs: impl Iterator<Item = (u32, T)> + Clone) -> Rows<T> {
        // The length of each row is counted one slot to the right. The running sums are then the
        // starts: the lengths 2, 0, 1 give `[0, 2, 0, 1]`, and then `[0, 2, 2, 3]`.
        let mut starts = vec![0u32; rows + 1];
        for (row, _) in pairs.clone() {
            starts[row as usize + 1] += 1;
        }
        for row in 1..starts.len() {
            starts[row] += starts[row - 1];
        }

        // `T` has no default, so the first item fills the vector until each slot is overwritten.
        // Without a first item, all rows are empty.
        let Some((_, filler)) = pairs.clone().next() else {
            return Rows { starts, items: Vec::new() };
        };
        let mut items = vec![filler; starts[rows] as usize];
        let mut next_slot = starts.clone();
        for (row, item) in pairs {
            items[next_slot[row as usize] as usize] = item;
            next_slot[row as usize] += 1;
        }
        Rows { starts, items }
    }

    pub(super) fn row(&self, row: u32) -> &[T] {
        &self.items[self.starts[row as usize] as usize..self.starts[row as usize + 1] as usize]
    }

    /// Sorts the items within each row.
    pub(super) fn sort_rows(&mut self)
    where
        T: Ord,
    {
        for row in 1..self.starts.len() {
            self.items[self.starts[row - 1] as usize..self.starts[row] as usize].sort_unstable();
        }
    }

    /// The number of rows.
    pub(super) fn len(&self) -> usize {
        self.starts.len() - 1
    }
}
