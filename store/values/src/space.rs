//! Measures the [volume](crate::volume) of the files, and reports how much room is left.
//!
//! The *reserve* is the space that is kept free to rewrite one segment and to write a snapshot. The
//! volume is *short* when only the reserve is left, or less.

use std::io;

use synod_core::space::SpaceStatus;

use crate::files::Files;
use crate::segment;
use crate::volume::Volume;

/// A gain of fewer bytes is not worth a snapshot.
const SLACK_BYTES: u64 = 64 << 10;

impl Files {
    /// Measures the free space, and returns the updated figures. It may wait for the disk.
    pub(crate) fn measure(&self) -> Volume {
        let space = self.disk.space(segment::PREFIX);
        let unsealed_bytes = self.unsealed_bytes();
        let mut volume = self.volume.lock();
        volume.space = space;
        volume.room = volume.assess(unsealed_bytes, &self.options);
        *volume
    }

    /// Measures the free space, for [`Files::space`].
    /// Returns how many bytes of commands may be applied before the next call.
    pub fn refresh_space(&self) -> u64 {
        // The interval shrinks with the free space, so that a burst of writes cannot use up the
        // reserve between two measurements.
        (self.measure().free() / 32).max(SLACK_BYTES / 4)
    }

    /// The size of the log and of the last snapshot, if a new snapshot should replace them early to
    /// make room; otherwise 0.
    pub(crate) fn crowding_bytes(&self) -> io::Result<u64> {
        let volume = self.measure();
        let Some(space) = volume.space else { return Ok(0) };
        let is_filling = volume.is_short() || space.free < space.total / 2;
        if !self.are_linked() || !is_filling {
            return Ok(0);
        }
        let log = if space.holds_log { synod_wal::log_bytes_on(&*self.disk)? } else { 0 };
        let both = log + synod_wal::snapshot_bytes_on(&*self.disk)?;
        let next_snapshot = volume.snapshot_bytes;
        // The space that the new files would take: the snapshot with a margin of an eighth, and the
        // next log, which preallocates a share of the free space.
        let replacement = next_snapshot + next_snapshot / 8 + space.free / 4;
        let would_relieve = volume.is_short() && both > replacement + SLACK_BYTES;
        let is_log_too_large = log > space.free.max(2 * next_snapshot);
        Ok(if is_log_too_large || would_relieve { both } else { 0 })
    }

    /// Sets the estimated bytes of the next snapshot, without the values that it only names. The
    /// reserve must have room for that snapshot.
    pub fn expect_snapshots_of(&self, bytes: u64) {
        self.volume.lock().snapshot_bytes = bytes;
    }

    /// The state of the volume at its last measurement. Never waits for the disk.
    #[must_use]
    pub fn space(&self) -> SpaceStatus {
        let volume = *self.volume.lock();
        let is_short = volume.is_short();
        // A log on another volume would keep accepting the other members' writes, whose values
        // would pile up in memory here. The alarm makes all members refuse them.
        let is_log_apart = volume.space.is_some_and(|space| !space.holds_log);
        // While there is room, a snapshot should free at least as much as it writes.
        let is_worthwhile = volume.stale_bytes >= volume.snapshot_bytes.max(volume.free() / 16);
        let wants_space =
            is_short || volume.is_reclaiming || volume.repair_needs_room || is_worthwhile;
        SpaceStatus {
            room: volume.room,
            needs_alarm: is_short && is_log_apart && !volume.is_receiving,
            needs_snapshot: wants_space && volume.stale_bytes > 0,
            files_deleted: volume.files_deleted,
        }
    }

    /// Whether the volume has a known size, or an earlier lack of space has left work to do. The
    /// simulator uses it to skip checks of the space on unlimited disks.
    #[must_use]
    pub fn is_limited(&self) -> bool {
        let volume = self.measure();
        volume.space.is_some() || volume.is_short() || volume.is_reclaiming
    }
}
