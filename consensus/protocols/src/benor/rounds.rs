//! The two phases of a round, and the decision. Of `n` replicas, `f` may stop. Rounds count from 1;
//! a replica is in round 0 until it has a value.

use std::collections::BTreeMap;

use synod_core::{NodeId, Output, mutant};

use super::message::{Message, Record};
use super::{BenOr, Mutant};

/// The number of future rounds for which received votes are kept. Votes of later rounds are
/// requested again when they are needed.
const AHEAD_MAX: u64 = 64;

/// The number of rounds for which a replica keeps its own votes. A peer that lags further can only
/// learn the decision.
const SENT_ROUNDS_MAX: usize = 4096;

/// What a replica waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    /// The others' reports.
    Reporting,
    /// The others' proposals.
    Proposing,
}

/// This replica's votes in one round.
#[derive(Clone, Copy, Debug)]
pub(super) struct OwnVotes {
    pub(super) report: bool,
    /// `None` before phase 2, and `Some(None)` if it proposed no value.
    pub(super) proposal: Option<Option<bool>>,
}

/// A replica's vote in one of the two phases.
#[derive(Clone, Copy, Debug)]
pub(super) enum Vote {
    Report(bool),
    Proposal(Option<bool>),
}

/// The votes of one round, by voter.
#[derive(Clone, Debug, Default)]
pub(super) struct ReceivedVotes {
    reports: BTreeMap<NodeId, bool>,
    proposals: BTreeMap<NodeId, Option<bool>>,
}

impl BenOr {
    /// The number of replicas that may stop: `f`, the largest minority.
    fn faults(&self) -> usize {
        self.members.voters.len().saturating_sub(1) / 2
    }

    /// The number of votes that end a phase: `n - f`. More may never arrive.
    fn quorum(&self) -> usize {
        self.members.voters.len() - self.faults()
    }

    /// Begins a round with phase 1: reports `value` to all replicas.
    pub(super) fn report(&mut self, round: u64, value: bool, out: &mut Output<Self>) {
        self.round = round;
        self.phase = Phase::Reporting;
        self.retry_at = self.now + self.options.retry;
        self.received = self.received.split_off(&round);
        self.sent.insert(round, OwnVotes { report: value, proposal: None });
        if self.sent.len() > SENT_ROUNDS_MAX {
            self.sent.pop_first();
        }
        let mark = out.record(Record::Reported { round, value });
        self.unsynced.push_back((mark, round, Vote::Report(value)));
        // Wait for the disk. A replica that forgot its report could report the other value too, and
        // both values could get a majority.
        for to in self.others() {
            out.send(to, Message::Report { round, value });
        }
    }

    /// Begins phase 2: proposes `value`, or no value, to all replicas.
    fn propose(&mut self, value: Option<bool>, out: &mut Output<Self>) {
        let round = self.round;
        self.phase = Phase::Proposing;
        self.retry_at = self.now + self.options.retry;
        if let Some(sent) = self.sent.get_mut(&round) {
            sent.proposal = Some(value);
        }
        let mark = out.record(Record::Proposed { round, value });
        self.unsynced.push_back((mark, round, Vote::Proposal(value)));
        for to in self.others() {
            out.send(to, Message::Propose { round, value });
        }
    }

    /// Counts this replica's own votes once they are durable, when a crash cannot change them.
    pub(super) fn count_own(&mut self) {
        let durable = self.durable;
        while let Some((_, round, vote)) = self.unsynced.pop_front_if(|(mark, ..)| *mark <= durable)
        {
            self.count(self.id, round, vote);
        }
    }

    /// Stores a vote. A replica counts once in each phase, however often its message arrives.
    fn count(&mut self, from: NodeId, round: u64, vote: Vote) {
        if round < self.round || round > self.round + AHEAD_MAX || round == 0 {
            return;
        }
        let received = self.received.entry(round).or_default();
        match vote {
            Vote::Report(value) => {
                received.reports.entry(from).or_insert(value);
            }
            Vote::Proposal(value) => {
                received.proposals.entry(from).or_insert(value);
            }
        }
    }

    /// Handles a message from another voter. The next flush acts on the votes.
    pub(super) fn on_message(&mut self, from: NodeId, message: Message, out: &mut Output<Self>) {
        if let Some(value) = self.decided {
            // This replica votes no more, so a sender that is still in a round might wait for ever.
            if !matches!(message, Message::Decided { .. }) {
                // A decision is a fact, not a promise.
                out.send_early(from, Message::Decided { value });
            }
            return;
        }
        match message {
            Message::Report { round, value } => {
                if self.round == 0 && round > 0 {
                    // No client has proposed here. Join with a value that some client has proposed.
                    // A later round must do too, because peers repeat only their present round. Its
                    // value may come from a coin, but only if clients have proposed both values.
                    self.report(1, value, out);
                }
                self.count(from, round, Vote::Report(value));
            }
            Message::Propose { round, value } => self.count(from, round, Vote::Proposal(value)),
            Message::Decided { value } => self.decide(value, out),
            Message::Missing { round } => self.repeat(from, round, out),
        }
    }

    /// Sends this replica's votes of a round again.
    pub(super) fn repeat(&self, to: NodeId, round: u64, out: &mut Output<Self>) {
        let Some(sent) = self.sent.get(&round) else { return };
        out.send(to, Message::Report { round, value: sent.report });
        if let Some(value) = sent.proposal {
            out.send(to, Message::Propose { round, value });
        }
    }

    /// Moves through the phases for as long as a quorum's votes are here.
    pub(super) fn advance(&mut self, out: &mut Output<Self>) {
        let quorum = self.quorum();
        while self.is_voting() {
            let Some(votes) = self.received.get(&self.round) else { return };
            match self.phase {
                Phase::Reporting if votes.reports.len() >= quorum => {
                    let value = self.majority_value(votes);
                    self.propose(value, out);
                }
                Phase::Proposing if votes.proposals.len() >= quorum => {
                    let values: Vec<bool> = votes.proposals.values().copied().flatten().collect();
                    self.end_round(&values, out);
                }
                Phase::Reporting | Phase::Proposing => return,
            }
        }
    }

    /// The value that more than half of all replicas have reported. Half of the received reports
    /// would not do: two replicas receive different reports, and could propose different values.
    fn majority_value(&self, votes: &ReceivedVotes) -> Option<bool> {
        let majority = self.members.voters.len() / 2 + 1;
        mutant!(self, HalfProposes => let majority = majority - 1);
        let count = |value| votes.reports.values().filter(|report| **report == value).count();
        [true, false].into_iter().find(|value| count(*value) >= majority)
    }

    /// Decides, or begins the next round. `values` are the proposals that have a value; they are
    /// all equal.
    fn end_round(&mut self, values: &[bool], out: &mut Output<Self>) {
        let proposed = values.first().copied();
        // Another replica misses at most `f` proposals, so it sees at least one of `f + 1`.
        let decisive = self.faults() + 1;
        mutant!(self, OneDecides => let decisive = 1);
        if let Some(value) = proposed
            && values.len() >= decisive
        {
            self.decide(value, out);
            return;
        }
        mutant!(self, CoinAlways => let proposed = None);
        let next = match proposed {
            // Another replica may have seen more of these proposals, and decided the value.
            Some(value) => value,
            // Nobody can have decided in this round, so either value is safe.
            None => self.flip_coin(),
        };
        self.report(self.round + 1, next, out);
    }

    /// A random value; without the option `coin`, a predictable one.
    fn flip_coin(&mut self) -> bool {
        if self.options.coin { self.rng.chance(0.5) } else { self.round % 2 == 1 }
    }

    /// Records the decision, announces it, and stops voting.
    fn decide(&mut self, value: bool, out: &mut Output<Self>) {
        if self.decided.is_some() {
            return;
        }
        self.decided = Some(value);
        self.received.clear();
        self.unsynced.clear();
        out.record(Record::Decided { value });
        for to in self.others() {
            out.send(to, Message::Decided { value });
        }
    }

    /// Applies the next record after a restart, so that this replica never changes a vote.
    pub(super) fn replay(&mut self, record: Record) {
        match record {
            Record::Reported { round, value } => {
                mutant!(self, ForgetsWhatItSaid => return);
                self.round = round;
                self.phase = Phase::Reporting;
                self.sent.insert(round, OwnVotes { report: value, proposal: None });
                self.count(self.id, round, Vote::Report(value));
            }
            Record::Proposed { round, value } => {
                mutant!(self, ForgetsWhatItSaid => return);
                self.phase = Phase::Proposing;
                if let Some(sent) = self.sent.get_mut(&round) {
                    sent.proposal = Some(value);
                }
                self.count(self.id, round, Vote::Proposal(value));
            }
            Record::Decided { value } => self.decided = Some(value),
        }
    }
}
