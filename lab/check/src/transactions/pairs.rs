//! Pairs of transactions of which one must come before the other.

/// No such number.
pub(super) const NONE: u32 = u32::MAX;

/// The required order of writes, with the read that causes each pair.
pub(super) struct Pairs {
    pub(super) pairs: Vec<(u32, u32)>,
    pub(super) because: Vec<u32>,
}

impl Pairs {
    pub(super) fn add(&mut self, earlier: u32, later: u32, because: u32) {
        if earlier != later {
            self.pairs.push((earlier, later));
            self.because.push(because);
        }
    }
}
