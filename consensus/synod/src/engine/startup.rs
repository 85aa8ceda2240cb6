//! Opens a data directory for an engine: its log, its applied index, and the record of this run.

use std::hash::{BuildHasher, RandomState};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use synod_core::{AnyRecord, Protocol, ProtocolType, Recovered};
use synod_node::{DirectoryState, Run, RunError};
use synod_wal::{Disk, Identity, Log, LogError, LogOptions, OnDamage, SnapshotFile};

use super::{AppliedFile, recovered};

/// A locked data directory.
pub struct Directory<'a> {
    /// Its files.
    pub disk: Arc<dyn Disk>,
    /// Where the file `applied` is.
    pub path: &'a Path,
    /// Whose it is.
    pub identity: Identity,
    /// What the program's own files say of it.
    pub state: DirectoryState,
    /// The number of members that it knows of, its own included.
    pub members: usize,
}

/// The content of a data directory, for the [`Parts`](super::Parts) of an engine.
pub struct OpenedDirectory {
    /// The open log.
    pub log: Log,
    /// The file with the last applied index.
    pub applied: AppliedFile,
    /// The content of the log.
    pub found: Recovered<AnyRecord>,
    /// For [`Settings::run`](super::Settings::run).
    pub run: Run,
}

/// Why a data directory does not open.
#[derive(Debug, thiserror::Error)]
pub enum DirectoryError {
    /// Its member has run, its log is gone, and no peer can repair that.
    #[error("the log is missing")]
    LostLog,
    /// The log is damaged, or cannot be accessed.
    #[error("{0}")]
    Log(#[from] LogError),
    /// A record cannot be decoded.
    #[error("{0}")]
    Record(#[from] super::Error),
    /// The run cannot begin.
    #[error("{0}")]
    Run(#[from] RunError),
    /// The directory cannot be listed, or the file `applied` cannot be opened.
    #[error("cannot use {0}: {1}")]
    Io(PathBuf, io::Error),
}

impl Directory<'_> {
    /// Opens it. `ahead` gets the snapshot before the log's records are read.
    ///
    /// # Errors
    /// If it cannot or must not be used.
    pub fn open(
        self,
        protocol: &ProtocolType,
        ahead: impl FnOnce(&SnapshotFile),
    ) -> Result<OpenedDirectory, DirectoryError> {
        let Directory { disk, path, identity, state, members } = self;
        // A restored member that has not run, and one that is to continue alone, have nobody to
        // ask.
        let on_damage = OnDamage::among(
            if state == DirectoryState::Used { members } else { 0 },
            &protocol.properties,
        );
        let inaccessible = |error| DirectoryError::Io(path.to_owned(), error);
        let needs_log = state != DirectoryState::New;
        // Opening would create an empty log, which a later start would accept.
        if needs_log
            && on_damage == OnDamage::Refuse
            && !synod_wal::has_log(&*disk).map_err(inaccessible)?
        {
            return Err(DirectoryError::LostLog);
        }
        let options = LogOptions {
            on_damage,
            synced_before: AppliedFile::synced_before(path),
            ..LogOptions::default()
        };
        let (log, recovery) = Log::open_ahead(disk.clone(), identity, options, ahead)?;
        recovery.warnings.iter().for_each(|warning| tracing::warn!("{warning}"));
        if let Some(torn) = &recovery.torn {
            tracing::info!(
                file = torn.file,
                offset = torn.offset,
                "dropped an incomplete write from the last shutdown; it was never acknowledged"
            );
        }
        if needs_log && recovery.fresh {
            return Err(DirectoryError::LostLog);
        }
        let state =
            if needs_log || recovery.records.is_empty() { state } else { DirectoryState::Used };
        let (applied, noted) =
            AppliedFile::open(path, log.next_sequence()).map_err(inaccessible)?;
        let found = recovered(protocol, recovery, noted)?;
        let run = Run::begin(&*disk, state, &found.condition, entropy())?;
        Ok(OpenedDirectory { log, applied, found, run })
    }
}

/// [`Settings::first_number`](super::Settings::first_number) for a new run, if that of the last
/// known one was `last`.
#[must_use]
pub fn first_command_number(last: u64) -> u64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    synod_node::first_command_number(last, now.as_millis() as u64, entropy())
}

/// The keys of the hasher come from the operating system.
pub(crate) fn entropy() -> u64 {
    RandomState::new().hash_one(SystemTime::now())
}
