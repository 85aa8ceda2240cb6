//! What all protocols with a leader share, however they elect it: leases, contact with a quorum,
//! and the delivery of decisions.
//!
//! A leader proves that it still leads with a round of heartbeats that a quorum answers. A lease
//! saves the round: a quorum that answered a heartbeat supports no other replica for an election
//! timeout, so no other leader can exist for that long, minus the maximum clock drift. The clock is
//! read when the lease is used, so a leader that was paused finds its lease expired.

use std::time::Duration;

use synod_core::quorum;
use synod_core::{
    Batch, Delivery, Index, Lsn, Members, NodeId, Output, Peer as PeerStatus, Role, Status, Time,
    mutant,
};

use super::hints::GRACE_ELECTIONS;
use super::mutants::skip_one;
use super::reads::Reads;
use super::{Compacting, Leadership, Mutant, Peer, Proposals, Snapshots, Suspicions};
use crate::opening::Life;

/// A replica of a protocol with a leader.
pub(crate) trait LeaderBased: Compacting {
    /// A leader's epoch: a term, a ballot, a view.
    type Term: Copy + Ord;
    /// The identity of a leader for reads. When it changes, pending requests are sent again.
    type Leader: Copy + PartialEq;
    /// A leader's replication state for one peer.
    type Peer: Peer;

    // Access to the replica's fields and handlers, written by `leader_based!`.

    fn id(&self) -> NodeId;
    fn now(&self) -> Time;
    fn clients(&self) -> &Clients<Self::Term, Self::Leader>;
    fn clients_mut(&mut self) -> &mut Clients<Self::Term, Self::Leader>;
    /// The state of this replica as leader, if it leads.
    fn leadership(&self) -> Option<&Leadership<Self::Peer>>;
    /// The state of this replica as leader, with the snapshots that it sends to peers.
    fn leadership_mut(&mut self) -> Option<LeaderParts<'_, Self::Peer, Self::End>>;
    /// Whether this replica is a follower: neither leader nor candidate.
    fn follows(&self) -> bool;
    /// When the election timeout expires, without the extra time for slow disks.
    fn election_due(&self) -> Time;
    fn set_election_due(&mut self, due: Time);
    fn suspicions(&self) -> &Suspicions;
    fn suspicions_mut(&mut self) -> &mut Suspicions;
    fn timing(&self) -> Timing;
    /// Whether a record is durable.
    fn holds(&self, lsn: Lsn) -> bool;
    fn set_delivered(&mut self, at: Index);
    /// Whether this replica runs with that mutant.
    fn has(&self, mutant: Mutant) -> bool;
    /// Does a leader's periodic work.
    fn on_heartbeat_due(&mut self, out: &mut Output<Self>);
    /// Seeks an election, because the leader seems to be gone.
    fn on_election_due(&mut self, out: &mut Output<Self>);

    // What each protocol defines.

    fn term(&self) -> Self::Term;
    /// The known leader, which may be this replica: its ID, and its identity for reads.
    fn leader(&self) -> Option<(NodeId, Self::Leader)>;
    /// Whether a message of this term is for the leadership that this replica has now.
    fn leads_in(&self, term: Self::Term) -> bool {
        self.leadership().is_some() && term == self.term()
    }
    /// The members in force.
    fn configuration(&self) -> &Members;
    /// The members of which a quorum confirms a leader.
    fn deciders(&self) -> &Members {
        self.configuration()
    }
    /// The last position with a value.
    fn last(&self) -> Index;
    /// The decision at `at`, unless it was dropped from memory. If a term comes with it, no
    /// proposal for an earlier term can be decided after `at`.
    fn decision(&self, at: Index) -> Option<(Delivery, Option<Self::Term>)>;
    /// The position up to which this replica may act on decisions.
    fn deliverable(&self) -> Index {
        self.decided()
    }
    /// Whether this replica may ever start an election in the present configuration.
    fn may_ever_campaign(&self) -> bool;
    /// Whether this leader knows everything that was decided before its term.
    fn knows_what_is_decided(&self) -> bool;
    /// Whether no other leader can exist now, for example because of a lease, so that reads need no
    /// round.
    fn needs_no_round(&self) -> bool;
    /// Whether the log takes so much memory that new proposals must be refused.
    fn is_busy(&self) -> bool;

    /// Sends the heartbeats of a new round of reads.
    fn send_round(&mut self, out: &mut Output<Self>);
    /// Gives a batch its place in the log. Only a leader calls this.
    fn order(&mut self, batch: Batch, out: &mut Output<Self>);
    /// Checks the timers that only this protocol has. It is called at every timeout.
    fn other_timeouts(&mut self, _: &mut Output<Self>) {}

    // The shared logic.

    fn leads(&self) -> bool {
        self.leadership().is_some()
    }

    /// The incarnation in which `peer` last forwarded a batch to this leader; zero if it has
    /// forwarded none, or this replica is not the leader.
    fn life_of(&self, peer: NodeId) -> u64 {
        self.leadership()
            .and_then(|leadership| leadership.peers.get(&peer))
            .map_or(0, |peer| peer.forwarded.0)
    }

    /// Notes that a peer was heard from, and returns its state. Returns `None`, so that the message
    /// is ignored, unless this replica is the leader of the message's term.
    fn heard_in(&mut self, from: NodeId, term: Self::Term) -> Option<&mut Self::Peer> {
        if !self.leads_in(term) {
            return None;
        }
        let now = self.now();
        let (leadership, _) = self.leadership_mut()?;
        let peer = leadership.peers.get_mut(&from)?;
        peer.presence.heard = now;
        peer.presence.is_awake = true;
        Some(peer)
    }

    /// The greatest value that a quorum has reached, for confirming reads.
    fn read_quorum_reached<T: Ord + Copy + Default>(
        &self,
        value: impl Fn(NodeId) -> T,
    ) -> Option<T> {
        let members = self.deciders();
        // Until a joint configuration is committed, the outgoing voters can elect a leader alone.
        mutant!(self, ReadIgnoresOutgoing => return quorum::majority_reached(&members.voters, value));
        quorum::joint_reached(members, value)
    }

    /// Whether this leader and one follower are enough to confirm a read.
    fn is_quorum_with(&self, follower: NodeId) -> bool {
        mutant!(self, AnyAskerIsQuorum => return true);
        self.read_quorum_reached(|node| node == self.id() || node == follower) == Some(true)
    }

    /// The latest round of heartbeats that a quorum has answered. An `asker` counts without an
    /// answer, and the result then holds only for that follower's own requests.
    fn confirmed_round(&self, asker: Option<NodeId>) -> Option<u64> {
        let leadership = self.leadership()?;
        // The one member that is not among the peers is the leader, which confirms itself.
        self.read_quorum_reached(|node| match leadership.peers.get(&node) {
            Some(peer) if Some(node) != asker => peer.presence.round,
            _ => leadership.round,
        })
    }

    /// Whether this leader holds a lease: no other leader can exist now, if clocks drift by no more
    /// than `clock_drift_max`.
    fn has_lease(&self) -> bool {
        let Some(leadership) = self.leadership() else { return false };
        if leadership.lease_is_void {
            return false;
        }
        // The lease starts when the heartbeat was sent, not when it was answered: each follower's
        // timeout started at some unknown time in between.
        let now = self.now();
        let confirmed =
            |node| leadership.peers.get(&node).map_or(Some(now), |peer| peer.presence.confirmed);
        let Some(start) = quorum::joint_reached(self.deciders(), confirmed).flatten() else {
            return false;
        };
        let timing = self.timing();
        mutant!(self, LeaseByOldClock => let now = leadership.heartbeat_due - timing.heartbeat);
        now.since(start) < timing.lease()
    }

    /// Whether this leader has heard from a quorum within the last election timeout. Hints that a
    /// peer is alive count too, for a limited time.
    fn quorum_is_near(&self) -> bool {
        let Some(leadership) = self.leadership() else { return false };
        let now = self.now();
        // The leader itself was paused, so the silence of its peers means nothing yet.
        if now < leadership.excused_until {
            return true;
        }
        let timeout = self.timing().election_timeout;
        let grace = timeout * GRACE_ELECTIONS + self.suspicions().slack();
        let last_sign =
            |node| leadership.peers.get(&node).map_or(now, |peer| peer.presence.last_sign(grace));
        let contact = quorum::joint_reached(self.deciders(), last_sign);
        contact.is_none_or(|contact| now.since(contact) < timeout)
    }

    /// Delivers everything decided since the last flush.
    fn deliver(&mut self, out: &mut Output<Self>) {
        let end = self.deliverable();
        if self.delivered() < end {
            self.settle_snapshot();
        }
        mutant!(self, DeliverySkips => self.set_delivered(skip_one(self.delivered(), end)));
        while self.delivered() < end {
            let at = self.delivered().next();
            // The state machine is older than the log: a snapshot must come first.
            let Some((decision, term)) = self.decision(at) else { break };
            // Each decision may also settle the outcome of this replica's pending proposals.
            let id = self.id();
            let proposals = &mut self.clients_mut().proposals;
            if let Some(term) = term {
                proposals.outlived(term, out);
            }
            if let Delivery::Batch { batch, .. } = &decision {
                proposals.delivered(batch, id, out);
            }
            out.deliveries.push(decision);
            self.set_delivered(at);
        }
    }

    /// The status for operators, with the given role and term number. A follower that the
    /// configuration lists as a learner is reported as a learner.
    fn status_as(&self, role: Role, term: u64) -> Status {
        let members = self.configuration().clone();
        let is_learner = self.follows() && members.learners.contains(&self.id());
        let peers = self.leadership().into_iter().flat_map(|leadership| &leadership.peers);
        let peers = peers.filter(|(id, _)| members.contains(**id)).map(|(id, peer)| PeerStatus {
            id: *id,
            matched: peer.matched,
            silent: peer.presence.is_awake.then(|| self.now().since(peer.presence.heard)),
            snapshotting: peer.snapshot.is_some(),
        });
        Status {
            role: if is_learner { Role::Learner } else { role },
            leader: self.leader().map(|(leader, _)| leader),
            term,
            decided: self.decided(),
            last: self.last().max(self.decided()),
            peers: peers.collect(),
            members,
        }
    }
}

/// The state of a replica as leader, and the snapshots that it sends to peers.
pub(crate) type LeaderParts<'a, P, E> = (&'a mut Leadership<P>, &'a mut Snapshots<E>);

/// The pending requests of a replica's clients. `T` is the protocol's term, and `L` identifies a
/// leader.
#[derive(Clone, Hash)]
pub(crate) struct Clients<T, L> {
    pub(crate) proposals: Proposals<T>,
    pub(crate) reads: Reads<L>,
    pub(crate) life: Life,
    /// The number of proposals forwarded in this incarnation.
    pub(super) forwarded: u64,
}

impl<T: Copy + Ord, L: Copy + PartialEq> Clients<T, L> {
    /// Creates the state without pending requests.
    pub(crate) fn new(life: Life) -> Clients<T, L> {
        Clients { proposals: Proposals::default(), reads: Reads::default(), life, forwarded: 0 }
    }
}

/// The timing of a protocol with a leader.
#[derive(Clone, Copy)]
pub(crate) struct Timing {
    pub(crate) heartbeat: Duration,
    pub(crate) election_timeout: Duration,
    pub(crate) clock_drift_max: Duration,
}

impl Timing {
    /// The duration of a lease, from the sending of a heartbeat that a quorum has answered.
    fn lease(self) -> Duration {
        self.election_timeout.saturating_sub(self.clock_drift_max)
    }

    /// How long a proposal waits for its delivery before a follower forwards it again. After a
    /// change of leader or an installed snapshot, its outcome is reported as unknown instead.
    pub(super) fn forward_patience(self) -> Duration {
        self.election_timeout / 2
    }

    /// After this time a follower repeats a request for a read index.
    pub(super) fn read_retry(self) -> Duration {
        self.heartbeat * 2
    }

    /// After this time without an answer, a follower refuses its reads. While it hears from a
    /// leader, the answer may only be late, so it waits as long as a write does.
    pub(super) fn read_patience(self, has_leader: bool) -> Duration {
        self.election_timeout * if has_leader { 7 } else { 2 }
    }
}

/// Writes the methods of [`LeaderBased`] that only pass on a field or a call. The arguments are the
/// protocol's variants of `Part` for leader and follower, and each shared [`Mutant`] that it has.
macro_rules! leader_based {
    ($leader:ident, $follower:ident, $($rule:ident)+) => {
        fn id(&self) -> NodeId {
            self.id
        }

        fn now(&self) -> Time {
            self.now
        }

        fn clients(&self) -> &$crate::flow::Clients<Self::Term, Self::Leader> {
            &self.clients
        }

        fn clients_mut(&mut self) -> &mut $crate::flow::Clients<Self::Term, Self::Leader> {
            &mut self.clients
        }

        fn leadership(&self) -> Option<&$crate::flow::Leadership<Self::Peer>> {
            match &self.part {
                Part::$leader(leading) => Some(leading),
                _ => None,
            }
        }

        fn leadership_mut(&mut self) -> Option<$crate::flow::LeaderParts<'_, Self::Peer, Self::End>> {
            match &mut self.part {
                Part::$leader(leading) => Some((leading, &mut self.snapshots)),
                _ => None,
            }
        }

        fn follows(&self) -> bool {
            matches!(self.part, Part::$follower)
        }

        fn election_due(&self) -> Time {
            self.election_due
        }

        fn set_election_due(&mut self, due: Time) {
            self.election_due = due;
        }

        fn suspicions(&self) -> &$crate::flow::Suspicions {
            &self.suspicions
        }

        fn suspicions_mut(&mut self) -> &mut $crate::flow::Suspicions {
            &mut self.suspicions
        }

        fn timing(&self) -> $crate::flow::Timing {
            let Options { heartbeat, election_timeout, clock_drift_max, .. } = self.options;
            $crate::flow::Timing { heartbeat, election_timeout, clock_drift_max }
        }

        fn holds(&self, lsn: synod_core::Lsn) -> bool {
            self.disk.holds(lsn)
        }

        fn set_delivered(&mut self, at: Index) {
            self.delivered = at;
        }

        fn has(&self, mutant: $crate::flow::Mutant) -> bool {
            $((mutant == $crate::flow::Mutant::$rule && self.options.has(super::Mutant::$rule)))||+
        }

        fn on_heartbeat_due(&mut self, out: &mut Output<Self>) {
            self.leader_timeout(out);
        }

        fn on_election_due(&mut self, out: &mut Output<Self>) {
            self.election_timeout(out);
        }
    };
}

pub(crate) use leader_based;
