//! A cache of decompressed ("plain") blocks of values in bounded memory, with second-chance
//! eviction: the oldest block leaves first, but a block that was read goes to the back of the queue
//! once instead.
//!
//! Most blocks are never read again: they were just written, or belong to a list of all keys. So
//! the cache earns its memory. It starts with its least size, grows whenever a block is loaded
//! that it has evicted recently, and shrinks as time passes.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;
use parking_lot::Mutex;

/// The number of a block's file, and the block's offset in that file.
pub(crate) type Key = (u64, u64);

/// No block takes more than the cache's largest size divided by this, so that one long value does
/// not empty a cache that is in demand.
const SHARE: usize = 4;
/// A miss that a larger cache would have avoided adds the block's size divided by this. A list that
/// meets some blocks twice then adds little, while a steady load soon reaches the largest size.
const GROWTH_DIVISOR: usize = 4;
/// This many calls of [`Cache::shrink`] take the cache from its largest size to its least.
const SHRINK_STEPS: usize = 32;

#[derive(Debug)]
pub(crate) struct Cache {
    bytes_min: usize,
    bytes_max: usize,
    held: Mutex<CachedBlocks>,
}

/// Invariant: `queue` has each key of `blocks` once, and `bytes` is the size of those blocks.
#[derive(Debug, Default)]
struct CachedBlocks {
    blocks: BTreeMap<Key, CachedBlock>,
    /// The next candidate for eviction is at the front.
    queue: VecDeque<Key>,
    bytes: usize,
    /// The present limit of `bytes`. Only a single block may exceed it.
    capacity: usize,
    evicted: EvictedKeys,
}

/// The keys of the blocks that were evicted last, which a larger cache would still hold.
#[derive(Debug, Default)]
struct EvictedKeys {
    keys: BTreeSet<Key>,
    /// Each of `keys` with the size of its block, oldest first.
    queue: VecDeque<(Key, usize)>,
    /// The sum of the sizes in `queue`.
    bytes: usize,
    bytes_max: usize,
}

impl EvictedKeys {
    fn push(&mut self, key: Key, bytes: usize) {
        let is_new = self.keys.insert(key);
        if !is_new {
            return;
        }
        self.queue.push_back((key, bytes));
        self.bytes += bytes;
        while self.bytes > self.bytes_max {
            let (oldest, bytes) = self.queue.pop_front().expect("the bytes belong to a key");
            self.keys.remove(&oldest);
            self.bytes -= bytes;
        }
    }
}

impl CachedBlocks {
    /// Evicts blocks until `needed` more bytes fit. Returns them, so that the caller can free them
    /// after it has released the lock.
    fn make_room(&mut self, needed: usize) -> Vec<Bytes> {
        let mut freed = Vec::new();
        while self.bytes + needed > self.capacity {
            let Some(oldest) = self.queue.pop_front() else { break };
            if let Some(candidate) = self.blocks.get_mut(&oldest)
                && candidate.was_read
            {
                candidate.was_read = false;
                self.queue.push_back(oldest);
            } else if let Some(gone) = self.blocks.remove(&oldest) {
                self.bytes -= gone.plain.len();
                self.evicted.push(oldest, gone.plain.len());
                freed.push(gone.plain);
            }
        }
        freed
    }
}

#[derive(Debug)]
struct CachedBlock {
    plain: Bytes,
    /// Whether the block was read since it last entered the queue.
    was_read: bool,
}

impl Cache {
    /// A cache whose size stays within these bounds. If they conflict, `bytes_max` counts.
    pub(crate) fn new(bytes_min: usize, bytes_max: usize) -> Cache {
        let bytes_min = bytes_min.min(bytes_max);
        let evicted = EvictedKeys { bytes_max: bytes_max - bytes_min, ..EvictedKeys::default() };
        let held = CachedBlocks { capacity: bytes_min, evicted, ..CachedBlocks::default() };
        Cache { bytes_min, bytes_max, held: Mutex::new(held) }
    }

    pub(crate) fn bytes(&self) -> usize {
        self.held.lock().bytes
    }

    pub(crate) fn get(&self, key: Key) -> Option<Bytes> {
        let mut held = self.held.lock();
        let block = held.blocks.get_mut(&key)?;
        block.was_read = true;
        Some(block.plain.clone())
    }

    pub(crate) fn insert(&self, key: Key, block: &Bytes) {
        if block.len() > self.bytes_max / SHARE {
            return;
        }
        let mut held = self.held.lock();
        if held.blocks.contains_key(&key) {
            return;
        }
        if held.evicted.keys.contains(&key) {
            held.capacity = (held.capacity + block.len() / GROWTH_DIVISOR).min(self.bytes_max);
        }
        let _freed_without_the_lock = held.make_room(block.len());
        held.bytes += block.len();
        held.blocks.insert(key, CachedBlock { plain: block.clone(), was_read: false });
        held.queue.push_back(key);
        drop(held);
    }

    /// Takes one step towards the least size.
    pub(crate) fn shrink(&self) {
        let step = (self.bytes_max - self.bytes_min).div_ceil(SHRINK_STEPS);
        let mut held = self.held.lock();
        held.capacity = held.capacity.saturating_sub(step).max(self.bytes_min);
        let _freed_without_the_lock = held.make_room(0);
        drop(held);
    }

    /// Drops the blocks of a file.
    pub(crate) fn forget(&self, file: u64) {
        let mut held = self.held.lock();
        let gone: Vec<_> =
            held.blocks.extract_if((file, 0)..=(file, u64::MAX), |_, _| true).collect();
        if !gone.is_empty() {
            held.bytes -= gone.iter().map(|(_, block)| block.plain.len()).sum::<usize>();
            held.queue.retain(|key| key.0 != file);
        }
        // The blocks are freed after the lock is released.
        drop(held);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BLOCK: Bytes = Bytes::from_static(&[0; 100]);

    /// Reads the first `count` blocks of a file, and returns the number of misses.
    fn read(cache: &Cache, count: u64) -> usize {
        let mut misses = 0;
        for offset in 0..count {
            if cache.get((1, offset)).is_none() {
                cache.insert((1, offset), &BLOCK);
                misses += 1;
            }
        }
        misses
    }

    /// Passes over more blocks than the largest cache holds take no more than the least size.
    #[test]
    fn scans_do_not_grow_the_cache() {
        let cache = Cache::new(400, 3200);
        for _ in 0..10 {
            assert_eq!(read(&cache, 100), 100);
            assert_eq!(cache.bytes(), 400);
        }
    }

    /// The cache grows until it holds the blocks that are read repeatedly, and shrinks afterwards.
    #[test]
    fn the_size_follows_the_demand() {
        let cache = Cache::new(400, 3200);
        for _ in 0..8 {
            read(&cache, 25);
        }
        assert_eq!(read(&cache, 25), 0);
        for count in 25..60 {
            read(&cache, count);
            assert!(cache.bytes() <= 3200);
        }
        for _ in 0..SHRINK_STEPS {
            cache.shrink();
        }
        assert_eq!(cache.bytes(), 400);
    }

    /// A cache with equal bounds fills at once, and does not shrink.
    #[test]
    fn a_fixed_size_stays() {
        let cache = Cache::new(3200, 3200);
        read(&cache, 32);
        cache.shrink();
        assert_eq!(read(&cache, 32), 0);
    }
}
