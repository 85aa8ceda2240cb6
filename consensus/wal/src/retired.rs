//! Frees the space of a deleted file in small steps.
//!
//! A file system that frees a large file at once, and discards its blocks, makes every sync on that
//! disk wait for tens of milliseconds. So the file is held open while it loses its name, and then
//! shortened step by step.

#![cfg_attr(not(unix), allow(dead_code, reason = "only the real disk retires files"))]

use std::fs::File;
#[cfg(unix)]
use std::{io, os::unix::fs::MetadataExt};

/// The bytes that are freed in one step. The log's syncs wait a few milliseconds for each step.
const STEP_BYTES: u64 = 2 << 20;

/// A file that is about to be removed or replaced. Dropping it afterwards frees its space.
#[derive(Debug)]
pub struct Retired {
    pub(crate) file: File,
    /// The open directory that contains the file.
    pub(crate) folder: File,
}

#[cfg(unix)]
impl Retired {
    fn free(&self) -> io::Result<()> {
        let found = self.file.metadata()?;
        // A file that still has a name, such as a backup's hard link, must stay whole.
        if found.len() <= STEP_BYTES || found.nlink() > 0 {
            return Ok(());
        }
        // So must a file that is being read. Each handle from `Disk::open` or `Disk::create` holds
        // a shared lock. The scrub's uncached handles do not, because it ignores replaced files.
        let Ok(()) = self.file.try_lock() else { return Ok(()) };
        // The removal must be durable first. Otherwise a power failure could bring the name back,
        // with a truncated file.
        self.folder.sync_all()?;
        for steps in (0..found.len().div_ceil(STEP_BYTES)).rev() {
            self.file.set_len(steps * STEP_BYTES)?;
        }
        Ok(())
    }
}

#[cfg(unix)]
impl Drop for Retired {
    fn drop(&mut self) {
        // What is left is freed when the file is closed.
        let _ = self.free();
    }
}
