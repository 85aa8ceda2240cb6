//! The scrub: reads all files of a running member from the disk, slowly and repeatedly, to find damage before a restart
//! or a client does.
//!
//! A damaged log or snapshot is written again from memory. A damaged file of values is marked for [`value_repair`].
//!
//! [`value_repair`]: super::value_repair

use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Weak};
use std::time::Duration;

use synod_front::backend::Backend;
use synod_front::background::run_long;
use synod_front::metrics::Page;
use synod_front::unlabelled;
use synod_wal::Scrubber;

use super::Handle;
use super::shared::Shared;

/// The pause before a pass that need not wait for `--scrub-interval`.
const SHORT_PAUSE: Duration = Duration::from_secs(10);
/// Bytes that such passes may read after a start, when a wrong disk or a bad copy is most likely to show.
const EARLY_BYTES_MAX: u64 = 64 << 20;
/// What the first pass reads without a pause, so that a small store is checked by the time that it serves clients.
const HEAD_START_BYTES: u64 = 128 << 20;
/// Shorter waits are added up, and longer ones split.
const SLEEP_STEP: Duration = Duration::from_millis(100);

/// Limits the rate of reading.
struct RateLimiter {
    bytes_per_step: u64,
    credit: u64,
    /// Gone once the member has stopped.
    is_wanted: Weak<()>,
}

impl RateLimiter {
    fn wait_for(&mut self, bytes: u64) -> bool {
        while self.credit < bytes && self.is_wanted.strong_count() > 0 {
            std::thread::sleep(SLEEP_STEP);
            self.credit = self.credit.saturating_add(self.bytes_per_step);
        }
        self.credit = self.credit.saturating_sub(bytes);
        self.is_wanted.strong_count() > 0
    }
}

/// Scrubs at this rate until the member stops.
pub(crate) async fn run(node: Handle, log: Scrubber, bytes_per_second: u64, interval: Duration) {
    let wanted = Arc::new(());
    let bytes_per_step = bytes_per_second.div_ceil(1000 / SLEEP_STEP.as_millis() as u64);
    let mut credit = HEAD_START_BYTES;
    // By then the event loop shows whether the start has found damage.
    tokio::time::sleep(SLEEP_STEP).await;
    if node.engine().status().is_repairing {
        node.opened().await;
    }
    while bytes_per_step > 0 && !*node.stopping().borrow() {
        let pace = RateLimiter {
            bytes_per_step,
            credit: std::mem::take(&mut credit),
            is_wanted: Arc::downgrade(&wanted),
        };
        let (theirs, log) = (node.clone(), log.clone());
        // The panic hook reports a failure.
        let _ = run_long(move || pass(&theirs, &log, pace)).await;
        let findings = &node.0.findings;
        // Only a pass shows that a damaged log was replaced.
        let is_soon = findings.is_log_damaged.load(Relaxed) || findings.bytes.load(Relaxed) < EARLY_BYTES_MAX;
        tokio::time::sleep(if is_soon { SHORT_PAUSE.min(interval) } else { interval }.max(SLEEP_STEP)).await;
    }
}

fn pass(node: &Handle, log: &Scrubber, mut pace: RateLimiter) {
    let findings = &node.0.findings;
    let mut pace = |bytes: usize| {
        findings.bytes.fetch_add(bytes as u64, Relaxed);
        pace.wait_for(bytes as u64)
    };
    let mut last = 0;
    while pace(0) {
        // A copy for each file, because a copy keeps all its files from being deleted.
        let values = node.store().read().values().clone();
        let Some((number, checked)) = values.scrub(last, &mut pace) else { break };
        if let Err(error) = checked {
            tracing::error!(%error, "the scrub cannot read a file of values");
        }
        last = number;
    }
    let damage = log.check(&mut pace).err().and_then(|error| {
        error.damage().or_else(|| {
            tracing::warn!(%error, "the scrub cannot read the log");
            None
        })
    });
    match (findings.is_log_damaged.swap(damage.is_some(), Relaxed), damage) {
        (was_known, Some(damage)) => {
            findings.damage.fetch_add(u64::from(!was_known), Relaxed);
            tracing::error!(damage, "the scrub has found damage; the next snapshot replaces the file");
            node.engine().rewrite_files();
        }
        (true, None) => tracing::info!("the damaged log or snapshot is replaced"),
        (false, None) => {}
    }
    findings.passes.fetch_add(1, Relaxed);
}

pub(super) fn write_metrics(shared: &Shared, page: &mut Page) {
    let findings = &shared.findings;
    let is_damaged = shared.engine.status().is_repairing
        || findings.is_log_damaged.load(Relaxed)
        || shared.store.read().values().has_damage();
    unlabelled! { page;
        /// Completed passes of the scrub over all files.
        counter "synod_scrub_passes_total" = findings.passes.load(Relaxed);
        /// Bytes that the scrub has read.
        counter "synod_scrub_bytes_total" = findings.bytes.load(Relaxed);
        /// How often this member has found damage in its files.
        counter "synod_damage_found_total" = findings.damage.load(Relaxed) + shared.engine.counters().repairs.load(Relaxed);
        /// Whether this member has damage that is not repaired yet. 1 if so, 0 otherwise.
        gauge "synod_damaged" = u8::from(is_damaged);
        /// Damaged values of which no member has supplied a copy.
        gauge "synod_values_lost" = findings.values_lost.load(Relaxed);
    }
}
