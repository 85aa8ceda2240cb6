//! The store's side of the files that hold its long values: reclaiming their
//! space, and asking for the snapshot after which the old files can be deleted. No reply depends on
//! any of it.

use std::io;
use std::sync::Arc;

use synod_core::space::Room;
use synod_core::{Index, mutant};
use synod_values::{Files, Pace, Reclaimed, Remainder, Rewritten, Values};

use super::Store;
use crate::mutants::Mutant;
use crate::view::View;

/// Compactions must have removed this much, and twice what a snapshot writes, before they are a
/// reason for one.
const STALE_BYTES_MIN: u64 = 32 << 20;

/// A state up to this size is cheaper to send than the log entries that a member keeps in memory
/// for lagging peers, which take up to 16 MiB.
const SMALL_STATE_BYTES: u64 = 2 << 20;

/// Bytes of commands between two measurements of the free disk space.
const UNMEASURED_BYTES_MAX: u64 = 16 << 20;

/// The estimated bytes in a snapshot for one lease, or for one run of long values.
const ENTRY_BYTES: usize = 16;
/// The fixed parts of a snapshot are estimated as this many entries.
const SNAPSHOT_ENTRIES_MIN: usize = 16;

/// Checks for work, of which a server makes two a second, between two failed attempts to reclaim
/// space.
const RECLAIM_PAUSE_MAX: u32 = 64;

/// The disk space that compactions have left to free. It is not replicated.
#[derive(Debug, Default)]
pub(super) struct Upkeep {
    /// Whether to start a [`Reclaim`] once the scrub is done.
    pub(super) is_reclaim_due: bool,
    /// The size of the versions that were removed since a snapshot was last asked for.
    pub(super) stale_bytes: u64,
    /// Bytes of commands until the volume is measured again.
    pub(super) unmeasured_bytes_left: u64,
    /// Whether to ask the replica for a snapshot, because that would free disk space.
    pub(super) wants_snapshot: bool,
    /// The position at which compactions last left a small state. The log up to there is not worth
    /// its memory, and a few small writes a second would take hours to displace it.
    pub(super) emptied_at: Index,
    /// See [`Store::hold_log`].
    pub(super) holds_log: bool,
    pub(super) rounds: Rounds,
}

/// Decides when reclaiming continues without another compaction. A *round* is one `Reclaim`, and a
/// *check* is one call of `take_reclaim`.
#[derive(Debug, Default)]
pub(super) struct Rounds {
    /// What the last round has left undone.
    remainder: Remainder,
    /// How many files the next round may rewrite.
    pace: Pace,
    /// The number of checks to skip after a failed round. It doubles with each failure.
    pause: u32,
    /// The number of checks since the last round.
    checks: u32,
    /// Whether the volume was short of space at the last check.
    was_short: bool,
}

impl Rounds {
    /// Counts a check, and returns whether another round is worth trying.
    fn check(&mut self, files: &Files) -> bool {
        let is_short = files.space().room > Room::Ample;
        let has_become_short = is_short && !self.was_short;
        self.was_short = is_short;
        self.checks = self.checks.saturating_add(1);
        match self.remainder {
            // A lack of space lowers the threshold for rewriting a file, so more files may qualify
            // now.
            Remainder::None => has_become_short,
            Remainder::Postponed(bytes) => files.can_rewrite(bytes),
            Remainder::Failed => self.checks > self.pause,
        }
    }

    /// Plans the next round from the result of the last one.
    fn finish(&mut self, remainder: Remainder) {
        match remainder {
            Remainder::None => {
                self.pace = Pace::AsRoomAllows;
                self.pause = 0;
            }
            Remainder::Postponed(_) => self.pause = 0,
            Remainder::Failed => {
                // A disk quota may leave less room than the volume shows, so try less at a time.
                self.pace = Pace::OneFile;
                self.pause = (self.pause * 2).clamp(1, RECLAIM_PAUSE_MAX);
            }
        }
        self.remainder = remainder;
        self.checks = 0;
    }
}

/// The work of freeing the files' space after a compaction, for another thread.
#[derive(Debug)]
pub struct Reclaim {
    view: View,
    pace: Pace,
}

impl Reclaim {
    /// Rewrites the files that hold mostly compacted values, for [`Store::reclaimed`]. Waits for
    /// the disk.
    #[must_use]
    pub fn run(self) -> Reclaimed {
        let kept_values =
            || self.view.stubs().map(|(_, record)| (record.rev(), record.value_len()));
        self.view.arena.values.reclaim(self.pace, kept_values)
    }
}

impl Store {
    /// Keeps long values in these files. The store must be empty.
    pub fn keep_values_in(&mut self, files: Arc<Files>) {
        assert_eq!(self.size_held(), 0, "the store is empty");
        self.mvcc.view.arena.values = Values::new(Some(files));
    }

    /// The files of the store's long values, or `None` if all values are in memory.
    #[must_use]
    pub fn files(&self) -> Option<&Arc<Files>> {
        self.mvcc.view.arena.values.files()
    }

    /// Counts an applied command of `bytes` bytes. Measures the free disk space often enough that a
    /// burst of commands cannot use up the reserve unnoticed.
    #[inline]
    pub(super) fn count_logged(&mut self, bytes: usize) {
        self.upkeep.unmeasured_bytes_left =
            self.upkeep.unmeasured_bytes_left.saturating_sub(bytes as u64);
        if self.upkeep.unmeasured_bytes_left == 0 {
            self.estimate_snapshot();
            let allowed = self.files().map_or(u64::MAX, |files| files.refresh_space());
            self.upkeep.unmeasured_bytes_left = allowed.min(UNMEASURED_BYTES_MAX);
        }
    }

    /// Reports the likely size of a snapshot to the files, whose reserve of disk space must hold
    /// one.
    fn estimate_snapshot(&self) {
        let arena = &self.mvcc.view.arena;
        if let Some(files) = arena.values.files() {
            // A member, with its name and URLs, is estimated as four entries, and a block as half.
            let entries = arena.values.run_count()
                + arena.values.short_block_count() / 2
                + self.leases.len()
                + 4 * self.members.len()
                + SNAPSHOT_ENTRIES_MIN;
            // No snapshot has dead records. Room that was kept for them would be missing in a repair.
            let record_bytes = arena.bytes_held().saturating_sub(self.scrub.dead_bytes());
            let bytes = record_bytes + arena.values.open_bytes() + entries * ENTRY_BYTES;
            files.expect_snapshots_of(bytes as u64);
        }
    }

    /// The work that a compaction has left, once its versions are out of memory. Call it regularly:
    /// the work may take several rounds.
    pub fn take_reclaim(&mut self) -> Option<Reclaim> {
        self.estimate_snapshot();
        if let Some(files) = self.mvcc.view.arena.values.files() {
            let needs_another_round = self.upkeep.rounds.check(files);
            mutant!(ReclaimsOnce => let needs_another_round = false);
            self.upkeep.is_reclaim_due |= needs_another_round;
        }
        // Until the scrub is done, the index still has compacted versions, and their values would
        // be kept.
        if self.is_scrubbing() || !self.upkeep.is_reclaim_due {
            return None;
        }
        self.upkeep.is_reclaim_due = false;
        Some(Reclaim { view: self.mvcc.view.clone(), pace: self.upkeep.rounds.pace })
    }

    /// Switches to the files that a [`Reclaim`] has written. The last snapshot and the log still
    /// hold the compacted data, so this asks for a new snapshot if that frees much more than it
    /// writes.
    pub fn reclaimed(&mut self, reclaimed: &Reclaimed) {
        let arena = &mut self.mvcc.view.arena;
        let is_taken = arena.values.replace(reclaimed);
        // A repair has replaced a run meanwhile, so the round is repeated.
        self.upkeep.is_reclaim_due |= !is_taken;
        self.upkeep.rounds.finish(reclaimed.remainder);
        let is_linked = arena.values.files().is_some_and(|files| files.are_linked());
        let value_bytes = if is_linked { 0 } else { arena.values.bytes() };
        let snapshot_bytes = arena.bytes_held() as u64 + value_bytes;
        if self.upkeep.stale_bytes >= STALE_BYTES_MIN.max(2 * snapshot_bytes) {
            self.upkeep.stale_bytes = 0;
            self.upkeep.wants_snapshot = true;
            if arena.bytes_held() as u64 + arena.values.bytes() <= SMALL_STATE_BYTES {
                self.upkeep.emptied_at = self.applied;
            }
        }
    }

    /// Whether unused files of values may be deleted: not while a repair may find a last copy in
    /// one.
    #[must_use]
    pub fn may_sweep(&self) -> bool {
        self.values().log_need() != synod_core::repair::LogNeed::LastCopy
    }

    /// The values that are too long to be stored in their records.
    #[must_use]
    pub fn values(&self) -> &Values {
        &self.mvcc.view.arena.values
    }

    /// Takes the result of a [repair](crate::repair).
    pub fn repaired(&mut self, rewritten: &Rewritten) {
        self.mvcc.view.arena.values.swap(rewritten);
        // The cached view still refers to the damaged file, although its revision may be current.
        self.frozen = std::sync::Weak::new();
    }

    /// Keeps snapshots from replacing the log, while a repair may still come back to values that it
    /// has left in remnants.
    pub(crate) fn hold_log(&mut self, is_held: bool) {
        self.upkeep.holds_log = is_held;
    }

    /// Reads every long value from the disk, and checks it.
    ///
    /// # Errors
    /// For the first block that cannot be read, or is damaged.
    pub fn verify_values(&self) -> io::Result<()> {
        self.mvcc.view.arena.values.verify()
    }
}
