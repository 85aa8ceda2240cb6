//! Reads files without checking them, and past sectors that cannot be read: for callers that look
//! for intact pieces in damaged files, and have a checksum for each piece.

use std::io;
use std::ops::Range;

use synod_core::Index;

use crate::disk::{Disk, DiskFile};
use crate::error::is_media_error;
use crate::names;
use crate::segment::PAGE_BYTES;
use crate::snapshot_file::{CHUNK_BYTES, HEADER_BYTES, SUM_BYTES};

/// Stands for unreadable bytes. Zeros would mean that they were never written.
const FILLER: u8 = 0xff;

/// The unchecked content of a file. For a snapshot, the content is the state without the header and
/// the chunks' checksums, possibly followed by the last checksum and the footer.
pub struct RawFile {
    file: Box<dyn DiskFile>,
    length: u64,
    is_snapshot: bool,
    /// The offset after the last unreadable page so far.
    pub(crate) unreadable_end: u64,
}

impl RawFile {
    /// Opens a file; `None` if it is missing, or its inode is damaged.
    ///
    /// # Errors
    /// For a failure that is not damage.
    pub fn open(disk: &dyn Disk, name: &str) -> io::Result<Option<RawFile>> {
        match disk.open(name).and_then(|file| Ok((file.length()?, file))) {
            Ok((length, file)) => {
                Ok(Some(RawFile { file, length, is_snapshot: false, unreadable_end: 0 }))
            }
            Err(error) if is_media_error(&error) || error.kind() == io::ErrorKind::NotFound => {
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }

    /// Opens the snapshot at `at`.
    ///
    /// # Errors
    /// As [`RawFile::open`].
    pub fn snapshot(disk: &dyn Disk, at: Index) -> io::Result<Option<RawFile>> {
        let Some(raw) = RawFile::open(disk, &names::snapshot(at))? else { return Ok(None) };
        // The footer may be damaged, so the length of the state is estimated from the file's
        // length: without the header, and without the checksum after each full chunk.
        let stored = raw.length.saturating_sub(HEADER_BYTES as u64);
        let chunk = CHUNK_BYTES as u64;
        let stride = chunk + SUM_BYTES as u64;
        let length = stored / stride * chunk + (stored % stride).min(chunk);
        Ok(Some(RawFile { length, is_snapshot: true, ..raw }))
    }

    /// Opens every segment of the log and every snapshot, whether a restart would use it or not.
    ///
    /// # Errors
    /// As [`RawFile::open`].
    pub fn log_and_snapshots(disk: &dyn Disk) -> io::Result<Vec<RawFile>> {
        let contents = names::list(disk)?;
        let segments =
            contents.segments.iter().map(|number| RawFile::open(disk, &names::segment(*number)));
        let snapshots = contents.snapshots.iter().map(|at| RawFile::snapshot(disk, *at));
        segments.chain(snapshots).filter_map(Result::transpose).collect()
    }

    /// The length of the content.
    #[must_use]
    pub fn length(&self) -> u64 {
        self.length
    }

    /// Syncs the file and drops it from the page cache, so that reads return what the disk holds.
    pub(crate) fn settle(&self) -> io::Result<()> {
        self.file.settle(0)
    }

    /// Reads `range`, or as much of it as the content has. Unreadable pages are filled with 0xff.
    ///
    /// # Errors
    /// For a failure that is not damage.
    pub fn read(&mut self, range: Range<u64>) -> io::Result<Vec<u8>> {
        let length = usize::try_from(range.end.min(self.length).saturating_sub(range.start))
            .unwrap_or(usize::MAX);
        let mut bytes = Vec::new();
        bytes.try_reserve_exact(length)?;
        bytes.resize(length, 0);
        for (at, piece) in aligned(range.start, &mut bytes, CHUNK_BYTES) {
            let framing = HEADER_BYTES as u64 + at / CHUNK_BYTES as u64 * SUM_BYTES as u64;
            let offset = if self.is_snapshot { at + framing } else { at };
            match self.file.read_at(offset, piece) {
                Err(error) if is_media_error(&error) => self.read_pages(offset, piece)?,
                read => read?,
            }
        }
        Ok(bytes)
    }

    /// Repeats a failed read page by page, so that a bad sector loses only its own page.
    fn read_pages(&mut self, offset: u64, bytes: &mut [u8]) -> io::Result<()> {
        for (at, page) in aligned(offset, bytes, PAGE_BYTES) {
            match self.file.read_at(at, page) {
                Err(error) if is_media_error(&error) => {
                    page.fill(FILLER);
                    self.unreadable_end = self.unreadable_end.max(at + page.len() as u64);
                }
                read => read?,
            }
        }
        Ok(())
    }
}

/// Splits a buffer that stands for the bytes from `offset` on, at each offset that is a multiple of
/// `unit`. Yields each piece with its offset.
fn aligned(offset: u64, bytes: &mut [u8], unit: usize) -> impl Iterator<Item = (u64, &mut [u8])> {
    let (first, rest) = bytes.split_at_mut(bytes.len().min(unit - (offset % unit as u64) as usize));
    let later = (offset + first.len() as u64..).step_by(unit).zip(rest.chunks_mut(unit));
    std::iter::once((offset, first)).chain(later).filter(|(_, piece)| !piece.is_empty())
}
