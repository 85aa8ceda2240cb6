//! The Election service: the owner of the oldest key in a queue is the leader, and publishes a
//! value. `queue.rs` describes the queue: each candidate has a key `NAME/LEASE`.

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
        let request: pb::CampaignRequest = self.decode_write(body)?;
        let mut ticket =
            self.enqueue(who, &request.name, request.lease, request.value.clone()).await?;
        // As in etcd, a repeated campaign with the same lease keeps its place and updates its
        // value.
        if ticket.existing_value.as_ref().is_some_and(|value| *value != request.value) {
            self.publish_value(who, &ticket.key, ticket.revision, ticket.lease, request.value)
                .await?;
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

    /// Publishes a new value, if the given key still exists with the same create revision.
    pub(super) async fn proclaim(&self, who: &Requester, body: Bytes) -> Result<Payload, Status> {
        let request: pb::ProclaimRequest = self.decode_write(body)?;
        let leader = request.leader.ok_or_else(status::leader_missing)?;
        self.allow_queue()?;
        let revision =
            self.publish_value(who, &leader.key, leader.rev, leader.lease, request.value).await?;
        Ok(Payload::encode(&pb::ProclaimResponse { header: Some(self.header(revision).message()) }))
    }

    /// Sets the value of a candidate's key, and returns the new revision. The key must still have
    /// the create revision `created`. That keeps a former leader from recreating its key, or
    /// overwriting a later campaign.
    async fn publish_value(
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

    /// Returns the key and the value of the current leader.
    pub(super) async fn leader(&self, who: &Requester, body: Bytes) -> Result<Payload, Status> {
        let request: pb::LeaderRequest = decode(body)?;
        self.allow_queue()?;
        self.read_barrier().await?;
        let (leader, revision) = {
            let store = self.backend.store().read();
            let queue = KeyQueue::of(&request.name);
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
        let request: pb::ResignRequest = self.decode_write(body)?;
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
            // The user is identified again for each leader, so that an expired token ends the
            // stream.
            let who = self.identify(metadata).await?;
            let leader = self.current_leader(&who, &queue).await?;
            self.follow_leader(&who, leader, &outbox).await?;
        }
    }

    /// Sends a leader and each of its later values. Returns when its key is deleted, or when the
    /// watch ends, for example by a compaction.
    async fn follow_leader(
        &self,
        who: &Requester,
        leader: ObservedLeader,
        outbox: &Outbox,
    ) -> Result<(), Status> {
        let ObservedLeader { revision, kv } = leader;
        let watch = WatchRequest {
            key: kv.key.clone(),
            start_revision: revision + 1,
            ..WatchRequest::default()
        };
        self.send_leader(outbox, revision, kv).await;
        let watcher = self.open_internal_watch();
        {
            // The send may have waited for the client, and the user may have lost its access since.
            let mut store = self.backend.store().write();
            who.check(&store, |auth, caller| auth.watch(caller, &watch))?;
            store.hub().create_for(who.owner().as_ref(), watcher.stream, &watch);
        }
        loop {
            let WatchOutput::Events { revision, batches, .. } = watcher.next().await else {
                return Ok(());
            };
            for batch in batches {
                for event in decode::<WatchResponse>(batch.bytes.clone())?.events {
                    match (event.r#type(), event.kv) {
                        (EventType::Put, Some(kv)) => self.send_leader(outbox, revision, kv).await,
                        _ => return Ok(()),
                    }
                }
            }
        }
    }

    async fn send_leader(&self, outbox: &Outbox, revision: i64, kv: KeyValue) {
        let header = Some(self.header(revision).message());
        outbox.send(Payload::encode(&pb::LeaderResponse { header, kv: Some(kv) })).await;
    }

    /// Returns the current leader, and waits for one if there is none.
    async fn current_leader(
        &self,
        who: &Requester,
        queue: &KeyQueue,
    ) -> Result<ObservedLeader, Status> {
        loop {
            let watcher = self.open_internal_watch();
            let oldest = {
                // One lock covers the read and the new watch, so that no candidate is missed in
                // between.
                let mut store = self.backend.store().write();
                who.check(&store, |auth, caller| auth.read(caller, &queue.front()))?;
                let oldest = store.view().range_unread(&queue.front())?;
                if oldest.count == 0 {
                    store.hub().create_for(who.owner().as_ref(), watcher.stream, &queue.arrivals());
                }
                oldest
            };
            if let Some(kv) = first_of(oldest.kvs).await? {
                return Ok(ObservedLeader { revision: oldest.revision, kv });
            }
            // The queue was empty, so the first key that arrives is the leader. If the watch ends
            // instead, the queue is read again.
            let WatchOutput::Events { batches, .. } = watcher.next().await else { continue };
            for batch in batches {
                let events = decode::<WatchResponse>(batch.bytes.clone())?.events;
                if let Some(kv) = events.into_iter().find_map(|event| event.kv) {
                    return Ok(ObservedLeader { revision: kv.mod_revision, kv });
                }
            }
        }
    }
}

/// A leader's key and value at a revision of the store.
struct ObservedLeader {
    revision: i64,
    kv: KeyValue,
}

/// Returns the first pair of a list. If its value is on disk, another thread reads it.
async fn first_of(mut pairs: KvList) -> Result<Option<KeyValue>, Status> {
    if pairs.is_unread() {
        pairs = run_reading(move || pairs.read().map(|()| pairs)).await.map_err(failed)??;
    }
    Ok(pairs.encoded().next().and_then(|pair| KeyValue::decode(pair).ok()))
}
