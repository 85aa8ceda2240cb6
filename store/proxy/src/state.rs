//! The proxy's state: open requests and watches, the connections to members, and their answers.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::sync::atomic::{AtomicI64, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use synod_core::{NodeId, Wire as _};
use synod_front::outcome::Failure;
use synod_front::values::ConfigError;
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
use crate::witness::messages::{Ask, Item, Testimony, decode_items, statement};

/// Decided requests whose late answers are still compared.
const PAST_MAX: usize = 4096;
/// Requests in flight: far fewer than the answers that a member keeps for one proxy.
const POLLS_MAX: usize = 2048;
/// Watches, at most.
const WATCHES_MAX: usize = 4096;
/// The pause between connection attempts.
const AGAIN: Duration = Duration::from_millis(200);

/// A proxy.
pub struct Proxy {
    client: ClientId,
    names: Vec<String>,
    public: BTreeMap<NodeId, [u8; 32]>,
    endpoints: Vec<Endpoint>,
    tls: Option<Arc<ClientSide>>,
    weak: usize,
    patience: Duration,
    retry: Duration,
    cluster: OnceLock<u64>,
    known: Notify,
    revision: AtomicI64,
    state: Mutex<State>,
}

struct State {
    next_number: u64,
    polls: HashMap<u64, Open>,
    past: VecDeque<(u64, Poll)>,
    next_watch: i64,
    watches: HashMap<i64, WatchState>,
    links: Vec<MemberLink>,
}

struct Open {
    poll: Poll,
    done: Option<oneshot::Sender<Bytes>>,
    refused: Arc<Notify>,
}

struct WatchState {
    tally: Tally,
    request: WatchRequest,
    /// The client's watch id, and the channel for its events.
    local: i64,
    news: EventSender,
}

#[derive(Default)]
struct MemberLink {
    asks: Option<mpsc::UnboundedSender<Ask>>,
    voter: Option<Voter>,
    cluster: u64,
    trouble: String,
}

/// A client's watch; dropping it cancels it at all members.
pub(crate) struct ProxyWatch {
    proxy: Arc<Proxy>,
    watch: i64,
}

impl ProxyWatch {
    /// The revision up to which all events were delivered, by agreement of f + 1 members.
    pub(crate) fn agreed(&self) -> i64 {
        self.proxy
            .state
            .lock()
            .watches
            .get(&self.watch)
            .map_or(i64::MAX, |held| held.tally.agreed())
    }
}

impl Drop for ProxyWatch {
    fn drop(&mut self) {
        let mut state = self.proxy.state.lock();
        state.watches.remove(&self.watch);
        state.send_to_all(&Ask::Unwatch(self.watch));
    }
}

impl State {
    /// Sends a request to every authenticated member.
    fn send_to_all(&self, ask: &Ask) {
        for link in &self.links {
            link.send(ask.clone());
        }
    }
}

impl MemberLink {
    /// Whether there was a member to send to.
    fn send(&self, ask: Ask) -> bool {
        match (&self.asks, self.voter) {
            (Some(asks), Some(_)) => asks.send(ask).is_ok(),
            _ => false,
        }
    }
}

/// The state of one connection.
struct Connection {
    link: usize,
    nonce: u64,
    place: u64,
    keys: Option<(u64, Keys)>,
    voter: Option<Voter>,
}

impl Proxy {
    pub(super) fn new(
        client: ClientId,
        keys: &BTreeMap<String, [u8; 32]>,
        settings: &Settings,
    ) -> Result<Arc<Proxy>, ConfigError> {
        let public: BTreeMap<NodeId, [u8; 32]> =
            keys.values().enumerate().map(|(place, key)| (NodeId(place as u64), *key)).collect();
        let names: Vec<String> = keys.keys().cloned().collect();
        if let Err(wrong) = Keys::public_only(0, &public) {
            return Err(ConfigError::new(format!(
                "--pbft-peers-keys={}: {wrong}",
                settings.keys.display()
            )));
        }
        let state = State {
            next_number: 0,
            polls: HashMap::new(),
            past: VecDeque::new(),
            next_watch: 0,
            watches: HashMap::new(),
            links: settings.endpoints.iter().map(|_| MemberLink::default()).collect(),
        };
        Ok(Arc::new(Proxy {
            client,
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
                for nonce in 1.. {
                    proxy.hold(link, nonce).await;
                    tokio::time::sleep(AGAIN).await;
                }
            });
        }
        links
    }

    /// Runs one connection until it breaks.
    async fn hold(&self, link: usize, nonce: u64) {
        let (sender, mut asks) = mpsc::unbounded_channel();
        self.state.lock().links[link].asks = Some(sender);
        let mut connection = Connection { link, nonce, place: 0, keys: None, voter: None };
        let hello = Ask::Hello { client: self.client, nonce };
        let endpoint = &self.endpoints[link];
        let tls = self.tls.as_ref();
        let why =
            talk(endpoint, tls, hello, &mut asks, |said| self.on_answer(&mut connection, said))
                .await;
        let mut state = self.state.lock();
        if let Some(voter) = connection.voter {
            state.watches.values_mut().for_each(|held| held.tally.lost(voter));
        }
        let before = std::mem::take(&mut state.links[link]);
        if before.trouble != why {
            tracing::warn!(
                endpoint = endpoint.address.to_string(),
                why,
                "no response from this member; retrying"
            );
        }
        state.links[link].trouble = why;
    }

    /// Resolves once f + 1 authenticated members have named the same cluster.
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
        let each =
            self.endpoints.iter().zip(&state.links).map(|(Endpoint { address, .. }, link)| {
                match link.voter {
                    Some(voter) => {
                        format!("{address}: {} of cluster {:x}", self.names[voter], link.cluster)
                    }
                    None => format!("{address}: {}", link.trouble),
                }
            });
        Err(ConfigError::new(format!(
            "fewer than {} of {} members prove by signature that they belong to one cluster: {}",
            self.weak,
            self.names.len(),
            each.collect::<Vec<_>>().join("; ")
        )))
    }

    /// The cluster's id, by agreement of f + 1 members.
    pub(super) fn cluster(&self) -> u64 {
        self.cluster.get().copied().unwrap_or_default()
    }

    /// The highest revision that f + 1 members have reached.
    pub(crate) fn revision(&self) -> i64 {
        self.revision.load(Relaxed)
    }

    /// Whether enough members for an agreement are connected.
    pub(super) fn has_enough(&self) -> bool {
        self.state.lock().links.iter().filter(|link| link.voter.is_some()).count() >= self.weak
    }

    /// The number of members that may lie, and that of all members.
    pub(crate) fn sizes(&self) -> (usize, usize) {
        (self.weak - 1, self.names.len())
    }

    /// Handles a member's signed answer.
    fn on_answer(&self, connection: &mut Connection, said: Testimony) -> Result<(), String> {
        let place = self.names.iter().position(|name| *name == said.name);
        let Some(voter) = place else {
            return Err(format!(
                "it identifies as {:?}, but there is no key for that name",
                said.name
            ));
        };
        if connection.keys.as_ref().is_none_or(|(cluster, _)| *cluster != said.cluster) {
            let keys =
                Keys::public_only(said.cluster, &self.public).map_err(|error| error.to_string())?;
            connection.keys = Some((said.cluster, keys));
        }
        let (_, keys) = connection.keys.as_ref().expect("it was just made");
        let what = Digest(statement(self.client, connection.nonce, connection.place, &said.items));
        let signature = Signature(said.signature);
        let is_next = said.place == connection.place;
        if !is_next || !keys.verify(NodeId(voter as u64), Subject::Reply, what, &signature) {
            return Err(format!(
                "its message is not signed by {}, the member it claims to be",
                said.name
            ));
        }
        connection.place += 1;
        if self.cluster.get().is_some_and(|cluster| *cluster != said.cluster) {
            return Err(format!(
                "it belongs to cluster {:x}, the others to {:x}",
                said.cluster,
                self.cluster()
            ));
        }
        let items = decode_items(said.items)
            .map_err(|error| format!("its message cannot be decoded: {error}"))?;
        let mut lies = Vec::new();
        let mut state = self.state.lock();
        match connection.voter {
            None => self.welcome(&mut state, connection, voter, said.cluster)?,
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

    /// Handles the first answer of a member, which authenticates it: sends it the open requests and
    /// watches.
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
        (link.voter, link.cluster) = (Some(voter), cluster);
        link.trouble.clear();
        tracing::info!(
            endpoint = self.endpoints[connection.link].address.to_string(),
            member = self.names[voter],
            "connected to a member"
        );
        let same = state
            .links
            .iter()
            .filter(|link| link.voter.is_some() && link.cluster == cluster)
            .count();
        if same >= self.weak && self.cluster.set(cluster).is_ok() {
            self.known.notify_one();
        }
        let link = &state.links[connection.link];
        if !state.polls.is_empty() {
            link.send(Ask::Lacking(state.polls.keys().copied().collect()));
        }
        for held in state.watches.values() {
            link.send(Ask::Watch(held.begun_here()));
        }
        Ok(())
    }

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
                if let Some(open) = state.polls.get_mut(&number) {
                    if let Some(decided) = open.poll.vote(voter, bytes, self.weak, lies) {
                        let open = state.polls.remove(&number).expect("it was just there");
                        // The caller may be gone.
                        open.done.map(|done| done.send(decided));
                        state.past.push_back((number, open.poll));
                        if state.past.len() > PAST_MAX {
                            state.past.pop_front();
                        }
                    }
                } else if let Some((_, poll)) =
                    state.past.iter_mut().rev().find(|(past, _)| *past == number)
                {
                    poll.vote(voter, bytes, self.weak, lies);
                }
            }
            Item::Refused { number, why } => {
                if let Some(open) = state.polls.get_mut(&number) {
                    open.poll.refused.insert(voter, why);
                    open.refused.notify_one();
                }
            }
            Item::Watching(watch) => {
                if let Some(held) = state.watches.get_mut(&watch) {
                    held.tally.begin(voter);
                }
            }
            Item::Progress(revision) => {
                state.watches.values_mut().for_each(|held| held.tally.progress(voter, revision));
            }
            Item::Event { watch, revision, bytes } => {
                let Some(held) = state.watches.get_mut(&watch) else { return };
                let mut news = Vec::new();
                if !held.tally.event(voter, revision, bytes, &mut news, lies) {
                    state.links[link].send(Ask::Unwatch(watch));
                    state.links[link].send(Ask::Watch(held.begun_here()));
                }
                let is_closed = news.into_iter().any(|news| held.deliver(news).is_err());
                if is_closed {
                    // The client is gone, or does not read. Its stream ends once it has read the
                    // queued events.
                    state.watches.remove(&watch);
                    state.send_to_all(&Ask::Unwatch(watch));
                }
            }
            Item::Compacted { watch, revision } => {
                let Some(held) = state.watches.get_mut(&watch) else { return };
                if let Some(news) = held.tally.compacted(voter, revision) {
                    // The client may be gone.
                    let _ = held.deliver(news);
                    state.watches.remove(&watch);
                    state.send_to_all(&Ask::Unwatch(watch));
                }
            }
        }
    }

    /// Has a request executed; returns the result on which f + 1 members agree.
    pub(crate) async fn carry_out(&self, request: &ClientRequest) -> Result<Reply, Failure> {
        let request = request.to_bytes();
        let bytes =
            self.ask(false, |number| Ask::Request { number, request: request.clone() }).await?;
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
        Ok(self.carry_out(&ClientRequest::Op(Op::Txn(Txn::default()))).await?.revision)
    }

    /// The remaining seconds of a lease, by agreement of f + 1 members; `None` if there is no such
    /// lease.
    pub(crate) async fn seconds(&self, lease: i64, renew: bool) -> Result<Option<i64>, Failure> {
        let ask = |number| match renew {
            true => Ask::Renew { number, lease },
            false => Ask::TimeLeft { number, lease },
        };
        let bytes = self.ask(true, ask).await?;
        let seconds = bytes[..].try_into().map(i64::from_le_bytes).unwrap_or(0);
        Ok((seconds > 0).then_some(seconds - 1))
    }

    /// Sends a request to one member after the other, or to all at once, until f + 1 have given the
    /// same answer.
    async fn ask(&self, all: bool, ask: impl Fn(u64) -> Ask) -> Result<Bytes, Failure> {
        let (sender, mut done) = oneshot::channel();
        let refused = Arc::new(Notify::new());
        let (number, _open) = {
            let mut state = self.state.lock();
            if state.polls.len() >= POLLS_MAX {
                return Err(Failure::Busy);
            }
            state.next_number += 1;
            let number = state.next_number;
            let is_timed = matches!(ask(number), Ask::Renew { .. } | Ask::TimeLeft { .. });
            let poll = if is_timed { Poll::timed() } else { Poll::default() };
            let open = Open { poll, done: Some(sender), refused: refused.clone() };
            state.polls.insert(number, open);
            (number, RequestGuard { proxy: self, number })
        };
        let deadline = Instant::now() + self.patience;
        let count = self.endpoints.len();
        for turn in 0.. {
            self.put(all, number as usize + turn, &ask(number));
            let wait = tokio::time::sleep_until(deadline.min(Instant::now() + self.retry));
            tokio::select! {
                biased;
                Ok(bytes) = &mut done => return Ok(bytes),
                () = refused.notified(), if !all && turn < count => {}
                () = wait => {}
            }
            if Instant::now() >= deadline {
                break;
            }
        }
        Err(Failure::NoAgreement(self.disagreement(number)))
    }

    /// Sends a request to all members, or to the first connected one from position `turn`.
    fn put(&self, all: bool, turn: usize, ask: &Ask) {
        let state = self.state.lock();
        if all {
            return state.send_to_all(ask);
        }
        let count = state.links.len();
        for place in 0..count {
            if state.links[(turn + place) % count].send(ask.clone()) {
                return;
            }
        }
    }

    /// Lists the members' different answers, for the error message.
    fn disagreement(&self, number: u64) -> String {
        let state = self.state.lock();
        let Some(open) = state.polls.get(&number) else {
            return "synod: the answer came too late".to_owned();
        };
        let (voted, same) = open.poll.turnout();
        let mut parts = Vec::new();
        for (voter, name) in self.names.iter().enumerate() {
            let link = state.links.iter().find(|link| link.voter == Some(voter));
            match open.poll.refused.get(&voter) {
                _ if voted.contains(&voter) => {}
                Some(why) => parts.push(format!("{name} refused ({why})")),
                None if link.is_some() => parts.push(format!("{name} is silent")),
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

    /// Opens a watch at all members, from a fixed revision.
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
        state.next_watch += 1;
        let watch = state.next_watch;
        request.watch_id = watch;
        let tally = Tally::new(self.weak, request.start_revision);
        let held = WatchState { tally, request, local, news };
        state.send_to_all(&Ask::Watch(held.begun_here()));
        state.watches.insert(watch, held);
        Ok(ProxyWatch { proxy: self.clone(), watch })
    }

    /// Asks all members for the progress of their watches.
    pub(crate) fn ask_progress(&self) {
        self.state.lock().send_to_all(&Ask::Progress);
    }
}

impl WatchState {
    /// The watch request for a member whose events start now.
    fn begun_here(&self) -> WatchRequest {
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
