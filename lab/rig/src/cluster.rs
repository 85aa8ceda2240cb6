//! A cluster of Synod or etcd, on loopback or in the slow profile: its members' addresses and flags,
//! its leader, and its partitions.

use std::ffi::OsStr;
use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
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
use crate::slow::{Conditions, Machine, OBSERVER, SlowNetwork};
use crate::wait::wait_for;

/// The flags of a member that joins a running cluster.
const JOINING: &[&str] = &["--initial-cluster-state=existing"];
/// The relays know a member's port on the second network by the member's number plus this.
const SECOND_NETWORK: usize = 1 << 16;
/// The ports of every member in the slow profile, where each has its own machine.
const CLIENT_PORT: u16 = 2379;
const PEER_PORT: u16 = 2380;
const NO_PORTS: &str = "cannot open ports for the members";

/// The settings of a new [`Cluster`].
#[must_use]
pub struct Builder {
    program: Program,
    count: usize,
    tls: Tls,
    latency: Option<Latency>,
    has_second_network: bool,
    /// Set if each member has a machine of its own.
    conditions: Option<Conditions>,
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

    /// Uses the [slow profile](crate::slow), which has mutual TLS, and allows cuts without relays.
    pub fn slow(self) -> Builder {
        Builder { conditions: Some(Conditions::slow()), tls: Tls::Mutual, ..self }
    }

    /// Gives each member a machine as in the slow profile, but without TLS, and on a fast network
    /// until [`Cluster::set_conditions`] changes that.
    pub fn on_machines(self) -> Builder {
        Builder { conditions: Some(Conditions::default()), ..self }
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
    /// If ports, directories, the certificate or keys cannot be created, or this system cannot run
    /// the slow profile.
    pub fn prepare(self) -> Result<Cluster> {
        let is_slow =
            self.conditions.as_ref().is_some_and(|conditions| conditions.has_dead_addresses);
        let has_other_tls = is_slow && self.tls != Tls::Mutual;
        ensure!(
            self.conditions.is_none() || (!has_other_tls && self.latency.is_none()),
            "the slow profile has mutual TLS and a network of its own, so it cannot have relays or other TLS"
        );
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
        // A peer port compares a caller's address with its certificate.
        let observer = OBSERVER.to_string();
        let hosts: &[&str] = if self.conditions.is_some() { &[HOST, &observer] } else { &[HOST] };
        let security = Security::create(self.tls, hosts, &directory.join("tls"))?;
        let mut slow = None;
        if let Some(conditions) = self.conditions {
            let network = SlowNetwork::new(directory.join("machines"), conditions)?;
            let client = network.add_machine("client", None, security.as_ref())?;
            slow = Some(SlowProfile { network, client });
        }
        let cluster = Cluster {
            members: Mutex::default(),
            ports: Mutex::default(),
            tls_endpoints: Mutex::default(),
            network: network.map(Arc::new),
            has_second_network: self.has_second_network,
            slow,
            security,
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

/// What a cluster in the slow profile has in addition.
struct SlowProfile {
    network: SlowNetwork,
    /// The machine of [`Cluster::client_command`].
    client: Machine,
}

/// Where a member is reached; see the fields of [`Member`].
struct Location {
    client: SocketAddr,
    peer: SocketAddr,
    client_url: String,
    peer_urls: Vec<String>,
    machine: Option<Machine>,
}

/// Members, numbered from 0. Dropping the cluster kills them, and deletes its directory if that is
/// temporary.
pub struct Cluster {
    members: Mutex<Vec<Arc<Member>>>,
    /// Also those of replaced members, which the others may still dial.
    ports: Mutex<Vec<Port>>,
    /// The client ports that `synod_client` reaches with TLS, also those of replaced members.
    tls_endpoints: Mutex<Vec<SocketAddr>>,
    network: Option<Arc<Network>>,
    has_second_network: bool,
    slow: Option<SlowProfile>,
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
        for endpoint in self.tls_endpoints.get_mut() {
            tls::forget(*endpoint);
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
            conditions: None,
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

    /// Replaces that certificate and its key by new ones from the same CA, in the same files.
    ///
    /// # Errors
    /// If the cluster has no TLS, or the files cannot be written.
    pub fn rotate_certificate(&self) -> Result<()> {
        self.security.as_ref().context("the cluster has no TLS")?.rotate()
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

    /// Whether it has the [slow profile](crate::slow).
    #[must_use]
    pub fn is_slow(&self) -> bool {
        self.slow.is_some()
    }

    /// A command for a client, which reaches the members at their `client_url`. In the slow profile
    /// it runs on a machine that is far from all of them.
    pub fn client_command(&self, program: impl AsRef<OsStr>) -> Command {
        match &self.slow {
            Some(slow) => slow.client.command(program),
            None => Command::new(program),
        }
    }

    /// Creates a machine for another server, such as a witness. No cut affects it.
    ///
    /// # Errors
    /// Unless the cluster has the slow profile, and an address for the machine.
    pub fn add_machine(&self, name: &str) -> Result<Machine> {
        self.create_machine(name, None)
    }

    fn create_machine(&self, name: &str, member: Option<usize>) -> Result<Machine> {
        let slow = self.slow.as_ref().context("only the slow profile has machines")?;
        slow.network.add_machine(name, member, self.security.as_ref())
    }

    /// Changes the network between the members' machines.
    ///
    /// # Errors
    /// If the members have no machines.
    pub fn set_conditions(&self, conditions: Conditions) -> Result<()> {
        let slow = self.slow.as_ref().context("the members have no machines of their own")?;
        slow.network.set_conditions(conditions);
        Ok(())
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
        let Location { client, peer, client_url, peer_urls, machine } = match &self.slow {
            Some(slow) => Cluster::locate_on(self.create_machine(name, Some(number))?, slow)?,
            None => self.locate_on_loopback(number)?,
        };
        if let Some(security) = &self.security {
            tls::register(&[client], HOST, &security.grpc);
            self.tls_endpoints.lock().push(client);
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
            client_url,
            peer_url: peer_urls[0].clone(),
            peer_urls,
            machine,
            data: self.directory.join(name),
            log_file: self.logs.join(format!("{name}.log")),
            number,
            network: self.network.clone(),
            tls: self.security.as_ref().map(|security| security.http.clone()),
            launch: Mutex::new(launch),
            running: Mutex::default(),
        }))
    }

    fn locate_on_loopback(&self, number: usize) -> Result<Location> {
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
        Ok(Location { client, peer, client_url: self.url(client), peer_urls, machine: None })
    }

    fn locate_on(machine: Machine, slow: &SlowProfile) -> Result<Location> {
        let scheme = if machine.certificate.is_some() { "https" } else { "http" };
        let url = |port| format!("{scheme}://{}:{port}", machine.name);
        Ok(Location {
            client: slow.network.forward(&machine, CLIENT_PORT).context(NO_PORTS)?,
            peer: slow.network.forward(&machine, PEER_PORT).context(NO_PORTS)?,
            client_url: url(CLIENT_PORT),
            peer_urls: vec![url(PEER_PORT)],
            machine: Some(machine),
        })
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
        let (listen_client, listen_peer) = match &member.machine {
            Some(machine) => {
                ((machine.address, CLIENT_PORT).into(), (machine.address, PEER_PORT).into())
            }
            None => (member.client, member.peer),
        };
        member.add_flags([
            format!("--name={}", member.name),
            format!("--data-dir={}", member.data.display()),
            format!("--listen-client-urls={}", self.url(listen_client)),
            format!("--advertise-client-urls={}", member.client_url),
            format!("--listen-peer-urls={}", self.url(listen_peer)),
            format!("--initial-advertise-peer-urls={}", member.peer_urls.join(",")),
            format!("--initial-cluster={}", peers.join(",")),
        ]);
        member.add_flags(extra);
        if let Some(security) = &self.security {
            let own = member.machine.as_ref().and_then(|machine| machine.certificate.as_ref());
            member.add_flags(security.flags(own.unwrap_or(&security.certificate)));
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
    /// Unless the cluster is [relayed](Builder::relayed) or [slow](Builder::slow); so do all methods
    /// below.
    pub fn set_cuts(&self, links: impl IntoIterator<Item = Link>) {
        let cuts = links.into_iter().collect();
        match &self.slow {
            Some(slow) => slow.network.set_cuts(cuts),
            None => self.network().set_cuts(cuts),
        }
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
    /// they start. It needs relays.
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
        match &self.slow {
            Some(slow) => slow.network.stalls(),
            None => self.network().stalls(),
        }
    }
}
