//! An incoming connection after its handshake: passes a member's messages to the node, and answers
//! its pings.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;

use bytes::{Bytes, BytesMut};
use synod_core::link::timers::PING_EVERY;
use tokio::io::AsyncReadExt;
use tokio::sync::{mpsc, watch};
use tokio::time::timeout;

use super::call_back::{CallBacks, Opener, REQUESTS_MAX};
use super::frame::{self, FRAME_BYTES_MAX, Kind};
use super::hello::{Channel, Hello};
use super::stream::{PeerStream, send};
use super::{PeerNumbers, SILENCE_MAX, STALL_MAX, Shared};

/// Bytes reserved for a read.
const READ_BYTES: usize = 128 << 10;

/// Counts a connection that exists only because the peer cannot dial this member.
struct CalledBack(Arc<PeerNumbers>);

impl Drop for CalledBack {
    fn drop(&mut self) {
        self.0.called_back.fetch_sub(1, Ordering::Relaxed);
    }
}

/// What a connection needs of its peer's entry in the transport.
struct Sender {
    numbers: Arc<PeerNumbers>,
    call_backs: Arc<CallBacks>,
    /// Changes when another process of the peer is admitted, or the peer is removed.
    admitted_process: watch::Receiver<Option<u64>>,
}

/// Runs until the connection ends, or the peer is replaced or removed. `buffer` has the bytes that
/// were read with the `Hello`.
pub(super) async fn run(
    stream: PeerStream,
    buffer: BytesMut,
    hello: &Hello,
    opener: Opener,
    shared: &Shared,
) -> io::Result<()> {
    let peer = hello.from.member;
    let Some(sender) = register(hello, shared) else { return Ok(()) };
    tracing::info!(%peer, channel = ?hello.channel, "a peer has connected");
    let mut _called_back = None;
    if opener == Opener::ThisMember && hello.channel == Channel::Messages {
        tracing::warn!(
            %peer,
            "a peer cannot dial this member, so this member has called it back; check the \
             firewall and this member's peer URLs"
        );
        sender.numbers.called_back.fetch_add(1, Ordering::Relaxed);
        _called_back = Some(CalledBack(sender.numbers.clone()));
    }
    let mut admitted_process = sender.admitted_process.clone();
    tokio::select! {
        biased;
        // The peer connects again, and learns if it was removed.
        _ = admitted_process.changed() => Ok(()),
        ended = receive(stream, buffer, hello, &sender, shared) => ended,
    }
}

/// Tells the peer's links of the connection. Returns `None` if the peer was removed meanwhile.
fn register(hello: &Hello, shared: &Shared) -> Option<Sender> {
    let peers = shared.peers.read();
    let peer = peers.get(&hello.from.member)?;
    // The peer is up, so the outgoing links retry at once.
    if hello.channel == Channel::Messages {
        peer.retry_now();
    }
    let process = hello.greeting().credentials.map(|credentials| credentials.process);
    // Only one process may speak for a member: a change closes the connections of the previous one.
    peer.process.send_if_modified(|known| {
        let has_changed = *known != process;
        *known = process;
        has_changed
    });
    Some(Sender {
        numbers: peer.numbers.clone(),
        call_backs: peer.call_backs.clone(),
        admitted_process: peer.process.subscribe(),
    })
}

async fn receive(
    mut stream: PeerStream,
    mut buffer: BytesMut,
    hello: &Hello,
    sender: &Sender,
    shared: &Shared,
) -> io::Result<()> {
    let reads_notices = hello.reads_notices();
    let is_carrier = reads_notices && hello.channel == Channel::Messages;
    let (carrier, mut tickets) = mpsc::channel::<u64>(REQUESTS_MAX);
    let mut messages = Vec::new();
    let mut replies = BytesMut::new();
    let mut progress_due = Instant::now();
    loop {
        decode_frames(&mut buffer, &mut messages, &mut replies)?;
        if !messages.is_empty() {
            shared.inbound.deliver(hello.from.member, &mut messages);
        }
        if !replies.is_empty() {
            timeout(STALL_MAX, send(&mut stream, &replies)).await??;
            replies.clear();
        }
        if buffer.capacity() - buffer.len() < READ_BYTES / 4 {
            buffer.reserve(READ_BYTES);
        }
        let read = tokio::select! {
            biased;
            Some(ticket) = tickets.recv(), if is_carrier => {
                frame::encode(&mut replies, Kind::CallBack, |out| out.extend(ticket.to_le_bytes()));
                continue;
            }
            read = timeout(SILENCE_MAX, stream.read_buf(&mut buffer)) => read,
        };
        let count = match read {
            Ok(Ok(0)) => return Ok(()),
            Ok(Ok(count)) => count,
            // TLS reports an error if the peer closes without notice. Here that is a normal end.
            Ok(Err(error)) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(()),
            Ok(Err(error)) => return Err(error),
            Err(_) => return Err(io::Error::other(format!("silent for {SILENCE_MAX:?}"))),
        };
        sender.numbers.received_bytes.fetch_add(count as u64, Ordering::Relaxed);
        // On a slow link a ping may wait for long behind messages. The peer must not take that for
        // a dead connection.
        if reads_notices && Instant::now() >= progress_due {
            progress_due = Instant::now() + PING_EVERY / 2;
            frame::encode(&mut replies, Kind::Progress, |_| {});
            if is_carrier {
                sender.call_backs.on_heard(carrier.clone());
            }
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
