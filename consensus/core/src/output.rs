//! The effects of a protocol. There is one lane for each kind, so that many inputs merge before anything is
//! sent, and draining a lane keeps its allocation.
//!
//! An [`Output`] and its [`Protocol`] name each other: a protocol writes to the output, whose lanes hold that
//! protocol's messages and records.

use crate::command::Batch;
use crate::machine::SnapshotRef;
use crate::members::Members;
use crate::protocol::{Input, Protocol};
use crate::stamp::Stamp;
use crate::types::{Index, Lsn, NodeId, ReadId, Time};

/// The effects of one or more steps, in order within each lane.
pub struct Output<P: Protocol> {
    /// Records to append to the log, in order; the last one is number [`Output::written`].
    pub records: Vec<P::Record>,
    /// Messages to send, each with the record that must be durable before.
    pub messages: Vec<Outbound<P::Message>>,
    /// Decided batches and configurations, in delivery order.
    pub deliveries: Vec<Delivery>,
    /// Results of this replica's reads and proposals, except for the replies of applied commands.
    pub answers: Vec<Answer>,
    /// Set when a peer lags behind the log that is kept in memory, and needs a fresh snapshot.
    pub snapshot_wanted: bool,
    /// Messages for the operator's log. No decision depends on them.
    pub notes: Vec<String>,
    written: Lsn,
}

/// An outgoing message.
#[derive(Debug)]
pub struct Outbound<M> {
    /// The receiver; never the sender itself.
    pub to: NodeId,
    /// The message itself.
    pub message: M,
    /// When it may be sent.
    pub patience: Patience,
}

/// What must happen before a message is sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Patience {
    /// Nothing: the message promises nothing that the disk does not hold yet.
    Early,
    /// Nothing, and it may be delayed until another message goes to the same peer, or the sender is idle.
    Leisure,
    /// Every record up to this one must be durable.
    Durable(Lsn),
    /// The transfer of this replica's newest saved snapshot. The receiver's protocol gets the message only with
    /// the whole, verified snapshot, and may then [`Output::restore`] it.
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
        /// Its position.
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
    /// The machine takes this snapshot's state, which is ahead but from another history: some deliveries are
    /// undone. Only for protocols that may lose decisions: asynchronous primary-backup, after a failover.
    Replace(SnapshotRef),
    /// Every delivery after `at` is undone; the next one follows `at`. Only for protocols whose deliveries are
    /// probable and not final ([`Protocol::settled`]): proof of work, after a reorganisation deeper than its
    /// number of confirmations.
    Rewind {
        /// The last delivery that stays.
        at: Index,
    },
    /// The log starts anew above this snapshot. The machine takes its state with the [`Delivery::Restore`] that
    /// follows once the new log is durable. For protocols that show clients nothing which a crash could undo.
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
    /// Merges the machine's state with this snapshot's and saves the result as a snapshot at `at`; the machine
    /// itself does not change. The protocol is told as for any other saved snapshot, and may restore it.
    Merge {
        /// The position of the merged state.
        at: Index,
        /// The snapshot of another replica.
        snapshot: SnapshotRef,
    },
    /// Takes a snapshot of the state at this point, unless one is being written. It has no position of its own.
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
    /// The read cannot get a fence now.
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

impl<P: Protocol> Default for Output<P> {
    fn default() -> Self {
        Output {
            records: Vec::new(),
            messages: Vec::new(),
            deliveries: Vec::new(),
            answers: Vec::new(),
            snapshot_wanted: false,
            notes: Vec::new(),
            written: Lsn::ZERO,
        }
    }
}

impl<P: Protocol> Output<P> {
    /// The number of the last record in this incarnation.
    #[must_use]
    pub fn written(&self) -> Lsn {
        self.written
    }

    /// Lets a protocol finish on a disk that takes no time: everything that it writes is durable at once. For experiments
    /// and tests without a disk.
    pub fn settle(&mut self, protocol: &mut P, now: Time) {
        loop {
            protocol.flush(now, self);
            if self.records.is_empty() {
                return;
            }
            self.records.clear();
            protocol.step(now, Input::Durable(self.written), self);
        }
    }

    /// Appends a record to the log and returns its number.
    pub fn record(&mut self, record: P::Record) -> Lsn {
        self.records.push(record);
        self.written = self.written.next();
        self.written
    }

    /// Sends a message once every record written so far is durable, so that its promise survives a crash.
    pub fn send(&mut self, to: NodeId, message: P::Message) {
        self.messages.push(Outbound { to, message, patience: Patience::Durable(self.written) });
    }

    /// Sends a message at once. The caller must explain in a comment why it promises nothing.
    pub fn send_early(&mut self, to: NodeId, message: P::Message) {
        self.messages.push(Outbound { to, message, patience: Patience::Early });
    }

    /// Sends a message that promises nothing and is not urgent; urgent messages go first.
    pub fn send_at_leisure(&mut self, to: NodeId, message: P::Message) {
        self.messages.push(Outbound { to, message, patience: Patience::Leisure });
    }

    /// Sends this replica's newest saved snapshot, then the message.
    ///
    /// While a transfer to `to` is under way, further ones are dropped. A failed transfer comes back as
    /// [`Input::TransferFailed`](crate::Input::TransferFailed).
    pub fn send_snapshot(&mut self, to: NodeId, message: P::Message) {
        self.messages.push(Outbound { to, message, patience: Patience::Snapshot });
    }

    /// Delivers a decided batch.
    pub fn deliver(&mut self, at: Index, batch: Batch) {
        self.deliveries.push(Delivery::Batch { at, batch });
    }

    /// Delivers the configuration now in force.
    pub fn members(&mut self, at: Index, members: Members) {
        self.deliveries.push(Delivery::Members { at, members });
    }

    /// Replaces the machine's state with this snapshot's.
    pub fn restore(&mut self, snapshot: SnapshotRef) {
        self.deliveries.push(Delivery::Restore(snapshot));
    }

    /// Replaces the machine's state with this snapshot's, from another history: see [`Special::Replace`].
    pub fn replace(&mut self, snapshot: SnapshotRef) {
        self.deliveries.push(Delivery::Special(Special::Replace(snapshot)));
    }

    /// Undoes every delivery after `at`, which must not lie below what is [settled](Protocol::settled).
    pub fn rewind(&mut self, at: Index) {
        self.deliveries.push(Delivery::Special(Special::Rewind { at }));
    }

    /// Adds a message to the operator's log.
    pub fn note(&mut self, text: String) {
        self.notes.push(text);
    }

    /// Starts the log anew above this snapshot; [`Output::restore`] follows once that is durable.
    pub fn adopt(&mut self, snapshot: SnapshotRef) {
        self.deliveries.push(Delivery::Special(Special::Adopt(snapshot)));
    }

    /// Delivers a batch or a configuration with its stamp.
    pub fn deliver_stamped(&mut self, at: Index, stamp: Stamp, body: Stamped) {
        self.deliveries.push(Delivery::Special(Special::Stamped { at, stamp, body }));
    }

    /// Merges the machine's state with another replica's and saves the result as a snapshot at `at`.
    pub fn merge(&mut self, at: Index, snapshot: SnapshotRef) {
        self.deliveries.push(Delivery::Special(Special::Merge { at, snapshot }));
    }

    /// Takes a snapshot after the delivery at `at`, which is the last so far.
    pub fn freeze(&mut self, at: Index) {
        self.deliveries.push(Delivery::Special(Special::Freeze { at }));
    }

    /// Answers a read: it may be served once everything up to `at` has been applied.
    pub fn serve(&mut self, read: ReadId, at: Index) {
        self.answers.push(Answer::Read { read, at });
    }

    /// Refuses a read.
    pub fn refuse_read(&mut self, read: ReadId, reason: Refusal) {
        self.answers.push(Answer::ReadRefused { read, reason });
    }

    /// Refuses a batch that was not decided and never will be.
    pub fn refuse(&mut self, batch: Batch, reason: Refusal) {
        self.answers.push(Answer::Refused { batch, reason });
    }

    /// Reports that this replica will not learn whether the batch was decided: a snapshot replaced the entries
    /// that would have shown it.
    pub fn lose_sight_of(&mut self, batch: Batch) {
        self.answers.push(Answer::Unknown { batch });
    }

    /// Refuses a reconfiguration or a transfer of leadership.
    pub fn decline(&mut self, reason: Refusal) {
        self.answers.push(Answer::Declined { reason });
    }

    /// Asks for a fresh snapshot: a peer lags behind the log that is kept in memory.
    pub fn want_snapshot(&mut self) {
        self.snapshot_wanted = true;
    }
}
