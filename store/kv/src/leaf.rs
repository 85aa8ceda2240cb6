//! A leaf of the index: a sorted run of keys.
//!
//! The keys are in their records, scattered in memory, so a search that compared keys would miss
//! the cache at each step. It compares hints first: four bytes of each key, in one array, taken
//! from where the keys of the leaf begin to differ. It reads records only where hints are equal.

use std::cmp::Ordering;
use std::ops::Range;
use std::sync::Arc;

use smallvec::SmallVec;

use crate::arena::{Arena, RecordRef};
use crate::slot::Slot;
use crate::weight::Weight;

/// The number of slots above which a leaf is split.
pub(crate) const LEAF_SLOTS_MAX: usize = 512;

/// Neighbouring keys, with a summary (`lease`, `live`, `newest`) that lets counts and compares skip
/// them.
///
/// Invariants: all keys begin with `prefix`; `hints` has for each slot the four bytes of its key
/// that follow the prefix.
#[derive(Clone, Debug, Default)]
// In this order, counting and searching each read few cache lines.
#[repr(C)]
pub(crate) struct Leaf {
    /// The lease of all live keys; 0 if they have none, or may have different ones.
    pub(crate) lease: i64,
    /// The number and size of the *live* keys: those whose newest version is not a tombstone.
    pub(crate) live: Weight,
    /// No version in the leaf has a higher main revision than this.
    pub(crate) newest: i64,
    pub(crate) slots: Vec<Slot>,
    /// For searching without reading records, which are scattered in memory.
    pub(crate) hints: Vec<u32>,
    pub(crate) prefix: SmallVec<u8, 24>,
}

/// The hint of a key: its four bytes after the first `skip`, padded with zeros. Hints sort as their
/// keys do, but different keys may have the same hint.
fn hint(key: &[u8], skip: usize) -> u32 {
    let rest = &key[skip..];
    match rest.first_chunk::<4>() {
        Some(bytes) => u32::from_be_bytes(*bytes),
        None => rest.iter().rev().fold(0, |hint, byte| hint >> 8 | u32::from(*byte) << 24),
    }
}

/// A binary search among the hints of a leaf, step by step.
pub(crate) struct HintSearch<'a> {
    hints: &'a [u32],
    wanted: u32,
    /// If the leaf has the wanted hint, it is in `hints[from..from + length]`.
    from: usize,
    length: usize,
}

impl HintSearch<'_> {
    /// Enough steps for a full leaf; further ones change nothing.
    pub(crate) const STEPS: u32 = LEAF_SLOTS_MAX.next_power_of_two().ilog2();

    /// Halves the range without a branch, so that the CPU can overlap the steps of several
    /// searches.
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
    /// As [`Arc::make_mut`]: copies the leaf first if a frozen view shares it.
    pub(crate) fn make_mut(leaf: &mut Arc<Leaf>) -> &mut Leaf {
        if Arc::strong_count(leaf) > 1 {
            // The copy increments a count for each key with older versions, and each increment
            // waits for its own cache miss. Plain reads have their misses at the same time.
            let older = leaf.slots.iter().filter_map(|slot| slot.older.as_ref());
            std::hint::black_box(older.map(Arc::strong_count).sum::<usize>());
        }
        Arc::make_mut(leaf)
    }

    /// Begins the search for a slot whose hint equals the hint of `key`. The search compares
    /// neither the prefix nor records, so the slot may hold another key; [`Leaf::find`] is exact.
    pub(crate) fn search(&self, key: &[u8]) -> HintSearch<'_> {
        let wanted = hint(key, self.prefix.len().min(key.len()));
        HintSearch { hints: &self.hints, wanted, from: 0, length: self.hints.len() }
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

    /// Inserts a slot, and shortens the prefix if the key lacks it. The caller updates the summary
    /// with [`Leaf::count_head`].
    pub(crate) fn insert(&mut self, arena: &Arena, position: usize, key: &[u8], slot: Slot) {
        if self.slots.is_empty() {
            self.prefix = key.into();
        } else if !key.starts_with(&self.prefix) {
            let common = common_prefix_len(key, &self.prefix);
            self.prefix.truncate(common);
            self.recompute_hints(arena);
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

    /// Moves the slots from `position` on into a new leaf.
    pub(crate) fn split_off(&mut self, arena: &Arena, position: usize) -> Leaf {
        let slots: Vec<Slot> = self.slots.drain(position..).collect();
        let hints: Vec<u32> = self.hints.drain(position..).collect();
        self.slots.shrink_to(position + LEAF_SLOTS_MAX / 8);
        self.hints.shrink_to(position + LEAF_SLOTS_MAX / 8);
        arena.prefetch(slots.iter().map(|slot| slot.head));
        let live = slots.iter().map(|slot| Weight::of(&arena.record(slot.head))).sum();
        self.live -= live;
        // What `lease` and `newest` say about the whole leaf also holds for each part.
        let prefix = self.prefix.clone();
        Leaf { slots, hints, prefix, live, lease: self.lease, newest: self.newest }
    }

    /// Updates the summary for a version of the revision `main` that has become its key's newest.
    /// The caller must first subtract the key's previous version from `live`.
    #[inline]
    pub(crate) fn count_head(&mut self, arena: &Arena, main: i64, at: RecordRef) {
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

    fn recompute_hints(&mut self, arena: &Arena) {
        let skip = self.prefix.len();
        self.hints.clear();
        self.hints.extend(self.slots.iter().map(|slot| hint(arena.record(slot.head).key(), skip)));
    }

    /// Finds where to split off a few keys at one end that share a shorter prefix with the others
    /// than the others share among themselves. In one leaf they would make nearly all hints equal,
    /// and every search would have to read records. `None` if the leaf has no such stray keys.
    pub(crate) fn find_stray_boundary(&self) -> Option<usize> {
        let median = *self.hints.get(self.hints.len() / 2)?;
        let from = self.hints.partition_point(|hint| *hint < median);
        let to = self.hints.partition_point(|hint| *hint <= median);
        let nearly_all_equal = (to - from) * 8 >= self.hints.len() * 7;
        let boundary = if to < self.hints.len() { to } else { from };
        (nearly_all_equal && boundary > 0).then_some(boundary)
    }

    /// Lengthens the prefix if all keys continue with the same byte, which would make a useless
    /// hint.
    pub(crate) fn lengthen_prefix(&mut self, arena: &Arena) {
        let (Some(first), Some(last)) = (self.slots.first(), self.slots.last()) else { return };
        let first = arena.record(first.head).key();
        let common = common_prefix_len(first, arena.record(last.head).key());
        if common > self.prefix.len() {
            self.prefix = first[..common].into();
            self.recompute_hints(arena);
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
pub(crate) fn common_prefix_len(a: &[u8], b: &[u8]) -> usize {
    a.iter().zip(b).take_while(|(a, b)| a == b).count()
}
