//! The interface to the file system. The log and the snapshots access files only through [`Disk`],
//! so that a simulator can replace it.
//!
//! A disk is one flat directory. The calls are few and synchronous, and each documents what
//! survives a power failure:
//!
//! - [`DiskFile::write_at`] guarantees nothing until [`DiskFile::sync_data`] or
//!   [`DiskFile::sync_all`] has returned. Any part of the unsynced data may survive: nothing,
//!   everything, a prefix cut at any byte, or any set of whole 512-byte sectors. The rest reads as
//!   it did before: in a file that only grows into preallocated room, as zeros.
//! - [`Disk::create`], [`Disk::rename`] and [`Disk::remove`] guarantee nothing until
//!   [`Disk::sync_dir`] has returned; any subset of the changes since then may be lost, in any
//!   order (RocksDB issue 10573: a rename without a directory sync). Syncing a file does not sync
//!   its name, nor the reverse.
//! - A failed sync leaves the unsynced bytes of that file unknown permanently; a second sync that
//!   succeeds proves nothing (the "fsyncgate" of 2018; Rebello et al., ATC 2020). So a failed sync
//!   is never retried.
//!
//! Slow and stuck disks need no hook: a simulator calls [`Log::write`](crate::Log::write) when the
//! write starts and [`Log::sync_written`](crate::Log::sync_written) when it should end.

use std::io;

use crate::retired::Retired;

/// A directory of files.
pub trait Disk: Send + Sync {
    /// The full name of a file, for error messages.
    fn path(&self, name: &str) -> String;

    /// The entries of the directory, in the order of their names.
    ///
    /// # Errors
    /// If the directory cannot be read.
    fn list(&self) -> io::Result<Vec<Entry>>;

    /// Creates a new, empty file.
    ///
    /// # Errors
    /// If the name exists already, or the file cannot be created.
    fn create(&self, name: &str) -> io::Result<Box<dyn DiskFile>>;

    /// Opens a regular file for reading and writing.
    ///
    /// # Errors
    /// If there is no such file, if it is a symbolic link or not a regular file, or if permission
    /// is denied.
    fn open(&self, name: &str) -> io::Result<Box<dyn DiskFile>>;

    /// Opens a file for reads that reach the disk, and leave the page cache as it is.
    ///
    /// # Errors
    /// As [`Disk::open`].
    fn open_uncached(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        self.open(name)
    }

    /// Renames a file, and atomically replaces one that has the new name.
    ///
    /// # Errors
    /// If it could not be renamed.
    fn rename(&self, from: &str, to: &str) -> io::Result<()>;

    /// Removes a name. Open handles to the file stay readable.
    ///
    /// # Errors
    /// If it could not be removed.
    fn remove(&self, name: &str) -> io::Result<()>;

    /// Holds a file that is about to be removed or replaced, so that its space is freed later and
    /// in steps. `None` if there is no such file, or freeing it takes this disk no time.
    fn retire(&self, _name: &str) -> Option<Retired> {
        None
    }

    /// The space of the volume that a file of this name is on; `None` if it is unknown or
    /// unlimited.
    fn space(&self, _name: &str) -> Option<Space> {
        None
    }

    /// Writes and syncs a few bytes on the log's volume, so that the caller can time it. Nothing
    /// that is stored changes.
    ///
    /// # Errors
    /// If the write or the sync fails, or this disk has no such probe.
    fn probe(&self) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// Makes every creation, rename and removal so far durable.
    ///
    /// # Errors
    /// If it may have failed: any of those changes may then be lost.
    fn sync_dir(&self) -> io::Result<()>;
}

/// The size of a volume, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Space {
    /// The bytes that this process can still write.
    pub free: u64,
    /// The capacity.
    pub total: u64,
    /// Whether the log is on this volume.
    pub holds_log: bool,
}

/// How the reads and writes of an open file reach the disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// Through the page cache.
    Cached,
    /// With direct I/O. The offset, length and memory address of a write must be multiples of
    /// 4,096. The write still needs a sync to be durable.
    Direct,
}

/// An open file.
pub trait DiskFile: Send + Sync {
    /// The file's length in bytes, including preallocated space.
    ///
    /// # Errors
    /// When the length cannot be found out.
    fn length(&self) -> io::Result<u64>;

    /// Reserves room up to `length` and makes the file that long; what was not there reads as
    /// zeros.
    ///
    /// # Errors
    /// [`io::ErrorKind::StorageFull`] when there is not enough room: better now than in the middle
    /// of a write.
    fn preallocate(&self, length: u64) -> io::Result<()>;

    /// Truncates the file to `length` and frees the space behind it.
    ///
    /// # Errors
    /// If it could not be truncated.
    fn shrink(&self, length: u64) -> io::Result<()>;

    /// Fills all of `buffer` from `offset` on.
    ///
    /// # Errors
    /// [`io::ErrorKind::UnexpectedEof`] when the file ends earlier; or when it cannot be read.
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()>;

    /// As [`DiskFile::read_at`], but only from the page cache. Returns false, with anything in
    /// `buffer`, if the read would have to wait for the disk.
    fn read_cached_at(&self, _offset: u64, _buffer: &mut [u8]) -> bool {
        false
    }

    /// Writes all of `bytes` at `offset`; the implementation retries interrupted and short writes.
    ///
    /// # Errors
    /// If not everything was written; a part may have been.
    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()>;

    /// As [`DiskFile::write_at`], for many bytes that are synced next and seldom read: the disk may
    /// start on them at once, and they need not stay in the page cache.
    ///
    /// # Errors
    /// As [`DiskFile::write_at`].
    fn stream_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.write_at(offset, bytes)
    }

    /// Changes how later calls on this handle reach the disk.
    ///
    /// # Errors
    /// [`io::ErrorKind::Unsupported`] if the file system has no direct I/O that overwrites in
    /// place. The access is then unchanged.
    fn set_access(&self, access: Access) -> io::Result<()> {
        match access {
            Access::Cached => Ok(()),
            Access::Direct => Err(io::ErrorKind::Unsupported.into()),
        }
    }

    /// Makes every byte written so far durable, and the length, if it grew.
    ///
    /// # Errors
    /// If it may have failed: any of the unsynced bytes may then be lost, and a second sync proves
    /// nothing.
    fn sync_data(&self) -> io::Result<()>;

    /// As [`DiskFile::sync_data`], with all of the file's metadata: for a new file.
    ///
    /// # Errors
    /// As [`DiskFile::sync_data`].
    fn sync_all(&self) -> io::Result<()>;

    /// Syncs, then drops the page cache of the file from `from` on, so that the next read returns
    /// what the *disk* holds: after a failed sync the operating system may serve bytes that were
    /// never written.
    ///
    /// # Errors
    /// As [`DiskFile::sync_data`].
    fn settle(&self, from: u64) -> io::Result<()>;
}

/// An entry of the directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The name, without the directory.
    pub name: String,
    /// Its type.
    pub kind: EntryKind,
    /// The length of a file in bytes.
    pub length: u64,
}

/// The type of a directory's entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EntryKind {
    /// A regular file: the log creates nothing else.
    File,
    /// A directory.
    Folder,
    /// A symbolic link.
    Link,
    /// A pipe, a socket, a device.
    Special,
}
