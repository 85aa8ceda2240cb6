//! An API server's cache of one resource: a watcher that records the revisions that it has received,
//! and the reads that wait for it.
//!
//! The revisions are compared with those of acknowledged updates, so other clients' writes do not
//! look like gaps.

use std::future::poll_fn;
use std::task::{Context, Poll};

use anyhow::{Context as _, Result, bail};
use prost::Message;
use synod_api::Method;
use synod_api::etcdserverpb as pb;
use synod_client::ServerAddress;

use super::reads::Reads;
use crate::connection::Connection;
use crate::measure::Meter;
use crate::objects::prefix_end;
use crate::plan::DEADLINE;
use crate::wire::{Received, Wants};
use crate::workload::framed;

/// A set of revisions, a bit for each.
#[derive(Default)]
pub(super) struct Revisions {
    base: i64,
    words: Vec<u64>,
    highest: i64,
}

impl Revisions {
    /// An empty set for the revisions after `base`.
    pub(super) fn after(base: i64) -> Revisions {
        Revisions { base, words: Vec::new(), highest: base }
    }

    pub(super) fn insert(&mut self, revision: i64) {
        let Ok(place) = u32::try_from(revision.saturating_sub(self.base)) else { return };
        let word = place as usize / 64;
        self.words.resize(self.words.len().max(word + 1), 0);
        self.words[word] |= 1 << (place % 64);
        self.highest = self.highest.max(revision);
    }

    /// The numbers of revisions that `seen` lacks: below its highest one, and above.
    fn missing_from(&self, seen: &Revisions) -> (u64, u64) {
        let (mut below, mut above) = (0, 0);
        for (at, word) in self.words.iter().enumerate() {
            let mut missing = word & !seen.words.get(at).unwrap_or(&0);
            while missing != 0 {
                let revision = self.base + at as i64 * 64 + i64::from(missing.trailing_zeros());
                *if revision < seen.highest { &mut below } else { &mut above } += 1;
                missing &= missing - 1;
            }
        }
        (below, above)
    }
}

/// The fields of `WatchResponse` that are checked. Keys and values are skipped without a copy.
#[derive(Message)]
struct Response {
    #[prost(message, optional, tag = "1")]
    header: Option<pb::ResponseHeader>,
    #[prost(bool, tag = "3")]
    created: bool,
    #[prost(bool, tag = "4")]
    canceled: bool,
    #[prost(int64, tag = "5")]
    compact_revision: i64,
    #[prost(string, tag = "6")]
    cancel_reason: String,
    #[prost(message, repeated, tag = "11")]
    events: Vec<Event>,
}

#[derive(Message)]
struct Event {
    #[prost(message, optional, tag = "2")]
    kv: Option<Pair>,
}

#[derive(Message)]
struct Pair {
    #[prost(int64, tag = "3")]
    mod_revision: i64,
}

/// The events of all watchers.
#[derive(Default)]
pub(super) struct Events {
    pub(super) received: u64,
    /// Skipped: the watcher received a later one.
    pub(super) lost: u64,
    /// Not yet received at the end.
    pub(super) undelivered: u64,
    /// Repeated, out of order, or after a progress notification that had passed it.
    pub(super) wrong: u64,
    /// Why watches ended early.
    pub(super) errors: Vec<String>,
}

/// What one watcher has received.
#[derive(Default)]
struct Log {
    seen: Revisions,
    /// The revision of the last event or progress notification.
    fresh_at: i64,
    received: u64,
    wrong: u64,
    is_created: bool,
    failure: Option<String>,
}

impl Log {
    fn take(&mut self, message: &[u8]) -> Result<()> {
        let response = Response::decode(message)?;
        match response {
            Response { compact_revision: 1.., .. } => bail!("the watcher fell behind a compaction"),
            Response { canceled: true, .. } => {
                bail!("the watch was cancelled: {}", response.cancel_reason)
            }
            Response { created: true, .. } => self.is_created = true,
            Response { header: Some(header), .. } if response.events.is_empty() => {
                self.fresh_at = self.fresh_at.max(header.revision);
            }
            _ => {}
        }
        for event in response.events {
            let revision = event.kv.map_or(0, |pair| pair.mod_revision);
            self.wrong += u64::from(revision <= self.fresh_at);
            self.fresh_at = self.fresh_at.max(revision);
            self.received += 1;
            self.seen.insert(revision);
        }
        Ok(())
    }
}

/// A watch on a connection of its own, as an API server has for each resource.
pub(super) struct Watcher {
    /// The resource: 0 for pods, 1 for leases.
    pub(super) kind: usize,
    connection: Connection,
    log: Log,
    reads: Reads,
}

impl Watcher {
    /// Watches a prefix from the revision after this one.
    pub(super) async fn open(
        endpoint: ServerAddress,
        kind: usize,
        prefix: &str,
        revision: i64,
    ) -> Result<Watcher> {
        let create = pb::WatchCreateRequest {
            key: prefix.to_owned().into(),
            range_end: prefix_end(prefix),
            start_revision: revision + 1,
            progress_notify: true,
            ..Default::default()
        };
        let request_union = Some(pb::watch_request::RequestUnion::CreateRequest(create));
        let mut connection = Connection::connect(endpoint).await?;
        let stream = connection.wire.begin(
            &framed(Method::Watch, &pb::WatchRequest { request_union }),
            0,
            Wants::Messages,
        );
        let log = Log { seen: Revisions::after(revision), fresh_at: revision, ..Log::default() };
        let mut watcher = Watcher { kind, connection, log, reads: Reads::new(prefix, stream) };
        let creating = poll_fn(|context| {
            watcher.poll(context, 0, &mut Meter::default());
            if watcher.log.is_created || watcher.log.failure.is_some() {
                Poll::Ready(())
            } else {
                Poll::Pending
            }
        });
        tokio::time::timeout(DEADLINE, creating)
            .await
            .context("cannot watch: no response for a minute")?;
        match &watcher.log.failure {
            Some(why) => bail!("cannot watch: {why}"),
            None => Ok(watcher),
        }
    }

    /// Takes the events that have arrived, and begins reads until `reads_due` have begun. `meter` gets
    /// the reads that have ended.
    pub(super) fn poll(&mut self, context: &mut Context<'_>, reads_due: u64, meter: &mut Meter) {
        let Watcher { connection, log, reads, .. } = self;
        if log.failure.is_some() {
            return;
        }
        reads.begin(&mut connection.wire, reads_due);
        let turn = connection.poll_turn(context, &mut |received| {
            let failure = match received {
                Received::Message { message } => {
                    log.take(message).err().map(|error| error.to_string())
                }
                Received::Ended { token: 0, failure, .. } => {
                    failure.or(Some("the server closed the stream".to_owned()))
                }
                Received::Ended { token, failure, message, .. } => {
                    reads.on_probe(token, failure.map_or(Ok(&message[..]), Err), meter);
                    None
                }
            };
            log.failure = log.failure.take().or(failure);
        });
        reads.settle(&mut connection.wire, log.fresh_at, meter);
        let turn = turn.and_then(|()| connection.poll_write(context));
        log.failure = log.failure.take().or(turn.err().map(|error| format!("{error:#}")));
    }

    /// Whether no further event of these updates is to be expected.
    pub(super) fn is_done(&self, acknowledged: &[Revisions; 2]) -> bool {
        self.log.failure.is_some() || self.log.seen.highest >= acknowledged[self.kind].highest
    }

    pub(super) fn add_to(self, events: &mut Events, acknowledged: &[Revisions; 2]) {
        let (lost, undelivered) = acknowledged[self.kind].missing_from(&self.log.seen);
        events.received += self.log.received;
        events.lost += lost;
        events.undelivered += undelivered;
        events.wrong += self.log.wrong;
        events.errors.extend(self.log.failure);
    }
}

#[cfg(test)]
mod tests {
    use synod_api::mvccpb;

    use super::*;

    /// A skipped event is lost, a late one is not, and a revision of another client is neither.
    #[test]
    fn events_are_checked() {
        let mut acknowledged = Revisions::after(100);
        [101, 102, 104, 170, 171, 300]
            .into_iter()
            .for_each(|revision| acknowledged.insert(revision));
        let pair = |mod_revision| mvccpb::KeyValue {
            mod_revision,
            value: "v".into(),
            ..Default::default()
        };
        let events = [101, 104, 170, 170]
            .map(|revision| mvccpb::Event { kv: Some(pair(revision)), ..Default::default() });
        let mut log = Log { seen: Revisions::after(100), ..Log::default() };
        let with = |events: &[mvccpb::Event], revision| {
            let header = Some(pb::ResponseHeader { revision, ..Default::default() });
            pb::WatchResponse { header, events: events.into(), ..Default::default() }
                .encode_to_vec()
        };
        log.take(&with(&events, 400)).unwrap();
        assert_eq!((log.received, log.wrong, acknowledged.missing_from(&log.seen)), (4, 1, (1, 2)));
        log.take(&with(&[], 350)).unwrap();
        let passed = mvccpb::Event { kv: Some(pair(300)), ..Default::default() };
        log.take(&with(&[passed], 400)).unwrap();
        assert_eq!((log.fresh_at, log.wrong), (350, 2));
        let compacted =
            pb::WatchResponse { canceled: true, compact_revision: 9, ..Default::default() };
        assert!(
            log.take(&compacted.encode_to_vec()).unwrap_err().to_string().contains("compaction")
        );
    }
}
