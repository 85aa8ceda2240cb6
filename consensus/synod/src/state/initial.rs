//! The *initial state* of a state machine in memory: the value on which the log's commands build.
//!
//! Each process is started with a value of its own, and these values may differ: among founders, at
//! a new member, or after a restart with another version. So the log fixes one of them.
//!
//! - A member publishes its attributes before it proposes a command. The first publication in the
//!   log *founds* the state: its body has the publisher's value, which replaces every other value.
//! - Of a large value the body has only a checksum, and a founder with another value stops.
//! - Older releases write no body, and ignore it.
//! - If the log has no copy, each member takes a snapshot at once, from which it restarts.
//! - A member that is added later gets a snapshot in any case, because its release may be older.
//!
//! [Origins](super::origin) do the same for a state machine with files.

use std::any::type_name;

use serde::{Deserialize, Serialize};

use super::install::install_checked;
use super::views::without_panic;
use crate::encoding::Format;
use crate::error::with_source;
use crate::{BoxError, DiskStateMachine, Position};

/// The largest initial state in memory that the founders of a library cluster copy from each other;
/// larger states must be equal.
pub(super) const INITIAL_STATE_BYTES_MAX: usize = 1 << 20;

/// The body of a publication, in the postcard format. New variants go at the end.
#[derive(PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum InitialState {
    /// A snapshot of the value.
    Copy(Vec<u8>),
    /// The length and the CRC-32C of a snapshot in the sorted format.
    Checksum { bytes: u64, sum: u32 },
}

fn snapshot<S: DiskStateMachine>(machine: &mut S, format: Format) -> Result<Vec<u8>, BoxError> {
    let mut bytes = Vec::new();
    without_panic(|| format.scope(|| machine.state_view()?.write_to(&mut bytes)))?;
    Ok(bytes)
}

impl InitialState {
    /// Describes a state machine that has applied no command.
    pub(super) fn of<S: DiskStateMachine>(machine: &mut S) -> Result<InitialState, BoxError> {
        // A copy is not sorted, because that would change a map that keeps its order of insertion.
        let copy = snapshot(machine, Format::Named)?;
        if copy.len() <= INITIAL_STATE_BYTES_MAX {
            return Ok(InitialState::Copy(copy));
        }
        drop(copy);
        let sorted = snapshot(machine, Format::Sorted)?;
        Ok(InitialState::Checksum { bytes: sorted.len() as u64, sum: crc32c::crc32c(&sorted) })
    }

    /// Gives this state to a state machine that has applied no command, or fails.
    pub(super) fn impose_on<S: DiskStateMachine>(&self, machine: &mut S) -> Result<(), BoxError> {
        if InitialState::of(machine).is_ok_and(|own| own == *self) {
            return Ok(());
        }
        let name = type_name::<S>();
        let InitialState::Copy(copy) = self else {
            return Err(format!(
                "this `{name}` differs from the value that the cluster began with, which is too \
                 large to copy. Start this node with that value; or remove it, and add a new node"
            )
            .into());
        };
        tracing::warn!(
            machine = name,
            "replacing the value that this node was started with by the cluster's initial state"
        );
        install_checked(machine, Position::default(), &mut &copy[..]).map_err(|error| {
            let message = format!("`{name}` cannot restore the cluster's initial state: {error}");
            with_source(message, error).into()
        })
    }

    pub(super) fn to_bytes(&self) -> Vec<u8> {
        postcard::to_stdvec(self).expect("an initial state can be encoded")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Logs store these bytes.
    #[test]
    fn the_encoding_never_changes() {
        assert_eq!(InitialState::Copy(vec![7, 200]).to_bytes(), [0, 2, 7, 200]);
        assert_eq!(InitialState::Checksum { bytes: 3, sum: 4 }.to_bytes(), [1, 3, 4]);
    }
}
