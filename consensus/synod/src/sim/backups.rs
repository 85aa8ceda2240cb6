//! Writes a backup of a simulated node, and restores it into a new state machine.

use synod_core::SnapshotRef;

use super::files::Image;
use super::program::{Instance, Program};
use crate::state::jobs::{Capture, Restore};
use crate::state::origin::StartKind;
use crate::state::snapshot::SnapshotHead;
use crate::{BoxError, backup};

/// The state machine of a founder that has restored the backup of `capture`.
pub(super) fn restored(program: &Program, capture: Capture) -> Result<Box<dyn Instance>, BoxError> {
    let mut file = Vec::new();
    backup::encode(capture, 1, &mut file)?;
    let (at, snapshot) = backup::decode(&file[..], file.len() as u64, |_| Ok(Vec::new()))?;
    let (head, state) = SnapshotHead::read(&SnapshotRef::in_memory(at, snapshot.into()))?;

    let mut founder = (program.open)(&Image::default())?;
    founder.examine_files(StartKind::NewMember)?;
    founder.restore(Restore {
        index: at.0,
        applied: head.applied,
        state: Some(state),
        history: None,
    })?;
    Ok(founder)
}
