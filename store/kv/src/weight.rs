//! The number and size of a set of existing keys.
//!
//! Each leaf of the index and each lease keeps the weight of its keys. So a deletion knows its
//! reply and its effect on the quota without reading the keys.

use std::ops::{AddAssign, SubAssign};

use crate::arena::{Record, tombstone_size, version_size};

/// What the deletion of some keys changes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Weight {
    pub(crate) keys: usize,
    /// The size of the keys' current versions, as the quota counts it.
    pub(crate) bytes: u64,
    /// The size that the keys' tombstones would have.
    pub(crate) tombstone_bytes: u64,
}

impl Weight {
    /// The weight of the key whose newest version this is; zero for a tombstone.
    #[inline]
    pub(crate) fn of(record: &Record<'_>) -> Weight {
        if record.tombstone {
            return Weight::default();
        }
        Weight {
            keys: 1,
            bytes: version_size(record.pair_len()),
            tombstone_bytes: tombstone_size(record.key()),
        }
    }
}

impl AddAssign for Weight {
    #[inline]
    fn add_assign(&mut self, other: Weight) {
        self.keys += other.keys;
        self.bytes += other.bytes;
        self.tombstone_bytes += other.tombstone_bytes;
    }
}

impl SubAssign for Weight {
    #[inline]
    fn sub_assign(&mut self, other: Weight) {
        // The simulator's mutants leave leases with wrong weights, and must be found by its
        // oracles, not by a panic.
        self.keys = self.keys.saturating_sub(other.keys);
        self.bytes = self.bytes.saturating_sub(other.bytes);
        self.tombstone_bytes = self.tombstone_bytes.saturating_sub(other.tombstone_bytes);
    }
}

impl std::iter::Sum for Weight {
    fn sum<I: Iterator<Item = Weight>>(weights: I) -> Weight {
        let mut sum = Weight::default();
        for weight in weights {
            sum += weight;
        }
        sum
    }
}
