//! The window: how much work the node gets at a time, in units of one small put.
//!
//! The node serves in order of arrival, so every write waits for the whole window. The window therefore shrinks while
//! it causes latency. It grows while latency has another cause, such as a slow disk, which needs large batches. As in
//! TCP Vegas, the two are told apart by the latency under light load.

use std::time::Duration;

/// Work that the node always gets.
pub(super) const WINDOW_MIN: usize = 1024;

/// Writes in flight in the node; each KiB and each further operation counts as one more.
const WINDOW_MAX: usize = 50_000;

/// A latency that is always accepted.
const TARGET: Duration = Duration::from_millis(10);

/// Work per second that any machine is assumed to do, so that a slow disk gets its window without many round trips.
const RATE_MIN: f64 = 10_000.0;

/// Round trips under heavy load after which the window closes once, to measure whether the disk is still slow.
const HEAVY_ROUNDS: u32 = 32;

pub(super) struct Window {
    size: usize,
    /// The last latencies under light load. Their minimum counts, so that a single stall changes nothing.
    light: [Duration; 3],
    /// Round trips since the last of them.
    heavy_rounds: u32,
}

impl Default for Window {
    fn default() -> Window {
        Window { size: WINDOW_MIN, light: Default::default(), heavy_rounds: 0 }
    }
}

impl Window {
    pub(super) fn size(&self) -> usize {
        self.size
    }

    fn base(&self) -> Duration {
        self.light.into_iter().min().unwrap_or_default()
    }

    /// Takes the latency of a write that found `ahead` units of work in flight.
    pub(super) fn observe(&mut self, ahead: usize, latency: Duration) {
        if ahead < WINDOW_MIN {
            self.light = [self.light[1], self.light[2], latency];
            self.heavy_rounds = 0;
        } else {
            self.light = self.light.map(|light| light.min(latency));
            self.heavy_rounds = self.heavy_rounds.saturating_add(1);
        }
        let headroom = TARGET.max(self.base().mul_f64(1.25)).div_duration_f64(latency);
        let mut size = ahead as f64 * headroom.clamp(0.5, 2.0);
        if ahead < WINDOW_MIN {
            size = size.max(RATE_MIN * self.base().as_secs_f64());
        } else if self.heavy_rounds >= HEAVY_ROUNDS && self.base() > TARGET {
            size = 0.0;
        }
        self.size = (size as usize).clamp(WINDOW_MIN, WINDOW_MAX);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Floods a node that does 100,000 puts a second; returns its mean rate, and its highest latency once settled.
    fn flood(window: &mut Window, sync_seconds: f64) -> (f64, f64) {
        let (mut work, mut time, mut highest) = (0.0, 0.0, 0.0_f64);
        for round in 0..500 {
            let latency = sync_seconds + window.size() as f64 / 100_000.0;
            work += window.size() as f64;
            time += latency;
            highest = if round < 250 { latency } else { highest.max(latency) };
            window.observe(window.size() - 1, Duration::from_secs_f64(latency));
        }
        (work / time, highest)
    }

    /// A slow disk gets large batches, and latency is low again once the disk has recovered.
    #[test]
    fn the_window_follows_the_disk() {
        let mut window = Window::default();
        let (rate, latency) = flood(&mut window, 1.0);
        assert!(rate > 8_000.0 && latency < 1.3, "{rate} {latency}");
        let (rate, latency) = flood(&mut window, 0.001);
        assert!(rate > 90_000.0 && latency < 0.015, "{rate} {latency}");
    }
}
