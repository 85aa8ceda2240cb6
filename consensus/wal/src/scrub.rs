//! The scrub: reads the log and its snapshot while they are in use, and finds the damage that a
//! restart would.

use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use synod_core::Index;

use crate::disk::{Disk, DiskFile};
use crate::error::{Damage, LogError};
use crate::names;
use crate::segment::{BATCH_HEADER_BYTES, HEADER_BYTES, Header, Identity, is_whole};
use crate::snapshot_file::SnapshotFile;
use crate::window::Window;

/// The files that a restart would need.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Extent {
    /// The live segments. Empty while the log replaces one of them, or waits for its repair.
    pub(crate) segments: Vec<u64>,
    pub(crate) snapshot: Index,
    /// The records before this sequence number are durable.
    pub(crate) durable_before: u64,
}

/// Checks the files of a running log, on any thread.
#[derive(Clone)]
pub struct Scrubber {
    disk: Arc<dyn Disk>,
    identity: Identity,
    extent: Arc<Mutex<Extent>>,
}

impl Scrubber {
    pub(crate) fn new(disk: Arc<dyn Disk>, identity: Identity) -> Scrubber {
        Scrubber { disk, identity, extent: Arc::default() }
    }

    /// Locks the list of files to check, which the log updates as it writes.
    pub(crate) fn extent(&self) -> MutexGuard<'_, Extent> {
        self.extent.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Reads every durable record and the snapshot from the disk. `pace` gets the size of each part
    /// that was read, may wait, and returns whether to continue.
    ///
    /// # Errors
    /// The first [damage](LogError::damage), or why a file could not be checked. Files that the log
    /// has replaced meanwhile give no error.
    pub fn check(&self, pace: &mut dyn FnMut(usize) -> bool) -> Result<(), LogError> {
        let before = self.extent().clone();
        let checked = self.check_all(&before, pace);
        let after = self.extent();
        // A checkpoint may have replaced or deleted files during the check. That is not damage.
        let are_still_live =
            after.snapshot == before.snapshot && after.segments.starts_with(&before.segments);
        if are_still_live { checked } else { Ok(()) }
    }

    /// Checks the segments and then the snapshot. The newest segment comes first, because each
    /// header says up to which record the segment before it must reach.
    fn check_all(
        &self,
        extent: &Extent,
        pace: &mut dyn FnMut(usize) -> bool,
    ) -> Result<(), LogError> {
        let mut until = extent.durable_before;
        for &number in extent.segments.iter().rev() {
            let name = names::segment(number);
            // Asked after the file's length is read: the log may start a new segment at any time.
            let is_last = || self.extent().segments.last() == Some(&number);
            let file = self.disk.path(&name);
            let read = self
                .disk
                .open_uncached(&name)
                .and_then(|opened| check_segment(&*opened, number, until, is_last, pace));
            match read {
                Ok(SegmentCheck::Whole { first }) => until = first,
                Ok(SegmentCheck::Canceled) => return Ok(()),
                Ok(SegmentCheck::Damaged { offset }) => {
                    let what = "it was truncated, or does not match its checksum".to_owned();
                    return Err(LogError::Damaged(Damage::of_file(file, offset, what)));
                }
                Err(error) if error.kind() == io::ErrorKind::NotFound => {
                    return Err(LogError::MissingSegment { file });
                }
                // The log has started a new segment, and has shrunk this one during the read. The
                // next pass checks it.
                Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(()),
                Err(error) => return Err(LogError::io("reading", file, error)),
            }
        }
        if extent.snapshot == Index::ZERO || extent.segments.is_empty() {
            return Ok(());
        }
        let file = self.disk.open_uncached(&names::snapshot(extent.snapshot));
        SnapshotFile::of(file, &*self.disk, self.identity.cluster, extent.snapshot)?
            .verify_paced(pace)
    }
}

/// The result of checking one segment.
enum SegmentCheck {
    /// The segment is intact, and begins with the sequence number `first`.
    Whole { first: u64 },
    /// The segment cannot be read from `offset` on.
    Damaged { offset: u64 },
    /// `pace` has stopped the check.
    Canceled,
}

/// Checks the records of a segment before the sequence number `until`. Later records may be in the
/// middle of their write. `is_last` returns whether the log is still writing to this segment.
fn check_segment(
    file: &dyn DiskFile,
    number: u64,
    until: u64,
    is_last: impl Fn() -> bool,
    pace: &mut dyn FnMut(usize) -> bool,
) -> io::Result<SegmentCheck> {
    let length = file.length()?;
    let mut window = Window::new(file, usize::try_from(length).unwrap_or(usize::MAX), Vec::new());
    let header =
        window.at(0, HEADER_BYTES)?.and_then(|head| Header::decode(head.first_chunk()?).ok());
    let Some(header) = header.filter(|header| header.number == number) else {
        return Ok(SegmentCheck::Damaged { offset: 0 });
    };
    // Only a segment with a successor is shorter than its capacity.
    let is_truncated = length < header.capacity && is_last();
    if is_truncated || length > header.capacity {
        return Ok(SegmentCheck::Damaged { offset: length.min(header.capacity) });
    }
    let mut at = HEADER_BYTES;
    let mut next = header.first;
    while next < until {
        let damaged = Ok(SegmentCheck::Damaged { offset: at as u64 });
        let Some((found, batch)) = window.batch(at, header.salt())? else { return damaged };
        let body = window.at(found + BATCH_HEADER_BYTES, batch.body.bytes as usize)?;
        if batch.records.first != next || !body.is_some_and(|body| is_whole(body, &batch)) {
            return damaged;
        }
        let may_continue = pace(found + batch.bytes() - at);
        if !may_continue {
            return Ok(SegmentCheck::Canceled);
        }
        at = found + batch.bytes();
        next = batch.records.next();
    }
    Ok(SegmentCheck::Whole { first: header.first })
}
