//! The effects of a protocol, as they wait in the queues of an [`Output`](crate::Output): messages,
//! deliveries and answers.

use crate::command::Batch;
use crate::machine::SnapshotRef;
use crate::members::Members;
use crate::stamp::Stamp;
use crate::types::{Index, Lsn, NodeId, ReadId};

/// An outgoing message.
#[derive(Clone, Debug)]
pub struct Outbound<M> {
    /// The receiver; never the sender itself.
    pub to: NodeId,
    /// The message itself.
    pub message: M,
    /// When it may be sent.
    pub condition: SendCondition,
}

/// What must happen before a message is sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SendCondition {
    /// The message may be sent at once: it promises nothing that the disk does not hold yet.
    Early,
    /// The message needs no sync, but may be delayed until another message goes to the same peer,
    /// or the sender is idle.
    LowPriority,
    /// Every record up to this one must be durable.
    Durable(Lsn),
    /// The message is sent with this replica's newest saved snapshot. The receiver's protocol gets
    /// the message only with the whole, verified snapshot, and may then
    /// [`Output::restore`](crate::Output::restore) it.
    Snapshot,
}

/// A decision, for the state machine.
#[derive(Clone, Debug)]
pub enum Delivery {
    /// The batch at position `at`; positions have no gaps.
    Batch {
        /// Its position in this replica's delivery sequence.
        at: Index,
        /// The commands to apply.
        batch: Batch,
    },
    /// The configuration now in force; `at` is its position in the delivery sequence.
    Members {
        /// The position in this replica's delivery sequence.
        at: Index,
        /// The configuration.
        members: Members,
    },
    /// The machine becomes this snapshot's state; the next delivery follows `snapshot.at`.
    Restore(SnapshotRef),
    /// A delivery that only one protocol makes.
    Special(Special),
}

/// Deliveries that only one protocol makes.
#[derive(Clone, Debug)]
pub enum Special {
    /// The machine takes this snapshot's state, which is ahead but from another history: some
    /// deliveries are undone. Only for protocols that may lose decisions: asynchronous
    /// primary-backup, after a failover.
    Replace(SnapshotRef),
    /// Every delivery after `at` is undone; the next one follows `at`. Only for protocols whose
    /// deliveries are probable and not final ([`Protocol::settled`](crate::Protocol::settled)):
    /// proof of work, after a reorganisation deeper than its number of confirmations.
    Rewind {
        /// The last delivery that stays.
        at: Index,
    },
    /// The log restarts above this snapshot. The machine takes its state with the
    /// [`Delivery::Restore`] that follows once the new log is durable. For protocols that show
    /// clients nothing which a crash could undo.
    Adopt(SnapshotRef),
    /// A delivery of a protocol without a total order. Replicas resolve conflicts by its stamp.
    Stamped {
        /// Its position in this replica's delivery sequence.
        at: Index,
        /// Its origin, number and logical clock.
        stamp: Stamp,
        /// The commands or the configuration.
        body: Stamped,
    },
    /// Merges the machine's state with this snapshot's and saves the result as a snapshot at `at`;
    /// the machine itself does not change. The protocol is told as for any other saved snapshot,
    /// and may restore it.
    Merge {
        /// The position of the merged state.
        at: Index,
        /// The snapshot of another replica.
        snapshot: SnapshotRef,
    },
    /// Takes a snapshot of the state at this point. Of those that are requested while another is
    /// being written, only the last is saved. This delivery has no position of its own.
    Freeze {
        /// The preceding delivery.
        at: Index,
    },
}

/// The content of a stamped delivery.
#[derive(Clone, Debug)]
pub enum Stamped {
    /// Commands to apply.
    Batch(Batch),
    /// The configuration now in force.
    Members(Members),
}

/// An answer to a client of this replica, other than the reply of an applied command.
#[derive(Clone, Debug)]
pub enum Answer {
    /// The read may be served once everything up to `at` has been applied.
    Read {
        /// Which read.
        read: ReadId,
        /// The position that must have been applied before the read.
        at: Index,
    },
    /// The read cannot get a read barrier now.
    ReadRefused {
        /// Which read.
        read: ReadId,
        /// Why not.
        reason: Refusal,
    },
    /// The batch was not decided, and never will be.
    Refused {
        /// Which batch.
        batch: Batch,
        /// Why not.
        reason: Refusal,
    },
    /// This replica will not learn whether the batch was decided.
    Unknown {
        /// Which batch.
        batch: Batch,
    },
    /// A failover may have lost the entries that confirmed reads wait for, so these reads fail.
    ReadsRevoked,
    /// The last [`Input::Reconfigure`](crate::Input::Reconfigure) or
    /// [`Input::Transfer`](crate::Input::Transfer) was refused before it began.
    Declined {
        /// Why not.
        reason: Refusal,
    },
}

/// Why a protocol refuses a request. A value, not an error: nothing failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// No leader (primary, view) is known.
    NoLeader,
    /// Only the leader does this, and this replica is not the leader.
    NotLeader {
        /// The leader, if known.
        leader: Option<NodeId>,
    },
    /// The leader changed before an answer could be given.
    LeaderChanged,
    /// Too many requests are waiting; nothing was queued.
    Busy,
    /// This replica is being stopped or was removed.
    Stopped,
    /// The protocol cannot give this guarantee; the text names what it lacks.
    Unsupported(&'static str),
    /// The request is impossible in the present configuration.
    Invalid(String),
}
