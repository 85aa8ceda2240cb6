//! Exactly-once requests, for clients that trust no single replica.
//!
//! Such a client chooses a random ID, numbers its requests, and may send the same request to
//! several replicas, because any of them may be Byzantine and stay silent. Each of them has the
//! request ordered; the first occurrence in the log is applied, the others are not. The table of
//! applied requests is replicated state: it depends on the log alone, and snapshots contain it. The
//! replies are not replicated: every replica keeps them for a while, if enabled, and passes them to
//! the server ([`Store::take_answers`](crate::Store::take_answers)).
//!
//! The table is bounded: for each client a floor, at and below which every request counts as
//! applied, and at most [`ABOVE_MAX`] numbers above it; and at most [`CLIENTS_MAX`] clients. The
//! least recently active client is dropped first. A request of a dropped client could be applied
//! again, if it was still in flight after so many other clients had come.

use std::collections::BTreeMap;

use bytes::BytesMut;
use synod_core::wire::{Reader, put_u64};
use synod_core::{Taken, Wire, WireError};

use crate::arena::mix;
use crate::op::Reply;
pub use crate::op::{ClientId, ClientRequest, Once};

/// Clients of proxies whose requests are remembered; the least recently active one is dropped
/// first.
pub const CLIENTS_MAX: usize = 1024;

/// Requests of one client that are remembered; beyond it the oldest numbers expire.
pub const ABOVE_MAX: usize = 4096;

/// The total size of one request's reads; more is refused, because every member keeps the reply for
/// a while.
pub const ANSWER_BYTES_MAX: u64 = 16 << 20;

/// The reply to a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Answered {
    /// The client.
    pub client: ClientId,
    /// The request's number.
    pub number: u64,
    /// The reply, equal on all correct replicas once it is [read](crate::op::OpReply::read).
    pub reply: Reply,
}

/// The numbers of each client's applied requests.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Clients(BTreeMap<ClientId, AppliedRequests>);

/// One client's entry in the table.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct AppliedRequests {
    numbers: Taken,
    /// The log position of the client's last applied request.
    last: u64,
}

impl Clients {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Records a request at the log position `at`, and returns whether it is new. Numbers start
    /// at 1.
    pub(crate) fn enter(&mut self, client: ClientId, number: u64, at: u64) -> bool {
        if number == 0 {
            return false;
        }
        if !self.0.contains_key(&client) && self.0.len() >= CLIENTS_MAX {
            // Log positions and IDs decide, so that every replica drops the same client.
            let least_recent = self.0.iter().min_by_key(|(client, seen)| (seen.last, **client));
            if let Some((&dropped, _)) = least_recent {
                self.0.remove(&dropped);
            }
        }
        let seen = self.0.entry(client).or_default();
        let is_first = seen.numbers.take(number, ABOVE_MAX);
        if is_first {
            seen.last = at;
        }
        is_first
    }

    /// A digest of the table.
    pub(crate) fn digest(&self) -> u64 {
        let mut sum = 0;
        for (client, seen) in &self.0 {
            for part in [(client.0 >> 64) as u64, client.0 as u64, seen.numbers.floor(), seen.last]
            {
                sum = mix(sum ^ part);
            }
            sum = seen.numbers.above().fold(sum, |sum, number| mix(sum ^ number));
        }
        sum
    }
}

impl Wire for Clients {
    fn encode(&self, out: &mut BytesMut) {
        put_u64(out, self.0.len() as u64);
        for (client, seen) in &self.0 {
            client.encode(out);
            put_u64(out, seen.last);
            seen.numbers.encode(out);
        }
    }

    fn decode(from: &mut Reader) -> Result<Self, WireError> {
        let mut clients = BTreeMap::new();
        for _ in 0..from.count("clients", CLIENTS_MAX as u64)? {
            let client = ClientId::decode(from)?;
            let last = from.u64("position")?;
            let numbers = Taken::decode(from, ABOVE_MAX, |from| from.u64("wish's number"))?;
            clients.insert(client, AppliedRequests { numbers, last });
        }
        Ok(Clients(clients))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The table stays small under any load, drops the same clients on all replicas, and survives
    /// encoding.
    #[test]
    fn the_table_is_bounded() {
        let mut clients = Clients::default();
        for number in 1..3 * ABOVE_MAX as u64 {
            assert!(clients.enter(ClientId(0), number * 2, number));
        }
        assert!(clients.0[&ClientId(0)].numbers.above().len() <= ABOVE_MAX);
        assert!(!clients.enter(ClientId(0), 3, 9_999), "what lies far below is void");
        for client in 1..2 * CLIENTS_MAX as u128 {
            assert!(clients.enter(ClientId(client), 1, 100_000 + client as u64));
        }
        assert_eq!(clients.0.len(), CLIENTS_MAX);
        assert!(!clients.0.contains_key(&ClientId(0)) && clients.0.contains_key(&ClientId(2000)));
        assert!(!clients.enter(ClientId(1), 0, 0), "numbers begin at 1");
        assert_eq!(Clients::decode_all(clients.to_bytes()), Ok(clients));
    }
}
