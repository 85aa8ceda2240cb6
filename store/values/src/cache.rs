//! A cache of decompressed ("plain") blocks of values in bounded memory, with second-chance
//! eviction: the oldest block leaves first, but a block that was read goes to the back of the queue
//! once instead.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use parking_lot::Mutex;

/// The number of a block's file, and the block's offset in that file.
pub(crate) type Key = (u64, u64);

/// No block takes more than the cache's size divided by this, so that one long value does not empty
/// the cache.
const SHARE: usize = 4;

#[derive(Debug)]
pub(crate) struct Cache {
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
}

#[derive(Debug)]
struct CachedBlock {
    plain: Bytes,
    /// Whether the block was read since it last entered the queue.
    was_read: bool,
}

impl Cache {
    pub(crate) fn new(bytes_max: usize) -> Cache {
        Cache { bytes_max, held: Mutex::default() }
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
        // Declared before the guard, so that evicted blocks are freed after the lock is released.
        let mut evicted = Vec::new();
        let mut held = self.held.lock();
        if held.blocks.contains_key(&key) {
            return;
        }
        while held.bytes + block.len() > self.bytes_max {
            let Some(oldest) = held.queue.pop_front() else { break };
            if let Some(candidate) = held.blocks.get_mut(&oldest)
                && candidate.was_read
            {
                candidate.was_read = false;
                held.queue.push_back(oldest);
            } else if let Some(gone) = held.blocks.remove(&oldest) {
                held.bytes -= gone.plain.len();
                evicted.push(gone.plain);
            }
        }
        held.bytes += block.len();
        held.blocks.insert(key, CachedBlock { plain: block.clone(), was_read: false });
        held.queue.push_back(key);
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
