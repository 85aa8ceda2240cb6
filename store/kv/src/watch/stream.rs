//! A client's watch stream: one queue for all its watchers, so that messages arrive in order.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use slotmap::new_key_type;

use super::event::EventBatch;
use crate::error::OpError;

new_key_type! {
    /// The ID of a watch stream; never reused.
    pub struct StreamId;

    /// A watcher among those of all streams.
    pub(super) struct WatcherId;
}

/// Why a watcher was refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WatchRefusal {
    /// Its interval is empty.
    #[error("mvcc: watcher range is empty")]
    EmptyRange,
    /// Its stream has a watcher with this ID.
    #[error("mvcc: duplicate watch ID provided on the WatchStream")]
    DuplicateId,
    /// Its start revision is negative.
    #[error("etcdserver: mvcc: required revision has been compacted")]
    NegativeRevision,
    /// Its client may not see these keys.
    #[error("{0}")]
    Denied(OpError),
}

/// A message for the server to send on a stream, as one response unless it is split into fragments.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WatchOutput {
    /// The watcher was created; always before its first event.
    Created {
        /// Its ID.
        watch_id: i64,
        /// For the response header.
        revision: i64,
    },
    /// The watcher was not created: to be sent as created and canceled in one response, with the ID -1.
    Refused {
        /// For the response header.
        revision: i64,
        /// The cancel reason.
        reason: WatchRefusal,
    },
    /// Events of one watcher.
    Events {
        /// The watcher's ID.
        watch_id: i64,
        /// For the response header.
        revision: i64,
        /// The events, in order, for one response.
        batches: Vec<Arc<EventBatch>>,
        /// Whether the response may be split, see [`EventBatch::fragments`].
        fragment: bool,
    },
    /// The client has canceled the watcher.
    Canceled {
        /// Its ID.
        watch_id: i64,
        /// For the response header.
        revision: i64,
    },
    /// The watcher was canceled because its next revision is compacted. The header's revision is 0.
    Compacted {
        /// Its ID.
        watch_id: i64,
        /// The lowest readable revision.
        compact_revision: i64,
    },
    /// The watcher was canceled because applied commands were undone, and its events may be void. To be sent
    /// with the reason [`TAKEN_BACK`].
    TakenBack {
        /// Its ID.
        watch_id: i64,
        /// For the response header: the revision after the rewind.
        revision: i64,
    },
    /// The watcher is gone, because its owner may not see these keys any more.
    Revoked {
        /// Its name.
        watch_id: i64,
        /// For the response header.
        revision: i64,
        /// To be sent as the reason.
        reason: OpError,
    },
    /// A progress notification: no more events at or before `revision`.
    Progress {
        /// The watcher's ID, or -1 for the whole stream.
        watch_id: i64,
        /// For the header.
        revision: i64,
    },
}

/// The cancel reason after a rewind.
pub const TAKEN_BACK: &str = "synod: a reorganisation or a failover rolled back applied writes, so events sent to this watch may be \
 invalid: read again, then watch from the revision of that read";

/// The bytes of events that wait on a stream before its watchers have to catch up from the history later. An
/// empty queue accepts a batch of any size.
pub const WATCH_QUEUE_BYTES_MAX: usize = 1 << 20;

/// The overhead of a queued message, without its shared bytes.
const ITEM_BYTES: usize = 64;

/// The size up to which queued batches are joined into one response.
const JOIN_BYTES_MAX: usize = 512 << 10;

#[derive(Debug)]
enum Item {
    Ready(WatchOutput),
    Events { watch_id: i64, fragment: bool, batch: Arc<EventBatch> },
}

#[derive(Debug, Default)]
pub(super) struct Stream {
    queue: VecDeque<Item>,
    /// The size of the queue.
    pub(super) bytes: usize,
    /// The size of the largest batch since the queue was empty.
    pub(super) largest: usize,
    /// Whether the stream was reported to the server as ready.
    pub(super) announced: bool,
    pub(super) watchers: BTreeMap<i64, WatcherId>,
    /// Lagging watchers that wait until the queue has room.
    pub(super) parked: Vec<WatcherId>,
    /// Where the search for a free watcher ID continues.
    pub(super) next_id: i64,
}

impl Stream {
    /// What a batch adds to the queue's size.
    pub(super) fn cost(batch: &EventBatch) -> usize {
        batch.bytes.len() + ITEM_BYTES
    }

    pub(super) fn push(&mut self, output: WatchOutput) {
        self.queue.push_back(Item::Ready(output));
    }

    pub(super) fn push_events(&mut self, watch_id: i64, fragment: bool, batch: Arc<EventBatch>) {
        let cost = Stream::cost(&batch);
        self.largest = if self.bytes == 0 { cost } else { self.largest.max(cost) };
        self.bytes += cost;
        self.queue.push_back(Item::Events { watch_id, fragment, batch });
    }

    /// The next message; adjacent events of one watcher are joined.
    pub(super) fn pop(&mut self) -> Option<WatchOutput> {
        let (watch_id, fragment, batch) = match self.queue.pop_front()? {
            Item::Ready(output) => return Some(output),
            Item::Events { watch_id, fragment, batch } => (watch_id, fragment, batch),
        };
        self.bytes -= Stream::cost(&batch);
        let mut joined = batch.bytes.len();
        let mut revision = batch.revision;
        let mut batches = vec![batch];
        while let Some(Item::Events { watch_id: next, batch, .. }) = self.queue.front() {
            joined += batch.bytes.len();
            if *next != watch_id || joined > JOIN_BYTES_MAX {
                break;
            }
            let Some(Item::Events { batch, .. }) = self.queue.pop_front() else { break };
            self.bytes -= Stream::cost(&batch);
            revision = revision.max(batch.revision);
            batches.push(batch);
        }
        Some(WatchOutput::Events { watch_id, revision, batches, fragment })
    }

    pub(super) fn is_empty(&self) -> bool {
        self.queue.is_empty()
    }
}
