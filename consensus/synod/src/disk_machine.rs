//! A state machine that keeps its own files.

use std::io::{Read, Write};

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::BoxError;

/// A replicated state in files of its own, such as a database. Every
/// [`StateMachine`](crate::StateMachine) implements it.
///
/// The node calls [`apply_batch`](Self::apply_batch) and [`commit_batch`](Self::commit_batch) in
/// turns, on a thread that may block. The two must be one transaction: after a crash the files hold
/// all of both, or nothing. It need not be durable before [`sync_commits`](Self::sync_commits),
/// because the log is kept until then.
///
/// An error stops this node, except one of [`state_view`](Self::state_view). So return errors only
/// for local failures, such as a full disk, and reject a bad command with a reply.
pub trait DiskStateMachine: Send + 'static {
    /// A change of the state.
    type Command: Serialize + DeserializeOwned;
    /// The result of a command.
    type Reply: Serialize + DeserializeOwned + Send + 'static;

    /// As [`StateMachine::FEATURE_LEVEL`](crate::StateMachine::FEATURE_LEVEL).
    const FEATURE_LEVEL: u64 = 0;

    /// Whether the state is lost with the process, so that the node's snapshots must contain it.
    #[doc(hidden)]
    const IS_IN_MEMORY: bool = false;

    /// As [`StateMachine::feature_level`](crate::StateMachine::feature_level).
    fn feature_level(_command: &Self::Command) -> u64 {
        0
    }

    /// The position of the last commit; the default one if the files are new. Commands up to it are
    /// not applied again.
    fn applied_position(&self) -> Result<Position, BoxError>;

    /// Begins a transaction, applies the commands in order, and returns one reply for each. The
    /// last one is at `index` in the log.
    ///
    /// It must be deterministic, as [`StateMachine::apply`](crate::StateMachine::apply). Nodes
    /// divide the log into different batches, so nothing may depend on the batch or on its index.
    fn apply_batch(
        &mut self,
        index: u64,
        commands: Vec<Self::Command>,
    ) -> Result<Vec<Self::Reply>, BoxError>;

    /// Stores `commit` in that transaction, and ends it.
    fn commit_batch(&mut self, commit: &Commit) -> Result<(), BoxError>;

    /// The bytes that were last stored for this client from [`Commit::replies`]; `None` if there
    /// are none.
    fn stored_reply(&self, client: u64) -> Result<Option<Vec<u8>>, BoxError>;

    /// Makes all commits so far survive a power failure. The node then drops the log that led to
    /// them.
    fn sync_commits(&mut self) -> Result<(), BoxError>;

    /// A view of the present state and the stored replies, which later commits do not change.
    /// Commands wait for this call, so leave the copying to the view. It is needed for a new or
    /// lagging node, a backup or a comparison.
    fn state_view(&mut self) -> Result<Box<dyn StateView>, BoxError>;

    /// Replaces the whole state with what a view at `position` has written. A crash must leave the
    /// old state or the new one.
    fn install_snapshot(
        &mut self,
        position: Position,
        snapshot: &mut dyn Read,
    ) -> Result<(), BoxError>;
}

/// A state at one moment. Another thread uses it while commands are applied.
pub trait StateView: Send + 'static {
    /// Writes the state, for [`DiskStateMachine::install_snapshot`].
    fn write_to(&mut self, out: &mut dyn Write) -> Result<(), BoxError>;

    /// Writes bytes that are equal for equal states, for
    /// [`Node::compare_states`](crate::Node::compare_states). Override it if those of
    /// [`write_to`](Self::write_to) are not.
    fn write_comparable(&mut self, out: &mut dyn Write) -> Result<(), BoxError> {
        self.write_to(out)
    }
}

impl StateView for Vec<u8> {
    fn write_to(&mut self, out: &mut dyn Write) -> Result<(), BoxError> {
        Ok(out.write_all(self)?)
    }
}

/// What a state machine stores together with the effects of a batch.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Commit {
    /// For [`DiskStateMachine::applied_position`].
    pub position: Position,
    /// For [`DiskStateMachine::stored_reply`]: clients of
    /// [`Node::propose_once`](crate::Node::propose_once), each with the bytes to store, or with
    /// `None` to delete them.
    pub replies: Vec<(u64, Option<Vec<u8>>)>,
}

/// A place in the log of one cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Position {
    pub(crate) index: u64,
    /// The number of the proposal within the entry at `index`, from 0.
    pub(crate) part: u64,
    /// A digest of the proposal's ID. It reveals a log that has another proposal at this place.
    pub(crate) digest: u64,
}

impl Position {
    /// The index of the log's entry.
    #[must_use]
    pub fn index(self) -> u64 {
        self.index
    }

    /// Encodes the position for storage.
    #[must_use]
    pub fn to_bytes(self) -> [u8; 24] {
        let numbers = [self.index, self.part, self.digest].map(u64::to_be_bytes);
        std::array::from_fn(|at| numbers[at / 8][at % 8])
    }

    /// Decodes the result of `to_bytes`.
    #[must_use]
    pub fn from_bytes(bytes: [u8; 24]) -> Position {
        let [index, part, digest] =
            std::array::from_fn(|at| u64::from_be_bytes(bytes.as_chunks().0[at]));
        Position { index, part, digest }
    }

    /// The key that orders positions as the log does. Unlike `==`, it ignores the digest.
    pub(crate) fn order(self) -> (u64, u64) {
        (self.index, self.part)
    }
}

/// Where a state machine keeps its state.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Storage {
    Memory,
    Files,
}

impl Storage {
    pub(crate) fn of<S: DiskStateMachine>() -> Storage {
        if S::IS_IN_MEMORY { Storage::Memory } else { Storage::Files }
    }
}
