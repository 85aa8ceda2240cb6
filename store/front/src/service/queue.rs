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
    Reply, SortOrder, SortTarget, Txn, TxnOp, TxnOpReply,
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

/// The TTL in seconds of the lease that a call without one gets, as in etcd. The server does not
/// keep it alive.
const LEASE_SECONDS: i64 = 60;

/// The key range of one queue: all keys with the prefix `NAME/`.
pub(super) struct KeyQueue {
    first: Bytes,
    end: Bytes,
}

impl KeyQueue {
    pub(super) fn of(name: &[u8]) -> KeyQueue {
        // `0` is the character after `/`.
        KeyQueue { first: [name, b"/"].concat().into(), end: [name, b"0"].concat().into() }
    }

    /// Returns the key for a lease, whose ID is in hexadecimal. A negative ID has a sign, as Go
    /// prints it.
    fn key(&self, lease: i64) -> Bytes {
        let sign = if lease < 0 { "-" } else { "" };
        [&self.first[..], format!("{sign}{:x}", lease.unsigned_abs()).as_bytes()].concat().into()
    }

    /// Returns a request for the oldest key (ascending order) or the newest one (descending order).
    fn first_by_creation(&self, order: SortOrder) -> RangeRequest {
        RangeRequest {
            key: self.first.clone(),
            range_end: self.end.clone(),
            limit: 1,
            sort_order: order,
            sort_target: SortTarget::Create,
            ..RangeRequest::default()
        }
    }

    /// Returns a request for the oldest key, whose client owns the queue.
    pub(super) fn front(&self) -> RangeRequest {
        self.first_by_creation(SortOrder::Ascend)
    }

    /// Returns a request to watch for new keys in the queue.
    pub(super) fn arrivals(&self) -> WatchRequest {
        WatchRequest {
            key: self.first.clone(),
            range_end: self.end.clone(),
            flags: WatchFlags { no_delete: true, ..WatchFlags::default() },
            ..WatchRequest::default()
        }
    }

    /// Returns the newest key that was created before this revision.
    fn predecessor(&self, view: &View, revision: i64) -> Option<Bytes> {
        let request = RangeRequest {
            max_create_revision: revision - 1,
            content: Content::KeysOnly,
            ..self.first_by_creation(SortOrder::Descend)
        };
        let found = view.range(&request).ok()?;
        found.kvs.iter().next().map(|pair| Bytes::copy_from_slice(pair.key))
    }
}

/// A call's key in a queue. It is deleted on drop unless [`Ticket::keep`] was called, because the
/// key of a client that has given up would block all others until its lease expires.
pub(super) struct Ticket {
    backend: Arc<dyn Backend>,
    queue: KeyQueue,
    pub(super) key: Bytes,
    pub(super) lease: i64,
    /// The key's create revision, which grows from owner to owner.
    pub(super) revision: i64,
    /// The key's value, if it existed already.
    pub(super) existing_value: Option<Bytes>,
    deletes_on_drop: bool,
}

impl Ticket {
    /// Takes over the key that an earlier call with the same lease has created.
    fn adopt(&mut self, create_revision: i64, value: &[u8]) {
        self.revision = create_revision;
        self.existing_value = Some(Bytes::copy_from_slice(value));
        // If that call owns the queue, cancelling this one must not release the lock under it.
        let store = self.backend.store().read();
        self.deletes_on_drop = self.queue.predecessor(store.view(), create_revision).is_some();
    }

    /// Keeps the key when the call ends.
    pub(super) fn keep(&mut self) {
        self.deletes_on_drop = false;
    }

    /// Whether the key still exists with the same create revision.
    fn key_exists(&self, view: &View) -> bool {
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
        if !self.deletes_on_drop {
            return;
        }
        // Without a runtime the process is exiting, and the lease will expire.
        let Ok(runtime) = tokio::runtime::Handle::try_current() else { return };
        // The member deletes the key in its own name, because the user may have lost the
        // permission.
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

/// Returns the condition that a key has this create revision. Revision 0 means that it does not
/// exist.
fn created_at(key: Bytes, revision: i64) -> Compare {
    let target = CompareTarget::Create(revision);
    Compare { key, range_end: Bytes::new(), result: CompareResult::Equal, target }
}

/// Returns an operation that deletes the key only if it has this create revision, so that a later
/// key of the same name survives.
pub(super) fn delete_if(key: Bytes, revision: i64) -> Op {
    let delete = DeleteRange { key: key.clone(), ..DeleteRange::default() };
    Op::Txn(Txn {
        compare: vec![created_at(key, revision)],
        success: vec![TxnOp::DeleteRange(delete)],
        failure: Vec::new(),
    })
}

/// Returns an operation that sets the key only if it has this create revision.
pub(super) fn put_if(put: Put, revision: i64) -> Op {
    Op::Txn(Txn {
        compare: vec![created_at(put.key.clone(), revision)],
        success: vec![TxnOp::Put(put)],
        failure: Vec::new(),
    })
}

/// A watch stream that a handler reads itself. Dropping it cancels its watches.
pub(super) struct InternalWatch<'a> {
    service: &'a Service,
    pub(super) stream: StreamId,
    _opened: HubStream,
    waker: WatchWaker,
}

impl InternalWatch<'_> {
    /// Waits for events or for the end of a watch.
    pub(super) async fn next(&self) -> WatchOutput {
        loop {
            let (output, lagging) = {
                let mut store = self.service.backend.store().write();
                let waits = awaits_values(store.hub(), self.stream, self.service.backend.wakers());
                let output = if waits { None } else { store.hub().poll(self.stream) };
                (output, store.hub().is_lagging())
            };
            // Watches that lag behind catch up only when the node runs.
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

    /// Opens a watch stream. The caller must not hold the store's lock, now or when it drops the
    /// stream.
    pub(super) fn open_internal_watch(&self) -> InternalWatch<'_> {
        let opened = HubStream::open(self.backend.store());
        let stream = opened.id;
        let waker = self.backend.wakers().register(stream);
        InternalWatch { service: self, stream, _opened: opened, waker }
    }

    /// Enqueues a key for the lease, or for a new lease of `LEASE_SECONDS` if `lease` is 0. A lease
    /// has one key per queue: a repeated call finds the existing one.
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
        let lease = if lease == 0 { self.grant(who, 0, LEASE_SECONDS).await?.id } else { lease };
        let key = queue.key(lease);
        let get = RangeRequest { key: key.clone(), ..RangeRequest::default() };
        let put = Put { key: key.clone(), value, lease, ..Put::default() };
        let op = Op::Txn(Txn {
            compare: vec![created_at(key.clone(), 0)],
            success: vec![TxnOp::Put(put)],
            failure: vec![TxnOp::Range(get)],
        });
        let op = self.sign(who, &op).await?;
        if self.would_raise_alarm(&op) {
            Box::pin(self.refuse_without_alarm(&op)).await?;
        }
        let client = who.client;
        let backend = self.backend.clone();
        let creating = async move {
            let Reply { revision, result } = backend.propose_for(client, op).await?;
            let reply = result?;
            let OpReply::Txn(txn) = reply else { return Err(status::mismatched(&reply)) };
            let mut ticket = Ticket {
                backend,
                queue,
                key,
                lease,
                revision,
                existing_value: None,
                deletes_on_drop: txn.succeeded,
            };
            if let Some(TxnOpReply::Range(range)) = txn.responses.first()
                && let Some(pair) = range.kvs.iter().next()
            {
                ticket.adopt(pair.create, pair.value);
            }
            Ok(ticket)
        };
        // The key may be created after the client has disconnected. A task of its own still gets
        // the ticket then, finds the receiver gone, and drops the ticket, which deletes the key.
        let (sender, receiver) = oneshot::channel();
        tokio::spawn(async move {
            let _ = sender.send(creating.await);
        });
        receiver.await.unwrap_or_else(|_| Err(status::stopped()))
    }

    /// Waits until the ticket's key is the oldest. Fails with `lost` if the key disappears. The
    /// wait also ends at shutdown, and at the loss of the leader if the client requires one.
    pub(super) async fn wait_for_turn(
        &self,
        who: &Requester,
        ticket: &Ticket,
        metadata: &Metadata,
        lost: fn() -> Status,
    ) -> Result<(), Status> {
        let mut stopping = self.backend.stopping();
        let waiting = async {
            while let Some(deletions) = self.watch_predecessor(who, ticket, lost)? {
                // The predecessor may only have given up waiting, so the queue is read again.
                deletions.next().await;
            }
            // The local store may lag behind. If the key is deleted already, another client holds
            // the lock.
            self.read_barrier().await?;
            if ticket.key_exists(self.backend.store().read().view()) { Ok(()) } else { Err(lost()) }
        };
        tokio::select! {
            outcome = waiting => outcome,
            () = self.leader_lost(), if metadata.leader_required => Err(status::no_leader()),
            _ = stopping.wait_for(|stop| *stop) => Err(status::stopped()),
        }
    }

    /// Watches for the deletion of the key just before the ticket's, and of the ticket's own key.
    /// Returns `None` if the ticket's key is the oldest.
    fn watch_predecessor(
        &self,
        who: &Requester,
        ticket: &Ticket,
        lost: fn() -> Status,
    ) -> Result<Option<InternalWatch<'_>>, Status> {
        // Opening and dropping the stream both lock the store, so it must outlive the guard below.
        let watcher = self.open_internal_watch();
        // One lock covers the read and the new watches, so that no deletion is missed in between.
        let mut store = self.backend.store().write();
        who.check(&store, |auth, caller| auth.read(caller, &ticket.queue.front()))?;
        if !ticket.key_exists(store.view()) {
            return Err(lost());
        }
        let owner = who.owner();
        let Some(predecessor) = ticket.queue.predecessor(store.view(), ticket.revision) else {
            return Ok(None);
        };
        let flags = WatchFlags { no_put: true, ..WatchFlags::default() };
        for key in [predecessor, ticket.key.clone()] {
            let watch = WatchRequest { key, flags, ..WatchRequest::default() };
            store.hub().create_for(owner.as_ref(), watcher.stream, &watch);
        }
        Ok(Some(watcher))
    }
}
