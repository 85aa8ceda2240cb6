//! A slot of the index: the versions of one key.

use std::sync::Arc;

use crate::arena::{Arena, At, Rev};

/// An older version: its main revision and its record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Version {
    pub(crate) main: i64,
    pub(crate) at: At,
}

/// A key's versions.
///
/// Invariant: `older` ascends, lies before `head`, and is never empty when present.
#[derive(Clone, Debug)]
pub(crate) struct Slot {
    /// The newest version.
    pub(crate) head: At,
    /// The older versions that are kept.
    pub(crate) older: Option<Arc<Vec<Version>>>,
}

/// What trimming did to a slot.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) enum Trimmed {
    /// Nothing.
    #[default]
    Kept,
    /// Some versions were removed.
    Thinned,
    /// All versions were removed: remove the slot, too.
    Emptied,
}

impl Slot {
    pub(crate) fn one(head: At) -> Slot {
        Slot { head, older: None }
    }

    /// The number of versions.
    pub(crate) fn len(&self) -> usize {
        self.older.as_ref().map_or(0, |older| older.len()) + 1
    }

    /// All versions, oldest first.
    pub(crate) fn versions(&self) -> impl Iterator<Item = At> + '_ {
        self.older
            .iter()
            .flat_map(|older| older.iter().map(|version| version.at))
            .chain([self.head])
    }

    /// The newest version at or before a main revision.
    pub(crate) fn version_at(&self, arena: &Arena, main: i64) -> Option<At> {
        if arena.main(self.head) <= main {
            return Some(self.head);
        }
        let older = self.older.as_ref()?;
        let after = older.partition_point(|version| version.main <= main);
        older[..after].last().map(|version| version.at)
    }

    /// The newest version at or before a main revision, if the key existed then.
    pub(crate) fn live_at(&self, arena: &Arena, main: i64) -> Option<At> {
        self.version_at(arena, main).filter(|at| !at.is_tombstone())
    }

    /// The newest version before a full revision, and the number of versions before it.
    pub(crate) fn last_before(&self, arena: &Arena, rev: Rev) -> Option<(usize, At)> {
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
        let older = self.older.as_ref().and_then(|older| older.get(number));
        older
            .map(|version| version.main)
            .or_else(|| (number + 1 == self.len()).then(|| arena.main(self.head)))
    }

    /// The number of versions, oldest first, that a compaction at `compacted` removes: all before
    /// the newest at or before it, and that one too if it is a tombstone below it.
    pub(crate) fn doomed(&self, arena: &Arena, compacted: i64) -> usize {
        match &self.older {
            None if !self.head.is_tombstone() => return 0,
            Some(older) if older[0].main > compacted => return 0,
            _ => {}
        }
        let mut doomed = 0;
        let mut last = None;
        for (i, at) in self.versions().enumerate() {
            let main = arena.main(at);
            if main > compacted {
                break;
            }
            doomed = i;
            last = Some((at, main));
        }
        match last {
            Some((at, main)) if at.is_tombstone() && main < compacted => doomed + 1,
            _ => doomed,
        }
    }

    /// Whether the key still has this version.
    pub(crate) fn holds(&self, at: At, main: i64) -> bool {
        self.head == at || self.position(at, main).is_some()
    }

    /// The position of an older version.
    fn position(&self, at: At, main: i64) -> Option<usize> {
        let older = self.older.as_ref()?;
        let from = older.partition_point(|version| version.main < main);
        older[from..]
            .iter()
            .take_while(|version| version.main == main)
            .position(|it| it.at == at)
            .map(|i| from + i)
    }

    /// Updates the reference to a version that was moved in memory.
    pub(crate) fn relocate(&mut self, from: At, to: At, main: i64) {
        if self.head == from {
            self.head = to;
        } else if let Some(position) = self.position(from, main)
            && let Some(older) = &mut self.older
        {
            Arc::make_mut(older)[position].at = to;
        }
    }

    /// Removes the versions that a compaction makes superfluous, and calls `gone` for each.
    pub(crate) fn trim(
        &mut self,
        arena: &Arena,
        compacted: i64,
        mut gone: impl FnMut(At),
    ) -> Trimmed {
        let doomed = self.doomed(arena, compacted);
        if doomed == 0 {
            return Trimmed::Kept;
        }
        self.versions().take(doomed).for_each(&mut gone);
        let Some(older) = &mut self.older else { return Trimmed::Emptied };
        match doomed {
            all if all > older.len() => return Trimmed::Emptied,
            all if all == older.len() => self.older = None,
            some => {
                let older = Arc::make_mut(older);
                older.drain(..some);
                older.shrink_to_fit();
            }
        }
        Trimmed::Thinned
    }
}
