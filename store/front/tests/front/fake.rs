//! A backend within the test's process, without log or peers, and a client port that serves it.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use parking_lot::{Mutex, RwLock};
use synod_core::{Audience, NodeId, Role, Time};
use synod_front::backend::{
    Backend, BoxFuture, Identity, Image, LeaseTime, MemberChange, MemberInfo, MemberStatus,
    SharedStore, Waiter,
};
use synod_front::call::session::Place;
use synod_front::call::wakers::WatchWakers;
use synod_front::contract::{Cell, Contract, Offer};
use synod_front::fairness::Flow;
use synod_front::http::{Access, Front, Scope};
use synod_front::listener::serve_listener;
use synod_front::metrics::{Detail, Metrics, Page};
use synod_front::options::ConnectionLimits;
use synod_front::outcome::Failure;
use synod_front::service::{Options, Service};
use synod_kv::Store;
use synod_kv::op::Op;
use tokio::net::TcpListener;
use tokio::sync::{mpsc, watch};

pub(crate) struct Fake {
    store: SharedStore,
    wakers: Arc<WatchWakers>,
    begun: Instant,
    leader: watch::Sender<Option<NodeId>>,
    stopping: watch::Sender<bool>,
    pub(crate) learner: AtomicBool,
    /// Whether the contract lacks most guarantees.
    pub(crate) modest: AtomicBool,
    /// Whether proposals and fences block forever.
    pub(crate) stuck: AtomicBool,
    /// Whether every write is refused, as by a full queue.
    pub(crate) overloaded: AtomicBool,
    /// How many fences were requested.
    pub(crate) barriers: AtomicUsize,
    /// The blocked proposals.
    pub(crate) blocked: Mutex<Vec<(Op, Waiter)>>,
}

const ME: NodeId = NodeId(7);

impl Fake {
    fn new() -> Fake {
        let fake = Fake {
            store: Arc::new(RwLock::new(Store::new())),
            wakers: Arc::default(),
            begun: Instant::now(),
            leader: watch::channel(Some(ME)).0,
            stopping: watch::channel(false).0,
            learner: AtomicBool::new(false),
            modest: AtomicBool::new(false),
            stuck: AtomicBool::new(false),
            overloaded: AtomicBool::new(false),
            barriers: AtomicUsize::new(0),
            blocked: Mutex::default(),
        };
        fake.store.write().promote_lessor(fake.now(), Duration::ZERO);
        fake
    }

    fn now(&self) -> Time {
        Time(self.begun.elapsed().as_nanos() as u64)
    }

    pub(crate) fn set_leader(&self, leader: Option<NodeId>) {
        self.leader.send_replace(leader);
    }

    fn tend_watchers(&self) {
        let ready = {
            let mut store = self.store.write();
            while store.catch_up(1000) {}
            store.hub().take_ready()
        };
        self.wakers.wake(ready);
    }

    async fn unless_stuck(&self) {
        if self.stuck.load(Ordering::Relaxed) {
            std::future::pending().await
        }
    }
}

impl Backend for Fake {
    fn store(&self) -> &SharedStore {
        &self.store
    }

    fn identity(&self) -> Identity {
        Identity { cluster: 5, member: ME }
    }

    fn contract(&self) -> &Contract {
        const EVERYTHING: Contract = Contract { protocol: "raft", offer: Offer::EVERYTHING };
        const MODEST: Contract = Contract {
            protocol: "raft",
            offer: Offer {
                linearizable: Cell::No("there is no single order to read up to"),
                compares: Cell::No("there is no single order to compare in"),
                leases: Cell::No("nobody keeps the time for all"),
                confirmations: Some(3),
                ..Offer::EVERYTHING
            },
        };
        if self.modest.load(Ordering::Relaxed) { &MODEST } else { &EVERYTHING }
    }

    fn place(&self) -> Place {
        Place::Index(self.status().applied)
    }

    fn reach(&self, places: Vec<Place>) -> BoxFuture<'_, Result<(), Failure>> {
        Box::pin(async move {
            match places.iter().all(|place| matches!(place, Place::Index(index) if *index <= 9)) {
                true => Ok(()),
                false => Err(Failure::Behind),
            }
        })
    }

    fn status(&self) -> MemberStatus {
        let role = if self.learner.load(Ordering::Relaxed) { Role::Learner } else { Role::Leader };
        MemberStatus {
            role,
            leader: *self.leader.borrow(),
            coordinator: *self.leader.borrow(),
            term: 3,
            decided: 9,
            applied: 9,
            disk_bytes: 4096,
        }
    }

    fn refuses(&self, _flow: &dyn Fn() -> Flow) -> bool {
        self.overloaded.load(Ordering::Relaxed)
    }

    fn submit(&self, op: Op, waiter: Waiter) {
        if self.overloaded.load(Ordering::Relaxed) {
            waiter.complete(Err(Failure::Busy));
            return;
        }
        if self.stuck.load(Ordering::Relaxed) {
            return self.blocked.lock().push((op, waiter));
        }
        let reply = {
            let now = self.now();
            let mut store = self.store.write();
            let reply = store.apply_op(&op, ME, Audience::Client);
            store.lessor().advance(now);
            reply
        };
        self.tend_watchers();
        waiter.complete(Ok(reply));
    }

    fn read_barrier(&self) -> BoxFuture<'_, Result<(), Failure>> {
        Box::pin(async move {
            self.barriers.fetch_add(1, Ordering::Relaxed);
            self.unless_stuck().await;
            match *self.leader.borrow() {
                Some(_) => Ok(()),
                None => Err(Failure::NoLeader),
            }
        })
    }

    fn compacted(&self, _revision: i64) -> BoxFuture<'_, Result<(), Failure>> {
        Box::pin(async move { Ok(()) })
    }

    fn renew_lease(&self, id: i64) -> BoxFuture<'_, Result<Option<i64>, Failure>> {
        Box::pin(async move {
            let now = self.now();
            Ok(self.store.write().lessor().renew(id, now).map(|renewed| renewed.ttl))
        })
    }

    fn lease_time(&self, id: i64) -> BoxFuture<'_, Result<Option<LeaseTime>, Failure>> {
        Box::pin(async move {
            let now = self.now();
            let mut store = self.store.write();
            let Some(granted) = store.leases().get(id).map(|lease| lease.ttl) else {
                return Ok(None);
            };
            Ok(store.lessor().remaining(id, now).map(|remaining| LeaseTime { remaining, granted }))
        })
    }

    fn leases(&self) -> BoxFuture<'_, Result<Vec<i64>, Failure>> {
        Box::pin(async move { Ok(self.store.read().leases().iter().map(|(id, _)| id).collect()) })
    }

    fn change_members(&self, _change: MemberChange) -> BoxFuture<'_, Result<(), Failure>> {
        Box::pin(async move { Err(Failure::Unsupported("the fake is alone")) })
    }

    fn move_leader(&self, to: NodeId) -> BoxFuture<'_, Result<(), Failure>> {
        Box::pin(async move { if to == ME { Ok(()) } else { Err(Failure::BadTransferee) } })
    }

    fn members(&self) -> Vec<MemberInfo> {
        vec![MemberInfo {
            id: ME,
            name: "one".to_owned(),
            peer_urls: vec!["http://localhost:2380".to_owned()],
            client_urls: vec!["http://localhost:2379".to_owned()],
            is_learner: false,
        }]
    }

    fn defragment(&self) -> BoxFuture<'_, Result<(), Failure>> {
        Box::pin(async move { Ok(()) })
    }

    fn coordinator(&self) -> watch::Receiver<Option<NodeId>> {
        self.leader.subscribe()
    }

    fn snapshot(&self) -> BoxFuture<'_, Result<Image, Failure>> {
        let (sender, pieces) = mpsc::channel(1);
        tokio::spawn(async move {
            for _ in 0..3 {
                let _ = sender.send(Ok(Bytes::from(vec![7; 33_333]))).await;
            }
        });
        Box::pin(std::future::ready(Ok(Image { bytes: 99_999, pieces })))
    }

    fn nudge(&self) {
        self.tend_watchers();
    }

    fn wakers(&self) -> &Arc<WatchWakers> {
        &self.wakers
    }

    fn stopping(&self) -> watch::Receiver<bool> {
        self.stopping.subscribe()
    }

    fn write_metrics(&self, page: &mut Page) {
        page.gauge("etcd_server_has_leader", "Whether or not a leader exists.", 1);
    }
}

/// A client port with the fake backend, on its own TCP port.
pub(crate) struct Served {
    pub(crate) address: SocketAddr,
    pub(crate) backend: Arc<Fake>,
    pub(crate) service: Arc<Service>,
    pub(crate) listening: tokio::task::JoinHandle<()>,
}

impl Served {
    pub(crate) async fn start() -> Served {
        Served::with(Options::default(), Access::new(vec!["*".to_owned()], vec!["*".to_owned()]))
            .await
    }

    pub(crate) async fn with(options: Options, access: Access) -> Served {
        // A shutdown cuts off no call, however slow the machine is.
        let limits =
            ConnectionLimits { drain: crate::client::PATIENCE, ..ConnectionLimits::default() };
        Served::within(options, access, limits).await
    }

    pub(crate) async fn within(
        options: Options,
        access: Access,
        limits: ConnectionLimits,
    ) -> Served {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let backend = Arc::new(Fake::new());
        let service =
            Service::new(backend.clone(), options, Arc::new(Metrics::new(Detail::Extensive)));
        let front =
            Arc::new(Front { service: service.clone(), access, limits, scope: Scope::Clients });
        let listening = tokio::spawn(serve_listener(front, listener.into(), backend.stopping()));
        Served { address, backend, service, listening }
    }

    pub(crate) fn stop(&self) {
        self.backend.stopping.send_replace(true);
    }
}
