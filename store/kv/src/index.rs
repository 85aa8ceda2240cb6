//! The index from keys to versions: a sorted array of sorted arrays.
//!
//! Leaves hold up to [`LEAF_SLOTS_MAX`] keys each, in order; above them is one array of the leaves
//! with a separator key before each. A slot takes sixteen bytes and holds no key: the key is read
//! from the newest version's record. So a million keys of 16 + 256 bytes take about 324 bytes each,
//! in total; maps that own their keys need 80 bytes more (`docs/reference/decisions.md`).
//!
//! Leaves are shared with frozen copies and copied on write. Each stores the number and size (the
//! *weight*) of its existing keys and the newest revision in it, so that counting a range at a
//! recent revision reads leaves, not keys.

use std::cmp::Ordering;
use std::ops::Bound;
use std::sync::Arc;

use crate::arena::{Arena, Few, RecordRef};
use crate::leaf::{HintSearch, LEAF_SLOTS_MAX, Leaf, common_prefix_len, equal_range};
use crate::slot::{Slot, TrimOutcome, Version};
use crate::weight::Weight;

/// A leaf and its separator, which is at most the leaf's first key, and above all keys of earlier
/// leaves.
#[derive(Clone, Debug)]
struct Branch {
    separator: Arc<[u8]>,
    leaf: Arc<Leaf>,
}

/// A position in the index; valid until the next change.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Place {
    leaf: usize,
    slot: usize,
}

impl Place {
    /// The position after a key; valid for [`Index::slots`].
    pub(crate) fn after(place: Place) -> Place {
        Place { slot: place.slot + 1, ..place }
    }
}

/// Neighbouring slots of one leaf.
#[derive(Clone, Copy)]
pub(crate) struct LeafSlice<'a> {
    pub(crate) leaf: &'a Leaf,
    pub(crate) slots: &'a [Slot],
    first: Place,
}

impl LeafSlice<'_> {
    /// Whether these are all slots of the leaf.
    #[inline]
    pub(crate) fn is_whole(&self) -> bool {
        self.slots.len() == self.leaf.slots.len()
    }

    /// The position of one of the slots.
    pub(crate) fn place(&self, number: usize) -> Place {
        Place { slot: self.first.slot + number, ..self.first }
    }
}

/// All keys, in order.
///
/// Invariants: no leaf is empty, except that there is always one leaf; separators ascend strictly,
/// and the first counts as below everything; `hints` has the [`hint`] of each of the others.
#[derive(Clone, Debug)]
pub(crate) struct Index {
    branches: Vec<Branch>,
    /// One number for each branch, so that a search compares numbers in one array, and separators
    /// only where those are equal.
    hints: Vec<u64>,
    /// The prefix that most separators share. Hints skip it, because it would make them equal.
    prefix: Box<[u8]>,
}

impl Default for Index {
    fn default() -> Self {
        let first = Branch { separator: Arc::from([]), leaf: Arc::default() };
        Index { branches: vec![first], hints: vec![0], prefix: Box::default() }
    }
}

/// A number that ascends with the keys: the eight bytes after `prefix`, padded with zeros. Keys
/// without the prefix get 0 if they sort before it, and `u64::MAX` if after. Different keys may get
/// the same number.
fn hint(key: &[u8], prefix: &[u8]) -> u64 {
    let (start, rest) = key.split_at(prefix.len().min(key.len()));
    match start.cmp(prefix) {
        Ordering::Less => return 0,
        Ordering::Greater => return u64::MAX,
        Ordering::Equal => {}
    }
    match rest.first_chunk::<8>() {
        Some(bytes) => u64::from_be_bytes(*bytes),
        None => rest.iter().rev().fold(0, |hint, byte| hint >> 8 | u64::from(*byte) << 56),
    }
}

impl Index {
    /// The position of `key`, or where it would be inserted.
    pub(crate) fn find(&self, arena: &Arena, key: &[u8]) -> Result<Place, Place> {
        self.find_in(self.find_leaf(key), arena, key)
    }

    /// The same as [`Index::find`], but faster if the key belongs into the leaf of `near`, which
    /// may be out of date.
    pub(crate) fn find_near(&self, arena: &Arena, key: &[u8], near: Place) -> Result<Place, Place> {
        let begins_before =
            |leaf: usize| self.branches.get(leaf).is_some_and(|branch| *branch.separator <= *key);
        if begins_before(near.leaf) && !begins_before(near.leaf + 1) {
            self.find_in(near.leaf, arena, key)
        } else {
            self.find(arena, key)
        }
    }

    fn find_in(&self, leaf: usize, arena: &Arena, key: &[u8]) -> Result<Place, Place> {
        match self.branches[leaf].leaf.find(arena, key) {
            Ok(slot) => Ok(Place { leaf, slot }),
            Err(slot) => Err(Place { leaf, slot }),
        }
    }

    /// The likely position of each key, found without reading a record. The searches take their
    /// steps in turn, so that they wait for memory together. `None` if a key is not in the index.
    /// The caller must confirm a position with `has_at`.
    pub(crate) fn guess<'a>(
        &self,
        keys: impl Iterator<Item = &'a [u8]>,
    ) -> impl Iterator<Item = Option<Place>> {
        let leaves: Few<_> = keys.map(|key| (self.find_leaf(key), key)).collect();
        let mut searches: Few<_> = leaves
            .iter()
            .map(|&(leaf, key)| (leaf, self.branches[leaf].leaf.search(key)))
            .collect();
        for _ in 0..HintSearch::STEPS {
            for (_, search) in &mut searches {
                search.step();
            }
        }
        searches.into_iter().map(|(leaf, search)| Some(Place { leaf, slot: search.found()? }))
    }

    /// Whether the key is at `place`, which may be out of date.
    pub(crate) fn has_at(&self, arena: &Arena, place: Place, key: &[u8]) -> bool {
        let slot =
            self.branches.get(place.leaf).and_then(|branch| branch.leaf.slots.get(place.slot));
        slot.is_some_and(|slot| arena.record(slot.head).key() == key)
    }

    /// The leaf that may contain the key: the number of separators, without the first, that are not
    /// above it.
    fn find_leaf(&self, key: &[u8]) -> usize {
        let alike = equal_range(&self.hints[1..], hint(key, &self.prefix));
        alike.start + self.branches[1..][alike].partition_point(|branch| *branch.separator <= *key)
    }

    /// Inserts a leaf, and recomputes all hints if the separators' common prefix changes.
    fn insert_branch(&mut self, position: usize, branch: Branch) {
        self.hints.insert(position, hint(&branch.separator, &self.prefix));
        self.branches.insert(position, branch);
        // The prefix ignores an eighth of the separators at either end. Otherwise a few stray keys
        // would shorten it, and make the hints of all others equal.
        let strays = (self.branches.len() - 1) / 8;
        let low = &self.branches[1 + strays].separator;
        let high = &self.branches[self.branches.len() - 1 - strays].separator;
        let prefix = &low[..common_prefix_len(low, high)];
        if *prefix != *self.prefix {
            self.hints =
                self.branches.iter().map(|branch| hint(&branch.separator, prefix)).collect();
            self.prefix = prefix.into();
        }
    }

    fn remove_branch(&mut self, position: usize) {
        self.branches.remove(position);
        self.hints.remove(position);
    }

    pub(crate) fn get(&self, arena: &Arena, key: &[u8]) -> Option<&Slot> {
        self.find(arena, key).ok().map(|place| self.slot(place))
    }

    pub(crate) fn slot(&self, place: Place) -> &Slot {
        &self.branches[place.leaf].leaf.slots[place.slot]
    }

    /// Makes `at` the newest version of a key; `main` is that version's main revision. `place` is
    /// the result of [`Index::find`], and `before` is the newest version so far, if the index has
    /// the key.
    pub(crate) fn push(
        &mut self,
        arena: &Arena,
        place: Result<Place, Place>,
        key: &[u8],
        main: i64,
        at: RecordRef,
        before: Option<Version>,
    ) {
        match (place, before) {
            (Ok(place), Some(before)) => self.push_version(arena, place, main, at, before),
            (Err(place), None) => self.insert(arena, place, key, main, at),
            _ => unreachable!("a key that has a place has a version, and no other"),
        }
    }

    /// Inserts a tombstone of the write at `main` after the oldest `earlier` versions of the key at
    /// `place`.
    pub(crate) fn insert_tombstone(
        &mut self,
        arena: &Arena,
        place: Place,
        earlier: usize,
        main: i64,
        at: RecordRef,
    ) {
        let slot = self.slot(place);
        if earlier == slot.len() {
            let before = Version { main: arena.main(slot.head), at: slot.head };
            self.push_version(arena, place, main, at, before);
            return;
        }
        // The key was put again after the deletion. Its newest version stays, and so does the
        // leaf's summary.
        let slot = &mut Leaf::make_mut(&mut self.branches[place.leaf].leaf).slots[place.slot];
        let older = slot.older.as_mut().expect("a tombstone follows a version");
        Arc::make_mut(older).insert(earlier, Version { main, at });
    }

    /// Adds a version to a key that the index has, and updates the leaf's summary.
    fn push_version(
        &mut self,
        arena: &Arena,
        place: Place,
        main: i64,
        at: RecordRef,
        before: Version,
    ) {
        let leaf = Leaf::make_mut(&mut self.branches[place.leaf].leaf);
        let slot = &mut leaf.slots[place.slot];
        debug_assert_eq!(slot.head, before.at, "what comes before is the newest");
        match &mut slot.older {
            Some(older) => Arc::make_mut(older).push(before),
            None => slot.older = Some(Arc::new(vec![before])),
        }
        slot.head = at;
        leaf.live -= Weight::of(&arena.record(before.at));
        leaf.count_head(arena, main, at);
    }

    /// Adds a new key with its first version.
    fn insert(&mut self, arena: &Arena, mut place: Place, key: &[u8], main: i64, at: RecordRef) {
        if self.branches[place.leaf].leaf.slots.len() >= LEAF_SLOTS_MAX {
            place = self.split(arena, place, key);
        }
        let leaf = Leaf::make_mut(&mut self.branches[place.leaf].leaf);
        leaf.insert(arena, place.slot, key, Slot::one(at));
        leaf.count_head(arena, main, at);
    }

    /// Splits a full leaf to make room for `key`, which belongs at `place`. Returns the key's
    /// position afterwards.
    fn split(&mut self, arena: &Arena, place: Place, key: &[u8]) -> Place {
        let full = &mut self.branches[place.leaf];
        let boundary = full.leaf.find_stray_boundary();
        if boundary.is_none() && place.slot == full.leaf.slots.len() {
            // Keys that are inserted in ascending order fill their leaves: the new key starts a new
            // leaf.
            let last = arena.record(full.leaf.slots[place.slot - 1].head).key();
            let branch = Branch { separator: separator(last, key), leaf: Arc::default() };
            self.insert_branch(place.leaf + 1, branch);
            return Place { leaf: place.leaf + 1, slot: 0 };
        }
        let leaf = Leaf::make_mut(&mut full.leaf);
        let boundary = boundary.unwrap_or(leaf.slots.len() / 2);
        let mut right = leaf.split_off(arena, boundary);
        let left_last = arena.record(leaf.slots[boundary - 1].head).key();
        let separator = separator(left_last, arena.record(right.slots[0].head).key());
        leaf.lengthen_prefix(arena);
        right.lengthen_prefix(arena);
        // A key between the halves goes where the separator leads the next search.
        let goes_left =
            if place.slot == boundary { *key < *separator } else { place.slot < boundary };
        self.insert_branch(place.leaf + 1, Branch { separator, leaf: Arc::new(right) });
        if goes_left { place } else { Place { leaf: place.leaf + 1, slot: place.slot - boundary } }
    }

    /// Lets `change` remove or move versions of the slot at `place`, and removes the slot if none
    /// is left. The key must stay live or deleted as it was, because the leaf's summary is not
    /// updated.
    pub(crate) fn update_slot(
        &mut self,
        place: Place,
        change: impl FnOnce(&mut Slot) -> TrimOutcome,
    ) {
        let leaf = Leaf::make_mut(&mut self.branches[place.leaf].leaf);
        let slot = &mut leaf.slots[place.slot];
        let was_live = !slot.head.is_tombstone();
        let outcome = change(slot);
        if outcome != TrimOutcome::Emptied {
            assert_eq!(
                was_live,
                !slot.head.is_tombstone(),
                "reworking moves versions, it does not change them"
            );
            return;
        }
        assert!(!was_live, "only a deleted key loses all its versions");
        leaf.slots.remove(place.slot);
        leaf.hints.remove(place.slot);
        if leaf.slots.is_empty() && self.branches.len() > 1 {
            self.remove_branch(place.leaf);
        }
    }

    /// The place of the first key that is not below the bound. `Unbounded` means the end of the
    /// index.
    pub(crate) fn lower_bound(&self, arena: &Arena, bound: Bound<&[u8]>) -> Place {
        match bound {
            Bound::Unbounded => self.end(),
            Bound::Included(key) => {
                self.normalize(self.find(arena, key).unwrap_or_else(|place| place))
            }
            Bound::Excluded(key) => self.normalize(match self.find(arena, key) {
                Ok(place) => Place::after(place),
                Err(place) => place,
            }),
        }
    }

    /// Turns a position past the end of a leaf into the beginning of the next.
    pub(crate) fn normalize(&self, place: Place) -> Place {
        match self.branches.get(place.leaf) {
            Some(branch) if place.slot >= branch.leaf.slots.len() => {
                Place { leaf: place.leaf + 1, slot: 0 }
            }
            _ => place,
        }
    }

    /// The slots in a range of positions, with their positions.
    pub(crate) fn slots(&self, from: Place, to: Place) -> impl Iterator<Item = (Place, &Slot)> {
        let mut next = self.normalize(from);
        std::iter::from_fn(move || {
            if next >= to {
                return None;
            }
            let place = next;
            let slot = self.branches.get(place.leaf)?.leaf.slots.get(place.slot)?;
            next = self.normalize(Place::after(place));
            Some((place, slot))
        })
    }

    /// The place of the first key.
    pub(crate) fn first(&self) -> Place {
        Place { leaf: 0, slot: 0 }
    }

    /// The place after the last key.
    pub(crate) fn end(&self) -> Place {
        Place { leaf: self.branches.len(), slot: 0 }
    }

    /// The slots between two places, leaf by leaf.
    pub(crate) fn leaf_slices(
        &self,
        from: Place,
        to: Place,
    ) -> impl Iterator<Item = LeafSlice<'_>> {
        (from.leaf..self.branches.len().min(to.leaf + 1)).filter_map(move |number| {
            let leaf = &*self.branches[number].leaf;
            let low = if number == from.leaf { from.slot } else { 0 };
            let high = if number == to.leaf { to.slot } else { leaf.slots.len() };
            if low >= high {
                return None;
            }
            let first = Place { leaf: number, slot: low };
            Some(LeafSlice { leaf, slots: &leaf.slots[low..high], first })
        })
    }

    /// The number of slots between two positions, deleted keys included: a cheap upper bound for a
    /// range's size. Stops counting above `enough`.
    pub(crate) fn breadth(&self, from: Place, to: Place, enough: usize) -> usize {
        let mut breadth = 0;
        for slice in self.leaf_slices(from, to) {
            if breadth > enough {
                break;
            }
            breadth += slice.slots.len();
        }
        breadth
    }

    /// How many keys there are, deleted ones with a version left included.
    pub(crate) fn len(&self) -> usize {
        self.branches.iter().map(|branch| branch.leaf.slots.len()).sum()
    }

    /// Appends a key above all others, with all its versions, for reading a snapshot. `newest` is
    /// the main revision of its newest version.
    pub(crate) fn append(&mut self, arena: &Arena, key: &[u8], newest: i64, slot: Slot) {
        let last = self.branches.last_mut().expect("there is always a leaf");
        if last.leaf.slots.len() >= LEAF_SLOTS_MAX {
            let before = arena.record(last.leaf.slots[LEAF_SLOTS_MAX - 1].head).key();
            let branch = Branch { separator: separator(before, key), leaf: Arc::default() };
            self.insert_branch(self.branches.len(), branch);
        }
        let last = self.branches.last_mut().expect("there is always a leaf");
        let leaf =
            Arc::get_mut(&mut last.leaf).expect("nobody shares an index that is being read back");
        if leaf.slots.capacity() == 0 {
            leaf.slots.reserve_exact(LEAF_SLOTS_MAX);
            leaf.hints.reserve_exact(LEAF_SLOTS_MAX);
        }
        leaf.count_head(arena, newest, slot.head);
        let end = leaf.slots.len();
        leaf.insert(arena, end, key, slot);
    }
}

/// The shortest key above `left` and not above `right`.
fn separator(left: &[u8], right: &[u8]) -> Arc<[u8]> {
    Arc::from(&right[..right.len().min(common_prefix_len(left, right) + 1)])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::arena::Rev;
    use crate::record::KeyValue;

    fn inserted(keys: impl Iterator<Item = String>) -> (Arena, Index) {
        let (mut arena, mut index) = (Arena::new(None), Index::default());
        for (number, key) in keys.enumerate() {
            let pair = KeyValue { key: key.as_bytes(), ..KeyValue::default() };
            let main = number as i64 + 1;
            let place = index.find(&arena, key.as_bytes());
            let (at, _) = arena.append(Rev { main, sub: 0 }, false, &pair);
            index.push(&arena, place, key.as_bytes(), main, at, None);
        }
        (arena, index)
    }

    /// Every key is found: with the prefix of most, below it, above it, and shorter than it.
    #[test]
    fn keys_without_the_prefix_are_found() {
        let key = |number: usize| match number % 20 {
            0 => format!("/a/{number}"),
            1 => format!("zebra/{number}"),
            _ => format!("/registry/pods/{:06}", number * 7_919 % 40_009),
        };
        let keys =
            || ["/", "/registry/pods"].map(String::from).into_iter().chain((0..40_000).map(key));
        let (arena, index) = inserted(keys());
        assert_eq!(*index.prefix, *b"/registry/pods/0");
        for key in keys() {
            let slot = index.get(&arena, key.as_bytes()).expect("it was inserted");
            assert_eq!(arena.record(slot.head).key(), key.as_bytes());
        }
    }

    /// No starting place changes the result: for keys that are there or not, separators, and leaves
    /// that are gone.
    #[test]
    fn searches_from_any_leaf_agree() {
        let (arena, mut index) =
            inserted((0..3_000).map(|number| format!("{}/{number}", number % 3)));
        for _ in 0..3 {
            let separators = index.branches.iter().map(|branch| branch.separator.to_vec());
            let keys =
                (0..4_000).step_by(7).map(|number| format!("{}/{number}", number % 4).into_bytes());
            for key in keys.chain(separators) {
                for leaf in 0..index.branches.len() + 2 {
                    let near = Place { leaf, slot: 0 };
                    assert_eq!(index.find_near(&arena, &key, near), index.find(&arena, &key));
                }
            }
            index.remove_branch(0);
        }
    }

    /// Keys ascend below one key with another prefix, for example when a prefix is filled: that key
    /// gets a leaf of its own, the others fill theirs, and no search compares more than a few
    /// records.
    #[test]
    fn a_stray_key_does_not_blind_the_hints_of_others() {
        for stray in ["zebra", "aardvark"] {
            let ascending = (0..20_000).map(|number| format!("event/{number:012}"));
            let (arena, index) = inserted(std::iter::once(stray.to_owned()).chain(ascending));
            let leaves = 20_000usize.div_ceil(LEAF_SLOTS_MAX) + 2;
            assert!(
                index.branches.len() <= leaves,
                "{} leaves, not {leaves}",
                index.branches.len()
            );
            for branch in &index.branches {
                let (hints, slots) = (&branch.leaf.hints, &branch.leaf.slots);
                let alike = hints.chunk_by(|one, other| one == other).map(<[u32]>::len).max();
                assert!(alike <= Some(10), "{stray}: {alike:?} of {} look alike", slots.len());
            }
            let alike =
                index.hints[1..].chunk_by(|one, other| one == other).map(<[u64]>::len).max();
            assert!(alike <= Some(2), "{stray}: {alike:?} separators look alike");
            let keys = index
                .slots(index.first(), index.end())
                .map(|(_, slot)| arena.record(slot.head).key());
            assert!(keys.is_sorted());
        }
    }
}
