//! Causal broadcast and delivery (Birman, Schiper, Stephenson 1991, section 5.1: the protocol
//! CBCAST for one group).
//!
//! "Before sending m, process p increments its own entry of its vector clock and timestamps m with
//! it. On receipt of m from p, process q delays its delivery until it has delivered the message of
//! p before it, and everything that p had delivered when it sent m." The log stores broadcast
//! messages, *casts*, in such an order, so a restarted replica delivers them in the same order
//! again.
//!
//! *Accepted* casts are in the log; *delivered* ones are also durable. A new cast depends on all
//! accepted ones, which is more than its client can have seen, but costs nothing, because the disk
//! writes in order.

use std::collections::{BTreeMap, btree_map};
use std::sync::Arc;

use synod_core::{Batch, Change, NodeId, Output, Refusal, Stamped};

use super::log::{Entry, bytes_of};
use super::message::{Body, Cast, Then};
use super::wire::CLOCK_ACCEPTED_MAX;
use super::{Causal, Message, Record, joined};

/// Casts that arrived before their dependencies.
#[derive(Debug, Default)]
pub(super) struct PendingCasts {
    /// By origin and number.
    casts: BTreeMap<(NodeId, u64), Arc<Cast>>,
    bytes: usize,
}

impl PendingCasts {
    /// Keeps a cast, if it is new and there is room.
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
}

impl Causal {
    /// Proposes a batch of this replica's clients.
    pub(super) fn propose(&mut self, batch: Batch, out: &mut Output<Self>) {
        if let Err(reason) = self.check_membership() {
            return out.refuse(batch, reason);
        }
        if self.undelivered_bytes() > self.options.backlog_bytes_max {
            return out.refuse(batch, Refusal::Busy);
        }
        self.proposed.push(batch);
    }

    /// Changes the membership.
    pub(super) fn reconfigure(&mut self, changes: &[Change], out: &mut Output<Self>) {
        if let Err(reason) = self.check_membership() {
            return out.decline(reason);
        }
        // Includes accepted changes that are not delivered yet: otherwise a second change would
        // undo the first.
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

    /// Broadcasts what was proposed, unless enough own casts wait for the disk; batches that arrive
    /// meanwhile are joined.
    pub(super) fn cast_proposed(&mut self, out: &mut Output<Self>) {
        let own = |entry: &Entry| entry.cast.origin == self.id;
        let inflight = self
            .log
            .after(self.delivered.at())
            .filter(|(_, entry)| own(entry) && entry.lsn > self.durable);
        if self.proposed.is_empty() || inflight.count() >= self.options.inflight_max {
            return;
        }
        if let Some(batch) = joined(&mut self.proposed) {
            self.cast(Body::Batch(batch), out);
        }
    }

    pub(super) fn cast(&mut self, body: Body, out: &mut Output<Self>) {
        let commands = match &body {
            Body::Batch(batch) => batch.len(),
            Body::Members(_) => 1,
        };
        let clock = self.clock.take(self.now, commands);
        let past = self.dependencies();
        let number = self.log.accepted().get(self.id) + 1;
        self.accept(Arc::new(Cast { origin: self.id, number, clock, past, body }), out);
    }

    /// Others' casts.
    pub(super) fn on_cast(
        &mut self,
        from: NodeId,
        casts: Vec<Arc<Cast>>,
        then: Then,
        out: &mut Output<Self>,
    ) {
        // Ignores removed members: see `membership`. A replica that has not joined yet accepts
        // casts from all.
        let members = &self.delivered.members;
        if !members.is_empty() && !members.contains(from) {
            return;
        }
        let now = self.now;
        let peer = self.peers.entry(from).or_insert_with(|| super::Peer::new(now));
        peer.heard = Some(now);
        peer.tell |= then == Then::Tell;
        if self.undelivered_bytes() > self.options.backlog_bytes_max {
            return; // The disk is behind; they are sent again.
        }
        for cast in casts {
            // A cast of this replica that it does not know itself is invalid.
            let known =
                self.log.accepted().get(cast.origin) >= cast.number || cast.origin == self.id;
            // A clock so far ahead is invalid: replicas that adopted it could have no later ones.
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
        self.log.accepted().get(cast.origin) + 1 == cast.number && self.has_dependencies(cast)
    }

    /// Accepts all waiting casts whose dependencies are here now.
    pub(super) fn accept_waiting(&mut self, out: &mut Output<Self>) {
        loop {
            let accepted = self.log.accepted();
            self.waiting.casts.retain(|(origin, number), cast| {
                let needed = accepted.get(*origin) < *number;
                self.waiting.bytes -= if needed { 0 } else { bytes_of(cast) };
                needed
            });
            let ready = self.waiting.casts.values().find(|cast| self.may_accept(cast));
            let Some((origin, number)) = ready.map(|cast| (cast.origin, cast.number)) else {
                return;
            };
            if let Some(cast) = self.waiting.take(origin, number) {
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

    /// The size of accepted casts that are not delivered yet.
    fn undelivered_bytes(&self) -> usize {
        self.log.after(self.delivered.at()).map(|(_, entry)| bytes_of(&entry.cast)).sum()
    }

    /// Delivers the durable casts.
    pub(super) fn deliver(&mut self, out: &mut Output<Self>) {
        match self.adopting.take_if(|(_, lsn)| *lsn <= self.durable) {
            Some((snapshot, _)) => out.restore(snapshot),
            None if self.adopting.is_some() => return,
            None => {}
        }
        while let Some(entry) = self.log.get(self.delivered.at().next()) {
            if !self.may_deliver(entry) {
                return;
            }
            let cast = entry.cast.clone();
            let stamp = self.stamp(&cast);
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
        let (mut casts, mut bytes) = (Vec::new(), 0);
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
            // A silent peer is updated when it speaks again, and a removed one gets only its
            // removal.
            if !peer.is_awake(self.now, self.options.gossip)
                || !self.delivered.members.contains(*id)
            {
                continue;
            }
            self.send_cast(*id, Message::Cast { casts: casts.clone(), then: Then::Nothing }, out);
        }
    }
}
