//! Runs: neighbouring blocks, first in memory and then side by side in a segment.
//!
//! *Sealing* a run writes it to a segment file and syncs that. The live state and its frozen copies
//! share their runs, so sealing frees the memory for all of them, and needs no lock of the store.

use std::ops::{Range, RangeInclusive};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use parking_lot::Mutex;

use crate::Rev;
use crate::block::{self, PlainBlock};
use crate::reader::{Place, Stored};
use crate::segment::Segment;

/// Blocks that are sealed together.
///
/// Invariants: a run has at least one block; revisions ascend through its blocks; at every moment
/// its values are in `plain`, or durable at `sealed`.
#[derive(Debug)]
pub(crate) struct BlockRun {
    /// The revision of the run's last value.
    pub(crate) last: Rev,
    /// The bytes of the run's blocks before compression.
    pub(crate) bytes: u64,
    /// Whether a repair has left the run in a damaged segment. The log then has no copy of its
    /// values that is still needed.
    pub(crate) is_remnant: bool,
    /// The uncompressed blocks. Emptied once `sealed` is set.
    plain: Mutex<Vec<PlainBlock>>,
    sealed: OnceLock<RunLocation>,
}

/// Where a run is on disk.
#[derive(Debug)]
pub(crate) struct RunLocation {
    pub(crate) segment: Arc<Segment>,
    pub(crate) offset: u64,
    pub(crate) blocks: Box<[Block]>,
}

/// A stored block.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Block {
    /// The last revision that is read from this block.
    pub(crate) last: Rev,
    /// The end of the block on disk, in bytes from the start of its run.
    pub(crate) end: u32,
    /// The size of the block after decompression.
    pub(crate) plain_bytes: u32,
}

impl BlockRun {
    /// A run of at least one block.
    pub(crate) fn new(plain: Vec<PlainBlock>) -> BlockRun {
        assert!(
            plain.is_sorted_by(|one, next| one.last < next.last),
            "revisions ascend through a run"
        );
        let last = plain.last().expect("a run has a block").last;
        let bytes = plain.iter().map(|block| block.bytes.len() as u64).sum();
        BlockRun {
            last,
            bytes,
            is_remnant: false,
            plain: Mutex::new(plain),
            sealed: OnceLock::new(),
        }
    }

    /// A run that is on the disk already, such as one that a snapshot names.
    pub(crate) fn on_disk(sealed: RunLocation) -> BlockRun {
        sealed.assert_valid();
        let last = sealed.blocks.last().expect("a run has a block").last;
        let bytes = sealed.blocks.iter().map(|block| u64::from(block.plain_bytes)).sum();
        BlockRun { last, bytes, is_remnant: false, plain: Mutex::default(), sealed: sealed.into() }
    }

    /// The part of a damaged run that has the values of these revisions.
    pub(crate) fn remnant(run: &RunLocation, revs: RangeInclusive<Rev>) -> BlockRun {
        assert!(run.segment.is_damaged(), "only a damaged segment has remnants");
        let first = block_of(&run.blocks, *revs.start());
        let last = block_of(&run.blocks, *revs.end());
        let offset = run.stored(first, *revs.start()).offset;
        let skipped = (offset - run.offset) as u32;
        let shift = |block: &Block| Block {
            last: block.last.min(*revs.end()),
            end: block.end - skipped,
            plain_bytes: block.plain_bytes,
        };
        let blocks = run.blocks[first..=last].iter().map(shift).collect();
        let location = RunLocation { segment: run.segment.clone(), offset, blocks };
        BlockRun::on_disk(location).into_remnant()
    }

    pub(crate) fn into_remnant(self) -> BlockRun {
        BlockRun { is_remnant: true, ..self }
    }

    pub(crate) fn sealed(&self) -> Option<&RunLocation> {
        self.sealed.get()
    }

    /// The values that wait for their seal, in blocks of the size in which they will be stored.
    pub(crate) fn plain(&self, block_bytes: usize) -> Vec<PlainBlock> {
        let plain = self.plain.lock().clone();
        plain.iter().flat_map(|block| block.split(block_bytes)).collect()
    }

    /// Records where the blocks are durable, and frees their memory.
    pub(crate) fn seal(&self, sealed: RunLocation) {
        sealed.assert_valid();
        assert_eq!(
            sealed.blocks.last().map(|block| block.last),
            Some(self.last),
            "a run is sealed as a whole"
        );
        self.sealed.set(sealed).expect("a run is sealed once");
        let _freed_without_the_lock = std::mem::take(&mut *self.plain.lock());
    }

    /// Returns the value of a revision, or the block on disk that covers the revision.
    pub(crate) fn find(&self, rev: Rev) -> Option<Place> {
        if self.sealed().is_none()
            && let Some(value) = find_in(&self.plain.lock(), rev)
        {
            return Some(Place::Memory(value));
        }
        // Another thread may have sealed the run since the check above. It sets `sealed` before it
        // empties `plain`, so this second look cannot miss the value.
        let sealed = self.sealed()?;
        let number = block_of(&sealed.blocks, rev);
        (number < sealed.blocks.len()).then(|| Place::Disk(sealed.stored(number, rev)))
    }
}

impl RunLocation {
    fn assert_valid(&self) {
        let ascends = |one: &Block, next: &Block| one.last < next.last && one.end <= next.end;
        assert!(self.blocks.is_sorted_by(ascends), "revisions and offsets ascend through a run");
        assert!(
            self.offset + self.bytes() <= self.segment.length(),
            "a run is in the synced part of its segment"
        );
    }

    /// The bytes that the run takes on disk.
    pub(crate) fn bytes(&self) -> u64 {
        self.blocks.last().map_or(0, |block| block.end.into())
    }

    /// The run's bytes in its segment.
    pub(crate) fn range(&self) -> Range<u64> {
        self.offset..self.offset + self.bytes()
    }

    /// The location of the value of `rev`, which must be in `blocks[number]`.
    pub(crate) fn stored(&self, number: usize, rev: Rev) -> Stored {
        let start = if number == 0 { 0 } else { self.blocks[number - 1].end };
        let block = self.blocks[number];
        assert!(rev <= block.last, "a value is read from the block that covers its revision");
        Stored {
            segment: self.segment.clone(),
            offset: self.offset + u64::from(start),
            bytes: block.end - start,
            plain_bytes: block.plain_bytes,
            rev,
        }
    }
}

/// The position of the first block that ends at or after `rev`; `blocks.len()` if there is none.
///
/// A run has over a thousand blocks, and a binary search misses the CPU's cache at almost every
/// step. Revisions are spread evenly enough to guess the position, and to search only around it.
fn block_of(blocks: &[Block], rev: Rev) -> usize {
    let [first, .., last] = blocks else {
        return blocks.partition_point(|block| block.last < rev);
    };
    let writes = (last.last.main - first.last.main + 1) as f64;
    let share = (rev.main - first.last.main) as f64 / writes;
    let guess = (share * blocks.len() as f64 + f64::from(rev.sub)) as usize;

    // The window around the guess doubles until it holds the position.
    let mut start = guess.min(blocks.len());
    let mut end = start;
    let mut step = 2;
    while start > 0 && blocks[start - 1].last >= rev {
        end = start - 1;
        start = start.saturating_sub(step);
        step *= 2;
    }
    while end < blocks.len() && blocks[end].last < rev {
        start = end + 1;
        end = (end + step).min(blocks.len());
        step *= 2;
    }
    start + blocks[start..end].partition_point(|block| block.last < rev)
}

/// The value of a revision among plain blocks.
pub(crate) fn find_in(blocks: &[PlainBlock], rev: Rev) -> Option<Bytes> {
    let block = blocks.get(blocks.partition_point(|block| block.last < rev))?;
    block::find(&block.bytes, rev).map(|value| block.bytes.slice_ref(value))
}

#[cfg(test)]
mod tests {
    use synod_core::Rng;

    use super::*;

    /// The search from a guess agrees with a binary search, however uneven the revisions are.
    #[test]
    fn a_guess_changes_no_position() {
        let mut rng = Rng::new(1);
        for count in 0..200 {
            let mut last = Rev { main: 5, sub: 0 };
            let mut blocks = Vec::new();
            for _ in 0..count {
                last = match rng.below(10) {
                    0 => Rev { main: last.main + 1 + rng.below(100) as i64, sub: 0 },
                    1..5 => Rev { main: last.main + 1, sub: 0 },
                    _ => Rev { sub: last.sub + 1, ..last },
                };
                blocks.push(Block { last, end: 0, plain_bytes: 0 });
            }
            for main in 0..last.main + 3 {
                for sub in [0, 1, 3, u32::MAX] {
                    let rev = Rev { main, sub };
                    let expected = blocks.partition_point(|block| block.last < rev);
                    assert_eq!(block_of(&blocks, rev), expected, "{rev:?} in {count} blocks");
                }
            }
        }
    }
}
