//! The directory of results (`--store`).
//!
//! Each run gets a directory `STORE/SUBJECT/NUMBER/`, such as `store/lin-kv/0007/`. `SUBJECT` is
//! the name of a workload or a program. The symbolic link `STORE/latest` points to the run that was
//! reported last. Several threads and processes may use one store at the same time.

use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};

use anyhow::Context;

/// The results of one subject.
pub struct Store {
    root: PathBuf,
    subject: String,
    /// The number to try for the next run. Another process may have taken it.
    next_number: AtomicU64,
}

impl Store {
    /// Opens or creates the directory `root/subject`. New runs are numbered after those in it.
    pub fn open(root: &Path, subject: &str) -> anyhow::Result<Store> {
        let directory = root.join(subject);
        fs::create_dir_all(&directory).with_context(|| cannot_create(&directory))?;
        let entries = fs::read_dir(&directory).with_context(|| cannot_create(&directory))?;
        // An unreadable entry can be skipped, because `create_run` passes over numbers that are
        // taken. In a directory without runs, `last` is 0, so the first run gets the number 1.
        let last = entries.flatten().filter_map(|entry| run_number(&entry)).max().unwrap_or(0);
        // `last` is only a `u32`, so even a huge number as a name cannot overflow the counter.
        let next_number = AtomicU64::new(u64::from(last) + 1);
        Ok(Store { root: root.to_owned(), subject: subject.to_owned(), next_number })
    }

    /// Creates an empty directory for a run, and returns its path.
    pub fn create_run(&self) -> anyhow::Result<PathBuf> {
        loop {
            let number = self.next_number.fetch_add(1, Ordering::Relaxed);
            // The leading zeros make a listing of the directory show the runs in their order.
            let directory = self.root.join(&self.subject).join(format!("{number:04}"));
            // `create_dir` fails if the directory exists, so only one process can get a number.
            match fs::create_dir(&directory) {
                Ok(()) => return Ok(directory),
                // Another process has taken this number.
                Err(error) if error.kind() == ErrorKind::AlreadyExists => {}
                Err(error) => return Err(error).with_context(|| cannot_create(&directory)),
            }
        }
    }

    /// Points `latest` at a run. The link is a convenience, so a file system without links is no
    /// error.
    pub fn link_latest(&self, run: &Path) {
        let link = self.root.join("latest");
        // A link cannot be overwritten, so the old one is removed first. A file or a directory of
        // that name is the user's, and must not be deleted.
        if link.is_symlink() {
            _ = fs::remove_file(&link);
        }
        // A relative link still works after the store is moved or downloaded from CI. A path from
        // `create_run` always has the prefix; any other path is used as it is.
        let target = run.strip_prefix(&self.root).unwrap_or(run);
        _ = std::os::unix::fs::symlink(target, link);
    }
}

/// The number of a run's directory; `None` for any other entry.
fn run_number(entry: &fs::DirEntry) -> Option<u32> {
    entry.file_name().to_str()?.parse().ok()
}

fn cannot_create(directory: &Path) -> String {
    format!("cannot create {} (choose another directory with --store)", directory.display())
}
