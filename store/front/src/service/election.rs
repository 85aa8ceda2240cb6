//! The Election service: the owner of the oldest key in a queue is the leader, and publishes a
//! value.

use bytes::Bytes;
use prost::Message;
use synod_api::etcdserverpb::WatchResponse;
use synod_api::mvccpb::KeyValue;
use synod_api::mvccpb::event::EventType;
use synod_api::v3electionpb as pb;
use synod_kv::op::{Op, OpReply, Put, PutFlags};
use synod_kv::record::KvList;
use synod_kv::watch::{WatchOutput, WatchRequest};

use super::caller::Requester;
use super::queue::{self, KeyQueue};
use super::{Service, decode};
use crate::background::{failed, run_reading};
use crate::call::metadata::Metadata;
use crate::call::payload::Payload;
use crate::call::stream::{Inbox, Outbox};
use crate::status::{self, Status};

impl Service {
    /// Returns once the candidate is elected; waits as long as the client does.
    pub(super) async fn campaign(
        &self,
        who: &Requester,
        metadata: &Metadata,
        body: Bytes,
    ) -> Result<Payload, Status> {
        let request: pb::CampaignRequest = self.decode_change(body)?;
        let mut ticket =
            self.enqueue(who, &request.name, request.lease, request.value.clone()).await?;
        if ticket.found.as_ref().is_some_and(|said| *said != request.value) {
            self.say_as(who, &ticket.key, ticket.revision, ticket.lease, request.value).await?;
        }
        self.wait_for_turn(who, &ticket, metadata, status::not_elected).await?;
        ticket.keep();
        let leader = pb::LeaderKey {
            name: request.name,
            key: ticket.key.clone(),
            rev: ticket.revision,
            lease: ticket.lease,
        };
        let header = Some(self.header_now().message());
        Ok(Payload::encode(&pb::CampaignResponse { header, leader: Some(leader) }))
    }

    /// Publishes a new value, if the key is still the elected one.
    pub(super) async fn proclaim(&self, who: &Requester, body: Bytes) -> Result<Payload, Status> {
        let request: pb::ProclaimRequest = self.decode_change(body)?;
        let leader = request.leader.ok_or_else(status::leader_missing)?;
        self.allow_queue()?;
        let revision =
            self.say_as(who, &leader.key, leader.rev, leader.lease, request.value).await?;
        Ok(Payload::encode(&pb::ProclaimResponse { header: Some(self.header(revision).message()) }))
    }

    async fn say_as(
        &self,
        who: &Requester,
        key: &Bytes,
        created: i64,
        lease: i64,
        value: Bytes,
    ) -> Result<i64, Status> {
        // Without a lease in the request, the key keeps its own.
        let flags = PutFlags { ignore_lease: lease == 0, ..PutFlags::default() };
        let put = Put { key: key.clone(), value, lease, flags };
        put.validate()?;
        let (revision, reply) = self.propose(who, queue::put_if(put, created)).await?;
        match reply {
            OpReply::Txn(txn) if txn.succeeded => Ok(revision),
            OpReply::Txn(_) => Err(status::not_elected()),
            other => Err(status::mismatched(&other)),
        }
    }

    /// The current leader.
    pub(super) async fn leader(&self, who: &Requester, body: Bytes) -> Result<Payload, Status> {
        let request: pb::LeaderRequest = decode(body)?;
        self.allow_queue()?;
        self.read_barrier().await?;
        let (leader, revision) = {
            let (store, queue) = (self.backend.store().read(), KeyQueue::of(&request.name));
            who.check(&store, |auth, caller| auth.read(caller, &queue.front()))?;
            (store.view().range_unread(&queue.front())?, store.revision())
        };
        let kv = Some(first_of(leader.kvs).await?.ok_or_else(status::nobody_elected)?);
        Ok(Payload::encode(&pb::LeaderResponse {
            header: Some(self.header(revision).message()),
            kv,
        }))
    }

    /// Resigns; a leadership that has already ended is no error.
    pub(super) async fn resign(&self, who: &Requester, body: Bytes) -> Result<Payload, Status> {
        let request: pb::ResignRequest = self.decode_change(body)?;
        let leader = request.leader.ok_or_else(status::leader_missing)?;
        self.allow_queue()?;
        let op: Op = queue::delete_if(leader.key, leader.rev);
        op.validate(self.options.txn_ops_max)?;
        let (revision, _) = self.propose(who, op).await?;
        Ok(Payload::encode(&pb::ResignResponse { header: Some(self.header(revision).message()) }))
    }

    /// Streams the leader and its values. As in etcd, a leader that comes and goes while the client
    /// does not read may be missed; the values of one leader arrive in order.
    pub(super) async fn observe(
        &self,
        metadata: &Metadata,
        mut inbox: Inbox,
        outbox: Outbox,
    ) -> Result<(), Status> {
        let request: pb::LeaderRequest = decode(inbox.first().await?)?;
        self.allow_queue()?;
        self.read_barrier().await?;
        let queue = KeyQueue::of(&request.name);
        loop {
            // Again for each leader: the token may have expired since, and ends the stream then.
            let who = self.identify(metadata).await?;
            let ObservedLeader { revision, kv, next } = self.current_leader(&who, &queue).await?;
            let watch = WatchRequest { start_revision: next, ..watch_of(kv.key.clone()) };
            self.send_leader(&outbox, revision, kv).await;
            let listening = self.listen();
            self.backend.store().write().hub().create_for(
                who.owner().as_ref(),
                listening.stream,
                &watch,
            );
            // Other outputs end the watch, for example a compaction. Then the current state is read
            // from the store.
            'leads: while let WatchOutput::Events { revision, batches, .. } = listening.next().await
            {
                for batch in batches {
                    for event in decode::<WatchResponse>(batch.bytes.clone())?.events {
                        match (event.r#type(), event.kv) {
                            (EventType::Put, Some(kv)) => {
                                self.send_leader(&outbox, revision, kv).await
                            }
                            _ => break 'leads,
                        }
                    }
                }
            }
        }
    }

    async fn send_leader(&self, outbox: &Outbox, revision: i64, kv: KeyValue) {
        let header = Some(self.header(revision).message());
        outbox.send(Payload::encode(&pb::LeaderResponse { header, kv: Some(kv) })).await;
    }

    /// The current leader, or the next one if there is none.
    async fn current_leader(
        &self,
        who: &Requester,
        queue: &KeyQueue,
    ) -> Result<ObservedLeader, Status> {
        loop {
            let listening = self.listen();
            let oldest = {
                let mut store = self.backend.store().write();
                who.check(&store, |auth, caller| auth.read(caller, &queue.front()))?;
                let oldest = store.view().range_unread(&queue.front())?;
                if oldest.count == 0 {
                    store.hub().create_for(
                        who.owner().as_ref(),
                        listening.stream,
                        &queue.arrivals(),
                    );
                }
                oldest
            };
            if let Some(kv) = first_of(oldest.kvs).await? {
                return Ok(ObservedLeader {
                    revision: oldest.revision,
                    kv,
                    next: oldest.revision + 1,
                });
            }
            let WatchOutput::Events { batches, .. } = listening.next().await else { continue };
            for batch in batches {
                let events = decode::<WatchResponse>(batch.bytes.clone())?.events;
                if let Some(kv) = events.into_iter().find_map(|event| event.kv) {
                    let revision = kv.mod_revision;
                    return Ok(ObservedLeader { revision, kv, next: revision + 1 });
                }
            }
        }
    }
}

/// A leader and its value, as read.
struct ObservedLeader {
    /// The revision for the response header.
    revision: i64,
    kv: KeyValue,
    /// The revision from which to watch for changes.
    next: i64,
}

fn watch_of(key: Bytes) -> WatchRequest {
    WatchRequest { key, ..WatchRequest::default() }
}

/// The first pair of a list; another thread reads its value if that is cold.
async fn first_of(mut pairs: KvList) -> Result<Option<KeyValue>, Status> {
    if pairs.is_unread() {
        pairs = run_reading(move || pairs.read().map(|()| pairs)).await.map_err(failed)??;
    }
    Ok(pairs.encoded().next().and_then(|pair| KeyValue::decode(pair).ok()))
}
