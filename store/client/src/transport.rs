//! Opens the socket of a connection.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, Result, anyhow};
use synod_tls::client::ClientSide;
use synod_tls::handshake;
use synod_tls::socket::{Socket, TlsStream};
use tokio::net::TcpStream;
use tokio_util::either::Either;

use crate::{keep_alive, tls};

/// The timeout of connecting, and again of the TLS handshake.
const CONNECT_MAX: Duration = Duration::from_secs(10);

/// A socket, plain or encrypted.
pub type Transport = Either<TcpStream, Box<TlsStream>>;

/// Connects to an endpoint, with TLS if it is [registered](tls::register) for that.
///
/// # Errors
/// If the endpoint is unreachable, or the handshake fails.
pub async fn open(endpoint: SocketAddr) -> Result<Transport> {
    let tls = tls::registered(endpoint);
    open_with(endpoint, tls.as_ref().map(|(host, side)| (host.as_str(), &**side))).await
}

/// Connects to an endpoint. `tls` has the host that the server's certificate must be for, and the client's settings.
///
/// # Errors
/// If the endpoint is unreachable, or the handshake fails.
pub async fn open_with(endpoint: SocketAddr, tls: Option<(&str, &ClientSide)>) -> Result<Transport> {
    let socket = tokio::time::timeout(CONNECT_MAX, TcpStream::connect(endpoint))
        .await
        .map_err(|_| anyhow!("{endpoint} does not accept connections"))?
        .with_context(|| format!("cannot connect to {endpoint}"))?;
    socket.set_nodelay(true)?;
    keep_alive::configure(&socket);
    let Some((host, side)) = tls else { return Ok(Either::Left(socket)) };
    let encrypted = handshake::connect(Socket::from(socket), side.current(), host, CONNECT_MAX)
        .await
        .with_context(|| format!("the TLS handshake with {endpoint} failed"))?;
    Ok(Either::Right(Box::new(encrypted)))
}
