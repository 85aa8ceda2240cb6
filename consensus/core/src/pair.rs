//! What a protocol shows to the rules of a witness, which lets one of two voters decide alone.

use crate::types::{Index, NodeId};

/// The state of a replica whose newest configuration has two voters, and no change of voters in
/// progress. Unlike a [`Status`](crate::Status), agreement depends on it, so it must not be cached.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PairStatus {
    /// The other voter.
    pub peer: NodeId,
    /// Whether this replica alone is a quorum.
    pub has_grant: bool,
    /// Who leads the replica's present term.
    pub role: PairRole,
}

/// A replica's role in a pair of voters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PairRole {
    /// The replica knows no leader of its term.
    Leaderless,
    /// The peer leads the replica's term.
    Follower,
    /// The replica leads.
    Leader {
        /// The commit index, or the first index of this term if that is higher.
        needed: Index,
        /// How far the peer has this leader's log on its disk.
        matched: Index,
        /// How far the leader has its log on its own disk.
        durable: Index,
    },
}

impl PairStatus {
    /// Whether this replica leads, and the peer's disk has every committed entry and an entry of
    /// this term.
    #[must_use]
    pub fn leads_current_peer(&self) -> bool {
        matches!(self.role, PairRole::Leader { needed, matched, .. } if matched >= needed)
    }
}

/// Whether one voter of a pair is a quorum by itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Grant {
    /// The witness has given this voter the right to decide alone.
    Held,
    /// Decisions need both voters.
    Dropped,
}
