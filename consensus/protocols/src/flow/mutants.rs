//! The mutants that are planted in the shared code.

use synod_core::Index;

/// A mistake in this module. A protocol that tests for it has a mutant of the same name, and lists
/// that name in `leader_based!`.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Mutant {
    /// Checks the lease by the time of the last heartbeat.
    LeaseByOldClock,
    /// Keeps the lease after another replica was asked to lead.
    LeaseSurvivesTransfer,
    /// Lets a hint end a follower's wait for its leader's lease.
    HintEndsLease,
    /// Skips an entry when many are due for delivery.
    DeliverySkips,
    /// Takes a forwarded batch each time that it arrives.
    ForwardTwice,
}

/// The delivered position after [`Mutant::DeliverySkips`], when the entries up to `end` are due. It
/// skips one entry if more than three are due.
pub(super) fn skip_one(delivered: Index, end: Index) -> Index {
    if end.0 > delivered.0 + 3 { delivered.next() } else { delivered }
}
