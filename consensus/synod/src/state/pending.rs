//! A snapshot that waits for the applier.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::mpsc::Receiver;

use parking_lot::Mutex;
use synod_core::Frozen;

use super::jobs::Capture;
use super::shared::{SharedState, SnapshotAttempts};
use super::snapshot::{ClusterPart, SnapshotHead};
use crate::Cause;

/// Blocks until the applier has captured its state, or has stopped.
pub(super) fn wait_for(captured: &Receiver<Result<Capture, Cause>>) -> io::Result<Capture> {
    captured.recv().map_err(|_| io::Error::other("the node stops"))?.map_err(io::Error::other)
}

/// A snapshot whose application part is still to come. Writing it blocks until the applier has
/// reached the job that captures that part.
#[derive(Clone)]
pub(crate) struct PendingSnapshot {
    pub(super) cluster: ClusterPart,
    pub(super) captured: Arc<Mutex<Receiver<Result<Capture, Cause>>>>,
    pub(super) shared: Arc<SharedState>,
}

impl Frozen for PendingSnapshot {
    fn write_to(self, out: &mut dyn io::Write) -> io::Result<()> {
        let capture = wait_for(&self.captured.lock());
        let is_paused = capture.is_err();
        let written = capture.and_then(|Capture { applied, view }| {
            let head = SnapshotHead { cluster: self.cluster, applied, has_state: view.is_some() };
            out.write_all(&head.to_bytes())?;
            view.map_or(Ok(()), |mut view| view.write_to(out).map_err(io::Error::other))
        });
        self.shared.has_written_snapshot.fetch_or(written.is_ok(), Relaxed);
        written.inspect_err(|error| {
            *self.shared.snapshots.lock() =
                SnapshotAttempts { last_error: Some(Cause::of(error)), is_paused };
        })
    }
}
