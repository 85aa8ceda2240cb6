//! The peer port: accepts connections, checks their handshake, receives messages, and serves HTTP
//! pages.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};
use synod_core::Wire;
use synod_node::{Caller, Rejection};
#[cfg(feature = "any-tls")]
use synod_tls::socket::Socket;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::frame::{self, FRAME_BYTES_MAX, HELLO_BYTES_MAX, Kind};
use super::hello::{Channel, Hello, PREAMBLE, announcement};
use super::supplied::SuppliedStream;
use super::{CONNECT_MAX, PeerListener, SILENCE_MAX, STALL_MAX, Shared, pages};
use crate::descriptors::PortKind;
use crate::{Accepted, Address};

/// Connections on the peer port; further ones are closed. A peer needs three, and one more for each
/// route that it probes.
const CONNECTIONS_MAX: usize = 256;
/// Bytes reserved for a read.
const READ_BYTES: usize = 128 << 10;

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
        connections.spawn(async move {
            if let Err(error) = secure(stream, is_tls, &address, &shared).await {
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
        connections.spawn(async move {
            if let Err(error) = serve(stream, "the application's transport", &shared).await {
                tracing::warn!(%error, "a peer's connection was closed");
            }
        });
    }
}

/// Serves a connection, after the TLS handshake if there is one.
async fn secure(stream: Accepted, is_tls: bool, address: &str, shared: &Shared) -> io::Result<()> {
    if let Accepted::Tcp(stream) = &stream {
        stream.set_nodelay(true)?;
    }
    match stream {
        Accepted::Tcp(stream) if !is_tls => serve(stream, address, shared).await,
        Accepted::Unix(stream) if !is_tls => serve(stream, address, shared).await,
        #[cfg(feature = "any-tls")]
        stream => serve_tls(stream, address, shared).await,
        #[cfg(not(feature = "any-tls"))]
        _ => Err(super::no_tls::unsupported()),
    }
}

#[cfg(feature = "any-tls")]
async fn serve_tls(stream: Accepted, address: &str, shared: &Shared) -> io::Result<()> {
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
            .flat_map(|peer| peer.messages.addresses.iter().map(|known| known.host.clone()))
            .chain(shared.inbound.expected_hosts())
            .collect()
    };
    match shared.identity.security.accept(socket, address, ip, members).await? {
        Some(stream) => serve(stream, address, shared).await,
        None => Ok(()),
    }
}

/// Serves one connection: an HTTP request, or a member's handshake followed by its messages.
async fn serve(
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
    address: &str,
    shared: &Shared,
) -> io::Result<()> {
    let mut buffer = BytesMut::new();
    let greeting = timeout(CONNECT_MAX, read_opening(&mut stream, &mut buffer));
    let hello = match greeting.await.map_err(|_| io::Error::other("the handshake timed out"))?? {
        Opening::Hello(hello) => hello,
        Opening::Http => return pages::answer(stream, buffer, shared.inbound.as_ref()).await,
        Opening::Nothing => return Ok(()),
    };
    let caller = Caller { cluster: hello.from.cluster, to: hello.to, greeting: hello.greeting() };
    if shared.inbound.intercept(&caller) {
        return Ok(());
    }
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
        if let Err(rejection) = admitted {
            refusal = Some(Refusal::Rejected(rejection));
        }
    } else if caller.cluster != identity.cluster {
        let (answer, judged) = oneshot::channel();
        shared.inbound.other_cluster(caller, answer);
        if let Ok(Err(rejection)) = judged.await {
            refusal = Some(Refusal::Rejected(rejection));
        }
    }
    if let Some(refusal) = refusal {
        return refuse(&mut stream, address, &hello, &refusal).await;
    }
    let mut out = BytesMut::new();
    frame::encode(&mut out, Kind::Welcome, |out| out.extend_from_slice(&announcement()));
    write(&mut stream, &out).await?;
    receive_messages(stream, buffer, &hello, shared).await
}

/// Logs why a connection is refused, and sends the reason to the peer.
async fn refuse(
    stream: &mut (impl AsyncWrite + Unpin),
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
    timeout(STALL_MAX, write(stream, &out)).await?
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

/// Writes and flushes `bytes`. Without the flush, TLS may hold some of them back.
async fn write(stream: &mut (impl AsyncWrite + Unpin), bytes: &[u8]) -> io::Result<()> {
    stream.write_all(bytes).await?;
    stream.flush().await
}

/// How an accepted connection begins.
enum Opening {
    Hello(Hello),
    Http,
    /// The connection was closed before a whole preamble, probably by a port check.
    Nothing,
}

/// Reads until the kind of connection is known. Bytes that were read but not consumed stay in
/// `buffer`.
async fn read_opening(
    stream: &mut (impl AsyncRead + Unpin),
    buffer: &mut BytesMut,
) -> io::Result<Opening> {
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

/// Removes all complete frames from `buffer`. Appends their messages to `messages`, and the answers
/// to their pings to `pongs`.
fn decode_frames(
    buffer: &mut BytesMut,
    messages: &mut Vec<Bytes>,
    pongs: &mut BytesMut,
) -> io::Result<()> {
    loop {
        match frame::decode(buffer, FRAME_BYTES_MAX).map_err(io::Error::other)? {
            Some((Kind::Data, message)) => messages.push(message),
            Some((Kind::Ping, clock)) => {
                frame::encode(pongs, Kind::Pong, |out| out.extend_from_slice(&clock));
            }
            Some((kind, _)) => {
                return Err(io::Error::other(format!("unexpected {kind:?} after the handshake")));
            }
            None => return Ok(()),
        }
    }
}

/// Passes a member's messages to the node and answers its pings, until the connection ends or the
/// peer is replaced or removed.
async fn receive_messages(
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
    mut buffer: BytesMut,
    hello: &Hello,
    shared: &Shared,
) -> io::Result<()> {
    let from = hello.from.member;
    let (numbers, mut admitted_process) = {
        let peers = shared.peers.read();
        let Some(peer) = peers.get(&from) else { return Ok(()) };
        // The peer is up, and has sent its current URLs. The outgoing links retry at once, and try
        // those URLs too.
        if hello.channel == Channel::Messages {
            let urls = hello.addresses.iter().filter_map(|url| std::str::from_utf8(url).ok());
            let advertised: Vec<Address> =
                urls.filter_map(|url| Address::parse("peer", url).ok()).collect();
            for link in peer.links() {
                link.set_fallback_addresses(advertised.clone());
            }
            peer.routes.on_peer_reached();
        }
        let process = hello.greeting().credentials.map(|credentials| credentials.process);
        // Only one process may speak for a member: a change closes the connections of the previous
        // one.
        peer.process.send_if_modified(|known| {
            let has_changed = *known != process;
            *known = process;
            has_changed
        });
        (peer.numbers.clone(), peer.process.subscribe())
    };
    tracing::info!(peer = %from, channel = ?hello.channel, "a peer has connected");
    let mut messages = Vec::new();
    let mut pongs = BytesMut::new();
    let receiving = async {
        loop {
            decode_frames(&mut buffer, &mut messages, &mut pongs)?;
            if !messages.is_empty() {
                shared.inbound.deliver(from, &mut messages);
            }
            if !pongs.is_empty() {
                timeout(STALL_MAX, write(&mut stream, &pongs)).await??;
                pongs.clear();
            }
            if buffer.capacity() - buffer.len() < READ_BYTES / 4 {
                buffer.reserve(READ_BYTES);
            }
            match timeout(SILENCE_MAX, stream.read_buf(&mut buffer)).await {
                Ok(Ok(0)) => break Ok(()),
                Ok(Ok(count)) => {
                    numbers.received_bytes.fetch_add(count as u64, Ordering::Relaxed);
                }
                // TLS reports an error if the peer closes without notice. Here that is a normal
                // end.
                Ok(Err(error)) if error.kind() == io::ErrorKind::UnexpectedEof => break Ok(()),
                Ok(Err(error)) => break Err(error),
                Err(_) => break Err(io::Error::other(format!("silent for {SILENCE_MAX:?}"))),
            }
        }
    };
    tokio::select! {
        biased;
        // The peer connects again, and learns if it was removed.
        _ = admitted_process.changed() => Ok(()),
        ended = receiving => ended,
    }
}
