//! Slows reads down while the memory budget for responses is short.

use std::sync::Arc;
use std::time::Duration;

use synod_kv::budget::{Share, UNCOUNTED};
use tokio::time::{sleep, timeout};

use super::Service;
use super::kv::NARROW_BYTES;
use crate::status::{self, Status};

/// The time that a read waits for room.
const WAIT_MAX: Duration = Duration::from_secs(70);
/// The longest pause between two attempts to reserve room.
const PAUSE_MAX: Duration = Duration::from_millis(100);

impl Service {
    /// The size up to which the response of a range is built as a whole. A larger one is built in
    /// pieces, at the pace of its client.
    pub(super) fn whole_bytes_max(&self) -> usize {
        if self.answers_budget.is_tight() { UNCOUNTED } else { NARROW_BYTES }
    }

    /// Reserves memory for a response, and waits for it if necessary.
    pub(super) async fn await_room(&self, bytes: usize) -> Result<Share, Status> {
        let mut share = self.answers_budget.share();
        if share.set(bytes).is_err() {
            if bytes > self.answers_budget.bytes_max() {
                return Err(status::too_many_requests());
            }
            let waiting = self.starve_until(|| share.set(bytes).is_ok());
            timeout(WAIT_MAX, waiting).await.map_err(|_| status::too_many_requests())?;
        }
        Ok(share)
    }

    /// Waits for memory. Meanwhile the member [is starving](Service::is_starving).
    pub(crate) async fn starve_until(&self, mut has_room: impl FnMut() -> bool) {
        let _counted = self.starving.clone();
        let mut pause = Duration::from_millis(1);
        while !has_room() {
            sleep(pause).await;
            pause = PAUSE_MAX.min(pause * 2);
        }
    }

    /// Whether a client waits for memory. Clients that have stopped reading then lose their
    /// responses, which hold that memory.
    pub(crate) fn is_starving(&self) -> bool {
        Arc::strong_count(&self.starving) > 1 || self.events_budget.room() == 0
    }
}
