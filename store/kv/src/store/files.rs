//! The store's side of the files that hold its long values: reading them ahead, reclaiming their
//! space, and asking for the snapshot that lets the old files go. No reply depends on any of it.

use std::io;
use std::sync::Arc;

use synod_core::space::Room;
use synod_core::{Command, ReadJob, Wire};
use synod_values::{Files, Pace, Reclaimed, Remainder, Rewritten, Values};

use super::Store;
use crate::mutants::Mutant;
use crate::op::Op;
use crate::operands::Operands;
use crate::prefetched::Prefetched;
use crate::view::View;

/// Compactions must have removed this much, and twice what a snapshot writes, before they are a
/// reason for one.
const STALE_BYTES_MIN: u64 = 32 << 20;

/// Bytes of commands between two measurements of the free disk space.
const UNMEASURED_BYTES_MAX: u64 = 16 << 20;

/// About what a snapshot takes for a run or a lease, and so many times that for all the rest.
const ENTRY_BYTES: usize = 16;
const SNAPSHOT_ENTRIES_MIN: usize = 16;

/// Checks for work, of which a server makes two a second, between two failed attempts to reclaim
/// space.
const RECLAIM_PAUSE_MAX: u32 = 64;

/// What compactions have left to do.
#[derive(Debug, Default)]
pub(super) struct Upkeep {
    pub(super) is_reclaim_due: bool,
    /// The size of the versions that were removed since a snapshot was last asked for.
    pub(super) stale_bytes: u64,
    /// Bytes of commands until the volume is measured again.
    pub(super) unmeasured_bytes_left: u64,
    pub(super) wants_snapshot: bool,
    pub(super) rounds: Rounds,
}

/// Decides when reclaiming continues without another compaction.
#[derive(Debug, Default)]
pub(super) struct Rounds {
    remainder: Remainder,
    pace: Pace,
    /// The checks to skip after the last failure, and those that were made since.
    pause: u32,
    checks: u32,
    was_short: bool,
}

impl Rounds {
    fn is_due(&mut self, files: &Files) -> bool {
        let is_short = files.space().room > Room::Ample;
        let has_become_short = !std::mem::replace(&mut self.was_short, is_short) && is_short;
        self.checks = self.checks.saturating_add(1);
        match self.remainder {
            Remainder::None => has_become_short,
            Remainder::Postponed(bytes) => files.can_rewrite(bytes),
            Remainder::Failed => self.checks > self.pause,
        }
    }

    fn finish(&mut self, remainder: Remainder) {
        (self.pace, self.pause) = match remainder {
            Remainder::None => (Pace::AsRoomAllows, 0),
            Remainder::Postponed(_) => (self.pace, 0),
            Remainder::Failed => (Pace::OneFile, (self.pause * 2).clamp(1, RECLAIM_PAUSE_MAX)),
        };
        (self.remainder, self.checks) = (remainder, 0);
    }
}

/// The work of freeing the files' space after a compaction, for another thread.
#[derive(Debug)]
pub struct Reclaim(View, Pace);

impl Reclaim {
    /// Rewrites the files that hold mostly compacted values, for [`Store::reclaimed`]. Waits for
    /// the disk.
    #[must_use]
    pub fn run(self) -> Reclaimed {
        self.0.arena.values.reclaim(self.1, || {
            self.0.stubs().map(|(_, record)| (record.rev(), record.value_len()))
        })
    }
}

impl Store {
    /// Keeps long values in these files. The store must be empty.
    pub fn keep_values_in(&mut self, files: Arc<Files>) {
        assert_eq!(self.size_held(), 0, "the store is empty");
        self.mvcc.view.arena.values = Values::new(Some(files));
    }

    /// The files of its long values.
    #[must_use]
    pub fn files(&self) -> Option<&Arc<Files>> {
        self.mvcc.view.arena.values.files()
    }

    /// Reads the values that a batch compares or keeps, or returns the job that does if they are
    /// cold.
    pub(super) fn prefetch_operands(&mut self, batch: &[Command]) -> Option<ReadJob> {
        self.prefetched = None;
        if !self.view().has_values_on_disk() {
            return None;
        }
        let mut operands = Operands::default();
        let others = batch.iter().filter(|command| Op::plain_put(&command.payload).is_none());
        others
            .flat_map(|command| Op::decode_all(command.payload.clone()))
            .for_each(|op| operands.add(&op));
        if operands.is_empty() {
            return None;
        }
        if let Some(values) = operands.try_read(self.view()) {
            self.prefetched = Some(Arc::new(values.into()));
            return None;
        }
        let (view, values) = (self.freeze_view(), self.prefetched.insert(Arc::default()).clone());
        // A command that needs an unreadable value fails when it is applied.
        Some(Box::new(move || _ = values.set(operands.read(&view).unwrap_or_default())))
    }

    pub(super) fn prefetched(&self) -> &Prefetched {
        self.prefetched.as_ref().and_then(|values| values.get()).unwrap_or(Prefetched::NONE)
    }

    /// Counts an applied command, and measures the volume before a burst of them can take its
    /// reserve.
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

    fn estimate_snapshot(&self) {
        let arena = &self.mvcc.view.arena;
        if let Some(files) = arena.values.files() {
            let entries = arena.values.run_count()
                + self.leases.len()
                + 4 * self.members.len()
                + SNAPSHOT_ENTRIES_MIN;
            files.expect_snapshots_of(
                (arena.bytes_held() + arena.values.open_bytes() + entries * ENTRY_BYTES) as u64,
            );
        }
    }

    /// The work that a compaction has left, once its versions are out of memory. Call it regularly:
    /// the work may take several rounds.
    pub fn take_reclaim(&mut self) -> Option<Reclaim> {
        self.estimate_snapshot();
        if let Some(files) = self.mvcc.view.arena.values.files() {
            self.upkeep.is_reclaim_due |=
                self.upkeep.rounds.is_due(files) && !Mutant::ReclaimsOnce.is_on();
        }
        let is_due = !self.is_scrubbing() && std::mem::take(&mut self.upkeep.is_reclaim_due);
        is_due.then(|| Reclaim(self.mvcc.view.clone(), self.upkeep.rounds.pace))
    }

    /// Takes the result of that work.
    pub fn reclaimed(&mut self, reclaimed: &Reclaimed) {
        let arena = &mut self.mvcc.view.arena;
        arena.values.replace(reclaimed);
        self.upkeep.rounds.finish(reclaimed.remainder);
        let is_linked = arena.values.files().is_some_and(|files| files.are_linked());
        let written = arena.bytes_held() as u64 + if is_linked { 0 } else { arena.values.bytes() };
        if self.upkeep.stale_bytes >= STALE_BYTES_MIN.max(2 * written) {
            (self.upkeep.stale_bytes, self.upkeep.wants_snapshot) = (0, true);
        }
    }

    /// Whether unused files of values may be deleted: not while a repair may find a last copy in
    /// one.
    #[must_use]
    pub fn may_sweep(&self) -> bool {
        self.values().log_need() != synod_core::repair::LogNeed::LastCopy
    }

    /// Its long values.
    #[must_use]
    pub fn values(&self) -> &Values {
        &self.mvcc.view.arena.values
    }

    /// Takes the result of a [repair](crate::repair).
    pub fn repaired(&mut self, rewritten: &Rewritten) {
        self.mvcc.view.arena.values.swap(rewritten);
        // That view still has the damaged run.
        self.frozen = std::sync::Weak::new();
    }

    /// Reads every long value from the disk, and checks it.
    ///
    /// # Errors
    /// For the first block that cannot be read, or is damaged.
    pub fn verify_values(&self) -> io::Result<()> {
        self.mvcc.view.arena.values.verify()
    }
}
