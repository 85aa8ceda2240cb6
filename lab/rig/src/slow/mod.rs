//! The slow profile: each member, client or witness has a [`Machine`] that is far from all others.
//!
//! A machine is a [`Host`] with a host name and a certificate. To connect to another machine, a
//! process waits [`LOOKUP`] for the name server, gets a first address that drops packets, and then
//! waits [`ROUND_TRIP`] for each exchange, the TCP handshake included. A relay on loopback could not
//! delay that handshake, or a refusal, because the kernel answers both at once.
//!
//! This process is the *observer*. It has a host of its own, whose packets are neither delayed nor
//! cut, so a test sees at once what a member does.
//!
//! | file | what |
//! |---|---|
//! | `addresses` | the addresses of the machines |
//! | `conditions` | other delays than these, dead machines, and faults of the name server |
//! | `router` | delays and drops packets |
//! | `name_server` | answers lookups, slowly |
//! | `forwarder` | ports on loopback through which the observer reaches a machine |

mod addresses;
mod conditions;
mod forwarder;
mod name_server;
mod router;

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::oneshot;

use self::addresses::MACHINES_MAX;
pub(crate) use self::addresses::OBSERVER;
pub use self::conditions::{Conditions, NameFault};
use self::name_server::NameServer;
use self::router::Router;
use crate::certificate::{Certificate, Security};
use crate::host::{Host, Mounts, Sockets};
use crate::network::Link;
use crate::process::Process;

/// The round trip between any two machines, as over a satellite link.
pub const ROUND_TRIP: Duration = Duration::from_millis(800);

/// How long the name server takes for each answer.
pub const LOOKUP: Duration = Duration::from_secs(2);

/// The factor by which a test lengthens its own timeouts in the slow profile.
pub const TIMEOUT_FACTOR: u32 = 5;

/// The domain of all machines. RFC 6761 reserves `.test`.
const DOMAIN: &str = "slow.test";

/// Checks that this user can run the slow profile on this system.
///
/// # Errors
/// One sentence that says what is missing.
pub fn check_support() -> Result<()> {
    let directory = tempfile::tempdir().context("cannot create a temporary directory")?;
    create_observer(directory.path()).map(drop)
}

/// Creates the observer's host, and the mounts by which every machine uses its name server.
fn create_observer(directory: &Path) -> Result<(Host, Sockets, Mounts)> {
    let mounts = name_server::configure_resolver(directory)
        .with_context(|| format!("cannot write in {}", directory.display()))?;
    let create = || {
        let host = Host::create("observer", OBSERVER)?;
        let sockets = host.sockets().context("cannot create a socket in a namespace")?;
        let mut trial = host.command("/bin/sh".as_ref(), &mounts);
        Process::spawn(trial.args(["-c", ":"]).stdin(Stdio::null()))
            .context("cannot mount over /etc/resolv.conf")?;
        anyhow::Ok((host, sockets))
    };
    let (host, sockets) =
        create().context("the slow profile needs Linux with user, network and mount namespaces")?;
    Ok((host, sockets, mounts))
}

/// A host in the slow profile. It shares all files with this process, except the resolver's.
pub struct Machine {
    /// Its host name, such as `m0.slow.test`.
    pub name: String,
    /// The address on which its servers listen. It is the second address of its name.
    pub address: Ipv4Addr,
    /// A certificate for its name, if the cluster has a CA.
    pub certificate: Option<Certificate>,
    host: Host,
    mounts: Mounts,
}

impl Machine {
    /// A command that runs on this machine.
    pub fn command(&self, program: impl AsRef<OsStr>) -> Command {
        self.host.command(program.as_ref(), &self.mounts)
    }
}

/// The machines of one cluster, and the thread that connects them.
pub(crate) struct SlowNetwork {
    conditions: Arc<Mutex<Conditions>>,
    router: Arc<Router>,
    name_server: Arc<NameServer>,
    observer: Arc<Sockets>,
    mounts: Mounts,
    /// It has the resolver's files, and a directory with the certificate of each machine.
    directory: PathBuf,
    machines_created: Mutex<u8>,
    runtime: Handle,
    /// The thread, and a sender that stops it when it is dropped.
    thread: Option<(JoinHandle<()>, oneshot::Sender<()>)>,
}

impl SlowNetwork {
    pub(crate) fn new(directory: PathBuf, conditions: Conditions) -> Result<SlowNetwork> {
        let (host, observer, mounts) = create_observer(&directory)?;
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let handle = runtime.handle().clone();
        let _context = handle.enter();
        let conditions = Arc::new(Mutex::new(conditions));
        let router = Router::start(conditions.clone());
        router.connect(&host, OBSERVER, None)?;
        let name_server = NameServer::start(&observer, conditions.clone())
            .context("cannot start the name server")?;
        let (running, stopped) = oneshot::channel();
        let thread = std::thread::Builder::new()
            .name("slow network".to_owned())
            .spawn(move || _ = runtime.block_on(stopped))?;
        Ok(SlowNetwork {
            conditions,
            router,
            name_server,
            observer: Arc::new(observer),
            mounts,
            directory,
            machines_created: Mutex::new(0),
            runtime: handle.clone(),
            thread: Some((thread, running)),
        })
    }

    /// Creates a machine whose host name begins with `label`. Cuts affect it only if it has the
    /// number of a `member`.
    pub(crate) fn add_machine(
        &self,
        label: &str,
        member: Option<usize>,
        security: Option<&Security>,
    ) -> Result<Machine> {
        let mut created = self.machines_created.lock();
        ensure!(
            *created < MACHINES_MAX,
            "the slow profile has addresses for only {MACHINES_MAX} machines, including replaced members"
        );
        let name = format!("{label}.{DOMAIN}");
        let address = addresses::of_machine(*created);
        let certificate = security
            .map(|security| security.certify(&name, &self.directory.join(label)))
            .transpose()?;
        let host = Host::create(label, address)?;
        let _context = self.runtime.enter();
        self.router.connect(&host, address, member)?;
        self.name_server.add(&name, address);
        *created += 1;
        Ok(Machine { name, address, certificate, host, mounts: self.mounts.clone() })
    }

    /// Returns an address on loopback that leads to this port of a machine, without delay.
    pub(crate) fn forward(&self, machine: &Machine, port: u16) -> std::io::Result<SocketAddr> {
        let _context = self.runtime.enter();
        forwarder::start(self.observer.clone(), (machine.address, port).into())
    }

    pub(crate) fn set_conditions(&self, conditions: Conditions) {
        *self.conditions.lock() = conditions;
    }

    /// Cuts these links, and heals all others.
    pub(crate) fn set_cuts(&self, cuts: BTreeSet<Link>) {
        self.router.set_cuts(cuts);
    }

    /// How often a connection was stalled by a cut so far.
    pub(crate) fn stalls(&self) -> u64 {
        self.router.stalls()
    }
}

impl Drop for SlowNetwork {
    fn drop(&mut self) {
        // The thread's tasks keep the observer's process alive, which must not outlive the cluster.
        if let Some((thread, running)) = self.thread.take() {
            drop(running);
            _ = thread.join();
        }
    }
}
