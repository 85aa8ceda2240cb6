//! The state of a user-defined fault on one node. [`super::commands`] advances it.
//!
//! The user defines such a fault in the server file by two shell commands: `run` starts it, and the
//! optional `undo` ends it. The usual order of states is `Running` (`run`), `AwaitsUndo`, `Running`
//! (`undo`), `Ending`. A failed `undo` returns to `AwaitsUndo` and is repeated, because the cluster
//! may need time before it accepts the command.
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
        /// The byte at which its output begins in the fault's log, which earlier commands share.
        log_offset: u64,
    },
    /// A command could not be spawned. This state and `Killed` last only until `commands` reports
    /// the end of the command, as it does for one that exits.
    NotStarted(std::io::Error),
    /// A command was killed with its server.
    Killed,
    /// `undo` starts at the fault's scheduled end, but not before this time, which delays a retry.
    AwaitsUndo(Duration),
    /// The commands are done, and the fault may end at this time. The short wait lets the run
    /// notice that the last command has stopped the server, while the fault still excuses that.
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
    /// The server is down, and is not restarted until the fault ends. Either the fault has
    /// `stop: true`, or the server has exited meanwhile, which a command may have intended.
    pub(super) holds_server: bool,
}

impl Execution<'_> {
    /// The name of the present command in the server file, for messages. `undo_deadline` shows
    /// which one it is, because the first `undo` sets that field.
    pub(super) fn key(&self) -> &'static str {
        if self.undo_deadline.is_some() { "undo" } else { "run" }
    }
}
