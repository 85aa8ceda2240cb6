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

use synod_core::{Delivery, Index, NodeId, Output, Refusal, Time};

use super::acceptor::AHEAD_MAX;
use super::message::{Ballot, Message, Record, Value};
use super::{ALPHA, Paxos};

/// The progress of this learner and of the others.
pub(super) struct LearnerState {
    /// The last reported position of each replica, and the time of its last message.
    peers: BTreeMap<NodeId, PeerState>,
    /// Chosen slots without a record: written with the next record, or after a while.
    unrecorded: Vec<Record>,
    /// Whether one of them has a value that was not accepted here. A restart could not restore it,
    /// so it is recorded at once.
    is_learned: bool,
    /// The last request for missing values: receiver and time.
    asked: Option<(NodeId, Time)>,
    /// When to send this replica's position to the others.
    gossip_due: Time,
    /// When to start an attempt in an open slot that blocks later ones.
    stalled_at: Option<Time>,
    /// The number of such attempts without success, each of which doubles the delay.
    stalls: u32,
    /// How often this replica has taken over open slots while only no-ops were decided. If that
    /// repeats, it preempts proposers that are slow and not dead.
    takeovers: u32,
}

/// The known state of another replica.
#[derive(Clone, Copy)]
pub(super) struct PeerState {
    pub(super) decided: Index,
    pub(super) at: Time,
}

/// The number of times that the delay doubles.
const STALLS_MAX: u32 = 4;

/// The number of times that the delay doubles while replicas keep preempting each other.
const TAKEOVERS_MAX: u32 = 8;

/// The number of chosen slots that wait for another record.
const UNRECORDED_MAX: usize = 256;

impl LearnerState {
    pub(super) fn new(now: Time) -> LearnerState {
        LearnerState {
            peers: BTreeMap::new(),
            unrecorded: Vec::new(),
            is_learned: false,
            asked: None,
            gossip_due: now,
            // Slots that were open before the restart are taken up at once.
            stalled_at: Some(now),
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
    /// A majority has accepted this ballot.
    pub(super) fn on_chosen(
        &mut self,
        from: NodeId,
        slot: Index,
        ballot: Ballot,
        out: &mut Output<Self>,
    ) {
        if slot <= self.floor() || slot.0 > self.decided.0 + AHEAD_MAX {
            return self.heard_of(from, Index::ZERO);
        }
        let accepted = self.slots.get(slot).and_then(|slot| slot.accepted.as_ref());
        match accepted.filter(|accepted| self.is_chosen_value(accepted, ballot)) {
            Some(accepted) => {
                let value = accepted.value.clone();
                self.learn(slot, value, out);
                self.heard_of(from, Index::ZERO);
            }
            None if self.slots.chosen(slot).is_none() => {
                self.slots.change(slot, |slot| slot.seen = slot.seen.max(ballot));
                self.ask(from, out);
            }
            None => {}
        }
    }

    /// A value is known to be chosen.
    pub(super) fn learn(&mut self, at: Index, value: Value, out: &mut Output<Self>) {
        if at <= self.slots.base() || self.slots.chosen(at).is_some() {
            return;
        }
        let accepted = self.slots.get(at).and_then(|slot| slot.accepted.as_ref());
        let is_accepted = accepted.is_some_and(|accepted| accepted.value.is(&value));
        self.learning.is_learned |= !is_accepted;
        self.learning.unrecorded.push(if is_accepted {
            Record::Chosen { slot: at }
        } else {
            Record::Learned { slot: at, value: value.clone() }
        });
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
            self.settings.decide(slot, value);
            if !matches!(value, Value::Batch(batch) if batch.is_empty()) {
                self.learning.takeovers = 0;
            }
            self.decided = slot;
            self.learning.stalled_at = None;
            self.learning.stalls = 0;
            self.settle_change(slot);
        }
        if was_asked && self.change.is_none() {
            // The requested change is decided: the slots before it takes effect are filled at once.
            self.learning.stalled_at = Some(self.now);
        }
    }

    /// Whether to record choices now: with another record, or because a value would be lost.
    pub(super) fn records_choices(&self, out: &Output<Self>) -> bool {
        !out.records.is_empty() || self.learning.is_learned
    }

    /// Records chosen values. They help after a restart and promise nothing, so no message waits
    /// for them.
    pub(super) fn record_choices(&mut self, out: &mut Output<Self>) {
        self.learning.is_learned = false;
        for record in std::mem::take(&mut self.learning.unrecorded) {
            let (Record::Chosen { slot } | Record::Learned { slot, .. }) = &record else {
                continue;
            };
            if self.needs_record(*slot) {
                out.record(record);
            }
        }
    }

    /// Delivers decided values.
    pub(super) fn deliver(&mut self, out: &mut Output<Self>) {
        self.skip_delivery();
        while self.delivered < self.decided {
            let at = self.delivered.next();
            let Some(value) = self.slots.chosen(at) else { break };
            out.deliveries.push(match (value, self.settings.decided_in(at)) {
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

    /// Updates a replica's state after a message: it has decided at least this much.
    fn heard_of(&mut self, from: NodeId, decided: Index) {
        // Only members are tracked without a limit, so that other senders cannot fill the memory.
        let is_stranger =
            !self.settings.newest().1.contains(from) && self.learning.heard(from).is_none();
        if is_stranger && self.learning.peers.len() >= STRANGERS_MAX {
            return;
        }
        let heard = self.learning.peers.entry(from).or_insert(PeerState { decided, at: self.now });
        heard.decided = heard.decided.max(decided);
        heard.at = self.now;
    }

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

    /// A lagging replica requests values.
    pub(super) fn on_learn(&mut self, from: NodeId, after: Index, out: &mut Output<Self>) {
        self.heard_of(from, after);
        if after >= self.decided {
            return;
        }
        if after < self.slots.base() {
            return self.send_snapshot(from, out);
        }
        let (mut bytes, mut values) = (0, Vec::new());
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

    /// Missing values arrive.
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
        if self.decided > before && self.learning.asked.is_some_and(|(peer, _)| peer == from) {
            self.learning.asked = None;
            if decided > self.decided {
                self.ask(from, out);
            }
        }
    }

    /// The periodic work: gossip, and timeouts.
    pub(super) fn let_time_pass(&mut self, out: &mut Output<Self>) {
        let now = self.now;
        if self.learning.gossip_due <= now {
            self.learning.gossip_due = now + self.options.gossip;
            for node in self.everybody_else() {
                // A decision is a fact, not a promise.
                out.send_early(node, Message::Have { decided: self.decided });
            }
            self.record_choices(out);
            self.refuse_old_reads(out);
        }
        if !self.is_stalled() {
            self.learning.takeovers = 0;
            self.learning.stalled_at = None;
            return;
        }
        let doublings = self.learning.stalls.min(STALLS_MAX).max(self.learning.takeovers);
        let patience = self.options.patience * (1 << doublings);
        let jitter = self.options.jitter;
        let rng = &mut self.rng;
        let mut next = || now + if jitter { rng.span(patience, patience * 2) } else { patience };
        let due = *self.learning.stalled_at.get_or_insert_with(&mut next);
        if due + self.slack <= now {
            self.learning.stalled_at = Some(next());
            self.learning.stalls += 1;
            let attempts = self.attempts.len();
            self.take_up(out);
            if self.attempts.len() > attempts && self.backs_off_takeovers() {
                self.learning.takeovers = (self.learning.takeovers + 1).min(TAKEOVERS_MAX);
            }
        }
    }

    /// Whether something waits that only a decision in the next open slot can unblock.
    fn is_stalled(&self) -> bool {
        let ahead = self.learning.peers.values().any(|peer| peer.decided > self.decided);
        ahead || self.slots.last() > self.decided || self.is_changing() && self.takes_part()
    }

    /// The next slots have been open for too long: asks replicas that are ahead, and starts
    /// attempts of its own.
    fn take_up(&mut self, out: &mut Output<Self>) {
        let decided = self.decided;
        let ahead: Vec<NodeId> = self
            .learning
            .peers
            .iter()
            .filter(|(_, peer)| peer.decided > decided)
            .map(|(id, _)| *id)
            .collect();
        if !ahead.is_empty() {
            let peer = ahead[self.rng.below(ahead.len() as u64) as usize];
            self.learning.asked = None;
            self.ask(peer, out);
        }
        let first = decided.next().max(self.floor().next());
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
        if self.now.since(Time::ZERO) < patience {
            return;
        }
        for read in self.old_reads(self.now - patience) {
            out.refuse_read(read, Refusal::NoLeader);
        }
    }

    fn read_patience(&self) -> std::time::Duration {
        self.options.patience * 10 + self.slack
    }

    /// When the next periodic work is due.
    pub(super) fn learning_deadline(&self) -> Time {
        let stalled =
            self.learning.stalled_at.map_or(self.learning.gossip_due, |due| due + self.slack);
        self.learning.gossip_due.min(stalled)
    }
}

/// The number of non-members that are tracked: future members, and former ones.
const STRANGERS_MAX: usize = 64;
