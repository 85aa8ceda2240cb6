//! The life cycle of a member.
//!
//! Start: lock the data directory, open the log, listen, rebuild the replica, connect peers and
//! clients, publish the member's name. Shutdown: transfer leadership, end streams, wait for
//! requests in flight up to a limit, sync the log. A failure ends this member with one error, and
//! no other member of the process.

use std::cell::Cell;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use synod::engine::{self, Detection, OpenedDirectory, Parts};
use synod_core::Config;
use synod_front::backend::{self, Backend, MemberInfo};
use synod_front::http::{Front, Scope};
use synod_front::listener::Port;
use synod_front::metrics::Metrics;
use synod_front::options::ConnectionLimits;
use synod_front::service::Service;
use synod_front::spans::Tracer;
use synod_front::values::Address;
use synod_kv::op::MemberAttributes;
use synod_net::{PeerSecurity, TlsPort};
use synod_proxy::witness::signer::WitnessSigner;
use synod_replica::Halt;
use synod_replica::{CompactionPolicy, Limits};
use tokio::runtime::{self, Runtime};
use tokio::sync::{oneshot, watch};
use tokio::task::JoinSet;

use crate::config::Settings;
use crate::listeners::{listen_all, listen_peers};

use crate::error::MemberError;
use crate::identity_file::Membership;
use crate::layout::{self, LayoutLock};
use crate::node::decoding::Decoding;
use crate::node::machine::SharedMachine;
use crate::node::service::{StoreService, known_peers};
use crate::node::space::{self, Sealer};
use crate::node::{Handle, corruption, housekeeping, joining, scrub, value_repair};
use crate::open::{OpenedStorage, distrust_state, open, options_of};
use crate::protocol::{self, Served};
use crate::replace::{self, join_handler::JoinHandler};
use crate::second_cluster::earlier_backup;
use crate::second_cluster::listed_peers::{self, ListedPeers};

use crate::{recover, remedy, take_over};

/// How long requests in flight may take after the member was asked to stop.
const DRAIN_MAX: Duration = Duration::from_secs(5);
/// How long a stopping member waits for the collector of traces.
const TRACES_MAX: Duration = Duration::from_secs(2);

/// The time for background work to release the data directory, before a member opens it again.
const REOPEN_AFTER: Duration = Duration::from_secs(1);

/// A running member.
pub struct Member {
    stopper: Stopper,
    ready: Option<oneshot::Receiver<()>>,
    ended: oneshot::Receiver<Result<(), MemberError>>,
}

/// A handle to stop a member; cheap to clone.
#[derive(Clone)]
pub struct Stopper(Arc<watch::Sender<bool>>);

impl Stopper {
    /// Starts a graceful shutdown. Repeated calls have no effect.
    pub fn stop(&self) {
        self.0.send_replace(true);
    }
}

impl Member {
    /// Starts a member on its own thread. [`Member::ended`] returns any error.
    #[must_use]
    pub fn start(settings: Settings) -> Member {
        let (ready_sender, ready) = oneshot::channel();
        let (ended_sender, ended) = oneshot::channel();
        let (stop, stopped) = watch::channel(false);
        let name = format!("member-{}", settings.name);
        let work = move || {
            let run = std::panic::AssertUnwindSafe(|| run(&settings, ready_sender, stopped));
            let outcome = std::panic::catch_unwind(run).unwrap_or_else(|_| {
                Err(MemberError::Panicked(
                    "this is a bug; please report it with the log".to_owned(),
                ))
            });
            // The receiver may be gone.
            let _ =
                ended_sender.send(outcome.map_err(|error| remedy::with_advice(&settings, error)));
        };
        if let Err(error) = std::thread::Builder::new().name(name).spawn(work) {
            tracing::error!(%error, "cannot start the member's thread");
        }
        Member { stopper: Stopper(Arc::new(stop)), ready: Some(ready), ended }
    }

    /// A handle to stop this member.
    #[must_use]
    pub fn stopper(&self) -> Stopper {
        self.stopper.clone()
    }

    /// Resolves when the member serves clients; available once.
    pub fn take_ready(&mut self) -> Option<oneshot::Receiver<()>> {
        self.ready.take()
    }

    /// Waits for the end of the member.
    ///
    /// # Errors
    /// Why it failed to start, or ended without a request to stop.
    pub async fn ended(&mut self) -> Result<(), MemberError> {
        let lost = || MemberError::Panicked("its thread has exited".to_owned());
        (&mut self.ended).await.unwrap_or_else(|_| Err(lost()))
    }
}

fn run(
    settings: &Settings,
    ready: oneshot::Sender<()>,
    stopped: watch::Receiver<bool>,
) -> Result<(), MemberError> {
    synod_front::listener::check_system_clock().map_err(MemberError::Start)?;
    let ready = Arc::new(Mutex::new(Some(ready)));
    let has_run = Cell::new(false);
    let attempt = |loss| {
        let runtime = runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .map_err(MemberError::Start)?;
        let (ready, stopped) = (ready.clone(), stopped.clone());
        let outcome = runtime.block_on(serve(settings, ready, stopped, loss, &has_run));
        // Only tasks without a result are left.
        runtime.shutdown_background();
        outcome
    };
    let mut outcome = attempt(None);
    // Replaying its own log may bring the value back, so the member does not give up its state yet.
    if let Err(MemberError::Halted(Halt::Unreadable { .. })) = outcome {
        std::thread::sleep(REOPEN_AFTER);
        outcome = attempt(None);
    }
    // A replacement that is refused ends with the same error again.
    let mut may_apply = true;
    let mut unreadable_at = None;
    loop {
        let was_running = has_run.take();
        may_apply |= was_running;
        let loss = match outcome {
            // The same command again: no peer's state can replace this member's.
            Err(loss @ MemberError::Halted(Halt::Unreadable { at }))
                if unreadable_at != Some(at) =>
            {
                unreadable_at = Some(at);
                loss
            }
            // An operator has just removed it.
            Err(MemberError::Removed) if ready.lock().is_none() => return outcome,
            Err(loss) if may_apply && replace::may_replace(settings, &loss) => {
                may_apply = false;
                loss
            }
            outcome => return outcome,
        };
        if was_running {
            std::thread::sleep(REOPEN_AFTER);
        }
        outcome = attempt(Some(loss));
    }
}

/// Taken when the member serves clients for the first time.
type Ready = Arc<Mutex<Option<oneshot::Sender<()>>>>;

/// The second and the third of three members write so much more log before a snapshot than the one
/// before: then they do not all take it at once, and a majority is free for the clients.
const SNAPSHOT_TURN_BYTES: u64 = 16 << 20;

/// `place` is this member's place among the voters, from 0.
fn limits_of(settings: &Settings, place: usize) -> Limits {
    let default = CompactionPolicy::default();
    let compaction = CompactionPolicy {
        // The flag counts commands, the policy batches: as many as hold this number of commands
        // under full load.
        deliveries_min: settings
            .snapshots
            .commands
            .div_ceil(Limits::default().batch_commands_max as u64),
        // Who sets the size expects the snapshot at that size.
        bytes_min: settings
            .snapshots
            .bytes
            .unwrap_or(default.bytes_min + (place % 3) as u64 * SNAPSHOT_TURN_BYTES),
        ..default
    };
    Limits { compaction, ..Limits::default() }
}

/// Runs a member with one protocol until it ends.
async fn serve(
    settings: &Settings,
    ready: Ready,
    mut stopped: watch::Receiver<bool>,
    loss: Option<MemberError>,
    has_run: &Cell<bool>,
) -> Result<(), MemberError> {
    let (unreadable, loss) = match loss {
        Some(MemberError::Halted(halt @ Halt::Unreadable { .. })) => (Some(halt), None),
        loss => (None, loss),
    };
    for remark in &settings.remarks {
        tracing::warn!("{remark}");
    }
    let security = PeerSecurity::open(&settings.tls.peers).map_err(MemberError::Tls)?;
    let security = Arc::new(security);
    let client_tls = settings.tls.clients.as_ref().map(|tls| tls.files()?.open()).transpose();
    let client_tls =
        client_tls.map_err(MemberError::Tls)?.map(|side| Arc::new(TlsPort::new(side, "client")));
    // Before the client ports open: a client is better refused than kept waiting.
    let joins = tokio::select! {
        joins = replace::from_backup::run(settings, &security), if loss.is_none() => joins?,
        () = std::future::ready(()), if loss.is_some() => None,
        _ = stopped.wait_for(|stop| *stop) => return Ok(()),
    };
    let settings = joins.as_ref().unwrap_or(settings);
    let admitted = tokio::select! {
        admitted = replace::prepare(settings, &security, loss) => admitted?,
        _ = stopped.wait_for(|stop| *stop) => return Ok(()),
    };

    let clients =
        listen_all(settings, "listen-client-urls", &settings.ports.clients, client_tls.as_ref())?;
    let port = clients.iter().find_map(|client| client.listener.port()).unwrap_or_default();
    let http =
        listen_all(settings, "listen-client-http-urls", &settings.ports.http, client_tls.as_ref())?;

    let metrics =
        listen_all(settings, "listen-metrics-urls", &settings.ports.metrics, client_tls.as_ref())?;
    if admitted.is_none() {
        joining::listen_if_only_founder(settings, &security).await?;
    }
    let peers = listen_peers(settings)?;
    let lock = LayoutLock::take(&settings.data_dir)?;
    layout::settle(&settings.data_dir, &lock)?;
    take_over::restored(settings, &lock)?;
    let membership = match admitted {
        Some(membership) => membership,
        None => tokio::select! {
            found = joining::find(settings, &security) => found?,
            _ = stopped.wait_for(|stop| *stop) => return Ok(()),
        },
    };
    let backup_check = tokio::select! {
        pending = earlier_backup::check(settings, &membership, &security) => pending?,
        _ = stopped.wait_for(|stop| *stop) => return Ok(()),
    };
    listed_peers::warn_if_restored_alone(settings, &membership);
    recover::check_forced(settings, &membership).await?;
    let decoding = Decoding::default();
    let OpenedStorage { membership, directory, files } = open(settings, membership, &decoding)?;
    let OpenedDirectory { mut log, applied, mut found, run } = directory;
    let _sealer = Sealer::start(&settings.name, &files).map_err(MemberError::Start)?;
    let machine = SharedMachine::new(
        settings.protocol.properties().order,
        membership.member,
        files.clone(),
        decoding.clone(),
    );
    drop(lock);
    tracing::info!(
        name = settings.name,
        release = env!("CARGO_PKG_VERSION"),
        member_id = %membership.member,
        cluster_id = format!("{:x}", membership.cluster),
        data_dir = %settings.data_dir.display(),
        protocol = membership.protocol,
        records = found.records.len(),
        snapshot = found.snapshot.as_ref().map_or(0, |snapshot| snapshot.at.0),
        "starting a member"
    );

    let founders = membership.founding_members();
    let infos = membership.founders.iter().map(|(id, name, urls)| MemberInfo {
        id: *id,
        name: name.clone(),
        peer_urls: urls.iter().map(Address::to_string).collect(),
        client_urls: Vec::new(),
        is_learner: false,
    });
    let contract = crate::contract::of(settings.protocol, &settings.protocol_flags);
    let identity = backend::Identity { cluster: membership.cluster, member: membership.member };
    let node = Handle::new(
        identity,
        settings.protocol.properties().order,
        contract,
        machine.store.clone(),
        infos.collect(),
    );
    let options = options_of(settings, &membership, &founders, node.engine().now())?;
    if let Some(signing) = (settings.protocol.signing)(&options) {
        let voice = WitnessSigner::new(settings.name.clone(), membership.cluster, signing);
        assert!(node.0.signer.set(Arc::new(voice)).is_ok(), "a member has one voice");
        machine.store.write().keep_answers();
    }
    let config =
        Config { id: membership.member, members: founders, seed: membership.first_number, options };

    unreadable.map_or(Ok(()), |halt| distrust_state(&mut found, halt))?;
    recover::go_on_alone(settings, &membership, &mut log, &mut found)?;
    let checked = (settings.protocol.check_found)(&config.options, &found.records);
    checked.map_err(|wrong| {
        MemberError::Options(format!("{}: {wrong}", settings.data_dir.display()))
    })?;
    let limits = limits_of(settings, config.members.voters.range(..config.id).count());
    let timing = &settings.timing;
    let node_settings = engine::Settings {
        detection: if timing.is_election_timeout_set {
            Detection::Fixed
        } else {
            Detection::Adaptive
        },
        leader_priority: protocol::leader_priority(&settings.protocol_flags)
            .map_err(|wrong| MemberError::Options(wrong.to_string()))?,
        promotes_learners: settings.auto_promote,
        scales: settings.auto_scale,
        replaces_itself: settings.auto_replace,
        run: Some(run),
        token: settings.founding.cluster.token.clone(),
        request_timeout: (settings.protocol.patience)(&settings.protocol_flags)
            + timing.election_timeout * 2,
        attributes: Some(attributes(settings, &membership, port)),
        first_number: membership.first_number,
        // At moderate rates the timer of a postponed look would cost more than the look.
        status_interval: std::time::Duration::ZERO,
        limits,
        ..engine::Settings::timed(timing.heartbeat, timing.election_timeout)
    };
    // Other protocols check or merge a peer's snapshot, and may not restore it.
    let adopts_snapshots = settings.protocol.properties().has_one_order
        && settings.protocol.properties().peers_are_honest;
    let (pages, join_handler) =
        (node.clone(), Arc::new(JoinHandler::new(settings, &membership, &security)));
    let _uploader = crate::node::backup::start(settings, &node, &machine)?;
    let (scrubber, (repairs, inbox)) =
        (log.scrubber(), tokio::sync::mpsc::channel(value_repair::MESSAGES_MAX));
    let parts = Parts {
        protocol: settings.protocol.consensus,
        name: settings.name.clone(),
        identity: synod_net::Identity {
            me: membership.member,
            cluster: membership.cluster,
            protocol: settings.protocol.row.name,
            addresses: membership.own_addresses(&settings.founding.advertised),
            security: security.clone(),
        },
        listeners: peers,
        pages: Box::new(move |path, query| pages.page(&join_handler, path, query)),
        config,
        settings: node_settings,
        peers: known_peers(&membership),
        log,
        applied,
        directories: vec![
            membership.paths.state.clone(),
            settings.wal_dir.as_ref().unwrap_or(&membership.paths.log).clone(),
        ],
        found,
        machine,
        service: StoreService::new(
            node.0.clone(),
            membership,
            adopts_snapshots.then(|| decoding.clone()),
            repairs,
        ),
        slow_apply: settings.observing.slow_apply,
    };
    let mut turning = tokio::spawn(node.engine().start(parts)?);
    has_run.set(true);
    let (check, checked) = watch::channel(!settings.upkeep.corruption.at_start);
    let checking = async {
        if settings.upkeep.corruption.at_start && node.opened().await {
            corruption::check_first(&node, &security).await?;
        }
        check.send_replace(true);
        std::future::pending::<Result<(), String>>().await
    };
    let tracer = settings
        .observing
        .tracing
        .clone()
        .map(Tracer::start)
        .transpose()
        .map_err(MemberError::Start)?;
    let tracer = tracer.map(Arc::new);
    let mut serving =
        serve_clients(settings, &node, &checked, tracer.clone(), clients, http, metrics);
    let mut tasks = start_tasks(settings, &node, port, ready);
    tasks.spawn(space::give_back(node.clone(), files, decoding));
    tasks.spawn(scrub::run(
        node.clone(),
        scrubber,
        settings.upkeep.scrub_bytes_per_second,
        settings.upkeep.scrub_interval,
    ));
    tasks.spawn(value_repair::run(node.clone(), settings.protocol.consensus.repair.map(|_| inbox)));
    tasks.spawn(corruption::watch(node.clone(), settings.upkeep.corruption, security.clone()));
    tasks.spawn(ListedPeers::new(settings, &security).watch(node.clone()));
    if let Some(pending) = backup_check {
        tasks.spawn(pending.finish(node.clone()));
    }

    let told = async { drop(stopped.wait_for(|stop| *stop).await) };
    tokio::select! {
        outcome = &mut turning => return flatten(outcome),
        Err(corrupt) = checking => return Err(MemberError::Join(corrupt)),
        () = told => {}
    }
    if settings.stops_abruptly {
        node.engine().stop();
        return flatten(turning.await);
    }
    let hand_over =
        tokio::time::timeout(settings.timing.election_timeout * 2, node.engine().hand_over());
    if !matches!(hand_over.await, Ok(Ok(()))) {
        tracing::warn!("could not transfer leadership before stopping");
    }
    node.0.stopping.send_replace(true);
    let drained = tokio::time::timeout(DRAIN_MAX + Duration::from_secs(1), async {
        while serving.join_next().await.is_some() {}
    });
    if drained.await.is_err() {
        tracing::warn!("some requests in flight did not finish in time");
    }
    if let Some(tracer) = &tracer {
        tracer.flush(TRACES_MAX).await;
    }
    node.engine().stop();
    let outcome = flatten(turning.await);
    tracing::info!(name = settings.name, "the member has stopped cleanly");
    outcome
}

fn flatten(
    outcome: Result<Result<(), engine::Error>, tokio::task::JoinError>,
) -> Result<(), MemberError> {
    Ok(outcome.map_err(|error| MemberError::Panicked(error.to_string()))??)
}

/// URLs as text. Clients learn the port that the system has chosen.
fn texts(addresses: &[Address], client_port: u16) -> Vec<String> {
    addresses.iter().map(|address| address.or_port(client_port).to_string()).collect()
}

/// The name and URLs that this member publishes.
fn attributes(settings: &Settings, membership: &Membership, client_port: u16) -> MemberAttributes {
    let peer_urls = membership.addresses().remove(&membership.member).unwrap_or_default();
    MemberAttributes {
        name: settings.name.clone(),
        client_urls: texts(&settings.ports.advertised, client_port),
        peer_urls: texts(&peer_urls, client_port),
    }
}

fn serve_clients(
    settings: &Settings,
    node: &Handle,
    checked: &watch::Receiver<bool>,
    tracer: Option<Arc<Tracer>>,
    clients: Vec<Port>,
    http: Vec<Port>,
    metrics: Vec<Port>,
) -> JoinSet<()> {
    // Every request takes longer than a span below the clock's milliseconds.
    let slow_unary_ms = match u32::try_from(settings.observing.slow_unary.as_millis()) {
        Ok(0) => 0,
        whole => whole.unwrap_or(u32::MAX).saturating_add(1),
    };
    let mut metrics_of_calls = Metrics::new(settings.observing.metrics);
    metrics_of_calls.slow_unary_ms = slow_unary_ms;
    metrics_of_calls.tracer = tracer;
    let service = Service::new(
        Arc::new(node.clone()),
        settings.serving.calls.clone(),
        Arc::new(metrics_of_calls),
    );
    let limits = ConnectionLimits {
        streams_max: settings.serving.calls.gateway_calls_max,
        drain: DRAIN_MAX,
        ..ConnectionLimits::default()
    };
    let mut serving = JoinSet::new();
    let (with_clients, with_http) = match (http.is_empty(), settings.serving.has_gateway) {
        (true, true) => (Scope::Clients, Scope::Http),
        (true, false) => (Scope::Ungated, Scope::Pages),
        (false, true) => (Scope::Calls, Scope::Http),
        (false, false) => (Scope::Calls, Scope::Pages),
    };
    for (listeners, scope) in
        [(clients, with_clients), (http, with_http), (metrics, Scope::Metrics)]
    {
        let access = settings.serving.access.clone();
        let front = Arc::new(Front { service: service.clone(), access, limits, scope });
        for listener in listeners {
            let (node, front, mut checked) = (node.clone(), front.clone(), checked.clone());
            serving.spawn(async move {
                // Metrics are available during the start. Clients have to wait until the state is
                // no older than before the restart.
                if scope == Scope::Metrics
                    || (node.opened().await && checked.wait_for(|checked| *checked).await.is_ok())
                {
                    // Logins end with a restart, also those that the log has just brought back.
                    node.store().write().tokens_mut().clear();
                    synod_front::listener::serve_listener(front, listener, node.stopping()).await;
                }
            });
        }
    }
    serving
}

/// Starts the background tasks of the node; they end when the set is dropped.
fn start_tasks(settings: &Settings, node: &Handle, client_port: u16, ready: Ready) -> JoinSet<()> {
    let mut tasks = JoinSet::new();
    let (mut published, addresses) =
        (node.engine().signals(), texts(&settings.ports.clients, client_port).join(","));
    let name = settings.name.clone();
    tasks.spawn(async move {
        if published.wait_for(|signals| signals.is_published).await.is_ok() {
            // Scripts and tests that start an etcd wait for this line.
            tracing::info!(name, "published this member to the cluster");
            tracing::info!(
                version = synod_front::service::ETCD_VERSION,
                "enabled capabilities for version"
            );
            tracing::info!(address = addresses, "ready to serve client requests");
            // The receiver may be gone.
            let _ = ready.lock().take().map(|ready| ready.send(()));
        }
    });
    tasks.spawn(housekeeping::keep_quota(node.clone(), settings.upkeep.quota_bytes.unwrap_or(0)));
    tasks.spawn(housekeeping::disarm_needless_alarms(node.clone()));
    tasks.spawn(housekeeping::compact(node.clone(), settings.upkeep.compaction));
    tasks
}
