//! The free space of the files' volume, and the reserve that makes it possible to free more.
//!
//! Freeing space takes space: the kept values of one segment are written again, and then a snapshot. So writes are
//! refused while that much is left. Only threads that may wait for the disk measure; all others use the last figures.

use std::io;

use synod_core::space::{Room, SpaceStatus};
use synod_wal::Space;

use crate::files::{Files, Options};
use crate::segment;

/// The last figures.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Volume {
    pub(crate) space: Option<Space>,
    pub(crate) room: Room,
    /// Why the last attempt to seal has failed, if it has.
    pub(crate) failure: Option<io::ErrorKind>,
    /// About what a snapshot writes, without sealed values.
    snapshot_bytes: u64,
    /// The size of the files that a snapshot would free.
    pub(crate) stale_bytes: u64,
    /// What reclaiming has written and will soon get back, which is no reason to refuse writes.
    pub(crate) borrowed_bytes: u64,
    pub(crate) files_deleted: u64,
    /// Whether the last reclaiming has left segments for later.
    pub(crate) is_reclaiming: bool,
    /// Whether a peer's state is being written, which is deleted again if it does not fit.
    pub(crate) is_receiving: bool,
}

impl Volume {
    pub(crate) fn free(&self) -> u64 {
        self.space.map_or(u64::MAX, |space| space.free)
    }

    fn total(&self) -> u64 {
        self.space.map_or(u64::MAX, |space| space.total)
    }

    /// The size at which a segment ends: less on a small volume, so that the reserve is small, too.
    pub(crate) fn segment_bytes(&self, options: &Options) -> u64 {
        options.segment_bytes.min(self.total() / 8)
    }

    pub(crate) fn reserve(&self, options: &Options) -> u64 {
        (self.segment_bytes(options) + 2 * options.run_bytes as u64 + self.snapshot_bytes)
            .min(self.total() / 4)
    }

    /// The part of the reserve that new values never take.
    pub(crate) fn floor(&self, options: &Options) -> u64 {
        self.reserve(options) / 4
    }

    /// What reclaiming may write, and still leave room for a snapshot and a segment of the log.
    pub(crate) fn rewritable_bytes(&self) -> u64 {
        // The snapshot's size is an upper bound. If nothing else can free space, it is worth an attempt.
        let last_resort = if self.is_reclaiming && self.stale_bytes == 0 { self.free() / 4 } else { 0 };
        (self.free() - self.free() / 8).saturating_sub(self.snapshot_bytes).max(last_resort)
    }
}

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
