//! The window: how much work the node gets at a time, in units of one small put or one KiB.
//!
//! The node serves in order of arrival, so every write waits for the whole window. The window
//! therefore shrinks while it causes latency. It grows while latency has another cause, such as a
//! slow disk, which needs large batches. As in TCP Vegas, the two are told apart by the latency
//! under light load, the *base latency*.
//!
//! Under load a write waits for two syncs: the one in progress, and its own. The target latency
//! allows for both, and for some work in between. For example, with syncs of 200 ms the window
//! grows until writes take about 850 ms.

use std::time::Duration;

/// The smallest window, in units of work. A write with less than this ahead of it is under *light
/// load*.
pub(super) const WINDOW_MIN: usize = 1024;

/// Writes in flight in the node; each KiB and each further operation counts as one more.
const WINDOW_MAX: usize = 50_000;

/// The lowest target latency, which applies however fast the disk is.
const TARGET: Duration = Duration::from_millis(10);

/// The latency that a window may add for its own work on a slow disk.
const WORK_LATENCY_MAX: Duration = Duration::from_millis(500);

/// Syncs up to this time need no allowance: the smallest window keeps such a disk busy.
const FAST_SYNC: Duration = Duration::from_millis(1);

/// The part of the base latency that a slow CPU may need for the smallest window. Only the rest is
/// attributed to disks.
const BASE_WORK: Duration = Duration::from_millis(25);

/// Work per second that any machine is assumed to do, so that a slow disk gets its window without
/// many round trips.
const OPERATIONS_PER_SECOND: f64 = 10_000.0;
const KIB_PER_SECOND: f64 = 100_000.0;

/// Unless two measured writes in a row are late, the window does not shrink below this much work
/// for each second of `Window::disk_delay`.
const KEPT_PER_SECOND: f64 = 500_000.0;

/// After this many samples in a row under heavy load, the window drops to `WINDOW_MIN` to measure
/// the base latency again. This happens only while the base latency exceeds `TARGET`.
const HEAVY_ROUNDS: u32 = 32;

/// What most of a write's work consists of.
#[derive(Clone, Copy, Debug)]
pub(super) enum WorkKind {
    Operations,
    Bytes,
}

/// The measurement of one write.
pub(super) struct Sample {
    /// The work that was in flight before the write.
    pub(super) ahead: usize,
    /// The write's own work.
    pub(super) work: usize,
    pub(super) kind: WorkKind,
    pub(super) latency: Duration,
    /// The time that this member's last syncs took.
    pub(super) sync_time: Duration,
}

/// The controller that sizes the window from samples of latency.
pub(super) struct Window {
    /// The size in units of work, from [`WINDOW_MIN`] to [`WINDOW_MAX`].
    size: usize,
    /// The last latencies under light load. Their minimum counts, so that a single stall changes
    /// nothing.
    light: [Duration; 3],
    /// The duration of this member's syncs under light load. Under heavy load a sync takes longer
    /// as the window grows, which would justify an ever larger window.
    sync_time: Duration,
    /// Round trips since the last one under light load.
    heavy_rounds: u32,
    /// Whether only [`WINDOW_MIN`] is open, until a write has been measured under light load.
    is_closed: bool,
    /// Whether the last measured write exceeded the target latency.
    is_late: bool,
}

impl Default for Window {
    fn default() -> Window {
        Window {
            size: WINDOW_MIN,
            light: Default::default(),
            sync_time: Duration::ZERO,
            heavy_rounds: 0,
            is_closed: false,
            is_late: false,
        }
    }
}

impl Window {
    /// Returns the units of work that may be in flight now.
    pub(super) fn size(&self) -> usize {
        if self.is_closed { WINDOW_MIN } else { self.size }
    }

    /// Returns the base latency: the time of a write that does not wait behind others.
    fn base(&self) -> Duration {
        self.light.into_iter().min().unwrap_or_default().max(self.sync_time)
    }

    /// How much longer a sync of the quorum takes than one on a fast disk.
    pub(super) fn disk_delay(&self) -> Duration {
        // Slow disks of other members show only in the base latency, which may include two of their
        // syncs.
        let of_peers = self.base().saturating_sub(BASE_WORK) / 2;
        self.sync_time.max(of_peers).saturating_sub(FAST_SYNC)
    }

    /// The latency up to which the window grows.
    fn target(&self) -> Duration {
        let sync_in_progress = self.disk_delay();
        let work = WORK_LATENCY_MAX.min(2 * self.disk_delay());
        TARGET.max(self.base().mul_f64(1.25) + sync_in_progress + work)
    }

    /// Adapts the window to the latency of a write.
    pub(super) fn observe(&mut self, sample: &Sample) {
        let is_light = sample.ahead < WINDOW_MIN;
        if is_light {
            self.light = [self.light[1], self.light[2], sample.latency];
            self.sync_time = sample.sync_time;
            self.heavy_rounds = 0;
        } else {
            // Load only adds latency, so a faster write shows that the base latency has fallen.
            self.light = self.light.map(|light| light.min(sample.latency));
            self.heavy_rounds = self.heavy_rounds.saturating_add(1);
        }
        // A quorum of faster peers can commit a write before this member has synced it.
        self.sync_time = self.sync_time.min(sample.latency);
        self.is_closed = self.heavy_rounds >= HEAVY_ROUNDS && self.base() > TARGET;
        self.resize(sample);
    }

    /// Scales the work that was in flight by the ratio of the target to the measured latency, at
    /// most by a factor of two.
    fn resize(&mut self, sample: &Sample) {
        let headroom = self.target().div_duration_f64(sample.latency);
        let was_late = self.is_late;
        self.is_late = headroom < 1.0;
        let disk_seconds = self.disk_delay().as_secs_f64();
        let mut size = (sample.ahead + sample.work) as f64 * headroom.clamp(0.5, 2.0);

        // On a slow disk only two late writes in a row shrink the window. One may have waited for a
        // new segment of the log, which takes several syncs. And a write that is not late may just
        // be the first of a burst.
        if !(self.is_late && was_late) {
            let kept = KEPT_PER_SECOND * disk_seconds;
            size = size.max(kept.min(self.size as f64));
        }
        // The window holds at least the work that any machine does during one slow sync.
        let assumed_rate = match sample.kind {
            WorkKind::Operations => OPERATIONS_PER_SECOND,
            WorkKind::Bytes => KIB_PER_SECOND,
        };
        size = size.max(assumed_rate * disk_seconds);
        self.size = (size as usize).clamp(WINDOW_MIN, WINDOW_MAX);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A cluster that does 100,000 units of work a second, and writes that always fill its window.
    struct Flood {
        /// The work of each write.
        work: usize,
        /// The sync times of this member and of the quorum, in seconds.
        own_sync: f64,
        quorum_sync: f64,
    }

    impl Flood {
        /// Returns the mean rate, and the highest latency once the window has settled.
        fn run(&self, window: &mut Window) -> (f64, f64) {
            let mut done = 0;
            let mut time = 0.0;
            let mut highest = 0.0_f64;
            for round in 0..500 {
                let in_flight = window.size().next_multiple_of(self.work);
                let latency = 2.0 * self.quorum_sync + in_flight as f64 / 100_000.0;
                done += in_flight;
                time += latency;
                if round >= 250 {
                    highest = highest.max(latency);
                }
                window.observe(&Sample {
                    ahead: in_flight - self.work,
                    work: self.work,
                    kind: if self.work == 1 { WorkKind::Operations } else { WorkKind::Bytes },
                    latency: Duration::from_secs_f64(latency),
                    sync_time: Duration::from_secs_f64(self.own_sync),
                });
            }
            (done as f64 / time, highest)
        }
    }

    /// The first write of a burst, on a disk whose syncs take 200 ms.
    fn lone_write() -> Sample {
        let sync_time = Duration::from_millis(200);
        Sample { ahead: 0, work: 1, kind: WorkKind::Operations, latency: sync_time, sync_time }
    }

    /// A slow disk gets large batches, and latency is low again once the disk has recovered.
    #[test]
    fn the_window_follows_the_disk() {
        let mut window = Window::default();
        let (rate, latency) = Flood { work: 1, own_sync: 0.5, quorum_sync: 0.5 }.run(&mut window);
        assert!(
            rate > 30_000.0 && latency <= 1.0 + WORK_LATENCY_MAX.as_secs_f64(),
            "{rate} {latency}"
        );
        let (rate, latency) =
            Flood { work: 1, own_sync: 0.0005, quorum_sync: 0.0005 }.run(&mut window);
        assert!(rate > 90_000.0 && latency < 0.015, "{rate} {latency}");
    }

    /// Values of 10 KB to 1.4 MB share syncs, whether this member's disk is slow or only those of
    /// its peers are.
    #[test]
    fn large_values_share_syncs() {
        for work in [10, 98, 1368] {
            for (own_sync, quorum_sync) in [(0.02, 0.02), (0.2, 0.2), (0.001, 0.2)] {
                let (rate, _) = Flood { work, own_sync, quorum_sync }.run(&mut Window::default());
                assert!(
                    rate > 50_000.0,
                    "{rate} KiB/s for {work} KiB, syncs of {own_sync} and {quorum_sync} s"
                );
            }
        }
    }

    /// A client that sends its writes in bursts does not have to open the window again for each
    /// burst.
    #[test]
    fn the_window_stays_open_between_bursts() {
        let mut window = Window::default();
        window.observe(&lone_write());
        window.observe(&Sample { ahead: 20_000, ..lone_write() });
        let size = window.size();
        assert!(size > 20_000);
        window.observe(&lone_write());
        assert_eq!(window.size(), size);
    }

    /// The extra syncs for a new segment of the log do not shrink the window, but lasting latency
    /// does.
    #[test]
    fn only_lasting_latency_shrinks_the_window() {
        let mut window = Window::default();
        window.observe(&lone_write());
        window.observe(&Sample { ahead: 20_000, ..lone_write() });
        let size = window.size();
        let late = Sample { ahead: size - 1, latency: Duration::from_secs(2), ..lone_write() };
        window.observe(&late);
        assert_eq!(window.size(), size);
        window.observe(&late);
        assert_eq!(window.size(), size / 2);
    }

    /// One write that was preempted is not taken for a slow disk.
    #[test]
    fn a_single_stall_does_not_open_the_window() {
        let mut window = Window::default();
        for millis in [1, 1, 1, 400] {
            let sync_time = Duration::from_micros(500);
            window.observe(&Sample {
                latency: Duration::from_millis(millis),
                sync_time,
                ..lone_write()
            });
            assert_eq!(window.size(), WINDOW_MIN);
        }
    }
}
