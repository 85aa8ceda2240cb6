//! Connections between members, as in the server: each member dials its peers, and sends only after
//! a handshake.
//!
//! The receiver's node decides whom it admits. A connection closes when its receiver ends or drops
//! the peer, when it is reset, and when pings stay unanswered. Packets in flight outlive it, which
//! is harder on protocols than TCP.

use std::collections::BTreeSet;
use std::time::Duration;

use synod_core::{Level, NodeId, Time};
use synod_node::{Caller, DialProgress, DialledUrl, Greeting, KnownPeers, LinkEvent, Rejection};

use super::{CLUSTER, Event, Waits, World, turn_after_pause};
use crate::faults::FaultKind;
use crate::subject::Subject;
use crate::swarm::Changes;
use crate::trace::TraceKind;

/// A connection closes after this many pings in a row without an answer.
const SILENT_PINGS: u32 = 5;

/// One member's connection to a peer.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Connection {
    state: State,
    /// Identifies the connection attempt. Scheduled steps of earlier attempts are ignored.
    attempt: u64,
    /// The number of pings in a row that got no answer.
    silent_pings: u32,
    /// The incarnation of the receiver that got the greeting.
    receiver_life: u64,
    /// Whether this is the first attempt after the connection has closed.
    was_up: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Down,
    Dialling,
    Up,
}

/// The next thing that happens to the connection from one member to another.
#[derive(Clone, Copy, Debug)]
pub(super) struct Step {
    from: NodeId,
    to: NodeId,
    attempt: u64,
    what: Stage,
}

#[derive(Clone, Copy, Debug)]
enum Stage {
    Dial,
    /// The greeting arrives.
    Hello,
    /// The receiver's answer arrives: its feature level, or why it refuses the connection.
    Answer(Result<Level, Rejection>),
    /// The dialling member learns that the connection has closed.
    Closed,
    /// The member is told that the connection has closed, or is up again, while it works all the
    /// time.
    FalseHint {
        is_up: bool,
    },
}

impl<S: Subject> World<S> {
    fn connection(&mut self, from: NodeId, to: NodeId) -> Option<&mut Connection> {
        self.nodes.get_mut(from.0 as usize - 1)?.running.as_mut()?.connections.get_mut(&to)
    }

    /// Whether a member can send to another.
    pub(super) fn is_up(&mut self, from: NodeId, to: NodeId) -> bool {
        self.connection(from, to).is_some_and(|connection| connection.state == State::Up)
    }

    /// Returns whether the receiver has restarted unnoticed, so that it resets the connection at
    /// the next packet. This is modelled only in runs whose members compare their histories.
    pub(super) fn is_orphaned(&mut self, from: NodeId, to: NodeId) -> bool {
        let life = self.node(to).life;
        self.compares_histories
            && self.connection(from, to).is_some_and(|connection| {
                connection.state == State::Up && connection.receiver_life != life
            })
    }

    /// Whether a running member has another among its peers.
    pub(super) fn has_peer(&self, id: NodeId, peer: NodeId) -> bool {
        self.nodes[id.0 as usize - 1]
            .running
            .as_ref()
            .is_some_and(|running| running.connections.contains_key(&peer))
    }

    /// Whether either direction between two machines is cut. A handshake or a ping needs both.
    pub(super) fn is_parted(&self, one: NodeId, other: NodeId) -> bool {
        self.network.is_cut(one, other) || self.network.is_cut(other, one)
    }

    /// Schedules a step of the current attempt, after the network's minimum latency, the machines'
    /// distance, and `pause`.
    fn schedule(&mut self, from: NodeId, to: NodeId, pause: Duration, what: Stage) {
        let distance_of = |id: NodeId| self.nodes.get(id.0 as usize - 1).map(|node| node.distance);
        let distance = distance_of(from).max(distance_of(to)).unwrap_or_default();
        let at = self.now + self.network.rates.delay_min + distance + pause;
        if let Some(Connection { attempt, .. }) = self.connection(from, to).copied() {
            self.events.push(at, Event::Connection(Step { from, to, attempt, what }));
        }
    }

    /// Marks a connection as down, cancels its scheduled steps, and dials after `pause`. With
    /// `None` it does not dial: the peer's start or greeting, or a step that the caller schedules,
    /// continues from there.
    fn redial(&mut self, from: NodeId, to: NodeId, pause: Option<Duration>) {
        self.attempts += 1;
        let down = Connection {
            state: State::Down,
            attempt: self.attempts,
            silent_pings: 0,
            receiver_life: 0,
            was_up: false,
        };
        let Some(running) = &mut self.node(from).running else { return };
        running.connections.insert(to, down);
        if let Some(pause) = pause {
            self.schedule(from, to, pause, Stage::Dial);
        }
    }

    /// Ends a failed attempt to connect. If it was the first after a close, the member is notified
    /// that its peer is gone: a mere reset would have let it reconnect.
    fn fail_attempt(&mut self, from: NodeId, to: NodeId, pause: Option<Duration>) {
        let was_up = self.connection(from, to).is_some_and(|connection| connection.was_up);
        self.redial(from, to, pause);
        if was_up && self.paused(from).is_none() {
            self.with_member(from, |member, now| member.link(now, to, LinkEvent::Gone));
        }
    }

    /// Lets `from` learn that its connection to `to` has closed, unless the link back to `from` is
    /// cut. The fault `MissingHint` may delay that by an election timeout.
    pub(super) fn close(&mut self, from: NodeId, to: NodeId) {
        if self.is_up(from, to) && !self.network.is_cut(to, from) {
            let is_late = self.plan.faults.has(FaultKind::MissingHint) && self.rng.chance(0.5);
            if is_late {
                *self.counts.faults.entry(FaultKind::MissingHint).or_default() += 1;
            }
            self.schedule(from, to, self.plan.election * u32::from(is_late), Stage::Closed);
        }
    }

    /// Closes the connection of `from`, because `to` has admitted a clone of that member in its
    /// place.
    pub(super) fn displace(&mut self, from: NodeId, to: NodeId) {
        self.redial(from, to, None);
        self.schedule(from, to, Duration::ZERO, Stage::Closed);
    }

    /// Breaks a connection without a sign. The dialling member learns of it after `delay`.
    pub(super) fn break_silently(&mut self, from: NodeId, to: NodeId, delay: Duration) {
        self.redial(from, to, None);
        self.schedule(from, to, delay, Stage::Closed);
    }

    /// Lets a connection continue without a new handshake, although one of its ends was replaced.
    pub(super) fn keep_open(&mut self, from: NodeId, to: NodeId) {
        self.redial(from, to, None);
        let receiver_life = self.node(to).life;
        if let Some(connection) = self.connection(from, to) {
            connection.state = State::Up;
            connection.receiver_life = receiver_life;
        }
    }

    /// Falsely reports to all connected peers that member `id` is gone, and after `lasts` that it
    /// is back. The connections keep working.
    pub(super) fn report_as_gone(&mut self, id: NodeId, lasts: Duration) {
        for other in (1..=self.nodes.len() as u64).map(NodeId) {
            if self.is_up(other, id) {
                self.schedule(other, id, Duration::ZERO, Stage::FalseHint { is_up: false });
                self.schedule(other, id, lasts, Stage::FalseHint { is_up: true });
            }
        }
    }

    /// Closes the connections of all others to this member.
    pub(super) fn close_all_to(&mut self, id: NodeId) {
        for other in 1..=self.nodes.len() as u64 {
            self.close(NodeId(other), id);
        }
    }

    /// Closes all connections from and to a member.
    pub(super) fn reset_connections(&mut self, id: NodeId) {
        self.close_all_to(id);
        for other in 1..=self.nodes.len() as u64 {
            self.close(id, NodeId(other));
        }
    }

    /// Closes all connections whose receiver is down or has dropped the sender. A partition may
    /// have hidden that from the sender.
    pub(super) fn close_abandoned(&mut self) {
        let all = || (1..=self.nodes.len() as u64).map(NodeId);
        let pairs = all().flat_map(|from| all().map(move |to| (from, to)));
        for (from, to) in pairs.filter(|(from, to)| !self.has_peer(*to, *from)).collect::<Vec<_>>()
        {
            self.close(from, to);
        }
    }

    /// Lets the peers of a member that has just started dial it again, after their usual backoff.
    pub(super) fn let_dial(&mut self, id: NodeId) {
        for other in (1..=self.nodes.len() as u64).map(NodeId) {
            self.dial_if_down(other, id, self.plan.election / 4);
        }
    }

    fn dial_if_down(&mut self, from: NodeId, to: NodeId, pause: Duration) {
        if self.connection(from, to).is_some_and(|connection| connection.state == State::Down) {
            self.redial(from, to, Some(pause));
        }
    }

    /// Stores a member's new list of peers, drops its connections to removed, barred or moved
    /// peers, and dials the new ones.
    pub(super) fn set_peers(&mut self, id: NodeId, known: KnownPeers, barred: &BTreeSet<NodeId>) {
        let wanted: BTreeSet<NodeId> = known
            .addresses
            .keys()
            .copied()
            .filter(|peer| *peer != id && !barred.contains(peer))
            .collect();
        let node = self.node(id);
        let before = std::mem::replace(&mut node.known, known);
        let Some(running) = &mut node.running else { return };
        let is_stale = |peer: &NodeId| {
            !wanted.contains(peer) || before.addresses.get(peer) != node.known.addresses.get(peer)
        };
        let dropped: Vec<NodeId> = running
            .connections
            .extract_if(.., |peer, _| is_stale(peer))
            .map(|(peer, _)| peer)
            .collect();
        for peer in dropped {
            self.close(peer, id);
        }
        for peer in wanted {
            if !self.has_peer(id, peer) {
                self.redial(id, peer, Some(Duration::ZERO));
            }
        }
    }

    /// Advances a connection by one stage, unless a newer attempt has replaced this one.
    pub(super) fn step_connection(&mut self, step: Step) {
        let Step { from, to, attempt, what } = step;
        if self.connection(from, to).is_none_or(|connection| connection.attempt != attempt) {
            return;
        }
        let acting_end = if matches!(what, Stage::Hello) { to } else { from };
        if let Some(until) = self.paused(acting_end) {
            self.events.push(turn_after_pause(until, Waits::Packets), Event::Connection(step));
            return;
        }
        let backoff = Some(self.plan.election / 4);
        match what {
            Stage::Closed => {
                self.redial(from, to, Some(Duration::ZERO));
                if let Some(connection) = self.connection(from, to) {
                    connection.was_up = true;
                }
                self.with_member(from, |member, now| member.link(now, to, LinkEvent::Down));
            }
            // The end of the faults cuts a pause short. A hint that the pause has held would then
            // arrive after its retraction, and stay in force.
            Stage::FalseHint { is_up: false } if self.epoch > 0 => {}
            Stage::FalseHint { is_up } => {
                let event =
                    if is_up { LinkEvent::Up(self.node(to).level) } else { LinkEvent::Gone };
                self.with_member(from, |member, now| member.link(now, to, event));
            }
            _ if self.node(to).running.is_none() => {
                self.fail_attempt(from, to, None);
                self.report_absence(from, to);
            }
            _ if self.is_parted(from, to) => {
                self.fail_attempt(from, to, backoff);
                self.report_absence(from, to);
            }
            Stage::Dial => {
                if let Some(connection) = self.connection(from, to) {
                    connection.state = State::Dialling;
                }
                self.schedule(from, to, Duration::ZERO, Stage::Hello);
            }
            Stage::Hello => self.greet(from, to),
            Stage::Answer(Ok(level)) => {
                if let Some(connection) = self.connection(from, to) {
                    connection.state = State::Up;
                }
                self.with_member(from, |member, now| member.link(now, to, LinkEvent::Up(level)));
            }
            Stage::Answer(Err(rejection)) => {
                self.recorder.note(self.now, Some(to), || {
                    TraceKind::Note(format!("refuses a connection: {rejection}"))
                });
                self.fail_attempt(from, to, backoff);
                if let Some(event) = LinkEvent::of_refusal(from, rejection.wire_text().as_bytes()) {
                    self.with_member(from, |member, now| member.link(now, to, event));
                }
                self.report_absence(from, to);
            }
        }
    }

    /// Notifies a member that its attempt to connect has failed. A partition refuses the attempt,
    /// or members would spend most of a short run waiting for silent peers.
    fn report_absence(&mut self, from: NodeId, to: NodeId) {
        let progress =
            if self.node(to).is_silent { DialProgress::Slow } else { DialProgress::Absent };
        let node = &mut self.nodes[from.0 as usize - 1];
        let Some(running) = &mut node.running else { return };
        running.member.dial_progress(node.clock.shows(self.now), to, progress);
        self.ask_for_wake_up(from);
    }

    /// Returns the greeting with which one member would now open a connection to another.
    pub(super) fn greeting(&mut self, from: NodeId, to: NodeId) -> Greeting {
        let node = &mut self.nodes[from.0 as usize - 1];
        let credentials = node
            .running
            .as_mut()
            .and_then(|running| running.member.credentials(node.clock.shows(self.now), to));
        Greeting { from, addresses: node.urls(), level: node.level, credentials }
    }

    /// Gives member `id` the address of member `of`, by a greeting that bypasses the network. This
    /// is needed only for configuration changes that go directly to the protocol, because they
    /// store no address.
    pub(super) fn tell_address(&mut self, id: NodeId, of: NodeId) {
        if self.plan.changes == Changes::Direct
            && self.plan.changes_members()
            && !self.has_peer(id, of)
        {
            let greeting = self.greeting(of, id);
            let now = self.now;
            let node = self.node(id);
            if let Some(running) = &mut node.running {
                // The result is ignored: the member rightly refuses a peer that it knows to be
                // removed.
                _ = running.member.admit(node.clock.shows(now), greeting);
            }
        }
    }

    /// Delivers a greeting, and schedules the receiver's answer.
    fn greet(&mut self, from: NodeId, to: NodeId) {
        self.counts.handshakes += 1;
        let life = self.node(to).life;
        if let Some(connection) = self.connection(from, to) {
            connection.receiver_life = life;
        }
        let greeting = self.greeting(from, to);
        let mut answer = Ok(self.node(to).level);
        // All simulated files have one cluster ID, so a restore's new ID exists only in the
        // handshake.
        if self.restore_changes_id && self.node(from).is_restored != self.node(to).is_restored {
            let caller = Caller { cluster: !CLUSTER, to, greeting, dialled: DialledUrl::Own };
            let refusal = Err(Rejection::Unknown(from));
            self.with_member(to, |member, now| {
                answer = member.greeted_by_other_cluster(now, &caller).and(refusal)
            });
        } else {
            self.with_member(to, |member, now| answer = member.admit(now, greeting).and(answer));
        }
        self.schedule(from, to, Duration::ZERO, Stage::Answer(answer));
        if answer.is_ok() {
            if let Some(revert) = &mut self.node(to).revert {
                revert.admitted.insert(from);
            }
            self.dial_if_down(to, from, Duration::ZERO);
        }
    }

    /// Returns the time after which a peer counts as steadily connected. Runs without membership
    /// requests send no pings, to save events. They use 2^27 s, about four years, which stands for
    /// never.
    pub(super) fn steady_after(&self) -> Duration {
        if self.has_requests() { self.plan.election * 2 } else { Duration::from_secs(1 << 27) }
    }

    /// Lets every member ping its connected peers, and schedules the next round.
    pub(super) fn ping(&mut self) {
        self.events.push(self.now + self.steady_after() / 2, Event::Pings);
        for from in (1..=self.nodes.len() as u64).map(NodeId) {
            let running = self.nodes[from.0 as usize - 1].running.iter();
            let connections = running.flat_map(|running| &running.connections);
            let peers: Vec<NodeId> = connections
                .filter(|(_, connection)| connection.state == State::Up)
                .map(|(to, _)| *to)
                .collect();
            if peers.is_empty() || self.paused(from).is_some() {
                continue;
            }
            let answered: Vec<NodeId> =
                peers.into_iter().filter(|to| self.is_ping_answered(from, *to)).collect();
            self.with_member(from, |member, now: Time| {
                for to in answered {
                    member.link(now, to, LinkEvent::Answered);
                }
            });
        }
    }

    /// Gives every packet this minimum latency, and lets the members measure it as their pings would.
    pub(super) fn set_latency(&mut self, one_way: Duration) {
        self.network.rates.delay_min = one_way;
        let machines = self.nodes.len() as u64;
        for running in self.nodes.iter_mut().filter_map(|node| node.running.as_mut()) {
            for peer in (1..=machines).map(NodeId) {
                running.member.set_round_trip(peer, one_way * 2);
            }
        }
    }

    /// Pings a peer, and returns whether it answers. Too many silent pings close the connection.
    fn is_ping_answered(&mut self, from: NodeId, to: NodeId) -> bool {
        let answers =
            !self.is_parted(from, to) && self.has_peer(to, from) && self.paused(to).is_none();
        let Some(connection) = self.connection(from, to) else { return false };
        connection.silent_pings = if answers { 0 } else { connection.silent_pings + 1 };
        if connection.silent_pings == SILENT_PINGS {
            self.schedule(from, to, Duration::ZERO, Stage::Closed);
        }
        answers
    }
}
