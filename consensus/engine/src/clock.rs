//! The replica's clock: nanoseconds since the member's start.

use std::time::{Duration, Instant};

use synod_core::Time;

/// A monotonic clock.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Clock(Instant);

impl Clock {
    pub(crate) fn start() -> Clock {
        Clock(Instant::now())
    }

    /// The time since the start. One nanosecond is added, so it is always later than `Time::ZERO`.
    pub(crate) fn now(self) -> Time {
        Time(self.0.elapsed().as_nanos() as u64 + 1)
    }

    /// Converts a time on this clock to a deadline for Tokio's timers.
    pub(crate) fn instant(self, at: Time) -> tokio::time::Instant {
        (self.0 + Duration::from_nanos(at.0)).into()
    }
}
