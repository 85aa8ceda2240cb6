//! Keeps a stopped member's process alive until its directory says why it has stopped.
//!
//! A supervisor restarts a process that exits. If the next run did not know of the exclusion, it
//! could serve again with the other excluded members while the peer that has stopped them is down.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use parking_lot::Mutex;
use synod_node::RunWrite;
use synod_wal::Disk;

use super::Error;

/// The pause between two attempts to write.
const RETRY: Duration = Duration::from_millis(250);

/// The write of an exclusion that has failed, if there is one.
#[derive(Clone, Default)]
pub(super) struct Unrecorded(Arc<Mutex<Option<(RunWrite, std::io::Error)>>>);

impl Unrecorded {
    /// Makes a write, and keeps it if it must be repeated. It blocks.
    pub(super) fn write(&self, write: RunWrite, disk: &dyn Disk) {
        if let Err(error) = write.apply_or_log(disk) {
            *self.0.lock() = Some((write, error));
        }
    }

    /// Repeats the failed write until it succeeds, or the operator stops the process.
    pub(super) async fn repeat(&self, disk: Arc<dyn Disk>, cause: &Error, must_exit: &AtomicBool) {
        if let Some((_, error)) = &*self.0.lock() {
            tracing::error!(
                %cause,
                %error,
                file = disk.path("runs"),
                "this member has stopped, but cannot record why; retrying until the directory is \
                 writable. If you end the process before that, do not start it again on this directory"
            );
        }
        while !must_exit.load(Relaxed) {
            let Some((write, _)) = self.0.lock().take() else { return };
            tokio::time::sleep(RETRY).await;
            let unrecorded = self.clone();
            let disk = disk.clone();
            // The panic hook reports a panic.
            let _ = tokio::task::spawn_blocking(move || unrecorded.write(write, &*disk)).await;
        }
    }
}
