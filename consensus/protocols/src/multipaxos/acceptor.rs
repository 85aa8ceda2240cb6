//! The acceptor (PMMC figure 4): it promises ballots and accepts values, durably.
//!
//! Its whole state is the highest promised ballot and, for each slot, the last accepted value. A
//! Promise contains that state from a slot on. A long one is split into parts, each requested
//! separately: nothing below the promised ballot changes any more, so the parts are consistent.
//!
//! Beyond the paper, an acceptor that hears from its leader promises nothing to other replicas for
//! an election timeout. That is the basis of leases (Made Live 5.2), and keeps a replica that was
//! partitioned from deposing a working leader.

use synod_core::{Index, NodeId, Output};

use super::message::{ALL_SLOTS, Ballot, Message, Purpose, Pvalue, Range, Record, Value};
use super::{MultiPaxos, Part};
use crate::flow::{Compacting as _, Heartbeat};

impl MultiPaxos {
    /// Answers whether this ballot would be promised.
    pub(super) fn on_probe(
        &mut self,
        from: NodeId,
        ballot: Ballot,
        slot: Index,
        out: &mut Output<Self>,
    ) {
        let granted = ballot > self.promised && !self.is_loyal() && self.can_tell_from(slot);
        // Neither a preview of a promise nor a refusal binds the acceptor.
        out.send_early(from, Message::Probed { ballot, granted, promised: self.promised });
    }

    /// Phase 1a.
    pub(super) fn on_prepare(
        &mut self,
        from: NodeId,
        ballot: Ballot,
        slot: Index,
        purpose: Purpose,
        out: &mut Output<Self>,
    ) {
        // The leader itself wants a transfer, or asks for more: an alive leader is then no reason
        // to refuse.
        let is_known = ballot == self.promised || purpose == Purpose::Transfer;
        let loyal = !is_known && self.is_loyal();
        if ballot < self.promised || loyal || !self.can_tell_from(slot) {
            // A refusal promises nothing.
            return out
                .send_early(from, Message::Refused { asked: ballot, promised: self.promised });
        }
        let prefix = self.prefix;
        if ballot > self.promised {
            self.adopt(ballot, out);
        }
        if self.leader.is_none() {
            self.wait_for_leader();
        }
        let first = self.promised_from(slot, prefix);
        let (accepted, left_out) = self.slots.pvalues_from(first, self.options.accept_bytes_max);
        let upto = left_out.unwrap_or(ALL_SLOTS);
        let promise =
            Message::Promise { ballot, from: slot, upto, accepted, decided: self.decided };
        self.send_promise(from, promise, out);
    }

    /// Whether everything accepted from `slot` on is still kept. A replica that asks for earlier
    /// slots lags too far behind to lead.
    fn can_tell_from(&self, slot: Index) -> bool {
        slot > self.slots.base()
    }

    /// Promises a higher ballot.
    pub(super) fn adopt(&mut self, ballot: Ballot, out: &mut Output<Self>) {
        assert!(ballot > self.promised, "promises only grow: {ballot:?} after {:?}", self.promised);
        if matches!(self.part, Part::Leader(_)) {
            self.step_down(out);
        }
        self.part = Part::Follower;
        self.leader = None;
        self.promised = ballot;
        self.promised_lsn = out.record(Record::Promised(ballot));
        self.round_seen = self.round_seen.max(ballot.round);
        self.prefix = self.decided;
        self.told = Index::ZERO;
        self.owes_accepted = false;
        self.forget_writes();
    }

    /// Accepts the sender as leader of this ballot, unless a higher one is promised.
    pub(super) fn follow(
        &mut self,
        leader: NodeId,
        ballot: Ballot,
        out: &mut Output<Self>,
    ) -> bool {
        if ballot < self.promised {
            return false;
        }
        if ballot > self.promised {
            self.adopt(ballot, out);
        }
        self.part = Part::Follower;
        self.leader = Some(leader);
        self.heard_leader = Some(self.now);
        self.suspicions.follow(leader, ballot.round);
        self.wait_for_leader();
        true
    }

    /// Phase 2a, for consecutive slots.
    pub(super) fn on_accept(
        &mut self,
        from: NodeId,
        ballot: Ballot,
        first: Index,
        values: Vec<Value>,
        decided: Index,
        out: &mut Output<Self>,
    ) {
        if !self.follow(from, ballot, out) {
            return self.refuse_values(from, ballot, first, values, out);
        }
        let crowded = self.lacks_room();
        for (at, value) in (first.0..).map(Index).zip(values) {
            // Skips decided slots; and a ballot has one value for each slot.
            if at <= self.decided || self.slots.ballot(at) == Some(ballot) {
                continue;
            }
            // Decided values need no room, because they are delivered at once. And one more slot
            // must be accepted: otherwise values from a restart, not known to be decided, would
            // block a new leader's first value for ever.
            if crowded && at > decided.max(self.prefix.next()) {
                break;
            }
            self.accept(at, value, out);
        }
        self.owes_accepted = true;
        self.extend_prefix();
        self.told = self.told.max(decided);
        self.learn(out);
    }

    /// Accepts a value in the promised ballot.
    pub(super) fn accept(&mut self, at: Index, value: Value, out: &mut Output<Self>) {
        assert!(at > self.decided, "what is decided is not accepted anew: {at:?}");
        let ballot = self.promised;
        self.slots.accept(at, ballot, value.clone());
        out.record(Record::Accepted(Pvalue { at, ballot, value }));
    }

    /// Updates the position up to which everything is accepted in the promised ballot, or decided.
    pub(super) fn extend_prefix(&mut self) {
        self.prefix = self.prefix.max(self.decided);
        while self.slots.ballot(self.prefix.next()) == Some(self.promised) {
            self.prefix = self.prefix.next();
        }
    }

    /// Phase 2b, once for all Accepts since the last flush.
    pub(super) fn answer_accept(&mut self, out: &mut Output<Self>) {
        if !std::mem::take(&mut self.owes_accepted) {
            return;
        }
        let Some(leader) = self.leader else { return };
        let through = self.accepted_through();
        let accepted =
            Message::Accepted { ballot: self.promised, through, beyond: self.beyond(through) };
        self.acknowledge(leader, accepted, out);
    }

    /// The slots accepted in the promised ballot after a gap.
    fn beyond(&self, through: Index) -> Vec<Range> {
        let mut ranges: Vec<Range> = Vec::new();
        for at in self.slots.accepted_above(through, self.promised) {
            if let Some(range) = ranges.last_mut().filter(|range| range.last.next() == at) {
                range.last = at;
            } else if ranges.len() < RANGES_TOLD_MAX {
                ranges.push(Range { first: at, last: at });
            } else {
                break;
            }
        }
        ranges
    }

    pub(super) fn on_heartbeat(
        &mut self,
        from: NodeId,
        ballot: Ballot,
        Heartbeat { decided, round, sent }: Heartbeat,
        out: &mut Output<Self>,
    ) {
        if !self.follow(from, ballot, out) {
            return self.refuse(from, ballot, out);
        }
        self.told = self.told.max(decided);
        self.learn(out);
        if self.lacks_snapshot() {
            // A request promises nothing.
            out.send_early(from, Message::NeedSnapshot { ballot, from: self.slots.base() });
        }
        let durable = self.disk.durable_index().max(self.decided);
        let (received, knows) = (self.prefix, self.knows);
        // Early: it reports the state when the heartbeat arrived. An earlier promise of a higher
        // ballot would be on this replica's disk; later promises cannot make an earlier read stale.
        let ack = Message::HeartbeatAck { ballot, round, sent, received, durable, knows };
        out.send_early(from, ack);
    }

    pub(super) fn on_decided(
        &mut self,
        from: NodeId,
        ballot: Ballot,
        upto: Index,
        out: &mut Output<Self>,
    ) {
        if self.follow(from, ballot, out) {
            self.told = self.told.max(upto);
            self.learn(out);
        }
    }
}

/// Ranges beyond a gap in one Accepted; the rest will be sent again.
const RANGES_TOLD_MAX: usize = 256;
