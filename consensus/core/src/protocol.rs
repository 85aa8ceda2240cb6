//! A replication protocol as a state machine: inputs in, effects out.
//!
//! [`Protocol`] and [`Output`] are defined together because they name each other: a protocol writes
//! to the output, whose lanes hold that protocol's messages and records. The replica holds the two
//! together as an [`AnyProtocol`](crate::AnyProtocol).

use std::fmt;

use crate::command::Batch;
use crate::effects::{Answer, Delivery, Outbound, Refusal, SendCondition, Special, Stamped};
use crate::input::Input;
use crate::machine::SnapshotRef;
use crate::members::Members;
use crate::pair::{Grant, PairStatus};
use crate::repair::{Condition, Repairable};
use crate::stamp::Stamp;
use crate::status::Status;
use crate::types::{Index, Lsn, NodeId, ReadId, Time};
use crate::wire::Wire;

/// A replication protocol: no clock, no socket, no disk, no thread.
///
/// The caller must pass inputs one at a time, call [`Protocol::flush`] after a group of them and
/// before it drains the lanes, pass [`Input::Timeout`] at [`Protocol::deadline`] (late is safe,
/// early is harmless), and write records in order. Nothing else is required: messages may be lost,
/// duplicated, reordered and delayed, and the replica may stop between any two effects.
pub trait Protocol: Sized {
    /// A message between replicas.
    type Message: Clone + fmt::Debug + Wire + Send + 'static;
    /// A log record. Replaying all of them rebuilds the replica after a crash.
    type Record: Clone + fmt::Debug + Wire + Send + 'static;
    /// The protocol's options.
    type Options: Clone + fmt::Debug + Default + Send;

    /// Where snapshots of the state are taken.
    const SNAPSHOTS: SnapshotPlaces = SnapshotPlaces::WhenDue;

    /// Whether position `i` of the delivery sequence holds the same batch on every replica. If not,
    /// two snapshots with the same position may hold different states, and one must not replace the
    /// other on disk.
    const HAS_ONE_ORDER: bool = true;

    /// Whether a peer's snapshot can be trusted before the protocol has checked it. If not, it must
    /// not replace a snapshot of this replica at the same position: a restart could then load a
    /// state that the protocol has rejected as false.
    const PEERS_ARE_HONEST: bool = true;

    /// How a replica with damaged files is repaired from its peers. With `None` it refuses to
    /// start.
    const REPAIR: Option<Repairable<Self>> = None;

    /// Opens a replica with the state found on its disk, or a new one if there is none.
    fn open(
        config: &Config<Self::Options>,
        found: Recovered<Self::Record>,
        now: Time,
        out: &mut Output<Self>,
    ) -> Self;

    /// Processes one input.
    fn step(&mut self, now: Time, input: Input<Self::Message>, out: &mut Output<Self>);

    /// Proposes a batch that must only be ordered while this replica leads, such as the end of a
    /// lease: the leader alone keeps the lease's time. A later leader may have extended the lease,
    /// and ordering the old batch would break that promise. So a protocol whose new leader adopts
    /// the entries of the old one must drop such a batch.
    fn propose_as_leader(&mut self, now: Time, batch: Batch, out: &mut Output<Self>) {
        self.step(now, Input::Propose(batch), out);
    }

    /// Sends what follows from all inputs since the last flush: pipelining and batching happen
    /// here.
    fn flush(&mut self, _now: Time, _out: &mut Output<Self>) {}

    /// When to pass [`Input::Timeout`].
    fn deadline(&self) -> Option<Time>;

    /// Appends the smallest set of records that rebuilds this replica above its last saved
    /// snapshot. Replaying these and every later record must give the same replica as replaying the
    /// whole log.
    fn checkpoint(&self, records: &mut Vec<Self::Record>);

    /// As [`Protocol::checkpoint`], above the snapshot that is being taken (announced by
    /// [`Input::Freezing`]). Later records follow these in the log, and are not written again when
    /// the snapshot is saved. Returns false if the protocol does not know the records yet.
    fn checkpoint_ahead(&self, _records: &mut Vec<Self::Record>) -> bool {
        false
    }

    /// The log has taken the records of [`Protocol::checkpoint_ahead`]. [`Protocol::checkpoint`] is
    /// not called for that snapshot, so what follows it need not stay in memory.
    fn checkpoint_begun(&mut self) {}

    /// The last delivery that is final. `None`, the usual case: all are. Later ones may be
    /// [undone](Output::rewind). Snapshots hold only final deliveries, and after
    /// [`Input::Freezing`] this never falls below the index given there.
    fn settled(&self) -> Option<Index> {
        None
    }

    /// Whether anything other than messages waits for this replica's own disk. If not,
    /// [`Input::Durable`] is not urgent and may be delivered with the next input.
    fn awaits_disk(&self) -> bool {
        true
    }

    /// Keeps delivered entries in memory for peers that continue from a snapshot; `None` ends that.
    fn retain(&mut self, _retention: Option<Retention>) {}

    /// Stops keeping the entries up to this position for peers, which get a snapshot instead. The
    /// caller must have a saved snapshot that covers these entries.
    fn forget_log(&mut self, _through: Index) {}

    /// Notes that every other member has the entries up to this position, so that they need not
    /// stay in memory. The position may be wrong, and may move back: a peer that lacks a dropped
    /// entry gets a snapshot.
    fn set_replicated(&mut self, _through: Index) {}

    /// The newest configuration that is both decided and in use. [`Status::members`] may be ahead
    /// of it.
    fn members_in_force(&self) -> Members {
        self.status().members
    }

    /// Whether this replica relies on a lease when it leads. Its followers must then wait out the
    /// lease, whatever the [hints](crate::Hint) say.
    fn uses_leases(&self) -> bool {
        false
    }

    /// Whether this replica leads, and needs no peer for its decisions.
    fn decides_alone(&self) -> bool {
        false
    }

    /// This replica's state as one of exactly two voters. A protocol that always returns `None`
    /// cannot use a witness, and needs neither of the next two methods.
    fn pair_status(&self) -> Option<PairStatus> {
        None
    }

    /// Makes this voter of a pair a quorum by itself, or ends that. The protocol must also drop the
    /// grant when it follows a leader or changes the voters.
    fn set_grant(&mut self, _now: Time, _grant: Grant, _out: &mut Output<Self>) {}

    /// Whether the log may hold a command with this payload that is not delivered yet.
    fn may_deliver_later(&self, _payload: &[u8]) -> bool {
        false
    }

    /// Whether a failover may lose decided entries.
    fn may_lose_decisions(&self) -> bool {
        false
    }

    /// The role, term and progress of this replica, for the node and for operators. Agreement never
    /// depends on them.
    fn status(&self) -> Status;
}

/// The effects of one or more steps, in order within each lane.
///
/// A *lane* is the queue for one kind of effect. The effects of many inputs gather in the lanes
/// before anything is sent, and draining a lane keeps its allocation.
#[derive(Clone)]
pub struct Output<P: Protocol> {
    /// Records to append to the log, in order; the last one is number [`Output::written`].
    pub records: Vec<P::Record>,
    /// Messages to send, each with the condition for sending it.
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
    /// The number of the last record since the replica was opened. It may not be durable yet.
    #[must_use]
    pub fn written(&self) -> Lsn {
        self.written
    }

    /// Lets a protocol finish on a disk that takes no time: everything that it writes is durable at
    /// once. For experiments and tests without a disk.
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

    /// Sends a message once every record written so far is durable, so that its promise survives a
    /// crash.
    pub fn send(&mut self, to: NodeId, message: P::Message) {
        self.messages.push(Outbound {
            to,
            message,
            condition: SendCondition::Durable(self.written),
        });
    }

    /// Sends a message at once. The caller must explain in a comment why it promises nothing.
    pub fn send_early(&mut self, to: NodeId, message: P::Message) {
        self.messages.push(Outbound { to, message, condition: SendCondition::Early });
    }

    /// Sends a message that promises nothing and is not urgent; urgent messages go first.
    pub fn send_low_priority(&mut self, to: NodeId, message: P::Message) {
        self.messages.push(Outbound { to, message, condition: SendCondition::LowPriority });
    }

    /// Sends this replica's newest saved snapshot, then the message.
    ///
    /// While a transfer to `to` is in progress, further ones are dropped. A failed transfer comes
    /// back as [`Input::TransferFailed`].
    pub fn send_snapshot(&mut self, to: NodeId, message: P::Message) {
        self.messages.push(Outbound { to, message, condition: SendCondition::Snapshot });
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

    /// Replaces the machine's state with this snapshot's, from another history: see
    /// [`Special::Replace`].
    pub fn replace(&mut self, snapshot: SnapshotRef) {
        self.deliveries.push(Delivery::Special(Special::Replace(snapshot)));
    }

    /// Undoes every delivery after `at`, which must not lie below what is
    /// [settled](Protocol::settled).
    pub fn rewind(&mut self, at: Index) {
        self.deliveries.push(Delivery::Special(Special::Rewind { at }));
    }

    /// Adds a message to the operator's log.
    pub fn note(&mut self, text: String) {
        self.notes.push(text);
    }

    /// Restarts the log above this snapshot; [`Output::restore`] follows once that is durable.
    pub fn adopt(&mut self, snapshot: SnapshotRef) {
        self.deliveries.push(Delivery::Special(Special::Adopt(snapshot)));
    }

    /// Delivers a batch or a configuration with its stamp.
    pub fn deliver_stamped(&mut self, at: Index, stamp: Stamp, body: Stamped) {
        self.deliveries.push(Delivery::Special(Special::Stamped { at, stamp, body }));
    }

    /// Merges the machine's state with another replica's and saves the result as a snapshot at
    /// `at`.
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

    /// Reports that this replica will not learn whether the batch was decided: a snapshot replaced
    /// the entries that would have shown it.
    pub fn report_unknown(&mut self, batch: Batch) {
        self.answers.push(Answer::Unknown { batch });
    }

    /// Fails the confirmed reads that still wait for their entries.
    pub fn revoke_reads(&mut self) {
        self.answers.push(Answer::ReadsRevoked);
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

/// The entries that peers need after a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Retention {
    /// Entries after this position are needed.
    pub after: Index,
    /// Beyond this many bytes of entries, another snapshot is cheaper, or memory is short.
    pub bytes: usize,
    /// If set, a leader takes no proposals while it holds this many bytes of entries. The limit
    /// rises with the peer's progress, so that writes slow down to what the peer can follow.
    pub pace_bytes: Option<usize>,
}

/// Where snapshots of the state are taken.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SnapshotPlaces {
    /// Where the replica's compaction policy asks for one.
    WhenDue,
    /// Only where the protocol delivers [`Special::Freeze`], so that all replicas take
    /// snapshots at the same positions and can compare them.
    AsDelivered,
}

/// The configuration of a replica.
#[derive(Clone, Debug)]
pub struct Config<O> {
    /// This replica's ID.
    pub id: NodeId,
    /// The initial configuration, used if the disk holds none.
    pub members: Members,
    /// The seed of this replica's random numbers; different for each replica.
    pub seed: u64,
    /// The protocol's options.
    pub options: O,
}

/// The state that was found on disk.
#[derive(Clone, Debug)]
pub struct Recovered<R> {
    /// Every record since the last checkpoint, the checkpoint's own records first.
    pub records: Vec<R>,
    /// The newest saved snapshot; the machine has been restored from it already.
    pub snapshot: Option<SnapshotRef>,
    /// The last delivery that the machine is known to have applied, with every record that it
    /// depends on: everything up to here is decided. Zero if unknown; more may have been applied.
    pub applied: Index,
    /// Whether the files are damaged. Only the replica reads this: it opens the protocol after any
    /// damage is repaired.
    pub condition: Condition<R>,
}

impl<R> Default for Recovered<R> {
    fn default() -> Self {
        Recovered {
            records: Vec::new(),
            snapshot: None,
            applied: Index::ZERO,
            condition: Condition::default(),
        }
    }
}
