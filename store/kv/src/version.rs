//! The record of one version, in memory and in snapshots; its size and its digest.
//!
//! A record: varint(stored length * 4 + kind), varint(sub revision), for kinds 1 and 3 one more
//! varint, CRC-32C of the whole pair, the stored pair. Everything needed of a superseded version is
//! in its first bytes.
//!
//! | kind | | one more varint | stored |
//! |---|---|---|---|
//! | 0, 2 | a put without and with a lease | | the whole pair |
//! | 1 | a tombstone | the main revision, which a put has in its pair | only the key, as in etcd |
//! | 3 | a *stub*: a put whose value is in a file | the value's length * 2 + has a lease | the pair without its value |

use std::ops::AddAssign;

use bytes::{BufMut, BytesMut};
use synod_values::Rev;

use crate::record::{KeyValue, TAG_VALUE, put_varint, take_slice, take_varint, varint_len};

/// A record, parsed as far as is cheap.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Record<'a> {
    /// The change's number within its write.
    pub(crate) sub: u32,
    /// A tombstone's main revision; 0 for a put, whose pair holds it.
    tombstone_main: i64,
    /// Whether it marks a deletion.
    pub(crate) tombstone: bool,
    /// Whether the pair has a lease.
    leased: bool,
    /// The CRC-32C of the whole pair. A stub's includes its value, so it verifies what a file or a
    /// peer supplies.
    crc: u32,
    /// The length of a stub's value; 0 for other records.
    stub_value_len: u32,
    /// The encoded pair, for a stub without its value.
    kv: &'a [u8],
}

/// The fields that are encoded before a pair. They mean the same as in [`Record`].
#[derive(Clone, Copy, Debug)]
pub(crate) struct Header {
    rev: Rev,
    tombstone: bool,
    leased: bool,
    crc: u32,
    stub_value_len: u32,
    /// The length of the stored pair.
    length: usize,
}

/// The kind of a stub, and the mask of the kind in a record's first varint.
const STUB: u64 = 3;
/// The bit of the kind that is set for tombstones and stubs: their header has one more varint.
const HAS_EXTRA: u64 = 1;

impl Header {
    /// The record's first varint: the length of the stored pair, and the kind.
    fn length_and_kind(&self) -> u64 {
        let kind = if self.stub_value_len > 0 {
            STUB
        } else {
            u64::from(self.leased) << 1 | u64::from(self.tombstone)
        };
        (self.length as u64) << 2 | kind
    }

    /// The number that tombstones and stubs have in addition.
    fn extra(&self) -> Option<u64> {
        match self.stub_value_len {
            0 => self.tombstone.then_some(self.rev.main as u64),
            stub_value_len => Some(u64::from(stub_value_len) << 1 | u64::from(self.leased)),
        }
    }

    /// The size of the whole record.
    pub(crate) fn record_len(&self) -> usize {
        let numbers = varint_len(self.length_and_kind())
            + varint_len(self.rev.sub.into())
            + self.extra().map_or(0, varint_len);
        numbers + CRC_BYTES + self.length
    }

    fn encode(&self, out: &mut impl BufMut) {
        put_varint(out, self.length_and_kind());
        put_varint(out, self.rev.sub.into());
        if let Some(extra) = self.extra() {
            put_varint(out, extra);
        }
        out.put_u32_le(self.crc);
    }

    /// The header for a pair that is stored whole. `write_record` computes the checksum.
    #[inline]
    pub(crate) fn of(rev: Rev, tombstone: bool, pair: &KeyValue<'_>) -> Header {
        Header {
            rev,
            tombstone,
            leased: pair.lease != 0,
            crc: 0,
            stub_value_len: 0,
            length: pair.encoded_len(),
        }
    }

    /// The header of a pair's stub, without its checksum.
    pub(crate) fn of_stub(rev: Rev, pair: &KeyValue<'_>) -> Header {
        let stub_value_len =
            u32::try_from(pair.value.len()).expect("a command is shorter than 4 GiB");
        Header { stub_value_len, ..Header::of(rev, false, &KeyValue { value: b"", ..*pair }) }
    }

    /// Appends the whole record; returns its size and digest.
    #[inline]
    pub(crate) fn write_record(&self, pair: &KeyValue<'_>, out: &mut Vec<u8>) -> Totals {
        // The checksum covers bytes that are written after it, so it is filled in at the end.
        self.encode(out);
        let start = out.len();
        let crc = if self.stub_value_len == 0 {
            pair.encode(out);
            crc32c::crc32c(&out[start..])
        } else {
            KeyValue { value: b"", ..*pair }.encode(out);
            checksum_with(&out[start..], pair.value)
        };
        out[start - CRC_BYTES..start].copy_from_slice(&crc.to_le_bytes());
        totals(self.rev, self.tombstone, crc, self.length + field_len(self.stub_value_len))
    }
}

/// The bytes that a value of this length adds to an encoded pair, with its tag and length. An empty
/// value is omitted.
#[inline]
fn field_len(length: u32) -> usize {
    if length == 0 { 0 } else { 1 + varint_len(length.into()) + length as usize }
}

/// Splits an encoded pair that lacks its value at the place where the value belongs.
fn split(bare: &[u8]) -> (&[u8], &[u8]) {
    let mut after = bare;
    KeyValue::parse_head(&mut after)
        .expect("the arena holds pairs that it encoded or checked itself");
    bare.split_at(bare.len() - after.len())
}

/// Computes the checksum that the encoded pair `bare` would have with `value`, without copying the
/// value.
fn checksum_with(bare: &[u8], value: &[u8]) -> u32 {
    let (before, after) = split(bare);
    // The value's tag, and its length in up to ten bytes.
    let mut field = [TAG_VALUE; 11];
    put_varint(&mut &mut field[1..], value.len() as u64);
    let field = &field[..=varint_len(value.len() as u64)];
    [before, field, value, after].into_iter().fold(0, crc32c::crc32c_append)
}

/// Reads only `mod_revision` of a put's encoded pair. No tag has to be checked: the key,
/// `create_revision` and `mod_revision` come first, and a put has all three.
#[inline]
fn mod_revision(pair: &[u8]) -> Option<u64> {
    let mut rest = &pair[1..];
    let _key = take_slice(&mut rest)?;
    rest = rest.get(1..)?;
    let _create_revision = take_varint(&mut rest)?;
    rest = rest.get(1..)?;
    take_varint(&mut rest)
}

const CRC_BYTES: usize = 4;

impl<'a> Record<'a> {
    /// Takes one record from the front of `bytes`, without checking its pair.
    // Always inlined: if the record is returned through memory, the loads that copy its fields
    // stall.
    #[inline(always)]
    pub(crate) fn parse(bytes: &mut &'a [u8]) -> Option<Record<'a>> {
        let length_and_kind = take_varint(bytes)?;
        let sub = u32::try_from(take_varint(bytes)?).ok()?;
        let extra = if length_and_kind & HAS_EXTRA != 0 { take_varint(bytes)? } else { 0 };
        let (crc, rest) = bytes.split_first_chunk::<CRC_BYTES>()?;
        let (kv, rest) = rest.split_at_checked(usize::try_from(length_and_kind >> 2).ok()?)?;
        *bytes = rest;
        let crc = u32::from_le_bytes(*crc);
        if length_and_kind & STUB == STUB {
            let stub_value_len =
                u32::try_from(extra >> 1).ok().filter(|stub_value_len| *stub_value_len > 0)?;
            return Some(Record {
                sub,
                tombstone_main: 0,
                tombstone: false,
                leased: extra & 1 != 0,
                crc,
                stub_value_len,
                kv,
            });
        }
        let tombstone = length_and_kind & 1 != 0;
        let leased = length_and_kind & 2 != 0;
        Some(Record {
            sub,
            tombstone_main: i64::try_from(extra).ok()?,
            tombstone,
            leased,
            crc,
            stub_value_len: 0,
            kv,
        })
    }

    /// The longest header. It has three varints of up to ten bytes, and the checksum.
    pub(crate) const HEADER_BYTES_MAX: usize = 30 + CRC_BYTES;

    /// The length of the record at the start of `bytes`, header included, if the whole header is
    /// there.
    pub(crate) fn length(bytes: &[u8]) -> Option<usize> {
        let mut rest = bytes;
        let length_and_kind = take_varint(&mut rest)?;
        take_varint(&mut rest)?;
        if length_and_kind & HAS_EXTRA != 0 {
            take_varint(&mut rest)?;
        }
        (bytes.len() - rest.len() + CRC_BYTES)
            .checked_add(usize::try_from(length_and_kind >> 2).ok()?)
    }

    /// Parses a record from a snapshot; `None` unless it is exactly what the arena would have
    /// written. The other methods may panic on a record that has not passed this check.
    pub(crate) fn parse_checked(mut bytes: &'a [u8]) -> Option<(Record<'a>, KeyValue<'a>)> {
        let length = bytes.len();
        let record = Record::parse(&mut bytes)?;
        if !bytes.is_empty() {
            return None;
        }
        let pair = KeyValue::parse(record.kv)?;
        // The arena steps from record to record by their computed lengths, so no varint may be
        // padded.
        let is_canonical = record.raw_len() == length && pair.encoded_len() == record.kv.len();
        if !is_canonical || !record.has_valid_fields(&pair) {
            return None;
        }
        // The checksum of a stub covers its value, so it is verified when that is read.
        let is_intact = match record.inline() {
            Some(encoded) => record.crc == crc32c::crc32c(encoded),
            None => pair.value.is_empty(),
        };
        is_intact.then_some((record, pair))
    }

    /// Whether a write could have produced this header together with `pair`. The first write has
    /// revision 2.
    fn has_valid_fields(&self, pair: &KeyValue<'_>) -> bool {
        if pair.key.is_empty() || self.leased != (pair.lease != 0) {
            return false;
        }
        if self.tombstone {
            let only_key = KeyValue { key: pair.key, ..KeyValue::default() };
            return self.tombstone_main > 1 && *pair == only_key;
        }
        pair.modified > 1 && pair.version > 0 && (1..=pair.modified).contains(&pair.create)
    }

    /// The lease of the pair; 0 for none.
    pub(crate) fn lease(&self) -> i64 {
        if self.leased { self.stored().lease } else { 0 }
    }

    /// The encoded pair, unless this is a stub.
    #[inline]
    pub(crate) fn inline(&self) -> Option<&'a [u8]> {
        (self.stub_value_len == 0).then_some(self.kv)
    }

    /// The length of the whole encoded pair.
    #[inline]
    pub(crate) fn pair_len(&self) -> usize {
        self.kv.len() + field_len(self.stub_value_len)
    }

    /// The CRC-32C of the whole encoded pair.
    pub(crate) fn crc(&self) -> u32 {
        self.crc
    }

    pub(crate) fn value_len(&self) -> usize {
        if self.stub_value_len > 0 {
            self.stub_value_len as usize
        } else {
            self.stored().value.len()
        }
    }

    /// Whether a stub's length and checksum fit this value.
    pub(crate) fn has_value(&self, value: &[u8]) -> bool {
        value.len() == self.stub_value_len as usize && checksum_with(self.kv, value) == self.crc
    }

    /// The checksum that a stub would have with this value.
    pub(crate) fn crc_with(&self, value: &[u8]) -> u32 {
        checksum_with(self.kv, value)
    }

    /// Appends what a stub's whole pair has before the bytes of its value.
    pub(crate) fn put_before_value(&self, out: &mut BytesMut) {
        out.put_slice(split(self.kv).0);
        out.put_u8(TAG_VALUE);
        put_varint(out, self.stub_value_len.into());
    }

    /// The bytes that follow the value in a stub's whole pair: its lease, if it has one.
    pub(crate) fn after_value(&self) -> &'a [u8] {
        split(self.kv).1
    }

    /// The stored pair: a stub's has an empty value.
    pub(crate) fn stored(&self) -> KeyValue<'a> {
        KeyValue::parse(self.kv).expect("the arena holds pairs that it encoded or checked itself")
    }

    /// The pair's key, revisions and version. The value and the lease are left empty, because
    /// reading on to the lease could miss the CPU's cache.
    pub(crate) fn numbers(&self) -> KeyValue<'a> {
        KeyValue::parse_head(&mut { self.kv })
            .expect("the arena holds pairs that it encoded or checked itself")
    }

    #[inline]
    pub(crate) fn key(&self) -> &'a [u8] {
        let mut rest = &self.kv[1..];
        take_slice(&mut rest).expect("the arena holds pairs that it encoded or checked itself")
    }

    /// The main revision of the write that created this version.
    pub(crate) fn main(&self) -> i64 {
        if self.tombstone {
            return self.tombstone_main;
        }
        mod_revision(self.kv).expect("the arena holds pairs that it encoded or checked itself")
            as i64
    }

    pub(crate) fn rev(&self) -> Rev {
        Rev { main: self.main(), sub: self.sub }
    }

    /// The header, for measuring or encoding it. A put's main revision is left 0, because only a
    /// tombstone's header stores it.
    fn header(&self) -> Header {
        let Record { sub, tombstone_main, tombstone, leased, crc, stub_value_len, kv } = *self;
        Header {
            rev: Rev { main: tombstone_main, sub },
            tombstone,
            leased,
            crc,
            stub_value_len,
            length: kv.len(),
        }
    }

    /// The header that the record would have with its value inline.
    fn whole_header(&self) -> Header {
        Header { stub_value_len: 0, length: self.pair_len(), ..self.header() }
    }

    /// The size of the record in its chunk.
    pub(crate) fn raw_len(&self) -> usize {
        self.header().record_len()
    }

    /// The bytes that the record would take with its value inline.
    pub(crate) fn whole_len(&self) -> usize {
        self.whole_header().record_len()
    }

    /// Appends the header that the record would have with its value inline.
    pub(crate) fn put_whole_header(&self, out: &mut BytesMut) {
        self.whole_header().encode(out);
    }

    /// The size and digest of this version. `main` must be its main revision, which most callers
    /// know already; finding it here would parse the pair again.
    pub(crate) fn totals_at(&self, main: i64) -> Totals {
        totals(Rev { main, sub: self.sub }, self.tombstone, self.crc, self.pair_len())
    }
}

/// The size and the digest of versions: of one, or the sum of all.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Totals {
    /// The bytes that the quota counts.
    pub(crate) size: u64,
    /// A wrapping sum, so that versions can be added and subtracted in any order.
    pub(crate) digest: u64,
}

impl AddAssign for Totals {
    #[inline]
    fn add_assign(&mut self, other: Totals) {
        self.size += other.size;
        self.digest = self.digest.wrapping_add(other.digest);
    }
}

/// Computes the size and the digest of one version, whose whole pair has `length` bytes. Members
/// compare digests and refuse writes by size, so neither formula may change between releases.
fn totals(rev: Rev, tombstone: bool, crc: u32, length: usize) -> Totals {
    let content = u64::from(crc) << 32 | length as u64;
    let digest = mix(mix(content ^ u64::from(tombstone))
        .wrapping_add(mix(rev.main as u64 ^ u64::from(rev.sub) << 40)));
    Totals { size: version_size(length), digest }
}

/// The size of a version whose pair has this length.
pub(crate) fn version_size(length: usize) -> u64 {
    length as u64 + VERSION_OVERHEAD_BYTES
}

/// The size of a key's tombstone.
pub(crate) fn tombstone_size(key: &[u8]) -> u64 {
    version_size(KeyValue { key, ..KeyValue::default() }.encoded_len())
}

/// The bytes that the quota counts for each version beyond its pair: roughly its header, its index
/// entry and the allocator's overhead.
const VERSION_OVERHEAD_BYTES: u64 = 32;

/// Scatters a number's bits (the finaliser of splitmix64).
pub(crate) fn mix(mut z: u64) -> u64 {
    z = z.wrapping_add(0x9e37_79b9_7f4a_7c15);
    z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    z ^ (z >> 31)
}
