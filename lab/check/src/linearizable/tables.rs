//! Hash tables that grow in small steps, with an exact memory count.
//!
//! A full table is copied into one of twice the size, so for a moment it needs three times the
//! memory. Data that must stay below a limit is therefore spread over many small tables, of which
//! one grows at a time.

use std::hash::{BuildHasher, Hash};

use hashbrown::HashTable;

/// So many that the growth of one is a small part of the whole.
const SHARDS: usize = 64;

/// The visited configurations.
pub(super) struct Visited<T> {
    shards: Vec<HashTable<T>>,
    bytes: usize,
}

impl<T: Hash + Eq> Visited<T> {
    pub(super) fn new() -> Visited<T> {
        Visited { shards: (0..SHARDS).map(|_| HashTable::new()).collect(), bytes: 0 }
    }

    /// Remembers something; true if it was not known.
    pub(super) fn remember(&mut self, new: T, hasher: &foldhash::fast::FixedState) -> bool {
        let hash = hasher.hash_one(&new);
        // Tables use the lowest and the highest bits.
        let shard = &mut self.shards[(hash >> 40) as usize % SHARDS];
        let before = shard.capacity();
        let is_new = remember(shard, new, hash, hasher);
        if shard.capacity() != before {
            self.bytes += table_bytes::<T>(shard.capacity()) - table_bytes::<T>(before);
        }
        is_new
    }

    /// Bytes.
    pub(super) fn memory(&self) -> usize {
        self.bytes
    }

    /// Everything, to be put elsewhere.
    pub(super) fn into_all(self) -> impl Iterator<Item = T> {
        self.shards.into_iter().flatten()
    }
}

/// Remembers something with this hash; true if it was not known.
pub(super) fn remember<T: Hash + Eq>(
    seen: &mut HashTable<T>,
    new: T,
    hash: u64,
    hasher: &foldhash::fast::FixedState,
) -> bool {
    if seen.find(hash, |known| *known == new).is_some() {
        return false;
    }
    seen.insert_unique(hash, new, |known| hasher.hash_one(known));
    true
}

/// What a table of this capacity takes: an eighth of it stays free, and each place has a byte more.
pub(super) fn table_bytes<T>(capacity: usize) -> usize {
    if capacity == 0 { 0 } else { (capacity * 8 / 7).next_power_of_two() * (size_of::<T>() + 1) }
}

/// What an allocation of so many bytes takes.
pub(super) fn allocated(bytes: usize) -> usize {
    if bytes == 0 { 0 } else { (bytes + 8).next_multiple_of(16).max(32) }
}
