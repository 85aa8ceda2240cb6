//! The rules of Raft that tests leave out, one at a time, to see whether tests and simulations
//! notice.
//!
//! Each mutant is a mistake that a real system shipped, or nearly did. Each rule that has one is a
//! small function: the election restriction in `election`, the commit rule in `replication`, the
//! others here. Without the cargo feature `mutants` its exception is constantly false and costs
//! nothing.

use std::sync::Arc;

use synod_core::{Index, Members, NodeId, Output, Time};

use super::message::{Message, Term};
use super::{LeaderState, Part, Raft};
use crate::flow::{Flow, LeaderBased as _, Progress, Requests as _};
use crate::options::{acknowledges, has_mutants, promises};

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
}

has_mutants!(Raft);
promises!(Raft);
acknowledges!(Raft);

/// Rules of elections.
impl Raft {
    /// A vote waits for the disk: lost in a crash, it could be given twice.
    pub(super) fn send_vote(&self, to: NodeId, vote: Message, out: &mut Output<Self>) {
        self.send_durably(to, vote, Mutant::VoteBeforeDisk, out);
    }

    /// Votes and replicas are counted by the latest configuration in the log, committed or not
    /// (section 6).
    pub(super) fn members(&self) -> &Members {
        let late = self.has(Mutant::MembersWhenCommitted);
        if late { self.log.configurations().at(self.commit) } else { self.log.members() }
    }
}

/// Rules of replication.
impl Raft {
    /// A leader counts what its own disk holds.
    pub(super) fn own_match(&self) -> Index {
        let early = self.has(Mutant::CountsItselfEarly);
        if early { self.log.last().index } else { self.disk.durable_index() }
    }

    /// A leader waits for its own disk if its copy completes a quorum; and during a transfer, whose
    /// request is repeated with the next input.
    pub(super) fn leader_awaits_disk(&self, leading: &LeaderState) -> bool {
        let completes =
            || self.reached(self.log.last().index).is_some_and(|reached| reached > self.commit);
        !self.has(Mutant::ForgetsItsDisk) && (leading.transfer.is_some() || completes())
    }

    /// A follower commits as far as its log is known to match the leader's.
    pub(super) fn known_to_match(&self) -> Index {
        let unverified = self.has(Mutant::CommitUnverified);
        if unverified { self.log.last().index } else { self.verified }
    }

    /// Later entries at truncated indices are different ones.
    pub(super) fn forget_writes(&mut self, from: Index) {
        if !self.has(Mutant::CountsOldWrites) {
            self.disk.truncated(from);
        }
    }

    /// A leader of an earlier term learns that it is over.
    pub(super) fn tells_old_leaders(&self, term: Term) -> bool {
        term < self.term && !self.has(Mutant::SilentToOldTerms)
    }

    /// A leader believes a peer that says that it has less than was sent.
    pub(super) fn looks_back(&self, from: NodeId) -> bool {
        !self.has(Mutant::NeverLooksBack) || self.replicating(from).is_none()
    }

    /// The same for the reply to a heartbeat: what the peer has received.
    pub(super) fn believed(&self, from: NodeId, received: Index) -> Index {
        if self.looks_back(from) {
            return received;
        }
        self.replicating(from).map_or(received, |peer| peer.next.previous())
    }

    fn replicating(&self, peer: NodeId) -> Option<&Progress> {
        self.leadership()?.peers.get(&peer).filter(|peer| peer.flow == Flow::Replicate)
    }
}

/// Rules of configuration changes and snapshots.
impl Raft {
    /// No configuration change before an entry of the leader's own term is committed (raft-dev,
    /// 2015).
    pub(super) fn may_change(&self, leading: &LeaderState) -> bool {
        self.commit >= leading.begins_at || self.has(Mutant::ChangeTooEarly)
    }

    /// A joint configuration must be committed before the leader leaves it.
    pub(super) fn may_leave_joint(&self, leading: &LeaderState) -> bool {
        let committed = self.log.configurations().newest_at() <= self.commit;
        committed && self.commit >= leading.begins_at || self.has(Mutant::LeavesJointEarly)
    }

    /// A snapshot contains the whole configuration.
    pub(super) fn members_for_snapshot(&self, at: Index) -> Arc<Members> {
        let members = self.log.configurations().at(at);
        if self.has(Mutant::SnapshotForgetsJoint) && members.is_joint() {
            let (outgoing, learners_next) = Default::default();
            let voters = members.outgoing.clone();
            return Arc::new(Members { voters, outgoing, learners_next, ..(**members).clone() });
        }
        members.clone()
    }

    /// A snapshot without members is sent to nobody.
    pub(super) fn sends_incomplete_snapshots(&self) -> bool {
        self.has(Mutant::SendsSnapshotWithoutMembers)
    }
}

/// Rules of reads.
impl Raft {
    /// Before it has committed an entry of its own term, a leader does not know the commit index
    /// (section 8).
    pub(super) fn knows_the_commit_index(&self) -> bool {
        let Part::Leader(leading) = &self.part else { return false };
        self.commit >= leading.begins_at || self.has(Mutant::ReadTooEarly)
    }

    /// A leader of an earlier term gets no answer to its round of reads, or to its clock after a
    /// restart: only the higher term.
    pub(super) fn answer_old_heartbeat(
        &self,
        to: NodeId,
        round: u64,
        sent: Time,
        out: &mut Output<Self>,
    ) {
        let (term, zero) = (self.term, Index::ZERO);
        out.send_early(
            to,
            match self.has(Mutant::ReadAcrossTerms) {
                true => Message::HeartbeatAck { term, round, sent, received: zero, durable: zero },
                false => Message::Appended { term, matched: zero },
            },
        );
    }

    /// An answer from a later term confirms no round of reads.
    pub(super) fn ignore_later_term(
        &mut self,
        from: NodeId,
        term: Term,
        round: u64,
        out: &mut Output<Self>,
    ) {
        if term > self.term
            && self.has(Mutant::ReadAcrossTerms)
            && let Part::Leader(leading) = &mut self.part
            && let Some(peer) = leading.peers.get_mut(&from)
        {
            peer.presence.round = peer.presence.round.max(round);
            self.confirm_reads(out);
        }
    }
}
