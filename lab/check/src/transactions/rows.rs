//! Rows of different lengths in one allocation: the accesses of each transaction, the successors of
//! each node, the writers of each key.
//!
//! A million transactions have a few accesses each; a vector for each of them would need more
//! memory than its content.

/// Rows of different lengths in one allocation.
#[derive(Debug, Default)]
pub(super) struct Rows<T> {
    starts: Vec<u32>,
    all: Vec<T>,
}

impl<T: Copy> Rows<T> {
    /// From pairs of row and content, in any order; contents of a row keep theirs.
    pub(super) fn new(rows: usize, pairs: impl Iterator<Item = (u32, T)> + Clone) -> Rows<T> {
        let mut starts = vec![0u32; rows + 1];
        pairs.clone().for_each(|(row, _)| starts[row as usize + 1] += 1);
        (1..starts.len()).for_each(|at| starts[at] += starts[at - 1]);
        let count = starts[rows] as usize;
        let Some((_, first)) = pairs.clone().next() else {
            return Rows { starts, all: Vec::new() };
        };
        let mut all = vec![first; count];
        let mut next = starts.clone();
        for (row, content) in pairs {
            all[next[row as usize] as usize] = content;
            next[row as usize] += 1;
        }
        Rows { starts, all }
    }

    pub(super) fn row(&self, row: u32) -> &[T] {
        &self.all[self.starts[row as usize] as usize..self.starts[row as usize + 1] as usize]
    }

    pub(super) fn sort_rows(&mut self)
    where
        T: Ord,
    {
        for row in 1..self.starts.len() {
            self.all[self.starts[row - 1] as usize..self.starts[row] as usize].sort_unstable();
        }
    }

    pub(super) fn len(&self) -> usize {
        self.starts.len() - 1
    }
}
