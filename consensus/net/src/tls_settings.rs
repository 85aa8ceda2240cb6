//! The TLS settings of a port, and between members.

use std::net::IpAddr;
use std::path::PathBuf;

use synod_tls::client::ClientFiles;
use synod_tls::server::ServerFiles;
use synod_tls::{Rules, TlsError, made};

/// A port's TLS settings.
#[derive(Clone, Debug)]
pub struct PortTls {
    /// Where the certificate comes from.
    pub certificate: Certificate,
    /// The files and the rules for clients.
    pub files: ServerFiles,
}

/// Where a port's certificate comes from.
#[derive(Clone, Debug)]
pub enum Certificate {
    /// From the files in [`PortTls::files`].
    Given,
    /// Self-signed, and generated on first use.
    Generated {
        /// Where it is stored.
        directory: PathBuf,
        /// The hosts that it names.
        hosts: Vec<String>,
        /// How long it is valid.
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
    /// The file of revocation lists for dialled connections. Accepted connections use the file in
    /// `port`.
    pub revoked: Option<PathBuf>,
    /// Whether the certificate of a connecting peer must match the IP address that it connects
    /// from.
    pub checks_hosts: bool,
    /// The local address of dialled connections.
    pub local: Option<IpAddr>,
}

impl PeerTls {
    /// Mutual TLS from PEM files. This member shows `certificate` in both directions, and accepts
    /// only peers whose certificate is signed by `ca`. A dialled peer's certificate must also name
    /// the host in its `https://` address.
    #[must_use]
    pub fn new(
        certificate: impl Into<PathBuf>,
        key: impl Into<PathBuf>,
        ca: impl Into<PathBuf>,
    ) -> PeerTls {
        let certificate: PathBuf = certificate.into();
        let key: PathBuf = key.into();
        let rules = Rules { authorities: Some(ca.into()), ..Rules::default() };
        let identity = Some((certificate.clone(), key.clone()));
        let files = ServerFiles {
            certificate,
            key,
            asks_clients: true,
            revoked: None,
            rules: rules.clone(),
        };
        PeerTls {
            port: Some(PortTls { certificate: Certificate::Given, files }),
            dialled: ClientFiles { identity, trusts_everybody: false, rules },
            ..PeerTls::default()
        }
    }
}

impl PortTls {
    /// The files to open; generates a self-signed certificate first, if needed.
    ///
    /// # Errors
    /// If it cannot be written.
    pub fn files(&self) -> Result<ServerFiles, TlsError> {
        let mut files = self.files.clone();
        if let Certificate::Generated { directory, hosts, years } = &self.certificate {
            (files.certificate, files.key) = made::certificate(directory, hosts, *years)?;
        }
        Ok(files)
    }
}
