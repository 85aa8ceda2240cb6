//! The free space of the files' volume, and the reserve that makes it possible to free more.
//!
//! Freeing space takes space: the kept values of one segment are written again, and then a
//! snapshot. So writes are refused while that much is left. Only threads that may wait for the disk
//! measure; all others use the last figures.

use std::io;

use synod_core::space::Room;
use synod_wal::Space;

use crate::options::Options;

/// The last figures.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Volume {
    pub(crate) space: Option<Space>,
    pub(crate) room: Room,
    /// Why the last attempt to seal has failed, if it has.
    pub(crate) failure: Option<io::ErrorKind>,
    /// About what a snapshot writes, without sealed values.
    pub(crate) snapshot_bytes: u64,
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
            .max(self.snapshot_room() / 8 * 9)
    }

    /// A state of short values may need half of the volume, for its next snapshot beside the last
    /// one.
    pub(crate) fn snapshot_room(&self) -> u64 {
        self.snapshot_bytes.min(self.total() / 2)
    }

    /// The part of the reserve that new values never take.
    pub(crate) fn floor(&self, options: &Options) -> u64 {
        self.reserve(options) / 4
    }

    /// What reclaiming may write, and still leave room for a snapshot and a segment of the log.
    pub(crate) fn rewritable_bytes(&self) -> u64 {
        // The snapshot's size is an upper bound. If nothing else can free space, it is worth an
        // attempt.
        let last_resort =
            if self.is_reclaiming && self.stale_bytes == 0 { self.free() / 4 } else { 0 };
        (self.free() - self.free() / 8).saturating_sub(self.snapshot_bytes).max(last_resort)
    }
}
