//! The queue of waiting clients behind the Lock and the Election service.
//!
//! A client creates a key `NAME/LEASE` with its lease. The oldest key below `NAME/` is the owner;
//! every other client watches the key just before its own, so that a deleted key wakes one client
//! only. These are the recipes of etcd's client library with the same keys, so both can share a
//! queue.
//!
//! The queue is replicated state, so a waiting call needs only this member's store. If the call
//! ends before it owns the queue (the client disconnects, the deadline passes, the member stops),
//! its [`Ticket`] deletes the key.
//!
//! One difference from etcd: a call whose own key disappears while it waits (its lease expired, or
//! the key was deleted) fails at once, not when it would have become the owner.

use std::sync::Arc;

use bytes::Bytes;
use synod_kv::op::{
    Compare, CompareResult, CompareTarget, Content, DeleteRange, Op, OpReply, Put, RangeRequest,
    SortOrder, SortTarget, Txn, TxnOp, TxnOpReply,
};
use synod_kv::view::View;
use synod_kv::watch::{StreamId, WatchFlags, WatchOutput, WatchRequest};
use tokio::sync::oneshot;

use super::Service;
use super::caller::Requester;
use crate::backend::{Backend, HubStream, awaits_values};
use crate::call::metadata::Metadata;
use crate::call::wakers::WatchWaker;
use crate::contract::{Call, Level};
use crate::status::{self, Status};

/// The TTL of the lease created for a call without one, in seconds; only the client keeps it alive.
const LEASE_SECONDS: i64 = 60;

/// The keys of one queue.
pub(super) struct KeyQueue {
    first: Bytes,
    end: Bytes,
}

impl KeyQueue {
    pub(super) fn of(name: &[u8]) -> KeyQueue {
        // `0` is the character after `/`.
        KeyQueue { first: [name, b"/"].concat().into(), end: [name, b"0"].concat().into() }
    }

    /// The key for a lease. Negative ids have a sign, as Go prints them.
    fn key(&self, lease: i64) -> Bytes {
        let sign = if lease < 0 { "-" } else { "" };
        [&self.first[..], format!("{sign}{:x}", lease.unsigned_abs()).as_bytes()].concat().into()
    }

    /// A read of the oldest or the newest key.
    fn one(&self, order: SortOrder) -> RangeRequest {
        RangeRequest {
            key: self.first.clone(),
            range_end: self.end.clone(),
            limit: 1,
            sort_order: order,
            sort_target: SortTarget::Create,
            ..RangeRequest::default()
        }
    }

    /// A read of the oldest key.
    pub(super) fn front(&self) -> RangeRequest {
        self.one(SortOrder::Ascend)
    }

    /// A watch for new keys in the queue.
    pub(super) fn arrivals(&self) -> WatchRequest {
        WatchRequest {
            key: self.first.clone(),
            range_end: self.end.clone(),
            flags: WatchFlags { no_delete: true, ..WatchFlags::default() },
            ..WatchRequest::default()
        }
    }

    /// The newest key created before this revision.
    fn before(&self, view: &View, revision: i64) -> Option<Bytes> {
        let request = RangeRequest {
            max_create_revision: revision - 1,
            content: Content::KeysOnly,
            ..self.one(SortOrder::Descend)
        };
        let found = view.range(&request).ok()?;
        found.kvs.iter().next().map(|pair| Bytes::copy_from_slice(pair.key))
    }
}

/// A key in a queue, deleted on drop unless [`Ticket::keep`] was called.
pub(super) struct Ticket {
    backend: Arc<dyn Backend>,
    queue: KeyQueue,
    pub(super) key: Bytes,
    pub(super) lease: i64,
    /// The key's create revision, which grows from owner to owner.
    pub(super) revision: i64,
    /// The key's value, if it existed already.
    pub(super) found: Option<Bytes>,
    given_up: bool,
}

impl Ticket {
    /// Keeps the key when the call ends.
    pub(super) fn keep(&mut self) {
        self.given_up = false;
    }

    /// Whether the key still exists with the same create revision.
    fn is_there(&self, view: &View) -> bool {
        let request = RangeRequest {
            key: self.key.clone(),
            content: Content::KeysOnly,
            ..RangeRequest::default()
        };
        let found = view.range(&request).unwrap_or_default();
        found.kvs.iter().any(|pair| pair.create == self.revision)
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        // Without a runtime the process is ending, and the lease will expire.
        let (true, Ok(runtime)) = (self.given_up, tokio::runtime::Handle::try_current()) else {
            return;
        };
        // Its user created the key, and may have lost the right to delete it.
        let op = self.backend.store().read().by_member(delete_if(self.key.clone(), self.revision));
        let backend = self.backend.clone();
        runtime.spawn(async move {
            if let Err(failure) = backend.propose(op).await {
                tracing::debug!(
                    ?failure,
                    "a key of a lock or election queue was not deleted and remains until its lease expires"
                );
            }
        });
    }
}

fn created_at(key: Bytes, revision: i64) -> Compare {
    let target = CompareTarget::Create(revision);
    Compare { key, range_end: Bytes::new(), result: CompareResult::Equal, target }
}

/// Deletes the key if it has this create revision.
pub(super) fn delete_if(key: Bytes, revision: i64) -> Op {
    let delete = DeleteRange { key: key.clone(), ..DeleteRange::default() };
    Op::Txn(Txn {
        compare: vec![created_at(key, revision)],
        success: vec![TxnOp::DeleteRange(delete)],
        failure: Vec::new(),
    })
}

/// Sets the key if it has this create revision.
pub(super) fn put_if(put: Put, revision: i64) -> Op {
    Op::Txn(Txn {
        compare: vec![created_at(put.key.clone(), revision)],
        success: vec![TxnOp::Put(put)],
        failure: Vec::new(),
    })
}

/// A watch stream for internal use.
pub(super) struct InternalWatch<'a> {
    service: &'a Service,
    pub(super) stream: StreamId,
    _opened: HubStream,
    waker: WatchWaker,
}

impl InternalWatch<'_> {
    /// The next output, except for confirmations of new watches.
    pub(super) async fn next(&self) -> WatchOutput {
        loop {
            let (output, lagging) = {
                let mut store = self.service.backend.store().write();
                let waits = awaits_values(store.hub(), self.stream, self.service.backend.wakers());
                let output = if waits { None } else { store.hub().poll(self.stream) };
                (output, store.hub().is_lagging())
            };
            if lagging {
                self.service.backend.nudge();
            }
            match output {
                Some(WatchOutput::Created { .. } | WatchOutput::Progress { .. }) => {}
                Some(output) => return output,
                None => self.waker.woken().await,
            }
        }
    }
}

impl Service {
    /// Checks that the protocol gives what a queue needs.
    pub(super) fn allow_queue(&self) -> Result<(), Status> {
        self.allow(Call::Queue, Level::Linearizable)
    }

    /// Opens a watch stream.
    pub(super) fn listen(&self) -> InternalWatch<'_> {
        let opened = HubStream::open(self.backend.store());
        let (stream, waker) = (opened.id, self.backend.wakers().register(opened.id));
        InternalWatch { service: self, stream, _opened: opened, waker }
    }

    /// Enqueues a key for the lease. A lease has one key per queue: a repeated call finds the
    /// existing one.
    pub(super) async fn enqueue(
        &self,
        who: &Requester,
        name: &[u8],
        lease: i64,
        value: Bytes,
    ) -> Result<Ticket, Status> {
        self.allow_queue()?;
        let queue = KeyQueue::of(name);
        who.check(&self.backend.store().read(), |auth, caller| auth.read(caller, &queue.front()))?;
        let lease = if lease == 0 { self.grant(who, 0, LEASE_SECONDS).await?.1 } else { lease };
        let key = queue.key(lease);
        let get = RangeRequest { key: key.clone(), ..RangeRequest::default() };
        let put = Put { key: key.clone(), value, lease, ..Put::default() };
        let op = Op::Txn(Txn {
            compare: vec![created_at(key.clone(), 0)],
            success: vec![TxnOp::Put(put)],
            failure: vec![TxnOp::Range(get)],
        });
        let op = self.signed_now(who, &op).await?;
        // A task of its own, because the key must be deleted even if the client disconnects before
        // it is created.
        let (sender, receiver) = oneshot::channel();
        let backend = self.backend.clone();
        tokio::spawn(async move {
            let outcome = backend.propose(op).await.map_err(Status::from);
            let outcome = outcome.and_then(|reply| Ok((reply.revision, reply.result?)));
            let ticket = outcome.and_then(|(revision, reply)| {
                let OpReply::Txn(txn) = reply else { return Err(status::mismatched(&reply)) };
                let mut ticket = Ticket {
                    backend,
                    queue,
                    key,
                    lease,
                    revision,
                    found: None,
                    given_up: txn.succeeded,
                };
                if let Some(TxnOpReply::Range(range)) = txn.responses.first()
                    && let Some(pair) = range.kvs.iter().next()
                {
                    ticket.revision = pair.create;
                    ticket.found = Some(Bytes::copy_from_slice(pair.value));
                    // An existing owner keeps the key when this call ends.
                    let store = ticket.backend.store().read();
                    ticket.given_up = ticket.queue.before(store.view(), pair.create).is_some();
                }
                Ok(ticket)
            });
            // If the receiver is gone, the ticket is dropped, which deletes the key.
            let _ = sender.send(ticket);
        });
        receiver.await.unwrap_or_else(|_| Err(status::stopped()))
    }

    /// Waits until the key is the oldest; fails with `lost` if the key disappears.
    pub(super) async fn wait_for_turn(
        &self,
        who: &Requester,
        ticket: &Ticket,
        metadata: &Metadata,
        lost: fn() -> Status,
    ) -> Result<(), Status> {
        let mut stopping = self.backend.stopping();
        let waiting = async {
            while self.wait_for_one(who, ticket, lost).await? {}
            // The local store may lag behind: the key may be deleted already.
            self.read_barrier().await?;
            if ticket.is_there(self.backend.store().read().view()) { Ok(()) } else { Err(lost()) }
        };
        tokio::select! {
            outcome = waiting => outcome,
            () = self.leader_lost(), if metadata.leader_required => Err(status::no_leader()),
            _ = stopping.wait_for(|stop| *stop) => Err(status::stopped()),
        }
    }

    /// Waits for the deletion of the key just before, or of the own key. False if there is no key
    /// before.
    async fn wait_for_one(
        &self,
        who: &Requester,
        ticket: &Ticket,
        lost: fn() -> Status,
    ) -> Result<bool, Status> {
        let listening = self.listen();
        {
            // The lock covers the read and the creation of the watches, so that no deletion is
            // missed in between.
            let mut store = self.backend.store().write();
            who.check(&store, |auth, caller| auth.read(caller, &ticket.queue.front()))?;
            if !ticket.is_there(store.view()) {
                return Err(lost());
            }
            let owner = who.owner();
            let Some(before) = ticket.queue.before(store.view(), ticket.revision) else {
                return Ok(false);
            };
            let flags = WatchFlags { no_put: true, ..WatchFlags::default() };
            for key in [before, ticket.key.clone()] {
                let watch = WatchRequest { key, flags, ..WatchRequest::default() };
                store.hub().create_for(owner.as_ref(), listening.stream, &watch);
            }
        }
        // Any output is a reason to read the store again.
        listening.next().await;
        Ok(true)
    }
}
