//! The in-memory slots: this replica's state as acceptor and learner of each instance.
//!
//! Everything up to the base has been delivered and dropped.

use synod_core::Index;

use super::message::{Ballot, Proposal, Value};

/// One instance of the paper's algorithm.
///
/// Invariants: `accepted.ballot <= promised <= seen`; once `chosen` is set nothing else changes.
#[derive(Default)]
pub(super) struct Slot {
    /// The highest promised ballot. Lower ballots are refused.
    pub(super) promised: Ballot,
    /// The accepted proposal with the highest ballot, until the chosen value is known.
    pub(super) accepted: Option<Proposal>,
    /// The chosen value, once it is learned.
    pub(super) chosen: Option<Value>,
    /// The highest known ballot of any proposer. Promises nothing, and is lost in a crash.
    pub(super) seen: Ballot,
}

impl crate::flow::Slot for Slot {
    fn bytes(&self) -> usize {
        let value = self.chosen.as_ref().or(self.accepted.as_ref().map(|accepted| &accepted.value));
        value.map_or(0, Value::bytes) + SLOT_BYTES
    }
}

impl Slot {
    /// Whether no proposer is known here.
    pub(super) fn is_untouched(&self) -> bool {
        self.seen == Ballot::ZERO && self.chosen.is_none()
    }
}

/// The approximate size of a slot without its value, in bytes.
const SLOT_BYTES: usize = 128;

/// The slots after a base; those without any state are not stored.
pub(super) type Slots = crate::flow::Slots<Slot>;

impl Slots {
    /// The chosen value of a slot, if it is known and kept.
    pub(super) fn chosen(&self, at: Index) -> Option<&Value> {
        self.get(at)?.chosen.as_ref()
    }

    /// Whether a slot has no state: no proposer is known there.
    pub(super) fn is_untouched(&self, at: Index) -> bool {
        self.get(at).is_none_or(Slot::is_untouched)
    }

    /// Changes a slot above the base, creates it if necessary, and keeps `seen` at or above
    /// `promised`. The caller must bound `at`, or a peer could fill memory with distant slots.
    pub(super) fn change<R>(&mut self, at: Index, change: impl FnOnce(&mut Slot) -> R) -> R {
        self.update(at, |slot| {
            let result = change(slot);
            slot.seen = slot.seen.max(slot.promised);
            result
        })
    }
}
