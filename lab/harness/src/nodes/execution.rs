//! The state of a fault of the server file on one node. [`super::commands`] advances it.
//!
//! Such a fault has two shell commands: `run` starts it, and the optional `undo` ends it. The usual
//! order of states is `Running` (`run`), `AwaitsUndo`, `Running` (`undo`), `Ending`. After a failed
//! `undo` it returns to `AwaitsUndo`.
//!
//! Deadlines are on the timeout clock, which leaves out waits for a CPU. The other times are
//! measured from the start of the run.

use std::time::Duration;

use synod_rig::Process;

use super::server_file::FaultCommands;

pub(super) enum Progress {
    /// A command runs, and fails if it has not ended by its deadline.
    Running {
        process: Process,
        deadline: Duration,
        /// Where its output begins in the log of the fault.
        log_offset: u64,
    },
    /// A command could not be spawned.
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
    pub(super) fault_index: usize,
    pub(super) node: usize,
    pub(super) commands: &'a FaultCommands,
    pub(super) progress: Progress,
    /// After a failed `run` there may be nothing to undo, so a failed `undo` is not repeated.
    pub(super) has_run_failed: bool,
    /// Until when a failed `undo` is repeated. It is `None` before the first `undo`.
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
