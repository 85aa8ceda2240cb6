//! Where a member keeps its files.
//!
//! ```text
//! DATA/member/identity       the member's IDs and peers (`crate::folder`); next to it `identity.copy`
//! DATA/member/snapshot-*     snapshots; next to them `applied` and `lock`
//! DATA/member/values-*       long values, which the snapshots refer to
//! DATA/member/wal/log-*      the log, unless --wal-dir names another directory
//! DATA/member/snap           a file where etcd needs a directory, so that etcd refuses to start here
//! ```
//!
//! As with etcd, `member/` is the member: operators move it, swap it and delete it. So it appears in one rename, from a
//! staging directory that is complete once it has the file `identity`.

mod flat;
pub(crate) mod log_move;
pub(crate) mod remains;

use std::fs::{self, DirBuilder, File, TryLockError};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use synod_etcd_files::folder as etcd;
use synod_wal::{LogError, RealDisk};

use crate::error::MemberError;
use crate::folder::FolderError;

const MEMBER: &str = "member";
const IDENTITY: &str = "identity";
const LOG: &str = "wal";
const ETCD_BARRIER: &str = "snap";
const ETCD_BARRIER_TEXT: &str =
    "This is a data directory of Synod. This file keeps etcd from starting on it.\n";
/// The staging directory of a restore.
const RESTORING: &str = "member.restore";
/// The staging directory of an upgrade from the flat layout.
const UPGRADING: &str = "member.upgrade";

/// The places of one member's files.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Paths {
    /// The identity file.
    pub(crate) identity: PathBuf,
    /// The directory of snapshots, `applied` and `lock`.
    pub(crate) state: PathBuf,
    /// The directory of the log, unless `--wal-dir` names another.
    pub(crate) log: PathBuf,
}

impl Paths {
    /// The paths in a data directory.
    pub(crate) fn of(data_dir: &Path) -> Paths {
        Paths::within(data_dir.join(MEMBER))
    }

    /// The paths in a `member/` directory of any name.
    fn within(state: PathBuf) -> Paths {
        Paths { identity: state.join(IDENTITY), log: state.join(LOG), state }
    }

    /// The second copy of the identity file; the flat layout has none.
    pub(crate) fn identity_copy(&self) -> Option<PathBuf> {
        self.identity.ends_with(IDENTITY).then(|| self.identity.with_extension("copy"))
    }

    /// The paths of a stopped member, for reading: in a data directory of any layout, or in a `member/` directory.
    ///
    /// # Errors
    /// If an upgrade was interrupted, or the directory is etcd's.
    pub(crate) fn to_examine(dir: &Path) -> Result<Paths, FolderError> {
        let paths = Paths::of(dir);
        if dir.join(UPGRADING).exists() && !paths.state.is_dir() {
            return Err(FolderError::Mismatch(format!(
                "{}: an upgrade of the layout was interrupted; start the member once to complete it",
                dir.display()
            )));
        }
        if flat::is_flat(dir) {
            return Ok(flat::paths(dir));
        }
        if !paths.identity.exists() && dir.join(IDENTITY).exists() {
            return Ok(Paths::within(dir.to_owned()));
        }
        etcd::Folder::find(dir).map_or(Ok(paths), |_| Err(belongs_to_etcd(dir)))
    }

    /// Creates the directory of the state, if it is missing, and the file that keeps etcd out.
    pub(crate) fn create(&self) -> Result<(), FolderError> {
        create_dir(&self.state)?;
        let barrier = self.state.join(ETCD_BARRIER);
        // Provisioning scripts create etcd's directories in advance. This removes only an empty one.
        let _ = fs::remove_dir(&barrier);
        match File::options().write(true).create_new(true).mode(0o600).open(&barrier) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
            created => created
                .and_then(|mut file| file.write_all(ETCD_BARRIER_TEXT.as_bytes()))
                .map_err(failed("creating", &barrier)),
        }
    }

    /// The disk of the locked state, with the log in `log_dir`.
    pub(crate) fn disk(&self, locked: RealDisk, log_dir: &Path) -> Result<RealDisk, LogError> {
        match is_same(&self.state, log_dir) {
            true => Ok(locked),
            false => locked.with_log_in(log_dir),
        }
    }
}

/// Whether a data directory decides who the member is, so that the `--initial-...` and discovery flags do not.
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
pub(crate) fn etcd_files(data_dir: &Path) -> Option<etcd::Folder> {
    etcd::Folder::find(&data_dir.join(MEMBER))
}

/// The error for a directory on which etcd has run.
pub(crate) fn belongs_to_etcd(data_dir: &Path) -> FolderError {
    let dir = data_dir.display();
    FolderError::Mismatch(format!(
        "{dir} is a data directory of etcd, not of Synod: `synod migrate --from-dir {dir}` creates a new cluster from it, in \
         another --data-dir"
    ))
}

/// Keeps other processes from changing the layout of a data directory.
pub(crate) struct LayoutLock(#[expect(dead_code, reason = "closing it releases the lock")] File);

impl LayoutLock {
    /// Creates the data directory if it is missing, and locks it.
    pub(crate) fn take(data_dir: &Path) -> Result<LayoutLock, MemberError> {
        crate::identity::make_folder(data_dir)?;
        let dir = File::open(data_dir).map_err(failed("opening", data_dir))?;
        match dir.try_lock() {
            Err(TryLockError::WouldBlock) => {
                Err(LogError::InUse { folder: data_dir.display().to_string(), by: String::new() }.into())
            }
            // Some network file systems cannot lock a directory. The file `lock` still protects a running member.
            Ok(()) | Err(TryLockError::Error(_)) => Ok(LayoutLock(dir)),
        }
    }
}

/// Brings a data directory into the current layout, and completes what a crash has interrupted.
///
/// # Errors
/// If the directory holds an incomplete restore or a mixture of two members, or the disk fails.
pub(crate) fn settle(data_dir: &Path, _: &LayoutLock) -> Result<(), MemberError> {
    let paths = Paths::of(data_dir);
    if flat::is_flat(data_dir) {
        return flat::upgrade(data_dir);
    }
    if fs::symlink_metadata(&paths.state).is_err() {
        for staged in [UPGRADING, RESTORING].map(|name| Paths::within(data_dir.join(name))) {
            if staged.identity.exists() {
                return Ok(rename(&staged.state, &paths.state)?);
            }
            if staged.state.exists() {
                return Err(FolderError::Mismatch(format!(
                    "{} was left by an interrupted restore or upgrade: delete it, and restore the snapshot again",
                    staged.state.display()
                ))
                .into());
            }
        }
    } else if !paths.state.is_dir() {
        let what = "it is not a directory".to_owned();
        return Err(FolderError::Damaged { path: paths.state, what }.into());
    } else if paths.identity.exists() && etcd_files(data_dir).is_some() {
        return Err(mixed(&paths.state).into());
    }
    flat::warn_of_leftovers(data_dir);
    Ok(())
}

/// The error for a restored member whose files were copied over those of an earlier one.
pub(crate) fn mixed(state: &Path) -> FolderError {
    FolderError::Mismatch(format!(
        "{} mixes restored files with those of an earlier member: restore the snapshot again, replace the whole directory, and \
         empty --wal-dir if it is set",
        state.display()
    ))
}

/// Whether a data directory has nothing in it but the remains of an interrupted restore.
pub(crate) fn is_vacant(data_dir: &Path) -> bool {
    fs::read_dir(data_dir).into_iter().flatten().flatten().all(|entry| entry.file_name() == RESTORING)
}

/// A restored member that is being written.
pub(crate) struct Staging {
    pub(crate) paths: Paths,
    target: PathBuf,
}

impl Staging {
    /// Starts with an empty directory.
    pub(crate) fn begin(data_dir: &Path, _: &LayoutLock) -> Result<Staging, FolderError> {
        let paths = Paths::within(data_dir.join(RESTORING));
        if paths.state.exists() {
            // Without this file, nothing mistakes a half-removed directory for a complete one.
            let _ = fs::remove_file(&paths.identity);
            fs::remove_dir_all(&paths.state).map_err(failed("removing", &paths.state))?;
        }
        paths.create()?;
        Ok(Staging { paths, target: data_dir.join(MEMBER) })
    }

    /// Makes the complete directory the member. What etcd's tools have restored in its place is kept as `member/etcd`.
    pub(crate) fn commit(self) -> Result<(), FolderError> {
        if self.target.exists() {
            rename(&self.target, &self.paths.state.join("etcd"))?;
        }
        rename(&self.paths.state, &self.target)
    }
}

/// Converts the error of an operation on a path.
fn failed(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> FolderError {
    move |source| FolderError::Io { path: path.to_owned(), action, source }
}

fn is_same(one: &Path, other: &Path) -> bool {
    one == other || matches!((one.canonicalize(), other.canonicalize()), (Ok(one), Ok(other)) if one == other)
}

/// The names in a directory that start with one of the prefixes, in order.
fn names(dir: &Path, prefixes: &[&str]) -> Result<Vec<String>, FolderError> {
    let entries = match fs::read_dir(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        entries => {
            entries.and_then(Iterator::collect::<io::Result<Vec<_>>>).map_err(failed("listing", dir))?
        }
    };
    let mut names: Vec<_> = entries.iter().filter_map(|entry| entry.file_name().into_string().ok()).collect();
    names.retain(|name| prefixes.iter().any(|prefix| name.starts_with(prefix)));
    names.sort();
    Ok(names)
}

/// Makes the name of a file durable.
fn sync_parent(path: &Path) -> Result<(), FolderError> {
    let parent = path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
    File::open(parent).and_then(|dir| dir.sync_all()).map_err(failed("syncing", parent))
}

/// Creates a private directory durably, unless it exists.
fn create_dir(dir: &Path) -> Result<(), FolderError> {
    if dir.is_dir() {
        return Ok(());
    }
    DirBuilder::new().recursive(true).mode(0o700).create(dir).map_err(failed("creating", dir))?;
    sync_parent(dir)
}

/// Renames durably.
fn rename(from: &Path, to: &Path) -> Result<(), FolderError> {
    fs::rename(from, to).map_err(failed("renaming", from))?;
    sync_parent(to)?;
    sync_parent(from)
}
