//! The RPC handlers, for any replica.
//!
//! [`Service::unary`] maps a method and the bytes of its request to the bytes of its response, and
//! [`Service::stream`] serves the streaming methods. All transports call them, except on the fast
//! path in `short.rs`.
//!
//! Both check a call's metadata first: the leader requirement, the session tokens, and the user.
//! The handler then decodes the request and checks it against the protocol's contract. A write is
//! proposed to the replica. A read waits until the local store is fresh enough, and reads from
//! there.
//!
//! | file | what |
//! |---|---|
//! | `kv`, `watch`, `lease` | keys, their changes, and their expiry |
//! | `levels` | what a read waits for |
//! | `short` | the fast path for reads and writes of keys |
//! | `caller`, `auth` | checking users, and managing them |
//! | `queue`, `lock`, `election` | locks and elections, built from keys and leases |
//! | `cluster`, `maintenance` | membership, alarms and snapshots |
//! | `tenants`, `usage` | Synod's own calls for quotas and usage |
//! | `data_audit` | the log's lines for deletions of many keys, and for a full store |
//! | `probe`, `monitoring`, `process`, `reflection` | health, metrics, and the API's description |

mod auth;
mod caller;
mod cluster;
mod data_audit;
mod election;
mod kv;
mod lease;
mod levels;
mod lock;
mod maintenance;
mod monitoring;
pub(crate) mod overview;
pub mod probe;
mod process;
mod queue;
mod reflection;
mod room;
pub(crate) mod short;
mod tenants;
pub mod usage;
pub(crate) mod watch;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::time::Instant;

use bytes::Bytes;
use prost::Message;
use synod_api::Method;
use synod_core::Role;
use synod_kv::OpError;
use synod_kv::budget::MemoryBudget;
use synod_kv::op::{Op, OpReply};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use self::caller::Requester;
pub use self::levels::{CONFIRMATIONS, says_confirmations};
pub use self::maintenance::{SECTOR_BYTES, StatusExtension, StatusRequestExtension};
pub use self::watch::watch_request;
use crate::backend::Backend;
use crate::call::clients::ClientTable;
use crate::call::metadata::Metadata;
use crate::call::payload::Payload;
use crate::call::record::Record;
use crate::call::stream::{Handler, Inbox, Outbox};
use crate::call::watch_holders::WatchStreams;
use crate::convert::reply::Header;
use crate::fairness::{ClientId, ReadAdmission, Turn, Turns};
use crate::intercept::Interceptor;
use crate::metrics::Metrics;
pub use crate::options::{ETCD_VERSION, Options};
use crate::outcome::Failure;
use crate::status::{self, Code, Status};

/// Ranges over many keys that are counted and sorted at a time; further ones wait.
const BROAD_MAX: usize = 2;

/// Connections with a backlog that run in one iteration of the event loop; further ones wait for
/// their turn.
const BUSY_CONNECTIONS_MAX: usize = 1;

/// All watches together may take the memory limit divided by this.
const WATCHES_SHARE: usize = 8;

/// The services of one member.
pub struct Service {
    backend: Arc<dyn Backend>,
    options: Options,
    metrics: Arc<Metrics>,
    // The parts of one budget. Each may take half of it.
    requests_budget: Arc<MemoryBudget>,
    answers_budget: Arc<MemoryBudget>,
    events_budget: Arc<MemoryBudget>,
    /// For the messages of streams as JSON, which each stream renders for itself.
    pub(crate) lines_budget: Arc<MemoryBudget>,
    /// Each task that waits for memory holds a reference.
    starving: Arc<()>,
    /// For the watches themselves, with their keys.
    watches_budget: Arc<MemoryBudget>,
    /// The reads in flight.
    reads: ReadAdmission,
    /// The turns of HTTP/2 connections that have used up their share of the event loop.
    busy_connections: Turns,
    /// Bytes of calls that connections have read and not started.
    pub(crate) read_ahead: AtomicUsize,
    pub(crate) clients: Arc<ClientTable>,
    watch_streams: WatchStreams,
    /// Permits for ranges over many keys.
    broad: Turns,
    /// Permits for Usage calls.
    usage_scans: Semaphore,
    /// Permits for calls of the JSON gateway.
    gateway: Arc<Semaphore>,
    freshness: levels::Freshness,
    data_audit: data_audit::DataAudit,
    latest_survey: overview::LatestSurvey,
    /// Whether authentication is enabled. The store sets it, and calls read it without the store's
    /// lock.
    auth_switch: Arc<AtomicBool>,
    /// The start of the clock by which simple tokens expire.
    begun: Instant,
}

fn unsupported(method: Method) -> Status {
    let service = method.service();
    let name = method.name();
    Status::new(
        Code::Unimplemented,
        format!("synod: {service}/{name} is not supported by this release"),
    )
}

/// Decodes a message outside of the hot path.
pub fn decode<M: Message + Default>(body: Bytes) -> Result<M, Status> {
    M::decode(body).map_err(|error| {
        Status::new(Code::Internal, format!("grpc: error unmarshalling request: {error}"))
    })
}

impl Service {
    /// Creates the services for a replica. It needs a Tokio runtime, because it spawns periodic
    /// tasks, which end when the service is dropped.
    pub fn new(backend: Arc<dyn Backend>, options: Options, metrics: Arc<Metrics>) -> Arc<Service> {
        crate::background::prepare();
        let gateway_calls = (options.gateway_calls_max as usize).min(Semaphore::MAX_PERMITS);
        let auth_switch = backend.store().read().auth_switch();
        backend.store().write().hub().limit_batches(options.response_bytes_max());
        let whole = Arc::new(MemoryBudget::new(options.buffer_bytes()));
        let half = whole.bytes_max() / 2;
        let [requests_budget, answers_budget, events_budget, lines_budget] =
            [(); 4].map(|()| whole.part_up_to(half));
        backend.store().write().hub().use_budget(events_budget.clone());
        let watches_budget = whole.part_up_to(half.min(options.memory_bytes / WATCHES_SHARE));
        let data_audit = data_audit::DataAudit::new(&backend.store().read());
        let service = Arc::new(Service {
            backend,
            auth_switch,
            begun: Instant::now(),
            gateway: Arc::new(Semaphore::new(gateway_calls)),
            options,
            metrics,
            requests_budget,
            watches_budget,
            answers_budget,
            events_budget,
            lines_budget,
            starving: Arc::default(),
            reads: ReadAdmission::default(),
            busy_connections: Turns::new(BUSY_CONNECTIONS_MAX),
            read_ahead: AtomicUsize::new(0),
            clients: ClientTable::new(),
            watch_streams: WatchStreams::default(),
            broad: Turns::new(BROAD_MAX),
            usage_scans: Semaphore::new(usage::USAGE_SCANS_MAX),
            freshness: levels::Freshness::new(),
            data_audit,
            latest_survey: overview::LatestSurvey::default(),
        });
        service.spawn_progress_notifier(service.options.progress_interval);
        service.spawn_token_expiry();
        service.spawn_tenant_monitor();
        service.spawn_compaction_hasher();
        service
    }

    /// The configured options.
    #[must_use]
    pub fn options(&self) -> &Options {
        &self.options
    }

    /// The metrics.
    #[must_use]
    pub fn metrics(&self) -> &Arc<Metrics> {
        &self.metrics
    }

    /// The memory budget for incomplete requests.
    #[must_use]
    pub fn requests_budget(&self) -> &Arc<MemoryBudget> {
        &self.requests_budget
    }

    /// Waits for a permit of the JSON gateway; dropping it admits the next call. The semaphore is
    /// never closed, so the result is always `Some`.
    pub(crate) async fn gateway_turn(&self) -> Option<OwnedSemaphorePermit> {
        self.gateway.clone().acquire_owned().await.ok()
    }

    /// Waits for the turn of a busy HTTP/2 connection; dropping it gives the next one its turn.
    pub async fn busy_turn(&self, client: ClientId) -> Turn {
        self.busy_connections.acquire(client.flow(&[])).await
    }

    /// The memory budget for unsent responses.
    #[must_use]
    pub fn answers_budget(&self) -> &Arc<MemoryBudget> {
        &self.answers_budget
    }

    /// The replica.
    #[must_use]
    pub fn backend(&self) -> &dyn Backend {
        &*self.backend
    }

    /// Handles a unary call.
    ///
    /// # Errors
    /// The status for the client.
    pub async fn unary(
        &self,
        method: Method,
        metadata: &Metadata,
        body: Bytes,
    ) -> Result<Payload, Status> {
        let intercepted =
            self.interceptor_for(method).map(|hook| hook.begin(method, metadata, &body));
        let result = self.answer_unary(method, metadata, body).await;
        match intercepted {
            Some(call) => call.end(result),
            None => result,
        }
    }

    /// The interceptor, if there is one and it must see a call of this method.
    fn interceptor_for(&self, method: Method) -> Option<&dyn Interceptor> {
        let interceptor = self.options.interceptor.as_deref()?;
        let is_about_keys =
            matches!(method, Method::Range | Method::Put | Method::DeleteRange | Method::Txn);
        (is_about_keys && interceptor.is_active()).then_some(interceptor)
    }

    /// Checks the metadata of a unary call, and runs its handler. Rare steps are boxed, to keep the
    /// future of the frequent calls small.
    async fn answer_unary(
        &self,
        method: Method,
        metadata: &Metadata,
        body: Bytes,
    ) -> Result<Payload, Status> {
        self.require_leader(metadata)?;
        if !metadata.extensions.session.is_empty() {
            Box::pin(self.await_session(&metadata.extensions.session)).await?;
        }
        if let Some(answer) = self.backend.answer(&self.options, method, &body) {
            return answer.await;
        }
        let who = if self.is_auth_enabled() {
            Box::pin(self.authorize(method, metadata)).await?
        } else {
            Requester::anonymous(metadata)
        };
        match method {
            Method::Range => self.range(&who, metadata, body).await,
            Method::Put => self.write(&who, &metadata.origin, self.check_put(body)?).await,
            Method::Txn => self.txn(&who, metadata, body).await,
            Method::DeleteRange => {
                self.write(&who, &metadata.origin, self.check_delete(body)?).await
            }
            _ => Box::pin(self.answer_infrequent(&who, method, metadata, body)).await,
        }
    }

    /// Runs the handler of any unary method other than the reads and writes of keys.
    async fn answer_infrequent(
        &self,
        who: &Requester,
        method: Method,
        metadata: &Metadata,
        body: Bytes,
    ) -> Result<Payload, Status> {
        if !matches!(method, Method::Status | Method::HealthCheck | Method::Clients) {
            self.refuse_learner()?;
        }
        let origin = &metadata.origin;
        match method {
            Method::Compact => self.compact(who, origin, body).await,
            Method::LeaseGrant => self.lease_grant(who, body).await,
            Method::LeaseRevoke => self.lease_revoke(who, origin, body).await,
            Method::LeaseTimeToLive => self.lease_time_to_live(who, body).await,
            Method::LeaseLeases => self.lease_leases(who, metadata, body).await,
            Method::Status => self.status(body).await,
            Method::Alarm => self.alarm(who, origin, body).await,
            Method::Defragment => self.defragment(body).await,
            Method::Hash => self.hash(body).await,
            Method::HashKv => self.hash_kv(body).await,
            Method::Usage => self.usage(who, body).await,
            Method::QuotaSet => self.quota_set(who, origin, body).await,
            Method::QuotaRemove => self.quota_remove(who, origin, body).await,
            Method::QuotaList => self.quota_list(body).await,
            Method::Clients => self.busiest_clients(body).await,
            Method::MoveLeader => self.move_leader(body).await,
            Method::Downgrade => self.downgrade(body),
            Method::MemberList => self.member_list(body).await,
            Method::MemberAdd => self.member_add(origin, body).await,
            Method::MemberRemove => self.member_remove(origin, body).await,
            Method::MemberUpdate => self.member_update(origin, body).await,
            Method::MemberPromote => self.member_promote(origin, body).await,
            Method::AuthEnable => self.auth_enable(who, origin, body).await,
            Method::AuthDisable if self.options.auth.is_required => Err(status::auth_required()),
            Method::AuthDisable => self.auth_disable(who, origin, body).await,
            Method::AuthStatus => self.auth_status(body).await,
            Method::Authenticate => self.authenticate(body).await,
            Method::UserAdd => self.user_add(who, origin, body).await,
            Method::UserGet => self.user_get(who, body).await,
            Method::UserList => self.user_list(who, body).await,
            Method::UserDelete => self.user_delete(who, origin, body).await,
            Method::UserChangePassword => self.user_change_password(who, origin, body).await,
            Method::UserGrantRole => self.user_grant_role(who, origin, body).await,
            Method::UserRevokeRole => self.user_revoke_role(who, origin, body).await,
            Method::RoleAdd => self.role_add(who, origin, body).await,
            Method::RoleGet => self.role_get(who, body).await,
            Method::RoleList => self.role_list(who, body).await,
            Method::RoleDelete => self.role_delete(who, origin, body).await,
            Method::RoleGrantPermission => self.role_grant_permission(who, origin, body).await,
            Method::RoleRevokePermission => self.role_revoke_permission(who, origin, body).await,
            Method::Lock => self.lock(who, metadata, body).await,
            Method::Unlock => self.unlock(who, body).await,
            Method::Campaign => self.campaign(who, metadata, body).await,
            Method::Proclaim => self.proclaim(who, body).await,
            Method::Leader => self.leader(who, body).await,
            Method::Resign => self.resign(who, body).await,
            Method::HealthCheck => self.health_check(body),
            // Streams have their own entry point.
            _ => Err(unsupported(method)),
        }
    }

    /// Handles a streaming call. Nothing happens before the handler is polled.
    pub fn stream(
        self: &Arc<Self>,
        method: Method,
        metadata: Metadata,
        inbox: Inbox,
        outbox: Outbox,
    ) -> Handler {
        let service = self.clone();
        let metadata_to_check = metadata.clone();
        let inbox = inbox.recorded(Record::new(method, metadata.origin.clone()));
        let inbox = match self.backend.answer_stream(&self.options, method, inbox, &outbox) {
            Ok(handler) => return self.with_stream_checks(method, metadata_to_check, handler),
            Err(inbox) => inbox,
        };
        let handler: Handler = match method {
            Method::Watch => Box::pin(async move { service.watch(&metadata, inbox, outbox).await }),
            Method::LeaseKeepAlive => {
                Box::pin(async move { service.lease_keep_alive(&metadata, inbox, outbox).await })
            }
            Method::RangeStream => {
                Box::pin(async move { service.range_stream(&metadata, inbox, outbox).await })
            }
            Method::Snapshot => {
                Box::pin(async move { service.snapshot(&metadata, inbox, outbox).await })
            }
            Method::Observe => {
                Box::pin(async move { service.observe(&metadata, inbox, outbox).await })
            }
            Method::HealthWatch => {
                Box::pin(async move { service.health_watch(inbox, outbox).await })
            }
            Method::Reflection => Box::pin(reflection::serve(inbox, outbox)),
            _ => Box::pin(std::future::ready(Err(unsupported(method)))),
        };
        self.with_stream_checks(method, metadata_to_check, handler)
    }

    /// Wraps a stream's handler in the checks of its metadata. The stream also ends at shutdown,
    /// and at the loss of the leader if the client requires one.
    fn with_stream_checks(
        self: &Arc<Self>,
        method: Method,
        metadata: Metadata,
        handler: Handler,
    ) -> Handler {
        let service = self.clone();
        let Metadata { leader_required, .. } = metadata;
        Box::pin(async move {
            service.require_leader(&metadata)?;
            if !matches!(method, Method::Snapshot | Method::HealthWatch | Method::Reflection) {
                service.refuse_learner()?;
            }
            if !metadata.extensions.session.is_empty() {
                service.await_session(&metadata.extensions.session).await?;
            }
            if service.is_auth_enabled() {
                service.authorize(method, &metadata).await?;
                // Streams that check each request still count for their user from the start.
                let _ = service.identify_now(&metadata);
            }
            let mut stopping = service.backend.stopping();
            tokio::select! {
                result = handler => result,
                () = service.leader_lost(), if leader_required => Err(status::no_leader()),
                // A proxy's stream has no user, so it would bypass authentication from then on.
                () = service.until_auth_enabled(), if method == Method::Testify => {
                    Err(OpError::Unnamed.into())
                }
                _ = stopping.wait_for(|stop| *stop) => Err(status::stopped()),
            }
        })
    }

    /// Resolves once this member is isolated or has been without a leader for long. A client that
    /// requires a leader should then move to another member, or its watches would silently miss
    /// events.
    async fn leader_lost(&self) {
        tokio::select! {
            () = self.backend.isolated() => {}
            () = self.long_without_leader() => {}
        }
    }

    /// Resolves after three election timeouts without a leader, as in etcd, or when the node has
    /// stopped. An ordinary election therefore ends no stream.
    async fn long_without_leader(&self) {
        let mut coordinator = self.backend.coordinator();
        loop {
            let has_stopped = coordinator.wait_for(Option::is_none).await.is_err();
            if has_stopped {
                return;
            }
            let timeout = self.options.election_timeout * 3;
            let found = tokio::time::timeout(timeout, coordinator.wait_for(Option::is_some)).await;
            if !matches!(found, Ok(Ok(_))) {
                return;
            }
        }
    }

    /// Fails a call with etcd's metadata `hasleader` if there has been no leader for longer than a
    /// failover should take.
    fn require_leader(&self, metadata: &Metadata) -> Result<(), Status> {
        if metadata.leader_required && self.backend.lacks_leader() {
            Err(status::no_leader())
        } else {
            Ok(())
        }
    }

    /// Fails on a learner that is not a read replica. As in etcd, such a learner serves little more
    /// than its status, snapshots and stale reads.
    fn refuse_learner(&self) -> Result<(), Status> {
        let is_refused =
            !self.options.is_read_replica && self.backend.status().role == Role::Learner;
        if is_refused { Err(status::learner()) } else { Ok(()) }
    }

    /// A response header with this revision.
    fn header(&self, revision: i64) -> Header {
        let identity = self.backend.identity();
        let term = self.backend.status().term;
        Header { cluster: identity.cluster, member: identity.member.0, revision, term }
    }

    /// A response header with the store's current revision. The caller must not hold the store's
    /// lock.
    fn header_now(&self) -> Header {
        let revision = self.backend.store().read().revision();
        self.header(revision)
    }

    /// Proposes an operation for a client, and waits until it is applied. Returns the revision
    /// after it, and its reply.
    async fn propose(&self, who: &Requester, op: Op) -> Result<(i64, OpReply), Status> {
        if who.has_user() {
            return Box::pin(self.propose_signed(who, op)).await;
        }
        // If authentication has been enabled since, the operation is refused when it is applied.
        self.propose_as_is(who.client, op).await
    }

    /// Proposes an operation that carries its user already, or needs none.
    async fn propose_as_is(&self, client: ClientId, op: Op) -> Result<(i64, OpReply), Status> {
        if self.would_raise_alarm(&op) {
            Box::pin(self.refuse_without_alarm(&op)).await?;
        }
        let pending = GaugeGuard::new(&self.metrics.proposals_pending);
        let outcome = self.backend.propose_for(client, op).await;
        drop(pending);
        match outcome {
            Ok(reply) => Ok((reply.revision, reply.result?)),
            Err(failure) => {
                self.metrics.proposals_failed.fetch_add(1, Relaxed);
                Err(failure.into())
            }
        }
    }

    /// Waits until the store includes every write acknowledged before.
    async fn read_barrier(&self) -> Result<(), Status> {
        self.backend.read_barrier().await.map_err(|failure| self.barrier_failed(failure))
    }

    /// Counts a failed read barrier, and returns the status for the reads that waited for it.
    pub(crate) fn barrier_failed(&self, failure: Failure) -> Status {
        self.metrics.read_barriers_failed.fetch_add(1, Relaxed);
        failure.into()
    }

    /// Refuses a request that exceeds `--max-request-bytes`.
    fn check_size(&self, body: &Bytes) -> Result<(), Status> {
        if body.len() > self.options.request_bytes_max {
            Err(status::request_too_large())
        } else {
            Ok(())
        }
    }

    /// Decodes a request that will be written to the log, outside of the hot path.
    fn decode_write<M: Message + Default>(&self, body: Bytes) -> Result<M, Status> {
        self.check_size(&body)?;
        decode(body)
    }
}

/// Increments a gauge while it lives.
struct GaugeGuard<'a>(&'a AtomicU64);

impl<'a> GaugeGuard<'a> {
    fn new(gauge: &'a AtomicU64) -> GaugeGuard<'a> {
        gauge.fetch_add(1, Relaxed);
        GaugeGuard(gauge)
    }
}

impl Drop for GaugeGuard<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Relaxed);
    }
}
