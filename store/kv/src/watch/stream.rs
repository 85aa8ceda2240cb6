//! A client's watch stream: one queue for all its watchers, so that messages arrive in order.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use slotmap::new_key_type;

use super::event::{EventBatch, Queued};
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
    /// The requested interval is empty.
    #[error("mvcc: watcher range is empty")]
    EmptyRange,
    /// The stream already has a watcher with the requested ID.
    #[error("mvcc: duplicate watch ID provided on the WatchStream")]
    DuplicateId,
    /// The start revision is negative.
    #[error("etcdserver: mvcc: required revision has been compacted")]
    NegativeRevision,
    /// The client may not read these keys.
    #[error("{0}")]
    Denied(OpError),
    /// The server has no memory for further watchers.
    #[error(
        "synod: too many watches, or their keys are too long: this member has no memory for more"
    )]
    OverBudget,
}

impl From<OpError> for WatchRefusal {
    fn from(error: OpError) -> WatchRefusal {
        WatchRefusal::Denied(error)
    }
}

/// A message for the server to send on a stream, as one response unless it is split into fragments.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WatchOutput {
    /// The watcher was created; always before its first event.
    Created {
        /// The watcher's ID.
        watch_id: i64,
        /// For the response header.
        revision: i64,
    },
    /// The watcher was not created: to be sent as created and canceled in one response, with the ID
    /// -1.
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
        /// The watcher's ID.
        watch_id: i64,
        /// For the response header.
        revision: i64,
    },
    /// The watcher was canceled because its next revision is compacted. The header's revision is 0.
    Compacted {
        /// The watcher's ID.
        watch_id: i64,
        /// The lowest readable revision.
        compact_revision: i64,
    },
    /// The watcher was canceled because applied commands were undone, and its events may be void.
    /// To be sent with the reason [`TAKEN_BACK`].
    TakenBack {
        /// The watcher's ID.
        watch_id: i64,
        /// For the response header: the revision after the rollback.
        revision: i64,
    },
    /// The watcher was canceled because the events of one revision exceed the limit of
    /// [`Hub::limit_batches`](super::Hub::limit_batches).
    TooLarge {
        /// The watcher's ID.
        watch_id: i64,
        /// The last revision of the events that were not sent.
        revision: i64,
    },
    /// The watcher is gone, because its owner may not see these keys any more, or a value cannot be
    /// read.
    Revoked {
        /// The watcher's ID.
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

/// The cancel reason after applied commands were rolled back.
pub const TAKEN_BACK: &str = "synod: a reorganisation or a failover rolled back applied writes, so events sent to this watch may be \
 invalid: read again, then watch from the revision of that read";

/// The bytes of events that wait on a stream before its watchers have to catch up from the history
/// later. It is less while memory is short.
pub const WATCH_QUEUE_BYTES_MAX: usize = 1 << 20;

/// Messages other than events that wait on a watch stream; with more, the client's further requests
/// are not read.
pub const WATCH_REPLIES_MAX: usize = 1024;

/// The overhead of a queued message, without its shared bytes.
const ITEM_BYTES: usize = 64;

/// An empty queue keeps room for at most so many messages.
const ITEMS_KEPT_MAX: usize = 128;

/// The size up to which queued batches are joined into one response.
const JOIN_BYTES_MAX: usize = 512 << 10;

/// An entry of a stream's queue.
#[derive(Debug)]
enum Item {
    /// A message other than events.
    Ready(WatchOutput),
    Events {
        watch_id: i64,
        fragment: bool,
        batch: Queued,
    },
}

/// The failure to read a value that a watcher's next event needs.
pub(super) struct UnreadableEvent {
    pub(super) watch_id: i64,
    pub(super) reason: OpError,
}

/// One stream's watchers, and the messages that its client has not taken yet.
#[derive(Debug, Default)]
pub(super) struct Stream {
    queue: VecDeque<Item>,
    /// The sum of [`Stream::cost`] over the queued batches.
    pub(super) bytes: usize,
    /// The number of queued messages that are not events.
    replies: usize,
    /// The size of the largest batch since the queue was empty.
    pub(super) largest: usize,
    /// Whether the stream is in the hub's list of ready streams.
    pub(super) announced: bool,
    /// The watchers, by the IDs that the client knows.
    pub(super) watchers: BTreeMap<i64, WatcherId>,
    /// The memory of the watchers, in bytes.
    pub(super) watcher_bytes: usize,
    /// Lagging watchers that wait for room, each with the cost of its next batch. Some may have been
    /// canceled since.
    pub(super) parked: VecDeque<(WatcherId, usize)>,
    /// Whether the stream is in the hub's list of those that wait for the budget.
    pub(super) is_starved: bool,
    /// See [`Hub::set_audience`](super::Hub::set_audience).
    pub(super) audience: Option<u64>,
    /// Where the search for a free watcher ID continues.
    next_id: i64,
    /// Whether another thread is reading the values of the stream's next message.
    is_being_read: bool,
    /// Whether a watcher has ended because a value cannot be read.
    pub(super) has_met_damage: bool,
}

impl Stream {
    /// What a batch adds to the queue's size.
    pub(super) fn cost(queued: &Queued) -> usize {
        queued.batch.bytes.len() + ITEM_BYTES
    }

    /// Chooses the ID of a new watcher. As etcd does, it counts up from 0 and skips the IDs in use.
    pub(super) fn take_free_id(&mut self) -> i64 {
        while self.watchers.contains_key(&self.next_id) {
            self.next_id += 1;
        }
        let id = self.next_id;
        self.next_id += 1;
        id
    }

    /// Queues a message other than events. It is never refused: the server limits such messages
    /// with `has_room_for_replies`.
    pub(super) fn push(&mut self, output: WatchOutput) {
        self.replies += 1;
        self.queue.push_back(Item::Ready(output));
    }

    pub(super) fn has_room_for_replies(&self) -> bool {
        self.replies < WATCH_REPLIES_MAX
    }

    pub(super) fn push_events(&mut self, watch_id: i64, fragment: bool, batch: Queued) {
        let cost = Stream::cost(&batch);
        self.largest = if self.bytes == 0 { cost } else { self.largest.max(cost) };
        self.bytes += cost;
        self.queue.push_back(Item::Events { watch_id, fragment, batch });
    }

    /// See [`Hub::take_unread`](super::Hub::take_unread).
    pub(super) fn take_unread(&mut self) -> Option<Vec<Queued>> {
        let unread = |item: &Item| match item {
            Item::Events { batch, .. } if batch.is_unread() => Some(batch.clone()),
            _ => None,
        };
        let first = unread(self.queue.front()?)?;
        if self.is_being_read {
            return Some(Vec::new());
        }
        self.is_being_read = true;
        let later = self.queue.iter().skip(1).filter_map(unread);
        Some(std::iter::once(first).chain(later).collect())
    }

    /// Takes the next message, and joins adjacent events of one watcher. If a value cannot be read,
    /// drops that watcher's events; the caller must then cancel it.
    pub(super) fn pop(&mut self) -> Option<Result<WatchOutput, UnreadableEvent>> {
        let (watch_id, fragment, queued) = match self.queue.pop_front()? {
            Item::Ready(output) => {
                self.replies -= 1;
                return Some(Ok(output));
            }
            Item::Events { watch_id, fragment, batch } => (watch_id, fragment, batch),
        };
        self.is_being_read = false;
        self.bytes -= Stream::cost(&queued);
        let batch = match queued.read() {
            Ok(batch) => batch,
            Err(reason) => {
                self.has_met_damage = true;
                self.drop_events_of(watch_id);
                return Some(Err(UnreadableEvent { watch_id, reason }));
            }
        };
        let mut joined = batch.bytes.len();
        let mut revision = batch.revision;
        let mut batches = vec![batch];
        while let Some(Item::Events { watch_id: next, batch: queued, .. }) = self.queue.front() {
            joined += queued.batch.bytes.len();
            if *next != watch_id || joined > JOIN_BYTES_MAX || queued.is_unread() {
                break;
            }
            // A batch that failed stays queued: the events before it are sent first.
            let Ok(batch) = queued.read() else { break };
            self.bytes -= Stream::cost(queued);
            self.queue.pop_front();
            revision = revision.max(batch.revision);
            batches.push(batch);
        }
        if self.queue.is_empty() {
            self.queue.shrink_to(ITEMS_KEPT_MAX);
        }
        Some(Ok(WatchOutput::Events { watch_id, revision, batches, fragment }))
    }

    /// Drops a watcher's queued events and progress notifications. Either would let its client
    /// resume after the event that it has missed.
    fn drop_events_of(&mut self, watcher: i64) {
        self.queue.retain(|item| match item {
            Item::Events { watch_id, batch, .. } if *watch_id == watcher => {
                self.bytes -= Stream::cost(batch);
                false
            }
            Item::Ready(WatchOutput::Progress { watch_id, .. }) if *watch_id == watcher => {
                self.replies -= 1;
                false
            }
            _ => true,
        });
    }

    pub(super) fn is_empty(&self) -> bool {
        self.queue.is_empty()
    }
}
