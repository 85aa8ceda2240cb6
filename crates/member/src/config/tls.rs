//! The flags for TLS: certificates, trusted authorities, allowed names, versions and cipher suites.

use std::net::IpAddr;
use std::path::{Path, PathBuf};

use synod_front::values::{Address, ConfigError, Scheme};
use synod_tls::choices::Choices;
use synod_tls::client::ClientFiles;
use synod_tls::server::ServerFiles;
use synod_tls::{Allowed, Rules, TlsError, made};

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
    pub(super) fn read(values: &Values, data_dir: &Path, ports: &Ports) -> Result<Tls, ConfigError> {
        let clients = clients(values, data_dir, &ports.clients)?;
        Ok(Tls { clients, peers: peers(values, data_dir, &ports.peers)? })
    }
}

/// A port's TLS settings.
#[derive(Clone, Debug)]
pub struct PortTls {
    certificate: Certificate,
    files: ServerFiles,
}

/// Where a port's certificate comes from.
#[derive(Clone, Debug)]
enum Certificate {
    Given,
    /// Generated in this folder below the data folder.
    Generated {
        folder: PathBuf,
        hosts: Vec<String>,
        years: u32,
    },
}

/// TLS between members.
#[derive(Clone, Debug, Default)]
pub struct PeerTls {
    /// For accepted connections; `None`: plain text.
    pub port: Option<PortTls>,
    /// For dialled connections to `https` addresses.
    pub dialled: ClientFiles,
    /// Whether the hosts in a peer's certificate are compared with its address.
    pub checks_hosts: bool,
    /// The local address of dialled connections.
    pub local: Option<IpAddr>,
}

impl PortTls {
    /// The files to open; generates the certificate of `--auto-tls` first.
    ///
    /// # Errors
    /// If it cannot be written.
    pub fn files(&self) -> Result<ServerFiles, TlsError> {
        let mut files = self.files.clone();
        if let Certificate::Generated { folder, hosts, years } = &self.certificate {
            (files.certificate, files.key) = made::certificate(folder, hosts, *years)?;
        }
        Ok(files)
    }
}

/// Either both files of a pair, or neither.
fn pair(values: &Values, certificate: &str, key: &str) -> Result<Option<(PathBuf, PathBuf)>, ConfigError> {
    match (values.get(certificate), values.get(key)) {
        ("", "") => Ok(None),
        ("", _) => {
            Err(ConfigError::new(format!("--{key} is set, but --{certificate} is not: both are needed")))
        }
        (_, "") => {
            Err(ConfigError::new(format!("--{certificate} is set, but --{key} is not: both are needed")))
        }
        (certificate, key) => Ok(Some((certificate.into(), key.into()))),
    }
}

fn choices(values: &Values) -> Result<Choices, ConfigError> {
    Choices::parse(values.get("tls-min-version"), values.get("tls-max-version"), values.get("cipher-suites"))
        .map_err(|wrong| ConfigError::new(wrong.to_string()))
}

/// The names of one port's flags.
struct Names {
    certificate: &'static str,
    key: &'static str,
    authorities: &'static str,
    asks_clients: &'static str,
    revoked: &'static str,
    automatic: &'static str,
    /// Below the data folder, as in etcd.
    folder: &'static str,
}

const CLIENTS: Names = Names {
    certificate: "cert-file",
    key: "key-file",
    authorities: "trusted-ca-file",
    asks_clients: "client-cert-auth",
    revoked: "client-crl-file",
    automatic: "auto-tls",
    folder: "fixtures/client",
};

const PEERS: Names = Names {
    certificate: "peer-cert-file",
    key: "peer-key-file",
    authorities: "peer-trusted-ca-file",
    asks_clients: "peer-client-cert-auth",
    revoked: "peer-crl-file",
    automatic: "peer-auto-tls",
    folder: "fixtures/peer",
};

fn port(
    values: &Values,
    flags: &Names,
    allowed: Allowed,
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
            let folder = data_dir.join(flags.folder);
            (Certificate::Generated { folder, hosts, years: years as u32 }, Default::default())
        }
        // Somebody who asks for certificates must not get plain text.
        None if asks && addresses.iter().all(|address| !address.scheme.is_tls()) => {
            return Err(ConfigError::new(format!(
                "--{} needs TLS: set --{} and --{}, and listen at https://",
                flags.asks_clients, flags.certificate, flags.key
            )));
        }
        None => return Ok(None),
    };
    let files = ServerFiles {
        certificate: file,
        key,
        // As in etcd, a list of authorities alone asks for certificates, too.
        asks_clients: asks || authorities.is_some(),
        revoked: values.path(flags.revoked),
        rules: Rules { authorities, allowed, choices: choices(values)?, speaks: &[] },
    };
    Ok(Some(PortTls { certificate, files }))
}

/// Reads the flags for clients.
fn clients(values: &Values, data_dir: &Path, addresses: &[Address]) -> Result<Option<PortTls>, ConfigError> {
    let hosts = values.words("client-cert-allowed-hostname");
    let allowed = Allowed { hosts, common_names: values.words("client-cert-allowed-cn") };
    let mut port = port(values, &CLIENTS, allowed, data_dir, addresses)?;
    if let Some(port) = &mut port {
        port.files.rules.speaks = &["h2", "http/1.1"];
    }
    check_schemes("listen-client-urls", addresses, port.is_some(), "--cert-file and --key-file")?;
    Ok(port)
}

/// Reads the flags for members.
fn peers(values: &Values, data_dir: &Path, addresses: &[Address]) -> Result<PeerTls, ConfigError> {
    let allowed = Allowed {
        common_names: values.words("peer-cert-allowed-cn"),
        hosts: values.words("peer-cert-allowed-hostname"),
    };
    if !allowed.common_names.is_empty() && !allowed.hosts.is_empty() {
        return Err(ConfigError::new(
            "--peer-cert-allowed-cn and --peer-cert-allowed-hostname exclude one another: choose one",
        ));
    }
    let port = port(values, &PEERS, allowed.clone(), data_dir, addresses)?;
    check_schemes("listen-peer-urls", addresses, port.is_some(), "--peer-cert-file and --peer-key-file")?;
    let shown = match pair(values, "peer-client-cert-file", "peer-client-key-file")? {
        Some(files) => Some(files),
        None => pair(values, "peer-cert-file", "peer-key-file")?,
    };
    let dialled = ClientFiles {
        // Generated certificates prove nothing about a member.
        trusts_everybody: matches!(&port, Some(PortTls { certificate: Certificate::Generated { .. }, .. })),
        identity: shown,
        rules: Rules {
            authorities: values.path("peer-trusted-ca-file"),
            allowed,
            choices: choices(values)?,
            speaks: &[],
        },
    };
    let skips = "peer-skip-client-san-verification";
    Ok(PeerTls { port, dialled, checks_hosts: !values.boolean(skips)?, local: local(values)? })
}

/// The address to dial from: `--local-address`, or the first one that is advertised.
fn local(values: &Values) -> Result<Option<IpAddr>, ConfigError> {
    let given = values.get("local-address");
    if !given.is_empty() {
        let wrong = |_| ConfigError::new(format!("--local-address={given}: allowed is an IP address"));
        return given.parse().map(Some).map_err(wrong);
    }
    if !values.boolean("set-member-localaddr")? {
        return Ok(None);
    }
    let advertised = values.list("initial-advertise-peer-urls")?;
    let addresses = advertised.iter().filter_map(|address| address.host.parse::<IpAddr>().ok());
    Ok(addresses.into_iter().find(|ip| !ip.is_loopback() && !ip.is_unspecified()))
}

fn check_schemes(flag: &str, addresses: &[Address], has_tls: bool, needed: &str) -> Result<(), ConfigError> {
    match addresses.iter().find(|address| address.scheme.is_tls() && !has_tls) {
        Some(address) => {
            Err(ConfigError::new(format!("--{flag}: '{address}' needs a certificate: set {needed}")))
        }
        None => Ok(()),
    }
}

/// What an operator should know about these flags.
pub(super) fn remarks(values: &Values, clients: &[Address], peers: &[Address]) -> Vec<String> {
    let mut remarks = Vec::new();
    let lists = [("cert-file", "listen-client-urls", clients), ("peer-cert-file", "listen-peer-urls", peers)];
    for (file, flag, addresses) in lists {
        for address in addresses.iter().filter(|address| address.scheme == Scheme::Http) {
            if !values.get(file).is_empty() {
                remarks.push(format!("--{flag}: {address} is plain text, although --{file} is set"));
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
