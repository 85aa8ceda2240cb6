//! Terms and votes (Raft 5.2 and 5.4.1), pre-vote (thesis 9.6) and check-quorum (thesis 6.2 and
//! 4.2.3).
//!
//! Two rules keep partial partitions from turning into endless elections. A replica that has heard
//! from a leader within an election timeout refuses votes to others: so a member that cannot reach
//! the leader cannot depose it. A leader that cannot reach a quorum steps down: so its followers do
//! not stay loyal to a useless leader. Either rule alone can block a cluster for ever.
//!
//! A replica with a higher term, from an election that it lost, answers a leader's messages with
//! that term. The leader steps down and one election brings both into the same term; silence would
//! separate them for ever.

use std::collections::BTreeMap;
use std::time::Duration;

use synod_core::quorum::{self, Outcome};
use synod_core::{NodeId, Output};

use super::message::{Body, NUMBER_MAX, Position, Purpose, Term};
use super::{LeaderState, Message, Mutant, Part, Raft, Record};
use crate::flow::{Compacting as _, LeaderBased as _, Progress};

/// The votes for a candidate, including its own once that counts.
pub(super) type Tally = BTreeMap<NodeId, bool>;

impl Raft {
    /// There was no message from a leader for an election timeout.
    pub(super) fn election_timeout(&mut self, out: &mut Output<Self>) {
        let purpose = if self.options.pre_vote { Purpose::Probe } else { Purpose::Election };
        self.campaign(purpose, out);
    }

    /// Starts an election, if this replica may.
    pub(super) fn campaign(&mut self, purpose: Purpose, out: &mut Output<Self>) {
        self.wait_for_leader();
        if purpose == Purpose::Probe && self.now < self.eager_until {
            // When all replicas are restarted, the voters may not be up yet.
            let heartbeat = self.options.heartbeat;
            let soon = self.now + self.rng.span(heartbeat, heartbeat * 3);
            self.election_due = self.election_due.min(soon);
        }
        if !self.may_campaign() {
            return;
        }
        self.leader = None;
        let last = self.log.last();
        if purpose == Purpose::Probe {
            // A pre-vote is no commitment, so its own need not wait for the disk.
            self.part = Part::PreCandidate(Tally::from([(self.id, true)]));
            let term = self.term.next();
            for voter in self.other_voters() {
                // A question about a vote promises nothing.
                out.send_early(voter, Message::RequestVote { term, last, purpose });
            }
        } else {
            self.begin_term(self.term.next(), Some(self.id), out);
            self.part = Part::Candidate(Tally::new());
            for voter in self.other_voters() {
                // Waits for the disk: the voters may rely on the candidate's own vote being
                // durable.
                out.send(voter, Message::RequestVote { term: self.term, last, purpose });
            }
        }
        self.count_votes(out);
    }

    pub(super) fn on_request_vote(
        &mut self,
        from: NodeId,
        term: Term,
        last: Position,
        purpose: Purpose,
        out: &mut Output<Self>,
    ) {
        // The leader itself wants a transfer: an alive leader is then no reason to refuse.
        let loyal = purpose != Purpose::Transfer && self.has_live_leader();
        if term < self.term || loyal {
            return self.refuse_vote(from, purpose, out);
        }
        if purpose == Purpose::Probe {
            if term > self.term && last.is_up_to_date_with(self.log.last()) {
                // A pre-vote promises nothing.
                out.send_early(from, Message::Vote { term, purpose, granted: true });
                self.give_way_to(from);
            } else {
                self.refuse_vote(from, purpose, out);
            }
            return;
        }
        let up_to_date = self.is_up_to_date(last);
        if term > self.term {
            self.enter(term, up_to_date.then_some(from), out);
            // The lost leader's last entries have arrived since the pre-vote. Hints for its term no
            // longer start an election.
            if !up_to_date && self.suspicions.has_lost_leader() && !self.has(Mutant::LongerLogWaits)
            {
                self.campaign_soon();
            }
        } else if self.voted_for.is_none() && self.leader.is_none() && up_to_date {
            self.record_vote(Some(from), out);
        }
        // A repeated request gets the same answer.
        if self.voted_for != Some(from) || self.leader.is_some() || !up_to_date {
            return self.refuse_vote(from, purpose, out);
        }
        self.wait_for_leader();
        self.send_vote(from, Message::Vote { term, purpose, granted: true }, out);
    }

    /// Where elections are slow, a replica that grants a pre-vote does not compete. Of two that ask
    /// at once, the lower ID does.
    fn give_way_to(&mut self, rival: NodeId) {
        let asks_too = matches!(self.part, Part::PreCandidate(_));
        if self.suspicions.slack().is_zero() || asks_too && self.id < rival {
            return;
        }
        if asks_too {
            self.part = Part::Follower;
        }
        self.election_due = self.election_due.max(self.now - self.suspicions.slack() / 4);
    }

    /// The election restriction: a voter's log must not be more up-to-date than the candidate's,
    /// which ends at `last` (5.4.1).
    fn is_up_to_date(&self, last: Position) -> bool {
        last.is_up_to_date_with(self.log.last()) || self.has(Mutant::VoteIgnoresLog)
    }

    fn refuse_vote(&self, from: NodeId, purpose: Purpose, out: &mut Output<Self>) {
        // A refusal promises nothing.
        out.send_early(from, Message::Vote { term: self.term, purpose, granted: false });
    }

    pub(super) fn on_vote(
        &mut self,
        from: NodeId,
        term: Term,
        purpose: Purpose,
        granted: bool,
        out: &mut Output<Self>,
    ) {
        if !granted && term > self.term {
            return self.become_follower(term, out);
        }
        let tally = match (&mut self.part, purpose) {
            (Part::PreCandidate(tally), Purpose::Probe) if !granted || term == self.term.next() => {
                tally
            }
            (Part::Candidate(tally), Purpose::Election | Purpose::Transfer)
                if term == self.term =>
            {
                tally
            }
            _ => return,
        };
        tally.insert(from, granted);
        self.count_votes(out);
    }

    /// A candidate's own vote counts once it is durable.
    pub(super) fn count_own_vote(&mut self, out: &mut Output<Self>) {
        if let Part::Candidate(tally) = &mut self.part
            && self.disk.holds(self.vote_lsn)
            && tally.insert(self.id, true).is_none()
        {
            self.count_votes(out);
        }
    }

    fn count_votes(&mut self, out: &mut Output<Self>) {
        let (Part::PreCandidate(tally) | Part::Candidate(tally)) = &self.part else { return };
        let outcome = quorum::joint_vote(self.members(), |node| tally.get(&node).copied());
        if matches!(self.part, Part::Candidate(_)) && self.is_split_after_hint(tally) {
            self.campaign_soon();
        }
        match (outcome, &self.part) {
            (Outcome::Pending, _) => {}
            // Until the next timeout: the others' elections may come first.
            (Outcome::Lost, _) => self.part = Part::Follower,
            (Outcome::Won, Part::PreCandidate(_)) => self.campaign(Purpose::Election, out),
            (Outcome::Won, _) => self.become_leader(out),
        }
    }

    /// The present election has failed, so its slow votes need not be waited for.
    fn campaign_soon(&mut self) {
        let heartbeat = self.options.heartbeat;
        // On slow links the rivals must be further apart.
        let soon =
            self.now + self.rng.span(heartbeat / 10, heartbeat + self.suspicions.slack() / 2);
        self.election_due = self.election_due.min(soon - self.suspicions.slack());
    }

    /// Whether an election that a hint has started cannot be won with the reachable voters. It is
    /// then repeated soon.
    fn is_split_after_hint(&self, tally: &Tally) -> bool {
        let vote =
            |node| tally.get(&node).copied().or(self.suspicions.rules_out(node).then_some(false));
        self.suspicions.has_lost_leader()
            && quorum::joint_vote(self.members(), vote) == Outcome::Lost
    }

    fn become_leader(&mut self, out: &mut Output<Self>) {
        assert!(matches!(self.part, Part::Candidate(_)), "only an elected candidate leads");
        assert!(self.disk.holds(self.vote_lsn), "one's own vote is durable before one leads");
        let heartbeat_due = self.now + self.options.heartbeat;
        self.part = Part::Leader(LeaderState::new(self.log.last().index.next(), heartbeat_due));
        self.leader = Some(self.id);
        // After a restart the state may be ahead of the commit index. Everything in it was
        // committed, and a leader's log has all of that (5.4.3). Waiting to commit it again could
        // block for ever, if a peer needs this very snapshot first.
        self.commit = self.commit.max(self.delivered.min(self.log.last().index));
        self.settle_snapshot();
        self.meet_members();
        self.clients.reads.lead();
        // A leader can only commit an entry of its own term directly (Raft 5.4.2), which also
        // reveals what is committed already (section 8).
        self.append_own(Body::Batch(synod_core::empty_batch()), out);
    }

    /// A reply of a later term: this one is over.
    pub(super) fn see_term(&mut self, term: Term, out: &mut Output<Self>) {
        if term > self.term {
            self.become_follower(term, out);
        }
    }

    /// Becomes a follower without a leader in a later term.
    pub(super) fn become_follower(&mut self, term: Term, out: &mut Output<Self>) {
        self.enter(term, None, out);
    }

    /// Enters a later term as a follower, with or without a vote.
    fn enter(&mut self, term: Term, voted_for: Option<NodeId>, out: &mut Output<Self>) {
        if matches!(self.part, Part::Leader(_)) {
            self.step_down();
        }
        self.part = Part::Follower;
        self.begin_term(term, voted_for, out);
    }

    /// Follows the sender as leader of its term, unless the term is over.
    pub(super) fn follow(&mut self, leader: NodeId, term: Term, out: &mut Output<Self>) -> bool {
        if term < self.term {
            return false;
        }
        self.see_term(term, out);
        // There cannot be two leaders in one term: the second is ignored.
        if self.leader.is_some_and(|known| known != leader) {
            return false;
        }
        self.part = Part::Follower;
        self.leader = Some(leader);
        self.heard_leader = Some(self.now);
        self.suspicions.follow(leader, term.0);
        self.wait_for_leader();
        true
    }

    /// Gives up leadership within the term.
    pub(super) fn step_down(&mut self) {
        self.part = Part::Follower;
        self.leader = None;
        self.clients.reads.stop_leading(self.now);
        self.wait_for_leader();
    }

    /// Enters a later term. Until its leader sends a message, only committed entries are sure to
    /// match its log.
    fn begin_term(&mut self, term: Term, voted_for: Option<NodeId>, out: &mut Output<Self>) {
        assert!(term > self.term, "terms only grow: {term:?} after {:?}", self.term);
        self.term = term;
        self.leader = None;
        self.verified = self.commit;
        self.owes_appended = false;
        self.record_vote(voted_for, out);
    }

    fn record_vote(&mut self, voted_for: Option<NodeId>, out: &mut Output<Self>) {
        self.voted_for = voted_for;
        self.vote_lsn = out.record(Record::Vote { term: self.term, voted_for });
    }

    /// Restarts the election timeout; its random part prevents split votes (Raft 5.2).
    pub(super) fn wait_for_leader(&mut self) {
        // On slow disks a candidate is heard late, so the timers must be further apart.
        let spread = if self.leader.is_none() { self.suspicions.slack() } else { Duration::ZERO };
        let jitter = self.rng.span(Duration::ZERO, self.options.election_jitter + spread);
        self.election_due = self.now + self.options.election_timeout + jitter;
    }

    /// A timeout that was drawn while a disk hung is drawn again: this may be the only replica that
    /// can win.
    pub(super) fn shorten_wait(&mut self) {
        let longest =
            self.options.election_timeout + self.options.election_jitter + self.suspicions.slack();
        if self.election_due > self.now + longest && !self.has(Mutant::KeepsSlowTimeout) {
            self.wait_for_leader();
        }
    }

    /// Whether a leader was heard from so recently that votes against it would only disturb it.
    fn has_live_leader(&self) -> bool {
        self.options.check_quorum
            && (matches!(self.part, Part::Leader(_))
                || !self.suspicions.has_lost_leader()
                    && self
                        .heard_leader
                        .is_some_and(|heard| self.now.since(heard) < self.options.election_timeout))
    }

    /// Whether a quorum was heard from lately. The second voter may still be starting when the
    /// cluster learns of it.
    pub(super) fn has_quorum(&self) -> bool {
        self.decided_alone().is_some() || self.quorum_is_near()
    }

    fn may_campaign(&self) -> bool {
        self.may_ever_campaign()
            && !self
                .disk
                .is_stuck(self.now, self.suspicions.disk_patience(self.options.disk_stuck_after))
            && self.term.0 < NUMBER_MAX
    }

    fn other_voters(&self) -> Vec<NodeId> {
        let members = self.log.members();
        members.all().filter(|node| *node != self.id && members.is_voter(*node)).collect()
    }

    /// Tracks exactly the other members of the configuration as peers.
    pub(super) fn meet_members(&mut self) {
        let Part::Leader(leading) = &mut self.part else { return };
        let (members, next) = (self.log.members(), self.log.last().index.next());
        leading.peers.retain(|node, _| members.contains(*node));
        for node in members.all().filter(|node| *node != self.id) {
            leading.peers.entry(node).or_insert_with(|| Progress::new(next, self.now));
        }
    }
}
