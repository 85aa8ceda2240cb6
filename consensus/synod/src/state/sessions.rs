//! Client sessions (Ongaro's thesis, 6.3): the last request of each client with its reply, so that
//! a retry is not applied again.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// Clients whose last request a library node remembers; the one that has been idle longest is
/// forgotten first.
const SESSIONS_MAX: usize = 100_000;

/// Stands for a reply that is not known; no value has this encoding.
pub(crate) const NO_REPLY: &[u8] = crate::encoding::MAGIC;

/// Identifies a request across retries, nodes and restarts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct RequestId {
    /// The client; a random number will do.
    pub client: u64,
    /// Grows with each new request of this client, which has one request in flight at a time.
    pub sequence: u64,
}

/// What is known of a request.
pub(crate) enum RequestStatus<'a> {
    New,
    /// It was applied, with this encoded reply.
    Applied(&'a [u8]),
    /// The client has sent a later request since.
    Superseded,
}

/// All sessions; part of the replicated state.
///
/// Invariant: `by_age` has exactly one entry for each session. Ages count requests and not time, so
/// that all nodes evict the same session.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Sessions {
    by_client: BTreeMap<u64, Session>,
    /// The client for each `Session::age`, so the first entry is the client that has been idle
    /// longest.
    by_age: BTreeMap<u64, u64>,
}

#[derive(Clone, Serialize, Deserialize)]
struct Session {
    /// The sequence number of the client's last request.
    sequence: u64,
    /// The session's key in `by_age`. A higher number is more recent.
    age: u64,
    /// The encoded reply to the last request, or [`NO_REPLY`].
    reply: Vec<u8>,
}

impl Sessions {
    pub(crate) fn look_up(&self, id: RequestId) -> RequestStatus<'_> {
        let Some(session) = self.by_client.get(&id.client) else { return RequestStatus::New };
        match id.sequence.cmp(&session.sequence) {
            Ordering::Greater => RequestStatus::New,
            Ordering::Equal => RequestStatus::Applied(&session.reply),
            Ordering::Less => RequestStatus::Superseded,
        }
    }

    /// Records a new request; [`Sessions::set_reply`] adds its reply later. Returns the client
    /// whose session was evicted to make room, if any.
    pub(crate) fn record(&mut self, id: RequestId) -> Option<u64> {
        let age = self.by_age.last_key_value().map_or(0, |(age, _)| age + 1);
        self.by_age.insert(age, id.client);
        let session = Session { sequence: id.sequence, age, reply: NO_REPLY.to_vec() };
        if let Some(before) = self.by_client.insert(id.client, session) {
            self.by_age.remove(&before.age);
        }
        if self.by_client.len() <= SESSIONS_MAX {
            return None;
        }
        let (_, oldest) = self.by_age.pop_first()?;
        self.by_client.remove(&oldest)?;
        Some(oldest)
    }

    /// Stores a reply, if its request is the client's last one.
    pub(crate) fn set_reply(&mut self, id: RequestId, reply: &[u8]) {
        if let Some(session) = self.by_client.get_mut(&id.client)
            && session.sequence == id.sequence
        {
            session.reply = reply.to_vec();
        }
    }

    /// A client's sequence number and reply, for a state machine to store.
    pub(crate) fn stored(&self, client: u64) -> Option<Vec<u8>> {
        self.by_client
            .get(&client)
            .map(|session| [&session.sequence.to_le_bytes(), &session.reply[..]].concat())
    }

    /// Restores a reply from the bytes of [`Sessions::stored`]. A reply to another request than the
    /// session's last one is ignored.
    pub(crate) fn recover(&mut self, client: u64, stored: &[u8]) {
        if let Some((sequence, reply)) = stored.split_first_chunk() {
            self.set_reply(RequestId { client, sequence: u64::from_le_bytes(*sequence) }, reply);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_longest_idle_client_is_forgotten() {
        let (mut sessions, id) =
            (Sessions::default(), |client, sequence| RequestId { client, sequence });
        assert!((0..SESSIONS_MAX as u64).all(|client| sessions.record(id(client, 1)).is_none()));
        sessions.record(id(0, 2));
        sessions.set_reply(id(0, 2), &[7]);
        assert_eq!(sessions.record(id(u64::MAX, 1)), Some(1));
        assert!(matches!(sessions.look_up(id(0, 2)), RequestStatus::Applied([7])));
        assert!(matches!(sessions.look_up(id(0, 1)), RequestStatus::Superseded));
        assert!(matches!(sessions.look_up(id(1, 1)), RequestStatus::New));
        assert!(matches!(sessions.look_up(id(2, 1)), RequestStatus::Applied(_)));
    }
}
