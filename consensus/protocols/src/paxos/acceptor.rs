//! The acceptor (Paxos Made Simple, 2.2 and 2.5): its two handlers, and its durable state.
//!
//! "An acceptor needs to remember only the highest-numbered proposal that it has ever accepted and
//! the number of the highest-numbered prepare request to which it has responded [...] even if it
//! fails and then restarts." Both are on disk before the reply is sent. A replica's own proposer
//! uses its own acceptor, too, whose reply counts once it is durable ([`Votes`]).
//!
//! If the value is known to be chosen, the reply is the value instead of a promise.

use std::collections::VecDeque;

use synod_core::{Index, Lsn, NodeId, Output};

use super::message::{Ballot, Message, Proposal, Record, Value};
use super::{ALPHA, Paxos};

/// The number of slots after the known decided ones in which an acceptor takes part.
pub(super) const AHEAD_MAX: u64 = 4096;

/// Replies of this replica's acceptor to its own proposer that are not durable yet.
#[derive(Default)]
pub(super) struct Votes {
    waiting: VecDeque<(Lsn, Index, Ballot, Vote)>,
}

/// A reply of the own acceptor.
#[derive(Debug)]
pub(super) enum Vote {
    /// Phase 1.
    Promise(Option<Proposal>),
    /// Phase 2.
    Accepted,
}

impl Votes {
    fn push(&mut self, mark: Lsn, slot: Index, ballot: Ballot, vote: Vote) {
        self.waiting.push_back((mark, slot, ballot, vote));
    }

    fn pop(&mut self, durable: Lsn) -> Option<(Index, Ballot, Vote)> {
        let (_, slot, ballot, vote) = self.waiting.pop_front_if(|(mark, ..)| *mark <= durable)?;
        Some((slot, ballot, vote))
    }
}

impl Paxos {
    /// Phase 1b: "If an acceptor receives a prepare request with number n greater than that of any
    /// prepare request to which it has already responded, then it responds to the request with a
    /// promise not to accept any more proposals numbered less than n and with the highest-numbered
    /// proposal (if any) that it has accepted."
    pub(super) fn on_prepare(
        &mut self,
        from: NodeId,
        slot: Index,
        ballot: Ballot,
        out: &mut Output<Self>,
    ) {
        if !self.may_answer(from, slot, ballot, out) {
            return;
        }
        let promised = self.slots.get(slot).map_or(Ballot::ZERO, |slot| slot.promised);
        if ballot < promised {
            // A hint that the proposer will be preempted everywhere. It promises nothing.
            return out.send_early(from, Message::Refused { slot, ballot, promised });
        }
        let accepted = self.promise(slot, ballot, out);
        self.send_promise(from, Message::Promise { slot, ballot, accepted }, out);
        self.outbid(slot, ballot);
    }

    /// Phase 2b: "If an acceptor receives an accept request for a proposal numbered n, it accepts
    /// the proposal unless it has already responded to a prepare request having a number greater
    /// than n."
    pub(super) fn on_accept(
        &mut self,
        from: NodeId,
        slot: Index,
        ballot: Ballot,
        value: Value,
        out: &mut Output<Self>,
    ) {
        if !self.may_answer(from, slot, ballot, out) {
            return;
        }
        let promised = self.slots.get(slot).map_or(Ballot::ZERO, |slot| slot.promised);
        if ballot < promised {
            return out.send_early(from, Message::Refused { slot, ballot, promised });
        }
        self.accept(slot, ballot, value, out);
        self.send_accepted(from, Message::Accepted { slot, ballot }, out);
        self.outbid(slot, ballot);
    }

    /// Whether this acceptor may reply in a slot; if it knows more, it sends that instead.
    fn may_answer(
        &mut self,
        from: NodeId,
        slot: Index,
        ballot: Ballot,
        out: &mut Output<Self>,
    ) -> bool {
        if ballot.node != from || slot == Index::ZERO {
            return false; // A replica can only send its own ballots.
        }
        if let Some(value) = self.slots.chosen(slot) {
            let values = vec![value.clone()];
            // A chosen value is a fact, not a promise.
            out.send_early(from, Message::Known { first: slot, values, decided: self.decided });
            return false;
        }
        if slot <= self.floor() {
            self.refer_to_decisions(from, slot, ballot, out);
            return false;
        }
        // Beyond the window this replica only follows, as far as its memory allows.
        let is_near = slot.0 <= self.decided.0 + ALPHA;
        is_near
            || slot.0 <= self.decided.0 + AHEAD_MAX
                && self.slots.bytes()
                    <= self.options.backlog_bytes_max.saturating_add(self.snapshots.reserve())
    }

    /// This acceptor has forgotten its promises up to here.
    pub(super) fn floor(&self) -> Index {
        self.floor.max(self.slots.base())
    }

    /// Promises, and returns the accepted proposal. The caller has compared the ballots.
    fn promise(&mut self, at: Index, ballot: Ballot, out: &mut Output<Self>) -> Option<Proposal> {
        let remembered = self.to_remember(ballot);
        let (is_new, accepted) = self.slots.change(at, |slot| {
            slot.seen = slot.seen.max(ballot);
            let is_new = ballot > slot.promised;
            slot.promised = slot.promised.max(remembered);
            (is_new, slot.accepted.clone())
        });
        if is_new {
            out.record(Record::Promised { slot: at, ballot });
        }
        self.to_report(accepted)
    }

    /// Accepts. The caller has compared the ballots.
    fn accept(&mut self, at: Index, ballot: Ballot, value: Value, out: &mut Output<Self>) {
        let promised = self.promised_with(ballot);
        let is_new = self.slots.change(at, |slot| {
            slot.seen = slot.seen.max(ballot);
            slot.promised = slot.promised.max(promised);
            // A ballot has one value: a duplicate message changes nothing.
            let is_new = slot.accepted.as_ref().is_none_or(|accepted| accepted.ballot != ballot);
            if is_new {
                slot.accepted = Some(Proposal { ballot, value: value.clone() });
            }
            is_new
        });
        if is_new {
            out.record(Record::Accepted { slot: at, ballot, value });
        }
    }

    /// The own proposer starts a ballot: the own acceptor promises it, which counts once it is
    /// durable.
    pub(super) fn promise_myself(&mut self, slot: Index, ballot: Ballot, out: &mut Output<Self>) {
        let accepted = self.promise(slot, ballot, out);
        self.votes.push(out.written(), slot, ballot, Vote::Promise(accepted));
    }

    /// The own proposer proposes a value: the own acceptor accepts it, unless it has promised
    /// another ballot since.
    pub(super) fn accept_myself(
        &mut self,
        slot: Index,
        ballot: Ballot,
        value: Value,
        out: &mut Output<Self>,
    ) {
        self.accept(slot, ballot, value, out);
        self.votes.push(out.written(), slot, ballot, Vote::Accepted);
    }

    /// Counts the own acceptor's replies that are durable now.
    pub(super) fn count_own_votes(&mut self, out: &mut Output<Self>) {
        let me = self.id;
        let durable = self.counted(out);
        while let Some((slot, ballot, vote)) = self.votes.pop(durable) {
            match vote {
                Vote::Promise(accepted) => self.on_promise(me, slot, ballot, accepted, out),
                Vote::Accepted => self.on_accepted(me, slot, ballot, out),
            }
        }
    }
}
