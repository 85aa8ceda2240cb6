//! The constants of a protocol as a value, for code that does not know the protocol's type.

use crate::{Coordinator, Described, Order, SnapshotPlaces};

/// What holds for a protocol under all of its options.
///
/// Each field copies the item of the same name in [`Protocol`](crate::Protocol) or [`Described`],
/// which explains it in full.
#[derive(Clone, Copy, Debug)]
pub struct Properties {
    /// The protocol's name on command lines, in data directories and in the peers' handshake.
    pub name: &'static str,
    /// Whether commands are delivered in a total or a causal order.
    pub order: Order,
    /// Which member does the work that only one member may do.
    pub coordinator: Coordinator,
    /// Where snapshots of the state are taken.
    pub snapshots: SnapshotPlaces,
    /// Whether a position holds the same batch on every replica.
    pub has_one_order: bool,
    /// Whether peers can be trusted not to lie.
    pub peers_are_honest: bool,
    /// Whether members can be added and removed.
    pub changes_members: bool,
    /// Whether a restarted replica knows the last position that it had made durable.
    pub recovers_last: bool,
    /// Whether a replica with damaged files can be repaired from its peers.
    pub is_repairable: bool,
    losses_max: fn(usize) -> usize,
    liars_max: fn(usize) -> usize,
}

impl Properties {
    /// Returns the properties of the protocol `P`.
    #[must_use]
    pub const fn of<P: Described>() -> Properties {
        Properties {
            name: P::NAME,
            order: P::ORDER,
            coordinator: P::COORDINATOR,
            snapshots: P::SNAPSHOTS,
            has_one_order: P::HAS_ONE_ORDER,
            peers_are_honest: P::PEERS_ARE_HONEST,
            changes_members: P::CHANGES_MEMBERS,
            recovers_last: P::RECOVERS_LAST,
            is_repairable: P::REPAIR.is_some(),
            losses_max: P::losses_max,
            liars_max: P::liars_max,
        }
    }

    /// Returns how many of `members` may fail permanently while the others keep deciding.
    #[must_use]
    pub fn losses_max(&self, members: usize) -> usize {
        (self.losses_max)(members)
    }

    /// Returns how many of `members` may be Byzantine.
    #[must_use]
    pub fn liars_max(&self, members: usize) -> usize {
        (self.liars_max)(members)
    }
}
