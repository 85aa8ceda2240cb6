//! How much memory a stream gets for its events, and the watchers that wait for it.
//!
//! Events count against a [budget](crate::budget) from their encoding until their last client has
//! them. The history still has every event, so a watcher without room only waits:
//!
//! | the budget | a stream's queue takes |
//! |---|---|
//! | is at least half free | [`WATCH_QUEUE_BYTES_MAX`] |
//! | is tight | an equal share of a quarter of the budget |
//! | is used up | one small batch |
//!
//! While the budget has room, an empty queue takes a batch of any size. Otherwise a large revision
//! could never be sent.

use std::sync::Arc;

use super::event::Queued;
use super::stream::{Stream, StreamId, WatcherId};
use super::{Hub, WATCH_QUEUE_BYTES_MAX, WatcherState};
use crate::budget::{MemoryBudget, UNCOUNTED};

/// What the queues take. It is determined before a batch counts against the budget.
#[derive(Clone, Copy)]
pub(super) struct Room {
    /// The bytes up to which a queue takes further batches.
    pub(super) queue_bytes: usize,
    /// The largest batch that an empty queue takes.
    first_bytes: usize,
}

impl Room {
    /// Whether a stream's queue takes a batch for a watcher.
    pub(super) fn admits(self, stream: &Stream, batch: &Queued, is_held: bool) -> bool {
        let cost = Stream::cost(batch);
        if stream.bytes == 0 {
            return cost <= self.first_bytes;
        }
        // A held watcher's client has had no time to take the large batch that it waited for. So
        // the largest batch in the queue does not count against the limit.
        let exempt = if is_held { stream.largest } else { 0 };
        stream.bytes + cost <= self.queue_bytes + exempt
    }
}

impl Hub {
    /// Counts events against this budget from now on.
    pub fn use_budget(&mut self, budget: Arc<MemoryBudget>) {
        self.budget = budget;
    }

    /// Lowers the limit of [`WATCH_QUEUE_BYTES_MAX`] for each stream, to simulate slow clients.
    pub fn limit_queues(&mut self, bytes_max: usize) {
        self.queue_bytes_max = bytes_max.min(WATCH_QUEUE_BYTES_MAX);
    }

    pub(super) fn room(&self) -> Room {
        let budget_bytes = self.budget.bytes_max();
        // Small events pass even if the budget is used up, as small calls do.
        let small = UNCOUNTED.min(budget_bytes / 1024);
        // Shared events count once in the budget, but each queue needs memory to list them.
        let is_crowded = self.budget.is_tight() || self.bytes > budget_bytes;
        let share = if is_crowded {
            (budget_bytes / 4 / self.streams.len().max(1)).max(small / 2)
        } else {
            usize::MAX
        };
        Room {
            queue_bytes: self.queue_bytes_max.min(share),
            first_bytes: if self.budget.room() > 0 { usize::MAX } else { small },
        }
    }

    /// Lets a watcher wait until there is room for the batch that was not queued for it.
    pub(super) fn park(&mut self, id: WatcherId, batch: &Queued) {
        // A held watcher keeps compacted versions in memory. A client that does not read must not
        // be able to do that.
        self.release(id);
        let watcher = &mut self.watchers[id];
        watcher.state = WatcherState::Parked;
        let stream = &mut self.streams[watcher.stream];
        let cost = Stream::cost(batch);
        stream.parked.push_back((id, cost));
        // No poll will wake the watchers of an empty queue.
        if stream.bytes == 0 && !stream.is_starved {
            stream.is_starved = true;
            self.starved.push_back((watcher.stream, cost));
        }
    }

    /// Wakes parked watchers when a poll has left the queue half empty, and again when it is empty.
    /// After every poll, they would encode events that do not fit.
    pub(super) fn wake_after_poll(&mut self, id: StreamId, bytes_before: usize) {
        let stream = &self.streams[id];
        if stream.parked.is_empty() || stream.is_starved {
            return;
        }
        let queue_bytes = self.room().queue_bytes;
        let has_crossed_half = stream.bytes < queue_bytes / 2 && bytes_before >= queue_bytes / 2;
        if has_crossed_half || stream.bytes == 0 {
            self.wake(id, queue_bytes.saturating_sub(stream.bytes));
        }
    }

    /// Wakes the streams that wait for the budget, in their order, as far as it has room.
    pub(super) fn wake_starved(&mut self) {
        let mut room = self.budget.room();
        while room > 0
            && let Some((id, cost)) = self.starved.pop_front()
        {
            let Some(stream) = self.streams.get_mut(id) else { continue };
            stream.is_starved = false;
            self.wake(id, cost);
            room = room.saturating_sub(cost);
        }
    }

    /// Wakes a stream's parked watchers whose events fill `room`, and at least one. Each of them
    /// queues a message or is parked again, so the others get their turn later.
    fn wake(&mut self, stream: StreamId, mut room: usize) {
        while let Some((id, cost)) = self.streams[stream].parked.pop_front() {
            if !self.watchers.contains_key(id) {
                continue;
            }
            self.start_lagging(id);
            if cost >= room {
                return;
            }
            room -= cost;
        }
    }
}
