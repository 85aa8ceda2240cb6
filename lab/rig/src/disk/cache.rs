//! The unsynced changes of a directory tree, and what a power loss does to them.
//!
//! The real files always have the newest contents. Each change is announced before it happens, and this keeps what is
//! needed to undo it until a sync covers it. So a change that is missed, or dropped at a limit, survives, which a real
//! disk may do as well. Only a missed sync could accuse a correct program.
//!
//! The model is that of a journaling file system (Pillai et al., "All File Systems Are Not Created Equal", OSDI 2014).
//! Changes of names reach the disk in order, and so do the writes to one file. Sectors are atomic.

use std::collections::VecDeque;
use std::fs::{self, File};
use std::io;
use std::ops::Range;
use std::os::fd::AsRawFd;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};

use rustix::fs::{SeekFrom, seek};
use synod_core::Rng;

use super::fault::Loss;

const SECTOR_BYTES: u64 = 512;

/// How many overwritten bytes of a node a power loss of `synod test` can restore; older changes survive.
const UNDO_BYTES_MAX: usize = 64 << 20;

/// How many files, and how many changes of names, a power loss of `synod test` can roll back; older ones survive.
const UNSYNCED_FILES_MAX: usize = 1024;

/// A write or a change of size.
struct Write {
    range: Range<u64>,
    /// The previous contents of the range, without a hole at its end.
    old: Vec<u8>,
    old_size: u64,
}

/// How a program writes a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Access {
    Buffered,
    /// Through memory, so that all of it can change at any time.
    Mapped,
    /// With `O_SYNC`.
    Synchronous,
}

struct DirtyFile {
    /// It also keeps the inode's number from being reused.
    file: File,
    inode: u64,
    name: PathBuf,
    is_mapped: bool,
    /// The last write with `O_SYNC`. It may still be in progress, so what is read there may be out of date.
    synchronous: Range<u64>,
    writes: Vec<Write>,
    bytes: usize,
}

/// A change of a name. The call may have failed, so undoing it starts with a look at the files.
enum NameChange {
    Create(PathBuf),
    Remove(PathBuf, Removed),
    Rename(PathBuf, PathBuf, Option<Removed>),
}

enum Removed {
    Directory(fs::Permissions),
    /// Another link to the file, which is deleted on drop.
    File(tempfile::TempPath),
}

pub(super) struct Cache {
    root: PathBuf,
    /// For the links to removed files.
    trash: tempfile::TempDir,
    trashed: u64,
    /// By their first change.
    files: VecDeque<DirtyFile>,
    journal: VecDeque<NameChange>,
    /// Whether a limit has made a change durable.
    pub(super) overflowed: bool,
}

impl Cache {
    pub(super) fn new(root: &Path) -> io::Result<Cache> {
        let trash = tempfile::TempDir::with_prefix_in(".removed-", root.parent().unwrap_or(root))?;
        let (files, journal) = Default::default();
        Ok(Cache { root: root.to_owned(), trash, trashed: 0, files, journal, overflowed: false })
    }

    /// A range of the file at `path` will change, or only its size if the range is empty.
    pub(super) fn write(&mut self, path: &Path, range: Range<u64>, access: Access) -> io::Result<()> {
        let metadata = fs::metadata(path)?;
        if !metadata.is_file() {
            return Ok(());
        }
        let known = self.files.iter().rposition(|file| file.inode == metadata.ino());
        let position = known.unwrap_or(self.files.len());
        if known.is_none() {
            let name = fs::read_link(path).unwrap_or_else(|_| path.to_owned());
            let file = File::open(path)?;
            let inode = file.metadata()?.ino();
            self.files.push_back(DirtyFile {
                file,
                inode,
                name,
                is_mapped: false,
                synchronous: 0..0,
                writes: Vec::new(),
                bytes: 0,
            });
        }
        let file = &mut self.files[position];
        file.is_mapped |= access == Access::Mapped;
        if access == Access::Synchronous {
            file.sync_range(&range);
            file.synchronous = range;
        } else {
            file.record(range)?;
        }
        self.enforce_limits();
        Ok(())
    }

    pub(super) fn create(&mut self, path: PathBuf) {
        if !exists(&path) {
            self.journal.push_back(NameChange::Create(path));
            self.enforce_limits();
        }
    }

    pub(super) fn remove(&mut self, path: PathBuf) -> io::Result<()> {
        if let Some(removed) = self.keep(&path)? {
            self.journal.push_back(NameChange::Remove(path, removed));
            self.enforce_limits();
        }
        Ok(())
    }

    pub(super) fn rename(&mut self, from: PathBuf, to: PathBuf) -> io::Result<()> {
        if exists(&from) {
            let replaced = self.keep(&to)?;
            self.journal.push_back(NameChange::Rename(from, to, replaced));
            self.enforce_limits();
        }
        Ok(())
    }

    fn keep(&mut self, path: &Path) -> io::Result<Option<Removed>> {
        let Ok(metadata) = path.symlink_metadata() else { return Ok(None) };
        if metadata.is_dir() {
            return Ok(Some(Removed::Directory(metadata.permissions())));
        }
        self.trashed += 1;
        let link = self.trash.path().join(self.trashed.to_string());
        fs::hard_link(path, &link)?;
        Ok(Some(Removed::File(tempfile::TempPath::try_from_path(link)?)))
    }

    fn enforce_limits(&mut self) {
        while self.files.len() > UNSYNCED_FILES_MAX
            || self.files.iter().map(|file| file.bytes).sum::<usize>() > UNDO_BYTES_MAX
        {
            self.files.pop_front();
            self.overflowed = true;
        }
        if self.journal.len() > UNSYNCED_FILES_MAX {
            self.journal.pop_front();
            self.overflowed = true;
        }
    }

    /// Makes a file or a directory durable, with its own name, as ext4, XFS and Btrfs do.
    pub(super) fn sync(&mut self, path: &Path, inode: u64) {
        self.files.retain_mut(|file| file.inode != inode || file.sync());
        self.sync_name(path, inode);
    }

    /// Makes a part of a mapped file durable.
    pub(super) fn sync_mapped(&mut self, path: &Path, range: Range<u64>) -> io::Result<()> {
        let metadata = fs::metadata(path)?;
        let range = range.start.min(metadata.len())..range.end.min(metadata.len());
        if let Some(file) = self.files.iter_mut().find(|file| file.inode == metadata.ino()) {
            file.sync_range(&range);
            file.record(range)?;
        }
        self.sync_name(path, metadata.ino());
        Ok(())
    }

    pub(super) fn sync_name(&mut self, path: &Path, inode: u64) {
        let has_one_name =
            path.symlink_metadata().is_ok_and(|it| it.ino() == inode && (it.is_dir() || it.nlink() == 1));
        let concerns = |name: &Path| !has_one_name || path.starts_with(name) || name.parent() == Some(path);
        let last = self.journal.iter().rposition(|change| match change {
            NameChange::Create(name) | NameChange::Remove(name, _) => concerns(name),
            NameChange::Rename(from, to, _) => concerns(from) || concerns(to),
        });
        self.journal.drain(..last.map_or(0, |last| last + 1));
    }

    pub(super) fn sync_all(&mut self) {
        self.files.retain_mut(DirtyFile::sync);
        self.journal.clear();
    }

    /// Rolls back all unsynced changes, or in half of the cases a random number of the last ones.
    pub(super) fn lose_power(&mut self, rng: &mut Rng) -> io::Result<Loss> {
        let loses_all = rng.chance(0.5);
        let mut loss = Loss::default();
        let relative = |path: &Path| path.strip_prefix(&self.root).unwrap_or(path).display().to_string();
        for file in self.files.drain(..).filter(|file| !file.writes.is_empty()) {
            let kept = if loses_all { 0 } else { rng.below(file.writes.len() as u64) as usize };
            let writable = file.reopen()?;
            for write in file.writes[kept + 1..].iter().rev() {
                write.undo(&writable, None)?;
            }
            let first = &file.writes[kept];
            let tear = first.sector_boundary(writable.metadata()?.len(), rng).filter(|_| !loses_all);
            first.undo(&writable, tear)?;
            let (lost, all) = (file.writes.len() - kept, file.writes.len());
            let torn = tear.map(|at| format!(", one torn at byte {at}")).unwrap_or_default();
            loss.writes += lost as u64;
            loss.details
                .push(format!("{}: lost {lost} of {all} unsynced writes{torn}", relative(&file.name)));
        }
        let kept = if loses_all { 0 } else { rng.below(self.journal.len() as u64 + 1) as usize };
        for change in self.journal.drain(..).skip(kept).rev() {
            let detail = match change {
                NameChange::Create(path) if exists(&path) => {
                    fs::remove_file(&path).or_else(|_| fs::remove_dir_all(&path))?;
                    format!("{}: lost its unsynced creation", relative(&path))
                }
                NameChange::Remove(path, removed) if !exists(&path) => {
                    removed.restore(&path)?;
                    format!("{}: lost its unsynced removal", relative(&path))
                }
                NameChange::Rename(from, to, replaced) if !exists(&from) && exists(&to) => {
                    fs::rename(&to, &from)?;
                    replaced.map_or(Ok(()), |replaced| replaced.restore(&to))?;
                    format!("{}: lost the unsynced rename from {}", relative(&to), relative(&from))
                }
                _ => continue,
            };
            loss.names += 1;
            loss.details.push(detail);
        }
        Ok(loss)
    }
}

fn exists(path: &Path) -> bool {
    path.symlink_metadata().is_ok()
}

impl Removed {
    fn restore(self, path: &Path) -> io::Result<()> {
        match self {
            Removed::Directory(mode) => fs::create_dir(path).and_then(|()| fs::set_permissions(path, mode)),
            Removed::File(link) => fs::hard_link(&link, path),
        }
    }
}

impl DirtyFile {
    fn record(&mut self, range: Range<u64>) -> io::Result<()> {
        // To undo a truncation takes all that it removes.
        if range.end == u64::MAX {
            self.synchronous = 0..0;
        }
        let old_size = self.file.metadata()?.len();
        let length = (self.end_of_data(range.start..range.end.min(old_size)) - range.start) as usize;
        self.bytes += length + size_of::<Write>();
        if self.bytes > UNDO_BYTES_MAX {
            self.writes.clear();
            return Ok(());
        }
        let mut old = vec![0; length];
        let read = self.file.read_at(&mut old, range.start)?;
        old.truncate(read);
        self.writes.extend(Write { range, old, old_size }.without(&self.synchronous));
        Ok(())
    }

    /// Preallocated logs are large, and mostly a hole.
    fn end_of_data(&self, range: Range<u64>) -> u64 {
        let mut end = range.start;
        while end < range.end {
            end = match seek(&self.file, SeekFrom::Data(end)) {
                Ok(data) if data >= range.end => break,
                Ok(data) => seek(&self.file, SeekFrom::Hole(data)).unwrap_or(range.end).min(range.end),
                Err(rustix::io::Errno::NXIO) => break,
                Err(_) => range.end,
            };
        }
        end
    }

    /// Returns whether the file must still be tracked.
    fn sync(&mut self) -> bool {
        self.writes.clear();
        self.bytes = 0;
        self.synchronous = 0..0;
        self.is_mapped && self.record(0..u64::MAX).is_ok()
    }

    /// The size becomes durable with any range, so a truncation can no longer be undone.
    fn sync_range(&mut self, range: &Range<u64>) {
        let size = self.file.metadata().map_or(0, |metadata| metadata.len());
        let sizes = self.writes.iter().map(|write| write.old_size).chain([size]);
        if !sizes.is_sorted() {
            self.writes.clear();
        }
        self.writes = self.writes.drain(..).flat_map(|write| write.without(range)).collect();
        self.bytes = self.writes.iter().map(|write| write.old.len() + size_of::<Write>()).sum();
    }

    /// Opens it for writing, even if it has been made read-only or removed.
    fn reopen(&self) -> io::Result<File> {
        let mode = self.file.metadata()?.permissions();
        self.file.set_permissions(std::os::unix::fs::PermissionsExt::from_mode(0o600))?;
        let writable = File::options().write(true).open(format!("/proc/self/fd/{}", self.file.as_raw_fd()));
        self.file.set_permissions(mode).and(writable)
    }
}

impl Write {
    /// The parts of it that can still be undone when a range is durable.
    fn without(mut self, durable: &Range<u64>) -> Vec<Write> {
        if durable.end == u64::MAX {
            return Vec::new();
        }
        self.old_size = self.old_size.max(durable.end);
        if durable.end <= self.range.start || self.range.end <= durable.start {
            return vec![self];
        }
        let position = |offset: u64| (offset - self.range.start).min(self.old.len() as u64) as usize;
        let part = |range: Range<u64>| {
            let old = self.old[position(range.start)..position(range.end)].to_vec();
            Write { range, old, old_size: self.old_size }
        };
        let ranges = [self.range.start..durable.start, durable.end..self.range.end];
        ranges.into_iter().filter(|range| !range.is_empty()).map(part).collect()
    }

    /// A random place at which it can be torn, in a file of this size.
    fn sector_boundary(&self, size: u64, rng: &mut Rng) -> Option<u64> {
        let first = self.range.start / SECTOR_BYTES + 1;
        let last = self.range.end.min(size).saturating_sub(1) / SECTOR_BYTES;
        (first <= last).then(|| rng.between(first, last) * SECTOR_BYTES)
    }

    /// Undoes all of it, or the part from `tear` on.
    fn undo(&self, file: &File, tear: Option<u64>) -> io::Result<()> {
        assert!(tear.is_none_or(|tear| self.range.contains(&tear)), "a write is torn within its range");
        let from = tear.unwrap_or(self.range.start);
        let old = self.old.get((from - self.range.start) as usize..).unwrap_or_default();
        let hole = from + old.len() as u64..self.range.end.min(self.old_size).min(file.metadata()?.len());
        if !hole.is_empty() {
            let flags = rustix::fs::FallocateFlags::PUNCH_HOLE | rustix::fs::FallocateFlags::KEEP_SIZE;
            rustix::fs::fallocate(file, flags, hole.start, hole.end - hole.start)?;
        }
        file.write_all_at(old, from)?;
        file.set_len(self.old_size.max(tear.unwrap_or(0)))
    }
}
