//! The configuration of a node.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use synod_net::{Address, PeerTls};
use synod_node::{Detection, DirectoryState, MEMBERS_MAX, Settings};
use synod_replica::CompactionPolicy;

use crate::StartError;
use crate::state::founding::Creator;
use crate::transport::Transport;
use crate::witness::Store;
use crate::witness::options::WitnessOptions;

/// The longest request timeout of a library node. A longer one is shortened, so that sums of times
/// cannot overflow.
const REQUEST_TIMEOUT_MAX: Duration = Duration::from_hours(24 * 365);

/// The configuration of a [`Node`](crate::Node).
#[derive(Clone, Debug)]
#[must_use]
pub struct Config {
    pub(crate) id: u64,
    pub(crate) data_dir: PathBuf,
    pub(crate) founders: Vec<(u64, String)>,
    /// The address of a node that is not a founder.
    pub(crate) joined_at: Option<String>,
    /// The members to ask, with `Config::join`. Until they have answered, `id` is 0.
    pub(crate) contacts: Option<Vec<String>>,
    /// The ID that the program has given, if the node runs under another one.
    pub(crate) configured_id: Option<u64>,
    /// How the node starts. It is set once that is decided.
    pub(crate) launch: Launch,
    pub(crate) creates: bool,
    is_insecure: bool,
    pub(crate) replaces_itself: bool,
    pub(crate) accepts_joins: bool,
    pub(crate) transport: Option<Transport>,
    pub(crate) listen: Option<SocketAddr>,
    pub(crate) cluster_name: String,
    pub(crate) tls: Option<PeerTls>,
    election_timeout: Option<Duration>,
    request_timeout: Option<Duration>,
    leader_priority: u64,
    pub(crate) witness: WitnessOptions,
    snapshot_bytes: Option<u64>,
    moved: Vec<(u64, String)>,
    pub(crate) backup: Option<PathBuf>,
    pub(crate) is_forced: bool,
    pub(crate) scrub_bytes_per_second: u64,
    pub(crate) scrub_interval: Duration,
}

/// The outcome of a node's start.
#[derive(Clone, Debug)]
pub(crate) struct Launch {
    pub(crate) state: DirectoryState,
    /// The members' addresses, if the node has just joined them. The founders may all be gone.
    pub(crate) members: Option<BTreeMap<u64, Address>>,
    pub(crate) creator: Creator,
    /// Whether the node creates its cluster with a state in memory that holds data.
    pub(crate) has_import: bool,
}

impl Launch {
    pub(crate) fn new(state: DirectoryState, creator: Creator) -> Launch {
        Launch { state, members: None, creator, has_import: false }
    }
}

impl Config {
    /// The node `id`, with its files in `data_dir`.
    ///
    /// `founders` are the cluster's initial members, each with a non-zero ID and a `host:port`.
    /// Every node gets the same list at every start, also after the members have changed.
    ///
    /// One founder of a new cluster needs [`create_new`](Config::create_new). Without it, a founder
    /// with an empty `data_dir` waits until a running member confirms that it has never had data.
    pub fn new<A: Into<String>>(
        id: u64,
        data_dir: impl Into<PathBuf>,
        founders: impl IntoIterator<Item = (u64, A)>,
    ) -> Config {
        Config {
            id,
            data_dir: data_dir.into(),
            founders: founders.into_iter().map(|(id, address)| (id, address.into())).collect(),
            joined_at: None,
            creates: false,
            is_insecure: false,
            contacts: None,
            configured_id: None,
            launch: Launch::new(DirectoryState::Used, Creator::Leader),
            replaces_itself: false,
            accepts_joins: false,
            transport: None,
            listen: None,
            cluster_name: String::new(),
            tls: None,
            election_timeout: None,
            request_timeout: None,
            leader_priority: 0,
            witness: WitnessOptions::default(),
            snapshot_bytes: None,
            moved: Vec::new(),
            backup: None,
            is_forced: false,
            scrub_bytes_per_second: 8 << 20,
            scrub_interval: Duration::from_hours(12),
        }
    }

    /// A node at `address` that joins a running cluster. `members` has the `host:port` of one or
    /// more of its members, which are asked only while `data_dir` is empty.
    ///
    /// If [`Node::add_learner`](crate::Node::add_learner) has added the address, the node takes
    /// that ID. Otherwise the members need [`accept_joins`](Config::accept_joins).
    ///
    /// ```
    /// let config = synod::Config::join("data", "10.0.0.4:7001", ["10.0.0.2:7001"]);
    /// ```
    pub fn join<A: Into<String>>(
        data_dir: impl Into<PathBuf>,
        address: impl Into<String>,
        members: impl IntoIterator<Item = A>,
    ) -> Config {
        let contacts = Some(members.into_iter().map(Into::into).collect());
        let joined_at = Some(address.into());
        Config { contacts, joined_at, ..Config::new::<String>(0, data_dir, []) }
    }

    /// Creates a new cluster, whose initial state is this node's value. Give it to one founder, for
    /// its first start, for example from a command-line flag. If several founders have it, the
    /// first one creates the cluster.
    ///
    /// The start fails with [`StartError::Exists`] if `data_dir` was used before. Do not derive
    /// `create` from an empty directory: a node that has lost its disk has one too, and would
    /// create a second cluster.
    pub fn create_new(self, create: bool) -> Config {
        Config { creates: create, ..self }
    }

    /// Allows addresses off loopback without [`tls`](Config::tls). Anybody on the network can then
    /// read the commands, and change the state.
    pub fn insecure(self) -> Config {
        Config { is_insecure: true, ..self }
    }

    /// As leader, admits any node that [joins](Config::join) with the cluster's name. It gets a
    /// random ID, and a vote once it has caught up. Set this on all nodes. Not with Basic Paxos.
    pub fn accept_joins(self) -> Config {
        Config { accepts_joins: true, ..self }
    }

    /// If this node has lost its data, it takes its old place under a new, random ID: the leader
    /// removes the old member, and gives its vote to the new member once that has caught up. Keep
    /// the configuration as it is; [`Node::status`](crate::Node::status) has the ID in use.
    ///
    /// A start without data then waits for a leader. In a new cluster, a founder without
    /// [`create_new`](Config::create_new) waits for *all* founders, because a missing founder may
    /// know of an earlier run. Not with Basic Paxos.
    pub fn auto_replace(self) -> Config {
        Config { replaces_itself: true, ..self }
    }

    /// Uses your own connections instead of a port of the node. It cannot be combined with
    /// [`tls`](Config::tls) or [`listen`](Config::listen).
    pub fn transport(self, transport: Transport) -> Config {
        Config { transport: Some(transport), ..self }
    }

    /// Listens here, for example at `0.0.0.0:7001`, and not at the address that the other nodes
    /// connect to.
    pub fn listen(self, address: SocketAddr) -> Config {
        Config { listen: Some(address), ..self }
    }

    /// Names the cluster. Nodes of clusters with different names refuse each other.
    pub fn cluster_name(self, name: impl Into<String>) -> Config {
        Config { cluster_name: name.into(), ..self }
    }

    /// Uses mutual TLS between the nodes, with these PEM files. The certificate must be valid for
    /// this node's host, as server and as client. Off loopback, a node needs this,
    /// [`insecure`](Config::insecure) or a [`transport`](Config::transport).
    ///
    /// It needs one of the cargo features `tls` (the default), `tls-ring` and `tls-aws-lc-rs`.
    #[cfg_attr(
        docsrs,
        doc(cfg(any(feature = "tls", feature = "tls-ring", feature = "tls-aws-lc-rs")))
    )]
    pub fn tls(
        self,
        certificate: impl Into<PathBuf>,
        key: impl Into<PathBuf>,
        ca: impl Into<PathBuf>,
    ) -> Config {
        Config { tls: Some(PeerTls::new(certificate, key, ca)), ..self }
    }

    /// Replaces a silent leader after this time, from 50 ms to 60 s; heartbeats come ten times as
    /// often. By default the time adapts to the network, between 300 ms and 1 s. With this setting,
    /// a node that has lost its quorum also waits this long before calls fail with
    /// `Error::Unavailable`.
    pub fn election_timeout(self, timeout: Duration) -> Config {
        Config { election_timeout: Some(timeout), ..self }
    }

    /// How long a request may wait; by default 5 s plus two election timeouts. More than a year,
    /// such as `Duration::MAX`, counts as a year.
    ///
    /// It includes the wait for a busy state machine, which is checked once in a heartbeat interval.
    /// It does not limit a start, a shutdown, or the work of a snapshot, a backup or a comparison.
    pub fn request_timeout(self, timeout: Duration) -> Config {
        Config { request_timeout: Some(timeout.min(REQUEST_TIMEOUT_MAX)), ..self }
    }

    /// Leadership moves to the healthy node with the highest priority; the default is 0. A node
    /// is not healthy while its state machine is behind, for example while it installs a snapshot.
    pub fn leader_priority(self, priority: u64) -> Config {
        Config { leader_priority: priority, ..self }
    }

    /// Lets either of two voters continue when the other fails. `url` is that of a `synod witness`
    /// on a third machine, such as `https://witness:2390`. Both members need it. Only with Raft.
    pub fn witness(mut self, url: impl Into<String>) -> Config {
        self.witness.location = Some(url.into());
        self
    }

    /// As [`Config::witness`], in a bucket or in a store of your own. The `name` is logged and
    /// replicated. To move the witness, call this for the old store, and then for the new store
    /// with another name.
    pub fn witness_store(mut self, name: &str, store: impl Store) -> Config {
        self.witness.stores.opened.insert(name.to_owned(), Arc::new(store));
        self.witness(name)
    }

    /// The client certificate for a `synod witness`, its key, and the CA of the server's
    /// certificate, as PEM files. By default the system's CAs are trusted.
    pub fn witness_tls(
        mut self,
        certificate: impl Into<PathBuf>,
        key: impl Into<PathBuf>,
        ca: impl Into<PathBuf>,
    ) -> Config {
        self.witness.tls = Some(PeerTls::new(certificate, key, ca));
        self
    }

    /// With a witness, how long [`Node::shutdown`](crate::Node::shutdown) waits until the other
    /// member can continue alone; by default 20 s.
    pub fn witness_stop_timeout(mut self, timeout: Duration) -> Config {
        self.witness.stop_timeout = Some(timeout);
        self
    }

    /// Takes a snapshot after this many bytes of commands, or twice the last snapshot's size if
    /// that is more; by default 64 MiB. A state machine with files only syncs them then.
    pub fn snapshot_bytes(self, bytes: u64) -> Config {
        Config { snapshot_bytes: Some(bytes), ..self }
    }

    /// The new `host:port` of each node that has moved. The founders and the address in
    /// [`Config::join`] stay as they were. It needs no quorum, so all nodes may move at
    /// once.
    pub fn moved<A: Into<String>>(self, addresses: impl IntoIterator<Item = (u64, A)>) -> Config {
        Config {
            moved: addresses.into_iter().map(|(id, address)| (id, address.into())).collect(),
            ..self
        }
    }

    /// Founds a cluster with the state in this [backup](crate::Node::backup). Every founder gets
    /// the same file and an empty data directory, and one of them gets
    /// [`create_new`](Config::create_new). Later starts do not read the file. Only with Raft.
    pub fn restore_from(self, backup: impl Into<PathBuf>) -> Config {
        Config { backup: Some(backup.into()), ..self }
    }

    /// After the permanent loss of a majority: this node continues as the only member, with its
    /// whole log. Commands that only the others had are lost. Use it for one start of one node.
    /// Only with Raft.
    ///
    /// It is ignored if the last start had it too. For a second recovery, first start once without
    /// it.
    ///
    /// Move the other nodes' data away first. If a majority of them runs with its data while it
    /// cannot reach this node, it can acknowledge commands, and those commands are lost.
    pub fn force_new_cluster(self) -> Config {
        Config { is_forced: true, ..self }
    }

    /// With a [witness](Config::witness), [`Config::force_new_cluster`] first watches the witness
    /// for up to 30 s, and fails if the other member still writes to it. This skips that check. If
    /// the other member runs, both nodes then acknowledge commands.
    pub fn witness_ignore_holder(mut self) -> Config {
        self.witness.ignores_holder = true;
        self
    }

    /// How fast the node reads its log and its snapshot to find damage, and the pause between two
    /// passes; by default 8 MiB a second and 12 hours. A rate of 0 turns it off.
    pub fn scrub(self, bytes_per_second: u64, interval: Duration) -> Config {
        Config { scrub_bytes_per_second: bytes_per_second, scrub_interval: interval, ..self }
    }

    /// The configuration of the member `id` at this node's address, in a cluster of these founders.
    pub(crate) fn with_identity(
        mut self,
        id: u64,
        founders: Vec<(u64, String)>,
    ) -> Result<Config, StartError> {
        let own = self.own_address()?.authority();
        // The program knows this node by its configured ID, also when it moves it.
        let has_moved = self.moved.iter().any(|(moved, _)| *moved == self.id);
        let as_founder = founders.iter().find(|(founder, _)| *founder == id);
        if has_moved || as_founder.is_some_and(|(_, original)| *original != own) {
            self.moved.push((id, own.clone()));
        }
        if self.contacts.is_none() && id != self.id {
            self.configured_id.get_or_insert(self.id);
        }
        let joined_at = as_founder.is_none().then_some(own);
        Ok(Config { id, founders, joined_at, ..self })
    }

    pub(crate) fn is_founder(&self) -> bool {
        self.founders.iter().any(|(founder, _)| *founder == self.id)
    }

    /// Whether the node may use its own port at, or send commands to, an address off loopback.
    pub(crate) fn may_leave_loopback(&self) -> bool {
        self.tls.is_some() || self.transport.is_some() || self.is_insecure
    }

    /// Fails if the node would listen, or dial one of `peers`, off loopback without protection.
    pub(crate) fn check_exposure(&self, peers: &[Address]) -> Result<(), StartError> {
        let own = self.own_address()?;
        let listen = self.listen.filter(|socket| !socket.ip().to_canonical().is_loopback());
        let dialled = [&own].into_iter().chain(peers).find(|address| !address.is_local());
        match listen.map(|socket| socket.to_string()).or(dialled.map(Address::authority)) {
            Some(address) if !self.may_leave_loopback() => Err(StartError::Insecure { address }),
            _ => Ok(()),
        }
    }

    /// The address at which the other nodes reach this one.
    pub(crate) fn own_address(&self) -> Result<Address, StartError> {
        if let Some(moved) = self.new_addresses()?.remove(&self.id) {
            return Ok(moved);
        }
        match &self.joined_at {
            Some(address) => self.url(address).map_err(StartError::config),
            None => Ok(self.addresses()?.1),
        }
    }

    /// The parsed addresses of [`Config::moved`].
    pub(crate) fn new_addresses(&self) -> Result<BTreeMap<u64, Address>, StartError> {
        self.moved
            .iter()
            .map(|(id, address)| Ok((*id, self.url(address).map_err(StartError::config)?)))
            .collect()
    }

    /// The founders' addresses by ID, with the changes of [`Config::moved`].
    pub(crate) fn moved_founders(&self) -> Result<BTreeMap<u64, Address>, StartError> {
        let (mut founders, _) = self.addresses()?;
        for (id, address) in self.new_addresses()? {
            founders.entry(id).and_modify(|old| *old = address);
        }
        Ok(founders)
    }

    /// The URL for a `host:port`.
    pub(crate) fn url(&self, address: &str) -> Result<Address, String> {
        let scheme = if self.tls.is_some() { "https" } else { "http" };
        Address::parse("address", &format!("{scheme}://{address}"))
            .map_err(|_| format!("the address {address:?} is not of the form host:port"))
    }

    /// Validates the IDs and addresses. Returns the founders' addresses by ID, and this node's
    /// address, both without the changes of `moved`.
    pub(crate) fn addresses(&self) -> Result<(BTreeMap<u64, Address>, Address), StartError> {
        let mut founders = BTreeMap::new();
        for (id, address) in &self.founders {
            let address = self.url(address).map_err(StartError::config)?;
            if founders.contains_key(id) || founders.values().any(|other| *other == address) {
                return Err(StartError::config(format!(
                    "founder {id} has the ID or the address of another founder"
                )));
            }
            founders.insert(*id, address);
        }
        if self.id == 0 || founders.contains_key(&0) {
            return Err(StartError::config("node IDs must not be 0"));
        }
        if !(1..=MEMBERS_MAX).contains(&founders.len()) {
            return Err(StartError::config(format!("a cluster needs 1 to {MEMBERS_MAX} founders")));
        }
        let own = match (founders.get(&self.id), &self.joined_at) {
            (Some(own), _) => Ok(own.clone()),
            (None, Some(address)) => self.url(address),
            (None, None) => {
                Err(format!("node {} is not a founder; start it with `Config::join`", self.id))
            }
        };
        Ok((founders, own.map_err(StartError::config)?))
    }

    /// Validates the election timeout, and derives the engine's settings.
    pub(crate) fn settings(&self) -> Result<Settings, StartError> {
        let timeout = self.election_timeout.unwrap_or(Duration::from_secs(1));
        if !(Duration::from_millis(50)..=Duration::from_secs(60)).contains(&timeout) {
            return Err(StartError::config(format!(
                "the election timeout {timeout:?} is not between 50 ms and 60 s"
            )));
        }
        let mut settings = Settings::timed(timeout / 10, timeout);
        if self.election_timeout.is_some() {
            settings.detection = Detection::Fixed;
        }
        settings.scales = self.accepts_joins;
        settings.request_timeout = self.request_timeout.unwrap_or(settings.request_timeout);
        settings.leader_priority = self.leader_priority;
        settings.witness.clone_from(&self.witness.location);
        let default = CompactionPolicy::default();
        let bytes_min = self.snapshot_bytes.unwrap_or(default.bytes_min);
        settings.limits.compaction = CompactionPolicy { deliveries_min: 1, bytes_min, ..default };
        Ok(settings)
    }
}

/// Derives the cluster ID, which is equal on all nodes with the same cluster name and founders'
/// IDs.
pub(crate) fn cluster_id(name: &str, founders: &BTreeMap<u64, Address>) -> u64 {
    let ids: Vec<u8> = founders.keys().flat_map(|id| id.to_le_bytes()).collect();
    u64::from(crc32c::crc32c(name.as_bytes())) << 32 | u64::from(crc32c::crc32c(&ids))
}

/// Hashes the founders' addresses, to distinguish clusters with the same name and IDs. The cluster
/// ID cannot include the addresses, because existing data directories store it without them.
pub(crate) fn founders_digest(founders: &BTreeMap<u64, Address>) -> u64 {
    let addresses: Vec<String> = founders.values().map(Address::authority).collect();
    crc32c::crc32c(addresses.join(",").as_bytes()).into()
}
