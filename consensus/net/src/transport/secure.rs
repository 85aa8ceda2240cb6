//! TLS between members: dialled and accepted connections, plain or encrypted.

use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use synod_tls::client::ClientSide;
use synod_tls::socket::{Socket, TlsStream};
use synod_tls::{TlsError, handshake};
use tokio::sync::{OnceCell, oneshot};
use tokio::task::JoinSet;
use tokio_util::either::Either;

use super::OPENING_MAX;
use super::stream::{HostCheck, SocketStream};
use super::supplied::Supplier;
use crate::connect::{self, LookupError, PlainStream};
use crate::{Address, PeerTls, TlsPort};

/// Names of one certificate that are resolved at the same time.
const LOOKUPS_MAX: usize = 32;

/// The certificates for connections between members.
#[derive(Debug, Default)]
pub struct PeerSecurity {
    settings: PeerTls,
    /// The application's connections, which replace sockets and TLS.
    pub(super) supplier: Option<Arc<Supplier>>,
    /// See [`PeerSecurity::tls_only`].
    pub(super) is_tls_only: bool,
    /// For accepted connections.
    port: Option<TlsPort>,
    /// For dialled connections; opened at the first `https` address.
    dialled: OnceCell<ClientSide>,
}

impl PeerSecurity {
    /// For dialling only.
    pub fn dialling(settings: &PeerTls) -> PeerSecurity {
        PeerSecurity { settings: settings.clone(), ..PeerSecurity::default() }
    }

    /// For connections that the application opens, accepts and secures.
    #[must_use]
    pub fn supplied(supplier: Arc<Supplier>) -> PeerSecurity {
        PeerSecurity { supplier: Some(supplier), ..PeerSecurity::default() }
    }

    /// For dialling and accepting.
    ///
    /// # Errors
    /// One sentence that names the file that cannot be used.
    pub fn open(settings: &PeerTls) -> Result<PeerSecurity, TlsError> {
        let port = match &settings.port {
            Some(port) => Some(TlsPort::new(port.files()?.open()?, "peer")),
            None => None,
        };
        let mut security = PeerSecurity { port, ..PeerSecurity::dialling(settings) };
        // A file that cannot be used stops the start, instead of every later connection.
        if security.port.is_some() && settings.dialled.rules.authorities.is_some() {
            security.dialled = OnceCell::from(open_side(settings)?);
        }
        Ok(security)
    }

    /// The TLS configuration for dialling. Its files are read on first use, by another thread:
    /// their mount may hang.
    async fn side(&self) -> io::Result<&ClientSide> {
        let read_files = || async {
            let settings = self.settings.clone();
            let (sender, side) = oneshot::channel();
            std::thread::Builder::new()
                .name("synod-tls-files".to_owned())
                .spawn(move || drop(sender.send(open_side(&settings))))?;
            side.await.map_err(io::Error::other)?.map_err(io::Error::other)
        };
        self.dialled.get_or_try_init(read_files).await
    }

    /// The address that connections to members are opened from, if one is configured.
    pub(super) fn local_address(&self) -> Option<IpAddr> {
        self.settings.local
    }

    /// The client's part of TLS on a connection to `address`, if its scheme asks for that.
    pub(super) async fn secure(
        &self,
        plain: PlainStream,
        address: &Address,
        limit: Duration,
    ) -> io::Result<SocketStream> {
        let socket = match plain {
            plain if !self.has_tls_with(address) => return Ok(Either::Left(plain)),
            Either::Left(tcp) => Socket::from(tcp),
            Either::Right(unix) => Socket::from(unix),
        };
        let config = self.side().await?.current();
        let encrypted = handshake::connect(socket, config, address.certified_host(), limit).await;
        encrypted.map(|stream| Either::Right(Box::new(stream))).map_err(|error| match error.kind() {
            io::ErrorKind::UnexpectedEof => io::Error::new(
                error.kind(),
                "the peer closed the connection in the TLS handshake: is its port plain text (http://)?",
            ),
            _ => error,
        })
    }

    /// Performs the server's part of TLS. Returns `None` if there was no successful handshake,
    /// which needs no further logging. `from` names the peer in the log.
    pub(super) async fn accept(&self, stream: Socket, from: &str) -> io::Result<Option<TlsStream>> {
        let Some(port) = &self.port else { return Err(io::ErrorKind::Unsupported.into()) };
        Ok(port.accept(stream, from, OPENING_MAX).await)
    }

    /// Returns the check of an accepted peer's certificate against its address, if that is
    /// configured. `ip` is `None` for a Unix socket. `members` are the hosts that a wildcard in the
    /// certificate may stand for.
    pub(super) fn host_check(
        &self,
        stream: &TlsStream,
        ip: Option<IpAddr>,
        members: Vec<String>,
    ) -> Option<HostCheck> {
        if !self.settings.checks_hosts {
            return None;
        }
        let ip = ip?;
        let (names, addresses) = stream.hosts()?;
        Some(Box::pin(async move { check_hosts(&names, &addresses, ip, members).await }))
    }
}

fn open_side(settings: &PeerTls) -> Result<ClientSide, TlsError> {
    settings.dialled.clone().open_with_revocations(settings.revoked.clone())
}

/// Compares the hosts of a peer's certificate with the address that it dials from. A wildcard
/// cannot be resolved, so the hosts in `members` that it covers are resolved instead. A certificate
/// that names no host passes.
async fn check_hosts(
    names: &[String],
    addresses: &[IpAddr],
    from: IpAddr,
    members: Vec<String>,
) -> io::Result<()> {
    let names_no_host = names.is_empty() && addresses.is_empty();
    if names_no_host || addresses.contains(&from) {
        return Ok(());
    }
    let covered = |host: &&String| names.iter().any(|name| synod_tls::covers(name, host));
    let plain = names.iter().filter(|name| !name.starts_with('*'));
    let hosts: Vec<String> = plain.chain(members.iter().filter(covered)).cloned().collect();
    let mut failure = None;
    // One certificate often names all members. In turn, slow lookups would add up.
    for some in hosts.chunks(LOOKUPS_MAX) {
        let mut lookups = JoinSet::new();
        for host in some {
            let host = host.clone();
            lookups.spawn(async move { connect::has_address(&host, from).await });
        }
        while let Some(is_caller) = lookups.join_next().await {
            match is_caller? {
                Ok(true) => return Ok(()),
                Err(error @ LookupError::Failed { .. }) => failure = Some(error),
                Ok(false) | Err(LookupError::NoSuchName { .. }) => {}
            }
        }
    }
    if let Some(error) = failure {
        let why = format!("cannot compare the peer's certificate with its address {from}: {error}");
        return Err(io::Error::other(why));
    }
    Err(io::Error::other(format!(
        "the peer's certificate is for {names:?} and {addresses:?}, none of which is {from} \
         (--peer-skip-client-san-verification turns this check off)"
    )))
}
