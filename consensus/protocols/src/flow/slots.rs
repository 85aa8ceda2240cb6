//! The in-memory slots of Paxos: each is an instance of its own, so there may be gaps between them.
//!
//! Everything up to the base has been delivered and dropped. Decisions are tracked elsewhere.

use std::collections::BTreeMap;

use synod_core::Index;

/// The state of one slot.
pub(crate) trait Slot {
    /// The slot's approximate size in memory, in bytes.
    fn bytes(&self) -> usize;
}

/// Slots above `base`; those without any state are not stored.
#[derive(Clone, Hash)]
pub(crate) struct Slots<S> {
    base: Index,
    slots: BTreeMap<Index, S>,
    bytes: usize,
}

impl<S: Slot> Slots<S> {
    /// Creates an empty set of slots above `base`.
    pub(crate) fn new(base: Index) -> Slots<S> {
        Slots { base, slots: BTreeMap::new(), bytes: 0 }
    }

    /// The last slot that is no longer kept.
    pub(crate) fn base(&self) -> Index {
        self.base
    }

    /// The first slot that may be kept.
    pub(crate) fn first(&self) -> Index {
        self.base.next()
    }

    /// The last slot with any state; the base if there is none.
    pub(crate) fn last(&self) -> Index {
        self.slots.last_key_value().map_or(self.base, |(at, _)| *at)
    }

    /// The size of the kept slots, in bytes.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// The state of a slot, if it has any and is kept.
    pub(crate) fn get(&self, at: Index) -> Option<&S> {
        self.slots.get(&at)
    }

    /// The slots from `from` on, in order.
    pub(crate) fn from(&self, from: Index) -> impl Iterator<Item = (Index, &S)> {
        self.slots.range(from..).map(|(at, slot)| (*at, slot))
    }

    /// Replaces the state of a slot above the base.
    pub(crate) fn set(&mut self, at: Index, slot: S) {
        self.check(at);
        self.bytes += slot.bytes();
        if let Some(old) = self.slots.insert(at, slot) {
            self.bytes -= old.bytes();
        }
    }

    /// Changes a slot above the base, and creates it if necessary. The caller must bound `at`, or a
    /// peer could fill memory with distant slots.
    pub(crate) fn update<R>(&mut self, at: Index, change: impl FnOnce(&mut S) -> R) -> R
    where
        S: Default,
    {
        self.check(at);
        let slot = self.slots.entry(at).or_insert_with(|| {
            let slot = S::default();
            self.bytes += slot.bytes();
            slot
        });
        let before = slot.bytes();
        let result = change(slot);
        self.bytes = self.bytes + slot.bytes() - before;
        result
    }

    fn check(&self, at: Index) {
        assert!(at > self.base, "slots up to the base are gone, and nothing changes there: {at:?}");
    }

    /// Drops everything up to `at` from memory.
    pub(crate) fn drop_through(&mut self, at: Index) {
        while let Some(entry) = self.slots.first_entry().filter(|entry| *entry.key() <= at) {
            self.bytes -= entry.remove().bytes();
        }
        self.base = self.base.max(at);
    }

    /// The last slot to drop, up to `limit`, for the rest to fit into `bytes_max`.
    pub(crate) fn surplus(&self, bytes_max: usize, limit: Index) -> Index {
        let mut bytes = self.bytes;
        let mut end = self.base;
        for (at, slot) in &self.slots {
            if bytes <= bytes_max || *at > limit {
                break;
            }
            bytes -= slot.bytes();
            end = *at;
        }
        end
    }
}
