//! How far the commands of a user's fault have come on one node. [`super::commands`] advances them.

use std::time::Duration;

use synod_rig::Process;

use super::server_file::FaultCommands;

pub(super) enum Progress {
    /// A command runs. Its deadline is on the clock of timeouts.
    Running {
        process: Process,
        deadline: Duration,
        /// Where its output begins in the log of the fault.
        log_offset: u64,
    },
    NotStarted(std::io::Error),
    /// A command was killed with its server.
    Killed,
    /// `undo` starts when the fault's time is over, but not before this time.
    AwaitsUndo(Duration),
    /// The fault may end at this time.
    Ending(Duration),
}

/// The commands of one fault on one node.
pub(super) struct Execution<'a> {
    /// The position of the fault among the started ones.
    pub(super) fault: usize,
    pub(super) node: usize,
    pub(super) commands: &'a FaultCommands,
    pub(super) progress: Progress,
    pub(super) has_run_failed: bool,
    /// Set when `undo` first starts: the time until which it is repeated, on the clock of timeouts.
    pub(super) undo_deadline: Option<Duration>,
    /// The server is down, and stays down until the fault ends.
    pub(super) holds_server: bool,
}

impl Execution<'_> {
    /// The key of the server file that holds the present command.
    pub(super) fn key(&self) -> &'static str {
        if self.undo_deadline.is_some() { "undo" } else { "run" }
    }
}
