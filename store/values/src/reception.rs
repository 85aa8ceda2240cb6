//! The values of a peer's state, which are written to segments while it arrives.
//!
//! The member's old state stays on the disk until the new one is durable. If both may not fit, the
//! new state refers to the intact blocks of the old files that hold the same bytes under the same
//! revision, even if other blocks of their files are damaged.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use synod_core::mutant;

use crate::mutants::Mutant;
use crate::run::{Block, BlockRun, RunLocation};
use crate::scan::{BlockIndex, LoadedBlock};
use crate::segment::Segment;
use crate::{Files, Rev, Stored, Values};

/// A state that is being received. If the state was not saved, drop it first and the reception
/// afterwards: the reception then deletes the state's segments.
pub struct Reception<'a> {
    files: &'a Files,
    /// The lowest number of a segment that the reception may delete when it is dropped.
    first: u64,
    /// `None` if there is room to write all values again.
    own: Option<ReusableBlocks>,
    /// The run of reused blocks that has not been appended to the state yet.
    reused: Option<ReusedRun>,
}

/// The blocks that the member has on its disk already.
struct ReusableBlocks {
    index: BlockIndex,
    /// The segments of those blocks by number. The references keep a sweep from deleting them.
    segments: BTreeMap<u64, Arc<Segment>>,
}

/// A run of existing, neighbouring blocks that is being collected. It holds the latest values.
struct ReusedRun {
    segment: Arc<Segment>,
    offset: u64,
    blocks: Vec<Block>,
}

impl Files {
    /// Begins to receive a state, and deletes what earlier attempts have left.
    #[must_use]
    pub fn receive(&self) -> Reception<'_> {
        self.volume.lock().is_receiving = true;
        // While a segment is damaged, any existing file may hold the last copy of one of its
        // values. Then only segments that are created from now on may be deleted.
        let first = if self.numbers().damaged_files > 0 {
            self.own_numbers().end
        } else {
            self.own_numbers().start
        };
        self.drop_unfinished(first);
        Reception { files: self, first, own: None, reused: None }
    }

    /// Tries to seal again if the last attempt has failed, and returns the new attempt's error.
    fn check_sealing(&self) -> io::Result<()> {
        let has_failed = self.volume.lock().failure.is_some();
        if has_failed { self.seal().map(drop) } else { Ok(()) }
    }

    /// Deletes the unneeded segments from number `first` on, such as those of a failed reception.
    fn drop_unfinished(&self, first: u64) {
        // Further values go to a new segment, because a segment that two states share is freed only
        // when both are gone.
        self.stop_appending(|_| true);
        // The regular sweep and the sealing thread report failures.
        let _ = self.delete_unneeded(first);
        self.measure();
        let _ = self.check_sealing();
    }
}

impl Reception<'_> {
    /// Prepares for a state of `bytes` bytes. Unless that many fit beside the existing files, reads
    /// all those files to find blocks that can be reused. Call it before the first value.
    ///
    /// # Errors
    /// If the disk fails in a way that does not count as damage. Damaged blocks are skipped.
    pub fn plan_for(&mut self, bytes: u64) -> io::Result<()> {
        let volume = self.files.measure();
        if bytes > volume.rewritable_bytes().saturating_sub(volume.reserve(&self.files.options)) {
            let has_damage = self.files.numbers().damaged_files > 0;
            self.files.volume.lock().awaits_state = has_damage;
            self.files.empty_replaced();
            let segments = self.files.durable_segments();
            let index = BlockIndex::of(self.files.disk.clone())?;
            self.own = Some(ReusableBlocks { index, segments });
        }
        Ok(())
    }

    /// Appends the next value to `values`, as [`Values::push`] does, but reuses a stored block if
    /// possible. Revisions must ascend.
    ///
    /// # Errors
    /// If values cannot be written, and would pile up in memory.
    pub fn push(&mut self, values: &mut Values, rev: Rev, value: &[u8]) -> io::Result<()> {
        let is_reused = self.reuse(values, rev, value)?;
        if !is_reused {
            self.end_reused_run(values);
            values.push(rev, value);
        }
        self.files.check_sealing()
    }

    /// Refers to a block that has the value; false if there is none.
    fn reuse(&mut self, values: &mut Values, rev: Rev, value: &[u8]) -> io::Result<bool> {
        let Some(ReusableBlocks { index, segments }) = &mut self.own else { return Ok(false) };
        // Only the new position matters here: `blocks_with` searches at it.
        drop(index.advance_to(rev)?);
        let found = index.blocks_with(value).find_map(|block| {
            let segment = segments.get(&block.location.segment)?;
            // A block beyond the segment's length is readable, but was never synced.
            let is_synced = block.location.range.end <= segment.length();
            let is_usable = is_synced && (!segment.is_damaged() || can_read(segment, block, rev));
            mutant!(ReusesNoDamagedFile => let is_usable = is_usable && !segment.is_damaged());
            is_usable.then(|| (segment.clone(), block))
        });
        let Some((segment, found)) = found else { return Ok(false) };
        let place = found.location.range.clone();
        let plain_bytes = found.plain.len() as u32;
        let block =
            |offset: u64| Block { last: rev, end: (place.end - offset) as u32, plain_bytes };
        if let Some(run) = self.reused.as_mut().filter(|run| run.segment.number == segment.number) {
            let last = run.blocks.last_mut().expect("a run has a block");
            let end = run.offset + u64::from(last.end);
            if place.end == end {
                // The value is in the same block as the previous one.
                last.last = rev;
                return Ok(true);
            }
            if place.start == end && (last.end as usize) < self.files.options.run_bytes {
                // The value is in the next block of the file, and the run has room for it.
                run.blocks.push(block(run.offset));
                return Ok(true);
            }
        }
        self.end_reused_run(values);
        self.reused =
            Some(ReusedRun { segment, offset: place.start, blocks: vec![block(place.start)] });
        Ok(true)
    }

    /// Appends the collected run to the state. Revisions must ascend, so that precedes any value
    /// that does not continue the run.
    fn end_reused_run(&mut self, values: &mut Values) {
        if let Some(ReusedRun { segment, offset, blocks }) = self.reused.take() {
            // These blocks are intact, so their repair needs neither the log nor a peer.
            let is_remnant = segment.is_damaged();
            let run = BlockRun::on_disk(RunLocation { segment, offset, blocks: blocks.into() });
            values.adopt(if is_remnant { run.into_remnant() } else { run });
        }
    }

    /// Completes the state after its last value, and seals all full runs.
    ///
    /// # Errors
    /// If values cannot be written.
    pub fn finish(&mut self, values: &mut Values) -> io::Result<()> {
        self.end_reused_run(values);
        values.seal()
    }
}

/// Whether the open segment can read a block that a scan has found. It cannot if its file was
/// replaced, or if it was opened without its dictionary.
fn can_read(segment: &Arc<Segment>, block: &LoadedBlock, rev: Rev) -> bool {
    let range = &block.location.range;
    let stored = Stored {
        segment: segment.clone(),
        offset: range.start,
        bytes: (range.end - range.start) as u32,
        plain_bytes: block.plain.len() as u32,
        rev,
    };
    stored.load().is_ok()
}

impl Drop for Reception<'_> {
    fn drop(&mut self) {
        self.files.drop_unfinished(self.first);
        self.files.volume.lock().is_receiving = false;
    }
}
