//! Reads what is left of a damaged log, for a repair from peers or a salvage. Nothing on the disk
//! is changed.
//!
//! A batch's checksum covers its member, segment and offset, so every valid batch is taken,
//! whatever surrounds it. The *note* is the content of the file `outline`: where the log ended at
//! some sync, and an [outline](crate::note) that stands in for the records up to there. The result
//! is *complete* if the end of the log is certain, and every record up to there is either outlined
//! or readable.
//!
//! A wrong "complete" loses data. Suppose that the member has acknowledged entry 9, and the end of
//! its log is destroyed. If it believed that its log ends with entry 8, it could vote for a leader
//! that lacks the committed entry 9. With an incomplete log, it first asks its peers what it may
//! have acknowledged.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use synod_core::repair::{Condition, Salvage};
use synod_core::{Index, mutant};

use crate::disk::Disk;
use crate::error::LogError;
use crate::mutants::Mutant;
use crate::names;
use crate::note::Note;
use crate::raw::RawFile;
use crate::recover::{OpenedLog, Recovery, recover};
use crate::segment::{
    BatchHeader, HEADER_BYTES, Header, Identity, Kind, NUMBER_MAX, PAGE_BYTES, body, could_be_torn,
    data_end, find_batch, find_misplaced, is_whole, split_body,
};
use crate::snapshot_file::SnapshotFile;

/// A valid batch of a segment.
#[derive(Clone, Debug)]
pub struct FoundBatch {
    /// Its bytes in the file.
    pub range: std::ops::Range<usize>,
    /// Its records.
    pub records: Vec<Bytes>,
    header: BatchHeader,
    applied: Index,
}

/// What can be read of one segment.
struct SalvagedSegment {
    number: u64,
    /// `None` if the header is damaged, or belongs to another segment.
    header: Option<Header>,
    batches: Vec<FoundBatch>,
    /// The end of the last byte that is not zero.
    data_end: usize,
    /// Whether the file still has its preallocated space, as only the last segment does.
    has_room: bool,
    /// Whether nothing but a torn write follows its last valid batch.
    ends_cleanly: bool,
}

/// The valid batches of each segment from the newest checkpoint on, by file name, for tools that
/// inspect or damage a log.
///
/// # Errors
/// If a file cannot be opened.
pub fn batches_on(
    disk: &dyn Disk,
    identity: Identity,
) -> Result<Vec<(String, Vec<FoundBatch>)>, LogError> {
    let live = read_live(disk, identity, &names::list(disk)?.segments)?;
    Ok(live.into_iter().map(|segment| (names::segment(segment.number), segment.batches)).collect())
}

/// All that can be read of a log, for a member that has no peer to repair it.
#[derive(Debug, Default)]
pub struct ReadableLog {
    /// Every readable record, in order.
    pub records: Vec<Bytes>,
    /// The number of leading `records` that form a log which the member once had: a whole
    /// checkpoint, and what follows it without a gap.
    pub consistent: usize,
    /// The applied position that those records state.
    pub applied: Index,
    /// The snapshot that the log is based on, or else the newest one; zero for none.
    pub snapshot: Index,
    /// The number of records that are known to be lost.
    pub lost: u64,
    /// Whether further records may be lost after the last readable one.
    pub is_end_lost: bool,
}

impl ReadableLog {
    /// Reads a log whose records before `synced_before` were durable.
    ///
    /// # Errors
    /// For a failure that is not damage.
    pub fn read(
        disk: &dyn Disk,
        identity: Identity,
        synced_before: u64,
    ) -> Result<ReadableLog, LogError> {
        let contents = names::list(disk)?;
        let note = Note::read(disk, identity);
        let live = read_live(disk, identity, &contents.segments)?;
        let first = live.first().and_then(|first| first.header);
        let base = first.filter(Header::begins_log);
        let named = base.map(|base| base.snapshot());
        let snapshot = named.or(contents.snapshots.last().copied()).unwrap_or_default();
        let mut log = ReadableLog { snapshot, ..ReadableLog::default() };
        let mut next = first.map(|header| header.first);
        for batch in live.iter().flat_map(|segment| &segment.batches) {
            let gap = next.map_or(0, |next| batch.header.records.first.saturating_sub(next));
            log.lost = log.lost.saturating_add(gap);
            log.records.extend_from_slice(&batch.records);
            if base.is_some() && log.lost == 0 {
                log.consistent = log.records.len();
                log.applied = log.applied.max(batch.applied);
            }
            next = Some(batch.header.records.next());
        }
        // A checkpoint takes effect as a whole, so the member never had only a part of one.
        let checkpoint = base.and_then(|base| base.checkpoint);
        if checkpoint.is_some_and(|checkpoint| checkpoint.records > log.consistent as u64) {
            log.consistent = 0;
            log.applied = Index::ZERO;
        }

        let end = synced_before.max(note.as_ref().map_or(0, |note| note.end.sequence));
        let lost_at_end = next.map_or(0, |next| end.saturating_sub(next));
        let is_closed = note.is_some_and(|note| note.is_closed && Some(note.end.sequence) == next);
        let ends_cleanly = live.last().is_some_and(|last| last.has_room && last.ends_cleanly);
        let is_end_certain = is_closed || ends_cleanly;
        log.lost = log.lost.saturating_add(lost_at_end);
        log.is_end_lost = lost_at_end > 0 || !is_end_certain;
        Ok(log)
    }

    /// Checks the whole snapshot, if there is one.
    ///
    /// # Errors
    /// Its first damage.
    pub fn verify_snapshot(
        &self,
        disk: &Arc<dyn Disk>,
        identity: Identity,
    ) -> Result<(), LogError> {
        match self.snapshot {
            Index::ZERO => Ok(()),
            at => SnapshotFile::open(disk, identity.cluster, at)?.verify(),
        }
    }
}

/// As [`recover`], for a log that has existed: salvages it if it is damaged, or shorter than its
/// outline.
pub(crate) fn recover_or_salvage(
    disk: &Arc<dyn Disk>,
    identity: Identity,
    synced_before: u64,
    ahead: impl FnOnce(&SnapshotFile),
) -> Result<OpenedLog, LogError> {
    let note = Note::read(&**disk, identity);
    let synced_before = synced_before.max(note.as_ref().map_or(0, |note| note.end.sequence));
    // A log whose last batches were zeroed is valid in itself. Only its length gives it away.
    let is_too_short = |found: &OpenedLog| {
        mutant!(LogTrustsZeroedEnd => return false);
        found.next < synced_before
    };
    let cause = match recover(disk, identity, 0, ahead) {
        Err(error) => error.damage().ok_or(error)?,
        Ok(found) if found.recovery.fresh => format!("{} has no log", disk.path("")),
        Ok(found) if is_too_short(&found) => {
            let file = disk.path(&names::segment(found.segments.last().copied().unwrap_or(1)));
            format!(
                "{file} ends before record {}, but was synced up to record {}",
                found.next,
                synced_before - 1
            )
        }
        Ok(mut found) => {
            found.recovery.condition = Condition::Intact;
            return Ok(found);
        }
    };
    salvage(disk, identity, note, synced_before, cause)
}

/// Collects the outline and the readable records of a damaged log. `cause` describes the damage.
fn salvage(
    disk: &Arc<dyn Disk>,
    identity: Identity,
    note: Option<Note>,
    synced_before: u64,
    cause: String,
) -> Result<OpenedLog, LogError> {
    let contents = names::list(&**disk)?;
    let live = read_live(&**disk, identity, &contents.segments)?;
    let batches = || live.iter().flat_map(|segment| &segment.batches);
    let numbered = |batch: &FoundBatch| (batch.header.records.first..).zip(batch.records.clone());
    let mut records: BTreeMap<u64, Bytes> = batches().flat_map(numbered).collect();
    let headers = live.iter().filter_map(|segment| Some(segment.header?.first));
    let readable_end =
        batches().map(|batch| batch.header.records.next()).chain(headers).max().unwrap_or(0);
    let noted = note.as_ref().map(|note| note.end).unwrap_or_default();
    // The log had at least the records before this sequence number. Sequence numbers start at 1.
    let end = readable_end.max(synced_before).max(1);
    let is_end_certain = is_end_certain(live.last(), note.as_ref(), readable_end, end);

    // A crash right after a checkpoint can leave the note of the log that the checkpoint has
    // replaced. That note is useless, because the checkpoint may reuse its sequence numbers.
    let is_note_outdated = batches().any(|batch| {
        batch.header.kind == Kind::Checkpoint && batch.header.records.next() > noted.sequence
    });
    let note = if is_note_outdated { None } else { note };
    let base = live.first().and_then(|first| first.header).filter(Header::begins_log);
    let named = base.map(|base| base.snapshot());
    let snapshot = named.or(note.as_ref().map(|note| note.snapshot)).filter(|at| *at > Index::ZERO);

    // The records that count continue the outline, or else begin the log.
    let from = match &note {
        Some(note) => Some(note.end.sequence),
        None => base.map(|base| base.first),
    };
    let continuing = match from {
        Some(from) => take_consecutive(&mut records, from),
        None => Vec::new(),
    };
    let is_complete =
        is_end_certain && from.is_some_and(|from| from + continuing.len() as u64 == end);
    mutant!(SalvageIgnoresLostEnd => let is_complete = true);
    let outline = note.map(|note| note.outline).unwrap_or_default();
    let recovery = Recovery {
        records: continuing,
        snapshot: snapshot.and_then(|at| SnapshotFile::open(disk, identity.cluster, at).ok()),
        applied: batches().map(|batch| batch.applied).fold(outline.decided, Index::max),
        condition: Condition::Damaged(Salvage {
            cause,
            outline,
            is_complete,
            others: records.into_values().collect(),
        }),
        ..Recovery::default()
    };
    // The repaired log must come after the segments that were deleted, in case they are put back.
    let mut segments = contents.segments;
    if noted.segment > segments.last().copied().unwrap_or(0) {
        segments.push(noted.segment);
    }
    // The repaired log continues from these numbers, so they must be far from those that recovery
    // refuses.
    if let Some(&found) = segments.last()
        && end.max(found) > NUMBER_MAX / 4
    {
        return Err(LogError::Misnamed { file: disk.path(&names::segment(found)), found });
    }
    Ok(OpenedLog { recovery, segments, last: None, next: end, obsolete: contents.temporaries })
}

/// Whether it is certain that no record from the sequence number `end` on was acknowledged.
/// `readable_end` is the sequence number up to which valid batches and segment headers reach.
fn is_end_certain(
    last: Option<&SalvagedSegment>,
    note: Option<&Note>,
    readable_end: u64,
    end: u64,
) -> bool {
    let noted = note.map(|note| note.end).unwrap_or_default();
    // The last file proves nothing if it was truncated, or had a successor that is now missing.
    let last = last.filter(|last| last.has_room && last.number >= noted.segment);

    // After a power failure the note may be older than the log. It is known to be current only
    // after a planned stop, or if the segment has no data after the noted offset.
    let is_closed = note.is_some_and(|note| note.is_closed);
    let ends_as_noted = last
        .is_some_and(|last| last.number == noted.segment && last.data_end as u64 == noted.offset);
    let is_note_current = is_closed || ends_as_noted;

    let note_proves_end = is_note_current && noted.sequence == end;
    let segment_proves_end = last.is_some_and(|last| last.ends_cleanly) && readable_end == end;
    note_proves_end || segment_proves_end
}

/// Removes and returns the records from the sequence number `from` up to the first gap.
fn take_consecutive(records: &mut BTreeMap<u64, Bytes>, from: u64) -> Vec<Bytes> {
    // A damaged header may begin at any number, and an open range would overflow at the highest.
    (from..=u64::MAX).map_while(|sequence| records.remove(&sequence)).collect()
}

/// Reads the segments from the newest checkpoint on. If a segment's header is damaged, its batches
/// still show that it has a checkpoint.
fn read_live(
    disk: &dyn Disk,
    identity: Identity,
    numbers: &[u64],
) -> Result<Vec<SalvagedSegment>, LogError> {
    let mut live = Vec::new();
    for &number in numbers.iter().rev() {
        let name = names::segment(number);
        let read = read_segment(disk, identity, number);
        let segment = read.map_err(|error| LogError::io("reading", disk.path(&name), error))?;
        let is_base = segment.header.is_some_and(|header| header.checkpoint.is_some())
            || segment.batches.iter().any(|batch| batch.header.kind == Kind::Checkpoint);
        live.push(segment);
        if is_base {
            break;
        }
    }
    live.reverse();
    Ok(live)
}

/// Reads what is left of a segment. A file that is missing or has a damaged inode counts as empty.
fn read_segment(
    disk: &dyn Disk,
    identity: Identity,
    number: u64,
) -> std::io::Result<SalvagedSegment> {
    let Some(mut file) = RawFile::open(disk, &names::segment(number))? else {
        return Ok(scan(&[], identity, number));
    };
    // The page cache may hold writes that never became durable.
    file.settle()?;
    let mut segment = scan(&file.read(0..u64::MAX)?, identity, number);
    // An unreadable page may hold any number of acknowledged batches, so it is never a torn write.
    let batches_end = segment.batches.last().map_or(0, |last| last.range.end as u64);
    if file.unreadable_end > batches_end {
        segment.ends_cleanly = false;
    }
    Ok(segment)
}

/// Finds every valid batch in the bytes of a segment, and examines how the segment ends.
fn scan(bytes: &[u8], identity: Identity, number: u64) -> SalvagedSegment {
    let header = bytes.first_chunk().and_then(|head| Header::decode(head).ok());
    let header = header.filter(|header| (header.identity, header.number) == (identity, number));
    // The salt depends only on the owner and the file's number, so it survives a damaged header.
    let salt = Header { identity, number, first: 0, capacity: 0, checkpoint: None }.salt();
    let data_end = data_end(bytes);
    let mut batches = Vec::new();
    let mut at = HEADER_BYTES;
    let is_valid =
        |at, batch: &BatchHeader| body(bytes, at, batch).is_some_and(|body| is_whole(body, batch));
    while let Some((found, batch)) = find_batch(&bytes[..data_end], at, salt, is_valid) {
        let body = Bytes::copy_from_slice(body(bytes, found, &batch).unwrap_or_default());
        let mut records = Vec::new();
        let Some(applied) = split_body(&body, batch.records.count, &mut records) else { break };
        assert!(found >= at, "batches do not overlap");
        at = found + batch.bytes();
        batches.push(FoundBatch { range: found..at, records, header: batch, applied });
    }
    // A valid header further on proves that what lies before it was durable.
    let is_torn = || {
        could_be_torn(bytes, at, salt)
            && find_batch(&bytes[..data_end], at + 1, salt, |_, _| true).is_none()
            && find_misplaced(bytes, at..data_end, salt).is_none()
    };
    // A checkpoint is synced before its segment gets its name, so a log cannot end within one.
    let is_past_checkpoint = match header {
        Some(header) => at as u64 >= header.batches_at(),
        None => batches.last().is_some_and(|batch| batch.header.kind != Kind::Checkpoint),
    };
    let has_no_damaged_tail = || at >= data_end || is_torn();
    let ends_cleanly = is_past_checkpoint && has_no_damaged_tail();
    // The padding before a mark is shorter than a page, so a page of zeros is unused room.
    let has_room = header.is_some_and(|header| bytes.len() as u64 >= header.capacity)
        || bytes.len() - data_end >= PAGE_BYTES;
    SalvagedSegment { number, header, batches, data_end, has_room, ends_cleanly }
}
