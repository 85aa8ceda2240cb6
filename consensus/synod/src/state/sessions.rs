//! Client sessions (Ongaro's thesis, 6.3): the last request of each client with its reply, so that
//! a retry is not applied again.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::{Error, RequestId};

/// Clients whose last request a library node remembers; the one that has been idle longest is
/// forgotten first.
const SESSIONS_MAX: usize = 100_000;

/// Stands for a reply that is not known; no value has this encoding.
pub(crate) const NO_REPLY: &[u8] = crate::encoding::MAGIC;

/// What is known of a request.
pub(crate) enum RequestStatus<'a> {
    New,
    /// It was applied, with this encoded reply.
    Applied(&'a [u8]),
    /// It must not be applied, and has no reply.
    Failed(Error),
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
    /// Whether the cluster uses the [guards](super::guards).
    #[serde(skip)]
    pub(crate) has_guards: bool,
}

#[derive(Clone, Serialize, Deserialize)]
struct Session {
    /// The sequence number of the client's last request.
    sequence: u64,
    /// The session's key in `by_age`. A higher number is more recent.
    age: u64,
    /// The encoded reply to the last request, or [`NO_REPLY`].
    reply: Vec<u8>,
    /// The checksum of the last request's command. Only a snapshot with the guards keeps it.
    #[serde(skip)]
    checksum: Option<u64>,
}

impl Sessions {
    /// Looks up a request, whose command has this checksum.
    pub(crate) fn look_up(&self, id: RequestId, checksum: u64) -> RequestStatus<'_> {
        let Some(session) = self.by_client.get(&id.client) else {
            let is_expired = self.has_guards && self.may_have_forgotten(id);
            return if is_expired {
                RequestStatus::Failed(Error::Expired)
            } else {
                RequestStatus::New
            };
        };
        match id.sequence.cmp(&session.sequence) {
            Ordering::Greater => RequestStatus::New,
            Ordering::Equal if session.checksum.is_some_and(|first| first != checksum) => {
                RequestStatus::Failed(Error::IdReused)
            }
            Ordering::Equal => RequestStatus::Applied(&session.reply),
            Ordering::Less => RequestStatus::Failed(Error::Expired),
        }
    }

    /// Whether a client without a session may have had one.
    ///
    /// Any session of this client had an age of at least `id.issued`, and every evicted session was
    /// older than all that remain. An ID from the future is from a history that a restore has ended.
    fn may_have_forgotten(&self, id: RequestId) -> bool {
        let is_full = self.by_client.len() >= SESSIONS_MAX;
        let oldest = self.by_age.first_key_value().map_or(0, |(age, _)| *age);
        (is_full && id.issued < oldest) || id.issued > self.recorded()
    }

    /// The number of requests that were ever recorded, which is the age of the next one.
    pub(crate) fn recorded(&self) -> u64 {
        self.by_age.last_key_value().map_or(0, |(age, _)| age + 1)
    }

    /// The checksum of each session, for a snapshot.
    pub(crate) fn checksums(&self) -> Vec<Option<u64>> {
        self.by_client.values().map(|session| session.checksum).collect()
    }

    /// Restores the result of [`Sessions::checksums`].
    pub(crate) fn set_checksums(&mut self, checksums: Vec<Option<u64>>) {
        for (session, checksum) in self.by_client.values_mut().zip(checksums) {
            session.checksum = checksum;
        }
    }

    /// Records a new request; [`Sessions::set_reply`] adds its reply later. Returns the client
    /// whose session was evicted to make room, if any.
    pub(crate) fn record(&mut self, id: RequestId, checksum: u64) -> Option<u64> {
        let age = self.recorded();
        self.by_age.insert(age, id.client);
        let reply = NO_REPLY.to_vec();
        let session = Session { sequence: id.sequence, age, reply, checksum: Some(checksum) };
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
            let sequence = u64::from_le_bytes(*sequence);
            self.set_reply(RequestId { client, sequence, issued: 0 }, reply);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(client: u64, sequence: u64, issued: u64) -> RequestId {
        RequestId { client, sequence, issued }
    }

    fn status(sessions: &Sessions, id: RequestId, checksum: u64) -> Result<Option<&[u8]>, Error> {
        match sessions.look_up(id, checksum) {
            RequestStatus::New => Ok(None),
            RequestStatus::Applied(reply) => Ok(Some(reply)),
            RequestStatus::Failed(error) => Err(error),
        }
    }

    #[test]
    fn the_longest_idle_client_is_forgotten_and_expires() {
        let mut sessions = Sessions { has_guards: true, ..Sessions::default() };
        let clients = SESSIONS_MAX as u64;
        assert!((0..clients).all(|client| sessions.record(id(client, 1, client), 0).is_none()));
        sessions.record(id(0, 2, 0), 5);
        sessions.set_reply(id(0, 2, 0), &[7]);
        assert_eq!(sessions.record(id(u64::MAX, 1, clients), 0), Some(1));

        assert_eq!(status(&sessions, id(0, 2, 0), 5), Ok(Some(&[7][..])));
        assert_eq!(status(&sessions, id(0, 2, 0), 6), Err(Error::IdReused));
        assert_eq!(status(&sessions, id(0, 1, 0), 0), Err(Error::Expired));
        assert_eq!(status(&sessions, id(1, 1, 1), 0), Err(Error::Expired));
        assert_eq!(status(&sessions, id(2, 1, 2), 0), Ok(Some(NO_REPLY)));
        let new_client = |issued| status(&sessions, id(clients, 1, issued), 0);
        assert_eq!((new_client(2), new_client(sessions.recorded())), (Ok(None), Ok(None)));
        assert_eq!(new_client(sessions.recorded() + 1), Err(Error::Expired));

        // An older member applies the request, so every member must.
        sessions.has_guards = false;
        assert_eq!(status(&sessions, id(1, 1, 1), 0), Ok(None));
    }
}
