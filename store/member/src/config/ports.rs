//! Where a member listens: `--listen-...-urls`, `--advertise-client-urls`, `--socket-reuse-port`.

use std::collections::BTreeSet;

use synod_front::flag_values::{Address, ConfigError, Place};

use super::values::Values;

/// Where a member listens, and where clients reach it.
#[derive(Clone, Debug)]
pub struct Ports {
    /// The URLs to listen on for clients.
    pub clients: Vec<Address>,
    /// Separate URLs to listen on for HTTP. If there are any, `clients` serves only gRPC.
    pub http: Vec<Address>,
    /// The URLs to listen on for peers.
    pub peers: Vec<Address>,
    /// Additional URLs to listen on for metrics and health checks.
    pub metrics: Vec<Address>,
    /// The URLs under which clients reach the member.
    pub advertised: Vec<Address>,
    /// Whether listeners set SO_REUSEPORT.
    pub reuse_port: bool,
}

impl Ports {
    /// Reads the flags.
    ///
    /// # Errors
    /// For an address that is invalid, or taken by another of the flags.
    pub(super) fn read(values: &Values) -> Result<Ports, ConfigError> {
        let (clients, advertised) = client_addresses(values)?;
        let peers = values.bind_list("listen-peer-urls")?;
        let metrics = values.list("listen-metrics-urls")?;
        for address in &metrics {
            address.to_listen("listen-metrics-urls")?;
        }
        let http = values.list("listen-client-http-urls")?;
        let reuse_port = values.boolean("socket-reuse-port")?;
        let ports = Ports { clients, http, peers, metrics, advertised, reuse_port };
        ports.check_distinct()?;
        Ok(ports)
    }

    /// Whether the system chooses all peer ports, so that no peer can know where to connect.
    pub(crate) fn are_peer_ports_unknown(&self) -> bool {
        self.peers.iter().all(Address::is_any_port)
    }

    /// The URLs to listen on, by flag.
    pub(crate) fn by_flag(&self) -> [(&'static str, &[Address]); 4] {
        [
            ("listen-client-urls", &self.clients),
            ("listen-client-http-urls", &self.http),
            ("listen-peer-urls", &self.peers),
            ("listen-metrics-urls", &self.metrics),
        ]
    }

    /// Refuses an address that two listeners would need.
    fn check_distinct(&self) -> Result<(), ConfigError> {
        let mut seen: Vec<(std::net::SocketAddr, &str, bool)> = Vec::new();
        let mut paths = BTreeSet::new();
        for (flag, addresses) in self.by_flag() {
            for address in addresses {
                let socket = match address.to_listen(flag)? {
                    Place::Tcp(socket) => socket,
                    Place::Unix(path) => {
                        let is_new = paths.insert(path);
                        if is_new {
                            continue;
                        }
                        return Err(ConfigError::new(format!(
                            "--{flag}: '{address}' is already in use"
                        )));
                    }
                };
                let is_tls = address.scheme.is_tls();
                let clash = seen.iter().find(|(other, theirs, other_tls)| {
                    // Clients may speak plain text and TLS on one port.
                    let may_share = flag != "listen-peer-urls"
                        && flag == *theirs
                        && is_tls != *other_tls
                        && *other == socket;
                    // For port 0, the system chooses a free port each time.
                    let is_same_port = other.port() == socket.port() && socket.port() != 0;
                    let hosts_overlap = other.ip() == socket.ip()
                        || other.ip().is_unspecified()
                        || socket.ip().is_unspecified();
                    is_same_port && hosts_overlap && !may_share
                });
                if let Some((_, other, _)) = clash {
                    return Err(ConfigError::new(format!(
                        "--{flag}: '{address}': port {} is already used by --{other}; each needs \
                         its own",
                        socket.port()
                    )));
                }
                seen.push((socket, flag, is_tls));
            }
        }
        Ok(())
    }
}

/// Returns the URLs to listen on for clients, and the URLs to advertise to them.
fn client_addresses(values: &Values) -> Result<(Vec<Address>, Vec<Address>), ConfigError> {
    let listen = values.bind_list("listen-client-urls")?;
    if values.is_set("listen-client-urls") && !values.is_set("advertise-client-urls") {
        return Err(ConfigError::new(
            "--advertise-client-urls is required when --listen-client-urls is set: it gives \
             clients the address of this member",
        ));
    }
    let advertise = values.list("advertise-client-urls")?;
    if advertise.is_empty() {
        return Err(ConfigError::new(
            "--advertise-client-urls: no address is listed; expected http://HOST:PORT,...",
        ));
    }
    Ok((listen, advertise))
}
