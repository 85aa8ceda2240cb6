//! Results over time: successes, failures and latencies in equal slices of a run, for plots.
//!
//! A slice has the latencies of the requests that ended in it: a pause appears as a gap, followed
//! by all requests that waited for its end. Bins of latencies, eight for each power of two, are
//! finer than a plot's line and cheap to update.

use std::ops::Range;
use std::time::Duration;

use serde_json::{Value, json};

use crate::units::micros;

/// Slices of a run; later results count in the last one.
const SLICES_MAX: usize = 1200;
/// The intended number of slices.
const SLICES: u32 = 100;
const BINS_EACH: usize = 8;
/// From a microsecond to more than ten minutes.
const BINS: usize = 30 * BINS_EACH;

/// The results of a run in slices.
#[derive(Clone, Debug)]
pub struct Timeline {
    /// The length of a slice.
    pub width: Duration,
    /// The slices in order.
    pub slices: Vec<Slice>,
}

/// The results in one slice.
#[derive(Clone, Debug)]
pub struct Slice {
    /// Failed requests.
    pub failed: u64,
    bins: Box<[u32]>,
}

impl Default for Slice {
    fn default() -> Self {
        Slice { failed: 0, bins: vec![0; BINS].into() }
    }
}

impl Timeline {
    /// For a run of this duration.
    #[must_use]
    pub fn new(whole: Duration) -> Timeline {
        Timeline { width: (whole / SLICES).max(Duration::from_millis(10)), slices: Vec::new() }
    }

    fn at(&mut self, moment: Duration) -> &mut Slice {
        let at = (moment.as_nanos() as u64 / self.width.as_nanos() as u64)
            .min(SLICES_MAX as u64 - 1) as usize;
        if self.slices.len() <= at {
            self.slices.resize_with(at + 1, Slice::default);
        }
        &mut self.slices[at]
    }

    /// Counts a successful request that ended at this time of the measured part.
    pub fn record_success(&mut self, at: Duration, latency: Duration) {
        self.at(at).bins[bin(latency)] += 1;
    }

    /// Counts a failed request.
    pub fn record_failure(&mut self, at: Duration) {
        self.at(at).failed += 1;
    }

    /// For programs that plot: one list for each line.
    #[must_use]
    pub fn json(&self) -> Value {
        let told = |percent: f64| -> Vec<Option<f64>> {
            let of = |slice: &Slice| Some(micros(slice.percentile(percent)?));
            self.slices.iter().map(of).collect()
        };
        let width = self.width.as_secs_f64();
        json!({
            "slice_seconds": width,
            "rate": self.slices.iter().map(|slice| slice.answered() as f64 / width).collect::<Vec<_>>(),
            "failed": self.slices.iter().map(|slice| slice.failed).collect::<Vec<_>>(),
            "p50_us": told(50.0),
            "p99_us": told(99.0),
        })
    }
}

impl Slice {
    /// The number of successful requests.
    #[must_use]
    pub fn answered(&self) -> u64 {
        self.bins.iter().map(|count| u64::from(*count)).sum()
    }

    /// The latency at this percentile, accurate to a tenth; `None` without successful requests.
    #[must_use]
    pub fn percentile(&self, percent: f64) -> Option<Duration> {
        let all = self.answered();
        let wanted = ((all as f64 * percent / 100.0).ceil() as u64).clamp(1, all.max(1));
        let mut seen = 0;
        let found = self.bins.iter().position(|count| {
            seen += u64::from(*count);
            seen >= wanted
        });
        found.map(|at| lowest(at) + (lowest(at + 1) - lowest(at)) / 2)
    }

    /// The non-empty bins: their range of latencies and their count.
    pub fn latencies(&self) -> impl Iterator<Item = (Range<Duration>, u32)> + '_ {
        let held = self.bins.iter().enumerate().filter(|(_, count)| **count > 0);
        held.map(|(at, count)| (lowest(at)..lowest(at + 1), *count))
    }
}

/// The bin of a latency: the exponent and the first three bits after the leading one, in units of
/// 1024 ns.
fn bin(latency: Duration) -> usize {
    let nanos = u64::try_from(latency.as_nanos()).unwrap_or(u64::MAX);
    let eighths = (nanos >> 7).max(BINS_EACH as u64);
    let power = eighths.ilog2() as usize - 3;
    (power * BINS_EACH + (eighths >> power) as usize - BINS_EACH).min(BINS - 1)
}

/// The lowest latency of a bin.
fn lowest(bin: usize) -> Duration {
    Duration::from_nanos((((bin % BINS_EACH + BINS_EACH) as u64) << (bin / BINS_EACH)) << 7)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Every latency is restored with an accuracy of a tenth.
    #[test]
    fn bins_hold_what_is_put_in() {
        for nanos in
            [2_000u64, 3_333, 70_000, 1_000_000, 123_456_789, 30_000_000_000, 500_000_000_000]
        {
            let (latency, mut timeline) =
                (Duration::from_nanos(nanos), Timeline::new(Duration::from_secs(1)));
            timeline.record_success(Duration::ZERO, latency);
            let told = timeline.slices[0].percentile(99.0).unwrap();
            let off = told.as_secs_f64() / latency.as_secs_f64();
            assert!((0.9..=1.1).contains(&off), "{latency:?} became {told:?}");
            assert!(lowest(bin(latency)) <= latency && latency < lowest(bin(latency) + 1));
        }
        assert_eq!((bin(Duration::ZERO), bin(Duration::MAX)), (0, BINS - 1));
    }

    /// Results are in the slice of their time, and late ones in the last.
    #[test]
    fn slices_are_in_order() {
        let mut timeline = Timeline::new(Duration::from_secs(10));
        let tenth = |count: u64| Duration::from_millis(100 * count);
        timeline.record_success(tenth(7), tenth(5));
        timeline.record_failure(tenth(3));
        let told: Vec<_> =
            timeline.slices.iter().map(|slice| (slice.answered(), slice.failed)).collect();
        assert_eq!((told.len(), told[3], told[7]), (8, (0, 1), (1, 0)));
        assert_eq!(timeline.slices[3].percentile(50.0), None);
        timeline.record_failure(Duration::from_secs(1 << 40));
        assert_eq!(timeline.slices.len(), SLICES_MAX);
    }
}
