//! Finds the head and the records in a snapshot that may be damaged anywhere. A record carries its
//! own checksum, so reading continues with the next intact one.

use std::ops::RangeInclusive;

use bytes::Bytes;
use synod_core::{Index, SnapshotRef};

use super::read::Head;
use super::stream::Source;
use super::{
    CHECKSUM_BYTES, FORMAT, FORMAT_AUTH, FORMAT_LINEAGE, FORMAT_QUOTAS, FORMAT_WISHES, MAGIC,
    REVISION_MAX,
};
use crate::arena::{Record, Rev};

/// What is left of a snapshot.
///
/// Invariant: the revisions of `records` ascend.
pub(crate) struct Remains<'a> {
    pub(crate) head: Option<Head>,
    /// Each with its bytes.
    pub(crate) records: Vec<(Record<'a>, &'a [u8])>,
    /// The revisions among which records are lost; the last range may end at `i64::MAX`.
    pub(crate) gaps: Vec<RangeInclusive<i64>>,
}

/// The offset, the content and the bytes of all that look like records.
fn records(bytes: &[u8]) -> impl Iterator<Item = (usize, Record<'_>, &[u8])> {
    let mut next = 0;
    std::iter::from_fn(move || {
        let (at, record, raw) = (next..bytes.len()).find_map(|at| {
            let raw = bytes[at..].get(..Record::length(&bytes[at..])?)?;
            Some((at, Record::parse_checked(raw)?.0, raw))
        })?;
        next = at + raw.len();
        Some((at, record, raw))
    })
}

/// The head, the number of records, and their offset. A linked snapshot's table, which comes first,
/// is not needed.
fn head(bytes: &Bytes) -> Option<(Head, usize, usize)> {
    let is_start = |it: &[u8]| {
        matches!(
            it.strip_prefix(MAGIC),
            Some([FORMAT | FORMAT_WISHES | FORMAT_AUTH | FORMAT_LINEAGE | FORMAT_QUOTAS])
        )
    };
    let start = bytes.windows(MAGIC.len() + 1).position(is_start)?;
    // Otherwise it is a part of some value.
    records(&bytes[..start]).next().is_none().then_some(())?;
    let snapshot = SnapshotRef::in_memory(Index::ZERO, bytes.slice(start..));
    let mut from = Source::new(&snapshot);
    let head = from.format().and_then(|format| Head::read(&mut from, format)).ok()?;
    let count = usize::try_from(from.number("records").ok()?).ok()?;
    Some((head, count, bytes.len() - CHECKSUM_BYTES - from.remaining() as usize))
}

impl<'a> Remains<'a> {
    pub(crate) fn of(bytes: &'a Bytes) -> Remains<'a> {
        let (head, count, start) =
            head(bytes).map_or((None, None, 0), |it| (Some(it.0), Some(it.1), it.2));
        let mut remains = Remains { head, records: Vec::new(), gaps: Vec::new() };
        let (mut found, mut last, mut end) =
            (records(&bytes[start..]).peekable(), Rev::default(), 0);
        while let Some((at, record, raw)) = found.next() {
            let rev = record.rev();
            // The revision of a stub or a tombstone is not checked yet. One that is too high must
            // not hide the rest.
            let is_outlier =
                found.peek().is_some_and(|(_, next, _)| last < next.rev() && next.rev() <= rev);
            if rev <= last || rev.main > REVISION_MAX || is_outlier {
                continue;
            }
            remains.gaps.extend((at > end).then_some(last.main..=rev.main));
            remains.records.push((record, raw));
            (last, end) = (rev, at + raw.len());
        }
        // Each gap explains at least one lost record.
        if count.is_none_or(|count| count > remains.records.len() + remains.gaps.len()) {
            let revision = remains.head.as_ref().map_or(i64::MAX, |head| head.revision);
            remains.gaps.push(last.main..=revision.max(last.main));
        }
        remains
    }
}
