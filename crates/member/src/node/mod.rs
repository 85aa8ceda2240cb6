//! The node's handle for the services, and what surrounds the replica in a server.
//!
//! [`Node`] queues events in the `inbox` and waits for responses; the event loop is [`crate::turn`], and `shared` holds
//! what both use. `world` implements the replica's interface to disk and peers, `waiters` holds the waiting clients,
//! `ask` the requests between members, and `chores` the background tasks.

pub(crate) mod ask;
pub(crate) mod chores;
pub(crate) mod clock;
pub(crate) mod corruption;
mod founder;
mod health;
pub(crate) mod image;
pub(crate) mod inbox;
pub(crate) mod joining;
mod numbered;
mod numbers;
mod payloads;
pub(crate) mod shared;
pub(crate) mod waiters;
pub(crate) mod world;

use std::sync::atomic::AtomicU64;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::{Mutex, RwLock};
use synod_api::Method;
use synod_core::{Change, Members, NodeId, Role};
use synod_front::backend::{
    Backend, Guard, Identity, Image, LeaseTime, MemberInfo, SharedStore, Standing, Waiter,
};
use synod_front::background::{AT_A_TIME, run_if_large};
use synod_front::call::admission::{Admission, PROPOSALS_MAX};
use synod_front::call::session::Place;
use synod_front::call::stream::{Handler, Inbox as Requests, Outbox};
use synod_front::call::wakers::WatchWakers;
use synod_front::contract::Contract;
use synod_front::metrics::Page;
use synod_front::options::Options;
use synod_front::outcome::{Cause, Failure};
use synod_front::values::Address;
use synod_kv::op::Op;
use synod_proxy::witness;
use tokio::sync::{oneshot, watch};

use self::ask::{Decline, MemberReply, MemberRequest};
use self::clock::Clock;
use self::inbox::{Answer, Event, Inbox};
use self::shared::Shared;

/// Bytes of a replicated write; a larger one would exceed a peer message, and is refused.
const PAYLOAD_BYTES_MAX: usize = crate::transport::FRAME_BYTES_MAX - (1 << 20);

/// The services' handle of the node; cheap to clone.
#[derive(Clone)]
pub(crate) struct Node(pub(crate) Arc<Shared>);

impl Node {
    pub(crate) fn new(
        identity: Identity,
        contract: Contract,
        store: SharedStore,
        members: Members,
        founders: Vec<MemberInfo>,
    ) -> Node {
        let standing = Standing {
            role: Role::Follower,
            leader: None,
            coordinator: None,
            term: 0,
            decided: 0,
            applied: 0,
            disk_bytes: 0,
        };
        Node(Arc::new(Shared {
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
        match self.ask_node(|answer| Event::MemberRequest(ask, answer)).await? {
            MemberReply::Lives { remaining, granted } => Ok(Some((remaining, granted))),
            MemberReply::NoLease => Ok(None),
            MemberReply::NotLeader => Err(Failure::NotLeader),
            // Responses to other requests.
            MemberReply::Changed | MemberReply::Declined(_) => Ok(None),
        }
    }

    /// Waits for a fence before a lease is renewed. A deposed leader could renew a lease that its successor lets
    /// expire, and a new one may not have applied the grant. A leader that answers after this fence has applied it, and
    /// a later one gives the lease its full time.
    async fn await_a_leader_that_knows(&self) -> Result<(), Failure> {
        if !self.0.contract.has_fences() {
            return Ok(());
        }
        match self.fence().await {
            // Where fences are refused permanently (asynchronous replication after a failover), the leader relies on
            // its clock.
            Ok(()) | Err(Failure::Unsupported(_)) => Ok(()),
            Err(failure) => Err(failure),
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

    /// The response to `GET /synod/cluster` on the peer port, for joining members.
    pub(crate) fn cluster_json(&self) -> String {
        let mut members = self.members();
        members.extend(self.0.joining.read().iter().map(|(id, urls)| MemberInfo {
            id: *id,
            name: String::new(),
            peer_urls: urls.iter().map(Address::to_string).collect(),
            client_urls: Vec::new(),
            is_learner: false,
        }));
        let store = self.0.store.read();
        let described = |member: &MemberInfo| {
            // A member publishes its client URLs at its first start.
            let started = store.members().get(&member.id.0).is_some_and(|said| !said.client_urls.is_empty());
            serde_json::json!({
                "id": format!("{:x}", member.id.0),
                "name": member.name,
                "peerURLs": member.peer_urls,
                "started": started,
            })
        };
        let founders: Vec<_> = self.0.founders.iter().map(described).collect();
        let members: Vec<_> = members.iter().map(described).collect();
        let page = serde_json::json!({
            "cluster": format!("{:x}", self.0.identity.cluster),
            "protocol": self.0.contract.protocol,
            "founders": founders,
            "members": members,
        });
        page.to_string() + "\n"
    }

    /// The response to `GET /members` on the peer port.
    pub(crate) fn members_json(&self) -> String {
        let members: Vec<_> = self
            .members()
            .into_iter()
            .map(|member| {
                serde_json::json!({
                    "id": member.id.0,
                    "peerURLs": member.peer_urls,
                    "name": member.name,
                    "clientURLs": member.client_urls,
                })
            })
            .collect();
        serde_json::Value::from(members).to_string() + "\n"
    }
}

impl Backend for Node {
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
        self.await_a_leader_that_knows().await?;
        Ok(self.ask_leader(MemberRequest::Renew(id)).await?.map(|(_, granted)| granted))
    }

    async fn lease_time(&self, id: i64) -> Result<Option<LeaseTime>, Failure> {
        self.await_a_leader_that_knows().await?;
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

    fn keeps_quorum(&self, change: Change) -> bool {
        let members = self.0.members.read();
        // An impossible change is refused later with its own error.
        members.enter_joint(&[change]).is_err() || self.0.keeps_quorum(&members, change, |_| false)
    }

    async fn change_members(&self, change: Change, guard: Guard) -> Result<(), Failure> {
        match self
            .ask_node(|answer| Event::MemberRequest(MemberRequest::Change(change, guard), answer))
            .await?
        {
            MemberReply::Changed => Ok(()),
            MemberReply::Declined(Decline::Busy) => Err(Failure::TimedOut(Cause::Plain)),
            MemberReply::Declined(Decline::Invalid) => Err(Failure::NotEnoughStarted),
            MemberReply::Declined(Decline::Unhealthy) => Err(Failure::Unhealthy),
            MemberReply::Declined(Decline::NotReady) => Err(Failure::LearnerNotReady),
            MemberReply::Declined(Decline::NoLearner) => Err(Failure::NoLearner),
            MemberReply::Declined(Decline::Unsupported) => {
                Err(Failure::Unsupported("synod: the protocol does not change its members so"))
            }
            MemberReply::NotLeader | MemberReply::NoLease | MemberReply::Lives { .. } => {
                Err(Failure::NotLeader)
            }
        }
    }

    async fn move_leader(&self, to: NodeId) -> Result<(), Failure> {
        self.ask_node(|answer| Event::MoveLeader(to, answer)).await
    }

    fn members(&self) -> Vec<MemberInfo> {
        let members = self.0.members.read();
        let store = self.0.store.read();
        let founder = |id| self.0.founders.iter().find(|founder| founder.id == id);
        let info = |id: NodeId| {
            let said = store.members().get(&id.0);
            let known = founder(id).cloned();
            MemberInfo {
                id,
                name: said
                    .map(|said| said.name.clone())
                    .or(known.as_ref().map(|it| it.name.clone()))
                    .unwrap_or_default(),
                peer_urls: said
                    .map(|said| said.peer_urls.clone())
                    .or(known.map(|it| it.peer_urls))
                    .unwrap_or_default(),
                client_urls: said.map(|said| said.client_urls.clone()).unwrap_or_default(),
                is_learner: members.learners.contains(&id),
            }
        };
        members.all().map(info).collect()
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
