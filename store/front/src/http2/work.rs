//! Measures the work that a connection does on the event loop.
//!
//! Elapsed time is not work. A busy process on the same core takes the CPU away for milliseconds,
//! and a cgroup's CPU limit for up to 100 ms. A connection that happened to be running then has
//! done nothing wrong.
//!
//! [`WorkTimer`] therefore counts the thread's CPU time. Reading that clock is a system call, so
//! the timer reads it only when the wall clock says that a limit may have been reached. In a
//! virtual machine even CPU time can include pauses that the host has caused. [`WorkCount`] guards
//! against that: a few small calls are never long work.

use std::cell::Cell;
use std::time::{Duration, Instant};

use rustix::time::{ClockId, clock_gettime};

/// A timer that starts within this time of the last reading of the CPU clock reuses that reading.
const READING_LIFETIME: Duration = Duration::from_micros(500);

/// Work within both of these numbers is small, whatever the clocks say.
const SMALL_STEPS: usize = 32;
const SMALL_BYTES: u64 = 32 * 1024;

/// The thread's CPU time at a moment.
#[derive(Clone, Copy)]
struct ClockReading {
    at: Instant,
    cpu_time: Duration,
}

thread_local! {
    static LAST_READING: Cell<Option<ClockReading>> = const { Cell::new(None) };
}

fn thread_cpu_time() -> Duration {
    let time = clock_gettime(ClockId::ThreadCPUTime);
    Duration::new(time.tv_sec as u64, time.tv_nsec as u32)
}

/// An upper bound of the thread's CPU time at `now`, which is too high by at most
/// [`READING_LIFETIME`].
fn estimate_cpu_time(now: Instant) -> Duration {
    if let Some(reading) = LAST_READING.get() {
        let age = now.duration_since(reading.at);
        if age < READING_LIFETIME {
            return reading.cpu_time + age;
        }
    }
    let cpu_time = thread_cpu_time();
    LAST_READING.set(Some(ClockReading { at: now, cpu_time }));
    cpu_time
}

/// The CPU time that this thread has used since the timer started. It must not be kept across an
/// `await`.
pub(super) struct WorkTimer {
    started: Instant,
    cpu_time_at_start: Duration,
    /// The part of the elapsed time in which the thread is known not to have run.
    off_cpu: Duration,
}

impl WorkTimer {
    pub(super) fn start() -> WorkTimer {
        let started = Instant::now();
        WorkTimer {
            started,
            cpu_time_at_start: estimate_cpu_time(started),
            off_cpu: Duration::ZERO,
        }
    }

    /// Whether the thread has used more CPU time than `limit`.
    pub(super) fn exceeds(&mut self, limit: Duration) -> bool {
        let elapsed = self.started.elapsed();
        if elapsed <= limit + self.off_cpu {
            return false;
        }
        let worked = thread_cpu_time().saturating_sub(self.cpu_time_at_start);
        self.off_cpu = elapsed.saturating_sub(worked);
        worked > limit
    }
}

/// What a connection has done in one poll.
pub(super) struct WorkCount {
    /// Calls started, calls answered, and frames taken from response bodies.
    pub(super) steps: usize,
    /// Bytes received and sent.
    pub(super) bytes: u64,
}

impl WorkCount {
    /// Whether this is too little to have kept the event loop busy.
    pub(super) fn is_small(&self) -> bool {
        self.steps <= SMALL_STEPS && self.bytes <= SMALL_BYTES
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Time in which the thread does not run is not work, and computing afterwards is.
    #[test]
    fn only_cpu_time_counts() {
        let limit = Duration::from_millis(50);
        let mut timer = WorkTimer::start();
        // To both clocks, sleeping is the same as being preempted.
        std::thread::sleep(2 * limit);
        assert!(!timer.exceeds(limit));

        let enough = thread_cpu_time() + limit + 2 * READING_LIFETIME;
        while thread_cpu_time() < enough {
            std::hint::spin_loop();
        }
        assert!(timer.exceeds(limit));
    }
}
