//! The scrub: reads the files of a running node from the disk, slowly and repeatedly, to find
//! damage before a restart does. A damaged log or snapshot is written again from the state.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Weak};
use std::time::Duration;

use synod_net::{priority, threads};
use synod_wal::Scrubber;

use super::Engine;

/// The niceness of the scrub's thread, so that clients get most of a contended core.
const NICENESS: i32 = 5;
/// The pause between passes soon after a start, and while the log is damaged.
const SHORT_PAUSE: Duration = Duration::from_secs(10);
/// Bytes that the scrub reads with short pauses after a start, when a wrong disk or a bad copy is
/// most likely to show.
const EARLY_BYTES_MAX: u64 = 64 << 20;
/// Bytes that the first pass reads without a rate limit, so that a small store is checked by the
/// time that it serves clients.
const HEAD_START_BYTES: u64 = 128 << 20;
/// The length of each sleep of the rate limiter. Between two sleeps it notices that the scrub was
/// stopped.
const SLEEP_STEP: Duration = Duration::from_millis(100);

/// Limits the rate of reading.
struct RateLimiter {
    bytes_per_step: u64,
    /// The bytes that may be read without a further sleep.
    credit: u64,
    /// Has no strong reference once the future of `Engine::scrub` was dropped.
    is_wanted: Weak<()>,
}

impl RateLimiter {
    /// Sleeps until the credit covers `bytes`. Returns whether the scrub should continue.
    fn wait_for(&mut self, bytes: u64) -> bool {
        while self.credit < bytes && self.is_wanted.strong_count() > 0 {
            std::thread::sleep(SLEEP_STEP);
            self.credit = self.credit.saturating_add(self.bytes_per_step);
        }
        self.credit = self.credit.saturating_sub(bytes);
        self.is_wanted.strong_count() > 0
    }
}

/// Takes the size of each part that was read, may wait, and returns whether to continue.
pub type Pace<'a> = &'a mut dyn FnMut(usize) -> bool;

impl<W: Send + 'static> Engine<W> {
    /// Scrubs until the future is dropped, with a pause of `interval` between passes. A rate of 0
    /// turns the scrub off. Each pass first calls `own_files`, which checks the state machine's
    /// files.
    pub async fn scrub(
        self,
        log: Scrubber,
        bytes_per_second: u64,
        interval: Duration,
        own_files: impl Fn(Pace<'_>) + Clone + Send + 'static,
    ) {
        let wanted = Arc::new(());
        let bytes_per_step = bytes_per_second.div_ceil(1000 / SLEEP_STEP.as_millis() as u64);
        if bytes_per_step == 0 {
            return;
        }
        let mut credit = HEAD_START_BYTES;
        // If the start has found damage, wait for the repair. The event loop needs a moment to
        // publish that status.
        tokio::time::sleep(SLEEP_STEP).await;
        if self.status().is_repairing {
            let _ = self.signals().wait_for(|signals| signals.is_open).await;
        }
        loop {
            let limiter = RateLimiter {
                bytes_per_step,
                credit: std::mem::take(&mut credit),
                is_wanted: Arc::downgrade(&wanted),
            };
            let engine = self.clone();
            let log = log.clone();
            let own_files = own_files.clone();
            let pass = move || engine.scrub_once(&log, limiter, own_files);
            // The pass lowers its thread's priority permanently, so it must not run on a thread of
            // the runtime's pool.
            match threads::spawn("scrub", pass) {
                // The panic hook reports a failure.
                Ok(ended) => _ = ended.await,
                Err(error) => {
                    tracing::warn!(%error, "cannot start a thread for the scrub; retrying later")
                }
            }
            let counters = self.counters();
            // Only a pass shows that a damaged log was replaced.
            let is_soon = counters.is_log_damaged.load(Relaxed)
                || counters.scrub_bytes.load(Relaxed) < EARLY_BYTES_MAX;
            let pause = if is_soon { SHORT_PAUSE.min(interval) } else { interval };
            tokio::time::sleep(pause.max(SLEEP_STEP)).await;
        }
    }

    /// Reads all files once, and has a damaged log or snapshot replaced. It lowers the priority of
    /// the calling thread permanently.
    fn scrub_once(&self, log: &Scrubber, mut limiter: RateLimiter, own_files: impl Fn(Pace<'_>)) {
        priority::lower(NICENESS);
        let counters = self.counters();
        let mut pace = |bytes: usize| {
            counters.scrub_bytes.fetch_add(bytes as u64, Relaxed);
            limiter.wait_for(bytes as u64)
        };
        own_files(&mut pace);
        let mut damage = None;
        if let Err(error) = log.check(&mut pace) {
            damage = error.damage();
            if damage.is_none() {
                tracing::warn!(%error, "the scrub cannot read the log");
            }
        }
        let was_damaged = counters.is_log_damaged.swap(damage.is_some(), Relaxed);
        if let Some(damage) = damage {
            if !was_damaged {
                counters.damage_found.fetch_add(1, Relaxed);
            }
            tracing::error!(
                damage,
                "the scrub has found damage; the next snapshot replaces the file"
            );
            self.rewrite_files();
        } else if was_damaged {
            tracing::info!("the damaged log or snapshot is replaced");
        }
        counters.scrub_passes.fetch_add(1, Relaxed);
    }
}
