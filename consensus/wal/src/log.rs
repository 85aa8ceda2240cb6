//! The write-ahead log: append, group commit, and checkpoints that truncate it.
//!
//! The caller appends records in memory, then syncs: everything appended becomes one batch, with
//! one write and one `fdatasync`. Batches are atomic: after a crash a batch is there as a whole or
//! not at all.
//!
//! A *checkpoint* is a few records that replace everything before them, above a snapshot. It is
//! written at the head of a new segment, under a temporary name. The rename atomically replaces the
//! old log by the new one, and the snapshot that the checkpoint names becomes the one that a
//! restart begins from. Then the older files are deleted. A crash at any step leaves either the old
//! log or the new one.
//!
//! Writing a snapshot takes time, and records appended meanwhile need not be written twice: when
//! the snapshot is taken the log [turns to a new segment](Log::begin_checkpoint), and the
//! checkpoint is later [put in front of that one](Log::finish_checkpoint), in the place of the
//! segment before it.
//!
//! Left out on purpose: writing ahead on another thread, recycling of segments, compression (see
//! `docs/reference/decisions.md`).
//!
//! (tidy: long because every write to the log's files has its place in one order.)

use std::sync::Arc;

use bytes::BytesMut;
use synod_core::repair::Condition;
use synod_core::{Encode, Index, mutant};

use crate::appender::Appender;
use crate::checkpoint::{CreateError, Superseded, put_record, write_checkpoint};
use crate::disk::{Disk, DiskFile};
use crate::error::{Damage, LogError, is_full};
use crate::mutants::Mutant;
use crate::names;
use crate::note::End;
use crate::recover::Recovery;
use crate::scrub::{Extent, Scrubber};
use crate::segment::{
    BATCH_HEADER_BYTES, Checkpoint, HEADER_BYTES, Header, Identity, Kind, PAGE_BYTES, RecordRange,
    TRAILER_BYTES_MAX, seal_batch,
};
use crate::snapshot::Snapshots;
use crate::snapshot_file::SnapshotFile;

/// A buffer that one huge batch made larger than this is freed.
const BUFFER_KEPT_BYTES_MAX: usize = 8 << 20;
/// A smaller buffer is freed after every so many batches, so that a burst does not set its size
/// permanently.
const BUFFER_KEPT_BATCHES: u64 = 256;

/// A new segment preallocates at most the free space divided by this: snapshots and reclaiming need
/// the rest.
const FREE_SPACE_SHARES: u64 = 8;

/// The options of the log.
#[derive(Clone, Copy, Debug)]
pub struct LogOptions {
    /// The bytes that the first segment after a start preallocates. Each further segment is twice
    /// as large, up to `segment_bytes_max`, unless the disk is nearly full.
    pub segment_bytes_first: u64,
    /// The size of a log file; only a batch or a checkpoint that needs more makes it larger.
    pub segment_bytes_max: u64,
    /// How to handle corruption.
    pub on_damage: OnDamage,
    /// All records before this sequence number are known to have been durable, so a log that ends
    /// earlier is damaged.
    pub synced_before: u64,
}

/// How to handle acknowledged records that cannot be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnDamage {
    /// Refuse to open: the member must not continue with a part of its state.
    Refuse,
    /// Open, return what is left in [`Recovery::condition`], and accept nothing but a checkpoint:
    /// for a member that gets the rest from its peers. Only for a log that has existed, because a
    /// missing one counts as damage.
    Salvage,
}

impl OnDamage {
    /// The choice for a member that has run before, in a cluster of `members` members including
    /// itself. A repair needs a peer, and a protocol that supports it.
    #[must_use]
    pub fn among(members: usize, protocol: &synod_core::Properties) -> OnDamage {
        if protocol.is_repairable && members > 1 { OnDamage::Salvage } else { OnDamage::Refuse }
    }
}

impl Default for LogOptions {
    fn default() -> Self {
        LogOptions {
            segment_bytes_first: 4 << 20,
            segment_bytes_max: 64 << 20,
            on_damage: OnDamage::Refuse,
            synced_before: 0,
        }
    }
}

/// The log of one member. See the crate's documentation for an example.
///
/// Recovery depends on three invariants:
///
/// - At most one batch is written and not yet synced, so only the last batch can be torn.
/// - A batch only ever replaces zeros, so the missing parts of a torn batch read as zeros.
/// - After a failed write or sync, every call returns that error, so no batch follows a hole.
pub struct Log {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) identity: Identity,
    options: LogOptions,
    /// The numbers of the live segments, which are those that a restart would read, ascending.
    segments: Vec<u64>,
    /// The last segment; `None` while a damaged log waits for its repair.
    active: Option<ActiveSegment>,
    /// Room for a batch header, then the records that are not in a batch yet, each with its length
    /// prefix.
    buffer: BytesMut,
    /// The number of records in `buffer`.
    records: u32,
    /// The sequence number of the first record in `buffer`.
    next: u64,
    /// The last applied position whose records are durable; stored with the next batch.
    pub(crate) applied: Index,
    /// The snapshot that the log is based on.
    pub(crate) snapshot: Index,
    scrubber: Scrubber,
    /// The number of bytes that the next segment preallocates for batches.
    segment_bytes: u64,
    last_batch: BatchState,
    /// The segment that will follow the checkpoint in progress.
    following: Option<Header>,
    /// The error that has *ended* the log: every later write returns it.
    fatal: Option<LogError>,
    /// Set if the log was salvaged. Appends are refused until a checkpoint has replaced the log.
    damage: Option<Damage>,
    statistics: Statistics,
}

/// The segment that is being written.
struct ActiveSegment {
    file: Box<dyn DiskFile>,
    header: Header,
    /// The cached `header.salt()`, which ties each batch to this segment.
    salt: u32,
    /// The offset of the next batch.
    end: u64,
    appender: Appender,
}

impl ActiveSegment {
    /// Returns a segment to which no batch was appended yet.
    fn new(file: Box<dyn DiskFile>, header: Header) -> ActiveSegment {
        let end = header.batches_at();
        let appender = Appender::new(end, header.capacity);
        ActiveSegment { file, header, salt: header.salt(), end, appender }
    }

    /// Syncs the file, and never retries. After a failed sync, Linux may mark the unwritten pages
    /// as clean. A second sync would then succeed, and acknowledge records that are not on disk.
    fn sync(&self) -> std::io::Result<()> {
        mutant!(LogConfirmsUnsynced => return Ok(()));
        mutant!(LogRetriesSync => return self.file.sync_data().or_else(|_| self.file.sync_data()));
        self.file.sync_data()
    }
}

/// The state of the last batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum BatchState {
    /// It is durable.
    Durable,
    /// Durable, and a mark after it proves that.
    Marked,
    /// Written, but not synced.
    InFlight,
}

/// Counters since the log was opened.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Statistics {
    /// Records appended.
    pub records: u64,
    /// Batches written.
    pub batches: u64,
    /// Bytes of batches and marks that were written. Checkpoints and segment headers do not count.
    pub bytes: u64,
    /// Syncs of log data (one for each batch).
    pub syncs: u64,
    /// Segments created.
    pub segments: u64,
    /// Checkpoints written.
    pub checkpoints: u64,
}

impl Log {
    /// Returns a log without an active segment, which `open.rs` then chooses. `next` is the
    /// sequence number of the next record.
    pub(crate) fn new(
        disk: Arc<dyn Disk>,
        identity: Identity,
        options: LogOptions,
        recovery: &Recovery,
        segments: Vec<u64>,
        next: u64,
    ) -> Log {
        let damage = match &recovery.condition {
            Condition::Damaged(salvage) => {
                Some(Damage::of_file(disk.path(""), 0, salvage.cause.clone()))
            }
            _ => None,
        };
        let first_bytes = options.segment_bytes_first.min(options.segment_bytes_max);
        Log {
            scrubber: Scrubber::new(disk.clone(), identity),
            snapshot: recovery.snapshot.as_ref().map_or(Index::ZERO, SnapshotFile::at),
            disk,
            identity,
            options,
            segments,
            active: None,
            buffer: BytesMut::zeroed(BATCH_HEADER_BYTES),
            records: 0,
            next,
            applied: recovery.applied,
            segment_bytes: first_bytes.max(PAGE_BYTES as u64),
            last_batch: BatchState::Durable,
            following: None,
            fatal: None,
            damage,
            statistics: Statistics::default(),
        }
    }

    /// Continues in the last segment of an earlier process, which has appended nothing to it.
    pub(crate) fn reuse_segment(&mut self, file: Box<dyn DiskFile>, header: Header) {
        self.active = Some(ActiveSegment::new(file, header));
        self.update_scrubber();
    }

    /// Whether the log was salvaged, and waits for the checkpoint that repairs it.
    pub(crate) fn is_damaged(&self) -> bool {
        self.damage.is_some()
    }

    /// Appends a record in memory. It is durable only after [`Log::sync`].
    ///
    /// # Errors
    /// [`LogError::TooLarge`]: the record was not appended. Otherwise the error that ended the log.
    pub fn append(&mut self, record: &impl Encode) -> Result<(), LogError> {
        self.append_with(|out| record.encode_to(out))
    }

    /// As [`Log::append`], for an encoded record.
    ///
    /// # Errors
    /// As [`Log::append`].
    pub fn append_bytes(&mut self, record: &[u8]) -> Result<(), LogError> {
        self.append_with(|out| out.extend_from_slice(record))
    }

    fn append_with(&mut self, encode: impl FnOnce(&mut BytesMut)) -> Result<(), LogError> {
        self.check_usable()?;
        if let Some(damage) = &self.damage {
            return Err(LogError::Damaged(damage.clone()));
        }
        put_record(&mut self.buffer, encode)?;
        self.records += 1;
        self.statistics.records += 1;
        Ok(())
    }

    /// Notes that the state machine has applied everything up to `at`, and that all records this
    /// depends on are durable. [`Recovery::applied`] returns the position after the next batch,
    /// mark or checkpoint. Writes nothing by itself.
    pub fn note_applied(&mut self, at: Index) {
        self.applied = self.applied.max(at);
    }

    /// The sequence number with which the next batch begins. Every earlier record is written, but
    /// not necessarily synced.
    #[must_use]
    pub fn next_sequence(&self) -> u64 {
        self.next
    }

    /// The size of the records in memory that are not in a batch yet.
    #[must_use]
    pub fn pending_bytes(&self) -> usize {
        self.buffer.len() - BATCH_HEADER_BYTES
    }

    /// Makes everything that was appended durable: one write, one sync.
    ///
    /// # Errors
    /// [`LogError::NoSpace`]: nothing was written, and the call may be retried. Any other error ends the log.
    pub fn sync(&mut self) -> Result<(), LogError> {
        // `write` does nothing until the batch in flight is synced.
        self.sync_written()?;
        self.write()?;
        self.sync_written()
    }

    /// Writes the appended records as one batch, without a sync. Does nothing while another batch
    /// is in flight.
    ///
    /// # Errors
    /// As [`Log::sync`].
    pub fn write(&mut self) -> Result<(), LogError> {
        self.check_usable()?;
        // With two batches in flight, a power failure could keep the second and lose the first.
        // Recovery could not tell that from the loss of an acknowledged batch.
        if self.records == 0 || self.last_batch == BatchState::InFlight {
            return Ok(());
        }
        let needed = (self.buffer.len() + TRAILER_BYTES_MAX) as u64;
        // At least one byte stays free, so that `shrink` makes the file shorter than its capacity.
        let has_room =
            self.active.as_ref().is_some_and(|active| active.end + needed < active.header.capacity);
        if !has_room {
            self.start_segment(needed)?;
        }
        let active = self.active.as_mut().expect("a segment was just made");
        let records = RecordRange { first: self.next, count: self.records };
        seal_batch(&mut self.buffer, Kind::Records, records, self.applied, active.salt, active.end);
        let result = active.appender.write(&*active.file, active.end, &self.buffer);
        let number = active.header.number;
        self.fail_on_error("writing", number, result)?;
        let active = self.active.as_mut().expect("it was not ended");
        active.end += self.buffer.len() as u64;
        self.statistics.bytes += self.buffer.len() as u64;
        self.statistics.batches += 1;
        self.next += u64::from(self.records);
        self.last_batch = BatchState::InFlight;
        self.clear_pending();
        Ok(())
    }

    /// Syncs the batch that [`Log::write`] has written; records appended since stay in memory.
    ///
    /// # Errors
    /// Any error ends the log.
    pub fn sync_written(&mut self) -> Result<(), LogError> {
        self.check_usable()?;
        if self.last_batch != BatchState::InFlight {
            return Ok(());
        }
        let active = self.active.as_ref().expect("something was written to it");
        let number = active.header.number;
        let result = active.sync();
        self.fail_on_error("syncing", number, result)?;
        self.last_batch = BatchState::Durable;
        self.statistics.syncs += 1;
        self.scrubber.extent().durable_before = self.next;
        Ok(())
    }

    /// Writes a mark, which proves on disk that the last batch was durable. It costs one more sync,
    /// so call it when idle and before a planned stop. Does nothing if there is a mark already, or
    /// if a batch is still to be synced.
    ///
    /// Suppose that the last batch is synced and acknowledged, and the disk later loses one of its
    /// sectors. Without a mark this looks like a torn write, and recovery would drop the batch.
    /// With a mark, recovery reports the damage.
    ///
    /// # Errors
    /// [`LogError::NoSpace`]: there is no mark yet, and the call may be retried. Any other error ends the log.
    pub fn mark(&mut self) -> Result<(), LogError> {
        self.check_usable()?;
        let Some(active) = self.active.as_mut() else { return Ok(()) };
        let is_idle = self.records == 0 && self.last_batch == BatchState::Durable;
        let has_batches = active.end != active.header.batches_at();
        if !is_idle || !has_batches {
            return Ok(());
        }
        let at = active.end.next_multiple_of(PAGE_BYTES as u64);
        let mut mark = BytesMut::zeroed(BATCH_HEADER_BYTES);
        let no_records = RecordRange { first: self.next, count: 0 };
        seal_batch(&mut mark, Kind::Mark, no_records, self.applied, active.salt, at);
        if at + mark.len() as u64 >= active.header.capacity {
            mutant!(LogSkipsLastMark => return Ok(()));
            // The mark does not fit, but a new segment's header is the same proof.
            self.start_segment(0)?;
            self.last_batch = BatchState::Marked;
            return Ok(());
        }
        let number = active.header.number;
        let written = active.appender.write(&*active.file, at, &mark);
        let result = written.and_then(|()| active.file.sync_data());
        active.end = at + mark.len() as u64;
        self.fail_on_error("marking", number, result)?;
        self.statistics.bytes += mark.len() as u64;
        self.last_batch = BatchState::Marked;
        Ok(())
    }

    /// Replaces the whole log: `records`, above the saved snapshot at `snapshot`, replace
    /// everything appended so far, synced or not ([`Index::ZERO`]: no snapshot). They are durable
    /// when this returns.
    ///
    /// Dropping the returned value deletes the older segments and snapshots. Freeing large files
    /// takes a file system many milliseconds, so a server drops it on another thread.
    ///
    /// # Errors
    /// [`LogError::NoSpace`], [`LogError::TooLarge`] and [`LogError::MissingSnapshot`] leave
    /// everything unchanged. Any other error ends the log.
    pub fn checkpoint<R: Encode>(
        &mut self,
        snapshot: Index,
        records: &[R],
    ) -> Result<Superseded, LogError> {
        self.check_usable()?;
        self.require_snapshot(snapshot)?;
        let records_count = records.len() as u64;
        // Sequence numbers are never reused, even if their records were dropped.
        let first = self.next + u64::from(self.records);
        let number = self.segments.last().map_or(1, |last| last + 1);
        let checkpoint = Checkpoint { snapshot: snapshot.0, bytes: 0, records: records_count };
        let mut header = self.header(number, first);
        header.checkpoint = Some(checkpoint);
        let applied = self.applied;
        self.append_segment(header, |header, file, size| {
            let bytes = write_checkpoint(header, file, records, applied)?;
            header.checkpoint = Some(Checkpoint { bytes, ..checkpoint });
            header.capacity = HEADER_BYTES as u64 + bytes + size;
            Ok(())
        })?;
        self.next = first + records_count;
        self.clear_pending();
        self.last_batch = BatchState::Durable;
        // A checkpoint in progress is older than this one, and must not be finished.
        self.following = None;
        self.damage = None;
        self.statistics.checkpoints += 1;
        Ok(self.superseded(number, snapshot))
    }

    /// Begins a checkpoint at the moment a snapshot is taken: makes everything appended so far
    /// durable, and starts a new segment for what follows. The caller keeps the records that
    /// replace the log up to here, above that snapshot, for [`Log::finish_checkpoint`]. Only the
    /// last call counts.
    ///
    /// # Errors
    /// [`LogError::NoSpace`]: nothing was begun. Any other error ends the log.
    pub fn begin_checkpoint(&mut self) -> Result<(), LogError> {
        self.following = None;
        // The new segment's header proves to recovery that all earlier records were durable. So
        // they are synced first, and then need no mark.
        self.sync()?;
        self.start_segment(0)?;
        self.last_batch = BatchState::Marked;
        self.following = self.active.as_ref().map(|active| active.header);
        Ok(())
    }

    /// Finishes a checkpoint, once the snapshot at `snapshot` is saved: `records`, above it,
    /// replace everything that was appended before the checkpoint began; later records stay. They
    /// are durable when this returns. Returns `None`, and changes nothing, if no checkpoint was
    /// begun, if another one has come since, or if there are more `records` than the log had ever
    /// been given when the checkpoint began.
    ///
    /// # Errors
    /// As [`Log::checkpoint`].
    pub fn finish_checkpoint<R: Encode>(
        &mut self,
        snapshot: Index,
        records: &[R],
    ) -> Result<Option<Superseded>, LogError> {
        self.check_usable()?;
        self.require_snapshot(snapshot)?;
        let records_count = records.len() as u64;
        let Some(following) = self.following else { return Ok(None) };
        // Recovery allows no gap between segments, so the checkpoint's records take the sequence
        // numbers just before the following segment. Those numbers start at 1.
        if following.first <= records_count {
            return Ok(None);
        }
        self.following = None;

        // The following segment holds the records that were acknowledged while the snapshot was
        // being saved. It must stay, so the checkpoint takes the name of the segment before it.
        let number = following.number - 1;
        mutant!(LogCutsTooFar => let number = following.number);
        let mut header = self.header(number, following.first - records_count);
        let checkpoint = Checkpoint { snapshot: snapshot.0, bytes: 0, records: records_count };
        header.checkpoint = Some(checkpoint);
        let applied = self.applied;
        // Held open, because the rename would otherwise free that segment on the log's own thread.
        let replaced = self.disk.retire(&names::segment(number));
        // A scrub that sees the file change under its name must not report damage.
        self.scrubber.extent().segments.clear();
        let placed = self.place_segment(&mut header, |header, file| {
            let bytes = write_checkpoint(header, file, records, applied)?;
            header.checkpoint = Some(Checkpoint { bytes, ..checkpoint });
            // Larger than the file, which marks a segment that has a successor.
            header.capacity = HEADER_BYTES as u64 + bytes + 1;
            Ok(())
        });
        if let Err(LogError::NoSpace { .. }) = placed {
            // No file has changed, so the caller may try again.
            self.following = Some(following);
            self.update_scrubber();
        }
        if let Some(fatal) = self.fatal.clone() {
            // Dropping `replaced` would truncate the old segment. But the rename may not be
            // durable, and after a power failure the old segment would be the log again.
            std::mem::forget(replaced);
            return Err(fatal);
        }
        placed?;
        self.statistics.checkpoints += 1;
        Ok(Some(self.superseded(header.number, snapshot).with_replaced(replaced)))
    }

    /// Checks that the snapshot of a checkpoint exists. The checkpoint discards the records that
    /// the snapshot covers, so without the snapshot a restart would have neither.
    fn require_snapshot(&self, at: Index) -> Result<(), LogError> {
        if at > Index::ZERO {
            self.snapshots().open(at)?;
        }
        Ok(())
    }

    /// This directory's snapshots, for any thread.
    #[must_use]
    pub fn snapshots(&self) -> Snapshots {
        Snapshots::new(self.disk.clone(), self.identity.cluster)
    }

    /// Returns a handle that checks this log's files, on any thread.
    #[must_use]
    pub fn scrubber(&self) -> Scrubber {
        self.scrubber.clone()
    }

    /// Reports to the scrubber which files and records a restart would need now.
    fn update_scrubber(&self) {
        let mut extent = self.scrubber.extent();
        let durable_before =
            if self.last_batch == BatchState::InFlight { extent.durable_before } else { self.next };
        *extent =
            Extent { segments: self.segments.clone(), snapshot: self.snapshot, durable_before };
    }

    /// Where the log ends, if everything that was appended is durable.
    pub(crate) fn durable_end(&self) -> Option<End> {
        if self.records > 0 || self.last_batch == BatchState::InFlight {
            return None;
        }
        let active = self.active.as_ref()?;
        Some(End { sequence: self.next, segment: active.header.number, offset: active.end })
    }

    /// Counters since the log was opened.
    #[must_use]
    pub fn statistics(&self) -> Statistics {
        self.statistics
    }

    /// The disk that holds the log.
    #[must_use]
    pub fn disk(&self) -> Arc<dyn Disk> {
        self.disk.clone()
    }

    /// The error that ended the log, if any.
    #[must_use]
    pub fn fatal(&self) -> Option<&LogError> {
        self.fatal.as_ref()
    }

    fn check_usable(&self) -> Result<(), LogError> {
        self.fatal.clone().map_or(Ok(()), Err)
    }

    /// Returns `error`. If it is fatal, every later call returns it as well.
    pub(crate) fn fail<T>(&mut self, error: LogError) -> Result<T, LogError> {
        if error.is_fatal() {
            self.fatal.get_or_insert(error.clone());
        }
        Err(error)
    }

    /// Ends the log if `action` has failed on the segment with this number.
    pub(crate) fn fail_on_error(
        &mut self,
        action: &'static str,
        number: u64,
        result: std::io::Result<()>,
    ) -> Result<(), LogError> {
        let Err(error) = result else { return Ok(()) };
        let path = self.disk.path(&names::segment(number));
        self.fail(LogError::io(action, path, error))
    }

    /// Empties the buffer, once a batch or a checkpoint holds its records.
    fn clear_pending(&mut self) {
        self.records = 0;
        let is_old = self.statistics.batches.is_multiple_of(BUFFER_KEPT_BATCHES);
        if is_old || self.buffer.capacity() > BUFFER_KEPT_BYTES_MAX {
            self.buffer = BytesMut::new();
        }
        self.buffer.clear();
        self.buffer.resize(BATCH_HEADER_BYTES, 0);
    }

    /// The header of a new segment, whose capacity is set when the segment is filled.
    fn header(&self, number: u64, first: u64) -> Header {
        Header { identity: self.identity, number, first, capacity: 0, checkpoint: None }
    }

    /// Starts a new segment with room for a batch of `needed` bytes.
    pub(crate) fn start_segment(&mut self, needed: u64) -> Result<(), LogError> {
        let number = self.segments.last().map_or(1, |last| last + 1);
        let header = self.header(number, self.next);
        let old = self.append_segment(header, |header, _, size| {
            header.capacity = HEADER_BYTES as u64 + size.max(needed + 1);
            Ok(())
        })?;
        self.update_scrubber();
        // The old segment shrinks only after the new one is durable. In the other order, a crash in
        // between would leave a short last segment, which recovery reports as damage.
        if let Some(old) = old {
            self.shrink(old.file.as_ref(), old.header.number, old.end)?;
        }
        Ok(())
    }

    /// Creates a segment after all others and makes it the active one; returns the previous one. A
    /// full disk leaves everything unchanged.
    ///
    /// `fill` writes the checkpoint, if any, and sets the capacity. Its last argument is the number
    /// of bytes to reserve for batches.
    fn append_segment(
        &mut self,
        mut header: Header,
        fill: impl FnOnce(&mut Header, &dyn DiskFile, u64) -> Result<(), CreateError>,
    ) -> Result<Option<ActiveSegment>, LogError> {
        // A new log needs its full size, so that a volume that is too small is noticed at the first
        // start.
        if let Some(space) = self.disk.space(&names::segment(header.number))
            && !self.segments.is_empty()
        {
            let share = (space.free / FREE_SPACE_SHARES + 1).next_multiple_of(PAGE_BYTES as u64);
            self.segment_bytes = self.segment_bytes.min(share);
        }
        let size = self.segment_bytes;
        let file = self.place_segment(&mut header, |header, file| {
            fill(header, file, size)?;
            Ok(file.preallocate(header.capacity)?)
        })?;
        self.segments.push(header.number);
        self.segment_bytes = (size * 2).min(self.options.segment_bytes_max).max(size);
        self.statistics.segments += 1;
        Ok(self.active.replace(ActiveSegment::new(file, header)))
    }

    /// Creates a segment's file under a temporary name, fills it, and renames it once it is
    /// durable; a file that has the final name is replaced. A full disk leaves everything
    /// unchanged.
    fn place_segment(
        &mut self,
        header: &mut Header,
        fill: impl FnOnce(&mut Header, &dyn DiskFile) -> Result<(), CreateError>,
    ) -> Result<Box<dyn DiskFile>, LogError> {
        let name = names::segment(header.number);
        let temporary = format!("{name}{}", names::TEMPORARY);
        let path = self.disk.path(&temporary);
        let made = self.disk.create(&temporary).map_err(CreateError::Disk).and_then(|file| {
            fill(header, file.as_ref())?;
            file.write_at(0, &header.encode())?;
            Ok(file)
        });
        let file = match made {
            Ok(file) => file,
            Err(CreateError::Refused(error)) => return self.abandon(&temporary, error),
            Err(CreateError::Disk(error)) if is_full(&error) => {
                let bytes = header.capacity.max(self.segment_bytes);
                return self.abandon(&temporary, LogError::NoSpace { file: path, bytes });
            }
            Err(CreateError::Disk(error)) => return self.fail(LogError::io("making", path, error)),
        };
        // Older segments are deleted later, by `Superseded`. If they were deleted now, a crash
        // before the rename would leave no log at all.
        mutant!(LogRemovesFirst => self.remove_too_early(header));
        if let Err(error) = sync_and_rename(&*self.disk, &*file, &temporary, &name) {
            return self.fail(LogError::io("syncing and renaming", path, error));
        }
        Ok(file)
    }

    /// Deletes a file that could not be completed, and returns the reason.
    fn abandon<T>(&mut self, temporary: &str, error: LogError) -> Result<T, LogError> {
        match self.disk.remove(temporary) {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
                let path = self.disk.path(temporary);
                self.fail(LogError::io("removing", path, error))
            }
            _ => Err(error),
        }
    }

    /// Truncates a segment to `length` bytes, durably. A segment that is shorter than its capacity
    /// is known to have a successor: that is how recovery notices that the last files were deleted.
    pub(crate) fn shrink(
        &mut self,
        file: &dyn DiskFile,
        number: u64,
        length: u64,
    ) -> Result<(), LogError> {
        let result = file.shrink(length).and_then(|()| file.sync_all());
        self.fail_on_error("shrinking", number, result)
    }

    /// Takes the files that the checkpoint in segment `base` replaces out of the log. `snapshot` is
    /// the index of the snapshot that the checkpoint names.
    fn superseded(&mut self, base: u64, snapshot: Index) -> Superseded {
        let before = self.segments.partition_point(|number| *number < base);
        let segments = self.segments.drain(..before).collect();
        self.snapshot = snapshot;
        self.update_scrubber();
        Superseded::new(self.disk.clone(), segments, snapshot)
    }

    /// Only for the mutant `LogRemovesFirst`: deletes the segments that `header` will replace.
    fn remove_too_early(&self, header: &Header) {
        if header.checkpoint.is_some() {
            for number in self.segments.iter().filter(|number| **number <= header.number) {
                let _ = self.disk.remove(&names::segment(*number));
            }
        }
    }
}

/// Gives a complete file its final name. A crash leaves either the whole file under that name, or
/// what had the name before.
fn sync_and_rename(
    disk: &dyn Disk,
    file: &dyn DiskFile,
    from: &str,
    to: &str,
) -> std::io::Result<()> {
    mutant!(LogRenamesUnsynced => return disk.rename(from, to).and_then(|()| disk.sync_dir()));
    // Without this sync, a power failure could keep the rename and lose the content. The log would
    // then contain a segment with a torn header or checkpoint.
    file.sync_all()?;
    disk.rename(from, to)?;
    mutant!(LogForgetsFolder => return Ok(()));
    // Without this sync, a power failure could undo the rename. The next start would delete the
    // temporary file, with all records that were acknowledged in it meanwhile.
    disk.sync_dir()
}
