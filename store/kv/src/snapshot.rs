//! The encoding of the whole replicated state.
//!
//! The encoding is canonical: two replicas at the same position write the same bytes, even if one still has
//! compacted versions in memory. The records come first, in the order of the history, as they are in memory, so
//! that writing and reading them is copying. Then come the keys in order, each with the numbers of its records,
//! so that the index is built without a search. A CRC-32C ends it.
//!
//! ```text
//! magic 4 · format 1 · applied · revision · compacted + 1 · quota
//! alarms: count, (member, kind) · members: count, (node, attributes) · leases: count, (name, length, remaining)
//! records: count, (record as in the arena) · keys: count, (count, record numbers ascending) · CRC-32C of all before, 4
//! ```
//! A convergent store has format 2, with the marks of its last writes after the quota:
//! ```text
//! whose history · vector: count, (origin, deliveries, commands) · floor
//! keys' marks: count, (key, mark) · ranges' marks: count, (key, end, mark) · members' marks: count, (node, mark)
//! ```
//! A store that has applied exactly-once requests has format 3, with their table and its length after the
//! quota. A store that has ever had users has format 4: the same, with an empty table if there were no such
//! requests, and then users and roles, with their length. A mark is a clock and an origin. Numbers are varints;
//! the attributes carry their length. The input is not trusted: lengths and counts are bounded by the bytes
//! that are there, and every invariant of the store is checked. Format 5 is in [`linked`](crate::linked).
//!
//! (tidy: long because what is written and how it is read back stand side by side, and are read as one.)

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::Range;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use synod_core::wire::Reader;
use synod_core::{Frozen, Index, NodeId, SnapshotRef, Wire};
use synod_values::{Files, Table};

use crate::arena::{Accounts, Arena, At, Record, Rev};
use crate::auth::{Auth, AuthState};
use crate::holes::Copier;
use crate::kept::Kept;
use crate::lease::{Lease, Leases};
use crate::linked::TRAILER_BYTES;
use crate::marks::{Convergent, Mark, Swept};
use crate::mutants::Mutant;
use crate::mvcc::Mvcc;
use crate::once::Clients;
use crate::op::{Alarm, MemberAttributes};
use crate::op_wire::WireAttributes;
use crate::op_wire::{decode_alarm, encode_alarm};
use crate::record::put_varint;
use crate::slot::{Slot, Version};
use crate::view::View;

pub(crate) const MAGIC: &[u8; 4] = b"SYKV";

/// The format of a store with a total order.
const FORMAT: u8 = 1;

/// The format of a convergent store.
const FORMAT_CONVERGENT: u8 = 2;

/// The format of a store with a total order that has applied exactly-once requests: see `once`.
const FORMAT_WISHES: u8 = 3;

/// The form of a store with a total order that has users: see `auth`.
const FORMAT_AUTH: u8 = 4;

/// The format that names the files of long values, around one of the others.
pub(crate) const FORMAT_LINKED: u8 = 5;

/// The size of the write buffer.
const WRITE_BYTES: usize = 64 << 10;

/// The size of a read.
const READ_BYTES: usize = 256 << 10;

/// The CRC-32C at the end.
pub(crate) const CHECKSUM_BYTES: usize = 4;

/// The number of keys that are read ahead: see `read_keys`.
const KEYS_AHEAD: usize = 64;

/// The largest revision: beyond it, arithmetic on revisions could overflow.
pub(crate) const REVISION_MAX: i64 = i64::MAX / 4;

/// The longest varint.
const VARINT_BYTES_MAX: usize = 10;

/// The replicated state at one moment, to be written on another thread.
#[derive(Clone, Debug)]
pub struct FrozenStore {
    pub(crate) view: View,
    pub(crate) leases: Vec<(i64, i64, i64)>,
    pub(crate) alarms: BTreeSet<Alarm>,
    pub(crate) members: BTreeMap<u64, MemberAttributes>,
    pub(crate) quota: u64,
    pub(crate) applied: Index,
    pub(crate) clients: Clients,
    pub(crate) auth: Arc<Auth>,
    pub(crate) convergent: Option<Convergent>,
}

impl FrozenStore {
    /// The position of the last command that it contains.
    #[must_use]
    pub fn applied(&self) -> Index {
        self.applied
    }
}

/// A state that was read from a snapshot.
pub struct State {
    pub(crate) mvcc: Mvcc,
    pub(crate) leases: Leases,
    pub(crate) alarms: BTreeSet<Alarm>,
    pub(crate) members: BTreeMap<u64, MemberAttributes>,
    pub(crate) quota: u64,
    pub(crate) applied: Index,
    pub(crate) clients: Clients,
    pub(crate) auth: AuthState,
    /// Whether the snapshot holds many values that a linked one would only name.
    pub(crate) can_be_linked: bool,
    /// The length and the checksum of the snapshot.
    pub(crate) origin: (u64, u32),
    pub(crate) convergent: Option<Convergent>,
}

struct Writer<'a> {
    out: &'a mut dyn io::Write,
    buffer: BytesMut,
    crc: u32,
    /// The number of bytes before those in `buffer`.
    flushed: u64,
}

impl Writer<'_> {
    fn offset(&self) -> u64 {
        self.flushed + self.buffer.len() as u64
    }

    fn number(&mut self, value: u64) -> io::Result<()> {
        put_varint(&mut self.buffer, value);
        self.flush_if(WRITE_BYTES)
    }

    fn bytes(&mut self, bytes: &[u8]) -> io::Result<()> {
        if bytes.len() < WRITE_BYTES {
            self.buffer.extend_from_slice(bytes);
            return self.flush_if(WRITE_BYTES);
        }
        self.flush_if(1)?;
        self.crc = crc32c::crc32c_append(self.crc, bytes);
        self.flushed += bytes.len() as u64;
        self.out.write_all(bytes)
    }

    /// Bytes with their length.
    fn part(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.number(bytes.len() as u64)?;
        self.bytes(bytes)
    }

    fn flush_if(&mut self, at_least: usize) -> io::Result<()> {
        if self.buffer.len() < at_least {
            return Ok(());
        }
        self.crc = crc32c::crc32c_append(self.crc, &self.buffer);
        self.out.write_all(&self.buffer)?;
        self.flushed += self.buffer.len() as u64;
        self.buffer.clear();
        Ok(())
    }
}

impl Frozen for FrozenStore {
    fn write_to(self, out: &mut dyn io::Write) -> io::Result<()> {
        self.write(None, out)
    }

    fn save(self, at: Index, out: &mut dyn io::Write) -> io::Result<()> {
        self.write(self.view.arena.values.table_for(at), out)
    }
}

impl FrozenStore {
    /// Writes the state: with a table, without the values up to that revision.
    fn write(&self, linked: Option<(Table, Rev)>, out: &mut dyn io::Write) -> io::Result<()> {
        let mut to = Writer { out, buffer: BytesMut::new(), crc: 0, flushed: 0 };
        if let Some((table, _)) = &linked {
            to.bytes(MAGIC)?;
            to.bytes(&[FORMAT_LINKED])?;
            to.part(&table.0)?;
        }
        let start = to.offset();
        to.bytes(MAGIC)?;
        to.bytes(&[match &self.convergent {
            Some(_) => FORMAT_CONVERGENT,
            None if !self.auth.is_unused() => FORMAT_AUTH,
            None if self.clients.is_empty() => FORMAT,
            None => FORMAT_WISHES,
        }])?;
        to.number(self.applied.0)?;
        to.number(self.view.revision as u64)?;
        to.number((self.view.compacted + 1) as u64)?;
        to.number(self.quota)?;
        if let Some(convergent) = &self.convergent {
            convergent.write_to(&mut to)?;
        } else if !self.clients.is_empty() || !self.auth.is_unused() {
            to.part(&self.clients.to_bytes())?;
        }
        if self.convergent.is_none() && !self.auth.is_unused() {
            to.part(&self.auth.state().to_bytes())?;
        }
        to.number(self.alarms.len() as u64)?;
        for alarm in &self.alarms {
            encode_alarm(*alarm, &mut to.buffer);
        }
        to.number(self.members.len() as u64)?;
        for (node, attributes) in &self.members {
            let attributes = WireAttributes(attributes.clone()).to_bytes();
            to.number(*node)?;
            to.number(attributes.len() as u64)?;
            to.bytes(&attributes)?;
        }
        to.number(self.leases.len() as u64)?;
        for (id, ttl, remaining) in &self.leases {
            for number in [id, ttl, remaining] {
                to.number(*number as u64)?;
            }
        }
        let (records, left_out) = self.write_versions(&mut to, linked.as_ref().map(|(_, sealed)| *sealed))?;
        if linked.is_some() {
            let whole = to.offset() - start + left_out + CHECKSUM_BYTES as u64;
            to.bytes([records.start, records.end, whole].map(u64::to_le_bytes).as_flattened())?;
        }
        to.flush_if(0)?;
        let crc = to.crc.to_le_bytes();
        to.out.write_all(&crc)
    }

    /// Writes records and keys, with stubs up to `sealed`. Returns where the records are, and the bytes that stubs saved.
    fn write_versions(&self, to: &mut Writer<'_>, sealed: Option<Rev>) -> io::Result<(Range<u64>, u64)> {
        let view = self.view.completed();
        let View { arena, index, compacted, .. } = &*view;
        let holds = Mutant::SnapshotHoldsCompacted.is_on();
        // Each key that has versions left, with the number of its compacted ones.
        let keys = || {
            let slots = index.slots(index.first(), index.end());
            let slots = slots.map(|(_, slot)| (slot, if holds { 0 } else { slot.doomed(arena, *compacted) }));
            slots.filter(|(slot, doomed)| *doomed < slot.len())
        };
        let mut count = 0;
        let versions = keys().inspect(|_| count += 1).flat_map(|(slot, doomed)| slot.versions().skip(doomed));
        let kept = Kept::of(arena, versions);
        to.number(kept.count() as u64)?;
        let (start, mut left_out) = (to.offset(), 0);
        let mut copier = Copier::waiting(synod_values::Reader::passing());
        for (record, raw) in kept.records() {
            if record.inline().is_some() {
                to.bytes(raw)?;
            } else if Some(record.rev()) <= sealed {
                left_out += (record.whole_len() - raw.len()) as u64;
                to.bytes(raw)?;
            } else {
                arena.put_whole_record(&record, &mut copier, &mut to.buffer).map_err(io::Error::other)?;
                to.flush_if(WRITE_BYTES)?;
            }
        }
        let records = start..to.offset();
        to.number(count)?;
        for (slot, doomed) in keys() {
            to.number((slot.len() - doomed) as u64)?;
            slot.versions().skip(doomed).try_for_each(|at| to.number(kept.number(at) as u64))?;
        }
        Ok((records, left_out))
    }
}

impl Convergent {
    fn write_to(&self, to: &mut Writer<'_>) -> io::Result<()> {
        let mark = |to: &mut Writer<'_>, mark: &Mark| {
            to.number(mark.clock)?;
            to.number(mark.origin.0)
        };
        to.number(self.node.0)?;
        to.number(self.vector.iter().count() as u64)?;
        for (origin, deliveries) in self.vector.iter() {
            for number in [origin.0, deliveries, self.commands.get(origin)] {
                to.number(number)?;
            }
        }
        to.number(self.floor)?;
        let mut keys: Vec<_> = self.keys.iter().collect();
        keys.sort_unstable();
        to.number(keys.len() as u64)?;
        for (key, known) in keys {
            to.number(key.len() as u64)?;
            to.bytes(key)?;
            mark(to, known)?;
        }
        to.number(self.ranges.len() as u64)?;
        for range in &self.ranges {
            for bytes in [&range.key, &range.range_end] {
                to.number(bytes.len() as u64)?;
                to.bytes(bytes)?;
            }
            mark(to, &range.mark)?;
        }
        to.number(self.members.len() as u64)?;
        for (node, known) in &self.members {
            to.number(*node)?;
            mark(to, known)?;
        }
        Ok(())
    }

    fn read(from: &mut Source<'_>) -> io::Result<Convergent> {
        fn mark(from: &mut Source<'_>) -> io::Result<Mark> {
            let clock = from.number("a mark's clock")?;
            Ok(Mark { clock, origin: NodeId(from.number("a mark's origin")?) })
        }
        fn bytes(from: &mut Source<'_>) -> io::Result<Bytes> {
            let length = from.count("a mark's key")?;
            Ok(Bytes::copy_from_slice(from.take(length)?))
        }
        let mut convergent = Convergent::new(NodeId(from.number("whose history it is")?));
        for _ in 0..from.count("origins")? {
            let origin = NodeId(from.number("origin")?);
            convergent.vector.raise(origin, from.number("deliveries")?);
            convergent.commands.raise(origin, from.number("commands")?);
        }
        convergent.floor = from.number("floor")?;
        for _ in 0..from.count("keys' marks")? {
            let key = bytes(from)?;
            let mark = mark(from)?;
            convergent.note(key, mark);
        }
        for _ in 0..from.count("ranges' marks")? {
            let (key, range_end) = (bytes(from)?, bytes(from)?);
            let mark = mark(from)?;
            convergent.ranges.push(Swept { key, range_end, mark });
        }
        for _ in 0..from.count("members' marks")? {
            let node = from.number("member")?;
            convergent.members.insert(node, mark(from)?);
        }
        Ok(convergent)
    }
}

pub(crate) fn bad(what: &'static str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("snapshot: {what}"))
}

/// Reads a snapshot from front to back, up to its checksum.
struct Source<'a> {
    snapshot: &'a SnapshotRef,
    /// The number of bytes read into the buffer so far, and their checksum.
    fetched: u64,
    crc: u32,
    /// The unread bytes begin at `next`.
    buffer: Vec<u8>,
    next: usize,
}

impl Source<'_> {
    fn here(&self) -> &[u8] {
        &self.buffer[self.next..]
    }

    fn unfetched(&self) -> u64 {
        self.snapshot.bytes - CHECKSUM_BYTES as u64 - self.fetched
    }

    /// The number of unread bytes before the checksum.
    fn remaining(&self) -> u64 {
        self.unfetched() + self.here().len() as u64
    }

    /// Makes at least `wanted` bytes available, or all that are left.
    fn fill(&mut self, wanted: usize) -> io::Result<()> {
        while self.here().len() < wanted && self.unfetched() > 0 {
            self.buffer.drain(..self.next);
            self.next = 0;
            // Allocates only as bytes are really read, independent of the claimed length.
            let old = self.buffer.len();
            let more = READ_BYTES.max(old).min(usize::try_from(self.unfetched()).unwrap_or(usize::MAX));
            self.buffer.resize(old + more, 0);
            self.snapshot.source.read_at(self.fetched, &mut self.buffer[old..])?;
            self.crc = crc32c::crc32c_append(self.crc, &self.buffer[old..]);
            self.fetched += more as u64;
        }
        Ok(())
    }

    fn take(&mut self, length: usize) -> io::Result<&[u8]> {
        if self.here().len() < length {
            if length as u64 > self.remaining() {
                return Err(bad("it is truncated"));
            }
            self.fill(length)?;
        }
        self.next += length;
        Ok(&self.buffer[self.next - length..self.next])
    }

    fn number(&mut self, what: &'static str) -> io::Result<u64> {
        if self.here().len() < VARINT_BYTES_MAX {
            self.fill(VARINT_BYTES_MAX)?;
        }
        let mut rest = self.here();
        let number = crate::record::take_varint(&mut rest).ok_or_else(|| bad(what))?;
        self.next = self.buffer.len() - rest.len();
        Ok(number)
    }

    fn signed(&mut self, what: &'static str) -> io::Result<i64> {
        self.number(what).map(|number| number as i64)
    }

    /// The magic and the format.
    fn format(&mut self) -> io::Result<u8> {
        if self.take(MAGIC.len())? != MAGIC {
            return Err(bad("not a store snapshot"));
        }
        Ok(self.take(1)?[0])
    }

    /// A whole record.
    fn record(&mut self) -> io::Result<&[u8]> {
        if self.here().len() < Record::HEADER_BYTES_MAX {
            self.fill(Record::HEADER_BYTES_MAX)?;
        }
        let length = Record::length(self.here()).ok_or_else(|| bad("a record without a length"))?;
        self.take(length)
    }

    /// Bytes with their length.
    fn part(&mut self, what: &'static str) -> io::Result<Bytes> {
        let length = self.count(what)?;
        self.take(length).map(Bytes::copy_from_slice)
    }

    /// A count of elements that take at least one byte each.
    fn count(&mut self, what: &'static str) -> io::Result<usize> {
        let count = self.number(what)?;
        if count > self.remaining() { Err(bad(what)) } else { usize::try_from(count).map_err(|_| bad(what)) }
    }
}

impl State {
    /// Reads a whole snapshot. Long values go to `files`, where those of a linked snapshot are already.
    ///
    /// # Errors
    /// If it cannot be read, or was not written by a store: every field is checked.
    pub fn read(snapshot: &SnapshotRef, files: Option<&Arc<Files>>) -> io::Result<State> {
        if snapshot.bytes < (MAGIC.len() + 1 + CHECKSUM_BYTES) as u64 {
            return Err(bad("too short"));
        }
        let mut from = Source { snapshot, fetched: 0, crc: 0, buffer: Vec::new(), next: 0 };
        let (mut format, mut arena, mut sealed) = (from.format()?, Arena::new(files.cloned()), None);
        if format == FORMAT_LINKED {
            let files = files.ok_or_else(|| bad("its values are in the files of another member"))?;
            let (values, last) = Table(from.part("its table")?).open(files)?;
            (format, arena.values, sealed) = (from.format()?, values, Some(last));
        }
        if ![FORMAT, FORMAT_CONVERGENT, FORMAT_WISHES, FORMAT_AUTH].contains(&format) {
            return Err(bad("written in a format that this version does not know"));
        }
        let applied = Index(from.number("applied position")?);
        let revision = from.signed("revision")?;
        let compacted = from.signed("compacted revision")?.wrapping_sub(1);
        if !(1..=REVISION_MAX).contains(&revision) || compacted < -1 || compacted > revision {
            return Err(bad("impossible revisions"));
        }
        let quota = from.number("quota")?;
        let convergent = if format == FORMAT_CONVERGENT { Some(Convergent::read(&mut from)?) } else { None };
        let mut clients = Clients::default();
        if [FORMAT_WISHES, FORMAT_AUTH].contains(&format) {
            clients = Clients::decode_all(from.part("clients")?).map_err(|_| bad("clients"))?;
            if clients.is_empty() && format == FORMAT_WISHES {
                return Err(bad("the client table is missing"));
            }
        }
        let mut auth = AuthState::default();
        if format == FORMAT_AUTH {
            auth = AuthState::decode_all(from.part("users")?).map_err(|_| bad("users"))?;
        }
        let mut alarms = BTreeSet::new();
        for _ in 0..from.count("alarms")? {
            let mut bytes = BytesMut::new();
            put_varint(&mut bytes, from.number("alarm")?);
            bytes.extend_from_slice(from.take(1)?);
            alarms.insert(decode_alarm(&mut Reader::new(bytes.freeze())).map_err(|_| bad("alarm"))?);
        }
        let mut members = BTreeMap::new();
        for _ in 0..from.count("members")? {
            let node = from.number("member")?;
            let length = from.count("member attributes")?;
            let attributes = WireAttributes::decode_all(Bytes::copy_from_slice(from.take(length)?));
            let attributes = attributes.map_err(|_| bad("member attributes"))?;
            members.insert(node, attributes.0);
        }
        let mut leases = Leases::default();
        for _ in 0..from.count("leases")? {
            let id = from.signed("lease")?;
            if id == 0 || leases.get(id).is_some() {
                return Err(bad("a lease with a missing or duplicate ID"));
            }
            let (ttl, remaining) = (from.signed("lease length")?, from.signed("lease remaining")?);
            leases.insert(id, Lease { ttl, remaining, ..Lease::default() });
        }
        let mut view = View { arena, revision, compacted, ..View::empty() };
        let (mut found, sum) = read_records(&mut from, &mut view, sealed)?;
        if Mutant::RevisionOfPairs.is_on() {
            let pairs = view.arena.history(0).filter(|(_, record)| !record.tombstone);
            view.revision = pairs.map(|(_, record)| record.main()).max().unwrap_or(1);
        }
        read_keys(&mut from, &mut view, &mut found, &mut leases)?;
        drop(found);
        from.take(if sealed.is_some() { TRAILER_BYTES } else { 0 })?;
        if from.remaining() > 0 {
            return Err(bad("trailing bytes"));
        }
        let mut crc = [0; CHECKSUM_BYTES];
        snapshot.source.read_at(snapshot.bytes - CHECKSUM_BYTES as u64, &mut crc)?;
        if u32::from_le_bytes(crc) != from.crc {
            return Err(bad("the checksum differs"));
        }
        let can_be_linked =
            sealed.is_none() && view.arena.values.has_runs() && files.is_some_and(|it| it.are_linked());
        let (mvcc, origin) = (Mvcc::of(view, sum), (snapshot.bytes, from.crc));
        Ok(State {
            mvcc,
            leases,
            alarms,
            members,
            quota,
            applied,
            clients,
            auth,
            can_be_linked,
            origin,
            convergent,
        })
    }

    /// Whether it was read from the same bytes as this snapshot has.
    #[must_use]
    pub fn is_of(&self, snapshot: &SnapshotRef) -> bool {
        let (bytes, crc) = self.origin;
        let is_same = |found: Bytes| found[..] == crc.to_le_bytes();
        bytes == snapshot.bytes
            && snapshot.read(bytes - CHECKSUM_BYTES as u64, CHECKSUM_BYTES).is_ok_and(is_same)
    }
}

/// A record from a snapshot: its reference, and the fields that its key needs.
struct SnapshotRecord {
    at: At,
    state: u8,
}

/// Its pair has a lease.
const LEASED: u8 = 1;
/// A key refers to it.
const TAKEN: u8 = 2;

/// Reads the records into the arena, and sums up their sizes and digests. The files have the values up to `sealed`.
fn read_records(
    from: &mut Source<'_>,
    view: &mut View,
    sealed: Option<Rev>,
) -> io::Result<(Vec<SnapshotRecord>, Accounts)> {
    let mut found = Vec::new();
    let mut sum = Accounts::default();
    let mut last = Rev::default();
    for _ in 0..from.count("records")? {
        let raw = from.record()?;
        let (record, pair) = Record::parse_checked(raw).ok_or_else(|| bad("an invalid record"))?;
        let main = if record.tombstone { record.main() } else { pair.modified };
        let rev = Rev { main, sub: record.sub };
        if rev.main > view.revision || rev <= last {
            return Err(bad("a record out of order"));
        }
        last = rev;
        let accounts = record.accounts_at(main);
        sum.size += accounts.size;
        sum.digest = sum.digest.wrapping_add(accounts.digest);
        let state = if pair.lease != 0 { LEASED } else { 0 };
        let at = match Some(rev) > sealed {
            true if record.inline().is_none() => return Err(bad("a record without its value")),
            true if view.arena.values.takes(pair.value.len()) => view.arena.append(rev, false, &pair).0,
            _ => view.arena.append_raw(rev, record.tombstone, raw),
        };
        found.push(SnapshotRecord { at, state });
    }
    Ok((found, sum))
}

/// Reads the keys into the index, and attaches them to their leases.
///
/// The records of neighbouring keys are scattered in memory. So the numbers of some keys are read ahead and
/// their records prefetched together, which makes the cache misses overlap.
fn read_keys(
    from: &mut Source<'_>,
    view: &mut View,
    found: &mut [SnapshotRecord],
    leases: &mut Leases,
) -> io::Result<()> {
    let keys = from.count("keys")?;
    let mut left = found.len();
    let View { arena, index, compacted, .. } = view;
    let mut previous: Option<&[u8]> = None;
    let mut numbers: Vec<usize> = Vec::new();
    let mut counts: Vec<usize> = Vec::new();
    let mut read = 0;
    while read < keys {
        numbers.clear();
        counts.clear();
        for _ in 0..KEYS_AHEAD.min(keys - read) {
            let versions = from.count("versions of a key")?;
            if versions == 0 || versions > left {
                return Err(bad("more versions than records"));
            }
            left -= versions;
            counts.push(versions);
            for _ in 0..versions {
                let number = usize::try_from(from.number("number of a record")?).unwrap_or(usize::MAX);
                let it = found.get_mut(number).filter(|it| it.state & TAKEN == 0);
                it.ok_or_else(|| bad("a missing or duplicate record"))?.state |= TAKEN;
                numbers.push(number);
            }
        }
        arena.touch(numbers.iter().map(|number| found[*number].at));
        let mut rest = &numbers[..];
        for count in &counts {
            let (versions, others) = rest.split_at(*count);
            rest = others;
            let (slot, head, is_leased) =
                read_slot(arena, *compacted, versions.iter().map(|number| &found[*number]))?;
            let key = head.key();
            if previous.is_some_and(|previous| previous >= key) {
                return Err(bad("keys out of order"));
            }
            previous = Some(key);
            index.append(arena, key, head.main(), slot);
            if is_leased {
                leases.attach(&head);
            }
        }
        read += counts.len();
    }
    if left > 0 { Err(bad("records without a key")) } else { Ok(()) }
}

/// The slot of a key with these versions, oldest first; its newest record, and whether that has a lease.
fn read_slot<'a, 'b>(
    arena: &'a Arena,
    compacted: i64,
    versions: impl ExactSizeIterator<Item = &'b SnapshotRecord>,
) -> io::Result<(Slot, Record<'a>, bool)> {
    let mut older: Vec<Version> = Vec::with_capacity(versions.len() - 1);
    let mut head: Option<(&SnapshotRecord, Record<'_>)> = None;
    for it in versions {
        let record = arena.record(it.at);
        if let Some((before, earlier)) = head {
            if earlier.key() != record.key() || earlier.rev() >= record.rev() {
                return Err(bad("inconsistent versions"));
            }
            older.push(Version { main: earlier.main(), at: before.at });
        }
        head = Some((it, record));
    }
    let Some((head, record)) = head else { return Err(bad("a key without versions")) };
    let slot = Slot { head: head.at, older: (!older.is_empty()).then(|| Arc::new(older)) };
    if slot.doomed(arena, compacted) > 0 {
        return Err(bad("versions that were compacted"));
    }
    Ok((slot, record, head.state & LEASED != 0))
}
