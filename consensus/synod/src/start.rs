//! Opens the data directory and the peer port of a node, and starts its engine.
//!
//! [`identity`](crate::identity) has decided how the node starts. The steps that the store's member
//! needs too are in the crate `synod-engine`.

use std::sync::Arc;
use std::time::Duration;

use synod_core::{
    AnyOptions, AnyRecord, MemberAttributes, Members, NodeId, ProtocolType, Recovered, Time,
};
use synod_node::{ForcedRecovery, RunError};
use synod_wal::{Log, RealDisk};

use crate::config::{cluster_id, founders_digest};
use crate::directory::NodeFile;
use crate::disk_machine::Storage;
use crate::running::import;
use crate::running::peer_pages::PeerPages;
use crate::running::service::Library;
use crate::running::shared::Shared;
use crate::running::state_files;
use crate::state::applier::missing_files;
use crate::state::origin::Origin;
use crate::state::position::Position;
use crate::state::replicated::Replicated;
use crate::{Cause, StartError, Stop, backup, identity, peer_port};
use synod_engine::{
    self as engine, Directory, DirectoryError, DirectoryState, OpenedDirectory, Parts, Settings,
};

/// Applying that blocks the node for longer is logged.
const SLOW_APPLY: Duration = Duration::from_millis(100);

/// Opens the node, and returns its event loop. `position` is the last command in the state
/// machine's own files; its index is 0 if they are new, or if the state is in memory. `import` is
/// the snapshot with which the node creates its cluster, if that holds data.
pub(crate) async fn open(
    protocol: &'static ProtocolType,
    shared: &Arc<Shared>,
    machine: Replicated,
    position: Position,
    import: Option<&[u8]>,
) -> Result<impl Future<Output = Result<(), engine::Error>> + use<>, StartError> {
    let Shared { config, engine, application, .. } = &**shared;
    let witness_stores = config.witness.open(protocol).map_err(StartError::config)?;
    let (founders, _) = config.addresses()?;
    let own = config.own_address()?;
    let mut settings = config.settings()?;
    // The digest covers the original addresses, so it stays the same when a node moves.
    settings.founders_digest = founders_digest(&founders);
    for (id, address) in config.new_addresses()? {
        settings.moved.insert(NodeId(id), vec![address.to_string()]);
    }
    if application.storage == Storage::Files {
        // A state in files can be very large, and the log must not grow in proportion to it.
        settings.limits.compaction.per_snapshot_byte = 0;
    }
    let members = Members::of(founders.keys().copied().map(NodeId));
    let security = peer_port::security(config)?;
    let id = NodeId(config.id);
    let directory = &config.data_dir;
    let cluster = cluster_id(&config.cluster_name, &founders);

    let disk = Arc::new(RealDisk::open(directory).map_err(StartError::of_log)?);
    for warning in disk.warnings() {
        tracing::warn!("{warning}");
    }
    let state = config.launch.state;
    let stored_file = NodeFile::load(directory)?;
    // The directory was not locked for a moment after the decision.
    if stored_file.is_some() != matches!(state, DirectoryState::Used | DirectoryState::Forced) {
        let why = format!("another process has changed {} during the start", directory.display());
        return Err(StartError::Locked { cause: Cause::text(why) });
    }
    // A new node takes its port before it stores anything, so that a start with `create_new` can be
    // repeated. Any other node would leave its peers' questions unanswered while it opens its log.
    let mut listeners = None;
    if stored_file.is_none() {
        listeners = Some(peer_port::listen(config, &own).await?);
    }
    let identity = synod_net::Identity {
        me: id,
        cluster,
        protocol: protocol.properties.name,
        addresses: vec![own.clone()],
        security,
    };
    let mut file = stored_file.unwrap_or(NodeFile::new(config, protocol.properties.name)?);
    file.is_restored |= state == DirectoryState::Restored;
    file.origin = state_files::examine(shared, &machine, position, state, &members, file.origin)?;
    shared.volume.attach(&disk);
    file.founders.clone_from(&config.founders);
    file.configured_id = config.configured_id.or(file.configured_id);
    let log_identity = synod_wal::Identity { cluster, node: id };
    if let (DirectoryState::Restored, Some(path)) = (state, &config.backup) {
        backup::restore(protocol, path, disk.clone(), log_identity, &members).map_err(|error| {
            let what = format!("cannot restore {}", path.display());
            StartError::Config { cause: Cause::new(what, error) }
        })?;
    }
    if state != DirectoryState::Forced {
        let noted = ForcedRecovery::note_request(&*disk, config.is_forced);
        noted.map_err(|error| StartError::unusable(directory, error))?;
    }
    let locked = Directory {
        disk,
        path: directory,
        identity: log_identity,
        state,
        members: file.peers().addresses.len(),
    };
    let OpenedDirectory { mut log, applied, mut found, mut run } =
        locked.open(protocol, |_| ()).map_err(|error| match error {
            DirectoryError::LostLog => {
                StartError::DataLost { id: config.id, directory: directory.clone() }
            }
            DirectoryError::Run(RunError::Excluded(why)) => Stop::of_exclusion(why).into(),
            DirectoryError::Log(error) => StartError::of_log(error),
            DirectoryError::Io(_, source) | DirectoryError::Run(RunError::Io { source, .. }) => {
                StartError::unusable(directory, source)
            }
            DirectoryError::Record(error) => Stop::of_engine(error).into(),
        })?;
    let lacks_files =
        application.storage == Storage::Files && state_files::are_missing(position, &found);
    if lacks_files && !identity::may_await_copy(protocol, config, &file).await? {
        return Err(Stop::Disk { cause: Cause::text(missing_files(application.name)) }.into());
    }

    if state == DirectoryState::New {
        import::save(directory, import).map_err(|error| StartError::unusable(directory, error))?;
    }
    // The number is saved before any command uses it, so that the next run chooses higher ones.
    file.first_number = engine::first_command_number(file.first_number);
    file.save(directory).map_err(|error| StartError::unusable(directory, error))?;

    let urls = vec![own.to_string()];
    settings.attributes = Some(MemberAttributes {
        name: Origin::append(file.origin, application.version.name()),
        client_urls: urls.clone(),
        peer_urls: urls,
    });
    settings.first_number = file.first_number;
    let protocol_config = synod_core::Config {
        id,
        members,
        seed: file.first_number,
        options: options_of(protocol, &settings),
    };
    if state == DirectoryState::Forced {
        continue_alone(protocol, &protocol_config, &mut log, &mut found, position)?;
        let dropped = file.peers().addresses.into_keys().filter(|peer| *peer != id).collect();
        run.record_forced(&*log.disk(), dropped)
            .map_err(|error| StartError::unusable(directory, error))?;
    }
    settings.run = Some(run);
    state_files::check_not_ahead(protocol, &protocol_config, &found, position)?;
    tokio::spawn(engine.clone().scrub(
        log.scrubber(),
        config.scrub_bytes_per_second,
        config.scrub_interval,
        |_| (),
    ));
    let pages = PeerPages {
        shared: shared.clone(),
        identity: identity.clone(),
        founders,
        met_before: file.peers().levels.into_keys().collect(),
        is_restart: matches!(state, DirectoryState::Used | DirectoryState::Forced),
        is_restored: file.is_restored,
    };
    let listeners = match listeners {
        Some(listeners) => listeners,
        None => peer_port::listen(config, &own).await?,
    };
    let parts = Parts {
        name: id.0.to_string(),
        listeners,
        identity,
        pages: pages.into_handler(),
        protocol,
        config: protocol_config,
        settings,
        peers: file.peers(),
        witness_stores,
        log,
        applied,
        directories: vec![directory.clone()],
        found,
        machine,
        service: Library::new(shared.clone(), file),
        slow_apply: SLOW_APPLY,
    };
    engine.start(parts).map_err(|error| Stop::of_engine(error).into())
}

/// Carries out `force_new_cluster`.
fn continue_alone(
    protocol: &'static ProtocolType,
    config: &synod_core::Config<AnyOptions>,
    log: &mut Log,
    found: &mut Recovered<AnyRecord>,
    position: Position,
) -> Result<(), StartError> {
    // New commands would otherwise get indexes that the state machine has applied already.
    let last_in_log = protocol.open(config, found.clone(), Time::ZERO).status().last;
    if position.index > last_in_log.0 {
        return Err(StartError::config(
            "the state machine's files are ahead of this node's log; start without \
             `force_new_cluster`, use `backup_stale`, and restore that",
        ));
    }
    engine::continue_alone(protocol, config, log, found).map_err(StartError::of_log)?;
    tracing::warn!(
        "this node continues alone; add nodes with new IDs, and do not use `force_new_cluster` \
         again"
    );
    Ok(())
}

/// Derives the protocol's options from the node's timing. An option that the protocol lacks is
/// skipped.
fn options_of(protocol: &'static ProtocolType, settings: &Settings) -> AnyOptions {
    let mut options = protocol.default_options();
    let timeout = settings.election_timeout;
    let durations = [
        ("heartbeat", settings.heartbeat),
        ("election_timeout", timeout),
        ("election_jitter", timeout),
        ("backup_timeout", timeout),
        ("disk_stuck_after", timeout * 2),
    ];
    for (name, duration) in durations {
        protocol.set_option(&mut options, name, &format!("{}us", duration.as_micros()));
    }
    // `eager_start` shortens the first election. With `seals`, Multi-Paxos proves a proposal lost
    // after a failover, instead of leaving its outcome unknown.
    for name in ["eager_start", "seals"] {
        protocol.set_option(&mut options, name, "on");
    }
    options
}
