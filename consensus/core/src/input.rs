//! The inputs of a protocol: messages, requests, completed writes, timeouts and hints.

use std::time::Duration;

use crate::command::Batch;
use crate::machine::SnapshotRef;
use crate::members::Change;
use crate::types::{Index, Lsn, NodeId, ReadId};

/// An input of a protocol.
#[derive(Clone, Debug)]
pub enum Input<M> {
    /// A message from a peer; the transport has authenticated `from`.
    Message {
        /// The sender.
        from: NodeId,
        /// The message.
        message: M,
    },
    /// A message that came with a whole, verified snapshot
    /// ([`SendCondition::Snapshot`](crate::SendCondition)). The protocol restores the snapshot, or
    /// ignores it, and then it is deleted.
    Installed {
        /// The sender of the snapshot.
        from: NodeId,
        /// The message.
        message: M,
        /// The snapshot, saved on this replica's disk.
        snapshot: SnapshotRef,
    },
    /// A batch from clients of this replica.
    Propose(Batch),
    /// A linearizable read. All reads waiting at this replica share one read barrier.
    Read(ReadId),
    /// Changes the configuration; all changes take effect together.
    Reconfigure(Vec<Change>),
    /// Transfers leadership to this member, if the protocol has a leader.
    Transfer(NodeId),
    /// Every record up to this one is durable.
    Durable(Lsn),
    /// A snapshot at this index is being written. Everything after it must be kept until the
    /// snapshot is saved.
    Freezing(Index),
    /// This replica's snapshot is saved: the entries that it covers can be discarded.
    Snapshot(SnapshotRef),
    /// The transfer of a snapshot to this peer failed.
    TransferFailed(NodeId),
    /// A hint of the failure detector.
    Hint(Hint),
    /// The time that `Protocol::deadline` returned has passed.
    Timeout,
}

impl<M> Input<M> {
    /// Converts the message in this input, if it has one.
    pub(crate) fn map_message<N>(self, convert: impl FnOnce(M) -> N) -> Input<N> {
        match self {
            Input::Message { from, message } => Input::Message { from, message: convert(message) },
            Input::Installed { from, message, snapshot } => {
                Input::Installed { from, message: convert(message), snapshot }
            }
            Input::Propose(batch) => Input::Propose(batch),
            Input::Read(read) => Input::Read(read),
            Input::Reconfigure(changes) => Input::Reconfigure(changes),
            Input::Transfer(to) => Input::Transfer(to),
            Input::Durable(upto) => Input::Durable(upto),
            Input::Freezing(at) => Input::Freezing(at),
            Input::Snapshot(snapshot) => Input::Snapshot(snapshot),
            Input::TransferFailed(peer) => Input::TransferFailed(peer),
            Input::Hint(hint) => Input::Hint(hint),
            Input::Timeout => Input::Timeout,
        }
    }
}

/// A hint of the failure detector. Any hint may be false or missing, so safety must never depend on
/// one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Hint {
    /// This peer's process runs, even if its protocol messages are delayed.
    Alive(NodeId),
    /// This peer's connection has closed, or it has been silent for too long.
    Unreachable(NodeId),
    /// The leader seems to be gone, and has announced that it uses no leader lease, so an election
    /// need not wait for a lease to end. The hint holds until the leader is reported as
    /// [alive](Hint::Alive).
    LeaderLost {
        /// The leader.
        leader: NodeId,
        /// Its term, as in [`Status::term`](crate::Status::term).
        term: u64,
    },
    /// A quorum has lost the leader of this term, and it is this replica's turn to start an
    /// election.
    Campaign {
        /// The term, as in [`Status::term`](crate::Status::term).
        term: u64,
    },
    /// This replica did not run for this long, so the silence of its peers means nothing.
    Paused(Duration),
    /// How slow the voters are at present.
    Pace(Pace),
}

/// The delay of the voters' disks and links, by which a protocol lengthens its timeouts. Healthy
/// disks and short links count as zero.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Pace {
    /// The time for one sync and one round trip in the fastest quorum. It is also raised while
    /// elections keep failing.
    pub quorum: Duration,
    /// The time for one sync in the fastest quorum without this replica; [`Duration::MAX`] if there
    /// is no such quorum. It shows a slow leader whether the others would do better.
    pub others: Duration,
}
