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

/// Calls `apply` with the commands, and adds them to the message of an error or a panic.
fn naming<C: Debug, R>(
    commands: Vec<C>,
    apply: impl FnOnce(Vec<C>) -> Result<R, BoxError>,
) -> Result<R, BoxError> {
    let shown: String = commands
        .iter()
        .map(|command| format!("\n  {}", shorten(&format!("{command:?}"))))
        .collect();
    match catch_unwind(AssertUnwindSafe(|| apply(commands))) {
        Ok(result) => result.map_err(|error| format!("{error}\nwhile it applied:{shown}").into()),
        Err(panic) => {
            resume_unwind(Box::new(format!("{}\nwhile it applied:{shown}", panic_message(&*panic))))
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

    fn has_data(&self) -> Result<Option<bool>, BoxError> {
        self.machine.has_data()
    }

    fn apply_transaction(
        &mut self,
        index: u64,
        commands: Vec<S::Command>,
        finish: impl FnOnce(Vec<S::Reply>) -> Result<Commit, BoxError>,
    ) -> Result<(), BoxError> {
        if !S::IS_IN_MEMORY {
            let finish = |replies| {
                crash_point();
                finish(replies)
            };
            return naming(commands, |all| self.machine.apply_transaction(index, all, finish));
        }
        // Without a transaction, commands can be applied singly, so a failure names the exact one.
        let mut replies = Vec::new();
        for command in commands {
            replies.extend(naming(vec![command], |one| self.machine.apply_batch(index, one))?);
        }
        finish(replies)?;
        Ok(())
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
