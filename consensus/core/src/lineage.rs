//! The identity of a history, and a running digest of its commands.
//!
//! A *mark* is a command with a random number. The first one is the history's identity. Every new
//! leader commits another, so two branches of a history differ in their marks, like the timelines
//! of PostgreSQL. A member that has applied more than a peer can therefore tell whether the peer's
//! state is an earlier state of its own, long after the entries in between have left the log.

use std::collections::VecDeque;

use crate::{Command, Index, wire_struct};

/// Leader changes that a history remembers; a member that has missed more is compared by the
/// identity alone.
const MARKS_MAX: usize = 1024;

/// Batches whose digests a member keeps in memory, for peers that lag behind it.
const DIGESTS_MAX: usize = 8192;

/// The running digest after the last command of a batch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DigestAt {
    /// The position of the batch.
    pub at: Index,
    /// The digest of all commands from the first mark on.
    pub digest: u64,
}

/// Where a state is in its history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LineageHead {
    /// The random number of the history's first mark.
    pub identity: u64,
    /// The random number of the last applied mark.
    pub mark: u64,
    /// The position and the digest after the last applied command.
    pub last: DigestAt,
}

/// An applied mark, with its random number and the position of its batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Mark {
    number: u64,
    at: Index,
    /// The position and the digest just before this mark, where the previous mark's stretch of the
    /// history ends.
    previous: DigestAt,
}

/// The part of a [`Lineage`] that is in snapshots; equal on all replicas at one position.
///
/// Invariant: marks ascend by position, and no mark lies after `last.at`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SavedLineage {
    identity: u64,
    marks: Vec<Mark>,
    last: DigestAt,
}

wire_struct!(DigestAt { at, digest });
wire_struct!(LineageHead { identity, mark, last });
wire_struct!(Mark { number, at, previous });
wire_struct!(SavedLineage { identity, marks, last });

/// What a state machine keeps to identify its history. It is empty until the first mark.
#[derive(Debug, Default)]
pub struct Lineage {
    saved: Option<SavedLineage>,
    /// The digests of up to `DIGESTS_MAX` batches before the last one, oldest first. No batch with
    /// commands is skipped.
    recent: VecDeque<DigestAt>,
}

/// Adds a number to a digest. Members of different releases compare their digests, so this function
/// must never change.
fn mix(digest: u64, number: u64) -> u64 {
    (digest.rotate_left(23) ^ number).wrapping_mul(0x9e37_79b9_7f4a_7c15)
}

impl From<Option<SavedLineage>> for Lineage {
    fn from(saved: Option<SavedLineage>) -> Lineage {
        Lineage { saved, recent: VecDeque::new() }
    }
}

impl Lineage {
    /// Adds a command that is not a mark. Its ID stands for its content, because no ID is used
    /// twice.
    #[inline]
    pub fn add_command(&mut self, at: Index, command: &Command) {
        self.add(at, [command.id.origin.0, command.id.number, command.payload.len() as u64]);
    }

    /// Adds a mark. `state` is a digest of the state that every release computes alike, or zero. It
    /// exposes replicas whose states differ, even if they diverged before the first mark.
    pub fn add_mark(&mut self, at: Index, number: u64, state: u64) {
        let founded = || SavedLineage {
            identity: number,
            marks: Vec::new(),
            last: DigestAt { at, digest: 0 },
        };
        let saved = self.saved.get_or_insert_with(founded);
        if saved.marks.len() >= MARKS_MAX {
            saved.marks.remove(0);
        }
        saved.marks.push(Mark { number, at, previous: saved.last });
        self.add(at, [number, state, 0]);
    }

    /// Mixes a command's numbers into the digest. The first command of a batch also stores the
    /// previous batch's digest.
    #[inline]
    fn add(&mut self, at: Index, numbers: [u64; 3]) {
        let Some(SavedLineage { last, .. }) = &mut self.saved else { return };
        if last.at != at {
            if self.recent.len() == DIGESTS_MAX {
                self.recent.pop_front();
            }
            self.recent.push_back(*last);
        }
        *last = DigestAt { at, digest: numbers.into_iter().fold(mix(last.digest, at.0), mix) };
    }

    /// What a snapshot must hold.
    #[must_use]
    pub fn saved(&self) -> Option<&SavedLineage> {
        self.saved.as_ref()
    }

    /// Where the state is; `None` before the first mark. Meaningful between two batches.
    #[must_use]
    pub fn head(&self) -> Option<LineageHead> {
        let saved = self.saved.as_ref()?;
        Some(LineageHead {
            identity: saved.identity,
            mark: saved.marks.last()?.number,
            last: saved.last,
        })
    }

    /// Whether the mark with this number is among the last `MARKS_MAX` applied marks.
    #[must_use]
    pub fn has_mark(&self, number: u64) -> bool {
        self.saved
            .as_ref()
            .is_some_and(|saved| saved.marks.iter().rev().any(|mark| mark.number == number))
    }

    /// Whether `other` is certainly on another history or another branch. False proves nothing: of
    /// two branches, only the member that has applied at least as much can see the difference.
    #[must_use]
    pub fn contradicts(&self, other: &LineageHead) -> bool {
        let Some(own) = &self.saved else { return false };
        if own.identity != other.identity {
            return true;
        }
        let theirs = other.last;
        // The peer is ahead, so only the peer can compare.
        if theirs.at > own.last.at {
            return false;
        }
        let (earlier, later) =
            own.marks.split_at(own.marks.partition_point(|mark| mark.at <= theirs.at));
        // At the peer's position, this history had another mark.
        if earlier.last().is_some_and(|mark| mark.number != other.mark) {
            return true;
        }
        // The peer has not applied the next mark, so it cannot be past the last command before it.
        let end = later.first().map_or(own.last, |next| next.previous);
        if theirs.at >= end.at {
            return theirs != end;
        }
        match self.recent.binary_search_by_key(&theirs.at, |known| known.at) {
            Ok(place) => self.recent[place] != theirs,
            // This history has no commands at that position, unless it is too old to be remembered.
            Err(place) => place > 0,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{CommandId, NodeId, Rng, Wire};

    /// Continues a history by random batches, some empty and some with a mark; returns the head
    /// after each.
    fn extend(
        lineage: &mut Lineage,
        batches: std::ops::Range<u64>,
        rng: &mut Rng,
    ) -> Vec<LineageHead> {
        let batch = |at| {
            for _ in 0..rng.below(3) {
                let id = CommandId { origin: NodeId(1), number: rng.next_u64() };
                match rng.below(8) {
                    0 => lineage.add_mark(Index(at), id.number, 0),
                    _ => lineage.add_command(Index(at), &Command { id, payload: "x".into() }),
                }
            }
            lineage.head()
        };
        batches.filter_map(batch).collect()
    }

    fn through_a_snapshot(lineage: &Lineage) -> Lineage {
        lineage.saved().map(|saved| SavedLineage::decode_all(saved.to_bytes()).unwrap()).into()
    }

    /// No state contradicts an earlier one, also beyond both limits and after a snapshot.
    #[test]
    fn a_history_never_contradicts_itself() {
        let mut lineage = Lineage::default();
        let heads = extend(&mut lineage, 1..20_000, &mut Rng::new(1));
        assert_eq!(
            (lineage.recent.len(), lineage.saved().unwrap().marks.len()),
            (DIGESTS_MAX, MARKS_MAX)
        );
        let restored = through_a_snapshot(&lineage);
        assert!(heads.iter().all(|head| !lineage.contradicts(head) && !restored.contradicts(head)));
    }

    /// A branch is found from memory, and after a snapshot by the mark of the leader that continued
    /// without it.
    #[test]
    fn a_branch_is_found() {
        for seed in 0..200 {
            let (mut rng, mut main) = (Rng::new(seed), Lineage::default());
            main.add_mark(Index(1), 7, 0);
            extend(&mut main, 2..50, &mut rng);
            let (common, mut branch) = (main.head().unwrap(), through_a_snapshot(&main));
            let has_mark = seed % 2 == 0;
            if has_mark {
                main.add_mark(Index(50), 8, 0);
            }
            extend(&mut main, 51..200, &mut rng);
            let main = if has_mark { through_a_snapshot(&main) } else { main };
            for head in extend(&mut branch, 50..100, &mut rng) {
                assert_eq!(main.contradicts(&head), head != common, "seed {seed}");
            }
        }
    }

    /// Another first mark, or another state at the same one, is another history.
    #[test]
    fn the_identity_and_the_state_count() {
        let founded = |number, state| {
            let mut lineage = Lineage::default();
            lineage.add_mark(Index(3), number, state);
            lineage
        };
        let differs =
            |(number, state)| founded(1, 1).contradicts(&founded(number, state).head().unwrap());
        assert_eq!([(1, 1), (2, 1), (1, 2)].map(differs), [false, true, true]);
    }
}
