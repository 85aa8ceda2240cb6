//! The marks of the last writes, by which a convergent store decides which of two writes wins.
//!
//! A mark is a write's hybrid logical clock and its origin. `store::convergent` explains why
//! deletions leave marks, too, and why the floor bounds their number.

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
        self.key <= key && (self.range_end == NO_END || key < &self.range_end[..])
    }

    fn contains(&self, other: &DeletedRange) -> bool {
        let reaches = self.range_end == NO_END
            || other.range_end != NO_END && other.range_end <= self.range_end;
        self.key <= other.key && reaches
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
    pub(crate) floor: u64,
    pub(crate) keys: HashMap<Bytes, Mark, FixedState>,
    ages: BTreeSet<(Mark, Bytes)>,
    pub(crate) ranges: Vec<DeletedRange>,
    /// The last write of each member's attributes: one small entry for each member that ever
    /// existed.
    pub(crate) members: BTreeMap<u64, Mark>,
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

    /// The memory of all marks.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
            + self.ranges.iter().map(|range| MARK_BYTES + range.key.len() as u64).sum::<u64>()
    }

    /// The mark of the last write to a key; `None` if it is at or below the floor.
    pub(crate) fn mark(&self, key: &[u8]) -> Option<Mark> {
        let own = self.keys.get(key).copied();
        self.ranges
            .iter()
            .filter(|range| range.covers(key))
            .map(|range| range.mark)
            .chain(own)
            .max()
    }

    /// Whether a write wins against the present state; two writes of one command are ordered by
    /// their place in it.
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

    pub(crate) fn note(&mut self, key: Bytes, mark: Mark) {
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

    pub(crate) fn sweep(&mut self, swept: DeletedRange) {
        if swept.mark.clock > self.floor {
            self.ranges.retain(|older| !(swept.contains(older) && swept.mark >= older.mark));
            self.ranges.push(swept);
        }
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
