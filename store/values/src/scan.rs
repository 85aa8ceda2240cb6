//! Finds the intact blocks of segment files by scanning their bytes, whatever damage surrounds the
//! blocks. It does not need a snapshot's table of blocks. Repairs, the recovery of a stopped member
//! and the reception of a peer's state use it to find copies of values.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::{Range, RangeInclusive};
use std::sync::Arc;

use bytes::Bytes;
use synod_wal::{Disk, RawFile};

use crate::dictionary::Dictionary;
use crate::{Rev, Values, block, header, segment};

fn segments_on(disk: &dyn Disk) -> io::Result<BTreeSet<u64>> {
    Ok(disk.list()?.iter().filter_map(|entry| segment::number_of(&entry.name)).collect())
}

/// Passes the place and the plain form of each intact block of a segment to `visit`. Returns the
/// segment's dictionary, if it has an intact one.
fn scan(
    disk: &dyn Disk,
    number: u64,
    mut visit: impl FnMut(Range<u64>, &[u8]),
) -> io::Result<Option<Dictionary>> {
    let Some(mut file) = RawFile::open(disk, &segment::name(number))? else { return Ok(None) };
    let bytes = file.read(0..u64::MAX)?;
    let dictionary = header::find_dictionary(&bytes, number);
    let mut at = header::START_BYTES;
    while at < bytes.len() {
        match block::recognise(&bytes[at..], number, at as u64, dictionary.as_ref()) {
            Some((length, plain)) => {
                visit(at as u64..(at + length) as u64, &plain);
                at += length;
            }
            // The length of a damaged block cannot be trusted, so the next may begin anywhere.
            None => at += 1,
        }
    }
    Ok(dictionary)
}

impl Values {
    /// Passes to `visit` the values of all segments that may hold second copies: those that this
    /// state does not use, and the damaged ones, which an operator may have put back.
    ///
    /// # Errors
    /// If the disk fails in a way that does not count as damage. Damaged blocks are skipped.
    pub fn scan_spare_files(&self, mut visit: impl FnMut(Rev, &[u8])) -> io::Result<()> {
        let Some(disk) = self.disk() else { return Ok(()) };
        let mut spare = segments_on(disk)?;
        for run in
            self.runs.iter().filter_map(|run| run.sealed()).filter(|run| !run.segment.is_damaged())
        {
            spare.remove(&run.segment.number);
        }
        for number in spare {
            scan(disk, number, |_, plain| {
                for (rev, value) in block::entries(plain) {
                    visit(rev, value);
                }
            })?;
        }
        Ok(())
    }

    /// The disk that holds the segments; `None` for a store that keeps everything in memory.
    #[must_use]
    pub fn disk(&self) -> Option<&dyn Disk> {
        self.files.as_ref().map(|files| &*files.disk)
    }

    /// The file name, the byte range and the last revision of each sealed block, for tests and
    /// tools that inject damage.
    pub fn blocks(&self) -> impl Iterator<Item = (String, Range<u64>, Rev)> {
        let runs = self.runs.iter().filter_map(|run| run.sealed());
        runs.flat_map(|run| {
            run.blocks.iter().enumerate().map(|(number, block)| run.stored(number, block.last))
        })
        .map(|stored| {
            let range = stored.offset..stored.offset + u64::from(stored.bytes);
            (segment::name(stored.segment.number), range, stored.rev)
        })
    }
}

/// Where an intact block is, and which revisions it covers.
#[derive(Clone)]
pub(crate) struct BlockLocation {
    revs: RangeInclusive<Rev>,
    /// The number of the segment.
    pub(crate) segment: u64,
    /// The block's bytes in that segment.
    pub(crate) range: Range<u64>,
}

/// A block that was read and decompressed.
#[derive(Clone)]
pub(crate) struct LoadedBlock {
    pub(crate) location: BlockLocation,
    pub(crate) plain: Bytes,
}

/// Every intact block on a disk, for passes over values in the order of their revisions. Several
/// blocks may cover one revision, because a rewritten value stays in its old segment for a while.
#[derive(Clone)]
pub struct BlockIndex {
    disk: Arc<dyn Disk>,
    /// The dictionaries by the numbers of their segments.
    dictionaries: BTreeMap<u64, Arc<Dictionary>>,
    /// The blocks that begin after `position`, the earliest last.
    ahead: Vec<BlockLocation>,
    /// The blocks that cover `position`. Only these are in memory.
    open: Vec<LoadedBlock>,
    /// The revision of the last call of `advance_to`.
    position: Rev,
}

impl BlockIndex {
    /// Reads all segments.
    ///
    /// # Errors
    /// If the disk fails in a way that does not count as damage. Damaged blocks are skipped.
    pub fn of(disk: Arc<dyn Disk>) -> io::Result<BlockIndex> {
        let mut ahead = Vec::new();
        let mut dictionaries = BTreeMap::new();
        for number in segments_on(&*disk)? {
            let dictionary = scan(&*disk, number, |range, plain| {
                let revs = || block::entries(plain).map(|(rev, _)| rev);
                if let (Some(first), Some(last)) = (revs().min(), revs().max()) {
                    ahead.push(BlockLocation { revs: first..=last, segment: number, range });
                }
            })?;
            dictionaries.extend(dictionary.map(|dictionary| (number, Arc::new(dictionary))));
        }
        ahead.sort_by_key(|location| std::cmp::Reverse(*location.revs.start()));
        Ok(BlockIndex { disk, dictionaries, ahead, open: Vec::new(), position: Rev::default() })
    }

    /// Moves forward to a revision, and returns the values that are stored under it. `rev` must not
    /// be below the revision of the previous call.
    ///
    /// # Errors
    /// If the disk fails in a way that does not count as damage.
    pub fn advance_to(&mut self, rev: Rev) -> io::Result<impl Iterator<Item = &[u8]>> {
        assert!(self.position <= rev, "a pass never goes back");
        self.position = rev;
        self.open.retain(|loaded| *loaded.location.revs.end() >= rev);
        while let Some(location) = self.ahead.pop_if(|next| *next.revs.start() <= rev) {
            if !location.revs.contains(&rev) {
                continue;
            }
            if let Some(plain) = self.load(&location)? {
                self.open.push(LoadedBlock { location, plain });
            }
        }
        Ok(self.open.iter().filter_map(move |loaded| block::find(&loaded.plain, rev)))
    }

    /// Reads a plain block; `None` if it was deleted or damaged since the index was built.
    fn load(&self, location: &BlockLocation) -> io::Result<Option<Bytes>> {
        let name = segment::name(location.segment);
        let Some(mut file) = RawFile::open(&*self.disk, &name)? else { return Ok(None) };
        let stored = file.read(location.range.clone())?;
        let dictionary = self.dictionaries.get(&location.segment).map(Arc::as_ref);
        let found = block::recognise(&stored, location.segment, location.range.start, dictionary);
        Ok(found.map(|(_, plain)| plain))
    }

    /// The blocks that have exactly this value at the current revision.
    pub(crate) fn blocks_with(&self, value: &[u8]) -> impl Iterator<Item = &LoadedBlock> {
        self.open
            .iter()
            .filter(move |loaded| block::find(&loaded.plain, self.position) == Some(value))
    }
}
