//! The free space of the files' volume, and the reserve that makes it possible to free more.
//!
//! Freeing space takes space: the kept values of one segment file are written again, and then a
//! snapshot. That much is the *reserve*, and writes are refused when only the reserve is left.
//! Measuring may wait for the disk, so requests are judged by the figures of the last measurement.

use std::io;

use synod_core::space::Room;
use synod_wal::Space;

use crate::options::Options;

/// The state of the volume at its last measurement. All sizes are in bytes.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Volume {
    /// `None` if the size of the volume is unknown or unlimited.
    pub(crate) space: Option<Space>,
    /// The result of `assess` at the last measurement.
    pub(crate) room: Room,
    /// Why the last attempt to seal has failed, if it has.
    pub(crate) failure: Option<io::ErrorKind>,
    /// The estimated size of the next snapshot, without sealed values.
    pub(crate) snapshot_bytes: u64,
    /// The size of the files that a snapshot would free.
    pub(crate) stale_bytes: u64,
    /// The space that reclaiming has used for copies. It comes back when the old segments are
    /// deleted, so it is no reason to refuse writes.
    pub(crate) borrowed_bytes: u64,
    /// The number of deleted segments that were not empty.
    pub(crate) files_deleted: u64,
    /// Whether the last reclaiming has left segments for later.
    pub(crate) is_reclaiming: bool,
    /// Whether a damaged segment could be replaced, if there were more room.
    pub(crate) repair_needs_room: bool,
    /// Whether a peer's state is being written, which is deleted again if it does not fit.
    pub(crate) is_receiving: bool,
    /// Whether a peer's state has arrived without room for a second copy, while files were damaged.
    pub(crate) awaits_state: bool,
}

impl Volume {
    pub(crate) fn free(&self) -> u64 {
        self.space.map_or(u64::MAX, |space| space.free)
    }

    fn total(&self) -> u64 {
        self.space.map_or(u64::MAX, |space| space.total)
    }

    /// Whether the member refuses writes for lack of space.
    pub(crate) fn is_short(&self) -> bool {
        self.room > Room::Ample
    }

    /// Decides how much room is left, while `unsealed_bytes` of values wait in memory.
    pub(crate) fn assess(&self, unsealed_bytes: u64, options: &Options) -> Room {
        if let Some(failure) = self.failure {
            // Sealing fails, and more than twice the usual limit of values has piled up in memory.
            if unsealed_bytes / 2 > options.unsealed_bytes_max {
                return Room::Overflowing;
            }
            // A quota can be exhausted although the volume shows free space.
            if synod_wal::is_full(&failure.into()) {
                return Room::Full;
            }
        }
        let free = self.free();
        // Even small writes stop if no more values can be sealed, or if less than three quarters of
        // the room for a snapshot are left.
        if free < self.floor(options).max(self.snapshot_room() / 4 * 3) {
            return Room::Full;
        }
        let reserve = self.reserve(options);
        let is_in_reserve = free.saturating_add(self.borrowed_bytes) < reserve;
        // The margin keeps a small file from switching writes on and off.
        let is_still_short = self.is_short() && free < reserve + reserve / 8;
        if is_in_reserve || is_still_short { Room::Reserve } else { Room::Ample }
    }

    /// The size at which a segment ends: less on a small volume, so that the reserve is small, too.
    pub(crate) fn segment_bytes(&self, options: &Options) -> u64 {
        options.segment_bytes.min(self.total() / 8)
    }

    /// The free space below which writes are refused: enough for one segment, two runs and a
    /// snapshot. It is at most a quarter of the volume, unless the snapshot alone, with a margin of
    /// an eighth, needs more.
    pub(crate) fn reserve(&self, options: &Options) -> u64 {
        let wanted =
            self.segment_bytes(options) + 2 * options.run_bytes as u64 + self.snapshot_bytes;
        wanted.min(self.total() / 4).max(self.snapshot_room() / 8 * 9)
    }

    /// The space to keep for the next snapshot, which is written beside the last one. Short values
    /// are in every snapshot, so this may be up to half of the volume.
    pub(crate) fn snapshot_room(&self) -> u64 {
        self.snapshot_bytes.min(self.total() / 2)
    }

    /// The part of the reserve that new values never take.
    pub(crate) fn floor(&self, options: &Options) -> u64 {
        self.reserve(options) / 4
    }

    /// The bytes that reclaiming may write, and still leave room for a snapshot, and an eighth of
    /// the free space for the log.
    pub(crate) fn rewritable_bytes(&self) -> u64 {
        // The snapshot may be smaller than its estimate. So if nothing else can free space, a small
        // rewrite is worth an attempt.
        let last_resort =
            if self.is_reclaiming && self.stale_bytes == 0 { self.free() / 4 } else { 0 };
        (self.free() - self.free() / 8).saturating_sub(self.snapshot_bytes).max(last_resort)
    }
}
