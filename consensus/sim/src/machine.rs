//! The audit trail around the state machine under test.
//!
//! [`Audited`] keeps a *chain*: a digest over every command applied since the start, in order, and
//! over the state machine's own digest after each. Two replicas with the same chain after the same
//! number of commands had the same state at every index. Snapshots include the chain, so that a
//! restored replica continues it.

use std::collections::BTreeSet;
use std::fmt::Debug;
use std::io;
use std::sync::Arc;

use synod_core::{
    Audience, Command, CommandId, Frozen, Index, Machine, MemberAttributes, Merging, NodeId,
    SnapshotRef, SnapshotSource, Stamp, Status, Time, Tuning, Vector,
};
use synod_node::workers::{FileGuard, Intake};
use synod_node::{Application, FoundingStep, MachineBacklog, MachineProgress};

use crate::own_files::OwnFiles;

/// Converts a peer's snapshot into the form in which this replica stores its own snapshots.
pub type Converter =
    Box<dyn FnOnce(&SnapshotRef, &mut dyn io::Write) -> io::Result<FileGuard> + Send>;

/// A state machine that the oracles can inspect.
pub trait Auditable: Application<Reply: Clone + Debug> + 'static {
    /// A cheap digest of the replicated state, taken after every command.
    fn running_digest(&self) -> u64;

    /// A digest of the replicated state, computed from scratch.
    fn state_digest(&self) -> u64 {
        self.running_digest()
    }

    /// A digest of the contents without their history: equal on replicas that have converged.
    fn contents_digest(&self) -> u64 {
        self.state_digest()
    }

    /// Called after each command and each restore, with the number of commands so far and their
    /// chain.
    fn reached(&mut self, _count: u64, _chain: u64) {}

    /// The name that its member must publish, if any.
    fn member_name(&self) -> Option<String> {
        None
    }

    /// Returns the state machine's own files, if it has any and repairs them itself.
    fn own_files(&mut self) -> Option<&mut dyn OwnFiles> {
        None
    }

    /// Called before a flush. The state machine may react to a lack of disk space here, as
    /// background threads do in the server.
    fn tend_volume(&mut self) {}

    /// Called before a flush, with the simulator's time. A state machine that simulates its own
    /// slowness must be fast again from `_faults_end` on.
    fn pass_time(&mut self, _now: Time, _faults_end: Time) {}

    /// Whether the state machine has simulated a failure, which ends its process.
    fn has_failed(&self) -> bool {
        false
    }

    /// Whether the member has never had a state, and is still installing its first snapshot.
    fn lacks_state(&self) -> bool {
        false
    }

    /// Whether the member's host holds its clients' commands back now. `_status` returns the status
    /// of the member's protocol.
    fn holds_commands(&self, _status: impl FnOnce() -> Status) -> bool {
        false
    }

    /// Returns a converter if the state machine stores a peer's snapshot in its own files.
    fn converter(&self) -> Option<Converter> {
        None
    }

    /// As [`Machine::merging`], by shared reference.
    fn as_merging(&self) -> Option<&dyn Merging<Self::Reply, Self::Frozen>> {
        None
    }

    /// Returns the vector clock of the applied commands, if there is no total order.
    fn vector(&self) -> Option<&Vector> {
        None
    }

    /// For protocols without a total order: returns the logical clock that every future command
    /// must exceed.
    fn floor(&self) -> u64 {
        0
    }
}

/// An applied command.
#[derive(Clone, Copy, Debug)]
pub struct Applied {
    /// The position of its delivery.
    pub at: Index,
    /// Its number among all commands, from 1.
    pub count: u64,
    /// The command.
    pub id: CommandId,
    /// A digest of its payload.
    pub payload: u64,
    /// The value of `Audited::chain` after this command.
    pub chain: u64,
}

/// A state machine with an audit trail.
pub struct Audited<M> {
    /// The state machine.
    pub inner: M,
    /// The number of commands applied since the start.
    pub count: u64,
    /// The digest over all applied commands, and over the state after each.
    pub chain: u64,
    /// The commands applied since the oracles last took them.
    pub trail: Vec<Applied>,
    /// The IDs of all applied commands: kept if there is no total order, or if commands may be
    /// undone.
    pub seen: Option<BTreeSet<CommandId>>,
    /// A command that was applied twice.
    pub doubled: Option<CommandId>,
    /// For each command of the trail, what had been applied before it: only without a total order.
    pub pasts: Vec<Vector>,
    /// What had been applied before the present delivery.
    past: Vector,
    /// Evidence that a command's clock did not exceed [`Auditable::floor`]: the clock, and the
    /// floor.
    pub late: Option<(u64, u64)>,
    /// The number of bytes that pad each snapshot, to imitate a large state.
    pub ballast: u64,
    /// The work in which a trial makes the state machine seem to be stuck.
    pub(crate) stall: Option<Stall>,
}

/// A batch that a state machine seems to work on, as far as its node can tell.
#[derive(Clone, Copy)]
pub(crate) struct Stall {
    /// The index before the batch.
    pub(crate) applied: u64,
    /// The last index of the batch.
    pub(crate) batch_end: u64,
}

/// Mixes a number into a digest (the finaliser of a 64-bit mixing function).
#[must_use]
pub fn mix(digest: u64, number: u64) -> u64 {
    let mut z = digest.rotate_left(25) ^ number.wrapping_mul(0x9e37_79b9_7f4a_7c15);
    z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    z ^ (z >> 29)
}

/// A digest of bytes.
#[must_use]
pub fn digest(bytes: &[u8]) -> u64 {
    let mut digest = bytes.len() as u64;
    for part in bytes.chunks(8) {
        let mut word = [0; 8];
        word[..part.len()].copy_from_slice(part);
        digest = mix(digest, u64::from_le_bytes(word));
    }
    digest
}

impl<M: Auditable> Audited<M> {
    /// Wraps an empty state machine.
    pub fn new(inner: M) -> Self {
        Audited {
            inner,
            count: 0,
            chain: 0,
            trail: Vec::new(),
            seen: None,
            doubled: None,
            pasts: Vec::new(),
            past: Vector::default(),
            late: None,
            ballast: 0,
            stall: None,
        }
    }

    /// Adds a command that the state machine has just applied to the chain and to the trail.
    fn audit(&mut self, at: Index, command: &Command) {
        let payload = digest(&command.payload);
        self.count += 1;
        for number in
            [at.0, command.id.origin.0, command.id.number, payload, self.inner.running_digest()]
        {
            self.chain = mix(self.chain, number);
        }
        if let Some(seen) = &mut self.seen {
            let is_new = seen.insert(command.id);
            if !is_new {
                self.doubled = Some(command.id);
            }
        }
        self.trail.push(Applied {
            at,
            count: self.count,
            id: command.id,
            payload,
            chain: self.chain,
        });
        self.inner.reached(self.count, self.chain);
    }
}

impl<M: Auditable> Machine for Audited<M> {
    type Reply = M::Reply;
    type Frozen = FrozenAudited<M::Frozen>;

    fn tuning(&mut self) -> Option<&mut dyn Tuning> {
        self.inner.tuning()
    }

    fn merging(&mut self) -> Option<&mut dyn Merging<M::Reply, Self::Frozen>> {
        self.inner.as_merging()?;
        Some(self)
    }

    fn apply(&mut self, at: Index, command: &Command, audience: Audience) -> M::Reply {
        let reply = self.inner.apply(at, command, audience);
        self.audit(at, command);
        reply
    }

    fn is_unknown(reply: &M::Reply) -> bool {
        M::is_unknown(reply)
    }

    fn is_unreadable(reply: &M::Reply) -> bool {
        M::is_unreadable(reply)
    }

    fn is_saturated(&self) -> bool {
        self.inner.is_saturated()
    }

    /// Lets the state machine convert its part of the snapshot, and keeps the audit header in
    /// front.
    fn for_peer(&self, snapshot: &SnapshotRef) -> io::Result<SnapshotRef> {
        let own = AuditedSnapshot::read(snapshot)?.inner;
        let header = snapshot.read(0, (snapshot.bytes - own.bytes) as usize)?;
        let inner = self.inner.for_peer(&own)?;
        Ok(SnapshotRef::in_memory(
            snapshot.at,
            [header, inner.read(0, usize::MAX)?].concat().into(),
        ))
    }

    fn freeze(&self) -> Self::Frozen {
        let inner = self.inner.freeze();
        let seen = self.seen.clone().unwrap_or_default();
        FrozenAudited { inner, count: self.count, chain: self.chain, seen, ballast: self.ballast }
    }

    fn restore(&mut self, source: &SnapshotRef) -> io::Result<()> {
        let theirs = AuditedSnapshot::read(source)?;
        self.inner.restore(&theirs.inner)?;
        self.count = theirs.count;
        self.chain = theirs.chain;
        if let Some(known) = &mut self.seen {
            *known = theirs.seen;
        }
        self.inner.reached(self.count, self.chain);
        Ok(())
    }
}

const MERGES: &str = "only a machine that merges is asked to";

impl<M: Auditable> Merging<M::Reply, FrozenAudited<M::Frozen>> for Audited<M> {
    fn stamped(&mut self, stamp: &Stamp) {
        self.past = self.inner.vector().cloned().unwrap_or_default();
        self.inner.merging().expect(MERGES).stamped(stamp);
    }

    fn apply_stamped(
        &mut self,
        at: Index,
        stamp: &Stamp,
        command: &Command,
        audience: Audience,
    ) -> M::Reply {
        let floor = self.inner.floor();
        if stamp.clock <= floor {
            self.late = Some((stamp.clock, floor));
        }
        let reply = self.inner.merging().expect(MERGES).apply_stamped(at, stamp, command, audience);
        self.audit(at, command);
        self.pasts.push(self.past.clone());
        reply
    }

    fn merge(&self, other: &SnapshotRef, at: Index) -> io::Result<FrozenAudited<M::Frozen>> {
        let theirs = AuditedSnapshot::read(other)?;
        let inner = self.inner.as_merging().expect(MERGES).merge(&theirs.inner, at)?;
        let mut seen = self.seen.clone().unwrap_or_default();
        seen.extend(theirs.seen);
        let count = seen.len() as u64;
        // Without a total order the ledger does not compare chains.
        let chain = mix(self.chain, theirs.chain);
        Ok(FrozenAudited { inner, count, chain, seen, ballast: self.ballast })
    }
}

impl<M: Auditable> Application for Audited<M> {
    type State = M::State;

    fn with_state<R>(&mut self, work: impl FnOnce(&mut M::State) -> R) -> R {
        self.inner.with_state(work)
    }

    fn progress(&self, delivered: Index) -> Option<MachineProgress> {
        match self.stall {
            Some(Stall { applied, .. }) => Some(MachineProgress { applied, is_installing: false }),
            None => self.inner.progress(delivered),
        }
    }

    fn frees_replicated_log(&self) -> bool {
        self.inner.frees_replicated_log()
    }

    fn backlog(&self) -> MachineBacklog {
        match self.stall {
            Some(Stall { batch_end, .. }) => MachineBacklog { batch_end, is_nearly_full: false },
            None => self.inner.backlog(),
        }
    }

    fn founding_step(&self, founder: Option<NodeId>) -> FoundingStep {
        self.inner.founding_step(founder)
    }

    fn publication(&self, me: NodeId, attributes: MemberAttributes) -> bytes::Bytes {
        self.inner.publication(me, attributes)
    }
}

/// Collects a peer's snapshot in memory and converts it at the end. A server passes it to a thread
/// instead.
pub(crate) struct BufferedIntake {
    pub(crate) at: Index,
    pub(crate) bytes: Vec<u8>,
    pub(crate) convert: Converter,
}

impl Intake for BufferedIntake {
    fn append(&mut self, data: bytes::Bytes) -> io::Result<()> {
        self.bytes.extend_from_slice(&data);
        Ok(())
    }

    fn finish(self: Box<Self>, out: &mut dyn io::Write) -> io::Result<FileGuard> {
        let whole = SnapshotRef::in_memory(self.at, self.bytes.into());
        let inner = AuditedSnapshot::read(&whole)?.inner;
        out.write_all(&whole.read(0, (whole.bytes - inner.bytes) as usize)?)?;
        (self.convert)(&inner, out)
    }
}

/// The header of a snapshot, and the state machine's part of it.
struct AuditedSnapshot {
    count: u64,
    chain: u64,
    seen: BTreeSet<CommandId>,
    inner: SnapshotRef,
}

impl AuditedSnapshot {
    fn read(source: &SnapshotRef) -> io::Result<AuditedSnapshot> {
        let numbers = |offset: u64, count: usize| -> io::Result<Vec<u64>> {
            let bytes = source.read(offset, count * 8)?;
            let (parts, _) = bytes.as_chunks::<8>();
            let numbers: Vec<u64> = parts.iter().copied().map(u64::from_le_bytes).collect();
            if numbers.len() == count {
                Ok(numbers)
            } else {
                Err(io::ErrorKind::UnexpectedEof.into())
            }
        };
        let header = numbers(0, HEADER_NUMBERS)?;
        let [count, chain, seen, ballast] = header[..] else {
            return Err(io::ErrorKind::UnexpectedEof.into());
        };
        // A liar may have changed the header, so the lengths are checked before they are used. A
        // command ID takes 16 bytes.
        if seen > source.bytes / 16 || ballast > source.bytes {
            return Err(io::ErrorKind::InvalidData.into());
        }
        let seen = seen as usize;
        let header = (HEADER_NUMBERS as u64 + 2 * seen as u64) * 8 + ballast;
        let rest = source.bytes.checked_sub(header).ok_or(io::ErrorKind::UnexpectedEof)?;
        let ids = numbers(HEADER_NUMBERS as u64 * 8, seen * 2)?;
        let command_id =
            |&[origin, number]: &[u64; 2]| CommandId { origin: NodeId(origin), number };
        let seen = ids.as_chunks().0.iter().map(command_id).collect();
        let body = Arc::new(SnapshotBody { header, whole: source.source.clone() });
        Ok(AuditedSnapshot {
            count,
            chain,
            seen,
            inner: SnapshotRef { at: source.at, bytes: rest, source: body },
        })
    }
}

/// A snapshot begins with this many little-endian `u64`: the count, the chain, the number of
/// command IDs, and the bytes of ballast. The IDs, the ballast and the state machine's own snapshot
/// follow.
const HEADER_NUMBERS: usize = 4;

/// A snapshot without its header.
struct SnapshotBody {
    /// The number of bytes to skip.
    header: u64,
    whole: Arc<dyn SnapshotSource>,
}

impl SnapshotSource for SnapshotBody {
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        self.whole.read_at(offset + self.header, buffer)
    }
}

/// An immutable view of the state, for a snapshot.
#[derive(Clone)]
pub struct FrozenAudited<Z> {
    inner: Z,
    count: u64,
    chain: u64,
    seen: BTreeSet<CommandId>,
    ballast: u64,
}

impl<Z: Frozen> Frozen for FrozenAudited<Z> {
    fn write_to(self, out: &mut dyn io::Write) -> io::Result<()> {
        self.write_header(out)?;
        self.inner.write_to(out)
    }

    fn save(self, at: Index, out: &mut dyn io::Write) -> io::Result<()> {
        self.write_header(out)?;
        self.inner.save(at, out)
    }
}

impl<Z> FrozenAudited<Z> {
    fn write_header(&self, out: &mut dyn io::Write) -> io::Result<()> {
        let header = [self.count, self.chain, self.seen.len() as u64, self.ballast];
        let names = self.seen.iter().flat_map(|id| [id.origin.0, id.number]);
        for number in header.into_iter().chain(names) {
            out.write_all(&number.to_le_bytes())?;
        }
        // The ballast is pseudorandom, so that compression does not shrink it.
        let ballast: Vec<_> =
            (0..self.ballast.div_ceil(8)).map(|word| mix(1, word).to_le_bytes()).collect();
        out.write_all(&ballast.as_flattened()[..self.ballast as usize])
    }
}
