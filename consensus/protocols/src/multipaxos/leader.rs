//! Multi-Paxos as a protocol with a leader: what [`crate::flow`] asks of it, for linearizable reads
//! without a slot (PMMC 4.5; Made Live 5.2), proposals, snapshots and transfers of leadership,
//! which the papers do not cover.
//!
//! A read must see everything decided before it began. The leader knows that position once all
//! values found in phase 1 are decided: earlier ballots cannot have decided any other values, and
//! the leader makes the decisions of its own ballot itself. A round of heartbeats that a quorum
//! answers, or a lease, confirms that no later ballot has begun to decide. A follower's request for
//! the position counts as its answer to the round (`flow::clients`).
//!
//! The Prepare of a replica that was asked to lead names the transfer as its purpose, so that
//! acceptors do not refuse it in favour of the live leader.

use synod_core::{Batch, Delivery, Index, Members, NodeId, Output, Time, mutant};

use super::compaction::SnapshotBoundary;
use super::message::{Ballot, Message, Value};
use super::progress::Progress;
use super::{MultiPaxos, Mutant, Options, Part};
use crate::flow::{
    Compacting as _, InstallsSnapshots, LeaderBased, Recipients, Requests, TakesHints,
    TransfersLeadership, leader_based, request_messages,
};

impl LeaderBased for MultiPaxos {
    type Term = Ballot;
    type Leader = NodeId;
    type Peer = Progress;

    leader_based!(
        Leader,
        Follower,
        LeaseByOldClock LeaseSurvivesTransfer DeliverySkips HintEndsLease ForwardTwice
        ReadJoinsSentRequest AsksEveryMember AnyAskerIsQuorum RequestConfirmsAllReads
    );

    fn term(&self) -> Ballot {
        self.promised
    }

    fn leader(&self) -> Option<(NodeId, NodeId)> {
        self.leader.map(|leader| (leader, leader))
    }

    fn configuration(&self) -> &Members {
        self.slots.members()
    }

    fn last(&self) -> Index {
        self.slots.last()
    }

    /// Returns no ballot, because a value that was proposed for an earlier ballot may follow one
    /// for a later ballot. See `seal`.
    fn decision(&self, at: Index) -> Option<(Delivery, Option<Ballot>)> {
        self.slots.value(at).map(|value| (value.decided(at), None))
    }

    /// A leader may stop as soon as it delivers its own removal. So that delivery waits until a
    /// quorum of the new voters knows of the change (see `membership`).
    fn deliverable(&self) -> Index {
        match &self.part {
            Part::Leader(leading) => {
                leading.decided_for(self.id, self.slots.members(), self.decided)
            }
            _ => self.decided,
        }
    }

    /// A candidate needs an intact state, and must be a voter or a removed member. If the leader
    /// failed right after the change, the removed member may be the only one that knows of it, and
    /// then leads once more until a quorum does (see `membership`). That is harmless: a proposer
    /// need not be an acceptor, and a live leader's acceptors refuse its probes.
    fn may_ever_campaign(&self) -> bool {
        let members = self.slots.members();
        // A replica that has not joined yet knows no voters.
        let has_left = !members.voters.is_empty() && !members.contains(self.id);
        let is_eligible = members.is_voter(self.id) || has_left;
        is_eligible && !self.lacks_snapshot()
    }

    fn knows_what_is_decided(&self) -> bool {
        mutant!(self, ReadTooEarly => return true);
        self.is_settled()
    }

    fn needs_no_round(&self) -> bool {
        self.options.lease_reads && self.has_lease()
    }

    fn is_busy(&self) -> bool {
        let waiting = match &self.part {
            Part::Leader(leading) => leading.waiting_bytes(),
            _ => 0,
        };
        self.slots.bytes() + waiting >= self.snapshots.busy_bytes(self.options.backlog_bytes_max)
    }

    fn send_round(&mut self, out: &mut Output<Self>) {
        self.send_heartbeats(Recipients::Voters, out);
    }

    fn order(&mut self, batch: Batch, _: &mut Output<Self>) {
        if let Part::Leader(leading) = &mut self.part {
            leading.queue(Value::Batch(batch));
        }
    }
}

impl TakesHints for MultiPaxos {
    fn term_number(&self) -> u64 {
        self.promised.round
    }

    fn has_leases(&self) -> bool {
        self.options.lease_reads
    }

    fn leader_heard_at(&self) -> Option<Time> {
        self.heard_leader
    }

    fn is_electing(&self) -> bool {
        matches!(self.part, Part::Scout(_))
    }
}

impl Requests for MultiPaxos {
    request_messages!(ballot, reads {});
}

impl InstallsSnapshots for MultiPaxos {
    fn installing(ballot: Ballot, SnapshotBoundary { at, members }: &SnapshotBoundary) -> Message {
        Message::Install { ballot, at: *at, members: members.clone() }
    }
}

impl TransfersLeadership for MultiPaxos {
    fn invitation(ballot: Ballot) -> Message {
        Message::Invite { ballot }
    }

    fn proposed(&self) -> Index {
        self.last_proposed()
    }
}
