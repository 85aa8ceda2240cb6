//! The learner (Paxos Made Simple, 2.3), and how a lagging one catches up.
//!
//! The proposer of a slot is its distinguished learner: it gets all Accepted messages, and
//! announces its chosen ballot to the others. A replica that accepted that ballot, or a later one,
//! has the value already; one that did not asks for it. "Because of message loss, a value could be
//! chosen with no learner ever finding out": so replicas regularly exchange their positions, and
//! lagging ones ask those ahead of them. A slot without any known value that blocks later ones is
//! decided by a new attempt of the first replica that notices.
//!
//! Decided values are delivered in slot order.

use std::collections::BTreeMap;
use std::time::Duration;

use synod_core::{Delivery, Index, NodeId, Output, Refusal, Time, mutant};

use super::acceptor::AHEAD_MAX;
use super::message::{Ballot, Message, Record, Value};
use super::{ALPHA, Mutant, Paxos};

/// The progress of this learner and of the others.
pub(super) struct LearnerState {
    /// The last reported position of each replica, and the time of its last message.
    peers: BTreeMap<NodeId, PeerState>,
    /// The records of choices that are not written yet. They wait to share another record's sync.
    unrecorded: Vec<Record>,
    /// Whether `unrecorded` has a value that was not accepted here, and so cannot wait.
    must_record: bool,
    /// The last request for missing values: receiver and time.
    asked: Option<(NodeId, Time)>,
    /// When to send this replica's position to the others.
    gossip_due: Time,
    /// When to start an attempt in an open slot that blocks later ones.
    takeover_due: Option<Time>,
    /// The number of takeovers since the decided position last advanced. Each doubles the wait for
    /// the next, up to `STALLS_MAX` times.
    stalls: u32,
    /// How often this replica has taken over open slots while only no-ops were decided. If that
    /// repeats, it preempts proposers that are slow and not dead.
    takeovers: u32,
}

/// The known state of another replica.
#[derive(Clone, Copy)]
pub(super) struct PeerState {
    /// The highest decided position that it has reported.
    pub(super) decided: Index,
    /// When it was last heard from.
    pub(super) at: Time,
}

/// The number of times that the wait for an open slot doubles while the slot stays undecided.
const STALLS_MAX: u32 = 4;

/// The number of times that the wait for an open slot doubles while replicas keep preempting each
/// other.
const TAKEOVERS_MAX: u32 = 8;

/// The number of chosen slots whose records may wait to share another record's sync.
const UNRECORDED_MAX: usize = 256;

impl LearnerState {
    pub(super) fn new(now: Time) -> LearnerState {
        LearnerState {
            peers: BTreeMap::new(),
            unrecorded: Vec::new(),
            must_record: false,
            asked: None,
            gossip_due: now,
            // Slots that were open before the restart are taken up at once.
            takeover_due: Some(now),
            stalls: 0,
            takeovers: 0,
        }
    }

    /// The known state of a replica.
    pub(super) fn heard(&self, node: NodeId) -> Option<PeerState> {
        self.peers.get(&node).copied()
    }
}

impl Paxos {
    /// Learns a slot's value from the news that a majority has accepted `ballot`. The message does
    /// not carry the value, because this replica has usually accepted it too.
    pub(super) fn on_chosen(
        &mut self,
        from: NodeId,
        slot: Index,
        ballot: Ballot,
        out: &mut Output<Self>,
    ) {
        // Below, `Index::ZERO` notes only that the sender is alive. Slots are chosen in any order,
        // so this message does not show the sender's decided position.
        if slot <= self.floor() || slot.0 > self.decided.0 + AHEAD_MAX {
            self.heard_of(from, Index::ZERO);
            return;
        }
        if let Some(value) = self.value_of_chosen(slot, ballot) {
            self.learn(slot, value, out);
            self.heard_of(from, Index::ZERO);
        } else if self.slots.chosen(slot).is_none() {
            // Mark the slot as taken, so that no batch is proposed in it, and fetch the value.
            self.slots.change(slot, |slot| slot.seen = slot.seen.max(ballot));
            self.ask(from, out);
        }
    }

    /// The value of the `chosen` ballot, if this replica's acceptor has it.
    fn value_of_chosen(&self, slot: Index, chosen: Ballot) -> Option<Value> {
        let accepted = self.slots.get(slot)?.accepted.as_ref()?;
        // Every ballot above a chosen one has the same value (P2b). A lower ballot need not.
        let is_same_value = accepted.ballot >= chosen;
        mutant!(self, LearnsOlder => let is_same_value = true);
        is_same_value.then(|| accepted.value.clone())
    }

    /// Stores the chosen value of a slot. Slots can be learned in any order.
    pub(super) fn learn(&mut self, at: Index, value: Value, out: &mut Output<Self>) {
        if at <= self.slots.base() || self.slots.chosen(at).is_some() {
            return;
        }
        let accepted = self.slots.get(at).and_then(|slot| slot.accepted.as_ref());
        let is_accepted = accepted.is_some_and(|accepted| accepted.value.is(&value));
        if is_accepted {
            // The value is in an earlier record, and need not be written twice.
            self.learning.unrecorded.push(Record::Chosen { slot: at });
        } else {
            // Recovery takes the accepted value of an applied slot for the chosen one, unless a
            // record says otherwise. So this record must be written before the slot is applied.
            self.learning.unrecorded.push(Record::Learned { slot: at, value: value.clone() });
            self.learning.must_record = true;
        }
        self.slots.change(at, |slot| {
            slot.chosen = Some(value.clone());
            slot.accepted = None;
        });
        self.end_attempt(at, &value);
        self.advance();
        if self.learning.unrecorded.len() >= UNRECORDED_MAX {
            self.record_choices(out);
        }
    }

    /// Advances the decided position as far as values are known without a gap.
    pub(super) fn advance(&mut self) {
        let was_asked = self.change.is_some();
        while let Some(value) = self.slots.chosen(self.decided.next()) {
            let slot = self.decided.next();
            self.history.decide(slot, value);
            // A real value has got through, so takeovers are not starving the proposers.
            let is_no_op = matches!(value, Value::Batch(batch) if batch.is_empty());
            if !is_no_op {
                self.learning.takeovers = 0;
            }
            self.decided = slot;
            self.learning.takeover_due = None;
            self.learning.stalls = 0;
            self.settle_change(slot);
        }
        if was_asked && self.change.is_none() {
            // The requested change is decided: the slots before it takes effect are filled at once.
            self.learning.takeover_due = Some(self.now);
        }
    }

    /// Whether to record choices now, because a sync is due anyway or a record cannot wait.
    pub(super) fn should_record_choices(&self, out: &Output<Self>) -> bool {
        !out.records.is_empty() || self.learning.must_record
    }

    /// Records chosen values. They help after a restart and promise nothing, so no message waits
    /// for them.
    pub(super) fn record_choices(&mut self, out: &mut Output<Self>) {
        self.learning.must_record = false;
        // Only a saved snapshot makes a record unnecessary. Memory may have dropped later slots
        // too, but without their records a restarted replica would have to decide them again.
        let covered = self.snapshots.newest();
        mutant!(self, ForgetsDroppedChoices => let covered = self.slots.base());
        for record in std::mem::take(&mut self.learning.unrecorded) {
            let (Record::Chosen { slot } | Record::Learned { slot, .. }) = &record else {
                continue;
            };
            if *slot > covered {
                out.record(record);
            }
        }
    }

    /// Delivers the decided values in slot order.
    pub(super) fn deliver(&mut self, out: &mut Output<Self>) {
        mutant!(self, DeliverySkips => self.skip_delivery());
        while self.delivered < self.decided {
            let at = self.delivered.next();
            let Some(value) = self.slots.chosen(at) else { break };
            out.deliveries.push(match (value, self.history.decided_in(at)) {
                (Value::Members { .. }, Some(members)) => {
                    Delivery::Members { at, members: (**members).clone() }
                }
                // A configuration that was derived from an outdated one is void.
                (Value::Members { .. }, None) => {
                    Delivery::Batch { at, batch: synod_core::empty_batch() }
                }
                (Value::Batch(batch), _) => Delivery::Batch { at, batch: batch.clone() },
            });
            self.delivered = at;
        }
    }

    /// Notes that a replica is alive, and has decided at least the slots up to `decided`.
    fn heard_of(&mut self, from: NodeId, decided: Index) {
        // Only members are tracked without a limit, so that other senders cannot fill the memory.
        let is_stranger =
            !self.history.newest().1.contains(from) && self.learning.heard(from).is_none();
        if is_stranger && self.learning.peers.len() >= STRANGERS_MAX {
            return;
        }
        let heard = self.learning.peers.entry(from).or_insert(PeerState { decided, at: self.now });
        heard.decided = heard.decided.max(decided);
        heard.at = self.now;
    }

    /// Asks a replica for values if its gossip shows that it is ahead.
    pub(super) fn on_have(&mut self, from: NodeId, decided: Index, out: &mut Output<Self>) {
        self.heard_of(from, decided);
        if decided > self.decided {
            self.ask(from, out);
        }
    }

    /// Requests missing values from a replica, unless a request was just sent.
    fn ask(&mut self, peer: NodeId, out: &mut Output<Self>) {
        if self.learning.asked.is_some_and(|(_, at)| self.now.since(at) < self.options.retry) {
            return;
        }
        self.learning.asked = Some((peer, self.now));
        // A question promises nothing.
        out.send_early(peer, Message::Learn { after: self.decided });
    }

    /// Sends a lagging replica the next chosen values, or a snapshot if they are no longer kept.
    pub(super) fn on_learn(&mut self, from: NodeId, after: Index, out: &mut Output<Self>) {
        self.heard_of(from, after);
        if after >= self.decided {
            return;
        }
        if after < self.slots.base() {
            self.send_snapshot(from, out);
            return;
        }
        let mut bytes = 0;
        let mut values = Vec::new();
        let mut slot = after.next();
        while slot <= self.decided
            && let Some(value) = self.slots.chosen(slot)
        {
            bytes += value.bytes();
            if !values.is_empty() && bytes > self.options.learn_bytes_max {
                break;
            }
            values.push(value.clone());
            slot = slot.next();
        }
        // A chosen value is a fact, not a promise.
        out.send_early(from, Message::Known { first: after.next(), values, decided: self.decided });
    }

    /// Learns the chosen values that a peer has sent, for consecutive slots from `first` on.
    pub(super) fn on_known(
        &mut self,
        from: NodeId,
        first: Index,
        values: Vec<Value>,
        decided: Index,
        out: &mut Output<Self>,
    ) {
        self.heard_of(from, decided);
        let before = self.decided;
        let mut slot = first;
        for value in values {
            if slot.0 > self.decided.0 + AHEAD_MAX {
                break;
            }
            self.learn(slot, value, out);
            slot = slot.next();
        }
        // Ask for more at once, but only after progress, so that a duplicate reply does not start a
        // second series of requests.
        if self.decided > before && self.learning.asked.is_some_and(|(peer, _)| peer == from) {
            self.learning.asked = None;
            if decided > self.decided {
                self.ask(from, out);
            }
        }
    }

    /// Reports this replica's position at regular intervals, which makes up for lost Chosen
    /// messages. Other work that is not urgent shares the timer.
    pub(super) fn gossip(&mut self, out: &mut Output<Self>) {
        if self.now < self.learning.gossip_due {
            return;
        }
        self.learning.gossip_due = self.now + self.options.gossip;
        for node in self.everybody_else() {
            // A decision is a fact, not a promise.
            out.send_early(node, Message::Have { decided: self.decided });
        }
        self.record_choices(out);
        self.refuse_old_reads(out);
    }

    /// Takes over the open slots if they stay undecided for too long. Their proposer may have
    /// crashed, and no later slot can be delivered before them.
    pub(super) fn watch_open_slots(&mut self, out: &mut Output<Self>) {
        if !self.is_stalled() {
            self.learning.takeovers = 0;
            self.learning.takeover_due = None;
            return;
        }
        let due = match self.learning.takeover_due {
            Some(due) => due,
            None => self.schedule_takeover(),
        };
        if self.now < due + self.slack {
            return;
        }
        self.schedule_takeover();
        self.learning.stalls += 1;
        let attempts_before = self.attempts.len();
        self.take_over(out);
        mutant!(self, TakeoversNeverBackOff => return);
        // The proposer may be only slow. If the wait did not grow, each of its attempts would be
        // preempted, and only no-ops would ever be chosen.
        if self.attempts.len() > attempts_before {
            self.learning.takeovers = (self.learning.takeovers + 1).min(TAKEOVERS_MAX);
        }
    }

    /// Sets and returns the time of the next takeover. The wait is random, so that the replicas do
    /// not all start at once.
    fn schedule_takeover(&mut self) -> Time {
        let doublings = self.learning.stalls.min(STALLS_MAX).max(self.learning.takeovers);
        let patience = self.options.patience * (1 << doublings);
        let wait =
            if self.options.jitter { self.rng.span(patience, patience * 2) } else { patience };
        let due = self.now + wait;
        self.learning.takeover_due = Some(due);
        due
    }

    /// Whether something waits that only a decision in the next open slot can unblock.
    fn is_stalled(&self) -> bool {
        let is_behind = self.learning.peers.values().any(|peer| peer.decided > self.decided);
        let has_open_slots = self.slots.last() > self.decided;
        let change_needs_slots = self.is_changing() && self.takes_part();
        is_behind || has_open_slots || change_needs_slots
    }

    /// Asks a replica that is ahead for the open slots, and also proposes no-ops in them. That is
    /// safe even if a slot has a chosen value: phase 1 finds the value, and proposes it instead.
    fn take_over(&mut self, out: &mut Output<Self>) {
        let decided = self.decided;
        let ahead: Vec<NodeId> = self
            .learning
            .peers
            .iter()
            .filter(|(_, peer)| peer.decided > decided)
            .map(|(id, _)| *id)
            .collect();
        if !ahead.is_empty() {
            // Pick at random, because any one of them may be down.
            let peer = ahead[self.rng.below(ahead.len() as u64) as usize];
            self.learning.asked = None;
            self.ask(peer, out);
        }
        let first = decided.next().max(self.floor().next());
        // A new configuration takes effect only `ALPHA` slots later, so fill the whole window.
        let last = if self.is_changing() { Index(u64::MAX) } else { self.slots.last() };
        for slot in (first.0..=last.0.min(decided.0 + ALPHA)).map(Index) {
            let is_open = self.slots.chosen(slot).is_none() && !self.attempts.contains_key(&slot);
            if is_open && self.may_propose_in(slot) {
                self.begin(slot, None, out);
            }
        }
    }

    /// Refuses reads after a timeout, because they get no read barrier without a majority.
    fn refuse_old_reads(&mut self, out: &mut Output<Self>) {
        let patience = self.read_patience();
        // No read can be that old yet.
        if self.now.since(Time::ZERO) < patience {
            return;
        }
        for read in self.take_old_reads(self.now - patience) {
            out.refuse_read(read, Refusal::NoLeader);
        }
    }

    /// How long a read may wait for its barrier.
    fn read_patience(&self) -> Duration {
        self.options.patience * 10 + self.slack
    }

    /// When the next periodic work is due.
    pub(super) fn learning_deadline(&self) -> Time {
        let stalled =
            self.learning.takeover_due.map_or(self.learning.gossip_due, |due| due + self.slack);
        self.learning.gossip_due.min(stalled)
    }
}

/// The number of tracked peers, members included, from which no further non-member is tracked.
/// Non-members may be future or former members.
const STRANGERS_MAX: usize = 64;
