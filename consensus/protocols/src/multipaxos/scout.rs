//! The scout (PMMC 2.2, figure 6b): phase 1, once for all undecided slots.
//!
//! A replica without a leader first probes whether a quorum would promise it a ballot: so a
//! partitioned replica disturbs no working leader, and wastes no ballot (in PMMC the leader only
//! finds out that it is preempted). Then it requests promises. The commander proposes the values
//! found again, for each slot that of the highest ballot: that value may have been decided, and
//! those of lower ballots cannot have been.
//!
//! The promises are kept for the duration of the ballot. When a new configuration is decided, only
//! voters without a promise are asked; the others' promises still hold.

use std::collections::BTreeMap;

use synod_core::quorum::{self, Outcome};
use synod_core::{Index, NodeId, Output};

use super::message::{ALL_SLOTS, Ballot, CHOSEN, Message, NUMBER_MAX, Purpose, Pvalue, Value};
use super::{MultiPaxos, Part as Role};
use crate::flow::LeaderBased as _;

/// The replies to a probe, including its own.
pub(super) type Tally = BTreeMap<NodeId, bool>;

/// A part of a promise: the values accepted in the slots from `from` to `upto`.
pub(super) struct Part {
    pub(super) from: Index,
    pub(super) upto: Index,
    pub(super) accepted: Vec<Pvalue>,
    pub(super) decided: Index,
}

/// Phase 1 of one ballot.
#[derive(Clone, Hash)]
pub(super) struct Phase1 {
    purpose: Purpose,
    answers: BTreeMap<NodeId, Answer>,
    /// The values found in undecided slots without a proposal in this ballot: for each that of the
    /// highest ballot.
    pub(super) found: BTreeMap<Index, (Ballot, Value)>,
}

/// The reply to a Prepare.
#[derive(Clone, Copy, Hash)]
enum Answer {
    /// Partial: everything before `next`.
    Told {
        next: Index,
    },
    /// Complete, with the acceptor's decided position.
    Promised {
        decided: Index,
    },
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

    /// Keeps one value for each slot: that of the highest ballot, which `replaces` the others.
    fn find(&mut self, pvalue: Pvalue, replaces: fn(Ballot, Ballot) -> bool) {
        let Pvalue { at, ballot, value } = pvalue;
        match self.found.get(&at) {
            Some((known, _)) if !replaces(ballot, *known) => {}
            _ => {
                self.found.insert(at, (ballot, value));
            }
        }
    }
}

impl MultiPaxos {
    /// Without a leader for an election timeout: probes whether a quorum would promise.
    pub(super) fn election_timeout(&mut self, out: &mut Output<Self>) {
        self.wait_for_leader();
        if !self.may_campaign() {
            return;
        }
        self.leader = None;
        // A reply to a probe is no commitment, so its own need not wait for the disk.
        self.part = Role::Probing(Tally::from([(self.id, true)]));
        let (ballot, from) = (self.next_ballot(), self.decided.next());
        for voter in self.other_voters() {
            // A question promises nothing.
            out.send_early(voter, Message::Probe { ballot, from });
        }
        self.count_probes(out);
    }

    pub(super) fn on_probed(
        &mut self,
        from: NodeId,
        ballot: Ballot,
        granted: bool,
        promised: Ballot,
        out: &mut Output<Self>,
    ) {
        let current = ballot == self.next_ballot();
        self.round_seen = self.round_seen.max(promised.round);
        let Role::Probing(tally) = &mut self.part else { return };
        if current {
            tally.insert(from, granted);
            self.count_probes(out);
        }
    }

    fn count_probes(&mut self, out: &mut Output<Self>) {
        let Role::Probing(tally) = &self.part else { return };
        match quorum::joint_vote(self.slots.members(), |node| tally.get(&node).copied()) {
            Outcome::Pending => {}
            // Until the next timeout: the others' probes may come first.
            Outcome::Lost => self.part = Role::Follower,
            Outcome::Won => self.scout(Purpose::Election, out),
        }
    }

    /// Starts phase 1 with a ballot of its own.
    pub(super) fn scout(&mut self, purpose: Purpose, out: &mut Output<Self>) {
        self.wait_for_leader();
        if !self.may_campaign() {
            return;
        }
        let ballot = self.next_ballot();
        self.take_ballot(ballot, out);
        let mut phase1 = Phase1 { purpose, answers: BTreeMap::new(), found: BTreeMap::new() };
        // Its own promise contains what it has accepted itself.
        self.slots.above(self.decided).for_each(|pvalue| phase1.find(pvalue, self.preference()));
        self.part = Role::Scout(phase1);
        self.ask_for_promises(out);
        self.count_promises(out);
    }

    /// Sends a Prepare to every voter that has not got one.
    pub(super) fn ask_for_promises(&mut self, out: &mut Output<Self>) {
        let (ballot, next, mut voters) = (self.promised, self.decided.next(), self.other_voters());
        let Some(phase1) = self.phase1_mut() else { return };
        let purpose = phase1.purpose;
        voters.retain(|voter| !phase1.answers.contains_key(voter));
        phase1.answers.extend(voters.iter().map(|voter| (*voter, Answer::Told { next })));
        for voter in voters {
            self.send_prepare(voter, Message::Prepare { ballot, from: next, purpose }, out);
        }
    }

    /// Repeats requests without a reply: either may be lost.
    pub(super) fn ask_again(&mut self, out: &mut Output<Self>) {
        let (ballot, next) = (self.promised, self.decided.next());
        let voters = self.other_voters();
        let Some(phase1) = self.phase1_mut() else { return };
        for voter in voters {
            let from = match phase1.answers.get(&voter) {
                Some(Answer::Promised { .. }) => continue,
                Some(Answer::Told { next }) => *next,
                Some(Answer::Refused) | None => next,
            };
            phase1.answers.insert(voter, Answer::Told { next: from });
            out.send(voter, Message::Prepare { ballot, from, purpose: phase1.purpose });
        }
    }

    /// Phase 1b.
    pub(super) fn on_promise(
        &mut self,
        from: NodeId,
        ballot: Ballot,
        part: Part,
        out: &mut Output<Self>,
    ) {
        let (own, preference) = (self.promised, self.preference());
        // Slots with a proposal in this ballot are skipped: a late promise may include them.
        let first = match &self.part {
            Role::Leader(leading) => leading.next,
            _ => self.decided.next(),
        };
        let scouting = matches!(self.part, Role::Scout(_));
        let Some(phase1) = self.phase1_mut().filter(|_| ballot == own && ballot.node != from)
        else {
            return;
        };
        let Some(Answer::Told { next }) = phase1.answers.get(&from).copied() else { return };
        // A duplicate, or a reply to an earlier request.
        if part.from != next {
            return;
        }
        for pvalue in part.accepted.into_iter().filter(|pvalue| pvalue.at >= first) {
            // Decided values need no comparison of ballots.
            let is_decided = pvalue.at <= part.decided;
            let ballot = if is_decided { CHOSEN } else { pvalue.ballot };
            phase1.find(Pvalue { ballot, ..pvalue }, preference);
        }
        if part.upto < ALL_SLOTS {
            let from_slot = part.upto.next();
            phase1.answers.insert(from, Answer::Told { next: from_slot });
            let purpose = phase1.purpose;
            out.send(from, Message::Prepare { ballot, from: from_slot, purpose });
        } else {
            phase1.answers.insert(from, Answer::Promised { decided: part.decided });
        }
        if scouting {
            self.wait_for_leader();
            self.learn_what_was_found(out);
        }
        self.count_promises(out);
    }

    /// A lagging candidate adopts what others know to be decided, slot by slot.
    fn learn_what_was_found(&mut self, out: &mut Output<Self>) {
        loop {
            let at = self.decided.next();
            let Role::Scout(phase1) = &mut self.part else { return };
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

    pub(super) fn on_refused(
        &mut self,
        from: NodeId,
        asked: Ballot,
        promised: Ballot,
        out: &mut Output<Self>,
    ) {
        self.round_seen = self.round_seen.max(promised.round);
        if asked != self.promised || asked.node != self.id {
            return;
        }
        self.ignore_refusal(from, out);
        if promised > asked && matches!(self.part, Role::Leader(_)) {
            // PMMC: preempted. Another ballot may have decided values already.
            return self.step_down(out);
        }
        let Some(phase1) = self.phase1_mut() else { return };
        if let Some(answer @ Answer::Told { .. }) = phase1.answers.get_mut(&from) {
            *answer = Answer::Refused;
        }
        self.count_promises(out);
    }

    /// Ends phase 1 once a quorum has promised.
    pub(super) fn count_promises(&mut self, out: &mut Output<Self>) {
        if !matches!(self.part, Role::Scout(_)) {
            return;
        }
        match self.promises() {
            Outcome::Pending => {}
            // Until the next timeout: the others' Prepares may come first.
            Outcome::Lost => self.part = Role::Follower,
            Outcome::Won => self.lead(out),
        }
    }

    /// The result of phase 1 among the voters of the present configuration.
    pub(super) fn promises(&self) -> Outcome {
        let phase1 = match &self.part {
            Role::Scout(phase1) => phase1,
            Role::Leader(leading) => &leading.phase1,
            _ => return Outcome::Lost,
        };
        quorum::joint_vote(self.slots.members(), |node| {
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
        if let Role::Leader(leading) = std::mem::replace(&mut self.part, Role::Follower) {
            for batch in leading.unproposed() {
                // It never had a slot, and will have none.
                self.clients.proposals.withdraw(&batch);
                out.refuse(batch, synod_core::Refusal::NoLeader);
            }
        }
        self.leader = None;
        self.clients.reads.stop_leading(self.now);
        self.wait_for_leader();
    }

    /// Restarts the election timeout; its random part prevents duels of proposers.
    pub(super) fn wait_for_leader(&mut self) {
        let jitter = self.rng.span(std::time::Duration::ZERO, self.options.election_jitter);
        self.election_due = self.now + self.options.election_timeout + jitter;
    }

    fn may_campaign(&self) -> bool {
        self.may_ever_campaign()
            && !self
                .disk
                .is_stuck(self.now, self.suspicions.disk_patience(self.options.disk_stuck_after))
            && self.next_ballot().round < NUMBER_MAX
    }

    /// Its lowest own ballot above all known ones.
    fn next_ballot(&self) -> Ballot {
        Ballot { round: self.promised.round.max(self.round_seen) + 1, node: self.id }
    }

    pub(super) fn other_voters(&self) -> Vec<NodeId> {
        let members = self.slots.members();
        members.all().filter(|node| *node != self.id && members.is_voter(*node)).collect()
    }

    fn phase1_mut(&mut self) -> Option<&mut Phase1> {
        match &mut self.part {
            Role::Scout(phase1) => Some(phase1),
            Role::Leader(leading) => Some(&mut leading.phase1),
            _ => None,
        }
    }
}
