//! The configuration of a node.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use synod_net::{Address, PeerTls};
use synod_node::{Detection, MEMBERS_MAX, Settings};
use synod_replica::CompactionPolicy;

use crate::Error;

/// The configuration of a [`Node`](crate::Node).
#[derive(Clone, Debug)]
#[must_use]
pub struct Config {
    pub(crate) id: u64,
    pub(crate) data_dir: PathBuf,
    founders: Vec<(u64, String)>,
    join_as: Option<String>,
    pub(crate) listen: Option<SocketAddr>,
    pub(crate) cluster_name: String,
    pub(crate) tls: Option<PeerTls>,
    election_timeout: Option<Duration>,
    request_timeout: Option<Duration>,
    leader_priority: u64,
    snapshot_bytes: Option<u64>,
    moved: Vec<(u64, String)>,
    pub(crate) backup: Option<PathBuf>,
    pub(crate) is_forced: bool,
    pub(crate) scrub_bytes_per_second: u64,
    pub(crate) scrub_interval: Duration,
}

impl Config {
    /// The node `id`, with its files in `data_dir`.
    ///
    /// `founders` are the cluster's initial members, each with a non-zero ID and a `host:port`.
    /// Every node gets the same list at every start, also after the members have changed.
    pub fn new<A: Into<String>>(
        id: u64,
        data_dir: impl Into<PathBuf>,
        founders: impl IntoIterator<Item = (u64, A)>,
    ) -> Config {
        Config {
            id,
            data_dir: data_dir.into(),
            founders: founders.into_iter().map(|(id, address)| (id, address.into())).collect(),
            join_as: None,
            listen: None,
            cluster_name: String::new(),
            tls: None,
            election_timeout: None,
            request_timeout: None,
            leader_priority: 0,
            snapshot_bytes: None,
            moved: Vec::new(),
            backup: None,
            is_forced: false,
            scrub_bytes_per_second: 8 << 20,
            scrub_interval: Duration::from_hours(12),
        }
    }

    /// The `host:port` of a node that is not a founder, as given to
    /// [`Node::add_learner`](crate::Node::add_learner).
    pub fn join_as(self, address: impl Into<String>) -> Config {
        Config { join_as: Some(address.into()), ..self }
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
    /// this node's host, as server and as client. Without TLS, anybody who can reach the port can
    /// change the state.
    ///
    /// It needs one of the cargo features `tls` (the default), `tls-ring` and `tls-aws-lc-rs`.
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

    /// How long a request may wait; by default 5 s plus two election timeouts.
    pub fn request_timeout(self, timeout: Duration) -> Config {
        Config { request_timeout: Some(timeout), ..self }
    }

    /// Leadership moves to the healthy node with the highest priority; the default is 0.
    pub fn leader_priority(self, priority: u64) -> Config {
        Config { leader_priority: priority, ..self }
    }

    /// Takes a snapshot after this many bytes of commands, or twice the last snapshot's size if
    /// that is more; by default 64 MiB. A state machine with files only syncs them then.
    pub fn snapshot_bytes(self, bytes: u64) -> Config {
        Config { snapshot_bytes: Some(bytes), ..self }
    }

    /// The new `host:port` of each node that has moved. The founders and
    /// [`join_as`](Config::join_as) stay as they were. It needs no quorum, so all nodes may move at
    /// once.
    pub fn moved<A: Into<String>>(self, addresses: impl IntoIterator<Item = (u64, A)>) -> Config {
        Config {
            moved: addresses.into_iter().map(|(id, address)| (id, address.into())).collect(),
            ..self
        }
    }

    /// Founds a cluster with the state in this [backup](crate::Node::backup). Every founder gets
    /// the same file and an empty data directory; later starts do not read the file. Only with
    /// Raft.
    pub fn restore_from(self, backup: impl Into<PathBuf>) -> Config {
        Config { backup: Some(backup.into()), ..self }
    }

    /// After the permanent loss of a majority: this node continues as the only member, with its
    /// whole log. Commands that only the others had are lost. Use it for one start of one node.
    /// Only with Raft.
    pub fn force_new_cluster(self) -> Config {
        Config { is_forced: true, ..self }
    }

    /// How fast the node reads its log and its snapshot to find damage, and the pause between two
    /// passes; by default 8 MiB a second and 12 hours. A rate of 0 turns it off.
    pub fn scrub(self, bytes_per_second: u64, interval: Duration) -> Config {
        Config { scrub_bytes_per_second: bytes_per_second, scrub_interval: interval, ..self }
    }

    /// The parsed addresses of [`Config::moved`].
    pub(crate) fn new_addresses(&self) -> Result<BTreeMap<u64, Address>, Error> {
        self.moved
            .iter()
            .map(|(id, address)| Ok((*id, self.url(address).map_err(Error::Start)?)))
            .collect()
    }

    /// The URL for a `host:port`.
    pub(crate) fn url(&self, address: &str) -> Result<Address, String> {
        let scheme = if self.tls.is_some() { "https" } else { "http" };
        Address::parse("address", &format!("{scheme}://{address}"))
            .map_err(|_| format!("the address {address:?} is not of the form host:port"))
    }

    /// Validates the IDs and addresses. Returns the founders' addresses by ID, and this node's
    /// address, both without the changes of `moved`.
    pub(crate) fn addresses(&self) -> Result<(BTreeMap<u64, Address>, Address), Error> {
        let mut founders = BTreeMap::new();
        for (id, address) in &self.founders {
            let address = self.url(address).map_err(Error::Start)?;
            if founders.contains_key(id) || founders.values().any(|other| *other == address) {
                return Err(Error::start(format!(
                    "founder {id} has the ID or the address of another founder"
                )));
            }
            founders.insert(*id, address);
        }
        if self.id == 0 || founders.contains_key(&0) {
            return Err(Error::start("node IDs must not be 0"));
        }
        if !(1..=MEMBERS_MAX).contains(&founders.len()) {
            return Err(Error::start(format!("a cluster needs 1 to {MEMBERS_MAX} founders")));
        }
        let own = match (founders.get(&self.id), &self.join_as) {
            (Some(own), None) => Ok(own.clone()),
            (None, Some(address)) => self.url(address),
            (Some(_), Some(_)) => {
                Err(format!("node {} is a founder, and cannot use `join_as`", self.id))
            }
            (None, None) => {
                Err(format!("node {} is not a founder; give its address with `join_as`", self.id))
            }
        };
        Ok((founders, own.map_err(Error::Start)?))
    }

    /// Validates the election timeout, and derives the engine's settings.
    pub(crate) fn settings(&self) -> Result<Settings, Error> {
        let timeout = self.election_timeout.unwrap_or(Duration::from_secs(1));
        if !(Duration::from_millis(50)..=Duration::from_secs(60)).contains(&timeout) {
            return Err(Error::start(format!(
                "the election timeout {timeout:?} is not between 50 ms and 60 s"
            )));
        }
        let mut settings = Settings::timed(timeout / 10, timeout);
        if self.election_timeout.is_some() {
            settings.detection = Detection::Fixed;
        }
        settings.request_timeout = self.request_timeout.unwrap_or(settings.request_timeout);
        settings.leader_priority = self.leader_priority;
        let default = CompactionPolicy::default();
        let bytes_min = self.snapshot_bytes.unwrap_or(default.bytes_min);
        settings.limits.compaction = CompactionPolicy { deliveries_min: 1, bytes_min, ..default };
        Ok(settings)
    }
}
