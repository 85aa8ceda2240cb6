//! The state of a leader in its own term: its contact with each peer, its heartbeats, and a
//! transfer in progress.

use std::collections::BTreeMap;
use std::ops::DerefMut;
use std::time::Duration;

use synod_core::{Index, Members, NodeId, Output, Protocol, Time};

/// The state of a leader. `P` is the replication state of one peer.
#[derive(Clone, Hash)]
pub(crate) struct Leadership<P> {
    /// All other members, including learners.
    pub(crate) peers: BTreeMap<NodeId, P>,
    /// The first position that this leader fills itself. Earlier positions may have been decided
    /// without its knowledge.
    pub(crate) begins_at: Index,
    pub(crate) heartbeat_due: Time,
    /// The number of the latest round of reads. Heartbeats carry it, and a quorum's replies confirm
    /// that this replica was still the leader when the round began.
    pub(crate) round: u64,
    pub(crate) transfer: Option<Transfer>,
    /// Set once another replica was asked to lead: it may win while the lease still runs.
    pub(crate) lease_is_void: bool,
    /// After a pause of its own, a leader does not step down for lack of a quorum before this time.
    pub(crate) excused_until: Time,
}

/// A transfer of leadership in progress.
#[derive(Clone, Hash)]
pub(crate) struct Transfer {
    /// The next leader; `None` if any replica that is able to lead will do.
    pub(crate) to: Option<NodeId>,
    /// When the transfer began.
    pub(crate) since: Time,
    /// When the receiver was last asked to take over.
    pub(crate) asked: Option<Time>,
}

impl<P> Leadership<P> {
    /// Creates the state of a new leader, without peers yet.
    pub(crate) fn new(begins_at: Index, heartbeat_due: Time) -> Leadership<P> {
        Leadership {
            peers: BTreeMap::new(),
            begins_at,
            heartbeat_due,
            round: 0,
            transfer: None,
            lease_is_void: false,
            excused_until: Time::ZERO,
        }
    }
}

/// The replication state of a peer: a [`Contact`], and what the protocol adds.
pub(crate) trait Peer: DerefMut<Target = Contact> {
    /// Notes that a snapshot is being sent to the peer.
    fn begin_snapshot(&mut self, now: Time);

    /// Stops waiting for a snapshot transfer that failed or had no effect. The peer then gets the
    /// missing entries, or another snapshot.
    fn give_up_snapshot(&mut self);
}

/// What a leader knows of one peer, in its own term.
#[derive(Clone, Hash)]
pub(crate) struct Contact {
    /// The peer durably has everything up to here (Raft's match index).
    pub(crate) matched: Index,
    /// The highest decided position that was announced to the peer.
    pub(crate) told: Index,
    pub(crate) presence: Presence,
    /// The incarnation and number of the last batch that was taken from the peer. A batch that does
    /// not compare higher is dropped, so none is ordered twice.
    pub(crate) forwarded: (u64, u64),
    /// When the snapshot transfer to the peer began; `None` if no transfer is in progress.
    pub(crate) snapshot: Option<Time>,
}

/// What a peer's messages show: that it is alive, and follows this leader.
#[derive(Clone, Hash)]
pub(crate) struct Presence {
    /// The time of the peer's last message; initially the time when the leader began to track the
    /// peer.
    pub(crate) heard: Time,
    /// The time of the failure detector's last hint that the peer is alive.
    pub(crate) alive: Time,
    /// Whether the peer has sent a message in this term, and since its last snapshot transfer
    /// failed. Only then is it sent a snapshot.
    pub(crate) is_awake: bool,
    /// The latest round of reads that the peer has confirmed.
    pub(crate) round: u64,
    /// When the leader sent the latest heartbeat that the peer has answered. Leases count from this
    /// time.
    pub(crate) confirmed: Option<Time>,
}

impl Contact {
    /// Creates the state for a peer that has not answered yet.
    pub(crate) fn new(now: Time) -> Contact {
        Contact {
            matched: Index::ZERO,
            told: Index::ZERO,
            presence: Presence {
                heard: now,
                alive: now,
                is_awake: false,
                round: 0,
                confirmed: None,
            },
            forwarded: (0, 0),
            snapshot: None,
        }
    }
}

impl Presence {
    /// The time of the peer's last sign of life. A hint of the failure detector counts for at most
    /// `grace` after the last protocol message.
    pub(super) fn last_sign(&self, grace: Duration) -> Time {
        self.alive.clamp(self.heard, self.heard + grace)
    }

    /// Notes the reply to a heartbeat of `round` that was sent at `sent`. Replies can be reordered,
    /// so neither value decreases. A time in the future would lengthen the lease, and is cut off.
    pub(crate) fn confirm(&mut self, round: u64, sent: Time, now: Time) {
        self.round = self.round.max(round);
        self.confirmed = self.confirmed.max(Some(sent.min(now)));
    }
}

/// Sends a leader's entries without waiting for its disk. No decision waits for a learner, so the
/// messages to voters and the leader's own write go first.
pub(crate) fn send_entries<P: Protocol>(
    to: NodeId,
    message: P::Message,
    members: &Members,
    out: &mut Output<P>,
) {
    if members.learners.contains(&to) {
        out.send_low_priority(to, message);
    } else {
        out.send_early(to, message);
    }
}

/// The peers that get a heartbeat.
#[derive(Clone, Copy)]
pub(crate) enum Recipients {
    All,
    /// For a round of reads, in which no other answer counts.
    Voters,
}

impl Recipients {
    pub(crate) fn include(self, peer: NodeId, members: &Members) -> bool {
        match self {
            Recipients::All => true,
            Recipients::Voters => members.is_voter(peer),
        }
    }
}

/// A leader's heartbeat.
#[derive(Clone, Copy)]
pub(crate) struct Heartbeat {
    /// The last position that the leader knows to be decided.
    pub(crate) decided: Index,
    /// The latest round of reads to confirm.
    pub(crate) round: u64,
    /// The leader's clock at sending.
    pub(crate) sent: Time,
}

/// Implements `Deref` from a protocol's struct to the field with the state that protocols share.
macro_rules! reads_as {
    ($whole:ty, $field:ident: $part:ty) => {
        impl std::ops::Deref for $whole {
            type Target = $part;

            fn deref(&self) -> &$part {
                &self.$field
            }
        }
    };
}

/// Like `reads_as!`, and also implements `DerefMut`.
macro_rules! extends {
    ($whole:ty, $field:ident: $part:ty) => {
        $crate::flow::reads_as!($whole, $field: $part);

        impl std::ops::DerefMut for $whole {
            fn deref_mut(&mut self) -> &mut $part {
                &mut self.$field
            }
        }
    };
}

pub(crate) use {extends, reads_as};
