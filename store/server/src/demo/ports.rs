//! The ports of a demo, all on 127.0.0.1.
//!
//! The peer ports are part of the cluster's identity, so they are chosen once and stored in the
//! data directory. All other ports may change between runs.

use std::fs;
use std::net::TcpListener;
use std::path::Path;
use std::sync::Arc;

use anyhow::{Context, Result, bail};
use synod_ctl::demo_link::socket_path;
use tokio::net::{TcpSocket, UnixListener};

/// etcd's default client port. The commands use it when they are given no endpoint.
pub(super) const USUAL_CLIENT_PORT: u16 = 2379;
/// The ports of the first five members, as in etcd's examples.
const CLIENT_PORTS: [u16; 5] = [USUAL_CLIENT_PORT, 22379, 32379, 42379, 52379];
const PEER_PORTS: [u16; 5] = [2380, 22380, 32380, 42380, 52380];
const DASHBOARD_PORT: u16 = 2378;
/// The port of the demo's proxy. 23790 is the default of `synod proxy`, and stays free for that
/// command.
const PROXY_PORT: u16 = 23791;
/// Asks the system for any free port.
const ANY_PORT: u16 = 0;

/// The file in the data directory that stores the peer ports.
pub(super) const PORTS_FILE: &str = "peer-ports";

/// The chosen ports. The lists have an entry for each member.
#[derive(Clone, Debug)]
pub(super) struct Ports {
    pub(super) clients: Vec<u16>,
    /// The advertised peer ports, at which the relays listen.
    pub(super) peers: Vec<u16>,
    /// The ports at which the members listen for the relays.
    pub(super) behind_relays: Vec<u16>,
    pub(super) dashboard: u16,
    pub(super) proxy: u16,
    /// Whether the demo wanted [`USUAL_CLIENT_PORT`], and another program has it.
    pub(super) is_usual_port_taken: bool,
    /// Keeps the system from offering the port of a stopped member to another program.
    _reservations: Arc<[TcpSocket]>,
}

impl Ports {
    /// Chooses the usual ports where they are free, unless the user wants `any_ports`.
    pub(super) fn choose(directory: &Path, count: usize, any_ports: bool) -> Result<Ports> {
        let mut finder = PortFinder { any_ports, held: Vec::new() };
        let peers = peer_ports(&mut finder, directory, count)?;
        let clients = finder.find_many(&CLIENT_PORTS, count)?;
        Ok(Ports {
            is_usual_port_taken: !any_ports && clients[0] != USUAL_CLIENT_PORT,
            dashboard: finder.find(DASHBOARD_PORT)?,
            proxy: finder.find(PROXY_PORT)?,
            behind_relays: finder.find_many(&[], count)?,
            clients,
            peers,
            _reservations: finder.held.into_iter().filter_map(reserve).collect(),
        })
    }
}

/// Replaces a listener by a socket that is only bound. Linux lets a server listen at such a port,
/// but gives it to nobody who asks for any port. Other systems would keep the server out too.
fn reserve(listener: TcpListener) -> Option<TcpSocket> {
    if !cfg!(target_os = "linux") {
        return None;
    }
    let address = listener.local_addr().ok()?;
    let socket = TcpSocket::new_v4().ok()?;
    socket.set_reuseaddr(true).ok()?;
    drop(listener);
    socket.bind(address).ok()?;
    Some(socket)
}

/// The URL of a port of the demo.
pub(super) fn url(port: u16) -> String {
    format!("http://127.0.0.1:{port}")
}

/// Finds free ports. It keeps them open until it is dropped, so that the system never offers one
/// twice.
struct PortFinder {
    any_ports: bool,
    held: Vec<TcpListener>,
}

impl PortFinder {
    fn hold(&mut self, port: u16) -> std::io::Result<u16> {
        let listener = TcpListener::bind(("127.0.0.1", port))?;
        let port = listener.local_addr()?.port();
        self.held.push(listener);
        Ok(port)
    }

    /// Reserves `preferred` if it is wanted and available, and otherwise any free port.
    fn find(&mut self, preferred: u16) -> Result<u16> {
        if !self.any_ports
            && !is_claimed_by_demo(preferred)
            && let Ok(port) = self.hold(preferred)
        {
            return Ok(port);
        }
        self.hold(ANY_PORT).context("cannot listen on 127.0.0.1")
    }

    fn find_many(&mut self, preferred: &[u16], count: usize) -> Result<Vec<u16>> {
        (0..count)
            .map(|member| self.find(preferred.get(member).copied().unwrap_or(ANY_PORT)))
            .collect()
    }
}

/// Whether another demo owns this client port. Binding the port would not show that, because it is
/// free while that demo has stopped its member. The demo's control socket stays bound.
fn is_claimed_by_demo(port: u16) -> bool {
    let probe = UnixListener::bind(socket_path(port));
    // On other systems the socket is a file, which remains after its demo has exited and so proves
    // nothing.
    cfg!(target_os = "linux") && probe.is_err()
}

/// The number of members of the cluster in this directory; `None` if no demo has used it. Fails if
/// one of its peer ports is in use, because its demo may be running.
pub(super) fn size_of_stopped_cluster(directory: &Path) -> Result<Option<usize>> {
    let Some(ports) = stored_peer_ports(directory)? else { return Ok(None) };
    hold_stored(&mut PortFinder { any_ports: false, held: Vec::new() }, directory, &ports)?;
    Ok(Some(ports.len()))
}

/// Returns the peer ports that the first run has stored. The first run chooses and stores them.
fn peer_ports(finder: &mut PortFinder, directory: &Path, count: usize) -> Result<Vec<u16>> {
    let Some(ports) = stored_peer_ports(directory)? else {
        let file = directory.join(PORTS_FILE);
        let ports = finder.find_many(&PEER_PORTS, count)?;
        let words: Vec<String> = ports.iter().map(u16::to_string).collect();
        fs::write(&file, words.join(" ") + "\n")
            .with_context(|| format!("cannot write {}", file.display()))?;
        return Ok(ports);
    };
    if ports.len() != count {
        bail!(
            "the data in {} belongs to {stored} members, not to {count}: use --members={stored}, choose another --data-dir, \
             or delete the data with --fresh",
            directory.display(),
            stored = ports.len(),
        );
    }
    hold_stored(finder, directory, &ports)?;
    Ok(ports)
}

fn stored_peer_ports(directory: &Path) -> Result<Option<Vec<u16>>> {
    let file = directory.join(PORTS_FILE);
    let text = match fs::read_to_string(&file) {
        Ok(text) => text,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error).with_context(|| format!("cannot read {}", file.display())),
    };
    let Ok(ports) = text.split_whitespace().map(str::parse).collect::<Result<Vec<u16>, _>>() else {
        bail!(
            "{} does not list ports: delete the directory to start a new cluster",
            file.display()
        );
    };
    Ok(Some(ports))
}

fn hold_stored(finder: &mut PortFinder, directory: &Path, ports: &[u16]) -> Result<()> {
    for port in ports {
        if finder.hold(*port).is_err() {
            bail!(
                "port {port} is in use, and the cluster in {} needs it. If another demo is running, stop it with Ctrl-C, \
                 or give this one a new --data-dir",
                directory.display()
            );
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    /// A second run gets the stored peer ports, and no port serves two purposes.
    #[test]
    fn peer_ports_are_kept_and_no_port_is_chosen_twice() {
        let directory = tempfile::tempdir().unwrap();
        let first = Ports::choose(directory.path(), 15, true).unwrap();
        let Ports { clients, peers, behind_relays, dashboard, proxy, .. } = first.clone();
        let all = [clients, peers, behind_relays, vec![dashboard, proxy]].concat();
        assert_eq!(BTreeSet::from_iter(&all).len(), 3 * 15 + 2);

        let stored = fs::read_to_string(directory.path().join(PORTS_FILE)).unwrap();
        let stored: Vec<u16> =
            stored.split_whitespace().map(|port| port.parse().unwrap()).collect();
        assert_eq!(stored, first.peers);
        let error = Ports::choose(directory.path(), 3, true).unwrap_err();
        assert!(error.to_string().contains("--members=15"), "{error}");
    }

    /// A port stays taken while its member is stopped, and the member can listen there again.
    #[test]
    #[cfg(target_os = "linux")]
    fn ports_stay_reserved() {
        let directory = tempfile::tempdir().unwrap();
        let ports = Ports::choose(directory.path(), 3, true).unwrap();
        for port in [&ports.clients, &ports.behind_relays].into_iter().flatten() {
            let address = ([127, 0, 0, 1], *port).into();
            assert!(TcpSocket::new_v4().unwrap().bind(address).is_err());
            TcpListener::bind(address).unwrap();
        }
    }
}
