//! The handle of an engine: queues requests for its event loop, and shows what that has published.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::{Mutex, RwLock};
use send_wrapper::SendWrapper;
use synod_core::link::Call;
use synod_core::{Members, NodeId, Peer, Time};
use synod_net::{Address, Inbound, PageFuture, PeerNumbers, Transport};
use synod_node::{
    Credentials, DialProgress, Greeting, LinkEvent, MachineProgress, Node, Rejection,
};
use tokio::sync::{oneshot, watch};

use super::clock::Clock;
use super::disk::DiskThreads;
use super::host::EngineHost;
use super::inbox::{Answer, Event, Inbox};
use super::shared::{Counters, Shared, Signals};
use super::turn::EventLoop;
use super::{
    DiskNumbers, Error, Failure, MemberChange, MemberReply, MemberRequest, NodeStatus, Pages,
    Parts, Place, Service, Stop,
};

/// The handle of an engine; cheap to clone. `W` is the *writer*: a value that accompanies a
/// command, and through which the service answers its client.
///
/// Every request fails with [`Failure::Stopped`] once the event loop has ended.
pub struct Engine<W>(pub(super) Arc<Shared<W>>);

impl<W> Clone for Engine<W> {
    fn clone(&self) -> Self {
        Engine(self.0.clone())
    }
}

impl<W: Send + 'static> Default for Engine<W> {
    fn default() -> Self {
        Engine::new()
    }
}

impl<W: Send + 'static> Engine<W> {
    /// An engine that queues requests until it is started.
    #[must_use]
    pub fn new() -> Engine<W> {
        Engine(Arc::new(Shared {
            clock: Clock::start(),
            inbox: Arc::default(),
            status: Mutex::default(),
            cluster: RwLock::default(),
            coordinator: watch::Sender::new(None),
            signals: watch::Sender::default(),
            counters: Counters::default(),
            disk: Arc::default(),
            witness_outcomes: Mutex::default(),
            must_exit: Default::default(),
            is_stopping: false.into(),
        }))
    }

    /// Restores the state machine, starts the disk threads and the connections, and returns the
    /// event loop. It must be spawned as a task on the calling thread, and runs until
    /// [`Engine::stop`] or a failure.
    ///
    /// # Errors
    /// If a thread cannot be started, or the state machine cannot read its snapshot.
    pub fn start<S: Service<Writer = W>>(
        &self,
        parts: Parts<S>,
    ) -> Result<impl Future<Output = Result<(), Error>> + Send + use<W, S>, Error> {
        let Parts { protocol, config, settings, peers, mut found, machine, service, .. } = parts;
        synod_net::threads::reserve_blocking_thread().map_err(Error::Thread)?;
        let port = PeerPort { inbox: self.0.inbox.clone(), pages: parts.pages };
        let transport = Transport::start(parts.identity, parts.listeners, Arc::new(port))
            .with_heartbeat(settings.heartbeat);
        transport.repeat_beats(settings.heartbeat, settings.election_timeout * 2);
        let inbox = self.0.inbox.clone();
        let numbers = self.0.disk.clone();
        let files = parts.log.disk();
        let log = synod_wal::OutlinedLog::new(protocol, parts.log, &found.records);
        let disk = DiskThreads::start(
            &parts.name,
            parts.directories,
            log,
            parts.applied,
            inbox,
            numbers,
            settings.fast_sync_max(),
        )
        .map_err(Error::Thread)?;
        found.snapshot = found.snapshot.map(|snapshot| disk.lend(snapshot));
        let host = EngineHost {
            transport,
            disk,
            shared: self.0.clone(),
            service,
            unrecorded: Default::default(),
            low_priority_since: None,
            unsaved_applied_since: None,
            witness_stores: parts.witness_stores,
            files,
        };
        let node =
            Node::open(protocol, config, settings, peers, found, machine, host, || self.now());
        let event_loop = EventLoop::new(node.map_err(Stop::from)?, parts.slow_apply).run();
        // Tokio only spawns futures that are `Send`, even on a single thread. A node is not `Send`,
        // because the simulator accepts protocols that are not. The wrapper checks that the event
        // loop stays on this thread.
        Ok(SendWrapper::new(event_loop))
    }

    /// Proposes a command; its outcome goes to [`Service::written`].
    ///
    /// # Errors
    /// Returns the writer if the event loop has ended.
    pub fn propose(&self, payload: Bytes, writer: W) -> Result<(), W> {
        match self.0.inbox.push(Event::Propose { payload, writer }) {
            Err(Event::Propose { writer, .. }) => Err(writer),
            _ => Ok(()),
        }
    }

    /// Queues the event that `event` builds, and waits for the event loop's answer.
    async fn ask<T>(&self, event: impl FnOnce(Answer<T>) -> Event<W>) -> Result<T, Failure> {
        let (answer, answered) = oneshot::channel();
        self.push(event(answer));
        answered.await.unwrap_or(Err(Failure::Stopped))
    }

    /// Drops the event if the event loop has ended.
    fn push(&self, event: Event<W>) {
        let _ = self.0.inbox.push(event);
    }

    /// Waits until the state has every command that any node acknowledged before.
    ///
    /// # Errors
    /// Without a quorum.
    pub async fn barrier(&self) -> Result<(), Failure> {
        self.ask(Event::Barrier).await
    }

    /// Waits until this node has applied up to these positions.
    ///
    /// # Errors
    /// If it does not in time.
    pub async fn reach(&self, places: Vec<Place>) -> Result<(), Failure> {
        self.ask(|answer| Event::Reach(places, answer)).await
    }

    /// Sends a request to the coordinator: the leader, or the member that has its duties in a
    /// protocol without one.
    ///
    /// # Errors
    /// If there is no response in time.
    pub async fn request(&self, request: MemberRequest) -> Result<MemberReply, Failure> {
        self.ask(|answer| Event::Request(request, answer)).await
    }

    /// Changes the members, and waits until the change is in force.
    ///
    /// # Errors
    /// If it is refused, or does not end in time.
    pub async fn change_members(&self, change: MemberChange) -> Result<(), Failure> {
        match self.request(MemberRequest::Change(change)).await? {
            MemberReply::Changed => Ok(()),
            MemberReply::Declined(why) => Err(why.into()),
            MemberReply::NotLeader | MemberReply::NoLease | MemberReply::Lives { .. } => {
                Err(Failure::NotLeader)
            }
        }
    }

    /// Transfers leadership to `to`.
    ///
    /// # Errors
    /// If this node is not the leader, or `to` does not take over.
    pub async fn move_leader(&self, to: NodeId) -> Result<(), Failure> {
        self.ask(|answer| Event::MoveLeader(to, answer)).await
    }

    /// Transfers leadership, if this node is the leader and another one can take over.
    ///
    /// # Errors
    /// If the chosen successor does not take over.
    pub async fn hand_over(&self) -> Result<(), Failure> {
        self.ask(Event::HandOver).await
    }

    /// The replication progress of each peer; empty unless this node is the leader.
    pub async fn peers(&self) -> Vec<Peer> {
        self.peers_with_progress().await.into_iter().map(|(peer, _)| peer).collect()
    }

    /// As [`Engine::peers`], with the progress of each state machine that runs behind its log.
    pub async fn peers_with_progress(&self) -> Vec<(Peer, Option<MachineProgress>)> {
        self.ask(Event::Peers).await.unwrap_or_default()
    }

    /// Looks at the protocol in the event loop. `None` if the protocol is not a `P`, or the member
    /// has stopped.
    pub async fn inspect<P: 'static, T: Send + 'static>(
        &self,
        look: impl FnOnce(&P) -> T + Send + 'static,
    ) -> Option<T> {
        let (answer, answered) = oneshot::channel();
        self.push(Event::Inspect(Box::new(|protocol| {
            drop(answer.send(protocol.downcast_ref().map(look)))
        })));
        answered.await.ok()?
    }

    /// Runs `work` in the event loop, between two batches of commands.
    pub fn between_batches(&self, work: impl FnOnce() + Send + 'static) {
        self.push(Event::Run(Box::new(work)));
    }

    /// Causes an iteration of the event loop, and so a call of [`Service::after_turn`].
    pub fn wake(&self) {
        self.push(Event::Wake);
    }

    /// Sends a message to [`Service::received`] of a peer; it may be lost.
    pub fn send(&self, to: NodeId, message: Bytes) {
        self.push(Event::Send(to, message));
    }

    /// Begins a snapshot, which is saved when [`NodeStatus::snapshot`] reaches the returned index.
    ///
    /// # Errors
    /// If the event loop has ended.
    pub async fn take_snapshot(&self) -> Result<u64, Failure> {
        self.ask(Event::Snapshot).await
    }

    /// Replaces the log and the snapshot by new files, from memory: for damage that was found in
    /// them.
    pub fn rewrite_files(&self) {
        self.push(Event::RewriteFiles);
    }

    /// Stops the event loop after the requests queued so far.
    pub fn stop(&self) {
        self.0.must_exit.store(true, Relaxed);
        self.push(Event::Stop);
    }

    /// The time on the node's clock.
    #[must_use]
    pub fn now(&self) -> Time {
        self.0.clock.now()
    }

    /// The node's status after the last iteration of the event loop.
    #[must_use]
    pub fn status(&self) -> NodeStatus {
        *self.0.status.lock()
    }

    /// The configuration in force.
    #[must_use]
    pub fn members(&self) -> Members {
        self.0.cluster.read().in_force.clone()
    }

    /// The members whose addition is in progress.
    #[must_use]
    pub fn joining(&self) -> Vec<NodeId> {
        self.0.cluster.read().joining.clone()
    }

    /// The peer URLs of a member.
    #[must_use]
    pub fn addresses(&self, id: NodeId) -> Vec<Address> {
        self.0.cluster.read().addresses.get(&id).cloned().unwrap_or_default()
    }

    /// Follows [`NodeStatus::coordinator`].
    #[must_use]
    pub fn coordinator(&self) -> watch::Receiver<Option<NodeId>> {
        self.0.coordinator.subscribe()
    }

    /// Follows the [`Signals`].
    #[must_use]
    pub fn signals(&self) -> watch::Receiver<Signals> {
        self.0.signals.subscribe()
    }

    /// The metrics of the node.
    #[must_use]
    pub fn counters(&self) -> &Counters {
        &self.0.counters
    }

    /// The metrics of the node's disk.
    #[must_use]
    pub fn disk_numbers(&self) -> &DiskNumbers {
        &self.0.disk
    }

    /// Whether this peer has sent a message since the engine started.
    #[must_use]
    pub fn has_heard_from(&self, id: NodeId) -> bool {
        let links = &self.0.cluster.read().links;
        links.iter().any(|(peer, numbers)| *peer == id && numbers.received_bytes.load(Relaxed) > 0)
    }

    /// The metrics of each peer.
    #[must_use]
    pub fn peer_numbers(&self) -> Vec<(NodeId, Arc<PeerNumbers>)> {
        self.0.cluster.read().links.clone()
    }
}

/// Queues what peers send. The event loop may have ended; the events are then dropped.
struct PeerPort<W> {
    inbox: Arc<Inbox<W>>,
    pages: Pages,
}

impl<W: Send + 'static> Inbound for PeerPort<W> {
    fn admit(&self, greeting: Greeting, answer: oneshot::Sender<Result<(), Rejection>>) {
        let _ = self.inbox.push(Event::Greeting(Box::new(greeting), answer));
    }

    fn other_cluster(&self, call: Call, answer: oneshot::Sender<Result<(), Rejection>>) {
        let _ = self.inbox.push(Event::OtherCluster(Box::new(call.into()), answer));
    }

    fn credentials(&self, to: NodeId, answer: oneshot::Sender<Option<Credentials>>) {
        let _ = self.inbox.push(Event::Credentials(to, answer));
    }

    fn link(&self, peer: NodeId, event: LinkEvent) {
        let _ = self.inbox.push(Event::Link(peer, event));
    }

    fn dial_progress(&self, peer: NodeId, progress: DialProgress) {
        let _ = self.inbox.push(Event::Dial(peer, progress));
    }

    fn round_trip(&self, peer: NodeId, round_trip: Duration) {
        let _ = self.inbox.push(Event::RoundTrip(peer, round_trip));
    }

    fn deliver(&self, from: NodeId, messages: &mut Vec<Bytes>) {
        let _ = self.inbox.push(Event::Peer(from, std::mem::take(messages)));
    }

    fn page(&self, path: &str, query: &str) -> Option<PageFuture> {
        (self.pages)(path, query)
    }
}
