//! What replaces TLS in a build without it. A request for TLS is an error, and never falls back to
//! plain text.

use std::io;
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use super::stream::SocketStream;
use super::supplied::Supplier;
use crate::Address;
use crate::connect::PlainStream;

pub(super) fn unsupported() -> io::Error {
    io::Error::new(
        io::ErrorKind::Unsupported,
        "this program was built without TLS: enable synod's cargo feature `tls`, `tls-ring` or `tls-aws-lc-rs`",
    )
}

/// Whether TLS between members was requested.
#[derive(Clone, Debug, Default)]
pub struct PeerTls {
    is_requested: bool,
}

impl PeerTls {
    /// Requests mutual TLS, which [`PeerSecurity::open`] refuses in this build.
    #[must_use]
    pub fn new(
        _certificate: impl Into<PathBuf>,
        _key: impl Into<PathBuf>,
        _ca: impl Into<PathBuf>,
    ) -> PeerTls {
        PeerTls { is_requested: true }
    }
}

/// Plain text between members.
#[derive(Debug, Default)]
pub struct PeerSecurity {
    /// The application's connections, which replace sockets and TLS.
    pub(super) supplier: Option<Arc<Supplier>>,
    /// See [`PeerSecurity::tls_only`].
    pub(super) is_tls_only: bool,
}

impl PeerSecurity {
    /// For dialling only; dialling an `https` address fails.
    pub fn dialling(_settings: &PeerTls) -> PeerSecurity {
        PeerSecurity::default()
    }

    /// For connections that the application opens, accepts and secures.
    #[must_use]
    pub fn supplied(supplier: Arc<Supplier>) -> PeerSecurity {
        PeerSecurity { supplier: Some(supplier), is_tls_only: false }
    }

    /// For dialling and accepting.
    ///
    /// # Errors
    /// If the settings request TLS.
    pub fn open(settings: &PeerTls) -> io::Result<PeerSecurity> {
        if settings.is_requested { Err(unsupported()) } else { Ok(PeerSecurity::default()) }
    }

    /// This build leaves the local address of connections to the system.
    pub(super) fn local_address(&self) -> Option<IpAddr> {
        None
    }

    /// Refuses a connection whose address asks for TLS.
    pub(super) async fn secure(
        &self,
        plain: PlainStream,
        address: &Address,
        _limit: Duration,
    ) -> io::Result<SocketStream> {
        if self.has_tls_with(address) { Err(unsupported()) } else { Ok(plain) }
    }
}
