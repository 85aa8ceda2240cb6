//! Lets the request handlers of `synod_front` (the services) run in the proxy as they do in a
//! member.
//!
//! Writes are sent to the members; `calls` answers what a member would read from its store. The
//! proxy is not a member, so it reports the placeholder `NodeId(0)` as its own id and as the
//! leader's id.

use std::sync::Arc;

use bytes::Bytes;
use parking_lot::RwLock;
use synod_api::Method;
use synod_core::{NodeId, Role};
use synod_front::backend::{
    Answer, Backend, BoxFuture, Identity, Image, LeaseTime, MemberChange, MemberInfo, MemberStatus,
    SharedStore, Waiter,
};
use synod_front::call::session::Place;
use synod_front::call::stream::{Handler, Inbox, Outbox};
use synod_front::call::wakers::WatchWakers;
use synod_front::contract::Contract;
use synod_front::metrics::{Kind, Page};
use synod_front::options::Options;
use synod_front::outcome::Failure;
use synod_kv::Store;
use synod_kv::once::ClientRequest;
use synod_kv::op::Op;
use tokio::sync::watch;

use super::calls;
use super::state::Proxy;

/// The error for calls that concern a single member.
const NOT_HERE: Failure = Failure::Unsupported(
    "synod: the proxy does not support this: it concerns a single member; connect to that member",
);

/// The `Backend` that forwards requests to the members instead of running a protocol itself.
pub(super) struct ProxyBackend {
    proxy: Arc<Proxy>,
    /// Always empty. Only its watch hub is used, to validate watch requests and assign their ids.
    store: SharedStore,
    contract: Contract,
    wakers: Arc<WatchWakers>,
    /// Never `None`, so that the services never close a stream for lack of a leader.
    coordinator: watch::Sender<Option<NodeId>>,
    stop: watch::Receiver<bool>,
}

impl ProxyBackend {
    pub(super) fn new(
        proxy: Arc<Proxy>,
        contract: Contract,
        stop: watch::Receiver<bool>,
    ) -> ProxyBackend {
        ProxyBackend {
            proxy,
            store: Arc::new(RwLock::new(Store::new())),
            contract,
            wakers: Arc::default(),
            coordinator: watch::Sender::new(Some(NodeId(0))),
            stop,
        }
    }
}

impl Backend for ProxyBackend {
    fn has_store(&self) -> bool {
        false
    }

    fn store(&self) -> &SharedStore {
        &self.store
    }

    fn identity(&self) -> Identity {
        Identity { cluster: self.proxy.cluster(), member: NodeId(0) }
    }

    fn contract(&self) -> &Contract {
        &self.contract
    }

    fn place(&self) -> Place {
        // A session token needs no log position here: every read through the proxy is linearizable,
        // so a session never has to wait. `synod --session` recognizes a proxy by the index 0.
        Place::Index(0)
    }

    fn reach(&self, _: Vec<Place>) -> BoxFuture<'_, Result<(), Failure>> {
        Box::pin(async move { Ok(()) })
    }

    fn status(&self) -> MemberStatus {
        // The proxy does not know the leader. It claims to have one as long as f + 1 members are
        // connected, which is the fewest that can agree on an answer.
        let coordinator = self.proxy.has_weak_quorum().then_some(NodeId(0));
        MemberStatus {
            role: Role::Follower,
            leader: coordinator,
            coordinator,
            term: 0,
            decided: 0,
            applied: 0,
            disk_bytes: 0,
        }
    }

    fn submit(&self, op: Op, waiter: Waiter) {
        let proxy = self.proxy.clone();
        tokio::spawn(async move { waiter.complete(proxy.execute(&ClientRequest::Op(op)).await) });
    }

    fn read_barrier(&self) -> BoxFuture<'_, Result<(), Failure>> {
        Box::pin(async move { self.proxy.read_revision().await.map(drop) })
    }

    fn compacted(&self, _: i64) -> BoxFuture<'_, Result<(), Failure>> {
        // This waits until local memory is freed, and the proxy stores nothing.
        Box::pin(async move { Ok(()) })
    }

    fn renew_lease(&self, id: i64) -> BoxFuture<'_, Result<Option<i64>, Failure>> {
        Box::pin(self.proxy.lease_seconds(id, true))
    }

    fn lease_time(&self, _: i64) -> BoxFuture<'_, Result<Option<LeaseTime>, Failure>> {
        Box::pin(async move { Err(NOT_HERE) })
    }

    fn leases(&self) -> BoxFuture<'_, Result<Vec<i64>, Failure>> {
        Box::pin(async move { Err(NOT_HERE) })
    }

    fn change_members(&self, _: MemberChange) -> BoxFuture<'_, Result<(), Failure>> {
        Box::pin(async move { Err(NOT_HERE) })
    }

    fn move_leader(&self, _: NodeId) -> BoxFuture<'_, Result<(), Failure>> {
        Box::pin(async move { Err(NOT_HERE) })
    }

    fn members(&self) -> Vec<MemberInfo> {
        Vec::new()
    }

    fn defragment(&self) -> BoxFuture<'_, Result<(), Failure>> {
        Box::pin(async move { Err(NOT_HERE) })
    }

    fn coordinator(&self) -> watch::Receiver<Option<NodeId>> {
        self.coordinator.subscribe()
    }

    fn snapshot(&self) -> BoxFuture<'_, Result<Image, Failure>> {
        Box::pin(async move { Err(NOT_HERE) })
    }

    fn nudge(&self) {}

    fn wakers(&self) -> &Arc<WatchWakers> {
        &self.wakers
    }

    fn stopping(&self) -> watch::Receiver<bool> {
        self.stop.clone()
    }

    fn answer<'a>(
        &'a self,
        options: &'a Options,
        method: Method,
        body: &Bytes,
    ) -> Option<Answer<'a>> {
        let answered = calls::answers(method, body, options);
        answered.then(|| Box::pin(self.proxy.unary(options, method, body.clone())) as Answer<'a>)
    }

    fn answer_stream(
        &self,
        options: &Options,
        method: Method,
        inbox: Inbox,
        outbox: &Outbox,
    ) -> Result<Handler, Inbox> {
        // These two need no store. Returning the inbox passes the call on to the services.
        if matches!(method, Method::HealthWatch | Method::Reflection) {
            return Err(inbox);
        }
        let proxy = self.proxy.clone();
        let store = self.store.clone();
        Ok(Box::pin(proxy.stream(store, options.clone(), method, inbox, outbox.clone())))
    }

    fn write_metrics(&self, page: &mut Page) {
        let (liars, members) = self.proxy.sizes();
        page.family("synod_proxy_members", Kind::Gauge, "Members whose keys this proxy holds.");
        page.sample("synod_proxy_members", &[], members as u64);
        page.family("synod_proxy_liars_max", Kind::Gauge, "Byzantine members tolerated.");
        page.sample("synod_proxy_liars_max", &[], liars as u64);
    }
}
