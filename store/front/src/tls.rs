//! TLS on a port: concurrent handshakes, and a readable error for clients that use plain text.

use std::io;
use std::time::Duration;

use bytes::BytesMut;
use synod_http2::frame::{self, PREFACE, reason};
use synod_tls::handshake;
use synod_tls::server::ServerSide;
use synod_tls::socket::{Socket, TlsStream};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_util::either::Either;

use crate::throttle::Throttle;

/// The timeout of a handshake from its first byte on.
const HANDSHAKE_MAX: Duration = Duration::from_secs(10);
/// The timeout for sending the error to a plain text client.
const REFUSAL_MAX: Duration = Duration::from_secs(1);

/// What a port with TLS does with clients that speak plain text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PlainText {
    /// They get an error in their own protocol.
    Refused,
    /// They are served, too: the port has an address with `http://` as well.
    Served,
}

/// A port's certificate, and its failed handshakes.
#[derive(Debug)]
pub struct TlsPort {
    side: ServerSide,
    /// `client` or `peer`, for the log.
    whose: &'static str,
    plain: Throttle,
    failed: Throttle,
}

impl TlsPort {
    /// A port with this certificate, for clients or for peers: `whose` is `client` or `peer`.
    #[must_use]
    pub fn new(side: ServerSide, whose: &'static str) -> TlsPort {
        TlsPort { side, whose, plain: Throttle::default(), failed: Throttle::default() }
    }

    /// As [`TlsPort::accept`]; plain text passes where it is served as well.
    pub(crate) async fn secure(
        &self,
        mut socket: Socket,
        peer: &str,
        patience: Duration,
        plain: PlainText,
    ) -> Option<Secured> {
        if plain == PlainText::Served && !timeout(patience, socket.begins_tls()).await.ok()?.ok()?? {
            return Some(Either::Left(socket));
        }
        let stream = self.accept(socket, peer, patience).await?;
        Some(Either::Right(Box::new(stream)))
    }

    /// Performs the handshake; `None` if it failed, after an alert or error to the client.
    pub async fn accept(&self, mut socket: Socket, peer: &str, patience: Duration) -> Option<TlsStream> {
        // A silent connection costs only its socket.
        match timeout(patience, socket.begins_tls()).await {
            Ok(Ok(Some(true))) => {}
            Ok(Ok(Some(false))) => {
                if let Some(others) = self.plain.event() {
                    tracing::warn!(%peer, others, "refused a client that speaks plain text: this port speaks TLS (https://)");
                }
                // The client may have disconnected.
                let _ = timeout(REFUSAL_MAX, refuse(&mut socket)).await;
                return None;
            }
            _ => return None,
        }
        match handshake::accept(socket, self.side.current(), HANDSHAKE_MAX).await {
            Ok(stream) => Some(stream),
            Err(error) => {
                if let Some(others) = self.failed.event() {
                    // In etcd's words, which alerts look for.
                    tracing::warn!(%peer, %error, others, "rejected connection on {} endpoint", self.whose);
                }
                None
            }
        }
    }
}

/// Sends a plain text client an error in its own protocol.
async fn refuse(socket: &mut Socket) -> io::Result<()> {
    const WHY: &str = "this port speaks TLS: use https://";
    let mut said = vec![0; PREFACE.len()];
    let _ = timeout(REFUSAL_MAX / 4, socket.read_exact(&mut said)).await;
    let mut answer = BytesMut::new();
    if said == PREFACE {
        frame::put_settings(&mut answer, &[]);
        frame::put_goaway(&mut answer, 0, reason::INADEQUATE_SECURITY, WHY);
    } else {
        let length = WHY.len() + 1;
        let head = format!(
            "HTTP/1.1 400 Bad Request\r\nContent-Type: text/plain\r\nContent-Length: {length}\r\nConnection: close\r\n\r\n{WHY}\n"
        );
        answer.extend_from_slice(head.as_bytes());
    }
    socket.write_all(&answer).await?;
    socket.shutdown().await?;
    // Closing a socket with unread data could discard the response.
    while socket.read(&mut said).await? > 0 {}
    Ok(())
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
    fn tcp(&self) -> Option<&TcpStream>;
}

impl Stream for TcpStream {
    fn tcp(&self) -> Option<&TcpStream> {
        Some(self)
    }
}

/// A connection other than plain TCP: a Unix socket, or plain text on a port with TLS; or TLS over either.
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
