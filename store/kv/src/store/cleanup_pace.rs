//! Paces the cleanup after a compaction while clients write.
//!
//! All members clean up at the same time, on their event loops. At full speed that takes the CPU
//! from the clients for seconds, so each step is followed by a pause. A pause needs no timer: the
//! next write or heartbeat wakes the event loop, which asks again.

use std::time::Duration;

use synod_core::Time;

/// The ratio of a pause to the step before it: the cleanup gets a tenth of the event loop's time.
const PAUSE_FACTOR: u32 = 9;
/// The longest pause in the cleanup after a compaction.
const PAUSE_MAX: Duration = Duration::from_millis(20);
/// After this long without a write, the cleanup runs without pauses.
const QUIET_AFTER: Duration = Duration::from_millis(20);

/// When the next step of one cleanup is due.
#[derive(Debug, Default)]
pub(super) struct CleanupPace {
    /// The store's revision at the last call. A different one shows that clients are writing.
    revision: Option<i64>,
    /// When pauses stop, unless another write comes.
    quiet_at: Time,
    /// The start of the step that has just run.
    stepped_at: Option<Time>,
    /// The end of the current pause.
    resumes_at: Time,
}

impl CleanupPace {
    /// Whether to run a step now. Call it again right after the step, to measure its duration.
    pub(super) fn allows_step(&mut self, now: Time, revision: i64) -> bool {
        if self.revision.is_some_and(|before| before != revision) {
            self.quiet_at = now + QUIET_AFTER;
        }
        self.revision = Some(revision);
        if let Some(start) = self.stepped_at {
            self.resumes_at = now + PAUSE_MAX.min(now.since(start) * PAUSE_FACTOR);
        }
        let is_allowed = now >= self.resumes_at || now >= self.quiet_at;
        self.stepped_at = is_allowed.then_some(now);
        is_allowed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The steps in a second, if each takes a millisecond.
    fn steps(revision_at: impl Fn(i64) -> i64) -> usize {
        let mut pace = CleanupPace::default();
        (0..1000)
            .filter(|millis| {
                pace.allows_step(Time(*millis as u64 * 1_000_000), revision_at(*millis))
            })
            .count()
    }

    /// The cleanup takes a tenth of the time beside writes, and all of it when they end.
    #[test]
    fn it_pauses_only_beside_writes() {
        assert_eq!(steps(|_| 7), 1000);
        assert_eq!(steps(|millis| millis), 100);
        assert_eq!(steps(|millis| millis.min(480)), 50 + 500);
    }
}
