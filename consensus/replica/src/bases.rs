//! The snapshots that the log may refer to after a crash.
//!
//! A *checkpoint* restarts the log above a snapshot. It becomes durable some time after it was
//! handed to the disk. A crash before that leads back to an earlier checkpoint, and so to an
//! earlier snapshot than the newest. Snapshot files are named after their position: if a different
//! snapshot took one of these names, a restart would replay the log on the wrong state.

use std::collections::VecDeque;

use synod_core::Index;

/// The positions of the snapshots that a restart may need.
///
/// Invariant: the first belongs to the last durable checkpoint, if any; the others belong to
/// checkpoints in flight, in the order in which the disk gets them.
#[derive(Debug, Default)]
pub(crate) struct Bases {
    positions: VecDeque<Index>,
}

impl Bases {
    /// Creates the set for a log that was opened on the snapshot at `found`, or on none.
    pub(crate) fn new(found: Option<Index>) -> Bases {
        Bases { positions: found.into_iter().collect() }
    }

    /// Adds a snapshot whose checkpoint was handed to the disk.
    pub(crate) fn begun(&mut self, at: Index) {
        if self.positions.back() != Some(&at) {
            self.positions.push_back(at);
        }
    }

    /// The checkpoint above this snapshot is durable: a crash no longer leads back to earlier ones.
    pub(crate) fn finished(&mut self, at: Index) {
        while self.positions.len() > 1 && self.positions[0] != at {
            self.positions.pop_front();
        }
    }

    /// Whether a restart may need the snapshot at this position.
    pub(crate) fn contains(&self, at: Index) -> bool {
        self.positions.contains(&at)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Earlier snapshots are protected until the newest checkpoint is durable, and not longer.
    #[test]
    fn a_base_counts_until_a_later_checkpoint_is_on_the_disk() {
        let mut bases = Bases::new(Some(Index(2)));
        bases.begun(Index(4));
        bases.begun(Index(4));
        bases.begun(Index(7));
        let held =
            |bases: &Bases| (1..9).filter(|at| bases.contains(Index(*at))).collect::<Vec<_>>();
        assert_eq!(held(&bases), [2, 4, 7]);
        bases.finished(Index(4));
        assert_eq!(held(&bases), [4, 7]);
        bases.finished(Index(4));
        assert_eq!(held(&bases), [4, 7]);
        bases.finished(Index(7));
        assert_eq!(held(&bases), [7]);
    }
}
