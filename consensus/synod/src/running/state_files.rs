//! The checks of a state machine's files at a node's start. They find existing data and wrong
//! paths. The applier makes the checks that need the log's commands.

use std::sync::atomic::Ordering::SeqCst;

use synod_core::repair::Condition;
use synod_core::{AnyOptions, AnyRecord, Config, Members, NodeId, ProtocolType, Recovered, Time};

use super::shared::Shared;
use crate::disk_machine::Storage;
use crate::state::origin::{Origin, StartKind};
use crate::state::position::Position;
use crate::state::replicated::Replicated;
use crate::state::snapshot::SnapshotHead;
use crate::{StartError, Stop};
use synod_engine::{self as engine, DirectoryState};

/// Imports or refuses existing data, and returns the origin to record and publish. `position` is
/// the position of the files, and `recorded` is the origin from the node's last start.
pub(crate) fn examine(
    shared: &Shared,
    machine: &Replicated,
    position: Position,
    directory: DirectoryState,
    founders: &Members,
    recorded: Option<Origin>,
) -> Result<Option<Origin>, StartError> {
    if shared.application.storage == Storage::Memory {
        return Ok(None);
    }
    let is_only_founder = founders.all().eq([NodeId(shared.config.id)]);
    let start = match directory {
        // Only the successor of a replaced member may bring files with commands to a new directory.
        DirectoryState::New if position.index > 0 => StartKind::Restart(None),
        DirectoryState::New if is_only_founder => StartKind::OnlyFounder,
        DirectoryState::New | DirectoryState::Restored => StartKind::NewMember,
        _ => StartKind::Restart(recorded),
    };
    // Files without commands are checked against the first published origin, whose index is
    // unknown.
    let checked_at = if position.index == 0 { u64::MAX } else { position.index };
    shared.files_checked_at.store(checked_at, SeqCst);
    machine.examine_files(start).map_err(|error| Stop::of_applier(&*error).into())
}

/// Whether the files at `position` are new, although the node's snapshot relies on earlier files.
pub(crate) fn are_missing(position: Position, found: &Recovered<AnyRecord>) -> bool {
    let Some(snapshot) = &found.snapshot else { return false };
    if position != Position::default() {
        return false;
    }
    // The replica reports a snapshot that cannot be read.
    let Ok((head, _)) = SnapshotHead::read(snapshot) else { return false };
    !head.has_state && head.applied.position != position
}

/// Refuses files that are ahead of the log of a cluster's only member. With peers that is no error,
/// because they can commit a command before it reaches this node's disk.
pub(crate) fn check_not_ahead(
    protocol: &'static ProtocolType,
    config: &Config<AnyOptions>,
    found: &Recovered<AnyRecord>,
    position: Position,
) -> Result<(), StartError> {
    let has_whole_log = !matches!(found.condition, Condition::Damaged(_))
        && engine::can_continue_alone(protocol, config.id, &config.members);
    if position.index <= found.applied.0 || !has_whole_log {
        return Ok(());
    }
    let status = protocol.open(config, found.clone(), Time::ZERO).status();
    if position.index <= status.last.0 || !status.members.all().eq([config.id]) {
        return Ok(());
    }
    Err(StartError::foreign_data(format!(
        "the state machine's files have commands up to index {}, but the log ends at {}: they \
         belong to another cluster, or the data directory is an older copy; check both paths",
        position.index, status.last.0
    )))
}
