//! Hints of the failure detector, which end a follower's wait for its leader early or extend it.
//!
//! A follower refuses votes for an election timeout after each message of its leader. Without
//! leases that only prevents needless elections, so a hint may end it. With leases it is a promise
//! that reads rely on, and hints are ignored.

use std::collections::BTreeSet;
use std::time::Duration;

use synod_core::{Hint, NodeId, Output, Pace, Time};

use super::{LeaderBased, Rule};

/// A peer that is alive counts as heard for this many election timeouts after its last protocol
/// message. Beyond that, the connection for protocol messages is probably broken.
pub(super) const GRACE_ELECTIONS: u32 = 2;

/// The suspicions of one replica.
#[derive(Clone, Default, Hash)]
pub(crate) struct Suspicions {
    unreachable: BTreeSet<NodeId>,
    /// The lost leader, and its term.
    leader: Option<(NodeId, u64)>,
    pace: Pace,
    /// The last term without an election in progress.
    settled_term: Option<u64>,
}

impl Suspicions {
    /// What slow disks add to a request and its answer: on each side a sync, after the one in
    /// progress.
    pub(crate) fn slack(&self) -> Duration {
        self.pace.quorum * 4
    }

    /// How long this replica's disk may be stuck until the others would do better without it.
    pub(crate) fn disk_patience(&self, stuck_after: Duration) -> Duration {
        stuck_after.saturating_add(self.pace.others.saturating_mul(2))
    }

    pub(crate) fn is_unreachable(&self, peer: NodeId) -> bool {
        self.unreachable.contains(&peer)
    }

    /// Whether this peer is not expected to vote: a leader that has stepped down may have a stuck
    /// disk.
    pub(crate) fn rules_out(&self, peer: NodeId) -> bool {
        self.is_unreachable(peer) || self.leader.is_some_and(|(leader, _)| leader == peer)
    }

    /// Whether the last leader that this replica followed is lost.
    pub(crate) fn has_lost_leader(&self) -> bool {
        self.leader.is_some()
    }

    /// This replica follows this leader. A late message of the lost one proves nothing.
    pub(crate) fn follow(&mut self, leader: NodeId, term: u64) {
        self.leader.take_if(|lost| *lost != (leader, term));
        self.settled_term = Some(term);
    }
}

/// A replica that uses hints.
pub(crate) trait TakesHints: LeaderBased {
    /// The term as in its status.
    fn term_number(&self) -> u64;
    /// Whether its options or its view rely on leases.
    fn has_leases(&self) -> bool;
    /// The time of the last protocol message from a leader.
    fn leader_heard_at(&self) -> Option<Time>;
    /// Whether an election is in progress that another attempt would disturb.
    fn is_electing(&self) -> bool;
    /// The disks have become faster or slower.
    fn on_pace(&mut self) {}

    /// When to start an election. One that is in progress gets the time that the voters' disks
    /// need.
    fn campaign_due(&self) -> Time {
        let suspicions = self.suspicions();
        let has_begun =
            self.leader().is_none() && suspicions.settled_term < Some(self.term_number());
        let is_in_progress = has_begun || suspicions.has_lost_leader() || self.is_electing();
        self.election_due() + if is_in_progress { suspicions.slack() } else { Duration::ZERO }
    }

    /// Whether followers must wait out the election timeout.
    fn waits_out_leases(&self) -> bool {
        self.has_leases() && !self.leaves_out(Rule::HintEndsLease)
    }

    fn on_hint(&mut self, hint: Hint, out: &mut Output<Self>) {
        let (now, timeout) = (self.now(), self.timing().election_timeout);
        match hint {
            Hint::Alive(peer) => self.on_alive(peer),
            Hint::Unreachable(peer) => _ = self.suspicions_mut().unreachable.insert(peer),
            Hint::LeaderLost { leader, term } => {
                if term == self.term_number() && !self.leads() && !self.waits_out_leases() {
                    self.suspicions_mut().leader = Some((leader, term));
                }
            }
            Hint::Campaign { term } => {
                let is_lost = self.suspicions_mut().leader.is_some_and(|(_, lost)| lost == term);
                if is_lost && term == self.term_number() && !self.leads() && !self.is_electing() {
                    self.on_election_due(out);
                }
            }
            Hint::Pace(pace) => {
                let term = self.term_number();
                self.suspicions_mut().settled_term.get_or_insert(term);
                self.suspicions_mut().pace = pace;
                self.on_pace();
            }
            Hint::Paused(duration) => {
                let excused = duration.min(timeout);
                // A deadline that passed during the pause waits for the messages that arrived
                // meanwhile.
                self.set_election_due(
                    (self.election_due() + duration).min(self.election_due().max(now + excused)),
                );
                if let Some((leadership, _)) = self.leadership_mut() {
                    leadership.excused_until = now + excused;
                }
            }
        }
    }

    fn on_alive(&mut self, peer: NodeId) {
        let (now, timeout) = (self.now(), self.timing().election_timeout);
        let suspicions = self.suspicions_mut();
        suspicions.unreachable.remove(&peer);
        suspicions.leader.take_if(|(leader, _)| *leader == peer);
        if let Some((leadership, _)) = self.leadership_mut() {
            if let Some(peer) = leadership.peers.get_mut(&peer) {
                peer.presence.alive = now;
            }
        } else if self.leader().is_some_and(|(leader, _)| leader == peer)
            && self.leader_heard_at().is_some_and(|heard| {
                now.since(heard) < timeout * GRACE_ELECTIONS + self.suspicions().slack()
            })
        {
            self.set_election_due(self.election_due().max(now + timeout));
        }
    }
}
