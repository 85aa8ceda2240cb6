//! The rules of Paxos that tests leave out, one at a time, to see whether tests and simulations
//! notice.
//!
//! Each mutant is planted by a `mutant!` line next to the rule that it breaks. The functions here
//! are the mistakes that do not fit on that line: a correct replica never calls them.

use std::collections::BTreeSet;

use synod_core::{Index, NodeId};

use super::Paxos;
use super::message::{Ballot, Configurations, Message};
use super::proposer::{Attempt, Phase};
use crate::options::has_mutants;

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

/// A promise that reports no accepted value.
pub(super) fn blank(slot: Index, ballot: Ballot) -> Message {
    Message::Promise { slot, ballot, accepted: None }
}

/// Drops all configurations but the newest.
pub(super) fn newest_only(mut configurations: Configurations) -> Configurations {
    configurations.drain(..configurations.len() - 1);
    configurations
}

impl Paxos {
    /// Whether at most one acceptor is missing for a majority.
    pub(super) fn almost_majority(&self, slot: Index, acceptors: &BTreeSet<NodeId>) -> bool {
        let voters = self.members_at(slot).voters.len();
        let is_close = voters > 1 && acceptors.len() >= voters / 2;
        is_close || self.is_majority(slot, acceptors)
    }

    /// Skips a slot if many are due for delivery.
    pub(super) fn skip_delivery(&mut self) {
        if self.decided.0 > self.delivered.0 + 3 {
            self.delivered = self.delivered.next();
        }
    }

    /// Adds the waiting reads to a phase 1 that began before them.
    pub(super) fn join_late(&mut self) {
        let preparing = |attempt: &&mut Attempt| matches!(attempt.phase, Phase::Preparing { .. });
        if let Some(attempt) = self.attempts.values_mut().find(preparing) {
            attempt.reads.append(&mut self.queue.reads);
        }
    }
}
