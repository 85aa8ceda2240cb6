//! The state machine of an application whose state fits into memory.

use std::io::Read;

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::{BoxError, Commit, DiskStateMachine, Position, StateView};

/// A replicated state. Every node applies the same commands in the same order, and so holds the
/// same state.
///
/// Commands and replies are stored in the format of [`encode`](crate::encode). For a state in
/// files, see [`DiskStateMachine`].
pub trait StateMachine: Send + 'static {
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
    /// should have no side effects.
    fn apply(&mut self, command: Self::Command) -> Self::Reply;

    /// The whole state. A snapshot replaces the log before it, and brings new or lagging nodes up
    /// to date.
    fn snapshot(&self) -> Vec<u8>;

    /// Replaces the whole state with the one in `snapshot`. A node also calls it with each snapshot
    /// that it has just taken, to prove it readable.
    ///
    /// # Errors
    /// If the snapshot cannot be decoded. Leave the state unchanged then.
    fn restore(&mut self, snapshot: &[u8]) -> Result<(), BoxError>;
}

/// A state in memory has nothing to commit or sync. The node's own snapshots hold its position and
/// its stored replies.
impl<S: StateMachine> DiskStateMachine for S {
    type Command = S::Command;
    type Reply = S::Reply;

    const FEATURE_LEVEL: u64 = <S as StateMachine>::FEATURE_LEVEL;
    const IS_IN_MEMORY: bool = true;

    fn feature_level(command: &S::Command) -> u64 {
        <S as StateMachine>::feature_level(command)
    }

    fn applied_position(&self) -> Result<Position, BoxError> {
        Ok(Position::default())
    }

    fn apply_batch(
        &mut self,
        _: u64,
        commands: Vec<S::Command>,
    ) -> Result<Vec<S::Reply>, BoxError> {
        Ok(commands.into_iter().map(|command| self.apply(command)).collect())
    }

    fn commit_batch(&mut self, _: &Commit) -> Result<(), BoxError> {
        Ok(())
    }

    fn stored_reply(&self, _: u64) -> Result<Option<Vec<u8>>, BoxError> {
        Ok(None)
    }

    fn sync_commits(&mut self) -> Result<(), BoxError> {
        Ok(())
    }

    fn state_view(&mut self) -> Result<Box<dyn StateView>, BoxError> {
        Ok(Box::new(self.snapshot()))
    }

    fn install_snapshot(&mut self, _: Position, snapshot: &mut dyn Read) -> Result<(), BoxError> {
        let mut bytes = Vec::new();
        snapshot.read_to_end(&mut bytes)?;
        self.restore(&bytes)
    }
}
