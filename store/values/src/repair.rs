//! Replaces the runs of [damaged](crate::damage) segments, within the room that the volume has.
//!
//! The values of a run are written again elsewhere, from the copies that the caller could find.
//! Values that are not written stay behind in runs called *remnants*, which keep the file from
//! being deleted: values without a copy, and values for which there is no room yet. A damaged file
//! without remnants is deleted once no state and no snapshot needs it.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;
use synod_core::mutant;
use synod_wal::RawFile;

use crate::block::{self, ENTRY_BYTES};
use crate::damage::is_damaged;
use crate::mutants::Mutant;
use crate::run::{BlockRun, RunLocation};
use crate::segment::{self, Segment};
use crate::values::Values;
use crate::volume::Volume;
use crate::{Files, Place, Rev, header};

/// A repair frees each damaged file before it copies the next. Only small files, up to this size
/// together, share the snapshot that frees them.
const UNFREED_BYTES_MAX: u64 = 32 << 20;

/// A run in a damaged segment.
#[derive(Debug)]
pub struct DamagedRun {
    run: Arc<BlockRun>,
    /// The offsets of the blocks that [`Values::examine`] has found damaged.
    lost_blocks: BTreeSet<u64>,
}

impl DamagedRun {
    fn location(&self) -> &RunLocation {
        self.run.sealed().expect("a damaged run is sealed")
    }

    /// The bytes of the run's blocks before compression.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.run.bytes
    }

    /// The number of the run's file, and its size in bytes.
    #[must_use]
    pub fn file(&self) -> (u64, u64) {
        let segment = &self.location().segment;
        (segment.number, segment.length())
    }

    /// Estimates the bytes on disk that some of the run's values take, from their lengths.
    pub fn stored_bytes(&self, lengths: impl Iterator<Item = usize>) -> u64 {
        let plain: u64 = lengths.map(|length| (ENTRY_BYTES + length) as u64).sum();
        (self.location().bytes() * plain).div_ceil(self.run.bytes.max(1))
    }

    /// Whether an earlier repair has left the run in its file.
    #[must_use]
    pub fn is_remnant(&self) -> bool {
        self.run.is_remnant
    }

    /// Whether the run's file needs an examination: a read has failed since the last call, or
    /// [`DamagedRun::suspect_file`] was called.
    #[must_use]
    pub fn take_suspicion(&self) -> bool {
        self.location().segment.take_suspicion()
    }

    /// Notes that the run's file still has values that cannot be read.
    pub fn suspect_file(&self) {
        self.location().segment.mark_as_damaged();
    }

    /// Whether [`Values::examine`] has found the block of this value damaged.
    #[must_use]
    pub fn has_lost(&self, rev: Rev) -> bool {
        match self.run.find(rev) {
            Some(Place::Disk(stored)) => self.lost_blocks.contains(&stored.offset),
            _ => true,
        }
    }
}

/// The runs that replace a damaged one.
#[derive(Debug)]
pub struct Rewritten {
    old: Arc<BlockRun>,
    new: Vec<Arc<BlockRun>>,
}

/// What a repair would write of one file. All sizes are bytes on disk.
#[derive(Clone, Copy, Debug)]
pub struct RepairSize {
    /// The values of the file that are still needed.
    pub needed: u64,
    /// Those of them that the file has lost, and of which a copy was found.
    pub damaged: u64,
    /// Whether the file could be deleted afterwards, because no value has to stay in it.
    pub frees_file: bool,
    /// The [`Values::unfreed_bytes`], with the files that this repair has emptied.
    pub unfreed: u64,
    /// Whether other files wait for their first repair. The snapshot that frees this file comes only
    /// after their last copies, which may need any amount of room.
    pub is_snapshot_delayed: bool,
}

/// How much of a damaged file a repair writes again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Extent {
    /// Only the values of which no peer has a copy. The others wait for room.
    LastCopies,
    /// The values that the file has lost. The intact ones stay in it for now.
    DamagedValues,
    /// All values, so that the file can be deleted.
    WholeFile,
}

impl Files {
    /// Decides how much of a damaged file is written now. Copies that filled the volume would leave
    /// no room for the snapshot that frees their originals.
    #[must_use]
    pub fn plan_repair(&self, size: RepairSize) -> Extent {
        mutant!(RepairIgnoresRoom => return Extent::WholeFile);
        let volume = self.measure();
        let room = volume.rewritable_bytes();
        let spare = self.spare_bytes(&volume);
        // The reserve is sized for one file, and is only lent: it must come back with that file.
        let is_first = size.unfreed == 0;
        let comes_back = size.frees_file && !size.is_snapshot_delayed;
        mutant!(RepairBorrowsEarly => let comes_back = size.frees_file);
        let whole_room = if is_first && comes_back { room } else { spare };
        let is_its_turn = is_first || size.unfreed + size.needed <= UNFREED_BYTES_MAX;
        if size.needed == 0 || (is_its_turn && size.needed <= whole_room) {
            self.volume.lock().borrowed_bytes += size.needed;
            return Extent::WholeFile;
        }
        self.volume.lock().repair_needs_room |= size.frees_file;
        if self.has_room_for_copies(size.damaged) {
            Extent::DamagedValues
        } else {
            Extent::LastCopies
        }
    }

    /// Whether so many bytes of damaged values may be written while their file stays. Such copies
    /// free nothing, so they get only a part of the reserve.
    #[must_use]
    pub fn has_room_for_copies(&self, bytes: u64) -> bool {
        let volume = self.measure();
        bytes <= self.spare_bytes(&volume).max(volume.rewritable_bytes() / 4)
    }

    /// The bytes that may be written without touching the reserve.
    fn spare_bytes(&self, volume: &Volume) -> u64 {
        volume.rewritable_bytes().saturating_sub(volume.reserve(&self.options))
    }

    /// Frees the space of the damaged files that a repair has replaced, if the member waits for a
    /// peer's state that does not fit. It can then apply nothing, so no snapshot would ever free them.
    ///
    /// The last snapshot still names these files. A restart finds them truncated, and repairs them
    /// from their copies, which are durable.
    pub fn empty_replaced(&self) {
        mutant!(ReplacedFilesAwaitSnapshot => return);
        if !self.volume.lock().awaits_state || !self.has_peers.load(Relaxed) {
            return;
        }
        for segment in self.replaced_segments() {
            if segment.length() > 0 && segment.file.shrink(0).is_ok() {
                segment.length.store(0, Relaxed);
            }
        }
    }

    /// The offsets of a run's blocks that the next start could not read. Neither the member's own
    /// handle nor the page cache counts, because both may outlast the data on the disk.
    fn lost_blocks(&self, run: &RunLocation) -> BTreeSet<u64> {
        let number = run.segment.number;
        let name = segment::name(number);
        let has_dictionary = || {
            let mut raw = RawFile::open(&*self.disk, &name).ok()??;
            header::read_dictionary(&mut raw, number).ok()?
        };
        let can_decompress = run.segment.dictionary.is_none() || has_dictionary().is_some();
        let file = self.disk.open_uncached(&name).ok().filter(|_| can_decompress);
        let read = |offset: u64, length: u64| {
            let mut bytes = vec![0; length as usize];
            file.as_ref()?.read_at(offset, &mut bytes).ok()?;
            Some(bytes)
        };
        let whole = read(run.offset, run.bytes());
        let mut lost = BTreeSet::new();
        for (place, block) in run.blocks.iter().enumerate() {
            let stored = run.stored(place, block.last);
            let is_intact = |bytes: &[u8]| block::is_intact(bytes, number, stored.offset);
            let start = (stored.offset - run.offset) as usize;
            let is_kept = match &whole {
                Some(bytes) => is_intact(&bytes[start..block.end as usize]),
                // One unreadable sector fails the read of the whole run.
                None => {
                    read(stored.offset, stored.bytes.into()).is_some_and(|bytes| is_intact(&bytes))
                }
            };
            if !is_kept {
                lost.insert(stored.offset);
            }
        }
        lost
    }
}

impl Values {
    /// Begins a repair: returns the runs in damaged segments, and stops appending to those
    /// segments. Each run comes with the items of `versions` whose revisions it covers.
    pub fn damaged_runs<T>(
        &self,
        versions: impl Iterator<Item = (Rev, T)>,
    ) -> Vec<(DamagedRun, Vec<T>)> {
        if let Some(files) = &self.files {
            // Otherwise the repair could write its copies into a damaged segment.
            files.stop_appending(Segment::is_damaged);
        }
        let mut found = BTreeMap::new();
        for (at, run) in self.runs.iter().enumerate().filter(|(_, run)| is_damaged(run)) {
            let run = DamagedRun { run: run.clone(), lost_blocks: BTreeSet::new() };
            found.insert(at, (run, Vec::new()));
        }
        for (rev, version) in versions {
            if let Some((_, versions)) = found.get_mut(&self.run_of(rev)) {
                versions.push(version);
            }
        }
        found.into_values().collect()
    }

    /// Reads a run from the disk, for [`DamagedRun::has_lost`].
    pub fn examine(&self, run: &mut DamagedRun) {
        let files = self.files.as_ref().expect("a run is in a file");
        run.lost_blocks = files.lost_blocks(run.location());
    }

    /// Writes values of a damaged run, for [`Values::swap`]. `values` must list all that are still
    /// needed, by ascending revision. A value that is `None` stays in a remnant.
    ///
    /// # Errors
    /// If they cannot be written.
    pub fn rewrite_run(
        &self,
        run: DamagedRun,
        values: &[(Rev, Option<Bytes>)],
    ) -> io::Result<Rewritten> {
        let files = self.files.as_ref().expect("a run is in a file");
        assert!(
            values.is_sorted_by(|one, next| one.0 < next.0),
            "each value is written once, in order"
        );
        assert!(
            values.last().is_none_or(|(rev, _)| *rev <= run.run.last),
            "the values are those of the run"
        );
        // A stretch is either values that are written, which become new runs, or values that stay,
        // which become a remnant. So revisions still ascend through the runs.
        let mut new = Vec::new();
        for stretch in values.chunk_by(|one, next| one.1.is_some() == next.1.is_some()) {
            if let [.., (last, None)] = stretch {
                new.push(Arc::new(BlockRun::remnant(run.location(), stretch[0].0..=*last)));
            } else {
                let found =
                    stretch.iter().filter_map(|(rev, value)| Some(Ok((*rev, value.clone()?))));
                new.extend(files.write_survivors(found)?);
            }
        }
        assert!(
            new.iter().all(|run| run.sealed().is_some()),
            "copies are durable before they replace a run"
        );
        Ok(Rewritten { old: run.run, new })
    }

    /// Replaces a damaged run, if this state still has it.
    pub fn swap(&mut self, Rewritten { old, new }: &Rewritten) {
        let at = self.run_of(old.last);
        if self.runs.get(at).is_some_and(|run| Arc::ptr_eq(run, old)) {
            self.set_runs([&self.runs[..at], new, &self.runs[at + 1..]].concat());
        }
    }
}
