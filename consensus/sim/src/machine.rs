//! The simulated state machine: the production store with an audit trail.
//!
//! [`Audited`] keeps a *chain*: a digest over every command applied since the start, in order, and over the
//! store's own digest after each ([`Store::digest`] covers the whole replicated state). Two replicas with the
//! same chain after the same number of commands had the same state at every index. Snapshots include the chain,
//! so that a restored replica continues it.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;

use bytes::Bytes;
use synod_core::Level;
use synod_core::{
    Audience, Command, CommandId, Frozen, Index, Machine, Merging, NodeId, SnapshotRef, SnapshotSource,
    Stamp, Tuning, Vector,
};
use synod_kv::op::RangeRequest;
use synod_kv::snapshot::FrozenStore;
use synod_kv::{OpError, Store};
use synod_node::Application;

use crate::ask::first_pair;
pub use crate::ask::{Answer, Ask, Pair, SCRAP_KEYS, Said, Way, key_name, key_number};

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
    /// The chain after it.
    pub chain: u64,
    /// The store's revision after it.
    pub revision: i64,
}

/// The store with an audit trail.
#[derive(Default)]
pub struct Audited {
    /// The store.
    pub store: Store,
    /// The number of commands applied since the start.
    pub count: u64,
    /// The digest over all of them, and over the store after each.
    pub chain: u64,
    /// The commands applied since the oracles last took them.
    pub trail: Vec<Applied>,
    /// The IDs of all applied commands: kept if there is no total order, or if commands may be undone.
    pub seen: Option<BTreeSet<CommandId>>,
    /// A command that was applied twice.
    pub doubled: Option<CommandId>,
    /// For each command of the trail, what had been applied before it: only without a total order.
    pub pasts: Vec<Vector>,
    /// What had been applied before the present delivery.
    past: Vector,
    /// A command whose clock was below the floor that no future command should violate: its clock, and the
    /// floor.
    pub late: Option<(u64, u64)>,
    /// Whether it belongs to an older release, which knows neither users nor snapshots with them.
    pub is_older: bool,
    /// Bytes that make each snapshot larger, as a large store would.
    pub ballast: u64,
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

impl Audited {
    /// A state machine that records the IDs of applied commands.
    #[must_use]
    pub fn with_memory() -> Audited {
        Audited { seen: Some(BTreeSet::new()), ..Audited::default() }
    }

    /// The state machine of this replica for a protocol without a total order.
    #[must_use]
    pub fn convergent(node: NodeId) -> Audited {
        Audited { store: Store::convergent(node), ..Audited::with_memory() }
    }

    /// A digest of all keys and values without their history: equal on replicas that have converged.
    #[must_use]
    pub fn contents(&self) -> u64 {
        if self.store.vector().is_some() {
            return self.store.contents_digest();
        }
        self.pairs().iter().fold(0, |digest, (key, pair)| mix(mix(digest, *key), pair.value))
    }

    /// Whether any key is attached to this lease.
    #[must_use]
    pub fn holds_keys_of(&self, lease: i64) -> bool {
        self.pairs().iter().any(|(_, pair)| pair.lease == lease)
    }

    /// All keys with their values.
    fn pairs(&self) -> Vec<(u64, Pair)> {
        let all = RangeRequest {
            key: Bytes::from_static(&[0]),
            range_end: Bytes::from_static(&[0]),
            ..RangeRequest::default()
        };
        let Ok(range) = self.store.range(&all) else { return Vec::new() };
        range.kvs.encoded().filter_map(Pair::parse).collect()
    }

    /// Reads a key's present value.
    #[must_use]
    pub fn get(&self, key: u64) -> Said {
        let request = RangeRequest { key: key_name(key), ..RangeRequest::default() };
        let answer = match self.store.range(&request) {
            Ok(range) => Answer::Read(first_pair(&range)),
            Err(error) => Answer::Error(error),
        };
        Said { revision: self.store.revision(), answer }
    }

    /// A digest of the whole present state, computed afresh.
    #[must_use]
    pub fn state(&self) -> u64 {
        self.store.digest_audited()
    }
}

impl Machine for Audited {
    type Reply = Said;
    type Frozen = FrozenAudited;

    fn tuning(&mut self) -> Option<&mut dyn Tuning> {
        Some(self)
    }

    fn merging(&mut self) -> Option<&mut dyn Merging<Said, FrozenAudited>> {
        Some(self)
    }

    fn apply(&mut self, at: Index, command: &Command, audience: Audience) -> Said {
        if self.is_older && synod_kv::level::of_command(&command.payload) > Level::UNANNOUNCED {
            self.audit(at, command);
            return Said { revision: self.store.revision(), answer: Answer::Error(OpError::UnknownCommand) };
        }
        let reply = self.store.apply_command(at, command, audience);
        self.audit(at, command);
        // Replies are only computed for waiting clients.
        reply.into()
    }

    fn is_unknown(reply: &Said) -> bool {
        reply.answer == Answer::Error(OpError::UnknownCommand)
    }

    fn freeze(&self) -> FrozenAudited {
        let seen = self.seen.clone().unwrap_or_default();
        FrozenAudited {
            store: self.store.freeze(),
            count: self.count,
            chain: self.chain,
            seen,
            ballast: self.ballast,
        }
    }

    fn restore(&mut self, source: &SnapshotRef) -> io::Result<()> {
        let theirs = Contained::read(source)?;
        self.store.restore(&theirs.store)?;
        if self.is_older && self.store.level() > Level::UNANNOUNCED {
            return Err(io::ErrorKind::Unsupported.into());
        }
        (self.count, self.chain) = (theirs.count, theirs.chain);
        if let Some(known) = &mut self.seen {
            *known = theirs.seen;
        }
        Ok(())
    }
}

impl Tuning for Audited {
    fn expect(&mut self, commands: &[Command]) {
        self.store.expect(commands);
    }

    fn is_one_write(&self, command: &Command) -> bool {
        self.store.is_one_write(command)
    }

    /// Runs take snapshots often, also while overwritten values wait for a compaction.
    fn superseded_bytes(&self) -> u64 {
        0
    }
}

impl Merging<Said, FrozenAudited> for Audited {
    fn stamped(&mut self, stamp: &Stamp) {
        self.past = self.store.vector().cloned().unwrap_or_default();
        self.store.stamped(stamp);
    }

    fn apply_stamped(&mut self, at: Index, stamp: &Stamp, command: &Command, audience: Audience) -> Said {
        let floor = self.store.floor();
        if stamp.clock <= floor {
            self.late = Some((stamp.clock, floor));
        }
        let reply = self.store.apply_stamped(at, stamp, command, audience);
        self.audit(at, command);
        self.pasts.push(self.past.clone());
        reply.into()
    }

    fn merge(&self, other: &SnapshotRef, at: Index) -> io::Result<FrozenAudited> {
        let theirs = Contained::read(other)?;
        let store = self.store.merge(&theirs.store, at)?;
        let mut seen = self.seen.clone().unwrap_or_default();
        seen.extend(theirs.seen);
        // Without a total order there is no chain.
        Ok(FrozenAudited {
            store,
            count: seen.len() as u64,
            chain: mix(self.chain, theirs.chain),
            seen,
            ballast: self.ballast,
        })
    }
}

impl Application for Audited {
    type State = Store;

    fn with_state<R>(&mut self, work: impl FnOnce(&mut Store) -> R) -> R {
        work(&mut self.store)
    }
}

impl Audited {
    fn audit(&mut self, at: Index, command: &Command) {
        let (payload, revision) = (digest(&command.payload), self.store.revision());
        self.count += 1;
        for number in [at.0, command.id.origin.0, command.id.number, payload, self.store.digest()] {
            self.chain = mix(self.chain, number);
        }
        let (count, id, chain) = (self.count, command.id, self.chain);
        if self.seen.as_mut().is_some_and(|seen| !seen.insert(id)) {
            self.doubled = Some(id);
        }
        self.trail.push(Applied { at, count, id, payload, chain, revision });
    }
}

/// The header of a snapshot, and the store's part of it.
struct Contained {
    count: u64,
    chain: u64,
    seen: BTreeSet<CommandId>,
    store: SnapshotRef,
}

impl Contained {
    fn read(source: &SnapshotRef) -> io::Result<Contained> {
        let numbers = |offset: u64, count: usize| -> io::Result<Vec<u64>> {
            let bytes = source.read(offset, count * 8)?;
            let parts = bytes.chunks_exact(8);
            let numbers: Vec<u64> =
                parts.map(|part| u64::from_le_bytes(part.try_into().unwrap_or_default())).collect();
            if numbers.len() == count { Ok(numbers) } else { Err(io::ErrorKind::UnexpectedEof.into()) }
        };
        let header = numbers(0, HEADER_NUMBERS)?;
        let [count, chain, seen, ballast] = header[..] else {
            return Err(io::ErrorKind::UnexpectedEof.into());
        };
        if seen > source.bytes / 16 || ballast > source.bytes {
            return Err(io::ErrorKind::InvalidData.into());
        }
        let seen = seen as usize;
        let header = (HEADER_NUMBERS as u64 + 2 * seen as u64) * 8 + ballast;
        let rest = source.bytes.checked_sub(header).ok_or(io::ErrorKind::UnexpectedEof)?;
        let names = numbers(HEADER_NUMBERS as u64 * 8, seen * 2)?;
        let name = |pair: &[u64]| CommandId { origin: NodeId(pair[0]), number: pair[1] };
        let seen = names.chunks_exact(2).map(name).collect();
        let behind = Arc::new(Behind { header, whole: source.source.clone() });
        Ok(Contained {
            count,
            chain,
            seen,
            store: SnapshotRef { at: source.at, bytes: rest, source: behind },
        })
    }
}

/// Before the store's own snapshot: count, chain, the number of command IDs that follow, and the ballast after those.
const HEADER_NUMBERS: usize = 4;

/// A snapshot without its header.
struct Behind {
    header: u64,
    whole: Arc<dyn SnapshotSource>,
}

impl SnapshotSource for Behind {
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        self.whole.read_at(offset + self.header, buffer)
    }
}

/// An immutable view of the state, for a snapshot.
#[derive(Clone)]
pub struct FrozenAudited {
    store: FrozenStore,
    count: u64,
    chain: u64,
    seen: BTreeSet<CommandId>,
    ballast: u64,
}

impl Frozen for FrozenAudited {
    fn write_to(self, out: &mut dyn io::Write) -> io::Result<()> {
        let header = [self.count, self.chain, self.seen.len() as u64, self.ballast];
        let names = self.seen.iter().flat_map(|id| [id.origin.0, id.number]);
        for number in header.into_iter().chain(names) {
            out.write_all(&number.to_le_bytes())?;
        }
        out.write_all(&vec![0; self.ballast as usize])?;
        self.store.write_to(out)
    }
}
