//! Terms and votes (Raft 5.2 and 5.4.1), pre-vote (thesis 9.6) and check-quorum (thesis 6.2 and
//! 4.2.3).
//!
//! A follower that hears from no leader for an election timeout first holds a *pre-vote*: it asks
//! whether it could win, which changes nobody's term. If a quorum agrees, it enters the next term
//! as a candidate and asks for real votes. With a quorum of those it is the leader.
//!
//! Two rules keep partial partitions from turning into endless elections. A replica that has heard
//! from a leader within an election timeout refuses votes to others: so a member that cannot reach
//! the leader cannot depose it. A leader that cannot reach a quorum steps down: so its followers do
//! not stay loyal to a useless leader. Either rule alone can block a cluster for ever.
//!
//! A replica with a higher term, from an election that it lost, answers a leader's messages with
//! that term. The leader steps down and one election brings both into the same term; silence would
//! separate them for ever.
//!
//! Votes wait for the disk, so slow disks lengthen the timeouts here by a *slack*, which is zero on
//! a healthy cluster (`crate::flow::Suspicions`). Timing affects only progress, never safety,
//! unless reads use leases.

use std::collections::BTreeMap;
use std::time::Duration;

use synod_core::quorum::{self, Outcome};
use synod_core::{NodeId, Output, mutant};

use super::message::{Body, NUMBER_MAX, Position, Purpose, Term};
use super::{LeaderState, Message, Mutant, Part, Raft, Record};
use crate::flow::{Compacting as _, LeaderBased as _, Progress};

/// Whether each voter that has answered granted its vote. It includes the candidate's own vote once
/// that counts.
pub(super) type Tally = BTreeMap<NodeId, bool>;

impl Raft {
    /// Seeks an election, because no leader was heard from for an election timeout.
    pub(super) fn election_timeout(&mut self, out: &mut Output<Self>) {
        let purpose = if self.options.pre_vote { Purpose::Probe } else { Purpose::Election };
        self.campaign(purpose, out);
    }

    /// Starts a pre-vote or an election, if this replica may.
    pub(super) fn campaign(&mut self, purpose: Purpose, out: &mut Output<Self>) {
        // If this attempt produces no leader, the next timeout starts another.
        self.restart_election_timer();
        if purpose == Purpose::Probe && self.is_eager {
            // When all replicas are restarted, the voters may not be up yet, so retry sooner.
            let heartbeat = self.options.heartbeat;
            let soon = self.now + self.rng.span(heartbeat, heartbeat * 3);
            self.election_due = self.election_due.min(soon);
        }
        if !self.may_campaign() {
            return;
        }
        self.leader = None;
        let last = self.log.last();
        let term = self.term.next();
        if purpose == Purpose::Probe {
            // Stay in the current term. Otherwise a replica that is cut off would raise its term
            // with each timeout, and depose the leader when it returns (thesis 9.6).
            self.part = Part::PreCandidate(Tally::from([(self.id, true)]));
            for voter in self.other_voters() {
                // A pre-vote promises nothing, so nothing waits for the disk.
                out.send_early(voter, Message::RequestVote { term, last, purpose });
            }
        } else {
            self.begin_term(term, Some(self.id), out);
            // The candidate's own vote is added by `count_own_vote`.
            self.part = Part::Candidate(Tally::new());
            for voter in self.other_voters() {
                // Wait for the disk: a voter that loses its own records relies on the candidate to
                // remember this term (see `repair`).
                out.send(voter, Message::RequestVote { term, last, purpose });
            }
        }
        // The only voter of a cluster gets no replies, and has won its pre-vote already.
        self.count_votes(out);
    }

    /// Grants or refuses a vote in `term` to a candidate whose log ends at `last`.
    pub(super) fn on_request_vote(
        &mut self,
        from: NodeId,
        term: Term,
        last: Position,
        purpose: Purpose,
        out: &mut Output<Self>,
    ) {
        // While the leader is alive, do not even adopt the candidate's term: a replica that was
        // removed, or cannot reach the leader, would depose it again and again (thesis 4.2.3). In a
        // transfer, however, the leader itself wants the election.
        let is_loyal = purpose != Purpose::Transfer && self.has_live_leader();
        if term < self.term || is_loyal {
            self.refuse_vote(from, purpose, out);
            return;
        }
        if purpose == Purpose::Probe {
            self.answer_pre_vote(from, term, last, out);
            return;
        }

        // The election restriction (5.4.1). A candidate whose log is behind this one may lack a
        // committed entry, and would overwrite that entry as leader.
        let is_up_to_date = last.is_up_to_date_with(self.log.last());
        mutant!(self, VoteIgnoresLog => let is_up_to_date = true);

        if term > self.term {
            // Enter the later term even if the candidate is refused (5.1). One record holds both
            // the term and the vote.
            self.become_follower(term, is_up_to_date.then_some(from), out);
            // The lost leader's last entries may have arrived here since the pre-vote, which makes
            // this replica the better candidate. Hints for the old term no longer start an
            // election, so it would wait for its whole timeout.
            let should_take_over = !is_up_to_date && self.suspicions.has_lost_leader();
            mutant!(self, LongerLogWaits => let should_take_over = false);
            if should_take_over {
                self.campaign_soon(Duration::ZERO);
            }
        } else if self.voted_for.is_none() && self.leader.is_none() && is_up_to_date {
            // A replica has one vote in a term, so two candidates cannot both win it (5.2).
            self.record_vote(Some(from), out);
        }

        // Answer from the recorded vote, so that a repeated request gets the same answer while the
        // term has no leader.
        let is_granted = self.voted_for == Some(from) && self.leader.is_none() && is_up_to_date;
        if !is_granted {
            self.refuse_vote(from, purpose, out);
            return;
        }
        // Give the candidate time to win. A refusal does not restart the timer, or a candidate that
        // cannot win would keep delaying those that can.
        self.restart_election_timer();
        let vote = Message::Vote { term, purpose, granted: true };
        mutant!(self, VoteBeforeDisk => return out.send_early(from, vote));
        // Wait for the disk: a vote that is forgotten in a crash could be given twice.
        out.send(from, vote);
    }

    /// Says whether the sender would get this replica's vote in `term`. Nothing is recorded, so
    /// several replicas can be granted a pre-vote for the same term.
    fn answer_pre_vote(
        &mut self,
        from: NodeId,
        term: Term,
        last: Position,
        out: &mut Output<Self>,
    ) {
        let purpose = Purpose::Probe;
        if term > self.term && last.is_up_to_date_with(self.log.last()) {
            // A pre-vote promises nothing.
            out.send_early(from, Message::Vote { term, purpose, granted: true });
            self.give_way_to(from);
        } else {
            self.refuse_vote(from, purpose, out);
        }
    }

    /// Avoids competing with a rival that was just granted a pre-vote, if disks are slow. The
    /// rival's real request waits for its disk, and an election started meanwhile splits the vote.
    fn give_way_to(&mut self, rival: NodeId) {
        let slack = self.suspicions.slack();
        if slack.is_zero() {
            return;
        }
        // If both ask at once, only one should give way: the lower ID continues.
        let is_asking_too = matches!(self.part, Part::PreCandidate(_));
        if is_asking_too && self.id < rival {
            return;
        }
        // A rival that hears no answers asks for ever, and would postpone every election.
        let is_first_time = !self.gave_way_to.contains(&rival);
        mutant!(self, GivesWayForever => let is_first_time = true);
        if !is_first_time {
            return;
        }
        self.gave_way_to.insert(rival);
        if is_asking_too {
            self.part = Part::Follower;
        }
        // Wait for at least three quarters of the slack from now. This subtracts a quarter, because
        // `campaign_due` adds the whole slack during an election.
        self.election_due = self.election_due.max(self.now - slack / 4);
    }

    /// Refuses a vote with this replica's term, from which an outdated candidate catches up.
    fn refuse_vote(&self, from: NodeId, purpose: Purpose, out: &mut Output<Self>) {
        // A refusal promises nothing.
        out.send_early(from, Message::Vote { term: self.term, purpose, granted: false });
    }

    /// Counts a voter's reply, if it belongs to the pre-vote or election in progress.
    pub(super) fn on_vote(
        &mut self,
        from: NodeId,
        term: Term,
        purpose: Purpose,
        granted: bool,
        out: &mut Output<Self>,
    ) {
        // Only a refusal reveals a later term. A granted pre-vote repeats the term that was asked
        // for, which its sender has not entered.
        if !granted && term > self.term {
            self.become_follower(term, None, out);
            return;
        }
        // A pre-vote, or a delayed vote of an earlier term, must not count in an election: its
        // sender is still free to vote for another candidate.
        let (tally, is_current) = match (&mut self.part, purpose) {
            (Part::PreCandidate(tally), Purpose::Probe) => {
                (tally, !granted || term == self.term.next())
            }
            (Part::Candidate(tally), Purpose::Election | Purpose::Transfer) => {
                (tally, term == self.term)
            }
            _ => return,
        };
        if !is_current {
            return;
        }
        tally.insert(from, granted);
        self.count_votes(out);
    }

    /// Counts a candidate's own vote once it is durable. Before that, a crash would let the
    /// candidate vote again in the same term.
    pub(super) fn count_own_vote(&mut self, out: &mut Output<Self>) {
        let Part::Candidate(tally) = &mut self.part else { return };
        if self.disk.holds(self.vote_lsn) && !tally.contains_key(&self.id) {
            tally.insert(self.id, true);
            self.count_votes(out);
        }
    }

    /// Takes the next role if the votes so far decide the pre-vote or election.
    pub(super) fn count_votes(&mut self, out: &mut Output<Self>) {
        let (Part::PreCandidate(tally) | Part::Candidate(tally)) = &self.part else { return };
        let outcome = quorum::joint_vote(self.members(), |node| tally.get(&node).copied());
        if matches!(self.part, Part::Candidate(_)) && self.is_split_after_hint(tally) {
            // A rival may have won. Without a pre-vote, the next term would depose a distant winner
            // whose first append is still on its way.
            let one_way = self.suspicions.slack() / 4;
            mutant!(self, DeposesDistantWinner => let one_way = Duration::ZERO);
            self.campaign_soon(if self.options.pre_vote { Duration::ZERO } else { one_way });
        }
        match (outcome, &self.part) {
            (Outcome::Pending, _) => {}
            // Try again only at the next timeout, so that a better candidate can come first.
            (Outcome::Lost, _) => self.part = Part::Follower,
            (Outcome::Won, Part::PreCandidate(_)) => self.campaign(Purpose::Election, out),
            (Outcome::Won, _) => self.become_leader(out),
        }
    }

    /// Brings the next attempt forward, because the current election is not expected to succeed.
    /// That attempt waits for at least `pause`.
    fn campaign_soon(&mut self, pause: Duration) {
        let heartbeat = self.options.heartbeat;
        let slack = self.suspicions.slack();
        // The delay is random so that rivals do not collide again. The slower their requests are,
        // the further apart they must be.
        let soon = self.now + pause + self.rng.span(heartbeat / 10, heartbeat + slack / 2);
        // `campaign_due` adds the slack to wait for slow votes, which are of no use now.
        self.election_due = self.election_due.min(soon - slack);
    }

    /// Whether the leader was reported as lost, and after a refusal this election cannot be won
    /// with the reachable voters. The election is then repeated soon.
    fn is_split_after_hint(&self, tally: &Tally) -> bool {
        // Without a refusal, too few voters are reachable, and another attempt would end the same
        // way. Without pre-votes, each attempt would raise the term and queue a write.
        let was_refused = tally.values().any(|granted| !granted);
        mutant!(self, RepeatsHopelessElection => let was_refused = true);
        if !was_refused {
            return false;
        }
        let vote = |node| match tally.get(&node) {
            Some(&granted) => Some(granted),
            None if self.suspicions.rules_out(node) => Some(false),
            None => None,
        };
        self.suspicions.has_lost_leader()
            && quorum::joint_vote(self.members(), vote) == Outcome::Lost
    }

    /// Takes over after winning the election. The next flush announces that with an append.
    fn become_leader(&mut self, out: &mut Output<Self>) {
        assert!(matches!(self.part, Part::Candidate(_)), "only an elected candidate leads");
        assert!(self.disk.holds(self.vote_lsn), "one's own vote is durable before one leads");
        let heartbeat_due = self.now + self.options.heartbeat;
        self.part = Part::Leader(LeaderState::new(self.log.last().index.next(), heartbeat_due));
        self.leader = Some(self.id);
        self.is_eager = false;
        // After a restart the state may be ahead of the commit index. Everything in it was
        // committed, and a leader's log has all of that (5.4.3). Waiting to commit it again could
        // block for ever, if a peer needs this very snapshot first.
        self.commit = self.commit.max(self.delivered.min(self.log.last().index));
        self.settle_snapshot();
        self.update_peers();
        self.clients.reads.lead();
        // Entries of earlier terms are committed only together with an entry of this term (5.4.2),
        // and reads wait for that (section 8). No client may be writing, so append an empty entry.
        self.append_own(Body::Batch(synod_core::empty_batch()), out);
    }

    /// Becomes a follower if a message shows that a later term has begun (5.1).
    pub(super) fn see_term(&mut self, term: Term, out: &mut Output<Self>) {
        if term > self.term {
            self.become_follower(term, None, out);
        }
    }

    /// Enters a later term as a follower that knows no leader yet, with or without a vote.
    fn become_follower(&mut self, term: Term, voted_for: Option<NodeId>, out: &mut Output<Self>) {
        if matches!(self.part, Part::Leader(_)) {
            self.step_down();
        }
        self.part = Part::Follower;
        self.begin_term(term, voted_for, out);
    }

    /// Follows the sender of a leader's message, and restarts the election timer. Returns false if
    /// the sender is not the current leader: its message must then have no effect.
    pub(super) fn follow(&mut self, leader: NodeId, term: Term, out: &mut Output<Self>) -> bool {
        if term < self.term {
            return false;
        }
        self.see_term(term, out);
        // There cannot be two leaders in one term: the second is ignored.
        if self.leader.is_some_and(|known| known != leader) {
            return false;
        }
        // A candidate of this term has lost its election (5.2).
        self.part = Part::Follower;
        self.leader = Some(leader);
        self.is_eager = false;
        self.heard_leader = Some(self.now);
        // The leader's entries may retire the witness, so no grant outlasts them.
        self.granted = None;
        self.suspicions.follow(leader, term.0);
        self.restart_election_timer();
        true
    }

    /// Gives up leadership within the term. The vote stays, so the term gets no second leader.
    pub(super) fn step_down(&mut self) {
        self.part = Part::Follower;
        self.leader = None;
        self.clients.reads.stop_leading(self.now);
        self.restart_election_timer();
    }

    /// Enters a later term, and forgets what held only for the previous leader.
    fn begin_term(&mut self, term: Term, voted_for: Option<NodeId>, out: &mut Output<Self>) {
        assert!(term > self.term, "terms only grow: {term:?} after {:?}", self.term);
        self.term = term;
        self.leader = None;
        // Only committed entries are sure to be in the next leader's log.
        self.verified = self.commit;
        self.owes_appended = false;
        self.gave_way_to.clear();
        self.record_vote(voted_for, out);
    }

    /// Sets the vote, and writes it to the disk together with the term.
    fn record_vote(&mut self, voted_for: Option<NodeId>, out: &mut Output<Self>) {
        self.voted_for = voted_for;
        self.vote_lsn = out.record(Record::Vote { term: self.term, voted_for });
    }

    /// Restarts the election timeout; its random part prevents split votes (Raft 5.2).
    pub(super) fn restart_election_timer(&mut self) {
        // On slow disks a candidate is heard late, so the timers must be further apart.
        let spread = if self.leader.is_none() { self.suspicions.slack() } else { Duration::ZERO };
        let jitter = self.rng.span(Duration::ZERO, self.options.election_jitter + spread);
        self.election_due = self.now + self.options.election_timeout + jitter;
    }

    /// Draws the timeout again if it is longer than the disks now justify. It was drawn while a
    /// disk hung, and this may be the only replica that can win.
    pub(super) fn shorten_wait(&mut self) {
        mutant!(self, KeepsSlowTimeout => return);
        let longest =
            self.options.election_timeout + self.options.election_jitter + self.suspicions.slack();
        if self.election_due > self.now + longest {
            self.restart_election_timer();
        }
    }

    /// Whether a leader was heard from so recently that votes against it would only disturb it.
    fn has_live_leader(&self) -> bool {
        // Without check-quorum, a leader that cannot commit keeps sending heartbeats. The followers
        // that it reaches must be free to replace it.
        if !self.options.check_quorum {
            return false;
        }
        if matches!(self.part, Part::Leader(_)) {
            return true;
        }
        self.has_heard_leader_lately()
    }

    /// Whether a leader that is not known to be lost was heard within an election timeout.
    pub(super) fn has_heard_leader_lately(&self) -> bool {
        // The failure detector can know of a crash long before the timeout.
        if self.suspicions.has_lost_leader() {
            return false;
        }
        self.heard_leader.is_some_and(|heard| self.now.since(heard) < self.options.election_timeout)
    }

    /// Whether this leader has heard from a quorum lately. A single voter that is adding a second
    /// one is still a quorum by itself: the second may not have been started yet.
    pub(super) fn has_quorum(&self) -> bool {
        self.decided_alone().is_some() || self.quorum_is_near()
    }

    /// Whether this replica's disk has made no progress for so long that another should lead.
    pub(super) fn is_disk_stuck(&self) -> bool {
        let patience = self.suspicions.disk_patience(self.options.disk_stuck_after);
        self.disk.is_stuck(self.now, patience)
    }

    /// Whether an election could succeed now. A stuck disk cannot record the candidate's vote, and
    /// peers ignore a term above `NUMBER_MAX`.
    fn may_campaign(&self) -> bool {
        self.may_ever_campaign() && !self.is_disk_stuck() && self.term.0 < NUMBER_MAX
    }

    fn other_voters(&self) -> Vec<NodeId> {
        let members = self.log.members();
        members.all().filter(|node| *node != self.id && members.is_voter(*node)).collect()
    }

    /// Tracks exactly the other members of the configuration as peers.
    pub(super) fn update_peers(&mut self) {
        let Part::Leader(leading) = &mut self.part else { return };
        let members = self.log.members();
        // Assume that a new peer has the whole log. If not, it rejects the first append (5.3).
        let next = self.log.last().index.next();
        leading.peers.retain(|node, _| members.contains(*node));
        for node in members.all().filter(|node| *node != self.id) {
            leading.peers.entry(node).or_insert_with(|| Progress::new(next, self.now));
        }
    }
}
