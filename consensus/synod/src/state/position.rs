//! A place in the log, and the record in which a state machine's files store theirs.

use serde::{Deserialize, Serialize};

use crate::{BoxError, DiskStateMachine, Key};

/// A place in the log of one cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Position {
    pub(crate) index: u64,
    /// The number of the proposal within the entry at `index`, from 0.
    pub(crate) part: u64,
    /// A digest of the proposal's ID. It reveals a log that has another proposal at this place.
    pub(crate) digest: u64,
}

impl Position {
    /// The position of files that hold a cluster's initial state. It is after the default position
    /// of files that belong to no cluster, and before every command.
    pub(crate) const INITIAL: Position = Position { index: 0, part: 1, digest: 0 };

    /// The key that orders positions as the log does. Unlike `==`, it ignores the digest.
    pub(crate) fn order(self) -> (u64, u64) {
        (self.index, self.part)
    }
}

/// The record under [`Key::Position`]: three or four big-endian numbers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct PositionRecord {
    pub(crate) position: Position,
    /// The identity of the cluster's history. Files have it once the cluster uses the
    /// [guards](super::guards).
    pub(crate) history: Option<u64>,
}

impl PositionRecord {
    /// Reads the record of a state machine. New files have the default position.
    pub(crate) fn read(machine: &impl DiskStateMachine) -> Result<PositionRecord, BoxError> {
        let Some(bytes) = machine.record(Key::Position)? else { return Ok(Self::default()) };
        let (numbers, rest) = bytes.as_chunks();
        let numbers: Vec<u64> = numbers.iter().copied().map(u64::from_be_bytes).collect();
        let (&[index, part, digest] | &[index, part, digest, _], []) = (&numbers[..], rest) else {
            return Err(format!("the record has {} bytes, and not 24 or 32", bytes.len()).into());
        };
        let position = Position { index, part, digest };
        Ok(PositionRecord { position, history: numbers.get(3).copied() })
    }

    pub(crate) fn to_bytes(self) -> Vec<u8> {
        let Position { index, part, digest } = self.position;
        [index, part, digest].into_iter().chain(self.history).flat_map(u64::to_be_bytes).collect()
    }
}
