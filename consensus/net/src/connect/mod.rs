//! The connector, through which members, the library, the witness and the commands open their
//! sockets. No other module resolves a name or connects.
//!
//! A connection takes several steps, each of at least one round trip. One time limit for all of
//! them would have to fit the most distant peer and the slowest name server. So:
//!
//! - A [`lookup`] has no limit but the resolver's own, and its answer is kept if it comes late.
//! - The addresses of a name [`race`], so that a dead one costs 250 ms (RFC 8305).
//! - Each further [`step`] has the whole limit for itself, and its error names it.
//! - A caller that tries again keeps a [`StepLimit`], which grows after a timeout.

#![expect(clippy::disallowed_methods, reason = "this is the connector")]

mod alike;
mod limit;
mod names;
mod racing;

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use tokio::net::{TcpStream, UnixStream};
use tokio_util::either::Either;

pub use alike::{resolve_alike, resolve_alike_blocking};
pub use limit::{StepLimit, step};
pub use names::{LookupError, has_address, lookup, lookup_blocking, lookup_or_earlier};
pub use racing::race;

use crate::Address;

/// A connection before TLS.
pub type PlainStream = Either<TcpStream, UnixStream>;

/// Opens the socket of a URL, from the address `local` if there is one. `limit` does not apply to
/// the lookup.
///
/// # Errors
/// A [`LookupError`] inside an I/O error, or the error of the [`race`] or of the Unix socket.
pub async fn open(
    address: &Address,
    local: Option<IpAddr>,
    limit: Duration,
) -> io::Result<PlainStream> {
    match address.path() {
        Some(path) => unix(path).await.map(Either::Right),
        None => tcp(&address.host, address.port, local, limit).await.map(Either::Left),
    }
}

/// As [`open`], for a caller that keeps trying. After a failure at a name's earlier addresses, it
/// does not wait for the current ones: a later attempt finds them.
///
/// # Errors
/// As [`open`].
pub async fn attempt(
    address: &Address,
    local: Option<IpAddr>,
    limit: Duration,
) -> io::Result<PlainStream> {
    if address.path().is_some() {
        return open(address, local, limit).await;
    }
    let sockets = lookup_or_earlier(&address.host, address.port).await?;
    race(&sockets, local, limit).await.map(Either::Left)
}

/// Connects to a Unix socket. That succeeds or fails at once, so it needs no time limit.
///
/// # Errors
/// The system's.
pub async fn unix(path: &std::path::Path) -> io::Result<UnixStream> {
    UnixStream::connect(path).await
}

async fn tcp(
    host: &str,
    port: u16,
    local: Option<IpAddr>,
    limit: Duration,
) -> io::Result<TcpStream> {
    let found = names::current_or_earlier(host).await?;
    let mut outcome = race(&with_port(&found.addresses, port), local, limit).await;
    // A failure at an earlier address says nothing about a host that has moved since.
    if outcome.is_err() && !found.is_current {
        let current = lookup(host, port).await?;
        if current != with_port(&found.addresses, port) {
            outcome = race(&current, local, limit).await;
        }
    }
    outcome
}

fn with_port(addresses: &[SocketAddr], port: u16) -> Vec<SocketAddr> {
    let mut sockets = addresses.to_vec();
    for socket in &mut sockets {
        socket.set_port(port);
    }
    sockets
}

/// Whether the error proves that nothing listens at the address: the host has refused the
/// connection, or the Unix socket does not exist.
///
/// A timeout proves nothing. Nor does an unreachable network or host, which may be this machine's
/// own fault. Nor does a [failed lookup](LookupError::NoSuchName).
#[must_use]
pub fn proves_absence(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::ConnectionRefused | io::ErrorKind::NotFound)
}
