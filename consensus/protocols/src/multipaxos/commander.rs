//! The commander (PMMC 2.2, figure 6a): phase 2, for many slots at once.
//!
//! A leader assigns a slot to every value and sends it to all replicas; the slot is decided once a
//! quorum has accepted it durably, independent of earlier slots. Values for consecutive slots share
//! a message, and messages are pipelined up to a window. Replies to heartbeats reveal losses, and
//! only missing values are sent again.
//!
//! Values found in phase 1 come first, with a no-op in each gap (Made Simple, section 3: a gap is
//! filled with a command that leaves the state unchanged). New values follow.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use synod_core::quorum::{self, Outcome};
use synod_core::{Batch, Index, Members, NodeId, Output, Time, batch_bytes};

use super::message::{Ballot, Message, Range, Value};
use super::progress::Progress;
use super::scout::Phase1;
use super::{MultiPaxos, Part};
use crate::flow::{
    InstallsSnapshots, LeaderBased as _, Leadership, Requests as _, TransfersLeadership as _,
    extends,
};

/// The state of a leader. Its peers include removed members for a while.
#[derive(Clone, Hash)]
pub(super) struct LeaderState {
    leadership: Leadership<Progress>,
    pub(super) phase1: Phase1,
    /// The first slot without a proposal in this ballot.
    pub(super) next: Index,
    /// Values that wait for a slot.
    waiting: VecDeque<Value>,
    waiting_bytes: usize,
    /// A configuration proposed in this ballot: no later slot is proposed before it is decided.
    pub(super) barrier: Index,
    /// A decided configuration that a quorum of its voters does not know yet.
    pub(super) handing: Option<Index>,
    /// Since when promises of a quorum are missing, after a configuration change.
    pub(super) unprepared: Option<Time>,
    /// The initial configuration, for a mutant.
    pub(super) began_with: Option<Members>,
    /// Followers that wait for the end of earlier ballots (see `seal`).
    pub(super) await_seal: BTreeSet<NodeId>,
}

extends!(LeaderState, leadership: Leadership<Progress>);

/// A peer's progress, as in its reply to a heartbeat.
pub(super) struct PeerProgress {
    pub(super) received: Index,
    pub(super) durable: Index,
    pub(super) knows: Index,
}

impl LeaderState {
    pub(super) fn new(phase1: Phase1, next: Index, heartbeat_due: Time) -> LeaderState {
        LeaderState {
            leadership: Leadership::new(next, heartbeat_due),
            phase1,
            next,
            waiting: VecDeque::new(),
            waiting_bytes: 0,
            barrier: Index::ZERO,
            handing: None,
            unprepared: None,
            began_with: None,
            await_seal: BTreeSet::new(),
        }
    }

    /// The size of the values that wait for a slot.
    pub(super) fn waiting_bytes(&self) -> usize {
        self.waiting_bytes
    }

    /// Queues a value, which gets a slot in the next flush if the window allows it.
    pub(super) fn queue(&mut self, value: Value) {
        if let Value::Batch(batch) = &value {
            self.waiting_bytes += batch_bytes(batch);
        }
        self.waiting.push_back(value);
    }

    fn unqueue(&mut self) -> Option<Value> {
        let value = self.waiting.pop_front()?;
        if let Value::Batch(batch) = &value {
            self.waiting_bytes -= batch_bytes(batch);
        }
        Some(value)
    }

    /// Whether a configuration waits for a slot.
    pub(super) fn is_changing(&self) -> bool {
        self.waiting.iter().any(|value| matches!(value, Value::Members(_)))
    }

    /// Batches that never had a slot.
    pub(super) fn unproposed(self) -> impl Iterator<Item = Batch> {
        self.waiting.into_iter().filter_map(|value| match value {
            Value::Batch(batch) => Some(batch),
            Value::Members(_) => None,
        })
    }

    /// The decided position that `node` may learn of or act on: removed members learn of it last.
    pub(super) fn may_tell(&self, node: NodeId, members: &Members, decided: Index) -> Index {
        match self.handing {
            Some(slot) if !members.contains(node) => decided.min(slot.previous()),
            _ => decided,
        }
    }

    /// The value for the next slot, if there is one; `filler` makes it for a gap.
    fn value_for_next(
        &mut self,
        filler: fn(&BTreeMap<Index, (Ballot, Value)>) -> Value,
    ) -> Option<Value> {
        if self.phase1.found.is_empty() {
            return self.unqueue();
        }
        // Its own values come after those that were found.
        self.begins_at = self.next.next();
        // In a gap no quorum has accepted a value, and none ever will in an earlier ballot.
        let found = &mut self.phase1.found;
        let value = found.remove(&self.next).map(|(_, value)| value);
        Some(value.unwrap_or_else(|| filler(found)))
    }
}

impl MultiPaxos {
    /// Begins phase 2 with the promises of a quorum.
    pub(super) fn lead(&mut self, out: &mut Output<Self>) {
        let Part::Scout(mut phase1) = std::mem::replace(&mut self.part, Part::Follower) else {
            return;
        };
        assert_eq!(self.promised.node, self.id, "a replica leads in ballots of its own");
        phase1.found = phase1.found.split_off(&self.decided.next());
        let mut leading =
            LeaderState::new(phase1, self.decided.next(), self.now + self.options.heartbeat);
        self.keep_what_was_found(&mut leading);
        if !self.slots.members().is_voter(self.id) {
            leading.handing = Some(self.decided);
        }
        self.part = Part::Leader(Box::new(leading));
        self.leader = Some(self.id);
        self.remember_beginning();
        self.meet_members();
        self.clients.reads.lead();
        self.send_heartbeats(out);
    }

    /// Proposes the values found in phase 1, then the queued ones.
    pub(super) fn propose_what_waits(&mut self, out: &mut Output<Self>) {
        let (filler, window) = (self.filler(), self.options.window_max);
        while self.is_prepared() {
            let Part::Leader(leading) = &self.part else { return };
            if self.is_barred(leading) || leading.next.0 > self.decided.0 + window {
                return;
            }
            let (at, delivered) = (leading.next, self.delivered);
            if at <= delivered && leading.phase1.found.is_empty() {
                // The state contains a decision that a quorum does not know: acceptors have lost
                // their disks. Better to decide nothing.
                return self.step_down(out);
            }
            let Part::Leader(leading) = &mut self.part else { return };
            let Some(value) = leading.value_for_next(filler) else { return };
            leading.next = at.next();
            if matches!(value, Value::Members(_)) {
                leading.barrier = at;
            }
            self.accept(at, value, out);
            self.extend_prefix();
            // The state contains the decision for this slot, and so the promises contain the same
            // value (`recovery` explains when this happens).
            if at <= delivered {
                self.decide(at, out);
            }
        }
    }

    /// Whether a quorum of the present configuration has promised.
    fn is_prepared(&mut self) -> bool {
        let Part::Leader(leading) = &self.part else { return false };
        if leading.unprepared.is_none() {
            return true;
        }
        let prepared = self.promises() == Outcome::Won;
        if let Part::Leader(leading) = &mut self.part
            && prepared
        {
            leading.unprepared = None;
        }
        prepared
    }

    /// Whether the leader knows everything that is decided: all found values are, and a quorum has
    /// promised that there are no others.
    pub(super) fn is_settled(&self) -> bool {
        let Part::Leader(leading) = &self.part else { return false };
        leading.unprepared.is_none()
            && leading.phase1.found.is_empty()
            && self.decided.next() >= leading.begins_at
            && self.decided >= self.delivered
    }

    /// Decides consecutive slots, as far as a quorum has accepted them.
    pub(super) fn decide_what_a_quorum_accepted(&mut self, out: &mut Output<Self>) {
        let own = self.own_match();
        loop {
            let at = self.decided.next();
            let Part::Leader(leading) = &self.part else { return };
            if at >= leading.next {
                return;
            }
            let members = self.deciders(leading);
            let accepted = |node| {
                let peer = leading.peers.get(&node);
                let accepted =
                    peer.map_or(node == self.id && own >= at, |peer| peer.has_accepted(at));
                accepted.then_some(true)
            };
            if quorum::joint_vote(members, accepted) != Outcome::Won {
                return;
            }
            self.decide(at, out);
        }
    }

    /// Sends every peer the values that it lacks, within its window.
    pub(super) fn replicate(&mut self, out: &mut Output<Self>) {
        let members = self.slots.members().clone();
        let Part::Leader(leading) = &mut self.part else { return };
        let mut peers = std::mem::take(&mut leading.peers);
        let last = leading.next.previous();
        for (&id, peer) in &mut peers {
            let Part::Leader(leading) = &self.part else { break };
            let decided = leading.may_tell(id, &members, self.decided);
            let ballot = self.promised;
            while peer.may_send(self.options.inflight_max)
                && let Some(wanted) = peer.next
            {
                let base = self.slots.base();
                if peer.snapshot.is_some() {
                    if peer.matched >= base {
                        peer.snapshot = None;
                    }
                } else if wanted <= base
                    || std::mem::take(&mut peer.awaits_snapshot) && peer.matched < base
                {
                    // It needs values that are no longer kept. It gets a snapshot, and accepts new
                    // ones meanwhile.
                    let install = |end: &_| MultiPaxos::installing(ballot, end);
                    self.snapshots.send((id, peer), base, self.now, out, install);
                    peer.awaits_snapshot =
                        peer.snapshot.is_none() && self.remembers_snapshot_need();
                }
                let (first, end) = peer.missing(wanted.max(base.next()), last);
                let values = self.slots.values(first, end, self.options.accept_bytes_max);
                if values.is_empty() {
                    peer.next = Some(first);
                    break;
                }
                peer.sent(Index(first.0 + values.len() as u64).previous(), self.now);
                peer.told = decided;
                // Early: the leader's own disk works in parallel, and counts only when it is done.
                // The ballot has been durable since before phase 1.
                out.send_early(id, Message::Accept { ballot, first, values, decided });
            }
            if peer.next.is_some() && peer.told < decided {
                peer.told = decided;
                // A decision is a fact, and the next Accept repeats it: the client comes first.
                out.send_low_priority(id, Message::Decided { ballot, upto: decided });
            }
        }
        if let Part::Leader(leading) = &mut self.part {
            leading.peers = peers;
        }
    }

    /// The leader's periodic work: heartbeats and checks of its peers.
    pub(super) fn leader_timeout(&mut self, out: &mut Output<Self>) {
        let now = self.now;
        let Part::Leader(leading) = &mut self.part else { return };
        if now < leading.heartbeat_due {
            return;
        }
        leading.heartbeat_due = now + self.options.heartbeat;
        let patience = self.options.election_timeout * 2 + self.suspicions.slack();
        let helpless = leading.unprepared.is_some_and(|since| now.since(since) >= patience);
        if helpless || !self.quorum_is_near() {
            return self.step_down(out);
        }
        if self.disk.is_stuck(now, self.suspicions.disk_patience(self.options.disk_stuck_after)) {
            self.invite_heir(out);
            return self.step_down(out);
        }
        if !self.is_prepared() {
            self.ask_again(out);
        }
        self.expire_transfer();
        self.resend_snapshots();
        self.forget_the_removed();
        self.send_heartbeats(out);
    }

    pub(super) fn send_heartbeats(&mut self, out: &mut Output<Self>) {
        let members = self.slots.members().clone();
        let (ballot, decided, sent) = (self.promised, self.decided, self.now);
        let Part::Leader(leading) = &mut self.part else { return };
        let mut peers = std::mem::take(&mut leading.peers);
        for (&id, peer) in &mut peers {
            let decided = leading.may_tell(id, &members, decided);
            peer.told = decided;
            // Early: the acceptors have made the ballot durable.
            out.send_early(id, Message::Heartbeat { ballot, decided, round: leading.round, sent });
        }
        leading.peers = peers;
    }

    /// Phase 2b.
    pub(super) fn on_accepted(
        &mut self,
        from: NodeId,
        ballot: Ballot,
        through: Index,
        beyond: &[Range],
    ) {
        let last = self.last_proposed();
        if let Some(peer) = self.heard_in(from, ballot)
            && beyond.iter().all(|range| range.last <= last)
        {
            peer.accepted(through, beyond);
        }
    }

    pub(super) fn on_heartbeat_ack(
        &mut self,
        from: NodeId,
        ballot: Ballot,
        round: u64,
        sent: Time,
        held: PeerProgress,
        out: &mut Output<Self>,
    ) {
        let now = self.now;
        let Some(peer) = self.heard_in(from, ballot) else { return };
        peer.presence.confirm(round, sent, now);
        peer.knows = peer.knows.max(held.knows);
        peer.accepted(held.durable, &[]);
        peer.heartbeat_answered(sent, held.received);
        self.confirm_reads(out);
    }

    /// The last slot with a proposal in this ballot.
    pub(super) fn last_proposed(&self) -> Index {
        match &self.part {
            Part::Leader(leading) => leading.next.previous(),
            _ => Index::ZERO,
        }
    }
}
