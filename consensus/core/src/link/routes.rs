//! Which route to use to a peer that has several: one for each of its URLs, and for each address of
//! a host name.
//!
//! The host probes every route: it sends a ping, waits for the answer, and sends the next one. A
//! route is *overtaken* when its ping is overdue although another route has answered a ping that
//! was sent clearly later. A timeout alone would not do, because a peer that is busy or paused
//! answers late on all routes, and switching would only lose the messages in flight.

use std::time::Duration;

use crate::Time;

/// The shortest pause between two probes of a route. A very short heartbeat interval must not turn
/// the probes into a load.
const PROBE_INTERVAL_MIN: Duration = Duration::from_millis(10);
/// How often a route's margin doubles if it turns out to be slow instead of dead: to about ten
/// heartbeats.
const MARGIN_DOUBLINGS_MAX: u32 = 4;
/// One doubling is forgotten after this many heartbeats without another.
const DOUBLING_MEMORY: u32 = 600;

/// What the probes have shown of the routes to one peer. `R` names a route.
#[derive(Debug)]
pub struct RouteTable<R> {
    heartbeat: Duration,
    /// In the order of preference.
    routes: Vec<(R, RouteHealth)>,
}

#[derive(Clone, Copy, Debug, Default)]
struct RouteHealth {
    /// Since when the probe has waited for an answer, across all its attempts to connect.
    waiting_since: Option<Time>,
    /// When the last answered ping was sent; `None` while the probe has no connection.
    answered_ping: Option<Time>,
    /// How long that answer took.
    round_trip: Duration,
    /// Whether a connection was moved away from this route because of the ping that is outstanding.
    is_abandoned: bool,
    /// How often the margin has doubled. The *margin* is how much later another route's ping must
    /// have been sent to overtake this route; it starts at two probe intervals.
    doublings: u32,
    /// When `doublings` last changed.
    doublings_changed: Time,
}

impl<R: Clone + PartialEq> RouteTable<R> {
    /// A table without routes, for a member with this heartbeat interval.
    #[must_use]
    pub fn new(heartbeat: Duration) -> RouteTable<R> {
        RouteTable { heartbeat, routes: Vec::new() }
    }

    /// The pause between an answer and the next ping. A dead route is overtaken within four such
    /// intervals. So the connection moves before the peer is suspected, which takes at least three
    /// heartbeats, or nine intervals.
    #[must_use]
    pub fn probe_interval(&self) -> Duration {
        (self.heartbeat / 3).max(PROBE_INTERVAL_MIN)
    }

    /// Replaces the list of routes, and keeps what is known of those that stay.
    pub fn set_routes(&mut self, routes: &[R]) {
        let with_health =
            |route: &R| (route.clone(), self.health(route).copied().unwrap_or_default());
        self.routes = routes.iter().map(with_health).collect();
    }

    /// All routes, in the order of preference.
    pub fn routes(&self) -> impl Iterator<Item = &R> {
        self.routes.iter().map(|(route, _)| route)
    }

    /// Whether the probe of this route has a connection.
    #[must_use]
    pub fn is_connected(&self, route: &R) -> bool {
        self.health(route).is_some_and(|health| health.answered_ping.is_some())
    }

    /// The routes that are connected and not overtaken, in the order of preference.
    pub fn working(&self, now: Time) -> impl Iterator<Item = &R> {
        self.routes().filter(move |route| {
            self.is_connected(route) && self.overtaker(route, Time::ZERO, now).is_none()
        })
    }

    /// The probe of this route has sent a ping, or has begun to connect.
    pub fn on_ping(&mut self, route: &R, now: Time) {
        if let Some(health) = self.health_mut(route) {
            health.waiting_since.get_or_insert(now);
        }
    }

    /// The peer has answered the ping or the handshake that began at `sent`.
    pub fn on_answer(&mut self, route: &R, sent: Time, now: Time) {
        let memory = self.heartbeat * DOUBLING_MEMORY;
        let Some(health) = self.health_mut(route) else { return };
        health.waiting_since = None;
        health.answered_ping = Some(sent);
        health.round_trip = now.since(sent);
        if health.is_abandoned {
            // The route was only congested, or lost one packet. Without a wider margin, a load that
            // congests whichever route carries it would be moved back and forth.
            health.is_abandoned = false;
            health.doublings = (health.doublings + 1).min(MARGIN_DOUBLINGS_MAX);
            health.doublings_changed = now;
        } else if health.doublings > 0 && now.since(health.doublings_changed) > memory {
            health.doublings -= 1;
            health.doublings_changed = now;
        }
    }

    /// The probe of this route has lost its connection, or could not open one.
    pub fn on_closed(&mut self, route: &R) {
        if let Some(health) = self.health_mut(route) {
            health.answered_ping = None;
            health.is_abandoned = false;
        }
    }

    /// A connection has left this route because it was overtaken.
    pub fn on_abandoned(&mut self, route: &R) {
        if let Some(health) = self.health_mut(route) {
            health.is_abandoned = health.answered_ping.is_some() && health.waiting_since.is_some();
        }
    }

    /// The route that should replace `route` for a connection that has used it since `used_since`,
    /// if there is one. Earlier silence does not count: the connection may have found the route
    /// working before the probe has.
    #[must_use]
    pub fn overtaker(&self, route: &R, used_since: Time, now: Time) -> Option<&R> {
        let health = self.health(route)?;
        let silent_since = health.waiting_since?.max(used_since);
        let margin = self.probe_interval() * (2 << health.doublings);
        // A route that is merely longer than the others is not overtaken.
        if now.since(silent_since) < margin + health.round_trip * 2 {
            return None;
        }
        self.answered_since(silent_since + margin)
    }

    /// The route that has answered the newest ping, if that ping was sent at `time` or later.
    #[must_use]
    pub fn answered_since(&self, time: Time) -> Option<&R> {
        let (route, health) = self.routes.iter().max_by_key(|(_, health)| health.answered_ping)?;
        (health.answered_ping? >= time).then_some(route)
    }

    fn health(&self, route: &R) -> Option<&RouteHealth> {
        self.routes.iter().find(|(known, _)| known == route).map(|(_, health)| health)
    }

    fn health_mut(&mut self, route: &R) -> Option<&mut RouteHealth> {
        self.routes.iter_mut().find(|(known, _)| known == route).map(|(_, health)| health)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HEARTBEAT_MS: u64 = 100;
    /// The delay of an answer that never comes.
    const LOST: u64 = u64::MAX / 2;

    fn time(ms: u64) -> Time {
        Time::ZERO + Duration::from_millis(ms)
    }

    /// Probes `count` routes for `duration_ms`, while a connection uses route 0 at first.
    /// `delay_ms` gives the round trip of a ping from its route, the route in use, and the time.
    /// Returns the time and the target of each switch.
    fn switches(
        count: usize,
        duration_ms: u64,
        delay_ms: impl Fn(usize, usize, u64) -> u64,
    ) -> Vec<(u64, usize)> {
        let routes: Vec<usize> = (0..count).collect();
        let mut table = RouteTable::new(Duration::from_millis(HEARTBEAT_MS));
        table.set_routes(&routes);
        let interval_ms = table.probe_interval().as_millis() as u64;
        // For each route: when its next ping is due, and when the outstanding one was sent and will
        // be answered.
        let mut due = vec![0; count];
        let mut outstanding: Vec<Option<(u64, u64)>> = vec![None; count];
        let mut switches = Vec::new();
        for now in 0..duration_ms {
            let (used_since, used) = switches.last().copied().unwrap_or((0, 0));
            for &route in &routes {
                match outstanding[route] {
                    Some((sent, answered)) if answered <= now => {
                        table.on_answer(&route, time(sent), time(now));
                        outstanding[route] = None;
                        due[route] = now + interval_ms;
                    }
                    None if due[route] <= now => {
                        table.on_ping(&route, time(now));
                        outstanding[route] = Some((now, now + delay_ms(route, used, now)));
                    }
                    _ => {}
                }
            }
            if let Some(&next) = table.overtaker(&used, time(used_since), time(now)) {
                table.on_abandoned(&used);
                switches.push((now, next));
            }
        }
        switches
    }

    /// A peer suspects this member three heartbeats after its last beat, which may be one heartbeat
    /// old at the loss.
    #[test]
    fn a_dead_route_is_left_within_two_heartbeats() {
        for lost_at in 1000..1100 {
            let found = switches(
                2,
                5000,
                |route, _, now| if route == 0 && now >= lost_at { LOST } else { 1 },
            );
            let [(at, 1)] = found[..] else { panic!("one switch to route 1, not {found:?}") };
            assert!(at - lost_at < 2 * HEARTBEAT_MS, "lost at {lost_at} ms, left at {at} ms");
        }
    }

    #[test]
    fn two_dead_routes_of_three_take_one_switch() {
        let found =
            switches(3, 5000, |route, _, now| if route < 2 && now >= 1000 { LOST } else { 1 });
        assert!(matches!(found[..], [(_, 2)]), "{found:?}");
    }

    #[test]
    fn a_paused_peer_causes_no_switch() {
        // The peer runs for 100 ms of every second.
        let delay_ms = |_, _, now: u64| if now % 1000 < 100 { 1 } else { 1000 - now % 1000 };
        assert_eq!(switches(2, 30_000, delay_ms), []);
    }

    #[test]
    fn a_distant_peer_causes_no_switch() {
        let jittery = |route: usize, _, now: u64| 200 + (now * 7 + route as u64 * 31) % 60;
        assert_eq!(switches(2, 30_000, jittery), []);
    }

    #[test]
    fn a_route_that_grows_longer_than_the_other_is_kept() {
        let delay_ms = |route, _, now: u64| if route == 0 { (50 + now / 10).min(400) } else { 1 };
        assert_eq!(switches(2, 30_000, delay_ms), []);
    }

    #[test]
    fn congestion_that_follows_the_connection_stops_moving_it() {
        let bursts =
            |route, used, now: u64| if route == used && now % 1000 > 900 { 400 } else { 1 };
        let found = switches(2, 50_000, bursts);
        assert!(!found.is_empty(), "the first burst looks like a loss");
        assert!(found.iter().all(|(at, _)| *at < 10_000), "{found:?}");
    }
}
