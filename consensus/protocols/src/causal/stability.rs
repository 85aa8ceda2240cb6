//! Stability: a lower bound for the clocks of future casts, which limits memory.
//!
//! *Have* says two things about its sender: the casts on its disk, and, because a cast's clock is
//! higher than that of everything its origin had accepted, a clock which all its future casts
//! exceed. The minimum over all members is the *floor*: every future delivery here has a higher
//! clock. The state machine can drop the marks of writes at or below it.
//!
//! The promise covers what was reported: a sender's floor counts only once everything of its own
//! that it had cast by then is delivered here. A crash does not break it, because only durable
//! casts are reported. A new member has promised nothing, but it delivers the change that added it
//! before it casts, and so begins above that clock. A removed member counts until no more casts of
//! it can arrive: until all others have delivered its removal, and all its casts that any of them
//! has are here.

use std::sync::Arc;

use synod_core::{NodeId, Vector};

use super::Causal;
use super::message::Cast;

/// The clock that a member's future casts exceed.
#[derive(Debug, Default)]
pub(super) struct Floor {
    clock: u64,
    /// The next floor, valid once this many of the member's own casts are delivered here: that
    /// number, and the clock.
    promise: Option<(u64, u64)>,
}

impl Floor {
    fn raise(&mut self, clock: u64) {
        self.clock = self.clock.max(clock);
    }

    /// So many of the member's casts are delivered here.
    pub(super) fn delivered(&mut self, count: u64) {
        if let Some((_, clock)) = self.promise.take_if(|(own, _)| count >= *own) {
            self.raise(clock);
        }
    }
}

impl Causal {
    /// Every future delivery here has a higher clock.
    pub(super) fn floor(&self) -> u64 {
        let others = self
            .delivered
            .members
            .added
            .iter()
            .filter(|id| **id != self.id && !self.is_closed(**id));
        let floors = others.map(|id| self.peers.get(id).map(|peer| peer.floor.clock));
        let others =
            floors.filter(|floor| !self.is_left_out(*floor)).map(Option::unwrap_or_default);
        let again = self.delivers_again().unwrap_or(u64::MAX);
        others.min().unwrap_or(u64::MAX).min(self.delivered.clock).min(again)
    }

    /// Whether a member was removed and no more casts of it can arrive.
    fn is_closed(&self, member: NodeId) -> bool {
        let members = &self.delivered.members;
        let Some((origin, number)) = members.removed.get(&member) else { return false };
        let mut others = members.iter().filter(|id| *id != self.id);
        others.all(|id| {
            self.peers.get(&id).is_some_and(|peer| {
                peer.has.known.get(*origin) >= *number
                    && self.delivered.vector.get(member) >= peer.has.known.get(member)
            })
        })
    }

    /// A member has reported its casts and a clock that its future ones exceed.
    pub(super) fn note_promise(&mut self, from: NodeId, told: &Vector, clock: u64) {
        let own = told.get(from);
        let delivered = self.delivered.vector.get(from);
        if let Some(peer) = self.peers.get_mut(&from) {
            if delivered >= own {
                peer.floor.raise(clock);
            } else {
                // A pending promise is kept until its casts have arrived: if later ones replaced
                // it, none might ever be fulfilled.
                peer.floor.promise.get_or_insert((own, clock));
            }
        }
    }

    /// A cast was delivered: its origin's future ones have higher clocks.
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
        let everybody = self.delivered.members.iter().filter(|id| *id != self.id);
        let peers: Vec<_> = everybody.map(|id| self.peers.get(&id)).collect();
        let stable =
            peers.iter().map(|peer| peer.map_or(self.log.base().at(), |peer| peer.cursor)).min();
        let stable = stable.unwrap_or(saved);
        loop {
            let first = self.log.base().at().next();
            let too_many = self.log.bytes() > self.options.retain_bytes_max;
            if first > saved || first > self.log.last() || !(first <= stable || too_many) {
                return;
            }
            self.log.forget_first();
        }
    }
}
