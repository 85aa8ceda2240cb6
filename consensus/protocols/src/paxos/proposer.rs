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

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use synod_core::quorum::{Outcome, majority_vote};
use synod_core::{Batch, Command, Index, NodeId, Output, ReadId, Time, batch_bytes, empty_batch};

use super::message::{Ballot, Message, NUMBER_MAX, Proposal, Value};
use super::{ALPHA, Paxos};

/// After this many lost ballots in one slot, the wait grows beyond `backoff_max`.
const USUAL_LOSSES: u32 = 6;
/// How often it may double then.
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
    /// Reads that began before this ballot.
    pub(super) reads: Vec<(ReadId, Time)>,
    /// When to repeat requests without a reply.
    retry_at: Time,
    /// The number of times that it was preempted.
    losses: u32,
}

impl Attempt {
    /// Whether its own value may move to another slot.
    pub(super) fn is_free(&self) -> bool {
        self.binding == Binding::Free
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

/// Batches and reads that wait for a slot.
#[derive(Default)]
pub(super) struct Queue {
    batches: VecDeque<Batch>,
    bytes: usize,
    /// Reads without a read barrier, and since when they wait.
    pub(super) reads: Vec<(ReadId, Time)>,
}

/// The number of commands joined into one value.
const BATCH_COMMANDS_MAX: usize = 8192;

impl Queue {
    /// The size of the waiting batches.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn push(&mut self, batch: Batch) {
        self.bytes += batch_bytes(&batch);
        self.batches.push_back(batch);
    }

    /// Puts a batch back at the front.
    pub(super) fn put_back(&mut self, batch: Batch) {
        self.bytes += batch_bytes(&batch);
        self.batches.push_front(batch);
    }

    /// The next value: several batches are joined if they are small.
    fn take(&mut self, bytes_max: usize) -> Option<Batch> {
        let first = self.batches.pop_front()?;
        let mut bytes = batch_bytes(&first);
        self.bytes -= bytes;
        let mut commands: Vec<Command> = Vec::new();
        while let Some(next) = self.batches.front() {
            let (more, count) = (batch_bytes(next), commands.len().max(first.len()) + next.len());
            if bytes + more > bytes_max || count > BATCH_COMMANDS_MAX {
                break;
            }
            if commands.is_empty() {
                commands.extend_from_slice(&first);
            }
            commands.extend_from_slice(next);
            bytes += more;
            self.bytes -= more;
            self.batches.pop_front();
        }
        Some(if commands.is_empty() { first } else { Batch::from(commands) })
    }

    /// Removes everything, to refuse it.
    pub(super) fn drain(&mut self) -> impl Iterator<Item = Batch> + '_ {
        self.bytes = 0;
        self.batches.drain(..)
    }

    fn is_empty(&self) -> bool {
        self.batches.is_empty() && self.reads.is_empty()
    }
}

impl Paxos {
    /// Starts attempts for waiting batches and reads, up to the limit.
    pub(super) fn begin_what_waits(&mut self, out: &mut Output<Self>) {
        self.join_late();
        loop {
            let own = self.attempts.values().filter(|attempt| attempt.own.is_some()).count();
            let change = self.next_change(out);
            if self.queue.is_empty() && change.is_none() {
                return;
            }
            // A read needs no slot of its own: it joins the next attempt. If nothing else waits,
            // that proposes a no-op.
            let full = own >= self.options.inflight_max;
            let only_reads = self.queue.batches.is_empty() && change.is_none();
            let fencing = || self.attempts.values().any(|attempt| !attempt.reads.is_empty());
            if (full || only_reads) && (self.queue.reads.is_empty() || fencing()) {
                return;
            }
            let Some(slot) = self.free_slot() else { return };
            let own = match change {
                Some(change) => Some(change),
                None if full => None,
                None => self.queue.take(self.options.batch_bytes_max).map(Value::Batch),
            };
            self.begin(slot, own, out);
        }
    }

    /// The first open slot without a known proposer.
    pub(super) fn free_slot(&self) -> Option<Index> {
        let first = self.decided.next().0.max(self.floor().next().0);
        let mut slots = (first..=self.decided.0 + ALPHA).map(Index);
        let slot = slots
            .find(|slot| self.slots.is_untouched(*slot) && !self.attempts.contains_key(slot))?;
        self.may_propose_in(slot).then_some(slot)
    }

    /// Only members of a slot's configuration propose in it; without known acceptors there is no
    /// attempt.
    pub(super) fn may_propose_in(&self, slot: Index) -> bool {
        let members = self.members_at(slot);
        members.contains(self.id) && !members.voters.is_empty()
    }

    /// Phase 1a in a slot of the window, with a ballot above all known ones.
    pub(super) fn begin(&mut self, slot: Index, own: Option<Value>, out: &mut Output<Self>) {
        let attempt = Attempt {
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

    /// "A proposer chooses a new proposal number n and sends a request to each member of some set
    /// of acceptors."
    fn prepare(&mut self, slot: Index, out: &mut Output<Self>) {
        let seen = self.slots.get(slot).map_or(Ballot::ZERO, |slot| slot.seen);
        let ballot = self.ballot_above(slot, seen);
        let Some(attempt) = self.attempts.get_mut(&slot) else { return };
        attempt.retry_at = self.now + self.options.retry;
        if ballot.round > NUMBER_MAX {
            // No ballot is higher than that: some peer is faulty.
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
            self.slots.change(slot, |slot| slot.seen = ballot);
        }
    }

    /// A number of this proposer's own set. In a fresh slot the first round rotates among the
    /// acceptors, so that of several concurrent proposers it is not always the same one that wins.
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

    fn other_voters(&self, slot: Index) -> Vec<NodeId> {
        self.members_at(slot).voters.iter().copied().filter(|voter| *voter != self.id).collect()
    }

    /// A promise of another acceptor or, once it is durable, of the own one.
    pub(super) fn on_promise(
        &mut self,
        from: NodeId,
        slot: Index,
        ballot: Ballot,
        accepted: Option<Proposal>,
        out: &mut Output<Self>,
    ) {
        let replaces = self.preference();
        let attempt =
            self.attempts.get_mut(&slot).filter(|attempt| self.options.counts(ballot, attempt));
        let Some(attempt) = attempt else { return };
        let Phase::Preparing { promised, best } = &mut attempt.phase else { return };
        promised.insert(from);
        if let Some(accepted) = accepted
            && best.as_ref().is_none_or(|best| replaces(accepted.ballot, best.ballot))
        {
            *best = Some(accepted);
        }
        let promised = promised.clone();
        if self.have_promised(slot, &promised) {
            self.propose_in(slot, out);
        }
    }

    /// Whether these are a majority of the slot's acceptors.
    pub(super) fn is_majority(&self, slot: Index, those: &BTreeSet<NodeId>) -> bool {
        let voters = &self.members_at(slot).voters;
        // There is no majority without known acceptors.
        !voters.is_empty()
            && majority_vote(voters, |voter| those.contains(&voter).then_some(true)) == Outcome::Won
    }

    /// Phase 2a: "v is the value of the highest-numbered proposal among the responses, or is any
    /// value if the responses reported no proposals."
    fn propose_in(&mut self, slot: Index, out: &mut Output<Self>) {
        let Some(attempt) = self.attempts.get_mut(&slot) else { return };
        let Phase::Preparing { best, .. } = &mut attempt.phase else { return };
        let (best, reads) = (best.take(), std::mem::take(&mut attempt.reads));
        let best = self.to_propose(best);
        // No value had been accepted by a majority that promised after the reads began: so none was
        // chosen here before, and everything acknowledged by then is in earlier slots.
        if self.is_barrier(best.as_ref()) {
            for (read, _) in reads {
                out.serve(read, slot.previous());
            }
        } else {
            self.queue.reads.extend(reads);
        }
        let Some(attempt) = self.attempts.get_mut(&slot) else { return };
        let value = match (best, &attempt.own) {
            (Some(best), _) => best.value,
            (None, Some(own)) => {
                attempt.binding = Binding::Bound;
                own.clone()
            }
            (None, None) => Value::Batch(empty_batch()),
        };
        let is_own = attempt.own.as_ref().is_some_and(|own| own.is(&value));
        attempt.retry_at = self.now + self.options.retry;
        attempt.phase = Phase::Accepting { value: value.clone(), accepted: BTreeSet::new() };
        let ballot = attempt.ballot;
        // Another proposer's value will be chosen here: this replica's unbound one need not wait
        // for that.
        if !is_own && attempt.binding == Binding::Free {
            let own = attempt.own.take();
            self.release(own);
        }
        for acceptor in self.other_voters(slot) {
            // Sent to the others while the own acceptor writes: the ballot has no other value, in
            // any incarnation.
            self.send_in_this_life(
                acceptor,
                Message::Accept { slot, ballot, value: value.clone() },
                out,
            );
        }
        let outbid = self.slots.get(slot).is_some_and(|slot| slot.promised > ballot);
        if self.members_at(slot).is_voter(self.id) && !outbid {
            self.accept_myself(slot, ballot, value, out);
        }
    }

    /// An acceptance of another acceptor or, once it is durable, of the own one.
    pub(super) fn on_accepted(
        &mut self,
        from: NodeId,
        slot: Index,
        ballot: Ballot,
        out: &mut Output<Self>,
    ) {
        let attempt =
            self.attempts.get_mut(&slot).filter(|attempt| self.options.counts(ballot, attempt));
        let Some(attempt) = attempt else { return };
        let ballot = attempt.ballot;
        let Phase::Accepting { value, accepted } = &mut attempt.phase else { return };
        accepted.insert(from);
        let (value, accepted) = (value.clone(), accepted.clone());
        if self.have_chosen(slot, &accepted) {
            for learner in self.everybody_else() {
                // A chosen value is a fact, not a promise.
                out.send_early(learner, Message::Chosen { slot, ballot });
            }
            self.learn(slot, value, out);
        }
    }

    /// An acceptor has promised a higher ballot.
    pub(super) fn on_refused(&mut self, slot: Index, ballot: Ballot, promised: Ballot) {
        let is_current = self.attempts.get(&slot).is_some_and(|attempt| attempt.ballot == ballot);
        if is_current && promised > ballot {
            self.slots.change(slot, |slot| slot.seen = slot.seen.max(promised));
            self.outbid(slot, promised);
        }
    }

    /// Another proposer uses a higher ballot in this slot. "If the acceptor ignores a request
    /// because it has already received a prepare request with a higher number, then it should
    /// probably inform the proposer, who should then abandon its proposal" (2.3).
    pub(super) fn outbid(&mut self, slot: Index, by: Ballot) {
        let Some(attempt) = self.attempts.get_mut(&slot).filter(|attempt| by > attempt.ballot)
        else {
            return;
        };
        if matches!(attempt.phase, Phase::Waiting { .. }) {
            return;
        }
        if self.options.may_move(attempt) {
            // The other proposer will finish the slot.
            if let Some(attempt) = self.attempts.remove(&slot) {
                self.release(attempt.own);
                self.queue.reads.extend(attempt.reads);
            }
            return;
        }
        attempt.losses += 1;
        let longest = self.options.backoff_min * 2u32.saturating_pow(attempt.losses.min(16));
        // A duel that lasts shows that no round fits into the wait: the links are slow.
        let growth = 1 << attempt.losses.saturating_sub(USUAL_LOSSES).min(GROWTH_DOUBLINGS_MAX);
        let longest = longest.min(self.options.backoff_max) * growth + self.slack * 2;
        let wait =
            if self.options.jitter { self.rng.span(longest / 8, longest) } else { Duration::ZERO };
        attempt.phase = Phase::Waiting { until: self.now + wait };
        self.queue.reads.append(&mut attempt.reads);
    }

    /// Moves a value to another slot that was certainly not chosen in its own.
    pub(super) fn release(&mut self, own: Option<Value>) {
        if let Some(Value::Batch(batch)) = own {
            self.queue.put_back(batch);
        }
        // A configuration is derived again from the latest one.
    }

    /// Tries higher ballots after the back-off, and repeats requests without a reply.
    pub(super) fn continue_attempts(&mut self, out: &mut Output<Self>) {
        let now = self.now;
        let due: Vec<Index> = self
            .attempts
            .iter()
            .filter(|(_, attempt)| match attempt.phase {
                Phase::Waiting { until } => until <= now,
                _ => attempt.retry_at <= now,
            })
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
                if let (Value::Members { .. }, Some(change)) = (own, &mut self.change) {
                    change.chosen_in = Some(slot);
                }
            }
            own => self.release(own),
        }
    }

    /// A snapshot covers these slots: the outcome of this replica's proposals there is unknown, so
    /// bound values are dropped, and their clients time out.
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
        self.change.take_if(|change| change.chosen_in.is_some_and(|slot| slot <= at));
    }

    /// When the next attempt needs attention.
    pub(super) fn attempts_deadline(&self) -> Option<Time> {
        let due = |attempt: &Attempt| match attempt.phase {
            Phase::Waiting { until } => until,
            _ => attempt.retry_at,
        };
        self.attempts.values().map(due).min()
    }

    /// Removes all reads that have waited since `since` or longer, to be refused.
    pub(super) fn old_reads(&mut self, since: Time) -> Vec<ReadId> {
        let mut old = Vec::new();
        let lists = self.attempts.values_mut().map(|attempt| &mut attempt.reads);
        for list in lists.chain(std::iter::once(&mut self.queue.reads)) {
            old.extend(list.extract_if(.., |(_, at)| *at <= since).map(|(read, _)| read));
        }
        old
    }
}
