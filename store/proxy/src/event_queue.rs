//! The queue of agreed events for the watches of one client's stream.
//!
//! Members send events at their own pace, and the proxy has no history from which a slow client
//! could catch up. So a client that falls too far behind gets the events that are queued, and then
//! an error. It can watch again from the last revision that it has seen.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use bytes::Bytes;
use synod_front::status::{Code, Status};
use tokio::sync::mpsc;

use crate::vote::News;

/// Bytes of events that the proxy queues for one watch stream; with more, the stream ends with an
/// error.
const PROXY_EVENTS_BYTES_MAX: usize = 64 << 20;

/// The bytes that each entry counts against the limit in addition to its events, so that small
/// entries cannot pile up without bound.
const OVERHEAD_BYTES: usize = 128;

/// An event for a client's watch.
pub(crate) struct WatchEvent {
    /// The client's watch id.
    pub(crate) local: i64,
    /// The event.
    pub(crate) news: News,
}

impl WatchEvent {
    fn cost(&self) -> usize {
        match &self.news {
            News::Events(_, bytes) => OVERHEAD_BYTES + bytes.len(),
            News::Compacted(_) => OVERHEAD_BYTES,
        }
    }
}

/// An event did not fit into the queue, and is lost.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Overflow;

impl From<Overflow> for Status {
    /// Uses `Unavailable`, because etcd's clients resume a watch after that code.
    fn from(_: Overflow) -> Status {
        let why = "synod: the client reads this watch stream too slowly; watch again from the last revision received";
        Status::new(Code::Unavailable, why)
    }
}

/// The members' end of the queue.
#[derive(Clone)]
pub(crate) struct EventSender {
    events: mpsc::UnboundedSender<Result<WatchEvent, Overflow>>,
    queued_bytes: Arc<AtomicUsize>,
}

/// The client's end of the queue.
pub(crate) struct EventReceiver {
    events: mpsc::UnboundedReceiver<Result<WatchEvent, Overflow>>,
    queued_bytes: Arc<AtomicUsize>,
}

/// An empty queue.
pub(crate) fn event_queue() -> (EventSender, EventReceiver) {
    let (sender, receiver) = mpsc::unbounded_channel();
    let queued_bytes = Arc::new(AtomicUsize::new(0));
    let sender = EventSender { events: sender, queued_bytes: queued_bytes.clone() };
    (sender, EventReceiver { events: receiver, queued_bytes })
}

impl EventSender {
    /// Queues an event. An empty queue accepts one of any size.
    ///
    /// # Errors
    /// If the queue is full or the client is gone. The caller must cancel the watch then.
    pub(crate) fn send(&self, mut event: WatchEvent) -> Result<(), Overflow> {
        let queued_bytes = self.queued_bytes.load(Relaxed);
        if queued_bytes > 0 && queued_bytes + event.cost() > PROXY_EVENTS_BYTES_MAX {
            // The client may be gone.
            let _ = self.events.send(Err(Overflow));
            return Err(Overflow);
        }
        if let News::Events(_, bytes) = &mut event.news {
            // A slice would keep the member's whole message in memory.
            *bytes = Bytes::copy_from_slice(bytes);
        }
        self.queued_bytes.fetch_add(event.cost(), Relaxed);
        self.events.send(Ok(event)).map_err(|_| Overflow)
    }
}

impl EventReceiver {
    /// Waits for the next event; `None` once all senders are gone. Cancel-safe.
    pub(crate) async fn next(&mut self) -> Option<Result<WatchEvent, Overflow>> {
        let entry = self.events.recv().await?;
        Some(self.release(entry))
    }

    /// The next event, if one is queued.
    pub(crate) fn try_next(&mut self) -> Option<Result<WatchEvent, Overflow>> {
        let entry = self.events.try_recv().ok()?;
        Some(self.release(entry))
    }

    /// Subtracts a dequeued entry from the queue's size, and passes the entry on.
    fn release(&self, entry: Result<WatchEvent, Overflow>) -> Result<WatchEvent, Overflow> {
        let event = entry?;
        self.queued_bytes.fetch_sub(event.cost(), Relaxed);
        Ok(event)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn third_of_the_limit(revision: i64) -> WatchEvent {
        WatchEvent {
            local: 0,
            news: News::Events(revision, vec![0; PROXY_EVENTS_BYTES_MAX / 3].into()),
        }
    }

    /// A slow client gets the queued events and then learns of the loss; reading makes room again.
    #[test]
    fn an_overflow_follows_the_queued_events() {
        let (sender, mut receiver) = event_queue();
        let outcomes = [1, 2, 3].map(|revision| sender.send(third_of_the_limit(revision)));
        assert_eq!(outcomes, [Ok(()), Ok(()), Err(Overflow)]);
        for expected in [1, 2] {
            let event = receiver.try_next().expect("an entry").expect("an event");
            assert!(matches!(event.news, News::Events(revision, _) if revision == expected));
        }
        assert!(matches!(receiver.try_next(), Some(Err(Overflow))));
        assert_eq!(sender.send(third_of_the_limit(4)), Ok(()));
    }
}
