//! The snapshots of a data directory: write one, receive one from a peer, open one.
//!
//! `snapshot_file.rs` describes the format.

use std::sync::Arc;

use synod_core::Index;

use crate::disk::Disk;
use crate::error::LogError;
use crate::names;
use crate::snapshot_file::{SNAPSHOT_BYTES_MAX, SnapshotFile};
use crate::snapshot_writer::{Incoming, SnapshotWriter};

/// The snapshots of one data directory. Cheap to clone and to use on another thread.
#[derive(Clone)]
pub struct Snapshots {
    disk: Arc<dyn Disk>,
    cluster: u64,
}

impl Snapshots {
    /// The snapshots in `disk`, of this cluster.
    pub(crate) fn new(disk: Arc<dyn Disk>, cluster: u64) -> Snapshots {
        Snapshots { disk, cluster }
    }

    /// Starts writing the state after the delivery at `at`.
    ///
    /// # Errors
    /// [`LogError::NoSpace`], or [`LogError::Io`] if the file cannot be created.
    pub fn create(&self, at: Index) -> Result<SnapshotWriter, LogError> {
        let name = format!("{}{}", names::snapshot(at), names::TEMPORARY);
        SnapshotWriter::new(&self.disk, self.cluster, at, name)
    }

    /// Starts receiving a peer's snapshot of `total` bytes. An earlier partial snapshot at the same
    /// index is deleted.
    ///
    /// # Errors
    /// As [`Snapshots::create`]; [`LogError::TooLarge`] for more than [`SNAPSHOT_BYTES_MAX`].
    pub fn receive(&self, at: Index, total: u64) -> Result<Incoming, LogError> {
        if total > SNAPSHOT_BYTES_MAX {
            return Err(LogError::TooLarge {
                what: "a snapshot",
                bytes: total,
                max: SNAPSHOT_BYTES_MAX,
            });
        }
        let name = names::incoming(at);
        let writer = SnapshotWriter::new(&self.disk, self.cluster, at, name.clone())?;
        // An attempt that cannot succeed would fill the volume, and make other writes fail.
        if self.disk.space(&name).is_some_and(|space| space.free < total) {
            return Err(LogError::NoSpace { file: self.disk.path(&name), bytes: total });
        }
        Ok(Incoming::new(writer, total))
    }

    /// Deletes the snapshot at `at`. The log's checkpoint must not name it.
    ///
    /// # Errors
    /// If it cannot be deleted.
    pub fn remove(&self, at: Index) -> std::io::Result<()> {
        let _freed_afterwards = self.disk.retire(&names::snapshot(at));
        self.disk.remove(&names::snapshot(at))
    }

    /// Opens the snapshot at `at`.
    ///
    /// # Errors
    /// If there is none, or it is incomplete, or belongs to another cluster.
    pub fn open(&self, at: Index) -> Result<SnapshotFile, LogError> {
        SnapshotFile::open(&self.disk, self.cluster, at)
    }
}
