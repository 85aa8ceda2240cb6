//! A slot of the index: the versions of one key.

use std::sync::Arc;

use crate::arena::{Arena, RecordRef, Rev};

/// An older version: its main revision and its record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Version {
    pub(crate) main: i64,
    pub(crate) at: RecordRef,
}

/// A key's versions.
///
/// Invariant: `older` ascends, lies before `head`, and is never empty when present.
#[derive(Clone, Debug)]
pub(crate) struct Slot {
    /// The newest version.
    pub(crate) head: RecordRef,
    /// The older versions that are kept.
    pub(crate) older: Option<Arc<Vec<Version>>>,
}

/// What trimming did to a slot.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) enum TrimOutcome {
    /// No version was removed.
    #[default]
    Kept,
    /// Some versions were removed.
    Thinned,
    /// All versions were removed: remove the slot, too.
    Emptied,
}

impl Slot {
    pub(crate) fn one(head: RecordRef) -> Slot {
        Slot { head, older: None }
    }

    /// The number of versions.
    pub(crate) fn len(&self) -> usize {
        self.older.as_ref().map_or(0, |older| older.len()) + 1
    }

    /// All versions, oldest first.
    pub(crate) fn versions(&self) -> impl Iterator<Item = RecordRef> + '_ {
        self.older
            .iter()
            .flat_map(|older| older.iter().map(|version| version.at))
            .chain([self.head])
    }

    /// The versions that a compaction at `compacted` keeps, oldest first. The others stay in the
    /// slot until they are scrubbed.
    pub(crate) fn kept_versions(
        &self,
        arena: &Arena,
        compacted: i64,
    ) -> impl Iterator<Item = RecordRef> {
        self.versions().skip(self.compacted_count(arena, compacted))
    }

    /// The newest version, unless it is a tombstone.
    #[inline]
    pub(crate) fn live_head(&self) -> Option<RecordRef> {
        if self.head.is_tombstone() { None } else { Some(self.head) }
    }

    /// The newest version at or before a main revision.
    pub(crate) fn version_at(&self, arena: &Arena, main: i64) -> Option<RecordRef> {
        if arena.main(self.head) <= main {
            return Some(self.head);
        }
        let older = self.older.as_ref()?;
        let after = older.partition_point(|version| version.main <= main);
        older[..after].last().map(|version| version.at)
    }

    /// The newest version at or before a main revision, if the key existed then.
    pub(crate) fn live_at(&self, arena: &Arena, main: i64) -> Option<RecordRef> {
        self.version_at(arena, main).filter(|at| !at.is_tombstone())
    }

    /// The newest version before a full revision, and the number of versions before it.
    pub(crate) fn last_before(&self, arena: &Arena, rev: Rev) -> Option<(usize, RecordRef)> {
        if arena.record(self.head).rev() < rev {
            return Some((self.len() - 1, self.head));
        }
        let older = self.older.as_ref()?;
        let number =
            older.partition_point(|version| arena.record(version.at).rev() < rev).checked_sub(1)?;
        Some((number, older[number].at))
    }

    /// The main revision of the version with this number, counted from the oldest.
    pub(crate) fn main_of(&self, arena: &Arena, number: usize) -> Option<i64> {
        if number + 1 == self.len() {
            return Some(arena.main(self.head));
        }
        Some(self.older.as_ref()?.get(number)?.main)
    }

    /// Counts the oldest versions that a compaction at `compacted` removes.
    ///
    /// As in etcd, the version that is current at `compacted` stays, because that revision is still
    /// readable. If that version is a tombstone, it stays only if it was written exactly at
    /// `compacted`: a watch from there must report the deletion.
    pub(crate) fn compacted_count(&self, arena: &Arena, compacted: i64) -> usize {
        // The common cases need no record.
        match &self.older {
            None if !self.head.is_tombstone() => return 0,
            Some(older) if older[0].main > compacted => return 0,
            _ => {}
        }
        let older = self.older.as_ref().map_or(&[][..], |older| older);
        let head = Version { main: arena.main(self.head), at: self.head };
        let (removed, current) = if head.main <= compacted {
            (older.len(), head)
        } else {
            let after = older.partition_point(|version| version.main <= compacted);
            let Some(number) = after.checked_sub(1) else { return 0 };
            (number, older[number])
        };
        if current.at.is_tombstone() && current.main < compacted { removed + 1 } else { removed }
    }

    /// Whether the key still has the version `at`, whose main revision is `main`.
    pub(crate) fn holds(&self, at: RecordRef, main: i64) -> bool {
        self.head == at || self.position(at, main).is_some()
    }

    /// The position of a version in `older`. One write can change a key twice, so `main` alone does
    /// not identify the version.
    fn position(&self, at: RecordRef, main: i64) -> Option<usize> {
        let older = self.older.as_ref()?;
        let from = older.partition_point(|version| version.main < main);
        let mut same_write = older[from..].iter().take_while(|version| version.main == main);
        Some(from + same_write.position(|version| version.at == at)?)
    }

    /// Updates the reference to a version that was moved in memory.
    pub(crate) fn relocate(&mut self, from: RecordRef, to: RecordRef, main: i64) {
        if self.head == from {
            self.head = to;
        } else if let Some(position) = self.position(from, main)
            && let Some(older) = &mut self.older
        {
            Arc::make_mut(older)[position].at = to;
        }
    }

    /// Removes the versions that a compaction makes superfluous, but only the oldest `limit`, and
    /// calls `gone` for each.
    pub(crate) fn trim(
        &mut self,
        arena: &Arena,
        compacted: i64,
        limit: usize,
        mut gone: impl FnMut(RecordRef),
    ) -> TrimOutcome {
        let superfluous = self.compacted_count(arena, compacted);
        let removed = superfluous.min(limit);
        if removed == 0 {
            return TrimOutcome::Kept;
        }
        self.versions().take(removed).for_each(&mut gone);
        let Some(older) = &mut self.older else { return TrimOutcome::Emptied };
        if removed > older.len() {
            return TrimOutcome::Emptied;
        }
        if removed == older.len() {
            self.older = None;
        } else {
            let older = Arc::make_mut(older);
            older.drain(..removed);
            if removed == superfluous {
                older.shrink_to_fit();
            }
        }
        TrimOutcome::Thinned
    }
}
