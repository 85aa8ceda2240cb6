//! Connects the store to the engine, and both to the *services*, which handle clients' calls.
//!
//! [`Handle`] passes the services' requests to the engine. `service` is the store's part of the
//! event loop, `machine` the store as its state machine, and `shared` what both sides use;
//! `housekeeping`, `space` and `survey` have the background tasks.

pub(crate) mod backup;
pub(crate) mod cluster_page;
pub(crate) mod corruption;
pub(crate) mod decoding;
pub(crate) mod housekeeping;
pub(crate) mod image;
pub(crate) mod machine;
mod numbers;
mod payloads;
mod peer_port;
mod proposals;
pub(crate) mod root_user;
pub(crate) mod scrub;
pub(crate) mod service;
pub(crate) mod shared;
pub(crate) mod space;
pub(crate) mod survey;
pub(crate) mod value_repair;

use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, OnceLock};

use synod_api::Method;
use synod_core::Machine as _;
use synod_core::{NodeId, Order};
use synod_engine::{self as engine, Engine, Failure, MemberChange, MemberReply, MemberRequest};
use synod_front::backend::{
    Backend, BoxFuture, Identity, Image, LeaseTime, MemberInfo, MemberStatus, SharedStore, Waiter,
};
use synod_front::background::{AT_A_TIME, run_if_large};
use synod_front::call::session::Place;
use synod_front::call::stream::{Handler, Inbox as Requests, Outbox};
use synod_front::call::wakers::WatchWakers;
use synod_front::contract::Contract;
use synod_front::diagnosis::{MemberReport, Observation};
use synod_front::fairness::{ClientId, Flow};
use synod_front::metrics::Page;
use synod_front::options::Options;
use synod_kv::op::Op;
use synod_net::PeerSecurity;
use synod_node::{WitnessObstacle, WitnessState};
use synod_proxy::testimony;
use tokio::sync::{Notify, oneshot, watch};

use self::proposals::{Proposal, Proposals};
use self::shared::Shared;

/// The services' handle of the node; cheap to clone.
#[derive(Clone)]
pub(crate) struct Handle(pub(crate) Arc<Shared>);

impl Handle {
    pub(crate) fn new(
        identity: Identity,
        order: Order,
        contract: Contract,
        store: SharedStore,
        founders: Vec<MemberInfo>,
        peer_security: Arc<PeerSecurity>,
        buffer_bytes: usize,
    ) -> Handle {
        Handle(Arc::new(Shared {
            engine: Engine::new(),
            identity,
            order,
            contract,
            store,
            proposals: Proposals::within(buffer_bytes),
            founders,
            peer_security,
            peer_findings: Default::default(),
            admits_clients: watch::Sender::new(false),
            stopping: watch::Sender::new(false),
            is_disk_hung: false.into(),
            scrubbed: watch::Sender::new(0),
            needless_alarm: Notify::new(),
            values_lost: 0.into(),
            repair_awaits_peers: false.into(),
            wakers: Arc::default(),
            signer: OnceLock::new(),
            backup: OnceLock::new(),
        }))
    }

    pub(crate) fn engine(&self) -> &Engine<Proposal> {
        &self.0.engine
    }

    /// Sends a request about a lease to the leader. Returns `None` if the lease does not exist.
    async fn ask_leader(&self, ask: MemberRequest) -> Result<Option<LeaseTime>, Failure> {
        match self.engine().request(ask).await? {
            MemberReply::Lives { remaining, granted } => Ok(Some(LeaseTime { remaining, granted })),
            MemberReply::NoLease => Ok(None),
            MemberReply::NotLeader => Err(Failure::NotLeader),
            // These replies belong to membership changes, and are not expected here.
            MemberReply::Changed | MemberReply::Declined(_) => Ok(None),
        }
    }

    /// Whether this member can send to a peer at present.
    pub(crate) fn is_connected(&self, peer: NodeId) -> bool {
        let links = self.engine().peer_numbers();
        links.iter().any(|(id, numbers)| *id == peer && numbers.connected.load(Relaxed))
    }

    /// Waits until the [gate](crate::gate) admits clients; false if the member stops first.
    pub(crate) async fn admitted_clients(&self) -> bool {
        let mut admits = self.0.admits_clients.subscribe();
        let mut stopping = self.0.stopping.subscribe();
        tokio::select! {
            biased;
            admits = admits.wait_for(|admits| *admits) => admits.is_ok(),
            _ = stopping.wait_for(|stop| *stop) => false,
        }
    }

    /// Waits until the state is no older than before the restart; false if the member stops first.
    pub(crate) async fn opened(&self) -> bool {
        let mut opened = self.engine().signals();
        let mut stopping = self.0.stopping.subscribe();
        tokio::select! {
            biased;
            _ = stopping.wait_for(|stop| *stop) => false,
            opened = opened.wait_for(|signals| signals.is_open) => opened.is_ok(),
        }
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
            None => Place::Index(self.engine().status().applied),
        }
    }

    fn reach(&self, places: Vec<Place>) -> BoxFuture<'_, Result<(), Failure>> {
        Box::pin(self.engine().reach(places))
    }

    fn status(&self) -> MemberStatus {
        let engine::NodeStatus { role, leader, coordinator, term, decided, applied, .. } =
            self.engine().status();
        let disk_bytes = self.engine().disk_numbers().directory_bytes.load(Relaxed);
        MemberStatus { role, leader, coordinator, term, decided, applied, disk_bytes }
    }

    fn lacks_leader(&self) -> bool {
        self.engine().status().lacks_leader
    }

    fn isolated(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            // The engine's handle keeps the sender alive.
            let _ = self.engine().signals().wait_for(|signals| signals.is_isolated).await;
        })
    }

    fn submit(&self, op: Op, waiter: Waiter) {
        self.submit_for(ClientId::default(), op, waiter);
    }

    fn refuses(&self, flow: &dyn Fn() -> Flow) -> bool {
        self.0.proposals.refuses(flow)
    }

    fn submit_for(&self, client: ClientId, op: Op, waiter: Waiter) {
        self.0.proposals.submit(self.engine(), client, &op, waiter);
    }

    fn read_barrier(&self) -> BoxFuture<'_, Result<(), Failure>> {
        // Health checks take a linearizable read for a sign that writes work, as is true of etcd.
        if self.0.is_disk_hung.load(Relaxed) && self.is_disk_stalled() {
            return Box::pin(std::future::ready(Err(Failure::TimedOut(synod_node::Cause::Plain))));
        }
        Box::pin(self.engine().barrier())
    }

    fn compacted(&self, revision: i64) -> BoxFuture<'_, Result<(), Failure>> {
        Box::pin(async move {
            let mut scrubbed = self.0.scrubbed.subscribe();
            let mut stopping = self.0.stopping.subscribe();
            tokio::select! {
                done = scrubbed.wait_for(|done| *done >= revision) => {
                    done.map(|_| ()).map_err(|_| Failure::Stopped)
                }
                _ = stopping.wait_for(|stop| *stop) => Err(Failure::Stopped),
            }
        })
    }

    fn renew_lease(&self, id: i64) -> BoxFuture<'_, Result<Option<i64>, Failure>> {
        Box::pin(async move {
            Ok(self.ask_leader(MemberRequest::Renew(id)).await?.map(|time| time.granted))
        })
    }

    fn lease_time(&self, id: i64) -> BoxFuture<'_, Result<Option<LeaseTime>, Failure>> {
        Box::pin(self.ask_leader(MemberRequest::TimeLeft(id)))
    }

    fn leases(&self) -> BoxFuture<'_, Result<Vec<i64>, Failure>> {
        Box::pin(async move {
            let now = self.engine().now();
            // The leases are collected in portions, because the event loop shares this thread. They
            // are returned in the order of their remaining time.
            let mut timed = Vec::new();
            let mut last = None;
            loop {
                let before = timed.len();
                {
                    let mut store = self.0.store.write();
                    let ids: Vec<i64> = store.leases().next_ids(last, AT_A_TIME);
                    timed.extend(ids.into_iter().map(|id| (store.lessor().remaining(id, now), id)));
                }
                if timed.len() < before + AT_A_TIME {
                    break;
                }
                last = timed.last().map(|(_, id)| *id);
                tokio::task::yield_now().await;
            }
            let timed_bytes = size_of_val(&timed[..]);
            let sorting = move || {
                timed.sort_unstable();
                timed.into_iter().map(|(_, id)| id).collect()
            };
            let sorted = run_if_large(timed_bytes, sorting).await;
            sorted.map_err(|status| Failure::Io(status.message.into_owned()))
        })
    }

    fn change_members(&self, change: MemberChange) -> BoxFuture<'_, Result<(), Failure>> {
        Box::pin(self.engine().change_members(change))
    }

    fn backup_status(&self) -> Option<String> {
        self.0.backup.get().map(|backup| backup.health().to_string())
    }

    fn witness_status(&self) -> Option<String> {
        self.engine().describe_witness(|id| self.0.describe(&self.0.store.read(), id, false).name)
    }

    fn report(&self) -> BoxFuture<'_, Option<MemberReport>> {
        Box::pin(async move { Some(self.own_report().await) })
    }

    fn cluster_reports(&self) -> BoxFuture<'_, Vec<Observation>> {
        Box::pin(self.survey())
    }

    fn awaits_witness(&self) -> bool {
        let status = self.engine().status().witness;
        match status.state {
            WitnessState::Alone(holder) => holder != self.0.identity.member,
            // The peer may decide alone. But a lost witness must not take both members out of
            // service.
            WitnessState::Unused(WitnessObstacle::Unread) => status.is_reachable,
            _ => false,
        }
    }

    fn chain(&self, height: u64) -> BoxFuture<'_, Option<String>> {
        Box::pin(async move {
            let page =
                self.engine().inspect(move |pow| crate::chain::ChainPage::of(pow, height)).await?;
            Some(page.to_json())
        })
    }

    fn admits_clients(&self) -> bool {
        *self.0.admits_clients.borrow()
    }

    fn is_disk_full(&self) -> bool {
        self.engine().status().is_disk_full
    }

    fn repair_outlook(&self) -> synod_front::backend::RepairOutlook {
        use synod_front::backend::RepairOutlook::{AwaitsPeers, NoCopy, Open};
        match self.0.values_lost.load(Relaxed) {
            0 => Open,
            _ if self.0.repair_awaits_peers.load(Relaxed) => AwaitsPeers,
            _ => NoCopy,
        }
    }

    fn is_disk_stalled(&self) -> bool {
        self.engine().status().is_disk_stalled
    }

    fn move_leader(&self, to: NodeId) -> BoxFuture<'_, Result<(), Failure>> {
        Box::pin(self.engine().move_leader(to))
    }

    fn members(&self) -> Vec<MemberInfo> {
        let members = self.engine().members();
        let store = self.0.store.read();
        members
            .all()
            .map(|id| self.0.describe(&store, id, members.learners.contains(&id)))
            .collect()
    }

    fn defragment(&self) -> BoxFuture<'_, Result<(), Failure>> {
        Box::pin(async move {
            // Memory is freed piece by piece after each compaction; wait until that is done.
            let compacted = self.0.store.read().compacted();
            if compacted > 0 { self.compacted(compacted).await } else { Ok(()) }
        })
    }

    fn coordinator(&self) -> watch::Receiver<Option<NodeId>> {
        self.engine().coordinator()
    }

    fn snapshot(&self) -> BoxFuture<'_, Result<Image, Failure>> {
        Box::pin(async move {
            let (answer, answered) = oneshot::channel();
            let shared = self.0.clone();
            self.engine().between_batches(move || {
                let store = shared.store.read().freeze();
                match shared.order {
                    Order::Total => {
                        image::stream_for_etcd(store, shared.engine.status().term, answer)
                    }
                    // etcd's files have no place for the data that resolves concurrent writes.
                    Order::Causal => image::stream(store, answer),
                }
            });
            answered.await.unwrap_or(Err(Failure::Stopped))
        })
    }

    fn nudge(&self) {
        self.engine().wake();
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
            Some(signer) => {
                let node = Arc::new(self.clone());
                Box::pin(testimony::testify(
                    node,
                    signer.clone(),
                    options.clone(),
                    inbox,
                    outbox.clone(),
                ))
            }
            None => {
                let refusal = testimony::refused_without_keys(self.0.contract.protocol);
                Box::pin(std::future::ready(Err(refusal)))
            }
        })
    }

    fn write_metrics(&self, page: &mut Page) {
        numbers::write(&self.0, page);
        scrub::write_metrics(&self.0, page);
        backup::write_metrics(&self.0, page);
        self.engine().write_witness_metrics(self.0.identity.member, page);
    }
}
