//! Measures the [volume](crate::volume) of the files, and reports how much room is left.

use std::io;

use synod_core::space::{Room, SpaceStatus};

use crate::files::Files;
use crate::segment;
use crate::volume::Volume;

impl Files {
    /// Measures the free space.
    pub(crate) fn measure(&self) -> Volume {
        let (space, unsealed) = (self.disk.space(&segment::name(0)), self.unsealed_bytes());
        let mut volume = self.volume.lock();
        volume.space = space;
        let (free, reserve) = (volume.free(), volume.reserve(&self.options));
        volume.room = match volume.failure {
            Some(_) if unsealed / 2 > self.options.unsealed_bytes_max => Room::Overflowing,
            Some(kind) if synod_wal::is_full(&kind.into()) => Room::Full,
            _ if free < volume.floor(&self.options) => Room::Full,
            // The margin keeps a small file from switching writes on and off.
            _ if free.saturating_add(volume.borrowed_bytes) < reserve
                || volume.room > Room::Ample && free < reserve + reserve / 8 =>
            {
                Room::Reserve
            }
            _ => Room::Ample,
        };
        *volume
    }

    /// Measures the free space, for [`Files::space`].
    pub fn refresh_space(&self) {
        self.measure();
    }

    /// The size of the log, if a snapshot should truncate it early to make room.
    pub(crate) fn crowding_log_bytes(&self) -> io::Result<u64> {
        let volume = self.measure();
        if !self.are_linked() || !volume.space.is_some_and(|it| it.holds_log && it.free < it.total / 2) {
            return Ok(0);
        }
        let bytes = synod_wal::log_bytes_on(&*self.disk)?;
        Ok(if bytes > volume.free().max(2 * volume.snapshot_bytes) { bytes } else { 0 })
    }

    /// Sets about how much a snapshot writes besides sealed values, which the reserve must hold.
    pub fn expect_snapshots_of(&self, bytes: u64) {
        self.volume.lock().snapshot_bytes = bytes;
    }

    /// The state of the volume at the last seal or [sweep](Files::sweep). Never waits for the disk.
    #[must_use]
    pub fn space(&self) -> SpaceStatus {
        let volume = *self.volume.lock();
        let is_short = volume.room > Room::Ample;
        let is_worthwhile = volume.stale_bytes >= volume.snapshot_bytes.max(volume.free() / 16);
        SpaceStatus {
            room: volume.room,
            needs_alarm: is_short && !volume.is_receiving && volume.space.is_some_and(|it| !it.holds_log),
            needs_snapshot: volume.stale_bytes > 0 && (is_short || volume.is_reclaiming || is_worthwhile),
            files_deleted: volume.files_deleted,
        }
    }

    /// Whether the volume has a known size, or an earlier lack of space has left work to do.
    #[must_use]
    pub fn is_limited(&self) -> bool {
        let volume = self.measure();
        volume.space.is_some() || volume.room > Room::Ample || volume.is_reclaiming
    }
}
