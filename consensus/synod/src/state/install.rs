//! Installs a snapshot that another version of the program may have written.

use std::io::Read;

use crate::encoding::restored;
use crate::{BoxError, DiskStateMachine};

/// Installs a snapshot, and fails if a state in memory has dropped one of its fields. A state on
/// disk is not checked, because its snapshot may not fit into memory.
pub(super) fn install_checked<S: DiskStateMachine>(
    machine: &mut S,
    position: &[u8],
    snapshot: &mut dyn Read,
) -> Result<(), BoxError> {
    if !S::IS_IN_MEMORY {
        return machine.install_snapshot(position, snapshot);
    }
    let (installed, unchecked) = restored::watch(|| machine.install_snapshot(position, snapshot));
    installed?;
    match unchecked {
        Some(value) => value.check(|bytes| machine.state_view()?.write_to(bytes)),
        None => Ok(()),
    }
}
