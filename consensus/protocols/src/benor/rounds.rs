//! The two phases of a round, and the decision.

use std::collections::BTreeMap;

use synod_core::{NodeId, Output};

use super::BenOr;
use super::message::{Message, Record};

/// What lies further ahead than so many rounds is not kept: it is asked for when its time has come.
const AHEAD_MAX: u64 = 64;

/// What was said longer ago than so many rounds is forgotten. Who is that far behind hears of the
/// decision.
const SAID_MAX: usize = 4096;

/// What a replica waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    /// The others' reports.
    Reporting,
    /// The others' proposals.
    Proposing,
}

/// What this replica said in a round.
#[derive(Clone, Copy, Debug)]
pub(super) struct OwnVotes {
    pub(super) report: bool,
    /// None: it has not proposed yet. Some(None): it proposed nothing.
    pub(super) proposal: Option<Option<bool>>,
}

/// One thing that counts in a round.
#[derive(Clone, Copy, Debug)]
pub(super) enum Vote {
    Report(bool),
    Proposal(Option<bool>),
}

/// What was said in a round, by whom.
#[derive(Clone, Debug, Default)]
pub(super) struct ReceivedVotes {
    reports: BTreeMap<NodeId, bool>,
    proposals: BTreeMap<NodeId, Option<bool>>,
}

impl BenOr {
    /// How many may stop: `f`, the largest minority.
    pub(super) fn faults(&self) -> usize {
        self.members.voters.len().saturating_sub(1) / 2
    }

    fn enough(&self) -> usize {
        self.members.voters.len() - self.faults()
    }

    /// Begins a round.
    pub(super) fn report(&mut self, round: u64, value: bool, out: &mut Output<Self>) {
        (self.round, self.phase) = (round, Phase::Reporting);
        self.retry_at = self.now + self.options.retry;
        self.heard = self.heard.split_off(&round);
        self.said.insert(round, OwnVotes { report: value, proposal: None });
        if self.said.len() > SAID_MAX {
            self.said.pop_first();
        }
        let mark = out.record(Record::Reported { round, value });
        self.own.push_back((mark, round, Vote::Report(value)));
        self.others().for_each(|to| out.send(to, Message::Report { round, value }));
    }

    fn propose(&mut self, value: Option<bool>, out: &mut Output<Self>) {
        let round = self.round;
        self.phase = Phase::Proposing;
        self.retry_at = self.now + self.options.retry;
        if let Some(said) = self.said.get_mut(&round) {
            said.proposal = Some(value);
        }
        let mark = out.record(Record::Proposed { round, value });
        self.own.push_back((mark, round, Vote::Proposal(value)));
        self.others().for_each(|to| out.send(to, Message::Propose { round, value }));
    }

    /// What this replica said counts for itself, too, once its disk holds it.
    pub(super) fn count_own(&mut self) {
        let durable = self.durable;
        while let Some((_, round, vote)) = self.own.pop_front_if(|(mark, ..)| *mark <= durable) {
            self.count(self.id, round, vote);
        }
    }

    /// The first word of each replica counts; no correct one says another.
    fn count(&mut self, from: NodeId, round: u64, vote: Vote) {
        if round < self.round || round > self.round + AHEAD_MAX || round == 0 {
            return;
        }
        let heard = self.heard.entry(round).or_default();
        match vote {
            Vote::Report(value) => {
                heard.reports.entry(from).or_insert(value);
            }
            Vote::Proposal(value) => {
                heard.proposals.entry(from).or_insert(value);
            }
        }
    }

    pub(super) fn hear(&mut self, from: NodeId, message: Message, out: &mut Output<Self>) {
        if let (
            Some(value),
            Message::Report { .. } | Message::Propose { .. } | Message::Missing { .. },
        ) = (self.decided, &message)
        {
            // A decision is a fact, not a promise.
            return out.send_early(from, Message::Decided { value });
        }
        match message {
            Message::Report { round, value } => {
                if self.round == 0 && round == 1 {
                    // No client has proposed here: any value will do.
                    self.report(1, value, out);
                }
                self.count(from, round, Vote::Report(value));
            }
            Message::Propose { round, value } => self.count(from, round, Vote::Proposal(value)),
            Message::Decided { value } => self.decide(value, out),
            Message::Missing { round } => self.repeat(from, round, out),
        }
    }

    /// Says once more what it said in a round.
    pub(super) fn repeat(&self, to: NodeId, round: u64, out: &mut Output<Self>) {
        let Some(said) = self.said.get(&round) else { return };
        out.send(to, Message::Report { round, value: said.report });
        if let Some(value) = said.proposal {
            out.send(to, Message::Propose { round, value });
        }
    }

    /// Goes on for as long as enough was heard.
    pub(super) fn go_on(&mut self, out: &mut Output<Self>) {
        let (enough, decisive) = (self.enough(), self.decisive());
        while self.round > 0 && self.decided.is_none() {
            self.heard.entry(self.round).or_default();
            let heard = &self.heard[&self.round];
            let (reports, proposals) = (&heard.reports, &heard.proposals);
            let (reported, proposed) = (reports.len(), proposals.len());
            match self.phase {
                Phase::Reporting if reported >= enough => {
                    let count = |value| reports.values().filter(|report| **report == value).count();
                    let majority =
                        [true, false].into_iter().find(|value| self.is_majority(count(*value)));
                    self.propose(majority, out);
                }
                Phase::Proposing if proposed >= enough => {
                    let values: Vec<bool> = proposals.values().copied().flatten().collect();
                    match values.first().copied() {
                        Some(value) if values.len() >= decisive => self.decide(value, out),
                        first => {
                            let next = self.taken(first).unwrap_or_else(|| self.toss());
                            self.report(self.round + 1, next, out);
                        }
                    }
                }
                _ => return,
            }
        }
    }

    fn toss(&mut self) -> bool {
        if self.options.coin { self.rng.chance(0.5) } else { self.round % 2 == 1 }
    }

    fn decide(&mut self, value: bool, out: &mut Output<Self>) {
        if self.decided.is_some() {
            return;
        }
        self.decided = Some(value);
        self.heard.clear();
        self.own.clear();
        out.record(Record::Decided { value });
        self.others().for_each(|to| out.send(to, Message::Decided { value }));
    }

    /// What the disk held, in the order in which it was written.
    pub(super) fn remember(&mut self, record: Record) {
        match record {
            _ if self.forgets(&record) => {}
            Record::Reported { round, value } => {
                (self.round, self.phase) = (round, Phase::Reporting);
                self.said.insert(round, OwnVotes { report: value, proposal: None });
                self.count(self.id, round, Vote::Report(value));
            }
            Record::Proposed { round, value } => {
                self.phase = Phase::Proposing;
                if let Some(said) = self.said.get_mut(&round) {
                    said.proposal = Some(value);
                }
                self.count(self.id, round, Vote::Proposal(value));
            }
            Record::Decided { value } => self.decided = Some(value),
        }
    }
}
