//! Raft as a protocol with a leader: what [`crate::flow`] asks of it, for linearizable reads
//! without log entries (section 8; thesis 6.4), proposals, snapshots (section 7) and transfers of
//! leadership (thesis 3.10).
//!
//! A read must see everything committed before it began. The leader knows the commit index once it
//! has committed an entry of its own term. A round of heartbeats that a quorum answers, or a lease,
//! confirms that it still *is* the leader. A follower asks its leader for the index, and serves the
//! read itself. Its request counts as its answer to the round (`flow::clients`).

use synod_core::{Batch, Delivery, Index, Members, NodeId, Output, Time, mutant};

use super::compaction::SnapshotBoundary;
use super::message::Body;
use super::{Message, Mutant, Options, Part, Raft, Term};
use crate::flow::{
    Compacting as _, InstallsSnapshots, LeaderBased, Progress, Recipients, Requests, TakesHints,
    TransfersLeadership, leader_based, request_messages,
};

impl LeaderBased for Raft {
    type Term = Term;
    type Leader = NodeId;
    type Peer = Progress;

    leader_based!(
        Leader,
        Follower,
        LeaseByOldClock LeaseSurvivesTransfer DeliverySkips HintEndsLease ForwardTwice
        ReadJoinsSentRequest AsksEveryMember AnyAskerIsQuorum RequestConfirmsAllReads
        ReadIgnoresOutgoing
    );

    fn term(&self) -> Term {
        self.term
    }

    /// The leader's ID also serves as its identity for reads.
    fn leader(&self) -> Option<(NodeId, NodeId)> {
        self.leader.map(|leader| (leader, leader))
    }

    fn configuration(&self) -> &Members {
        self.log.members()
    }

    fn deciders(&self) -> &Members {
        self.granted.as_ref().unwrap_or(self.log.members())
    }

    fn last(&self) -> Index {
        self.log.last().index
    }

    /// Terms never decrease along a log, so each entry proves that none of an earlier term follows.
    fn decision(&self, at: Index) -> Option<(Delivery, Option<Term>)> {
        self.log.entry(at).map(|entry| (entry.body.decided(at), Some(entry.term)))
    }

    /// A candidate needs an intact state, and must be a voter. A voter whose removal is not
    /// committed yet still qualifies: it may have the only log that can win, and must then lead
    /// until the change is committed (thesis 4.2.2).
    fn may_ever_campaign(&self) -> bool {
        let mut configurations = self.log.configurations().since(self.commit);
        configurations.any(|members| members.is_voter(self.id)) && !self.lacks_snapshot()
    }

    /// A new leader has every committed entry, but its commit index may lag until it commits an
    /// entry of its own term. A read at that index could miss an acknowledged write (section 8).
    fn knows_what_is_decided(&self) -> bool {
        let Part::Leader(leading) = &self.part else { return false };
        mutant!(self, ReadTooEarly => return true);
        self.commit >= leading.begins_at
    }

    fn needs_no_round(&self) -> bool {
        self.options.lease_reads && self.has_lease()
    }

    fn is_busy(&self) -> bool {
        self.log.bytes() >= self.snapshots.busy_bytes(self.options.backlog_bytes_max)
    }

    fn send_round(&mut self, out: &mut Output<Self>) {
        self.send_heartbeats(Recipients::Voters, out);
    }

    fn order(&mut self, batch: Batch, out: &mut Output<Self>) {
        self.append_own(Body::Batch(batch), out);
    }
}

impl TakesHints for Raft {
    fn term_number(&self) -> u64 {
        self.term.0
    }

    fn has_leases(&self) -> bool {
        self.options.lease_reads
    }

    fn leader_heard_at(&self) -> Option<Time> {
        self.heard_leader
    }

    fn is_electing(&self) -> bool {
        matches!(self.part, Part::Candidate(_))
    }

    fn on_pace(&mut self) {
        self.shorten_wait();
    }
}

impl Requests for Raft {
    request_messages!(term, reads {});
}

impl InstallsSnapshots for Raft {
    fn installing(term: Term, SnapshotBoundary { last, members }: &SnapshotBoundary) -> Message {
        Message::InstallSnapshot { term, last: *last, members: members.clone() }
    }
}

impl TransfersLeadership for Raft {
    fn invitation(term: Term) -> Message {
        Message::TimeoutNow { term }
    }
}
