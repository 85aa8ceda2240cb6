//! The segments of one member: sealing runs, and deleting the files that nothing needs.
//!
//! A *segment* is a file of compressed blocks of long values. A *run* is a sequence of blocks,
//! which is *sealed* by appending it to a segment and syncing that. A *sweep* deletes segments.
//!
//! A snapshot names sealed runs instead of copying their values, and then the log that held those
//! values is discarded. From then on the segment has the member's only copy. Three rules protect
//! it:
//!
//! 1. **A run is sealed only when its blocks and its file's name are synced.** Otherwise a power
//!    failure could keep the snapshot and lose the blocks that it names.
//! 2. **After a failed write or sync, a segment gets no more blocks.** The system may have dropped
//!    the unwritten pages, so a second sync would prove nothing. The run stays in memory, and goes
//!    to a new segment.
//! 3. **A segment is deleted only when neither a state in memory nor a snapshot on disk needs it.**
//!    After a compaction the running store may be done with a segment, but a restart would begin
//!    from the last snapshot, which still names it. [`Files::empty_replaced`] has one exception.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Weak};
use std::time::Duration;
use std::{fmt, io};

use bytes::Bytes;
use parking_lot::{Condvar, Mutex};
use synod_core::repair::is_damage;
use synod_core::{Index, mutant};
use synod_wal::Disk;

use crate::block::{self, PlainBlock};
use crate::cache::Cache;
use crate::dictionary::Dictionary;
use crate::header;
use crate::mutants::Mutant;
use crate::options::Options;
use crate::run::{Block, BlockRun, RunLocation};
use crate::scratch::Scratch;
use crate::segment::{self, Segment, Shared, with_path};
use crate::volume::Volume;

/// Runs that share one sync when sealing is behind.
const RUNS_AT_ONCE: usize = 4;
/// The pause after sealing has failed.
const SEAL_AGAIN_AFTER: Duration = Duration::from_secs(1);
/// The number of recorded snapshots above which a sweep lists the disk even if every segment is in
/// use. Otherwise the records of deleted snapshots would pile up.
const SNAPSHOTS_USUAL: usize = 4;

/// Figures for metrics.
#[derive(Clone, Copy, Debug, Default)]
pub struct Numbers {
    /// The size of all segments.
    pub file_bytes: u64,
    /// The size of the blocks in the cache.
    pub cached_bytes: u64,
    /// The size of the full runs that wait for their seal.
    pub unsealed_bytes: u64,
    /// Blocks that were read from a segment.
    pub blocks_read: u64,
    /// Blocks that could not be read, or were damaged.
    pub reads_failed: u64,
    /// Segments that are marked as damaged, and not deleted yet.
    pub damaged_files: usize,
}

/// The segments and the cache of one member.
pub struct Files {
    pub(crate) options: Options,
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) shared: Arc<Shared>,
    queue: Mutex<Queue>,
    /// Wakes the sealing thread when a run is queued, or the queue is closed.
    queued: Condvar,
    /// The segment for new values; locked while runs are sealed.
    fresh: Mutex<Option<Arc<Segment>>>,
    /// The segment for values that are rewritten, by reclaiming or by a repair. They are kept
    /// apart, because a value that has survived a compaction will probably outlive new ones.
    pub(crate) survivors: Mutex<Option<Arc<Segment>>>,
    /// The number of this process's first new segment. Lower numbers belong to earlier processes.
    first_number: u64,
    pub(crate) volume: Mutex<Volume>,
    next_number: AtomicU64,
    /// See [`Files::rely_on_peers`].
    pub(crate) has_peers: AtomicBool,
    /// Locked while segments that have left `known` are still on the disk.
    deleting: Mutex<()>,
    known: Mutex<Inventory>,
}

/// The runs that wait for their seal, oldest first, with their sizes.
#[derive(Default)]
struct Queue {
    /// The references are weak, so that the runs of a dropped state are never written.
    runs: VecDeque<(Weak<BlockRun>, u64)>,
    bytes: u64,
    is_closed: bool,
}

/// The runs of a snapshot: the numbers of segments, each with the bytes of its runs.
pub(crate) type NamedRuns = BTreeMap<u64, Vec<Range<u64>>>;

/// The segments on the disk, and the snapshots that need them.
#[derive(Default)]
struct Inventory {
    /// Every segment on the disk, by number. The entry is `None` until this process opens the file.
    segments: BTreeMap<u64, Option<Arc<Segment>>>,
    /// What each snapshot names.
    snapshots: BTreeMap<Index, NamedRuns>,
    /// The snapshots that may be read although their files are gone; see [`Files::guard`].
    guarded: Vec<(Index, Weak<()>)>,
    /// The number of calls of [`Files::keep_for`], which shows whether one has raced with a sweep.
    announcements: u64,
}

impl Inventory {
    fn open_segments(&self) -> impl Iterator<Item = &Arc<Segment>> {
        self.segments.values().flatten()
    }

    /// The size of the open segments that no state in memory uses.
    fn unused_bytes(&self) -> u64 {
        let unused = self.segments.values().filter(|segment| is_unused(segment));
        unused.flatten().map(|segment| segment.length()).sum()
    }

    /// Forgets the snapshots whose files are gone, except those that are still being read.
    fn forget_snapshots(&mut self, gone: &BTreeSet<Index>) {
        for at in gone {
            let is_guarded =
                self.guarded.iter().any(|(other, guard)| other == at && guard.strong_count() > 0);
            if !is_guarded {
                self.snapshots.remove(at);
            }
        }
    }
}

impl Files {
    /// Lists the segments of a disk. The snapshot from which the member starts must be
    /// [announced](crate::Table::announce) before the first [`Files::sweep`].
    ///
    /// # Errors
    /// If the disk cannot be listed.
    pub fn open(disk: Arc<dyn Disk>, options: Options) -> io::Result<Arc<Files>> {
        let entries = disk.list().map_err(|error| with_path(&disk.path(""), &error))?;
        let found = entries.iter().filter_map(|entry| segment::number_of(&entry.name));
        Ok(Files::new(disk, options, found.collect()))
    }

    /// Keeps values in nameless files in a directory, which disappear when the process exits. If no
    /// file can be written there, values stay in memory.
    #[must_use]
    pub fn scratch(directory: &Path) -> Arc<Files> {
        // Few files, because the limit of open ones may be low; they are never reclaimed.
        // The values are read in the order of their revisions, for which long blocks are best.
        let options = Options {
            are_linked: false,
            segment_bytes: 1 << 30,
            block_bytes: 16 << 10,
            dictionary_bytes: 0,
            ..Options::default()
        };
        Files::new(Arc::new(Scratch(directory.to_owned())), options, BTreeSet::new())
    }

    fn new(disk: Arc<dyn Disk>, options: Options, found: BTreeSet<u64>) -> Arc<Files> {
        assert!(header::has_room_for(options.dictionary_bytes), "a dictionary fits into a header");
        let first_number = found.last().map_or(1, |last| last.saturating_add(1));
        let cache = Cache::new(options.cache_bytes_min, options.cache_bytes);
        Arc::new(Files {
            options,
            disk,
            shared: Arc::new(Shared {
                cache,
                blocks_read: 0.into(),
                reads_failed: 0.into(),
                relied_on: Mutex::default(),
            }),
            queue: Mutex::default(),
            queued: Condvar::new(),
            fresh: Mutex::default(),
            survivors: Mutex::default(),
            first_number,
            volume: Mutex::default(),
            next_number: first_number.into(),
            has_peers: false.into(),
            deleting: Mutex::default(),
            known: Mutex::new(Inventory {
                segments: found.into_iter().map(|number| (number, None)).collect(),
                ..Inventory::default()
            }),
        })
    }

    /// Lets a snapshot be opened although some of its segments are missing or truncated, because
    /// peers can supply those values. The member would otherwise give up its whole state, which may
    /// have the last copies of the peers' own damaged values.
    pub fn rely_on_peers(&self) {
        self.has_peers.store(true, Relaxed);
    }

    /// Whether snapshots name sealed runs.
    #[must_use]
    pub fn are_linked(&self) -> bool {
        self.options.are_linked
    }

    /// Shrinks the cache by a step; call it about twice a second. Reads that need the memory make
    /// the cache grow again.
    pub fn shrink_cache(&self) {
        self.shared.cache.shrink();
    }

    /// The current figures.
    #[must_use]
    pub fn numbers(&self) -> Numbers {
        let file_bytes = self.known.lock().open_segments().map(|segment| segment.length()).sum();
        Numbers {
            damaged_files: self.damaged_segments().len(),
            file_bytes,
            cached_bytes: self.shared.cache.bytes() as u64,
            unsealed_bytes: self.unsealed_bytes(),
            blocks_read: self.shared.blocks_read.load(Relaxed),
            reads_failed: self.shared.reads_failed.load(Relaxed),
        }
    }

    pub(crate) fn unsealed_bytes(&self) -> u64 {
        self.queue.lock().bytes
    }

    /// Queues a full run for the sealing thread. If that thread is far behind, the caller seals
    /// runs itself, which slows writes down to the disk's speed instead of filling the memory.
    pub(crate) fn enqueue(&self, run: &Arc<BlockRun>) {
        assert!(run.sealed().is_none(), "only a new run waits for its seal");
        let mut queue = self.queue.lock();
        queue.runs.push_back((Arc::downgrade(run), run.bytes));
        queue.bytes += run.bytes;
        let is_behind = queue.bytes > self.options.unsealed_bytes_max;
        drop(queue);
        self.queued.notify_one();
        if is_behind {
            // The values are safe in memory, and the sealing thread reports the cause.
            let _ = self.seal();
        }
    }

    /// Seals the oldest waiting runs; false if there were none.
    ///
    /// # Errors
    /// If they cannot be written; they keep waiting then.
    pub fn seal(&self) -> io::Result<bool> {
        let mut fresh = self.fresh.lock();
        // After a failure the disk may be nearly full, and one run may fit where several do not.
        let count = if self.volume.lock().failure.is_some() { 1 } else { RUNS_AT_ONCE };
        let oldest: Vec<_> = self.queue.lock().runs.iter().take(count).cloned().collect();
        // A run that no longer exists belonged to a state that was replaced.
        let runs: Vec<Arc<BlockRun>> = oldest.iter().filter_map(|(run, _)| run.upgrade()).collect();
        let written = self.check_room(&runs).and_then(|()| self.write(&mut fresh, &runs, true));
        let mut queue = self.queue.lock();
        if written.is_ok() {
            assert!(
                runs.iter().all(|run| run.sealed().is_some()),
                "a run leaves the queue only when it is sealed"
            );
            queue.runs.drain(..oldest.len());
        }
        queue.runs.retain(|(run, _)| run.strong_count() > 0);
        queue.bytes = queue.runs.iter().map(|(_, bytes)| bytes).sum();
        drop(queue);
        self.volume.lock().failure = written.as_ref().err().map(io::Error::kind);
        self.measure();
        written.map(|()| !oldest.is_empty())
    }

    /// Refuses runs that would take the last part of the reserve. On a completely full volume no
    /// snapshot could be written, and without a new snapshot no segment can be deleted.
    fn check_room(&self, runs: &[Arc<BlockRun>]) -> io::Result<()> {
        let volume = self.measure();
        let bytes: u64 = runs.iter().map(|run| run.bytes).sum();
        if bytes <= volume.free().saturating_sub(volume.floor(&self.options)) {
            return Ok(());
        }
        let what = format!(
            "{}: not enough disk space for {bytes} more bytes of values",
            self.disk.path("")
        );
        Err(io::Error::new(io::ErrorKind::StorageFull, what))
    }

    /// Seals runs as they come, until [`Files::close`]: the work of one thread.
    pub fn keep_sealing(&self) {
        loop {
            let failure = self.seal().err();
            let mut queue = self.queue.lock();
            if let Some(error) = failure {
                tracing::error!(%error, "cannot write values to their file; they stay in memory, retrying");
                self.queued.wait_while_for(&mut queue, |queue| !queue.is_closed, SEAL_AGAIN_AFTER);
            }
            self.queued.wait_while(&mut queue, |queue| queue.runs.is_empty() && !queue.is_closed);
            if queue.is_closed {
                return;
            }
        }
    }

    /// Ends [`Files::keep_sealing`].
    pub fn close(&self) {
        self.queue.lock().is_closed = true;
        self.queued.notify_all();
    }

    /// Appends runs to the segment in `to`, or to a new one, and seals them. Afterwards `to` holds
    /// the segment if it may get more runs. With `fills_cache`, the blocks are also added to the
    /// cache.
    pub(crate) fn write(
        &self,
        to: &mut Option<Arc<Segment>>,
        runs: &[Arc<BlockRun>],
        fills_cache: bool,
    ) -> io::Result<()> {
        if runs.is_empty() {
            return Ok(());
        }
        let plain_runs: Vec<_> =
            runs.iter().map(|run| run.plain(self.options.block_bytes)).collect();
        // Rule 2: the segment is put back only if everything succeeds.
        let segment = self.segment_for(&plain_runs, to.take())?;
        let dictionary = segment.dictionary.as_ref().map(Dictionary::for_writing).transpose()?;
        assert!(
            segment.number >= self.first_number,
            "the files of an earlier process get no more blocks"
        );
        let start = segment.length();
        let mut bytes = if start == 0 { segment.header() } else { Vec::new() };
        let mut locations = Vec::new();
        let mut plain_blocks = Vec::new();
        for run in plain_runs {
            let first = bytes.len();
            let mut blocks = Vec::new();
            for plain in run {
                let offset = start + bytes.len() as u64;
                block::pack(&plain.bytes, segment.number, offset, dictionary.as_ref(), &mut bytes)?;
                blocks.push(Block {
                    last: plain.last,
                    end: (bytes.len() - first) as u32,
                    plain_bytes: plain.bytes.len() as u32,
                });
                plain_blocks.push((offset, plain.bytes));
            }
            locations.push(RunLocation {
                segment: segment.clone(),
                offset: start + first as u64,
                blocks: blocks.into(),
            });
        }

        let written = self.write_durably(&segment, start, &bytes);
        if written.as_ref().is_err_and(synod_wal::is_full) {
            // Nothing refers to the part that was written, and its space is needed.
            let _ = segment.file.shrink(start);
        }
        written.map_err(|error| with_path(&segment.path, &error))?;
        let before = segment.length.swap(start + bytes.len() as u64, Relaxed);
        assert_eq!(before, start, "a segment has one writer");

        if fills_cache && self.options.cache_bytes > 0 {
            for (offset, plain) in &plain_blocks {
                // A slice would keep its neighbours in memory, which the cache does not count.
                self.shared.cache.insert((segment.number, *offset), &Bytes::copy_from_slice(plain));
            }
        }
        // Rule 1: only now may a snapshot name the runs.
        for (run, location) in runs.iter().zip(locations) {
            run.seal(location);
        }
        let full_bytes = self.volume.lock().segment_bytes(&self.options);
        if segment.length() < full_bytes {
            *to = Some(segment);
        }
        Ok(())
    }

    /// Writes `bytes` at `offset` of a segment, so that they survive a power failure.
    fn write_durably(&self, segment: &Segment, offset: u64, bytes: &[u8]) -> io::Result<()> {
        segment.file.write_at(offset, bytes)?;
        if offset > 0 {
            return segment.file.sync_data();
        }
        // The file is new, and syncing a file does not sync its name.
        segment.file.sync_all()?;
        self.disk.sync_dir()
    }

    /// Chooses between the `open` segment and a new one for the blocks of these runs. A segment that
    /// began with long values has no dictionary, so it ends when many short values come.
    fn segment_for(
        &self,
        runs: &[Vec<PlainBlock>],
        open: Option<Arc<Segment>>,
    ) -> io::Result<Arc<Segment>> {
        if let Some(segment) = &open
            && segment.dictionary.is_some()
        {
            return Ok(segment.clone());
        }
        let blocks = runs.iter().flatten().map(|block| &block.bytes[..]);
        match (open, Dictionary::build(blocks, self.options.dictionary_bytes)) {
            (Some(segment), None) => Ok(segment),
            (_, dictionary) => self.create(dictionary),
        }
    }

    /// Creates an empty segment with the next number.
    fn create(&self, dictionary: Option<Dictionary>) -> io::Result<Arc<Segment>> {
        let number = self.next_number.fetch_add(1, Relaxed);
        let segment =
            Arc::new(Segment::create(&*self.disk, number, dictionary, self.shared.clone())?);
        let other = self.known.lock().segments.insert(number, Some(segment.clone()));
        assert!(other.is_none(), "the number of a segment is used once");
        Ok(segment)
    }

    /// Opens a segment that a snapshot names.
    pub(crate) fn named_segment(&self, number: u64) -> io::Result<Arc<Segment>> {
        match self.segment(number) {
            Err(error) if is_damage(&error) && self.has_peers.load(Relaxed) => {
                tracing::error!(%error, "a file of values is damaged; repairing it from the peers");
                // The number of a missing file may be above all that the directory has.
                self.next_number.fetch_max(number.saturating_add(1), Relaxed);
                Ok(self.register(Segment::open_remains(&*self.disk, number, self.shared.clone())?))
            }
            opened => opened,
        }
    }

    fn segment(&self, number: u64) -> io::Result<Arc<Segment>> {
        if let Some(Some(segment)) = self.known.lock().segments.get(&number) {
            return Ok(segment.clone());
        }
        Ok(self.register(Segment::open(&*self.disk, number, self.shared.clone())?))
    }

    /// Adds an opened segment to the inventory, unless another thread has done so meanwhile.
    fn register(&self, segment: Segment) -> Arc<Segment> {
        let mut known = self.known.lock();
        known.segments.entry(segment.number).or_default().get_or_insert(Arc::new(segment)).clone()
    }

    /// The open segments that a snapshot names.
    pub(crate) fn named_segments(&self) -> Vec<Arc<Segment>> {
        let known = self.known.lock();
        let is_named = |number| known.snapshots.values().any(|named| named.contains_key(&number));
        known.open_segments().filter(|segment| is_named(segment.number)).cloned().collect()
    }

    /// The bytes of the runs that snapshots name in a segment.
    pub(crate) fn named_runs(&self, number: u64) -> Vec<Range<u64>> {
        let known = self.known.lock();
        known.snapshots.values().filter_map(|named| named.get(&number)).flatten().cloned().collect()
    }

    pub(crate) fn damaged_segments(&self) -> Vec<Arc<Segment>> {
        self.known.lock().open_segments().filter(|segment| segment.is_damaged()).cloned().collect()
    }

    /// The damaged segments that no state in memory uses.
    pub(crate) fn replaced_segments(&self) -> Vec<Arc<Segment>> {
        let known = self.known.lock();
        let unused = known.segments.values().filter(|segment| is_unused(segment)).flatten();
        unused.filter(|segment| segment.is_damaged()).cloned().collect()
    }

    /// Opens all segments, and syncs those of earlier processes, so that a received state can refer
    /// to their blocks. Leaves out a segment if either step fails.
    pub(crate) fn durable_segments(&self) -> BTreeMap<u64, Arc<Segment>> {
        let _deleting = self.deleting.lock();
        let numbers: Vec<u64> = self.known.lock().segments.keys().copied().collect();
        let mut durable = BTreeMap::new();
        for number in numbers {
            let Ok(segment) = self.segment(number) else { continue };
            if number < self.first_number {
                // An earlier process may have been killed before its sync, so the last blocks may
                // be only in the page cache. Opening the log has already synced the file's name.
                let Ok(()) = segment.file.settle(0) else { continue };
            }
            durable.insert(number, segment);
        }
        durable
    }

    /// Appends no more to the segments that `is_spent` chooses, so that they can be deleted.
    pub(crate) fn stop_appending(&self, is_spent: impl Fn(&Segment) -> bool) {
        for open in [&self.fresh, &self.survivors] {
            open.lock().take_if(|segment| is_spent(segment));
        }
    }

    /// Keeps the segments of these runs as long as the disk has a snapshot at `at`, complete or not.
    pub(crate) fn keep_for(&self, at: Index, runs: NamedRuns) {
        let mut known = self.known.lock();
        known.snapshots.entry(at).or_default().extend(runs);
        known.announcements += 1;
    }

    /// Keeps the segments of the snapshot at `at` until the result is dropped, even if the
    /// snapshot's file is deleted while it is being read.
    #[must_use]
    pub fn guard(&self, at: Index) -> Arc<()> {
        let guard = Arc::new(());
        let mut known = self.known.lock();
        known.guarded.retain(|(_, guard)| guard.strong_count() > 0);
        known.guarded.push((at, Arc::downgrade(&guard)));
        guard
    }

    /// Deletes the segments that no state in memory and no snapshot needs, and returns how many. Do
    /// not call it while a repair may still find the last copy of a value in such a segment. Also
    /// measures the [space](Files::space).
    ///
    /// # Errors
    /// If the disk cannot be listed, or a file cannot be deleted; the next start finds it again.
    pub fn sweep(&self) -> io::Result<usize> {
        let has_damage = !self.damaged_segments().is_empty();
        if has_damage {
            // A segment that may get more runs is never deleted.
            self.stop_appending(Segment::is_damaged);
        }
        let deleted = self.delete_unneeded(0)?;
        // The unused segments that remain are kept for a snapshot, so a newer one would free them.
        let stale = self.known.lock().unused_bytes();
        // A newer snapshot would also replace the log and the last snapshot.
        let crowding = self.crowding_bytes()?;
        let mut volume = self.volume.lock();
        volume.stale_bytes = stale + crowding;
        volume.repair_needs_room &= has_damage;
        volume.awaits_state &= has_damage;
        volume.borrowed_bytes = volume.borrowed_bytes.min(stale);
        // Each failed seal leaves an empty file. If its deletion counted as progress, failing
        // snapshots would follow each other without a pause.
        let freed = deleted.iter().filter(|bytes| **bytes != Some(0)).count();
        mutant!(EmptyFileFreesSpace => let freed = deleted.len());
        volume.files_deleted += freed as u64;
        Ok(deleted.len())
    }

    /// The numbers of the segments that this process has created.
    pub(crate) fn own_numbers(&self) -> Range<u64> {
        self.first_number..self.next_number.load(Relaxed)
    }

    /// Deletes the unneeded segments from number `first` on. Returns the length of each in bytes,
    /// or `None` for a segment that this process has never opened.
    pub(crate) fn delete_unneeded(&self, first: u64) -> io::Result<Vec<Option<u64>>> {
        let _deleting = self.deleting.lock();
        let known = self.known.lock();
        if known.snapshots.len() <= SNAPSHOTS_USUAL && !known.segments.values().any(is_unused) {
            return Ok(Vec::new());
        }
        let mut gone: BTreeSet<Index> = known.snapshots.keys().copied().collect();
        let announcements = known.announcements;
        drop(known);

        // One listing can miss a snapshot that is being renamed, whose segments would then be
        // deleted. A snapshot is renamed only once, so it cannot be missed twice.
        for _ in 0..2 {
            let present = synod_wal::snapshots_on(&*self.disk)?;
            gone.retain(|at| !present.contains(at));
        }

        let mut known = self.known.lock();
        // A failed snapshot may have been begun again at the same index since the listing. So after
        // any announcement the listing is outdated, and all snapshots stay until the next sweep.
        if known.announcements == announcements {
            known.forget_snapshots(&gone);
        }
        let unneeded = self.close_unneeded(&mut known, first);
        drop(known);

        for number in unneeded.keys() {
            self.shared.cache.forget(*number);
            let name = segment::name(*number);
            // While this handle exists, removing the name frees no space. That happens later, in
            // steps.
            let _freed_afterwards = self.disk.retire(&name);
            match self.disk.remove(&name) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => {
                    return Err(with_path(&self.disk.path(&name), &error));
                }
                _ => {}
            }
        }
        Ok(unneeded.into_values().collect())
    }

    /// Closes the segments from number `first` on that rule 3 allows to delete, and removes them
    /// from `known`. Returns their numbers, each with its length if the segment was open.
    fn close_unneeded(&self, known: &mut Inventory, first: u64) -> BTreeMap<u64, Option<u64>> {
        let Inventory { segments, snapshots, .. } = known;
        let is_named = |number: &u64| snapshots.values().any(|named| named.contains_key(number));
        let unneeded =
            segments.extract_if(first.., |number, segment| is_unused(segment) && !is_named(number));
        let mut lengths = BTreeMap::new();
        for (number, segment) in unneeded {
            assert!(
                number < self.next_number.load(Relaxed),
                "the name of a deleted segment is never used again"
            );
            assert!(
                segment.as_ref().is_none_or(|segment| segment.number == number),
                "the unused segment is the one that is deleted"
            );
            lengths.insert(number, segment.map(|segment| segment.length()));
        }
        lengths
    }
}

/// Whether no state in memory has a run in this segment, and nothing appends to it. Runs, readers
/// and writers each hold a reference, so only the reference in [`Inventory`] is left.
fn is_unused(segment: &Option<Arc<Segment>>) -> bool {
    segment.as_ref().is_none_or(|segment| Arc::strong_count(segment) == 1)
}

impl fmt::Debug for Files {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "values in {}", self.disk.path(""))
    }
}
