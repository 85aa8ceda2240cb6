//! The steps of a start that the library's node and the store's member have in common.
//!
//! [`Directory::open`] opens the log, reads the applied index, and records that a new *run* begins:
//! one process of the member, from its start to its stop. After a forced start, [`continue_alone`]
//! then makes the member a cluster of one.

use std::hash::{BuildHasher, RandomState};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use synod_core::{AnyOptions, AnyRecord, Config, Members, NodeId, ProtocolType, Recovered};
use synod_node::{DirectoryState, RunError, StartedRun};
use synod_wal::{Disk, Identity, Log, LogError, LogOptions, OnDamage, SnapshotFile};

use super::{AppliedFile, recovered};

/// A locked data directory.
pub struct Directory<'a> {
    /// The access to the directory's files.
    pub disk: Arc<dyn Disk>,
    /// Where the file `applied` is.
    pub path: &'a Path,
    /// The cluster and the member that the files must belong to.
    pub identity: Identity,
    /// Whether a member has run here, according to the caller's identity file and flags.
    pub state: DirectoryState,
    /// The last known number of members, including this member.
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
    /// The run that has just begun, for [`Settings::run`](super::Settings::run).
    pub run: StartedRun,
}

/// Why a data directory does not open.
#[derive(Debug, thiserror::Error)]
pub enum DirectoryError {
    /// The member has run before, its log is gone, and no peer can repair that.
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
    /// Opens the log, and records that a new run begins. `ahead` is called with the snapshot before
    /// the log's records are read, so that the caller can decode it meanwhile.
    ///
    /// # Errors
    /// If the directory cannot or must not be used.
    pub fn open(
        self,
        protocol: &ProtocolType,
        ahead: impl FnOnce(&SnapshotFile),
    ) -> Result<OpenedDirectory, DirectoryError> {
        let Directory { disk, path, identity, state, members } = self;
        // A damaged log is accepted only if peers can repair it. A new or restored member that has
        // not run, and a member that is to continue alone, have nobody to ask.
        let members_for_repair = if state == DirectoryState::Used { members } else { 0 };
        let on_damage = OnDamage::among(members_for_repair, &protocol.properties);
        let inaccessible = |error| DirectoryError::Io(path.to_owned(), error);
        let needs_log = state != DirectoryState::New;
        // A member without its log has forgotten its votes. Check that first: opening would create
        // an empty log, which a later start would accept.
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
        for warning in &recovery.warnings {
            tracing::warn!("{warning}");
        }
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
        // Records prove that a member has run here, even if its identity file is gone.
        let only_looks_new = state == DirectoryState::New && !recovery.records.is_empty();
        let state = if only_looks_new { DirectoryState::Used } else { state };
        let (applied, applied_index) =
            AppliedFile::open(path, log.next_sequence()).map_err(inaccessible)?;
        let found = recovered(protocol, recovery, applied_index)?;
        let run = StartedRun::begin(&*disk, state, &found.condition, entropy())?;
        Ok(OpenedDirectory { log, applied, found, run })
    }
}

/// Returns whether the protocol lets member `me` [continue alone](continue_alone).
#[must_use]
pub fn can_continue_alone(protocol: &ProtocolType, me: NodeId, founders: &Members) -> bool {
    protocol.alone(me, founders, &[]).is_some()
}

/// Makes the member a cluster of one, which will commit every entry in its log. Returns whether
/// that changed anything: `false` if it was the only member already.
///
/// The new records are synced before they are added to `found`, because a replica takes all records
/// that it starts with as durable.
///
/// # Errors
/// If the log cannot be written.
///
/// # Panics
/// If [`can_continue_alone`] is false.
pub fn continue_alone(
    protocol: &ProtocolType,
    config: &Config<AnyOptions>,
    log: &mut Log,
    found: &mut Recovered<AnyRecord>,
) -> Result<bool, LogError> {
    let records = protocol
        .alone(config.id, &config.members, &found.records)
        .expect("the protocol was checked");
    if records.is_empty() {
        return Ok(false);
    }
    for record in &records {
        log.append(record)?;
    }
    log.sync()?;
    found.records.extend(records);
    Ok(true)
}

/// Chooses [`Settings::first_number`](super::Settings::first_number) for a new run. `last` is the
/// first number of the last known run.
#[must_use]
pub fn first_command_number(last: u64) -> u64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    synod_node::first_command_number(last, now.as_millis() as u64, entropy())
}

/// Returns a random number. The standard hasher gets its keys from the operating system.
#[must_use]
pub fn entropy() -> u64 {
    RandomState::new().hash_one(SystemTime::now())
}
