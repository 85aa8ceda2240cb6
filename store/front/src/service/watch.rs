//! The Watch service: many watches on one stream.
//!
//! The hub guarantees order and completeness: its outputs for a stream are sent in order, one
//! response each, and the fragments of a response without others in between. The stream reads from
//! the hub only what its client can receive; the hub limits the rest, and a watcher that falls
//! behind catches up from the history. A client that does not read the replies to its requests is
//! not read from either.

use std::sync::Arc;
use std::time::Duration;

use synod_api::etcdserverpb as pb;
use synod_api::etcdserverpb::watch_create_request::FilterType;
use synod_api::etcdserverpb::watch_request::RequestUnion;
use synod_kv::watch::{
    EventBatch, StreamId, TAKEN_BACK, WatchFlags, WatchOutput, WatchRefusal, WatchRequest,
};

use super::caller::Requester;
use super::{Service, decode};
use crate::backend::{HubStream, awaits_values};
use crate::call::metadata::Metadata;
use crate::call::payload::{Framed, Payload};
use crate::call::stream::{Inbox, Outbox, poll_once};
use crate::contract::{Call, Level};
use crate::convert::reply::{self, Header, Watched};
use crate::status::Status;

/// Responses read from the hub at a time.
const TAKEN_MAX: usize = 16;

/// Bytes of events after which no more are read from the hub at a time.
const TAKEN_BYTES: usize = 64 * 1024;

/// Headroom of a response over the largest request; with fragments enabled, a larger response is
/// split.
const FRAGMENT_OVERHEAD: usize = 512 * 1024;

/// A cache of the last encoded message: ten thousand watchers of one key get the same bytes.
#[derive(Default)]
pub(crate) struct LastMessage(Option<Message>);

/// A message and the events it was encoded from.
struct Message {
    header: Header,
    watch_id: i64,
    batches: Vec<Arc<EventBatch>>,
    framed: Framed,
}

impl LastMessage {
    /// The cached message if the content is the same, otherwise a newly encoded one.
    fn again_or_encoded(
        &mut self,
        header: Header,
        watch_id: i64,
        batches: Vec<Arc<EventBatch>>,
    ) -> Payload {
        if let Some(last) = &self.0
            && (last.header, last.watch_id) == (header, watch_id)
            && last.batches.len() == batches.len()
            && last.batches.iter().zip(&batches).all(|(one, other)| Arc::ptr_eq(one, other))
        {
            return Payload::Whole(last.framed.clone());
        }
        let events = batches.iter().map(|batch| batch.bytes.clone()).collect();
        let payload = reply::watch(&header, &Watched { watch_id, ..Watched::default() }, events);
        if let Payload::Whole(framed) = &payload {
            self.0 = Some(Message { header, watch_id, batches, framed: framed.clone() });
        }
        payload
    }
}

impl Service {
    pub(super) async fn watch(
        &self,
        metadata: &Metadata,
        mut inbox: Inbox,
        outbox: Outbox,
    ) -> Result<(), Status> {
        let opened = HubStream::open(self.backend.store());
        let stream = opened.id;
        if let Some(place) = outbox.lane.clone() {
            let waker = self.backend.wakers().register_connection(stream, place);
            while let Some(body) = inbox.next().await? {
                self.obey(metadata, stream, decode(body)?).await?;
                self.backend.wakers().wake([stream]);
                while !self.has_room_for_replies(stream) {
                    waker.woken().await;
                }
            }
            // A client that has closed its side still gets events.
            return std::future::pending().await;
        }
        let waker = self.backend.wakers().register(stream);
        // Whether the client may send further requests.
        let mut asking = true;
        loop {
            let mut payloads = Vec::new();
            let more =
                self.carry(stream, &mut LastMessage::default(), |payload| payloads.push(payload));
            for payload in payloads {
                outbox.send(payload).await;
            }
            let asked = match (asking, more) {
                (false, true) => continue,
                (false, false) => {
                    waker.woken().await;
                    continue;
                }
                // The client's requests are polled even while events keep coming.
                (true, true) => match poll_once(inbox.next()).await {
                    Some(asked) => asked,
                    None => continue,
                },
                (true, false) => {
                    tokio::select! {
                        biased;
                        asked = inbox.next() => asked,
                        () = waker.woken() => continue,
                    }
                }
            };
            match asked? {
                Some(body) => self.obey(metadata, stream, decode(body)?).await?,
                None => asking = false,
            }
        }
    }

    fn has_room_for_replies(&self, stream: StreamId) -> bool {
        self.backend.store().write().hub().has_room_for_replies(stream)
    }

    /// Passes some outputs of a stream to `put`; whether the hub has more.
    pub(crate) fn carry(
        &self,
        stream: StreamId,
        told: &mut LastMessage,
        mut put: impl FnMut(Payload),
    ) -> bool {
        let (taken, more) = self.take(stream);
        for output in taken {
            self.say(output, told, &mut put);
        }
        more
    }

    /// Some outputs of a stream, and whether the hub has more.
    fn take(&self, stream: StreamId) -> (Vec<WatchOutput>, bool) {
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
            if let WatchOutput::Events { batches, .. } = &output {
                bytes += batches.iter().map(|batch| batch.bytes.len()).sum::<usize>();
            }
            taken.push(output);
        }
        let (more, lagging) = (!waits && hub.has_more(stream), hub.is_lagging());
        drop(store);
        if was_full {
            self.backend.wakers().wake_for_room(stream);
        }
        if lagging {
            self.backend.nudge();
        }
        (taken, more)
    }

    async fn obey(
        &self,
        metadata: &Metadata,
        stream: StreamId,
        request: pb::WatchRequest,
    ) -> Result<(), Status> {
        if let Some(RequestUnion::CreateRequest(create)) = &request.request_union {
            let call = if create.start_revision > 0 { Call::WatchFrom } else { Call::Watch };
            self.allow(call, Level::Linearizable)?;
        }
        // The token counts as used, and may belong to a member that is ahead.
        let who = if self.is_guarded() {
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
                match checked {
                    Ok(who) => store.hub().create_for(who.owner().as_ref(), stream, &request),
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
        Ok(())
    }

    /// Encodes one response, in fragments if it is large and the client supports them.
    fn say(&self, output: WatchOutput, told: &mut LastMessage, put: &mut impl FnMut(Payload)) {
        let header = |revision| self.header(revision);
        let (header, watched) = match output {
            WatchOutput::Created { watch_id, revision } => {
                (header(revision), Watched { watch_id, created: true, ..Watched::default() })
            }
            WatchOutput::Refused { revision, reason } => {
                let reason = match reason {
                    // etcd's clients compare the text of the whole gRPC error.
                    WatchRefusal::Denied(error) => Status::from(error).to_string(),
                    reason => reason.to_string(),
                };
                let refused = Watched {
                    watch_id: -1,
                    created: true,
                    canceled: true,
                    reason,
                    ..Watched::default()
                };
                (header(revision), refused)
            }
            WatchOutput::Canceled { watch_id, revision } => {
                (header(revision), Watched { watch_id, canceled: true, ..Watched::default() })
            }
            WatchOutput::TakenBack { watch_id, revision } => {
                let reason = TAKEN_BACK.to_owned();
                (
                    header(revision),
                    Watched { watch_id, canceled: true, reason, ..Watched::default() },
                )
            }
            WatchOutput::Revoked { watch_id, revision, reason } => {
                let reason = Status::from(reason).to_string();
                (
                    header(revision),
                    Watched { watch_id, canceled: true, reason, ..Watched::default() },
                )
            }
            WatchOutput::Compacted { watch_id, compact_revision } => {
                let canceled =
                    Watched { watch_id, canceled: true, compact_revision, ..Watched::default() };
                (header(0), canceled)
            }
            WatchOutput::Progress { watch_id, revision } => {
                (header(revision), Watched { watch_id, ..Watched::default() })
            }
            WatchOutput::Events { watch_id, revision, batches, fragment } => {
                let header = header(revision);
                let bytes_max = self.options.request_bytes_max + FRAGMENT_OVERHEAD;
                let bytes: usize = batches.iter().map(|batch| batch.bytes.len()).sum();
                if !fragment || bytes < bytes_max {
                    return put(told.again_or_encoded(header, watch_id, batches));
                }
                let pieces = EventBatch::fragments(&batches, bytes_max);
                let last = pieces.len() - 1;
                for (place, piece) in pieces.into_iter().enumerate() {
                    let watched =
                        Watched { watch_id, fragment: place < last, ..Watched::default() };
                    put(reply::watch(&header, &watched, vec![piece]));
                }
                return;
            }
        };
        put(reply::watch(&header, &watched, Vec::new()));
    }

    /// Sends progress notifications to idle watches at this interval, as long as the service lives.
    pub(super) fn notify_progress(self: &Arc<Self>, interval: Duration) {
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
        let mut told = LastMessage::default();
        let mut say = |header, watch_id, batches: &[&Arc<EventBatch>]| {
            whole(told.again_or_encoded(
                header,
                watch_id,
                batches.iter().map(|it| Arc::clone(it)).collect(),
            ))
        };
        let first = say(header, 0, &[&one]);
        assert_eq!(say(header, 0, &[&one]).as_ref().as_ptr(), first.as_ref().as_ptr());
        let later = Header { term: 4, ..header };
        let others =
            [say(header, 0, &[&one, &other]), say(header, 5, &[&one]), say(later, 0, &[&one])];
        for framed in &others {
            assert_ne!(framed, &first);
        }
        let apart = say(header, 0, &[&other]);
        assert_eq!(apart, first, "the same bytes");
        assert_ne!(apart.as_ref().as_ptr(), first.as_ref().as_ptr(), "and another message");
    }
}
