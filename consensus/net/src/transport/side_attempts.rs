//! Attempts to connect that run beside a link's ordinary ones, or beside its silent connection.
//!
//! | the link | beside it |
//! |---|---|
//! | finds the peer down, but each attempt takes long | *knocking*: overlapping connects, five a second |
//! | has a connection that has fallen silent | *hailing*: a handshake on a further connection, which is then closed |
//! | fails although the peer is connected to this member | a request for a [call back](super::call_back) |
//!
//! Knocking and hailing are for a founder that has lost its disk. It listens only briefly before it
//! creates an empty cluster, and must be called in that time: see [`synod_core::link::timers`].

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use synod_core::link::timers::{CLOSED_PORT_BACKOFF_MAX, KNOCK_EVERY};
use tokio::sync::Notify;
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior, interval};

use super::Channel;
use super::call_back::{CallBacks, Opener};
use super::dial::{Connection, DialError, Dialler, Purpose, Route};
use crate::connect::{PlainStream, StepLimit};

/// Knocks in flight to one peer, which is enough for six seconds of round trip.
const KNOCKS_MAX: usize = 32;
/// How long the socket of a knock is kept while the handshake on an earlier one is in progress.
const SPARE_FOR: Duration = Duration::from_secs(2);

/// A connection that a side attempt has opened.
pub(super) struct SideConnection {
    pub(super) route: Route,
    pub(super) connection: Connection,
    pub(super) opener: Opener,
}

/// The side attempts of one link. Each set has at most one task; `None` means that it has failed.
pub(super) struct SideAttempts {
    dialler: Dialler,
    channel: Channel,
    call_backs: Arc<CallBacks>,
    knocking: JoinSet<Option<SideConnection>>,
    hailing: JoinSet<()>,
    calling_back: JoinSet<Option<SideConnection>>,
    /// A connection that the link has not taken yet.
    ready: Option<SideConnection>,
    /// The ordinary attempts in a row that have failed while the peer was connected to this member.
    one_way_failures: usize,
    /// Whether those attempts have covered all of the peer's URLs.
    is_one_way: bool,
}

impl SideAttempts {
    pub(super) fn new(dialler: Dialler, channel: Channel, call_backs: Arc<CallBacks>) -> Self {
        SideAttempts {
            dialler,
            channel,
            call_backs,
            knocking: JoinSet::new(),
            hailing: JoinSet::new(),
            calling_back: JoinSet::new(),
            ready: None,
            one_way_failures: 0,
            is_one_way: false,
        }
    }

    /// An ordinary attempt begins. Asks for a call back too, if that attempt will probably fail.
    pub(super) fn on_dial(&mut self, route: &Route, limit: StepLimit) {
        let is_needed = self.is_one_way || self.call_backs.are_needed();
        let has_begun = !self.calling_back.is_empty() || self.ready.is_some();
        if !is_needed || has_begun {
            return;
        }
        let dialler = self.dialler.clone();
        let call_backs = self.call_backs.clone();
        let purpose = Purpose::Link(self.channel);
        let route = route.clone();
        self.calling_back.spawn(async move {
            // The peer may be restarting, and an ordinary attempt may then take many seconds.
            while !call_backs.are_possible() {
                tokio::time::sleep(CLOSED_PORT_BACKOFF_MAX).await;
            }
            let stream = call_backs.request().await.ok()?;
            let connection = dialler.introduce((stream, None), purpose, limit.get()).await.ok()?;
            Some(SideConnection { route, connection, opener: Opener::Peer })
        });
    }

    /// An ordinary attempt has failed after `took`. The peer has `urls` URLs to try in turn.
    pub(super) fn on_failure(
        &mut self,
        route: &Route,
        error: &DialError,
        took: Duration,
        urls: usize,
        limit: StepLimit,
    ) {
        if self.channel != Channel::Messages {
            return;
        }
        // A peer that refuses this member, or whose certificate is refused, was reached. A call
        // back must not get around that.
        if !error.is_refusal() && self.call_backs.are_possible() {
            self.one_way_failures += 1;
        } else {
            self.one_way_failures = 0;
        }
        // The first failure may belong to an attempt that began before the peer was up.
        self.is_one_way = self.one_way_failures > urls;

        if !error.is_closed_port() {
            self.knocking = JoinSet::new();
        } else {
            self.knock_if_distant(route, took, limit);
        }
    }

    /// Begins to knock, if an attempt or a round trip takes so long that the ordinary attempts
    /// would leave gaps.
    pub(super) fn knock_if_distant(&mut self, route: &Route, took: Duration, limit: StepLimit) {
        let has_sockets = self.dialler.identity.security.supplier.is_none();
        if took > CLOSED_PORT_BACKOFF_MAX && has_sockets && self.knocking.is_empty() {
            let knocking = knock(self.dialler.clone(), route.clone(), limit.get());
            let dialler = self.dialler.clone();
            let route = route.clone();
            self.knocking.spawn(async move { dialler.while_listed(&route, knocking).await.ok() });
        }
    }

    /// Hails the peer whenever the link's connection is `overdue`.
    ///
    /// After an outage of the peer's machine, TCP may wait for seconds before it sends anything on
    /// that connection. A hail outlives the connection: a founder that waits for its introduction
    /// would take an early close for a stranger's.
    pub(super) async fn hail_when(
        &mut self,
        overdue: &Notify,
        route: &Route,
        mut limit: StepLimit,
    ) -> ! {
        loop {
            overdue.notified().await;
            self.hailing.join_next().await;
            let dialler = self.dialler.clone();
            let route = route.clone();
            self.hailing.spawn(async move {
                // Only the peer learns from a hail. The link judges its own connection.
                _ = dialler.dial(&route, Purpose::Probe, &mut limit).await;
            });
        }
    }

    /// The link has a connection, so the side attempts end.
    pub(super) fn on_connected(&mut self, opener: Opener) {
        *self = SideAttempts::new(self.dialler.clone(), self.channel, self.call_backs.clone());
        if self.channel == Channel::Messages {
            self.call_backs.set_needed(opener == Opener::Peer);
        }
    }

    /// A peer that has called back can be dialled again.
    pub(super) fn on_dialable(&self) {
        self.call_backs.set_needed(false);
    }

    /// Waits until a side attempt has connected. It can be cancelled without loss.
    pub(super) async fn await_connection(&mut self) {
        while self.ready.is_none() {
            let ended = tokio::select! {
                Some(ended) = self.knocking.join_next() => ended,
                Some(ended) = self.calling_back.join_next() => ended,
                else => std::future::pending().await,
            };
            self.ready = ended.ok().flatten();
        }
    }

    /// As [`SideAttempts::await_connection`], and returns the connection.
    pub(super) async fn connected(&mut self) -> SideConnection {
        self.await_connection().await;
        self.ready.take().expect("a connection is ready")
    }
}

/// Knocks until a handshake succeeds.
///
/// The knocks continue during a handshake. A founder that is refused exits, and its supervisor may
/// start it again before the failure of that handshake has arrived here.
async fn knock(dialler: Dialler, route: Route, limit: Duration) -> SideConnection {
    let mut ticks = interval(KNOCK_EVERY);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut knocks = JoinSet::new();
    let mut spares: VecDeque<(PlainStream, Instant)> = VecDeque::new();
    let mut handshake = JoinSet::new();
    loop {
        spares.retain(|(_, opened)| opened.elapsed() < SPARE_FOR);
        if handshake.is_empty()
            && let Some((socket, _)) = spares.pop_front()
        {
            handshake.spawn(shake_hands(dialler.clone(), route.clone(), socket, limit));
        }
        tokio::select! {
            Some(ended) = handshake.join_next() => {
                if let Ok(Ok(connection)) = ended {
                    return SideConnection { route, connection, opener: Opener::ThisMember };
                }
            }
            Some(ended) = knocks.join_next() => {
                if let Ok(Ok(socket)) = ended {
                    spares.push_back((socket, Instant::now()));
                }
            }
            _ = ticks.tick(), if knocks.len() < KNOCKS_MAX => {
                let security = dialler.identity.security.clone();
                let route = route.clone();
                knocks.spawn(async move { security.open_socket(&route, limit).await });
            }
        }
    }
}

async fn shake_hands(
    dialler: Dialler,
    route: Route,
    socket: PlainStream,
    limit: Duration,
) -> Result<Connection, DialError> {
    let opened = dialler.identity.security.set_up(socket, &route, limit).await?;
    dialler.introduce(opened, Purpose::Link(Channel::Messages), limit).await
}
