//! Frees the space of a deleted file in small steps.
//!
//! A file system that frees a large file at once, and discards its blocks, makes every sync on that
//! disk wait for tens of milliseconds. So the file is held open while it loses its name, and then
//! shortened step by step.

#![cfg_attr(not(unix), allow(dead_code, reason = "only the real disk retires files"))]

use std::fs::File;
#[cfg(unix)]
use std::{io, os::unix::fs::MetadataExt};

/// Freed in one step: the log's syncs wait a few milliseconds for it.
const STEP_BYTES: u64 = 2 << 20;

/// A file that is about to be removed or replaced. Dropping it afterwards frees its space.
#[derive(Debug)]
pub struct Retired {
    pub(crate) file: File,
    pub(crate) folder: File,
}

#[cfg(unix)]
impl Retired {
    fn free(&self) -> io::Result<()> {
        let found = self.file.metadata()?;
        // It stays whole for another name, such as a backup's hard link, and for readers, who hold
        // a shared lock.
        if found.len() <= STEP_BYTES || found.nlink() > 0 || self.file.try_lock().is_err() {
            return Ok(());
        }
        // Otherwise a power cut could bring the name back, with a part of the file.
        self.folder.sync_all()?;
        (0..found.len().div_ceil(STEP_BYTES))
            .rev()
            .try_for_each(|steps| self.file.set_len(steps * STEP_BYTES))
    }
}

#[cfg(unix)]
impl Drop for Retired {
    fn drop(&mut self) {
        // What is left is freed when the file is closed.
        let _ = self.free();
    }
}
