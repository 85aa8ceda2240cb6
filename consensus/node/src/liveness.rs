//! Which peers are reachable, when to replace the leader, and whether this member is isolated.
//!
//! Every member sends each peer a [`Beat`]. A peer is *unreachable* once its connection has closed
//! and cannot be opened again, or it has been silent for longer than its [`Detector`] allows. A
//! member that loses its leader says so in its beats; when a quorum has, the member with the
//! longest log starts an election, and the others follow one by one in case it fails. So one member
//! with a broken link cannot depose a leader that the others hear.
//!
//! All of this only gives [hints](Hint) to the protocol, whose own timeouts remain.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use synod_core::{Coordinator, Described, Hint, Level, NodeId, Time};

use crate::detector::Detector;
use crate::mutants::Mutant;
use crate::{Application, Beat, Detection, Envelope, Host, LinkEvent, Node, Report, Settings};

/// A member is isolated after this many heartbeats without a leader or a quorum that could elect
/// one. The others may need that long to suspect the leader, too.
const ISOLATED_HEARTBEATS: u32 = 3;

/// With a fixed timeout, a peer that returns from an outage supports an early election only after
/// this many heartbeats.
const RECONNECT_HEARTBEATS: u32 = 3;

/// A peer's outages are forgotten after this many election timeouts without one.
const OUTAGE_MEMORY: u32 = 600;

/// What this member knows of one peer.
pub(crate) struct PeerHealth {
    detector: Detector,
    expects: ExpectedSignal,
    /// The time of its last message of any kind.
    heard: Time,
    is_closed: bool,
    is_silent: bool,
    /// Its last beat, with the time of arrival.
    beat: Option<(Time, Beat)>,
    /// The last term in which it has announced that it leads, and whether it uses leases there.
    led: Option<(u64, bool)>,
    /// Since when it has been reachable; `None` while it is not.
    pub(crate) reachable_since: Option<Time>,
    /// The number of its recent outages, and when the last one began.
    pub(crate) outages: (u32, Time),
}

/// What a peer's silence is measured by.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ExpectedSignal {
    /// It has not connected yet, and may still be starting.
    Connection,
    Beats,
    /// Its release sends no beats.
    Nothing,
}

impl PeerHealth {
    fn new(now: Time) -> PeerHealth {
        PeerHealth {
            detector: Detector::default(),
            expects: ExpectedSignal::Connection,
            heard: now,
            is_closed: false,
            is_silent: false,
            beat: None,
            led: None,
            reachable_since: Some(now),
            outages: (0, now),
        }
    }

    fn is_unreachable(&self) -> bool {
        self.is_closed || self.is_silent
    }

    /// The leader's own word counts, because its flags may differ from this member's.
    fn leads_without_leases(&self, term: u64) -> bool {
        self.led == Some((term, false))
    }

    /// When this member last had contact with the peer, if it is unreachable.
    fn lost_at(&self) -> Option<Time> {
        let (_, noticed_at) = self.outages;
        if self.is_silent {
            Some(self.heard)
        } else if self.is_closed {
            Some(noticed_at)
        } else {
            None
        }
    }

    /// When the peer became reachable again, if it has had an outage.
    fn returned_at(&self) -> Option<Time> {
        let (count, _) = self.outages;
        if count == 0 { None } else { self.reachable_since }
    }

    /// When it counts as silent, unless it does already.
    fn silent_at(&self, settings: &Settings) -> Option<Time> {
        let timeout = match self.expects {
            _ if self.is_unreachable() => return None,
            ExpectedSignal::Connection => settings.request_timeout,
            ExpectedSignal::Beats => self.detector.timeout(settings),
            ExpectedSignal::Nothing => return None,
        };
        Some(self.heard + timeout)
    }
}

/// The state of failure detection.
#[derive(Default)]
pub(crate) struct Liveness {
    pub(crate) peers: BTreeMap<NodeId, PeerHealth>,
    /// This member's last beat, and when the next is due.
    pub(crate) beat: Beat,
    beat_at: Time,
    /// When to judge the peers again; [`Time::ZERO`] after an event that may change the result.
    pub(crate) check_at: Time,
    /// The last time at which the node ran.
    awake_at: Option<Time>,
    /// The last known leader of the present term, and that term.
    leader: Option<(NodeId, u64)>,
    pub(crate) suspects_leader: bool,
    /// Since when a quorum has lost the leader, and when this member last campaigned because of
    /// that.
    agreed_since: Option<Time>,
    campaigned_at: Option<Time>,
    /// When this member counts as isolated; `None` while it reaches a leader, or a quorum that
    /// could elect one.
    isolated_at: Option<Time>,
    pub(crate) is_isolated: bool,
    pub(crate) sync_time: Duration,
}

impl Liveness {
    /// Whether requests should not be sent to this leader.
    pub(crate) fn rules_out(&self, leader: NodeId) -> bool {
        self.is_isolated
            || self.suspects_leader && self.leader.is_some_and(|(suspected, _)| suspected == leader)
    }
}

impl<M: Application, H: Host<M>> Node<M, H> {
    /// Tells the node how long its disk takes for a sync at present.
    pub fn set_sync_time(&mut self, sync_time: Duration) {
        // A full disk counts as a slow one, so that leadership moves away from it.
        self.liveness.sync_time =
            if self.seen.is_log_full { self.settings.election_timeout } else { sync_time };
    }

    /// The silence after which this member suspects its leader.
    pub fn failure_timeout(&self) -> Duration {
        let leader = self.liveness.leader.and_then(|(leader, _)| self.liveness.peers.get(&leader));
        leader.map_or(self.settings.election_timeout, |leader| {
            leader.detector.timeout(&self.settings)
        })
    }

    pub(crate) fn detects_failures(&self) -> bool {
        self.replica.properties().coordinator == Coordinator::Leader && self.settings.detection != Detection::Off
            // To its peers, a member in repair is down.
            && self.replica.repair_status().is_none()
    }

    pub(crate) fn liveness_deadline(&self) -> Option<Time> {
        self.detects_failures().then_some(self.liveness.check_at)
    }

    /// Detects a pause of this member, which runs at least once in a heartbeat interval otherwise.
    pub(crate) fn note_time(&mut self, now: Time) {
        let (heartbeat, before) = (self.settings.heartbeat, self.liveness.awake_at.replace(now));
        let gap = before.map_or(Duration::ZERO, |before| now.since(before));
        if gap <= heartbeat * 3 / 2 || !self.detects_failures() {
            return;
        }
        // Part of the gap counts, so that a member that is paused again and again still notices a
        // failure.
        let paused = gap - heartbeat / 2;
        for peer in self.liveness.peers.values_mut() {
            peer.heard = now.min(peer.heard + paused);
            peer.detector.skip_gap();
        }
        self.liveness.isolated_at = self.liveness.isolated_at.map(|at| at + paused);
        self.replica.hint(now, Hint::Paused(paused));
    }

    /// A message of any kind has arrived.
    pub(crate) fn on_heard(&mut self, now: Time, from: NodeId) {
        let Some(peer) = self.liveness.peers.get_mut(&from) else { return };
        let silence = now.since(std::mem::replace(&mut peer.heard, now));
        if std::mem::take(&mut peer.is_silent) {
            self.liveness.check_at = Time::ZERO;
            if !peer.is_closed && silence < self.settings.election_timeout {
                peer.detector.on_false_suspicion(now);
                let silence_ms = silence.as_millis() as u64;
                tracing::warn!(peer = %from, silence_ms, "a suspected peer is alive; raising the failure timeout");
                self.outside.host.report(Report::FalseSuspicion);
            }
        }
    }

    pub(crate) fn on_beat(&mut self, now: Time, from: NodeId, beat: Beat) {
        let is_my_leader = self.liveness.leader.is_some_and(|(leader, _)| leader == from);
        let Some(peer) = self.liveness.peers.get_mut(&from) else { return };
        peer.expects = ExpectedSignal::Beats;
        peer.detector.on_beat(now, &self.settings);
        let leads = beat.leader == Some(from);
        if leads {
            peer.led = Some((beat.term, beat.uses_leases));
        }
        let is_news = peer.beat.as_ref().is_none_or(|(_, before)| !before.has_same_view(&beat));
        peer.beat = Some((now, beat));
        if !peer.is_closed && (leads || !is_my_leader) {
            self.replica.hint(now, Hint::Alive(from));
        }
        if is_news {
            self.liveness.check_at = Time::ZERO;
        }
    }

    pub(crate) fn on_link_event(&mut self, now: Time, id: NodeId, event: LinkEvent) {
        // A proxy may have reset the connection. A dead process refuses the next one at once.
        let is_unconfirmed = event == LinkEvent::Down && !Mutant::TrustsClosedConnections.is_on();
        // A connection may come back during a repair.
        let is_watched = self.detects_failures() || self.liveness.peers.contains_key(&id);
        if !is_watched || event == LinkEvent::Answered || is_unconfirmed {
            return;
        }
        self.note_time(now);
        self.liveness.check_at = Time::ZERO;
        let peer = self.liveness.peers.entry(id).or_insert_with(|| PeerHealth::new(now));
        peer.detector.on_reconnect();
        peer.is_closed = !matches!(event, LinkEvent::Up(_));
        if let LinkEvent::Up(level) = event {
            (peer.heard, peer.is_silent) = (now, false);
            peer.expects =
                if level >= Level::BEATS { ExpectedSignal::Beats } else { ExpectedSignal::Nothing };
        }
    }

    /// Judges the peers and the leader, and acts on the result.
    pub(crate) fn check_peers(&mut self, now: Time) {
        if self.replica.properties().coordinator == Coordinator::Majority {
            return self.judge_own_pace(now);
        }
        if self.liveness_deadline().is_none_or(|due| due > now) {
            return;
        }
        self.observe(now);
        let before = (self.liveness.suspects_leader, self.liveness.is_isolated);
        self.judge_silence(now);
        self.judge_leader(now);
        let isolated_at = self.judge_isolation(now);
        self.judge_pace(now);
        self.send_beats(now);
        let campaign_at = self.campaign_if_due(now);
        if before != (self.liveness.suspects_leader, self.liveness.is_isolated) {
            self.observe(now);
        }
        let silences =
            self.liveness.peers.values().filter_map(|peer| peer.silent_at(&self.settings));
        self.liveness.check_at =
            silences.chain(isolated_at).chain(campaign_at).fold(self.liveness.beat_at, Time::min);
    }

    fn judge_silence(&mut self, now: Time) {
        let (me, peers) = (self.id(), &mut self.liveness.peers);
        peers.retain(|id, _| self.roster.is_member(*id) || self.roster.is_connected(now, *id));
        for id in self.roster.latest().all().filter(|id| *id != me) {
            peers.entry(id).or_insert_with(|| PeerHealth::new(now));
        }
        for (id, peer) in peers {
            // The host drops the connection to a barred peer without an event, and its release may
            // send no beats.
            peer.is_closed |= self.roster.bars(*id) && !Mutant::BarredCountsAsAlive.is_on();
            peer.is_silent |= peer.silent_at(&self.settings).is_some_and(|at| at <= now);
            match (peer.is_unreachable(), peer.reachable_since) {
                (true, Some(_)) => {
                    let (count, last) = peer.outages;
                    let is_recent =
                        now.since(last) < self.settings.election_timeout * OUTAGE_MEMORY;
                    (peer.reachable_since, peer.outages) =
                        (None, (if is_recent { count + 1 } else { 1 }, now));
                    self.replica.hint(now, Hint::Unreachable(*id));
                }
                (false, None) => {
                    peer.reachable_since = Some(now);
                    self.replica.hint(now, Hint::Alive(*id));
                }
                _ => {}
            }
        }
    }

    fn judge_leader(&mut self, now: Time) {
        let (leader, term) = (self.seen.status.leader, self.seen.status.term);
        let known = leader
            .map(|leader| (leader, term))
            .or(self.liveness.leader.filter(|(_, led)| *led == term));
        let before = std::mem::replace(&mut self.liveness.leader, known);
        if before != known {
            self.liveness.agreed_since = None;
            // During a view change PBFT still names the old primary.
            self.liveness.suspects_leader &= before.unzip().0 == known.unzip().0;
        }
        let followed =
            known.and_then(|(leader, _)| Some((leader, self.liveness.peers.get(&leader)?)));
        let Some((leader, peer)) = followed else { return self.liveness.suspects_leader = false };
        let has_resigned = peer.led.is_some_and(|(led, _)| led == term)
            && peer.beat.as_ref().is_some_and(|(_, beat)| beat.leader != Some(leader));
        let is_lost = peer.is_unreachable() || has_resigned;
        if is_lost && !self.liveness.suspects_leader {
            let reason = match () {
                () if peer.is_closed => "its connection has closed",
                () if peer.is_silent => "it is silent",
                () => "it has stepped down",
            };
            tracing::warn!(%leader, term, reason, "the leader is suspected");
            self.outside.host.report(Report::LeaderSuspected);
        }
        self.liveness.suspects_leader = is_lost;

        if is_lost && peer.leads_without_leases(term) {
            self.replica.hint(now, Hint::LeaderLost { leader, term });
        }
    }

    /// A peer's last beat, unless it is too old to mean anything.
    pub(crate) fn beat_of(&self, now: Time, id: NodeId) -> Option<&Beat> {
        let (at, beat) = self.liveness.peers.get(&id)?.beat.as_ref()?;
        (now.since(*at) < self.settings.election_timeout).then_some(beat)
    }

    /// Whether messages travel both ways between this member and that one, as far as it knows.
    pub(crate) fn reaches(&self, now: Time, id: NodeId) -> bool {
        let is_unheard = |beat: &Beat| {
            self.replica.properties().peers_are_honest && beat.unreachable.contains(&self.id())
        };
        !self.liveness.peers.get(&id).is_some_and(PeerHealth::is_unreachable)
            && !self.beat_of(now, id).is_some_and(is_unheard)
    }

    /// Whether this member and the voters that pass `test` are a quorum.
    pub(crate) fn is_quorum(&self, test: impl Fn(NodeId) -> bool) -> bool {
        let members = self.roster.latest();
        let has_quorum = |voters: &BTreeSet<NodeId>| {
            let count = voters.iter().filter(|id| **id == self.id() || test(**id)).count();
            count + self.replica.properties().losses_max(voters.len()) >= voters.len()
        };
        has_quorum(&members.voters) && has_quorum(&members.outgoing)
    }

    /// Returns when this member will be isolated, if nothing changes.
    fn judge_isolation(&mut self, now: Time) -> Option<Time> {
        let me = self.id();
        let leader = self
            .seen
            .status
            .leader
            .filter(|leader| *leader != me && !self.liveness.suspects_leader);
        // A peer that follows an unreachable leader will not help to elect another.
        let can_help = |id| {
            let its_leader = self.beat_of(now, id).and_then(|beat| beat.leader);
            self.reaches(now, id) && its_leader.is_none_or(|leader| self.reaches(now, leader))
        };
        let is_connected = leader.is_some_and(|leader| self.reaches(now, leader))
            || self.is_quorum(can_help)
            || self.replica.protocol().decides_alone()
            || !self.roster.latest().contains(me);
        let isolated_at = match self.liveness.isolated_at {
            _ if is_connected => None,
            Some(at) => Some(at),
            None => Some(now + self.isolation_delay(now)),
        };
        self.liveness.isolated_at = isolated_at;
        let is_isolated = isolated_at.is_some_and(|at| at <= now);
        match (std::mem::replace(&mut self.liveness.is_isolated, is_isolated), is_isolated) {
            (false, true) => tracing::warn!(
                "this member reaches neither a leader nor a quorum; refusing writes and linearizable reads"
            ),
            (true, false) => tracing::info!("this member is no longer isolated"),
            _ => {}
        }
        isolated_at.filter(|_| !is_isolated)
    }

    /// How long this member, which has just lost its leader and its quorum, waits before it counts
    /// as isolated.
    fn isolation_delay(&self, now: Time) -> Duration {
        let delay = self.settings.heartbeat * ISOLATED_HEARTBEATS;
        if self.settings.detection != Detection::Fixed {
            return delay;
        }
        // The operator has said how long an outage may last before clients notice it. A silent peer
        // has used that time up already, but a closed connection is known at once.
        let mut outage_began = Time::ZERO;
        for (id, peer) in &self.liveness.peers {
            if !self.reaches(now, *id) {
                outage_began = outage_began.max(peer.lost_at().unwrap_or(now));
            }
        }
        delay + self.settings.election_timeout.saturating_sub(now.since(outage_began))
    }

    /// Sends a beat if one is due, or if this member's view has changed.
    fn send_beats(&mut self, now: Time) {
        let Liveness { peers, suspects_leader, is_isolated, .. } = &self.liveness;
        let beat = Beat {
            term: self.seen.status.term,
            leader: self
                .seen
                .status
                .leader
                .filter(|_| !(*suspects_leader || *is_isolated && self.leads())),
            uses_leases: self.replica.protocol().uses_leases(),
            last: self.seen.last,
            priority: self.settings.leader_priority,
            sync_time: self.disk_delay(now),
            unreachable: peers
                .iter()
                .filter(|(_, peer)| peer.is_unreachable())
                .map(|(id, _)| *id)
                .collect(),
        };
        let is_due = now >= self.liveness.beat_at;
        if !is_due && beat.has_same_view(&self.liveness.beat) {
            return;
        }
        for id in peers.keys().filter(|id| self.roster.level_of(**id) >= Some(Level::BEATS)) {
            self.outside.host.post(*id, Envelope::Beat(beat.clone()));
        }
        self.liveness.beat = beat;
        if is_due {
            self.liveness.beat_at = now + self.settings.heartbeat;
            self.place_leader(now);
        }
    }

    /// Starts an election if a quorum has lost the leader and it is this member's turn; returns the
    /// next turn.
    fn campaign_if_due(&mut self, now: Time) -> Option<Time> {
        let (me, heartbeat) = (self.id(), self.settings.heartbeat);
        let (leader, term) = self.liveness.leader?;
        let lost =
            self.liveness.peers.get(&leader).filter(|peer| peer.leads_without_leases(term))?;
        // A leader that has stepped down may have asked a successor, which must not get a rival.
        let head_start = if lost.is_unreachable() { Duration::ZERO } else { heartbeat };
        // Where peers may lie, one member's view change draws no other along. A peer that saw the
        // quorum first must keep counting after it has left this view, or the rest would never see
        // a quorum and would stay in the view forever.
        let counts_later_terms = !self.replica.properties().peers_are_honest
            && !Mutant::OverlooksEarlyViewChange.is_on();
        let is_leaderless = |beat: &&Beat| {
            beat.leader.is_none() && (beat.term == term || (counts_later_terms && beat.term > term))
        };
        let agreeing = |id| self.beat_of(now, id).filter(is_leaderless).filter(|_| id != leader);
        if !self.liveness.suspects_leader || !self.is_quorum(|id| agreeing(id).is_some()) {
            self.liveness.agreed_since = None;
            return None;
        }
        let rank = |id, beat: &Beat| (beat.last, beat.priority, Reverse(id));
        let wait_for = |id| match agreeing(id) {
            // Where peers may lie, every member asks for the view change itself.
            _ if id == me
                || id == leader
                || !self.reaches(now, id)
                || !self.replica.properties().peers_are_honest =>
            {
                Duration::ZERO
            }
            Some(beat) if rank(id, beat) > rank(me, &self.liveness.beat) => {
                heartbeat / 2 + self.pace.told.quorum * 2
            }
            Some(_) => Duration::ZERO,
            // It is a candidate, whose requests leave once its own vote is on its disk.
            None if self.beat_of(now, id).is_some_and(|beat| beat.term > term) => {
                heartbeat / 2 + self.pace.told.quorum * 2
            }
            None => heartbeat / 10,
        };
        let wait: Duration = self.roster.latest().voters.iter().copied().map(wait_for).sum();
        let supporters = self.liveness.peers.iter().filter(|(id, _)| agreeing(**id).is_some());
        let last_return = supporters.filter_map(|(_, peer)| peer.returned_at()).max();
        let since = *self.liveness.agreed_since.get_or_insert(now);
        let again = self.liveness.campaigned_at.filter(|at| *at >= since).map(|at| at + heartbeat);
        let mut due = again.unwrap_or(since + head_start + wait);
        if let Some(returned_at) = last_return
            && self.settings.detection == Detection::Fixed
        {
            // After an outage between all members, the connections return one by one, and the
            // leader's may be the last.
            due = due.max(returned_at + heartbeat * RECONNECT_HEARTBEATS);
        }
        if due > now {
            return Some(due);
        }
        self.liveness.campaigned_at = Some(now);
        self.replica.hint(now, Hint::Campaign { term });
        Some(now + heartbeat)
    }
}
