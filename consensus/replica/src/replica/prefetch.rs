//! Holds a batch back while another thread reads what the machine needs to apply it.
//!
//! Later deliveries wait behind it; messages, votes and the log do not. A batch waits as a whole,
//! so that the machine's state always belongs to a position.

use std::time::Duration;

use synod_core::{Delivery, Machine, Time, batch_bytes};

use super::Replica;
use crate::fetch::Fetch;
use crate::world::{Io, World};

/// How long applying may wait for one read. After that the member ignores its peers until the read
/// ends, so that a leader with a hanging disk is replaced.
const PREFETCH_MAX: Duration = Duration::from_secs(10);

/// The read for the first batch of the backlog.
pub(super) struct Prefetch {
    read: Fetch<()>,
    /// The bytes of the batches that were delivered since the read began.
    pub(super) queued_bytes: usize,
    begun_at: Time,
    /// Whether the read has taken `PREFETCH_MAX` or longer.
    pub(super) is_overdue: bool,
}

impl Prefetch {
    /// Counts deliveries that join the backlog.
    pub(super) fn count(&mut self, deliveries: &[Delivery]) {
        for delivery in deliveries {
            if let Delivery::Batch { batch, .. } = delivery {
                self.queued_bytes += batch_bytes(batch);
            }
        }
    }
}

impl<M: Machine> Replica<M> {
    /// Starts the disk read for the next delivery, if it needs one. Returns false while that read
    /// is in progress. After true, the caller must apply the delivery before it calls again.
    pub(super) fn prefetch_next<W: World<M>>(&mut self, now: Time, world: &mut W) -> bool {
        if self.prefetch.is_none()
            && let Some(Delivery::Batch { batch, .. }) = self.backlog.front()
            && let Some(work) = self.machine.tuning().and_then(|tuning| tuning.prefetch(batch))
        {
            let (read, job) = Fetch::of(work);
            self.prefetch =
                Some(Prefetch { read, queued_bytes: 0, begun_at: now, is_overdue: false });
            world.io().fetch(job);
        }
        let Some(prefetch) = &mut self.prefetch else { return true };
        let has_finished = prefetch.read.take().is_some();
        if has_finished {
            self.prefetch = None;
            return true;
        }
        if now.since(prefetch.begun_at) >= PREFETCH_MAX && !prefetch.is_overdue {
            prefetch.is_overdue = true;
            world.io().note(
                "a read from the disk has stalled; replication is paused until it ends".to_owned(),
            );
        }
        false
    }

    /// How long decided commands have waited for the current read.
    pub fn read_wait(&self, now: Time) -> Duration {
        self.prefetch.as_ref().map_or(Duration::ZERO, |prefetch| now.since(prefetch.begun_at))
    }

    /// Whether decided commands wait for a read, so that other replicas may have applied more.
    pub fn awaits_read(&self) -> bool {
        self.prefetch.is_some()
    }
}
