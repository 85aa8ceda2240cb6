//! The flags for TLS: certificates, trusted CAs, allowed names, versions and cipher suites.

use std::net::IpAddr;
use std::path::{Path, PathBuf};

use synod_front::flag_values::{Address, ConfigError, Scheme};
use synod_net::{Certificate, PeerTls, PortTls};
use synod_tls::choices::Choices;
use synod_tls::client::ClientFiles;
use synod_tls::server::ServerFiles;
use synod_tls::{AllowedNames, Rules};

use super::ports::Ports;
use super::values::Values;

/// TLS with clients and with members.
#[derive(Clone, Debug)]
pub struct Tls {
    /// With clients; `None`: plain text only.
    pub clients: Option<PortTls>,
    /// Between members.
    pub peers: PeerTls,
}

impl Tls {
    /// Reads the flags.
    ///
    /// # Errors
    /// For the first invalid value or contradiction.
    pub(super) fn read(
        values: &Values,
        data_dir: &Path,
        ports: &Ports,
    ) -> Result<Tls, ConfigError> {
        let clients = clients(values, data_dir, ports)?;
        Ok(Tls { clients, peers: peers(values, data_dir, &ports.peers)? })
    }
}

/// The paths in a certificate's flag and in its key's flag; `None` if neither is set. One without
/// the other is an error.
fn pair(
    values: &Values,
    certificate: &str,
    key: &str,
) -> Result<Option<(PathBuf, PathBuf)>, ConfigError> {
    match (values.get(certificate), values.get(key)) {
        ("", "") => Ok(None),
        ("", _) => Err(ConfigError::new(format!(
            "--{key} is set, but --{certificate} is not: both are needed"
        ))),
        (_, "") => Err(ConfigError::new(format!(
            "--{certificate} is set, but --{key} is not: both are needed"
        ))),
        (certificate, key) => Ok(Some((certificate.into(), key.into()))),
    }
}

fn choices(values: &Values) -> Result<Choices, ConfigError> {
    Choices::parse(
        values.get("tls-min-version"),
        values.get("tls-max-version"),
        values.get("cipher-suites"),
    )
    .map_err(|wrong| ConfigError::new(wrong.to_string()))
}

/// The names of one port's flags.
struct Names {
    listen: &'static str,
    certificate: &'static str,
    key: &'static str,
    authorities: &'static str,
    asks_clients: &'static str,
    revoked: &'static str,
    /// The flags that list allowed names.
    allowed: &'static [&'static str],
    automatic: &'static str,
    /// Not a flag: the directory for generated certificates, below the data directory as in etcd.
    directory: &'static str,
}

const CLIENTS: Names = Names {
    listen: "listen-client-urls",
    certificate: "cert-file",
    key: "key-file",
    authorities: "trusted-ca-file",
    asks_clients: "client-cert-auth",
    revoked: "client-crl-file",
    allowed: &["client-cert-allowed-cn", "client-cert-allowed-hostname"],
    automatic: "auto-tls",
    directory: "fixtures/client",
};

const PEERS: Names = Names {
    listen: "listen-peer-urls",
    certificate: "peer-cert-file",
    key: "peer-key-file",
    authorities: "peer-trusted-ca-file",
    asks_clients: "peer-client-cert-auth",
    revoked: "peer-crl-file",
    allowed: &["peer-cert-allowed-cn", "peer-cert-allowed-hostname"],
    automatic: "peer-auto-tls",
    directory: "fixtures/peer",
};

impl Names {
    /// Returns the first flag in use that rejects some valid certificates: a list of allowed names,
    /// or a revocation list.
    fn narrowing(&self, values: &Values) -> Option<&'static str> {
        self.allowed.iter().copied().chain([self.revoked]).find(|flag| !values.get(flag).is_empty())
    }

    /// Refuses a flag that restricts access and would have no effect. `demand` is the flag that
    /// is set and makes the port demand certificates, if there is one.
    fn check_enforced(
        &self,
        values: &Values,
        demand: Option<&str>,
        addresses: &[Address],
    ) -> Result<(), ConfigError> {
        let Some(flag) = demand.or(self.narrowing(values)) else { return Ok(()) };
        // A running cluster moves to TLS by giving all members their certificates before any
        // listens with one.
        let is_moving =
            self.certificate == PEERS.certificate && !values.get(self.certificate).is_empty();
        if !is_moving && !addresses.iter().any(|address| address.scheme.is_tls()) {
            return Err(ConfigError::new(format!(
                "--{flag} needs TLS, and would restrict nothing: set --{} and --{} and listen on \
                 https://, or remove it",
                self.certificate, self.key
            )));
        }
        if demand.is_none() && values.path(self.authorities).is_none() {
            return Err(ConfigError::new(format!(
                "--{flag} would restrict nothing, because no certificate is required: set --{}, or \
                 remove it",
                self.authorities
            )));
        }
        if let Some(flag) = self
            .allowed
            .iter()
            .find(|flag| !values.get(flag).is_empty() && values.words(flag).is_empty())
        {
            return Err(ConfigError::new(format!(
                "--{flag} is set, but lists no name: add one, or remove the flag"
            )));
        }
        Ok(())
    }

    /// Refuses a demand for certificates without a file of CAs. The machine's CAs would then apply,
    /// and they give a certificate to anybody who owns a domain.
    fn check_authorities(&self, values: &Values) -> Result<(), ConfigError> {
        if values.boolean(self.asks_clients)? && values.path(self.authorities).is_none() {
            return Err(ConfigError::new(format!(
                "--{} would admit certificates of every public CA: set --{}",
                self.asks_clients, self.authorities
            )));
        }
        Ok(())
    }

    /// Refuses a certificate beside the default listener, which is plain text. A user who names an
    /// `http://` listener has asked for plain text.
    fn check_used(&self, values: &Values, addresses: &[Address]) -> Result<(), ConfigError> {
        let flag = match values.path(self.certificate) {
            Some(_) => self.certificate,
            None if values.boolean(self.automatic)? => self.automatic,
            None => return Ok(()),
        };
        if values.is_set(self.listen) || addresses.iter().any(|address| address.scheme.is_tls()) {
            return Ok(());
        }
        Err(ConfigError::new(format!(
            "--{flag} would not be used, because the default listener is plain text: give --{} an \
             https:// URL",
            self.listen
        )))
    }
}

/// Whether members present generated certificates to each other, which no CA has signed.
fn has_generated_peers(values: &Values) -> bool {
    values.boolean(PEERS.automatic).unwrap_or(false) && values.get(PEERS.certificate).is_empty()
}

/// Reads the certificate and the rules of one port. Returns `None` if it has no certificate, given
/// or generated.
fn port(
    values: &Values,
    flags: &Names,
    allowed: AllowedNames,
    data_dir: &Path,
    addresses: &[Address],
) -> Result<Option<PortTls>, ConfigError> {
    let automatic = values.boolean(flags.automatic)?;
    let given = pair(values, flags.certificate, flags.key)?;
    let authorities = values.path(flags.authorities);
    let asks = values.boolean(flags.asks_clients)?;
    let (certificate, (file, key)) = match given {
        Some(files) => (Certificate::Given, files),
        None if automatic => {
            let years = values.integer("self-signed-cert-validity", 1, 100)?;
            let mut hosts: Vec<String> = addresses
                .iter()
                .filter(|address| address.path().is_none())
                .map(|address| address.host.clone())
                .collect();
            hosts.extend(["localhost".to_owned(), "127.0.0.1".to_owned()]);
            hosts.sort();
            hosts.dedup();
            let directory = data_dir.join(flags.directory);
            (Certificate::Generated { directory, hosts, years: years as u32 }, Default::default())
        }
        None => return Ok(None),
    };
    let files = ServerFiles {
        certificate: file,
        key,
        // As in etcd, a file of trusted CAs alone makes the port demand certificates, too.
        asks_clients: asks || authorities.is_some(),
        revoked: values.path(flags.revoked),
        rules: Rules { authorities, allowed, choices: choices(values)?, speaks: &[] },
    };
    Ok(Some(PortTls { certificate, files }))
}

/// Reads the flags for clients.
fn clients(
    values: &Values,
    data_dir: &Path,
    ports: &Ports,
) -> Result<Option<PortTls>, ConfigError> {
    let addresses = &ports.clients;
    let demand = values.boolean(CLIENTS.asks_clients)?.then_some(CLIENTS.asks_clients);
    let demand = demand.or(values.path(CLIENTS.authorities).map(|_| CLIENTS.authorities));
    let all_addresses = [&ports.clients[..], &ports.http, &ports.metrics].concat();
    CLIENTS.check_enforced(values, demand, &all_addresses)?;
    let hosts = values.words("client-cert-allowed-hostname");
    let allowed = AllowedNames { hosts, common_names: values.words("client-cert-allowed-cn") };
    let mut port = port(values, &CLIENTS, allowed, data_dir, addresses)?;
    if let Some(port) = &mut port {
        port.files.rules.speaks = &["h2", "http/1.1"];
    }
    check_schemes("listen-client-urls", addresses, port.is_some(), "--cert-file and --key-file")?;
    CLIENTS.check_authorities(values)?;
    CLIENTS.check_used(values, &all_addresses)?;
    Ok(port)
}

/// Reads the flags for members.
fn peers(values: &Values, data_dir: &Path, addresses: &[Address]) -> Result<PeerTls, ConfigError> {
    let allowed = AllowedNames {
        common_names: values.words("peer-cert-allowed-cn"),
        hosts: values.words("peer-cert-allowed-hostname"),
    };
    if !allowed.common_names.is_empty() && !allowed.hosts.is_empty() {
        return Err(ConfigError::new(
            "--peer-cert-allowed-cn and --peer-cert-allowed-hostname are mutually exclusive: \
             choose one",
        ));
    }
    // --peer-trusted-ca-file alone is no demand here: a member that listens in plain text needs it
    // to dial.
    PEERS.check_enforced(
        values,
        values.boolean(PEERS.asks_clients)?.then_some(PEERS.asks_clients),
        addresses,
    )?;
    let port = port(values, &PEERS, allowed.clone(), data_dir, addresses)?;
    check_schemes(
        "listen-peer-urls",
        addresses,
        port.is_some(),
        "--peer-cert-file and --peer-key-file",
    )?;
    let shown = match pair(values, "peer-client-cert-file", "peer-client-key-file")? {
        Some(files) => Some(files),
        None => pair(values, "peer-cert-file", "peer-key-file")?,
    };
    let is_generated = has_generated_peers(values);
    if is_generated {
        // No CA has signed a generated certificate, so members that must satisfy a CA need another
        // certificate to dial with.
        let is_ca_unenforceable = values.path(PEERS.authorities).is_some() && shown.is_none();
        let authorities = is_ca_unenforceable.then_some(PEERS.authorities);
        if let Some(flag) = authorities.or(PEERS.narrowing(values)) {
            return Err(ConfigError::new(format!(
                "--{flag} cannot be enforced with the generated certificates of --peer-auto-tls: \
                 set --peer-cert-file and --peer-key-file, or remove it"
            )));
        }
        if shown.is_none() && values.boolean(PEERS.asks_clients)? {
            return Err(ConfigError::new(
                "--peer-client-cert-auth cannot be enforced with the generated certificates of \
                 --peer-auto-tls: remove --peer-client-cert-auth, which leaves the peer port open \
                 as in etcd, or give the members certificates from a CA",
            ));
        }
    }
    PEERS.check_authorities(values)?;
    PEERS.check_used(values, addresses)?;
    let dialled = ClientFiles {
        // Generated certificates prove nothing about a member.
        trusts_everybody: is_generated,
        identity: shown,
        rules: Rules {
            authorities: values.path("peer-trusted-ca-file"),
            allowed,
            choices: choices(values)?,
            speaks: &[],
        },
    };
    let skips = "peer-skip-client-san-verification";
    Ok(PeerTls {
        port,
        dialled,
        revoked: values.path(PEERS.revoked),
        checks_hosts: !values.boolean(skips)?,
        local: local(values)?,
    })
}

/// The address to dial peers from: `--local-address`, or with `--set-member-localaddr` the first
/// advertised IP address that is neither loopback nor unspecified. `None` lets the system choose.
fn local(values: &Values) -> Result<Option<IpAddr>, ConfigError> {
    let given = values.get("local-address");
    if !given.is_empty() {
        let wrong =
            |_| ConfigError::new(format!("--local-address={given}: expected an IP address"));
        return given.parse().map(Some).map_err(wrong);
    }
    if !values.boolean("set-member-localaddr")? {
        return Ok(None);
    }
    let advertised = values.list("initial-advertise-peer-urls")?;
    let addresses = advertised.iter().filter_map(|address| address.host.parse::<IpAddr>().ok());
    Ok(addresses.into_iter().find(|ip| !ip.is_loopback() && !ip.is_unspecified()))
}

/// Refuses a URL with TLS on a port without a certificate. `needed` names the flags to set.
fn check_schemes(
    flag: &str,
    addresses: &[Address],
    has_tls: bool,
    needed: &str,
) -> Result<(), ConfigError> {
    match addresses.iter().find(|address| address.scheme.is_tls() && !has_tls) {
        Some(address) => Err(ConfigError::new(format!(
            "--{flag}: '{address}' needs a certificate: set {needed}"
        ))),
        None => Ok(()),
    }
}

/// Warnings about TLS flags that are valid, but protect less than the operator may expect, or are
/// partly ignored.
pub(super) fn remarks(values: &Values, clients: &[Address], peers: &[Address]) -> Vec<String> {
    let mut remarks = Vec::new();
    for (flags, addresses) in [(&CLIENTS, clients), (&PEERS, peers)] {
        let listen = flags.listen;
        let is_set = |flag: &&str| !values.get(flag).is_empty();
        if let Some(file) = [flags.certificate, flags.authorities].into_iter().find(is_set) {
            for address in addresses {
                let is_plain_peer_socket =
                    address.scheme == Scheme::Unix && file == PEERS.certificate;
                if address.scheme == Scheme::Http || is_plain_peer_socket {
                    remarks.push(format!(
                        "--{listen}: {address} is plain text, although --{file} is set: whoever \
                         reaches it needs no certificate"
                    ));
                }
            }
        }
    }
    if let Ok(choices) = choices(values)
        && !choices.left_out.is_empty()
    {
        remarks.push(format!(
            "--cipher-suites: not offered, because they are weak: {}",
            choices.left_out.join(", ")
        ));
    }
    remarks
}
