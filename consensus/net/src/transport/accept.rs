//! The peer port: accepts connections, and checks their handshake. `receive` then reads a
//! member's messages, and `pages` answers an HTTP request.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, BytesMut};
use synod_core::Wire;
use synod_core::link::Rejection;
#[cfg(feature = "any-tls")]
use synod_tls::socket::Socket;
use tokio::io::AsyncReadExt;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;
use tokio::time::timeout;
use tokio_util::either::Either;

use super::call_back::Opener;
use super::dial::CallBackOrder;
use super::frame::{self, HELLO_BYTES_MAX, Kind};
use super::hello::{Channel, Hello, Offer, PREAMBLE, announcement};
use super::stream::{self, HostCheck, PeerStream, send};
use super::supplied::SuppliedStream;
use super::{OPENING_MAX, PeerListener, STALL_MAX, Shared, pages, receive};
use crate::Accepted;
use crate::descriptors::PortKind;

/// Connections on the peer port; further ones are closed. A peer needs three, and one more for each
/// route that it probes.
const CONNECTIONS_MAX: usize = 256;

/// Accepts connections until the task is dropped, which closes them.
pub(super) async fn run(port: PeerListener, shared: Arc<Shared>) {
    let PeerListener { listener, is_tls } = port;
    let mut connections = JoinSet::new();
    loop {
        let (stream, address) = match listener.accept().await {
            Ok(accepted) => accepted,
            Err(error) => {
                // Usually out of file descriptors: the pause avoids a busy loop.
                tracing::warn!(%error, "cannot accept a peer's connection");
                tokio::time::sleep(Duration::from_millis(100)).await;
                continue;
            }
        };
        // Remove finished tasks, so that only open connections count against the limit.
        while connections.try_join_next().is_some() {}
        let Some(slot) = PortKind::Peer.admit(&address, connections.len(), CONNECTIONS_MAX) else {
            continue;
        };
        let shared = shared.clone();
        let pending = shared.newcomers.clone();
        connections.spawn(async move {
            let serving = async {
                let Some((stream, host_check)) = secure(stream, is_tls, &address, &shared).await?
                else {
                    return Ok(());
                };
                serve(stream, &address, Some(Newcomer { pending, host_check }), &shared).await
            };
            if let Err(error) = serving.await {
                tracing::warn!(%address, %error, "a connection on the peer port was closed");
            }
            drop(slot);
        });
    }
}

/// Serves the connections that the application hands over, until the task is dropped.
pub(super) async fn run_supplied(
    mut accepted: mpsc::Receiver<SuppliedStream>,
    shared: Arc<Shared>,
) {
    let mut connections = JoinSet::new();
    while let Some(stream) = accepted.recv().await {
        while connections.try_join_next().is_some() {}
        if connections.len() >= CONNECTIONS_MAX {
            tracing::warn!(limit = CONNECTIONS_MAX, "too many peer connections; closing a new one");
            continue;
        }
        let shared = shared.clone();
        let pending = shared.newcomers.clone();
        connections.spawn(async move {
            let address = "the application's transport";
            let newcomer = Newcomer { pending, host_check: None };
            if let Err(error) = serve(Either::Right(stream), address, Some(newcomer), &shared).await
            {
                tracing::warn!(%error, "a peer's connection was closed");
            }
        });
    }
}

/// Calls back the peers that ask for it, and serves those connections, until the task is dropped.
pub(super) async fn run_call_backs(mut orders: mpsc::Receiver<CallBackOrder>, shared: Arc<Shared>) {
    let mut connections = JoinSet::new();
    while let Some(CallBackOrder { dialler, route, ticket }) = orders.recv().await {
        while connections.try_join_next().is_some() {}
        if connections.len() >= CONNECTIONS_MAX {
            continue;
        }
        let shared = shared.clone();
        connections.spawn(async move {
            let address = route.to_string();
            let serving = async {
                let stream = dialler.offer(&route, ticket, OPENING_MAX).await?;
                serve(stream, &address, None, &shared).await
            };
            if let Err(error) | Ok(Err(error)) = dialler.while_listed(&route, serving).await {
                tracing::warn!(%address, %error, "a call back to a peer has ended");
            }
        });
    }
}

/// A connection after its TLS handshake, and the check that it must still pass.
type Secured = (PeerStream, Option<HostCheck>);

/// What belongs to an accepted connection until it is known and checked.
struct Newcomer {
    /// Counts this connection for `Transport::has_unknown_caller`.
    pending: Arc<()>,
    host_check: Option<HostCheck>,
}

/// Performs the TLS handshake if there is one. Returns `None` if it has failed, which is logged.
async fn secure(
    stream: Accepted,
    is_tls: bool,
    address: &str,
    shared: &Shared,
) -> io::Result<Option<Secured>> {
    if let Accepted::Tcp(stream) = &stream {
        stream.set_nodelay(true)?;
    }
    match stream {
        Accepted::Tcp(stream) if !is_tls => {
            Ok(Some((stream::unencrypted(Either::Left(stream)), None)))
        }
        Accepted::Unix(stream) if !is_tls => {
            Ok(Some((stream::unencrypted(Either::Right(stream)), None)))
        }
        stream => accept_tls(stream, address, shared).await,
    }
}

#[cfg(not(feature = "any-tls"))]
async fn accept_tls(_: Accepted, _: &str, _: &Shared) -> io::Result<Option<Secured>> {
    Err(super::no_tls::unsupported())
}

#[cfg(feature = "any-tls")]
async fn accept_tls(
    stream: Accepted,
    address: &str,
    shared: &Shared,
) -> io::Result<Option<Secured>> {
    let (ip, socket) = match stream {
        Accepted::Tcp(stream) => {
            (Some(stream.peer_addr()?.ip().to_canonical()), Socket::from(stream))
        }
        Accepted::Unix(stream) => (None, Socket::from(stream)),
    };
    // A wildcard in the peer's certificate cannot be resolved, so it is checked through these
    // hosts.
    let members = {
        let peers = shared.peers.read();
        peers
            .values()
            .flat_map(|peer| peer.urls.borrow().clone())
            .map(|url| url.host)
            .chain(shared.inbound.expected_hosts())
            .collect()
    };
    let security = &shared.identity.security;
    let Some(stream) = security.accept(socket, address).await? else { return Ok(None) };
    let host_check = security.host_check(&stream, ip, members);
    Ok(Some((Either::Left(Either::Right(Box::new(stream))), host_check)))
}

/// Serves one connection: an HTTP request, or a member's handshake followed by its messages.
/// `newcomer` is `None` for a call back, which this member has opened itself.
async fn serve(
    mut stream: PeerStream,
    address: &str,
    newcomer: Option<Newcomer>,
    shared: &Shared,
) -> io::Result<()> {
    let opener = if newcomer.is_some() { Opener::Peer } else { Opener::ThisMember };
    let mut buffer = BytesMut::new();
    let opening = timeout(OPENING_MAX, read_opening(&mut stream, &mut buffer));
    let opening = opening.await.map_err(|_| io::Error::other("the handshake timed out"))??;
    // This precedes the check of the caller's address, which fails while the name servers are down.
    // A process without data would then miss its cluster, and create another one.
    if let Opening::Hello(hello) = &opening
        && shared.inbound.intercept(&hello.call(&shared.identity.addresses))
    {
        return Ok(());
    }
    if let Some(Newcomer { pending, host_check }) = newcomer {
        drop(pending);
        if let Some(host_check) = host_check {
            host_check.await?;
        }
    }
    match opening {
        Opening::Hello(hello) => admit(stream, buffer, &hello, opener, address, shared).await,
        Opening::Offer(Offer { ticket, hello }) => {
            if let Some(peer) = shared.peers.read().get(&hello.from.member) {
                peer.call_backs.on_offer(ticket, stream);
            }
            Ok(())
        }
        Opening::Http => pages::answer(stream, buffer, address, shared.inbound.as_ref()).await,
        Opening::Nothing => Ok(()),
    }
}

/// Answers a member's `Hello`, and receives its messages if it is welcome.
async fn admit(
    mut stream: PeerStream,
    buffer: BytesMut,
    hello: &Hello,
    opener: Opener,
    address: &str,
    shared: &Shared,
) -> io::Result<()> {
    let identity = &shared.identity;
    let mut refusal =
        hello.objection(identity.me, identity.cluster, identity.protocol).map(Refusal::Mismatch);
    // The node is asked even if the peer meant to dial another member. A removed member must learn
    // of its removal, also if all members that it knew have been replaced at their addresses.
    let is_of_cluster = hello.objection(hello.to, identity.cluster, identity.protocol).is_none();
    if is_of_cluster && hello.from.member != identity.me {
        let (answer, admitted) = oneshot::channel();
        shared.inbound.admit(hello.greeting(), answer);
        // Without an answer the member is stopping.
        let Ok(admitted) = admitted.await else { return Ok(()) };
        match admitted {
            // The peer has sent the counts of its exchanges with the member that it meant to dial.
            Err(Rejection::Reverted(_)) if hello.to != identity.me => {}
            // Messages on the peer's main connection may have overtaken this handshake, whose counts
            // then look old. A real revert is reported on that connection.
            Err(Rejection::Reverted(_)) if hello.channel != Channel::Messages => return Ok(()),
            Err(rejection) => refusal = Some(Refusal::Rejected(rejection)),
            Ok(()) => {}
        }
    } else if hello.from.cluster != identity.cluster {
        let (answer, judged) = oneshot::channel();
        shared.inbound.other_cluster(hello.call(&shared.identity.addresses), answer);
        if let Ok(Err(rejection)) = judged.await {
            refusal = Some(Refusal::Rejected(rejection));
        }
    }
    if let Some(refusal) = refusal {
        return refuse(&mut stream, address, hello, &refusal).await;
    }
    let mut out = BytesMut::new();
    frame::encode(&mut out, Kind::Welcome, |out| out.extend_from_slice(&announcement()));
    send(&mut stream, &out).await?;
    receive::run(stream, buffer, hello, opener, shared).await
}

/// Logs why a connection is refused, and sends the reason to the peer.
async fn refuse(
    stream: &mut PeerStream,
    address: &str,
    hello: &Hello,
    refusal: &Refusal,
) -> io::Result<()> {
    let addresses = hello.greeting().addresses;
    tracing::warn!(%address, peer = %hello.from.member, ?addresses, reason = %refusal, "refused a peer's connection");
    let mut out = BytesMut::new();
    frame::encode(&mut out, Kind::Refused, |out| {
        out.extend_from_slice(refusal.wire_text().as_bytes())
    });
    timeout(STALL_MAX, send(stream, &out)).await?
}

/// Why a connection is refused. The `Display` text is for this member's log.
#[derive(Debug, thiserror::Error)]
enum Refusal {
    /// The handshake names another version, cluster, protocol or member. The peer only logs this
    /// text.
    #[error("{0}")]
    Mismatch(String),
    /// The node does not admit the peer, which may act on the reason.
    #[error("{0}")]
    Rejected(Rejection),
}

impl Refusal {
    /// The payload of the `Refused` frame.
    fn wire_text(&self) -> String {
        match self {
            Refusal::Mismatch(text) => text.clone(),
            Refusal::Rejected(rejection) => rejection.wire_text(),
        }
    }
}

/// How an accepted connection begins.
enum Opening {
    Hello(Hello),
    Offer(Offer),
    Http,
    /// The connection was closed before a whole preamble, probably by a port check.
    Nothing,
}

/// Reads until the kind of connection is known. Bytes that were read but not consumed stay in
/// `buffer`.
async fn read_opening(stream: &mut PeerStream, buffer: &mut BytesMut) -> io::Result<Opening> {
    while buffer.len() < PREAMBLE.len() {
        if stream.read_buf(buffer).await? == 0 {
            return Ok(Opening::Nothing);
        }
        // An HTTP method begins with a capital letter; the preamble does not.
        if buffer.first().is_some_and(u8::is_ascii_uppercase) {
            return Ok(Opening::Http);
        }
    }
    // A TLS client begins with the record type of a handshake, and the major version 3.
    if buffer.starts_with(&[0x16, 3]) {
        // Without an answer, the client could not tell this port from a proxy for a stopped member.
        timeout(STALL_MAX, send(stream, b"HTTP/1.1 400 Bad Request\r\n\r\n")).await??;
        return Err(io::Error::other("a TLS handshake on a plain text port (http://)"));
    }
    if buffer[..PREAMBLE.len()] != PREAMBLE {
        return Err(io::Error::other("neither the peer protocol nor HTTP"));
    }
    buffer.advance(PREAMBLE.len());
    loop {
        match frame::decode(buffer, HELLO_BYTES_MAX).map_err(io::Error::other)? {
            Some((Kind::Hello, payload)) => {
                return Hello::decode_all(payload).map(Opening::Hello).map_err(io::Error::other);
            }
            Some((Kind::Offer, payload)) => {
                return Offer::decode_all(payload).map(Opening::Offer).map_err(io::Error::other);
            }
            Some((kind, _)) => {
                return Err(io::Error::other(format!("expected a handshake, got {kind:?}")));
            }
            None => {}
        }
        if stream.read_buf(buffer).await? == 0 {
            return Err(io::Error::other("closed during the handshake"));
        }
    }
}
