//! Waiting for a condition, with a deadline against hangs.

use std::time::Duration;

/// The timeout of a client. It is shorter than the longest election timeout, 50 s: with that one, a
/// request that waits for an election fails.
pub(crate) const PATIENCE: Duration = Duration::from_secs(45);

/// Polls until `attempt` returns a value; panics with `what` at the rig's deadline.
#[track_caller]
pub(crate) fn eventually<T>(what: &str, attempt: impl FnMut() -> Option<T>) -> T {
    synod_rig::wait_for(what, attempt).expect("the condition is met")
}

/// Polls until `condition` holds.
#[track_caller]
pub(crate) fn until(what: &str, mut condition: impl FnMut() -> bool) {
    eventually(what, || condition().then_some(()));
}
