//! The unsynced changes of names in a directory tree, in the order in which the journal makes them
//! durable.

use std::collections::VecDeque;
use std::fs::{self, Metadata};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use rustix::fs::{CWD, RenameFlags, renameat_with};

use super::pages::Time;

/// A change of a name. The call may have failed, so undoing it starts with a look at the files.
enum NameChange {
    Create(PathBuf),
    Remove(PathBuf, Removed),
    Rename(PathBuf, PathBuf, Option<Removed>),
    /// The two names, and the inode that the first one had.
    Exchange(PathBuf, PathBuf, u64),
}

enum Removed {
    Directory(Metadata),
    /// Another link to the file, which is deleted on drop.
    File(tempfile::TempPath),
}

pub(super) struct Names {
    changes: VecDeque<(Time, NameChange)>,
    /// Holds the links to removed files.
    trash: tempfile::TempDir,
}

fn inode(path: &Path) -> Option<u64> {
    path.symlink_metadata().ok().map(|metadata| metadata.ino())
}

fn exists(path: &Path) -> bool {
    inode(path).is_some()
}

impl Names {
    pub(super) fn new(root: &Path) -> io::Result<Names> {
        let trash = tempfile::TempDir::with_prefix_in(".removed-", root.parent().unwrap_or(root))?;
        Ok(Names { changes: VecDeque::new(), trash })
    }

    pub(super) fn create(&mut self, path: PathBuf, now: Time) {
        if !exists(&path) {
            self.changes.push_back((now, NameChange::Create(path)));
        }
    }

    pub(super) fn remove(&mut self, path: PathBuf, now: Time) -> io::Result<()> {
        if let Some(removed) = self.keep(&path, now)? {
            self.changes.push_back((now, NameChange::Remove(path, removed)));
        }
        Ok(())
    }

    pub(super) fn rename(&mut self, from: PathBuf, to: PathBuf, now: Time) -> io::Result<()> {
        if exists(&from) {
            let replaced = self.keep(&to, now)?;
            self.changes.push_back((now, NameChange::Rename(from, to, replaced)));
        }
        Ok(())
    }

    pub(super) fn exchange(&mut self, first: PathBuf, second: PathBuf, now: Time) {
        if let Some(inode) = inode(&first) {
            self.changes.push_back((now, NameChange::Exchange(first, second, inode)));
        }
    }

    fn keep(&self, path: &Path, now: Time) -> io::Result<Option<Removed>> {
        let Ok(metadata) = path.symlink_metadata() else { return Ok(None) };
        if metadata.is_dir() {
            return Ok(Some(Removed::Directory(metadata)));
        }
        let link = self.trash.path().join(now.to_string());
        fs::hard_link(path, &link)?;
        Ok(Some(Removed::File(tempfile::TempPath::try_from_path(link)?)))
    }

    pub(super) fn times(&self) -> impl ExactSizeIterator<Item = Time> {
        self.changes.iter().map(|(time, _)| *time)
    }

    /// Up to which time a sync of this file or directory commits the journal: it covers its own
    /// name, the names of its ancestors, and those of its entries.
    pub(super) fn journal_needed(&self, path: &Path, inode: u64) -> Time {
        let has_one_name = path.symlink_metadata().is_ok_and(|metadata| {
            metadata.ino() == inode && (metadata.is_dir() || metadata.nlink() == 1)
        });
        let concerns =
            |name: &Path| !has_one_name || path.starts_with(name) || name.parent() == Some(path);
        let last = self.changes.iter().rfind(|(_, change)| match change {
            NameChange::Create(name) | NameChange::Remove(name, _) => concerns(name),
            NameChange::Rename(from, to, _) | NameChange::Exchange(from, to, _) => {
                concerns(from) || concerns(to)
            }
        });
        last.map_or(0, |(time, _)| *time)
    }

    /// Whether the oldest change gave a file a name that still exists, unlike that of a temporary
    /// file.
    pub(super) fn oldest_still_matters(&self) -> bool {
        match self.changes.front() {
            Some((_, NameChange::Create(path))) => exists(path),
            Some((_, NameChange::Remove(..))) | None => false,
            Some((_, NameChange::Rename(_, to, _) | NameChange::Exchange(_, to, _))) => exists(to),
        }
    }

    /// Makes the changes up to this time durable.
    pub(super) fn commit(&mut self, until: Time) {
        self.changes.retain(|(time, _)| *time > until);
    }

    /// Undoes all changes. Returns a line for each, with paths relative to `root`.
    pub(super) fn undo(&mut self, root: &Path) -> io::Result<Vec<String>> {
        let relative = |path: &Path| path.strip_prefix(root).unwrap_or(path).display().to_string();
        let mut details = Vec::new();
        for (_, change) in self.changes.drain(..).rev() {
            details.push(match change {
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
                NameChange::Exchange(first, second, moved) if inode(&second) == Some(moved) => {
                    renameat_with(CWD, &first, CWD, &second, RenameFlags::EXCHANGE)?;
                    format!(
                        "{}: lost the unsynced exchange with {}",
                        relative(&first),
                        relative(&second)
                    )
                }
                _ => continue,
            });
        }
        Ok(details)
    }
}

impl Removed {
    fn restore(self, path: &Path) -> io::Result<()> {
        match self {
            Removed::Directory(metadata) => {
                fs::create_dir(path)?;
                // The server may run as another user. In a namespace without that user, the call
                // fails and is not needed.
                _ = std::os::unix::fs::chown(path, Some(metadata.uid()), Some(metadata.gid()));
                fs::set_permissions(path, metadata.permissions())
            }
            Removed::File(link) => fs::hard_link(&link, path),
        }
    }
}
