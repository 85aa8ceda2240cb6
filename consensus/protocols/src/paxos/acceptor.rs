//! The acceptor (Paxos Made Simple, 2.2 and 2.5): its two handlers, and its durable state.
//!
//! "An acceptor needs to remember only the highest-numbered proposal that it has ever accepted and
//! the number of the highest-numbered prepare request to which it has responded [...] even if it
//! fails and then restarts." Both are on disk before the reply is sent. A replica's own proposer
//! uses its own acceptor, too, whose reply counts once it is durable ([`OwnReply`]).
//!
//! If the value is known to be chosen, the reply is the value instead of a promise.

use synod_core::{Index, Lsn, NodeId, Output, mutant};

use super::message::{Ballot, Message, Proposal, Record, Value};
use super::{ALPHA, Mutant, Paxos, mutants};

/// How many slots beyond its decided position a replica keeps state for. Messages about later slots
/// are ignored, which bounds memory.
pub(super) const AHEAD_MAX: u64 = 4096;

/// A reply of this replica's acceptor to its own proposer. It needs no message, but waits for the
/// disk like any other reply.
pub(super) struct OwnReply {
    /// The reply counts once this record is durable.
    lsn: Lsn,
    slot: Index,
    ballot: Ballot,
    kind: ReplyKind,
}

enum ReplyKind {
    /// Phase 1b, with the proposal that was accepted before.
    Promise(Option<Proposal>),
    /// Phase 2b.
    Accepted,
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
        let may_promise = self.admit(from, slot, ballot, out);
        if !may_promise {
            return;
        }
        let accepted = self.promise(slot, ballot, out);
        // This replica's own proposer may have just lost the slot.
        self.outbid(slot, ballot);
        let reply = Message::Promise { slot, ballot, accepted };
        mutant!(self, PromiseBeforeDisk => return out.send_early(from, reply));
        // Wait for the disk. If a crash erased the promise, a lower ballot could still choose a
        // value that this reply does not report.
        out.send(from, reply);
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
        let may_accept = self.admit(from, slot, ballot, out);
        if !may_accept {
            return;
        }
        self.accept(slot, ballot, value, out);
        self.outbid(slot, ballot);
        let reply = Message::Accepted { slot, ballot };
        mutant!(self, AckBeforeDisk => return out.send_early(from, reply));
        // Wait for the disk: a later phase 1 must find this value, even after a crash.
        out.send(from, reply);
    }

    /// Checks a request of either phase, and returns whether it may be granted. If not, sends the
    /// proposer what it needs to know instead, if anything.
    fn admit(&mut self, from: NodeId, slot: Index, ballot: Ballot, out: &mut Output<Self>) -> bool {
        if ballot.node != from || slot == Index::ZERO {
            return false; // A replica may send only its own ballots, and slots begin at 1.
        }
        if let Some(value) = self.slots.chosen(slot) {
            let values = vec![value.clone()];
            // A chosen value is a fact, not a promise.
            out.send_early(from, Message::Known { first: slot, values, decided: self.decided });
            return false;
        }
        // The slot is decided, and its state was dropped. An answer would report it as empty, and
        // let a second value be chosen. Prompt the proposer to catch up instead.
        if slot <= self.floor() {
            mutant!(self, AnswersForCompacted => out.send(from, mutants::blank(slot, ballot)));
            mutant!(self, AnswersForCompacted => return false);
            out.send_early(from, Message::Have { decided: self.decided });
            return false;
        }
        // Ignoring a request is always safe: it looks like a lost message.
        if !self.has_room_for(slot) {
            return false;
        }
        // Keep the promise (P1a). The promised ballot itself passes, as its Accept must, and so a
        // repeated Prepare is answered again.
        let promised = self.slots.get(slot).map_or(Ballot::ZERO, |slot| slot.promised);
        if ballot < promised {
            // A refusal promises nothing. It only saves the proposer from waiting.
            out.send_early(from, Message::Refused { slot, ballot, promised });
            return false;
        }
        true
    }

    /// Whether memory allows this acceptor to take part in a slot.
    fn has_room_for(&self, slot: Index) -> bool {
        // The next slots always have room, because only their decision frees memory.
        if slot.0 <= self.decided.0 + ALPHA {
            return true;
        }
        let bytes_max = self.options.backlog_bytes_max.saturating_add(self.snapshots.reserve());
        slot.0 <= self.decided.0 + AHEAD_MAX && self.slots.bytes() <= bytes_max
    }

    /// The last slot in which this acceptor has forgotten its promises.
    pub(super) fn floor(&self) -> Index {
        self.floor.max(self.slots.base())
    }

    /// Records a promise, and returns the proposal that was accepted before. The caller has checked
    /// that no higher ballot is promised.
    fn promise(&mut self, at: Index, ballot: Ballot, out: &mut Output<Self>) -> Option<Proposal> {
        let (is_new, accepted) = self.slots.change(at, |slot| {
            slot.seen = slot.seen.max(ballot);
            let is_new = ballot > slot.promised;
            mutant!(self.options, ForgetsPromise => let ballot = Ballot::ZERO);
            slot.promised = slot.promised.max(ballot);
            (is_new, slot.accepted.clone())
        });
        if is_new {
            out.record(Record::Promised { slot: at, ballot });
        }
        mutant!(self, PromiseHidesAccepted => return None);
        accepted
    }

    /// Records an accepted proposal. The caller has checked that no higher ballot is promised.
    fn accept(&mut self, at: Index, ballot: Ballot, value: Value, out: &mut Output<Self>) {
        // Accepting a ballot also promises it. This acceptor may have missed the Prepare, and a
        // delayed Accept of a lower ballot would then overwrite a value that may be chosen.
        let promised = ballot;
        mutant!(self, AcceptPromisesNothing => let promised = Ballot::ZERO);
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

    /// Promises a new ballot of this replica's own proposer.
    pub(super) fn promise_myself(&mut self, slot: Index, ballot: Ballot, out: &mut Output<Self>) {
        let accepted = self.promise(slot, ballot, out);
        let kind = ReplyKind::Promise(accepted);
        self.own_replies.push_back(OwnReply { lsn: out.written(), slot, ballot, kind });
    }

    /// Accepts a value of this replica's own proposer, which has checked that no higher ballot is
    /// promised.
    pub(super) fn accept_myself(
        &mut self,
        slot: Index,
        ballot: Ballot,
        value: Value,
        out: &mut Output<Self>,
    ) {
        self.accept(slot, ballot, value, out);
        let kind = ReplyKind::Accepted;
        self.own_replies.push_back(OwnReply { lsn: out.written(), slot, ballot, kind });
    }

    /// Passes the replies that are durable now to this replica's own proposer.
    pub(super) fn count_own_replies(&mut self, out: &mut Output<Self>) {
        let me = self.id;
        let durable = self.durable;
        mutant!(self, CountsItselfEarly => let durable = out.written());
        while let Some(reply) = self.own_replies.pop_front_if(|reply| reply.lsn <= durable) {
            let OwnReply { slot, ballot, kind, .. } = reply;
            match kind {
                ReplyKind::Promise(accepted) => self.on_promise(me, slot, ballot, accepted, out),
                ReplyKind::Accepted => self.on_accepted(me, slot, ballot, out),
            }
        }
    }
}
