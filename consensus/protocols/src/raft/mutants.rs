//! The rules of Raft that tests leave out, one at a time, to see whether tests and simulations
//! notice.
//!
//! Each mutant is a mistake that a real system shipped, or nearly did. It is planted by a `mutant!`
//! line next to the rule that it breaks, in this module or in `crate::flow`. The functions here are
//! the mistakes that do not fit on that line: a correct replica never calls them.

use std::sync::Arc;

use synod_core::{Index, Members, NodeId, Output, Time};

use super::message::{Message, Term};
use super::{Part, Raft};
use crate::flow::{Flow, LeaderBased as _, Requests as _};
use crate::options::has_mutants;

synod_core::mutants! {
    /// Commits entries of earlier terms by counting replicas (figure 8).
    CommitOldTerm,
    /// Changes the configuration before an entry of the leader's term is committed (raft-dev,
    /// 2015).
    ChangeTooEarly,
    /// Counts votes and replicas by the committed configuration, while others use the newest in the
    /// log.
    MembersWhenCommitted,
    /// Gives a vote before it is on disk.
    VoteBeforeDisk,
    /// Confirms entries before they are on disk.
    AckBeforeDisk,
    /// A leader counts its own entries before they are on its disk.
    CountsItselfEarly,
    /// A leader does not wait for its own disk's confirmation, although its own copy completes a
    /// quorum.
    ForgetsItsDisk,
    /// Serves reads before an entry of the leader's term is committed (etcd-raft 3189a66).
    ReadTooEarly,
    /// Answers an old term's heartbeat with its round, and lets answers from a later term confirm a
    /// round of reads (etcd 21378).
    ReadAcrossTerms,
    /// A read at a follower joins a request for a read index that was sent before the read began.
    ReadJoinsSentRequest,
    /// A follower asks all members for a read index, and so confirms a deposed leader.
    AsksEveryMember,
    /// A leader answers a follower's read at once, even if the two are not a quorum.
    AnyAskerIsQuorum,
    /// A follower's request for a read index also confirms the reads of other members.
    RequestConfirmsAllReads,
    /// Confirms reads by the incoming voters of a joint configuration alone.
    ReadIgnoresOutgoing,
    /// Judges the lease by the clock of the last heartbeat (etcd 20418).
    LeaseByOldClock,
    /// Keeps the lease after another replica was asked to start an election.
    LeaseSurvivesTransfer,
    /// Does not notify a leader of an earlier term that its term is over: pre-vote and check-quorum
    /// lock up.
    SilentToOldTerms,
    /// A leader assumes that a peer has all that was sent, also when it says otherwise: one that
    /// comes back with less never catches up (etcd 10166).
    NeverLooksBack,
    /// A follower commits what it has not compared with the leader's log.
    CommitUnverified,
    /// Gives votes without comparing logs (5.4.1).
    VoteIgnoresLog,
    /// Leaves a joint configuration before it is committed.
    LeavesJointEarly,
    /// A snapshot taken within a change keeps the outgoing half of the joint configuration alone
    /// (etcd-raft bd3c759).
    SnapshotForgetsJoint,
    /// Deliveries skip an entry when many are due (etcd-raft 8ecce32).
    DeliverySkips,
    /// An index counts as durable because an earlier entry at it was (the ABA trap).
    CountsOldWrites,
    /// A follower that suspects its leader votes at once, although the leader may still serve reads
    /// by its lease.
    HintEndsLease,
    /// After a leader's death, a voter with a longer log than the candidate waits for its election
    /// timeout.
    LongerLogWaits,
    /// Does not deduplicate forwarded batches.
    ForwardTwice,
    /// A leader sends a snapshot from before it joined, which names no members: no peer can start
    /// from it.
    SendsSnapshotWithoutMembers,
    /// The long election timeout that was drawn while a disk hung stays in force after the disk has
    /// recovered.
    KeepsSlowTimeout,
    /// On slow disks, postpones its campaign at every pre-vote of a rival, also if that rival hears
    /// no answer and can never win.
    GivesWayForever,
    /// After its leader's loss, a candidate that reaches no quorum raises its term with every
    /// heartbeat.
    RepeatsHopelessElection,
    /// Without pre-votes, the loser of an election starts the next one before the winner's first
    /// append can have arrived.
    DeposesDistantWinner,
}

has_mutants!(Raft);

/// Reduces a joint configuration to its outgoing voters.
pub(super) fn outgoing_half(members: Arc<Members>) -> Arc<Members> {
    if !members.is_joint() {
        return members;
    }
    Arc::new(Members {
        voters: members.outgoing.clone(),
        outgoing: Default::default(),
        learners_next: Default::default(),
        ..(*members).clone()
    })
}

impl Raft {
    /// The last index that was sent to a peer, if its appends are pipelined.
    pub(super) fn sent_to(&self, peer: NodeId) -> Option<Index> {
        let peer = self.leadership()?.peers.get(&peer)?;
        (peer.flow == Flow::Replicate).then(|| peer.next.previous())
    }

    /// A reply that confirms the round of reads of an earlier term's leader.
    pub(super) fn ack_old_round(&self, round: u64, sent: Time) -> Message {
        Message::HeartbeatAck {
            term: self.term,
            round,
            sent,
            received: Index::ZERO,
            durable: Index::ZERO,
        }
    }

    /// Counts a reply from a later term towards a round of reads.
    pub(super) fn confirm_across_terms(
        &mut self,
        from: NodeId,
        term: Term,
        round: u64,
        out: &mut Output<Self>,
    ) {
        if term > self.term
            && let Part::Leader(leading) = &mut self.part
            && let Some(peer) = leading.peers.get_mut(&from)
        {
            peer.presence.round = peer.presence.round.max(round);
            self.confirm_reads(out);
        }
    }
}
