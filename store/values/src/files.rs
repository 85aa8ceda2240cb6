//! The segments of one member: sealing runs, and deleting the files that nothing needs.
//!
//! A run counts as sealed only when its blocks and its file's name are synced. After any failure
//! the run stays in memory and the file gets no more blocks, so a failed sync is never repeated.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Weak};
use std::time::Duration;
use std::{fmt, io};

use parking_lot::{Condvar, Mutex};
use synod_core::Index;
use synod_wal::Disk;

use crate::block;
use crate::cache::Cache;
use crate::mutants::Mutant;
use crate::options::Options;
use crate::run::{Block, Run, Sealed};
use crate::scratch::Scratch;
use crate::segment::{self, HEADER, Segment, Shared, within};
use crate::volume::Volume;

/// Runs that share one sync when sealing is behind.
const RUNS_AT_ONCE: usize = 4;
/// The pause after sealing has failed.
const SEAL_AGAIN_AFTER: Duration = Duration::from_secs(1);
/// With more snapshots than this on record, a sweep asks the disk which are left.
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
    queued: Condvar,
    /// The segment for new values; locked while runs are sealed.
    fresh: Mutex<Option<Arc<Segment>>>,
    /// The segment for values that outlived their neighbours, and will probably live longer than
    /// new ones.
    pub(crate) survivors: Mutex<Option<Arc<Segment>>>,
    /// The number of the first segment that this process has created.
    first_number: u64,
    pub(crate) volume: Mutex<Volume>,
    next_number: AtomicU64,
    /// Locked while segments that have left `known` are still on the disk.
    deleting: Mutex<()>,
    known: Mutex<Known>,
}

/// The runs that wait for their seal, oldest first, with their sizes.
#[derive(Default)]
struct Queue {
    runs: VecDeque<(Weak<Run>, u64)>,
    bytes: u64,
    is_closed: bool,
}

#[derive(Default)]
struct Known {
    /// Every segment on the disk; `None` unless it was opened.
    segments: BTreeMap<u64, Option<Arc<Segment>>>,
    /// The segments that each snapshot names.
    snapshots: BTreeMap<Index, BTreeSet<u64>>,
    /// The snapshots that may be read although their files are gone.
    guarded: Vec<(Index, Weak<()>)>,
    /// How often a snapshot was announced.
    announcements: u64,
}

impl Files {
    /// Lists the segments of a disk. The snapshot that the log stands on must be
    /// [announced](crate::Table::announce) before the first [`Files::sweep`].
    ///
    /// # Errors
    /// If the disk cannot be listed.
    pub fn open(disk: Arc<dyn Disk>, options: Options) -> io::Result<Arc<Files>> {
        let entries = disk.list().map_err(|error| within(&disk.path(""), &error))?;
        let found = entries.iter().filter_map(|entry| segment::number_of(&entry.name));
        Ok(Files::new(disk, options, found.collect()))
    }

    /// Nameless files in a directory, which end with the process. Where none can be written, values
    /// stay in memory.
    #[must_use]
    pub fn scratch(directory: &Path) -> Arc<Files> {
        // Few files, because the limit of open ones may be low; they are never reclaimed.
        let options = Options { are_linked: false, segment_bytes: 1 << 30, ..Options::default() };
        Files::new(Arc::new(Scratch(directory.to_owned())), options, BTreeSet::new())
    }

    fn new(disk: Arc<dyn Disk>, options: Options, found: BTreeSet<u64>) -> Arc<Files> {
        let first_number = found.last().map_or(1, |last| last.saturating_add(1));
        let cache = Cache::new(options.cache_bytes);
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
            deleting: Mutex::default(),
            known: Mutex::new(Known {
                segments: found.into_iter().map(|number| (number, None)).collect(),
                ..Known::default()
            }),
        })
    }

    /// Whether snapshots name sealed runs.
    #[must_use]
    pub fn are_linked(&self) -> bool {
        self.options.are_linked
    }

    /// The current figures.
    #[must_use]
    pub fn numbers(&self) -> Numbers {
        let file_bytes =
            self.known.lock().segments.values().flatten().map(|segment| segment.length()).sum();
        let damaged_files =
            self.known.lock().segments.values().flatten().filter(|it| it.is_damaged()).count();
        Numbers {
            damaged_files,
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

    pub(crate) fn enqueue(&self, run: &Arc<Run>) {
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
        // One run may fit where several do not.
        let count = if self.volume.lock().failure.is_some() { 1 } else { RUNS_AT_ONCE };
        let oldest: Vec<_> = self.queue.lock().runs.iter().take(count).cloned().collect();
        // The others belonged to a state that was replaced.
        let runs: Vec<Arc<Run>> = oldest.iter().filter_map(|(run, _)| run.upgrade()).collect();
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

    /// New values leave room for a snapshot, without which no file can be deleted.
    fn check_room(&self, runs: &[Arc<Run>]) -> io::Result<()> {
        let (volume, bytes) = (self.measure(), runs.iter().map(|run| run.bytes).sum::<u64>());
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

    /// Appends runs to the segment in `to`, or to a new one, and seals them.
    pub(crate) fn write(
        &self,
        to: &mut Option<Arc<Segment>>,
        runs: &[Arc<Run>],
        caches: bool,
    ) -> io::Result<()> {
        if runs.is_empty() {
            return Ok(());
        }
        // It goes back only if everything succeeds.
        let segment = to.take().map_or_else(|| self.create(), Ok)?;
        assert!(
            segment.number >= self.first_number,
            "the files of an earlier process get no more blocks"
        );
        let start = segment.length();
        let mut bytes = if start == 0 { HEADER.to_vec() } else { Vec::new() };
        let (mut places, mut plains) = (Vec::new(), Vec::new());
        for run in runs {
            let (first, mut blocks) = (bytes.len(), Vec::new());
            for plain in run.plain() {
                let offset = start + bytes.len() as u64;
                block::pack(&plain.bytes, segment.number, offset, &mut bytes)?;
                let (end, plain_bytes) = ((bytes.len() - first) as u32, plain.bytes.len() as u32);
                blocks.push(Block { last: plain.last, end, plain_bytes });
                plains.push((offset, plain.bytes));
            }
            places.push(Sealed {
                segment: segment.clone(),
                offset: start + first as u64,
                blocks: blocks.into(),
            });
        }
        let written = segment.file.write_at(start, &bytes).and_then(|()| match start {
            0 => segment.file.sync_all().and_then(|()| self.disk.sync_dir()),
            _ => segment.file.sync_data(),
        });
        if written.as_ref().is_err_and(synod_wal::is_full) {
            // Nothing refers to the part that was written, and its space is needed.
            let _ = segment.file.shrink(start);
        }
        written.map_err(|error| within(&segment.path, &error))?;
        let before = segment.length.swap(start + bytes.len() as u64, Relaxed);
        assert_eq!(before, start, "a segment has one writer");
        for (offset, plain) in plains.iter().filter(|_| caches) {
            self.shared.cache.insert((segment.number, *offset), plain);
        }
        runs.iter().zip(places).for_each(|(run, sealed)| run.seal(sealed));
        *to = Some(segment)
            .filter(|segment| segment.length() < self.volume.lock().segment_bytes(&self.options));
        Ok(())
    }

    fn create(&self) -> io::Result<Arc<Segment>> {
        let number = self.next_number.fetch_add(1, Relaxed);
        let segment = Arc::new(Segment::create(&*self.disk, number, self.shared.clone())?);
        let other = self.known.lock().segments.insert(number, Some(segment.clone()));
        assert!(other.is_none(), "the number of a segment is used once");
        Ok(segment)
    }

    /// Opens a segment that a snapshot names.
    pub(crate) fn segment(&self, number: u64) -> io::Result<Arc<Segment>> {
        if let Some(Some(segment)) = self.known.lock().segments.get(&number) {
            return Ok(segment.clone());
        }
        let segment = Arc::new(Segment::open(&*self.disk, number, self.shared.clone())?);
        Ok(self.known.lock().segments.entry(number).or_default().get_or_insert(segment).clone())
    }

    /// All segments that can be opened, and are durable up to their length.
    pub(crate) fn durable_segments(&self) -> BTreeMap<u64, Arc<Segment>> {
        let _deleting = self.deleting.lock();
        let numbers: Vec<u64> = self.known.lock().segments.keys().copied().collect();
        let opened =
            numbers.into_iter().filter_map(|number| Some((number, self.segment(number).ok()?)));
        // An earlier process may have ended before its sync. Opening the log has synced the names.
        opened
            .filter(|(number, it)| *number >= self.first_number || it.file.settle(0).is_ok())
            .collect()
    }

    /// Appends no more to the segments that `is_spent` chooses, so that they can be deleted.
    pub(crate) fn stop_appending(&self, is_spent: impl Fn(&Segment) -> bool) {
        for open in [&self.fresh, &self.survivors] {
            open.lock().take_if(|segment| is_spent(segment));
        }
    }

    /// Keeps these segments as long as the disk has a snapshot at `at`, complete or not.
    pub(crate) fn keep_for(&self, at: Index, segments: impl IntoIterator<Item = u64>) {
        let mut known = self.known.lock();
        known.snapshots.entry(at).or_default().extend(segments);
        known.announcements += 1;
    }

    /// Keeps the segments of the snapshot at `at` as long as the result exists.
    #[must_use]
    pub fn guard(&self, at: Index) -> Arc<()> {
        let (guard, mut known) = (Arc::new(()), self.known.lock());
        known.guarded.retain(|(_, guard)| guard.strong_count() > 0);
        known.guarded.push((at, Arc::downgrade(&guard)));
        guard
    }

    /// Deletes the segments that no state in memory and no snapshot needs, and returns their
    /// number. Also measures the [space](Files::space).
    ///
    /// # Errors
    /// If the disk cannot be listed, or a file cannot be deleted; the next start finds it again.
    pub fn sweep(&self) -> io::Result<usize> {
        let deleted = self.delete_unneeded(0)?;
        let unused = |known: &Known| {
            known.segments.values().filter(|it| is_unused(it)).flatten().map(|it| it.length()).sum()
        };
        let stale: u64 = unused(&self.known.lock());
        let crowding = self.crowding_bytes()?;
        let mut volume = self.volume.lock();
        volume.stale_bytes = stale + crowding;
        volume.borrowed_bytes = volume.borrowed_bytes.min(stale);
        // Each failed seal leaves an empty file, whose deletion is no progress.
        let freed = deleted
            .iter()
            .filter(|bytes| **bytes != Some(0) || Mutant::EmptyFileFreesSpace.is_on());
        volume.files_deleted += freed.count() as u64;
        Ok(deleted.len())
    }

    /// The numbers of the segments that this process has created.
    pub(crate) fn own_numbers(&self) -> std::ops::Range<u64> {
        self.first_number..self.next_number.load(Relaxed)
    }

    /// Deletes the unneeded segments from this number on. Returns the length of each, if it was
    /// opened.
    pub(crate) fn delete_unneeded(&self, first: u64) -> io::Result<Vec<Option<u64>>> {
        let _deleting = self.deleting.lock();
        let (mut gone, before): (BTreeSet<Index>, u64) = {
            let known = self.known.lock();
            if known.snapshots.len() <= SNAPSHOTS_USUAL && !known.segments.values().any(is_unused) {
                return Ok(Vec::new());
            }
            (known.snapshots.keys().copied().collect(), known.announcements)
        };
        // One listing can miss a file that is being renamed.
        for _ in 0..2 {
            let present = synod_wal::snapshots_on(&*self.disk)?;
            gone.retain(|at| !present.contains(at));
        }
        let doomed: BTreeMap<u64, Option<u64>> = {
            let Known { segments, snapshots, guarded, announcements } = &mut *self.known.lock();
            gone.retain(|at| {
                !guarded.iter().any(|(other, guard)| other == at && guard.strong_count() > 0)
            });
            // A snapshot that had failed may have been begun again since the listing.
            snapshots.retain(|at, _| !gone.contains(at) || *announcements != before);
            let is_named = |number: &u64| snapshots.values().any(|named| named.contains(number));
            let doomed = segments
                .extract_if(first.., |number, segment| is_unused(segment) && !is_named(number));
            let close = |(number, segment): (u64, Option<Arc<Segment>>)| {
                assert!(
                    number < self.next_number.load(Relaxed),
                    "the name of a deleted segment is never used again"
                );
                assert!(
                    segment.as_ref().is_none_or(|it| it.number == number),
                    "the unused segment is the one that is deleted"
                );
                (number, segment.map(|it| it.length()))
            };
            doomed.map(close).collect()
        };
        for number in doomed.keys() {
            self.shared.cache.forget(*number);
            let name = segment::name(*number);
            let _freed_afterwards = self.disk.retire(&name);
            match self.disk.remove(&name) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => {
                    return Err(within(&self.disk.path(&name), &error));
                }
                _ => {}
            }
        }
        Ok(doomed.into_values().collect())
    }
}

/// Whether no state in memory has a run in this segment, and nothing appends to it.
fn is_unused(segment: &Option<Arc<Segment>>) -> bool {
    segment.as_ref().is_none_or(|it| Arc::strong_count(it) == 1)
}

impl fmt::Debug for Files {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "values in {}", self.disk.path(""))
    }
}
