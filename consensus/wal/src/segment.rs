//! The format of a log segment: one header, then batches, then zeros.
//!
//! A segment is a file that is preallocated to its full size (`capacity`), filled from the front
//! and never changed where it is filled. All numbers are little-endian; every sum is CRC-32C.
//!
//! ```text
//! header, 128 bytes                          batch
//!   0  magic "SYNODLOG"                        0  kind: 1 records, 2 checkpoint, 3 mark
//!   8  format version          u32             4  length of the body        u32
//!  12  flags: 1 = checkpoint   u32             8  first sequence            u64
//!  16  cluster                 u64            16  number of records         u32
//!  24  node                    u64            20  all-zero sectors          u32
//!  32  segment number          u64            24  sum of the body           u32
//!  40  first sequence          u64            28  reserved, zero            u32
//!  48  capacity                u64            32  sum of the above          u32
//!  56  snapshot index          u64            36  magic, no byte of it zero
//!  64  checkpoint: bytes       u64            40  body: (length u32, payload)*, applied u64 or nothing, one byte 0xED
//!  72  checkpoint: records     u64
//! 124  sum of the above        u32
//! ```
//!
//! A *batch* is the unit of one sync, and atomic. It is written only when the batch before it is
//! durable, so **a valid batch (or segment header) that begins with sequence `f` proves that every
//! record before `f` was on disk**. Its header's checksum covers the cluster, the node, the segment
//! and the offset in the file, so a misplaced batch is invalid.
//!
//! *Applied* is the last position that the state machine had applied when the batch was sealed.
//! Format version 2 added it; a body without it is version 1's.
//!
//! The count of sectors (512 bytes, aligned in the file) that were all zero when written, and a
//! last byte that is never zero, tell a torn write from corruption: see `could_be_torn`.

use std::ops::Range;

use synod_core::{Index, NodeId, mutant};

use crate::mutants::Mutant;

/// Identifies the files of one member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Identity {
    /// The cluster.
    pub cluster: u64,
    /// The member.
    pub node: NodeId,
}

/// The format that this program writes, and the newest that it reads.
pub const FORMAT_VERSION: u32 = 2;

/// The length of a segment's header.
pub(crate) const HEADER_BYTES: usize = 128;
/// The length of a batch's header.
pub(crate) const BATCH_HEADER_BYTES: usize = 40;
/// The length prefix of a record in a batch's body.
pub(crate) const RECORD_HEADER_BYTES: usize = 4;
/// The applied position after the last record of a batch.
const APPLIED_BYTES: usize = 8;
/// The largest number of bytes that sealing a batch appends after its records.
pub(crate) const TRAILER_BYTES_MAX: usize = APPLIED_BYTES + 1;
/// The last byte of every batch. It is not zero, so that a cut-off write is detected.
pub(crate) const BATCH_END: u8 = 0xed;
/// The unit that a disk writes atomically, except where a write was cut off.
pub(crate) const SECTOR_BYTES: usize = 512;

/// The size of a page. A mark, the empty batch that proves the previous batch durable, is written
/// at the next page boundary: a fault that destroys the last batch should not destroy its proof.
///
/// This is part of the format, so it does not follow the machine's page size, which may be 16 or
/// 64 KiB on arm64. Direct I/O needs only the alignment of the disk's blocks.
pub(crate) const PAGE_BYTES: usize = 4096;

/// The largest number of a segment or a record. No log gets that far, so a larger number is damage,
/// even with a valid checksum.
pub(crate) const NUMBER_MAX: u64 = 1 << 62;

const MAGIC: &[u8; 8] = b"SYNODLOG";
const BATCH_MAGIC: [u8; 4] = *b"BTCH";
const FLAG_CHECKPOINT: u32 = 1;

/// A segment's header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Header {
    pub(crate) identity: Identity,
    pub(crate) number: u64,
    /// The sequence number of its first record.
    pub(crate) first: u64,
    /// The length of the file while it is the last segment.
    pub(crate) capacity: u64,
    pub(crate) checkpoint: Option<Checkpoint>,
}

/// The checkpoint at the head of a segment, which replaces all earlier segments.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Checkpoint {
    /// The snapshot that its records apply to; 0 for none.
    pub(crate) snapshot: u64,
    /// The size of its batches, which follow the header directly.
    pub(crate) bytes: u64,
    /// The number of its records.
    pub(crate) records: u64,
}

/// Why a header is invalid.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum BadHeader {
    /// The checksum does not match, or the magic is missing.
    Corrupt(&'static str),
    /// A later version of this program wrote it.
    Newer(u32),
}

/// A batch's header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct BatchHeader {
    pub(crate) kind: Kind,
    pub(crate) records: RecordRange,
    pub(crate) body: Body,
}

/// Consecutive records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RecordRange {
    /// The sequence number of the first one.
    pub(crate) first: u64,
    pub(crate) count: u32,
}

impl RecordRange {
    /// The sequence number after the last one.
    pub(crate) fn next(self) -> u64 {
        self.first.saturating_add(u64::from(self.count))
    }
}

/// What a batch's header says of the bytes after it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Body {
    pub(crate) bytes: u32,
    /// The number of sectors in the whole batch that were all zero when written.
    pub(crate) zero_sectors: u32,
    pub(crate) sum: u32,
}

/// The kind of a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Records = 1,
    Checkpoint = 2,
    /// No records: proves that everything before it is durable.
    Mark = 3,
}

fn u32_at(bytes: &[u8], at: usize) -> u32 {
    u32::from_le_bytes(bytes[at..at + 4].try_into().expect("four bytes"))
}

fn u64_at(bytes: &[u8], at: usize) -> u64 {
    u64::from_le_bytes(bytes[at..at + 8].try_into().expect("eight bytes"))
}

impl Header {
    pub(crate) fn encode(&self) -> [u8; HEADER_BYTES] {
        let mut out = [0; HEADER_BYTES];
        let checkpoint =
            self.checkpoint.unwrap_or(Checkpoint { snapshot: 0, bytes: 0, records: 0 });
        let flags = if self.checkpoint.is_some() { FLAG_CHECKPOINT } else { 0 };
        out[..8].copy_from_slice(MAGIC);
        out[8..12].copy_from_slice(&FORMAT_VERSION.to_le_bytes());
        out[12..16].copy_from_slice(&flags.to_le_bytes());
        let numbers = [
            self.identity.cluster,
            self.identity.node.0,
            self.number,
            self.first,
            self.capacity,
            checkpoint.snapshot,
            checkpoint.bytes,
            checkpoint.records,
        ];
        for (i, number) in numbers.iter().enumerate() {
            out[16 + 8 * i..24 + 8 * i].copy_from_slice(&number.to_le_bytes());
        }
        let sum = crc32c::crc32c(&out[..HEADER_BYTES - 4]);
        out[HEADER_BYTES - 4..].copy_from_slice(&sum.to_le_bytes());
        out
    }

    /// Decodes a header. The magic, the version and the checksum have the same place in every
    /// format version, so a newer format can be told from damage.
    pub(crate) fn decode(bytes: &[u8; HEADER_BYTES]) -> Result<Header, BadHeader> {
        if bytes[..8] != *MAGIC {
            return Err(BadHeader::Corrupt("it does not begin like a log segment"));
        }
        if u32_at(bytes, HEADER_BYTES - 4) != crc32c::crc32c(&bytes[..HEADER_BYTES - 4]) {
            return Err(BadHeader::Corrupt("the header does not match its checksum"));
        }
        let version = u32_at(bytes, 8);
        if version > FORMAT_VERSION {
            return Err(BadHeader::Newer(version));
        }
        let number = |i: usize| u64_at(bytes, 16 + 8 * i);
        let checkpoint = Checkpoint { snapshot: number(5), bytes: number(6), records: number(7) };
        Ok(Header {
            identity: Identity { cluster: number(0), node: NodeId(number(1)) },
            number: number(2),
            first: number(3),
            capacity: number(4),
            checkpoint: (u32_at(bytes, 12) & FLAG_CHECKPOINT != 0).then_some(checkpoint),
        })
    }

    /// The initial value for the checksums of this segment's batch headers. It makes a batch of
    /// another segment or member invalid here.
    pub(crate) fn salt(&self) -> u32 {
        let mut salt = crc32c::crc32c(&self.identity.cluster.to_le_bytes());
        salt = crc32c::crc32c_append(salt, &self.identity.node.0.to_le_bytes());
        crc32c::crc32c_append(salt, &self.number.to_le_bytes())
    }

    /// Whether the log needs no earlier segment: this one has a checkpoint, or is the very first.
    pub(crate) fn begins_log(&self) -> bool {
        self.checkpoint.is_some() || self.number == 1
    }

    /// The snapshot that the segment's checkpoint names; zero for none.
    pub(crate) fn snapshot(&self) -> Index {
        Index(self.checkpoint.map_or(0, |checkpoint| checkpoint.snapshot))
    }

    /// The offset of the first batch that is not part of the checkpoint.
    pub(crate) fn batches_at(&self) -> u64 {
        let checkpoint_bytes = self.checkpoint.map_or(0, |checkpoint| checkpoint.bytes);
        checkpoint_bytes.saturating_add(HEADER_BYTES as u64)
    }
}

impl BatchHeader {
    fn encode(&self, salt: u32, offset: u64) -> [u8; BATCH_HEADER_BYTES] {
        let mut out = [0; BATCH_HEADER_BYTES];
        out[0] = self.kind as u8;
        out[4..8].copy_from_slice(&self.body.bytes.to_le_bytes());
        out[8..16].copy_from_slice(&self.records.first.to_le_bytes());
        out[16..20].copy_from_slice(&self.records.count.to_le_bytes());
        out[20..24].copy_from_slice(&self.body.zero_sectors.to_le_bytes());
        out[24..28].copy_from_slice(&self.body.sum.to_le_bytes());
        let sum = batch_header_sum(&out, salt, offset);
        out[32..36].copy_from_slice(&sum.to_le_bytes());
        out[36..40].copy_from_slice(&BATCH_MAGIC);
        out
    }

    /// Decodes the header at `offset` of a segment, if there is a valid one.
    pub(crate) fn decode(segment: &[u8], offset: usize, salt: u32) -> Option<BatchHeader> {
        let bytes = segment.get(offset..offset.checked_add(BATCH_HEADER_BYTES)?)?;
        Self::decode_at(bytes.try_into().ok()?, offset, salt)
    }

    /// Decodes a header, if it was sealed for `offset`.
    pub(crate) fn decode_at(
        bytes: &[u8; BATCH_HEADER_BYTES],
        offset: usize,
        salt: u32,
    ) -> Option<BatchHeader> {
        if !is_header_of(bytes, salt, offset) {
            return None;
        }
        let kind = match bytes[0] {
            1 => Kind::Records,
            2 => Kind::Checkpoint,
            3 => Kind::Mark,
            _ => return None,
        };
        let first = u64_at(bytes, 8);
        if first > NUMBER_MAX {
            return None;
        }
        Some(BatchHeader {
            kind,
            records: RecordRange { first, count: u32_at(bytes, 16) },
            body: Body {
                bytes: u32_at(bytes, 4),
                zero_sectors: u32_at(bytes, 20),
                sum: u32_at(bytes, 24),
            },
        })
    }

    /// The length of the whole batch.
    pub(crate) fn bytes(&self) -> usize {
        BATCH_HEADER_BYTES + self.body.bytes as usize
    }
}

/// The owner of the segment that begins with these bytes, if its header is intact.
#[must_use]
pub fn owner(start: &[u8]) -> Option<Identity> {
    Header::decode(start.first_chunk()?).ok().map(|header| header.identity)
}

/// Whether these bytes are a valid header, sealed for `offset`.
fn is_header_of(bytes: &[u8], salt: u32, offset: usize) -> bool {
    bytes[36..40] == BATCH_MAGIC
        && u32_at(bytes, 32) == batch_header_sum(bytes, salt, offset as u64)
}

fn batch_header_sum(header: &[u8], salt: u32, offset: u64) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c_append(salt, &offset.to_le_bytes()), &header[..32])
}

/// Turns a buffer (room for the header, then records with length prefixes) into a valid batch at
/// `offset`.
pub(crate) fn seal_batch(
    buffer: &mut bytes::BytesMut,
    kind: Kind,
    records: RecordRange,
    applied: Index,
    salt: u32,
    offset: u64,
) {
    if applied > Index::ZERO {
        buffer.extend_from_slice(&applied.0.to_le_bytes());
    }
    buffer.extend_from_slice(&[BATCH_END]);
    let body = &buffer[BATCH_HEADER_BYTES..];
    let mut header = BatchHeader {
        kind,
        records,
        body: Body {
            bytes: u32::try_from(body.len()).expect("bounded by BATCH_BYTES_MAX"),
            zero_sectors: 0,
            sum: crc32c::crc32c(body),
        },
    };
    // The count of zero sectors covers the header, and is stored in it. Storing the count cannot
    // change it, because the header's first and last bytes are never zero.
    buffer[..BATCH_HEADER_BYTES].copy_from_slice(&header.encode(salt, offset));
    header.body.zero_sectors = zero_sectors(buffer, offset);
    buffer[..BATCH_HEADER_BYTES].copy_from_slice(&header.encode(salt, offset));
}

/// The number of sectors touched by `bytes`, at `offset` of the file, in which `bytes` has only
/// zeros.
pub(crate) fn zero_sectors(bytes: &[u8], offset: u64) -> u32 {
    let mut count = 0;
    let mut rest = bytes;
    let mut room = SECTOR_BYTES - (offset % SECTOR_BYTES as u64) as usize;
    while !rest.is_empty() {
        let (sector, after) = rest.split_at(room.min(rest.len()));
        count += u32::from(is_zero(sector));
        rest = after;
        room = SECTOR_BYTES;
    }
    count
}

/// Whether all of `bytes` are zero.
pub(crate) fn is_zero(bytes: &[u8]) -> bool {
    // In chunks, so that the compiler can vectorise the check of a segment's long zero tail.
    bytes.chunks(256).all(|chunk| chunk.iter().fold(0, |all, byte| all | byte) == 0)
}

/// The end of the last byte that is not zero.
pub(crate) fn data_end(bytes: &[u8]) -> usize {
    let mut end = bytes.len();
    while end > 0 {
        let from = (end - 1) / 4096 * 4096;
        if !is_zero(&bytes[from..end]) {
            return from
                + bytes[from..end].iter().rposition(|byte| *byte != 0).map_or(0, |at| at + 1);
        }
        end = from;
    }
    0
}

/// Whether the invalid data at `offset`, with no later batch after it, can come from a write during
/// a power failure. Then it was never acknowledged. Otherwise it was whole once and is corrupted.
///
/// An unfinished write into zeros leaves zeros: either from some byte on (the write was cut off),
/// or in whole sectors (they were never written). So:
///
/// - With a valid header, something is missing if the batch's last byte is zero, or more of its
///   sectors are zero than its header counts; and nothing follows it, because nothing was written
///   there.
/// - Without one, a part of the header is missing: a sector that the header touches is zero from
///   the header's first byte (or the sector's) to the sector's end, or everything is zero from
///   within the header on. The zeros before a mark are no such part.
pub(crate) fn could_be_torn(segment: &[u8], offset: usize, salt: u32) -> bool {
    if let Some(header) = BatchHeader::decode(segment, offset, salt) {
        let Some(end) = offset.checked_add(header.bytes()).filter(|end| *end <= segment.len())
        else {
            // The log writes only into preallocated room, so no batch reaches beyond the file.
            return false;
        };
        let missing = segment[end - 1] == 0
            || zero_sectors(&segment[offset..end], offset as u64) > header.body.zero_sectors;
        return missing && is_zero(&segment[end..]);
    }
    let header_end = (offset + BATCH_HEADER_BYTES).min(segment.len());
    let is_cut_within_header = is_zero(&segment[header_end.saturating_sub(1).max(offset)..]);
    if is_cut_within_header {
        return true;
    }
    // The padding before a mark looks like a sector that was never written. If the mark and the
    // batch after it are both damaged, that acknowledged batch would be dropped as torn.
    let is_padding = precedes_damaged_mark(segment, offset, salt);
    mutant!(LogGapIsTorn => let is_padding = false);
    if is_padding {
        return false;
    }
    // The header lies in one or two sectors, and either may be missing.
    let mut from = offset;
    while from < header_end {
        let sector_end = ((from / SECTOR_BYTES + 1) * SECTOR_BYTES).min(segment.len());
        if is_zero(&segment[from..sector_end]) {
            return true;
        }
        from = sector_end;
    }
    false
}

/// Whether zeros lead to the next page, where an invalid header is followed by more than a mark.
/// That header lies in one sector and ends with its magic, so no unfinished write has left it.
fn precedes_damaged_mark(segment: &[u8], offset: usize, salt: u32) -> bool {
    let page = offset.next_multiple_of(PAGE_BYTES);
    let Some(rest) = segment.get(page + BATCH_HEADER_BYTES + TRAILER_BYTES_MAX..) else {
        return false;
    };
    let magic = &segment[page + BATCH_HEADER_BYTES - BATCH_MAGIC.len()..];
    let flipped_bits: u32 =
        BATCH_MAGIC.iter().zip(magic).map(|(right, found)| (right ^ found).count_ones()).sum();
    // The damage may have hit the magic itself.
    flipped_bits <= 1
        && is_zero(&segment[offset..page])
        && !is_zero(rest)
        && BatchHeader::decode(segment, page, salt).is_none()
}

/// The first valid batch header at or after `from`, at any offset, that `wanted` (offset, header)
/// accepts.
pub(crate) fn find_batch(
    segment: &[u8],
    from: usize,
    salt: u32,
    wanted: impl Fn(usize, &BatchHeader) -> bool,
) -> Option<(usize, BatchHeader)> {
    let magic_at = BATCH_HEADER_BYTES - BATCH_MAGIC.len();
    let mut at = from.checked_add(magic_at)?;
    while at + BATCH_MAGIC.len() <= segment.len() {
        // Skips the zero tail and most other bytes quickly.
        let skip = segment[at..].iter().position(|byte| *byte == BATCH_MAGIC[0])?;
        at += skip;
        if segment[at..].starts_with(&BATCH_MAGIC)
            && let Some(header) = BatchHeader::decode(segment, at - magic_at, salt)
            && wanted(at - magic_at, &header)
        {
            return Some((at - magic_at, header));
        }
        at += 1;
    }
    None
}

/// Finds the first batch header in `range` that was sealed for another place, a whole number of
/// sectors away. Returns its place and the intended one. Only a misdirected write leaves such a
/// header.
pub(crate) fn find_misplaced(
    segment: &[u8],
    range: Range<usize>,
    salt: u32,
) -> Option<(usize, usize)> {
    let magic_at = BATCH_HEADER_BYTES - BATCH_MAGIC.len();
    let windows = segment.get(range.clone())?.windows(BATCH_HEADER_BYTES).enumerate();
    // A candidate has a header's fixed bytes: the magic, a valid kind, and the reserved zeros.
    let candidates = windows.filter(|(_, bytes)| {
        bytes[magic_at..] == BATCH_MAGIC
            && matches!(bytes[..4], [1..=3, 0, 0, 0])
            && is_zero(&bytes[28..32])
    });
    // Each candidate costs one checksum per sector of the segment. Clients' data may look like a
    // header, so their number is bounded.
    candidates.take(64).find_map(|(at, bytes)| {
        let at = range.start + at;
        let places = (at % SECTOR_BYTES..segment.len()).step_by(SECTOR_BYTES);
        places
            .filter(|place| *place != at)
            .find(|place| is_header_of(bytes, salt, *place))
            .map(|place| (at, place))
    })
}

/// Whether a batch's body matches its checksum.
pub(crate) fn is_whole(body: &[u8], header: &BatchHeader) -> bool {
    mutant!(LogChecksNoSums => return body.last() == Some(&BATCH_END));
    body.last() == Some(&BATCH_END) && crc32c::crc32c(body) == header.body.sum
}

/// The body of the batch at `offset`, unchecked; `None` if the segment ends within it.
pub(crate) fn body<'a>(segment: &'a [u8], offset: usize, header: &BatchHeader) -> Option<&'a [u8]> {
    segment.get(offset + BATCH_HEADER_BYTES..offset.checked_add(header.bytes())?)
}

/// Splits a batch's body into its records, as slices, and the applied position (zero if the batch
/// has none). `None` if the lengths do not add up.
pub(crate) fn split_body(
    body: &bytes::Bytes,
    records: u32,
    out: &mut Vec<bytes::Bytes>,
) -> Option<Index> {
    let mut at = 0usize;
    let end = body.len().checked_sub(1)?;
    for _ in 0..records {
        let length = u32_at(body.get(at..at + RECORD_HEADER_BYTES)?, 0) as usize;
        let from = at + RECORD_HEADER_BYTES;
        at = from.checked_add(length).filter(|to| *to <= end)?;
        out.push(body.slice(from..at));
    }
    match end - at {
        0 => Some(Index::ZERO),
        APPLIED_BYTES => Some(Index(u64_at(body, at))).filter(|applied| applied.0 <= NUMBER_MAX),
        _ => None,
    }
}
