//! Hints of the failure detector, which end a follower's wait for its leader early or extend it.
//!
//! A follower refuses votes for an election timeout after each message of its leader. Without
//! leases that only prevents needless elections, so a hint may end it. With leases it is a promise
//! that reads rely on, and hints are ignored.

use std::collections::BTreeSet;
use std::time::Duration;

use synod_core::{Hint, NodeId, Output, Pace, Time, mutant};

use super::{LeaderBased, Mutant};

/// A hint that a peer is alive counts as a message from that peer, but only for this many election
/// timeouts after its last protocol message. Beyond that, the connection for protocol messages is
/// probably broken.
pub(super) const GRACE_ELECTIONS: u32 = 2;

/// What the failure detector has reported to one replica. It may be wrong, so it affects only the
/// timing of elections, never the votes that a winner needs.
#[derive(Clone, Default, Hash)]
pub(crate) struct Suspicions {
    unreachable: BTreeSet<NodeId>,
    /// The leader that was reported as lost, and its term.
    leader: Option<(NodeId, u64)>,
    /// The delay that slow disks or links currently add to a step that needs a quorum.
    pace: Pace,
    /// The last term in which this replica followed a leader, or else its term at the first `Pace`
    /// hint. A later term without a leader means that an election is in progress.
    settled_term: Option<u64>,
}

impl Suspicions {
    /// The time that slow disks add to a request and its reply; zero on a healthy cluster. It is
    /// four syncs: each side finishes the sync in progress, and then needs another.
    pub(crate) fn slack(&self) -> Duration {
        self.pace.quorum * 4
    }

    /// How long this replica's disk may be stuck until the others would do better without it. The
    /// slower the others' disks are, the longer that is. It is unlimited if the others have no
    /// quorum.
    pub(crate) fn disk_patience(&self, stuck_after: Duration) -> Duration {
        stuck_after.saturating_add(self.pace.others.saturating_mul(2))
    }

    pub(crate) fn is_unreachable(&self, peer: NodeId) -> bool {
        self.unreachable.contains(&peer)
    }

    /// Whether this peer is not expected to vote. That includes a lost leader that is still
    /// reachable, because it may have stepped down with a stuck disk.
    pub(crate) fn rules_out(&self, peer: NodeId) -> bool {
        self.is_unreachable(peer) || self.leader.is_some_and(|(leader, _)| leader == peer)
    }

    /// Whether the last leader that this replica followed is lost.
    pub(crate) fn has_lost_leader(&self) -> bool {
        self.leader.is_some()
    }

    /// Notes a message from the leader of `term`.
    pub(crate) fn follow(&mut self, leader: NodeId, term: u64) {
        // Only a new leader ends the suspicion. A message of the lost one may just be late.
        if self.leader != Some((leader, term)) {
            self.leader = None;
        }
        self.settled_term = Some(term);
    }
}

/// A replica that uses hints.
pub(crate) trait TakesHints: LeaderBased {
    /// The number by which hints and the status name the current term.
    fn term_number(&self) -> u64;
    /// Whether the replica relies on leases: for reads, or for the writes of asynchronous
    /// primary-backup.
    fn has_leases(&self) -> bool;
    /// The time of the last protocol message from a leader. A restart may count as such a message.
    fn leader_heard_at(&self) -> Option<Time>;
    /// Whether an election is in progress that another attempt would disturb.
    fn is_electing(&self) -> bool;
    /// Adjusts timers after the disks have become faster or slower.
    fn on_pace(&mut self) {}

    /// When to start an election. An election in progress gets extra time for the voters' disks:
    /// otherwise each attempt would be cut short by the next.
    fn campaign_due(&self) -> Time {
        let suspicions = self.suspicions();
        let has_begun =
            self.leader().is_none() && suspicions.settled_term < Some(self.term_number());
        let is_in_progress = has_begun || suspicions.has_lost_leader() || self.is_electing();
        self.election_due() + if is_in_progress { suspicions.slack() } else { Duration::ZERO }
    }

    /// Whether followers must wait out the election timeout, whatever the hints say. A leader that
    /// only seems lost may still serve reads by its lease, and would miss a new leader's writes.
    fn waits_out_leases(&self) -> bool {
        mutant!(self, HintEndsLease => return false);
        self.has_leases()
    }

    /// Acts on a hint. A hint that names a term other than the current term is out of date.
    fn on_hint(&mut self, hint: Hint, out: &mut Output<Self>) {
        match hint {
            Hint::Alive(peer) => self.on_alive(peer),
            Hint::Unreachable(peer) => {
                self.suspicions_mut().unreachable.insert(peer);
            }
            Hint::LeaderLost { leader, term } => {
                if term == self.term_number() && !self.leads() && !self.waits_out_leases() {
                    self.suspicions_mut().leader = Some((leader, term));
                }
            }
            Hint::Campaign { term } => {
                // This needs an accepted `LeaderLost`, so it cannot cut a lease short either.
                let is_lost = self.suspicions().leader.is_some_and(|(_, lost)| lost == term);
                if is_lost && term == self.term_number() && !self.leads() && !self.is_electing() {
                    self.on_election_due(out);
                }
            }
            Hint::Pace(pace) => {
                // A replica that has just started knows no leader, but that does not mean that an
                // election is in progress.
                let term = self.term_number();
                self.suspicions_mut().settled_term.get_or_insert(term);
                self.suspicions_mut().pace = pace;
                self.on_pace();
            }
            Hint::Paused(duration) => self.on_paused(duration),
        }
    }

    /// Extends the timeouts after this replica did not run for `duration`, so that it reads the
    /// messages that arrived meanwhile before it suspects anybody.
    fn on_paused(&mut self, duration: Duration) {
        let excused_until = self.now() + duration.min(self.timing().election_timeout);
        let due = self.election_due();
        // The deadline never moves back, and moves forward by no more than the pause.
        self.set_election_due(excused_until.clamp(due, due + duration));
        if let Some((leadership, _)) = self.leadership_mut() {
            leadership.excused_until = excused_until;
        }
    }

    /// Clears the suspicions against a peer whose process runs, and waits longer for its messages.
    fn on_alive(&mut self, peer: NodeId) {
        let now = self.now();
        let suspicions = self.suspicions_mut();
        suspicions.unreachable.remove(&peer);
        suspicions.leader.take_if(|(leader, _)| *leader == peer);
        if let Some((leadership, _)) = self.leadership_mut() {
            if let Some(peer) = leadership.peers.get_mut(&peer) {
                peer.presence.alive = now;
            }
            return;
        }
        if self.leader().is_none_or(|(leader, _)| leader != peer) {
            return;
        }
        // Do not depose a leader whose messages are only delayed. But a leader that runs and never
        // gets a message through must be replaced in the end.
        let timeout = self.timing().election_timeout;
        let grace = timeout * GRACE_ELECTIONS + self.suspicions().slack();
        if self.leader_heard_at().is_some_and(|heard| now.since(heard) < grace) {
            self.set_election_due(self.election_due().max(now + timeout));
        }
    }
}
