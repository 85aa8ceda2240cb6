//! The node's event queue, with one waker for all events.
//!
//! The replica refuses proposals beyond its limits. Peers' messages are limited by what their
//! connections read between two event loop iterations, and the disk reports only on jobs it was
//! given.

use std::time::Duration;

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};
use synod_core::{Lsn, NodeId, Peer};
use synod_node::{
    Caller, Credentials, DialProgress, DiskEvent, Failure, Greeting, LinkEvent, MachineProgress,
    MemberReply, MemberRequest, Place, Rejection, WitnessAnswer,
};
use tokio::sync::{Notify, oneshot};

/// The channel for the response to a request. The caller may have stopped waiting.
pub(crate) type Answer<T> = oneshot::Sender<Result<T, Failure>>;

/// A function that looks at the protocol's state, after it has downcast that to the concrete type.
pub(crate) type Inspection = Box<dyn FnOnce(&dyn std::any::Any) + Send>;

/// An event for the node.
pub(crate) enum Event<W> {
    /// A client's command.
    Propose {
        /// The encoded operation.
        payload: Bytes,
        /// The receiver of the outcome.
        writer: W,
    },
    /// A linearizable read needs a barrier.
    Barrier(Answer<()>),
    /// A client waits until this replica has applied up to these positions, which its session has
    /// seen.
    Reach(Vec<Place>, Answer<()>),
    /// A request for the coordinator.
    Request(MemberRequest, Answer<MemberReply>),
    /// A peer connects.
    Greeting(Box<Greeting>, oneshot::Sender<Result<(), Rejection>>),
    /// A process of another cluster has dialled this member.
    OtherCluster(Box<Caller>, oneshot::Sender<Result<(), Rejection>>),
    /// This member connects to a peer.
    Credentials(NodeId, oneshot::Sender<Option<Credentials>>),
    /// The connection to a peer has changed.
    Link(NodeId, LinkEvent),
    /// The attempts to connect to a peer are slow, or have found it absent.
    Dial(NodeId, DialProgress),
    /// A peer has answered a ping after this time.
    RoundTrip(NodeId, Duration),
    /// The witness has answered the request of this number.
    Witness(u64, Box<WitnessAnswer>),
    /// A client requests a leadership transfer.
    MoveLeader(NodeId, Answer<()>),
    /// The member is about to stop, and transfers leadership first.
    HandOver(Answer<()>),
    /// A request for the leader's view of its peers.
    Peers(Answer<Vec<(Peer, Option<MachineProgress>)>>),
    /// A function to run in the event loop, between two batches of commands.
    Run(Box<dyn FnOnce() + Send>),
    /// A look at the protocol's state.
    Inspect(Inspection),
    /// The service wants an iteration.
    Wake,
    /// A message for a peer's service.
    Send(NodeId, Bytes),
    /// A snapshot is wanted; the answer is the applied index.
    Snapshot(Answer<u64>),
    /// The log or the snapshot is damaged.
    RewriteFiles,
    /// Messages from a peer.
    Peer(NodeId, Vec<Bytes>),
    /// A report of a disk thread.
    Disk(DiskEvent),
    /// The log has failed: nothing may be acknowledged any more.
    DiskFailed(crate::BoxError),
    /// Stop the node.
    Stop,
}

/// The event queue.
pub(crate) struct Inbox<W> {
    queue: Mutex<Queue<W>>,
    arrived: Notify,
}

struct Queue<W> {
    events: Vec<Event<W>>,
    /// Whether the node has been woken since it last took the events.
    is_woken: bool,
    /// Whether a message or a decision waits for a sync, so that `Durable` must wake the node.
    /// Otherwise that event waits for the next iteration.
    awaits_disk: bool,
    closed: bool,
}

impl<W> Default for Inbox<W> {
    fn default() -> Self {
        let queue =
            Queue { events: Vec::new(), is_woken: false, awaits_disk: false, closed: false };
        Inbox { queue: Mutex::new(queue), arrived: Notify::new() }
    }
}

impl<W> Inbox<W> {
    /// Queues an event; returns it if the node has ended.
    pub(crate) fn push(&self, event: Event<W>) -> Result<(), Event<W>> {
        let mut queue = self.queue.lock();
        if queue.closed {
            return Err(event);
        }
        queue.events.push(event);
        self.wake(queue);
        Ok(())
    }

    /// Queues the durable position. Wakes the node only if it waits for the disk.
    pub(crate) fn durable(&self, upto: Lsn) {
        let mut queue = self.queue.lock();
        if queue.closed {
            return;
        }
        queue.events.push(Event::Disk(DiskEvent::Durable(upto)));
        if queue.awaits_disk {
            self.wake(queue);
        }
    }

    /// Sets whether the node waits for the disk.
    pub(crate) fn await_disk(&self, awaits: bool) {
        let mut queue = self.queue.lock();
        queue.awaits_disk = awaits;
        // Events may have been queued without a wake-up.
        if awaits && !queue.events.is_empty() {
            self.wake(queue);
        }
    }

    /// Releases the lock and wakes the event loop, at most once between two calls of `drain`.
    fn wake(&self, mut queue: MutexGuard<'_, Queue<W>>) {
        let was_woken = std::mem::replace(&mut queue.is_woken, true);
        drop(queue);
        if !was_woken {
            self.arrived.notify_one();
        }
    }

    /// Moves all queued events, in order, into the empty `events`.
    pub(crate) fn drain(&self, events: &mut Vec<Event<W>>) {
        debug_assert!(events.is_empty());
        let mut queue = self.queue.lock();
        queue.is_woken = false;
        std::mem::swap(&mut queue.events, events);
    }

    /// Waits for a wake-up.
    pub(crate) async fn woken(&self) {
        self.arrived.notified().await;
    }

    /// Whether the event loop has ended.
    pub(crate) fn is_closed(&self) -> bool {
        self.queue.lock().closed
    }

    /// Closes the queue and drops its events; their senders see that the member stops.
    pub(crate) fn close(&self) {
        let mut queue = self.queue.lock();
        queue.closed = true;
        queue.events.clear();
    }
}

#[cfg(test)]
mod tests {
    use std::task::{Context, Poll, Waker};

    use super::*;

    /// Whether the node has been woken since the last call.
    fn is_woken(inbox: &Inbox<()>) -> bool {
        let arrived = std::pin::pin!(inbox.woken());
        arrived.poll(&mut Context::from_waker(Waker::noop())) == Poll::Ready(())
    }

    /// Disk reports wake a node that waits for them, also if they came first, and no other. All
    /// other events wake the node, which then also finds the disk reports.
    #[test]
    fn the_disk_wakes_only_a_waiting_node() {
        let inbox = Inbox::<()>::default();
        let mut events = Vec::new();
        inbox.await_disk(true);
        inbox.durable(Lsn(1));
        assert!(is_woken(&inbox));
        inbox.drain(&mut events);

        inbox.await_disk(false);
        inbox.durable(Lsn(2));
        assert!(!is_woken(&inbox));
        inbox.await_disk(true);
        assert!(is_woken(&inbox), "it had come already");
        inbox.await_disk(false);

        inbox.durable(Lsn(3));
        assert!(!is_woken(&inbox));
        events.clear();
        inbox.drain(&mut events);
        assert_eq!(events.len(), 2);

        inbox.durable(Lsn(4));
        assert!(inbox.push(Event::Wake).is_ok());
        assert!(is_woken(&inbox), "another event wakes it, although it is not the first");
        events.clear();
        inbox.drain(&mut events);
        assert!(matches!(events[..], [Event::Disk(DiskEvent::Durable(Lsn(4))), Event::Wake]));
    }
}
