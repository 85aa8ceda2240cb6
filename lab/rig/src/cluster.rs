//! A cluster of Synod or etcd on loopback: its members' addresses and flags, its leader, and its
//! partitions.

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, anyhow};
use parking_lot::Mutex;
use synod_client::tls;
use tempfile::TempDir;

use crate::certificate::{Certificate, HOST, Security, Tls};
use crate::http;
use crate::member::{Member, STATUS_TIMEOUT, block_on};
use crate::network::{Latency, Link, Network};
use crate::port::Port;
use crate::process::Launch;
use crate::program::Program;
use crate::wait::wait_for;

/// The flags of a member that joins a running cluster.
const JOINING: &[&str] = &["--initial-cluster-state=existing"];
/// The relays know a member's port on the second network by the member's number plus this.
const SECOND_NETWORK: usize = 1 << 16;
const NO_PORTS: &str = "cannot open ports for the members";

/// The settings of a new [`Cluster`].
#[must_use]
pub struct Builder {
    program: Program,
    count: usize,
    tls: Tls,
    latency: Option<Latency>,
    has_second_network: bool,
    directory: Option<PathBuf>,
    logs: Option<PathBuf>,
    name_prefix: String,
}

impl Builder {
    /// Protects the client and peer ports.
    pub fn tls(self, tls: Tls) -> Builder {
        Builder { tls, ..self }
    }

    /// Puts a relay in front of each peer port, which cuts need. It works on Linux only.
    pub fn relayed(self, latency: Latency) -> Builder {
        Builder { latency: Some(latency), ..self }
    }

    /// Gives each [relayed](Builder::relayed) member a second peer URL, with a relay of its own.
    /// That network is cut until the first [`Cluster::heal`] or other change of the cuts, so that
    /// all members begin on the first network. Later cuts affect only the first network.
    pub fn second_network(self) -> Builder {
        Builder { has_second_network: true, ..self }
    }

    /// Keeps the members' data below this directory, which is not deleted, instead of a temporary
    /// one.
    pub fn directory(self, directory: &Path) -> Builder {
        Builder { directory: Some(directory.to_owned()), ..self }
    }

    /// Keeps the logs in this directory, instead of next to the data.
    pub fn logs(self, directory: &Path) -> Builder {
        Builder { logs: Some(directory.to_owned()), ..self }
    }

    /// A member's name is this prefix and its number. The default is `m`.
    pub fn name_prefix(self, prefix: &str) -> Builder {
        Builder { name_prefix: prefix.to_owned(), ..self }
    }

    /// Creates the cluster without starting any member.
    ///
    /// # Errors
    /// If ports, directories, the certificate or keys cannot be created.
    pub fn prepare(self) -> Result<Cluster> {
        let network = self.latency.map(Network::new).transpose()?;
        let mut temporary = None;
        let directory = match self.directory {
            Some(directory) => directory,
            None => temporary.insert(temporary_directory()?).path().to_owned(),
        };
        let logs = self.logs.unwrap_or_else(|| directory.clone());
        for path in [&directory, &logs] {
            fs::create_dir_all(path)
                .with_context(|| format!("cannot create {}", path.display()))?;
        }
        let names: Vec<String> =
            (0..self.count).map(|number| format!("{}{number}", self.name_prefix)).collect();
        if self.program.needs_keys {
            self.program.create_keys(&names, &directory)?;
        }
        let cluster = Cluster {
            members: Mutex::default(),
            ports: Mutex::default(),
            network: network.map(Arc::new),
            has_second_network: self.has_second_network,
            security: Security::create(self.tls, &directory.join("tls"))?,
            program: self.program,
            name_prefix: self.name_prefix,
            directory,
            logs,
            _temporary: temporary,
        };
        for (number, name) in names.iter().enumerate() {
            let member = cluster.create_member(number, name)?;
            cluster.members.lock().push(member);
        }
        let members = cluster.members();
        for member in &members {
            cluster.set_flags(member, &members, &[]);
        }
        if cluster.has_second_network {
            let numbers = 0..members.len();
            let links_from = |from| numbers.clone().map(move |to| (from, to + SECOND_NETWORK));
            cluster.set_cuts(numbers.clone().flat_map(links_from));
        }
        Ok(cluster)
    }

    /// Starts the cluster, and waits until all members serve.
    ///
    /// # Errors
    /// As [`Builder::prepare`], [`Cluster::start_all`] and [`Cluster::await_ready`].
    pub fn start(self) -> Result<Cluster> {
        let cluster = self.prepare()?;
        cluster.start_all()?;
        cluster.await_ready()?;
        Ok(cluster)
    }
}

fn temporary_directory() -> Result<TempDir> {
    let directory = tempfile::Builder::new().prefix("synod-cluster-").tempdir();
    directory.context("cannot create a temporary directory for the members' data; check TMPDIR")
}

/// Members, numbered from 0. Dropping the cluster kills them, and deletes its directory if that is
/// temporary.
pub struct Cluster {
    members: Mutex<Vec<Arc<Member>>>,
    /// Also those of replaced members, which the others may still dial.
    ports: Mutex<Vec<Port>>,
    network: Option<Arc<Network>>,
    has_second_network: bool,
    security: Option<Security>,
    program: Program,
    name_prefix: String,
    directory: PathBuf,
    logs: PathBuf,
    _temporary: Option<TempDir>,
}

impl Drop for Cluster {
    fn drop(&mut self) {
        // A caller may still hold a member.
        self.kill_all();
        for port in self.ports.get_mut() {
            tls::forget(port.address());
        }
    }
}

impl Cluster {
    /// The default settings for `count` members: no TLS, no relays, a temporary directory.
    pub fn builder(program: &Program, count: usize) -> Builder {
        Builder {
            program: program.clone(),
            count,
            tls: Tls::None,
            latency: None,
            has_second_network: false,
            directory: None,
            logs: None,
            name_prefix: "m".to_owned(),
        }
    }

    /// Starts `count` members with the default settings, and waits until all serve.
    ///
    /// # Errors
    /// As [`Builder::start`].
    pub fn start(program: &Program, count: usize) -> Result<Cluster> {
        Cluster::builder(program, count).start()
    }

    /// The number of members, running or not.
    #[must_use]
    pub fn size(&self) -> usize {
        self.members.lock().len()
    }

    /// The member with this number.
    #[must_use]
    pub fn member(&self, number: usize) -> Arc<Member> {
        self.members.lock()[number].clone()
    }

    /// All members, running or not.
    #[must_use]
    pub fn members(&self) -> Vec<Arc<Member>> {
        self.members.lock().clone()
    }

    /// The members' client ports. `synod_client` knows their TLS settings.
    #[must_use]
    pub fn endpoints(&self) -> Vec<SocketAddr> {
        self.members.lock().iter().map(|member| member.client).collect()
    }

    /// The directory that holds the members' data directories.
    #[must_use]
    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// The certificate of all members and clients, if there is TLS.
    #[must_use]
    pub fn certificate(&self) -> Option<&Certificate> {
        self.security.as_ref().map(|security| &security.certificate)
    }

    /// A client with the cluster's TLS for another server, which has the cluster's certificate.
    #[must_use]
    pub fn http(&self, address: SocketAddr) -> http::Client {
        let client = http::Client::new(address);
        match &self.security {
            Some(security) => client.with_tls(security.http.clone()),
            None => client,
        }
    }

    /// Starts all members that are not running, without waiting until they serve.
    ///
    /// # Errors
    /// If the program cannot be run.
    pub fn start_all(&self) -> Result<()> {
        self.members().iter().try_for_each(|member| member.start())
    }

    /// Kills all members with SIGKILL.
    pub fn kill_all(&self) {
        for member in self.members() {
            member.kill();
        }
    }

    /// The members that are neither down nor paused.
    fn active(&self) -> Vec<Arc<Member>> {
        let mut members = self.members();
        members.retain(|member| member.is_running() && !member.is_paused());
        members
    }

    /// Waits until every member that is neither down nor paused is healthy.
    ///
    /// # Errors
    /// As [`Member::await_ready`].
    pub fn await_ready(&self) -> Result<()> {
        self.active().iter().try_for_each(|member| member.await_ready())
    }

    /// The member that says that it is the leader; of several, the one with the highest term. Each
    /// may take `timeout` to respond.
    ///
    /// # Errors
    /// If no member says so.
    pub async fn find_leader(&self, timeout: Duration) -> Result<usize> {
        let mut claims = Vec::new();
        let mut problem = anyhow!("the cluster has no leader");
        for member in self.active() {
            match member.fetch_status(timeout).await {
                Ok(status) => {
                    let own = status.header.map_or(0, |header| header.member_id);
                    if status.leader != 0 && status.leader == own {
                        claims.push((status.raft_term, member.number));
                    }
                }
                Err(error) => problem = error,
            }
        }
        claims.into_iter().max().map(|(_, number)| number).ok_or(problem)
    }

    /// [`Cluster::find_leader`] for blocking code, with half a second for each member.
    #[must_use]
    pub fn leader(&self) -> Option<usize> {
        block_on(self.find_leader(STATUS_TIMEOUT)).ok()
    }

    /// The leader, once there is one.
    ///
    /// # Errors
    /// As [`wait_for`].
    pub fn await_leader(&self) -> Result<usize> {
        wait_for("a leader", || self.leader())
    }

    /// Prepares one more member to join. The caller announces it to the cluster, and starts it.
    ///
    /// # Errors
    /// If there are no ports for it.
    pub fn add_member(&self) -> Result<Arc<Member>> {
        let mut members = self.members.lock();
        let number = members.len();
        let member = self.create_member(number, &format!("{}{number}", self.name_prefix))?;
        members.push(member.clone());
        self.set_flags(&member, &members, JOINING);
        Ok(member)
    }

    /// Kills a member, and gives its number to a new one with new ports, which is prepared as by
    /// [`Cluster::add_member`].
    ///
    /// # Errors
    /// If there are no ports for it.
    pub fn replace_member(&self, number: usize, name: &str) -> Result<Arc<Member>> {
        let mut members = self.members.lock();
        let member = self.create_member(number, name)?;
        members[number].kill();
        members[number] = member.clone();
        self.set_flags(&member, &members, JOINING);
        Ok(member)
    }

    /// A member without flags: they need the addresses of all members.
    fn create_member(&self, number: usize, name: &str) -> Result<Arc<Member>> {
        let client = self.reserve_port()?;
        let peer = self.reserve_port()?;
        let advertised = match &self.network {
            Some(network) => network.add_relay(number, peer).context(NO_PORTS)?,
            None => peer,
        };
        let mut peer_urls = vec![self.url(advertised)];
        if self.has_second_network {
            let relay =
                self.network().add_relay(number + SECOND_NETWORK, peer).context(NO_PORTS)?;
            peer_urls.push(self.url(relay));
        }
        if let Some(security) = &self.security {
            tls::register(&[client], HOST, &security.grpc);
        }
        let launch = Launch {
            path: self.program.path.clone(),
            subcommand: self.program.subcommand,
            flags: Vec::new(),
            env: self.program.env.clone(),
        };
        Ok(Arc::new(Member {
            name: name.to_owned(),
            client,
            peer,
            client_url: self.url(client),
            peer_url: self.url(advertised),
            peer_urls,
            data: self.directory.join(name),
            log_file: self.logs.join(format!("{name}.log")),
            number,
            network: self.network.clone(),
            tls: self.security.as_ref().map(|security| security.http.clone()),
            launch: Mutex::new(launch),
            running: Mutex::default(),
        }))
    }

    fn reserve_port(&self) -> Result<SocketAddr> {
        let port = Port::reserve().context(NO_PORTS)?;
        let address = port.address();
        self.ports.lock().push(port);
        Ok(address)
    }

    fn url(&self, address: SocketAddr) -> String {
        let scheme = if self.security.is_some() { "https" } else { "http" };
        format!("{scheme}://{address}")
    }

    fn set_flags(&self, member: &Member, all: &[Arc<Member>], extra: &[&str]) {
        let mut peers = Vec::new();
        for peer in all {
            peers.extend(peer.peer_urls.iter().map(|url| format!("{}={url}", peer.name)));
        }
        member.add_flags([
            format!("--name={}", member.name),
            format!("--data-dir={}", member.data.display()),
            format!("--listen-client-urls={}", member.client_url),
            format!("--advertise-client-urls={}", member.client_url),
            format!("--listen-peer-urls={}", self.url(member.peer)),
            format!("--initial-advertise-peer-urls={}", member.peer_urls.join(",")),
            format!("--initial-cluster={}", peers.join(",")),
        ]);
        member.add_flags(extra);
        if let Some(security) = &self.security {
            member.add_flags(&security.flags);
        }
        member.add_flags(&self.program.flags);
    }

    fn network(&self) -> &Network {
        self.network.as_ref().expect("only a cluster with relays can be cut")
    }

    /// Cuts these links between members, and heals all others. Clients reach every member
    /// regardless.
    ///
    /// # Panics
    /// Unless the cluster is [relayed](Builder::relayed); so do all methods below.
    pub fn set_cuts(&self, links: impl IntoIterator<Item = Link>) {
        self.network().set_cuts(links.into_iter().collect());
    }

    /// Cuts all links between members whose sides differ, and heals all others.
    pub fn partition<Side: PartialEq>(&self, side: impl Fn(usize) -> Side) {
        let size = self.size();
        let links = (0..size).flat_map(|from| (0..size).map(move |to| (from, to)));
        self.set_cuts(links.filter(|(from, to)| side(*from) != side(*to)));
    }

    /// Cuts one member off in both directions, and heals all other links.
    pub fn isolate(&self, number: usize) {
        self.partition(|member| member == number);
    }

    /// Puts the first `count` members at one site: links among them have no latency. Call it before
    /// they start.
    pub fn set_local_members(&self, count: usize) {
        self.network().set_local_members(count);
    }

    /// Heals all links.
    pub fn heal(&self) {
        self.set_cuts([]);
    }

    /// How often a connection was stalled by a cut so far.
    #[must_use]
    pub fn stalls(&self) -> u64 {
        self.network().stalls()
    }
}
