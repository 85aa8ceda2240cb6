//! The simulated state machine: the production store with an audit trail.
//!
//! [`Audited`] keeps a *chain*: a digest over every command applied since the start, in order, and over the
//! store's own digest after each ([`Store::digest`] covers the whole replicated state). Two replicas with the
//! same chain after the same number of commands had the same state at every index. Snapshots include the chain,
//! so that a restored replica continues it.
//!
//! Clients use a small set of requests ([`Ask`]), which are converted to the store's operations. Every written
//! value is unique.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;

use bytes::Bytes;
use synod_core::{
    Audience, Command, CommandId, Frozen, Index, Machine, NodeId, SnapshotRef, SnapshotSource, Stamp, Vector,
    Wire,
};
use synod_kv::op::{
    Compare, CompareResult, CompareTarget, DeleteRange, Op, OpReply, Put, RangeReply, RangeRequest, Reply,
    Txn, TxnOp, TxnOpReply,
};
use synod_kv::record::KeyValue;
use synod_kv::snapshot::FrozenStore;
use synod_kv::{OpError, Store};

/// A client's request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ask {
    /// Reads a key; does not go through the log.
    Get {
        /// The key.
        key: u64,
    },
    /// Writes a unique value.
    Put {
        /// The key.
        key: u64,
        /// The value.
        value: u64,
        /// The lease; 0: none.
        lease: i64,
    },
    /// Deletes a key.
    Delete {
        /// The key.
        key: u64,
    },
    /// Compares and swaps: writes if the key has the expected value, otherwise reads it.
    Swap {
        /// The key.
        key: u64,
        /// The expected value.
        expected: u64,
        /// The new value.
        value: u64,
    },
    /// Writes two keys in one transaction.
    Both {
        /// The first.
        first: u64,
        /// The second.
        second: u64,
        /// The value of the first key; the second gets the next number.
        value: u64,
    },
    /// Reads a key at an old revision and writes it, in one transaction: if the revision is compacted, neither
    /// happens.
    Look {
        /// The key.
        key: u64,
        /// The revision to read.
        revision: i64,
        /// The new value.
        value: u64,
    },
    /// Compacts the history.
    Compact {
        /// The lowest revision that stays readable.
        revision: i64,
    },
    /// Grants a lease.
    Grant {
        /// Its ID.
        id: i64,
        /// Its time to live in seconds.
        ttl: i64,
    },
    /// Revokes a lease.
    Revoke {
        /// The lease.
        id: i64,
    },
    /// Deletes a range of keys.
    Sweep {
        /// The first.
        first: u64,
        /// The end, exclusive.
        end: u64,
    },
    /// Renews a lease: done by the leader alone, without the log.
    KeepAlive {
        /// The lease.
        id: i64,
    },
}

/// Keys from this one on are written and deleted, and never read.
pub const SCRAP_KEYS: u64 = 1000;

/// The store's key for a number.
#[must_use]
pub fn key_name(key: u64) -> Bytes {
    Bytes::from(format!("k{key}"))
}

fn value_name(value: u64) -> Bytes {
    Bytes::from(value.to_string())
}

fn number(text: &[u8]) -> Option<u64> {
    std::str::from_utf8(text).ok()?.parse().ok()
}

/// The number of a store's key.
#[must_use]
pub fn key_number(name: &[u8]) -> Option<u64> {
    number(name.strip_prefix(b"k")?)
}

/// How a request is served.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Way {
    /// As a command.
    Log,
    /// As a linearizable read.
    Fence,
}

impl Ask {
    /// How it is served.
    #[must_use]
    pub fn way(self) -> Way {
        match self {
            Ask::Get { .. } | Ask::KeepAlive { .. } => Way::Fence,
            _ => Way::Log,
        }
    }

    /// The store's operation; `None` for requests that do not go through the log.
    #[must_use]
    pub fn op(self) -> Option<Op> {
        let put =
            |key, value, lease| Put { key: key_name(key), value: value_name(value), lease, ..Put::default() };
        Some(match self {
            Ask::Get { .. } | Ask::KeepAlive { .. } => return None,
            Ask::Put { key, value, lease } => Op::Put(put(key, value, lease)),
            Ask::Delete { key } => {
                Op::DeleteRange(DeleteRange { key: key_name(key), ..DeleteRange::default() })
            }
            Ask::Swap { key, expected, value } => Op::Txn(Txn {
                compare: vec![Compare {
                    key: key_name(key),
                    range_end: Bytes::new(),
                    result: CompareResult::Equal,
                    target: CompareTarget::Value(value_name(expected)),
                }],
                success: vec![TxnOp::Put(put(key, value, 0))],
                failure: vec![TxnOp::Range(RangeRequest { key: key_name(key), ..RangeRequest::default() })],
            }),
            Ask::Both { first, second, value } => Op::Txn(Txn {
                compare: Vec::new(),
                success: vec![TxnOp::Put(put(first, value, 0)), TxnOp::Put(put(second, value + 1, 0))],
                failure: Vec::new(),
            }),
            Ask::Look { key, revision, value } => Op::Txn(Txn {
                compare: Vec::new(),
                success: vec![
                    TxnOp::Range(RangeRequest { key: key_name(key), revision, ..RangeRequest::default() }),
                    TxnOp::Put(put(key, value, 0)),
                ],
                failure: Vec::new(),
            }),
            Ask::Sweep { first, end } => Op::DeleteRange(DeleteRange {
                key: key_name(first),
                range_end: key_name(end),
                ..DeleteRange::default()
            }),
            Ask::Compact { revision } => Op::Compact { revision },
            Ask::Grant { id, ttl } => Op::LeaseGrant { id, ttl },
            Ask::Revoke { id } => Op::LeaseRevoke { id },
        })
    }

    /// The corresponding request for plain registers.
    #[must_use]
    pub fn as_register(self, value: u64) -> Ask {
        match self {
            Ask::Get { .. } | Ask::Delete { .. } => self,
            Ask::Put { key, value, .. } => Ask::Put { key, value, lease: 0 },
            Ask::Swap { key, .. } | Ask::Both { first: key, .. } | Ask::Look { key, .. } => {
                Ask::Put { key, value, lease: 0 }
            }
            Ask::Sweep { first: key, .. } => Ask::Delete { key },
            Ask::Compact { .. } | Ask::Grant { .. } | Ask::Revoke { .. } | Ask::KeepAlive { .. } => {
                Ask::Get { key: 0 }
            }
        }
    }

    /// The corresponding request without a total order. The checker finds the write that a read returned by its
    /// value, and a deletion has none. So only keys that are never read are deleted, on which the replicas must
    /// still converge.
    #[must_use]
    pub fn as_causal(self, value: u64) -> Ask {
        let scrap = |key| SCRAP_KEYS + key;
        match self {
            Ask::Get { .. } | Ask::Both { .. } | Ask::Compact { .. } => self,
            Ask::Put { key, value, .. } => Ask::Put { key, value, lease: 0 },
            Ask::Swap { key, .. } | Ask::Look { key, .. } => Ask::Put { key: scrap(key), value, lease: 0 },
            Ask::Delete { key } => Ask::Delete { key: scrap(key) },
            Ask::Grant { .. } | Ask::Sweep { .. } => Ask::Sweep { first: scrap(0), end: scrap(4) },
            Ask::Revoke { .. } | Ask::KeepAlive { .. } => Ask::Delete { key: scrap(0) },
        }
    }

    /// The payload of the command.
    #[must_use]
    pub fn payload(self) -> Bytes {
        self.op().map(|op| op.to_bytes()).unwrap_or_default()
    }
}

/// A key's value and metadata, as a client sees them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Pair {
    /// The value.
    pub value: u64,
    /// The revision that created it.
    pub create: i64,
    /// The revision that changed it last.
    pub modified: i64,
    /// How often it was put since its creation.
    pub version: i64,
    /// Its lease.
    pub lease: i64,
}

impl Pair {
    /// Decodes a pair of the store.
    #[must_use]
    pub fn parse(encoded: &[u8]) -> Option<(u64, Pair)> {
        let pair = KeyValue::parse(encoded)?;
        let KeyValue { create, modified, version, lease, .. } = pair;
        Some((key_number(pair.key)?, Pair { value: number(pair.value)?, create, modified, version, lease }))
    }
}

/// A reply of the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Said {
    /// The store's revision.
    pub revision: i64,
    /// The result.
    pub answer: Answer,
}

/// The result of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Answer {
    /// Success without a value.
    Done,
    /// The value of a key.
    Read(Option<Pair>),
    /// The number of deleted keys.
    Deleted(i64),
    /// The result of a swap: success, or the present value.
    Swapped(Result<(), Option<Pair>>),
    /// The store refused the request, and nothing changed.
    Error(OpError),
}

fn first_pair(range: &RangeReply) -> Option<Pair> {
    range.kvs.encoded().next().and_then(Pair::parse).map(|(_, pair)| pair)
}

impl From<Reply> for Said {
    fn from(reply: Reply) -> Said {
        let answer = match &reply.result {
            Err(error) => Answer::Error(*error),
            Ok(OpReply::DeleteRange(reply)) => Answer::Deleted(reply.deleted),
            Ok(OpReply::Txn(txn)) if !txn.succeeded => match txn.responses.first() {
                Some(TxnOpReply::Range(range)) => Answer::Swapped(Err(first_pair(range))),
                _ => Answer::Done,
            },
            Ok(OpReply::Txn(txn)) if txn.responses.len() == 1 => Answer::Swapped(Ok(())),
            Ok(_) => Answer::Done,
        };
        Said { revision: reply.revision, answer }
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

    fn expect(&mut self, commands: &[Command]) {
        self.store.expect(commands);
    }

    fn is_one_write(command: &Command) -> bool {
        Store::is_one_write(command)
    }

    fn apply(&mut self, at: Index, command: &Command, audience: Audience) -> Said {
        let reply = self.store.apply_command(at, command, audience);
        self.audit(at, command);
        // Replies are only computed for waiting clients.
        reply.into()
    }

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
        Ok(FrozenAudited { store, count: seen.len() as u64, chain: mix(self.chain, theirs.chain), seen })
    }

    fn freeze(&self) -> FrozenAudited {
        let seen = self.seen.clone().unwrap_or_default();
        FrozenAudited { store: self.store.freeze(), count: self.count, chain: self.chain, seen }
    }

    fn restore(&mut self, source: &SnapshotRef) -> io::Result<()> {
        let theirs = Contained::read(source)?;
        self.store.restore(&theirs.store)?;
        (self.count, self.chain) = (theirs.count, theirs.chain);
        if let Some(known) = &mut self.seen {
            *known = theirs.seen;
        }
        Ok(())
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
        let [count, chain, seen] = header[..] else { return Err(io::ErrorKind::UnexpectedEof.into()) };
        if seen > source.bytes / 16 {
            return Err(io::ErrorKind::InvalidData.into());
        }
        let seen = seen as usize;
        let header = (HEADER_NUMBERS as u64 + 2 * seen as u64) * 8;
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

/// Before the store's own snapshot: count, chain, and the number of command IDs that follow.
const HEADER_NUMBERS: usize = 3;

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
}

impl Frozen for FrozenAudited {
    fn write_to(self, out: &mut dyn io::Write) -> io::Result<()> {
        let header = [self.count, self.chain, self.seen.len() as u64];
        let names = self.seen.iter().flat_map(|id| [id.origin.0, id.number]);
        for number in header.into_iter().chain(names) {
            out.write_all(&number.to_le_bytes())?;
        }
        self.store.write_to(out)
    }
}
