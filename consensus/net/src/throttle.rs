//! Rate limiting for log lines that clients can cause, so that they cannot flood the log.

use std::sync::atomic::{AtomicU64, Ordering};

/// Counts events, and says which of them to log.
#[derive(Debug, Default)]
pub struct Throttle {
    /// The second (since 1970) from which the next event is logged.
    next: AtomicU64,
    /// Events since the last one that was logged.
    skipped: AtomicU64,
}

impl Throttle {
    /// After a logged event, further events are only counted for this long.
    const PAUSE_SECONDS: u64 = 5;

    /// A throttle that logs the first event.
    #[must_use]
    pub const fn new() -> Throttle {
        Throttle { next: AtomicU64::new(0), skipped: AtomicU64::new(0) }
    }

    /// Counts an event. If the caller should log it, returns how many events were skipped since the
    /// last logged one.
    pub fn event(&self) -> Option<u64> {
        self.event_at(std::time::UNIX_EPOCH.elapsed().map_or(0, |since| since.as_secs()))
    }

    fn event_at(&self, now: u64) -> Option<u64> {
        let next = self.next.load(Ordering::Relaxed);
        // A clock that was set back does not silence the log for long.
        if now < next && next - now <= Self::PAUSE_SECONDS {
            self.skipped.fetch_add(1, Ordering::Relaxed);
            return None;
        }
        self.next.store(now + Self::PAUSE_SECONDS, Ordering::Relaxed);
        Some(self.skipped.swap(0, Ordering::Relaxed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The first event of a while is logged, with the number of those that were not.
    #[test]
    fn one_line_in_a_while() {
        let throttle = Throttle::new();
        assert_eq!([100, 101, 104].map(|now| throttle.event_at(now)), [Some(0), None, None]);
        assert_eq!(throttle.event_at(105), Some(2));
        assert_eq!(throttle.event_at(50), Some(0), "the clock was set back");
    }
}
