//! Opens the socket of a connection.

use std::io::ErrorKind;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, anyhow};
use synod_tls::client::ClientSide;
use synod_tls::handshake;
use synod_tls::socket::{Socket, TlsStream};
use tokio::net::{TcpStream, UnixStream};
use tokio_util::either::Either;

use crate::{ServerAddress, keep_alive, tls};

/// The timeout of connecting, and again of the TLS handshake.
const CONNECT_MAX: Duration = Duration::from_secs(10);

/// A socket without TLS.
pub type PlainSocket = Either<TcpStream, UnixStream>;

/// A socket, plain or encrypted.
pub type Transport = Either<PlainSocket, Box<TlsStream>>;

/// Connects to an endpoint, with TLS if it is [registered](tls::register) for that.
///
/// # Errors
/// If the endpoint is unreachable, or the handshake fails.
pub async fn open(endpoint: impl Into<ServerAddress>) -> Result<Transport> {
    let endpoint = endpoint.into();
    let tls = tls::registered(endpoint);
    open_with(endpoint, tls.as_ref().map(|(host, side)| (host.as_str(), &**side))).await
}

/// Connects to an endpoint. `tls` has the host that the server's certificate must be for, and the
/// client's settings. At a Unix socket, a certificate for `localhost` is accepted too, as it is
/// between members.
///
/// # Errors
/// If the endpoint is unreachable, or the handshake fails.
pub async fn open_with(
    endpoint: ServerAddress,
    tls: Option<(&str, &ClientSide)>,
) -> Result<Transport> {
    let socket = connect(endpoint).await?;
    let Some((host, side)) = tls else { return Ok(Either::Left(socket)) };
    let mut outcome = encrypt(socket, host, side).await;
    if outcome.is_err() && matches!(endpoint, ServerAddress::Unix(_)) && host != "localhost" {
        outcome = encrypt(connect(endpoint).await?, "localhost", side).await;
    }
    outcome.with_context(|| format!("the TLS handshake with {endpoint} failed"))
}

async fn connect(endpoint: ServerAddress) -> Result<PlainSocket> {
    let address = match endpoint {
        ServerAddress::Tcp(address) => address,
        ServerAddress::Unix(path) => return Ok(Either::Right(connect_unix(path).await?)),
    };
    let socket = tokio::time::timeout(CONNECT_MAX, TcpStream::connect(address))
        .await
        .map_err(|_| anyhow!("{endpoint} does not accept connections"))?
        .with_context(|| format!("cannot connect to {endpoint}"))?;
    socket.set_nodelay(true)?;
    keep_alive::configure(&socket);
    Ok(Either::Left(socket))
}

/// Connects to a Unix socket. That succeeds or fails at once, so it needs no timeout.
async fn connect_unix(path: &Path) -> Result<UnixStream> {
    let error = match UnixStream::connect(path).await {
        Ok(socket) => return Ok(socket),
        Err(error) => error,
    };
    // A relative path is a common mistake, so the message shows where it leads.
    let absolute = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    let shown = absolute.display();
    let message = match error.kind() {
        ErrorKind::NotFound => format!("the Unix socket {shown} does not exist"),
        ErrorKind::ConnectionRefused => format!("no server listens at the Unix socket {shown}"),
        _ => format!("cannot connect to the Unix socket {shown}"),
    };
    Err(anyhow::Error::new(error).context(message))
}

async fn encrypt(socket: PlainSocket, host: &str, side: &ClientSide) -> Result<Transport> {
    let socket = match socket {
        Either::Left(tcp) => Socket::from(tcp),
        Either::Right(unix) => Socket::from(unix),
    };
    let encrypted = handshake::connect(socket, side.current(), host, CONNECT_MAX).await?;
    Ok(Either::Right(Box::new(encrypted)))
}
