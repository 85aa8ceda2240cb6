//! The in-memory slots: accepted values, and decided configurations.
//!
//! Unlike a log, slots may have gaps: each is an instance of Paxos of its own. Everything up to the
//! base has been delivered and dropped. Decisions are tracked elsewhere, except for those of
//! configurations.

use std::sync::Arc;

use synod_core::{Index, Members};

use super::message::{Ballot, Pvalue, Value};
use crate::flow::{Configurations, Slot, reads_as};

/// A slot with its last accepted value.
#[derive(Clone, Hash)]
pub(super) struct AcceptedValue {
    ballot: Ballot,
    value: Value,
    bytes: usize,
}

impl Slot for AcceptedValue {
    fn bytes(&self) -> usize {
        self.bytes
    }
}

/// Slots with an index of their decided configurations. They are read like plain slots, but changed
/// only through the methods here, which keep that index in step.
#[derive(Clone, Hash)]
pub(super) struct Slots {
    slots: crate::flow::Slots<AcceptedValue>,
    configurations: Configurations,
}

reads_as!(Slots, slots: crate::flow::Slots<AcceptedValue>);

impl Slots {
    /// Creates an empty set of slots above `base`, where `members` were in force.
    pub(super) fn new(base: Index, members: Arc<Members>) -> Slots {
        Slots {
            slots: crate::flow::Slots::new(base),
            configurations: Configurations::new(base, members),
        }
    }

    /// The decided configurations.
    pub(super) fn configurations(&self) -> &Configurations {
        &self.configurations
    }

    /// The latest decided configuration.
    pub(super) fn members(&self) -> &Arc<Members> {
        self.configurations.newest()
    }

    /// The accepted value at `at`, if it is kept.
    pub(super) fn value(&self, at: Index) -> Option<&Value> {
        self.get(at).map(|slot| &slot.value)
    }

    /// The ballot of the value at `at`.
    pub(super) fn ballot(&self, at: Index) -> Option<Ballot> {
        self.get(at).map(|slot| slot.ballot)
    }

    /// Stores an accepted value, and replaces an earlier one.
    pub(super) fn accept(&mut self, at: Index, ballot: Ballot, value: Value) {
        let bytes = value.bytes();
        self.slots.set(at, AcceptedValue { ballot, value, bytes });
    }

    /// Notes that the slot `at` is decided. If it holds a configuration, that takes effect from the
    /// next slot on, and is returned.
    pub(super) fn decide(&mut self, at: Index) -> Option<Arc<Members>> {
        let Some(Value::Members(members)) = self.value(at) else { return None };
        let members = members.clone();
        self.configurations.push(at, members.clone());
        Some(members)
    }

    /// Drops everything up to `at` from memory.
    pub(super) fn drop_through(&mut self, at: Index) {
        self.slots.drop_through(at);
        self.configurations.drop_through(self.base());
    }

    /// Drops the slots up to `at`, which a snapshot covers, and puts the snapshot's `members` in
    /// force after it. Values accepted in later slots stay, because an acceptor must not forget
    /// them.
    pub(super) fn rebase(&mut self, at: Index, members: Arc<Members>) {
        self.drop_through(at);
        self.configurations.rebase(at, members);
    }

    /// One part of a promise: the accepted values from `from` on that fit into `bytes_max`, but at
    /// least one if there is any. If more values follow, also returns the part's last slot.
    pub(super) fn pvalues_from(
        &self,
        from: Index,
        bytes_max: usize,
    ) -> (Vec<Pvalue>, Option<Index>) {
        let mut bytes = 0;
        let mut pvalues = Vec::new();
        for (at, slot) in self.from(from) {
            if !pvalues.is_empty() && bytes + slot.bytes > bytes_max {
                return (pvalues, Some(at.previous()));
            }
            bytes += slot.bytes;
            pvalues.push(Pvalue { at, ballot: slot.ballot, value: slot.value.clone() });
        }
        (pvalues, None)
    }

    /// The values from `from` to `last`, up to the first gap, that fit into `bytes_max`. The first
    /// is included whatever its size, or it could never be sent.
    pub(super) fn values(&self, from: Index, last: Index, bytes_max: usize) -> Vec<Value> {
        let mut bytes = 0;
        let mut values = Vec::new();
        let mut next = from;
        for (at, slot) in self.from(from).take_while(|(at, _)| *at <= last) {
            let is_full = !values.is_empty() && bytes + slot.bytes > bytes_max;
            if at != next || is_full {
                break;
            }
            bytes += slot.bytes;
            values.push(slot.value.clone());
            next = next.next();
        }
        values
    }

    /// The slots above `at` that were accepted in this ballot.
    pub(super) fn accepted_above(
        &self,
        at: Index,
        ballot: Ballot,
    ) -> impl Iterator<Item = Index> + '_ {
        self.from(at.next()).filter(move |(_, slot)| slot.ballot == ballot).map(|(at, _)| at)
    }

    /// Everything accepted above `at`.
    pub(super) fn above(&self, at: Index) -> impl Iterator<Item = Pvalue> + '_ {
        self.from(at.next()).map(|(at, slot)| Pvalue {
            at,
            ballot: slot.ballot,
            value: slot.value.clone(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use synod_core::{NodeId, empty_batch};

    fn members(number: u64) -> Arc<Members> {
        Arc::new(Members::of([NodeId(number)]))
    }

    fn filled(at: &[u64]) -> Slots {
        let mut slots = Slots::new(Index(0), members(1));
        for at in at {
            let ballot = Ballot { round: *at, node: NodeId(1) };
            slots.accept(Index(*at), ballot, Value::Batch(empty_batch()));
        }
        slots
    }

    /// Slots may be filled in any order and have gaps; a message with several values never skips a
    /// gap.
    #[test]
    fn a_message_never_leaps_over_a_gap() {
        let slots = filled(&[5, 2, 1, 3]);
        assert_eq!(slots.values(Index(1), Index(9), usize::MAX).len(), 3);
        assert_eq!(slots.values(Index(4), Index(9), usize::MAX).len(), 0);
        assert_eq!(slots.values(Index(5), Index(4), usize::MAX).len(), 0);
        assert_eq!(slots.values(Index(1), Index(2), usize::MAX).len(), 2);
        assert_eq!(slots.values(Index(1), Index(9), 1).len(), 1);
        let (pvalues, more) = slots.pvalues_from(Index(2), usize::MAX);
        assert_eq!((pvalues.len(), more), (3, None));
        let (pvalues, more) = slots.pvalues_from(Index(3), 1);
        assert_eq!((pvalues.len(), more), (1, Some(Index(4))));
    }

    /// A value accepted in a later ballot replaces the earlier one, also in the size.
    #[test]
    fn a_later_ballot_replaces() {
        let mut slots = filled(&[1, 2]);
        let bytes = slots.bytes();
        slots.accept(Index(1), Ballot { round: 9, node: NodeId(2) }, Value::Batch(empty_batch()));
        assert_eq!((slots.bytes(), slots.ballot(Index(1)).map(|it| it.round)), (bytes, Some(9)));
        slots.drop_through(Index(2));
        assert_eq!((slots.bytes(), slots.base(), slots.last()), (0, Index(2), Index(2)));
    }

    /// Configurations take effect once they are decided, and a snapshot brings its own.
    #[test]
    fn configurations_count_when_decided() {
        let mut slots = filled(&[1]);
        slots.accept(Index(2), Ballot::default(), Value::Members(members(2)));
        assert_eq!(slots.decide(Index(1)), None);
        assert_eq!(*slots.members(), members(1));
        assert_eq!(slots.decide(Index(2)), Some(members(2)));
        assert_eq!(
            (slots.configurations().at(Index(1)), slots.configurations().at(Index(2))),
            (&members(1), &members(2))
        );
        slots.rebase(Index(5), members(3));
        assert_eq!(
            (slots.members(), slots.configurations().newest_at(), slots.base()),
            (&members(3), Index(5), Index(5))
        );
    }
}
