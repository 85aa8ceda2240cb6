//! The acceptor (PMMC figure 4): it promises ballots and accepts values, durably.
//!
//! Its whole state is the highest promised ballot and, for each slot, the last accepted value. A
//! Promise contains that state from a slot on. A long one is split into parts, each requested
//! separately: nothing below the promised ballot changes any more, so the parts are consistent.
//!
//! Beyond the paper, an acceptor that hears from its leader promises nothing to other replicas for
//! an election timeout. That is the basis of leases (Made Live 5.2), and keeps a replica that was
//! partitioned from deposing a working leader.

use synod_core::{Index, NodeId, Output, mutant};

use super::message::{ALL_SLOTS, Ballot, Message, Purpose, Pvalue, Range, Record, Value};
use super::{MultiPaxos, Mutant, Part};
use crate::flow::{Compacting as _, Heartbeat, LeaderBased as _};

impl MultiPaxos {
    /// Answers whether `ballot` would be promised for the slots from `slot` on, without promising
    /// it.
    pub(super) fn on_probe(
        &mut self,
        from: NodeId,
        ballot: Ballot,
        slot: Index,
        out: &mut Output<Self>,
    ) {
        let granted =
            ballot > self.promised && !self.has_live_leader() && self.can_report_from(slot);
        // Neither a preview of a promise nor a refusal binds the acceptor.
        out.send_early(from, Message::Probed { ballot, granted, promised: self.promised });
    }

    /// Answers phase 1a: promises the ballot, and reports the values accepted from `slot` on.
    pub(super) fn on_prepare(
        &mut self,
        from: NodeId,
        ballot: Ballot,
        slot: Index,
        purpose: Purpose,
        out: &mut Output<Self>,
    ) {
        // A live leader is no reason to refuse a transfer, which that leader wants, or the ballot
        // that is promised already, whose owner asks again or for the next part.
        let is_rival = ballot != self.promised && purpose != Purpose::Transfer;
        let is_loyal = is_rival && self.has_live_leader();
        if ballot < self.promised || is_loyal || !self.can_report_from(slot) {
            // A refusal promises nothing.
            out.send_early(from, Message::Refused { asked: ballot, promised: self.promised });
            return;
        }

        // Report every accepted value: this may be the only acceptor in the scout's quorum that
        // took part in deciding it.
        let first = slot;
        mutant!(self, PromiseLeavesOut => let first = slot.max(self.prefix.next()));
        let (accepted, part_end) = self.slots.pvalues_from(first, self.options.accept_bytes_max);
        let upto = part_end.unwrap_or(ALL_SLOTS);

        if ballot > self.promised {
            self.adopt(ballot, out);
        }
        // Give the scout time to finish before competing with it.
        if self.leader.is_none() {
            self.restart_election_timer();
        }
        let promise =
            Message::Promise { ballot, from: slot, upto, accepted, decided: self.decided };
        mutant!(self, PromiseBeforeDisk => return out.send_early(from, promise));
        // Wait for the disk. If a crash erased the promise, a lower ballot could still decide a
        // value that this report lacks.
        out.send(from, promise);
    }

    /// Whether a leader was heard from so recently that it may count on a lease.
    fn has_live_leader(&self) -> bool {
        mutant!(self, PromisesDespiteLease => return false);
        if self.leads() {
            return true;
        }
        // The failure detector can end the wait early, but only where there are no leases.
        if self.suspicions.has_lost_leader() {
            return false;
        }
        self.heard_leader.is_some_and(|heard| self.now.since(heard) < self.options.election_timeout)
    }

    /// Whether everything accepted from `slot` on is still in memory. A scout that asks for earlier
    /// slots must be refused: it would take those slots for empty, and decide them again.
    fn can_report_from(&self, slot: Index) -> bool {
        slot > self.slots.base()
    }

    /// Records the promise of a higher ballot, and forgets what held only for the previous one.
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
        // The undecided values stay for later promises, but none is accepted in the new ballot.
        self.prefix = self.decided;
        self.leader_decided = Index::ZERO;
        self.owes_accepted = false;
        mutant!(self, CountsOldWrites => return);
        // Writes of the previous ballot that are still in flight must not count for the new ballot
        // when they become durable.
        self.disk.reset_to(self.decided);
    }

    /// Follows the sender as the leader of this ballot, and restarts the election timer. Returns
    /// false if a higher ballot is promised.
    pub(super) fn follow(
        &mut self,
        leader: NodeId,
        ballot: Ballot,
        out: &mut Output<Self>,
    ) -> bool {
        if ballot < self.promised {
            return false;
        }
        // The leader won phase 1 without this acceptor. Promise now, or a lower ballot could
        // overwrite the values that are accepted in this one.
        if ballot > self.promised {
            self.adopt(ballot, out);
        }
        self.part = Part::Follower;
        self.leader = Some(leader);
        self.heard_leader = Some(self.now);
        self.suspicions.follow(leader, ballot.round);
        self.restart_election_timer();
        true
    }

    /// Notifies the leader of a ballot below the promise that it is preempted. Otherwise it would
    /// keep leading, and this acceptor could never follow it.
    fn refuse(&self, to: NodeId, asked: Ballot, out: &mut Output<Self>) {
        mutant!(self, SilentToOldBallots => return);
        // A refusal promises nothing, so the higher ballot need not be durable yet.
        out.send_early(to, Message::Refused { asked, promised: self.promised });
    }

    /// Handles phase 2a: accepts values for consecutive slots, unless that would break a promise.
    pub(super) fn on_accept(
        &mut self,
        from: NodeId,
        ballot: Ballot,
        first: Index,
        values: Vec<Value>,
        decided: Index,
        out: &mut Output<Self>,
    ) {
        let is_from_leader = self.follow(from, ballot, out);
        if !is_from_leader {
            mutant!(self, AcceptsBelowPromise => return self.take_old(ballot, first, values, out));
            self.refuse(from, ballot, out);
            return;
        }
        let is_full = self.is_crowded(self.options.backlog_bytes_max);
        mutant!(self, RetentionFillsMemory => let is_full = self.is_full_with_retained());
        for (at, value) in (first.0..).map(Index).zip(values) {
            // The same value is here already: a decision is final, and a ballot has only one value
            // for a slot.
            if at <= self.decided || self.slots.ballot(at) == Some(ballot) {
                continue;
            }
            // With a full memory, take only a part; the leader sends the rest again. Decided values
            // need no room, because they are delivered at once. And always take the next slot: if
            // undecided values of earlier ballots fill the memory, only new decisions free it.
            if is_full && at > decided.max(self.prefix.next()) {
                break;
            }
            self.accept(at, value, out);
        }
        self.owes_accepted = true;
        self.extend_prefix();
        self.learn_up_to(decided, out);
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

    /// Sends phase 2b: one reply for all Accepts since the last flush.
    pub(super) fn answer_accept(&mut self, out: &mut Output<Self>) {
        if !self.owes_accepted {
            return;
        }
        self.owes_accepted = false;
        let Some(leader) = self.leader else { return };
        // The leader counts every slot up to `through`, so it must end before the first gap.
        let through = self.prefix;
        mutant!(self, AcksOverGaps => let through = through.max(self.slots.last()));
        let accepted =
            Message::Accepted { ballot: self.promised, through, beyond: self.beyond(through) };
        mutant!(self, AckBeforeDisk => return out.send_early(leader, accepted));
        // Wait for the disk: a later phase 1 must find these values, even after a crash.
        out.send(leader, accepted);
    }

    /// The slots after `through` that are accepted in the promised ballot, as ranges.
    fn beyond(&self, through: Index) -> Vec<Range> {
        let mut ranges: Vec<Range> = Vec::new();
        for at in self.slots.accepted_above(through, self.promised) {
            if let Some(range) = ranges.last_mut()
                && range.last.next() == at
            {
                range.last = at;
            } else if ranges.len() < RANGES_TOLD_MAX {
                ranges.push(Range { first: at, last: at });
            } else {
                break;
            }
        }
        ranges
    }

    /// Confirms that no higher ballot is promised here, and reports this replica's progress.
    pub(super) fn on_heartbeat(
        &mut self,
        from: NodeId,
        ballot: Ballot,
        Heartbeat { decided, round, sent }: Heartbeat,
        out: &mut Output<Self>,
    ) {
        let is_from_leader = self.follow(from, ballot, out);
        if !is_from_leader {
            self.refuse(from, ballot, out);
            return;
        }
        self.learn_up_to(decided, out);
        // The leader tracks only this replica's slots, so it cannot see that the state is missing.
        if self.lacks_snapshot() {
            // A request promises nothing.
            out.send_early(from, Message::NeedSnapshot { ballot, from: self.slots.base() });
        }
        // A decided slot is durable at a quorum already, so it counts without this replica's disk.
        let durable = self.disk.durable_index().max(self.decided);
        let received = self.prefix;
        let knows = self.durably_decided;
        // The reply need not wait for the disk. It confirms that this replica had promised no
        // higher ballot when the heartbeat arrived, and a crash cannot make that false. A later
        // promise cannot make an earlier read stale.
        let ack = Message::HeartbeatAck { ballot, round, sent, received, durable, knows };
        out.send_early(from, ack);
    }

    /// Learns the decisions that the leader announces.
    pub(super) fn on_decided(
        &mut self,
        from: NodeId,
        ballot: Ballot,
        upto: Index,
        out: &mut Output<Self>,
    ) {
        let is_from_leader = self.follow(from, ballot, out);
        if is_from_leader {
            self.learn_up_to(upto, out);
        }
    }
}

/// The largest number of ranges after a gap that one Accepted reports. Slots in further ranges stay
/// unacknowledged for now, and the leader may send them again.
const RANGES_TOLD_MAX: usize = 256;
