//! The streams of a client port: TLS, plain text, or both on one port.

use std::time::Duration;

use synod_net::{Throttle, TlsPort};
use synod_tls::socket::{Socket, TlsStream};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_util::either::Either;

/// What a port with TLS does with clients that connect without TLS.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PlainText {
    /// Such clients get an error in their own protocol.
    Refused,
    /// Such clients are served, because the port has an address with `http://` as well.
    Served,
}

/// Runs the TLS handshake, unless the client sends plain text and the port serves that too. Returns
/// `None` if the connection is to be closed.
pub(crate) async fn secure(
    port: &TlsPort,
    mut socket: Socket,
    peer: &str,
    handshake_timeout: Duration,
    plain: PlainText,
) -> Option<MaybeTls> {
    if plain == PlainText::Served {
        let Ok(Ok(Some(is_tls))) = timeout(handshake_timeout, socket.begins_tls()).await else {
            return None;
        };
        if !is_tls {
            return Some(Either::Left(socket));
        }
    }
    let stream = port.accept(socket, peer, handshake_timeout).await?;
    Some(Either::Right(Box::new(stream)))
}

/// Logs a warning if the first bytes on a plain text port are those of a TLS client.
pub(crate) fn log_refused_tls(first_bytes: &[u8], peer: &str) {
    static REFUSED: Throttle = Throttle::new();
    // A TLS connection begins with a handshake record (0x16) of version 3.x.
    if first_bytes.starts_with(&[0x16, 3])
        && let Some(others) = REFUSED.event()
    {
        tracing::warn!(%peer, others, "refused a client that speaks TLS: this port speaks plain text (http://)");
    }
}

/// A connection that carries HTTP.
pub(crate) trait Stream: AsyncRead + AsyncWrite + Send + Unpin + 'static {
    /// The underlying TCP connection, or `None` for a Unix socket.
    #[cfg_attr(not(target_os = "linux"), allow(dead_code))]
    fn tcp(&self) -> Option<&TcpStream>;
}

impl Stream for TcpStream {
    fn tcp(&self) -> Option<&TcpStream> {
        Some(self)
    }
}

/// A connection on a port with TLS or on a Unix socket. `Left` is plain text, and `Right` is TLS.
pub(crate) type MaybeTls = Either<Socket, Box<TlsStream>>;

impl Stream for MaybeTls {
    fn tcp(&self) -> Option<&TcpStream> {
        match self {
            Either::Left(socket) => socket.tcp(),
            Either::Right(stream) => stream.socket().tcp(),
        }
    }
}

/// The name in the client's certificate.
pub(crate) fn common_name(stream: &MaybeTls) -> Option<String> {
    match stream {
        Either::Left(_) => None,
        Either::Right(stream) => stream.common_name(),
    }
}
