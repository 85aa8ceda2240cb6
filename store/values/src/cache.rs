//! Plain blocks in bounded memory. The oldest leaves first, unless it was read since it last came
//! up.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use parking_lot::Mutex;

/// A block's file and offset.
pub(crate) type Key = (u64, u64);

/// No block takes more than this part of the cache, so that one long value does not empty it.
const SHARE: usize = 4;

#[derive(Debug)]
pub(crate) struct Cache {
    bytes_max: usize,
    held: Mutex<CachedBlocks>,
}

#[derive(Debug, Default)]
struct CachedBlocks {
    /// Each block, and whether it was read.
    blocks: BTreeMap<Key, (Bytes, bool)>,
    queue: VecDeque<Key>,
    bytes: usize,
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
        let (block, was_read) = held.blocks.get_mut(&key)?;
        *was_read = true;
        Some(block.clone())
    }

    pub(crate) fn insert(&self, key: Key, block: &Bytes) {
        if block.len() > self.bytes_max / SHARE {
            return;
        }
        // Freed after the lock is released.
        let mut evicted = Vec::new();
        let mut held = self.held.lock();
        if held.blocks.contains_key(&key) {
            return;
        }
        while held.bytes + block.len() > self.bytes_max
            && let Some(oldest) = held.queue.pop_front()
        {
            if held.blocks.get_mut(&oldest).is_some_and(|(_, was_read)| std::mem::take(was_read)) {
                held.queue.push_back(oldest);
            } else if let Some((gone, _)) = held.blocks.remove(&oldest) {
                held.bytes -= gone.len();
                evicted.push(gone);
            }
        }
        held.bytes += block.len();
        held.blocks.insert(key, (block.clone(), false));
        held.queue.push_back(key);
    }

    /// Drops the blocks of a file.
    pub(crate) fn forget(&self, file: u64) {
        let mut held = self.held.lock();
        let gone: Vec<_> =
            held.blocks.extract_if((file, 0)..=(file, u64::MAX), |_, _| true).collect();
        if !gone.is_empty() {
            held.bytes -= gone.iter().map(|(_, (block, _))| block.len()).sum::<usize>();
            held.queue.retain(|key| key.0 != file);
        }
        drop(held);
    }
}
