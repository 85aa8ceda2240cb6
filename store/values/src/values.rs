//! The long values of one state of the store.
//!
//! Values are appended to a *block*, and blocks to the open *run*. A full run is closed, and later
//! *sealed*: compressed, appended to a file and synced.

use std::io;
use std::sync::Arc;

use bytes::Bytes;

use crate::Rev;
use crate::block::{self, PlainBlock};
use crate::files::Files;
use crate::options::Options;
use crate::reader::Place;
use crate::run::{BlockRun, find_in};

/// The size of the blocks in memory, which sealing splits. Every copy of a state copies the list of
/// the open run's blocks, so they must be few.
const OPEN_BLOCK_BYTES: usize = 16 << 10;

/// Values by the revisions that wrote them. A copy takes some kilobytes, and does not change with
/// the original.
///
/// Invariant: revisions ascend through `runs` and then `open`; the sealed runs come first, except
/// during a [`Reception`](crate::Reception).
#[derive(Clone, Debug, Default)]
pub struct Values {
    /// `None` for a store that keeps everything in memory, and nothing here.
    pub(crate) files: Option<Arc<Files>>,
    /// The closed runs, sealed or not.
    pub(crate) runs: Arc<Vec<Arc<BlockRun>>>,
    /// The bytes of `runs` before compression.
    runs_bytes: u64,
    open: OpenRun,
}

/// A run that is being filled.
#[derive(Clone, Debug, Default)]
pub(crate) struct OpenRun {
    blocks: Vec<PlainBlock>,
    /// The plain block that is being filled.
    tail: Vec<u8>,
    /// The revision of the last value.
    last: Rev,
    /// The size of `blocks` and `tail`.
    bytes: usize,
}

impl OpenRun {
    /// Appends a value, and returns the run if it is full.
    pub(crate) fn push(&mut self, rev: Rev, value: &[u8], options: &Options) -> Option<BlockRun> {
        block::put(&mut self.tail, rev, value);
        self.last = rev;
        self.bytes += block::ENTRY_BYTES + value.len();
        if self.tail.len() >= OPEN_BLOCK_BYTES {
            self.close_block();
        }
        if self.bytes >= options.run_bytes { self.close() } else { None }
    }

    fn close_block(&mut self) {
        // A copy, so that the block has no unused capacity.
        self.blocks.push(PlainBlock { last: self.last, bytes: Bytes::copy_from_slice(&self.tail) });
        self.tail.clear();
    }

    /// Takes the run so far, and begins a new one. `None` if it is empty.
    pub(crate) fn close(&mut self) -> Option<BlockRun> {
        if !self.tail.is_empty() {
            self.close_block();
        }
        if self.bytes == 0 {
            return None;
        }
        self.bytes = 0;
        Some(BlockRun::new(std::mem::take(&mut self.blocks)))
    }
}

impl Values {
    /// Creates an empty state, whose long values will go to these files.
    #[must_use]
    pub fn new(files: Option<Arc<Files>>) -> Values {
        Values { files, ..Values::default() }
    }

    /// The files that hold the values; `None` for a store that keeps everything in memory.
    #[must_use]
    pub fn files(&self) -> Option<&Arc<Files>> {
        self.files.as_ref()
    }

    /// Whether a value of this length belongs here, and not next to its key.
    #[inline]
    #[must_use]
    pub fn takes(&self, length: usize) -> bool {
        self.files.as_ref().is_some_and(|files| length >= files.options.value_bytes_min.max(1))
    }

    /// Whether any value may be on disk.
    #[must_use]
    pub fn has_runs(&self) -> bool {
        !self.runs.is_empty()
    }

    /// The size of all values before compression, with the compacted ones that are not reclaimed
    /// yet.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.runs_bytes + self.open.bytes as u64
    }

    /// The number of closed runs.
    #[must_use]
    pub fn run_count(&self) -> usize {
        self.runs.len()
    }

    /// The number of blocks in the segments that have a dictionary. Such blocks are many, so their
    /// part of a snapshot's table matters.
    #[must_use]
    pub fn short_block_count(&self) -> usize {
        let sealed = self.runs.iter().filter_map(|run| run.sealed());
        sealed.filter(|run| run.segment.dictionary.is_some()).map(|run| run.blocks.len()).sum()
    }

    /// The size of the run that is being filled, whose values a snapshot holds itself.
    #[must_use]
    pub fn open_bytes(&self) -> usize {
        self.open.bytes
    }

    /// Appends a value whose length [`Values::takes`] accepts; revisions must ascend. Waits for the
    /// disk only if sealing has fallen behind by [`Options::unsealed_bytes_max`].
    pub fn push(&mut self, rev: Rev, value: &[u8]) {
        let files = self.files.as_ref().expect("without files it takes no value");
        assert!(self.runs.last().is_none_or(|run| run.last < rev), "revisions ascend");
        if let Some(run) = self.open.push(rev, value, &files.options) {
            self.push_run(run);
        }
    }

    /// Appends a run that is on the disk already, after all values so far.
    pub(crate) fn adopt(&mut self, run: BlockRun) {
        if let Some(earlier) = self.open.close() {
            self.push_run(earlier);
        }
        self.push_run(run);
    }

    fn push_run(&mut self, run: BlockRun) {
        assert!(self.runs.last().is_none_or(|before| before.last < run.last), "runs ascend");
        let run = Arc::new(run);
        self.runs_bytes += run.bytes;
        if let Some(files) = &self.files
            && run.sealed().is_none()
        {
            files.enqueue(&run);
        }
        Arc::make_mut(&mut self.runs).push(run);
    }

    /// Seals all full runs.
    ///
    /// # Errors
    /// If one cannot be written.
    pub fn seal(&self) -> io::Result<()> {
        let Some(files) = &self.files else { return Ok(()) };
        for run in self.runs.iter() {
            // The queue is shared, so the runs of other states may come first.
            while run.sealed().is_none() {
                let was_any_waiting = files.seal()?;
                if !was_any_waiting {
                    break;
                }
            }
            assert!(run.sealed().is_some(), "a run is queued until it is sealed");
        }
        Ok(())
    }

    /// Where the value of a revision is.
    #[must_use]
    pub fn find(&self, rev: Rev) -> Place {
        if let Some(run) = self.runs.get(self.run_of(rev)) {
            return run.find(rev).unwrap_or(Place::Missing(rev));
        }
        if let Some(value) = find_in(&self.open.blocks, rev) {
            return Place::Memory(value);
        }
        match block::find(&self.open.tail, rev) {
            Some(value) => Place::Memory(Bytes::copy_from_slice(value)),
            None => Place::Missing(rev),
        }
    }

    /// The position in `runs` of the run that may hold a revision; `runs.len()` for the open run.
    pub(crate) fn run_of(&self, rev: Rev) -> usize {
        self.runs.partition_point(|run| run.last < rev)
    }

    /// The runs before the first one that still waits for its seal.
    pub(crate) fn sealed_runs(&self) -> &[Arc<BlockRun>] {
        &self.runs[..self.runs.iter().take_while(|run| run.sealed().is_some()).count()]
    }

    pub(crate) fn set_runs(&mut self, runs: Vec<Arc<BlockRun>>) {
        assert!(
            runs.is_sorted_by(|one, next| one.last < next.last),
            "revisions ascend through the runs"
        );
        self.runs_bytes = runs.iter().map(|run| run.bytes).sum();
        self.runs = Arc::new(runs);
    }

    /// Reads every sealed block from the disk, and checks it.
    ///
    /// # Errors
    /// For the first one that cannot be read, or is damaged.
    pub fn verify(&self) -> io::Result<()> {
        for sealed in self.runs.iter().filter_map(|run| run.sealed()) {
            for (number, block) in sealed.blocks.iter().enumerate() {
                sealed.stored(number, block.last).load()?;
            }
        }
        Ok(())
    }
}
