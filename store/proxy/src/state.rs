//! The proxy's state: open requests and watches, the connections to members, and their answers.
//!
//! Up to f members may lie, so a result needs f + 1 equal answers. `vote` counts them: a `Poll` for
//! each request, and a `Tally` for each watch.
//!
//! (tidy: long because requests, watches and connections change together, under one lock.)

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::sync::atomic::{AtomicI64, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use synod_core::{NodeId, Wire as _};
use synod_front::flag_values::ConfigError;
use synod_front::outcome::Failure;
use synod_kv::once::{ClientId, ClientRequest};
use synod_kv::op::{Op, Reply, Txn};
use synod_kv::watch::WatchRequest;
use synod_protocols::pbft::{Digest, Keys, Signature, Subject};
use synod_tls::client::ClientSide;
use tokio::sync::{Notify, mpsc, oneshot};
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::link::talk;
use super::vote::{Lie, News, Poll, Tally, Voter};
use crate::event_queue::{EventSender, Overflow, WatchEvent};
use crate::settings::{Endpoint, Settings};
use crate::testimony::messages::{Ask, Item, Testimony, decode_items, statement};

/// Decided requests whose late answers are still compared.
const PAST_MAX: usize = 4096;
/// Requests in flight: far fewer than the answers that a member keeps for one proxy.
const POLLS_MAX: usize = 2048;
/// Open watches of a proxy.
const WATCHES_MAX: usize = 4096;
/// The pause between connection attempts.
const RECONNECT_DELAY: Duration = Duration::from_millis(200);

/// A client of all members that accepts only what f + 1 of them have signed.
pub struct Proxy {
    /// This process's random id. With a request's number, it lets members recognize a retry.
    client: ClientId,
    /// The members' names, indexed by [`Voter`].
    names: Vec<String>,
    /// The members' public keys. The ids are indexes into `names`.
    public: BTreeMap<NodeId, [u8; 32]>,
    /// The members' addresses, in any order: only a signature shows which member is behind one.
    endpoints: Vec<Endpoint>,
    tls: Option<Arc<ClientSide>>,
    /// The size of a weak quorum, f + 1: the fewest members that must include an honest one.
    weak: usize,
    /// How long a request, or the startup, waits for agreement before it fails.
    patience: Duration,
    /// How long a request waits for agreement before it is sent again.
    retry: Duration,
    /// The cluster's id, once f + 1 members have named the same one.
    cluster: OnceLock<u64>,
    /// Notified when `cluster` is set.
    known: Notify,
    /// The highest revision of any agreed reply.
    revision: AtomicI64,
    state: Mutex<State>,
}

/// The state that the clients' calls share with the connections to members.
struct State {
    /// The number of the latest request. Numbers are never reused.
    last_number: u64,
    /// The undecided requests, by number.
    polls: HashMap<u64, OpenRequest>,
    /// Recently decided requests with their numbers, oldest first. They expose liars that answer
    /// late.
    past: VecDeque<(u64, Poll)>,
    /// The id of the latest watch. Clients' ids are unique only within a stream, so the proxy
    /// assigns its own.
    last_watch: i64,
    watches: HashMap<i64, WatchState>,
    /// One link for each endpoint, in the same order. No two links have the same voter.
    links: Vec<MemberLink>,
}

/// A request that waits for f + 1 equal answers.
struct OpenRequest {
    poll: Poll,
    /// Passes the agreed answer to the caller.
    done: oneshot::Sender<Bytes>,
    /// Notified when a member refuses, so that the caller can try the next member at once.
    refused: Arc<Notify>,
}

/// The members to which each attempt of a request is sent.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Recipients {
    /// One member, which has the request ordered. All members then execute it and answer.
    One,
    /// All members, because the request is not ordered, and only a member that receives it answers.
    All,
}

/// A watch that is open at all connected members.
struct WatchState {
    tally: Tally,
    request: WatchRequest,
    /// The id of the watch on the client's stream.
    local: i64,
    /// The queue of the client's stream.
    news: EventSender,
}

/// What the proxy knows about one endpoint.
#[derive(Default)]
struct MemberLink {
    /// The outgoing queue of the current connection.
    asks: Option<mpsc::UnboundedSender<Ask>>,
    /// The member at this endpoint, once a signature has authenticated it.
    voter: Option<Voter>,
    /// The cluster id that the member has named.
    cluster: u64,
    /// Why the last connection ended; empty while a member is authenticated.
    last_error: String,
}

/// A client's watch; dropping it cancels it at all members.
pub(crate) struct ProxyWatch {
    proxy: Arc<Proxy>,
    watch: i64,
}

impl ProxyWatch {
    /// The revision up to which all events were delivered, by agreement of f + 1 members.
    pub(crate) fn agreed(&self) -> i64 {
        let state = self.proxy.state.lock();
        // A watch that has ended must not hold back the progress of the stream's other watches.
        state.watches.get(&self.watch).map_or(i64::MAX, |open| open.tally.agreed())
    }
}

impl Drop for ProxyWatch {
    fn drop(&mut self) {
        self.proxy.state.lock().close_watch(self.watch);
    }
}

impl State {
    /// Forgets a watch, and cancels it at all members.
    fn close_watch(&mut self, watch: i64) {
        self.watches.remove(&watch);
        self.send_to_all(&Ask::Unwatch(watch));
    }

    /// Counts a member's answer to request `number`, and completes the request if `weak` members
    /// now agree.
    fn count_answer(
        &mut self,
        number: u64,
        voter: Voter,
        answer: Bytes,
        weak: usize,
        lies: &mut Vec<Lie>,
    ) {
        let Some(open) = self.polls.get_mut(&number) else {
            // The answer is late, but it can still expose a liar.
            if let Some((_, poll)) = self.past.iter_mut().rev().find(|(past, _)| *past == number) {
                poll.vote(voter, answer, weak, lies);
            }
            return;
        };
        let Some(decided) = open.poll.vote(voter, answer, weak, lies) else { return };
        let open = self.polls.remove(&number).expect("it was just there");
        // The caller may be gone.
        let _ = open.done.send(decided);
        self.past.push_back((number, open.poll));
        if self.past.len() > PAST_MAX {
            self.past.pop_front();
        }
    }

    /// Sends a request to every authenticated member.
    fn send_to_all(&self, ask: &Ask) {
        for link in &self.links {
            link.send(ask.clone());
        }
    }
}

impl MemberLink {
    /// Queues a request. Returns false if no authenticated member is connected at this endpoint.
    fn send(&self, ask: Ask) -> bool {
        match (&self.asks, self.voter) {
            (Some(asks), Some(_)) => asks.send(ask).is_ok(),
            _ => false,
        }
    }
}

/// The state of one connection.
struct Connection {
    /// The index of the endpoint and of its link.
    link: usize,
    /// Distinguishes this connection from earlier ones to the same endpoint.
    nonce: u64,
    /// The sequence number that the member's next message must have.
    place: u64,
    /// The cluster id that the member named last, and the keys that verify signatures for that
    /// cluster.
    keys: Option<(u64, Keys)>,
    /// The member that signed the first message.
    voter: Option<Voter>,
}

impl Proxy {
    /// Creates a proxy without connections. `keys` has the public keys of all members, by name.
    pub(super) fn new(
        client: ClientId,
        keys: &BTreeMap<String, [u8; 32]>,
        settings: &Settings,
    ) -> Result<Arc<Proxy>, ConfigError> {
        let public: BTreeMap<NodeId, [u8; 32]> =
            keys.values().enumerate().map(|(place, key)| (NodeId(place as u64), *key)).collect();
        let names: Vec<String> = keys.keys().cloned().collect();
        // This only checks that the keys are valid, so any cluster id will do.
        if let Err(wrong) = Keys::public_only(0, &public) {
            return Err(ConfigError::new(format!(
                "--pbft-peers-keys={}: {wrong}",
                settings.keys.display()
            )));
        }
        let state = State {
            last_number: 0,
            polls: HashMap::new(),
            past: VecDeque::new(),
            last_watch: 0,
            watches: HashMap::new(),
            links: settings.endpoints.iter().map(|_| MemberLink::default()).collect(),
        };
        Ok(Arc::new(Proxy {
            client,
            // A cluster of n members tolerates f = (n - 1) / 3 liars.
            weak: (names.len() - 1) / 3 + 1,
            names,
            public,
            endpoints: settings.endpoints.clone(),
            tls: settings.members_tls.clone(),
            patience: settings.patience,
            retry: settings.retry,
            cluster: OnceLock::new(),
            known: Notify::new(),
            revision: AtomicI64::new(0),
            state: Mutex::new(state),
        }))
    }

    /// Keeps a connection to each endpoint until the result is dropped.
    pub(super) fn connect(self: Arc<Self>) -> JoinSet<()> {
        let mut links = JoinSet::new();
        for link in 0..self.endpoints.len() {
            let proxy = self.clone();
            links.spawn(async move {
                for nonce in 1..=u64::MAX {
                    proxy.run_connection(link, nonce).await;
                    tokio::time::sleep(RECONNECT_DELAY).await;
                }
            });
        }
        links
    }

    /// Runs one connection until it breaks.
    async fn run_connection(&self, link: usize, nonce: u64) {
        let (sender, mut asks) = mpsc::unbounded_channel();
        self.state.lock().links[link].asks = Some(sender);
        let mut connection = Connection { link, nonce, place: 0, keys: None, voter: None };
        let hello = Ask::Hello { client: self.client, nonce };
        let endpoint = &self.endpoints[link];
        let tls = self.tls.as_ref();
        let why = talk(endpoint, tls, hello, &mut asks, |message| {
            self.on_answer(&mut connection, message)
        })
        .await;
        let mut state = self.state.lock();
        if let Some(voter) = connection.voter {
            state.watches.values_mut().for_each(|open| open.tally.lost(voter));
        }
        let before = std::mem::take(&mut state.links[link]);
        // A member that stays down is logged once, not at each attempt.
        if before.last_error != why {
            tracing::warn!(
                endpoint = endpoint.addresses[0].to_string(),
                why,
                "no response from this member; retrying"
            );
        }
        state.links[link].last_error = why;
    }

    /// Waits until f + 1 authenticated members have named the same cluster. After `patience`, fails
    /// with an error that describes the state of each endpoint.
    pub(super) async fn cluster_known(self: Arc<Self>) -> Result<(), ConfigError> {
        let known = tokio::time::timeout(self.patience, async {
            while self.cluster.get().is_none() {
                self.known.notified().await;
            }
        });
        if known.await.is_ok() {
            return Ok(());
        }
        let state = self.state.lock();
        let each = self.endpoints.iter().zip(&state.links).map(|(endpoint, link)| {
            let address = endpoint.addresses[0];
            match link.voter {
                Some(voter) => {
                    format!("{address}: {} of cluster {:x}", self.names[voter], link.cluster)
                }
                None => format!("{address}: {}", link.last_error),
            }
        });
        Err(ConfigError::new(format!(
            "fewer than {} of {} members prove by signature that they belong to one cluster: {}",
            self.weak,
            self.names.len(),
            each.collect::<Vec<_>>().join("; ")
        )))
    }

    /// The cluster's id, by agreement of f + 1 members; 0 until they have agreed.
    pub(super) fn cluster(&self) -> u64 {
        self.cluster.get().copied().unwrap_or_default()
    }

    /// The highest revision of any agreed reply so far. The cluster may be further ahead;
    /// `read_revision` asks it.
    pub(crate) fn revision(&self) -> i64 {
        self.revision.load(Relaxed)
    }

    /// Whether enough members for an agreement are connected.
    pub(super) fn has_weak_quorum(&self) -> bool {
        self.state.lock().links.iter().filter(|link| link.voter.is_some()).count() >= self.weak
    }

    /// The number of members that may lie, and the number of all members.
    pub(crate) fn sizes(&self) -> (usize, usize) {
        (self.weak - 1, self.names.len())
    }

    /// Checks that a message is the next one on its connection and is signed by the member that it
    /// names. Returns that member.
    fn authenticate(
        &self,
        connection: &mut Connection,
        message: &Testimony,
    ) -> Result<Voter, String> {
        let Some(voter) = self.names.iter().position(|name| *name == message.name) else {
            return Err(format!(
                "it identifies as {:?}, but there is no key for that name",
                message.name
            ));
        };
        if connection.keys.as_ref().is_none_or(|(cluster, _)| *cluster != message.cluster) {
            let keys = Keys::public_only(message.cluster, &self.public)
                .map_err(|error| error.to_string())?;
            connection.keys = Some((message.cluster, keys));
        }
        let (_, keys) = connection.keys.as_ref().expect("it was just made");
        // The signature covers the proxy's id, the nonce and the sequence number, so that messages
        // cannot be replayed, reordered or left out unnoticed.
        let digest =
            Digest(statement(self.client, connection.nonce, connection.place, &message.items));
        let signature = Signature(message.signature);
        let is_next = message.place == connection.place;
        if !is_next || !keys.verify(NodeId(voter as u64), Subject::Reply, digest, &signature) {
            return Err(format!(
                "its message is not signed by {}, the member it claims to be",
                message.name
            ));
        }
        connection.place += 1;
        Ok(voter)
    }

    /// Handles a member's signed message. An error closes the connection.
    fn on_answer(&self, connection: &mut Connection, message: Testimony) -> Result<(), String> {
        let voter = self.authenticate(connection, &message)?;
        if self.cluster.get().is_some_and(|cluster| *cluster != message.cluster) {
            return Err(format!(
                "it belongs to cluster {:x}, the others to {:x}",
                message.cluster,
                self.cluster()
            ));
        }
        let items = decode_items(message.items)
            .map_err(|error| format!("its message cannot be decoded: {error}"))?;
        let mut lies = Vec::new();
        let mut state = self.state.lock();
        match connection.voter {
            None => self.welcome(&mut state, connection, voter, message.cluster)?,
            Some(known) if known != voter => {
                return Err("it changed its identity".to_owned());
            }
            Some(_) => {}
        }
        for item in items {
            self.on_item(&mut state, connection.link, voter, item, &mut lies);
        }
        drop(state);
        for Lie { voter, about } in lies {
            tracing::error!(
                member = self.names[voter],
                about,
                "this member signed a different answer than f + 1 others"
            );
        }
        Ok(())
    }

    /// Registers the member that has signed the first message of a connection. Asks that member for
    /// the results of the open requests, and starts the open watches there.
    fn welcome(
        &self,
        state: &mut State,
        connection: &mut Connection,
        voter: Voter,
        cluster: u64,
    ) -> Result<(), String> {
        if state.links.iter().any(|link| link.voter == Some(voter)) {
            return Err(format!(
                "it identifies as {}, which is already connected at another endpoint",
                self.names[voter]
            ));
        }
        connection.voter = Some(voter);
        let link = &mut state.links[connection.link];
        link.voter = Some(voter);
        link.cluster = cluster;
        link.last_error.clear();
        tracing::info!(
            endpoint = self.endpoints[connection.link].addresses[0].to_string(),
            member = self.names[voter],
            "connected to a member"
        );
        let same = state
            .links
            .iter()
            .filter(|link| link.voter.is_some() && link.cluster == cluster)
            .count();
        // A single member could lie about the cluster's id, as about anything else.
        if same >= self.weak {
            let is_first_agreement = self.cluster.set(cluster).is_ok();
            if is_first_agreement {
                self.known.notify_one();
            }
        }
        // The member may have executed open requests while it was not connected.
        let link = &state.links[connection.link];
        if !state.polls.is_empty() {
            link.send(Ask::Lacking(state.polls.keys().copied().collect()));
        }
        for open in state.watches.values() {
            link.send(Ask::Watch(open.resume_request()));
        }
        Ok(())
    }

    /// Passes one item of an authenticated message to the request or watch that it concerns.
    fn on_item(
        &self,
        state: &mut State,
        link: usize,
        voter: Voter,
        item: Item,
        lies: &mut Vec<Lie>,
    ) {
        match item {
            Item::Answer { number, bytes } => {
                state.count_answer(number, voter, bytes, self.weak, lies)
            }
            Item::Refused { number, why } => {
                if let Some(open) = state.polls.get_mut(&number) {
                    open.poll.refused.insert(voter, why);
                    open.refused.notify_one();
                }
            }
            Item::Watching(watch) => {
                if let Some(open) = state.watches.get_mut(&watch) {
                    open.tally.begin(voter);
                }
            }
            Item::Progress(revision) => {
                state.watches.values_mut().for_each(|open| open.tally.progress(voter, revision));
            }
            Item::Event { watch, revision, bytes } => {
                let Some(open) = state.watches.get_mut(&watch) else { return };
                let mut news = Vec::new();
                let is_within_limit = open.tally.event(voter, revision, bytes, &mut news, lies);
                if !is_within_limit {
                    // The tally has dropped this member's events, so the member must send them
                    // again.
                    state.links[link].send(Ask::Unwatch(watch));
                    state.links[link].send(Ask::Watch(open.resume_request()));
                }
                let delivery = news.into_iter().try_for_each(|news| open.deliver(news));
                if delivery.is_err() {
                    // The client is gone, or does not read. Its stream ends once it has read the
                    // queued events.
                    state.close_watch(watch);
                }
            }
            Item::Compacted { watch, revision } => {
                let Some(open) = state.watches.get_mut(&watch) else { return };
                if let Some(news) = open.tally.compacted(voter, revision) {
                    // The client may be gone.
                    let _ = open.deliver(news);
                    state.close_watch(watch);
                }
            }
        }
    }

    /// Has a request executed; returns the result on which f + 1 members agree.
    pub(crate) async fn execute(&self, request: &ClientRequest) -> Result<Reply, Failure> {
        let request = request.to_bytes();
        let bytes = self
            .ask(Recipients::One, |number| Ask::Request { number, request: request.clone() })
            .await?;
        let reply = Reply::decode_all(bytes).map_err(|error| {
            Failure::NoAgreement(format!(
                "synod: this version cannot decode the members' answer: {error}"
            ))
        })?;
        self.revision.fetch_max(reply.revision, Relaxed);
        Ok(reply)
    }

    /// A linearizable read of the revision only.
    pub(crate) async fn read_revision(&self) -> Result<i64, Failure> {
        Ok(self.execute(&ClientRequest::Op(Op::Txn(Txn::default()))).await?.revision)
    }

    /// The remaining seconds of a lease, by agreement of f + 1 members; `None` if there is no such
    /// lease. With `renew`, the lease is renewed first.
    pub(crate) async fn lease_seconds(
        &self,
        lease: i64,
        renew: bool,
    ) -> Result<Option<i64>, Failure> {
        let ask = |number| {
            if renew { Ask::Renew { number, lease } } else { Ask::TimeLeft { number, lease } }
        };
        let bytes = self.ask(Recipients::All, ask).await?;
        // Members send the seconds plus one, and 0 if there is no such lease.
        let seconds = bytes[..].try_into().map(i64::from_le_bytes).unwrap_or(0);
        Ok((seconds > 0).then_some(seconds - 1))
    }

    /// Sends a request to one member after the other, or to all at once, until f + 1 have given the
    /// same answer. `ask` builds the request from its number. All attempts have the same number, so
    /// that a command is executed only once.
    async fn ask(
        &self,
        recipients: Recipients,
        ask: impl Fn(u64) -> Ask,
    ) -> Result<Bytes, Failure> {
        let (sender, mut done) = oneshot::channel();
        let refused = Arc::new(Notify::new());
        let (number, _open) = {
            let mut state = self.state.lock();
            if state.polls.len() >= POLLS_MAX {
                return Err(Failure::Busy);
            }
            state.last_number += 1;
            let number = state.last_number;
            let is_timed = matches!(ask(number), Ask::Renew { .. } | Ask::TimeLeft { .. });
            let poll = if is_timed { Poll::timed() } else { Poll::default() };
            let open = OpenRequest { poll, done: sender, refused: refused.clone() };
            state.polls.insert(number, open);
            (number, RequestGuard { proxy: self, number })
        };
        let deadline = Instant::now() + self.patience;
        for turn in 0.. {
            // Starting at the request's number spreads the requests over the members.
            self.send_attempt(recipients, number as usize + turn, &ask(number));
            // A refusal skips the wait only in the first round, or a request that all members
            // refuse would be repeated without a pause.
            let skips_wait = recipients == Recipients::One && turn < self.endpoints.len();
            let wait = tokio::time::sleep_until(deadline.min(Instant::now() + self.retry));
            tokio::select! {
                biased;
                Ok(bytes) = &mut done => return Ok(bytes),
                () = refused.notified(), if skips_wait => {}
                () = wait => {}
            }
            if Instant::now() >= deadline {
                break;
            }
        }
        Err(Failure::NoAgreement(self.disagreement(number)))
    }

    /// Sends a request to all members, or to the first connected one from position `turn`.
    fn send_attempt(&self, recipients: Recipients, turn: usize, ask: &Ask) {
        let state = self.state.lock();
        if recipients == Recipients::All {
            state.send_to_all(ask);
            return;
        }
        let count = state.links.len();
        for offset in 0..count {
            let is_sent = state.links[(turn + offset) % count].send(ask.clone());
            if is_sent {
                return;
            }
        }
    }

    /// Builds the error message for a request that has timed out. It names the members that
    /// refused, are silent, are unreachable, or disagree.
    fn disagreement(&self, number: u64) -> String {
        let state = self.state.lock();
        let Some(open) = state.polls.get(&number) else {
            return "synod: the answer came too late".to_owned();
        };
        let (voted, same) = open.poll.turnout();
        let mut parts = Vec::new();
        for (voter, name) in self.names.iter().enumerate() {
            if voted.contains(&voter) {
                continue;
            }
            let is_connected = state.links.iter().any(|link| link.voter == Some(voter));
            match open.poll.refused.get(&voter) {
                Some(why) => parts.push(format!("{name} refused ({why})")),
                None if is_connected => parts.push(format!("{name} is silent")),
                None => parts.push(format!("{name} is unreachable")),
            }
        }
        if voted.len() > same {
            let names: Vec<&str> = voted.iter().map(|voter| &self.names[*voter][..]).collect();
            parts.push(format!("{} disagree", names.join(", ")));
        }
        format!(
            "synod: {same} of {} members agree on an answer, and {} are needed within {:?}: {}; the request may have been executed",
            self.names.len(),
            self.weak,
            self.patience,
            parts.join(", ")
        )
    }

    /// Opens a watch at all members, and sends the agreed events to `news` under the client's watch
    /// id `local`.
    ///
    /// The caller must replace a start revision of 0 ("from now on") with a fixed revision, so that
    /// all members send the same events.
    pub(crate) fn watch(
        self: &Arc<Self>,
        local: i64,
        mut request: WatchRequest,
        news: EventSender,
    ) -> Result<ProxyWatch, Failure> {
        let mut state = self.state.lock();
        if state.watches.len() >= WATCHES_MAX {
            return Err(Failure::Busy);
        }
        state.last_watch += 1;
        let watch = state.last_watch;
        request.watch_id = watch;
        let tally = Tally::new(self.weak, request.start_revision);
        let open = WatchState { tally, request, local, news };
        state.send_to_all(&Ask::Watch(open.resume_request()));
        state.watches.insert(watch, open);
        Ok(ProxyWatch { proxy: self.clone(), watch })
    }

    /// Asks all members for the progress of their watches.
    pub(crate) fn ask_progress(&self) {
        self.state.lock().send_to_all(&Ask::Progress);
    }
}

impl WatchState {
    /// The request that starts this watch at a member, from the first undelivered revision.
    fn resume_request(&self) -> WatchRequest {
        WatchRequest { start_revision: self.tally.next, ..self.request.clone() }
    }

    fn deliver(&self, news: News) -> Result<(), Overflow> {
        self.news.send(WatchEvent { local: self.local, news })
    }
}

/// An open request; dropping it forgets the request.
struct RequestGuard<'a> {
    proxy: &'a Proxy,
    number: u64,
}

impl Drop for RequestGuard<'_> {
    fn drop(&mut self) {
        self.proxy.state.lock().polls.remove(&self.number);
    }
}
