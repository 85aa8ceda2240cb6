//! Runs the engine for an application's state machine: opens the data directory and the peer port, on a thread of its
//! own.

use std::collections::BTreeMap;
use std::net::ToSocketAddrs;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use synod_core::{Described, MemberAttributes, Members, NodeId, Order};
use synod_net::{Address, Listener, PeerListener, PeerSecurity};
use synod_node::{Arrival, LoneFounder, Past, PeerReport, RunError};
use synod_wal::RealDisk;
use tokio::sync::oneshot;

use crate::directory::NodeFile;
use crate::engine::{
    self, ArrivalPort, Directory, DirectoryError, DirectoryState, Engine, Exclusion, Failure, Job,
    KnownPeers, OpenedDirectory, Pages, Parts, Service, Settings,
};
use crate::replicated::{Applied, Replicated, State};
use crate::{Config, Error, StateMachine};

/// The page of the peer port that says whether a node has run before.
const STARTED_PAGE: &str = "/synod/started";

/// How long a node without data waits for the founders to say that.
const ASK_MAX: Duration = Duration::from_secs(2);

/// Applying that blocks the node for longer is logged.
const SLOW_APPLY: Duration = Duration::from_millis(100);

/// The receiver of a command's result.
pub(crate) type Writer<S> = oneshot::Sender<Result<Applied<<S as StateMachine>::Reply>, Failure>>;

struct Library<S> {
    directory: PathBuf,
    file: NodeFile,
    machine: std::marker::PhantomData<S>,
}

impl<S: StateMachine> Service for Library<S> {
    type Machine = Replicated<S>;
    type Writer = Writer<S>;

    fn written(&mut self, writer: Writer<S>, _: usize, outcome: Result<Applied<S::Reply>, Failure>) {
        // The caller may have dropped its future.
        let _ = writer.send(outcome);
    }

    fn is_gone(&self, writer: &Writer<S>) -> bool {
        writer.is_closed()
    }

    fn save_peers(&mut self, peers: &KnownPeers) -> Option<Job> {
        self.file.set_peers(peers);
        let (file, directory) = (self.file.clone(), self.directory.clone());
        Some(Box::new(move || file.save(&directory)))
    }
}

/// Opens the node, and returns its event loop.
pub(crate) async fn open<P: Described + Send + 'static, S: StateMachine>(
    config: &Config,
    engine: &Engine<Writer<S>>,
    machine: Replicated<S>,
) -> Result<impl Future<Output = Result<(), engine::Error>> + use<P, S>, Error> {
    if P::ORDER != Order::Total || !P::HAS_ONE_ORDER || !P::PEERS_ARE_HONEST {
        return Err(Error::start(format!(
            "{} is not a crash-tolerant protocol with one final order",
            P::NAME
        )));
    }
    let ((founders, own), mut settings) = (config.addresses()?, config.settings()?);
    let security =
        Arc::new(PeerSecurity::open(&config.tls.clone().unwrap_or_default()).map_err(Error::start)?);
    let (id, directory, cluster) =
        (NodeId(config.id), &config.data_dir, cluster_id(&config.cluster_name, &founders));

    let disk = RealDisk::open(directory).map_err(Error::start)?;
    disk.warnings().iter().for_each(|warning| tracing::warn!("{warning}"));
    let everybody = founders.iter().chain([(&config.id, &own)]);
    let new = NodeFile::new(
        id.0,
        cluster,
        P::NAME,
        everybody.map(|(id, url)| (*id, vec![url.to_string()])).collect(),
    );
    let found = new.load_same(directory).map_err(Error::Start)?;
    let lost = || {
        Error::start(format!(
            "node {} has run before, but its data in {} is gone, so it must not vote; remove it from the cluster, and \
             add a node with a new ID",
            id.0,
            directory.display()
        ))
    };
    let identity =
        synod_net::Identity { me: id, cluster, protocol: P::NAME, addresses: vec![own.clone()], security };
    settings.founders_digest = founders_digest(&founders);
    let has_log = synod_wal::has_log(&disk).map_err(Error::start)?;
    let reports = match found {
        Some(_) if !has_log => return Err(lost()),
        Some(_) => Vec::new(),
        None if founders.keys().eq([&id.0]) => {
            let founder = LoneFounder { id, cluster, founders_digest: settings.founders_digest, name: 0 };
            ArrivalPort::listen(identity.clone(), vec![listen(config, &own)?], founder).await
        }
        None => ask_founders(&identity, &founders).await,
    };
    if Arrival::choose(Past::MustCreate, &reports) == Arrival::Refuse {
        return Err(lost());
    }
    let state = if found.is_some() { DirectoryState::Used } else { DirectoryState::New };
    let mut file = found.unwrap_or(new);
    let locked = Directory {
        disk: Arc::new(disk),
        path: directory,
        identity: synod_wal::Identity { cluster, node: id },
        state,
        members: file.peers().addresses.len(),
    };
    let OpenedDirectory { log, applied, found, run } =
        locked.open::<P>(|_| ()).map_err(|error| match error {
            DirectoryError::LostLog => lost(),
            DirectoryError::Run(RunError::Excluded(why)) => Error::Start(with_remedy(why)),
            error => Error::start(error),
        })?;
    settings.run = Some(run);
    file.first_number = engine::first_command_number(file.first_number);
    let unwritable = |error| Error::start(format!("cannot write to {}: {error}", directory.display()));
    file.save(directory).map_err(unwritable)?;

    let urls = vec![own.to_string()];
    settings.attributes =
        Some(MemberAttributes { name: id.0.to_string(), client_urls: urls.clone(), peer_urls: urls });
    settings.first_number = file.first_number;
    let members = Members::of(founders.keys().copied().map(NodeId));
    let parts = Parts::<P, _> {
        name: id.0.to_string(),
        listeners: vec![listen(config, &own)?],
        identity,
        pages: pages(cluster, machine.0.clone()),
        config: synod_core::Config {
            id,
            members,
            seed: file.first_number,
            options: options_of::<P>(&settings),
        },
        settings,
        peers: file.peers(),
        log,
        applied,
        directories: vec![directory.clone()],
        found,
        machine,
        service: Library { directory: directory.clone(), file, machine: std::marker::PhantomData },
        slow_apply: SLOW_APPLY,
    };
    engine.start(parts).map_err(Error::start)
}

/// The same for all nodes with the same cluster name and founders' IDs.
fn cluster_id(name: &str, founders: &BTreeMap<u64, Address>) -> u64 {
    let ids: Vec<u8> = founders.keys().flat_map(|id| id.to_le_bytes()).collect();
    u64::from(crc32c::crc32c(name.as_bytes())) << 32 | u64::from(crc32c::crc32c(&ids))
}

/// The cluster ID is in stored files, so it cannot depend on the addresses.
fn founders_digest(founders: &BTreeMap<u64, Address>) -> u64 {
    let addresses: Vec<String> = founders.values().map(Address::authority).collect();
    crc32c::crc32c(addresses.join(",").as_bytes()).into()
}

/// Why a node has stopped permanently, and what to do.
pub(crate) fn with_remedy(why: Exclusion) -> String {
    format!(
        "{why}. Its files are kept. Put its newest data directory back; or remove it from the cluster, and add a node with a new ID"
    )
}

/// Sets those options that the protocol has.
fn options_of<P: Described>(settings: &Settings) -> P::Options {
    let (mut options, timeout) = (P::Options::default(), settings.election_timeout);
    let durations = [
        ("heartbeat", settings.heartbeat),
        ("election_timeout", timeout),
        ("election_jitter", timeout),
        ("backup_timeout", timeout),
        ("disk_stuck_after", timeout * 2),
    ];
    for (name, duration) in durations {
        P::set_option(&mut options, name, &format!("{}us", duration.as_micros()));
    }
    for name in ["eager_start", "seals"] {
        P::set_option(&mut options, name, "on");
    }
    options
}

fn listen(config: &Config, own: &Address) -> Result<PeerListener, Error> {
    let shown = config.listen.map_or(own.authority(), |address| address.to_string());
    let listener = shown.to_socket_addrs().and_then(|mut addresses| {
        synod_net::listen(addresses.next().ok_or(std::io::ErrorKind::AddrNotAvailable)?, false)
    });
    let listener = listener.map_err(|error| Error::start(format!("cannot listen on {shown}: {error}")))?;
    Ok(PeerListener { listener: Listener::Tcp(listener), is_tls: config.tls.is_some() })
}

fn pages<S: StateMachine>(cluster: u64, state: Arc<Mutex<State<S>>>) -> Pages {
    Box::new(move |path, query| {
        let id: u64 = query
            .strip_prefix(&format!("cluster={cluster}&id="))
            .filter(|_| path == STARTED_PAGE)?
            .parse()
            .ok()?;
        let has_run = state.lock().members.get(&id).is_some_and(|it| it.has_started() || it.is_tombstone());
        Some(Box::pin(std::future::ready(has_run.to_string())))
    })
}

/// What the founders that are up know of this node.
async fn ask_founders(identity: &synod_net::Identity, founders: &BTreeMap<u64, Address>) -> Vec<PeerReport> {
    let synod_net::Identity { me: id, cluster, security, .. } = identity;
    let path = format!("{STARTED_PAGE}?cluster={cluster}&id={}", id.0);
    let others = founders.iter().filter(|(other, _)| **other != id.0);
    let asking = others
        .map(|(_, address)| tokio::time::timeout(ASK_MAX, synod_net::http::get(address, &path, security)));
    let answers = futures_util::future::join_all(asking).await;
    answers
        .into_iter()
        .flatten()
        .flatten()
        .filter(|(status, body)| *status == 200 && body == "true")
        .map(|_| PeerReport::HasRun)
        .collect()
}
