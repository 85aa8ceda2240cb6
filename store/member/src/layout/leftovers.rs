//! What is left of a member that can no longer run: whose it is, and setting it aside.

use std::path::{Path, PathBuf};

use synod_engine::joining::log_owner;
use synod_wal::{Identity, RealDisk};

use super::files::{create_dir, names, rename};
use super::paths::{IDENTITY, Paths};
use super::{LayoutLock, log_move};
use crate::config::Settings;
use crate::error::{DataDirError, MemberError};

/// The directory with the files of the last member that was replaced here.
const LOST: &str = "member.lost";

fn log_dir(settings: &Settings) -> PathBuf {
    settings.wal_dir.clone().unwrap_or(Paths::of(&settings.data_dir).log)
}

/// Whether a member has left files, even empty ones.
pub(crate) fn exist(settings: &Settings) -> Result<bool, DataDirError> {
    let state = names(
        &Paths::of(&settings.data_dir).state,
        &[IDENTITY, "applied", "snapshot-", "values-"],
    )?;
    Ok(!state.is_empty() || !log_move::segments(&log_dir(settings))?.is_empty())
}

/// The cluster and member IDs in the first intact header of the log's segments.
pub(crate) fn owner(settings: &Settings) -> Option<Identity> {
    let dir = log_dir(settings);
    let files = log_move::segments(&dir).ok()?.into_iter().map(|name| dir.join(name));
    log_owner::find(files)
}

/// Moves the files into `member.lost`, in the data directory and in `--wal-dir`. Deletes nothing.
pub(crate) fn set_aside(settings: &Settings, _: &LayoutLock) -> Result<(), MemberError> {
    let state = Paths::of(&settings.data_dir).state;
    // Another process may run on these files.
    let _locked = RealDisk::open(&state)?;
    let dir = log_dir(settings);
    let lost = settings.data_dir.join(LOST);
    let lost_log = dir.join(LOST);
    keep_earlier([&lost, &lost_log])?;
    rename(&state, &lost)?;
    let segments = names(&dir, &["log-"])?;
    if !segments.is_empty() {
        create_dir(&lost_log)?;
        for name in &segments {
            rename(&dir.join(name), &lost_log.join(name))?;
        }
    }
    tracing::warn!(
        directory = %lost.display(),
        wal_dir = (!segments.is_empty()).then(|| lost_log.display().to_string()),
        "set the old member's files aside; they may hold writes that the cluster lacks, which \
         `synod recover` saves"
    );
    Ok(())
}

/// Renames the directories of an earlier replacement to `member.lost.N`, both with the same N. They
/// are kept because they may have the last copy of a write.
fn keep_earlier(dirs: [&Path; 2]) -> Result<(), DataDirError> {
    let mut names = (1..u64::MAX).map(|number| format!("{LOST}.{number}"));
    let name = names
        .find(|name| dirs.iter().all(|dir| !dir.with_file_name(name).exists()))
        .expect("a number is free");
    for dir in dirs {
        if dir.exists() {
            rename(dir, &dir.with_file_name(&name))?;
        }
    }
    Ok(())
}
