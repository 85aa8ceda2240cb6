//! The scout (PMMC figure 6b): phase 1, once for all undecided slots.
//!
//! A replica without a leader first probes whether a quorum would promise it a ballot: so a
//! partitioned replica disturbs no working leader, and wastes no ballot (in PMMC the leader only
//! finds out that it is preempted). Then it requests promises, which report what the acceptors have
//! accepted. For each slot it keeps the value of the highest ballot, and the commander proposes
//! those values again.
//!
//! The promises are kept for the duration of the ballot. When a new configuration is decided, only
//! voters without a promise are asked; the others' promises still hold.

use std::collections::BTreeMap;

use synod_core::quorum::{self, Outcome};
use synod_core::{Index, NodeId, Output, mutant};

use super::message::{ALL_SLOTS, Ballot, CHOSEN, Message, NUMBER_MAX, Purpose, Pvalue, Value};
use super::{MultiPaxos, Mutant, Options, Part};
use crate::flow::LeaderBased as _;

/// Whether each voter that has answered a probe would promise, including this replica.
pub(super) type Tally = BTreeMap<NodeId, bool>;

/// A part of a promise: the values accepted in the slots from `from` to `upto`.
pub(super) struct PromisePart {
    pub(super) from: Index,
    pub(super) upto: Index,
    pub(super) accepted: Vec<Pvalue>,
    /// The acceptor knows that the values up to here are decided.
    pub(super) decided: Index,
}

/// Phase 1 of one ballot.
#[derive(Clone, Hash)]
pub(super) struct Phase1 {
    purpose: Purpose,
    answers: BTreeMap<NodeId, Answer>,
    /// The reported value with the highest ballot, for each slot that this ballot has yet to
    /// propose.
    pub(super) found: BTreeMap<Index, (Ballot, Value)>,
}

/// How far an acceptor has answered the Prepare that it was sent.
#[derive(Clone, Copy, Hash)]
enum Answer {
    /// The part of its promise from slot `next` on is still missing.
    Pending { next: Index },
    /// Its promise is complete, and reported this decided position.
    Promised { decided: Index },
    /// It has refused the ballot.
    Refused,
}

impl Phase1 {
    /// The decided position of this acceptor when it promised.
    pub(super) fn decided_by(&self, node: NodeId) -> Option<Index> {
        match self.answers.get(&node) {
            Some(Answer::Promised { decided }) => Some(*decided),
            _ => None,
        }
    }

    /// Keeps a reported value, unless its slot has one of a ballot that is at least as high.
    ///
    /// This is the central rule of Paxos. If some ballot has decided the slot, then every quorum
    /// reports that ballot or a higher one. All higher ballots have proposed the decided value, by
    /// this same rule. So the highest ballot reported has the decided value.
    fn find(&mut self, pvalue: Pvalue, options: &Options) {
        let Pvalue { at, ballot, value } = pvalue;
        let known = self.found.get(&at);
        let is_highest = known.is_none_or(|(highest, _)| ballot > *highest);
        mutant!(options, TakesAnyBallot => let is_highest = known.is_none());
        if is_highest {
            self.found.insert(at, (ballot, value));
        }
    }
}

impl Part {
    /// The state of phase 1, which a leader keeps for later changes of the configuration.
    fn phase1_mut(&mut self) -> Option<&mut Phase1> {
        match self {
            Part::Scout(phase1) => Some(phase1),
            Part::Leader(leading) => Some(&mut leading.phase1),
            Part::Follower | Part::Probing(_) => None,
        }
    }
}

impl MultiPaxos {
    /// Probes whether a quorum would promise, because the leader seems to be gone.
    pub(super) fn election_timeout(&mut self, out: &mut Output<Self>) {
        self.restart_election_timer();
        if !self.may_campaign() {
            return;
        }
        self.leader = None;
        // A reply to a probe is no commitment, so this replica counts itself without waiting for
        // the disk.
        self.part = Part::Probing(Tally::from([(self.id, true)]));
        let ballot = self.next_ballot();
        let from = self.decided.next();
        for voter in self.other_voters() {
            // A question promises nothing.
            out.send_early(voter, Message::Probe { ballot, from });
        }
        self.count_probes(out);
    }

    /// Counts the reply to a probe, if it is about the ballot that this replica would use.
    pub(super) fn on_probed(
        &mut self,
        from: NodeId,
        ballot: Ballot,
        granted: bool,
        promised: Ballot,
        out: &mut Output<Self>,
    ) {
        // Compare first: the round in the reply may change the next ballot.
        let is_current = ballot == self.next_ballot();
        self.round_seen = self.round_seen.max(promised.round);
        let Part::Probing(tally) = &mut self.part else { return };
        if is_current {
            tally.insert(from, granted);
            self.count_probes(out);
        }
    }

    /// Starts phase 1 once a quorum has said that it would promise.
    fn count_probes(&mut self, out: &mut Output<Self>) {
        let Part::Probing(tally) = &self.part else { return };
        match quorum::joint_vote(self.slots.members(), |node| tally.get(&node).copied()) {
            Outcome::Pending => {}
            // Try again only at the next timeout, so that another candidate can come first.
            Outcome::Lost => self.part = Part::Follower,
            Outcome::Won => self.scout(Purpose::Election, out),
        }
    }

    /// Starts phase 1 with a new ballot, if this replica may campaign.
    pub(super) fn scout(&mut self, purpose: Purpose, out: &mut Output<Self>) {
        self.restart_election_timer();
        if !self.may_campaign() {
            return;
        }
        self.take_next_ballot(out);
        let mut phase1 = Phase1 { purpose, answers: BTreeMap::new(), found: BTreeMap::new() };
        // This replica counts in the quorum, so its own values count like those of any promise.
        for pvalue in self.slots.above(self.decided) {
            phase1.find(pvalue, &self.options);
        }
        self.part = Part::Scout(phase1);
        self.ask_for_promises(out);
        self.count_promises(out);
    }

    /// Promises its own next ballot, which records it. A ballot that is forgotten in a crash could
    /// be used again, with other values for the same slots.
    fn take_next_ballot(&mut self, out: &mut Output<Self>) {
        let ballot = self.next_ballot();
        mutant!(self, BallotBeforeDisk => return self.adopt_in_memory(ballot));
        self.adopt(ballot, out);
    }

    /// Sends a Prepare to every voter that has not been asked in this ballot.
    pub(super) fn ask_for_promises(&mut self, out: &mut Output<Self>) {
        let ballot = self.promised;
        let next = self.decided.next();
        let mut voters = self.other_voters();
        let Some(phase1) = self.part.phase1_mut() else { return };
        let purpose = phase1.purpose;
        voters.retain(|voter| !phase1.answers.contains_key(voter));
        phase1.answers.extend(voters.iter().map(|voter| (*voter, Answer::Pending { next })));
        for voter in voters {
            self.send_prepare(voter, Message::Prepare { ballot, from: next, purpose }, out);
        }
    }

    /// Sends a Prepare once the record of its ballot is durable.
    fn send_prepare(&self, to: NodeId, prepare: Message, out: &mut Output<Self>) {
        mutant!(self, BallotBeforeDisk => return out.send_early(to, prepare));
        out.send(to, prepare);
    }

    /// Repeats the Prepare to every voter without a complete promise. A message may have been lost,
    /// and a voter that refused because it still heard from another leader may agree now.
    pub(super) fn ask_again(&mut self, out: &mut Output<Self>) {
        let ballot = self.promised;
        let next = self.decided.next();
        let voters = self.other_voters();
        let Some(phase1) = self.part.phase1_mut() else { return };
        for voter in voters {
            let from = match phase1.answers.get(&voter) {
                Some(Answer::Promised { .. }) => continue,
                Some(Answer::Pending { next }) => *next,
                Some(Answer::Refused) | None => next,
            };
            phase1.answers.insert(voter, Answer::Pending { next: from });
            out.send(voter, Message::Prepare { ballot, from, purpose: phase1.purpose });
        }
    }

    /// Handles phase 1b: collects the values in one part of a promise, and asks for the next part.
    pub(super) fn on_promise(
        &mut self,
        from: NodeId,
        ballot: Ballot,
        part: PromisePart,
        out: &mut Output<Self>,
    ) {
        // A promise of an earlier ballot does not report what the acceptor has accepted since.
        if ballot != self.promised || ballot.node == from {
            return;
        }
        // A late promise may report slots that this ballot has proposed already. Those proposals
        // rest on the promises of a quorum, and must not change.
        let first = match &self.part {
            Part::Leader(leading) => leading.next,
            _ => self.decided.next(),
        };
        let Some(phase1) = self.part.phase1_mut() else { return };
        let Some(Answer::Pending { next }) = phase1.answers.get(&from).copied() else { return };
        // Take the parts strictly in order: a slot that no part covers would pass for empty.
        if part.from != next {
            return;
        }
        for pvalue in part.accepted.into_iter().filter(|pvalue| pvalue.at >= first) {
            // `CHOSEN` is above every real ballot, so no other value replaces a decided value.
            let is_decided = pvalue.at <= part.decided;
            let ballot = if is_decided { CHOSEN } else { pvalue.ballot };
            phase1.find(Pvalue { ballot, ..pvalue }, &self.options);
        }
        // A promise counts only when all its parts are here.
        if part.upto < ALL_SLOTS {
            let from_slot = part.upto.next();
            phase1.answers.insert(from, Answer::Pending { next: from_slot });
            let purpose = phase1.purpose;
            out.send(from, Message::Prepare { ballot, from: from_slot, purpose });
        } else {
            phase1.answers.insert(from, Answer::Promised { decided: part.decided });
        }
        if matches!(self.part, Part::Scout(_)) {
            // Phase 1 is making progress, so it should not time out however many parts it takes.
            self.restart_election_timer();
            self.learn_what_was_found(out);
        }
        self.count_promises(out);
    }

    /// Lets a lagging scout adopt the values that others know to be decided, without a phase 2.
    fn learn_what_was_found(&mut self, out: &mut Output<Self>) {
        loop {
            let at = self.decided.next();
            let Part::Scout(phase1) = &mut self.part else { return };
            if phase1.found.get(&at).is_none_or(|(ballot, _)| *ballot != CHOSEN) {
                return;
            }
            let Some((_, value)) = phase1.found.remove(&at) else { return };
            // Any later ballot would propose the decided value, so accepting it in its own ballot
            // is correct.
            self.accept(at, value, out);
            self.decide(at, out);
        }
    }

    /// Handles the refusal of the ballot `asked`. A leader steps down if the acceptor has promised
    /// a higher ballot. In all other cases the refusal counts against phase 1.
    pub(super) fn on_refused(
        &mut self,
        from: NodeId,
        asked: Ballot,
        promised: Ballot,
        out: &mut Output<Self>,
    ) {
        self.round_seen = self.round_seen.max(promised.round);
        // The refusal is about a ballot that this replica has given up already.
        if asked != self.promised || asked.node != self.id {
            return;
        }
        mutant!(self, ReadAcrossBallots => self.confirm_by_refusal(from, out));
        if promised > asked && matches!(self.part, Part::Leader(_)) {
            // The leader is *preempted* (PMMC): the higher ballot may have decided values already.
            self.step_down(out);
            return;
        }
        let Some(phase1) = self.part.phase1_mut() else { return };
        if let Some(answer @ Answer::Pending { .. }) = phase1.answers.get_mut(&from) {
            *answer = Answer::Refused;
        }
        self.count_promises(out);
    }

    /// Ends phase 1 once a quorum has promised, or too many voters have refused.
    pub(super) fn count_promises(&mut self, out: &mut Output<Self>) {
        if !matches!(self.part, Part::Scout(_)) {
            return;
        }
        match self.promises() {
            Outcome::Pending => {}
            // Try again only at the next timeout, so that another candidate can come first.
            Outcome::Lost => self.part = Part::Follower,
            Outcome::Won => self.lead(out),
        }
    }

    /// The result of phase 1 among the voters of the present configuration.
    pub(super) fn promises(&self) -> Outcome {
        let phase1 = match &self.part {
            Part::Scout(phase1) => phase1,
            Part::Leader(leading) => &leading.phase1,
            _ => return Outcome::Lost,
        };
        quorum::joint_vote(self.slots.members(), |node| {
            // Like any promise, this replica's own counts only once it is durable.
            if node == self.id {
                return self.disk.holds(self.promised_lsn).then_some(true);
            }
            match phase1.answers.get(&node) {
                Some(Answer::Promised { .. }) => Some(true),
                Some(Answer::Refused) => Some(false),
                _ => None,
            }
        })
    }

    /// Stops leading or campaigning within the ballot.
    pub(super) fn step_down(&mut self, out: &mut Output<Self>) {
        if let Part::Leader(leading) = std::mem::replace(&mut self.part, Part::Follower) {
            // A queued configuration is dropped without an answer, like a proposed one that is
            // never decided: its caller sees the loss of leadership. `decline` refers to the latest
            // request, which may be another one by now.
            for batch in leading.unproposed() {
                // No acceptor has seen this batch, so its client can safely propose it again.
                self.clients.proposals.withdraw(&batch);
                out.refuse(batch, synod_core::Refusal::NoLeader);
            }
        }
        self.leader = None;
        self.clients.reads.stop_leading(self.now);
        self.restart_election_timer();
    }

    /// Restarts the election timeout; its random part prevents duels of proposers.
    pub(super) fn restart_election_timer(&mut self) {
        let jitter = self.rng.span(std::time::Duration::ZERO, self.options.election_jitter);
        self.election_due = self.now + self.options.election_timeout + jitter;
    }

    /// Whether this replica's disk has made no progress for so long that another should lead.
    pub(super) fn is_disk_stuck(&self) -> bool {
        let patience = self.suspicions.disk_patience(self.options.disk_stuck_after);
        self.disk.is_stuck(self.now, patience)
    }

    /// Whether phase 1 could succeed now. A stuck disk cannot record the ballot, and peers ignore a
    /// round above `NUMBER_MAX`.
    fn may_campaign(&self) -> bool {
        self.may_ever_campaign() && !self.is_disk_stuck() && self.next_ballot().round < NUMBER_MAX
    }

    /// This replica's ballot in the first round above all that it knows.
    fn next_ballot(&self) -> Ballot {
        Ballot { round: self.promised.round.max(self.round_seen) + 1, node: self.id }
    }

    pub(super) fn other_voters(&self) -> Vec<NodeId> {
        let members = self.slots.members();
        members.all().filter(|node| *node != self.id && members.is_voter(*node)).collect()
    }
}
