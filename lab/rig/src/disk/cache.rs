//! The unsynced changes of a directory tree: what a sync covers, and what a power loss does to the
//! rest.
//!
//! The real files always have the newest contents. Each change is announced before it happens, and
//! this keeps what is needed to undo it until a sync covers it. So a change that is missed, or
//! dropped at a limit, survives, which a real disk may do as well. Only a missed sync could accuse
//! a correct program.
//!
//! The model is that of ext4 and XFS. Data reaches the disk in [`pages`](super::pages), in any
//! order. Changes of [`names`](super::names) and of sizes go through one journal, so they reach the
//! disk in the order of their calls.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io;
use std::ops::Range;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use synod_core::Rng;

use super::fault::Loss;
use super::names::Names;
use super::pages::{ALL_PAGES, DirtyFile, FileLoss, PAGE_BYTES, Time, UNDO_BYTES_MAX};

/// How many files, and how many changes of names, a power loss of `synod test` can roll back; older
/// ones survive.
const UNSYNCED_FILES_MAX: usize = 1024;

/// How many different warnings of one kind `synod test` keeps for the disk of a node.
pub(super) const WARNINGS_MAX: usize = 8;

/// What a program asks to make durable.
#[derive(Clone)]
pub(super) struct SyncTarget {
    /// The name of the file or the directory.
    pub(super) path: PathBuf,
    pub(super) inode: u64,
    pub(super) pages: Range<u64>,
    /// Whether it includes the modification time, as `fsync` does and `fdatasync` does not.
    pub(super) with_times: bool,
}

/// A sync in progress. It covers only what happened before it began.
pub(super) struct Sync {
    began: Time,
    journal_until: Time,
    /// The inode, the pages and the size of each file.
    files: Vec<(u64, Range<u64>, u64)>,
}

pub(super) struct Cache {
    root: PathBuf,
    now: Time,
    /// By inode, each with the time since which it is tracked.
    files: BTreeMap<u64, (Time, DirtyFile)>,
    pub(super) names: Names,
    /// How many pages were found changed through memory.
    pub(super) stores: u64,
    /// Why some changes count as synced although they are not.
    pub(super) untracked: BTreeSet<String>,
    /// Limits that have made changes durable too early. That is harmless if all is synced before
    /// the next power loss.
    pub(super) exceeded_limits: BTreeSet<String>,
}

impl Cache {
    pub(super) fn new(root: &Path) -> io::Result<Cache> {
        Ok(Cache {
            root: root.to_owned(),
            now: 0,
            files: BTreeMap::new(),
            names: Names::new(root)?,
            stores: 0,
            untracked: BTreeSet::new(),
            exceeded_limits: BTreeSet::new(),
        })
    }

    /// The time of a new call. The time just before it stays free for the stores that the call
    /// finds.
    pub(super) fn tick(&mut self) -> Time {
        self.now += 2;
        self.now
    }

    pub(super) fn warn(&mut self, reason: String) {
        if self.untracked.len() < WARNINGS_MAX {
            self.untracked.insert(reason);
        }
    }

    /// A range of the file at `path` is about to be written.
    pub(super) fn write(&mut self, path: &Path, bytes: &Range<u64>) -> io::Result<()> {
        self.change(path, |file, now| file.write(bytes, now))
    }

    /// The file is about to shrink or grow to this size.
    pub(super) fn truncate(&mut self, path: &Path, size: u64) -> io::Result<()> {
        let old_size = fs::metadata(path)?.len();
        if size == old_size {
            return Ok(());
        }
        self.change(path, |file, now| file.resize(&(size.min(old_size)..u64::MAX), Some(size), now))
    }

    /// A range of the file is about to become a hole.
    pub(super) fn erase(&mut self, path: &Path, bytes: &Range<u64>) -> io::Result<()> {
        self.change(path, |file, now| file.resize(bytes, None, now))
    }

    /// The file is about to become writable through memory.
    pub(super) fn map(&mut self, path: &Path) -> io::Result<()> {
        self.change(path, |file, _| file.map())
    }

    fn change(
        &mut self,
        path: &Path,
        record: impl Fn(&mut DirtyFile, Time) -> io::Result<()>,
    ) -> io::Result<()> {
        let metadata = fs::metadata(path)?;
        if !metadata.is_file() {
            return Ok(());
        }
        let now = self.tick();
        let inode = metadata.ino();
        if !self.files.contains_key(&inode) {
            let name = fs::read_link(path).unwrap_or_else(|_| path.to_owned());
            let name = name.strip_prefix(&self.root).unwrap_or(&name).to_owned();
            self.files.insert(inode, (now, DirtyFile::new(File::open(path)?, name, now)?));
        }
        self.update(inode, |file| record(file, now));
        Ok(())
    }

    /// Updates a file if it is tracked. If that fails, the file counts as synced, with a warning.
    fn update(&mut self, inode: u64, update: impl FnOnce(&mut DirtyFile) -> io::Result<()>) {
        let Some((_, file)) = self.files.get_mut(&inode) else { return };
        if let Err(error) = update(file) {
            let reason = format!("{}: {error}", file.name.display());
            self.files.remove(&inode);
            // Its size is durable now, and so is all that precedes the size in the journal.
            self.commit(self.now);
            self.warn(reason);
        }
    }

    /// Makes the oldest changes durable if too many are unsynced.
    pub(super) fn enforce_limits(&mut self) {
        let undo_bytes =
            |cache: &Cache| cache.files.values().map(|(_, file)| file.undo_bytes).sum::<usize>();
        let mut allowed_bytes = UNDO_BYTES_MAX;
        if self.files.len() > UNSYNCED_FILES_MAX || undo_bytes(self) > UNDO_BYTES_MAX {
            self.files.retain(|_, (_, file)| !file.is_nameless());
            self.files.values_mut().for_each(|(_, file)| file.merge_changes());
            // Without some room, every further write would merge again.
            allowed_bytes -= UNDO_BYTES_MAX / 16;
        }
        while self.files.len() > UNSYNCED_FILES_MAX || undo_bytes(self) > allowed_bytes {
            let oldest =
                self.files.iter().min_by_key(|(_, (since, _))| *since).map(|(inode, _)| *inode);
            let oldest = oldest.and_then(|inode| self.files.remove(&inode));
            let (_, file) = oldest.expect("only files take memory");
            self.commit(self.now);
            let mebibytes = UNDO_BYTES_MAX >> 20;
            let reason = format!(
                "more than {mebibytes} MiB or {UNSYNCED_FILES_MAX} files were unsynced or mapped"
            );
            // The later stores to a mapped file will be missed too.
            if file.is_mapped() {
                self.warn(reason);
            } else {
                self.exceeded_limits.insert(reason);
            }
        }
        // Temporary files reach this limit quickly, and deserve no warning.
        if self.names.times().len() > UNSYNCED_FILES_MAX {
            if self.names.oldest_still_matters() {
                self.exceeded_limits.insert(format!(
                    "more than {UNSYNCED_FILES_MAX} changes of names were unsynced"
                ));
            }
            let oldest = self.names.times().next().expect("there are many");
            self.commit(oldest);
        }
    }

    /// Makes the journal durable up to this time.
    fn commit(&mut self, until: Time) {
        self.names.commit(until);
        self.files.retain(|_, (_, file)| {
            file.commit(until);
            // Linux calls a file of `O_TMPFILE` "#INODE". It may get a name later.
            let awaits_name =
                file.name.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(b"#"));
            !file.is_clean() && (awaits_name || !file.is_nameless())
        });
    }

    fn find_stores(&mut self, inode: u64, pages: &Range<u64>) {
        let now = self.now;
        let mut found = 0;
        self.update(inode, |file| {
            found = file.find_stores(pages, now)?;
            Ok(())
        });
        self.stores += found;
    }

    pub(super) fn begin_sync(&mut self, targets: &[SyncTarget]) -> Sync {
        let mut sync = Sync { began: self.tick(), journal_until: 0, files: Vec::new() };
        for SyncTarget { path, inode, pages, with_times } in targets {
            self.find_stores(*inode, pages);
            sync.journal_until = sync.journal_until.max(self.names.journal_needed(path, *inode));
            let Some((_, file)) = self.files.get(inode) else { continue };
            sync.journal_until =
                sync.journal_until.max(file.journal_needed(pages, *with_times, sync.began));
            let size = file.file.metadata().map_or(0, |metadata| metadata.len());
            sync.files.push((*inode, pages.clone(), size));
        }
        sync
    }

    pub(super) fn begin_sync_of_all(&mut self) -> Sync {
        let target =
            |&inode| SyncTarget { path: PathBuf::new(), inode, pages: ALL_PAGES, with_times: true };
        let targets: Vec<SyncTarget> = self.files.keys().map(target).collect();
        let sync = self.begin_sync(&targets);
        Sync { journal_until: sync.began, ..sync }
    }

    pub(super) fn complete_sync(&mut self, sync: &Sync) {
        self.commit(sync.journal_until);
        for (inode, pages, size) in &sync.files {
            let Some((_, file)) = self.files.get_mut(inode) else { continue };
            file.sync(pages, sync.began, *size);
            if file.is_clean() {
                self.files.remove(inode);
            }
        }
    }

    pub(super) fn fail_sync(&mut self, sync: &Sync) {
        for (inode, pages, _) in &sync.files {
            if let Some((_, file)) = self.files.get_mut(inode) {
                file.fail_sync(pages, sync.began);
            }
        }
    }

    pub(super) fn sync_all(&mut self) {
        let sync = self.begin_sync_of_all();
        self.complete_sync(&sync);
    }

    /// Rolls back all unsynced changes, or in half of the cases a random part.
    pub(super) fn lose_power(&mut self, rng: &mut Rng) -> io::Result<Loss> {
        self.tick();
        for inode in self.files.keys().copied().collect::<Vec<_>>() {
            self.find_stores(inode, &ALL_PAGES);
        }
        self.untracked.append(&mut self.exceeded_limits);
        let loses_all = rng.chance(0.5);
        let mut ends: Vec<Time> = self.names.times().chain([Time::MAX]).collect();
        ends.extend(self.files.values().flat_map(|(_, file)| file.resize_times()));
        ends.sort_unstable();
        let journal_end =
            if loses_all { ends[0] } else { ends[rng.below(ends.len() as u64) as usize] };
        self.commit(journal_end - 1);

        let mut loss = Loss::default();
        // The numbers of inodes differ from run to run, so they must not decide which file gets
        // which random numbers.
        let mut files: Vec<(Time, DirtyFile)> =
            std::mem::take(&mut self.files).into_values().collect();
        files.sort_by_key(|(since, _)| *since);
        for (_, file) in files {
            let name = file.name.clone();
            let lost = file.lose_power(journal_end, (!loses_all).then_some(&mut *rng))?;
            loss.unsynced_bytes += lost.unsynced_bytes;
            loss.writes += lost.lost_writes.len() as u64;
            if !lost.lost_writes.is_empty() {
                loss.details.push(describe(&name, &lost));
            }
        }
        let names = self.names.undo(&self.root)?;
        loss.names = names.len() as u64;
        loss.details.extend(names);
        Ok(loss)
    }
}

/// "log: lost 3 unsynced writes, in 2 pages from byte 4096 on, 1 of them torn".
fn describe(name: &Path, loss: &FileLoss) -> String {
    let counted =
        |count: usize, noun: &str| format!("{count} {noun}{}", if count == 1 { "" } else { "s" });
    let mut line =
        format!("{}: lost {}", name.display(), counted(loss.lost_writes.len(), "unsynced write"));
    if let Some(first) = loss.lost_pages.first() {
        line += &format!(
            ", in {} from byte {} on",
            counted(loss.lost_pages.len(), "page"),
            first * PAGE_BYTES
        );
    }
    if loss.torn_pages > 0 {
        line += &format!(", {} of them torn", loss.torn_pages);
    }
    line
}

#[cfg(test)]
#[path = "cache_tests.rs"]
mod tests;
