//! The description of a protocol that the server, the simulator and scripts share.

use crate::{Index, Members, NodeId, Protocol};

/// A protocol with a name and a description. Everything here holds for all of its options.
pub trait Described: Protocol {
    /// The name used on command lines, in data directories and in the peers' handshake.
    const NAME: &'static str;

    /// A one-line summary.
    const ABOUT: &'static str = Self::NAME;

    /// Whether all replicas deliver in the same order.
    const ORDER: Order = Order::Total;

    /// Which member does the work that only one may do.
    const COORDINATOR: Coordinator = Coordinator::Leader;

    /// Whether members can be added and removed.
    const CHANGES_MEMBERS: bool = true;

    /// Whether [`Status::last`](crate::Status::last) right after a restart covers every delivery
    /// whose records were durable. Peers then recognize a data directory that has lost deliveries,
    /// and not only one that has lost a restart.
    const RECOVERS_LAST: bool = Self::REPAIR.is_some();

    /// How many of `members` may fail permanently while the others keep deciding.
    #[must_use]
    fn losses_max(members: usize) -> usize {
        members.saturating_sub(1) / 2
    }

    /// How many of `members` may be Byzantine.
    #[must_use]
    fn liars_max(_members: usize) -> usize {
        0
    }

    /// The initial log of a member whose cluster is created from a snapshot at this index; `None`
    /// if the protocol does not support that.
    fn founding(_at: Index, _members: Members) -> Option<Vec<Self::Record>> {
        None
    }

    /// The records to append to this member's log so that it continues as a cluster of one with
    /// everything in its log (empty if it is one already); `None` if the protocol does not support
    /// that.
    fn alone(
        _me: NodeId,
        _founders: &Members,
        _records: &[Self::Record],
    ) -> Option<Vec<Self::Record>> {
        None
    }

    /// Sets an option by name. Returns false if there is no such option, or the value is invalid.
    fn set_option(_options: &mut Self::Options, _name: &str, _value: &str) -> bool {
        false
    }

    /// Why the protocol cannot run with this combination of options; `None` if it can.
    fn conflict_of(_options: &Self::Options) -> Option<String> {
        None
    }

    /// The names of the protocol's mutants (bugs that are planted to test the tests), each with a
    /// description. They are the values of the option `mutant`.
    #[must_use]
    fn mutants() -> Vec<(&'static str, &'static str)> {
        Vec::new()
    }
}

/// Whether all replicas deliver in the same order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Order {
    /// Total order: position `i` holds the same batch on every replica, so a session's position is
    /// an index.
    Total,
    /// Causal order: deliveries carry stamps, by which state machines converge. A session's
    /// position is a vector clock.
    Causal,
}

/// The coordinator: the member that expires leases, orders membership changes, sets the quota and
/// compacts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Coordinator {
    /// The leader or primary of [`Status`](crate::Status). Without one, nothing can be committed.
    Leader,
    /// For protocols without a leader that need a majority: the connected voter with the lowest ID.
    /// There is no coordinator while no majority is connected.
    Majority,
    /// For protocols without a leader whose members work alone: the connected voter with the lowest
    /// ID. Without a total order, each member is its own coordinator.
    Anyone,
}
