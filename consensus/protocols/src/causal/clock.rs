//! The hybrid logical clock (Kulkarni, Demirbas, Madappa, Avva, Leone, 2014).
//!
//! A Lamport clock (1978) respects causality, but says nothing about real time; a physical clock
//! does, but may be wrong. The hybrid is a Lamport clock that follows the physical one: it never
//! contradicts causality, even if physical clocks are wrong, and stays close to them if they are
//! right. So "last writer wins" means what users expect, as far as the physical clocks agree.
//!
//! A clock value has 64 bits: milliseconds since 1970, and below them a 16-bit counter for events
//! within one millisecond. A counter that overflows carries into the milliseconds, so the clock
//! still advances. Left out: the paper's bound on how far ahead another replica's clock may be. A
//! replica whose physical clock is an hour fast advances all others' hybrid clocks and wins against
//! concurrent writes for that hour; causality is preserved.

use std::time::Duration;

use synod_core::Time;

/// The bits of the counter within a millisecond.
const COUNTER_BITS: u32 = 16;

/// A replica's hybrid clock.
///
/// Invariant: `last` is at least the clock of everything that this replica has accepted, so every
/// new one is later.
#[derive(Clone, Debug)]
pub(super) struct Clock {
    last: u64,
    /// The physical clock, as the time since 1970, when the replica's monotonic time was zero.
    zero: Duration,
}

impl Clock {
    pub(super) fn new(zero: Duration) -> Clock {
        Clock { last: 0, zero }
    }

    /// Advances this clock to at least `clock`, the timestamp of an accepted cast or snapshot.
    pub(super) fn observe(&mut self, clock: u64) {
        self.last = self.last.max(clock);
    }

    /// Reserves `count` consecutive timestamps, at least one, and returns the first. Each command
    /// of a cast gets its own timestamp.
    pub(super) fn take(&mut self, now: Time, count: usize) -> u64 {
        let millis = self.zero.saturating_add(Duration::from_nanos(now.0)).as_millis() as u64;
        // Follow the physical clock if it is ahead; otherwise count on, as a Lamport clock does.
        let first = (self.last + 1).max(millis << COUNTER_BITS);
        self.last = first + (count.max(1) as u64 - 1);
        first
    }
}

/// Formats a timestamp for traces: `1500ms`, or `1500ms+2` if the counter is 2.
pub(super) fn show(clock: u64) -> String {
    let millis = clock >> COUNTER_BITS;
    let counter = clock & ((1 << COUNTER_BITS) - 1);
    if counter == 0 { format!("{millis}ms") } else { format!("{millis}ms+{counter}") }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: u64) -> Time {
        Time::ZERO + Duration::from_millis(ms)
    }

    /// The hybrid clock follows the physical one, is never behind a clock that it has seen, and
    /// never repeats (figure 6 of the paper).
    #[test]
    fn the_clock_follows_the_watch_and_what_it_saw() {
        let mut clock = Clock::new(Duration::from_millis(100));
        assert_eq!(show(clock.take(at(0), 1)), "100ms");
        assert_eq!(show(clock.take(at(0), 3)), "100ms+1");
        assert_eq!(show(clock.take(at(0), 1)), "100ms+4");
        clock.observe(500 << COUNTER_BITS);
        assert_eq!(show(clock.take(at(7), 1)), "500ms+1");
        assert_eq!(show(clock.take(at(600), 1)), "700ms");
    }
}
