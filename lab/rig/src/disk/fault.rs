//! What can be wrong with a disk, and the reports of what that did.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

/// The calls that fail with `EIO`. A failed sync drops its pages: no later sync covers them, unless
/// they are written again.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Failing {
    /// None.
    #[default]
    Nothing,
    /// Every other sync, so that a retry succeeds.
    EveryOtherSync,
    /// Syncs.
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
    /// How many more bytes fit on the disk, from when this is first set. Calls that need more fail
    /// with `ENOSPC`.
    pub free_bytes: Option<u64>,
    /// Whether the program serves requests, so that its calls count in [`Activity::under_load`].
    pub is_under_load: bool,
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
    /// Whether a sync hangs until the next power loss.
    pub is_stalled: bool,
    /// Calls that were made to fail.
    pub errors: u64,
    /// The calls while the program served requests, which tell its data from its settings.
    pub under_load: Usage,
    /// The first few regular files outside the directory that were written, without temporary ones.
    pub outside: BTreeSet<PathBuf>,
    /// The first few reasons why unsynced changes could not be tracked, and so would survive a
    /// power loss.
    pub untracked: BTreeSet<String>,
}

/// Where a program has put its data.
#[derive(Clone, Copy, Debug, Default)]
pub struct Usage {
    /// Changes of files in the directory.
    pub writes: u64,
    /// Syncs in the directory.
    pub syncs: u64,
    /// Writes to files outside it.
    pub outside_writes: u64,
}

/// What a power loss has rolled back.
#[derive(Clone, Debug, Default)]
pub struct Loss {
    /// Writes, including torn ones.
    pub writes: u64,
    /// Creations, removals and renames.
    pub names: u64,
    /// The bytes that differed from their durable version, whether they survived or not.
    pub unsynced_bytes: u64,
    /// Whether the program had stored data, so that the power loss tested something.
    pub had_data: bool,
    /// A line for each file.
    pub details: Vec<String>,
}
