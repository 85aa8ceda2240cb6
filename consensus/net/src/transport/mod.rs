//! Connections between members: framed TCP (or Unix sockets) with checksums, one for each direction
//! and purpose.
//!
//! Each member connects to every other one, and sends only on connections that it opened; accepted
//! ones deliver messages to the node. A message is encoded directly into the buffer of its link. At
//! the end of an event loop iteration, the node writes each buffer with one call as far as the
//! socket accepts it, and the link's task writes the rest; see [`link::Urgency`]. The transport may
//! lose messages, and counts them: if a link is down or its buffer full, the message is dropped,
//! because protocols retransmit and newer messages are worth more. Snapshot chunks have connections
//! of their own, opened on demand, so that they never delay messages. So do liveness beats, so that
//! nothing delays them.
//!
//! A peer with several URLs, or with a host name that has several addresses, has several routes.
//! `probes` watches each of them, and `redial` moves the connections away from one that stops
//! answering.
//!
//! To follow a message, read `frame`, `link`, `pump` and `receive`. To follow a new connection,
//! read `hello`, `dial`, `accept`, `redial` and `probes`. `notices` finds a connection that has
//! fallen silent, `call_back` reaches a peer that cannot be dialled, and `listed` follows a change
//! of its URLs.
//!
//! With plain text, the network between members must be trusted; `secure` has TLS. An application
//! may also bring its own connections: see `supplied`.

mod accept;
mod beats;
mod call_back;
mod dial;
mod frame;
mod hello;
mod link;
mod listed;
#[cfg(not(feature = "any-tls"))]
mod no_tls;
mod notices;
mod numbers;
mod pages;
mod probes;
mod pump;
mod receive;
mod redial;
#[cfg(feature = "any-tls")]
mod secure;
mod side_attempts;
mod stream;
mod supplied;

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use parking_lot::{Mutex, RwLock};
use synod_core::NodeId;
use synod_core::link::{Call, Credentials, DialProgress, Greeting, LinkEvent, Rejection};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::JoinSet;

use beats::{Beats, Repeater};
use call_back::CallBacks;
use dial::{CallBackOrder, Dialler};
pub use frame::FRAME_BYTES_MAX;
pub use hello::{Channel, Introduction};
use link::{Link, Urgency};
#[cfg(not(feature = "any-tls"))]
pub use no_tls::{PeerSecurity, PeerTls};
pub use numbers::PeerNumbers;
pub use pages::{MEMBERSHIP_PATH, page_caller};
use probes::Routes;
use redial::Redialler;
#[cfg(feature = "any-tls")]
pub use secure::PeerSecurity;
use side_attempts::SideAttempts;
pub use supplied::{ByteStream, DialFuture, SuppliedStream, Supplier};

use crate::{Address, Listener};

/// How long a connection on the peer port may take to say what it wants, before it is closed.
const OPENING_MAX: Duration = Duration::from_secs(10);
/// The heartbeat interval that paces the probes, unless [`Transport::with_heartbeat`] gives
/// another.
const DEFAULT_HEARTBEAT: Duration = Duration::from_millis(100);
/// How long a peer's own connection may be silent until it is closed.
const SILENCE_MAX: Duration = Duration::from_secs(15);
/// How long a connection on the peer port may leave an answer unread until it is closed.
const STALL_MAX: Duration = Duration::from_secs(10);

/// The identity of a transport's member, checked in the handshake.
#[derive(Clone, Debug)]
pub struct Identity {
    /// The member's id.
    pub me: NodeId,
    /// The cluster's id.
    pub cluster: u64,
    /// The replication protocol's name.
    pub protocol: &'static str,
    /// The addresses of this member for its peers, sent in the handshake.
    pub addresses: Vec<Address>,
    /// TLS with the peers.
    pub security: Arc<PeerSecurity>,
}

/// A peer port.
pub struct PeerListener {
    /// The socket.
    pub listener: Listener,
    /// Whether connections are encrypted.
    pub is_tls: bool,
}

impl PeerListener {
    /// A second handle of the port; see [`Listener::try_clone`].
    ///
    /// # Errors
    /// If there is no file descriptor left.
    pub fn try_clone(&self) -> std::io::Result<PeerListener> {
        Ok(PeerListener { listener: self.listener.try_clone()?, is_tls: self.is_tls })
    }
}

/// The JSON body of an HTTP page.
pub type PageFuture = Pin<Box<dyn Future<Output = String> + Send>>;

/// The receiver of inbound messages, and the content of the peer port's HTTP pages.
pub trait Inbound: Send + Sync + 'static {
    /// Decides whether to admit a connecting peer of this cluster. An admitted peer must have been
    /// passed to [`Transport::set_peers`] before `answer` is sent.
    fn admit(&self, greeting: Greeting, answer: oneshot::Sender<Result<(), Rejection>>);
    /// The connection for messages to a peer has changed.
    fn link(&self, peer: NodeId, event: LinkEvent);
    /// The attempts to open that connection are slow, or have found the peer absent.
    fn dial_progress(&self, _peer: NodeId, _progress: DialProgress) {}
    /// A ping on that connection was answered after this time.
    fn round_trip(&self, _peer: NodeId, _round_trip: Duration) {}
    /// Takes messages of a member, in order; leaves `messages` empty.
    fn deliver(&self, from: NodeId, messages: &mut Vec<Bytes>);
    /// The page at `path`, or `None` for 404; `query` is what follows the `?`. Called for every
    /// HTTP request on the peer port, but awaited only if the method suits the path.
    fn page(&self, path: &str, query: &str) -> Option<PageFuture>;
    /// Offers a peer's greeting before any check. A process that is not a member yet takes it and
    /// returns `true`, which closes the connection.
    fn intercept(&self, _call: &Call) -> bool {
        false
    }

    /// Reports that a process of another cluster has dialled this member. It is always refused; an
    /// error in the answer becomes the reason.
    fn other_cluster(&self, _call: Call, _answer: oneshot::Sender<Result<(), Rejection>>) {}

    /// Gives the credentials for a connection to this peer.
    fn credentials(&self, _to: NodeId, answer: oneshot::Sender<Option<Credentials>>) {
        let _ = answer.send(None);
    }
    /// Further hosts that a peer's wildcard certificate may stand for.
    fn expected_hosts(&self) -> Vec<String> {
        Vec::new()
    }
}

/// An encoded message that can be sent from any thread.
pub struct PreparedMessage {
    link: Arc<Link>,
    message: Bytes,
}

impl PreparedMessage {
    /// Sends it at once, or drops and counts it.
    pub fn send(self) {
        self.link.send(Urgency::EndOfIteration, |out| out.extend_from_slice(&self.message));
        self.link.dispatch();
    }
}

/// The outgoing links to one peer, one for each [`Channel`], and their tasks.
struct Peer {
    /// The peer's URLs in the member list.
    urls: watch::Sender<Vec<Address>>,
    messages: Arc<Link>,
    bulk: Arc<Link>,
    beats: Beats,
    routes: Arc<Routes>,
    call_backs: Arc<CallBacks>,
    numbers: Arc<PeerNumbers>,
    /// The tasks of the links and the probes, which end when this is dropped.
    _tasks: JoinSet<()>,
    /// The ID of the peer's process that was admitted last. Connections accepted from the peer
    /// close when this changes, or is dropped.
    process: watch::Sender<Option<u64>>,
}

impl Peer {
    fn links(&self) -> [&Arc<Link>; 3] {
        [&self.messages, &self.bulk, &self.beats.link]
    }

    /// Ends the pauses of the links and the probes.
    fn retry_now(&self) {
        for link in self.links() {
            link.peer_is_up.notify_one();
        }
        self.routes.on_peer_reached();
    }
}

/// The state that the transport shares with its accepting tasks and the thread that repeats beats.
struct Shared {
    identity: Identity,
    inbound: Arc<dyn Inbound>,
    peers: RwLock<BTreeMap<NodeId, Peer>>,
    /// Each accepted connection holds a clone of this, until it has said who has opened it.
    newcomers: Arc<()>,
}

/// All connections of one member, which close when it is dropped.
pub struct Transport {
    shared: Arc<Shared>,
    accepting: JoinSet<()>,
    call_back_orders: mpsc::Sender<CallBackOrder>,
    repeater: Mutex<Option<Repeater>>,
    heartbeat: Duration,
}

impl Transport {
    /// A transport without peers. Must be called within the runtime that will run it.
    #[must_use]
    pub fn start(
        identity: Identity,
        listeners: Vec<PeerListener>,
        inbound: Arc<dyn Inbound>,
    ) -> Transport {
        let shared = Arc::new(Shared {
            identity,
            inbound,
            peers: RwLock::default(),
            newcomers: Arc::default(),
        });
        let mut accepting = JoinSet::new();
        for listener in listeners {
            accepting.spawn(accept::run(listener, shared.clone()));
        }
        if let Some(supplier) = &shared.identity.security.supplier {
            accepting.spawn(accept::run_supplied(supplier.listen(), shared.clone()));
        }
        let (call_back_orders, orders) = mpsc::channel(call_back::REQUESTS_MAX);
        accepting.spawn(accept::run_call_backs(orders, shared.clone()));
        Transport {
            shared,
            accepting,
            call_back_orders,
            repeater: Mutex::default(),
            heartbeat: DEFAULT_HEARTBEAT,
        }
    }

    /// Sets the member's heartbeat interval, which determines how soon a failed route to a peer is
    /// left.
    #[must_use]
    pub fn with_heartbeat(self, heartbeat: Duration) -> Transport {
        Transport { heartbeat, ..self }
    }

    /// Whether an accepted connection has not said yet who has opened it. A distant peer needs
    /// several round trips for that.
    #[must_use]
    pub fn has_unknown_caller(&self) -> bool {
        Arc::strong_count(&self.shared.newcomers) > 1
    }

    /// Closes the peer ports, and waits until they can be bound again.
    pub async fn close(mut self) {
        self.accepting.shutdown().await;
    }

    /// Sets the peers, each of which must have at least one address. Links to other members are
    /// closed.
    pub fn set_peers(&self, wanted: &BTreeMap<NodeId, Vec<Address>>) {
        let me = self.shared.identity.me;
        let mut peers = self.shared.peers.write();
        peers.retain(|id, _| wanted.contains_key(id));
        for (&id, addresses) in wanted.iter().filter(|(id, _)| **id != me) {
            let peer = peers.entry(id).or_insert_with(|| self.start_peer(id, addresses));
            let has_moved = *peer.urls.borrow() != *addresses;
            if has_moved {
                peer.urls.send_replace(addresses.clone());
                peer.retry_now();
            }
        }
    }

    /// Creates the links to a peer, and starts their tasks.
    fn start_peer(&self, id: NodeId, addresses: &[Address]) -> Peer {
        let urls = watch::Sender::new(addresses.to_vec());
        let call_backs = Arc::new(CallBacks::default());
        let numbers = Arc::new(PeerNumbers::default());
        let link = |channel| Arc::new(Link::new(id, channel, numbers.clone()));
        let links = [Channel::Messages, Channel::Bulk, Channel::Beats].map(link);
        let routes = Arc::new(Routes::new(self.heartbeat, numbers.clone()));
        let dialler = Dialler {
            identity: self.shared.identity.clone(),
            inbound: self.shared.inbound.clone(),
            to: id,
            listed: urls.subscribe(),
            call_backs: call_backs.clone(),
            call_back_orders: self.call_back_orders.clone(),
        };
        let mut tasks = JoinSet::new();
        // An application that supplies the connections chooses their routes, too.
        if self.shared.identity.security.supplier.is_none() {
            tasks.spawn(probes::run(routes.clone(), dialler.clone()));
        }
        for link in &links {
            let side_attempts =
                SideAttempts::new(dialler.clone(), link.channel, call_backs.clone());
            let redialler = Redialler::new(
                link.clone(),
                routes.clone(),
                dialler.clone(),
                side_attempts,
                self.heartbeat,
            );
            tasks.spawn(redialler.run());
        }
        let [messages, bulk, beats] = links;
        Peer {
            urls,
            messages,
            bulk,
            beats: Beats::new(beats),
            routes,
            call_backs,
            numbers,
            _tasks: tasks,
            process: watch::Sender::new(None),
        }
    }

    /// Sends the message that `write` appends, or drops and counts it. A message to an unknown peer
    /// is dropped without being counted.
    pub fn send(&self, to: NodeId, channel: Channel, write: impl FnOnce(&mut BytesMut)) {
        let peers = self.shared.peers.read();
        if let Some(peer) = peers.get(&to) {
            match channel {
                Channel::Messages => peer.messages.send(Urgency::Now, write),
                Channel::Bulk => peer.bulk.send(Urgency::Now, write),
                Channel::Beats => peer.beats.send(write),
            }
        }
    }

    /// Sends a liveness beat on a connection of its own, on the caller's thread if possible. The
    /// first beat opens the connection; until it is open, only the newest beat is kept. The peer
    /// receives it like any other message.
    pub fn send_beat(&self, to: NodeId, write: impl FnOnce(&mut BytesMut)) {
        self.send(to, Channel::Beats, write);
    }

    /// Starts a thread that repeats each peer's last beat whenever 1.2 `heartbeat`s pass without
    /// one, until `limit` after that beat was given to [`Transport::send_beat`]. Peers then keep
    /// receiving beats while the runtime's thread is blocked, but still notice one that hangs. The
    /// thread exits with the transport.
    pub fn repeat_beats(&self, heartbeat: Duration, limit: Duration) {
        match Repeater::start(Arc::downgrade(&self.shared), heartbeat, limit) {
            Ok(repeater) => *self.repeater.lock() = Some(repeater),
            Err(error) => {
                tracing::warn!(%error, "cannot start the thread that repeats beats; a long apply may cause an election");
            }
        }
    }

    /// As [`Transport::send`] for a protocol message, but written by [`Transport::dispatch`].
    pub fn send_with_the_turn(&self, to: NodeId, write: impl FnOnce(&mut BytesMut)) {
        if let Some(peer) = self.shared.peers.read().get(&to) {
            peer.messages.send(Urgency::EndOfIteration, write);
        }
    }

    /// As [`Transport::send`] for a protocol message of low priority: with the next message to the
    /// same peer, or on [`Transport::hurry`].
    pub fn send_low_priority(&self, to: NodeId, write: impl FnOnce(&mut BytesMut)) {
        if let Some(peer) = self.shared.peers.read().get(&to) {
            peer.messages.send(Urgency::LowPriority, write);
        }
    }

    /// Encodes a protocol message to be sent later, from any thread. Returns `None` for an unknown
    /// peer.
    pub fn prepare(
        &self,
        to: NodeId,
        write: impl FnOnce(&mut BytesMut),
    ) -> Option<PreparedMessage> {
        let link = self.shared.peers.read().get(&to)?.messages.clone();
        let mut message = BytesMut::new();
        write(&mut message);
        Some(PreparedMessage { link, message: message.freeze() })
    }

    /// Writes the messages of this event loop iteration as far as the sockets accept them. Returns
    /// whether messages of low priority remain.
    pub fn dispatch(&self) -> bool {
        let peers = self.shared.peers.read();
        let mut has_low_priority = false;
        for peer in peers.values() {
            has_low_priority |= peer.messages.dispatch();
        }
        has_low_priority
    }

    /// Has the messages of low priority written soon, after the other tasks of this thread.
    pub fn hurry(&self) {
        for peer in self.shared.peers.read().values() {
            peer.messages.hurry();
        }
    }

    /// The metrics of all peers.
    #[must_use]
    pub fn numbers(&self) -> Vec<(NodeId, Arc<PeerNumbers>)> {
        self.shared.peers.read().iter().map(|(id, peer)| (*id, peer.numbers.clone())).collect()
    }
}

#[cfg(test)]
mod tests;
