//! A wrapper around the application's state machine. It adds the commands to the message of an
//! error or a panic, counts syncs, and adds a crash point before each commit.

use std::fmt::Debug;
use std::io::Read;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

use super::difference::shorten;
use super::libc_hooks::crash_point;
use crate::error::panic_message;
use crate::state::batch::transact;
use crate::{Batch, BoxError, DiskStateMachine, Key, StateView};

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

    fn new_in_memory() -> Option<Self> {
        Some(Probe { machine: S::new_in_memory()?, syncs: 0 })
    }

    fn has_data(&self) -> Result<bool, BoxError> {
        self.machine.has_data()
    }

    fn record(&self, key: Key) -> Result<Option<Vec<u8>>, BoxError> {
        self.machine.record(key)
    }

    fn apply_transaction(&mut self, batch: Batch<Self>) -> Result<(), BoxError> {
        if S::IS_IN_MEMORY {
            // Without a transaction, commands can be applied singly, so a failure names the exact
            // one.
            let finish = |mut replies: Vec<S::Reply>| (replies.remove(0), Vec::new());
            let apply =
                |command| naming(vec![command], |one| transact(&mut self.machine, one, finish));
            return batch.run(apply).map(drop);
        }
        let Batch { commands, finish } = batch;
        let finish = |replies| {
            crash_point();
            finish(replies)
        };
        naming(commands, |all| self.machine.apply_transaction(Batch::new(all, finish)))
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
        position: &[u8],
        snapshot: &mut dyn Read,
    ) -> Result<(), BoxError> {
        self.machine.install_snapshot(position, snapshot)
    }
}
