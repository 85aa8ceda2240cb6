//! The state machine of an application whose state fits into memory.

use std::io::Read;

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::encoding::Format;
use crate::state::views::without_panic;
use crate::{Batch, BoxError, DiskStateMachine, Key, StateView, decode, encode};

/// How many further default values show whether their snapshots vary.
const DEFAULT_SAMPLES: usize = 16;

/// A replicated state. Every node applies the same commands in the same order, and so holds the
/// same state.
///
/// The state, its commands and its replies are stored in the format of [`encode`]. For a state in
/// files, see [`DiskStateMachine`].
///
/// `Default` must give the empty state. Only the founder with
/// [`create_new`](crate::Config::create_new) may start with another value.
pub trait StateMachine: Default + Serialize + DeserializeOwned + Send + 'static {
    /// A change of the state.
    type Command: Serialize + DeserializeOwned;
    /// The result of a command.
    type Reply: Serialize + DeserializeOwned + Send + 'static;

    /// The highest [feature level](Self::feature_level) that this version of the program knows.
    const FEATURE_LEVEL: u64 = 0;

    /// The feature level that a command needs. It is refused until every member knows that level;
    /// once it is applied, versions with a lower level no longer start.
    fn feature_level(_command: &Self::Command) -> u64 {
        0
    }

    /// Applies a command.
    ///
    /// The new state and the reply must depend only on the old state and the command: not on the
    /// clock, on random numbers, on files, or on the iteration order of a hash map. Reject a bad
    /// command with a reply, because a panic stops every node. It runs again after a restart, so it
    /// should have no side effects. To react to changes, use [`wait_for`](crate::Node::wait_for).
    fn apply(&mut self, command: Self::Command) -> Self::Reply;

    /// The whole state. A snapshot replaces the log before it, and brings new or lagging nodes up
    /// to date.
    ///
    /// For a format of your own, override this and [`restore`](Self::restore). The fields may then
    /// all have `#[serde(skip)]`.
    fn snapshot(&self) -> Vec<u8> {
        encode(self)
    }

    /// Replaces the whole state with the one in `snapshot`: at a restart, and when a peer sends its
    /// state. A node also tests each snapshot that it takes, on a default value.
    ///
    /// Fields with `#[serde(skip)]` get their default values. Override this to keep or rebuild them.
    ///
    /// # Errors
    /// If the snapshot cannot be decoded.
    fn restore(&mut self, snapshot: &[u8]) -> Result<(), BoxError> {
        *self = decode(snapshot)?;
        Ok(())
    }
}

/// A state in memory has nothing to commit or sync. The node's own snapshots hold its records.
impl<S: StateMachine> DiskStateMachine for S {
    type Command = S::Command;
    type Reply = S::Reply;

    const FEATURE_LEVEL: u64 = <S as StateMachine>::FEATURE_LEVEL;
    const IS_IN_MEMORY: bool = true;

    fn feature_level(command: &S::Command) -> u64 {
        <S as StateMachine>::feature_level(command)
    }

    fn new_in_memory() -> Option<S> {
        Some(S::default())
    }

    /// Whether this is not the default value. A state without working snapshots cannot bring data.
    fn has_data(&self) -> Result<bool, BoxError> {
        let differs = || Ok(Format::HashesSorted.scope(|| differs_from_default(self)));
        Ok(without_panic(differs).unwrap_or(false))
    }

    fn record(&self, _: Key) -> Result<Option<Vec<u8>>, BoxError> {
        Ok(None)
    }

    fn apply_transaction(&mut self, batch: Batch<Self>) -> Result<(), BoxError> {
        batch.run(|command| Ok(self.apply(command))).map(drop)
    }

    fn sync_commits(&mut self) -> Result<(), BoxError> {
        Ok(())
    }

    fn state_view(&mut self) -> Result<Box<dyn StateView>, BoxError> {
        Ok(Box::new(self.snapshot()))
    }

    fn install_snapshot(&mut self, _: &[u8], snapshot: &mut dyn Read) -> Result<(), BoxError> {
        let mut bytes = Vec::new();
        snapshot.read_to_end(&mut bytes)?;
        self.restore(&bytes)
    }
}

fn differs_from_default<S: StateMachine>(machine: &S) -> bool {
    let own = machine.snapshot();
    let default = S::default().snapshot();
    if own == default {
        return false;
    }
    // Default values may differ among themselves, as with a random ID or a hash map in JSON. Only
    // the length shows data then.
    let mut is_stable = true;
    let mut longest = default.len();
    for _ in 0..DEFAULT_SAMPLES {
        let sample = S::default().snapshot();
        is_stable &= sample == default;
        longest = longest.max(sample.len());
    }
    is_stable || own.len() > longest
}
