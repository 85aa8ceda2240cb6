//! Recovery: reads a data directory after a planned stop or a crash.
//!
//! # The rule
//!
//! A batch is written only when the batch before it is durable ([`crate::segment`]). So, if the
//! record with the sequence number `s` is the first that cannot be read:
//!
//! 1. **A valid batch or segment header that begins after `s` follows: damage.** The unreadable
//!    records had been durable. They are never skipped and never forgotten (Alagappan et al.,
//!    *Protocol-Aware Recovery for Consensus-Based Storage*, FAST 2018).
//! 2. **One that begins with exactly `s` follows: nothing is lost.** The unreadable part held no
//!    record: it is padding, or a batch that was torn before the log was opened the last time.
//! 3. **Nothing valid follows, and something is missing as a cut-off write leaves it** (zeros: see
//!    `could_be_torn`): **a torn tail.** The batch was never acknowledged and is dropped as a
//!    whole.
//! 4. **Nothing valid follows, and nothing is missing, or there is data that belongs elsewhere:
//!    damage.** The batch was whole once.
//!
//! Only the very last batch of the log remains undecided: if it was durable, and then whole sectors
//! of it turned back into zeros (a write that the disk confirmed and never made, a stale read),
//! rule 3 takes it for torn. [`Log::mark`](crate::Log::mark) closes this gap: a mark, written in a
//! page of its own when the log is idle, makes rule 1 hold for that batch, too.
//!
//! Zeros can also replace the end of the log together with its mark. Nothing in the log shows that,
//! so the caller passes what it knows from elsewhere
//! ([`LogOptions::synced_before`](crate::LogOptions)).
//!
//! Two more facts are checked by length: the last segment has its full capacity, and a segment with
//! a successor ends with its last batch. So a log whose last file was truncated, or whose last
//! files are missing, is damaged, too. Zeros after the last segment's batches are the end of the
//! log, however many there are: nothing was ever written there. (A file system may have grown the
//! file before a crash.) In a file shorter than its capacity, one page of them proves the same.
//!
//! (tidy: long because what is torn and what is damage is one judgement, and is read as one.)

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use synod_core::repair::{Condition, Salvage};
use synod_core::{AnyRecord, Index, ProtocolType, Recovered, WireError, mutant};

use crate::disk::{Disk, DiskFile};
use crate::error::{Damage, LogError};
use crate::mutants::Mutant;
use crate::names::{self, Contents};
use crate::segment::{
    BATCH_HEADER_BYTES, BadHeader, BatchHeader, FORMAT_VERSION, HEADER_BYTES, Header, Identity,
    Kind, NUMBER_MAX, PAGE_BYTES, body, could_be_torn, data_end, find_batch, find_misplaced,
    is_whole, is_zero, split_body,
};
use crate::snapshot_file::SnapshotFile;
use crate::window::Window;

/// The contents of a data directory.
#[derive(Debug, Default)]
pub struct Recovery {
    /// Every record since the last checkpoint, in order, the checkpoint's own first. For a damaged
    /// log, see [`Salvage`].
    pub records: Vec<Bytes>,
    /// The snapshot that the last checkpoint names. The records apply on top of it.
    pub snapshot: Option<SnapshotFile>,
    /// The last position that the state machine is known to have applied
    /// ([`Log::note_applied`](crate::Log::note_applied)).
    pub applied: Index,
    /// Saved snapshots that no checkpoint names yet. They are not used, because the records still
    /// hold all their changes. The next checkpoint deletes them.
    pub unused_snapshots: Vec<Index>,
    /// The batch that was being written when the power failed, if any. No part of it was ever
    /// acknowledged.
    pub torn: Option<TornTail>,
    /// Whether the files are damaged; only with [`OnDamage::Salvage`](crate::OnDamage).
    pub condition: Condition<Bytes>,
    /// The directory held no log: the member is new, or its disk was wiped. The caller must tell
    /// which: a member that has voted must not come back without its votes.
    pub fresh: bool,
    /// Warnings for the operator.
    pub warnings: Vec<String>,
}

impl Recovery {
    /// Decodes the records for the replica. `applied` is an applied position that the caller has
    /// stored outside the log; the higher of the two positions counts.
    ///
    /// # Errors
    /// The number of the first record that cannot be decoded, and why.
    pub fn decode(
        self,
        protocol: &ProtocolType,
        applied: Index,
    ) -> Result<Recovered<AnyRecord>, (usize, WireError)> {
        let decode = |records: Vec<Bytes>| -> Result<Vec<AnyRecord>, _> {
            let one =
                |(number, bytes)| (protocol.decode_record)(bytes).map_err(|error| (number, error));
            records.into_iter().enumerate().map(one).collect()
        };
        let condition = match self.condition {
            Condition::Unrepairable => Condition::Unrepairable,
            Condition::Intact => Condition::Intact,
            Condition::Damaged(Salvage { cause, outline, is_complete, others }) => {
                Condition::Damaged(Salvage { cause, outline, is_complete, others: decode(others)? })
            }
        };
        let snapshot = self.snapshot.map(|snapshot| snapshot.to_ref());
        Ok(Recovered {
            records: decode(self.records)?,
            snapshot,
            applied: self.applied.max(applied),
            condition,
        })
    }
}

/// A batch that was dropped because its write had not finished.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TornTail {
    /// The file.
    pub file: String,
    /// The offset of the batch.
    pub offset: u64,
    /// The number of bytes from there to the last one that is not zero.
    pub bytes: u64,
}

/// The result of recovery for [`Log`](crate::Log).
pub(crate) struct OpenedLog {
    pub(crate) recovery: Recovery,
    /// The live segments, ascending.
    pub(crate) segments: Vec<u64>,
    pub(crate) last: Option<LastSegment>,
    /// The sequence number of the next record.
    pub(crate) next: u64,
    /// Files that are no longer needed.
    pub(crate) obsolete: Vec<String>,
}

/// The last segment of the log.
pub(crate) struct LastSegment {
    pub(crate) header: Header,
    pub(crate) file: Box<dyn DiskFile>,
    /// The end of its last valid batch.
    pub(crate) end: u64,
    /// The end of its last byte that is not zero.
    pub(crate) data_end: u64,
    /// How long the file is.
    pub(crate) length: u64,
}

/// Reads the directory without changing it. Passes the snapshot to `ahead` before it reads the
/// records. The records before the sequence number `synced_before` are known to have been durable;
/// 0 means that nothing is known.
pub(crate) fn recover(
    disk: &Arc<dyn Disk>,
    identity: Identity,
    synced_before: u64,
    ahead: impl FnOnce(&SnapshotFile),
) -> Result<OpenedLog, LogError> {
    let folder = disk.path("");
    let contents = names::list(&**disk)?;
    if contents.segments.is_empty() {
        // A log is created before its first snapshot. To start as a new member now would forget the
        // votes in the lost log.
        if let Some(newest) = contents.snapshots.last() {
            return Err(LogError::MissingLog { folder, snapshot: names::snapshot(*newest) });
        }
        let recovery = Recovery { fresh: true, ..Recovery::default() };
        let obsolete = contents.temporaries;
        return Ok(OpenedLog { recovery, segments: Vec::new(), last: None, next: 1, obsolete });
    }
    let mut reader = Reader::new(disk.as_ref(), identity);
    let live = reader.live_segments(&contents.segments)?;
    let base = live[0].header;
    // The records continue the snapshot that the checkpoint names. A newer one may exist, if the
    // process stopped between saving it and writing its checkpoint.
    let at = base.snapshot();
    if at > Index::ZERO {
        let snapshot = open_snapshot(disk, identity, at, &contents)?;
        ahead(&snapshot);
        reader.recovery.snapshot = Some(snapshot);
    }
    make_allocator_reuse_blocks();
    let mut last = None;
    let segments: Vec<u64> = live.iter().map(|segment| segment.header.number).collect();
    let mut live = live.into_iter().peekable();
    while let Some(segment) = live.next() {
        let following = live.peek().map(|segment| segment.header);
        last = Some(reader.read_segment(segment, following.as_ref())?);
    }
    let next = reader.expected;
    // Zeros over the last batches and their mark look like a log that was never longer.
    let ends_too_early = next < synced_before;
    mutant!(LogTrustsZeroedEnd => let ends_too_early = false);
    if ends_too_early && let Some(last) = &last {
        let what = format!(
            "the log ends here, but the file `applied` shows that it was synced up to record {}; if this directory is a \
             copy of a running member's, delete that file to start with the rest",
            synced_before - 1
        );
        let path = disk.path(&names::segment(last.header.number));
        reader.damaged(&path, last.end as usize, None, what)?;
    }
    if next > NUMBER_MAX / 2 {
        // The log continues from this number, so it must be far below `NUMBER_MAX`, beyond which
        // batches are invalid.
        let file = disk.path(&names::segment(*segments.last().unwrap_or(&0)));
        let what = format!("it claims to hold record {next}, which is out of range");
        return Err(LogError::Damaged(Damage::of_file(file, 0, what)));
    }
    let mut recovery = reader.recovery;
    recovery.unused_snapshots =
        contents.snapshots.iter().copied().filter(|other| *other > at).collect();
    let mut obsolete = contents.temporaries;
    let old_segments = contents.segments.into_iter().filter(|number| *number < base.number);
    obsolete.extend(old_segments.map(names::segment));
    let old_snapshots = contents.snapshots.into_iter().filter(|other| *other < at);
    obsolete.extend(old_snapshots.map(names::snapshot));
    Ok(OpenedLog { recovery, segments, last, next, obsolete })
}

/// Makes the allocator reuse large blocks. Batches are large and are freed one by one as they are
/// applied; the store should grow into that memory instead of touching new pages. glibc maps each
/// large block separately, but only those above the largest such block that was freed before
/// (mallopt(3), `M_MMAP_THRESHOLD`); other allocators lose nothing.
fn make_allocator_reuse_blocks() {
    const BLOCK_BYTES: usize = 16 << 20;
    // Keeps the compiler from removing the unused allocation.
    drop(std::hint::black_box(Vec::<u8>::with_capacity(BLOCK_BYTES)));
}

/// Opens the snapshot that the checkpoint names. If it is missing, the error lists the others.
fn open_snapshot(
    disk: &Arc<dyn Disk>,
    identity: Identity,
    at: Index,
    contents: &Contents,
) -> Result<SnapshotFile, LogError> {
    if contents.snapshots.binary_search(&at).is_err() {
        let others: Vec<String> =
            contents.snapshots.iter().map(|at| names::snapshot(*at)).collect();
        let others = if others.is_empty() {
            String::new()
        } else {
            format!(" (found {})", others.join(", "))
        };
        return Err(LogError::MissingSnapshot { file: disk.path(&names::snapshot(at)), others });
    }
    SnapshotFile::open(disk, identity.cluster, at)
}

/// A live segment of the log.
struct Segment {
    header: Header,
    file: Box<dyn DiskFile>,
    length: u64,
}

/// Reads the live segments in order, and collects their records.
struct Reader<'a> {
    disk: &'a dyn Disk,
    identity: Identity,
    recovery: Recovery,
    /// The sequence number of the next record.
    expected: u64,
    /// The memory that all windows reuse.
    buffer: Vec<u8>,
}

impl<'a> Reader<'a> {
    fn new(disk: &'a dyn Disk, identity: Identity) -> Self {
        let recovery = Recovery::default();
        Reader { disk, identity, recovery, expected: 1, buffer: Vec::new() }
    }

    /// Returns the live segments: from the newest one that begins with a checkpoint, or from
    /// segment 1, to the last. `numbers` must be ascending and not empty.
    fn live_segments(&mut self, numbers: &[u64]) -> Result<Vec<Segment>, LogError> {
        let mut live: Vec<Segment> = Vec::new();
        for &number in numbers.iter().rev() {
            if let Some(later) = live.last()
                && later.header.number != number + 1
            {
                return Err(self.missing(later.header.number - 1));
            }
            let segment = self.open_segment(number, live.is_empty())?;
            let is_base = segment.header.checkpoint.is_some();
            live.push(segment);
            if is_base {
                break;
            }
        }
        let base = live.last().expect("the caller saw at least one").header;
        if !base.begins_log() {
            return Err(self.missing(base.number - 1));
        }
        self.expected = base.first;
        live.reverse();
        Ok(live)
    }

    fn missing(&self, number: u64) -> LogError {
        LogError::MissingSegment { file: self.disk.path(&names::segment(number)) }
    }

    /// Opens a segment, and checks its header and its length.
    fn open_segment(&mut self, number: u64, is_last: bool) -> Result<Segment, LogError> {
        let name = names::segment(number);
        let path = self.disk.path(&name);
        let failed = |action| {
            let path = path.clone();
            move |error| LogError::io(action, path, error)
        };
        let file = self.disk.open(&name).map_err(failed("opening"))?;
        let length = file.length().map_err(failed("reading the length"))?;
        // A file is renamed only when its header is durable, so a header cannot be torn.
        let corrupt = |what: String| LogError::Damaged(Damage::of_file(path.clone(), 0, what));
        if length < HEADER_BYTES as u64 {
            return Err(corrupt(format!(
                "the file has {length} bytes, its header alone has {HEADER_BYTES}"
            )));
        }
        let mut bytes = [0; HEADER_BYTES];
        file.read_at(0, &mut bytes).map_err(failed("reading"))?;
        let header = match Header::decode(&bytes) {
            Ok(header) => header,
            Err(BadHeader::Corrupt(what)) => return Err(corrupt(what.to_owned())),
            Err(BadHeader::Newer(found)) => {
                return Err(LogError::NewerFormat { file: path, found, known: FORMAT_VERSION });
            }
        };
        self.check_owner(&path, header.identity)?;
        if header.number != number {
            return Err(LogError::Misnamed { file: path, found: header.number });
        }
        if header.number > NUMBER_MAX || header.first > NUMBER_MAX {
            return Err(corrupt("its number is out of range".to_owned()));
        }
        if length > header.capacity {
            // The log never writes beyond the capacity. Only zeros after the last segment are
            // harmless: a file system may have grown the file before a crash.
            let capacity = header.capacity.max(HEADER_BYTES as u64);
            let whole = usize::try_from(length).unwrap_or(usize::MAX);
            let mut window = Window::new(&*file, whole, std::mem::take(&mut self.buffer));
            let is_end =
                is_last && window.is_zero_from(capacity as usize).map_err(failed("reading"))?;
            self.buffer = window.into_buffer();
            if !is_end {
                let what =
                    format!("it has {length} bytes, but was created with {}", header.capacity);
                return Err(LogError::Damaged(Damage::of_file(path, capacity, what)));
            }
        }
        Ok(Segment { header, file, length })
    }

    /// Refuses another member's segment: this member would take over its votes, and forget its own.
    fn check_owner(&self, path: &str, owner: Identity) -> Result<(), LogError> {
        let Identity { cluster, node } = self.identity;
        if owner.cluster != cluster {
            let file = path.to_owned();
            return Err(LogError::WrongCluster { file, found: owner.cluster, expected: cluster });
        }
        if owner.node != node {
            let file = path.to_owned();
            return Err(LogError::WrongNode { file, found: owner.node.0, expected: node.0 });
        }
        Ok(())
    }

    /// Reads the records of one segment. `following` is the header of the next segment.
    fn read_segment(
        &mut self,
        segment: Segment,
        following: Option<&Header>,
    ) -> Result<LastSegment, LogError> {
        let Segment { header, file, length: whole } = segment;
        let path = self.disk.path(&names::segment(header.number));
        let failed = |error| LogError::io("reading", path.clone(), error);
        // `open_segment` has checked that only zeros lie beyond the capacity.
        let length = usize::try_from(whole.min(header.capacity)).unwrap_or(usize::MAX);
        if following.is_none() {
            // If the process was killed before a sync, or the sync failed, the last batch may exist
            // only in the page cache. The member would act on its records, and lose them at the
            // next power failure. So the batch is synced, and read again from the disk. All earlier
            // batches were synced before it was written.
            let last = self.last_batch(&header, &*file, length).map_err(failed)?;
            file.settle(last).map_err(|error| LogError::io("syncing", path.clone(), error))?;
        }
        let (mut at, only_zeros_follow) =
            self.read_valid_prefix(&header, &*file, length).map_err(failed)?;
        let mut bytes = Vec::new();
        let mut end = at;
        if !only_zeros_follow {
            // Something is torn or damaged. Only this rare case needs the whole file in memory.
            bytes.try_reserve_exact(length).map_err(|error| failed(error.into()))?;
            bytes.resize(length, 0);
            file.read_at(0, &mut bytes).map_err(failed)?;
            end = data_end(&bytes);
            at = self.read_past_unreadable(&header, &path, &bytes[..], at, end)?;
        }
        let ending =
            SegmentEnd { path: &path, bytes: &bytes, length, at, data_end: end, header: &header };
        self.check_segment_end(&ending, following)?;
        Ok(LastSegment { header, file, end: at as u64, data_end: end as u64, length: whole })
    }

    /// The offset of a segment's last batch, judged by the batch headers alone. Without a batch, it
    /// is the end of the segment's header.
    fn last_batch(
        &mut self,
        header: &Header,
        file: &dyn DiskFile,
        length: usize,
    ) -> io::Result<u64> {
        let mut window = Window::new(file, length, std::mem::take(&mut self.buffer));
        let mut last = HEADER_BYTES;
        let mut at = HEADER_BYTES;
        while let Some((found, batch)) = window.batch(at, header.salt())? {
            last = found;
            at = found.saturating_add(batch.bytes());
        }
        self.buffer = window.into_buffer();
        Ok(last as u64)
    }

    /// Reads batches while each is valid and follows the previous one. Returns where that ends, and
    /// whether only zeros follow.
    fn read_valid_prefix(
        &mut self,
        header: &Header,
        file: &dyn DiskFile,
        length: usize,
    ) -> io::Result<(usize, bool)> {
        let mut window = Window::new(file, length, std::mem::take(&mut self.buffer));
        let mut at = HEADER_BYTES;
        while let Some((found, batch)) = window.batch(at, header.salt())? {
            if !self.is_next(header, found, &batch) {
                break;
            }
            let body = window.copy(found + BATCH_HEADER_BYTES, batch.body.bytes as usize)?;
            let Some(body) = body else { break };
            let is_intact = self.collect_records(&body, &batch);
            if !is_intact {
                break;
            }
            at = found + batch.bytes();
        }
        let only_zeros_follow = window.is_zero_from(at)?;
        self.buffer = window.into_buffer();
        Ok((at, only_zeros_follow))
    }

    /// Searches for valid batches after the unreadable bytes at `at`, and applies rules 1 and 2
    /// within the segment. Returns the end of the last valid batch.
    fn read_past_unreadable(
        &mut self,
        header: &Header,
        path: &str,
        bytes: &[u8],
        mut at: usize,
        data_end: usize,
    ) -> Result<usize, LogError> {
        let salt = header.salt();
        // Each iteration reads a batch, or skips unreadable bytes, or finds the end.
        loop {
            if let Some(batch) = BatchHeader::decode(bytes, at, salt)
                && self.is_next(header, at, &batch)
                && let Some(body) = body(bytes, at, &batch)
            {
                let is_intact = self.collect_records(&Bytes::copy_from_slice(body), &batch);
                if is_intact {
                    at += batch.bytes();
                    continue;
                }
            }
            // A valid header alone proves that all earlier records were durable; to continue
            // *without* a loss the batch must be whole.
            let expected = self.expected;
            let found = find_batch(&bytes[..data_end], at + 1, salt, |found_at, found| {
                if found.records.first == expected {
                    body(bytes, found_at, found).is_some_and(|body| is_whole(body, found))
                } else {
                    found.records.first > expected
                }
            });
            let Some((found_at, found)) = found else { return Ok(at) };
            let skips_records = found.records.first > expected;
            let is_in_checkpoint = (at as u64) < header.batches_at();
            if skips_records || is_in_checkpoint {
                // Rule 1.
                let what = format!(
                    "it does not match its checksum, and a later write at offset {found_at} proves that \
                     it was once complete"
                );
                self.damaged(path, at, Some(found.records.first), what)?;
                self.expected = found.records.first;
            } else if !is_zero(&bytes[at..found_at]) {
                // Rule 2: a damaged mark, for example.
                let bytes = found_at - at;
                let what =
                    format!("{path}: {bytes} unreadable bytes at offset {at} held no record");
                self.recovery.warnings.push(what);
            }
            at = found_at;
        }
    }

    /// Whether the batch at offset `at` begins with the expected record, and is of the kind that
    /// belongs in this part of the segment.
    fn is_next(&self, header: &Header, at: usize, batch: &BatchHeader) -> bool {
        let in_checkpoint = (at as u64) < header.batches_at();
        batch.records.first == self.expected && in_checkpoint == (batch.kind == Kind::Checkpoint)
    }

    /// Adds the records of a batch to the result. Returns false, and adds none, if the batch is not
    /// intact. The records share the memory of `body`, so it should not be a slice of a segment.
    fn collect_records(&mut self, body: &Bytes, batch: &BatchHeader) -> bool {
        if !is_whole(body, batch) {
            return false;
        }
        mutant!(LogDamageIsTorn => if self.recovery.torn.is_some() { return self.skip(batch) });
        let records = &mut self.recovery.records;
        let before = records.len();
        let Some(applied) = split_body(body, batch.records.count, records) else {
            records.truncate(before);
            return false;
        };
        self.recovery.applied = self.recovery.applied.max(applied);
        self.expected = batch.records.next();
        true
    }

    /// Checks that no acknowledged record is missing after the last valid batch of a segment.
    fn check_segment_end(
        &mut self,
        end: &SegmentEnd<'_>,
        following: Option<&Header>,
    ) -> Result<(), LogError> {
        let SegmentEnd { path, at, data_end, header, .. } = *end;
        // A checkpoint is synced before its segment gets its name, so it cannot be torn.
        if (at as u64) < header.batches_at() {
            let what = "the checkpoint that the segment begins with cannot be read".to_owned();
            self.damaged(path, at, following.map(|following| following.first), what)?;
        }
        let Some(following) = following else { return self.check_tail(end) };
        if following.first == self.expected {
            // Rule 2: any bytes that remain here held no acknowledged record.
            return Ok(());
        }
        // Rule 1.
        let next = names::segment(following.number);
        let first = following.first;
        let what = if at >= data_end {
            format!(
                "records are missing: it ends before sequence {}, and {next} begins with {first}",
                self.expected
            )
        } else {
            format!(
                "it does not match its checksum, and the later segment {next} proves that it was once complete"
            )
        };
        self.damaged(path, at, Some(first), what)?;
        self.expected = first;
        Ok(())
    }

    /// Decides whether the last segment ends cleanly, with a torn write, or with damage.
    fn check_tail(&mut self, end: &SegmentEnd<'_>) -> Result<(), LogError> {
        let SegmentEnd { path, bytes, length, at, data_end, header } = *end;
        // A segment is shrunk to its data when it gets a successor. If that successor was deleted,
        // every remaining batch is valid, and only the length shows the loss.
        if (length as u64) < header.capacity && length - at.max(data_end) < PAGE_BYTES {
            let what = format!(
                "it has {length} bytes, but the last segment of a log has {}: it was truncated, or later \
                 segments are missing",
                header.capacity
            );
            return self.damaged(path, at, None, what);
        }
        if at >= data_end {
            return Ok(());
        }
        // Rule 4. A misdirected write leaves zeros where it belonged, as a torn write does. But its
        // sync has succeeded, so its records may have been acknowledged.
        let misplaced = find_misplaced(bytes, at..data_end, header.salt());
        mutant!(LogMisplacedIsTorn => let misplaced = None);
        if let Some((found, belongs)) = misplaced {
            let what = format!(
                "data written to offset {belongs} is at offset {found}: the disk wrote it to the wrong place"
            );
            return self.damaged(path, at, None, what);
        }
        // Rule 3. Without it, an ordinary power failure could keep the member from starting.
        let is_torn = could_be_torn(bytes, at, header.salt());
        mutant!(LogTornIsDamage => let is_torn = false);
        if is_torn {
            let bytes = (data_end - at) as u64;
            self.recovery.torn = Some(TornTail { file: path.to_owned(), offset: at as u64, bytes });
            self.recovery.warnings.push(format!(
                "{path}: the last write, {bytes} bytes at offset {at}, had not finished when the member \
                 stopped; none of it was acknowledged, and it is dropped"
            ));
            return Ok(());
        }
        // Rule 4: all of the batch was written, and it has changed since.
        let what = "it does not match its checksum, and the damage does not look like a torn write";
        self.damaged(path, at, None, what.to_owned())
    }

    /// Fails with the damage at `offset`, which has destroyed the records from the expected one up
    /// to `to_sequence`. Only a mutant returns `Ok`.
    fn damaged(
        &mut self,
        path: &str,
        offset: usize,
        to_sequence: Option<u64>,
        what: String,
    ) -> Result<(), LogError> {
        mutant!(LogDamageIsTorn => return self.mistake_for_torn(path, offset));
        Err(LogError::Damaged(Damage {
            file: path.to_owned(),
            offset: offset as u64,
            from_sequence: self.expected,
            to_sequence,
            what,
        }))
    }

    /// Only for the mutant `LogDamageIsTorn`: reports damage as a torn tail.
    fn mistake_for_torn(&mut self, path: &str, offset: usize) -> Result<(), LogError> {
        let file = path.to_owned();
        self.recovery.torn = Some(TornTail { file, offset: offset as u64, bytes: 0 });
        Ok(())
    }

    /// Only for the mutant `LogDamageIsTorn`: accepts a batch, but drops its records.
    fn skip(&mut self, batch: &BatchHeader) -> bool {
        self.expected = batch.records.next();
        true
    }
}

/// The place where reading a segment stopped.
struct SegmentEnd<'a> {
    path: &'a str,
    /// The whole segment; empty if only zeros follow what was read.
    bytes: &'a [u8],
    length: usize,
    /// The end of the last valid batch.
    at: usize,
    /// The end of the last byte that is not zero.
    data_end: usize,
    header: &'a Header,
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use synod_core::NodeId;

    use super::*;
    use crate::log::{Log, LogOptions, OnDamage};
    use crate::segment::{BATCH_HEADER_BYTES, Checkpoint, RecordRange, seal_batch};
    use crate::sim_disk::SimDisk;

    const IDENTITY: Identity = Identity { cluster: 2, node: NodeId(1) };

    /// The claims of a batch in a forged segment, and its distance from the previous one.
    type Claim = (u8, u64, u32, Vec<u8>, usize);

    fn number() -> impl Strategy<Value = u64> {
        prop_oneof![0..20u64, any::<u64>(), Just(NUMBER_MAX), Just(u64::MAX)]
    }

    fn claim() -> impl Strategy<Value = Claim> {
        let body = prop::collection::vec(prop_oneof![0..6u8, any::<u8>()], 0..40);
        (
            1..4u8,
            number(),
            prop_oneof![0..4u32, any::<u32>()],
            body,
            prop_oneof![Just(0usize), 0..90usize],
        )
    }

    /// A segment whose header and batches have valid checksums, but arbitrary contents.
    fn made_up(header: &Header, length: usize, claims: &[Claim]) -> Vec<u8> {
        let mut bytes = vec![0; length];
        let head = header.encode();
        let fits = head.len().min(length);
        bytes[..fits].copy_from_slice(&head[..fits]);
        let mut at = HEADER_BYTES;
        for (kind, first, records, body, gap) in claims {
            at += gap;
            let kind = [Kind::Records, Kind::Checkpoint, Kind::Mark][usize::from(*kind) - 1];
            let mut batch = bytes::BytesMut::zeroed(BATCH_HEADER_BYTES);
            batch.extend_from_slice(body);
            seal_batch(
                &mut batch,
                kind,
                RecordRange { first: *first, count: *records },
                Index::ZERO,
                header.salt(),
                at as u64,
            );
            let Some(place) = bytes.get_mut(at..at + batch.len()) else { break };
            place.copy_from_slice(&batch);
            at += batch.len();
        }
        bytes
    }

    /// A batch that is valid in its place but begins at too high a sequence number does not
    /// continue the log: records are missing before it.
    #[test]
    fn a_gap_between_two_valid_batches_is_damage() {
        let header =
            Header { identity: IDENTITY, number: 1, first: 1, capacity: 400, checkpoint: None };
        let record = [1, 0, 0, 0, 9].to_vec();
        let batch = |first| (1, first, 1, record.clone(), 0);
        for (second, whole) in [(2, true), (3, false), (1, false)] {
            let disk = SimDisk::new(0);
            disk.edit(&names::segment(1), |file| {
                *file = made_up(&header, 400, &[batch(1), batch(second)])
            });
            let opened = Log::open(Arc::new(disk), IDENTITY, LogOptions::default());
            assert_eq!(opened.is_ok(), whole, "sequence {second} behind 1");
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 3000, failure_persistence: None, ..ProptestConfig::default() })]

        /// Files with valid checksums and absurd contents (from an attacker, or a bug) give an
        /// error or a log, never a panic or an absurd allocation. A log that opens can be
        /// checkpointed and opened again.
        #[test]
        fn absurd_claims_are_survived(
            segments in prop::collection::vec(
                (1..4u64, number(), number(), prop::option::of((number(), number(), number())),
                 0..700usize, prop::collection::vec(claim(), 0..5)),
                1..3,
            )
        ) {
            let disk = SimDisk::new(0);
            for (number, first, capacity, checkpoint, length, claims) in segments {
                let checkpoint =
                    checkpoint.map(|(snapshot, bytes, records)| Checkpoint { snapshot, bytes, records });
                // Mostly the length is right, so that recovery gets past that check.
                let capacity = if capacity < 10 { capacity } else { length as u64 };
                let header = Header { identity: IDENTITY, number, first, capacity, checkpoint };
                let bytes = made_up(&header, length, &claims);
                disk.edit(&names::segment(number), |file| *file = bytes);
            }
            for on_damage in [OnDamage::Refuse, OnDamage::Salvage] {
                let options = LogOptions { segment_bytes_first: 4096, on_damage, ..LogOptions::default() };
                let Ok((mut log, _)) = Log::open(Arc::new(disk.clone()), IDENTITY, options) else { continue };
                log.checkpoint(Index::ZERO, &[1u64]).expect("nothing is wrong with the disk");
                log.append(&2u64).and_then(|()| log.sync()).expect("nothing is wrong with the disk");
                let (_, found) = Log::open(Arc::new(disk.clone()), IDENTITY, options).expect("it was made anew");
                prop_assert_eq!(found.records, [&[1u8][..], &[2]]);
            }
        }
    }
}
