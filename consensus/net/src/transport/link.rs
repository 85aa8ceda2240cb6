//! An outgoing connection to a peer, with its queue of messages. `redial` keeps it connected, and
//! `pump` writes it.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::{Buf, BytesMut};
use parking_lot::{Mutex, MutexGuard};
use synod_core::NodeId;
use synod_core::link::LinkEvent;
use tokio::sync::Notify;

use super::frame::{self, Kind};
use super::numbers::PeerNumbers;
use super::stream::PeerWriter;
use super::{Channel, Inbound};

/// Bytes of queued messages to a peer; further ones are dropped, and the protocol sends again what
/// matters.
const TALK_BYTES_MAX: usize = 64 << 20;
/// Bytes of queued snapshot chunks to a peer.
const BULK_BYTES_MAX: usize = 4 << 20;
/// Bytes of queued beats to a peer.
const BEAT_BYTES_MAX: usize = 4 << 10;
/// [`Link::dispatch`] writes queues up to this size itself, so that a full batch leaves before the
/// last one is applied; a larger write would delay the member's own log.
const DISPATCHED_BYTES_MAX: usize = 1 << 20;

/// A connection to one peer for one purpose, and its queue.
pub(super) struct Link {
    to: NodeId,
    pub(super) channel: Channel,
    queue: Mutex<Queue>,
    /// Notified when a message was queued.
    pub(super) ready: Notify,
    /// Ends a pause between attempts, because the peer has connected to us or has other URLs.
    pub(super) peer_is_up: Notify,
    pub(super) numbers: Arc<PeerNumbers>,
}

/// The unsent bytes of a link.
///
/// Invariant: there is one writer at a time, so frames never interleave. While `idle` is set, that
/// is whichever thread has locked the queue; otherwise it is the link's task.
#[derive(Default)]
struct Queue {
    /// Encoded frames. The beginning of the first one may have been written already.
    frames: BytesMut,
    is_connected: bool,
    /// When the queued frames are due.
    due: Urgency,
    /// The connection while the link's task is not writing, so that other threads may write.
    idle: Option<Arc<PeerWriter>>,
}

/// When queued frames are sent; the most urgent one determines it for all.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Urgency {
    /// Low priority: with the next message, or on [`Link::hurry`].
    #[default]
    LowPriority,
    /// With the next [`Link::dispatch`], at the end of the event loop iteration.
    EndOfIteration,
    /// The link's task has been woken to write them.
    Now,
}

impl Queue {
    /// Writes the queue on the caller's thread, if it is short, the connection idle, and its socket
    /// buffer not full. Returns whether everything was sent.
    fn write_out(&mut self, numbers: &PeerNumbers) -> bool {
        let Some(writer) = &self.idle else { return false };
        if self.frames.len() > DISPATCHED_BYTES_MAX {
            return false;
        }
        // An error will recur when the link's task writes the rest.
        let written = writer.try_write(&self.frames).unwrap_or(0);
        self.frames.advance(written);
        numbers.sent_bytes.fetch_add(written as u64, Ordering::Relaxed);
        self.frames.is_empty() && !writer.has_unsent()
    }
}

impl Link {
    pub(super) fn new(to: NodeId, channel: Channel, numbers: Arc<PeerNumbers>) -> Link {
        Link {
            to,
            channel,
            queue: Mutex::default(),
            ready: Notify::new(),
            peer_is_up: Notify::new(),
            numbers,
        }
    }

    /// Queues a message, or drops it if the queue is full. While disconnected, the link for
    /// protocol messages drops it too; the other links queue it and connect.
    pub(super) fn send(&self, due: Urgency, write: impl FnOnce(&mut BytesMut)) {
        let max = match self.channel {
            Channel::Messages => TALK_BYTES_MAX,
            Channel::Bulk => BULK_BYTES_MAX,
            Channel::Beats => BEAT_BYTES_MAX,
        };
        let mut queue = self.queue.lock();
        if !queue.is_connected && self.channel == Channel::Beats {
            // Only the newest beat waits for the connection.
            queue.frames.clear();
        }
        let accepts_messages = queue.is_connected || self.dials_on_demand();
        if !accepts_messages || queue.frames.len() >= max {
            self.numbers.send_failures.fetch_add(1, Ordering::Relaxed);
            return;
        }
        // `due` is not reset when the queue is written, so it means nothing for an empty queue.
        let before = if queue.frames.is_empty() { Urgency::LowPriority } else { queue.due };
        frame::encode(&mut queue.frames, Kind::Data, write);
        queue.due = before.max(due);
        let wakes = queue.due == Urgency::Now && before != Urgency::Now;
        drop(queue);
        if wakes {
            self.ready.notify_one();
        }
    }

    /// Writes the queue, unless all of it has low priority. It writes on the caller's thread, which
    /// may be any, as much as the socket takes at once, to save a thread switch; the link's task
    /// writes the rest. Returns whether messages of low priority remain.
    pub(super) fn dispatch(&self) -> bool {
        let queue = self.queue.lock();
        if queue.frames.is_empty() || queue.due == Urgency::Now {
            return false;
        }
        if queue.due == Urgency::LowPriority {
            return true;
        }
        self.write_or_wake(queue);
        false
    }

    /// Writes a message on the caller's thread if the link is connected and not congested. Returns
    /// whether it did.
    pub(super) fn send_if_idle(&self, message: &[u8]) -> bool {
        let mut queue = self.queue.lock();
        if queue.idle.is_none() {
            return false;
        }
        // The link's task may have been woken for earlier frames, and be unable to run.
        if !queue.frames.is_empty() {
            let is_drained = queue.write_out(&self.numbers);
            if !is_drained {
                return false;
            }
        }
        frame::encode(&mut queue.frames, Kind::Data, |out| out.extend_from_slice(message));
        self.write_or_wake(queue);
        true
    }

    /// Writes the queue on the caller's thread, and leaves any rest to the link's task.
    fn write_or_wake(&self, mut queue: MutexGuard<'_, Queue>) {
        let is_drained = queue.write_out(&self.numbers);
        if !is_drained {
            self.wake_task(queue);
        }
    }

    /// Marks the queue as due, unlocks it, and wakes the link's task.
    fn wake_task(&self, mut queue: MutexGuard<'_, Queue>) {
        queue.due = Urgency::Now;
        drop(queue);
        self.ready.notify_one();
    }

    /// Wakes the link's task to write the queue.
    pub(super) fn hurry(&self) {
        let queue = self.queue.lock();
        if !queue.frames.is_empty() && queue.due != Urgency::Now {
            self.wake_task(queue);
        }
    }

    /// Appends a ping with the connection's age in nanoseconds. It cannot skip the queue, which may
    /// begin within a frame.
    pub(super) fn queue_ping(&self, clock: u64) {
        let mut queue = self.queue.lock();
        frame::encode(&mut queue.frames, Kind::Ping, |out| {
            out.extend_from_slice(&clock.to_le_bytes())
        });
    }

    /// Whether the link connects only when it has something to send.
    fn dials_on_demand(&self) -> bool {
        self.channel != Channel::Messages
    }

    /// Waits until the link needs a connection.
    pub(super) async fn wanted(&self) {
        while self.dials_on_demand() && self.is_queue_empty() {
            self.ready.notified().await;
        }
    }

    /// Records whether the link is connected. Losing the connection drops the queue, which may
    /// begin within a frame.
    pub(super) fn set_connected(&self, is_connected: bool) {
        let mut queue = self.queue.lock();
        queue.is_connected = is_connected;
        if !is_connected {
            queue.frames.clear();
            queue.idle = None;
        }
        if self.channel == Channel::Messages {
            self.numbers.connected.store(is_connected, Ordering::Relaxed);
        }
    }

    /// Swaps the queued frames with the empty `spare`, for the link's task to write. If there were
    /// none, other threads may write to the connection until the next call.
    pub(super) fn take(&self, spare: &mut BytesMut, writer: &Arc<PeerWriter>) {
        let mut queue = self.queue.lock();
        std::mem::swap(&mut queue.frames, spare);
        queue.idle = spare.is_empty().then(|| writer.clone());
    }

    /// Reports an event to the node, which tracks only the link for protocol messages.
    pub(super) fn report(&self, inbound: &dyn Inbound, event: LinkEvent) {
        if self.channel == Channel::Messages {
            inbound.link(self.to, event);
        }
    }

    /// As [`Link::report`], for the round trip of a ping.
    pub(super) fn report_round_trip(&self, inbound: &dyn Inbound, round_trip: std::time::Duration) {
        if self.channel == Channel::Messages {
            inbound.round_trip(self.to, round_trip);
        }
    }

    pub(super) fn is_queue_empty(&self) -> bool {
        self.queue.lock().frames.is_empty()
    }
}
