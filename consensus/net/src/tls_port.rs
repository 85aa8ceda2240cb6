//! TLS on a port: concurrent handshakes, and a readable error for clients that use plain text.

use std::io;
use std::time::Duration;

use bytes::BytesMut;
use synod_tls::handshake;
use synod_tls::server::ServerSide;
use synod_tls::socket::{Socket, TlsStream};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;

use crate::Throttle;

/// The first bytes of an HTTP/2 client.
const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
/// The timeout of a handshake from its first byte on. The connection is then closed.
const HANDSHAKE_MAX: Duration = Duration::from_secs(10);
/// The timeout for sending the error to a plain text client.
const REFUSAL_MAX: Duration = Duration::from_secs(1);

/// A port's certificate, and its failed handshakes.
#[derive(Debug)]
pub struct TlsPort {
    side: ServerSide,
    /// `client` or `peer`, for the log.
    whose: &'static str,
    /// Limits the warnings about clients that use plain text.
    plain: Throttle,
    /// Limits the warnings about failed handshakes.
    failed: Throttle,
}

impl TlsPort {
    /// A port with this certificate, for clients or for peers: `whose` is `client` or `peer`.
    #[must_use]
    pub fn new(side: ServerSide, whose: &'static str) -> TlsPort {
        TlsPort { side, whose, plain: Throttle::default(), failed: Throttle::default() }
    }

    /// Waits up to `patience` for the client's first byte, and performs the handshake. Returns
    /// `None` if the client stays silent, disconnects, uses plain text, or fails the handshake. The
    /// last two cases are logged, with `peer` as the client's address.
    pub async fn accept(
        &self,
        mut socket: Socket,
        peer: &str,
        patience: Duration,
    ) -> Option<TlsStream> {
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
                    // Operators' alerting rules match this sentence.
                    tracing::warn!(%peer, %error, others, "rejected connection on {} endpoint", self.whose);
                }
                None
            }
        }
    }
}

/// Sends a plain text client an error in its own protocol.
async fn refuse(socket: &mut Socket) -> io::Result<()> {
    const WHY: &str = crate::PLAIN_TEXT_REFUSAL;
    let mut received = vec![0; PREFACE.len()];
    let _ = timeout(REFUSAL_MAX / 4, socket.read_exact(&mut received)).await;
    let mut answer = BytesMut::new();
    if received == PREFACE {
        // An empty SETTINGS frame, then GOAWAY with the error INADEQUATE_SECURITY (RFC 9113, 6.5
        // and 6.8).
        answer.extend_from_slice(&[0, 0, 0, 4, 0, 0, 0, 0, 0]);
        answer.extend_from_slice(&[0, 0, 8 + WHY.len() as u8, 7, 0, 0, 0, 0, 0]);
        answer.extend_from_slice(&[0, 0, 0, 0, 0, 0, 0, 0xc]);
        answer.extend_from_slice(WHY.as_bytes());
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
    while socket.read(&mut received).await? > 0 {}
    Ok(())
}
