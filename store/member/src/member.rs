//! The life cycle of a member.
//!
//! Start: lock the data directory, open the log, listen, rebuild the replica, connect peers and
//! clients, publish the member's name. Shutdown: transfer leadership, end streams, wait for
//! requests in flight up to a limit, sync the log. A failure stops only this member, even if the
//! process runs several.
//!
//! (tidy: long because the steps of a start and of a stop are read in their order.)

use std::cell::Cell;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use parking_lot::Mutex;
use synod_core::{AnyOptions, AnyRecord, Config, Recovered};
use synod_engine::{self as engine, Detection, OpenedDirectory, Parts};
use synod_front::backend::{self, Backend, MemberInfo};
use synod_front::flag_values::Address;
use synod_front::http::{Front, Scope};
use synod_front::listener::Port;
use synod_front::metrics::Metrics;
use synod_front::options::ConnectionLimits;
use synod_front::service::Service;
use synod_front::spans::Tracer;
use synod_kv::op::MemberAttributes;
use synod_net::{PeerSecurity, TlsPort};
use synod_node::ForcedRecovery;
use synod_proxy::testimony::signer::AnswerSigner;
use synod_replica::{CompactionPolicy, Limits, TransferLimits};
use tokio::runtime;
use tokio::sync::{mpsc, oneshot};
use tokio::task::{JoinHandle, JoinSet};

use crate::config::Settings;
use crate::error::MemberError;
use crate::identity_file::Membership;
use crate::layout::{self, LayoutLock};
use crate::listeners::{check_schemes, listen_all, listen_peers};
use crate::memory::LogBudget;
use crate::node::decoding::Decoding;
use crate::node::machine::SharedMachine;
use crate::node::service::{StoreService, known_peers};
use crate::node::space::{self, Sealer};
use crate::node::{Handle, corruption, housekeeping, root_user, scrub, survey, value_repair};
use crate::open::{OpenedStorage, continue_alone, open, options_of};
use crate::protocol;
use crate::replace::{self, join_handler::JoinHandler};
use crate::revisions::DueSkip;
use crate::second_cluster::listed_peers::{self, ListedPeers};
use crate::second_cluster::record::RecordKeeper;
use crate::start::{Launch, Starter};
use crate::stop::{STOP_MAX, StopRequest, Stopper};
use crate::{gate, migration, remedy, take_over};

/// How long requests in flight may take after the member was asked to stop. Their connections are
/// then closed.
const DRAIN_MAX: Duration = Duration::from_secs(5);
/// How long a stopping member waits for the collector of traces.
const TRACES_MAX: Duration = Duration::from_secs(2);

/// A running member. Dropping it and all its `Stopper`s starts a graceful shutdown.
pub struct Member {
    stopper: Stopper,
    ready: Option<oneshot::Receiver<()>>,
    ended: oneshot::Receiver<Result<(), MemberError>>,
}

impl Member {
    /// Starts a member on its own thread. [`Member::ended`] returns any error.
    #[must_use]
    pub fn start(settings: Settings) -> Member {
        let (ready_sender, ready) = oneshot::channel();
        let (ended_sender, ended) = oneshot::channel();
        let (stopper, stop) = Stopper::new();
        let name = format!("member-{}", settings.name);
        let work = move || {
            let run = std::panic::AssertUnwindSafe(|| run(&settings, ready_sender, &stop));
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
        Member { stopper, ready: Some(ready), ended }
    }

    /// A handle to stop this member.
    #[must_use]
    pub fn stopper(&self) -> Stopper {
        self.stopper.clone()
    }

    /// Returns a receiver that resolves when the member serves clients; `None` from the second call
    /// on.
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

/// How far a call of [`serve`] has come.
#[derive(Default)]
struct Progress {
    /// Whether the start has decided to force a new cluster.
    forces: Cell<bool>,
    /// Whether the engine has started.
    has_run: Cell<bool>,
}

/// The body of the member's thread. It calls [`serve`], and calls it again after a loss of data
/// that the member can overcome under a new ID.
fn run(
    settings: &Settings,
    ready: oneshot::Sender<()>,
    stop: &StopRequest,
) -> Result<(), MemberError> {
    synod_front::listener::check_system_clock().map_err(MemberError::Start)?;
    let ready = Arc::new(Mutex::new(Some(ready)));
    let progress = Progress::default();
    // Each attempt has its own runtime, so that its tasks end with it.
    let attempt = |loss| {
        let runtime = runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .map_err(MemberError::Start)?;
        let outcome = runtime.block_on(serve(settings, ready.clone(), stop, loss, &progress));
        // Only tasks without a result are left.
        runtime.shutdown_background();
        outcome
    };
    let mut outcome = attempt(None);
    // A replacement that is refused ends with the same error again. To avoid an endless loop, the
    // member asks again only if it has run in between.
    let mut may_ask_for_replacement = true;
    loop {
        let was_running = progress.has_run.take();
        may_ask_for_replacement |= was_running;
        // The operator has chosen this member's data, so no other cluster may replace it.
        may_ask_for_replacement &= !progress.forces.take();
        let loss = match outcome {
            // The member has served clients, so an operator has just removed it. Do not undo that.
            Err(MemberError::Removed) if ready.lock().is_none() => return outcome,
            Err(loss) if may_ask_for_replacement && replace::may_replace(settings, &loss) => {
                may_ask_for_replacement = false;
                loss
            }
            outcome => return outcome,
        };
        if was_running {
            layout::await_release(&settings.data_dir);
        }
        outcome = attempt(Some(loss));
    }
}

/// The sender behind [`Member::take_ready`]. It is `None` once the member has served clients.
type Ready = Arc<Mutex<Option<oneshot::Sender<()>>>>;

/// Staggers the snapshots: each of three members writes this many more bytes of log before a
/// snapshot than the previous member. They then do not all take it at once, and a majority is free
/// for the clients.
const SNAPSHOT_TURN_BYTES: u64 = 16 << 20;

/// Returns the replica's limits. `place` is the number of founders with a lower ID than this
/// member.
fn limits_of(settings: &Settings, place: usize) -> Limits {
    let memory = LogBudget::within(settings.serving.calls.memory_bytes);
    let default = CompactionPolicy::default();
    let staggered = default.bytes_min + (place % 3) as u64 * SNAPSHOT_TURN_BYTES;
    let compaction = CompactionPolicy {
        // `--snapshot-count` counts commands, but the policy counts batches. The conversion assumes
        // full batches.
        deliveries_min: settings
            .snapshots
            .commands
            .div_ceil(Limits::default().batch_commands_max as u64),
        // An explicit size is not staggered: the operator expects the snapshot at that size.
        bytes_min: settings.snapshots.bytes.unwrap_or(staggered.min(memory.unsaved_bytes)),
        ..default
    };
    let transfer =
        TransferLimits { retained_bytes_max: memory.retained_bytes, ..TransferLimits::default() };
    let unsynced_bytes_max = Limits::default().unsynced_bytes_max.min(memory.retained_bytes);
    Limits { compaction, transfer, unsynced_bytes_max, ..Limits::default() }
}

/// Starts the member, and runs it until it fails or is asked to stop.
///
/// `loss` is the error that ended the previous attempt, if the member is to give up data because of
/// it.
///
/// All guards and task sets are local to this function, and are dropped in reverse order: the
/// tasks, then the backup's uploader, then the sealer of value files.
async fn serve(
    settings: &Settings,
    ready: Ready,
    stop: &StopRequest,
    loss: Option<MemberError>,
    progress: &Progress,
) -> Result<(), MemberError> {
    let mut stopped = stop.is_requested.clone();
    for remark in &settings.remarks {
        tracing::warn!("{remark}");
    }
    let security = PeerSecurity::open(&settings.tls.peers).map_err(MemberError::Tls)?;
    let security = Arc::new(security);
    let client_tls = open_client_tls(settings)?;

    // 1. Bind the ports. A restore or an admission can take long, so the client ports then come
    //    afterwards: a client is better refused than kept waiting.
    replace::check_flags(settings)?;
    check_schemes(settings)?;
    tokio::select! {
        free = migration::take_over(settings, &security) => free?,
        _ = stopped.wait_for(|stop| *stop) => return Ok(()),
    }
    let listen_for_clients = || ClientPorts::listen(settings, client_tls.as_ref());
    let may_take_long = settings.auto_replace || settings.restore.is_some();
    let early_ports = if may_take_long { None } else { Some(listen_for_clients()?) };
    let peer_listeners = listen_peers(settings)?;

    // 2. Bring the data directory into the current layout.
    let lock = LayoutLock::take(&settings.data_dir)?;
    layout::settle(&settings.data_dir, &lock)?;
    take_over::restored(settings, &lock)?;

    // 3. Find out which member this is, and refuse a start that would create a second cluster.
    let starter =
        Starter { settings, security: &security, listeners: &peer_listeners, lock: &lock };
    let launch = tokio::select! {
        launch = starter.run(loss) => launch?,
        _ = stopped.wait_for(|stop| *stop) => return Ok(()),
    };
    let state = launch.directory_state();
    let Launch { membership, forces } = launch;
    progress.forces.set(forces);
    listed_peers::warn_if_restored_alone(settings, &membership);
    let client_ports = early_ports.map_or_else(listen_for_clients, Ok)?;
    let client_port = client_ports.tcp_port();

    // 4. Open the data directory. From then on, the disk's own lock keeps other processes out.
    let decoding = Decoding::default();
    let OpenedStorage { membership, mut directory, files } =
        open(settings, membership, state, &decoding)?;
    let _sealer = Sealer::start(&settings.name, &files).map_err(MemberError::Start)?;
    let machine = SharedMachine::new(
        settings.protocol.properties().order,
        membership.member,
        files.clone(),
        decoding.clone(),
    );
    drop(lock);
    let record = RecordKeeper::new(settings);
    record.update(&membership);
    log_start(settings, &membership, &directory.found);

    // 5. Prepare what the replica starts with.
    let node = new_handle(settings, &membership, &machine, security.clone());
    let config = protocol_config(settings, &membership, &node)?;
    enable_signing(settings, &config.options, &node);
    if forces {
        continue_alone(settings, &membership, &config, &mut directory)?;
    }
    let OpenedDirectory { log, applied, found, run } = directory;
    let skip = DueSkip::read(&membership.paths)?;
    let is_recovered_alone =
        membership.is_restored_alone() || ForcedRecovery::read(&*log.disk()).has_dropped_members();
    let listed_peers = ListedPeers::new(settings, &security, is_recovered_alone);
    check_options_against_log(settings, &config.options, &found.records)?;
    let mut node_settings = engine_settings(settings, &membership, &config, client_port)?;
    node_settings.run = Some(run);

    // 6. Start the engine.
    let properties = settings.protocol.properties();
    // Other protocols check or merge a peer's snapshot, and may not restore it.
    let adopts_snapshots = properties.has_one_order && properties.peers_are_honest;
    let pages = peer_pages(node.clone(), JoinHandler::new(settings, &membership, &security));
    let _uploader = crate::node::backup::start(settings, forces, &node, &machine)?;
    let scrubber = log.scrubber();
    let (repairs, repair_inbox) = mpsc::channel(value_repair::MESSAGES_MAX);
    let parts = Parts {
        protocol: settings.protocol.consensus,
        name: settings.name.clone(),
        identity: peer_identity(settings, &membership, &security),
        listeners: peer_listeners,
        pages,
        config,
        settings: node_settings,
        peers: known_peers(&membership),
        witness_stores: settings.witness.stores.clone(),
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
            record,
            adopts_snapshots.then(|| decoding.clone()),
            repairs,
        ),
        slow_apply: settings.observing.slow_apply,
    };
    let mut event_loop = tokio::spawn(node.engine().start(parts)?);
    progress.has_run.set(true);

    // 7. Serve clients, and start the background tasks.
    let unfit = async {
        // A forced start has just waited for its peers.
        let check = async { if forces { Ok(()) } else { listed_peers.check_first(&node).await } };
        let mut check = pin!(check.fuse());
        match gate::admit_clients(settings, &node, &security, &mut check, skip).await {
            Ok(true) => tokio::select! {
                // An answer that comes too late for the gate still stops the member that came last.
                Err(why) = check => why,
                why = listed_peers.watch(&node) => why,
                never = announce_readiness(settings, &node, client_port, ready) => never,
            },
            Ok(false) => std::future::pending().await,
            Err(why) => why,
        }
    };
    let tracer = start_tracer(settings)?;
    let mut serving = serve_clients(settings, &node, tracer.clone(), client_ports);
    let mut tasks = start_tasks(settings, &node);
    tasks.spawn(space::give_back(node.clone(), files, decoding));
    tasks.spawn(scrub::run(
        node.clone(),
        scrubber,
        settings.upkeep.scrub_bytes_per_second,
        settings.upkeep.scrub_interval,
    ));
    let peers_can_repair = settings.protocol.consensus.repair.is_some();
    tasks.spawn(value_repair::run(node.clone(), peers_can_repair.then_some(repair_inbox)));
    tasks.spawn(corruption::watch(node.clone(), settings.upkeep.corruption, security.clone()));

    // 8. Run until the member fails or is asked to stop.
    let stop_requested = async { drop(stopped.wait_for(|stop| *stop).await) };
    tokio::select! {
        outcome = &mut event_loop => return flatten(outcome),
        why = unfit => return Err(MemberError::Join(why)),
        () = stop_requested => {}
    }
    shut_down(settings, stop, &node, event_loop, &mut serving, tracer.as_ref()).await
}

fn open_client_tls(settings: &Settings) -> Result<Option<Arc<TlsPort>>, MemberError> {
    let opened = settings.tls.clients.as_ref().map(|tls| tls.files()?.open());
    let side = opened.transpose().map_err(MemberError::Tls)?;
    Ok(side.map(|side| Arc::new(TlsPort::new(side, "client"))))
}

/// The bound ports for clients and monitoring. Connections wait until [`serve_clients`] accepts
/// them.
struct ClientPorts {
    clients: Vec<Port>,
    http: Vec<Port>,
    metrics: Vec<Port>,
}

impl ClientPorts {
    fn listen(settings: &Settings, tls: Option<&Arc<TlsPort>>) -> Result<ClientPorts, MemberError> {
        let ports = &settings.ports;
        Ok(ClientPorts {
            clients: listen_all(settings, "listen-client-urls", &ports.clients, tls)?,
            http: listen_all(settings, "listen-client-http-urls", &ports.http, tls)?,
            metrics: listen_all(settings, "listen-metrics-urls", &ports.metrics, tls)?,
        })
    }

    /// Returns the number of the first TCP port for clients, or 0 if there is none.
    fn tcp_port(&self) -> u16 {
        self.clients.iter().find_map(|client| client.listener.port()).unwrap_or_default()
    }
}

fn log_start(settings: &Settings, membership: &Membership, found: &Recovered<AnyRecord>) {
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
}

/// Creates the handle through which clients and tasks reach the store and the engine.
fn new_handle(
    settings: &Settings,
    membership: &Membership,
    machine: &SharedMachine,
    security: Arc<PeerSecurity>,
) -> Handle {
    let founders = membership.founders.iter().map(|(id, name, urls)| MemberInfo {
        id: *id,
        name: name.clone(),
        peer_urls: urls.iter().map(Address::to_string).collect(),
        client_urls: Vec::new(),
        is_learner: false,
    });
    Handle::new(
        backend::Identity { cluster: membership.cluster, member: membership.member },
        settings.protocol.properties().order,
        crate::contract::of(settings.protocol, &settings.protocol_flags),
        machine.store.clone(),
        founders.collect(),
        security,
        settings.serving.calls.buffer_bytes(),
    )
}

/// Returns the protocol's configuration. It always names the founders: later changes of the
/// membership are in the log.
fn protocol_config(
    settings: &Settings,
    membership: &Membership,
    node: &Handle,
) -> Result<Config<AnyOptions>, MemberError> {
    let founders = membership.founding_members();
    let options = options_of(settings, membership, &founders, node.engine().now())?;
    Ok(Config { id: membership.member, members: founders, seed: membership.first_number, options })
}

/// Lets the member sign its answers to a proxy, if the protocol has keys.
fn enable_signing(settings: &Settings, options: &AnyOptions, node: &Handle) {
    let Some(signing) = (settings.protocol.signing)(options) else { return };
    let signer = AnswerSigner::new(settings.name.clone(), node.identity().cluster, signing);
    let is_first_signer = node.0.signer.set(Arc::new(signer)).is_ok();
    assert!(is_first_signer, "a member has one voice");
    node.store().write().keep_answers();
}

/// Refuses options that are incompatible with those under which the log was written.
fn check_options_against_log(
    settings: &Settings,
    options: &AnyOptions,
    records: &[AnyRecord],
) -> Result<(), MemberError> {
    (settings.protocol.check_found)(options, records)
        .map_err(|wrong| MemberError::Options(format!("{}: {wrong}", settings.data_dir.display())))
}

/// Translates the flags into the engine's settings. The caller must still set their field `run`.
fn engine_settings(
    settings: &Settings,
    membership: &Membership,
    config: &Config<AnyOptions>,
    client_port: u16,
) -> Result<engine::Settings, MemberError> {
    let place = config.members.voters.range(..config.id).count();
    let timing = &settings.timing;
    let detection =
        if timing.is_election_timeout_set { Detection::Fixed } else { Detection::Adaptive };
    Ok(engine::Settings {
        detection,
        leader_priority: protocol::leader_priority(&settings.protocol_flags)
            .map_err(|wrong| MemberError::Options(wrong.to_string()))?,
        promotes_learners: settings.auto_promote,
        is_read_replica: settings.serving.calls.is_read_replica,
        scales: settings.auto_scale,
        witness: settings.witness.url.clone(),
        replaces_itself: settings.auto_replace,
        token: settings.founding.cluster.token.clone(),
        request_timeout: (settings.protocol.patience)(&settings.protocol_flags)
            + timing.election_timeout * 2,
        attributes: Some(attributes(settings, membership, client_port)),
        first_number: membership.first_number,
        // At moderate rates, a timer that postpones reading the status costs more than reading it.
        status_interval: Duration::ZERO,
        limits: limits_of(settings, place),
        ..engine::Settings::timed(timing.heartbeat, timing.election_timeout)
    })
}

/// Returns the identity that this member presents to its peers.
fn peer_identity(
    settings: &Settings,
    membership: &Membership,
    security: &Arc<PeerSecurity>,
) -> synod_net::Identity {
    synod_net::Identity {
        me: membership.member,
        cluster: membership.cluster,
        protocol: settings.protocol.row.name,
        addresses: membership.own_addresses(&settings.founding.advertised),
        security: security.clone(),
    }
}

/// Returns the handler of HTTP requests on the peer port.
fn peer_pages(node: Handle, join_handler: JoinHandler) -> engine::Pages {
    let join_handler = Arc::new(join_handler);
    Box::new(move |path, query| node.page(&join_handler, path, query))
}

/// Announces that the member is ready, after the [gate] has admitted clients. Never returns.
async fn announce_readiness(
    settings: &Settings,
    node: &Handle,
    client_port: u16,
    ready: Ready,
) -> String {
    if gate::await_publication(node).await {
        // Scripts and tests that start an etcd wait for these lines.
        tracing::info!(name = settings.name, "published this member to the cluster");
        tracing::info!(
            version = synod_front::service::ETCD_VERSION,
            "enabled capabilities for version"
        );
        let addresses = format_urls(&settings.ports.clients, client_port).join(",");
        tracing::info!(address = addresses, "ready to serve client requests");
        if let Some(sender) = ready.lock().take() {
            // The receiver may be gone.
            let _ = sender.send(());
        }
        migration::complete(settings).await;
        if settings.root_password.is_some() {
            root_user::warn_when_disabled(node).await;
        }
    }
    std::future::pending().await
}

fn start_tracer(settings: &Settings) -> Result<Option<Arc<Tracer>>, MemberError> {
    let Some(options) = settings.observing.tracing.clone() else { return Ok(None) };
    let tracer = Tracer::start(options).map_err(MemberError::Start)?;
    Ok(Some(Arc::new(tracer)))
}

/// Stops the member on request. The engine stops last, because requests in flight need it.
async fn shut_down(
    settings: &Settings,
    stop: &StopRequest,
    node: &Handle,
    event_loop: JoinHandle<Result<(), engine::Error>>,
    serving: &mut JoinSet<()>,
    tracer: Option<&Arc<Tracer>>,
) -> Result<(), MemberError> {
    if settings.stops_abruptly {
        node.engine().stop();
        return flatten(event_loop.await);
    }
    let hand_over_timeout = settings.timing.election_timeout * 2;
    let after_witness = hand_over_timeout + STOP_MAX;
    stop.allow(settings.witness.stop_timeout.saturating_add(after_witness));
    node.engine()
        .await_peer_before_stop(node.identity().member, settings.witness.stop_timeout)
        .await;
    stop.allow(after_witness);
    // Without a transfer, the cluster would have no leader until it has detected the loss.
    let hand_over = tokio::time::timeout(hand_over_timeout, node.engine().hand_over());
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
    if let Some(tracer) = tracer {
        tracer.flush(TRACES_MAX).await;
    }
    node.engine().stop();
    flatten(event_loop.await)?;
    tracing::info!(name = settings.name, "the member has stopped cleanly");
    Ok(())
}

/// Converts the end of the event loop's task, by an error or a panic, into the member's result.
fn flatten(
    outcome: Result<Result<(), engine::Error>, tokio::task::JoinError>,
) -> Result<(), MemberError> {
    Ok(outcome.map_err(|error| MemberError::Panicked(error.to_string()))??)
}

/// Formats URLs. Port 0 becomes `client_port`, so that clients learn the port that the system has
/// chosen.
fn format_urls(addresses: &[Address], client_port: u16) -> Vec<String> {
    addresses.iter().map(|address| address.or_port(client_port).to_string()).collect()
}

/// The name and URLs that this member publishes.
fn attributes(settings: &Settings, membership: &Membership, client_port: u16) -> MemberAttributes {
    let peer_urls = membership.addresses().remove(&membership.member).unwrap_or_default();
    MemberAttributes {
        name: settings.name.clone(),
        client_urls: format_urls(&settings.ports.advertised, client_port),
        peer_urls: peer_urls.iter().map(Address::to_string).collect(),
    }
}

/// Starts one task for each port. Client ports are served once the [gate] admits clients.
fn serve_clients(
    settings: &Settings,
    node: &Handle,
    tracer: Option<Arc<Tracer>>,
    ports: ClientPorts,
) -> JoinSet<()> {
    let ClientPorts { clients, http, metrics } = ports;
    // Requests are timed in whole milliseconds, and logged from `slow_unary_ms` on. The flag means
    // "longer than", hence the added 1. With a threshold below 1 ms, every request is slow.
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
    // If HTTP has ports of its own, the client ports serve only gRPC.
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
            let node = node.clone();
            let front = front.clone();
            serving.spawn(async move {
                // Metrics are available during the start.
                if scope != Scope::Metrics && !node.admitted_clients().await {
                    return;
                }
                synod_front::listener::serve_listener(front, listener, node.stopping()).await;
            });
        }
    }
    serving
}

/// Starts the background tasks of the node; they end when the set is dropped.
fn start_tasks(settings: &Settings, node: &Handle) -> JoinSet<()> {
    let mut tasks = JoinSet::new();
    tasks.spawn(housekeeping::keep_quota(node.clone(), settings.upkeep.quota_bytes.unwrap_or(0)));
    tasks.spawn(survey::watch(node.clone()));
    tasks.spawn(housekeeping::watch_disk(node.clone()));
    tasks.spawn(housekeeping::disarm_needless_alarms(node.clone()));
    tasks.spawn(housekeeping::compact(node.clone(), settings.upkeep.compaction));
    tasks
}
