//! The failure detector for one peer: how long it may be silent, judged by the gaps between its
//! beats.
//!
//! With adaptive detection, the timeout is the longest recent gap plus two heartbeats, doubled for
//! each recent false suspicion, and never more than the election timeout. With fixed detection, and
//! until enough gaps are measured, it is the election timeout.

use std::time::Duration;

use synod_core::Time;

use crate::{Detection, Settings};

/// The gaps that are measured before the timeout adapts.
const SAMPLES_MIN: u32 = 10;
/// A long gap is forgotten within about this many heartbeats.
const GAP_MEMORY: u32 = 600;
/// One false suspicion is forgotten after this many heartbeats without another.
const BACKOFF_MEMORY: u32 = 6000;
/// How often false suspicions can double a peer's failure timeout.
const BACKOFF_DOUBLINGS_MAX: u32 = 4;

/// What the link from one peer has shown.
#[derive(Debug, Default)]
pub(super) struct Detector {
    /// When the last beat arrived; `None` if the next gap will say nothing about the link.
    last_beat: Option<Time>,
    /// Whether a beat has arrived since this member's connection changed. Beats come over the
    /// peer's own connection, which may take longer to open.
    is_beating: bool,
    /// The number of measured gaps.
    samples: u32,
    /// The longest gap between two beats. It shrinks a little with every shorter gap.
    longest_gap: Duration,
    /// How often the timeout is doubled. That count last changed at `backed_off_at`.
    doublings: u32,
    backed_off_at: Time,
}

impl Detector {
    /// Measures the gap since the previous beat, and lets old false suspicions expire.
    pub(super) fn on_beat(&mut self, now: Time, settings: &Settings) {
        self.is_beating = true;
        let gap = self.last_beat.map(|last| now.since(last));
        self.last_beat = Some(now);
        // A gap of an election timeout or more is an outage, and says nothing about the usual
        // delay.
        if let Some(gap) = gap.filter(|gap| *gap < settings.election_timeout) {
            self.samples = self.samples.saturating_add(1);
            self.longest_gap = gap.max(self.longest_gap - self.longest_gap / GAP_MEMORY);
        }
        if self.doublings > 0 && now.since(self.backed_off_at) > settings.heartbeat * BACKOFF_MEMORY
        {
            self.doublings -= 1;
            self.backed_off_at = now;
        }
    }

    /// Falls back to the election timeout until a beat arrives, because the connection has changed.
    pub(super) fn on_reconnect(&mut self) {
        self.last_beat = None;
        self.is_beating = false;
    }

    /// Leaves the present gap unmeasured, because this member itself was paused.
    pub(super) fn skip_gap(&mut self) {
        self.last_beat = None;
    }

    pub(super) fn on_false_suspicion(&mut self, now: Time) {
        self.doublings = (self.doublings + 1).min(BACKOFF_DOUBLINGS_MAX);
        self.backed_off_at = now;
    }

    /// The silence after which the peer is suspected.
    pub(super) fn timeout(&self, settings: &Settings) -> Duration {
        let is_measured = self.samples >= SAMPLES_MIN && self.is_beating;
        if settings.detection != Detection::Adaptive || !is_measured {
            return settings.election_timeout;
        }
        let timeout = self.longest_gap.max(settings.heartbeat) + settings.heartbeat * 2;
        (timeout * (1 << self.doublings)).min(settings.election_timeout)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    struct Link(Detector, Time, Settings);

    impl Link {
        fn new() -> Link {
            Link(Detector::default(), Time::ZERO, Settings::timed(MS * 100, MS * 1000))
        }

        /// The timeout in milliseconds after `count` beats with this gap.
        fn after(&mut self, count: u32, gap_ms: u32) -> u128 {
            for _ in 0..count {
                self.1 = self.1 + MS * gap_ms;
                self.0.on_beat(self.1, &self.2);
            }
            self.0.timeout(&self.2).as_millis()
        }
    }

    #[test]
    fn the_timeout_follows_the_longest_recent_gap() {
        let mut link = Link::new();
        assert_eq!(link.after(5, 100), 1000, "too few samples");
        assert_eq!(link.after(10, 100), 300);
        assert_eq!(link.after(1, 250), 450);
        assert_eq!(link.after(600, 100), 300);
        assert_eq!(link.after(1, 4000), 300, "an outage says nothing about the link");
        assert_eq!(link.after(1, 900), 1000);
    }

    #[test]
    fn false_suspicions_double_the_timeout_for_a_while() {
        let mut link = Link::new();
        link.after(20, 100);
        link.0.on_false_suspicion(link.1);
        assert_eq!(link.after(5000, 100), 600);
        assert_eq!(link.after(1100, 100), 300);
    }

    #[test]
    fn a_fixed_timeout_does_not_adapt() {
        let mut link = Link::new();
        link.2.detection = Detection::Fixed;
        assert_eq!(link.after(100, 100), 1000);
    }
}
