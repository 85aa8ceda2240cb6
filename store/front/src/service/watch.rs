//! The Watch service: many watches on one stream.
//!
//! The *hub* is the part of the store that matches events to watches and queues them for each
//! stream. It guarantees order and completeness, provided that its outputs are sent in order. A
//! stream takes from the hub only what its client can receive. The hub limits the rest, and a
//! watcher that falls behind catches up from the history. A client that does not read the replies
//! to its requests is not read from either.
//!
//! Over gRPC, the handler only passes requests to the hub, and the HTTP/2 connection fetches the
//! responses itself ([`Service::drain_watch`]). At the JSON gateway, the handler does both.

use std::sync::Arc;
use std::time::Duration;

use synod_api::etcdserverpb as pb;
use synod_api::etcdserverpb::watch_create_request::FilterType;
use synod_api::etcdserverpb::watch_request::RequestUnion;
use synod_kv::OpError;
use synod_kv::budget::Share;
use synod_kv::op::RangeRequest;
use synod_kv::watch::{
    EventBatch, StreamId, TAKEN_BACK, WatchFlags, WatchOutput, WatchRefusal, WatchRequest,
};

use super::caller::Requester;
use super::{Service, decode};
use crate::backend::{HubStream, awaits_values};
use crate::call::completions::ConnectionCall;
use crate::call::metadata::Metadata;
use crate::call::origin::Origin;
use crate::call::payload::{Framed, Payload};
use crate::call::stream::{Inbox, Outbox, poll_once};
use crate::contract::{Call, Level};
use crate::convert::reply::{self, Header, Watched};
use crate::status::Status;

/// Responses read from the hub at a time.
const TAKEN_MAX: usize = 16;

/// Bytes of events after which no more are read from the hub at a time.
const TAKEN_BYTES: usize = 64 * 1024;

/// The bytes by which a response may exceed the largest request, as in etcd. A larger response is
/// split if its watch asked for fragments.
const FRAGMENT_OVERHEAD: usize = 512 * 1024;

/// A cache of the last encoded message: ten thousand watchers of one key get the same bytes.
#[derive(Default)]
pub(crate) struct LastMessage(Option<CachedMessage>);

/// A message and the events it was encoded from.
struct CachedMessage {
    header: Header,
    watch_id: i64,
    batches: Vec<Arc<EventBatch>>,
    framed: Framed,
}

impl LastMessage {
    /// Encodes a response with events, or returns the cached one if its content is the same.
    fn encode(&mut self, header: Header, watch_id: i64, batches: Vec<Arc<EventBatch>>) -> Payload {
        if let Some(last) = &self.0
            && last.header == header
            && last.watch_id == watch_id
            && last.batches.len() == batches.len()
            && last.batches.iter().zip(&batches).all(|(one, other)| Arc::ptr_eq(one, other))
        {
            return Payload::Whole(last.framed.clone());
        }
        let events = batches.iter().map(|batch| batch.bytes.clone()).collect();
        let payload = reply::watch(&header, &Watched { watch_id, ..Watched::default() }, events);
        if let Payload::Whole(framed) = &payload {
            self.0 = Some(CachedMessage { header, watch_id, batches, framed: framed.clone() });
        }
        payload
    }
}

impl Service {
    /// Serves a watch stream until the client cancels it. As in etcd, a client that has only closed
    /// its sending side still gets events.
    pub(super) async fn watch(
        &self,
        metadata: &Metadata,
        inbox: Inbox,
        outbox: Outbox,
    ) -> Result<(), Status> {
        let stream = HubStream::open(self.backend.store());
        let _listed = self.watch_streams.list(stream.id, &metadata.origin);
        match outbox.connection.clone() {
            Some(call) => self.watch_through_connection(metadata, stream.id, inbox, call).await,
            None => self.watch_through_outbox(metadata, stream.id, inbox, outbox).await,
        }
    }

    /// Handles the requests of a stream whose connection sends the responses.
    async fn watch_through_connection(
        &self,
        metadata: &Metadata,
        stream: StreamId,
        mut inbox: Inbox,
        call: ConnectionCall,
    ) -> Result<(), Status> {
        let waker = self.backend.wakers().register_connection(stream, call);
        let mut share = self.watches_budget.share();
        // Whether the client may send further requests. Without them, the connection still has
        // events to send.
        let mut is_inbox_open = true;
        loop {
            self.check_damage(stream)?;
            let reads_requests = is_inbox_open && self.has_room_for_replies(stream);
            let request = tokio::select! {
                biased;
                request = inbox.next(), if reads_requests => request?,
                () = waker.woken() => continue,
            };
            let Some(body) = request else {
                is_inbox_open = false;
                continue;
            };
            self.handle_watch_request(metadata, stream, &mut share, decode(body)?).await?;
            // The node wakes streams only for events, but the request may have queued a reply.
            self.backend.wakers().wake([stream]);
        }
    }

    /// Fails once an event of this stream has needed a damaged value. etcd's client then resumes
    /// all watches of the stream after their last events. A watch that is canceled, it gives up.
    fn check_damage(&self, stream: StreamId) -> Result<(), Status> {
        let has_met_damage = self.backend.store().write().hub().has_met_damage(stream);
        if has_met_damage { Err(OpError::Unreadable.into()) } else { Ok(()) }
    }

    /// Alternates between sending the responses of a stream and handling its requests.
    async fn watch_through_outbox(
        &self,
        metadata: &Metadata,
        stream: StreamId,
        mut inbox: Inbox,
        outbox: Outbox,
    ) -> Result<(), Status> {
        let waker = self.backend.wakers().register(stream);
        let mut share = self.watches_budget.share();
        // Whether the client may send further requests.
        let mut is_inbox_open = true;
        loop {
            let mut payloads = Vec::new();
            let has_more = self
                .drain_watch(stream, &mut LastMessage::default(), |payload| payloads.push(payload));
            for payload in payloads {
                outbox.send(payload).await;
            }
            self.check_damage(stream)?;
            if !is_inbox_open {
                if !has_more {
                    waker.woken().await;
                }
                continue;
            }
            let request = if has_more {
                // The client's requests are polled even while events keep coming, or it could never
                // cancel a busy watch.
                let Some(request) = poll_once(inbox.next()).await else { continue };
                request
            } else {
                tokio::select! {
                    biased;
                    request = inbox.next() => request,
                    () = waker.woken() => continue,
                }
            };
            match request? {
                Some(body) => {
                    self.handle_watch_request(metadata, stream, &mut share, decode(body)?).await?
                }
                None => is_inbox_open = false,
            }
        }
    }

    /// Whether the hub can queue the reply to a further request of this stream.
    fn has_room_for_replies(&self, stream: StreamId) -> bool {
        self.backend.store().write().hub().has_room_for_replies(stream)
    }

    /// Encodes the next responses of a stream, outside the store's lock, and passes them to `put`.
    /// Returns whether more can be taken at once.
    pub(crate) fn drain_watch(
        &self,
        stream: StreamId,
        cache: &mut LastMessage,
        mut put: impl FnMut(Payload),
    ) -> bool {
        let (taken, has_more) = self.take_outputs(stream);
        for output in taken {
            self.encode_output(output, cache, &mut put);
        }
        has_more
    }

    /// Takes the next outputs of a stream from the hub. Also returns whether more can be taken at
    /// once.
    fn take_outputs(&self, stream: StreamId) -> (Vec<WatchOutput>, bool) {
        let mut taken = Vec::new();
        let mut bytes = 0;
        let mut store = self.backend.store().write();
        let hub = store.hub();
        let was_full = !hub.has_room_for_replies(stream);
        let mut waits = false;
        while taken.len() < TAKEN_MAX && bytes < TAKEN_BYTES {
            waits = awaits_values(hub, stream, self.backend.wakers());
            if waits {
                break;
            }
            let Some(output) = hub.poll(stream) else { break };
            // Any later response could let the client resume after the event that it has missed.
            if hub.has_met_damage(stream) {
                break;
            }
            if let WatchOutput::Events { batches, .. } = &output {
                bytes += batches.iter().map(|batch| batch.bytes.len()).sum::<usize>();
            }
            taken.push(output);
        }
        // A stream that waits for the disk is woken when its values are read.
        let has_met_damage = hub.has_met_damage(stream);
        let has_more = !waits && !has_met_damage && hub.has_more(stream);
        let lagging = hub.is_lagging();
        drop(store);
        // The handler may have stopped reading requests until there is room for their replies. It
        // also ends the stream after damage.
        if was_full || has_met_damage {
            self.backend.wakers().wake_for_room(stream);
        }
        // Watchers that lag behind catch up only when the node runs.
        if lagging {
            self.backend.nudge();
        }
        (taken, has_more)
    }

    /// Passes a client's request to the hub. The hub queues the reply in order with the events.
    /// `share` counts the memory of the stream's watches.
    async fn handle_watch_request(
        &self,
        metadata: &Metadata,
        stream: StreamId,
        share: &mut Share,
        request: pb::WatchRequest,
    ) -> Result<(), Status> {
        if let Some(RequestUnion::CreateRequest(create)) = &request.request_union {
            let call = if create.start_revision > 0 { Call::WatchFrom } else { Call::Watch };
            // A protocol may support watches, but not from a given revision. This refusal ends the
            // whole stream. The level is ignored for watches.
            self.allow(call, Level::Linearizable)?;
        }
        // Each request identifies the user again, which also keeps a simple token alive.
        let who = if self.is_auth_enabled() {
            Box::pin(self.identify(metadata)).await
        } else {
            Ok(Requester::default())
        };
        let mut store = self.backend.store().write();
        match request.request_union {
            Some(RequestUnion::CreateRequest(create)) => {
                let request = watch_request(create);
                let checked = who.and_then(|who| {
                    who.check(&store, |auth, caller| auth.watch(caller, &request)).map(|()| who)
                });
                if request.flags.progress_notify
                    && let Some(audience) = metadata.origin.ask_for_progress()
                {
                    store.hub().set_audience(stream, audience);
                }
                let bytes = store.hub().watcher_bytes(stream) + request.memory_bytes();
                match checked {
                    Ok(_) if share.set(bytes).is_err() => {
                        store.hub().refuse(stream, WatchRefusal::OverBudget)
                    }
                    Ok(who) => store.hub().create_for(who.owner().as_ref(), stream, &request),
                    // As in etcd, only this watch is refused, and the stream stays open.
                    Err(reason) => store.hub().refuse(stream, reason),
                }
            }
            Some(RequestUnion::CancelRequest(cancel)) => {
                store.hub().cancel(stream, cancel.watch_id)
            }
            Some(RequestUnion::ProgressRequest(_)) => store.hub().progress(stream),
            // An empty request is ignored, as in etcd.
            None => {}
        }
        // This gives back the memory of watches that have ended, or were not created.
        Ok(share.set(store.hub().watcher_bytes(stream))?)
    }

    /// Encodes one response, in fragments if it is large and the client supports them.
    fn encode_output(
        &self,
        output: WatchOutput,
        cache: &mut LastMessage,
        put: &mut impl FnMut(Payload),
    ) {
        let canceled = |watch_id| Watched { watch_id, canceled: true, ..Watched::default() };
        let (revision, watched) = match output {
            WatchOutput::Created { watch_id, revision } => {
                (revision, Watched { watch_id, created: true, ..Watched::default() })
            }
            WatchOutput::Refused { revision, reason } => {
                let reason = match reason {
                    // etcd's clients compare the text of the whole gRPC error.
                    WatchRefusal::Denied(error) => Status::from(error).to_string(),
                    reason => reason.to_string(),
                };
                // etcd reports a refused watch as both created and canceled, with the ID -1.
                (revision, Watched { created: true, reason, ..canceled(-1) })
            }
            WatchOutput::Canceled { watch_id, revision } => (revision, canceled(watch_id)),
            // Applied writes were rolled back, so events that this watch has sent may be invalid.
            WatchOutput::TakenBack { watch_id, revision } => {
                (revision, Watched { reason: TAKEN_BACK.to_owned(), ..canceled(watch_id) })
            }
            WatchOutput::TooLarge { watch_id, revision } => {
                let reason = format!(
                    "synod: the events of revision {revision} are too large for this member's \
                     memory limit: read again, then watch from the revision of that read"
                );
                (revision, Watched { reason, ..canceled(watch_id) })
            }
            WatchOutput::Revoked { watch_id, revision, reason } => {
                let reason = Status::from(reason).to_string();
                (revision, Watched { reason, ..canceled(watch_id) })
            }
            // As in etcd, this response has neither a revision in its header nor a reason.
            WatchOutput::Compacted { watch_id, compact_revision } => {
                (0, Watched { compact_revision, ..canceled(watch_id) })
            }
            WatchOutput::Progress { watch_id, revision } => {
                (revision, Watched { watch_id, ..Watched::default() })
            }
            WatchOutput::Events { watch_id, revision, batches, fragment } => {
                let header = self.header(revision);
                let bytes_max = self.options.request_bytes_max + FRAGMENT_OVERHEAD;
                let bytes: usize = batches.iter().map(|batch| batch.bytes.len()).sum();
                if !fragment || bytes < bytes_max {
                    put(cache.encode(header, watch_id, batches));
                    return;
                }
                // etcd's client merges consecutive messages up to the first that is not marked as a
                // fragment, so nothing may come between them.
                let pieces = EventBatch::fragments(&batches, bytes_max);
                let last = pieces.len() - 1;
                for (index, piece) in pieces.into_iter().enumerate() {
                    let watched =
                        Watched { watch_id, fragment: index < last, ..Watched::default() };
                    put(reply::watch(&header, &watched, vec![piece]));
                }
                return;
            }
        };
        put(reply::watch(&self.header(revision), &watched, Vec::new()));
    }

    /// After a linearizable read, tells the revision to the watches of its connection that have asked
    /// for progress. Their client may be waiting for them to come as far as the read.
    pub(super) fn report_progress(&self, origin: &Origin, range: &RangeRequest) {
        let Some(audience) = origin.audience() else { return };
        if range.serializable || range.revision > 0 {
            return;
        }
        let mut store = self.backend.store().write();
        store.hub().report_progress(audience, &range.key);
        let ready = store.hub().take_ready();
        drop(store);
        self.backend.wakers().wake(ready);
    }

    /// Sends progress notifications at this interval to the idle watches that have asked for them,
    /// as long as the service lives.
    pub(super) fn spawn_progress_notifier(self: &Arc<Self>, interval: Duration) {
        let service = Arc::downgrade(self);
        tokio::spawn(async move {
            loop {
                tokio::time::sleep(interval).await;
                let Some(service) = service.upgrade() else { return };
                let ready = {
                    let mut store = service.backend.store().write();
                    store.hub().notify_progress();
                    store.hub().take_ready()
                };
                service.backend.wakers().wake(ready);
            }
        });
    }
}

/// Converts a request for a new watch.
#[must_use]
pub fn watch_request(create: pb::WatchCreateRequest) -> WatchRequest {
    let filters = |filter: FilterType| create.filters.contains(&(filter as i32));
    let flags = WatchFlags {
        progress_notify: create.progress_notify,
        prev_kv: create.prev_kv,
        no_put: filters(FilterType::Noput),
        no_delete: filters(FilterType::Nodelete),
        fragment: create.fragment,
    };
    WatchRequest {
        key: create.key,
        range_end: create.range_end,
        start_revision: create.start_revision,
        watch_id: create.watch_id,
        flags,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;

    fn batch(text: &'static [u8]) -> Arc<EventBatch> {
        Arc::new(EventBatch {
            revision: 7,
            bytes: Bytes::from_static(text),
            ends: vec![text.len() as u32],
        })
    }

    fn whole(payload: Payload) -> Framed {
        match payload {
            Payload::Whole(framed) => framed,
            Payload::Parts(_) | Payload::Pieces(_) => panic!("a small message is whole"),
        }
    }

    /// Equal responses share one encoded message; a difference in events, watch id or header needs
    /// a new one.
    #[test]
    fn the_same_is_encoded_once() {
        let header = Header { cluster: 1, member: 2, revision: 7, term: 3 };
        let (one, other) = (batch(b"one"), batch(b"one"));
        let mut cache = LastMessage::default();
        let mut encode_output = |header, watch_id, batches: &[&Arc<EventBatch>]| {
            whole(cache.encode(header, watch_id, batches.iter().map(|it| Arc::clone(it)).collect()))
        };
        let first = encode_output(header, 0, &[&one]);
        assert_eq!(encode_output(header, 0, &[&one]).as_ref().as_ptr(), first.as_ref().as_ptr());
        let later = Header { term: 4, ..header };
        let others = [
            encode_output(header, 0, &[&one, &other]),
            encode_output(header, 5, &[&one]),
            encode_output(later, 0, &[&one]),
        ];
        for framed in &others {
            assert_ne!(framed, &first);
        }
        let apart = encode_output(header, 0, &[&other]);
        assert_eq!(apart, first, "the same bytes");
        assert_ne!(apart.as_ref().as_ptr(), first.as_ref().as_ptr(), "and another message");
    }
}
