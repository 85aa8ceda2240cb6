//! Where a member keeps its files.
//!
//! ```text
//! DATA/member/identity       the member's IDs and peers (`crate::identity_file`); next to it `identity.copy`
//! DATA/member/snapshot-*     snapshots; next to them `applied` and `lock`
//! DATA/member/values-*       long values, which the snapshots refer to
//! DATA/member/wal/log-*      the log, unless --wal-dir names another directory
//! DATA/member/snap           a file where etcd needs a directory, so that etcd refuses to start here
//! ```
//!
//! As with etcd, `member/` is the member: operators move it, swap it and delete it. So it appears
//! in one rename, from a staging directory that is complete once it has the file `identity`.
//!
//! In the older *flat* layout, all files lay directly in `DATA`; the module `flat` upgrades it.

#![expect(clippy::disallowed_methods, reason = "it runs before the member is ready")]

pub(crate) mod files;
mod flat;
pub(crate) mod leftovers;
pub(crate) mod log_move;
pub(crate) mod paths;

use std::fs::{self, File, TryLockError};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use synod_etcd_files::directory as etcd;
use synod_wal::{LogError, RealDisk};

use self::files::{create_data_dir, failed, rename};
pub(crate) use self::flat::warn_of_leftovers;
pub(crate) use self::paths::Paths;
use self::paths::{IDENTITY, MEMBER, RESTORING, UPGRADING};
use crate::error::{DataDirError, MemberError};

impl Paths {
    /// The paths of a stopped member, for reading: in a data directory of any layout, or in a
    /// `member/` directory.
    ///
    /// # Errors
    /// If an upgrade was interrupted, or the directory is etcd's.
    pub(crate) fn to_examine(dir: &Path) -> Result<Paths, DataDirError> {
        let paths = Paths::of(dir);
        if dir.join(UPGRADING).exists() && !paths.state.is_dir() {
            return Err(DataDirError::Mismatch(format!(
                "{}: an upgrade of the layout was interrupted; start the member once to complete \
                 it",
                dir.display()
            )));
        }
        if flat::is_flat(dir) {
            return Ok(flat::paths(dir));
        }
        if !paths.identity.exists() && dir.join(IDENTITY).exists() {
            return Ok(Paths::within(dir.to_owned()));
        }
        if etcd::MemberDirectory::find(dir).is_some() {
            return Err(belongs_to_etcd(dir));
        }
        Ok(paths)
    }
}

/// Whether a data directory decides who the member is, so that the `--initial-...` and discovery
/// flags do not.
#[must_use]
pub fn has_member(data_dir: &Path) -> bool {
    let exists = |path: PathBuf| fs::symlink_metadata(path).is_ok();
    let staged = |name| !data_dir.join(MEMBER).exists() && exists(data_dir.join(name));
    exists(Paths::of(data_dir).identity)
        || Paths::of(data_dir).identity_copy().is_some_and(exists)
        || flat::is_flat(data_dir)
        || staged(UPGRADING)
        || staged(RESTORING)
        || etcd_files(data_dir).is_some()
}

/// etcd's files in `member/`, if there are any.
pub(crate) fn etcd_files(data_dir: &Path) -> Option<etcd::MemberDirectory> {
    etcd::MemberDirectory::find(&data_dir.join(MEMBER))
}

/// The error for a directory on which etcd has run.
pub(crate) fn belongs_to_etcd(data_dir: &Path) -> DataDirError {
    let dir = data_dir.display();
    DataDirError::Mismatch(format!(
        "{dir} is a data directory of etcd, not of Synod: \
         `synod migrate --from-dir {dir} -- --data-dir NEW_DIR` creates a new cluster from it; \
         put this member's other flags after the `--` too"
    ))
}

/// Keeps other processes from changing the layout of a data directory.
pub(crate) struct LayoutLock(File);

impl Drop for LayoutLock {
    fn drop(&mut self) {
        // A process that another thread is starting would keep the lock after the file is closed.
        let _ = self.0.unlock();
    }
}

impl LayoutLock {
    /// Creates the data directory if it is missing, and locks it.
    pub(crate) fn take(data_dir: &Path) -> Result<LayoutLock, MemberError> {
        create_data_dir(data_dir)?;
        let dir = File::open(data_dir).map_err(failed("opening", data_dir))?;
        match dir.try_lock() {
            Err(TryLockError::WouldBlock) => {
                Err(LogError::InUse { folder: data_dir.display().to_string(), by: String::new() }
                    .into())
            }
            // Some network file systems cannot lock a directory. The file `lock` still protects a
            // running member.
            Ok(()) | Err(TryLockError::Error(_)) => Ok(LayoutLock(dir)),
        }
    }
}

/// Waits until the background threads of this process's last run have closed the data directory.
/// If they take too long, opening it again reports that it is in use.
pub(crate) fn await_release(data_dir: &Path) {
    const PATIENCE: Duration = Duration::from_secs(30);
    const RETRY: Duration = Duration::from_millis(10);
    let state = Paths::of(data_dir).state;
    let is_in_use = || matches!(RealDisk::read_only(&state), Err(LogError::InUse { .. }));
    let began = Instant::now();
    while is_in_use() && began.elapsed() < PATIENCE {
        std::thread::sleep(RETRY);
    }
}

/// Brings a data directory into the current layout, and completes what a crash has interrupted.
///
/// # Errors
/// If the directory is itself a `member/`, holds an incomplete restore or a mixture of two members,
/// or the disk fails.
pub(crate) fn settle(data_dir: &Path, _: &LayoutLock) -> Result<(), MemberError> {
    let paths = Paths::of(data_dir);
    if flat::is_flat(data_dir) {
        return flat::upgrade(data_dir);
    }
    if fs::symlink_metadata(&paths.state).is_err() {
        if paths::is_member_directory(data_dir) {
            return Err(DataDirError::Mismatch(format!(
                "{} holds the files of a member/ directory: --data-dir must name the directory \
                 that contains member/",
                data_dir.display()
            ))
            .into());
        }
        // The identity file arrives last. If it is there, only the final rename is missing. If not,
        // starting empty would hide that data was meant to be here.
        for staged in [UPGRADING, RESTORING].map(|name| Paths::within(data_dir.join(name))) {
            if staged.identity.exists() {
                return Ok(rename(&staged.state, &paths.state)?);
            }
            if staged.state.exists() {
                return Err(DataDirError::Mismatch(format!(
                    "{} was left by an interrupted restore or upgrade: delete it, and restore the \
                     snapshot again",
                    staged.state.display()
                ))
                .into());
            }
        }
    } else if !paths.state.is_dir() {
        let what = "it is not a directory".to_owned();
        return Err(DataDirError::Damaged { path: paths.state, what }.into());
    } else if paths.identity.exists() && etcd_files(data_dir).is_some() {
        return Err(mixed(&paths.state).into());
    }
    Ok(())
}

/// The error for a restored member whose files were copied over those of an earlier one.
pub(crate) fn mixed(state: &Path) -> DataDirError {
    DataDirError::Mismatch(format!(
        "{} mixes restored files with those of an earlier member: restore the snapshot again, \
         replace the whole directory, and empty --wal-dir if it is set",
        state.display()
    ))
}

/// Whether a data directory has nothing in it but the remains of an interrupted restore. A missing
/// or unreadable directory counts as vacant too.
pub(crate) fn is_vacant(data_dir: &Path) -> bool {
    fs::read_dir(data_dir)
        .into_iter()
        .flatten()
        .flatten()
        .all(|entry| entry.file_name() == RESTORING)
}

/// A restored member that is being written.
pub(crate) struct Staging {
    pub(crate) paths: Paths,
    target: PathBuf,
}

impl Staging {
    /// Starts with an empty directory.
    pub(crate) fn begin(data_dir: &Path, _: &LayoutLock) -> Result<Staging, DataDirError> {
        let paths = Paths::within(data_dir.join(RESTORING));
        if paths.state.exists() {
            // The identity file goes first. Otherwise, after a crash, `settle` could mistake the
            // half-removed directory for a complete one.
            let _ = fs::remove_file(&paths.identity);
            fs::remove_dir_all(&paths.state).map_err(failed("removing", &paths.state))?;
        }
        paths.create()?;
        Ok(Staging { paths, target: data_dir.join(MEMBER) })
    }

    /// Removes the directory, because the snapshot is unusable. If that fails, a start names it.
    pub(crate) fn abandon(&self) {
        let _ = fs::remove_dir_all(&self.paths.state);
    }

    /// Makes the complete directory the member. What etcd's tools have restored in its place is
    /// kept as `member/etcd`.
    pub(crate) fn commit(self) -> Result<(), DataDirError> {
        if self.target.exists() {
            rename(&self.target, &self.paths.state.join("etcd"))?;
        }
        rename(&self.paths.state, &self.target)
    }
}
