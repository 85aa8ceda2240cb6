//! Opening a connection to a peer: the socket, TLS, and this member's side of the handshake.

use std::net::SocketAddr;
use std::sync::Arc;
use std::{fmt, io};

use bytes::{Bytes, BytesMut};
use synod_core::{Level, NodeId, Wire};
use synod_node::Rejection;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::oneshot;
use tokio::time::timeout;
use tokio_util::either::Either;

use super::frame::{self, HELLO_BYTES_MAX, Kind};
use super::hello::{self, ADDRESSES_MAX, Hello, PREAMBLE, WIRE_VERSION};
use super::stream::{self, PeerStream};
use super::{CONNECT_MAX, Channel, Identity, Inbound, PeerSecurity};
use crate::Address;

/// One way to reach a peer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Route {
    /// The peer's URL. With TLS, the peer's certificate must name its host.
    pub(super) address: Address,
    /// One of the IP addresses of the URL's host, if it has several. With `None`, the host is
    /// resolved at each attempt.
    pub(super) socket: Option<SocketAddr>,
}

impl Route {
    /// The route to whichever address the URL's host has.
    pub(super) fn to_host(address: &Address) -> Route {
        Route { address: address.clone(), socket: None }
    }
}

impl fmt::Display for Route {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.socket {
            Some(socket) => write!(out, "{} ({})", self.address, socket.ip()),
            None => write!(out, "{}", self.address),
        }
    }
}

/// A connection that the peer has accepted.
pub(super) struct Connection {
    pub(super) stream: PeerStream,
    /// The feature level that the peer has announced.
    pub(super) level: Level,
    /// The address that answered; `None` unless the connection is a TCP socket.
    pub(super) remote: Option<SocketAddr>,
}

/// Why a connection could not be opened.
#[derive(Debug, thiserror::Error)]
pub(super) enum DialError {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error("no connection within {CONNECT_MAX:?}")]
    TimedOut,
    #[error("the peer refused: {reason}")]
    Refused { wire_text: Bytes, reason: String },
}

impl DialError {
    /// Whether the error suggests that the peer is down or restarting: its host or port cannot be
    /// reached, or the connection was closed during the handshake.
    pub(super) fn is_closed_port(&self) -> bool {
        use io::ErrorKind::{
            ConnectionRefused, ConnectionReset, HostUnreachable, NotFound, UnexpectedEof,
        };
        let DialError::Io(error) = self else { return false };
        matches!(
            error.kind(),
            ConnectionRefused | ConnectionReset | HostUnreachable | NotFound | UnexpectedEof
        )
    }
}

impl PeerSecurity {
    /// Connects to a member.
    pub(crate) async fn dial(&self, address: &Address) -> io::Result<PeerStream> {
        let (stream, _) = self.connect(&Route::to_host(address)).await?;
        Ok(stream)
    }

    /// Connects over a route. Also returns the address that has answered, for a TCP socket.
    async fn connect(&self, route: &Route) -> io::Result<(PeerStream, Option<SocketAddr>)> {
        if let Some(supplier) = &self.supplier {
            return Ok((Either::Right(supplier.dial(&route.address).await?), None));
        }
        let plain = stream::connect(&route.address, route.socket, self.local_address()).await?;
        let remote = stream::remote_address(&plain);
        Ok((Either::Left(self.secure(plain, &route.address).await?), remote))
    }
}

/// Opens connections from this member to one peer.
#[derive(Clone)]
pub(super) struct Dialler {
    pub(super) identity: Identity,
    pub(super) inbound: Arc<dyn Inbound>,
    pub(super) to: NodeId,
}

impl Dialler {
    /// Connects over this route, and introduces this member.
    pub(super) async fn dial(
        &self,
        route: &Route,
        channel: Channel,
    ) -> Result<Connection, DialError> {
        let attempt = async {
            let (mut stream, remote) = self.identity.security.connect(route).await?;
            self.send_hello(&mut stream, channel).await?;
            let level = self.read_welcome(&mut stream).await?;
            Ok(Connection { stream, level, remote })
        };
        timeout(CONNECT_MAX, attempt).await.unwrap_or(Err(DialError::TimedOut))
    }

    async fn send_hello(&self, stream: &mut PeerStream, channel: Channel) -> io::Result<()> {
        let identity = &self.identity;
        let (answer, credentials) = oneshot::channel();
        self.inbound.credentials(self.to, answer);
        let credentials =
            credentials.await.map_err(|_| io::Error::other("this member is stopping"))?;
        let hello = Hello {
            version: WIRE_VERSION,
            protocol: Bytes::from_static(identity.protocol.as_bytes()),
            from: hello::Origin { cluster: identity.cluster, member: identity.me },
            to: self.to,
            channel,
            // Two entries are reserved for the feature level and the credentials.
            addresses: identity
                .addresses
                .iter()
                .take(ADDRESSES_MAX as usize - 2)
                .map(|address| Bytes::from(address.to_string()))
                .chain([hello::announcement()])
                .chain(credentials.map(hello::presented))
                .collect(),
        };
        let mut out = BytesMut::from(&PREAMBLE[..]);
        frame::encode(&mut out, Kind::Hello, |out| hello.encode(out));
        stream.write_all(&out).await?;
        stream.flush().await
    }

    /// Reads the answer to the `Hello`, and returns the peer's feature level.
    async fn read_welcome(&self, stream: &mut PeerStream) -> Result<Level, DialError> {
        let mut answer = BytesMut::new();
        loop {
            // A TLS port answers plain text with an HTTP error.
            if answer.starts_with(b"HTTP/") {
                let advice = "the peer's port speaks TLS: its address must begin with https://";
                return Err(io::Error::other(advice).into());
            }
            match frame::decode(&mut answer, HELLO_BYTES_MAX).map_err(io::Error::other)? {
                Some((Kind::Welcome, text)) => return Ok(hello::announced(&text)),
                Some((Kind::Refused, wire_text)) => {
                    let reason = match Rejection::from_wire_text(self.identity.me, &wire_text) {
                        Some(rejection) => rejection.to_string(),
                        None => String::from_utf8_lossy(&wire_text).into_owned(),
                    };
                    return Err(DialError::Refused { wire_text, reason });
                }
                Some((kind, _)) => {
                    return Err(io::Error::other(format!(
                        "expected a handshake reply, got {kind:?}"
                    ))
                    .into());
                }
                None => {}
            }
            if stream.read_buf(&mut answer).await? == 0 {
                let what = "the peer closed the connection during the handshake";
                return Err(io::Error::new(io::ErrorKind::UnexpectedEof, what).into());
            }
        }
    }
}
