//! A disk of nameless temporary files, for command-line tools that read a store larger than memory.
//! The files disappear when they are closed, even if the process is killed.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;

use synod_wal::{Disk, DiskFile, Entry};

/// Files in this directory that have no name, and so are never listed, opened again or synced.
pub(crate) struct Scratch(pub(crate) PathBuf);

impl Disk for Scratch {
    fn path(&self, _: &str) -> String {
        format!("a temporary file in {}", self.0.display())
    }

    fn list(&self) -> io::Result<Vec<Entry>> {
        Ok(Vec::new())
    }

    fn create(&self, _: &str) -> io::Result<Box<dyn DiskFile>> {
        Ok(Box::new(UnlinkedFile(tempfile::tempfile_in(&self.0)?)))
    }

    fn open(&self, _: &str) -> io::Result<Box<dyn DiskFile>> {
        Err(io::ErrorKind::NotFound.into())
    }

    fn rename(&self, _: &str, _: &str) -> io::Result<()> {
        Err(io::ErrorKind::NotFound.into())
    }

    fn remove(&self, _: &str) -> io::Result<()> {
        Ok(())
    }

    fn sync_dir(&self) -> io::Result<()> {
        Ok(())
    }
}

struct UnlinkedFile(File);

impl DiskFile for UnlinkedFile {
    fn length(&self) -> io::Result<u64> {
        Ok(self.0.metadata()?.len())
    }

    fn preallocate(&self, length: u64) -> io::Result<()> {
        self.0.set_len(length)
    }

    fn shrink(&self, length: u64) -> io::Result<()> {
        self.0.set_len(length)
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        self.0.read_exact_at(buffer, offset)
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.0.write_all_at(bytes, offset)
    }

    fn sync_data(&self) -> io::Result<()> {
        Ok(())
    }

    fn sync_all(&self) -> io::Result<()> {
        Ok(())
    }

    fn settle(&self, _: u64) -> io::Result<()> {
        Ok(())
    }
}
