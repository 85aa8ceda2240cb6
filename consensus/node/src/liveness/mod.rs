//! Which peers are reachable, when to replace the leader, and whether this member is isolated.
//!
//! A protocol notices a dead leader only by its election timeout, and a client of a member that is
//! cut off waits for its request timeout. This part shortens both waits.
//!
//! Every member sends each peer a [`Beat`]. A peer is *unreachable* once its connection has closed
//! and cannot be opened again, or it has been silent for longer than its `detector` allows. A
//! member that loses its leader says so in its beats.
//!
//! | failure | prevented by |
//! |---|---|
//! | one member with a broken link deposes a leader that the others hear | `election`: a quorum must have lost the leader |
//! | all followers campaign at once, and split the vote | `election`: they take turns |
//! | a member that was paused suspects all its peers | [`Liveness::note_time`] |
//! | clients wait at a member that cannot serve them | `isolation`: it refuses them at once |
//!
//! All of this only gives [hints](Hint) to the protocol, whose own timeouts remain.
//!
//! When a check is due, the node calls `judge_peers`, `judge_isolation`, `send_beats`,
//! `campaign_if_due` and `schedule_check`, in this order. They are separate calls because hints may
//! change what the protocol answers in the next step.

mod detector;
mod election;
mod isolation;
mod peer;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::time::Duration;

use synod_core::{Coordinator, Hint, Index, NodeId, Time, mutant};

use self::election::EarlyElection;
use self::peer::PeerHealth;
use crate::effects::{Effect, Effects};
use crate::mutants::Mutant;
use crate::view::View;
use crate::{Beat, Detection, LinkEvent, Report, Settings};

/// A leader, and the term in which it leads.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Leadership {
    leader: NodeId,
    term: u64,
}

/// The state of failure detection.
#[derive(Default)]
pub(crate) struct Liveness {
    peers: BTreeMap<NodeId, PeerHealth>,
    /// The last beat that this member has sent.
    own_beat: Beat,
    /// When the next regular beat is due.
    beat_at: Time,
    /// When to judge the peers again; [`Time::ZERO`] after an event that may change the result.
    check_at: Time,
    /// The last time at which the node ran.
    awake_at: Option<Time>,
    /// The last known leader of the present term, even if the protocol has given up on it.
    leadership: Option<Leadership>,
    suspects_leader: bool,
    election: EarlyElection,
    /// When this member counts as isolated; `None` while it reaches a leader, or a quorum that
    /// could elect one.
    isolated_at: Option<Time>,
    is_isolated: bool,
}

/// Whether this member sends beats and judges its peers. A member in repair does not: its peers are
/// to treat it as down.
pub(crate) fn detects_failures(view: &View) -> bool {
    view.protocol.coordinator == Coordinator::Leader
        && view.settings.detection != Detection::Off
        && !view.replica.is_repairing()
}

/// What other parts may ask.
impl Liveness {
    /// Whether this member reaches neither a leader nor a quorum that could elect one.
    pub(crate) fn is_isolated(&self) -> bool {
        self.is_isolated
    }

    /// Whether the last known leader is unreachable, or has stepped down.
    pub(crate) fn suspects_leader(&self) -> bool {
        self.suspects_leader
    }

    /// Whether requests should not be sent to this leader.
    pub(crate) fn rules_out(&self, leader: NodeId) -> bool {
        let is_suspected = self.suspects_leader && self.leader() == Some(leader);
        self.is_isolated || is_suspected
    }

    /// The silence after which this member suspects its leader.
    pub(crate) fn failure_timeout(&self, settings: &Settings) -> Duration {
        let leader = self.leader().and_then(|leader| self.peers.get(&leader));
        leader.map_or(settings.election_timeout, |leader| leader.failure_timeout(settings))
    }

    pub(crate) fn own_beat(&self) -> &Beat {
        &self.own_beat
    }

    /// A peer's last beat, unless it is too old to mean anything.
    pub(crate) fn beat_of(&self, view: &View, id: NodeId) -> Option<&Beat> {
        self.peers.get(&id)?.recent_beat(view)
    }

    /// The index up to which every other member has the log. A leader knows that exactly. A
    /// follower, which may become the leader, uses each peer's last beat however old it is, because
    /// an absent peer will continue from there.
    pub(crate) fn replicated(&self, view: &View) -> Index {
        let held_by = |id: NodeId| {
            if view.leads() {
                let follower = view.followers.iter().find(|follower| follower.id == id);
                return follower.map_or(Index::ZERO, |follower| follower.matched);
            }
            let beat = self.peers.get(&id).and_then(PeerHealth::last_beat);
            beat.map_or(Index::ZERO, |beat| Index(beat.last))
        };
        let peers = view.roster.latest().all().filter(|id| *id != view.me);
        peers.map(held_by).fold(Index(view.last_index), Index::min)
    }

    /// The number of a peer's recent outages; zero for an unknown peer.
    pub(crate) fn outages_of(&self, id: NodeId) -> u32 {
        self.peers.get(&id).map_or(0, PeerHealth::outages)
    }

    /// Whether messages travel both ways between this member and `id`, as far as it knows. True for
    /// this member itself, and for a peer that has not been judged yet.
    pub(crate) fn reaches(&self, view: &View, id: NodeId) -> bool {
        let Some(peer) = self.peers.get(&id) else { return true };
        // Only the peer knows whether this member's messages arrive, and a liar is not believed.
        let misses_me = view.protocol.peers_are_honest
            && peer.recent_beat(view).is_some_and(|beat| beat.unreachable.contains(&view.me));
        !peer.is_unreachable() && !misses_me
    }

    /// Whether the peer's host has refused a connection, which this member has therefore heard. An
    /// attempt that times out comes after a silence.
    pub(crate) fn is_refused_by(&self, id: NodeId) -> bool {
        self.peers.get(&id).is_some_and(|peer| peer.is_closed() && !peer.is_silent())
    }

    /// The hint that lets this member campaign although it hears its leader. There is none if the
    /// leader may have a lease.
    pub(crate) fn hint_to_depose(&self) -> Option<Hint> {
        let Leadership { leader, term } = self.leadership?;
        let has_no_lease = self.peers.get(&leader)?.leads_without_leases(term);
        has_no_lease.then_some(Hint::LeaderLost { leader, term })
    }

    /// When the next check is due.
    pub(crate) fn deadline(&self, view: &View) -> Option<Time> {
        detects_failures(view).then_some(self.check_at)
    }

    fn leader(&self) -> Option<NodeId> {
        self.leadership.map(|known| known.leader)
    }
}

/// Inputs, and the steps of a check.
impl Liveness {
    /// Makes a check due in the next flush.
    pub(crate) fn check_soon(&mut self) {
        self.check_at = Time::ZERO;
    }

    /// Detects a pause of this member, which otherwise runs at least once in a heartbeat interval.
    /// A paused member hears nothing, so the pause must not count as its peers' silence.
    pub(crate) fn note_time(&mut self, view: &View, out: &mut Effects) {
        let heartbeat = view.settings.heartbeat;
        let gap = self.awake_at.map_or(Duration::ZERO, |before| view.now.since(before));
        self.awake_at = Some(view.now);
        if gap <= heartbeat * 3 / 2 || !detects_failures(view) {
            return;
        }
        // Part of the gap still counts as silence, so that a member that is paused again and again
        // notices a failure in the end.
        let paused = gap - heartbeat / 2;
        for peer in self.peers.values_mut() {
            peer.excuse_silence(view.now, paused);
        }
        self.isolated_at = self.isolated_at.map(|at| at + paused);
        out.push(Effect::Hint(Hint::Paused(paused)));
    }

    /// Notes a message of a peer as a sign of life.
    pub(crate) fn on_heard(&mut self, view: &View, from: NodeId, out: &mut Effects) {
        let Some(peer) = self.peers.get_mut(&from) else { return };
        let was_silent = peer.is_silent();
        peer.on_heard(view, out);
        if was_silent {
            self.check_soon();
        }
    }

    /// Stores a peer's beat, and makes a check due if the peer's view has changed.
    pub(crate) fn on_beat(&mut self, view: &View, from: NodeId, beat: Beat, out: &mut Effects) {
        let is_resigned_leader = self.leader() == Some(from) && beat.leader != Some(from);
        let Some(peer) = self.peers.get_mut(&from) else { return };
        let is_news = peer.last_beat().is_none_or(|before| !before.has_same_view(&beat));
        peer.on_beat(view, beat);
        // The hint would make the protocol keep waiting for a leader that has stepped down.
        if !peer.is_closed() && !is_resigned_leader {
            out.push(Effect::Hint(Hint::Alive(from)));
        }
        if is_news {
            self.check_soon();
        }
    }

    /// Processes a change of this member's connection to a peer.
    pub(crate) fn on_link(&mut self, view: &View, id: NodeId, event: LinkEvent, out: &mut Effects) {
        // A closed connection alone proves nothing, because a proxy may have reset it. A dead
        // process refuses the next attempt at once, which is reported as `Gone`.
        let is_unconfirmed = event == LinkEvent::Down;
        mutant!(TrustsClosedConnections => let is_unconfirmed = false);
        // A connection may come back during a repair, and must not count as closed afterwards.
        let is_watched = detects_failures(view) || self.peers.contains_key(&id);
        if !is_watched || event == LinkEvent::Answered || is_unconfirmed {
            return;
        }
        self.note_time(view, out);
        self.check_soon();
        let peer = self.peers.entry(id).or_insert_with(|| PeerHealth::new(id, view.now));
        peer.on_link(view.now, event);
    }

    /// Decides which peers are unreachable, and whether the leader is lost.
    pub(crate) fn judge_peers(&mut self, view: &View, out: &mut Effects) {
        self.peers.retain(|id, _| view.roster.is_member(*id) || view.is_connected(*id));
        for id in view.roster.latest().all().filter(|id| *id != view.me) {
            self.peers.entry(id).or_insert_with(|| PeerHealth::new(id, view.now));
        }
        for peer in self.peers.values_mut() {
            peer.judge(view, out);
        }
        self.track_leader(view);
        self.judge_leader(out);
    }

    /// Takes the leader from the status, and keeps it until the term ends.
    fn track_leader(&mut self, view: &View) {
        let term = view.status.term;
        let leadership = match view.status.leader {
            Some(leader) => Some(Leadership { leader, term }),
            None => self.leadership.filter(|known| known.term == term),
        };
        if leadership != self.leadership {
            self.election.cancel();
        }
        // A new term alone does not end a suspicion: during a view change PBFT still names the old
        // primary.
        if leadership.map(|known| known.leader) != self.leader() {
            self.suspects_leader = false;
        }
        self.leadership = leadership;
    }

    /// Suspects a leader that is unreachable, or has stepped down.
    fn judge_leader(&mut self, out: &mut Effects) {
        let was_suspected = std::mem::take(&mut self.suspects_leader);
        let Some(Leadership { leader, term }) = self.leadership else { return };
        let Some(peer) = self.peers.get(&leader) else { return };
        let reason = if peer.is_closed() {
            "its connection has closed"
        } else if peer.is_silent() {
            "it is silent"
        } else if peer.has_resigned(term) {
            "it has stepped down"
        } else {
            return;
        };
        self.suspects_leader = true;
        if !was_suspected {
            tracing::warn!(%leader, term, reason, "the leader is suspected");
            out.push(Effect::Report(Report::LeaderSuspected));
        }
        // A leader with a lease serves reads alone until the lease ends. An earlier successor would
        // make those reads stale.
        if peer.leads_without_leases(term) {
            out.push(Effect::Hint(Hint::LeaderLost { leader, term }));
        }
    }

    /// Whether the heartbeat interval since the last regular beat is over.
    pub(crate) fn is_beat_due(&self, now: Time) -> bool {
        now >= self.beat_at
    }

    /// Sends a beat if one is due, or if this member's opinion of the leader or a peer has changed.
    pub(crate) fn send_beats(&mut self, view: &View, out: &mut Effects) {
        // An isolated leader stops naming itself, so that peers that still hear it replace it.
        let is_isolated_leader = self.is_isolated && view.leads();
        let has_no_leader = self.suspects_leader || is_isolated_leader;
        let unreachable = self.peers.iter().filter(|(_, peer)| peer.is_unreachable());
        let beat = Beat {
            term: view.status.term,
            leader: if has_no_leader { None } else { view.status.leader },
            uses_leases: view.replica.uses_leases(),
            last: view.last_index,
            priority: view.leader_priority(),
            sync_time: view.disk.announced_delay(view.now, view.settings),
            unreachable: unreachable.map(|(id, _)| *id).collect(),
        };
        if self.is_beat_due(view.now) {
            self.beat_at = view.now + view.settings.heartbeat;
        } else if beat.has_same_view(&self.own_beat) {
            return;
        }
        for id in self.peers.keys().filter(|id| view.roster.has_met(**id)) {
            out.push(Effect::SendBeat(*id, beat.clone()));
        }
        self.own_beat = beat;
    }

    /// Ends a check: the next one is due when time alone can change a result.
    pub(crate) fn schedule_check(&mut self, settings: &Settings) {
        let silences = self.peers.values().filter_map(|peer| peer.silent_at(settings));
        let isolation = if self.is_isolated { None } else { self.isolated_at };
        self.check_at = silences
            .chain(isolation)
            .chain(self.election.next_turn())
            .fold(self.beat_at, Time::min);
    }
}
