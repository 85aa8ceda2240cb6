//! The task of a link: it chooses a route, connects, and connects again when the connection breaks
//! or the route fails.

use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use synod_core::Rng;
use synod_core::link::timers::{BACKOFF_MAX, CLOSED_PORT_BACKOFF_MAX};
use synod_core::link::{DialProgress, LinkEvent};
use tokio::sync::Notify;

use super::Channel;
use super::call_back::Opener;
use super::dial::{CallBackOrder, Connection, DialError, Dialler, Purpose, Route};
use super::link::Link;
use super::listed::DIAL_AGAIN_EVERY;
use super::notices::{self, Notices};
use super::probes::Routes;
use super::pump::{LinkEnd, pump};
use super::side_attempts::{SideAttempts, SideConnection};
use crate::Address;
use crate::connect::StepLimit;

/// The first pause after a failed connection attempt.
const BACKOFF_MIN: Duration = Duration::from_millis(20);
/// An attempt that has no outcome after this time is reported as slow.
const SLOW_DIAL: Duration = Duration::from_secs(1);

/// How the use of a route has ended.
enum RouteEnd {
    /// An idle connection for snapshot chunks was closed.
    Idle,
    /// The link continues on this route, without a pause.
    ContinueOn(Route),
    /// The route has failed, with this error.
    Failed(String),
}

/// Keeps one link connected.
pub(super) struct Redialler {
    link: Arc<Link>,
    routes: Arc<Routes>,
    dialler: Dialler,
    side_attempts: SideAttempts,
    step_limit: StepLimit,
    quiet_limit: Duration,
    jitter: Rng,
    /// The longest pause after the next failure.
    backoff: Duration,
    /// The number of pauses so far. It selects the URL to try when no probe knows a working route.
    pauses: usize,
    /// The routes that have failed since the last connection or pause.
    failed: Vec<Route>,
    /// Whether the link has been connected since the last pause.
    was_up: bool,
    /// What the node was told about the attempts since the last connection.
    progress: Option<DialProgress>,
    /// The URLs at which the last attempt was refused, or found the host down.
    dead_urls: BTreeSet<Address>,
    /// The last error that was logged.
    last_error: String,
}

impl Redialler {
    pub(super) fn new(
        link: Arc<Link>,
        routes: Arc<Routes>,
        dialler: Dialler,
        side_attempts: SideAttempts,
        heartbeat: Duration,
    ) -> Redialler {
        let seed = dialler.identity.me.0 ^ dialler.to.0.rotate_left(32) ^ link.channel as u64;
        Redialler {
            link,
            routes,
            dialler,
            side_attempts,
            step_limit: StepLimit::default(),
            quiet_limit: notices::quiet_limit(heartbeat),
            jitter: Rng::new(seed),
            backoff: BACKOFF_MIN,
            pauses: 0,
            failed: Vec::new(),
            was_up: false,
            progress: None,
            dead_urls: BTreeSet::new(),
            last_error: String::new(),
        }
    }

    /// Runs until the task is dropped.
    pub(super) async fn run(mut self) {
        loop {
            self.link.wanted().await;
            let mut route = self.routes.working(&[]).unwrap_or_else(|| self.next_url());
            loop {
                if !self.dialler.is_listed(&route) {
                    route = self.next_url();
                }
                match self.use_route(&route).await {
                    RouteEnd::Idle => break,
                    RouteEnd::ContinueOn(next) => route = next,
                    RouteEnd::Failed(error) => {
                        self.log_failure(&route, error);
                        self.failed.push(route);
                        // A network that rejects packets must not make the peer look dead while
                        // another one works.
                        let Some(next) = self.routes.working(&self.failed) else {
                            self.pause().await;
                            break;
                        };
                        route = next;
                    }
                }
            }
        }
    }

    /// The route to try when no probe knows a working one: each of the peer's URLs in turn.
    fn next_url(&self) -> Route {
        let all = self.dialler.urls();
        Route::to_host(&all[self.pauses % all.len()])
    }

    /// Connects over a route, and writes the link's queue to it for as long as the route works.
    async fn use_route(&mut self, route: &Route) -> RouteEnd {
        self.side_attempts.on_dial(route, self.step_limit);
        let began = Instant::now();
        let purpose = Purpose::Link(self.link.channel);
        // A refusal from afar is slow too, and must not make an absent peer look slow again.
        let may_report = self.progress.is_none();
        let watch_slowness = async {
            if may_report {
                tokio::time::sleep(SLOW_DIAL).await;
                report(&mut self.progress, DialProgress::Slow, &self.link, &self.dialler);
            }
            std::future::pending().await
        };
        let dialled = tokio::select! {
            biased;
            SideConnection { route, connection, opener } = self.side_attempts.connected() => {
                return self.use_connection(&route, connection, opener).await;
            }
            dialled = self.dialler.dial(route, purpose, &mut self.step_limit) => dialled,
            next = self.routes.overtakes_attempt(route) => return RouteEnd::ContinueOn(next),
            never = watch_slowness => never,
        };
        match dialled {
            Ok(connection) => self.use_connection(route, connection, Opener::ThisMember).await,
            Err(error) => {
                // The node must learn the reason of a refusal before it stops waiting for the peer.
                self.on_dial_error(&error);
                self.report_failure(route, &error);
                let urls = self.dialler.urls().len();
                self.side_attempts.on_failure(
                    route,
                    &error,
                    began.elapsed(),
                    urls,
                    self.step_limit,
                );
                RouteEnd::Failed(error.to_string())
            }
        }
    }

    /// Reports the link as up, and writes its queue until the connection ends or another route
    /// overtakes this one.
    async fn use_connection(
        &mut self,
        route: &Route,
        connection: Connection,
        opener: Opener,
    ) -> RouteEnd {
        self.side_attempts.on_connected(opener);
        let Connection { stream, level, remote } = connection;
        self.backoff = BACKOFF_MIN;
        self.failed.clear();
        self.last_error.clear();
        self.was_up = true;
        self.progress = None;
        let link = self.link.as_ref();
        let inbound = self.dialler.inbound.as_ref();
        let peer = self.dialler.to;
        let is_for_messages = link.channel == Channel::Messages;

        let is_called_back = is_for_messages && opener == Opener::Peer;
        if is_called_back {
            tracing::warn!(%peer, address = %route, "cannot dial a peer, but it has called back; check its firewall and its peer URLs");
        } else {
            tracing::info!(%peer, address = %route, channel = ?link.channel, "connected to a peer");
        }
        if is_for_messages {
            self.routes.on_peer_reached();
        }
        link.set_connected(true);
        link.report(inbound, LinkEvent::Up(level));
        let opened = Instant::now();
        let call_back = |ticket| {
            let order =
                CallBackOrder { dialler: self.dialler.clone(), route: route.clone(), ticket };
            // If the queue is full, the peer asks again.
            let _ = self.dialler.call_back_orders.try_send(order);
        };
        let notices = Notices {
            link,
            inbound,
            opened,
            quiet_limit: self.quiet_limit,
            overdue: Notify::new(),
            round_trip: Mutex::default(),
            call_back: &call_back,
        };
        let dialable_again = async {
            tokio::time::sleep(DIAL_AGAIN_EVERY).await;
            self.dialler.dialable_route(self.step_limit).await
        };
        let end = tokio::select! {
            biased;
            end = pump(&notices, stream) => match end {
                LinkEnd::Idle => RouteEnd::Idle,
                // Redial the same route at once: the outcome shows whether the peer has died. A
                // very short connection counts as a failure instead, which prevents a busy loop.
                LinkEnd::Lost(error) if is_for_messages && opened.elapsed() >= BACKOFF_MIN => {
                    tracing::info!(%peer, address = %route, %error, "the connection to a peer has closed");
                    RouteEnd::ContinueOn(route.clone())
                }
                LinkEnd::Lost(error) => RouteEnd::Failed(error.to_string()),
            },
            never = self.side_attempts.hail_when(&notices.overdue, route, self.step_limit), if is_for_messages => match never {},
            next = dialable_again, if is_called_back => {
                self.side_attempts.on_dialable();
                RouteEnd::ContinueOn(next)
            }
            next = self.dialler.replaces_former_url(route, self.step_limit), if opener == Opener::ThisMember => {
                RouteEnd::ContinueOn(next)
            }
            next = self.routes.overtakes_connection(route, remote, link.channel), if opener == Opener::ThisMember => {
                if is_for_messages {
                    tracing::warn!(%peer, from = %route, to = %next, "an address of a peer does not answer; switching to another");
                    link.numbers.route_switches.fetch_add(1, Ordering::Relaxed);
                }
                RouteEnd::ContinueOn(next)
            }
        };
        link.set_connected(false);
        link.report(inbound, LinkEvent::Down);
        if is_for_messages && let Some(round_trip) = *notices.round_trip.lock() {
            self.side_attempts.knock_if_distant(route, round_trip, self.step_limit);
        }
        end
    }

    /// Tells the node what a failed attempt shows. The peer may still answer at another of its URLs.
    fn report_failure(&mut self, route: &Route, error: &DialError) {
        let is_host_down = error.kind() == Some(ErrorKind::HostUnreachable);
        if error.is_definite() || is_host_down {
            self.dead_urls.insert(route.address.clone());
        } else {
            self.dead_urls.remove(&route.address);
        }
        let are_all_dead = self.dialler.urls().iter().all(|url| self.dead_urls.contains(url));
        let progress = match error {
            DialError::Refused { .. } => DialProgress::Absent,
            DialError::Io(_) if !are_all_dead => DialProgress::Slow,
            DialError::Io(_) if is_host_down => DialProgress::HostDown,
            DialError::Io(_) => DialProgress::Absent,
        };
        report(&mut self.progress, progress, &self.link, &self.dialler);
    }

    /// Shortens the pause if the peer may be restarting, and passes a refusal on to the node.
    fn on_dial_error(&mut self, error: &DialError) {
        // A stopped or silent peer must be dialled often, because a founder that has lost its disk
        // listens only briefly.
        let is_supplied = self.dialler.identity.security.is_supplied();
        let may_be_restarting = error.is_closed_port()
            || error.kind() == Some(ErrorKind::TimedOut)
            || (is_supplied && matches!(error, DialError::Io(_)));
        if may_be_restarting && self.link.channel == Channel::Messages {
            self.backoff = self.backoff.min(CLOSED_PORT_BACKOFF_MAX);
        }
        let DialError::Refused { wire_text, .. } = error else { return };
        let inbound = self.dialler.inbound.as_ref();
        match LinkEvent::of_refusal(self.dialler.identity.me, wire_text) {
            // The node learns of its removal from any link; `report` covers only the link for
            // messages.
            Some(LinkEvent::Removed) => inbound.link(self.dialler.to, LinkEvent::Removed),
            Some(event) => self.link.report(inbound, event),
            None => {}
        }
    }

    fn log_failure(&mut self, route: &Route, error: String) {
        let peer = self.dialler.to;
        if self.link.channel == Channel::Beats {
            // The link for messages already warns about this peer.
            tracing::debug!(%peer, address = %route, %error, "no connection to a peer for beats");
        } else if error != self.last_error {
            // A repeated error is logged once: an unreachable member must not fill the disk.
            tracing::warn!(%peer, address = %route, channel = ?self.link.channel, %error, "no connection to a peer");
            self.last_error = error;
        }
    }

    /// Reports that no route works, and waits before the next attempt.
    async fn pause(&mut self) {
        self.pauses += 1;
        self.failed.clear();
        if self.was_up {
            self.link.report(self.dialler.inbound.as_ref(), LinkEvent::Gone);
            self.was_up = false;
        }
        if self.link.channel == Channel::Beats {
            // This drops the queued beat, so the next attempt waits for the next beat.
            self.link.set_connected(false);
        }
        let pause = self.jitter.span(self.backoff / 2, self.backoff);
        tokio::select! {
            () = tokio::time::sleep(pause) => {}
            () = self.link.peer_is_up.notified() => {}
            () = self.side_attempts.await_connection() => {}
        }
        self.backoff = (self.backoff * 2).min(BACKOFF_MAX);
    }
}

/// Tells the node of a change in the attempts of the link for messages. `last` is what it knows.
fn report(last: &mut Option<DialProgress>, progress: DialProgress, link: &Link, dialler: &Dialler) {
    if link.channel == Channel::Messages && last.replace(progress) != Some(progress) {
        dialler.inbound.dial_progress(dialler.to, progress);
    }
}
