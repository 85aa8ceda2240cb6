//! Finds the intact blocks of segments without a table, whatever damage surrounds them.

use std::collections::BTreeSet;
use std::io;
use std::ops::{Range, RangeInclusive};
use std::sync::Arc;

use bytes::Bytes;
use synod_wal::{Disk, RawFile};

use crate::segment::{self, HEADER};
use crate::{Rev, Values, block};

fn segments_on(disk: &dyn Disk) -> io::Result<BTreeSet<u64>> {
    Ok(disk.list()?.iter().filter_map(|entry| segment::number_of(&entry.name)).collect())
}

/// Passes the place and the plain form of each intact block of a segment to `visit`.
fn scan(disk: &dyn Disk, number: u64, mut visit: impl FnMut(Range<u64>, &[u8])) -> io::Result<()> {
    let Some(mut file) = RawFile::open(disk, &segment::name(number))? else { return Ok(()) };
    let (bytes, mut at) = (file.read(0..u64::MAX)?, HEADER.len());
    while at < bytes.len() {
        let found = block::recognise(&bytes[at..], number, at as u64);
        at += found.map_or(1, |(length, plain)| {
            visit(at as u64..(at + length) as u64, &plain);
            length
        });
    }
    Ok(())
}

impl Values {
    /// Passes to `visit` the values of all segments that may hold second copies: those that this
    /// state does not use, and the damaged ones, which an operator may have put back.
    ///
    /// # Errors
    /// For a failure that is not damage.
    pub fn scan_spare_files(&self, mut visit: impl FnMut(Rev, &[u8])) -> io::Result<()> {
        let Some(disk) = self.disk() else { return Ok(()) };
        let mut spare = segments_on(disk)?;
        for run in
            self.runs.iter().filter_map(|run| run.sealed()).filter(|run| !run.segment.is_damaged())
        {
            spare.remove(&run.segment.number);
        }
        spare.into_iter().try_for_each(|number| {
            scan(disk, number, |_, plain| {
                block::entries(plain).for_each(|(rev, value)| visit(rev, value))
            })
        })
    }

    /// The disk of its files.
    #[must_use]
    pub fn disk(&self) -> Option<&dyn Disk> {
        self.files.as_ref().map(|files| &*files.disk)
    }

    /// The file, the bytes in it and the last revision of each sealed block, for tools that damage
    /// them.
    pub fn blocks(&self) -> impl Iterator<Item = (String, Range<u64>, Rev)> {
        let runs = self.runs.iter().filter_map(|run| run.sealed());
        runs.flat_map(|run| {
            run.blocks.iter().enumerate().map(|(number, block)| run.stored(number, block.last))
        })
        .map(|it| {
            (segment::name(it.segment.number), it.offset..it.offset + u64::from(it.bytes), it.rev)
        })
    }
}

/// Every intact block on a disk, for passes over values in the order of their revisions. Blocks may
/// overlap.
#[derive(Clone)]
pub struct BlockIndex {
    disk: Arc<dyn Disk>,
    /// The blocks that begin after `position`, the earliest last.
    ahead: Vec<(RangeInclusive<Rev>, u64, Range<u64>)>,
    /// The plain blocks that cover `position`, with their last revisions and their places.
    open: Vec<(Rev, Bytes, u64, Range<u64>)>,
    position: Rev,
}

impl BlockIndex {
    /// Reads all segments.
    ///
    /// # Errors
    /// For a failure that is not damage.
    pub fn of(disk: Arc<dyn Disk>) -> io::Result<BlockIndex> {
        let mut ahead = Vec::new();
        for number in segments_on(&*disk)? {
            scan(&*disk, number, |place, plain| {
                let revs = || block::entries(plain).map(|(rev, _)| rev);
                ahead.extend(
                    revs()
                        .min()
                        .zip(revs().max())
                        .map(|(first, last)| (first..=last, number, place)),
                );
            })?;
        }
        ahead.sort_by_key(|(revs, ..)| std::cmp::Reverse(*revs.start()));
        Ok(BlockIndex { disk, ahead, open: Vec::new(), position: Rev::default() })
    }

    /// The values that are stored under a revision.
    ///
    /// # Errors
    /// For a failure that is not damage.
    pub fn advance_to(&mut self, rev: Rev) -> io::Result<impl Iterator<Item = &[u8]>> {
        assert!(std::mem::replace(&mut self.position, rev) <= rev, "a pass never goes back");
        self.open.retain(|(last, ..)| *last >= rev);
        while let Some((revs, number, place)) = self.ahead.pop_if(|(revs, ..)| *revs.start() <= rev)
        {
            if revs.contains(&rev)
                && let Some(mut file) = RawFile::open(&*self.disk, &segment::name(number))?
                && let Some((_, plain)) =
                    block::recognise(&file.read(place.clone())?, number, place.start)
            {
                self.open.push((*revs.end(), plain, number, place));
            }
        }
        Ok(self.open.iter().filter_map(move |(_, plain, ..)| block::find(plain, rev)))
    }

    /// The segment, the place and the plain length of each block that has this value at the current
    /// revision.
    pub(crate) fn places_of(&self, value: &[u8]) -> impl Iterator<Item = (u64, Range<u64>, usize)> {
        let equal = self
            .open
            .iter()
            .filter(move |(_, plain, ..)| block::find(plain, self.position) == Some(value));
        equal.map(|(_, plain, number, place)| (*number, place.clone(), plain.len()))
    }
}
