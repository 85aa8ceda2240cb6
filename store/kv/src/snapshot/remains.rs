//! Finds the header and the records in a snapshot that may be damaged anywhere. A record carries
//! its own checksum, so reading continues with the next intact one.

use std::ops::RangeInclusive;

use bytes::Bytes;
use synod_core::{Index, SnapshotRef};

use super::read::SnapshotHeader;
use super::stream::SnapshotReader;
use super::{
    CHECKSUM_BYTES, FORMAT, FORMAT_AUTH, FORMAT_CLIENTS, FORMAT_LINEAGE, FORMAT_QUOTAS, MAGIC,
    REVISION_MAX,
};
use crate::arena::{Record, Rev};

/// What is left of a snapshot.
///
/// Invariant: the revisions of `records` ascend.
pub(crate) struct Remains<'a> {
    /// `None` if the header is damaged: users, roles and leases are lost then.
    pub(crate) header: Option<SnapshotHeader>,
    /// The readable records, each with its encoded bytes.
    pub(crate) records: Vec<(Record<'a>, &'a [u8])>,
    /// The revisions among which records are lost; the last range may end at `i64::MAX`.
    pub(crate) gaps: Vec<RangeInclusive<i64>>,
}

/// Bytes that parse as a record.
struct Candidate<'a> {
    offset: usize,
    record: Record<'a>,
    raw: &'a [u8],
}

/// Finds everything that looks like a record. After damage, it tries each following offset.
fn candidates(bytes: &[u8]) -> impl Iterator<Item = Candidate<'_>> {
    let mut next = 0;
    std::iter::from_fn(move || {
        let found = (next..bytes.len()).find_map(|offset| candidate_at(bytes, offset))?;
        next = found.offset + found.raw.len();
        Some(found)
    })
}

fn candidate_at(bytes: &[u8], offset: usize) -> Option<Candidate<'_>> {
    let rest = &bytes[offset..];
    let raw = rest.get(..Record::length(rest)?)?;
    let (record, _) = Record::parse_checked(raw)?;
    Some(Candidate { offset, record, raw })
}

/// Everything before the first record.
struct Preamble {
    header: SnapshotHeader,
    record_count: usize,
    records_offset: usize,
}

/// Finds the header by its magic. A linked snapshot's table, which comes first, is not needed and
/// may be damaged. `None` if the header is damaged, or has the format of a convergent store.
fn find_preamble(bytes: &Bytes) -> Option<Preamble> {
    let is_start = |window: &[u8]| {
        matches!(
            window.strip_prefix(MAGIC),
            Some([FORMAT | FORMAT_CLIENTS | FORMAT_AUTH | FORMAT_LINEAGE | FORMAT_QUOTAS])
        )
    };
    let start = bytes.windows(MAGIC.len() + 1).position(is_start)?;
    // A magic that comes after a record is a part of some client's value.
    if candidates(&bytes[..start]).next().is_some() {
        return None;
    }
    let snapshot = SnapshotRef::in_memory(Index::ZERO, bytes.slice(start..));
    let mut from = SnapshotReader::new(&snapshot);
    let format = from.format().ok()?;
    let header = SnapshotHeader::read(&mut from, format).ok()?;
    let record_count = usize::try_from(from.number("records").ok()?).ok()?;
    let records_offset = bytes.len() - CHECKSUM_BYTES - from.remaining() as usize;
    Some(Preamble { header, record_count, records_offset })
}

impl<'a> Remains<'a> {
    /// Collects what is readable of a snapshot, and the revisions between which bytes had to be
    /// skipped.
    pub(crate) fn of(bytes: &'a Bytes) -> Remains<'a> {
        let preamble = find_preamble(bytes);
        let count = preamble.as_ref().map(|preamble| preamble.record_count);
        let start = preamble.as_ref().map_or(0, |preamble| preamble.records_offset);
        let header = preamble.map(|preamble| preamble.header);
        let mut remains = Remains { header, records: Vec::new(), gaps: Vec::new() };

        let mut found = candidates(&bytes[start..]).peekable();
        // The revision and the end offset of the last record that was accepted.
        let mut last = Rev::default();
        let mut end = 0;
        while let Some(Candidate { offset, record, raw }) = found.next() {
            let rev = record.rev();
            // No checksum has verified the revision of a stub or a tombstone. If damage has raised
            // it, accepting the record would put all later ones out of order.
            let next_rev = found.peek().map(|next| next.record.rev());
            let is_outlier = next_rev.is_some_and(|next| last < next && next <= rev);
            if rev <= last || rev.main > REVISION_MAX || is_outlier {
                continue;
            }
            if offset > end {
                remains.gaps.push(last.main..=rev.main);
            }
            remains.records.push((record, raw));
            last = rev;
            end = offset + raw.len();
        }
        // Each gap explains at least one lost record. If more are missing, they may be the last
        // ones.
        if count.is_none_or(|count| count > remains.records.len() + remains.gaps.len()) {
            let revision = remains.header.as_ref().map_or(i64::MAX, |header| header.revision);
            remains.gaps.push(last.main..=revision.max(last.main));
        }
        remains
    }
}
