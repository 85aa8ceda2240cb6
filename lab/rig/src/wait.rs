//! Polling with a deadline.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

use crate::supervisor::interrupted;

/// How long any wait may take. It is far longer than usual, and only guards against hangs.
pub const WAIT_MAX: Duration = Duration::from_secs(120);

const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Repeats `attempt` until it returns a value. `what` completes the sentence "timed out waiting
/// for".
///
/// # Errors
/// After [`WAIT_MAX`], or if the user has [`interrupted`] the program.
pub fn wait_for<T>(what: &str, mut attempt: impl FnMut() -> Option<T>) -> Result<T> {
    let deadline = Instant::now() + WAIT_MAX;
    loop {
        if let Some(value) = attempt() {
            return Ok(value);
        }
        ensure!(!interrupted(), "interrupted");
        ensure!(Instant::now() < deadline, "timed out waiting for {what}");
        std::thread::sleep(POLL_INTERVAL);
    }
}
