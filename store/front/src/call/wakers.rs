//! Wakers of watch streams: after applying, the node wakes the handlers, or connections, of streams
//! with events.
//!
//! A wake-up is remembered until it is consumed, several merge into one, and waking never blocks: a
//! stream whose client does not read costs the node nothing.

use std::sync::Arc;

use foldhash::fast::FixedState;
use hashbrown::HashMap;
use parking_lot::RwLock;
use synod_kv::watch::StreamId;
use tokio::sync::Notify;

use super::completions::ConnectionCall;

/// The wakers of all watch streams.
#[derive(Default)]
pub struct WatchWakers {
    streams: RwLock<HashMap<StreamId, Listener, FixedState>>,
}

/// The task that is woken when a stream has events.
enum Listener {
    /// Wakes the stream's handler.
    Handler(Arc<Notify>),
    /// Wakes the connection that carries the stream. The handler only reads requests, and waits for
    /// room for their replies.
    Connection(ConnectionCall, Arc<Notify>),
}

impl Listener {
    /// Reports that the stream has events. Returns false if its connection had been woken already.
    fn wake(&self, stream: StreamId) -> bool {
        match self {
            Listener::Handler(woken) => {
                woken.notify_one();
                true
            }
            Listener::Connection(address, _) => {
                address.completions.push_ready((stream, address.call))
            }
        }
    }
}

/// The registration of a watch stream; dropping it removes the stream.
pub struct WatchWaker {
    wakers: Arc<WatchWakers>,
    stream: StreamId,
    woken: Arc<Notify>,
}

impl WatchWakers {
    /// Registers a stream whose handler waits for events.
    #[must_use]
    pub fn register(self: &Arc<Self>, stream: StreamId) -> WatchWaker {
        let woken = Arc::new(Notify::new());
        self.streams.write().insert(stream, Listener::Handler(woken.clone()));
        WatchWaker { wakers: self.clone(), stream, woken }
    }

    /// Registers a stream whose connection takes the events itself.
    #[must_use]
    pub fn register_connection(
        self: &Arc<Self>,
        stream: StreamId,
        address: ConnectionCall,
    ) -> WatchWaker {
        let woken = Arc::new(Notify::new());
        self.streams.write().insert(stream, Listener::Connection(address, woken.clone()));
        WatchWaker { wakers: self.clone(), stream, woken }
    }

    /// Wakes the handler of a stream whose connection takes the events, because there is room for
    /// replies again, or the stream must end.
    pub fn wake_for_room(&self, stream: StreamId) {
        if let Some(Listener::Connection(_, handler)) = self.streams.read().get(&stream) {
            handler.notify_one();
        }
    }

    /// Wakes these streams, and ignores those that have ended. Returns the number of tasks woken.
    pub fn wake(&self, ready: impl IntoIterator<Item = StreamId>) -> usize {
        let streams = self.streams.read();
        let mut connections = 0;
        for stream in ready {
            if let Some(listener) = streams.get(&stream) {
                connections += usize::from(listener.wake(stream));
            }
        }
        connections
    }
}

impl WatchWaker {
    /// Waits for a wake-up, including one since the last wait. If the connection takes the events,
    /// only [`WatchWakers::wake_for_room`] ends the wait.
    pub async fn woken(&self) {
        self.woken.notified().await;
    }
}

impl Drop for WatchWaker {
    fn drop(&mut self) {
        self.wakers.streams.write().remove(&self.stream);
    }
}
