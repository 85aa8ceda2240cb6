//! The marks of the last writes, by which a convergent store decides which of two writes wins.
//!
//! Under causal broadcast, replicas apply concurrent writes in different orders. A *mark* is a
//! write's hybrid logical clock and its origin, and the greater mark wins. Deletions leave marks,
//! too, or an older put that arrives later would restore the key. See `store::convergent`.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use synod_core::{NodeId, Stamp, Vector};

use crate::interval::{Interval, NO_END};

/// The clock and origin of a write, which decide which of two writes is the last.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Mark {
    pub(crate) clock: u64,
    pub(crate) origin: NodeId,
}

impl Mark {
    pub(crate) fn of(stamp: &Stamp) -> Mark {
        Mark { clock: stamp.clock, origin: stamp.origin }
    }
}

/// A range that was deleted as a whole.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct DeletedRange {
    pub(crate) key: Bytes,
    pub(crate) range_end: Bytes,
    pub(crate) mark: Mark,
}

impl DeletedRange {
    fn covers(&self, key: &[u8]) -> bool {
        if key < &self.key[..] {
            return false;
        }
        self.range_end == NO_END || key < &self.range_end[..]
    }

    fn contains(&self, other: &DeletedRange) -> bool {
        let ends_no_earlier = match (&self.range_end[..], &other.range_end[..]) {
            (NO_END, _) => true,
            (_, NO_END) => false,
            (end, other_end) => end >= other_end,
        };
        self.key <= other.key && ends_no_earlier
    }
}

/// The state of a convergent store in addition to its keys.
///
/// Invariant: every mark in `keys` and `ranges` has a clock above `floor`, and `ages` holds exactly
/// those of `keys`.
#[derive(Clone, Debug)]
pub(crate) struct Convergent {
    /// The replica whose history this is.
    pub(crate) node: NodeId,
    /// The number of deliveries of each origin.
    pub(crate) vector: Vector,
    /// The number of delivered commands of each origin; with the first revision they add up to the
    /// store's revision.
    pub(crate) commands: Vector,
    /// A clock that every future delivery exceeds.
    pub(crate) floor: u64,
    /// The last put or deletion of each recently written key.
    pub(crate) keys: HashMap<Bytes, Mark, FixedState>,
    /// The same marks, oldest first, to drop them as the floor rises.
    ages: BTreeSet<(Mark, Bytes)>,
    /// The recent deletions of ranges.
    pub(crate) ranges: Vec<DeletedRange>,
    /// The last write of each member's attributes: one small entry for each member that ever
    /// existed.
    pub(crate) members: BTreeMap<u64, Mark>,
    /// The estimated memory of `keys` and `ages`.
    bytes: u64,
}

/// The rough memory of a mark: two entries that share the key.
const MARK_BYTES: u64 = 128;

impl Convergent {
    pub(crate) fn new(node: NodeId) -> Convergent {
        Convergent {
            node,
            vector: Vector::default(),
            commands: Vector::default(),
            floor: 0,
            keys: HashMap::default(),
            ages: BTreeSet::new(),
            ranges: Vec::new(),
            members: BTreeMap::new(),
            bytes: 0,
        }
    }

    /// The estimated bytes of the marks of keys and ranges, which count against the quota.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
            + self.ranges.iter().map(|range| MARK_BYTES + range.key.len() as u64).sum::<u64>()
    }

    /// The mark of the last write to a key, deletions of ranges included. `None` if the key was not
    /// written above the floor.
    pub(crate) fn mark(&self, key: &[u8]) -> Option<Mark> {
        let own = self.keys.get(key).copied();
        self.ranges
            .iter()
            .filter(|range| range.covers(key))
            .map(|range| range.mark)
            .chain(own)
            .max()
    }

    /// Whether a write wins against the last write of its key. Equal marks come from one
    /// transaction, whose later operation must win.
    pub(crate) fn wins(&self, key: &[u8], mark: Mark) -> bool {
        self.mark(key).is_none_or(|known| mark >= known)
    }

    /// Whether a write wins against the present state of every key in an interval.
    pub(crate) fn wins_all(&self, keys: &Interval, mark: Mark) -> bool {
        let mut later = self.ages.iter().rev().take_while(|(known, _)| *known > mark);
        let overlaps =
            |range: &DeletedRange| keys.overlaps(&Interval::of(&range.key, &range.range_end));
        !later.any(|(_, key)| keys.contains(key))
            && !self.ranges.iter().any(|range| range.mark > mark && overlaps(range))
    }

    /// Records the last write of a key. A mark at or below the floor is not needed: every future
    /// write wins against it.
    pub(crate) fn mark_key(&mut self, key: Bytes, mark: Mark) {
        if mark.clock <= self.floor {
            return;
        }
        if let Some(before) = self.keys.insert(key.clone(), mark) {
            self.ages.remove(&(before, key.clone()));
        } else {
            self.bytes += MARK_BYTES + key.len() as u64;
        }
        self.ages.insert((mark, key));
    }

    /// Records the deletion of a range, and drops the earlier ranges that it contains.
    pub(crate) fn mark_range(&mut self, deleted: DeletedRange) {
        if deleted.mark.clock <= self.floor {
            return;
        }
        self.ranges.retain(|known| known.mark > deleted.mark || !deleted.contains(known));
        self.ranges.push(deleted);
    }

    /// Raises the floor: no write at or below this clock can arrive any more.
    pub(crate) fn raise_floor(&mut self, floor: u64) {
        if floor <= self.floor {
            return;
        }
        self.floor = floor;
        while let Some((mark, key)) = self.ages.pop_first() {
            if mark.clock > floor {
                self.ages.insert((mark, key));
                break;
            }
            self.bytes -= MARK_BYTES + key.len() as u64;
            self.keys.remove(&key);
        }
        self.ranges.retain(|range| range.mark.clock > floor);
    }
}
