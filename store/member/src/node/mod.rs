//! The server's side of the node: the handle for the services, and the node's host.
//!
//! [`Handle`] queues events in the `inbox` and waits for responses; the event loop is [`crate::turn`], and `shared` holds
//! what both use. `host` connects the node to disk, peers and clients, `machine` to the store; `chores` has the
//! background tasks.

pub(crate) mod chores;
pub(crate) mod clock;
pub(crate) mod corruption;
mod founder;
pub(crate) mod host;
pub(crate) mod image;
pub(crate) mod inbox;
pub(crate) mod joining;
pub(crate) mod machine;
mod numbers;
mod payloads;
mod peer_port;
pub(crate) mod shared;

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::{Mutex, RwLock};
use synod_api::Method;
use synod_core::{Members, NodeId, Role};
use synod_front::backend::{Backend, Identity, Image, LeaseTime, MemberInfo, SharedStore, Standing, Waiter};
use synod_front::background::{AT_A_TIME, run_if_large};
use synod_front::call::admission::{Admission, PROPOSALS_MAX};
use synod_front::call::session::Place;
use synod_front::call::stream::{Handler, Inbox as Requests, Outbox};
use synod_front::call::wakers::WatchWakers;
use synod_front::contract::Contract;
use synod_front::metrics::Page;
use synod_front::options::Options;
use synod_kv::op::Op;
use synod_node::{Failure, MemberChange, MemberReply, MemberRequest};
use synod_proxy::witness;
use tokio::sync::{oneshot, watch};

use self::clock::Clock;
use self::inbox::{Answer, Event, Inbox};
use self::shared::Shared;

/// Bytes of a replicated write; a larger one would exceed a peer message, and is refused.
const PAYLOAD_BYTES_MAX: usize = synod_net::FRAME_BYTES_MAX - (1 << 20);

/// The services' handle of the node; cheap to clone.
#[derive(Clone)]
pub(crate) struct Handle(pub(crate) Arc<Shared>);

impl Handle {
    pub(crate) fn new(
        identity: Identity,
        contract: Contract,
        store: SharedStore,
        members: Members,
        founders: Vec<MemberInfo>,
    ) -> Handle {
        let standing = Standing {
            role: Role::Follower,
            leader: None,
            coordinator: None,
            term: 0,
            decided: 0,
            applied: 0,
            disk_bytes: 0,
        };
        Handle(Arc::new(Shared {
            identity,
            clock: Clock::start(),
            contract,
            store,
            inbox: Arc::default(),
            admission: Arc::new(Admission::new(PROPOSALS_MAX)),
            standing: Mutex::new(standing),
            members: RwLock::new(members),
            joining: RwLock::default(),
            founders,
            coordinator: watch::Sender::new(None),
            stopping: watch::Sender::new(false),
            opened: watch::Sender::new(false),
            published: watch::Sender::new(false),
            is_disk_stalled: AtomicBool::new(false),
            scrubbed: watch::Sender::new(0),
            wakers: Arc::default(),
            signer: OnceLock::new(),
            disk: Arc::default(),
            peers: RwLock::default(),
            leader_changes: AtomicU64::new(0),
            leases_expired: AtomicU64::new(0),
            slow_applies: AtomicU64::new(0),
        }))
    }

    pub(crate) fn inbox(&self) -> &Arc<Inbox> {
        &self.0.inbox
    }

    /// Sends a request to the node and waits for the response.
    async fn ask_node<T>(&self, event: impl FnOnce(Answer<T>) -> Event) -> Result<T, Failure> {
        let (answer, answered) = oneshot::channel();
        if self.0.inbox.push(event(answer)).is_err() {
            return Err(Failure::Stopped);
        }
        answered.await.unwrap_or(Err(Failure::Stopped))
    }

    async fn ask_leader(&self, ask: MemberRequest) -> Result<Option<(Duration, i64)>, Failure> {
        match self.ask_node(|answer| Event::Request(ask, answer)).await? {
            MemberReply::Lives { remaining, granted } => Ok(Some((remaining, granted))),
            MemberReply::NoLease => Ok(None),
            MemberReply::NotLeader => Err(Failure::NotLeader),
            // Responses to other requests.
            MemberReply::Changed | MemberReply::Declined(_) => Ok(None),
        }
    }

    /// Transfers leadership, if this member leads and another one can take over.
    pub(crate) async fn hand_over(&self) -> Result<(), Failure> {
        self.ask_node(Event::HandOver).await
    }

    /// Waits until the client port may open; false if the member stops first.
    pub(crate) async fn opened(&self) -> bool {
        let (mut opened, mut stopping) = (self.0.opened.subscribe(), self.0.stopping.subscribe());
        tokio::select! {
            biased;
            _ = stopping.wait_for(|stop| *stop) => false,
            opened = opened.wait_for(|open| *open) => opened.is_ok(),
        }
    }

    /// Stops the node after the events queued so far.
    pub(crate) fn stop(&self) {
        // The node may have ended already.
        let _ = self.0.inbox.push(Event::Stop);
    }
}

impl Backend for Handle {
    fn store(&self) -> &SharedStore {
        &self.0.store
    }

    fn identity(&self) -> Identity {
        self.0.identity
    }

    fn contract(&self) -> &Contract {
        &self.0.contract
    }

    fn place(&self) -> Place {
        match self.0.store.read().vector() {
            Some(vector) => Place::Vector(vector.clone()),
            None => Place::Index(self.0.standing.lock().applied),
        }
    }

    async fn reach(&self, places: Vec<Place>) -> Result<(), Failure> {
        self.ask_node(|answer| Event::Reach(places, answer)).await
    }

    fn standing(&self) -> Standing {
        *self.0.standing.lock()
    }

    fn submit(&self, op: Op, waiter: Waiter) {
        // Before it is encoded: refused payloads would fill the blocks that accepted ones keep in memory.
        if self.is_overloaded() {
            return waiter.complete(Err(Failure::Busy));
        }
        let payload = payloads::encode(&op);
        if payload.len() > PAYLOAD_BYTES_MAX {
            return waiter.complete(Err(Failure::TooLarge));
        }
        if let Err(failure) = self.0.admission.enter(payload.len()) {
            return waiter.complete(Err(failure));
        }
        let bytes = payload.len();
        if let Err(Event::Propose { waiter, .. }) = self.0.inbox.push(Event::Propose { payload, waiter }) {
            self.0.admission.leave(bytes);
            waiter.complete(Err(Failure::Stopped));
        }
    }

    fn is_overloaded(&self) -> bool {
        self.0.admission.is_overloaded()
    }

    async fn fence(&self) -> Result<(), Failure> {
        self.ask_node(Event::Fence).await
    }

    async fn compacted(&self, revision: i64) -> Result<(), Failure> {
        let mut scrubbed = self.0.scrubbed.subscribe();
        let mut stopping = self.0.stopping.subscribe();
        tokio::select! {
            done = scrubbed.wait_for(|done| *done >= revision) => done.map(|_| ()).map_err(|_| Failure::Stopped),
            _ = stopping.wait_for(|stop| *stop) => Err(Failure::Stopped),
        }
    }

    async fn renew_lease(&self, id: i64) -> Result<Option<i64>, Failure> {
        Ok(self.ask_leader(MemberRequest::Renew(id)).await?.map(|(_, granted)| granted))
    }

    async fn lease_time(&self, id: i64) -> Result<Option<LeaseTime>, Failure> {
        let told = self.ask_leader(MemberRequest::TimeLeft(id)).await?;
        Ok(told.map(|(remaining, granted)| LeaseTime { remaining, granted }))
    }

    async fn leases(&self) -> Result<Vec<i64>, Failure> {
        let now = self.0.clock.now();
        let (mut timed, mut last) = (Vec::new(), i64::MIN);
        loop {
            let before = timed.len();
            {
                let mut store = self.0.store.write();
                let ids: Vec<i64> = store.leases().after(last).map(|(id, _)| id).take(AT_A_TIME).collect();
                timed.extend(ids.into_iter().map(|id| (store.lessor().remaining(id, now), id)));
            }
            if timed.len() < before + AT_A_TIME {
                break;
            }
            last = timed.last().map_or(last, |(_, id)| *id);
            tokio::task::yield_now().await;
        }
        let timed_bytes = size_of_val(&timed[..]);
        let sorting = move || {
            timed.sort_unstable();
            timed.into_iter().map(|(_, id)| id).collect()
        };
        let sorted = run_if_large(timed_bytes, sorting).await;
        sorted.map_err(|status| Failure::Io(status.message.into_owned()))
    }

    async fn change_members(&self, change: MemberChange) -> Result<(), Failure> {
        match self.ask_node(|answer| Event::Request(MemberRequest::Change(change), answer)).await? {
            MemberReply::Changed => Ok(()),
            MemberReply::Declined(why) => Err(why.into()),
            MemberReply::NotLeader | MemberReply::NoLease | MemberReply::Lives { .. } => {
                Err(Failure::NotLeader)
            }
        }
    }

    fn is_disk_stalled(&self) -> bool {
        self.0.is_disk_stalled.load(Ordering::Relaxed)
    }

    async fn move_leader(&self, to: NodeId) -> Result<(), Failure> {
        self.ask_node(|answer| Event::MoveLeader(to, answer)).await
    }

    fn members(&self) -> Vec<MemberInfo> {
        let members = self.0.members.read();
        let store = self.0.store.read();
        members.all().map(|id| self.0.describe(&store, id, members.learners.contains(&id))).collect()
    }

    async fn defragment(&self) -> Result<(), Failure> {
        // Memory is freed piece by piece after each compaction; wait until that is done.
        let compacted = self.0.store.read().compacted();
        if compacted > 0 { self.compacted(compacted).await } else { Ok(()) }
    }

    fn coordinator(&self) -> watch::Receiver<Option<NodeId>> {
        self.0.coordinator.subscribe()
    }

    async fn snapshot(&self) -> Result<Image, Failure> {
        self.ask_node(Event::Image).await
    }

    fn nudge(&self) {
        // The node may have ended.
        let _ = self.0.inbox.push(Event::Nudge);
    }

    fn wakers(&self) -> &Arc<WatchWakers> {
        &self.0.wakers
    }

    fn stopping(&self) -> watch::Receiver<bool> {
        self.0.stopping.subscribe()
    }

    fn answer_stream(
        &self,
        options: &Options,
        method: Method,
        inbox: Requests,
        outbox: &Outbox,
    ) -> Result<Handler, Requests> {
        if method != Method::Testify {
            return Err(inbox);
        }
        Ok(match self.0.signer.get() {
            Some(voice) => {
                let node = Arc::new(self.clone());
                let bytes_max = options.request_bytes_max;
                Box::pin(witness::testify(node, voice.clone(), bytes_max, inbox, outbox.clone()))
            }
            None => {
                let refusal = witness::refused_without_keys(self.0.contract.protocol);
                Box::pin(std::future::ready(Err(refusal)))
            }
        })
    }

    fn write_metrics(&self, page: &mut Page) {
        numbers::write(&self.0, page);
    }
}
