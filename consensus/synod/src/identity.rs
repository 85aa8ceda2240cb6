//! Runs the [start's decision](synod_node::start) for a node, and so finds its ID and its founders.
//!
//! The result is a configuration as if the program had known them, so opening the node has no
//! special case for `Config::join` or for a replacement.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use synod_core::{Members, NodeId, Order, ProtocolType};
use synod_net::{Address, Identity, PeerSecurity};
use synod_node::start::{
    Contents, Entry, Force, Refusal, Request, Restore, Source, Start, StateFiles, Step,
};
use synod_node::{DirectoryState, ForcedRecovery, LoneFounder, manages_members};
use synod_wal::RealDisk;
use tokio::sync::oneshot;

use crate::config::{Launch, cluster_id, founders_digest};
use crate::directory::{self, NodeFile};
use crate::refusals::{describe_obstacle, describe_refusal};
use crate::state::founding::Creator;
use crate::state::origin::Origin;
use crate::state::position::{Position, PositionRecord};
use crate::{BoxError, Cause, Config, DiskStateMachine, StartError, Stop, peer_port};
use synod_engine::joining::inquiry::{Differences, Inquiry, Process, Topic};
use synod_engine::joining::page::{CLUSTER_PAGE, ListedMember, Page};
use synod_engine::joining::remote;
use synod_engine::{self as engine, ArrivalPort, entropy};

/// Generated IDs have this many bits, so that they survive as numbers in JSON.
const ID_BITS: u32 = 53;

/// How long a founder without data waits for a running member. The wait ends with an error, because
/// a program may show no log, and its author may have forgotten `create_new`.
const CREATOR_WAIT_MAX: Duration = Duration::from_secs(60);

/// What the state machine holds before the node's first start.
pub(crate) fn inspect<S: DiskStateMachine>(machine: &S) -> Result<StateFiles, BoxError> {
    let position = PositionRecord::read(machine)?.position;
    if position.index > 0 {
        return Ok(StateFiles::Replicated);
    }
    let is_own = position == Position::default() && machine.has_data()?;
    Ok(if is_own { StateFiles::OwnData } else { StateFiles::New })
}

/// Returns the configuration with this node's real ID and the founders.
pub(crate) async fn resolve(
    protocol: &'static ProtocolType,
    config: Config,
    inspect: impl Fn() -> Result<StateFiles, BoxError> + Send + 'static,
) -> Result<Config, StartError> {
    let (mut sender, resolved) = oneshot::channel();
    // The caller's runtime may not be Tokio, and must not wait for the disk.
    let work = move || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let outcome = runtime.map_err(StartError::no_thread).and_then(|runtime| {
            runtime.block_on(async {
                tokio::select! {
                    found = find(protocol, config, inspect) => found,
                    () = sender.closed() => Err(Stop::ShutDown.into()),
                }
            })
        });
        // The runtime is dropped by now, so the port can be bound again.
        let _ = sender.send(outcome);
    };
    std::thread::Builder::new()
        .name("synod-join".to_owned())
        .spawn(work)
        .map_err(StartError::no_thread)?;
    resolved.await.map_err(|_| Stop::Other { cause: Cause::text("its thread has panicked") })?
}

async fn find(
    protocol: &'static ProtocolType,
    configured: Config,
    inspect: impl Fn() -> Result<StateFiles, BoxError>,
) -> Result<Config, StartError> {
    check_protocol(protocol, &configured)?;
    let path = &configured.data_dir;
    // A wrong configuration must leave no directory behind.
    if !directory::has_node_file(path) {
        request(protocol, &configured)?;
    }
    // The lock keeps a second process from applying for the same directory.
    let disk = RealDisk::open(path).map_err(StartError::of_log)?;
    loop {
        let mut config = configured.clone();
        let stored = NodeFile::load(path)?;
        if let Some(file) = &stored {
            config = with_stored_identity(config, file)?;
            let expected = NodeFile::new(&config, protocol.properties.name)?;
            expected.check_same(file, path)?;
        }
        let contents = examine(&config, &disk, stored.as_ref())?;
        let files = match contents {
            Contents::Member { .. } => StateFiles::New,
            _ => inspect().map_err(|error| Stop::Machine {
                cause: Cause::new("cannot inspect the state machine", error),
            })?,
        };
        let (step, page) =
            decide(protocol, &config, Some(&disk), contents, files, stored.as_ref()).await??;
        let creator = stored.map_or(Creator::Leader, |file| file.creator);
        config.launch = match (step, page) {
            (Step::Resume, _) if config.is_forced => {
                tracing::warn!(
                    "ignoring `force_new_cluster`, because the last start had it too; remove it. \
                     For a second recovery, first start once without it"
                );
                Launch::new(DirectoryState::Used, creator)
            }
            (Step::Resume, _) => Launch::new(DirectoryState::Used, creator),
            (Step::Force, _) => Launch::new(DirectoryState::Forced, Creator::Me),
            (Step::Create, _) => Launch {
                has_import: files == StateFiles::OwnData,
                ..Launch::new(DirectoryState::New, Creator::Me)
            },
            (Step::Restore(_), _) => Launch::new(DirectoryState::Restored, Creator::Leader),
            (Step::Enter { id, .. }, Some(page)) => {
                // The old files move only after the admission: without a working cluster, they may
                // be all that there is to recover from.
                directory::set_aside(path, id)
                    .map_err(|error| StartError::unusable(path, error))?;
                return as_member_of(config, id, &page);
            }
            (Step::RebuildIdentity(_), page) => {
                rebuild_file(protocol, config, page.as_ref())?;
                continue;
            }
            (step, _) => unreachable!("a node's request does not lead to {step:?}"),
        };
        return Ok(config);
    }
}

/// Whether a node may run whose state machine has lost its files.
pub(crate) async fn may_await_copy(
    protocol: &'static ProtocolType,
    config: &Config,
    file: &NodeFile,
) -> Result<bool, StartError> {
    Ok(decide(protocol, config, None, Contents::LostState, StateFiles::New, Some(file))
        .await?
        .is_ok())
}

/// Refuses protocols under which nodes may apply commands in different orders, or must distrust
/// their peers.
fn check_protocol(protocol: &ProtocolType, config: &Config) -> Result<(), StartError> {
    let properties = &protocol.properties;
    if (config.replaces_itself || config.accepts_joins) && !manages_members(properties) {
        return Err(StartError::config(format!(
            "`auto_replace` and `accept_joins` need a leader that can change the members, which {} \
             does not have",
            properties.name
        )));
    }
    if properties.order == Order::Total && properties.has_one_order && properties.peers_are_honest {
        return Ok(());
    }
    Err(StartError::config(format!(
        "{} is not a crash-tolerant protocol with one final order",
        properties.name
    )))
}

/// Takes the ID that an earlier start with this configuration has got.
fn with_stored_identity(mut config: Config, file: &NodeFile) -> Result<Config, StartError> {
    if config.contacts.is_none() {
        // An added member may start with the list of founders, which its directory may lack.
        if !config.is_founder() {
            config.joined_at = file.known_addresses().get(&file.id).map(Address::authority);
        }
        if file.configured_id != Some(config.id) {
            return Ok(config);
        }
        let founders = config.founders.clone();
        return config.with_identity(file.id, founders);
    }
    if file.founders.is_empty() {
        return Err(StartError::config(format!(
            "{} was written by a release that did not store the founders; start it once with \
             `Config::new`, its ID and the founders",
            config.data_dir.display()
        )));
    }
    // `Config::join` has no ID, so only the address shows that the directory is this node's.
    let has_moved = config.new_addresses()?.keys().any(|id| [config.id, file.id].contains(id));
    let own = config.own_address()?.authority();
    let stored = file.known_addresses().get(&file.id).map(Address::authority);
    if let Some(stored) = stored.filter(|stored| !has_moved && *stored != own) {
        return Err(StartError::config(format!(
            "{} belongs to node {} at {stored}, and not to a node at {own}; check the path. If that \
             node has a new address, give it with `Config::moved`",
            config.data_dir.display(),
            file.id
        )));
    }
    config.with_identity(file.id, file.founders.clone())
}

fn examine(
    config: &Config,
    disk: &RealDisk,
    stored: Option<&NodeFile>,
) -> Result<Contents, StartError> {
    let path = &config.data_dir;
    let has_log = synod_wal::has_log(disk).map_err(|error| StartError::unusable(path, error))?;
    Ok(match stored {
        Some(file) if has_log => Contents::Member {
            is_restored: file.is_restored,
            was_forced: ForcedRecovery::read(disk).is_requested,
        },
        Some(_) => Contents::Lost,
        None if directory::has_traces(path) => Contents::NoIdentity {
            is_damaged: directory::has_node_file(path),
            owner: directory::log_owner(path),
        },
        None => Contents::Empty,
    })
}

/// The founders at their original addresses. A new node of `Config::join` knows none yet.
fn known_founders(config: &Config) -> Result<BTreeMap<u64, Address>, StartError> {
    if config.id == 0 && config.contacts.is_some() {
        return Ok(BTreeMap::new());
    }
    Ok(config.addresses()?.0)
}

fn request(protocol: &ProtocolType, config: &Config) -> Result<Request, StartError> {
    let founders = known_founders(config)?;
    let identity = LoneFounder {
        id: NodeId(config.id),
        cluster: cluster_id(&config.cluster_name, &founders),
        founders_digest: founders_digest(&founders),
        // A node has no name.
        name: 0,
    };
    let applicant = NodeId((entropy() >> (u64::BITS - ID_BITS)).max(1));
    let is_founder = config.is_founder();
    let request_timeout = config.settings()?.request_timeout;
    let (entry, patience) = match (config.creates, is_founder && config.contacts.is_none()) {
        (true, _) if config.contacts.is_some() => {
            return Err(StartError::config("`create_new` cannot be used with `Config::join`"));
        }
        (true, _) => (Entry::Create, CREATOR_WAIT_MAX),
        (false, true) => (Entry::AwaitCreator, CREATOR_WAIT_MAX),
        (false, false) => (Entry::Apply, request_timeout),
    };
    let alone = Members::of([applicant]);
    Ok(Request {
        force: if config.is_forced { Force::Member } else { Force::No },
        restore: if config.backup.is_some() && is_founder { Restore::File } else { Restore::No },
        replaces_itself: config.replaces_itself,
        can_continue_alone: engine::can_continue_alone(protocol, applicant, &alone),
        patience: (!config.replaces_itself).then_some(patience),
        ..Request::new(identity, applicant, entry)
    })
}

/// The last step of a start, with the description that it names; or the refusal.
type Verdict = Result<(Step, Option<Page>), StartError>;

/// Asks the peers until the start is decided. Fails if they cannot be asked. A forced start also
/// asks the witness that `disk` records.
async fn decide(
    protocol: &'static ProtocolType,
    config: &Config,
    disk: Option<&RealDisk>,
    contents: Contents,
    files: StateFiles,
    stored: Option<&NodeFile>,
) -> Result<Verdict, StartError> {
    let start = Start::new(contents, files, request(protocol, config)?);
    let own = config.own_address()?;
    let founders = known_founders(config)?;
    let security = peer_port::security(config)?;
    let listed = listed_peers(config, &start, stored)?;
    config.check_exposure(&listed)?;
    let mut port = None;
    if start.is_applicant() || (!start.has_member() && listed.is_empty()) {
        port = Some(open_port(protocol, config, &start, &listed, &security).await?);
    }
    let needs_members =
        start.may_join() || matches!(contents, Contents::NoIdentity { owner: Some(_), .. });
    let check = |page: &Page| check_cluster(protocol, config, &founders, page);
    let process = Process {
        name: "",
        urls: vec![own.clone()],
        token: &config.cluster_name,
        listed: listed.into_iter().map(|address| (Source::Listed, vec![address])).collect(),
        security: &security,
        port: port.as_ref(),
        topic: if needs_members { Topic::Cluster } else { Topic::OwnId },
        compare: &|page| Differences {
            is_incompatible: check(page).is_err(),
            has_other_token: page.cluster
                != cluster_id(&config.cluster_name, &by_id(&page.founders)),
        },
    };
    let watches_holder = start.forces() && stored.is_some() && !config.witness.ignores_holder;
    let mut inquiry = Inquiry::new(start, process);
    if watches_holder && let Some(disk) = disk {
        inquiry.watch_holder(disk, config.witness.open(protocol).map_err(StartError::config)?);
    }
    let verdict = loop {
        match inquiry.next_step().await {
            Ok(Step::Wait(obstacle)) => {
                let reason = describe_obstacle(obstacle, inquiry.survey());
                let members = inquiry.survey().summary();
                tracing::warn!(reason, members, "this member has no data, and is waiting");
            }
            Ok(step @ (Step::Enter { peer, .. } | Step::RebuildIdentity(Some(peer)))) => {
                let page = inquiry.page(peer);
                break check(page).map(|()| (step, Some(page.clone())));
            }
            Ok(step) => break Ok((step, None)),
            Err(Refusal::Incompatible(peer)) => {
                break Err(check(inquiry.page(peer)).expect_err("it is incompatible"));
            }
            Err(refusal) => {
                let own = own.authority();
                break Err(describe_refusal(refusal, protocol, config, &own, inquiry.survey()));
            }
        }
    };
    drop(inquiry);
    if let Some(port) = port {
        port.close().await;
    }
    Ok(verdict)
}

/// The addresses at which the configuration or the data directory expects other members.
fn listed_peers(
    config: &Config,
    start: &Start,
    stored: Option<&NodeFile>,
) -> Result<Vec<Address>, StartError> {
    let mut members = BTreeMap::new();
    let mut listed = Vec::new();
    // A member knows better than its configuration who its peers are.
    if !start.has_member() {
        members = known_founders(config)?;
        for contact in config.contacts.iter().flatten() {
            listed.push(config.url(contact).map_err(StartError::config)?);
        }
    }
    members.extend(stored.map(NodeFile::known_addresses).unwrap_or_default());
    members.extend(config.new_addresses()?);
    members.remove(&config.id);
    listed.extend(members.into_values());
    let own = config.own_address()?;
    listed.retain(|address| *address != own);
    Ok(listed)
}

/// Opens the peer port of a process without data.
async fn open_port(
    protocol: &'static ProtocolType,
    config: &Config,
    start: &Start,
    listed: &[Address],
    security: &Arc<PeerSecurity>,
) -> Result<ArrivalPort, StartError> {
    let own = config.own_address()?;
    let identity = Identity {
        me: start.request().applicant,
        // The process belongs to no cluster yet.
        cluster: 0,
        protocol: protocol.properties.name,
        addresses: vec![own.clone()],
        security: security.clone(),
    };
    if listed.is_empty() {
        peer_port::check_reachable(config, &identity, &own).await?;
    }
    let body = remote::waiting_page(identity.me, start.creates());
    let hosts = listed.iter().chain([&own]).map(|address| address.host.clone()).collect();
    let listeners = peer_port::listen(config, &own).await?;
    Ok(ArrivalPort::with_page(identity, listeners, CLUSTER_PAGE.to_owned(), body, hosts))
}

/// The configuration of the member `id` of the described cluster, on a new directory.
fn as_member_of(config: Config, id: NodeId, page: &Page) -> Result<Config, StartError> {
    let founders = by_id(&page.founders).into_iter().map(|(id, url)| (id, url.authority()));
    config.check_exposure(&Vec::from_iter(by_id(&page.members).into_values()))?;
    let mut config = config.with_identity(id.0, founders.collect())?;
    let members = Some(by_id(&page.members));
    config.launch = Launch { members, ..Launch::new(DirectoryState::New, Creator::Another) };
    Ok(config)
}

/// Writes `node.json` for the owner of the log, from a peer's description or the configuration.
fn rebuild_file(
    protocol: &ProtocolType,
    mut config: Config,
    page: Option<&Page>,
) -> Result<(), StartError> {
    let path = config.data_dir.clone();
    let mut origin = None;
    if let (Some(page), Some(owner)) = (page, directory::log_owner(&path)) {
        // After a join or a replacement, only the address shows that the log is this node's.
        let here = page.member_at(&[config.own_address()?]).map(|member| member.id).or(page.alias);
        if owner.node.0 != config.id && here != Some(owner.node) {
            return Err(StartError::config(format!(
                "{} has the log of node {}, which is not the member at this node's address; check \
                 the path, or move the directory away",
                path.display(),
                owner.node.0
            )));
        }
        origin = page.member_with(owner.node).and_then(|member| Origin::of_name(&member.name));
        config = as_member_of(config, owner.node, page)?;
    }
    let mut file = NodeFile::new(&config, protocol.properties.name)?;
    file.is_restored = config.backup.is_some();
    file.origin = origin;
    file.creator = Creator::Leader;
    file.save(&path).map_err(|error| StartError::unusable(&path, error))?;
    tracing::warn!(
        directory = %path.display(),
        "node.json and its copy are damaged or missing; rebuilt them from the log"
    );
    Ok(())
}

fn by_id(members: &[ListedMember]) -> BTreeMap<u64, Address> {
    members.iter().filter_map(|member| Some((member.id.0, member.urls.first()?.clone()))).collect()
}

/// Refuses to join another cluster than the configured one. `founders` is empty if the
/// configuration names none.
fn check_cluster(
    protocol: &ProtocolType,
    config: &Config,
    founders: &BTreeMap<u64, Address>,
    page: &Page,
) -> Result<(), StartError> {
    let theirs = by_id(&page.founders);
    let difference = if page.protocol != protocol.properties.name {
        format!("uses {}, not {}", page.protocol, protocol.properties.name)
    } else if page.cluster != cluster_id(&config.cluster_name, &theirs) {
        format!("has another `cluster_name` than {:?}", config.cluster_name)
    } else if !founders.is_empty() && *founders != theirs {
        "has other founders than this node".to_owned()
    } else {
        return Ok(());
    };
    Err(StartError::config(format!(
        "the cluster that answers, founded by {theirs:?}, {difference}"
    )))
}
