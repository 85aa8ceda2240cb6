//! A binary relation on a few numbered things, as an adjacency matrix that can be kept transitive.
//!
//! Memory and the cost of [`Matrix::link`] are quadratic, so it is only for the few transactions of
//! an explanation.

/// A relation on the numbers `0..size`.
pub(super) struct Matrix {
    size: usize,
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

    /// Adds just this pair.
    pub(super) fn set(&mut self, from: u32, to: u32) {
        self.cells[from as usize * self.size + to as usize] = true;
    }

    /// Adds a pair to a transitive relation, with all pairs that follow from it.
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
