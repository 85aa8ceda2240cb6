//! Opening a connection to a peer: the socket, TLS, and this member's side of the handshake.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};
use std::{fmt, io};

use bytes::{Bytes, BytesMut};
use synod_core::link::Rejection;
use synod_core::{Level, NodeId, Wire};
use tokio::io::AsyncReadExt;
use tokio::sync::{mpsc, oneshot, watch};
use tokio_util::either::Either;

use super::call_back::CallBacks;
use super::frame::{self, HELLO_BYTES_MAX, Kind};
use super::hello::{self, ADDRESSES_MAX, Hello, Offer, PREAMBLE, READS_NOTICES, WIRE_VERSION};
use super::stream::{self, PeerStream};
use super::{Channel, Identity, Inbound, PeerSecurity};
use crate::connect::{self, PlainStream, StepLimit};
use crate::{Address, PLAIN_TEXT_REFUSAL};

/// How long to wait for the end of an HTTP answer to the handshake, which shows who has sent it.
const HTTP_ANSWER_WAIT: Duration = Duration::from_millis(200);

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
    #[error("the peer refused: {reason}")]
    Refused { wire_text: Bytes, reason: String },
}

impl DialError {
    /// The kind of the I/O error; `None` if the peer has refused this member.
    pub(super) fn kind(&self) -> Option<io::ErrorKind> {
        match self {
            DialError::Io(error) => Some(error.kind()),
            DialError::Refused { .. } => None,
        }
    }

    /// Whether the peer is certainly absent, or refuses this member. After any other error it may
    /// only be slow.
    pub(super) fn is_definite(&self) -> bool {
        use io::ErrorKind::{ConnectionReset, InvalidData, UnexpectedEof};
        let DialError::Io(error) = self else { return true };
        connect::proves_absence(error)
            || matches!(error.kind(), ConnectionReset | InvalidData | UnexpectedEof)
    }

    /// Whether the peer refuses this member, or one of the two refuses the other's certificate or
    /// release.
    pub(super) fn is_refusal(&self) -> bool {
        let DialError::Io(error) = self else { return true };
        // A peer whose URL has changed to https:// has no TLS until its restart.
        #[cfg(feature = "any-tls")]
        if synod_tls::is_plain_text(error) {
            return false;
        }
        error.kind() == io::ErrorKind::InvalidData
    }

    /// Whether the error suggests that the peer is down or restarting: its host or port cannot be
    /// reached, or the connection was closed during the handshake.
    pub(super) fn is_closed_port(&self) -> bool {
        use io::ErrorKind::{
            ConnectionRefused, ConnectionReset, HostUnreachable, NotFound, UnexpectedEof,
        };
        matches!(
            self.kind(),
            Some(ConnectionRefused | ConnectionReset | HostUnreachable | NotFound | UnexpectedEof)
        )
    }
}

/// A connection before the members' handshake, and its remote address if it is a TCP socket.
pub(super) type Opened = (PeerStream, Option<SocketAddr>);

impl PeerSecurity {
    /// Whether an application supplies the connections.
    #[must_use]
    pub fn is_supplied(&self) -> bool {
        self.supplier.is_some()
    }

    /// Dials with TLS, whatever the scheme of an address.
    #[must_use]
    pub fn tls_only(mut self) -> PeerSecurity {
        self.is_tls_only = true;
        self
    }

    /// Whether a connection to this address begins with a TLS handshake of this process.
    #[must_use]
    pub fn has_tls_with(&self, address: &Address) -> bool {
        (address.scheme.is_tls() || self.is_tls_only) && self.supplier.is_none()
    }

    /// Connects to a member. `limit` applies to each step.
    pub(crate) async fn dial(&self, address: &Address, limit: Duration) -> io::Result<PeerStream> {
        let route = Route::to_host(address);
        let (stream, _) = if self.supplier.is_some() {
            self.connect(&route, limit).await?
        } else {
            let plain = connect::open(address, self.local_address(), limit).await?;
            self.set_up(plain, &route, limit).await?
        };
        Ok(stream)
    }

    /// One of the repeated attempts to connect to a peer.
    async fn connect(&self, route: &Route, limit: Duration) -> io::Result<Opened> {
        if let Some(supplier) = &self.supplier {
            let dial = supplier.dial(&route.address);
            let stream = connect::step("the application's dial", limit, dial).await?;
            return Ok((Either::Right(stream), None));
        }
        self.set_up(self.open_socket(route, limit).await?, route, limit).await
    }

    pub(super) async fn open_socket(
        &self,
        route: &Route,
        limit: Duration,
    ) -> io::Result<PlainStream> {
        let local = self.local_address();
        match route.socket {
            Some(socket) => connect::race(&[socket], local, limit).await.map(Either::Left),
            None => connect::attempt(&route.address, local, limit).await,
        }
    }

    /// Configures a new socket, and starts TLS on it if the route's URL asks for that.
    pub(super) async fn set_up(
        &self,
        plain: PlainStream,
        route: &Route,
        limit: Duration,
    ) -> io::Result<Opened> {
        stream::configure(&plain)?;
        let remote = stream::remote_address(&plain);
        Ok((Either::Left(self.secure(plain, &route.address, limit).await?), remote))
    }
}

/// What a connection is opened for.
#[derive(Clone, Copy)]
pub(super) enum Purpose {
    Link(Channel),
    /// A probe is a connection for snapshot chunks that only sends pings, and wants no notices.
    Probe,
}

/// A peer's request to be [called back](super::call_back) over a route.
pub(super) struct CallBackOrder {
    pub(super) dialler: Dialler,
    pub(super) route: Route,
    pub(super) ticket: u64,
}

/// Opens connections from this member to one peer.
#[derive(Clone)]
pub(super) struct Dialler {
    pub(super) identity: Identity,
    pub(super) inbound: Arc<dyn Inbound>,
    pub(super) to: NodeId,
    /// The peer's URLs in the member list.
    pub(super) listed: watch::Receiver<Vec<Address>>,
    pub(super) call_backs: Arc<CallBacks>,
    /// The queue of the task that calls peers back.
    pub(super) call_back_orders: mpsc::Sender<CallBackOrder>,
}

impl Dialler {
    /// Connects over this route, and introduces this member. `limit` learns from the outcome.
    pub(super) async fn dial(
        &self,
        route: &Route,
        purpose: Purpose,
        limit: &mut StepLimit,
    ) -> Result<Connection, DialError> {
        let began = Instant::now();
        let step = limit.get();
        let attempt = async {
            let opened = self.identity.security.connect(route, step).await?;
            self.introduce(opened, purpose, step).await
        };
        let outcome = self.while_listed(route, attempt).await?;
        match &outcome {
            Ok(_) => limit.on_success(began.elapsed()),
            Err(error) if error.kind() == Some(io::ErrorKind::TimedOut) => limit.on_timeout(),
            Err(_) => {}
        }
        outcome
    }

    /// Performs this member's side of the handshake.
    pub(super) async fn introduce(
        &self,
        (mut stream, remote): Opened,
        purpose: Purpose,
        limit: Duration,
    ) -> Result<Connection, DialError> {
        let handshake = async {
            let hello = self.hello(purpose).await?;
            send_opening(&mut stream, Kind::Hello, &hello).await?;
            self.read_welcome(&mut stream).await
        };
        let level = connect::step("the handshake", limit, handshake).await?;
        if let Some(reason) = hello::below_floor(self.to, level) {
            return Err(io::Error::new(io::ErrorKind::InvalidData, reason).into());
        }
        Ok(Connection { stream, level, remote })
    }

    /// Opens a connection for the peer's use.
    pub(super) async fn offer(
        &self,
        route: &Route,
        ticket: u64,
        limit: Duration,
    ) -> io::Result<PeerStream> {
        let (mut stream, _) = self.identity.security.connect(route, limit).await?;
        let offer = Offer { ticket, hello: self.hello(Purpose::Probe).await? };
        let sending = send_opening(&mut stream, Kind::Offer, &offer);
        connect::step("the offer of a call back", limit, sending).await?;
        Ok(stream)
    }

    async fn hello(&self, purpose: Purpose) -> io::Result<Hello> {
        let identity = &self.identity;
        let (answer, credentials) = oneshot::channel();
        self.inbound.credentials(self.to, answer);
        let credentials =
            credentials.await.map_err(|_| io::Error::other("this member is stopping"))?;
        let (channel, notices) = match purpose {
            Purpose::Link(channel) => (channel, Some(Bytes::from_static(READS_NOTICES))),
            Purpose::Probe => (Channel::Bulk, None),
        };
        Ok(Hello {
            version: WIRE_VERSION,
            protocol: Bytes::from_static(identity.protocol.as_bytes()),
            from: hello::Origin { cluster: identity.cluster, member: identity.me },
            to: self.to,
            channel,
            // Four entries are reserved for what follows the addresses.
            addresses: identity
                .addresses
                .iter()
                .take(ADDRESSES_MAX as usize - 4)
                .map(|address| Bytes::from(address.to_string()))
                .chain([hello::announcement(), hello::dialled(&self.urls())])
                .chain(credentials.map(hello::invert_token).map(hello::presented))
                .chain(notices)
                .collect(),
        })
    }

    /// Reads the answer to the `Hello`, and returns the peer's feature level.
    async fn read_welcome(&self, stream: &mut PeerStream) -> Result<Level, DialError> {
        let mut answer = BytesMut::new();
        loop {
            if answer.starts_with(b"HTTP/") {
                return Err(explain_http_answer(stream, answer).await.into());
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

/// The error for a port that has answered the handshake with HTTP. `answer` has its first bytes.
async fn explain_http_answer(stream: &mut PeerStream, mut answer: BytesMut) -> io::Error {
    let read_rest = async {
        while answer.len() < HELLO_BYTES_MAX {
            let Ok(1..) = stream.read_buf(&mut answer).await else { return };
        }
    };
    // A proxy may keep the connection open.
    _ = tokio::time::timeout(HTTP_ANSWER_WAIT, read_rest).await;
    if String::from_utf8_lossy(&answer).contains(PLAIN_TEXT_REFUSAL) {
        return io::Error::other(
            "the peer's port speaks TLS: its address must begin with https://",
        );
    }
    io::Error::other(
        "an HTTP server or proxy answers at the peer's URL. Members do not speak HTTP with each \
         other, so a proxy must forward TCP",
    )
}

/// Sends the preamble and the first frame of a connection.
async fn send_opening(
    stream: &mut PeerStream,
    kind: Kind,
    payload: &(impl Wire + Sync),
) -> io::Result<()> {
    let mut out = BytesMut::from(&PREAMBLE[..]);
    frame::encode(&mut out, kind, |out| payload.encode(out));
    stream::send(stream, &out).await
}
