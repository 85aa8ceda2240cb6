//! The names of a member's files and directories.

use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use synod_wal::{LogError, RealDisk};

use super::files::{create_dir, failed, is_same};
use crate::error::DataDirError;

pub(super) const MEMBER: &str = "member";
pub(super) const IDENTITY: &str = "identity";
const LOG: &str = "wal";
/// A file with the name of a directory that etcd needs, so that etcd refuses to start here.
const ETCD_BARRIER: &str = "snap";
const ETCD_BARRIER_TEXT: &str =
    "This is a data directory of Synod. This file keeps etcd from starting on it.\n";
/// The staging directory of a restore.
pub(super) const RESTORING: &str = "member.restore";
/// The staging directory of an upgrade from the flat layout.
pub(super) const UPGRADING: &str = "member.upgrade";

/// Whether this is a `member/` directory of Synod or etcd, under any name.
pub(super) fn is_member_directory(dir: &Path) -> bool {
    let snap = dir.join(ETCD_BARRIER);
    let belongs_to_synod = snap.is_file() && dir.join(IDENTITY).is_file();
    belongs_to_synod || snap.join("db").is_file()
}

/// The places of one member's files.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Paths {
    /// The identity file.
    pub(crate) identity: PathBuf,
    /// The `member/` directory, with the snapshots, the files of values, `applied` and `lock`.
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
    pub(super) fn within(state: PathBuf) -> Paths {
        Paths { identity: state.join(IDENTITY), log: state.join(LOG), state }
    }

    /// The second copy of the identity file; the flat layout has none.
    pub(crate) fn identity_copy(&self) -> Option<PathBuf> {
        self.identity.ends_with(IDENTITY).then(|| self.identity.with_extension("copy"))
    }

    /// Creates the directory of the state, if it is missing, and the file that keeps etcd out.
    pub(crate) fn create(&self) -> Result<(), DataDirError> {
        create_dir(&self.state)?;
        let barrier = self.state.join(ETCD_BARRIER);
        // Provisioning scripts create etcd's directories in advance. This removes only an empty
        // one.
        let _ = fs::remove_dir(&barrier);
        match File::options().write(true).create_new(true).mode(0o600).open(&barrier) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
            created => created
                .and_then(|mut file| file.write_all(ETCD_BARRIER_TEXT.as_bytes()))
                .map_err(failed("creating", &barrier)),
        }
    }

    /// Takes `locked`, the open `state` directory, and makes it keep the log in `log_dir`.
    pub(crate) fn disk(&self, locked: RealDisk, log_dir: &Path) -> Result<RealDisk, LogError> {
        if is_same(&self.state, log_dir) { Ok(locked) } else { locked.with_log_in(log_dir) }
    }
}
