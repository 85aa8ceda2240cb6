//! The interface of the replicated state machine and of its snapshots.

use std::fmt;
use std::io;
use std::sync::Arc;

use bytes::Bytes;

use crate::command::Command;
use crate::repair::{BatchData, LogNeed};
use crate::stamp::Stamp;
use crate::types::{Index, NodeId};

/// Work that may wait for the disk, for a thread other than the replica's.
pub type ReadJob<T = ()> = Box<dyn FnOnce() -> T + Send>;

/// The replicated state machine: deterministic and infallible.
///
/// The same commands in the same order give the same state on every replica, with or without a
/// waiting client. A command that cannot be carried out replies with an error and leaves the state
/// unchanged on every replica.
pub trait Machine {
    /// The result of a command, for its client.
    type Reply;
    /// A cheap, immutable view of the current state. Another thread serialises it, so a snapshot
    /// never stalls applying.
    type Frozen: Frozen;

    /// The machine's hints for speed, if it has any.
    fn tuning(&mut self) -> Option<&mut dyn Tuning> {
        None
    }

    /// How the machine resolves conflicts, if it supports protocols without a total order.
    fn merging(&mut self) -> Option<&mut dyn Merging<Self::Reply, Self::Frozen>> {
        None
    }

    /// Applies one command, delivered at `at`. Only [`Audience::Client`] needs the reply; for
    /// [`Audience::None`] the machine may skip all work that does not change its state.
    fn apply(&mut self, at: Index, command: &Command, audience: Audience) -> Self::Reply;

    /// Whether this reply means that the command is unknown to this release. Another replica may
    /// have applied it, so this one must stop.
    fn is_unknown(_reply: &Self::Reply) -> bool {
        false
    }

    /// Whether this reply means that the machine could not read its own state from disk. Other
    /// replicas have applied the command, so this one must stop.
    fn is_unreadable(_reply: &Self::Reply) -> bool {
        false
    }

    /// Whether so many commands wait inside the machine that the replica must accept nothing new.
    fn is_saturated(&self) -> bool {
        false
    }

    /// Returns a view of the state after everything applied so far.
    fn freeze(&self) -> Self::Frozen;

    /// Replaces the state with that of the snapshot `source`.
    ///
    /// # Errors
    /// If the snapshot cannot be read or decoded. The machine is then unusable and the replica
    /// stops.
    fn restore(&mut self, source: &SnapshotRef) -> io::Result<()>;

    /// Returns a self-contained form of this replica's snapshot, to send to a peer. It includes the
    /// data that [`Frozen::save`] has left in other local files.
    ///
    /// # Errors
    /// If the snapshot or those files cannot be read.
    fn for_peer(&self, snapshot: &SnapshotRef) -> io::Result<SnapshotRef> {
        Ok(snapshot.clone())
    }

    /// [`Machine::for_peer`] as a job. A machine that needs the disk for it does that work in the
    /// job.
    fn for_peer_job(&self, snapshot: &SnapshotRef) -> ReadJob<io::Result<SnapshotRef>> {
        let whole = self.for_peer(snapshot);
        Box::new(|| whole)
    }

    /// Returns to the earlier view `to`, which is the state after the delivery at `at`.
    ///
    /// # Errors
    /// As [`Machine::restore`].
    fn rewind(&mut self, at: Index, to: Self::Frozen) -> io::Result<()> {
        let mut bytes = Vec::new();
        to.write_to(&mut bytes)?;
        self.restore(&SnapshotRef::in_memory(at, Bytes::from(bytes)))
    }

    /// Called after a restore or a rewind that undid applied commands: some of the changes that
    /// were reported to watchers are void.
    fn taken_back(&mut self) {}
}

/// Optional hints of a [`Machine`]. They affect its speed and the timing of snapshots, never its
/// state.
pub trait Tuning {
    /// These commands are likely to be applied next. A machine may prefetch the memory that they
    /// touch: loads overlap when they are issued together.
    fn expect(&mut self, commands: &[Command]);

    /// This batch is applied next. If that would wait for the disk, returns the job that reads what
    /// it needs; the batch is applied once the job has ended.
    fn prefetch(&mut self, _batch: &[Command]) -> Option<ReadJob> {
        None
    }

    /// What the last job of [`Tuning::prefetch`] has found. Unless the batch is ready, it waits,
    /// and is passed to `prefetch` again.
    fn batch_data(&self) -> BatchData {
        BatchData::Ready
    }

    /// Whether a snapshot would free much disk space now, although few commands came since the
    /// last. True once for each such occasion.
    fn wants_snapshot(&mut self) -> bool;

    /// The position up to which log entries should no longer be sent to peers, for example because
    /// they have an old format. Once a snapshot covers it, lagging peers get the snapshot instead.
    /// The first entry needs no such wait, because every snapshot covers it.
    /// Zero if no entry is obsolete.
    fn obsolete_log(&self) -> Index {
        Index::ZERO
    }

    /// A snapshot for `_peer` has arrived, or has failed for this reason and will be sent again.
    fn snapshot_sent(&mut self, _peer: NodeId, _outcome: Result<(), String>) {}

    /// Whether damage to the machine's own files is a reason to keep the log and the last snapshot.
    fn log_need(&self) -> LogNeed {
        LogNeed::None
    }

    /// Whether the snapshot that was just saved at `at` refers to damaged data of which the log may
    /// have a copy.
    fn refers_to_damage(&self, _at: Index) -> bool {
        false
    }
}

/// What a [`Machine`] with replies `R` and snapshots `F` needs for protocols without a total order.
pub trait Merging<R, F> {
    /// Announces the stamp of a delivery. Its commands, if any, follow through
    /// [`Merging::apply_stamped`].
    fn stamped(&mut self, _stamp: &Stamp) {}

    /// Applies one command. To converge, a machine resolves conflicts by the stamp, which is unique
    /// to the command and the same on every replica.
    fn apply_stamped(
        &mut self,
        at: Index,
        stamp: &Stamp,
        command: &Command,
        audience: Audience,
    ) -> R;

    /// Merges this state with the one in `other` and returns the result, as of the delivery at
    /// `at`.
    ///
    /// # Errors
    /// If the snapshot cannot be read or decoded.
    fn merge(&self, other: &SnapshotRef, at: Index) -> io::Result<F>;
}

/// Whether a client waits for a command's reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Audience {
    /// The command came from this replica, so a client may wait for the reply.
    Client,
    /// No client of this replica waits: the command came from another replica, or was already
    /// answered before a rewind.
    None,
}

/// An immutable view of the state that can serialise itself on any thread. Clones share their data.
pub trait Frozen: Clone + Send + 'static {
    /// Writes the whole state.
    ///
    /// # Errors
    /// If writing to `out` fails.
    fn write_to(self, out: &mut dyn io::Write) -> io::Result<()>;

    /// Writes the state as this replica's snapshot at `at`, which may refer to other files of the
    /// replica.
    ///
    /// # Errors
    /// As [`Frozen::write_to`].
    fn save(self, _at: Index, out: &mut dyn io::Write) -> io::Result<()> {
        self.write_to(out)
    }

    /// The whole state in memory.
    ///
    /// # Panics
    /// If the state refuses to be written.
    fn into_bytes(self) -> Vec<u8> {
        let mut bytes = Vec::new();
        self.write_to(&mut bytes).expect("memory takes every byte");
        bytes
    }
}

/// A saved snapshot: the state after the delivery at `at`, readable at any offset.
#[derive(Clone)]
pub struct SnapshotRef {
    /// The last delivery that the state contains.
    pub at: Index,
    /// The length of the state, in bytes.
    pub bytes: u64,
    /// Reads the bytes.
    pub source: Arc<dyn SnapshotSource>,
}

/// Random access to the bytes of a snapshot.
pub trait SnapshotSource: Send + Sync {
    /// Fills `buffer` from `offset` on.
    ///
    /// # Errors
    /// When the bytes cannot be read or are fewer than asked for.
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()>;
}

impl SnapshotRef {
    /// A snapshot held in memory, for tests and simulations.
    #[must_use]
    pub fn in_memory(at: Index, bytes: Bytes) -> SnapshotRef {
        SnapshotRef { at, bytes: bytes.len() as u64, source: Arc::new(MemorySnapshot(bytes)) }
    }

    /// The bytes from `offset` on, at most `length` of them.
    ///
    /// # Errors
    /// If the source cannot be read.
    pub fn read(&self, offset: u64, length: usize) -> io::Result<Bytes> {
        let length =
            length.min(usize::try_from(self.bytes.saturating_sub(offset)).unwrap_or(usize::MAX));
        let mut buffer = vec![0; length];
        self.source.read_at(offset, &mut buffer)?;
        Ok(Bytes::from(buffer))
    }
}

impl fmt::Debug for SnapshotRef {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "snapshot{:?}({}B)", self.at, self.bytes)
    }
}

/// The source behind [`SnapshotRef::in_memory`].
pub struct MemorySnapshot(pub Bytes);

impl SnapshotSource for MemorySnapshot {
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        let from = usize::try_from(offset).map_err(|_| io::ErrorKind::UnexpectedEof)?;
        let end = from.checked_add(buffer.len()).filter(|end| *end <= self.0.len());
        let end = end.ok_or(io::ErrorKind::UnexpectedEof)?;
        buffer.copy_from_slice(&self.0[from..end]);
        Ok(())
    }
}
