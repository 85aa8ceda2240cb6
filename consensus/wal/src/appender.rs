//! Writes batches to the end of a segment, in the way that makes their sync cheapest.
//!
//! | batches | are written | because |
//! |---|---|---|
//! | a series of small ones | directly, as whole pages | the page cache's write-back costs more CPU time than the write |
//! | up to a page, in such a series | with zeros ahead of them | the first write to preallocated space changes the file's extents, which the sync must then write too |
//! | large ones | through the page cache | it needs no aligned copy, and a restart finds them there |
//!
//! All ways leave the same bytes in the file, so recovery need not know which was taken. A direct
//! write repeats the earlier bytes of its first page, as the page cache's write-back does, and puts
//! zeros only where the file already reads as zeros. Whichever of its sectors survive a power
//! failure, only the bytes of the new batch can differ from before.
//!
//! A direct write is not durable by itself, because the disk has a cache too. The log syncs it like
//! any other write.

use std::io;

use synod_core::mutant;

use crate::disk::{Access, DiskFile};
use crate::mutants::Mutant;
use crate::segment::PAGE_BYTES;

/// The largest batch of the log that is written with direct I/O.
const DIRECT_BYTES_MAX: usize = 64 << 10;
/// Direct writes begin after this many small batches in a row. Beginning them costs a read from the
/// disk, so a load with mixed sizes must not switch for every batch.
const SMALL_BATCHES_MIN: usize = 16;
/// The zeros that are written ahead at a time. One batch waits for them, and hundreds gain.
const ZEROS_BYTES: u64 = 256 << 10;
/// A batch of this size is not kept in the page cache, and a restart reads it from the disk.
const STREAMED_BYTES_MIN: usize = 1 << 20;

const PAGE: u64 = PAGE_BYTES as u64;

/// The only writer of one segment's batches.
///
/// Invariant: the file reads as zeros from `end` to `capacity`. While `pages` is set, the file has
/// [`Access::Direct`], and `pages` begins with the bytes before `end` in the page of `end`.
pub(crate) struct Appender {
    /// The offset after the last batch.
    end: u64,
    /// The length of the file, which no write may change.
    capacity: u64,
    /// The offset up to which direct writes have reached, with their zeros.
    written_end: u64,
    /// The number of small batches since the last large one.
    small_batches: usize,
    /// Whether the file system has refused direct writes to this file.
    is_direct_refused: bool,
    pages: Option<AlignedPages>,
}

impl Appender {
    /// Continues at `end` in a file of `capacity` bytes.
    pub(crate) fn new(end: u64, capacity: u64) -> Appender {
        Appender {
            end,
            capacity,
            written_end: end,
            small_batches: 0,
            is_direct_refused: false,
            pages: None,
        }
    }

    /// Writes `batch` at the offset `at`: right after the last batch, or at the next page. After an
    /// error a part of it may have been written, and the appender must not be used again.
    pub(crate) fn write(&mut self, file: &dyn DiskFile, at: u64, batch: &[u8]) -> io::Result<()> {
        let end = at + batch.len() as u64;
        assert!(at == self.end || at == self.end.next_multiple_of(PAGE), "batches are appended");
        assert!(end <= self.capacity, "a batch fits into its segment");
        self.end = end;
        self.small_batches =
            if batch.len() <= DIRECT_BYTES_MAX { self.small_batches + 1 } else { 0 };

        // The file may end within a page. Writing that whole page would make the segment longer
        // than its capacity, which the scrub reports as damage.
        let has_whole_pages = end.next_multiple_of(PAGE) <= self.capacity;
        let wants_direct = self.small_batches > SMALL_BATCHES_MIN && has_whole_pages;
        if wants_direct && self.pages.is_none() && !self.is_direct_refused {
            self.pages = begin_direct(file, at)?;
            self.is_direct_refused = self.pages.is_none();
        }
        let Some(mut pages) = self.pages.take() else { return write_cached(file, at, batch) };
        if wants_direct {
            match self.write_direct(file, pages.bytes(), at, batch) {
                // The disk needs a larger alignment. Nothing was written, so this is no retry of a
                // failed write.
                Err(error) if error.kind() == io::ErrorKind::InvalidInput => {
                    self.is_direct_refused = true;
                }
                result => {
                    self.pages = Some(pages);
                    return result;
                }
            }
        }
        end_direct(file, pages.bytes(), at, batch)
    }

    /// Writes the pages that `batch` touches, and zeros ahead of them if they are due.
    fn write_direct(
        &mut self,
        file: &dyn DiskFile,
        pages: &mut [u8],
        at: u64,
        batch: &[u8],
    ) -> io::Result<()> {
        let earlier_bytes = (at % PAGE) as usize;
        let from = at - at % PAGE;
        let mut to = self.end.next_multiple_of(PAGE);
        // Zeros double the bytes that the disk writes. That pays only while many syncs share them.
        if to > self.written_end && batch.len() <= PAGE_BYTES {
            let last_page = self.capacity - self.capacity % PAGE;
            to = (from + ZEROS_BYTES).min(last_page);
        }

        let pages = &mut pages[..(to - from) as usize];
        let filled = earlier_bytes + batch.len();
        pages[earlier_bytes..filled].copy_from_slice(batch);
        // Leftovers of an earlier write would look like a damaged batch after this one.
        let padding = filled..pages.len();
        mutant!(DirectWriteKeepsLeftovers => let padding = filled..filled);
        pages[padding].fill(0);
        file.write_at(from, pages)?;
        self.written_end = self.written_end.max(to);
        mutant!(DirectWriteLosesPage => return Ok(()));
        // The next batch continues in the last page.
        pages.copy_within(filled - filled % PAGE_BYTES..filled, 0);
        Ok(())
    }
}

/// Switches the file to direct I/O, and returns the bytes before `at` in the page of `at`. If
/// either step fails, it returns `None`, and the file stays with the page cache.
fn begin_direct(file: &dyn DiskFile, at: u64) -> io::Result<Option<AlignedPages>> {
    let Ok(()) = file.set_access(Access::Direct) else { return Ok(None) };
    let mut pages = AlignedPages::new();
    let earlier = &mut pages.bytes()[..(at % PAGE) as usize];
    match file.read_at(at - at % PAGE, earlier) {
        Ok(()) => Ok(Some(pages)),
        Err(_) => file.set_access(Access::Cached).map(|()| None),
    }
}

/// Switches the file back to the page cache, and writes `batch`.
///
/// The earlier bytes of the first page are written from `pages`. Otherwise the kernel would read
/// them from the disk, or rely on a copy that a reader of the log has cached during a direct write.
fn end_direct(file: &dyn DiskFile, pages: &mut [u8], at: u64, batch: &[u8]) -> io::Result<()> {
    file.set_access(Access::Cached)?;
    let earlier_bytes = (at % PAGE) as usize;
    let (head, rest) = batch.split_at(batch.len().min(PAGE_BYTES - earlier_bytes));
    let first_page = &mut pages[..earlier_bytes + head.len()];
    first_page[earlier_bytes..].copy_from_slice(head);
    file.write_at(at - at % PAGE, first_page)?;
    write_cached(file, at + head.len() as u64, rest)
}

fn write_cached(file: &dyn DiskFile, at: u64, bytes: &[u8]) -> io::Result<()> {
    match bytes.len() {
        0 => Ok(()),
        1..STREAMED_BYTES_MIN => file.write_at(at, bytes),
        _ => file.stream_at(at, bytes),
    }
}

/// Memory for the largest direct write, whose address must be aligned as its offset is.
struct AlignedPages(Vec<u8>);

impl AlignedPages {
    fn new() -> AlignedPages {
        const { assert!(DIRECT_BYTES_MAX + 2 * PAGE_BYTES <= ZEROS_BYTES as usize) };
        AlignedPages(vec![0; ZEROS_BYTES as usize + PAGE_BYTES])
    }

    fn bytes(&mut self) -> &mut [u8] {
        let start = self.0.as_ptr().addr().wrapping_neg() % PAGE_BYTES;
        &mut self.0[start..]
    }
}
