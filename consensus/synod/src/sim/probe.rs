//! A wrapper around the application's state machine. It adds the commands to the message of an
//! error or a panic, counts syncs, and adds a crash point before each commit.

use std::fmt::Debug;
use std::io::Read;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

use super::difference::shorten;
use super::libc_hooks::crash_point;
use crate::error::panic_message;
use crate::{BoxError, Commit, DiskStateMachine, Position, StateView};

pub(super) struct Probe<S> {
    pub(super) machine: S,
    pub(super) syncs: u64,
}

impl<S: DiskStateMachine<Command: Debug>> Probe<S> {
    /// Applies commands, and adds them to the message of an error or a panic.
    fn apply(&mut self, index: u64, commands: Vec<S::Command>) -> Result<Vec<S::Reply>, BoxError> {
        let shown: String = commands
            .iter()
            .map(|command| format!("\n  {}", shorten(&format!("{command:?}"))))
            .collect();
        match catch_unwind(AssertUnwindSafe(|| self.machine.apply_batch(index, commands))) {
            Ok(replies) => {
                replies.map_err(|error| format!("{error}\nwhile it applied:{shown}").into())
            }
            Err(panic) => resume_unwind(Box::new(format!(
                "{}\nwhile it applied:{shown}",
                panic_message(&*panic)
            ))),
        }
    }
}

impl<S: DiskStateMachine<Command: Debug>> DiskStateMachine for Probe<S> {
    type Command = S::Command;
    type Reply = S::Reply;

    const FEATURE_LEVEL: u64 = S::FEATURE_LEVEL;
    const IS_IN_MEMORY: bool = S::IS_IN_MEMORY;

    fn applied_position(&self) -> Result<Position, BoxError> {
        self.machine.applied_position()
    }

    fn apply_batch(
        &mut self,
        index: u64,
        commands: Vec<S::Command>,
    ) -> Result<Vec<S::Reply>, BoxError> {
        if !S::IS_IN_MEMORY {
            return self.apply(index, commands);
        }
        // Without a transaction, commands can be applied singly, so a failure names the exact one.
        commands
            .into_iter()
            .map(|command| Ok(self.apply(index, vec![command])?.remove(0)))
            .collect()
    }

    fn commit_batch(&mut self, commit: &Commit) -> Result<(), BoxError> {
        crash_point();
        self.machine.commit_batch(commit)
    }

    fn stored_reply(&self, client: u64) -> Result<Option<Vec<u8>>, BoxError> {
        self.machine.stored_reply(client)
    }

    fn sync_commits(&mut self) -> Result<(), BoxError> {
        self.syncs += 1;
        self.machine.sync_commits()
    }

    fn state_view(&mut self) -> Result<Box<dyn StateView>, BoxError> {
        self.machine.state_view()
    }

    fn install_snapshot(
        &mut self,
        position: Position,
        snapshot: &mut dyn Read,
    ) -> Result<(), BoxError> {
        self.machine.install_snapshot(position, snapshot)
    }
}
