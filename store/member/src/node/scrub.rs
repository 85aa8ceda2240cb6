//! The store's part of the [scrub](synod_engine::Engine::scrub): a damaged file of values is
//! marked for [`value_repair`](super::value_repair).

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use synod_engine::Pace;
use synod_front::backend::Backend;
use synod_front::metrics::Page;
use synod_front::unlabelled;
use synod_wal::Scrubber;

use super::Handle;
use super::shared::Shared;

/// Scrubs at this rate until the member stops.
pub(crate) async fn run(node: Handle, log: Scrubber, bytes_per_second: u64, interval: Duration) {
    let engine = node.engine().clone();
    engine.scrub(log, bytes_per_second, interval, move |pace| scrub_values(&node, pace)).await;
}

/// Checks each file of values once, in the order of their numbers. `pace(0)` only asks whether to
/// continue.
fn scrub_values(node: &Handle, pace: Pace<'_>) {
    let mut last = 0;
    while pace(0) {
        // `values` is cloned again for each file, because a clone keeps all its files from being
        // deleted.
        let values = node.store().read().values().clone();
        let Some((number, checked)) = values.scrub(last, pace) else { break };
        if let Err(error) = checked {
            tracing::error!(%error, "the scrub cannot read a file of values");
        }
        last = number;
    }
}

pub(super) fn write_metrics(shared: &Shared, page: &mut Page) {
    let counters = shared.engine.counters();
    let values = shared.store.read().values().clone();
    let is_damaged = shared.engine.status().is_repairing
        || counters.is_log_damaged.load(Relaxed)
        || values.has_damage()
        || values.awaits_snapshot();
    unlabelled! { page;
        /// Completed passes of the scrub over all files.
        counter "synod_scrub_passes_total" = counters.scrub_passes.load(Relaxed);
        /// Bytes that the scrub has read.
        counter "synod_scrub_bytes_total" = counters.scrub_bytes.load(Relaxed);
        /// How often this member has found damage in its files.
        counter "synod_damage_found_total" = counters.damage_found.load(Relaxed) + counters.repairs.load(Relaxed);
        /// Whether this member has damage that is not repaired yet. 1 if so, 0 otherwise.
        gauge "synod_damaged" = u8::from(is_damaged);
        /// Damaged values of which no member has supplied a copy.
        gauge "synod_values_lost" = shared.values_lost.load(Relaxed);
    }
}
