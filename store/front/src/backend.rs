//! The interface between the services (RPC handlers) and the replica.
//!
//! The services know requests, replies and errors; the node knows the protocol, the disk and the
//! peers. [`Backend`] is a trait because it has several implementors: the node, the proxy, and an
//! in-process fake for the tests of the services.
//!
//! Guarantees that the signatures do not show:
//!
//! - A call that waits for other members fails after the proposal timeout (5 s + 2 election
//!   timeouts), usually with [`Failure::TimedOut`] and the known cause. So the services need a
//!   timer only for a shorter deadline. Local waits, such as `compacted` and `isolated`, have no
//!   timeout.
//! - Dropping a future cancels the wait, not necessarily the command.
//! - [`Failure::Busy`] means that a command was not proposed, because its client exceeds its share.
//! - After applying, and outside the store's lock, the node wakes ([`Backend::wakers`]) the watch
//!   streams that have events.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
pub use futures_util::future::BoxFuture;
use parking_lot::RwLock;
use synod_api::Method;
use synod_core::{NodeId, Role};
use synod_kv::Store;
use synod_kv::op::{Op, Reply};
use synod_kv::watch::{Hub, StreamId};
use synod_net::Address;
pub use synod_node::MemberChange;
use tokio::sync::{oneshot, watch};

use crate::background::run_reading;
use crate::call::completions::PendingCall;
use crate::call::payload::Payload;
use crate::call::session::Place;
use crate::call::stream::{Handler, Inbox, Outbox};
use crate::call::wakers::WatchWakers;
use crate::contract::Contract;
use crate::diagnosis::{MemberReport, Observation};
use crate::fairness::{ClientId, Flow};
use crate::metrics::Page;
use crate::options::Options;
use crate::outcome::{Failure, Outcome};
use crate::status::Status;

/// The store, written by the node and read by the services.
///
/// Readers hold the lock for a lookup or to take a view, never across an await.
pub type SharedStore = Arc<RwLock<Store>>;

/// A watch stream registered at the *hub*, the part of the store that queues events for watches.
/// Dropping it cancels its watches.
///
/// Opening and dropping both take the store's lock, so the caller must not hold that lock.
pub struct HubStream {
    /// The stream's id at the hub.
    pub id: StreamId,
    store: SharedStore,
}

impl HubStream {
    /// Registers a new stream.
    #[must_use]
    pub fn open(store: &SharedStore) -> HubStream {
        HubStream { id: store.write().hub().open_stream(), store: store.clone() }
    }

    /// The store that the stream belongs to.
    #[must_use]
    pub fn store(&self) -> &SharedStore {
        &self.store
    }
}

impl Drop for HubStream {
    fn drop(&mut self) {
        self.store.write().hub().close_stream(self.id);
    }
}

/// Returns whether the next message of a stream needs values from disk, and starts reading them.
///
/// If so, do not poll the stream yet, because the event loop would wait for the disk. A background
/// thread wakes the stream when the values are read.
pub fn awaits_values(hub: &mut Hub, stream: StreamId, wakers: &Arc<WatchWakers>) -> bool {
    let Some(batches) = hub.take_unread(stream) else { return false };
    // An empty list means that a thread is reading the values already.
    if !batches.is_empty() {
        let wakers = wakers.clone();
        drop(run_reading(move || {
            // The hub reports a failure when the stream is polled.
            batches.iter().for_each(|batch| drop(batch.read()));
            wakers.wake([stream]);
        }));
    }
    true
}

/// What the repair of damaged values has found so far.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RepairOutlook {
    /// No value is known to lack a copy.
    Open,
    /// Some values lack a copy, but a peer has not answered.
    AwaitsPeers,
    /// No member has a copy of some values.
    NoCopy,
}

/// The replica as the services see it.
///
/// The services use it as a trait object, so that they are compiled once for all backends. Its
/// futures are therefore boxed. The frequent calls do not pay for that: a write needs no boxed
/// future, and the reads of a connection share one read barrier.
pub trait Backend: Send + Sync + 'static {
    /// Whether the services may answer reads from [`Backend::store`]. The proxy's store stays
    /// empty.
    fn has_store(&self) -> bool {
        true
    }

    /// The store, with all entries applied by this replica.
    fn store(&self) -> &SharedStore;

    /// The ids of this member and its cluster; constant.
    fn identity(&self) -> Identity;

    /// The guarantees of the protocol; constant.
    fn contract(&self) -> &Contract;

    /// The position up to which this replica has applied, for session tokens. It covers everything
    /// read from the store before the call.
    fn place(&self) -> Place;

    /// Waits until this replica has applied up to all of these positions; [`Failure::Behind`] on
    /// timeout.
    fn reach(&self, places: Vec<Place>) -> BoxFuture<'_, Result<(), Failure>>;

    /// The member's role, leader, term and log positions. Cheap: read for every response header.
    fn status(&self) -> MemberStatus;

    /// Proposes a command; `waiter` gets the result of applying it.
    fn submit(&self, op: Op, waiter: Waiter);

    /// Proposes a command in the member's own fair share, and returns its future outcome.
    fn propose(&self, op: Op) -> PendingOutcome {
        self.propose_for(ClientId::default(), op)
    }

    /// Proposes a command within a client's fair share, and waits for its outcome.
    fn propose_for(&self, client: ClientId, op: Op) -> PendingOutcome {
        let (sender, answered) = oneshot::channel();
        self.submit_for(client, op, Waiter::Future(sender));
        PendingOutcome(answered)
    }

    /// Whether a write of this flow should be refused with [`Failure::Busy`] before it is decoded.
    /// The flow is a closure, because it is needed only under overload.
    fn refuses(&self, _flow: &dyn Fn() -> Flow) -> bool {
        false
    }

    /// As [`Backend::submit`], within the client's fair share if the backend has a queue.
    fn submit_for(&self, _client: ClientId, op: Op, waiter: Waiter) {
        self.submit(op, waiter);
    }

    /// Waits until the store includes every write acknowledged by any member before the call (a
    /// linearizable read's read barrier). Concurrent read barriers share one round.
    fn read_barrier(&self) -> BoxFuture<'_, Result<(), Failure>>;

    /// Waits until this member has freed the memory of everything compacted at `revision`.
    fn compacted(&self, revision: i64) -> BoxFuture<'_, Result<(), Failure>>;

    /// Renews a lease at the leader; a follower forwards. Returns the granted TTL in seconds,
    /// `None` for an unknown lease.
    fn renew_lease(&self, id: i64) -> BoxFuture<'_, Result<Option<i64>, Failure>>;

    /// The remaining and granted TTL of a lease by the leader's clock; a follower asks the leader.
    /// `None` for an unknown lease.
    fn lease_time(&self, id: i64) -> BoxFuture<'_, Result<Option<LeaseTime>, Failure>>;

    /// The IDs of all leases, ordered by expiry. A member that does not track their remaining time
    /// orders them by ID.
    fn leases(&self) -> BoxFuture<'_, Result<Vec<i64>, Failure>>;

    /// Has the coordinator check and make a membership change, and waits until it is in force
    /// there.
    fn change_members(&self, change: MemberChange) -> BoxFuture<'_, Result<(), Failure>>;

    /// One line about the continuous backup, if there is one.
    fn backup_status(&self) -> Option<String> {
        None
    }

    /// One line about the witness of a two-member cluster, if there is one. It may lock the store.
    fn witness_status(&self) -> Option<String> {
        None
    }

    /// This member's state, for [`diagnose`](crate::diagnosis::diagnose). It needs no quorum.
    /// `None` for a backend that is no member.
    fn report(&self) -> BoxFuture<'_, Option<MemberReport>> {
        Box::pin(std::future::ready(None))
    }

    /// The reports of all members, by ascending ID. It needs no quorum, and waits a few seconds at
    /// most. Empty for a backend that is no member.
    fn cluster_reports(&self) -> BoxFuture<'_, Vec<Observation>> {
        Box::pin(std::future::ready(Vec::new()))
    }

    /// Whether the witness has yet to confirm that this member has caught up with its peer.
    fn awaits_witness(&self) -> bool {
        false
    }

    /// The page `/chain`: the best chain's blocks from a height downward, as JSON. `u64::MAX`
    /// starts at the tip. `None` for a protocol without blocks.
    fn chain(&self, _height: u64) -> BoxFuture<'_, Option<String>> {
        Box::pin(std::future::ready(None))
    }

    /// Whether the client ports are served. The metrics port is served earlier in a start.
    fn admits_clients(&self) -> bool {
        true
    }

    /// Whether this member's writes wait or are refused for lack of disk space.
    fn is_disk_full(&self) -> bool {
        false
    }

    /// Whether damaged values may still be repaired.
    fn repair_outlook(&self) -> RepairOutlook {
        RepairOutlook::NoCopy
    }

    /// Whether this member's disk has stopped completing writes.
    fn is_disk_stalled(&self) -> bool {
        false
    }

    /// Whether there has been no leader for longer than a failover should take.
    fn lacks_leader(&self) -> bool {
        self.status().coordinator.is_none()
    }

    /// Resolves once this member reaches neither a leader nor a quorum.
    fn isolated(&self) -> BoxFuture<'_, ()> {
        Box::pin(std::future::pending())
    }

    /// Transfers leadership to `to` and waits until it has taken over. [`Failure::NotLeader`] on
    /// any member but the leader, [`Failure::BadTransferee`] for a target that cannot lead.
    fn move_leader(&self, to: NodeId) -> BoxFuture<'_, Result<(), Failure>>;

    /// The members, by ascending id.
    fn members(&self) -> Vec<MemberInfo>;

    /// Waits until this member has freed the memory of its last compaction. That happens in the
    /// background anyway, so unlike in etcd the call starts no work.
    fn defragment(&self) -> BoxFuture<'_, Result<(), Failure>>;

    /// The current coordinator and its changes; see [`MemberStatus::coordinator`].
    fn coordinator(&self) -> watch::Receiver<Option<NodeId>>;

    /// Takes a consistent snapshot of the state, to be read in pieces while the replica continues
    /// to apply commands.
    fn snapshot(&self) -> BoxFuture<'_, Result<Image, Failure>>;

    /// Tells the node that the store has work without a proposal: watchers that lag behind must
    /// catch up, and their streams be woken. Cheap, and does nothing when there is no such work.
    fn nudge(&self);

    /// The wakers of the watch streams.
    fn wakers(&self) -> &Arc<WatchWakers>;

    /// Turns true when the member shuts down; streams end then.
    fn stopping(&self) -> watch::Receiver<bool>;

    /// Answers a unary call in place of the services, for a backend without a store (the proxy).
    /// `None` leaves it to the services.
    fn answer<'a>(
        &'a self,
        _options: &'a Options,
        _method: Method,
        _body: &Bytes,
    ) -> Option<Answer<'a>> {
        None
    }

    /// As [`Backend::answer`], for a streaming call.
    ///
    /// # Errors
    /// Returns the untouched inbox when the services are to answer.
    fn answer_stream(
        &self,
        _options: &Options,
        _method: Method,
        inbox: Inbox,
        _outbox: &Outbox,
    ) -> Result<Handler, Inbox> {
        Err(inbox)
    }

    /// Writes the metrics that only the node has: protocol, disk, peers.
    fn write_metrics(&self, page: &mut Page);
}

/// The future outcome of a command that has been submitted.
#[must_use = "the command may be dropped if nobody waits for its outcome"]
pub struct PendingOutcome(oneshot::Receiver<Outcome>);

impl Future for PendingOutcome {
    type Output = Outcome;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Outcome> {
        Pin::new(&mut self.0)
            .poll(context)
            .map(|received| received.unwrap_or(Err(Failure::Stopped)))
    }
}

/// The receiver of a command's outcome.
pub enum Waiter {
    /// A future, which may have been dropped.
    Future(oneshot::Sender<Outcome>),
    /// A call on an HTTP/2 connection, which gets the outcomes of all its calls through one queue.
    Connection(PendingCall),
}

impl Waiter {
    /// Delivers the outcome, unless the receiver is gone. If the reply lacks values that are on
    /// disk, a background thread reads them first.
    pub fn complete(self, outcome: Outcome) {
        match outcome {
            Ok(Reply { revision, result: Ok(mut reply) }) if reply.is_unread() => {
                drop(run_reading(move || {
                    self.deliver(Ok(Reply { revision, result: reply.read().map(|()| reply) }))
                }));
            }
            outcome => self.deliver(outcome),
        }
    }

    fn deliver(self, outcome: Outcome) {
        match self {
            Waiter::Future(sender) => _ = sender.send(outcome),
            Waiter::Connection(call) => call.complete(outcome),
        }
    }

    /// Whether the receiver is gone, or its deadline has passed.
    #[must_use]
    pub fn is_gone(&self) -> bool {
        match self {
            Waiter::Future(sender) => sender.is_closed(),
            Waiter::Connection(call) => call.is_gone(),
        }
    }
}

/// The pending response of a unary call.
pub type Answer<'a> = Pin<Box<dyn Future<Output = Result<Payload, Status>> + Send + 'a>>;

/// The ids of a member and its cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Identity {
    /// The cluster's id.
    pub cluster: u64,
    /// The member's id.
    pub member: NodeId,
}

/// A member's view of the cluster and its own progress.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemberStatus {
    /// The member's role.
    pub role: Role,
    /// The leader, which may be this member.
    pub leader: Option<NodeId>,
    /// The member that expires leases and compacts: the leader, if the protocol has one, otherwise
    /// the first live member. `None` without a known quorum.
    pub coordinator: Option<NodeId>,
    /// The member's term.
    pub term: u64,
    /// The highest log position known to be committed.
    pub decided: u64,
    /// The highest log position applied.
    pub applied: u64,
    /// The allocated size of the data on disk, in bytes.
    pub disk_bytes: u64,
}

/// A member of the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberInfo {
    /// Its id.
    pub id: NodeId,
    /// Its name; empty until it has first started.
    pub name: String,
    /// The URLs for its peers.
    pub peer_urls: Vec<String>,
    /// The URLs for clients; empty until it has first started.
    pub client_urls: Vec<String>,
    /// Whether it is a learner, which has no vote.
    pub is_learner: bool,
}

/// Converts peer URLs to text. An address that a member has already gets that member's spelling,
/// because the node compares texts and would otherwise miss the duplicate.
#[must_use]
pub fn spelled_as_known(addresses: &[Address], members: &[MemberInfo]) -> Vec<String> {
    let known: Vec<Address> = members
        .iter()
        .flat_map(|member| &member.peer_urls)
        .filter_map(|url| url.parse().ok())
        .collect();
    addresses
        .iter()
        .map(|address| known.iter().find(|known| *known == address).unwrap_or(address).to_string())
        .collect()
}

/// The TTL of a lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaseTime {
    /// The remaining time.
    pub remaining: Duration,
    /// The granted TTL, in seconds.
    pub granted: i64,
}

/// A consistent snapshot of the state. A thread of its own writes it, so that a slow reader blocks
/// nothing else; the writer waits for the reader.
pub struct Image {
    /// The total length in bytes.
    pub bytes: u64,
    /// The content in order, in pieces of any size; ends after an error.
    pub pieces: tokio::sync::mpsc::Receiver<std::io::Result<Bytes>>,
}
