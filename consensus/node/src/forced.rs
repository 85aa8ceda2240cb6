//! The file `forced` of a data directory: what a member remembers of a forced recovery.
//!
//! It has the format of the [other small files](crate::run_files), and exists only after a start
//! that asked to force a new cluster.

use std::io;

use synod_core::{NodeId, Wire, wire_struct};
use synod_wal::Disk;

use crate::run_files;

const FORCED: &str = "forced";

/// The content of the file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ForcedRecovery {
    /// Whether the last start asked to force a new cluster.
    pub is_requested: bool,
    /// The members that the last recovery has dropped. Their tombstones come later, and after a
    /// restart they count only once the log is applied. The old members must be refused at once.
    pub(crate) dropped: Vec<NodeId>,
}

wire_struct!(ForcedRecovery { is_requested, dropped });

impl ForcedRecovery {
    /// Reads the file. If it is damaged, the last start counts as forced: ignoring a request to
    /// force loses no data.
    #[must_use]
    pub fn read(disk: &dyn Disk) -> ForcedRecovery {
        run_files::read(disk, FORCED, 0).unwrap_or_else(|| ForcedRecovery {
            is_requested: disk.open(FORCED).is_ok(),
            dropped: Vec::new(),
        })
    }

    /// Whether the last recovery has left other members behind.
    #[must_use]
    pub fn has_dropped_members(&self) -> bool {
        !self.dropped.is_empty()
    }

    /// Records whether a start that forces nothing has asked to. This must precede the opening of
    /// the log, so that even a start that fails there makes the next request a new request.
    ///
    /// # Errors
    /// If the file must change, and cannot be written.
    pub fn note_request(disk: &dyn Disk, is_requested: bool) -> io::Result<()> {
        let stored = ForcedRecovery::read(disk);
        if stored.is_requested == is_requested {
            return Ok(());
        }
        ForcedRecovery { is_requested, ..stored }.write(disk)
    }

    pub(crate) fn write(&self, disk: &dyn Disk) -> io::Result<()> {
        run_files::replace(disk, FORCED, &run_files::frame(&self.to_bytes()))
    }
}
