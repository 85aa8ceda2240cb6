//! Calls that a connection has read, but has had no time to start.
//!
//! In the socket, calls and window updates wait in order of arrival, behind any flood. Reading a
//! call costs far less than decoding it. So a connection that falls behind reads ahead, and its key
//! prefixes take turns. Nothing is refused here: at the limits, further calls stay in the socket.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use bytes::Bytes;
use tokio::time::Instant;

use super::request::UnaryCall;
use crate::call::record::first_key;
use crate::fairness::FairQueue;

/// All connections together read ahead the memory budget divided by this, and one connection half of
/// that; further calls wait in their sockets.
const READ_AHEAD_SHARE: usize = 8;

/// The estimated bytes of memory for a call and its stream, without message and headers.
const CALL_BYTES: usize = 512;

/// A unary gRPC call whose request has arrived completely.
pub(super) struct Arrival {
    pub(super) stream: u32,
    pub(super) call: UnaryCall,
    pub(super) message: Bytes,
    /// The time at which the call was read. Its timeout counts from then.
    pub(super) at: Instant,
}

/// The calls of one connection that wait for their start.
pub(super) struct Arrivals<'a> {
    queue: FairQueue<Arrival>,
    /// The bytes in the queues of all connections, including this one.
    total: &'a AtomicUsize,
    total_max: usize,
}

impl<'a> Arrivals<'a> {
    /// `budget_bytes` is the size of the memory budget for clients' buffers.
    pub(super) fn new(total: &'a AtomicUsize, budget_bytes: usize) -> Arrivals<'a> {
        Arrivals { queue: FairQueue::default(), total, total_max: budget_bytes / READ_AHEAD_SHARE }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.queue.is_empty()
    }

    /// Whether the connection holds less than is still free, so that a flood leaves room for
    /// others.
    pub(super) fn has_room(&self) -> bool {
        self.queue.space() + self.total.load(Relaxed) < self.total_max
    }

    /// As [`Arrivals::has_room`], for a connection that must keep reading because it renews leases.
    /// It gets a quarter more, so that floods of others cannot stop it.
    pub(super) fn has_room_in_reserve(&self) -> bool {
        self.queue.space() + self.total.load(Relaxed) < self.total_max + self.total_max / 4
    }

    /// Queues a call in the flow of its client and key prefix. A larger call uses up more of that
    /// flow's turn. It enforces no limit: the caller checks for room before it reads from the
    /// socket.
    pub(super) fn push(&mut self, arrival: Arrival) {
        let Arrival { call, message, .. } = &arrival;
        let flow =
            call.metadata.origin.client().flow(first_key(call.method, message).unwrap_or_default());
        let bytes = CALL_BYTES + call.header_bytes as usize + message.len();
        let space = u32::try_from(bytes).unwrap_or(u32::MAX);
        self.total.fetch_add(space as usize, Relaxed);
        self.queue.push_weighted(flow, arrival, space / CALL_BYTES as u32, space);
    }

    /// Takes the call whose turn it is.
    pub(super) fn pop(&mut self) -> Option<Arrival> {
        let before = self.queue.space();
        let arrival = self.queue.pop()?;
        self.total.fetch_sub(before - self.queue.space(), Relaxed);
        Some(arrival)
    }
}

impl Drop for Arrivals<'_> {
    fn drop(&mut self) {
        self.total.fetch_sub(self.queue.space(), Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use prost::Message;
    use synod_api::Method;
    use synod_api::etcdserverpb::PutRequest;

    use super::*;

    fn put(stream: u32, key: &'static str, bytes: usize) -> Arrival {
        let request =
            PutRequest { key: key.into(), value: vec![0; bytes].into(), ..PutRequest::default() };
        let call = UnaryCall {
            method: Method::Put,
            metadata: Arc::default(),
            timeout: None,
            length: None,
            header_bytes: 0,
        };
        Arrival { stream, call, message: request.encode_to_vec().into(), at: Instant::now() }
    }

    const BUDGET_BYTES: usize = 512 << 20;
    const READ_AHEAD_BYTES: usize = BUDGET_BYTES / READ_AHEAD_SHARE;

    /// Another prefix passes a flood, which leaves room for other connections and returns its own
    /// when it closes.
    #[test]
    fn a_flood_is_bounded_and_passed() {
        let total = AtomicUsize::new(0);
        let mut arrivals = Arrivals::new(&total, BUDGET_BYTES);
        for _ in 0..READ_AHEAD_BYTES >> 21 {
            assert!(arrivals.has_room());
            arrivals.push(put(1, "/events/a", 1 << 20));
        }
        assert!(!arrivals.has_room() && Arrivals::new(&total, BUDGET_BYTES).has_room());
        arrivals.push(put(3, "/leases/a", 10));
        assert_eq!(arrivals.pop().map(|arrival| arrival.stream), Some(3));
        drop(arrivals);
        assert_eq!(total.load(Relaxed), 0);
    }

    /// When other connections have used up the memory, one that renews leases can still read,
    /// within a limit.
    #[test]
    fn renewals_have_a_reserve() {
        let total = AtomicUsize::new(READ_AHEAD_BYTES);
        let mut arrivals = Arrivals::new(&total, BUDGET_BYTES);
        assert!(!arrivals.has_room() && arrivals.has_room_in_reserve());
        arrivals.push(put(1, "/events/a", READ_AHEAD_BYTES / 8));
        assert!(!arrivals.has_room_in_reserve());
    }
}
