//! A member's two disk workers: one owns the log, one writes snapshots, so that a sync never waits
//! for a snapshot.
//!
//! They decide what is written, in which order, and what follows a failure. The host decides when
//! they run: the server gives each a thread, and the simulator lets time pass between their steps.
//!
//! A worker's error is final, and the member must stop. A full disk is not an error: the log waits
//! for room, and a snapshot is reported as failed, so that it is taken or sent again.

mod applied;
mod log;
mod snapshots;
#[cfg(test)]
mod tests;

pub use applied::{AppliedNote, AppliedTracker};
pub use log::{LogHost, LogJob, LogProgress, LogWorker, Step};
pub use snapshots::{FileGuard, Intake, SnapshotJob, SnapshotWorker};
