//! The values of a peer's state, which are written to segments while it arrives.
//!
//! The member's old state stays on the disk until the new one is durable. If both may not fit, the
//! new state refers to the intact blocks of the old files that hold the same bytes under the same
//! revision.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use crate::run::{Block, Run, Sealed};
use crate::scan::BlockIndex;
use crate::segment::Segment;
use crate::{Files, Rev, Values};

/// A state that is being received. Drop it after a state that was not saved: that deletes its
/// segments.
pub struct Reception<'a> {
    files: &'a Files,
    /// The first segment that it may delete.
    first: u64,
    /// The blocks that may be reused, and their segments, which are kept meanwhile.
    own: Option<(BlockIndex, BTreeMap<u64, Arc<Segment>>)>,
    reused: Option<ReusedRun>,
}

/// Neighbouring blocks that hold the last values.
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
        // A repair may find a last copy in any existing file.
        let first = if self.numbers().damaged_files > 0 {
            self.own_numbers().end
        } else {
            self.own_numbers().start
        };
        self.drop_unfinished(first);
        Reception { files: self, first, own: None, reused: None }
    }

    /// Fails if the last attempt to seal has failed, and so does another.
    fn check_sealing(&self) -> io::Result<()> {
        let has_failed = self.volume.lock().failure.is_some();
        if has_failed { self.seal().map(drop) } else { Ok(()) }
    }

    fn drop_unfinished(&self, first: u64) {
        // A segment that two states share is freed only with both.
        self.stop_appending(|_| true);
        // The regular sweep and the sealing thread report failures.
        let _ = self.delete_unneeded(first);
        self.measure();
        let _ = self.check_sealing();
    }
}

impl Reception<'_> {
    /// Reads all files for blocks to reuse, unless a state of this size fits beside them even
    /// without compression.
    ///
    /// # Errors
    /// For a failure that is not damage.
    pub fn plan_for(&mut self, bytes: u64) -> io::Result<()> {
        let volume = self.files.measure();
        if bytes > volume.rewritable_bytes().saturating_sub(volume.reserve(&self.files.options)) {
            let segments = self.files.durable_segments();
            self.own = Some((BlockIndex::of(self.files.disk.clone())?, segments));
        }
        Ok(())
    }

    /// As [`Values::push`].
    ///
    /// # Errors
    /// If values cannot be written, and would pile up in memory.
    pub fn push(&mut self, values: &mut Values, rev: Rev, value: &[u8]) -> io::Result<()> {
        if !self.reuse(values, rev, value)? {
            self.end_reused_run(values);
            values.push(rev, value);
        }
        self.files.check_sealing()
    }

    /// Refers to a block that has the value; false if there is none.
    fn reuse(&mut self, values: &mut Values, rev: Rev, value: &[u8]) -> io::Result<bool> {
        let Some((index, segments)) = &mut self.own else { return Ok(false) };
        drop(index.advance_to(rev)?);
        let found = index.places_of(value).find_map(|(number, place, plain_bytes)| {
            let segment =
                segments.get(&number).filter(|it| !it.is_damaged() && place.end <= it.length())?;
            Some((segment.clone(), place, plain_bytes as u32))
        });
        let Some((segment, place, plain_bytes)) = found else { return Ok(false) };
        let block =
            |offset: u64| Block { last: rev, end: (place.end - offset) as u32, plain_bytes };
        if let Some(run) = self.reused.as_mut().filter(|run| run.segment.number == segment.number) {
            let last = run.blocks.last_mut().expect("a run has a block");
            let end = run.offset + u64::from(last.end);
            if place.end == end {
                last.last = rev;
                return Ok(true);
            }
            if place.start == end && (last.end as usize) < self.files.options.run_bytes {
                run.blocks.push(block(run.offset));
                return Ok(true);
            }
        }
        self.end_reused_run(values);
        self.reused =
            Some(ReusedRun { segment, offset: place.start, blocks: vec![block(place.start)] });
        Ok(true)
    }

    fn end_reused_run(&mut self, values: &mut Values) {
        if let Some(ReusedRun { segment, offset, blocks }) = self.reused.take() {
            values.adopt(Run::found(Sealed { segment, offset, blocks: blocks.into() }));
        }
    }

    /// Follows the last value.
    ///
    /// # Errors
    /// If values cannot be written.
    pub fn finish(&mut self, values: &mut Values) -> io::Result<()> {
        self.end_reused_run(values);
        values.seal()
    }
}

impl Drop for Reception<'_> {
    fn drop(&mut self) {
        self.files.drop_unfinished(self.first);
        self.files.volume.lock().is_receiving = false;
    }
}
