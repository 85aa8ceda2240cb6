//! Causal broadcast and delivery (Birman, Schiper, Stephenson 1991, section 5.1: the protocol
//! CBCAST for one group).
//!
//! Before a process p sends a message m, it increments its own entry of its vector clock, and
//! timestamps m with that clock. A receiver delays m until it has delivered p's previous message,
//! and everything that p had delivered when it sent m. The log stores broadcast messages, *casts*,
//! in such an order, so a restarted replica delivers them in the same order again.
//!
//! *Accepted* casts are in the log; *delivered* ones are also durable. A new cast depends on all
//! accepted ones, which is more than its client can have seen, but costs nothing, because the disk
//! writes in order.

use std::collections::{BTreeMap, btree_map};
use std::sync::Arc;

use synod_core::{Batch, Change, NodeId, Output, Refusal, Stamped, Vector, mutant};

use super::log::{Entry, bytes_of};
use super::message::{Body, Cast, Then};
use super::wire::CLOCK_ACCEPTED_MAX;
use super::{Causal, Message, Mutant, Record, mutants};

/// Casts that arrived before their dependencies.
#[derive(Debug, Default)]
pub(super) struct PendingCasts {
    /// By origin and number.
    casts: BTreeMap<(NodeId, u64), Arc<Cast>>,
    bytes: usize,
}

impl PendingCasts {
    /// Keeps a cast, if it is new and there is room. The first cast is kept whatever its size.
    fn keep(&mut self, cast: Arc<Cast>, bytes_max: usize) {
        let bytes = bytes_of(&cast);
        if self.bytes + bytes > bytes_max && !self.casts.is_empty() {
            return; // It is sent again later.
        }
        if let btree_map::Entry::Vacant(place) = self.casts.entry((cast.origin, cast.number)) {
            place.insert(cast);
            self.bytes += bytes;
        }
    }

    fn take(&mut self, origin: NodeId, number: u64) -> Option<Arc<Cast>> {
        let cast = self.casts.remove(&(origin, number))?;
        self.bytes -= bytes_of(&cast);
        Some(cast)
    }

    /// Drops the casts that were accepted meanwhile, from another message or in a snapshot.
    fn drop_accepted(&mut self, accepted: &Vector) {
        self.casts.retain(|(origin, number), cast| {
            let is_accepted = accepted.get(*origin) >= *number;
            if is_accepted {
                self.bytes -= bytes_of(cast);
            }
            !is_accepted
        });
    }
}

impl Causal {
    /// Proposes a batch of this replica's clients.
    pub(super) fn propose(&mut self, batch: Batch, out: &mut Output<Self>) {
        if let Err(reason) = self.check_membership() {
            out.refuse(batch, reason);
            return;
        }
        if self.undelivered_bytes() > self.options.backlog_bytes_max {
            out.refuse(batch, Refusal::Busy);
            return;
        }
        self.proposed.push(batch);
    }

    /// Broadcasts a membership change as a cast, or declines it.
    pub(super) fn reconfigure(&mut self, changes: &[Change], out: &mut Output<Self>) {
        if let Err(reason) = self.check_membership() {
            out.decline(reason);
            return;
        }
        // Include accepted changes that are not delivered yet, because this change comes after
        // them: it may remove a member that they add.
        let mut members = self.delivered.members.clone();
        for (_, entry) in self.log.after(self.delivered.at()) {
            if let Body::Members(accepted) = &entry.cast.body {
                members.join(accepted);
            }
        }
        let name = (self.id, self.log.accepted().get(self.id) + 1);
        match members.changed(changes, name) {
            Ok(changed) => self.cast(Body::Members(changed), out),
            Err(reason) => out.decline(reason),
        }
    }

    /// Joins all proposed batches into one cast, unless `inflight_max` casts of this replica
    /// already wait for the disk.
    pub(super) fn cast_proposed(&mut self, out: &mut Output<Self>) {
        if self.proposed.is_empty() {
            return;
        }
        let undelivered = self.log.after(self.delivered.at());
        let in_flight = undelivered
            .filter(|(_, entry)| entry.cast.origin == self.id && entry.lsn > self.durable);
        if in_flight.count() >= self.options.inflight_max {
            return;
        }
        let batch = if self.proposed.len() == 1 {
            self.proposed.remove(0) // A single batch is shared, not copied.
        } else {
            self.proposed.drain(..).flat_map(|batch| batch.to_vec()).collect()
        };
        self.cast(Body::Batch(batch), out);
    }

    /// Creates this replica's next cast, and accepts it. The flush sends it.
    pub(super) fn cast(&mut self, body: Body, out: &mut Output<Self>) {
        let commands = match &body {
            Body::Batch(batch) => batch.len(),
            Body::Members(_) => 1,
        };
        let clock = self.clock.take(self.now, commands);
        // The client may have read any accepted cast, so the new cast depends on all of them. This
        // replica's entry is left out, because the cast's number implies it.
        let past = self.log.accepted().without(self.id);
        mutant!(self, ForgetsWhatItRead => let past = mutants::halved(&past));
        let number = self.log.accepted().get(self.id) + 1;
        self.accept(Arc::new(Cast { origin: self.id, number, clock, past, body }), out);
    }

    /// Accepts a peer's casts, or keeps them until their dependencies arrive.
    pub(super) fn on_cast(
        &mut self,
        from: NodeId,
        casts: Vec<Arc<Cast>>,
        then: Then,
        out: &mut Output<Self>,
    ) {
        // A removed member's casts must come to an end, or the floor could never rise past it (see
        // `stability`). A replica that has not joined yet knows no members, and listens to all.
        let members = &self.delivered.members;
        if !members.is_empty() && !members.contains(from) {
            return;
        }
        let now = self.now;
        let peer = self.peers.entry(from).or_insert_with(|| super::Peer::new(now));
        peer.heard = Some(now);
        peer.wants_have |= then == Then::Tell;
        if self.undelivered_bytes() > self.options.backlog_bytes_max {
            return; // The disk is behind; they are sent again.
        }
        for cast in casts {
            // Skip duplicates. This replica's own casts are durable before they are sent, so an
            // unknown cast in its name is invalid.
            let known =
                self.log.accepted().get(cast.origin) >= cast.number || cast.origin == self.id;
            // A clock near the largest valid value would leave no room for the clocks of later
            // casts.
            if known || cast.last_clock() > CLOCK_ACCEPTED_MAX {
                continue;
            }
            if self.may_accept(&cast) {
                self.accept(cast, out);
                self.accept_waiting(out);
            } else {
                self.waiting.keep(cast, self.options.waiting_bytes_max);
            }
        }
    }

    /// The delivery condition of the paper: the next cast of its origin, with all its dependencies
    /// here.
    fn may_accept(&self, cast: &Cast) -> bool {
        let accepted = self.log.accepted();
        let is_next_of_origin = accepted.get(cast.origin) + 1 == cast.number;
        // The order of one origin is not enough: an answer can overtake its question, which comes
        // from another origin.
        mutant!(self, IgnoresDependencies => return is_next_of_origin);
        is_next_of_origin && accepted.dominates(&cast.past)
    }

    /// Accepts all waiting casts whose dependencies are here now.
    pub(super) fn accept_waiting(&mut self, out: &mut Output<Self>) {
        // Each accepted cast may be the one that another waits for.
        loop {
            self.waiting.drop_accepted(self.log.accepted());
            let ready = self.waiting.casts.values().find(|cast| self.may_accept(cast));
            let Some(ready) = ready else { return };
            if let Some(cast) = self.waiting.take(ready.origin, ready.number) {
                self.accept(cast, out);
            }
        }
    }

    /// Appends a cast to the log: new casts depend on it from now on.
    fn accept(&mut self, cast: Arc<Cast>, out: &mut Output<Self>) {
        self.observe_clock(&cast);
        let lsn = out.record(Record::Cast(cast.clone()));
        self.log.push(Entry { cast, lsn, since: self.now });
    }

    /// Advances the clock to a cast's. Otherwise, at a replica whose physical clock is slow, a
    /// write could lose against the value that its client had just read.
    fn observe_clock(&mut self, cast: &Cast) {
        mutant!(self, ClockIgnoresOthers => if cast.origin != self.id { return });
        self.clock.observe(cast.last_clock());
    }

    /// The size in bytes of the accepted casts that are not delivered yet.
    fn undelivered_bytes(&self) -> usize {
        self.log.after(self.delivered.at()).map(|(_, entry)| bytes_of(&entry.cast)).sum()
    }

    /// Delivers the durable casts.
    pub(super) fn deliver(&mut self, out: &mut Output<Self>) {
        // The log continues an adopted snapshot, so the state machine must restore that first.
        if self.adopting.as_ref().is_some_and(|(_, lsn)| *lsn > self.durable) {
            return;
        }
        if let Some((snapshot, _)) = self.adopting.take() {
            out.restore(snapshot);
        }
        while let Some(entry) = self.log.get(self.delivered.at().next()) {
            // Delivery answers the client, and this disk may hold the only copy of its write.
            let is_durable = entry.lsn <= self.durable;
            mutant!(self, AnswersBeforeDisk => let is_durable = true);
            if !is_durable {
                return;
            }
            let cast = entry.cast.clone();
            // Concurrent casts arrive in different orders at different replicas. The origin's clock
            // is the same everywhere, so all replicas pick the same winner.
            let mut stamp = cast.stamp(self.floor());
            mutant!(self, LastToArriveWins => stamp.clock = self.delivered.at().0 << 20);
            self.delivered.push(&cast);
            self.note_delivered(&cast);
            let body = match &cast.body {
                Body::Batch(batch) => Stamped::Batch(batch.clone()),
                Body::Members(_) => Stamped::Members(self.delivered.members.members()),
            };
            out.deliver_stamped(self.delivered.at(), stamp, body);
        }
    }

    /// Sends own casts as soon as they are durable; anti-entropy resends lost ones (`entropy`).
    pub(super) fn send_new_casts(&mut self, out: &mut Output<Self>) {
        let last = self.log.last();
        if self.sent >= last {
            return;
        }
        // Casts that do not fit into this message are left to anti-entropy too.
        let mut casts = Vec::new();
        let mut bytes = 0;
        for (_, entry) in self.log.after(self.sent) {
            if entry.cast.origin == self.id && bytes < self.options.cast_bytes_max {
                bytes += bytes_of(&entry.cast);
                casts.push(entry.cast.clone());
            }
        }
        self.sent = last;
        if casts.is_empty() {
            return;
        }
        for (id, peer) in &self.peers {
            // A silent peer catches up by anti-entropy when it responds again. So does a removed
            // peer, until it knows of its removal.
            if !peer.is_awake(self.now, self.options.gossip)
                || !self.delivered.members.contains(*id)
            {
                continue;
            }
            self.send_cast(*id, Message::Cast { casts: casts.clone(), then: Then::Nothing }, out);
        }
    }

    /// Sends new casts once they are durable. A replica that forgot a sent cast in a crash would
    /// give its number to another, which peers would drop as a duplicate.
    fn send_cast(&self, to: NodeId, message: Message, out: &mut Output<Self>) {
        mutant!(self, CastsBeforeDisk => return out.send_early(to, message));
        out.send(to, message);
    }
}
