//! Measures the [volume](crate::volume) of the files, and reports how much room is left.

use std::io;

use synod_core::space::{Room, SpaceStatus};

use crate::files::Files;
use crate::segment;
use crate::volume::Volume;

/// Less than this is not worth a snapshot.
const SLACK_BYTES: u64 = 64 << 10;

impl Files {
    /// Measures the free space.
    pub(crate) fn measure(&self) -> Volume {
        let (space, unsealed) = (self.disk.space(segment::PREFIX), self.unsealed_bytes());
        let mut volume = self.volume.lock();
        volume.space = space;
        let (free, reserve) = (volume.free(), volume.reserve(&self.options));
        volume.room = match volume.failure {
            Some(_) if unsealed / 2 > self.options.unsealed_bytes_max => Room::Overflowing,
            Some(kind) if synod_wal::is_full(&kind.into()) => Room::Full,
            _ if free < volume.floor(&self.options).max(volume.snapshot_room() / 4 * 3) => {
                Room::Full
            }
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
    /// Returns how many bytes of commands may be applied before the next call.
    pub fn refresh_space(&self) -> u64 {
        (self.measure().free() / 32).max(SLACK_BYTES / 4)
    }

    /// The size of the log and of the last snapshot, if a new snapshot should replace them early to
    /// make room.
    pub(crate) fn crowding_bytes(&self) -> io::Result<u64> {
        let volume = self.measure();
        let (is_short, free, next) =
            (volume.room > Room::Ample, volume.free(), volume.snapshot_bytes);
        let Some(space) =
            volume.space.filter(|it| self.are_linked() && (is_short || it.free < it.total / 2))
        else {
            return Ok(0);
        };
        let log = if space.holds_log { synod_wal::log_bytes_on(&*self.disk)? } else { 0 };
        let both = log + synod_wal::snapshot_bytes_on(&*self.disk)?;
        // The next log preallocates a share of the free space.
        let would_shrink = both > next + next / 8 + free / 4 + SLACK_BYTES;
        Ok(if log > free.max(2 * next) || is_short && would_shrink { both } else { 0 })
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
            needs_alarm: is_short
                && !volume.is_receiving
                && volume.space.is_some_and(|it| !it.holds_log),
            needs_snapshot: volume.stale_bytes > 0
                && (is_short || volume.is_reclaiming || is_worthwhile),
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
