//! The proposals of a replica's clients, until they are delivered or certain never to be.
//!
//! A batch in flight to a failed leader may be in the next leader's log, so it cannot simply be
//! proposed again: it could be applied twice. Only the log can prove that a batch is lost:
//!
//! - A leader takes only proposals for its own term, and a replica's batches in the order of their
//!   numbers. So a delivered batch proves that no earlier batch follows.
//! - If the terms of entries never decrease, as in Raft, a delivered entry proves that no batch for
//!   an earlier term follows.
//!
//! A batch that is proven lost is *refused*, and may be proposed again. Without a proof, its
//! outcome is reported as *unknown*, once the next leader has had time to deliver what it found.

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
    /// The term of the leader that the batch was given to.
    term: T,
    /// The number under which the batch was forwarded; `None` if this replica was the leader.
    forwarded: Option<u64>,
    batch: Batch,
    /// When the batch was last sent, or its leader was replaced. Timeouts count from here.
    sent: Time,
    /// Whether the batch may be in a snapshot, or may still be decided by a later leader. An
    /// unsettled batch is never resent, and its outcome is reported as unknown after a timeout.
    is_unsettled: bool,
    /// Whether an installed snapshot may contain the batch, so that it can never be proven lost.
    may_be_covered: bool,
}

impl<T> Default for Proposals<T> {
    fn default() -> Self {
        Proposals { waiting: VecDeque::new() }
    }
}

impl<T: Copy + Ord> Proposals<T> {
    /// Tracks a batch that this replica has appended as the leader of `term`.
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

    /// Tracks a batch that was forwarded to the leader of `term`.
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

    /// Answers the clients of all proposals for terms before `term`. The caller must know that none
    /// of these proposals can be decided any more.
    pub(crate) fn outlived<P: Protocol>(&mut self, term: T, out: &mut Output<P>) {
        while let Some(lost) = self.waiting.pop_front_if(|proposed| proposed.term < term) {
            // A refusal says that the batch had no effect. This replica knows that only if it has
            // seen every entry, and skipped none with a snapshot.
            if lost.may_be_covered {
                out.report_unknown(lost.batch);
            } else {
                out.refuse(lost.batch, Refusal::LeaderChanged);
            }
        }
    }

    /// Removes the proposal with these delivered commands, if replica `me` made it, and ends the
    /// proposals that it has overtaken.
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
        // The match is nearly always the oldest. There is none for a batch from before a restart.
        let Some(place) = self.waiting.iter().position(|proposed| proposed.is(commands)) else {
            return;
        };
        // Unsettled proposals for an earlier leader stay. Ending them now would report an unknown
        // outcome, while `outlived` may yet prove that they can be proposed again.
        let term = self.waiting[place].term;
        let older = self
            .waiting
            .iter()
            .take_while(|proposed| proposed.is_unsettled && proposed.term < term)
            .count();
        // The last of the drained proposals is the delivered one, which needs no answer.
        for overtaken in self.waiting.drain(older..=place).take(place - older) {
            overtaken.end(out);
        }
    }

    /// Notes that the state was replaced by a snapshot that ends in `term`, and may contain any
    /// proposal up to that term. Proposals for earlier terms are reported as unknown. Proposals for
    /// `term` stay, because they may still be delivered after the snapshot.
    pub(crate) fn covered<P: Protocol>(&mut self, term: T, out: &mut Output<P>) {
        while let Some(lost) = self.waiting.pop_front_if(|proposed| proposed.term < term) {
            out.report_unknown(lost.batch);
        }
        for proposed in self.waiting.iter_mut().filter(|proposed| proposed.term == term) {
            proposed.is_unsettled = true;
            proposed.may_be_covered = true;
        }
    }

    /// Notes that `term` has a leader, which may or may not have found the proposals for earlier
    /// terms. Their timeouts restart, to give that leader time to deliver them.
    pub(crate) fn succeeded(&mut self, term: T, now: Time) {
        let settled = self.waiting.iter_mut().skip_while(|proposed| proposed.is_unsettled);
        for proposed in settled.take_while(|proposed| proposed.term < term) {
            proposed.is_unsettled = true;
            proposed.sent = now;
        }
    }

    /// Whether a proposal for a term before `term` is pending.
    pub(crate) fn has_older(&self, term: T) -> bool {
        self.waiting.front().is_some_and(|proposed| proposed.term < term)
    }

    /// Reports an unknown outcome for unsettled proposals that have waited for `patience`.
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

    /// Returns the number and batch of the oldest proposal for resending, and restarts its timeout.
    /// Returns `None` unless it was forwarded to the leader of the current `term`, and has waited
    /// for `patience`.
    pub(crate) fn late(&mut self, term: T, now: Time, patience: Duration) -> Option<(u64, Batch)> {
        let oldest = self.waiting.front_mut()?;
        let number = oldest.forwarded?;
        // Only the leader that got the batch first can recognize a duplicate by its number.
        let may_resend = oldest.term >= term && !oldest.is_unsettled;
        if !may_resend || now.since(oldest.sent) < patience {
            return None;
        }
        oldest.sent = now;
        Some((number, oldest.batch.clone()))
    }

    /// When to call [`Proposals::late`] or [`Proposals::give_up`] next; `term` is `None` without a
    /// leader.
    pub(crate) fn late_at(&self, term: Option<T>, patience: Duration) -> Option<Time> {
        let oldest = self.waiting.front()?;
        let may_resend = oldest.forwarded.is_some() && term.is_some_and(|term| oldest.term >= term);
        let has_timeout = oldest.is_unsettled || may_resend;
        has_timeout.then(|| oldest.sent + patience)
    }
}

impl<T> PendingProposal<T> {
    /// Whether these are the proposal's commands. The first command's ID identifies a batch.
    fn is(&self, commands: &[Command]) -> bool {
        let first = |commands: &[Command]| commands.first().map(|command| command.id);
        first(&self.batch) == first(commands)
    }

    /// Answers the client of a proposal that will not be delivered here any more.
    fn end<P: Protocol>(self, out: &mut Output<P>) {
        if self.is_unsettled {
            out.report_unknown(self.batch);
        } else {
            out.refuse(self.batch, Refusal::LeaderChanged);
        }
    }
}
