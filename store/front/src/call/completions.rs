//! A connection's queue of completions: watch streams with events, and outcomes of proposals.
//!
//! Ten thousand watchers of one key are ten thousand streams on a few connections, and waking the
//! handler of each costs several times as much as the event itself. Instead, the streams that have
//! events are queued here. The connection's task is woken once, and fetches the events from the
//! store itself. The handlers wake only to read further requests of their clients.
//!
//! Writes take the same way, because a future, a channel and a wake-up for each are a fifth of a
//! leader's work per put: the command waits at the node with the id of its call, and its outcome
//! returns through this queue (`docs/reference/decisions.md`).

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::task::Waker;

use futures_util::task::AtomicWaker;
use parking_lot::Mutex;
use synod_kv::watch::StreamId;
use tokio::time::Instant;

use crate::outcome::{Failure, Outcome};

/// A watch stream with events, and the HTTP/2 stream that carries it.
pub type ReadyStream = (StreamId, u32);

/// The completion queue of a connection.
#[derive(Default)]
pub struct Completions {
    ready: Mutex<VecDeque<ReadyStream>>,
    completed: Mutex<VecDeque<CompletedCall>>,
    connection: AtomicWaker,
    /// Whether the connection has closed. Later outcomes of commands are dropped.
    closed: AtomicBool,
}

/// A call on a connection, as an address for completions.
#[derive(Clone)]
pub struct ConnectionCall {
    /// The connection's completion queue.
    pub completions: Arc<Completions>,
    /// The HTTP/2 stream.
    pub call: u32,
}

/// A call that waits for its command. It completes exactly once, with [`Failure::Stopped`] if it is
/// dropped.
pub struct PendingCall {
    /// `None` once the call has completed.
    address: Option<ConnectionCall>,
    deadline: Option<Instant>,
}

/// A call with the outcome of its command.
pub struct CompletedCall {
    /// The HTTP/2 stream.
    pub call: u32,
    /// The command's outcome.
    pub outcome: Outcome,
}

impl PendingCall {
    /// Starts to wait for an outcome.
    #[must_use]
    pub fn new(address: ConnectionCall, deadline: Option<Instant>) -> PendingCall {
        PendingCall { address: Some(address), deadline }
    }

    /// Delivers the outcome to the connection.
    pub fn complete(mut self, outcome: Outcome) {
        self.hand_over(outcome);
    }

    fn hand_over(&mut self, outcome: Outcome) {
        if let Some(ConnectionCall { completions, call }) = self.address.take() {
            completions.complete(CompletedCall { call, outcome });
        }
    }

    /// Whether the connection has closed, or the deadline has passed.
    pub fn is_gone(&self) -> bool {
        let Some(address) = &self.address else { return true };
        address.completions.closed.load(Relaxed)
            || self.deadline.is_some_and(|deadline| deadline <= Instant::now())
    }
}

/// A call dropped without an outcome was lost in a shutdown.
impl Drop for PendingCall {
    fn drop(&mut self) {
        self.hand_over(Err(Failure::Stopped));
    }
}

impl Completions {
    /// Queues a watch stream that has events. Returns whether that woke the connection.
    pub fn push_ready(&self, stream: ReadyStream) -> bool {
        self.put(&self.ready, stream)
    }

    fn complete(&self, completed: CompletedCall) {
        if !self.closed.load(Relaxed) {
            self.put(&self.completed, completed);
        }
    }

    /// Adds an item to a queue, and returns whether that woke the connection. Only the first item
    /// since the last take does.
    fn put<T>(&self, queue: &Mutex<VecDeque<T>>, item: T) -> bool {
        let mut queue = queue.lock();
        queue.push_back(item);
        let first = queue.len() == 1;
        drop(queue);
        if first {
            self.connection.wake();
        }
        first
    }

    /// Moves the completed calls to the end of `out`, and registers `connection` to be woken for
    /// the next one.
    pub fn take_completed(&self, out: &mut VecDeque<CompletedCall>, connection: &Waker) {
        // The waker is registered first, so that a completion right after the take is not missed.
        self.connection.register(connection);
        let mut completed = self.completed.lock();
        if out.is_empty() {
            std::mem::swap(&mut *completed, out)
        } else {
            out.append(&mut completed)
        }
    }

    /// Frees memory that an idle connection does not need.
    pub fn shrink(&self) {
        self.completed.lock().shrink_to_fit();
    }

    /// Notes that the connection has closed, so that nobody waits for its calls any more.
    pub fn close(&self) {
        self.closed.store(true, Relaxed);
        // These would keep their replies alive as long as any reference to this queue exists.
        self.completed.lock().clear();
    }

    /// Moves the ready watch streams into `out`, and registers `connection` to be woken for the
    /// next one.
    pub fn take_ready(&self, out: &mut impl Extend<ReadyStream>, connection: &Waker) {
        self.connection.register(connection);
        out.extend(self.ready.lock().drain(..));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::task::Wake;

    struct Count(AtomicUsize);

    impl Wake for Count {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Any number of ready streams wakes the connection once until it has taken them.
    #[test]
    fn many_streams_wake_once() {
        let (completions, count) = (Completions::default(), Arc::new(Count(AtomicUsize::new(0))));
        let waker = Waker::from(count.clone());
        let mut out = Vec::new();
        completions.take_ready(&mut out, &waker);
        let woken = (0..100).filter(|call| completions.push_ready((StreamId::default(), *call)));
        assert_eq!(woken.count(), 1);
        assert_eq!(count.0.load(Ordering::Relaxed), 1);
        completions.take_ready(&mut out, &waker);
        assert_eq!(out.len(), 100);
        completions.push_ready((StreamId::default(), 7));
        assert_eq!(count.0.load(Ordering::Relaxed), 2);
    }

    /// Each call completes once, also when its command is dropped; a closed connection gets
    /// nothing.
    #[test]
    fn a_call_completes_once() {
        let (completions, count) =
            (Arc::new(Completions::default()), Arc::new(Count(AtomicUsize::new(0))));
        let waker = Waker::from(count.clone());
        let open = |call| {
            PendingCall::new(ConnectionCall { completions: completions.clone(), call }, None)
        };
        let mut out = VecDeque::new();
        completions.take_completed(&mut out, &waker);
        let (answered, forgotten) = (open(1), open(3));
        answered.complete(Err(Failure::Busy));
        drop(forgotten);
        assert_eq!(count.0.load(Ordering::Relaxed), 1, "woken once for both");
        completions.take_completed(&mut out, &waker);
        let told: Vec<_> =
            out.drain(..).map(|completed| (completed.call, completed.outcome)).collect();
        assert_eq!(told, [(1, Err(Failure::Busy)), (3, Err(Failure::Stopped))]);
        let late = open(5);
        assert!(!late.is_gone());
        completions.close();
        assert!(late.is_gone());
        drop(late);
        completions.take_completed(&mut out, &waker);
        assert!(out.is_empty());
    }
}
