//! The rules of Multi-Paxos that tests leave out, one at a time, to see whether tests and
//! simulations notice.
//!
//! Each mutant is a mistake that a real system shipped, or nearly did. Each rule that has one is a
//! function here; without the cargo feature `mutants` its exception is constantly false and costs
//! nothing.

use std::collections::BTreeMap;

use synod_core::{Index, Members, NodeId, Output, Time, empty_batch};

use super::commander::LeaderState;
use super::message::{Ballot, Message, Pvalue, Range, Record, Value};
use super::{MultiPaxos, Options, Part};
use crate::flow::{Compacting as _, LeaderBased as _, Requests as _};
use crate::options::{acknowledges, has_mutants, promises};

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
promises!(MultiPaxos);
acknowledges!(MultiPaxos);

/// Rules of phase 1.
impl MultiPaxos {
    /// A proposer's ballot is recorded before it is used: forgotten in a crash, it could be used
    /// twice.
    pub(super) fn take_ballot(&mut self, ballot: Ballot, out: &mut Output<Self>) {
        if !self.has(Mutant::BallotBeforeDisk) {
            return self.adopt(ballot, out);
        }
        self.promised = ballot;
        (self.leader, self.prefix, self.told) = (None, self.decided, Index::ZERO);
        self.disk.reset_to(self.decided);
    }

    /// A Prepare waits for that record.
    pub(super) fn send_prepare(&self, to: NodeId, prepare: Message, out: &mut Output<Self>) {
        self.send_durably(to, prepare, Mutant::BallotBeforeDisk, out);
    }

    /// A Promise waits for the disk: lost in a crash, it could be broken.
    pub(super) fn send_promise(&self, to: NodeId, promise: Message, out: &mut Output<Self>) {
        self.send_durably(to, promise, Mutant::PromiseBeforeDisk, out);
    }

    /// A Promise contains everything accepted from the requested slot on; `prefix` ends the slots
    /// without a gap.
    pub(super) fn promised_from(&self, slot: Index, prefix: Index) -> Index {
        if self.has(Mutant::PromiseLeavesOut) { slot.max(prefix.next()) } else { slot }
    }

    /// Of several values found for a slot, that of the highest ballot counts: whether the first
    /// ballot replaces the second.
    pub(super) fn preference(&self) -> fn(Ballot, Ballot) -> bool {
        if self.has(Mutant::TakesAnyBallot) { |_, _| false } else { |found, known| found > known }
    }

    /// Acceptors that hear from their leader promise nothing to others, because it may count on a
    /// lease.
    pub(super) fn is_loyal(&self) -> bool {
        let lately = |heard: Time| self.now.since(heard) < self.options.election_timeout;
        let has_leader = self.leads()
            || self.heard_leader.is_some_and(lately) && !self.suspicions.has_lost_leader();
        has_leader && !self.has(Mutant::PromisesDespiteLease)
    }
}

impl Options {
    /// An acceptor remembers its promise across a restart.
    pub(super) fn remembered(&self, promised: Ballot) -> Ballot {
        if self.has(Mutant::ForgetsPromise) { Ballot::default() } else { promised }
    }
}

/// Rules of phase 2.
impl MultiPaxos {
    /// A new leader proposes again what it found in phase 1.
    pub(super) fn keep_what_was_found(&self, leading: &mut LeaderState) {
        if self.has(Mutant::LeavesGaps)
            && let Some((last, _)) = leading.phase1.found.pop_last()
        {
            leading.next = last.next();
            leading.phase1.found.clear();
        }
    }

    /// What fills a gap among the values found: a no-op.
    pub(super) fn filler(&self) -> fn(&BTreeMap<Index, (Ballot, Value)>) -> Value {
        let no_op = |_: &BTreeMap<_, _>| Value::Batch(empty_batch());
        let next_command = |found: &BTreeMap<Index, (Ballot, Value)>| {
            found
                .first_key_value()
                .map_or_else(|| Value::Batch(empty_batch()), |(_, (_, value))| value.clone())
        };
        if self.has(Mutant::FillsGapWithCommand) { next_command } else { no_op }
    }

    /// Nothing is proposed after a configuration before that is decided.
    pub(super) fn is_barred(&self, leading: &LeaderState) -> bool {
        leading.barrier > self.decided && !self.has(Mutant::NoBarrier)
    }

    /// In a new configuration a leader needs promises of a quorum of it: since when.
    pub(super) fn unprepared_since(&self) -> Option<Time> {
        (!self.has(Mutant::LeadsUnprepared)).then_some(self.now)
    }

    /// A leader counts what its own disk holds.
    pub(super) fn own_match(&self) -> Index {
        if self.has(Mutant::CountsItselfEarly) { self.prefix } else { self.disk.durable_index() }
    }

    /// A slot is decided by the configuration in force there.
    pub(super) fn deciders<'a>(&'a self, leading: &'a LeaderState) -> &'a Members {
        leading.began_with.as_ref().unwrap_or(self.slots.members())
    }

    /// For the mutant that counts by the initial configuration: stores it.
    pub(super) fn remember_beginning(&mut self) {
        if self.has(Mutant::CountsOldMembers)
            && let Part::Leader(leading) = &mut self.part
        {
            leading.began_with = Some((**self.slots.members()).clone());
        }
    }

    /// Values accepted in earlier ballots do not count for this one, even if they become durable
    /// only now.
    pub(super) fn forget_writes(&mut self) {
        if !self.has(Mutant::CountsOldWrites) {
            self.disk.reset_to(self.decided);
        }
    }

    /// An acceptor accepts nothing below its promise.
    pub(super) fn refuse_values(
        &mut self,
        from: NodeId,
        ballot: Ballot,
        first: Index,
        values: Vec<Value>,
        out: &mut Output<Self>,
    ) {
        if !self.has(Mutant::AcceptsBelowPromise) {
            return self.refuse(from, ballot, out);
        }
        let last = Index(first.0 + values.len() as u64).previous();
        for (at, value) in (first.0..).map(Index).zip(values).filter(|(at, _)| *at > self.decided) {
            self.slots.accept(at, ballot, value.clone());
            out.record(Record::Accepted(Pvalue { at, ballot, value }));
        }
        let beyond = if last >= first { vec![Range { first, last }] } else { Vec::new() };
        out.send(from, Message::Accepted { ballot, through: self.decided, beyond });
    }

    /// A leader of an earlier ballot learns that it is over.
    pub(super) fn refuse(&self, to: NodeId, asked: Ballot, out: &mut Output<Self>) {
        if !self.has(Mutant::SilentToOldBallots) {
            // The promise to another replica is being written, and the sender's ballot is over in
            // any case.
            out.send_early(to, Message::Refused { asked, promised: self.promised });
        }
    }

    /// An acceptor confirms everything up to the first gap.
    pub(super) fn accepted_through(&self) -> Index {
        if self.has(Mutant::AcksOverGaps) {
            self.slots.last().max(self.prefix)
        } else {
            self.prefix
        }
    }

    /// What a leader says is decided is the value of *its* ballot.
    pub(super) fn holds_value_of_leader(&self, at: Index) -> bool {
        let ballot = self.slots.ballot(at);
        ballot == Some(self.promised) || ballot.is_some() && self.has(Mutant::LearnsOldBallot)
    }

    /// Only its own backlog fills an acceptor's memory.
    pub(super) fn lacks_room(&self) -> bool {
        let limit = self.options.backlog_bytes_max;
        self.is_crowded(limit)
            || self.has(Mutant::RetentionFillsMemory) && self.slots.bytes() / 2 >= limit
    }
}

/// Rules of reads and snapshots.
impl MultiPaxos {
    /// Before all values found in phase 1 are decided, a leader does not know the decided position.
    pub(super) fn may_read(&self) -> bool {
        self.is_settled() || self.has(Mutant::ReadTooEarly)
    }

    /// A refusal, whose reason is another ballot, confirms no round of reads.
    pub(super) fn ignore_refusal(&mut self, from: NodeId, out: &mut Output<Self>) {
        if self.has(Mutant::ReadAcrossBallots)
            && let Part::Leader(leading) = &mut self.part
        {
            let round = leading.round;
            if let Some(peer) = leading.peers.get_mut(&from) {
                peer.presence.round = round;
                self.confirm_reads(out);
            }
        }
    }

    /// A snapshot at `at` comes with the configuration in force there.
    pub(super) fn position_of_members(&self, at: Index) -> Index {
        if self.has(Mutant::SnapshotForgetsMembers) { self.slots.base() } else { at }
    }

    /// A checkpoint contains everything accepted, decided or not.
    pub(super) fn is_checkpointed(&self, pvalue: &Pvalue) -> bool {
        pvalue.at <= self.decided || !self.has(Mutant::CheckpointForgets)
    }

    /// A peer gets the snapshot that it needs as soon as that is written.
    pub(super) fn remembers_snapshot_need(&self) -> bool {
        !self.has(Mutant::ForgetsSnapshotNeed)
    }
}
