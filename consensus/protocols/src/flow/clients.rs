//! Client requests in protocols with a leader: a follower forwards batches and reads, and resends
//! what may be lost; a leader confirms reads.
//!
//! A linearizable read must see everything that was decided before it began. The leader's decided
//! position, the *read index*, covers all of that, unless a newer leader exists that it has not
//! heard of. So the leader notes the index, and then confirms that it still leads: with a round of
//! heartbeats that a quorum answers, or with a lease (Ongaro's thesis, 6.4). The read is served
//! once the state machine has reached the index.
//!
//! # A follower's request is its answer to the round
//!
//! A round shows that each member of a quorum, at some time after the read began, had not entered a
//! later term than the leader's. So no later leader was elected before the read began. A follower's
//! request shows the same about that follower, for the reads in that request:
//!
//! 1. The request is sent after these reads began ([`super::reads`]).
//! 2. A follower asks only the leader of its own term, and that replica's term never decreases. So
//!    the follower's term was not above the term in which the receiver now leads.
//!
//! Of three voters, the leader and the asker are a quorum, and the leader answers at once. Of five,
//! the round needs one answer less. The request carries no term, and followers of all releases keep
//! both rules. It proves nothing for other reads, which may have begun after it was sent.

use synod_core::{Batch, Index, NodeId, Output, ReadId, Refusal, Time, mutant};

use super::mutants::count_as_answers;
use super::reads::{NextStart, ROUNDS_MAX, ReadOrigin, answer};
use super::{Mutant, TakesHints};

/// The requests of clients at a replica of a protocol with a leader.
pub(crate) trait Requests: TakesHints {
    /// Whether a follower's request for a read index counts as its answer to the round.
    const COUNTS_ASKER: bool = true;
    /// How many rounds, or requests for a read index, may be in flight.
    const ROUNDS_IN_FLIGHT: usize = ROUNDS_MAX;

    /// The message that returns a read index to a follower. Here and below, `life` is the
    /// follower's incarnation, and `number` identifies its request or batch within that
    /// incarnation.
    fn telling_index(term: Self::Term, life: u64, number: u64, index: Index) -> Self::Message;
    /// The message that forwards a batch.
    fn forwarding(term: Self::Term, life: u64, number: u64, batch: Batch) -> Self::Message;
    /// The message that requests a read index.
    fn asking_for_index(term: Self::Term, life: u64, number: u64) -> Self::Message;

    /// Proposes a batch of this replica's clients.
    fn propose(&mut self, batch: Batch, out: &mut Output<Self>) {
        let Some(leadership) = self.leadership() else {
            match self.leader() {
                Some((leader, _)) => self.forward(leader, batch, out),
                None => out.refuse(batch, Refusal::NoLeader),
            }
            return;
        };
        // During a transfer the log must stop growing, so that the receiver can catch up.
        if leadership.transfer.is_some() {
            out.refuse(batch, Refusal::NoLeader);
            return;
        }
        if self.is_busy() {
            out.refuse(batch, Refusal::Busy);
            return;
        }
        let term = self.term();
        let now = self.now();
        self.clients_mut().proposals.appended(term, batch.clone(), now);
        self.order(batch, out);
    }

    /// Orders a batch of a follower's clients, at most once. `sequence` is the follower's
    /// incarnation and its number for the batch. A dropped batch gets no reply: the follower sends
    /// it again, or learns from the log that it was lost.
    fn on_forward(
        &mut self,
        from: NodeId,
        term: Self::Term,
        sequence: (u64, u64),
        batch: Batch,
        out: &mut Output<Self>,
    ) {
        // The batch is meant for another term's leader, which may have ordered it already.
        if !self.leads_in(term) {
            return;
        }
        let Some(leadership) = self.leadership() else { return };
        if self.is_busy() || leadership.transfer.is_some() {
            return;
        }
        let Some(peer) = leadership.peers.get(&from) else { return };
        // Drop duplicates, and also batches that were overtaken: once the later batch is delivered,
        // the follower reports the earlier one to its client as not decided.
        let is_new = sequence > peer.forwarded;
        mutant!(self, ForwardTwice => let is_new = true);
        if is_new
            && let Some((leadership, _)) = self.leadership_mut()
            && let Some(peer) = leadership.peers.get_mut(&from)
        {
            peer.forwarded = sequence;
            self.order(batch, out);
        }
    }

    /// Queues a linearizable read of this replica's client for the next flush.
    fn read(&mut self, read: ReadId, out: &mut Output<Self>) {
        let now = self.now();
        let reads = &mut self.clients_mut().reads;
        if reads.is_full() {
            out.refuse_read(read, Refusal::Busy);
            return;
        }
        reads.wait(ReadOrigin::Here(read), now);
    }

    /// Queues a follower's request for a read index. If it is dropped, the follower repeats it.
    fn on_request_index(&mut self, node: NodeId, life: u64, number: u64) {
        let now = self.now();
        if self.leads() && !self.clients().reads.is_full() {
            self.clients_mut().reads.wait(ReadOrigin::There { node, life, number }, now);
        }
    }

    /// On the leader: starts a round for the waiting reads, or answers them at once.
    fn request_read_barrier(&mut self, out: &mut Output<Self>) {
        if !self.leads() {
            return;
        }
        let Some((_, leader)) = self.leader() else { return };
        // A new leader's decided position may lag behind writes that its predecessor acknowledged.
        if !self.clients().reads.is_waiting() || !self.knows_what_is_decided() {
            return;
        }
        let index = self.decided();
        if self.needs_no_round() {
            let askers = self.clients_mut().reads.take_waiting();
            self.answer_reads(askers, index, out);
            return;
        }
        mutant!(self, RequestConfirmsAllReads => self.confirm_all_by_requests(out));
        self.answer_without_round(index, out);
        let now = self.now();
        if !self.clients().reads.next_start(Self::ROUNDS_IN_FLIGHT).is_due(now) {
            return;
        }
        let Some((leadership, _)) = self.leadership_mut() else { return };
        // Use a new number: a reply to an earlier heartbeat shows only that this replica was the
        // leader before the reads arrived.
        leadership.round += 1;
        let round = leadership.round;
        self.clients_mut().reads.begin_round(round, leader, index, now);
        self.send_round(out);
        // A quorum of one has answered already.
        self.confirm_reads(out);
    }

    /// Answers the waiting requests of the followers that are a quorum together with this leader.
    fn answer_without_round(&mut self, index: Index, out: &mut Output<Self>) {
        if !Self::COUNTS_ASKER {
            return;
        }
        let mut followers = self.clients().reads.waiting_followers();
        followers.retain(|follower| self.is_quorum_with(*follower));
        let reads = &mut self.clients_mut().reads;
        let askers = reads.take_waiting_of(|follower| followers.contains(&follower));
        self.answer_reads(askers, index, out);
    }

    /// Lets the waiting requests confirm the rounds in flight. Only a mutant does that.
    fn confirm_all_by_requests(&mut self, out: &mut Output<Self>) {
        let followers = self.clients().reads.waiting_followers();
        if let Some((leadership, _)) = self.leadership_mut() {
            count_as_answers(leadership, &followers);
        }
        self.confirm_reads(out);
    }

    /// Answers the reads of every round that a quorum has confirmed.
    fn confirm_reads(&mut self, out: &mut Output<Self>) {
        if !self.clients().reads.has_rounds() {
            return;
        }
        let Some((_, leader)) = self.leader() else { return };
        let Some(confirmed) = self.confirmed_round(None) else { return };
        while let Some((askers, index)) = self.clients_mut().reads.next_confirmed(confirmed, leader)
        {
            self.answer_reads(askers, index, out);
        }
        if !Self::COUNTS_ASKER {
            return;
        }
        // A round that lacks only a follower's answer is complete for that follower's requests.
        for follower in self.clients().reads.followers_in_rounds() {
            let Some(confirmed) = self.confirmed_round(Some(follower)) else { continue };
            for (askers, index) in self.clients_mut().reads.take_confirmed_of(follower, confirmed) {
                self.answer_reads(askers, index, out);
            }
        }
    }

    /// Gives the read index to this replica's clients and to the followers that asked.
    fn answer_reads(&self, askers: Vec<ReadOrigin>, index: Index, out: &mut Output<Self>) {
        let term = self.term();
        answer(askers, index, out, |life, number| Self::telling_index(term, life, number, index));
    }

    /// Serves the reads of a request at the leader's index. It does not matter whether the sender
    /// still leads: a quorum has confirmed it since the reads began.
    fn on_read_index(&mut self, life: u64, number: u64, index: Index, out: &mut Output<Self>) {
        // Numbers start over at a restart. An answer from before it would give a stale index.
        if life != self.clients().life.number {
            return;
        }
        for read in self.clients_mut().reads.answered(number) {
            out.serve(read, index);
        }
    }

    /// Forwards a new batch to the leader.
    fn forward(&mut self, leader: NodeId, batch: Batch, out: &mut Output<Self>) {
        let term = self.term();
        let now = self.now();
        let clients = self.clients_mut();
        clients.forwarded += 1;
        let number = clients.forwarded;
        clients.proposals.forwarded(term, number, batch.clone(), now);
        self.send_proposal(leader, number, batch, out);
    }

    /// Does whatever is due. A replica has one timer, so each step checks its own deadline.
    fn on_timeout(&mut self, out: &mut Output<Self>) {
        if self.leads() {
            self.on_heartbeat_due(out);
        } else if self.now() >= self.campaign_due() {
            self.on_election_due(out);
        }
        self.other_timeouts(out);
        self.reads_timeout(out);
        self.forward_again(out);
    }

    /// When this replica starts an election; `None` for a leader, and for a replica that may not
    /// campaign.
    fn election_deadline(&self) -> Option<Time> {
        if self.leads() || !self.may_ever_campaign() {
            return None;
        }
        Some(self.campaign_due())
    }

    /// When [`Requests::on_timeout`] is due.
    fn next_timeout(&self) -> Option<Time> {
        let own = match self.leadership() {
            Some(leadership) => Some(leadership.heartbeat_due),
            None => self.may_ever_campaign().then_some(self.campaign_due()),
        };
        let deadlines =
            [own, self.reads_deadline(), self.spacing_deadline(), self.forward_deadline()];
        deadlines.into_iter().flatten().min()
    }

    /// When the pause before the next round or request ends. The flush after the timeout starts it.
    fn spacing_deadline(&self) -> Option<Time> {
        let NextStart::At(time) = self.clients().reads.next_start(Self::ROUNDS_IN_FLIGHT) else {
            return None;
        };
        let can_start =
            if self.leads() { self.knows_what_is_decided() } else { self.leader().is_some() };
        can_start.then_some(time)
    }

    /// Resends the oldest forwarded batch after a timeout. Also reports an unknown outcome for
    /// overdue proposals whose leader was replaced, or which a snapshot may contain.
    fn forward_again(&mut self, out: &mut Output<Self>) {
        let term = self.term();
        let now = self.now();
        let patience = self.timing().forward_patience();
        let leader = if self.follows() { self.leader() } else { None };
        let proposals = &mut self.clients_mut().proposals;
        proposals.give_up(now, patience, out);
        let Some((leader, _)) = leader else { return };
        if let Some((number, batch)) = proposals.late(term, now, patience) {
            self.send_proposal(leader, number, batch, out);
        }
    }

    /// When [`Requests::forward_again`] is due.
    fn forward_deadline(&self) -> Option<Time> {
        let term = self.leader().is_some().then(|| self.term());
        self.clients().proposals.late_at(term, self.timing().forward_patience())
    }

    /// Sends a batch to the leader. A retransmission must use the same `number`, by which the
    /// leader detects duplicates.
    fn send_proposal(&self, leader: NodeId, number: u64, batch: Batch, out: &mut Output<Self>) {
        let life = self.clients().life.number;
        self.send_in_this_life(leader, Self::forwarding(self.term(), life, number, batch), out);
    }

    /// Requests a read index for the waiting reads; repeats earlier requests if the leader has
    /// changed.
    fn forward_reads(&mut self, out: &mut Output<Self>) {
        let Some((to, leader)) = self.leader() else { return };
        let now = self.now();
        mutant!(self, ReadJoinsSentRequest => self.clients_mut().reads.join_sent_request());
        let numbers = self.clients_mut().reads.requests_to(leader, now, Self::ROUNDS_IN_FLIGHT);
        // Ask no other replica: a deposed leader would take the request as a confirmation.
        mutant!(self, AsksEveryMember => return self.ask_every_member(&numbers, out));
        self.ask_for_indices(to, &numbers, out);
    }

    /// On a follower: repeats requests for a read index that may be lost, and refuses reads that
    /// have waited too long.
    fn reads_timeout(&mut self, out: &mut Output<Self>) {
        if self.leads() {
            return;
        }
        let now = self.now();
        let timing = self.timing();
        let leader = self.leader();
        let reads = &mut self.clients_mut().reads;
        reads.give_up(now, timing.read_patience(leader.is_some()), out);
        let Some((to, leader)) = leader else { return };
        let numbers = reads.late_requests(leader, now, timing.read_retry());
        self.ask_for_indices(to, &numbers, out);
    }

    /// When [`Requests::reads_timeout`] is due.
    fn reads_deadline(&self) -> Option<Time> {
        if self.leads() {
            return None;
        }
        let timing = self.timing();
        let has_leader = self.leader().is_some();
        self.clients().reads.deadline(
            has_leader,
            timing.read_retry(),
            timing.read_patience(has_leader),
        )
    }

    fn ask_for_indices(&self, leader: NodeId, numbers: &[u64], out: &mut Output<Self>) {
        let life = self.clients().life.number;
        for &number in numbers {
            self.send_in_this_life(leader, Self::asking_for_index(self.term(), life, number), out);
        }
    }

    /// Sends the requests to all other members. Only a mutant does that.
    fn ask_every_member(&self, numbers: &[u64], out: &mut Output<Self>) {
        for member in self.configuration().all().filter(|member| *member != self.id()) {
            self.ask_for_indices(member, numbers, out);
        }
    }

    /// Sends a message that carries this incarnation's number, but not before that number is
    /// durable.
    fn send_in_this_life(&self, to: NodeId, message: Self::Message, out: &mut Output<Self>) {
        if self.holds(self.clients().life.lsn) {
            // A request promises nothing, and a crash cannot bring back this incarnation's number.
            out.send_early(to, message);
        } else {
            // After a crash now, the next incarnation would get the same number. Wait for the disk.
            out.send(to, message);
        }
    }
}

/// Writes the methods of [`Requests`] that create messages. The arguments name the field with the
/// term: in `Forward`, and in the messages about reads if they have one.
macro_rules! request_messages {
    ($term:ident, reads { $($of_reads:ident)? }) => {
        fn telling_index(_term: Self::Term, life: u64, number: u64, index: Index) -> Message {
            Message::ReadIndex { $($of_reads: _term,)? life, number, index }
        }

        fn forwarding(
            $term: Self::Term,
            life: u64,
            number: u64,
            batch: synod_core::Batch,
        ) -> Message {
            Message::Forward { $term, life, number, batch }
        }

        fn asking_for_index(_term: Self::Term, life: u64, number: u64) -> Message {
            Message::RequestIndex { $($of_reads: _term,)? life, number }
        }
    };
}

pub(crate) use request_messages;
