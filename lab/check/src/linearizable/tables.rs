//! The sets in which the [`search`](super::search) remembers what it has visited, and the
//! arithmetic by which it counts its memory.
//!
//! A full hash table is copied into one of twice the size, so for a moment it needs three times its
//! memory. One large table could thus overshoot the budget by far. Each set is therefore spread
//! over many small tables, its *shards*, of which one grows at a time.

use std::hash::{BuildHasher, Hash};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

use foldhash::fast::FixedState;
use hashbrown::HashTable;

/// The shards of one thread's set: so many that the growth of one is a small part of the whole.
const SHARDS: usize = 64;

/// The shards of a shared set: so many that two threads seldom want the same lock.
const SHARED_SHARDS: usize = 256;

/// A set for one thread, which knows its size in bytes.
pub(super) struct Visited<T> {
    shards: Vec<HashTable<T>>,
    hasher: FixedState,
    bytes: usize,
}

impl<T: Hash + Eq> Visited<T> {
    pub(super) fn new() -> Visited<T> {
        let shards = (0..SHARDS).map(|_| HashTable::new()).collect();
        Visited { shards, hasher: FixedState::default(), bytes: 0 }
    }

    /// Adds an item, and returns whether it is new.
    pub(super) fn insert(&mut self, item: T) -> bool {
        let hash = self.hasher.hash_one(&item);
        let shard = &mut self.shards[shard_index(hash, SHARDS)];
        let old_capacity = shard.capacity();
        let is_new = insert_if_new(shard, item, hash, &self.hasher);
        if shard.capacity() != old_capacity {
            self.bytes += table_bytes::<T>(shard.capacity()) - table_bytes::<T>(old_capacity);
        }
        is_new
    }

    /// The size of all shards, in bytes.
    pub(super) fn memory(&self) -> usize {
        self.bytes
    }

    /// Moves the items into a set for many threads. Each shard is freed as soon as it is moved.
    pub(super) fn share(self) -> SharedVisited<T> {
        let shared = SharedVisited {
            shards: (0..SHARED_SHARDS).map(|_| Mutex::new(HashTable::new())).collect(),
            hasher: self.hasher,
            bytes: AtomicUsize::new(0),
        };
        for item in self.shards.into_iter().flatten() {
            shared.insert(item);
        }
        shared
    }
}

/// A set for many threads, with a lock for each shard.
pub(super) struct SharedVisited<T> {
    shards: Vec<Mutex<HashTable<T>>>,
    hasher: FixedState,
    bytes: AtomicUsize,
}

impl<T: Hash + Eq> SharedVisited<T> {
    /// Adds an item. Returns true only to the one thread that adds it first.
    pub(super) fn insert(&self, item: T) -> bool {
        let hash = self.hasher.hash_one(&item);
        let mut shard = lock(&self.shards[shard_index(hash, SHARED_SHARDS)]);
        let old_capacity = shard.capacity();
        let is_new = insert_if_new(&mut shard, item, hash, &self.hasher);
        if shard.capacity() != old_capacity {
            let growth = table_bytes::<T>(shard.capacity()) - table_bytes::<T>(old_capacity);
            self.bytes.fetch_add(growth, Ordering::Relaxed);
        }
        is_new
    }

    /// The size of all shards, in bytes.
    pub(super) fn memory(&self) -> usize {
        self.bytes.load(Ordering::Relaxed)
    }
}

/// Chooses a shard by the bits of the hash from bit 40 on. All items of a shard agree in the bits
/// that chose it. A `HashTable` tells its items apart by the lowest bits and the highest seven, so
/// choosing by any of those would make the items collide.
#[inline]
fn shard_index(hash: u64, shards: usize) -> usize {
    (hash >> 40) as usize % shards
}

/// Adds an item with this hash to a table, and returns whether it is new.
fn insert_if_new<T: Hash + Eq>(
    table: &mut HashTable<T>,
    item: T,
    hash: u64,
    hasher: &FixedState,
) -> bool {
    if table.find(hash, |known| *known == item).is_some() {
        return false;
    }
    table.insert_unique(hash, item, |known| hasher.hash_one(known));
    true
}

/// Locks a mutex even if a thread has panicked with it. That panic is passed on when the threads
/// are joined, and a second panic here would hide it.
pub(super) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The bytes of a hash table with this capacity. The table keeps an eighth of its buckets free, has
/// a power of two of them, and adds a control byte to each. An empty table allocates nothing.
pub(super) fn table_bytes<T>(capacity: usize) -> usize {
    if capacity == 0 {
        return 0;
    }
    let buckets = (capacity * 8 / 7).next_power_of_two();
    buckets * (size_of::<T>() + 1)
}

/// The bytes that such a table needs while it grows: its own, and twice as many for the new table.
/// This is for large tables without shards. The sets above count only `table_bytes`, because the
/// growth of one shard is a small part of the whole.
pub(super) fn growing_table_bytes<T>(capacity: usize) -> usize {
    3 * table_bytes::<T>(capacity)
}

/// An estimate of the memory that an allocation of `bytes` takes. It assumes an allocator with a
/// header of 8 bytes, an alignment of 16, and a least size of 32. An empty box or vector allocates
/// nothing.
pub(super) fn allocation_bytes(bytes: usize) -> usize {
    if bytes == 0 {
        return 0;
    }
    (bytes + 8).next_multiple_of(16).max(32)
}
