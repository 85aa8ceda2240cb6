//! The proposals of a replica's clients, until they are delivered or certain never to be.
//!
//! A batch in flight to a failed leader may be in the next leader's log, so it cannot simply be
//! proposed again. The log eventually tells. A leader takes only proposals for its own term, and a
//! replica's batches in the order of their numbers: a delivered one proves that no earlier one
//! follows. If the terms of entries never decrease, as in Raft, a delivered entry of a later term
//! proves that none of an earlier term follows. Batches that are proven lost are refused, and may
//! be proposed again. If there is no proof, the client is told that the outcome is unknown, once
//! the next leader has had time to deliver what it found.

use std::collections::VecDeque;
use std::time::Duration;

use synod_core::{Batch, Command, NodeId, Output, Protocol, Refusal, Time};

/// The proposals of one replica, oldest first.
///
/// Invariant: terms never decrease from front to back, and neither do numbers within a term.
#[derive(Clone, Hash)]
pub(crate) struct Proposals<T> {
    waiting: VecDeque<PendingProposal<T>>,
}

#[derive(Clone, Hash)]
struct PendingProposal<T> {
    term: T,
    /// Its number, if it was forwarded to another replica.
    forwarded: Option<u64>,
    batch: Batch,
    /// When it was last sent.
    sent: Time,
    /// Whether it may have been decided without being seen here, or may still be decided by another
    /// leader.
    is_unsettled: bool,
    /// Whether an installed snapshot may contain it.
    may_be_covered: bool,
}

impl<T> Default for Proposals<T> {
    fn default() -> Self {
        Proposals { waiting: VecDeque::new() }
    }
}

impl<T: Copy + Ord> Proposals<T> {
    /// This replica, as leader of `term`, has appended a batch.
    pub(crate) fn appended(&mut self, term: T, batch: Batch, now: Time) {
        self.waiting.push_back(PendingProposal {
            term,
            forwarded: None,
            batch,
            sent: now,
            is_unsettled: false,
            may_be_covered: false,
        });
    }

    /// A batch was forwarded to the leader of `term`.
    pub(crate) fn forwarded(&mut self, term: T, number: u64, batch: Batch, now: Time) {
        let forwarded = Some(number);
        self.waiting.push_back(PendingProposal {
            term,
            forwarded,
            batch,
            sent: now,
            is_unsettled: false,
            may_be_covered: false,
        });
    }

    /// Removes a batch that was refused.
    pub(crate) fn withdraw(&mut self, batch: &Batch) {
        self.waiting.retain(|proposed| !proposed.is(batch));
    }

    /// An entry of `term` is delivered, and none of an earlier one follows.
    pub(crate) fn outlived<P: Protocol>(&mut self, term: T, out: &mut Output<P>) {
        while let Some(void) = self.waiting.pop_front_if(|proposed| proposed.term < term) {
            match void.may_be_covered {
                true => out.report_unknown(void.batch),
                false => out.refuse(void.batch, Refusal::LeaderChanged),
            }
        }
    }

    /// Commands are delivered to replica `me`.
    pub(crate) fn delivered<P: Protocol>(
        &mut self,
        commands: &[Command],
        me: NodeId,
        out: &mut Output<P>,
    ) {
        if self.waiting.is_empty() {
            return;
        }
        if commands.first().is_none_or(|command| command.id.origin != me) {
            return;
        }
        // Nearly always the oldest. A missing one was proposed before a restart.
        let Some(place) = self.waiting.iter().position(|proposed| proposed.is(commands)) else {
            return;
        };
        // Those for an earlier leader wait for their own proof, after which they can be proposed
        // again.
        let term = self.waiting[place].term;
        let older = self
            .waiting
            .iter()
            .take_while(|proposed| proposed.is_unsettled && proposed.term < term)
            .count();
        for void in self.waiting.drain(older..=place).take(place - older) {
            void.end(out);
        }
    }

    /// The state was replaced by a snapshot that ends with an entry of `term`: it is unknown
    /// whether it contains the pending proposals. Those for that term may still follow it.
    pub(crate) fn covered<P: Protocol>(&mut self, term: T, out: &mut Output<P>) {
        while let Some(lost) = self.waiting.pop_front_if(|proposed| proposed.term < term) {
            out.report_unknown(lost.batch);
        }
        for proposed in self.waiting.iter_mut().filter(|proposed| proposed.term == term) {
            (proposed.is_unsettled, proposed.may_be_covered) = (true, true);
        }
    }

    /// A leader was elected in `term`; it may or may not have the proposals for earlier ones.
    pub(crate) fn succeeded(&mut self, term: T, now: Time) {
        let settled = self.waiting.iter_mut().skip_while(|proposed| proposed.is_unsettled);
        for proposed in settled.take_while(|proposed| proposed.term < term) {
            (proposed.is_unsettled, proposed.sent) = (true, now);
        }
    }

    /// Whether a proposal for a term before `term` is pending.
    pub(crate) fn has_older(&self, term: T) -> bool {
        self.waiting.front().is_some_and(|proposed| proposed.term < term)
    }

    /// Gives up unsettled proposals that have not been delivered for `patience`.
    pub(crate) fn give_up<P: Protocol>(
        &mut self,
        now: Time,
        patience: Duration,
        out: &mut Output<P>,
    ) {
        let is_lost = |proposed: &mut PendingProposal<T>| {
            proposed.is_unsettled && now.since(proposed.sent) >= patience
        };
        while let Some(lost) = self.waiting.pop_front_if(is_lost) {
            out.report_unknown(lost.batch);
        }
    }

    /// The oldest batch for the leader of `term`, if it has not been delivered for `patience`: it,
    /// or all after it, may be lost. The leader detects duplicates by the number.
    pub(crate) fn late(&mut self, term: T, now: Time, patience: Duration) -> Option<(u64, Batch)> {
        let oldest = self
            .waiting
            .front_mut()
            .filter(|proposed| proposed.term >= term && !proposed.is_unsettled)?;
        let number = oldest.forwarded.filter(|_| now.since(oldest.sent) >= patience)?;
        oldest.sent = now;
        Some((number, oldest.batch.clone()))
    }

    /// When to call [`Proposals::late`] or [`Proposals::give_up`] next; `term` is `None` without a
    /// leader.
    pub(crate) fn late_at(&self, term: Option<T>, patience: Duration) -> Option<Time> {
        let oldest = self.waiting.front()?;
        let is_sent = oldest.forwarded.is_some() && term.is_some_and(|term| oldest.term >= term);
        let is_late = oldest.is_unsettled || is_sent;
        is_late.then(|| oldest.sent + patience)
    }
}

impl<T> PendingProposal<T> {
    /// Whether these are its commands.
    fn is(&self, commands: &[Command]) -> bool {
        let first = |commands: &[Command]| commands.first().map(|command| command.id);
        first(&self.batch) == first(commands)
    }

    /// It is certain that it will not be delivered any more.
    fn end<P: Protocol>(self, out: &mut Output<P>) {
        match self.is_unsettled {
            true => out.report_unknown(self.batch),
            false => out.refuse(self.batch, Refusal::LeaderChanged),
        }
    }
}
