//! Opens a member's data directory, and makes of it and the settings what its replica starts with.

use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use synod_core::repair::{Condition, Salvage};
use synod_core::{Members, Recovered, Time};
use synod_kv::linked;
use synod_kv::values::{Files, Options};
use synod_replica::Halt;
use synod_wal::{Identity, Log, LogOptions, OnDamage, RealDisk, Recovery, SnapshotFile};

use crate::config::Settings;
use crate::error::{DataDirError, MemberError};
use crate::identity_file::Membership;
use crate::layout::{self, log_move};
use crate::node::decoding::Decoding;
use crate::protocol::{OptionSources, Served};
use crate::restore::FIRST;
use synod::engine::AppliedFile;

/// The content of the data directory.
pub(crate) struct OpenedStorage {
    pub(crate) membership: Membership,
    pub(crate) log: Log,
    pub(crate) recovery: Recovery,
    pub(crate) files: Arc<Files>,
}

/// Opens the data directory. `decoding` begins with the snapshot before the log's records are read.
///
/// # Errors
/// If the directory cannot be used, or its log is damaged or missing and no peer can repair it.
pub(crate) fn open<P: Served>(
    settings: &Settings,
    mut membership: Membership,
    decoding: &Decoding,
) -> Result<OpenedStorage, MemberError> {
    let paths = &membership.paths;
    paths.create()?;
    let locked = RealDisk::open(&paths.state)?;
    let log_dir = settings.wal_dir.as_ref().unwrap_or(&paths.log);
    log_move::run(&paths.log, log_dir)?;
    // A restored member that has not run, and one that is to continue alone, have nobody to ask.
    let has_peers =
        membership.was_known && membership.restored_records.is_none() && !settings.force_new_cluster;
    let on_damage = OnDamage::among::<P>(if has_peers { membership.addresses().len() } else { 0 });
    // Opening would create an empty log, which a later start with the right --wal-dir would find in its way.
    if membership.was_known && on_damage == OnDamage::Refuse && log_move::segments(log_dir)?.is_empty() {
        return Err(MemberError::LostLog(settings.data_dir.display().to_string()));
    }
    let disk = paths.disk(locked, log_dir)?;
    for warning in disk.warnings() {
        tracing::warn!("{warning}");
    }
    let identity = Identity { cluster: membership.cluster, node: membership.member };
    let options = LogOptions {
        on_damage,
        synced_before: AppliedFile::synced_before(&paths.state),
        ..LogOptions::default()
    };
    let unreadable =
        |source| DataDirError::Io { path: paths.state.clone(), action: "opening the values in", source };
    // Where peers may lie, members compare their snapshots byte for byte.
    let (cache_bytes, are_linked) = (settings.upkeep.cache_bytes, P::PEERS_ARE_HONEST);
    let disk = Arc::new(disk);
    #[cfg(test)]
    let disk = crate::cold_reads::gated(disk);
    let files = Files::open(disk.clone(), Options { cache_bytes, are_linked, ..Options::default() })
        .map_err(unreadable)?;
    let ahead = |snapshot: &SnapshotFile| decoding.begin(snapshot.to_ref(), Some(files.clone()));
    let (log, recovery) = Log::open_ahead(disk, identity, options, ahead)?;
    if let Some(snapshot) = &recovery.snapshot {
        match linked::announce(&snapshot.to_ref(), &files) {
            // The replica finds it too, and gets a peer's snapshot or stops.
            Err(error) if synod_core::repair::is_damage(&error) => {}
            announced => announced.map_err(unreadable)?,
        }
    }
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
    if recovery.fresh && membership.was_known {
        return Err(MemberError::LostLog(settings.data_dir.display().to_string()));
    }
    // A backup that is restored twice gives the same IDs, so they do not tell the earlier member's log from the new one.
    if let Some(records) = membership.restored_records.take()
        && (recovery.records.len() != records
            || recovery.snapshot.as_ref().map(SnapshotFile::at) != Some(FIRST))
    {
        return Err(layout::mixed(&membership.paths.state).into());
    }
    membership.save()?;
    Ok(OpenedStorage { membership, log, recovery, files })
}

/// The protocol's options; `now` is the current time of the replica.
pub(crate) fn options_of<P: Served>(
    settings: &Settings,
    membership: &Membership,
    founders: &Members,
    now: Time,
) -> Result<P::Options, MemberError> {
    let since_1970 = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let sources = OptionSources {
        flags: &settings.protocol_flags,
        heartbeat: settings.timing.heartbeat,
        election_timeout: settings.timing.election_timeout,
        snapshot_commands: settings.snapshots.commands,
        snapshot_bytes: settings.snapshots.bytes,
        data_dir: &settings.data_dir,
        cluster: membership.cluster,
        me: membership.member,
        founders,
        founding: &membership.founders,
        zero: since_1970.saturating_sub(Duration::from_nanos(now.0)),
    };
    let options = P::options(&sources).map_err(|wrong| MemberError::Options(wrong.to_string()))?;
    #[cfg(feature = "mutants")]
    let options = crate::mutant::activate::<P>(&settings.mutant, options)?;
    Ok(options)
}

/// Gives up the state on disk for a peer's, because a command has needed a value that cannot be read.
pub(crate) fn distrust_state<R>(found: &mut Recovered<R>, halt: Halt) -> Result<(), MemberError> {
    match found.condition {
        Condition::Unrepairable => return Err(halt.into()),
        Condition::Intact => found.condition = Condition::Damaged(Salvage::of_state(halt.to_string())),
        Condition::Damaged(_) => {}
    }
    found.snapshot = None;
    Ok(())
}
