//! A replication protocol as a state machine: inputs in, effects out.

use std::fmt;
use std::time::Duration;

use crate::command::Batch;
use crate::machine::SnapshotRef;
use crate::members::{Change, Members};
use crate::output::Output;
use crate::repair::{Condition, Repairable};
use crate::types::{Index, Lsn, NodeId, ReadId, Time};
use crate::wire::Wire;

/// A replication protocol: no clock, no socket, no disk, no thread.
///
/// The caller must pass inputs one at a time, call [`Protocol::flush`] after a group of them and before it
/// drains the lanes, pass [`Input::Timeout`] at [`Protocol::deadline`] (late is safe, early is harmless), and
/// write records in order. Nothing else is required: messages may be lost, duplicated, reordered and delayed,
/// and the replica may stop between any two effects.
pub trait Protocol: Sized {
    /// A message between replicas.
    type Message: Clone + fmt::Debug + Wire + Send + 'static;
    /// A log record. Replaying all of them rebuilds the replica after a crash.
    type Record: Clone + fmt::Debug + Wire + Send + 'static;
    /// The protocol's options.
    type Options: Clone + fmt::Debug + Default + Send;

    /// Where snapshots of the state are taken.
    const SNAPSHOTS: SnapshotPlaces = SnapshotPlaces::WhenDue;

    /// Whether position `i` of the delivery sequence holds the same batch on every replica. If not, two
    /// snapshots with the same position may hold different states, and one must not replace the other on disk.
    const HAS_ONE_ORDER: bool = true;

    /// Whether a peer's snapshot can be trusted before the protocol has checked it. If not, it must not replace
    /// a snapshot of this replica at the same position: the log could then stand on a state that was rejected
    /// as false.
    const PEERS_ARE_HONEST: bool = true;

    /// How a replica with damaged files is repaired from its peers. With `None` it refuses to start.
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

    /// Proposes a batch that must only be ordered while this replica leads, such as the end of a lease: the
    /// leader alone keeps the lease's time. A later leader may have extended the lease, and ordering the old
    /// batch would break that promise. So a protocol whose new leader adopts the entries of the old one must
    /// drop such a batch.
    fn propose_as_leader(&mut self, now: Time, batch: Batch, out: &mut Output<Self>) {
        self.step(now, Input::Propose(batch), out);
    }

    /// Sends what follows from all inputs since the last flush: pipelining and batching happen here.
    fn flush(&mut self, _now: Time, _out: &mut Output<Self>) {}

    /// When to pass [`Input::Timeout`].
    fn deadline(&self) -> Option<Time>;

    /// Appends the smallest set of records that rebuilds this replica above its last saved snapshot. Replaying
    /// these and every later record must give the same replica as replaying the whole log.
    fn checkpoint(&self, records: &mut Vec<Self::Record>);

    /// As [`Protocol::checkpoint`], above the snapshot that is being taken (announced by [`Input::Freezing`]).
    /// Later records follow these in the log, and are not written again when the snapshot is saved. Returns
    /// false if the protocol does not know the records yet.
    fn checkpoint_ahead(&self, _records: &mut Vec<Self::Record>) -> bool {
        false
    }

    /// The log has taken the records of [`Protocol::checkpoint_ahead`]. [`Protocol::checkpoint`] is not called for that
    /// snapshot, so what follows it need not stay in memory.
    fn checkpoint_begun(&mut self) {}

    /// The last delivery that is final. `None`, the usual case: all are. Later ones may be
    /// [undone](Output::rewind). Snapshots hold only final deliveries, and after [`Input::Freezing`] this never
    /// falls below the index given there.
    fn settled(&self) -> Option<Index> {
        None
    }

    /// Whether anything other than messages waits for this replica's own disk. If not, [`Input::Durable`] is
    /// not urgent and may be delivered with the next input.
    fn awaits_disk(&self) -> bool {
        true
    }

    /// Keeps delivered entries in memory for peers that continue from a snapshot; `None` ends that.
    fn retain(&mut self, _retention: Option<Retention>) {}

    /// The newest configuration that is both decided and in use. [`Status::members`] may be ahead of it.
    fn members_in_force(&self) -> Members {
        self.status().members
    }

    /// Whether this replica relies on a lease when it leads. Its followers must then wait out the lease, whatever the
    /// [hints](Hint) say.
    fn uses_leases(&self) -> bool {
        false
    }

    /// Whether a failover may lose decided entries.
    fn may_lose_decisions(&self) -> bool {
        false
    }

    /// The protocol's state. Agreement never depends on it.
    fn status(&self) -> Status;
}

/// The entries that peers need after a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Retention {
    /// Entries after this position are needed.
    pub after: Index,
    /// Beyond this many bytes of entries, another snapshot is cheaper.
    pub bytes: usize,
}

/// Where snapshots of the state are taken.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SnapshotPlaces {
    /// Where the replica's compaction policy asks for one.
    WhenDue,
    /// Only where the protocol delivers [`Special::Freeze`](crate::Special::Freeze), so that all replicas take
    /// snapshots at the same positions and can compare them.
    AsDelivered,
}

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
    /// A message that came with a whole, verified snapshot ([`Patience::Snapshot`](crate::Patience)). The
    /// protocol restores the snapshot, or ignores it, and then it is deleted.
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
    /// A linearizable read. All reads waiting at this replica share one fence.
    Read(ReadId),
    /// Changes the configuration; all changes take effect together.
    Reconfigure(Vec<Change>),
    /// Transfers leadership to this member, if the protocol has a leader.
    Transfer(NodeId),
    /// Every record up to this one is durable.
    Durable(Lsn),
    /// A snapshot at this index is being written. Everything after it must be kept until the snapshot is saved.
    Freezing(Index),
    /// This replica's snapshot is saved: the entries that it covers can be discarded.
    Snapshot(SnapshotRef),
    /// The transfer of a snapshot to this peer failed.
    TransferFailed(NodeId),
    /// A hint of the failure detector.
    Hint(Hint),
    /// The deadline has passed.
    Timeout,
}

/// A hint of the failure detector. Any hint may be false or missing, so safety must never depend on one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Hint {
    /// This peer's process runs, even if its protocol messages are delayed.
    Alive(NodeId),
    /// This peer's connection has closed, or it has been silent for too long.
    Unreachable(NodeId),
    /// The leader seems to be gone, and has announced that it uses no lease. Holds until it is [alive](Hint::Alive).
    LeaderLost {
        /// The leader.
        leader: NodeId,
        /// Its term, as in [`Status::term`].
        term: u64,
    },
    /// A quorum has lost the leader of this term, and it is this replica's turn to start an election.
    Campaign {
        /// The term, as in [`Status::term`].
        term: u64,
    },
    /// This replica did not run for this long, so the silence of its peers means nothing.
    Paused(Duration),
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
    /// The last delivery that the machine is known to have applied, with every record that it depends on:
    /// everything up to here is decided. Zero if unknown; more may have been applied.
    pub applied: Index,
    /// Whether the files are damaged. A protocol is opened only once they are not.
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

/// A replica's view of itself and its peers. Agreement never depends on it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Status {
    /// Its present role.
    pub role: Role,
    /// The leader that it follows; its own ID if it leads.
    pub leader: Option<NodeId>,
    /// Its term, ballot or view.
    pub term: u64,
    /// The last position that it knows to be decided (Raft's commit index).
    pub decided: Index,
    /// The last position that it has a value for.
    pub last: Index,
    /// The configuration in use.
    pub members: Members,
    /// The leader's view of the other replicas.
    pub peers: Vec<Peer>,
}

/// A leader's view of one other replica.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Peer {
    /// Which one.
    pub id: NodeId,
    /// The last position known to be durable there (Raft's match index).
    pub matched: Index,
    /// The time since its last message, if there was one in this term.
    pub silent: Option<Duration>,
    /// Whether a snapshot is being sent to it.
    pub snapshotting: bool,
}

/// The roles of all protocols, under the papers' names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// Raft and Multi-Paxos: orders commands.
    Leader,
    /// Raft and Multi-Paxos: follows a leader.
    Follower,
    /// Raft: asks for votes.
    Candidate,
    /// Raft: asks whether votes would be given.
    PreCandidate,
    /// Receives everything, has no vote.
    Learner,
    /// Basic Paxos: every replica is proposer, acceptor and learner.
    Proposer,
    /// PBFT and primary-backup.
    Primary,
    /// PBFT and primary-backup.
    Backup,
    /// Proof of work.
    Miner,
    /// Causal broadcast: all are equal.
    Equal,
}
