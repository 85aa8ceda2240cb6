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
use synod_core::{Encode, Index};

use crate::checkpoint::{MakeError, Superseded, put_record, write_checkpoint};
use crate::disk::{Disk, DiskFile};
use crate::error::{Damage, LogError, is_full, is_media_error};
use crate::mutants::Mutant;
use crate::names;
use crate::note::End;
use crate::recover::{Recovery, recover};
use crate::salvage::recover_or_salvage;
use crate::scrub::{Extent, Scrubber};
use crate::segment::{
    BATCH_HEADER_BYTES, Checkpoint, HEADER_BYTES, Header, Identity, Kind, PAGE_BYTES, Run,
    TRAILER_BYTES_MAX, seal_batch,
};
use crate::snapshot::Snapshots;
use crate::snapshot_file::SnapshotFile;

/// A buffer that one huge batch made larger than this is freed.
const BUFFER_KEPT_BYTES_MAX: usize = 8 << 20;
/// A batch of this size is not kept in the page cache, and a restart reads it from the disk.
const STREAMED_BYTES_MIN: usize = 1 << 20;

/// A new segment preallocates at most the free space divided by this: snapshots and reclaiming need
/// the rest.
const FREE_SPACE_SHARES: u64 = 8;

/// The options of the log.
#[derive(Clone, Copy, Debug)]
pub struct LogOptions {
    /// The size of the first segment after a start; each further one is twice as large.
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
    /// The choice for a member that has run before, and knows of so many members, itself included.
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
/// Invariants: at most one batch is written and not yet synced; no place in a file is written
/// twice; after a failed write or sync every call returns that error, for ever.
pub struct Log {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) identity: Identity,
    options: LogOptions,
    /// The live segments, ascending.
    segments: Vec<u64>,
    active: Option<Active>,
    /// Room for a batch header, then the records that are not in a batch yet, each with its length
    /// prefix.
    buffer: BytesMut,
    records: u32,
    /// The sequence number of the first record in `buffer`.
    next: u64,
    /// The last applied position whose records are durable; stored with the next batch.
    pub(crate) applied: Index,
    /// The snapshot that the log stands on.
    pub(crate) snapshot: Index,
    scrubber: Scrubber,
    /// The size of the next segment.
    segment_bytes: u64,
    written: Written,
    /// The segment that will follow the checkpoint in progress.
    following: Option<Header>,
    fatal: Option<LogError>,
    damage: Option<Damage>,
    statistics: Statistics,
}

/// The segment that is being written.
struct Active {
    file: Box<dyn DiskFile>,
    header: Header,
    salt: u32,
    /// The offset of the next batch.
    end: u64,
}

/// The state of the last batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Written {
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
    /// Bytes written, without preallocation.
    pub bytes: u64,
    /// Syncs of log data (one for each batch).
    pub syncs: u64,
    /// Segments made.
    pub segments: u64,
    /// Checkpoints written.
    pub checkpoints: u64,
}

impl Log {
    /// Opens the log in `disk`, or creates one.
    ///
    /// Everything that was found is durable when this returns. Temporary and superseded files are
    /// deleted.
    ///
    /// # Errors
    /// See [`LogError`]: each names what is wrong with the folder. Nothing was changed then.
    pub fn open(
        disk: Arc<dyn Disk>,
        identity: Identity,
        options: LogOptions,
    ) -> Result<(Log, Recovery), LogError> {
        Log::open_ahead(disk, identity, options, |_| ())
    }

    /// As [`Log::open`], but passes the snapshot that the log stands on to `ahead` before it reads
    /// the records, so that both can be loaded at the same time.
    ///
    /// # Errors
    /// As [`Log::open`].
    pub fn open_ahead(
        disk: Arc<dyn Disk>,
        identity: Identity,
        options: LogOptions,
        ahead: impl FnOnce(&SnapshotFile),
    ) -> Result<(Log, Recovery), LogError> {
        let found = match options.on_damage {
            OnDamage::Refuse => recover(&disk, identity, options.synced_before, ahead)?,
            OnDamage::Salvage => recover_or_salvage(&disk, identity, options.synced_before, ahead)?,
        };
        let damage = match &found.recovery.condition {
            Condition::Damaged(salvage) => {
                let (file, what) = (disk.path(""), salvage.cause.clone());
                Some(Damage { file, offset: 0, from_sequence: 0, to_sequence: None, what })
            }
            _ => None,
        };
        for name in &found.obsolete {
            match disk.remove(name) {
                // A repair has replaced a file whose inode is damaged.
                Err(error) if is_media_error(&error) && !name.ends_with(names::TEMPORARY) => {}
                removed => {
                    removed.map_err(|error| LogError::io("removing", disk.path(name), error))?
                }
            }
        }
        let mut log = Log {
            scrubber: Scrubber::new(disk.clone(), identity),
            snapshot: found.recovery.snapshot.as_ref().map_or(Index::ZERO, SnapshotFile::at),
            disk,
            identity,
            options,
            segments: found.segments,
            active: None,
            buffer: BytesMut::zeroed(BATCH_HEADER_BYTES),
            records: 0,
            next: found.next,
            applied: found.recovery.applied,
            segment_bytes: options
                .segment_bytes_first
                .min(options.segment_bytes_max)
                .max(PAGE_BYTES as u64),
            written: Written::Durable,
            following: None,
            fatal: None,
            damage,
            statistics: Statistics::default(),
        };
        // The names of files may not be durable if the process was killed before it synced the
        // folder.
        log.sync_dir()?;
        if let Some(last) = found.last {
            let header = last.header;
            if last.length > header.capacity {
                // Frees preallocated zeros: only the last segment has any.
                log.shrink(last.file.as_ref(), header.number, header.capacity)?;
            }
            let untouched = last.data_end <= last.end && last.end == header.batches_at();
            if untouched {
                // Nothing follows its header: it is as good as new, but has lost its preallocated
                // room.
                if last.length < header.capacity {
                    log.lengthen(last.file.as_ref(), &header)?;
                }
                let active = Active { file: last.file, header, salt: header.salt(), end: last.end };
                log.active = Some(active);
                log.publish();
            } else {
                // Data after the last batch stays: no place is ever written twice.
                log.start_segment(0)?;
                log.shrink(last.file.as_ref(), header.number, last.end.max(last.data_end))?;
            }
        } else if log.damage.is_none() {
            log.start_segment(0)?;
        }
        Ok((log, found.recovery))
    }

    /// Reads a log without opening it for writing: the folder is not changed. Also returns the
    /// sequence number of the next record.
    ///
    /// # Errors
    /// As [`Log::open`].
    pub fn examine(disk: Arc<dyn Disk>, identity: Identity) -> Result<(Recovery, u64), LogError> {
        let found = recover(&disk, identity, 0, |_| ())?;
        Ok((found.recovery, found.next))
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
        self.check()?;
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

    /// The sequence number of the next record; every earlier one is written or being written.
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
        self.sync_written()?;
        self.write()?;
        self.sync_written()
    }

    /// Writes the appended records as one batch, without a sync. Does nothing while another batch
    /// is in flight, because a batch proves that the previous one is durable.
    ///
    /// # Errors
    /// As [`Log::sync`].
    pub fn write(&mut self) -> Result<(), LogError> {
        self.check()?;
        if self.records == 0 || self.written == Written::InFlight {
            return Ok(());
        }
        let needed = (self.buffer.len() + TRAILER_BYTES_MAX) as u64;
        let has_room =
            self.active.as_ref().is_some_and(|active| active.end + needed < active.header.capacity);
        if !has_room {
            self.start_segment(needed)?;
        }
        let active = self.active.as_mut().expect("a segment was just made");
        let records = Run { first: self.next, count: self.records };
        seal_batch(&mut self.buffer, Kind::Records, records, self.applied, active.salt, active.end);
        let result = match self.buffer.len() {
            ..STREAMED_BYTES_MIN => active.file.write_at(active.end, &self.buffer),
            _ => active.file.stream_at(active.end, &self.buffer),
        };
        let number = active.header.number;
        self.end_if_failed("writing", number, result)?;
        let active = self.active.as_mut().expect("it was not ended");
        active.end += self.buffer.len() as u64;
        self.statistics.bytes += self.buffer.len() as u64;
        self.statistics.batches += 1;
        self.next += u64::from(self.records);
        self.written = Written::InFlight;
        self.forget_pending();
        Ok(())
    }

    /// Syncs the batch that [`Log::write`] has written; records appended since stay in memory.
    ///
    /// # Errors
    /// Any error ends the log.
    pub fn sync_written(&mut self) -> Result<(), LogError> {
        self.check()?;
        if self.written != Written::InFlight {
            return Ok(());
        }
        let active = self.active.as_ref().expect("something was written to it");
        let number = active.header.number;
        let mut result =
            if Mutant::LogConfirmsUnsynced.is_on() { Ok(()) } else { active.file.sync_data() };
        if result.is_err() && Mutant::LogRetriesSync.is_on() {
            result = active.file.sync_data();
        }
        self.end_if_failed("syncing", number, result)?;
        self.written = Written::Durable;
        self.statistics.syncs += 1;
        self.scrubber.extent().durable_before = self.next;
        Ok(())
    }

    /// Writes a mark, which proves on disk that the last batch was durable. It costs one more sync,
    /// so call it when idle and before a planned stop. Does nothing if there is a mark already, or
    /// if a batch is still to be synced.
    ///
    /// Without a mark, recovery could take sectors of the very last batch that the disk lost
    /// *after* it had confirmed them for a torn write.
    ///
    /// # Errors
    /// [`LogError::NoSpace`]: there is no mark yet, and the call may be retried. Any other error ends the log.
    pub fn mark(&mut self) -> Result<(), LogError> {
        self.check()?;
        let Some(active) = self.active.as_mut() else { return Ok(()) };
        if self.records > 0
            || self.written != Written::Durable
            || active.end == active.header.batches_at()
        {
            return Ok(());
        }
        let at = active.end.next_multiple_of(PAGE_BYTES as u64);
        let mut mark = BytesMut::zeroed(BATCH_HEADER_BYTES);
        seal_batch(
            &mut mark,
            Kind::Mark,
            Run { first: self.next, count: 0 },
            self.applied,
            active.salt,
            at,
        );
        if at + mark.len() as u64 >= active.header.capacity {
            if Mutant::LogSkipsLastMark.is_on() {
                return Ok(());
            }
            // A new segment's header proves the same.
            self.start_segment(0)?;
            self.written = Written::Marked;
            return Ok(());
        }
        let number = active.header.number;
        let result = active.file.write_at(at, &mark).and_then(|()| active.file.sync_data());
        active.end = at + mark.len() as u64;
        self.end_if_failed("marking", number, result)?;
        self.statistics.bytes += mark.len() as u64;
        self.written = Written::Marked;
        Ok(())
    }

    /// Starts the log anew: `records`, above the saved snapshot at `snapshot`, replace everything
    /// appended so far, synced or not ([`Index::ZERO`]: no snapshot). They are durable when this
    /// returns.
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
        self.check()?;
        self.find_snapshot(snapshot)?;
        let records_count = records.len() as u64;
        // Sequence numbers are never reused, even if their records were dropped.
        let first = self.next + u64::from(self.records);
        let number = self.segments.last().map_or(1, |last| last + 1);
        let checkpoint = Checkpoint { snapshot: snapshot.0, bytes: 0, records: records_count };
        let mut header = self.header(number, first, 0);
        header.checkpoint = Some(checkpoint);
        let applied = self.applied;
        self.make_segment(header, |header, file, size| {
            let bytes = write_checkpoint(header, file, records, applied)?;
            header.checkpoint = Some(Checkpoint { bytes, ..checkpoint });
            header.capacity = HEADER_BYTES as u64 + bytes + size;
            Ok(())
        })?;
        self.next = first + records_count;
        self.forget_pending();
        self.written = Written::Durable;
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
        self.sync()?;
        self.start_segment(0)?;
        self.written = Written::Marked;
        self.following = self.active.as_ref().map(|active| active.header);
        Ok(())
    }

    /// Finishes a checkpoint, once the snapshot at `snapshot` is saved: `records`, above it,
    /// replace everything that was appended before the checkpoint began; later records stay. They
    /// are durable when this returns. Returns `None`, and changes nothing, if no checkpoint was
    /// begun or another one has come since.
    ///
    /// # Errors
    /// As [`Log::checkpoint`].
    pub fn finish_checkpoint<R: Encode>(
        &mut self,
        snapshot: Index,
        records: &[R],
    ) -> Result<Option<Superseded>, LogError> {
        self.check()?;
        self.find_snapshot(snapshot)?;
        let records_count = records.len() as u64;
        // They reuse the sequence numbers of the records that they replace, of which there are at
        // least as many.
        let Some(following) = self.following.take_if(|following| following.first > records_count)
        else {
            return Ok(None);
        };
        let number =
            if Mutant::LogCutsTooFar.is_on() { following.number } else { following.number - 1 };
        let mut header = self.header(number, following.first - records_count, 0);
        let checkpoint = Checkpoint { snapshot: snapshot.0, bytes: 0, records: records_count };
        header.checkpoint = Some(checkpoint);
        let applied = self.applied;
        // Otherwise the rename would free that segment, on the log's own thread.
        let replaced = self.disk.retire(&names::segment(number));
        self.scrubber.extent().segments.clear();
        let placed = self.place_segment(&mut header, |header, file| {
            let bytes = write_checkpoint(header, file, records, applied)?;
            header.checkpoint = Some(Checkpoint { bytes, ..checkpoint });
            // Larger than the file, which marks a segment that has a successor.
            header.capacity = HEADER_BYTES as u64 + bytes + 1;
            Ok(())
        });
        if let Err(LogError::NoSpace { .. }) = placed {
            self.following = Some(following);
            self.publish();
        }
        if let Some(fatal) = self.fatal.clone() {
            // The rename may not be durable, and a second sync proves nothing: the segment must
            // stay whole.
            std::mem::forget(replaced);
            return Err(fatal);
        }
        placed?;
        self.statistics.checkpoints += 1;
        Ok(Some(self.superseded(header.number, snapshot).with_replaced(replaced)))
    }

    /// Checks that the snapshot of a checkpoint exists.
    fn find_snapshot(&self, at: Index) -> Result<(), LogError> {
        if at > Index::ZERO { self.snapshots().open(at).map(|_| ()) } else { Ok(()) }
    }

    /// This folder's snapshots, for any thread.
    #[must_use]
    pub fn snapshots(&self) -> Snapshots {
        Snapshots::new(self.disk.clone(), self.identity.cluster)
    }

    /// Checks this log's files, on any thread.
    #[must_use]
    pub fn scrubber(&self) -> Scrubber {
        self.scrubber.clone()
    }

    /// Shows the present files to the scrub.
    fn publish(&self) {
        let mut extent = self.scrubber.extent();
        let durable_before =
            if self.written == Written::InFlight { extent.durable_before } else { self.next };
        *extent =
            Extent { segments: self.segments.clone(), snapshot: self.snapshot, durable_before };
    }

    /// Where the log ends, if everything that was appended is durable.
    pub(crate) fn durable_end(&self) -> Option<End> {
        let active = self
            .active
            .as_ref()
            .filter(|_| self.records == 0 && self.written != Written::InFlight)?;
        Some(End { sequence: self.next, segment: active.header.number, offset: active.end })
    }

    /// Counters since the log was opened.
    #[must_use]
    pub fn statistics(&self) -> Statistics {
        self.statistics
    }

    /// The disk that it is on.
    #[must_use]
    pub fn disk(&self) -> Arc<dyn Disk> {
        self.disk.clone()
    }

    /// The error that ended the log, if any.
    #[must_use]
    pub fn fatal(&self) -> Option<&LogError> {
        self.fatal.as_ref()
    }

    fn check(&self) -> Result<(), LogError> {
        self.fatal.clone().map_or(Ok(()), Err)
    }

    /// Stores a fatal error, which every later call returns.
    pub(crate) fn end<T>(&mut self, error: LogError) -> Result<T, LogError> {
        if error.is_fatal() {
            self.fatal.get_or_insert(error.clone());
        }
        Err(error)
    }

    fn end_if_failed(
        &mut self,
        action: &'static str,
        number: u64,
        result: std::io::Result<()>,
    ) -> Result<(), LogError> {
        let Err(error) = result else { return Ok(()) };
        let path = self.disk.path(&names::segment(number));
        self.end(LogError::io(action, path, error))
    }

    fn forget_pending(&mut self) {
        self.records = 0;
        if self.buffer.capacity() > BUFFER_KEPT_BYTES_MAX {
            self.buffer = BytesMut::new();
        }
        self.buffer.clear();
        self.buffer.resize(BATCH_HEADER_BYTES, 0);
    }

    fn header(&self, number: u64, first: u64, capacity: u64) -> Header {
        Header { identity: self.identity, number, first, capacity, checkpoint: None }
    }

    /// Starts a new segment with room for a batch of `needed` bytes.
    fn start_segment(&mut self, needed: u64) -> Result<(), LogError> {
        let number = self.segments.last().map_or(1, |last| last + 1);
        let header = self.header(number, self.next, 0);
        let before = self.active.as_ref().map(|active| (active.header.number, active.end));
        let old = self.make_segment(header, |header, _, size| {
            header.capacity = HEADER_BYTES as u64 + size.max(needed + 1);
            Ok(())
        })?;
        self.publish();
        if let (Some(old), Some((number, end))) = (old, before) {
            self.shrink(old.file.as_ref(), number, end)?;
        }
        Ok(())
    }

    /// Creates a segment after all others and makes it the active one; returns the previous one. A
    /// full disk leaves everything unchanged.
    fn make_segment(
        &mut self,
        mut header: Header,
        fill: impl FnOnce(&mut Header, &dyn DiskFile, u64) -> Result<(), MakeError>,
    ) -> Result<Option<Active>, LogError> {
        // A new log needs its full size, so that a volume that is too small is noticed at the first
        // start.
        if let Some(space) =
            self.disk.space(&names::segment(header.number)).filter(|_| !self.segments.is_empty())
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
        let active = Active { file, header, salt: header.salt(), end: header.batches_at() };
        Ok(self.active.replace(active))
    }

    /// Creates a segment's file under a temporary name, fills it, and renames it once it is
    /// durable; a file that has the final name is replaced. A full disk leaves everything
    /// unchanged.
    fn place_segment(
        &mut self,
        header: &mut Header,
        fill: impl FnOnce(&mut Header, &dyn DiskFile) -> Result<(), MakeError>,
    ) -> Result<Box<dyn DiskFile>, LogError> {
        let name = names::segment(header.number);
        let temporary = format!("{name}{}", names::TEMPORARY);
        let path = self.disk.path(&temporary);
        let made = self.disk.create(&temporary).map_err(MakeError::Disk).and_then(|file| {
            fill(header, file.as_ref())?;
            file.write_at(0, &header.encode())?;
            Ok(file)
        });
        let file = match made {
            Ok(file) => file,
            Err(MakeError::Refused(error)) => {
                return self.abandon(&temporary, error);
            }
            Err(MakeError::Disk(error)) if is_full(&error) => {
                let bytes = header.capacity.max(self.segment_bytes);
                return self.abandon(&temporary, LogError::NoSpace { file: path, bytes });
            }
            Err(MakeError::Disk(error)) => return self.end(LogError::io("making", path, error)),
        };
        if Mutant::LogRemovesFirst.is_on() && header.checkpoint.is_some() {
            for number in self.segments.iter().filter(|number| **number <= header.number) {
                let _ = self.disk.remove(&names::segment(*number));
            }
        }
        let synced = if Mutant::LogRenamesUnsynced.is_on() { Ok(()) } else { file.sync_all() };
        let placed = synced.and_then(|()| self.disk.rename(&temporary, &name));
        let is_forgetful = Mutant::LogForgetsFolder.is_on();
        if let Err(error) =
            placed.and_then(|()| if is_forgetful { Ok(()) } else { self.disk.sync_dir() })
        {
            return self.end(LogError::io("syncing and renaming", path, error));
        }
        Ok(file)
    }

    /// Deletes a file that could not be completed, and returns the reason.
    fn abandon<T>(&mut self, temporary: &str, error: LogError) -> Result<T, LogError> {
        match self.disk.remove(temporary) {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
                let path = self.disk.path(temporary);
                self.end(LogError::io("removing", path, error))
            }
            _ => Err(error),
        }
    }

    /// Frees the room after the last batch of a segment that now has a successor. A segment shorter
    /// than its capacity is known to have a successor, so this is synced, too.
    fn shrink(&mut self, file: &dyn DiskFile, number: u64, length: u64) -> Result<(), LogError> {
        let result = file.shrink(length).and_then(|()| file.sync_all());
        self.end_if_failed("shrinking", number, result)
    }

    /// Extends a segment to its original capacity.
    fn lengthen(&mut self, file: &dyn DiskFile, header: &Header) -> Result<(), LogError> {
        let result = file.preallocate(header.capacity).and_then(|()| file.sync_all());
        self.end_if_failed("lengthening", header.number, result)
    }

    fn sync_dir(&mut self) -> Result<(), LogError> {
        let result = self.disk.sync_dir();
        result.or_else(|error| self.end(LogError::io("syncing", self.disk.path(""), error)))
    }

    /// The files that the checkpoint in segment `base` replaces.
    fn superseded(&mut self, base: u64, snapshot: Index) -> Superseded {
        let before = self.segments.partition_point(|number| *number < base);
        let segments = self.segments.drain(..before).collect();
        self.snapshot = snapshot;
        self.publish();
        Superseded::new(self.disk.clone(), segments, snapshot)
    }
}
