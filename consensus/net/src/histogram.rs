//! A lock-free histogram for latency metrics.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

/// A histogram of durations whose bucket bounds double.
#[derive(Debug)]
pub struct Histogram {
    /// The upper bound of the first bucket.
    first: Duration,
    /// One counter for each bound, and one for durations above the last bound.
    buckets: Box<[AtomicU64]>,
    /// The sum of all durations, in nanoseconds.
    nanos: AtomicU64,
}

impl Histogram {
    /// Creates a histogram with `bounds` upper bounds: `first`, and then each twice the one before.
    ///
    /// # Panics
    /// For no bounds or more than 63.
    #[must_use]
    pub fn doubling(first: Duration, bounds: usize) -> Histogram {
        assert!((1..64).contains(&bounds), "a histogram has 1 to 63 bounds, not {bounds}");
        let buckets = (0..=bounds).map(|_| AtomicU64::new(0)).collect();
        Histogram { first, buckets, nanos: AtomicU64::new(0) }
    }

    /// The bounds for disk latencies: 1 ms to 8 s.
    #[must_use]
    pub fn of_disk() -> Histogram {
        Histogram::doubling(Duration::from_millis(1), 14)
    }

    /// Counts a duration.
    pub fn observe(&self, duration: Duration) {
        let nanos = u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX);
        let first = self.first.as_nanos() as u64;
        // The first bound that is not below the duration.
        let place =
            nanos.div_ceil(first.max(1)).max(1).next_power_of_two().trailing_zeros() as usize;
        self.buckets[place.min(self.buckets.len() - 1)].fetch_add(1, Relaxed);
        self.nanos.fetch_add(nanos, Relaxed);
    }

    /// The upper bound in seconds and the count of each bucket. The last bucket has no bound.
    pub fn buckets(&self) -> impl Iterator<Item = (Option<f64>, u64)> {
        self.buckets.iter().enumerate().map(|(place, count)| {
            let is_bounded = place + 1 < self.buckets.len();
            (
                is_bounded.then(|| self.first.as_secs_f64() * (1u64 << place) as f64),
                count.load(Relaxed),
            )
        })
    }

    /// The sum of all durations.
    #[must_use]
    pub fn sum(&self) -> Duration {
        Duration::from_nanos(self.nanos.load(Relaxed))
    }
}
