//! A directory of the operating system, locked while it is in use.

use std::fs::{self, File, OpenOptions, TryLockError};
use std::io::{self, Read};
use std::os::unix::fs::{DirBuilderExt, FileExt, MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use rustix::fs::OFlags;

#[cfg(target_os = "linux")]
use crate::disk::Access;
use crate::disk::{Disk, DiskFile, Entry, EntryKind, Space};
use crate::error::{LogError, is_media_error};
use crate::retired::Retired;
use crate::segment::PAGE_BYTES;

/// The lock file of a directory.
const LOCK_NAME: &str = "lock";
/// The largest size of a page of memory.
#[cfg(target_os = "linux")]
const LARGEST_PAGE_BYTES: u64 = 64 << 10;
/// A streamed write goes to the disk in pieces of this size, so that the disk works while the next
/// is copied.
#[cfg(target_os = "linux")]
const PIECE_BYTES: u64 = 512 << 10;

/// A directory of the operating system. Either one writer or several readers can have it open.
#[derive(Debug)]
pub struct RealDisk {
    folder: PathBuf,
    /// Another directory for the log's segments, with its lock.
    log: Option<Box<RealDisk>>,
    /// The open directory, for `sync_dir`.
    handle: File,
    /// Holds the lock, which the system releases when the process ends.
    lock: Option<File>,
    is_read_only: bool,
    warnings: Vec<String>,
}

impl RealDisk {
    /// Opens a data directory. Creates it if there is none, with mode 0700.
    ///
    /// # Errors
    /// [`LogError::InUse`] if another process has it open; [`LogError::NotAFile`] if the name is
    /// not a directory; [`LogError::Io`] if it cannot be created or opened.
    pub fn open(folder: impl Into<PathBuf>) -> Result<RealDisk, LogError> {
        let folder = folder.into();
        let shown = folder.display().to_string();
        let failed = |action| {
            let shown = shown.clone();
            move |error: io::Error| LogError::io(action, shown, error)
        };
        let existed = folder.exists();
        if existed && !folder.is_dir() {
            return Err(LogError::NotAFile { file: shown, what: "not a directory" });
        }
        if !existed {
            let parents = parents_of_missing(&folder);
            fs::DirBuilder::new()
                .recursive(true)
                .mode(0o700)
                .create(&folder)
                .map_err(failed("creating the data directory"))?;
            // The name of each new directory must be durable, too. Otherwise a power failure could
            // remove the directory with all its synced files.
            for parent in parents {
                File::open(parent)
                    .and_then(|parent| parent.sync_all())
                    .map_err(failed("syncing the parent directory"))?;
            }
        }
        let handle = File::open(&folder).map_err(failed("opening the data directory"))?;
        let lock = lock(&folder, &shown)?;
        let mode = handle
            .metadata()
            .map_err(failed("inspecting the data directory"))?
            .permissions()
            .mode()
            & 0o7777;
        // The setgid bit shows that the directory was given to its group on purpose, as Kubernetes
        // does for a pod's `fsGroup`.
        let unwanted = if mode & 0o2000 == 0 { 0o077 } else { 0o007 };
        let mut warnings = Vec::new();
        if mode & unwanted != 0 {
            warnings.push(format!(
                "{shown} has mode {mode:04o}: other users can access it; 0700 is recommended"
            ));
        }
        Ok(RealDisk { folder, log: None, handle, lock: Some(lock), is_read_only: false, warnings })
    }

    /// Opens a directory only for reading, so it may be on a read-only file system.
    ///
    /// # Errors
    /// [`LogError::InUse`] if another process has it open for writing; [`LogError::Io`] if it
    /// cannot be opened.
    pub fn read_only(folder: impl Into<PathBuf>) -> Result<RealDisk, LogError> {
        let folder = folder.into();
        let shown = folder.display().to_string();
        let handle = File::open(&folder)
            .map_err(|error| LogError::io("opening the data directory", shown.clone(), error))?;
        let mut disk = RealDisk {
            folder,
            log: None,
            handle,
            lock: None,
            is_read_only: true,
            warnings: Vec::new(),
        };
        // A copy may have no lock file, and its file system no locks.
        disk.lock = disk.open_file(LOCK_NAME).ok();
        match &disk.lock {
            Some(lock) if matches!(lock.try_lock_shared(), Err(TryLockError::WouldBlock)) => {
                Err(in_use(lock, &shown))
            }
            _ => Ok(disk),
        }
    }

    fn check_writable(&self) -> io::Result<()> {
        if self.is_read_only { Err(io::ErrorKind::ReadOnlyFilesystem.into()) } else { Ok(()) }
    }

    /// Keeps the log's segments in another directory, for example on a faster disk.
    ///
    /// # Errors
    /// As [`RealDisk::open`], and if there are segments in the data directory already.
    pub fn with_log_in(mut self, folder: impl Into<PathBuf>) -> Result<RealDisk, LogError> {
        let failed = |error| LogError::io("listing", self.folder.display().to_string(), error);
        let entries = Disk::list(&self).map_err(failed)?;
        let folder = folder.into();
        if let Some(segment) = entries.iter().find(|entry| is_segment(&entry.name)) {
            let why = io::Error::other(format!(
                "the log is in the data directory: move its files (log-*) to {} before starting",
                folder.display()
            ));
            return Err(LogError::io("opening", self.path(&segment.name), why));
        }
        let mut log =
            if self.is_read_only { RealDisk::read_only(folder)? } else { RealDisk::open(folder)? };
        self.warnings.append(&mut log.warnings);
        self.log = Some(Box::new(log));
        Ok(self)
    }

    /// The directory that a file is in.
    fn home(&self, name: &str) -> &RealDisk {
        match &self.log {
            Some(log) if is_segment(name) || name == crate::names::RESERVE => log,
            _ => self,
        }
    }

    /// The full path of a file.
    fn place(&self, name: &str) -> PathBuf {
        self.home(name).folder.join(name)
    }

    fn open_file(&self, name: &str) -> io::Result<File> {
        let file = OpenOptions::new()
            .read(true)
            .write(!self.is_read_only)
            // A link may lead anywhere, and opening a pipe would block permanently.
            .custom_flags((OFlags::NOFOLLOW | OFlags::NONBLOCK).bits() as i32)
            .open(self.place(name))?;
        if !file.metadata()?.is_file() {
            return Err(io::Error::new(io::ErrorKind::InvalidInput, "not a regular file"));
        }
        Ok(file)
    }

    /// Warnings about the directory, for the operator.
    #[must_use]
    pub fn warnings(&self) -> &[String] {
        &self.warnings
    }

    /// The directory's path.
    #[must_use]
    pub fn folder(&self) -> &Path {
        &self.folder
    }
}

impl Drop for RealDisk {
    fn drop(&mut self) {
        // Closing the file is not enough. If another thread is starting a process, that process
        // shares the lock until it has loaded its program.
        if let Some(lock) = &self.lock {
            let _ = lock.unlock();
        }
    }
}

/// Whether a file belongs to the log, and not to a snapshot.
fn is_segment(name: &str) -> bool {
    name.starts_with("log-")
}

/// Locks the directory and writes the process ID into the lock file, for the error message of other
/// processes.
fn lock(folder: &Path, shown: &str) -> Result<File, LogError> {
    let path = folder.join(LOCK_NAME);
    let failed = |error| LogError::io("locking", path.display().to_string(), error);
    let file = OpenOptions::new()
        .read(true)
        .write(true)
        .create(true)
        .truncate(false)
        .mode(0o600)
        .custom_flags((OFlags::NOFOLLOW | OFlags::NONBLOCK).bits() as i32)
        .open(&path)
        .map_err(failed)?;
    match file.try_lock() {
        Ok(()) => {}
        Err(TryLockError::WouldBlock) => return Err(in_use(&file, shown)),
        Err(TryLockError::Error(error)) => return Err(failed(error)),
    }
    file.set_len(0).and_then(|()| write_process_id(&file)).map_err(failed)?;
    Ok(file)
}

fn write_process_id(lock: &File) -> io::Result<()> {
    lock.write_all_at(format!("{}\n", std::process::id()).as_bytes(), 0)
}

/// The error for a locked directory, with the process ID from the lock file if it has one.
fn in_use(lock: &File, shown: &str) -> LogError {
    let mut owner = String::new();
    // Twenty bytes hold any process ID.
    let known = lock.take(20).read_to_string(&mut owner).is_ok() && !owner.trim().is_empty();
    let by = if known { format!(" (process {})", owner.trim()) } else { String::new() };
    LogError::InUse { folder: shown.to_owned(), by }
}

impl Disk for RealDisk {
    fn path(&self, name: &str) -> String {
        let path = if name.is_empty() { self.folder.clone() } else { self.place(name) };
        path.display().to_string()
    }

    fn list(&self) -> io::Result<Vec<Entry>> {
        let mut entries = Vec::new();
        for entry in fs::read_dir(&self.folder)? {
            let entry = entry?;
            // The log's names are all valid UTF-8.
            let Ok(name) = entry.file_name().into_string() else { continue };
            let metadata = match entry.metadata() {
                Ok(metadata) => metadata,
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                // Opening the file reports the damage.
                Err(error) if is_media_error(&error) => {
                    entries.push(Entry { name, kind: EntryKind::File, length: 0 });
                    continue;
                }
                Err(error) => return Err(error),
            };
            let kind = match metadata.file_type() {
                kind if kind.is_file() => EntryKind::File,
                kind if kind.is_dir() => EntryKind::Folder,
                kind if kind.is_symlink() => EntryKind::Link,
                _ => EntryKind::Special,
            };
            entries.push(Entry { name, kind, length: metadata.len() });
        }
        if let Some(log) = &self.log {
            entries.extend(log.list()?.into_iter().filter(|entry| is_segment(&entry.name)));
        }
        entries.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(entries)
    }

    fn create(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        self.check_writable()?;
        let file = OpenOptions::new()
            .read(true)
            .write(true)
            .create_new(true)
            .mode(0o600)
            .open(self.place(name))?;
        Ok(RealFile::shared(file))
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        Ok(RealFile::shared(self.open_file(name)?))
    }

    #[cfg(target_os = "linux")]
    fn open_uncached(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        let file = self.open_file(name)?;
        // Some file systems have no direct reads.
        let is_direct = rustix::fs::fcntl_setfl(&file, OFlags::DIRECT).is_ok();
        Ok(Box::new(RealFile { file, is_direct: is_direct.into() }))
    }

    /// macOS has no `O_DIRECT`. `F_NOCACHE` needs no alignment and keeps these reads out of the
    /// cache, but a page that is cached already is still read from there.
    #[cfg(target_os = "macos")]
    fn open_uncached(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        let file = self.open_file(name)?;
        // If the file system refuses, the reads are merely cached.
        let _ = rustix::fs::fcntl_nocache(&file, true);
        Ok(Box::new(RealFile { file, is_direct: false.into() }))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.check_writable()?;
        fs::rename(self.place(from), self.place(to))
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.check_writable()?;
        fs::remove_file(self.place(name))
    }

    /// Holds a file open before it is removed or replaced, so that its space can be freed in steps.
    /// Freeing a large file at once would delay every sync on the disk.
    fn retire(&self, name: &str) -> Option<Retired> {
        // Not a copy of `handle`: a failed sync is reported once for all copies, and the log must
        // see it.
        let folder = File::open(&self.home(name).folder).ok()?;
        Some(Retired { file: self.open_file(name).ok()?, folder })
    }

    fn space(&self, name: &str) -> Option<Space> {
        let home = self.home(name);
        let log = self.log.as_deref().unwrap_or(self);
        let found = rustix::fs::fstatvfs(&home.handle).ok().filter(|found| found.f_blocks > 0)?;
        // Root may use the blocks that the file system reserves.
        let blocks =
            if rustix::process::geteuid().is_root() { found.f_bfree } else { found.f_bavail };
        Some(Space {
            free: blocks.saturating_mul(found.f_frsize),
            total: found.f_blocks.saturating_mul(found.f_frsize),
            holds_log: home.handle.metadata().ok()?.dev() == log.handle.metadata().ok()?.dev(),
        })
    }

    /// Writes the lock file again, because a sync without a write may not reach the disk.
    fn probe(&self) -> io::Result<()> {
        self.check_writable()?;
        let log = self.log.as_deref().unwrap_or(self);
        let lock = log.lock.as_ref().expect("a writer holds the lock");
        write_process_id(lock).and_then(|()| lock.sync_data())
    }

    fn sync_dir(&self) -> io::Result<()> {
        self.handle.sync_all()?;
        self.log.as_ref().map_or(Ok(()), |log| log.handle.sync_all())
    }
}

/// An open file of the operating system (close-on-exec, as all files opened by the standard
/// library).
struct RealFile {
    file: File,
    /// Whether reads and writes bypass the page cache, and so must be aligned.
    is_direct: AtomicBool,
}

impl RealFile {
    /// Takes the shared lock that keeps [`Retired`] from shortening the file.
    fn shared(file: File) -> Box<dyn DiskFile> {
        // Where there are no locks, `Retired` gets none either.
        let _ = file.try_lock_shared();
        Box::new(RealFile { file, is_direct: false.into() })
    }

    /// Reads from a file with `O_DIRECT`, which requires that the offset, the length and the
    /// address in memory are all aligned. So it reads whole pages, and copies the wanted part.
    fn read_aligned(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        let skipped = (offset % PAGE_BYTES as u64) as usize;
        let needed = skipped + buffer.len();
        let from = offset - skipped as u64;
        // One extra page allows for aligning the start, and one for rounding up the length.
        let mut memory = vec![0; needed + 2 * PAGE_BYTES];
        let start = memory.as_ptr().addr().wrapping_neg() % PAGE_BYTES;
        let pages = &mut memory[start..start + needed.next_multiple_of(PAGE_BYTES)];
        let mut done = 0;
        while done < needed {
            // Only the end of the file leaves a part of a page.
            if done % PAGE_BYTES != 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            match self.file.read_at(&mut pages[done..], from + done as u64)? {
                0 => return Err(io::ErrorKind::UnexpectedEof.into()),
                read => done += read,
            }
        }
        buffer.copy_from_slice(&pages[skipped..needed]);
        Ok(())
    }
}

impl DiskFile for RealFile {
    fn length(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.len())
    }

    fn preallocate(&self, length: u64) -> io::Result<()> {
        use rustix::fs::FallocateFlags;
        use rustix::io::Errno;
        loop {
            match rustix::fs::fallocate(&self.file, FallocateFlags::empty(), 0, length) {
                Ok(()) => return Ok(()),
                Err(Errno::INTR) => {}
                // The file system cannot reserve room: only set the length.
                Err(Errno::OPNOTSUPP | Errno::NOSYS) => {
                    return if self.length()? < length {
                        self.file.set_len(length)
                    } else {
                        Ok(())
                    };
                }
                Err(error) => return Err(error.into()),
            }
        }
    }

    fn shrink(&self, length: u64) -> io::Result<()> {
        self.file.set_len(length)
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        if self.is_direct.load(Relaxed) {
            self.read_aligned(offset, buffer)
        } else {
            self.file.read_exact_at(buffer, offset)
        }
    }

    #[cfg(target_os = "linux")]
    fn read_cached_at(&self, offset: u64, buffer: &mut [u8]) -> bool {
        let flags = rustix::io::ReadWriteFlags::NOWAIT;
        let read =
            rustix::io::preadv2(&self.file, &mut [io::IoSliceMut::new(buffer)], offset, flags);
        read == Ok(buffer.len())
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.file.write_all_at(bytes, offset)
    }

    #[cfg(target_os = "linux")]
    fn stream_at(&self, mut offset: u64, mut bytes: &[u8]) -> io::Result<()> {
        use rustix::io::{Errno, ReadWriteFlags, pwritev2};
        /// `RWF_DONTCACHE` (Linux 6.14): starts the write-back, and drops the pages after it.
        const UNCACHED: ReadWriteFlags = ReadWriteFlags::from_bits_retain(0x80);
        // The last page stays cached, because the next write continues in it.
        let end = (offset + bytes.len() as u64) / LARGEST_PAGE_BYTES * LARGEST_PAGE_BYTES;
        while offset < end {
            let length = ((offset + 1).next_multiple_of(PIECE_BYTES).min(end) - offset) as usize;
            match pwritev2(&self.file, &[io::IoSlice::new(&bytes[..length])], offset, UNCACHED) {
                // The kernel or the file system does not offer it, and nothing was written.
                Ok(0) | Err(Errno::OPNOTSUPP | Errno::NOSYS | Errno::INVAL | Errno::PERM) => break,
                Ok(written) => {
                    offset += written as u64;
                    bytes = &bytes[written..];
                }
                Err(Errno::INTR) => {}
                Err(error) => return Err(error.into()),
            }
        }
        self.write_at(offset, bytes)
    }

    #[cfg(target_os = "linux")]
    fn set_access(&self, access: Access) -> io::Result<()> {
        const EXT4: rustix::fs::FsWord = 0xef53;
        const XFS: rustix::fs::FsWord = 0x5846_5342;
        match access {
            Access::Cached => rustix::fs::fcntl_setfl(&self.file, OFlags::empty())?,
            Access::Direct => {
                // On a copy-on-write file system, such as Btrfs or ZFS, zeros that are written
                // ahead would use up the space that was reserved for the batches.
                let overwrites_in_place = rustix::fs::fstatfs(&self.file)
                    .is_ok_and(|found| matches!(found.f_type, EXT4 | XFS));
                if !overwrites_in_place {
                    return Err(io::ErrorKind::Unsupported.into());
                }
                rustix::fs::fcntl_setfl(&self.file, OFlags::DIRECT)
                    .map_err(|_| io::ErrorKind::Unsupported)?;
            }
        }
        self.is_direct.store(access == Access::Direct, Relaxed);
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        self.file.sync_data()
    }

    fn sync_all(&self) -> io::Result<()> {
        self.file.sync_all()
    }

    /// Syncs, and on Linux drops the page cache from the offset `from` on: after a failed sync, the
    /// cache may hold bytes that the disk does not have.
    #[cfg_attr(not(target_os = "linux"), allow(unused_variables))]
    fn settle(&self, from: u64) -> io::Result<()> {
        // A read-only file system may refuse a sync, and its page cache may have the last copy.
        if !rustix::fs::fcntl_getfl(&self.file)?.contains(OFlags::RDWR) {
            return Ok(());
        }
        self.file.sync_data()?;
        // The kernel keeps a page that is dropped only in part.
        #[cfg(target_os = "linux")]
        rustix::fs::fadvise(
            &self.file,
            from - from % LARGEST_PAGE_BYTES,
            None,
            rustix::fs::Advice::DontNeed,
        )?;
        Ok(())
    }
}

/// The directories that gain an entry when `folder` is created with its missing ancestors.
fn parents_of_missing(folder: &Path) -> Vec<&Path> {
    folder
        .ancestors()
        .take_while(|directory| !directory.exists())
        .filter_map(Path::parent)
        .map(|parent| if parent.as_os_str().is_empty() { Path::new(".") } else { parent })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_inherited_descriptor_does_not_keep_the_lock() {
        let root = tempfile::tempdir().expect("a directory");
        let disk = RealDisk::open(root.path()).expect("it is free");
        let _inherited = disk.lock.as_ref().expect("a lock").try_clone().expect("a descriptor");
        drop(disk);
        assert!(RealDisk::open(root.path()).is_ok());
    }

    #[test]
    fn each_new_directory_has_a_parent_to_sync() {
        let root = tempfile::tempdir().expect("a directory");
        let outer = root.path().join("outer");
        let inner = outer.join("inner");
        assert_eq!(parents_of_missing(&inner), [outer.as_path(), root.path()]);
        assert_eq!(
            parents_of_missing(Path::new("absent/data")),
            [Path::new("absent"), Path::new(".")]
        );
        assert!(RealDisk::open(inner).is_ok());
    }
}
