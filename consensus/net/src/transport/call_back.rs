//! Connections in reverse, to a peer that can dial this member but cannot be dialled.
//!
//! A firewall may close the peer port of one machine. etcd's members then still work, so such a
//! cluster can run for years. Here a member sends only on connections that it has opened. So it
//! asks the peer for a socket, and then uses that socket as if it had dialled:
//!
//! ```text
//! this member                                        the peer
//!    ── CallBack(ticket), on the peer's connection ──►
//!    ◄── a new connection: Offer(ticket) ─────────────
//!    ── Hello ──►   ◄── Welcome ──   ── messages ──►
//! ```
//!
//! The handshake and its checks are the usual ones. The ticket is random, so only the process that
//! was admitted as the peer can offer the socket.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use synod_core::link::timers::PING_EVERY;
use tokio::sync::{mpsc, oneshot};

use super::stream::PeerStream;
use crate::connect;

/// Requests for a call back that wait to be sent to one peer, or to be carried out for all peers;
/// further ones are dropped, and repeated later.
pub(super) const REQUESTS_MAX: usize = 64;
/// How long a peer may take to call back. It is then asked again.
const CALL_BACK_MAX: Duration = Duration::from_secs(15);
/// The peer counts as connected until it has missed this many pings.
const PINGS_MISSED: u32 = 3;

/// Who has opened the socket of a connection. In a call back, it is the receiver of the messages.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Opener {
    ThisMember,
    Peer,
}

/// The requests for a call back that this member sends to one peer.
#[derive(Default)]
pub(super) struct CallBacks {
    /// The peer's connection for messages that has delivered last, if its release can call back.
    carrier: Mutex<Option<Carrier>>,
    /// The links that wait for a socket, by their tickets.
    waiting: Mutex<BTreeMap<u64, oneshot::Sender<PeerStream>>>,
    /// Whether the last connection for messages to the peer was a call back.
    are_needed: AtomicBool,
}

struct Carrier {
    tickets: mpsc::Sender<u64>,
    /// When bytes last arrived on the connection.
    heard_at: Instant,
}

impl CallBacks {
    /// Notes that a connection of the peer has just delivered. It sends the `tickets` to the peer.
    pub(super) fn on_heard(&self, tickets: mpsc::Sender<u64>) {
        *self.carrier.lock() = Some(Carrier { tickets, heard_at: Instant::now() });
    }

    /// Whether the peer is connected to this member now. During a partition it is not, although its
    /// connection is still open.
    pub(super) fn are_possible(&self) -> bool {
        self.carrier.lock().as_ref().is_some_and(|carrier| {
            !carrier.tickets.is_closed() && carrier.heard_at.elapsed() < PING_EVERY * PINGS_MISSED
        })
    }

    pub(super) fn are_needed(&self) -> bool {
        self.are_needed.load(Ordering::Relaxed)
    }

    pub(super) fn set_needed(&self, are_needed: bool) {
        self.are_needed.store(are_needed, Ordering::Relaxed);
    }

    /// Asks the peer to call back, and returns the socket that it offers.
    pub(super) async fn request(&self) -> io::Result<PeerStream> {
        let not_connected = || io::Error::other("the peer is not connected");
        let tickets = self.carrier.lock().as_ref().map(|carrier| carrier.tickets.clone());
        let tickets = tickets.ok_or_else(not_connected)?;
        let ticket = RandomState::new().hash_one(Instant::now());
        let (sender, offered) = oneshot::channel();
        {
            let mut waiting = self.waiting.lock();
            waiting.retain(|_, sender| !sender.is_closed());
            waiting.insert(ticket, sender);
        }
        tickets.try_send(ticket).map_err(|_| not_connected())?;
        let answer = async {
            tokio::select! {
                offered = offered => offered.map_err(io::Error::other),
                () = tickets.closed() => Err(not_connected()),
            }
        };
        connect::step("the request for a call back", CALL_BACK_MAX, answer).await
    }

    /// Passes an offered socket to the link that has asked for it, or closes it.
    pub(super) fn on_offer(&self, ticket: u64, stream: PeerStream) {
        if let Some(link) = self.waiting.lock().remove(&ticket) {
            // The link may have connected in the meantime.
            let _ = link.send(stream);
        }
    }
}
