//! The mutants that are planted in the shared code.

use std::collections::BTreeSet;

use synod_core::{Index, NodeId};

use super::leadership::{Leadership, Peer};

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
    /// A read at a follower joins a request for a read index that was sent before the read began.
    ReadJoinsSentRequest,
    /// A follower asks all members for a read index, and so confirms a deposed leader.
    AsksEveryMember,
    /// A leader answers a follower's read at once, even if the two are not a quorum.
    AnyAskerIsQuorum,
    /// A follower's request for a read index also confirms the reads of other members.
    RequestConfirmsAllReads,
    /// Confirms reads by the incoming voters of a joint configuration alone.
    ReadIgnoresOutgoing,
}

/// The delivered position after [`Mutant::DeliverySkips`], when the entries up to `end` are due. It
/// skips one entry if more than three are due.
pub(super) fn skip_one(delivered: Index, end: Index) -> Index {
    if end.0 > delivered.0 + 3 { delivered.next() } else { delivered }
}

/// Notes that these followers have answered the latest round, for
/// [`Mutant::RequestConfirmsAllReads`].
pub(super) fn count_as_answers(
    leadership: &mut Leadership<impl Peer>,
    followers: &BTreeSet<NodeId>,
) {
    for follower in followers {
        if let Some(peer) = leadership.peers.get_mut(follower) {
            peer.presence.round = leadership.round;
        }
    }
}
