//! Stability: a lower bound for the clocks of future casts, which limits memory.
//!
//! To let the last writer win, the state machine must remember the clock of each write, even of a
//! deletion: an older put may still arrive, and must not bring the key back. This file finds out
//! when no older write can arrive any more.
//!
//! *Have* says two things about its sender: the casts on its disk, and, because a cast's clock is
//! higher than that of everything its origin had accepted, a clock which all its future casts
//! exceed. The minimum over all members is the *floor*: every future delivery here has a higher
//! clock. The state machine can forget the clocks of writes at or below it.
//!
//! A member's reported clock, its *promise*, counts only once all casts that the member had created
//! by then are delivered here. A crash does not break the promise, because only durable casts are
//! reported. A new member has promised nothing, but it delivers the change that added it before it
//! casts, and so begins above that change's clock. A removed member counts until none of its casts
//! can arrive any more: all other members have delivered the removal, and every cast that they have
//! from the removed member is here.

use std::sync::Arc;

use synod_core::{NodeId, Vector, mutant};

use super::message::Cast;
use super::{Causal, Mutant};

/// The clock that a member's future casts exceed.
#[derive(Debug, Default)]
pub(super) struct Floor {
    clock: u64,
    pending: Option<PendingFloor>,
}

/// A reported floor that does not hold yet, because older casts of the member are still to come.
#[derive(Clone, Copy, Debug)]
struct PendingFloor {
    /// The number of the member's own casts that must be delivered here first.
    casts: u64,
    clock: u64,
}

impl Floor {
    fn raise(&mut self, clock: u64) {
        self.clock = self.clock.max(clock);
    }

    /// Applies the pending floor, if `count` delivered casts of the member are enough for it.
    pub(super) fn delivered(&mut self, count: u64) {
        if let Some(pending) = self.pending
            && count >= pending.casts
        {
            self.pending = None;
            self.raise(pending.clock);
        }
    }
}

impl Causal {
    /// Returns a clock that every future delivery at this replica exceeds.
    pub(super) fn floor(&self) -> u64 {
        // This bounds the future casts of this replica, and of members that it adds.
        let mut floor = self.delivered.clock;
        for &id in &self.delivered.members.added {
            if id == self.id || self.is_closed(id) {
                continue;
            }
            // A silent member holds the floor down: it may be accepting writes behind a partition.
            let promised = self.peers.get(&id).map_or(0, |peer| peer.floor.clock);
            mutant!(self, FloorIgnoresTheSilent => if promised == 0 { continue });
            floor = floor.min(promised);
        }
        // The promises cover only new casts. After an adopted snapshot, old ones are delivered
        // again.
        mutant!(self, FloorForgetsWhatComesAgain => return floor);
        if let Some(redelivery) = self.redelivery
            && self.delivered.at() < redelivery.end
        {
            floor = floor.min(redelivery.floor);
        }
        floor
    }

    /// Whether a member was removed and no more casts of it can arrive.
    fn is_closed(&self, member: NodeId) -> bool {
        let members = &self.delivered.members;
        let Some((origin, number)) = members.removed.get(&member) else { return false };
        let mut others = members.iter().filter(|id| *id != self.id);
        others.all(|id| {
            let Some(peer) = self.peers.get(&id) else { return false };
            // The peer takes no more casts from the removed member, and has none left to pass on.
            let knows_removal = peer.has.known.get(*origin) >= *number;
            knows_removal && self.delivered.vector.get(member) >= peer.has.known.get(member)
        })
    }

    /// Notes a member's promise that its casts beyond `reported` exceed `clock`.
    pub(super) fn note_promise(&mut self, from: NodeId, reported: &Vector, clock: u64) {
        let Some(peer) = self.peers.get_mut(&from) else { return };
        let casts = reported.get(from);
        if self.delivered.vector.get(from) >= casts {
            peer.floor.raise(clock);
        } else if peer.floor.pending.is_none() {
            // A pending promise is kept until its casts have arrived: if later ones replaced it,
            // none might ever be fulfilled.
            peer.floor.pending = Some(PendingFloor { casts, clock });
        }
    }

    /// Raises the floor of a delivered cast's origin, whose later casts have higher clocks.
    pub(super) fn note_delivered(&mut self, cast: &Arc<Cast>) {
        let delivered = self.delivered.vector.get(cast.origin);
        if let Some(peer) = self.peers.get_mut(&cast.origin) {
            peer.floor.raise(cast.last_clock());
            peer.floor.delivered(delivered);
        }
    }

    /// Drops casts that all members have, or that exceed the limit; never those that a restart
    /// needs.
    pub(super) fn forget_what_all_have(&mut self) {
        let saved = self.compaction.saved_at();
        let base = self.log.base().at();
        let others = self.delivered.members.iter().filter(|id| *id != self.id);
        let cursors = others.map(|id| self.peers.get(&id).map_or(base, |peer| peer.cursor));
        let held_by_all = cursors.min().unwrap_or(saved);
        loop {
            let first = self.log.base().at().next();
            // A restart delivers the casts after the saved snapshot again.
            if first > saved || first > self.log.last() {
                return;
            }
            // A member that is down must not fill memory. Beyond the limit it gets a snapshot
            // instead.
            let has_room = self.log.bytes() <= self.options.retain_bytes_max;
            if first > held_by_all && has_room {
                return;
            }
            self.log.forget_first();
        }
    }
}
