//! Reads from the disk that run on another thread, while the replica continues.

use std::sync::mpsc::{Receiver, sync_channel};

use synod_core::ReadJob;

/// The future result of a job that was passed to [`Io::fetch`](crate::Io::fetch).
#[derive(Debug)]
pub(crate) struct Fetch<T>(Receiver<T>);

impl<T: Send + 'static> Fetch<T> {
    /// Wraps `work` as a job, and returns the handle for its result with it. The caller must pass
    /// the job to `Io::fetch`.
    pub(crate) fn of(work: impl FnOnce() -> T + Send + 'static) -> (Fetch<T>, ReadJob) {
        let (sender, result) = sync_channel(1);
        // The replica may not need the result any more.
        (Fetch(result), Box::new(move || drop(sender.send(work()))))
    }

    /// The result, once; `None` until the job has ended.
    pub(crate) fn take(&self) -> Option<T> {
        self.0.try_recv().ok()
    }
}
