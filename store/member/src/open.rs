//! Opens a member's data directory, and prepares the log, the value files and the options that its
//! replica starts with.

#![expect(clippy::disallowed_methods, reason = "it runs before the member is ready")]

use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use synod_core::{AnyOptions, Config, Members, Time};
use synod_engine::{self as engine, Directory, DirectoryError, DirectoryState, OpenedDirectory};
use synod_kv::linked;
use synod_kv::values::{Files, Options};
use synod_node::{Exclusion, ForcedRecovery, RunError};
use synod_wal::{Identity, RealDisk, SnapshotFile};

use crate::config::Settings;
use crate::error::{DataDirError, MemberError};
use crate::identity_file::Membership;
use crate::layout::{self, Paths, log_move};
use crate::memory::LogBudget;
use crate::node::decoding::Decoding;
use crate::protocol::OptionSources;
use crate::restore::FIRST;
use crate::revisions;

/// The content of the data directory.
pub(crate) struct OpenedStorage {
    pub(crate) membership: Membership,
    pub(crate) directory: OpenedDirectory,
    pub(crate) files: Arc<Files>,
}

/// Opens the data directory, and saves the identity file. The snapshot goes to `decoding` early, so
/// that it is decoded while the log's records are read.
///
/// # Errors
/// If the directory cannot be used, or its log is damaged or missing and no peer can repair it.
pub(crate) fn open(
    settings: &Settings,
    mut membership: Membership,
    state: DirectoryState,
    decoding: &Decoding,
) -> Result<OpenedStorage, MemberError> {
    let paths = &membership.paths;
    check_data_volume(settings, paths)?;
    paths.create()?;
    let locked = RealDisk::open(&paths.state)?;
    let log_dir = settings.wal_dir.as_ref().unwrap_or(&paths.log);
    log_move::run(&paths.log, log_dir)?;
    layout::warn_of_leftovers(&settings.data_dir, log_dir);
    let disk = paths.disk(locked, log_dir)?;
    for warning in disk.warnings() {
        tracing::warn!("{warning}");
    }
    // A restored member may still be forced in this start, so its request is recorded afterwards.
    if matches!(state, DirectoryState::New | DirectoryState::Used) {
        let noted = ForcedRecovery::note_request(&disk, settings.force_new_cluster);
        noted.map_err(|source| unrecorded(paths, source))?;
    }
    let identity = Identity { cluster: membership.cluster, node: membership.member };

    let unreadable = |source| DataDirError::Io {
        path: paths.state.clone(),
        action: "opening the values in",
        source,
    };
    let cache_bytes = settings.upkeep.cache_bytes;
    let cache_bytes_min = settings.upkeep.cache_bytes_min;
    // Where peers may lie, members compare their snapshots byte for byte. A snapshot then cannot
    // refer to this member's own value files.
    let are_linked = settings.protocol.properties().peers_are_honest;
    let disk = Arc::new(disk);
    #[cfg(test)]
    let disk = crate::cold_reads::gated(disk);
    let unsealed_bytes_max =
        Options::default().unsealed_bytes_max.min(settings.serving.calls.memory_bytes as u64 / 8);
    let files = Files::open(
        disk.clone(),
        Options {
            cache_bytes,
            cache_bytes_min,
            are_linked,
            unsealed_bytes_max,
            ..Options::default()
        },
    )
    .map_err(unreadable)?;
    let has_peers = membership.addresses().len() > 1 && state != DirectoryState::Forced;
    if has_peers && settings.protocol.consensus.repair.is_some() {
        files.rely_on_peers();
    }
    let ahead = |snapshot: &SnapshotFile| decoding.begin(snapshot.to_ref(), Some(files.clone()));
    let locked = Directory {
        disk,
        path: &paths.state,
        identity,
        state,
        members: membership.addresses().len(),
    };
    let directory = locked
        .open(settings.protocol.consensus, ahead)
        .map_err(|error| explain(settings, error))?;
    let found = &directory.found;

    // The files of values that the snapshot refers to must not be deleted.
    if let Some(snapshot) = &found.snapshot {
        match linked::announce(snapshot, &files) {
            // The replica finds the damage too, and gets a peer's snapshot or stops.
            Err(error) if synod_core::repair::is_damage(&error) => {}
            announced => announced.map_err(unreadable)?,
        }
    }
    // At its first start, a restored member must have exactly the log that the restore wrote. The
    // IDs do not reveal an earlier member's log: a backup that is restored twice gives the same
    // IDs.
    let restored_records = membership.restored_records.take();
    if let Some(records) = restored_records {
        let snapshot_at = found.snapshot.as_ref().map(|snapshot| snapshot.at);
        if found.records.len() != records || snapshot_at != Some(FIRST) {
            return Err(layout::mixed(&membership.paths.state).into());
        }
    }
    membership.save()?;
    Ok(OpenedStorage { membership, directory, files })
}

/// Refuses a log in `--wal-dir` without a member in the data directory, whose volume may not be
/// mounted. Snapshots would go below the mount point, and the log would be truncated behind them.
fn check_data_volume(settings: &Settings, paths: &Paths) -> Result<(), DataDirError> {
    let Some(wal_dir) = &settings.wal_dir else { return Ok(()) };
    if paths.state.is_dir() || log_move::segments(wal_dir)?.is_empty() {
        return Ok(());
    }
    Err(DataDirError::Mismatch(format!(
        "{} has a member's log, but {} has no member. If the data volume is not mounted, mount it. \
         If it is lost, create the directory {} to continue from the log alone, or move the log \
         away to start empty",
        wal_dir.display(),
        settings.data_dir.display(),
        paths.state.display()
    )))
}

/// `--force-new-cluster`: the member continues as a cluster of one, with its whole log.
///
/// # Errors
/// If the directory cannot be written.
pub(crate) fn continue_alone(
    settings: &Settings,
    membership: &Membership,
    config: &Config<AnyOptions>,
    directory: &mut OpenedDirectory,
) -> Result<(), MemberError> {
    let OpenedDirectory { log, found, run, .. } = directory;
    // This comes first, because a start after a crash would not force again.
    if !settings.force_keeps_revisions {
        revisions::plan_skip(&membership.paths, None)?;
    }
    let has_changed = !found.records.is_empty()
        && engine::continue_alone(settings.protocol.consensus, config, log, found)?;
    let dropped = membership.addresses().into_keys().filter(|id| *id != membership.member);
    let recorded = run.record_forced(&*log.disk(), dropped.collect());
    recorded.map_err(|source| unrecorded(&membership.paths, source))?;
    if has_changed {
        tracing::warn!(
            "--force-new-cluster: this member continues alone with every entry in its log; remove \
             the flag. Move the other members' data directories away before you add them again: \
             they may have newer writes, which `synod recover` saves"
        );
    } else if !found.records.is_empty() {
        tracing::warn!("--force-new-cluster: this member is already the only one; remove the flag");
    }
    Ok(())
}

fn unrecorded(paths: &Paths, source: std::io::Error) -> DataDirError {
    DataDirError::Io { path: paths.state.clone(), action: "writing the file `forced`", source }
}

/// Converts the engine's error into the member's, which decides on advice and on `--auto-replace`.
fn explain(settings: &Settings, error: DirectoryError) -> MemberError {
    match error {
        DirectoryError::LostLog => MemberError::LostLog(settings.data_dir.display().to_string()),
        DirectoryError::Log(error) => error.into(),
        DirectoryError::Record(error) => error.into(),
        DirectoryError::Run(RunError::Excluded(Exclusion::Removed(_))) => MemberError::Removed,
        DirectoryError::Run(RunError::Excluded(why)) => MemberError::Excluded(why),
        DirectoryError::Run(RunError::Io { path, source }) => {
            DataDirError::Io { path: path.into(), action: "writing", source }.into()
        }
        DirectoryError::Io(path, source) => {
            DataDirError::Io { path, action: "listing it or opening the file `applied`", source }
                .into()
        }
    }
}

/// The protocol's options; `now` is the current time of the replica.
pub(crate) fn options_of(
    settings: &Settings,
    membership: &Membership,
    founders: &Members,
    now: Time,
) -> Result<AnyOptions, MemberError> {
    let since_1970 = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let sources = OptionSources {
        flags: &settings.protocol_flags,
        heartbeat: settings.timing.heartbeat,
        election_timeout: settings.timing.election_timeout,
        snapshot_commands: settings.snapshots.commands,
        snapshot_bytes: settings.snapshots.bytes,
        memory: LogBudget::within(settings.serving.calls.memory_bytes),
        data_dir: &settings.data_dir,
        cluster: membership.cluster,
        me: membership.member,
        founders,
        founding: &membership.founders,
        zero: since_1970.saturating_sub(Duration::from_nanos(now.0)),
    };
    let options = (settings.protocol.options)(&sources)
        .map_err(|wrong| MemberError::Options(wrong.to_string()))?;
    #[cfg(feature = "mutants")]
    let options = crate::mutant::activate(settings.protocol.consensus, &settings.mutant, options)?;
    Ok(options)
}
