//! Probes of the routes to a peer that has several, so that its links can leave a route that drops
//! packets.
//!
//! Each route gets a connection that carries only pings. A ping on a link's own connection would
//! wait behind its messages, and would say nothing of the other routes. [`RouteTable`] judges the
//! answers. A peer with one route gets no probe.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use bytes::BytesMut;
use synod_core::Time;
use synod_core::link::RouteTable;
use synod_core::link::timers::{BACKOFF_MAX, CLOSED_PORT_BACKOFF_MAX};
use tokio::io::AsyncReadExt;
use tokio::sync::{Notify, watch};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{sleep, timeout};

use super::Channel;
use super::dial::{Dialler, Purpose, Route};
use super::frame::{self, HELLO_BYTES_MAX, Kind};
use super::numbers::PeerNumbers;
use super::stream::{self, PeerStream};
use crate::Address;
use crate::connect::{self, StepLimit};

/// Probed routes to one peer; further URLs and addresses are tried only when none of these works.
const ROUTES_MAX: usize = 8;
/// How often the host names of a peer with several routes are resolved again.
const RESOLVE_EVERY: Duration = Duration::from_secs(10);

/// The routes to one peer, shared by its probes and its links.
pub(super) struct Routes {
    /// The links subscribe to it, and judge their route again after each answer.
    table: watch::Sender<RouteTable<Route>>,
    started: Instant,
    /// Notified when the peer has been reached, so that the probes without a connection try again
    /// at once.
    retry: Notify,
    /// Notified when the peer has been reached, so that its host names are resolved again: it may
    /// have come back with other addresses.
    resolve: Notify,
    numbers: Arc<PeerNumbers>,
}

impl Routes {
    pub(super) fn new(heartbeat: Duration, numbers: Arc<PeerNumbers>) -> Routes {
        Routes {
            table: watch::Sender::new(RouteTable::new(heartbeat)),
            started: Instant::now(),
            retry: Notify::new(),
            resolve: Notify::new(),
            numbers,
        }
    }

    fn now(&self) -> Time {
        Time::ZERO + self.started.elapsed()
    }

    /// Has the probes retry and the names resolved again, because a connection to or from the peer
    /// has opened.
    pub(super) fn on_peer_reached(&self) {
        self.retry.notify_waiters();
        self.resolve.notify_one();
    }

    /// The first route that works according to its probe, except for those that have just `failed`.
    pub(super) fn working(&self, failed: &[Route]) -> Option<Route> {
        self.table.borrow().working(self.now()).find(|route| !failed.contains(route)).cloned()
    }

    /// Waits until an attempt to connect over `route`, which begins now, should be given up for the
    /// returned route.
    pub(super) async fn overtakes_attempt(&self, route: &Route) -> Route {
        let began = self.now();
        self.wait_for(|table| {
            if table.routes().any(|probed| probed == route) {
                return table.overtaker(route, began, self.now()).cloned();
            }
            // Nothing is known of this route, so any route that is known to work is better.
            table.answered_since(began + table.probe_interval()).cloned()
        })
        .await
    }

    /// Waits until a connection to `remote` over `route`, which has just opened, should move to the
    /// returned route.
    pub(super) async fn overtakes_connection(
        &self,
        route: &Route,
        remote: Option<SocketAddr>,
        channel: Channel,
    ) -> Route {
        let opened = self.now();
        let is_used = |probed: &&Route| {
            let covers_remote = probed.socket.is_none() || probed.socket == remote;
            probed.address == route.address && covers_remote
        };
        let (used, next) = self
            .wait_for(|table| {
                let used = table.routes().find(is_used)?;
                // A snapshot may congest its route. If it moved, it would congest the route of the
                // messages next.
                if channel == Channel::Bulk && table.is_connected(used) {
                    return None;
                }
                let next = table.overtaker(used, opened, self.now())?;
                Some((used.clone(), next.clone()))
            })
            .await;
        self.table.send_modify(|table| table.on_abandoned(&used));
        next
    }

    /// Calls `find` now and after each change of the table, until it returns a value.
    async fn wait_for<T>(&self, find: impl Fn(&RouteTable<Route>) -> Option<T>) -> T {
        let mut table = self.table.subscribe();
        loop {
            if let Some(found) = find(&table.borrow_and_update()) {
                return found;
            }
            table.changed().await.expect("`self` holds the sender");
        }
    }

    /// Records that a probe has gained or lost its connection, or that the list of routes has
    /// changed.
    fn update(&self, change: impl FnOnce(&mut RouteTable<Route>)) {
        self.table.send_modify(change);
        let table = self.table.borrow();
        let unreachable = table.routes().filter(|route| !table.is_connected(route)).count();
        self.numbers.unreachable_routes.store(unreachable as u64, Ordering::Relaxed);
    }

    /// Records that a probe begins to wait, and returns the time.
    fn begin_ping(&self, route: &Route) -> Time {
        let now = self.now();
        // No route is overtaken by a ping before it is answered, so the links need not wake up.
        self.table.send_if_modified(|table| {
            table.on_ping(route, now);
            false
        });
        now
    }
}

/// Keeps one probe running for each route to the peer, until the task is dropped.
pub(super) async fn run(routes: Arc<Routes>, mut dialler: Dialler) {
    let mut tasks = JoinSet::new();
    let mut probes: Vec<(Route, AbortHandle)> = Vec::new();
    loop {
        let addresses = dialler.listed.borrow_and_update().clone();
        let known: Vec<Route> = routes.table.borrow().routes().cloned().collect();
        let wanted = routes_to_probe(&addresses, &known).await;
        routes.update(|table| table.set_routes(&wanted));
        for (_, task) in probes.extract_if(.., |(route, _)| !wanted.contains(route)) {
            task.abort();
        }
        while tasks.try_join_next().is_some() {}
        for route in wanted {
            if !known.contains(&route) {
                let task = tasks.spawn(probe(routes.clone(), route.clone(), dialler.clone()));
                probes.push((route, task));
            }
        }
        let next_lookup = async {
            // A peer that connects again and again must not cause a lookup each time.
            sleep(BACKOFF_MAX).await;
            tokio::select! {
                () = routes.resolve.notified() => {}
                () = sleep(RESOLVE_EVERY), if !probes.is_empty() => {}
            }
        };
        tokio::select! {
            Ok(()) = dialler.listed.changed() => {}
            () = next_lookup, if addresses.iter().any(is_name) => {}
            // The peer was removed.
            else => return,
        }
    }
}

/// Whether the URL's host needs a DNS lookup.
fn is_name(address: &Address) -> bool {
    address.path().is_none() && address.host.parse::<IpAddr>().is_err()
}

/// The routes of these URLs; none if there is only one, because a link then has no choice. `known`
/// are the routes of the last lookup.
async fn routes_to_probe(addresses: &[Address], known: &[Route]) -> Vec<Route> {
    let mut routes = Vec::new();
    for address in addresses {
        for route in resolve(address, known).await {
            if routes.len() < ROUTES_MAX && !routes.contains(&route) {
                routes.push(route);
            }
        }
    }
    if routes.len() == 1 {
        routes.clear();
    }
    routes
}

/// The routes of one URL.
async fn resolve(address: &Address, known: &[Route]) -> Vec<Route> {
    if !is_name(address) {
        return vec![Route::to_host(address)];
    }
    if let Ok(sockets) = connect::lookup(&address.host, address.port).await {
        return routes_of_name(address, &sockets);
    }
    // The name server may be on the network that has failed, so keep the routes of the last lookup.
    let earlier: Vec<Route> =
        known.iter().filter(|route| route.address == *address).cloned().collect();
    if earlier.is_empty() { vec![Route::to_host(address)] } else { earlier }
}

/// The routes of a URL whose host has these addresses.
pub(super) fn routes_of_name(address: &Address, sockets: &[SocketAddr]) -> Vec<Route> {
    // The two addresses of `localhost` are one interface, and cannot fail separately.
    let is_localhost = |socket: &SocketAddr| {
        socket.ip() == Ipv4Addr::LOCALHOST || socket.ip() == Ipv6Addr::LOCALHOST
    };
    if sockets.len() < 2 || sockets.iter().all(is_localhost) {
        return vec![Route::to_host(address)];
    }
    sockets.iter().map(|socket| Route { address: address.clone(), socket: Some(*socket) }).collect()
}

/// Keeps a connection open over one route, and pings the peer on it.
async fn probe(routes: Arc<Routes>, route: Route, dialler: Dialler) {
    let peer = dialler.to;
    let mut has_warned = false;
    let mut limit = StepLimit::default();
    loop {
        let began = routes.begin_ping(&route);
        let mut retry_after = BACKOFF_MAX;
        match dialler.dial(&route, Purpose::Probe, &mut limit).await {
            Ok(mut connection) => {
                routes.update(|table| table.on_answer(&route, began, routes.now()));
                if has_warned {
                    tracing::info!(%peer, address = %route, "an address of a peer is reachable again");
                    has_warned = false;
                }
                let error =
                    ping_until_failure(&routes, &route, &mut connection.stream, limit).await;
                tracing::debug!(%peer, address = %route, %error, "a probe's connection has closed");
                routes.update(|table| table.on_closed(&route));
            }
            Err(error) => {
                // If no route works, the link for messages warns about the peer as a whole.
                let is_peer_up = routes.working(&[]).is_some();
                if is_peer_up && !has_warned {
                    tracing::warn!(%peer, address = %route, %error, "an address of a peer is unreachable");
                    has_warned = true;
                }
                if !is_peer_up && error.is_closed_port() {
                    retry_after = CLOSED_PORT_BACKOFF_MAX;
                }
            }
        }
        tokio::select! {
            () = sleep(retry_after.saturating_sub(routes.now().since(began))) => {}
            () = routes.retry.notified() => {}
        }
    }
}

async fn ping_until_failure(
    routes: &Routes,
    route: &Route,
    stream: &mut PeerStream,
    limit: StepLimit,
) -> io::Error {
    let interval = routes.table.borrow().probe_interval();
    let mut ping = BytesMut::new();
    frame::encode(&mut ping, Kind::Ping, |_| {});
    let mut received = BytesMut::new();
    loop {
        sleep(interval).await;
        let sent = routes.begin_ping(route);
        // After an outage, a new connection is faster than TCP's retransmission back-off.
        match timeout(limit.get(), exchange(stream, &ping, &mut received)).await {
            Ok(Ok(())) => {
                routes.table.send_modify(|table| table.on_answer(route, sent, routes.now()))
            }
            Ok(Err(error)) => return error,
            Err(elapsed) => return elapsed.into(),
        }
    }
}

/// Sends a ping, and waits for its answer.
async fn exchange(stream: &mut PeerStream, ping: &[u8], received: &mut BytesMut) -> io::Result<()> {
    stream::send(stream, ping).await?;
    loop {
        match frame::decode(received, HELLO_BYTES_MAX).map_err(io::Error::other)? {
            Some((Kind::Pong, _)) => return Ok(()),
            Some((kind, _)) => {
                return Err(io::Error::other(format!("expected a pong, got {kind:?}")));
            }
            None => {}
        }
        if stream.read_buf(received).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
}
