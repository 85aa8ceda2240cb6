//! The streams of a client port: TLS, plain text, or both on one port.

use std::time::Duration;

use synod_net::{Throttle, TlsPort};
use synod_tls::socket::{Socket, TlsStream};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_util::either::Either;

/// What a port with TLS does with clients that speak plain text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PlainText {
    /// They get an error in their own protocol.
    Refused,
    /// They are served, too: the port has an address with `http://` as well.
    Served,
}

/// As [`TlsPort::accept`]; plain text passes where it is served as well.
pub(crate) async fn secure(
    port: &TlsPort,
    mut socket: Socket,
    peer: &str,
    patience: Duration,
    plain: PlainText,
) -> Option<Secured> {
    if plain == PlainText::Served && !timeout(patience, socket.begins_tls()).await.ok()?.ok()?? {
        return Some(Either::Left(socket));
    }
    let stream = port.accept(socket, peer, patience).await?;
    Some(Either::Right(Box::new(stream)))
}

/// Logs that a TLS client has connected to a plain text port.
pub(crate) fn log_refused_tls(said: &[u8], peer: &str) {
    static HEARD: Throttle = Throttle::new();
    if said.starts_with(&[0x16, 3])
        && let Some(others) = HEARD.event()
    {
        tracing::warn!(%peer, others, "refused a client that speaks TLS: this port speaks plain text (http://)");
    }
}

/// A connection that carries HTTP.
pub(crate) trait Stream: AsyncRead + AsyncWrite + Send + Unpin + 'static {
    /// The TCP connection below, if it is one.
    #[cfg_attr(not(target_os = "linux"), allow(dead_code))]
    fn tcp(&self) -> Option<&TcpStream>;
}

impl Stream for TcpStream {
    fn tcp(&self) -> Option<&TcpStream> {
        Some(self)
    }
}

/// A connection other than plain TCP: a Unix socket, or plain text on a port with TLS; or TLS over
/// either.
pub(crate) type Secured = Either<Socket, Box<TlsStream>>;

impl Stream for Secured {
    fn tcp(&self) -> Option<&TcpStream> {
        match self {
            Either::Left(socket) => socket.tcp(),
            Either::Right(stream) => stream.socket().tcp(),
        }
    }
}

/// The name in the client's certificate.
pub(crate) fn common_name(stream: &Secured) -> Option<String> {
    match stream {
        Either::Left(_) => None,
        Either::Right(stream) => stream.common_name(),
    }
}
