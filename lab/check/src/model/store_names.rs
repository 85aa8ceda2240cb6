//! The order of a history's keys.
//!
//! etcd's ranges follow the bytes of the keys' names, but a [`Key`] is only an index into the
//! history's table. So the names are sorted once. A key's position in that order is its *rank*, and
//! a range of keys is a range of ranks.

use crate::etcd::RangeEnd;
use crate::history::{History, Key};

/// The order of key names, which ranges follow.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Names {
    /// For each key, its rank.
    rank: Vec<u32>,
    /// For each rank, its key.
    key: Vec<Key>,
}

impl Names {
    /// Sorts the keys of a history by the bytes of their names.
    pub fn new(history: &History) -> Names {
        let count = history.keys.len() as u32;
        let texts: Vec<String> = (0..count).map(|i| history.keys.get(i).to_string()).collect();
        let mut sorted: Vec<Key> = (0..count).map(Key).collect();
        sorted.sort_by(|a, b| texts[a.0 as usize].as_bytes().cmp(texts[b.0 as usize].as_bytes()));
        let mut rank = vec![0; sorted.len()];
        for (position, key) in sorted.iter().enumerate() {
            rank[key.0 as usize] = position as u32;
        }
        Names { rank, key: sorted }
    }

    /// All keys, by rank.
    pub(super) fn keys(&self) -> &[Key] {
        &self.key
    }

    pub(super) fn rank(&self, key: Key) -> usize {
        self.rank[key.0 as usize] as usize
    }

    /// The ranks of the keys in a range. It is empty if its end is not after its start.
    pub(super) fn ranks(&self, from: Key, end: RangeEnd) -> std::ops::Range<usize> {
        let start = self.rank(from);
        match end {
            RangeEnd::Single => start..start + 1,
            RangeEnd::Until(key) => start..self.rank(key).max(start),
            RangeEnd::Open => start..self.key.len(),
        }
    }
}
