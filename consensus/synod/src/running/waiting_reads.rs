//! The reads that have found the state machine locked.
//!
//! A read must not block its caller's runtime, so it only tries the lock, and tries again when it
//! is woken. A busy applier would always have the lock again by then, so it pauses for these reads.

use std::time::Duration;

use parking_lot::{Condvar, Mutex};

/// The longest pause of a library node's state machine, after a batch, for reads whose callers are
/// slow to continue.
const READ_PAUSE_MAX: Duration = Duration::from_millis(250);

#[derive(Default)]
pub(crate) struct WaitingReads {
    count: Mutex<usize>,
    emptied: Condvar,
}

/// Counts as a waiting read until it is dropped.
pub(crate) struct WaitingRead<'a>(&'a WaitingReads);

impl WaitingReads {
    pub(crate) fn add(&self) -> WaitingRead<'_> {
        *self.count.lock() += 1;
        WaitingRead(self)
    }

    pub(crate) fn is_empty(&self) -> bool {
        *self.count.lock() == 0
    }

    /// Blocks the applier until no read waits. The pause is no longer than the applier has just
    /// `worked`, so a future that is no longer polled cannot stall it.
    pub(crate) fn let_pass(&self, worked: Duration) {
        let pause = worked.min(READ_PAUSE_MAX);
        self.emptied.wait_while_for(&mut self.count.lock(), |count| *count > 0, pause);
    }
}

impl Drop for WaitingRead<'_> {
    fn drop(&mut self) {
        let mut count = self.0.count.lock();
        *count -= 1;
        if *count == 0 {
            self.0.emptied.notify_one();
        }
    }
}
