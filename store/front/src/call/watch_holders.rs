//! Which clients hold the watches of a member, for `synod top`.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use parking_lot::Mutex;
use synod_api::synod::WatchHolder;
use synod_kv::watch::{Hub, StreamId};

use super::clients::ClientName;
use super::origin::Origin;

/// Rows of the list of the clients with the most watches.
const HOLDER_ROWS_MAX: usize = 20;

/// The clients of the open watch streams.
#[derive(Default)]
pub(crate) struct WatchStreams(Mutex<BTreeMap<StreamId, Origin>>);

/// Keeps a stream in [`WatchStreams`] until it is dropped.
pub(crate) struct ListedStream<'a> {
    streams: &'a WatchStreams,
    id: StreamId,
}

impl WatchStreams {
    pub(crate) fn list(&self, id: StreamId, origin: &Origin) -> ListedStream<'_> {
        self.0.lock().insert(id, origin.clone());
        ListedStream { streams: self, id }
    }

    /// The client and the number of watches of each stream.
    pub(crate) fn count(&self, hub: &Hub) -> Vec<(ClientName, usize)> {
        let streams = self.0.lock();
        let counted = |(id, origin): (&StreamId, &Origin)| {
            Some((origin.account()?.name.clone(), hub.watcher_count(*id)))
        };
        streams.iter().filter_map(counted).collect()
    }
}

impl Drop for ListedStream<'_> {
    fn drop(&mut self) {
        self.streams.0.lock().remove(&self.id);
    }
}

/// Sums the streams by user and host, because a program that leaks watches often leaks connections
/// too. Returns the largest sums first.
pub(crate) fn largest(streams: Vec<(ClientName, usize)>) -> Vec<WatchHolder> {
    let mut by_host = BTreeMap::new();
    for (name, watches) in streams {
        let host = name.without_port();
        let holder = by_host.entry(host.clone()).or_insert_with(|| WatchHolder {
            user: name.user.to_string(),
            address: name.address.to_string(),
            ..WatchHolder::default()
        });
        if holder.address != *name.address {
            holder.address = host.address.to_string();
        }
        holder.watches += watches as i64;
        holder.streams += 1;
    }
    let mut holders = Vec::from_iter(by_host.into_values());
    holders.sort_by_key(|holder| Reverse((holder.watches, holder.streams)));
    holders.truncate(HOLDER_ROWS_MAX);
    holders
}
