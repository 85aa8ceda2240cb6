//! Pending linearizable reads: on a leader until a quorum confirms its leadership, on a follower
//! until the leader returns an index.
//!
//! A leader groups reads into *rounds*: one round of heartbeats, answered by a quorum, confirms all
//! reads that waited when it began (Ongaro's thesis, 6.4). A follower groups its reads into
//! *requests* to the leader. Either way a read gets a *read index*: the position that the state
//! machine must reach before it serves the read.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use synod_core::{Index, NodeId, Output, Protocol, ReadId, Refusal, Time};

/// This many of a leader's rounds, or of a follower's requests, may be in flight without a pause
/// between them. On a fast network, more would each confirm only a few reads.
pub(crate) const UNSPACED_ROUNDS_MAX: usize = 2;

/// The pause before each further round or request. On a slow network a read waits for this long at
/// most, and not for the round trip of the reads before it.
const ROUND_SPACING: Duration = Duration::from_millis(4);

/// The largest number of a leader's rounds, or of a follower's requests, in flight at once. They
/// are 4 ms apart, so this is enough for a round trip of half a second.
pub(super) const ROUNDS_MAX: usize = 128;

/// The largest number of reads that wait for a round or a request. Further reads of clients are
/// refused as busy. Further requests of followers are dropped, and the followers repeat them.
const WAITING_MAX: usize = 1 << 18;

/// The reads that wait for a read barrier. `L` identifies a leader.
///
/// Invariant: a read never joins a round or request that has already begun. That round's index may
/// be older than a write that completed before the read arrived.
#[derive(Clone, Hash)]
pub(crate) struct Reads<L> {
    /// The reads that are not in a round or a request yet.
    waiting: Vec<ReadOrigin>,
    /// When the oldest read in `waiting` arrived, or this replica stepped down.
    waiting_since: Time,
    /// A leader's rounds, oldest first.
    rounds: VecDeque<Round<L>>,
    /// A follower's requests, oldest first.
    requests: VecDeque<Request<L>>,
    /// The number of requests in this incarnation.
    number: u64,
}

/// The origin of a read.
#[derive(Clone, Hash)]
pub(crate) enum ReadOrigin {
    /// A client of this replica.
    Here(ReadId),
    /// A follower's request, identified by the follower's incarnation (`life`) and a number within
    /// that incarnation.
    There { node: NodeId, life: u64, number: u64 },
}

/// Reads that one round of heartbeats confirms.
#[derive(Clone, Hash)]
struct Round<L> {
    number: u64,
    leader: L,
    /// The decided position when the round began.
    index: Index,
    began: Time,
    askers: Vec<ReadOrigin>,
}

/// Reads for which the leader was asked.
#[derive(Clone, Hash)]
struct Request<L> {
    number: u64,
    reads: Vec<ReadId>,
    /// When the request was first sent.
    since: Time,
    /// The leader that was last asked, and when.
    leader: L,
    sent: Time,
}

/// When the next round or request begins.
#[derive(Clone, Copy)]
pub(super) enum NextStart {
    Now,
    At(Time),
    /// No read waits, or an answer must come first.
    NotDue,
}

impl NextStart {
    pub(super) fn is_due(self, now: Time) -> bool {
        match self {
            NextStart::Now => true,
            NextStart::At(time) => time <= now,
            NextStart::NotDue => false,
        }
    }
}

impl<L> Default for Reads<L> {
    fn default() -> Self {
        Reads {
            waiting: Vec::new(),
            waiting_since: Time::ZERO,
            rounds: VecDeque::new(),
            requests: VecDeque::new(),
            number: 0,
        }
    }
}

impl<L: Copy + PartialEq> Reads<L> {
    /// Requeues the reads that were sent to an earlier leader, because this replica is now the
    /// leader and confirms them itself.
    pub(crate) fn lead(&mut self) {
        let reads = self.requests.drain(..).flat_map(|request| request.reads);
        self.waiting.extend(reads.map(ReadOrigin::Here));
    }

    /// Requeues the reads of this replica's clients for the next leader, after this replica has
    /// stepped down. Requests of followers are dropped: the followers repeat them.
    pub(crate) fn stop_leading(&mut self, now: Time) {
        let unconfirmed = self.rounds.drain(..).flat_map(|round| round.askers);
        let mut all: Vec<ReadOrigin> = unconfirmed.collect();
        all.append(&mut self.waiting);
        all.retain(|asker| matches!(asker, ReadOrigin::Here(_)));
        self.waiting = all;
        self.waiting_since = now;
    }

    /// Whether there is no room for another read.
    pub(crate) fn is_full(&self) -> bool {
        self.waiting.len() >= WAITING_MAX
    }

    /// Whether reads wait for a round or a request.
    pub(crate) fn is_waiting(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// Adds a read.
    pub(crate) fn wait(&mut self, asker: ReadOrigin, now: Time) {
        if self.waiting.is_empty() {
            self.waiting_since = now;
        }
        self.waiting.push(asker);
    }

    /// Removes the reads that wait for a round, to be answered without one.
    pub(crate) fn take_waiting(&mut self) -> Vec<ReadOrigin> {
        std::mem::take(&mut self.waiting)
    }

    /// Removes all reads of this replica's clients.
    pub(crate) fn take_own(&mut self) -> Vec<ReadId> {
        // Between them, these two calls move every request and round back to `waiting`.
        self.lead();
        self.stop_leading(Time::ZERO);
        self.take_waiting().into_iter().filter_map(ReadOrigin::here).collect()
    }

    /// Removes the waiting requests of the followers that `is_confirmed` selects.
    pub(super) fn take_waiting_of(
        &mut self,
        is_confirmed: impl Fn(NodeId) -> bool,
    ) -> Vec<ReadOrigin> {
        self.waiting.extract_if(.., |asker| asker.follower().is_some_and(&is_confirmed)).collect()
    }

    /// The followers whose requests wait for a round to begin.
    pub(super) fn waiting_followers(&self) -> BTreeSet<NodeId> {
        self.waiting.iter().filter_map(ReadOrigin::follower).collect()
    }

    /// The followers whose requests are in unconfirmed rounds.
    pub(super) fn followers_in_rounds(&self) -> BTreeSet<NodeId> {
        let askers = self.rounds.iter().flat_map(|round| &round.askers);
        askers.filter_map(ReadOrigin::follower).collect()
    }

    /// When the waiting reads may have their round or request, if `rounds_max` may be in flight.
    pub(super) fn next_start(&self, rounds_max: usize) -> NextStart {
        // A leader has only rounds, and a follower has only requests.
        let in_flight = self.rounds.len() + self.requests.len();
        if self.waiting.is_empty() || in_flight >= rounds_max {
            return NextStart::NotDue;
        }
        let last_round = self.rounds.back().map(|round| round.began);
        let last_request = self.requests.back().map(|request| request.since);
        match last_round.or(last_request) {
            Some(last) if in_flight >= UNSPACED_ROUNDS_MAX => NextStart::At(last + ROUND_SPACING),
            _ => NextStart::Now,
        }
    }

    /// Starts a round for all waiting reads; `index` is the present decided position.
    pub(crate) fn begin_round(&mut self, number: u64, leader: L, index: Index, now: Time) {
        let askers = self.take_waiting();
        self.rounds.push_back(Round { number, leader, index, began: now, askers });
    }

    /// Removes the requests of one follower from the rounds up to `confirmed`, and returns them
    /// with the read index of their round.
    pub(super) fn take_confirmed_of(
        &mut self,
        follower: NodeId,
        confirmed: u64,
    ) -> Vec<(Vec<ReadOrigin>, Index)> {
        let mut taken = Vec::new();
        for round in self.rounds.iter_mut().take_while(|round| round.number <= confirmed) {
            let requests = round.askers.extract_if(.., |asker| asker.follower() == Some(follower));
            taken.push((requests.collect(), round.index));
        }
        self.rounds.retain(|round| !round.askers.is_empty());
        taken
    }

    /// Adds the waiting reads to a request in flight. Only a mutant does that.
    pub(super) fn join_sent_request(&mut self) {
        if let Some(request) = self.requests.back_mut() {
            request.reads.extend(self.waiting.drain(..).filter_map(ReadOrigin::here));
        }
    }

    /// Whether there are unconfirmed rounds.
    pub(crate) fn has_rounds(&self) -> bool {
        !self.rounds.is_empty()
    }

    /// Removes the oldest round if it is confirmed, and returns its reads and their read index.
    /// `confirmed` is the latest round that a quorum has answered; it confirms earlier rounds too.
    pub(crate) fn next_confirmed(
        &mut self,
        confirmed: u64,
        leader: L,
    ) -> Option<(Vec<ReadOrigin>, Index)> {
        let is_over = |round: &mut Round<L>| round.number <= confirmed || round.leader != leader;
        while let Some(round) = self.rounds.pop_front_if(is_over) {
            if round.leader == leader {
                return Some((round.askers, round.index));
            }
            // This replica began the round in an earlier view, so its reads need a new round.
            self.waiting.extend(round.askers);
        }
        None
    }

    /// Returns the numbers of the requests that the caller must send to `leader`: the requests that
    /// went to another leader, and a new request for the waiting reads if it is due.
    pub(crate) fn requests_to(&mut self, leader: L, now: Time, rounds_max: usize) -> Vec<u64> {
        let mut numbers = self.ask_again(leader, now, |request| request.leader != leader);
        if self.next_start(rounds_max).is_due(now) {
            self.number += 1;
            let reads = self.take_waiting().into_iter().filter_map(ReadOrigin::here).collect();
            self.requests.push_back(Request {
                number: self.number,
                reads,
                since: now,
                leader,
                sent: now,
            });
            numbers.push(self.number);
        }
        numbers
    }

    /// The numbers of the requests that were not answered for `retry`, to be sent again.
    pub(crate) fn late_requests(&mut self, leader: L, now: Time, retry: Duration) -> Vec<u64> {
        self.ask_again(leader, now, |request| now.since(request.sent) >= retry)
    }

    /// Marks the requests that `is_due` selects as sent to `leader`, and returns their numbers.
    fn ask_again(
        &mut self,
        leader: L,
        now: Time,
        is_due: impl Fn(&Request<L>) -> bool,
    ) -> Vec<u64> {
        let mut numbers = Vec::new();
        for request in &mut self.requests {
            if is_due(request) {
                request.leader = leader;
                request.sent = now;
                numbers.push(request.number);
            }
        }
        numbers
    }

    /// Removes an answered request and returns its reads; none for a duplicate or late answer.
    pub(crate) fn answered(&mut self, number: u64) -> Vec<ReadId> {
        let place = self.requests.iter().position(|request| request.number == number);
        let request = place.and_then(|place| self.requests.remove(place));
        request.map_or_else(Vec::new, |request| request.reads)
    }

    /// Refuses a follower's reads that have had no answer for `patience`.
    pub(crate) fn give_up<P: Protocol>(
        &mut self,
        now: Time,
        patience: Duration,
        out: &mut Output<P>,
    ) {
        while let Some(request) =
            self.requests.pop_front_if(|request| now.since(request.since) >= patience)
        {
            for read in request.reads {
                out.refuse_read(read, Refusal::NoLeader);
            }
        }
        if !self.waiting.is_empty() && now.since(self.waiting_since) >= patience {
            for read in self.waiting.drain(..).filter_map(ReadOrigin::here) {
                out.refuse_read(read, Refusal::NoLeader);
            }
        }
    }

    /// When a follower's reads must be sent again, if there is a leader, or given up.
    pub(crate) fn deadline(
        &self,
        has_leader: bool,
        retry: Duration,
        patience: Duration,
    ) -> Option<Time> {
        let request_expires = self.requests.front().map(|request| request.since + patience);
        let retry_due = if has_leader {
            self.requests.iter().map(|request| request.sent + retry).min()
        } else {
            None
        };
        let waiting_expires = self.is_waiting().then(|| self.waiting_since + patience);
        [request_expires, retry_due, waiting_expires].into_iter().flatten().min()
    }
}

impl ReadOrigin {
    /// The follower that has asked, if the read does not come from a client of this replica.
    fn follower(&self) -> Option<NodeId> {
        match self {
            ReadOrigin::Here(_) => None,
            ReadOrigin::There { node, .. } => Some(*node),
        }
    }

    /// The read's ID, if it comes from a client of this replica.
    fn here(self) -> Option<ReadId> {
        match self {
            ReadOrigin::Here(read) => Some(read),
            ReadOrigin::There { .. } => None,
        }
    }
}

/// Answers reads with the read index `index`; `message` creates the reply to a follower, by the
/// incarnation and number of its request.
pub(crate) fn answer<P: Protocol>(
    askers: Vec<ReadOrigin>,
    index: Index,
    out: &mut Output<P>,
    message: impl Fn(u64, u64) -> P::Message,
) {
    for asker in askers {
        match asker {
            ReadOrigin::Here(read) => out.serve(read, index),
            // The reply need not wait for the disk: no crash here can undo a decision.
            ReadOrigin::There { node, life, number } => out.send_early(node, message(life, number)),
        }
    }
}
