//! A leaf of the index: a sorted run of keys.
//!
//! The keys are in their records, scattered in memory, so a search that compared keys would miss
//! the cache at each step. It compares hints first: four bytes of each key, in one array, taken
//! from where the keys of the leaf begin to differ. It reads records only where hints are equal.

use std::cmp::Ordering;
use std::ops::Range;

use smallvec::SmallVec;

use crate::arena::{Arena, At};
use crate::slot::Slot;
use crate::weight::Weight;

/// The number of slots above which a leaf is split.
pub(crate) const LEAF_SLOTS_MAX: usize = 512;

/// A run of keys.
///
/// Invariants: all keys begin with `prefix`; `hints` has for each slot the four bytes of its key
/// that follow the prefix.
#[derive(Clone, Debug, Default)]
// In this order, counting and searching each read few cache lines.
#[repr(C)]
pub(crate) struct Leaf {
    /// The lease of all live keys; 0 if they have none, or may have different ones.
    pub(crate) lease: i64,
    /// The keys whose newest version is no tombstone.
    pub(crate) live: Weight,
    /// The newest main revision in it.
    pub(crate) newest: i64,
    pub(crate) slots: Vec<Slot>,
    /// For searching without reading records, which are scattered in memory.
    pub(crate) hints: Vec<u32>,
    pub(crate) prefix: SmallVec<[u8; 24]>,
}

/// A search compares this first: four bytes of the key from `skip` on, padded with zeros.
fn hint(key: &[u8], skip: usize) -> u32 {
    let rest = &key[skip..];
    match rest.first_chunk::<4>() {
        Some(bytes) => u32::from_be_bytes(*bytes),
        None => rest.iter().rev().fold(0, |hint, byte| hint >> 8 | u32::from(*byte) << 24),
    }
}

/// A binary search among the hints of a leaf, step by step.
pub(crate) struct Search<'a> {
    hints: &'a [u32],
    wanted: u32,
    /// The hint is among `length` from here on, if it is there.
    from: usize,
    length: usize,
}

impl Search<'_> {
    /// Enough steps for a full leaf; further ones change nothing.
    pub(crate) const STEPS: u32 = LEAF_SLOTS_MAX.next_power_of_two().ilog2();

    #[inline]
    pub(crate) fn step(&mut self) {
        let half = self.length / 2;
        let Some(middle) = self.hints.get(self.from + half) else { return };
        self.from += std::hint::select_unpredictable(*middle <= self.wanted, half, 0);
        self.length -= half;
    }

    /// A slot with the wanted hint, after the last step.
    pub(crate) fn found(&self) -> Option<usize> {
        (self.hints.get(self.from) == Some(&self.wanted)).then_some(self.from)
    }
}

impl Leaf {
    /// Begins the search for a slot whose hint equals that of `key`.
    pub(crate) fn search(&self, key: &[u8]) -> Search<'_> {
        let wanted = hint(key, self.prefix.len().min(key.len()));
        Search { hints: &self.hints, wanted, from: 0, length: self.hints.len() }
    }

    /// The position of `key`, or where it would be inserted.
    pub(crate) fn find(&self, arena: &Arena, key: &[u8]) -> Result<usize, usize> {
        let skip = self.prefix.len();
        match key[..skip.min(key.len())].cmp(&self.prefix[..]) {
            Ordering::Less => return Err(0),
            Ordering::Greater => return Err(self.slots.len()),
            Ordering::Equal => {}
        }
        let alike = equal_range(&self.hints, hint(key, skip));
        let from = alike.start;
        let found = self.slots[alike].binary_search_by(|slot| arena.compare(slot.head, key));
        found.map(|slot| from + slot).map_err(|slot| from + slot)
    }

    pub(crate) fn insert(&mut self, arena: &Arena, position: usize, key: &[u8], slot: Slot) {
        if self.slots.is_empty() {
            self.prefix = key.into();
        } else if !key.starts_with(&self.prefix) {
            let common = common(key, &self.prefix);
            self.prefix.truncate(common);
            self.recompute(arena);
        }
        if self.slots.len() == self.slots.capacity() {
            // Grows by an eighth instead of doubling: most of the index's memory is slots.
            let more = (self.slots.len() / 8).max(8);
            self.slots.reserve_exact(more);
            self.hints.reserve_exact(more);
        }
        self.slots.insert(position, slot);
        self.hints.insert(position, hint(key, self.prefix.len()));
    }

    /// Counts a version, of the write at `main`, that has become its key's newest.
    #[inline]
    pub(crate) fn count_head(&mut self, arena: &Arena, main: i64, at: At) {
        self.newest = self.newest.max(main);
        if !at.is_tombstone() {
            let record = arena.record(at);
            if self.live.keys == 0 {
                self.lease = record.lease();
            } else if self.lease != 0 && self.lease != record.lease() {
                self.lease = 0;
            }
            self.live += Weight::of(&record);
        }
    }

    fn recompute(&mut self, arena: &Arena) {
        let skip = self.prefix.len();
        self.hints.clear();
        self.hints.extend(self.slots.iter().map(|slot| hint(arena.record(slot.head).key(), skip)));
    }

    /// Finds where to split off a few keys at one end that share a shorter prefix with the others
    /// than the others share among themselves. In one leaf they would make nearly all hints equal,
    /// and every search would have to read records.
    pub(crate) fn seam(&self) -> Option<usize> {
        let most = *self.hints.get(self.hints.len() / 2)?;
        let from = self.hints.partition_point(|hint| *hint < most);
        let to = self.hints.partition_point(|hint| *hint <= most);
        let is_most = (to - from) * 8 >= self.hints.len() * 7;
        let seam = if to < self.hints.len() { to } else { from };
        (is_most && seam > 0).then_some(seam)
    }

    /// Lengthens the prefix if all keys continue with the same byte, which would make a useless
    /// hint.
    pub(crate) fn sharpen(&mut self, arena: &Arena) {
        let (Some(first), Some(last)) = (self.slots.first(), self.slots.last()) else { return };
        let first = arena.record(first.head).key();
        let common = common(first, arena.record(last.head).key());
        if common > self.prefix.len() {
            self.prefix = first[..common].into();
            self.recompute(arena);
        }
    }
}

/// The positions of `wanted` among sorted hints.
pub(crate) fn equal_range<T: Copy + Ord>(hints: &[T], wanted: T) -> Range<usize> {
    let from = hints.partition_point(|hint| *hint < wanted);
    // Hints seldom repeat, which saves the second search.
    let count = match hints[from..] {
        [_, second, ..] if second == wanted => {
            hints[from..].partition_point(|hint| *hint == wanted)
        }
        [first, ..] => usize::from(first == wanted),
        [] => 0,
    };
    from..from + count
}

/// The length of two keys' common prefix.
pub(crate) fn common(a: &[u8], b: &[u8]) -> usize {
    a.iter().zip(b).take_while(|(a, b)| a == b).count()
}
