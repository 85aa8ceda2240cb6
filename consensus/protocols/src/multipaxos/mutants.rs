//! The rules of Multi-Paxos that tests leave out, one at a time, to see whether tests and
//! simulations notice.
//!
//! Each mutant is a mistake that a real system shipped, or nearly did. It is planted by a `mutant!`
//! line next to the rule that it breaks, in this module or in `crate::flow`. The functions here are
//! the mistakes that do not fit on that line: a correct replica never calls them.

use synod_core::{Index, Members, NodeId, Output};

use super::commander::LeaderState;
use super::message::{Ballot, Message, Pvalue, Range, Record, Value};
use super::{MultiPaxos, Part};
use crate::flow::Requests as _;
use crate::options::has_mutants;

synod_core::mutants! {
    /// Of several values found for a slot, adopts the one that came first, not the one of the
    /// highest ballot.
    TakesAnyBallot,
    /// Fills a gap with the next command that was found, instead of a no-op.
    FillsGapWithCommand,
    /// A new leader starts after the slots that it found, without proposing their values again.
    LeavesGaps,
    /// An acceptor takes values of ballots below its promise.
    AcceptsBelowPromise,
    /// An acceptor forgets its promise in a restart.
    ForgetsPromise,
    /// Promises before the promise is on disk.
    PromiseBeforeDisk,
    /// Asks for promises before its own ballot is on disk, and may use the ballot twice.
    BallotBeforeDisk,
    /// Confirms values before they are on disk.
    AckBeforeDisk,
    /// A leader counts its own values before they are on its disk.
    CountsItselfEarly,
    /// Slots count as accepted on disk because an earlier ballot's values were (the ABA trap).
    CountsOldWrites,
    /// An acceptor confirms everything up to the last value that it has, gaps included.
    AcksOverGaps,
    /// A learner mistakes a value that it accepted in an earlier ballot for the decided one.
    LearnsOldBallot,
    /// Promises report only values after the last slot accepted without a gap.
    PromiseLeavesOut,
    /// Leads in a new configuration without promises of a quorum of it.
    LeadsUnprepared,
    /// Continues past an undecided configuration, using the old one.
    NoBarrier,
    /// Counts by the configuration that it knew when it began to lead.
    CountsOldMembers,
    /// A snapshot comes with the configuration that it began with.
    SnapshotForgetsMembers,
    /// A checkpoint leaves out what is accepted and not decided.
    CheckpointForgets,
    /// Serves reads before everything that was found is decided (etcd-raft 3189a66).
    ReadTooEarly,
    /// Lets answers to another ballot confirm a round of reads (etcd 21378).
    ReadAcrossBallots,
    /// A read at a follower joins a request for a read index that was sent before the read began.
    ReadJoinsSentRequest,
    /// A follower asks all members for a read index, and so confirms a deposed leader.
    AsksEveryMember,
    /// A leader answers a follower's read at once, even if the two are not a quorum.
    AnyAskerIsQuorum,
    /// A follower's request for a read index also confirms the reads of other members.
    RequestConfirmsAllReads,
    /// Judges the lease by the clock of the last heartbeat (etcd 20418).
    LeaseByOldClock,
    /// Keeps the lease after another replica was invited to lead.
    LeaseSurvivesTransfer,
    /// Acceptors promise to others although their leader may count on a lease.
    PromisesDespiteLease,
    /// Does not notify a leader of an earlier ballot that its ballot is over.
    SilentToOldBallots,
    /// Deliveries skip a slot when many are due (etcd-raft 8ecce32).
    DeliverySkips,
    /// A follower that suspects its leader votes at once, although the leader may still serve reads
    /// by its lease.
    HintEndsLease,
    /// Does not deduplicate forwarded batches.
    ForwardTwice,
    /// A leader forgets that a follower needs the snapshot that is being written; under load it is
    /// outdated before it is sent.
    ForgetsSnapshotNeed,
    /// A follower that keeps entries for the receiver of a snapshot counts its memory as full, and
    /// accepts one value at a time.
    RetentionFillsMemory,
}

has_mutants!(MultiPaxos);

impl LeaderState {
    /// Continues after the values that phase 1 found, without proposing them.
    pub(super) fn skip_found(&mut self) {
        if let Some((last, _)) = self.phase1.found.pop_last() {
            self.next = last.next();
            self.phase1.found.clear();
        }
    }

    /// A copy of the next value that phase 1 found.
    pub(super) fn next_found(&self) -> Option<Value> {
        self.phase1.found.values().next().map(|(_, value)| value.clone())
    }

    /// The configuration in which this replica became the leader.
    pub(super) fn first_members(&self) -> &Members {
        self.began_with.as_ref().expect("the mutant stores it when it begins to lead")
    }
}

impl MultiPaxos {
    /// Takes a ballot of its own without a record.
    pub(super) fn adopt_in_memory(&mut self, ballot: Ballot) {
        self.promised = ballot;
        self.leader = None;
        self.prefix = self.decided;
        self.leader_decided = Index::ZERO;
        self.disk.reset_to(self.decided);
    }

    /// Accepts and acknowledges the values of a ballot below the promise.
    pub(super) fn take_old(
        &mut self,
        ballot: Ballot,
        first: Index,
        values: Vec<Value>,
        out: &mut Output<Self>,
    ) {
        let last = Index(first.0 + values.len() as u64).previous();
        for (at, value) in (first.0..).map(Index).zip(values).filter(|(at, _)| *at > self.decided) {
            self.slots.accept(at, ballot, value.clone());
            out.record(Record::Accepted(Pvalue { at, ballot, value }));
        }
        let beyond = if last >= first { vec![Range { first, last }] } else { Vec::new() };
        out.send(ballot.node, Message::Accepted { ballot, through: self.decided, beyond });
    }

    /// Whether memory is full, if the values kept for the receiver of a snapshot count too.
    pub(super) fn is_full_with_retained(&self) -> bool {
        self.slots.bytes() / 2 >= self.options.backlog_bytes_max
    }

    /// Counts a refusal towards the latest round of reads.
    pub(super) fn confirm_by_refusal(&mut self, from: NodeId, out: &mut Output<Self>) {
        let Part::Leader(leading) = &mut self.part else { return };
        let round = leading.round;
        if let Some(peer) = leading.peers.get_mut(&from) {
            peer.presence.round = round;
            self.confirm_reads(out);
        }
    }
}
