//! The proposer (Paxos Made Simple, 2.2 and 2.4): an attempt for each slot in which this replica
//! proposes.
//!
//! An attempt goes through the two phases of the paper: it asks a majority to promise a ballot, and
//! then to accept the value of the highest-numbered proposal in the promises, or its own if there
//! is none.
//!
//! *A value is never chosen twice.* A value is "bound" to a slot once it was sent there in an
//! Accept. A preempted attempt moves an unbound value to another slot, because no acceptor has seen
//! it. A bound value stays until the slot's chosen value is known, and moves on only if that is a
//! different one. So a value can be chosen in at most one slot, and no table of earlier values is
//! needed.
//!
//! *Duels.* "It's easy to construct a scenario in which two proposers each keep issuing a sequence
//! of proposals with increasing numbers, none of which are ever chosen" (2.4). A preempted proposer
//! waits for a random time, which doubles with each loss, before it tries a higher ballot;
//! meanwhile the other one usually finishes the slot, often with the same value. And since only a
//! bound value must wait, most collisions end in phase 1 with the loser moving to the next slot.
//!
//! The paper elects a distinguished proposer to make progress; this protocol does without (that is
//! Multi-Paxos).

use std::collections::BTreeSet;
use std::time::Duration;

use synod_core::quorum::{Outcome, majority_vote};
use synod_core::{Index, NodeId, Output, ReadId, Rng, Time, empty_batch, mutant};

use super::message::{Ballot, Message, NUMBER_MAX, Proposal, Value};
use super::{ALPHA, Mutant, Options, Paxos};

/// After this many lost ballots in one slot, the wait grows beyond `backoff_max`.
const USUAL_LOSSES: u32 = 6;
/// The number of times that a preempted proposer's wait may double beyond `backoff_max`.
const GROWTH_DOUBLINGS_MAX: u32 = 7;

/// This replica's attempt to decide a slot.
pub(super) struct Attempt {
    /// The proposal number, from this incarnation.
    pub(super) ballot: Ballot,
    pub(super) phase: Phase,
    /// The value to propose if phase 1 finds none; `None` for a no-op.
    pub(super) own: Option<Value>,
    /// Whether `own` was proposed in this slot: then it must not move to another before the slot is
    /// decided.
    binding: Binding,
    /// The reads that wait for this ballot's phase 1, and since when. All began before the ballot.
    pub(super) reads: Vec<(ReadId, Time)>,
    /// When to repeat requests without a reply.
    retry_at: Time,
    /// The number of times that the attempt was preempted.
    losses: u32,
}

impl Attempt {
    /// When the attempt must act: repeat its requests, or try a higher ballot.
    fn due(&self) -> Time {
        match self.phase {
            Phase::Waiting { until } => until,
            Phase::Preparing { .. } | Phase::Accepting { .. } => self.retry_at,
        }
    }

    /// Draws the time to wait after a lost ballot, in which the winner can finish the slot. `slack`
    /// is the time that slow disks add to the two phases.
    fn backoff(&self, options: &Options, slack: Duration, rng: &mut Rng) -> Duration {
        if !options.jitter {
            return Duration::ZERO;
        }
        let usual = options.backoff_min * 2u32.saturating_pow(self.losses.min(16));
        // A duel that lasts shows that no round fits into the wait: the links are slow.
        let growth = 1 << self.losses.saturating_sub(USUAL_LOSSES).min(GROWTH_DOUBLINGS_MAX);
        let longest = usual.min(options.backoff_max) * growth + slack * 2;
        rng.span(longest / 8, longest)
    }
}

/// Whether an acceptor may have accepted the attempt's own value.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Binding {
    Free,
    Bound,
}

/// The phase of an attempt.
pub(super) enum Phase {
    /// Phase 1: the acceptors that have promised, and the highest-numbered proposal that they have
    /// accepted.
    Preparing { promised: BTreeSet<NodeId>, best: Option<Proposal> },
    /// Phase 2: the acceptors that have accepted.
    Accepting { value: Value, accepted: BTreeSet<NodeId> },
    /// Preempted with a bound value; tries a higher ballot at this time, unless a value is chosen
    /// before.
    Waiting { until: Time },
}

impl Paxos {
    /// Starts attempts for waiting batches and reads, up to the limit.
    pub(super) fn begin_attempts(&mut self, out: &mut Output<Self>) {
        mutant!(self, ReadJoinsLate => self.join_late());
        loop {
            let inflight = self.attempts.values().filter(|attempt| attempt.own.is_some()).count();
            let is_full = inflight >= self.options.inflight_max;
            let change = self.next_change(out);
            let has_value = change.is_some() || self.queue.has_batches();
            let may_propose = has_value && !is_full;
            if !may_propose && !self.needs_read_barrier() {
                return;
            }
            let Some(slot) = self.free_slot() else { return };
            // At the limit the attempt is for the reads, and takes no batch.
            let own = match change {
                Some(change) => Some(change),
                None if is_full => None,
                None => self.queue.take(self.options.batch_bytes_max).map(Value::Batch),
            };
            self.begin(slot, own, out);
        }
    }

    /// Whether the waiting reads should get an attempt even without a value. Such an attempt costs
    /// a no-op, so they wait while another attempt has reads, and then share the next one.
    fn needs_read_barrier(&self) -> bool {
        !self.queue.reads.is_empty()
            && self.attempts.values().all(|attempt| attempt.reads.is_empty())
    }

    /// The first open slot without a known proposer, which avoids a duel. It must be within
    /// [`ALPHA`] of the decided slots, because the acceptors of later slots are not known yet.
    pub(super) fn free_slot(&self) -> Option<Index> {
        let first = self.decided.next().0.max(self.floor().next().0);
        let mut slots = (first..=self.decided.0 + ALPHA).map(Index);
        let slot = slots
            .find(|slot| self.slots.is_untouched(*slot) && !self.attempts.contains_key(slot))?;
        self.may_propose_in(slot).then_some(slot)
    }

    /// Whether this replica is a member in a slot, and knows the slot's acceptors.
    pub(super) fn may_propose_in(&self, slot: Index) -> bool {
        let members = self.members_at(slot);
        members.contains(self.id) && !members.voters.is_empty()
    }

    /// Starts an attempt to get `own` chosen in a slot, or a no-op. All waiting reads join it.
    pub(super) fn begin(&mut self, slot: Index, own: Option<Value>, out: &mut Output<Self>) {
        let attempt = Attempt {
            // The ballot and the phase are placeholders until `prepare` sets them.
            ballot: Ballot::ZERO,
            phase: Phase::Waiting { until: self.now },
            own,
            binding: Binding::Free,
            reads: std::mem::take(&mut self.queue.reads),
            retry_at: self.now,
            losses: 0,
        };
        self.attempts.insert(slot, attempt);
        self.prepare(slot, out);
    }

    /// Phase 1a: "A proposer chooses a new proposal number n and sends a request to each member of
    /// some set of acceptors."
    fn prepare(&mut self, slot: Index, out: &mut Output<Self>) {
        let seen = self.slots.get(slot).map_or(Ballot::ZERO, |slot| slot.seen);
        let ballot = self.ballot_above(slot, seen);
        let Some(attempt) = self.attempts.get_mut(&slot) else { return };
        attempt.retry_at = self.now + self.options.retry;
        if ballot.round > NUMBER_MAX {
            // Acceptors would ignore this ballot. Only a faulty peer can drive the round so high.
            attempt.phase = Phase::Waiting { until: self.now + self.options.patience };
            return;
        }
        attempt.ballot = ballot;
        attempt.phase = Phase::Preparing { promised: BTreeSet::new(), best: None };
        self.top_round = self.top_round.max(ballot.round);
        for acceptor in self.other_voters(slot) {
            self.send_in_this_life(acceptor, Message::Prepare { slot, ballot }, out);
        }
        if self.members_at(slot).is_voter(self.id) {
            self.promise_myself(slot, ballot, out);
        } else {
            // A member without a vote promises nothing, but must still not use this ballot twice.
            self.slots.change(slot, |slot| slot.seen = ballot);
        }
    }

    /// A ballot of this proposer above `seen`. In a fresh slot each voter starts with a different
    /// round, and the assignment rotates with the slot, so that the same proposer does not win
    /// every collision.
    fn ballot_above(&self, slot: Index, seen: Ballot) -> Ballot {
        let round = if seen == Ballot::ZERO {
            let voters = &self.members_at(slot).voters;
            let place = voters.iter().position(|voter| *voter == self.id).unwrap_or(0) as u64;
            1 + (slot.0 + place) % voters.len().max(1) as u64
        } else {
            seen.round + 1
        };
        Ballot { round, node: self.id, life: self.life_of_ballots() }
    }

    /// The incarnation in this replica's ballots. A crash can erase the memory of a ballot that was
    /// sent, and without this number the ballot could be used again for another value.
    pub(super) fn life_of_ballots(&self) -> u64 {
        mutant!(self, ReusesBallots => return 1);
        self.life.number
    }

    /// Sends a request with a ballot of this incarnation.
    fn send_in_this_life(&self, to: NodeId, message: Message, out: &mut Output<Self>) {
        mutant!(self, ReusesBallots => return out.send_early(to, message));
        if self.life.lsn <= self.durable {
            // A request promises nothing.
            out.send_early(to, message);
        } else {
            // After a crash now, the next incarnation would get the same number. Wait for the disk.
            out.send(to, message);
        }
    }

    fn other_voters(&self, slot: Index) -> Vec<NodeId> {
        self.members_at(slot).voters.iter().copied().filter(|voter| *voter != self.id).collect()
    }

    /// Counts a promise, and starts phase 2 once a majority has promised.
    pub(super) fn on_promise(
        &mut self,
        from: NodeId,
        slot: Index,
        ballot: Ballot,
        accepted: Option<Proposal>,
        out: &mut Output<Self>,
    ) {
        let Some(attempt) = self.attempts.get_mut(&slot) else { return };
        mutant!(self.options, CountsOldAnswers => let ballot = attempt.ballot);
        // A promise of an earlier ballot does not report what the acceptor has accepted since.
        if ballot != attempt.ballot {
            return;
        }
        let Phase::Preparing { promised, best } = &mut attempt.phase else { return };
        promised.insert(from);
        // Keep the proposal with the highest ballot (P2c). If some ballot has chosen a value, then
        // every majority reports that ballot or a higher one. All higher ballots have proposed the
        // chosen value, by this same rule. Lower ballots may have proposed anything.
        if let Some(accepted) = accepted {
            let is_best = best.as_ref().is_none_or(|best| accepted.ballot > best.ballot);
            mutant!(self.options, PicksLowestBallot => let is_best = best.is_none() || !is_best);
            if is_best {
                *best = Some(accepted);
            }
        }
        // Fewer than a majority could miss every acceptor of a chosen value.
        let promised = promised.clone();
        let is_prepared = self.is_majority(slot, &promised);
        mutant!(self, MinorityPromises => let is_prepared = self.almost_majority(slot, &promised));
        if is_prepared {
            self.propose_in(slot, out);
        }
    }

    /// Whether `nodes` include a majority of the slot's acceptors.
    pub(super) fn is_majority(&self, slot: Index, nodes: &BTreeSet<NodeId>) -> bool {
        let voters = &self.members_at(slot).voters;
        // There is no majority without known acceptors.
        !voters.is_empty()
            && majority_vote(voters, |voter| nodes.contains(&voter).then_some(true)) == Outcome::Won
    }

    /// Phase 2a: "v is the value of the highest-numbered proposal among the responses, or is any
    /// value if the responses reported no proposals."
    fn propose_in(&mut self, slot: Index, out: &mut Output<Self>) {
        let Some(attempt) = self.attempts.get_mut(&slot) else { return };
        let Phase::Preparing { best, .. } = &mut attempt.phase else { return };
        let best = best.take();
        mutant!(self, IgnoresAccepted => let best = None);
        self.settle_reads(slot, best.is_none(), out);

        let Some(attempt) = self.attempts.get_mut(&slot) else { return };
        let value = match (best, &attempt.own) {
            // The reported value may be chosen already, so no other may be proposed.
            (Some(best), _) => best.value,
            (None, Some(own)) => {
                // Once an acceptor has the value, any proposer may find it and get it chosen here.
                attempt.binding = Binding::Bound;
                own.clone()
            }
            (None, None) => Value::Batch(empty_batch()),
        };
        let is_own = attempt.own.as_ref().is_some_and(|own| own.is(&value));
        attempt.retry_at = self.now + self.options.retry;
        attempt.phase = Phase::Accepting { value: value.clone(), accepted: BTreeSet::new() };
        let ballot = attempt.ballot;
        // This slot is spent on another proposer's value. An unbound value can try the next slot at
        // once.
        if !is_own && attempt.binding == Binding::Free {
            let own = attempt.own.take();
            self.release(own);
        }
        for acceptor in self.other_voters(slot) {
            // The Accept need not wait for the own acceptor's disk: even after a crash, this ballot
            // gets no other value.
            let accept = Message::Accept { slot, ballot, value: value.clone() };
            self.send_in_this_life(acceptor, accept, out);
        }
        // The own acceptor keeps its promises to other proposers, like any acceptor.
        let is_outbid = self.slots.get(slot).is_some_and(|slot| slot.promised > ballot);
        if self.members_at(slot).is_voter(self.id) && !is_outbid {
            self.accept_myself(slot, ballot, value, out);
        }
    }

    /// Serves or requeues the reads of an attempt whose phase 1 has ended. `is_empty` says whether
    /// no promise reported a value.
    fn settle_reads(&mut self, slot: Index, is_empty: bool, out: &mut Output<Self>) {
        let Some(attempt) = self.attempts.get_mut(&slot) else { return };
        let reads = std::mem::take(&mut attempt.reads);
        mutant!(self, ReadIgnoresAccepted => let is_empty = true);
        if !is_empty {
            // This slot and later ones may hold acknowledged writes. Try again in a later slot.
            self.queue.reads.extend(reads);
            return;
        }
        // A majority had accepted nothing here after the reads began, so nothing was chosen here by
        // then. Slots are delivered in order, so every acknowledged write is in an earlier slot.
        for (read, _) in reads {
            out.serve(read, slot.previous());
        }
    }

    /// Counts an acceptance, and announces the value as chosen once a majority has accepted it.
    pub(super) fn on_accepted(
        &mut self,
        from: NodeId,
        slot: Index,
        ballot: Ballot,
        out: &mut Output<Self>,
    ) {
        let Some(attempt) = self.attempts.get_mut(&slot) else { return };
        mutant!(self.options, CountsOldAnswers => let ballot = attempt.ballot);
        // The majority must accept the same ballot. Even the same value is not enough: a ballot in
        // between may have proposed another value, which a later phase 1 would prefer.
        if ballot != attempt.ballot {
            return;
        }
        let Phase::Accepting { value, accepted } = &mut attempt.phase else { return };
        accepted.insert(from);
        let value = value.clone();
        let accepted = accepted.clone();
        let is_chosen = self.is_majority(slot, &accepted);
        mutant!(self, MinorityChooses => let is_chosen = self.almost_majority(slot, &accepted));
        if is_chosen {
            for learner in self.everybody_else() {
                // A chosen value is a fact, not a promise.
                out.send_early(learner, Message::Chosen { slot, ballot });
            }
            self.learn(slot, value, out);
        }
    }

    /// Abandons a ballot that an acceptor has refused, and notes the ballot to exceed next time.
    pub(super) fn on_refused(&mut self, slot: Index, ballot: Ballot, promised: Ballot) {
        let is_current = self.attempts.get(&slot).is_some_and(|attempt| attempt.ballot == ballot);
        if is_current && promised > ballot {
            self.slots.change(slot, |slot| slot.seen = slot.seen.max(promised));
            self.outbid(slot, promised);
        }
    }

    /// Abandons this replica's ballot in a slot, if the ballot `by` of another proposer is higher.
    pub(super) fn outbid(&mut self, slot: Index, by: Ballot) {
        let Some(attempt) = self.attempts.get_mut(&slot) else { return };
        if by <= attempt.ballot || matches!(attempt.phase, Phase::Waiting { .. }) {
            return;
        }
        // The other proposer may find a bound value and get it chosen here. If that value moved to
        // another slot meanwhile, it would be applied twice.
        let may_move = attempt.binding == Binding::Free;
        mutant!(self.options, GoesOnEarly => let may_move = true);
        if may_move {
            // Leave the slot to the other proposer.
            if let Some(attempt) = self.attempts.remove(&slot) {
                self.release(attempt.own);
                self.queue.reads.extend(attempt.reads);
            }
            return;
        }
        attempt.losses += 1;
        let wait = attempt.backoff(&self.options, self.slack, &mut self.rng);
        attempt.phase = Phase::Waiting { until: self.now + wait };
        // Reads are not bound to a slot, and need not wait for the duel.
        self.queue.reads.append(&mut attempt.reads);
    }

    /// Requeues a value that certainly was not chosen in its slot.
    pub(super) fn release(&mut self, own: Option<Value>) {
        // A configuration is still in `self.change`, where `next_change` finds it.
        if let Some(Value::Batch(batch)) = own {
            self.queue.put_back(batch);
        }
    }

    /// Tries higher ballots after the back-off, and repeats requests without a reply.
    pub(super) fn continue_attempts(&mut self, out: &mut Output<Self>) {
        let now = self.now;
        let due: Vec<Index> = self
            .attempts
            .iter()
            .filter(|(_, attempt)| attempt.due() <= now)
            .map(|(slot, _)| *slot)
            .collect();
        for slot in due {
            let Some(attempt) = self.attempts.get_mut(&slot) else { continue };
            attempt.retry_at = now + self.options.retry;
            let ballot = attempt.ballot;
            let (message, answered) = match &attempt.phase {
                Phase::Waiting { .. } => {
                    self.prepare(slot, out);
                    continue;
                }
                Phase::Preparing { promised, .. } => {
                    (Message::Prepare { slot, ballot }, promised.clone())
                }
                Phase::Accepting { value, accepted } => {
                    (Message::Accept { slot, ballot, value: value.clone() }, accepted.clone())
                }
            };
            for acceptor in self.other_voters(slot) {
                if !answered.contains(&acceptor) {
                    self.send_in_this_life(acceptor, message.clone(), out);
                }
            }
        }
    }

    /// Ends the attempt in a decided slot.
    pub(super) fn end_attempt(&mut self, slot: Index, chosen: &Value) {
        let Some(attempt) = self.attempts.remove(&slot) else { return };
        self.queue.reads.extend(attempt.reads);
        match attempt.own {
            Some(own) if own.is(chosen) => {
                if matches!(own, Value::Members { .. })
                    && let Some(change) = &mut self.change
                {
                    change.chosen_in = Some(slot);
                }
            }
            // Another value was chosen, so even a bound value is free to try another slot.
            own => self.release(own),
        }
    }

    /// Ends the attempts in the slots that a peer's snapshot covers. A bound value may be in the
    /// snapshot, so it must not be proposed again: it is dropped, and its clients time out.
    pub(super) fn give_up_through(&mut self, at: Index) {
        while let Some(entry) = self.attempts.first_entry() {
            if *entry.key() > at {
                break;
            }
            let attempt = entry.remove();
            self.queue.reads.extend(attempt.reads);
            match (attempt.binding, attempt.own) {
                (Binding::Free, own) => self.release(own),
                (Binding::Bound, Some(Value::Members { .. })) => self.change = None,
                (Binding::Bound, _) => {}
            }
        }
        // `settle_change` will never see a slot that the snapshot skips.
        self.change.take_if(|change| change.chosen_in.is_some_and(|slot| slot <= at));
    }

    /// When the next attempt needs attention.
    pub(super) fn attempts_deadline(&self) -> Option<Time> {
        self.attempts.values().map(Attempt::due).min()
    }

    /// Removes all reads that have waited since `since` or longer, to be refused.
    pub(super) fn take_old_reads(&mut self, since: Time) -> Vec<ReadId> {
        let mut old = Vec::new();
        let lists = self.attempts.values_mut().map(|attempt| &mut attempt.reads);
        for list in lists.chain(std::iter::once(&mut self.queue.reads)) {
            old.extend(list.extract_if(.., |(_, at)| *at <= since).map(|(read, _)| read));
        }
        old
    }
}
