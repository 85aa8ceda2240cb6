//! The rules of Paxos that tests leave out, one at a time, to see whether tests and simulations
//! notice.
//!
//! Each rule that has a mutant is a function here; without the cargo feature `mutants` its
//! exception is constantly false and costs nothing.

use std::collections::BTreeSet;
use std::sync::Arc;

use synod_core::{Index, Lsn, Members, NodeId, Output};

use super::message::{Ballot, Configurations, Message, Proposal};
use super::proposer::{Attempt, Phase};
use super::{Options, Paxos};
use crate::options::{has_mutants, promises};

synod_core::mutants! {
    /// An acceptor promises before the promise is on disk.
    PromiseBeforeDisk,
    /// An acceptor accepts before the proposal is on disk.
    AckBeforeDisk,
    /// A proposer counts its own acceptor before its records are on disk.
    CountsItselfEarly,
    /// An acceptor does not remember what it promised (P1a).
    ForgetsPromise,
    /// Accepting a ballot does not promise it: a lower one is accepted afterwards.
    AcceptPromisesNothing,
    /// A promise does not report accepted values.
    PromiseHidesAccepted,
    /// Of the proposals that were promised to it, a proposer takes up the lowest-numbered one
    /// (P2c).
    PicksLowestBallot,
    /// A proposer proposes its own value, and ignores accepted ones.
    IgnoresAccepted,
    /// One acceptor less than a majority chooses.
    MinorityChooses,
    /// One acceptor less than a majority promises.
    MinorityPromises,
    /// Restarts are not counted: a ballot from before the crash is used again.
    ReusesBallots,
    /// Answers to an earlier ballot count for the present one.
    CountsOldAnswers,
    /// A learner treats its own accepted value as chosen, although it belongs to another ballot.
    LearnsOlder,
    /// A proposal that was outbid moves to the next slot before its own is decided.
    GoesOnEarly,
    /// Reads are served without a read barrier.
    ReadWithoutFence,
    /// A read uses as its barrier a slot that was begun before the read.
    ReadJoinsLate,
    /// A read uses as its barrier a slot in which a value had been accepted already.
    ReadIgnoresAccepted,
    /// A configuration is in force as soon as it is decided, also for open slots.
    ConfigurationAtOnce,
    /// A snapshot carries the newest configuration as if it were in force.
    SnapshotForgetsPending,
    /// An acceptor answers for slots that it has compacted, as if nothing had happened there.
    AnswersForCompacted,
    /// Deliveries skip a slot when many are due (etcd-raft 8ecce32).
    DeliverySkips,
    /// Replicas take over the slots of a slow proposer, and of each other, before any round can
    /// end.
    TakeoversNeverBackOff,
    /// A choice is not recorded if memory has dropped its value, so a restarted replica must decide
    /// it again.
    ForgetsDroppedChoices,
}

has_mutants!(Paxos);
promises!(Paxos);

/// Rules of the acceptor.
impl Paxos {
    /// A promise waits for the disk.
    pub(super) fn send_promise(&self, to: NodeId, promise: Message, out: &mut Output<Self>) {
        self.send_durably(to, promise, Mutant::PromiseBeforeDisk, out);
    }

    /// An acceptance waits for the disk.
    pub(super) fn send_accepted(&self, to: NodeId, accepted: Message, out: &mut Output<Self>) {
        self.send_durably(to, accepted, Mutant::AckBeforeDisk, out);
    }

    /// The own acceptor's replies count once they are durable: up to this record.
    pub(super) fn counted(&self, out: &Output<Self>) -> Lsn {
        if self.has(Mutant::CountsItselfEarly) { out.written() } else { self.durable }
    }

    /// So there is nothing to count before the disk has confirmed more.
    pub(super) fn count_undurable_votes(&mut self, out: &mut Output<Self>) {
        if self.has(Mutant::CountsItselfEarly) {
            self.count_own_votes(out);
        }
    }

    /// An acceptor remembers what it promised (P1a): the ballot to store.
    pub(super) fn to_remember(&self, promised: Ballot) -> Ballot {
        if self.has(Mutant::ForgetsPromise) { Ballot::ZERO } else { promised }
    }

    /// Accepting a ballot promises it: the ballot to store.
    pub(super) fn promised_with(&self, accepted: Ballot) -> Ballot {
        if self.has(Mutant::AcceptPromisesNothing) { Ballot::ZERO } else { accepted }
    }

    /// A promise contains what was accepted.
    pub(super) fn to_report(&self, accepted: Option<Proposal>) -> Option<Proposal> {
        accepted.filter(|_| !self.has(Mutant::PromiseHidesAccepted))
    }

    /// A slot is decided and no longer kept here: the sender must learn it, or get a snapshot.
    pub(super) fn refer_to_decisions(
        &self,
        from: NodeId,
        slot: Index,
        ballot: Ballot,
        out: &mut Output<Self>,
    ) {
        if self.has(Mutant::AnswersForCompacted) {
            return out.send(from, Message::Promise { slot, ballot, accepted: None });
        }
        out.send_early(from, Message::Have { decided: self.decided });
    }
}

/// Rules of the proposer.
impl Paxos {
    /// Of the proposals in promises the highest-numbered one counts (P2c): whether the first ballot
    /// replaces the second.
    pub(super) fn preference(&self) -> fn(Ballot, Ballot) -> bool {
        if self.has(Mutant::PicksLowestBallot) {
            |new, known| new <= known
        } else {
            |new, known| new > known
        }
    }

    /// A proposer proposes an accepted value, and its own only if there is none.
    pub(super) fn to_propose(&self, accepted: Option<Proposal>) -> Option<Proposal> {
        accepted.filter(|_| !self.has(Mutant::IgnoresAccepted))
    }

    /// Phase 1 ends with the promises of a majority.
    pub(super) fn have_promised(&self, slot: Index, acceptors: &BTreeSet<NodeId>) -> bool {
        self.is_majority(slot, acceptors)
            || self.are_nearly(slot, acceptors, Mutant::MinorityPromises)
    }

    /// A value is chosen once a majority has accepted it.
    pub(super) fn have_chosen(&self, slot: Index, acceptors: &BTreeSet<NodeId>) -> bool {
        self.is_majority(slot, acceptors)
            || self.are_nearly(slot, acceptors, Mutant::MinorityChooses)
    }

    fn are_nearly(&self, slot: Index, acceptors: &BTreeSet<NodeId>, mutant: Mutant) -> bool {
        let voters = self.members_at(slot).voters.len();
        self.has(mutant) && voters > 1 && acceptors.len() >= voters / 2
    }

    /// The incarnation, which distinguishes this replica's ballots from earlier ones.
    pub(super) fn life_of_ballots(&self) -> u64 {
        if self.has(Mutant::ReusesBallots) { 1 } else { self.life.number }
    }

    /// Requests are sent at once: they promise nothing. But the first message of an incarnation
    /// waits until its number is on disk.
    pub(super) fn send_in_this_life(&self, to: NodeId, message: Message, out: &mut Output<Self>) {
        if self.life.lsn <= self.durable || self.has(Mutant::ReusesBallots) {
            out.send_early(to, message);
        } else {
            out.send(to, message);
        }
    }
}

impl Options {
    /// Only answers to the attempt's present ballot count.
    pub(super) fn counts(&self, ballot: Ballot, attempt: &Attempt) -> bool {
        attempt.ballot == ballot || self.has(Mutant::CountsOldAnswers)
    }

    /// A proposed value stays in its slot until that is decided.
    pub(super) fn may_move(&self, attempt: &Attempt) -> bool {
        attempt.is_free() || self.has(Mutant::GoesOnEarly)
    }
}

/// Rules of the learner.
impl Paxos {
    /// P2: every proposal above a chosen one has its value. So a value accepted in a later ballot
    /// is the chosen one, too; one of an earlier ballot need not be.
    pub(super) fn is_chosen_value(&self, accepted: &Proposal, chosen: Ballot) -> bool {
        accepted.ballot >= chosen || self.has(Mutant::LearnsOlder)
    }

    /// Every slot is delivered.
    pub(super) fn skip_delivery(&mut self) {
        if self.has(Mutant::DeliverySkips) && self.decided.0 > self.delivered.0 + 3 {
            self.delivered = self.delivered.next();
        }
    }
}

/// Rules of reads.
impl Paxos {
    /// A read needs a fence.
    pub(super) fn needs_barrier(&self) -> bool {
        !self.has(Mutant::ReadWithoutFence)
    }

    /// A read joins only attempts that begin after it.
    pub(super) fn join_late(&mut self) {
        let preparing = |attempt: &&mut Attempt| matches!(attempt.phase, Phase::Preparing { .. });
        if self.has(Mutant::ReadJoinsLate)
            && let Some(attempt) = self.attempts.values_mut().find(preparing)
        {
            attempt.reads.append(&mut self.queue.reads);
        }
    }

    /// A slot is a fence only if no value had been accepted there.
    pub(super) fn is_barrier(&self, accepted: Option<&Proposal>) -> bool {
        accepted.is_none() || self.has(Mutant::ReadIgnoresAccepted)
    }
}

/// Rules of configurations.
impl Paxos {
    /// The configuration with the acceptors of a slot: decided [`ALPHA`](super::ALPHA) slots before
    /// it.
    pub(super) fn members_at(&self, slot: Index) -> &Arc<Members> {
        let at_once = self.has(Mutant::ConfigurationAtOnce);
        if at_once { &self.settings.newest().1 } else { self.settings.at(slot) }
    }

    /// A snapshot contains configurations that are not in force yet.
    pub(super) fn to_snapshot(&self, mut configurations: Configurations) -> Configurations {
        if self.has(Mutant::SnapshotForgetsPending) {
            configurations.drain(..configurations.len() - 1);
        }
        configurations
    }
}

/// Rules of catching up.
impl Paxos {
    /// Each takeover that decides only no-ops doubles the wait for the next.
    pub(super) fn backs_off_takeovers(&self) -> bool {
        !self.has(Mutant::TakeoversNeverBackOff)
    }

    /// Only a snapshot replaces the record of a choice, even if memory has dropped the value: a
    /// restarted replica would have to decide it again.
    pub(super) fn needs_record(&self, slot: Index) -> bool {
        slot > if self.has(Mutant::ForgetsDroppedChoices) {
            self.slots.base()
        } else {
            self.snapshots.newest()
        }
    }
}
