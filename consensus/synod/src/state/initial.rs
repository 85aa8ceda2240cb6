//! The *initial state* of a state machine in memory: the value on which the log's commands build.
//!
//! Each process is started with a value of its own. The founder that creates the cluster may have
//! data, and a restart may have any value. So the log [fixes](super::founding) the creator's value,
//! which replaces every other value.
//!
//! An equal value is never replaced, because `restore` resets the fields that a snapshot lacks.
//!
//! [Origins](super::origin) do the same for a state machine with files.

use std::any::type_name;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::install::install_checked;
use super::views::without_panic;
use crate::encoding::{Format, MAGIC};
use crate::{BoxError, Cause, DiskStateMachine};

/// The length and the CRC-32C of a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Checksum {
    pub(super) bytes: u64,
    pub(super) sum: u32,
}

impl Checksum {
    pub(super) fn of(snapshot: &[u8]) -> Checksum {
        Checksum { bytes: snapshot.len() as u64, sum: crc32c::crc32c(snapshot) }
    }
}

/// The value that this process was started with.
pub(crate) struct OwnValue {
    /// Its snapshot, in which hash tables are sorted so that equal values have equal bytes.
    pub(crate) copy: Bytes,
    /// The checksum of its snapshot in the sorted format, for members and logs without parts.
    pub(super) sorted: Checksum,
}

/// What the log says about the initial state.
pub(crate) enum InitialState {
    /// The parts of its snapshot.
    Copy(Vec<Bytes>),
    /// The log has only the checksum of a large value in the sorted format. `is_own`
    /// says whether an earlier process of this member had that value.
    Checksum { sorted: Checksum, is_own: bool },
}

fn snapshot<S: DiskStateMachine>(machine: &mut S, format: Format) -> Result<Vec<u8>, BoxError> {
    let mut bytes = Vec::new();
    without_panic(|| format.scope(|| machine.state_view()?.write_to(&mut bytes)))?;
    Ok(bytes)
}

impl OwnValue {
    /// Describes a state machine that has applied no command.
    pub(super) fn of<S: DiskStateMachine>(machine: &mut S) -> Result<OwnValue, BoxError> {
        let sorted = Checksum::of(&snapshot(machine, Format::Sorted)?);
        Ok(OwnValue { copy: snapshot(machine, Format::HashesSorted)?.into(), sorted })
    }
}

impl InitialState {
    /// Gives this state to a state machine that has applied no command, or fails.
    pub(super) fn impose_on<S: DiskStateMachine>(self, machine: &mut S) -> Result<(), BoxError> {
        match self {
            InitialState::Copy(parts) => replace(machine, &parts.concat()),
            InitialState::Checksum { sorted, is_own } => compare(machine, sorted, is_own),
        }
    }
}

/// Restores `copy`, unless the state machine has that value already.
fn replace<S: DiskStateMachine>(machine: &mut S, copy: &[u8]) -> Result<(), BoxError> {
    if snapshot(machine, Format::HashesSorted).is_ok_and(|own| own == copy) {
        return Ok(());
    }
    let name = type_name::<S>();
    tracing::warn!(
        machine = name,
        "replacing the value that this node was started with by the cluster's initial state"
    );
    install_checked(machine, &[], &mut &copy[..]).map_err(|error| {
        Cause::new(format_args!("`{name}` cannot restore the cluster's initial state"), error)
            .into()
    })
}

/// Fails unless the state machine has the value of which the log has only a checksum.
fn compare<S: DiskStateMachine>(
    machine: &mut S,
    expected: Checksum,
    is_own: bool,
) -> Result<(), BoxError> {
    let name = type_name::<S>();
    if let Ok(own) = snapshot(machine, Format::Sorted) {
        let found = Checksum::of(&own);
        if found == expected {
            return Ok(());
        }
        // Only `encode` sorts. In another format, such as JSON, a hash map has another order in each
        // process, and a refusal would put the founder's commands out of reach for ever.
        if is_own && !own.starts_with(MAGIC) && found.bytes == expected.bytes {
            tracing::warn!(
                machine = name,
                "the log has only a checksum of the initial state; continuing with this node's \
                 value, whose snapshot has the same length but other bytes"
            );
            return Ok(());
        }
    }
    Err(format!(
        "this `{name}` differs from the value that the cluster began with, of which the log has \
         only a checksum. Start this node with that value; or remove it, and add a new node"
    )
    .into())
}
