//! The commander (PMMC figure 6a): phase 2, for many slots at once.
//!
//! A leader assigns a slot to every value and sends it to all replicas; the slot is decided once a
//! quorum has accepted it durably, independent of earlier slots. Values for consecutive slots share
//! a message, and messages are pipelined up to a window. Replies to heartbeats reveal losses, and
//! only missing values are sent again.
//!
//! Values found in phase 1 come first, with a no-op in each gap (Made Simple, section 3: a gap is
//! filled with a command that leaves the state unchanged). New values follow.

use std::collections::{BTreeSet, VecDeque};

use synod_core::quorum::{self, Outcome};
use synod_core::{Batch, Index, Members, NodeId, Output, Time, batch_bytes, empty_batch, mutant};

use super::message::{Ballot, Message, Range, Value};
use super::progress::Progress;
use super::scout::Phase1;
use super::{MultiPaxos, Mutant, Options, Part};
use crate::flow::{
    InstallsSnapshots, LeaderBased as _, Leadership, Recipients, Requests as _,
    TransfersLeadership as _, extends, send_entries,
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
    /// The slot of the last configuration proposed in this ballot. No later slot is proposed before
    /// it is decided.
    pub(super) barrier: Index,
    /// The slot of a decided configuration that a quorum of its voters does not know yet.
    pub(super) handover: Option<Index>,
    /// Since when promises of a quorum are missing, after a configuration change.
    pub(super) unprepared_since: Option<Time>,
    /// The configuration in which this leader began; `None` except under the mutant
    /// `CountsOldMembers`.
    pub(super) began_with: Option<Members>,
    /// Followers that wait for the end of earlier ballots (see `seal`).
    pub(super) await_seal: BTreeSet<NodeId>,
}

extends!(LeaderState, leadership: Leadership<Progress>);

/// A peer's progress, as in its reply to a heartbeat.
pub(super) struct PeerProgress {
    /// All slots up to here are accepted in this ballot or decided, at least in memory.
    pub(super) received: Index,
    /// All slots up to here are durably accepted in this ballot, or decided.
    pub(super) durable: Index,
    /// The decided position on the peer's disk.
    pub(super) durably_decided: Index,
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
            handover: None,
            unprepared_since: None,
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
    pub(super) fn has_queued_change(&self) -> bool {
        self.waiting.iter().any(|value| matches!(value, Value::Members(_)))
    }

    /// The queued batches, which never had a slot and so cannot be decided.
    pub(super) fn unproposed(self) -> impl Iterator<Item = Batch> {
        self.waiting.into_iter().filter_map(|value| match value {
            Value::Batch(batch) => Some(batch),
            Value::Members(_) => None,
        })
    }

    /// The decided position that `node` may learn of or act on. A removed member may stop when it
    /// learns of its removal, so that is withheld until the handover ends (see `membership`).
    pub(super) fn decided_for(&self, node: NodeId, members: &Members, decided: Index) -> Index {
        match self.handover {
            Some(slot) if !members.contains(node) => decided.min(slot.previous()),
            _ => decided,
        }
    }

    /// Takes the value to propose in the next slot, if there is one.
    fn value_for_next(&mut self, options: &Options) -> Option<Value> {
        // After the last value found, no earlier ballot can have decided anything.
        if self.phase1.found.is_empty() {
            return self.unqueue();
        }
        // This slot still belongs to earlier ballots, so reads must wait for its decision.
        self.begins_at = self.next.next();
        if let Some((_, value)) = self.phase1.found.remove(&self.next) {
            return Some(value);
        }
        mutant!(options, FillsGapWithCommand => return self.next_found());
        // In a gap no quorum has accepted a value, and none ever will in an earlier ballot. It must
        // be filled all the same, because later slots cannot be delivered before it.
        Some(Value::Batch(empty_batch()))
    }
}

impl MultiPaxos {
    /// Begins phase 2 with the promises of a quorum.
    pub(super) fn lead(&mut self, out: &mut Output<Self>) {
        let Part::Scout(mut phase1) = std::mem::replace(&mut self.part, Part::Follower) else {
            return;
        };
        assert_eq!(self.promised.node, self.id, "a replica leads in ballots of its own");
        // Decided slots need no proposal. All others that were found do: they may be decided
        // without anybody knowing it.
        phase1.found = phase1.found.split_off(&self.decided.next());
        let mut leading =
            LeaderState::new(phase1, self.decided.next(), self.now + self.options.heartbeat);
        let members: &Members = self.slots.members();
        mutant!(self, LeavesGaps => leading.skip_found());
        mutant!(self, CountsOldMembers => leading.began_with = Some(members.clone()));
        // A removed member leads only to finish the handover (see `membership`).
        if !members.is_voter(self.id) {
            leading.handover = Some(self.decided);
        }
        self.part = Part::Leader(Box::new(leading));
        self.leader = Some(self.id);
        self.update_peers();
        self.clients.reads.lead();
        // Announce the leader at once. The replies show where to start with the remaining peers.
        self.send_heartbeats(Recipients::All, out);
    }

    /// Proposes the values found in phase 1, then the queued ones.
    pub(super) fn fill_slots(&mut self, out: &mut Output<Self>) {
        loop {
            self.count_new_promises();
            let Part::Leader(leading) = &mut self.part else { return };
            if leading.unprepared_since.is_some() {
                return;
            }
            let at = leading.next;
            // While a configuration is undecided, the voters of later slots are unknown.
            let is_barred = leading.barrier > self.decided;
            mutant!(self.options, NoBarrier => let is_barred = false);
            // The window bounds the slots in which this ballot can leave values (see `seal`).
            if is_barred || at.0 > self.decided.0 + self.options.window_max {
                return;
            }
            // After a restart the state may contain slots that are not known to be decided (see
            // `recovery`). They were decided, so phase 1 must have found their values.
            let is_in_state = at <= self.delivered;
            if is_in_state && leading.phase1.found.is_empty() {
                // Acceptors must have lost their disks. A new value would contradict the state.
                self.step_down(out);
                return;
            }
            let Some(value) = leading.value_for_next(&self.options) else { return };
            leading.next = at.next();
            if matches!(value, Value::Members(_)) {
                leading.barrier = at;
            }
            self.accept(at, value, out);
            self.extend_prefix();
            if is_in_state {
                self.decide(at, out);
            }
        }
    }

    /// Whether this leader waits for the promises of a quorum of a new configuration.
    fn is_unprepared(&self) -> bool {
        matches!(&self.part, Part::Leader(leading) if leading.unprepared_since.is_some())
    }

    /// Lets the leader continue once a quorum of a new configuration has promised.
    fn count_new_promises(&mut self) {
        if self.is_unprepared()
            && self.promises() == Outcome::Won
            && let Part::Leader(leading) = &mut self.part
        {
            leading.unprepared_since = None;
        }
    }

    /// Whether this replica is a leader that knows every decision: all values found in phase 1 are
    /// decided, a quorum has promised that there are no others, and the state machine is not ahead
    /// of the decided slots.
    pub(super) fn is_settled(&self) -> bool {
        let Part::Leader(leading) = &self.part else { return false };
        leading.unprepared_since.is_none()
            && leading.phase1.found.is_empty()
            && self.decided.next() >= leading.begins_at
            && self.decided >= self.delivered
    }

    /// Decides consecutive slots, as far as a quorum has accepted them.
    pub(super) fn advance_decided(&mut self, out: &mut Output<Self>) {
        while self.is_chosen(self.decided.next()) {
            self.decide(self.decided.next(), out);
        }
    }

    /// Whether this replica is the leader, and knows that a quorum has accepted its proposal for
    /// the undecided slot `at`. The value is then final, even if an earlier slot is still open.
    #[must_use]
    pub fn is_chosen(&self, at: Index) -> bool {
        let Part::Leader(leading) = &self.part else { return false };
        if at >= leading.next {
            return false;
        }
        // The leader's own copy counts like any other: once it would survive a crash.
        let own = self.disk.durable_index();
        mutant!(self, CountsItselfEarly => let own = self.prefix);
        // Look up the voters for each slot, because the previous slot may have changed them.
        let members: &Members = self.slots.members();
        mutant!(self, CountsOldMembers => let members = leading.first_members());
        let accepted = |node| {
            let has_accepted = match leading.peers.get(&node) {
                Some(peer) => peer.has_accepted(at),
                None => node == self.id && own >= at,
            };
            // An acceptor that has not accepted yet has not refused either.
            has_accepted.then_some(true)
        };
        quorum::joint_vote(members, accepted) == Outcome::Won
    }

    /// Sends every peer the values that it lacks, within its window.
    pub(super) fn replicate(&mut self, out: &mut Output<Self>) {
        let Part::Leader(leading) = &mut self.part else { return };
        // The peers are moved out for the loop, so that it can borrow the rest of the replica.
        let mut peers = std::mem::take(&mut leading.peers);
        for (&id, peer) in &mut peers {
            self.replicate_to(id, peer, out);
        }
        if let Part::Leader(leading) = &mut self.part {
            leading.peers = peers;
        }
    }

    /// Sends phase 2a to one peer, and announces new decisions to it.
    fn replicate_to(&mut self, id: NodeId, peer: &mut Progress, out: &mut Output<Self>) {
        let Part::Leader(leading) = &self.part else { return };
        let last = leading.next.previous();
        let decided = leading.decided_for(id, self.slots.members(), self.decided);
        let ballot = self.promised;
        while peer.may_send(self.options.inflight_max)
            && let Some(wanted) = peer.next
        {
            self.send_snapshot_if_needed(id, peer, wanted, out);
            // Slots are independent, so the peer accepts later ones while it waits for a snapshot.
            let (first, end) = peer.missing(wanted.max(self.slots.first()), last);
            let values = self.slots.values(first, end, self.options.accept_bytes_max);
            if values.is_empty() {
                peer.next = Some(first);
                break;
            }
            peer.sent(Index(first.0 + values.len() as u64).previous(), self.now);
            peer.told = decided;
            // Early: the leader's own disk works in parallel, and counts only when it is done. The
            // ballot has been durable since before phase 1.
            let accept = Message::Accept { ballot, first, values, decided };
            send_entries(id, accept, self.slots.members(), out);
        }
        // No Accept carried the new decisions. Without this message, the follower's clients would
        // wait for the next heartbeat.
        if peer.next.is_some() && peer.told < decided {
            peer.told = decided;
            // A decision is a fact, and the next Accept repeats it, so other messages go first.
            out.send_low_priority(id, Message::Decided { ballot, upto: decided });
        }
    }

    /// Sends a snapshot to a peer that lacks slots which are no longer in memory. `wanted` is the
    /// next slot that the peer would be sent.
    fn send_snapshot_if_needed(
        &mut self,
        id: NodeId,
        peer: &mut Progress,
        wanted: Index,
        out: &mut Output<Self>,
    ) {
        let base = self.slots.base();
        if peer.snapshot.is_some() {
            // The transfer is over once all that the peer lacks is in memory.
            if peer.matched >= base {
                peer.snapshot = None;
            }
            return;
        }
        let is_still_waiting = peer.awaits_snapshot && peer.matched < base;
        peer.awaits_snapshot = false;
        if wanted <= base || is_still_waiting {
            let install = |end: &_| MultiPaxos::installing(self.promised, end);
            self.snapshots.send((id, peer), base, self.now, out, install);
            mutant!(self, ForgetsSnapshotNeed => return);
            // If the snapshot must be written first, send it as soon as it is saved. Under load it
            // would be outdated by the time that a heartbeat shows the need again.
            peer.awaits_snapshot = peer.snapshot.is_none();
        }
    }

    /// Does the leader's periodic work: checks that it can still lead, and sends heartbeats.
    pub(super) fn leader_timeout(&mut self, out: &mut Output<Self>) {
        let now = self.now;
        let Part::Leader(leading) = &mut self.part else { return };
        if now < leading.heartbeat_due {
            return;
        }
        leading.heartbeat_due = now + self.options.heartbeat;
        // A leader without the promises or the replies of a quorum decides nothing, and its
        // heartbeats keep the acceptors from promising to another.
        let patience = self.options.election_timeout * 2 + self.suspicions.slack();
        let lacks_promises =
            leading.unprepared_since.is_some_and(|since| now.since(since) >= patience);
        if lacks_promises || !self.quorum_is_near() {
            self.step_down(out);
            return;
        }
        // Heartbeats do not wait for the disk, so the followers would never notice this failure.
        if self.is_disk_stuck() {
            self.invite_heir(out);
            self.step_down(out);
            return;
        }
        self.count_new_promises();
        if self.is_unprepared() {
            self.ask_again(out);
        }
        self.expire_transfer();
        self.resend_snapshots();
        self.forget_the_removed();
        self.send_heartbeats(Recipients::All, out);
    }

    /// Sends a heartbeat with the latest round of reads.
    pub(super) fn send_heartbeats(&mut self, recipients: Recipients, out: &mut Output<Self>) {
        let ballot = self.promised;
        let sent = self.now;
        let Part::Leader(leading) = &mut self.part else { return };
        let mut peers = std::mem::take(&mut leading.peers);
        for (&id, peer) in &mut peers {
            if !recipients.include(id, self.slots.members()) {
                continue;
            }
            let decided = leading.decided_for(id, self.slots.members(), self.decided);
            peer.told = decided;
            // This need not wait for the disk: the ballot has been durable since before phase 1.
            out.send_early(id, Message::Heartbeat { ballot, decided, round: leading.round, sent });
        }
        leading.peers = peers;
    }

    /// Handles phase 2b: notes which slots a peer has accepted. The next flush decides.
    pub(super) fn on_accepted(
        &mut self,
        from: NodeId,
        ballot: Ballot,
        through: Index,
        beyond: &[Range],
    ) {
        let last = self.last_proposed();
        // A reply to another ballot may be about other values, and does not count.
        let Some(peer) = self.heard_in(from, ballot) else { return };
        // No correct peer accepts a slot that was not proposed. `through` may lie further, because
        // it includes slots that the peer knows to be decided.
        if beyond.iter().all(|range| range.last <= last) {
            peer.accepted(through, beyond);
        }
    }

    /// Uses the reply to a heartbeat to confirm reads, and to make up for lost messages.
    pub(super) fn on_heartbeat_ack(
        &mut self,
        from: NodeId,
        ballot: Ballot,
        round: u64,
        sent: Time,
        progress: PeerProgress,
        out: &mut Output<Self>,
    ) {
        let now = self.now;
        let Some(peer) = self.heard_in(from, ballot) else { return };
        peer.presence.confirm(round, sent, now);
        peer.durably_decided = peer.durably_decided.max(progress.durably_decided);
        peer.accepted(progress.durable, &[]);
        peer.heartbeat_answered(sent, progress.received);
        self.confirm_reads(out);
    }

    /// The last slot with a proposal in this ballot; zero if this replica is not the leader.
    pub(super) fn last_proposed(&self) -> Index {
        match &self.part {
            Part::Leader(leading) => leading.next.previous(),
            _ => Index::ZERO,
        }
    }
}
