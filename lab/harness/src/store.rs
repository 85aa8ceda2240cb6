//! The directory of results: `STORE/SUBJECT/NUMBER/` for each run, and the link `STORE/latest`.

use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};

use anyhow::Context;

/// The results of one subject.
pub struct Store {
    root: PathBuf,
    subject: String,
    next: AtomicU64,
}

impl Store {
    /// Opens or creates the directory `root/subject`.
    pub fn open(root: &Path, subject: &str) -> anyhow::Result<Store> {
        let directory = root.join(subject);
        let entries = fs::create_dir_all(&directory).and_then(|()| fs::read_dir(&directory));
        let entries = entries.with_context(|| cannot_create(&directory))?;
        let last = entries
            .flatten()
            .filter_map(|entry| entry.file_name().to_str()?.parse::<u32>().ok())
            .max();
        let next = AtomicU64::new(u64::from(last.unwrap_or(0)) + 1);
        Ok(Store { root: root.to_owned(), subject: subject.to_owned(), next })
    }

    /// Creates the directory of a run. Other processes may use the same store.
    pub fn create_run(&self) -> anyhow::Result<PathBuf> {
        loop {
            let number = self.next.fetch_add(1, Ordering::Relaxed);
            let directory = self.root.join(&self.subject).join(format!("{number:04}"));
            match fs::create_dir(&directory) {
                Err(error) if error.kind() == ErrorKind::AlreadyExists => {}
                created => {
                    return created.with_context(|| cannot_create(&directory)).map(|()| directory);
                }
            }
        }
    }

    /// Points `latest` at a run. The link is a convenience, so a file system without links is no
    /// error.
    pub fn link_latest(&self, run: &Path) {
        let link = self.root.join("latest");
        if link.is_symlink() {
            _ = fs::remove_file(&link);
        }
        _ = std::os::unix::fs::symlink(run.strip_prefix(&self.root).unwrap_or(run), link);
    }
}

fn cannot_create(directory: &Path) -> String {
    format!("cannot create {} (choose another directory with --store)", directory.display())
}
