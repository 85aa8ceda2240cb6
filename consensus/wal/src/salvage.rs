//! Reads what is left of a damaged log, for a repair from peers or a salvage. Nothing on the disk
//! is changed.
//!
//! A batch's checksum covers its member, segment and offset, so every valid batch is taken,
//! whatever surrounds it. The [outline](crate::note) stands in for the records before it. The
//! result is *complete* if the end of the log is certain, and every record up to there is either
//! outlined or readable.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use synod_core::Index;
use synod_core::repair::{Condition, Salvage};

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
    header: Option<Header>,
    batches: Vec<FoundBatch>,
    data_end: usize,
    /// Whether it has its preallocated room, as only the last segment does.
    has_room: bool,
    /// Whether nothing but a torn write follows its last valid batch.
    ends_cleanly: bool,
}

/// The valid batches of every segment by file name, for tools that inspect or damage a log.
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
    /// So many of them form a log that the member once had: a whole checkpoint, and what follows it
    /// without a gap.
    pub consistent: usize,
    /// The applied position that those records state.
    pub applied: Index,
    /// The snapshot that the log stands on, or else the newest one; zero for none.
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
        let (contents, note) = (names::list(disk)?, Note::read(disk, identity));
        let live = read_live(disk, identity, &contents.segments)?;
        let first = live.first().and_then(|first| first.header);
        let base = first.filter(|it| it.checkpoint.is_some() || it.number == 1);
        let named =
            base.map(|base| Index(base.checkpoint.map_or(0, |checkpoint| checkpoint.snapshot)));
        let snapshot = named.or(contents.snapshots.last().copied()).unwrap_or_default();
        let mut log = ReadableLog { snapshot, ..ReadableLog::default() };
        let mut next = first.map(|header| header.first);
        for batch in live.iter().flat_map(|segment| &segment.batches) {
            let gap = next.map_or(0, |next| batch.header.records.first.saturating_sub(next));
            log.lost = log.lost.saturating_add(gap);
            log.records.extend_from_slice(&batch.records);
            if base.is_some() && log.lost == 0 {
                (log.consistent, log.applied) = (log.records.len(), log.applied.max(batch.applied));
            }
            next = Some(batch.header.records.next());
        }
        if base
            .and_then(|base| base.checkpoint)
            .is_some_and(|it| it.records > log.consistent as u64)
        {
            (log.consistent, log.applied) = (0, Index::ZERO);
        }
        let end = synced_before.max(note.as_ref().map_or(0, |note| note.end.sequence));
        let behind = next.map_or(0, |next| end.saturating_sub(next));
        let is_closed = note.is_some_and(|note| note.is_closed && Some(note.end.sequence) == next);
        let ends_cleanly = live.last().is_some_and(|last| last.has_room && last.ends_cleanly);
        log.lost = log.lost.saturating_add(behind);
        log.is_end_lost = behind > 0 || !(is_closed || ends_cleanly);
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
    let cause = match recover(disk, identity, 0, ahead) {
        Err(error) => error.damage().ok_or(error)?,
        Ok(found) if found.recovery.fresh => format!("{} has no log", disk.path("")),
        Ok(found) if found.next < synced_before && !Mutant::LogTrustsZeroedEnd.is_on() => {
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
    let seen = batches().map(|batch| batch.header.records.next()).chain(headers).max().unwrap_or(0);
    let noted = note.as_ref().map(|note| note.end).unwrap_or_default();
    let end = seen.max(synced_before).max(1);

    let last = live.last().filter(|last| last.has_room && last.number >= noted.segment);
    let ends_as_noted = note.as_ref().is_some_and(|note| note.is_closed)
        || last.is_some_and(|last| {
            (last.number, last.data_end as u64) == (noted.segment, noted.offset)
        });
    let is_end_certain = ends_as_noted && noted.sequence == end
        || last.is_some_and(|last| last.ends_cleanly) && seen == end;

    // A checkpoint replaces what an older note describes, and may reuse its sequence numbers.
    let base = live
        .first()
        .and_then(|first| first.header)
        .filter(|it| it.checkpoint.is_some() || it.number == 1);
    let is_replaced = batches().any(|batch| {
        batch.header.kind == Kind::Checkpoint && batch.header.records.next() > noted.sequence
    });
    let note = note.filter(|_| !is_replaced);
    let named = base.map(|base| Index(base.checkpoint.map_or(0, |checkpoint| checkpoint.snapshot)));
    let snapshot = named.or(note.as_ref().map(|note| note.snapshot)).filter(|at| *at > Index::ZERO);

    let from = note.as_ref().map(|_| noted.sequence).or(base.map(|base| base.first));
    // A damaged header may begin at any number, and an open range would overflow at the highest.
    let sequences = from.into_iter().flat_map(|from| from..=u64::MAX);
    let continuing: Vec<Bytes> =
        sequences.map_while(|sequence| records.remove(&sequence)).collect();
    let is_complete = is_end_certain
        && from.is_some_and(|from| from + continuing.len() as u64 == end)
        || Mutant::SalvageIgnoresLostEnd.is_on();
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
    segments.extend(Some(noted.segment).filter(|number| number > segments.last().unwrap_or(&0)));
    if let Some(found) = segments.last().copied().filter(|last| end.max(*last) > NUMBER_MAX / 4) {
        return Err(LogError::Misnamed { file: disk.path(&names::segment(found)), found });
    }
    Ok(OpenedLog { recovery, segments, last: None, next: end, obsolete: contents.temporaries })
}

/// The segments from the newest one with a checkpoint on.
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
    segment.ends_cleanly &=
        file.unreadable_end <= segment.batches.last().map_or(0, |last| last.range.end as u64);
    Ok(segment)
}

fn scan(bytes: &[u8], identity: Identity, number: u64) -> SalvagedSegment {
    let header = bytes.first_chunk().and_then(|head| Header::decode(head).ok());
    let header = header.filter(|header| (header.identity, header.number) == (identity, number));
    let salt = Header { identity, number, first: 0, capacity: 0, checkpoint: None }.salt();
    let (mut batches, mut at, data_end) = (Vec::new(), HEADER_BYTES, data_end(bytes));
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
    let has_begun = match header {
        Some(header) => at as u64 >= header.batches_at(),
        None => batches.last().is_some_and(|batch| batch.header.kind != Kind::Checkpoint),
    };
    let has_room = header.is_some_and(|it| bytes.len() as u64 >= it.capacity)
        || bytes.len() - data_end >= PAGE_BYTES;
    SalvagedSegment {
        number,
        header,
        data_end,
        has_room,
        ends_cleanly: has_begun && (at >= data_end || is_torn()),
        batches,
    }
}
