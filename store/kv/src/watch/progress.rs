//! Progress notifications, which tell a watcher that it has all its events up to a revision.
//!
//! They are sent on request, periodically, and after a read. The last is for caches such as that of
//! Kubernetes: it reads the store's revision, and then waits until its watch has come that far.
//!
//! A read concerns an *audience*: the watchers of one connection that have asked for progress. Each
//! read earns the audience some *credit*, and notifying all of it costs one for each watcher.
//! Without enough credit, only the watchers next to the key that was read are notified. So a read
//! causes a few messages on average, however many watchers there are.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use synod_core::mutant;

use super::stream::{StreamId, WatcherId};
use super::{Hub, WatchOutput};
use crate::mutants::Mutant;

/// The credit that one read earns.
const CREDIT_PER_READ: usize = 4;
/// The credit that an audience begins with, and can save. A larger audience is never notified whole.
const CREDIT_MAX: usize = 512;
/// The watchers on each side of a key that a read always notifies.
const NEIGHBOURS: usize = 2;
/// Watchers are ordered by this many bytes of their first key.
const KEY_BYTES_MAX: usize = 128;

/// The number by which the server knows a connection.
pub type AudienceId = u64;

#[derive(Debug)]
struct Audience {
    watchers: BTreeSet<(Bytes, WatcherId)>,
    credit: usize,
    /// The revision that all watchers have been told; 0 if there is none.
    told: i64,
}

/// The audiences that have watchers.
#[derive(Debug, Default)]
pub(super) struct Audiences {
    by_id: BTreeMap<AudienceId, Audience>,
    places: BTreeMap<WatcherId, (AudienceId, Bytes)>,
}

fn sort_key(key: &[u8]) -> Bytes {
    Bytes::copy_from_slice(&key[..key.len().min(KEY_BYTES_MAX)])
}

impl Audiences {
    pub(super) fn add(&mut self, id: AudienceId, key: &[u8], watcher: WatcherId) {
        let new = || Audience { watchers: BTreeSet::new(), credit: CREDIT_MAX, told: 0 };
        let audience = self.by_id.entry(id).or_insert_with(new);
        let key = sort_key(key);
        audience.watchers.insert((key.clone(), watcher));
        audience.told = 0;
        self.places.insert(watcher, (id, key));
    }

    pub(super) fn remove(&mut self, watcher: WatcherId) {
        let Some((id, key)) = self.places.remove(&watcher) else { return };
        let audience = self.by_id.get_mut(&id).expect("a watcher's audience exists");
        audience.watchers.remove(&(key, watcher));
        if audience.watchers.is_empty() {
            self.by_id.remove(&id);
        }
    }
}

impl Hub {
    /// Makes the later watchers of a stream a part of this audience, if they ask for progress.
    pub fn set_audience(&mut self, stream: StreamId, id: AudienceId) {
        if let Some(open) = self.streams.get_mut(stream) {
            open.audience = Some(id);
        }
    }

    /// Tells an audience the current revision, because its connection has read `key`.
    pub fn report_progress(&mut self, id: AudienceId, key: &[u8]) {
        let Some(audience) = self.audiences.by_id.get_mut(&id) else { return };
        audience.credit = CREDIT_MAX.min(audience.credit + CREDIT_PER_READ);
        if audience.told == self.revision {
            return;
        }
        let watchers = &audience.watchers;
        let credit_left = audience.credit.checked_sub(watchers.len());
        let chosen: Vec<WatcherId> = if credit_left.is_some() {
            watchers.iter().map(|(_, watcher)| *watcher).collect()
        } else {
            let place = (sort_key(key), WatcherId::default());
            let before = watchers.range(..&place).rev().take(NEIGHBOURS);
            before.chain(watchers.range(&place..).take(NEIGHBOURS)).map(|(_, id)| *id).collect()
        };
        audience.credit = credit_left.unwrap_or(audience.credit);
        let mut are_all_told = credit_left.is_some();
        for watcher in chosen {
            are_all_told &= self.tell(watcher);
        }
        if are_all_told {
            self.audiences.by_id.get_mut(&id).expect("it has watchers").told = self.revision;
        }
    }

    /// Notifies a watcher of the current revision, unless it knows that. Returns false if it cannot
    /// be notified now.
    fn tell(&mut self, id: WatcherId) -> bool {
        let revision = self.revision;
        let watcher = &mut self.watchers[id];
        let is_current = watcher.is_current(revision);
        mutant!(ReadReportsProgressAhead => let is_current = true);
        if !is_current || !self.streams[watcher.stream].has_room_for_replies() {
            return false;
        }
        if std::mem::replace(&mut watcher.told, revision) != revision {
            let (stream, watch_id) = (watcher.stream, watcher.watch_id);
            self.queue_reply(stream, WatchOutput::Progress { watch_id, revision });
        }
        true
    }

    /// Replies to a progress request: one message for the stream, after the queued events, if all
    /// its watchers are synced. If not, or if it has no watchers, there is no reply, as in etcd.
    pub fn progress(&mut self, stream: StreamId) {
        let Some(open) = self.streams.get(stream) else { return };
        // A client resumes after the reported revision, so it would lose the events that a lagging
        // watcher still misses.
        let all_current =
            open.watchers.values().all(|id| self.watchers[*id].is_current(self.revision));
        mutant!(WatchProgressAhead => let all_current = true);
        if !open.watchers.is_empty() && all_current {
            // In etcd's protocol, the ID -1 addresses all watchers of the stream.
            self.queue_reply(
                stream,
                WatchOutput::Progress { watch_id: -1, revision: self.revision },
            );
        }
    }

    /// Sends one round of progress notifications to every synced watcher that asked for them and
    /// got nothing since the last round. The server calls this periodically.
    pub fn notify_progress(&mut self) {
        let mut quiet: Vec<(WatcherId, StreamId, i64)> = Vec::new();
        for (id, watcher) in &mut self.watchers {
            let was_active = std::mem::take(&mut watcher.was_active);
            let is_current = watcher.is_current(self.revision);
            // A client that does not read would otherwise collect one notification in every round.
            let has_room = self.streams[watcher.stream].has_room_for_replies();
            if watcher.flags.progress_notify && is_current && !was_active && has_room {
                quiet.push((id, watcher.stream, watcher.watch_id));
            }
        }
        quiet.sort_unstable();
        for (_, stream, watch_id) in quiet {
            self.queue_reply(stream, WatchOutput::Progress { watch_id, revision: self.revision });
        }
    }
}
