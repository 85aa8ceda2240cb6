//! The order of a history's keys, for the model of etcd's store.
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
        // A name may also be a number. etcd knows only bytes, so it is sorted as a text: 10 comes
        // before 9.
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

    /// The ranks of the keys from `from` up to `end`. The bounds of a range are keys of the history
    /// too, so they have ranks even if the store never held them.
    pub(super) fn ranks(&self, from: Key, end: RangeEnd) -> std::ops::Range<usize> {
        let start = self.rank(from);
        match end {
            RangeEnd::Single => start..start + 1,
            // The end is exclusive. A request may name an end before its start. `max` makes that
            // range empty, because slicing with a reversed range would panic.
            RangeEnd::Until(key) => start..self.rank(key).max(start),
            RangeEnd::Open => start..self.key.len(),
        }
    }
}
