//! A binary relation, such as "precedes", as an adjacency matrix that can be kept transitive. It
//! records the known order of transactions while a violation is explained.
//!
//! Memory and the cost of [`Matrix::link`] are quadratic, so a matrix suits only the few
//! transactions of one violation, and not a whole history.

/// A relation on the numbers `0..size`.
pub(super) struct Matrix {
    size: usize,
    /// Whether each pair is in the relation, with a row for each `from`.
    cells: Vec<bool>,
}

impl Matrix {
    /// The empty relation.
    pub(super) fn new(size: usize) -> Matrix {
        Matrix { size, cells: vec![false; size * size] }
    }

    pub(super) fn has(&self, from: u32, to: u32) -> bool {
        self.cells[from as usize * self.size + to as usize]
    }

    /// Adds just this pair. The relation may then no longer be transitive, which `link` relies on.
    pub(super) fn set(&mut self, from: u32, to: u32) {
        self.cells[from as usize * self.size + to as usize] = true;
    }

    /// Adds a pair to a transitive relation, with all pairs that follow from it. With a→b and c→d,
    /// linking b→c also adds a→c, a→d and b→d.
    pub(super) fn link(&mut self, from: u32, to: u32) {
        // The relation is transitive, so it already has all that follows from a pair that it has.
        if self.has(from, to) {
            return;
        }
        let all = 0..self.size as u32;
        let earlier: Vec<u32> = all.clone().filter(|&i| i == from || self.has(i, from)).collect();
        let later: Vec<u32> = all.filter(|&i| i == to || self.has(to, i)).collect();
        for &one in &earlier {
            for &other in &later {
                self.set(one, other);
            }
        }
    }
}
