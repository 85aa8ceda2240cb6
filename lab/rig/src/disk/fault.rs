//! What can be wrong with a disk, and the reports of what that did.

use std::time::Duration;

/// The calls that fail with `EIO`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Failing {
    /// None.
    #[default]
    Nothing,
    /// Syncs. Their data stays unsynced.
    Syncs,
    /// Syncs and writes.
    SyncsAndWrites,
}

/// How a disk behaves. The default is a healthy one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Condition {
    /// The additional time that a sync takes.
    pub sync_delay: Duration,
    /// The calls that fail.
    pub failing: Failing,
}

/// The calls that a disk has seen.
#[derive(Clone, Debug, Default)]
pub struct Activity {
    /// Writes and changes of size.
    pub writes: u64,
    /// Syncs that have started.
    pub syncs: u64,
    /// Syncs in progress.
    pub syncing: usize,
    /// Calls that were made to fail.
    pub errors: u64,
    /// The last regular file outside the directory that was written.
    pub outside: Option<std::path::PathBuf>,
    /// Why some unsynced changes could not be tracked, and so would survive a power loss.
    pub untracked: Option<String>,
}

/// What a power loss has rolled back.
#[derive(Clone, Debug, Default)]
pub struct Loss {
    /// Writes, including torn ones.
    pub writes: u64,
    /// Creations, removals and renames.
    pub names: u64,
    /// A line for each file.
    pub details: Vec<String>,
}
