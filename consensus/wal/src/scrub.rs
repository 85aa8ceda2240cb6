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
    /// Empty while the log changes them, or waits for its repair.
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
        if after.snapshot == before.snapshot && after.segments.starts_with(&before.segments) {
            checked
        } else {
            Ok(())
        }
    }

    fn check_all(
        &self,
        extent: &Extent,
        pace: &mut dyn FnMut(usize) -> bool,
    ) -> Result<(), LogError> {
        let mut until = extent.durable_before;
        for &number in extent.segments.iter().rev() {
            let (name, is_last) =
                (names::segment(number), || self.extent().segments.last() == Some(&number));
            let file = self.disk.path(&name);
            let read = self
                .disk
                .open_uncached(&name)
                .and_then(|it| walk(&*it, number, until, is_last, pace));
            match read {
                Ok(Walk::Whole { first }) => until = first,
                Ok(Walk::Ended) => return Ok(()),
                Ok(Walk::Damaged { offset }) => {
                    let what = "it was truncated, or does not match its checksum".to_owned();
                    return Err(LogError::Damaged(Damage {
                        file,
                        offset,
                        from_sequence: 0,
                        to_sequence: None,
                        what,
                    }));
                }
                Err(error) if error.kind() == io::ErrorKind::NotFound => {
                    return Err(LogError::MissingSegment { file });
                }
                // The log has freed the room of a segment that it no longer writes.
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

enum Walk {
    Whole {
        first: u64,
    },
    Damaged {
        offset: u64,
    },
    /// The caller has ended it.
    Ended,
}

/// Checks the records of a segment before the sequence number `until`.
fn walk(
    file: &dyn DiskFile,
    number: u64,
    until: u64,
    is_last: impl Fn() -> bool,
    pace: &mut dyn FnMut(usize) -> bool,
) -> io::Result<Walk> {
    let length = file.length()?;
    let mut window = Window::new(file, usize::try_from(length).unwrap_or(usize::MAX), Vec::new());
    let header =
        window.at(0, HEADER_BYTES)?.and_then(|head| Header::decode(head.first_chunk()?).ok());
    let Some(header) = header.filter(|header| header.number == number) else {
        return Ok(Walk::Damaged { offset: 0 });
    };
    if length > header.capacity || length < header.capacity && is_last() {
        return Ok(Walk::Damaged { offset: length.min(header.capacity) });
    }
    let (mut at, mut next) = (HEADER_BYTES, header.first);
    while next < until {
        let damaged = Ok(Walk::Damaged { offset: at as u64 });
        let Some((found, batch)) = window.batch(at, header.salt())? else { return damaged };
        let body = window.at(found + BATCH_HEADER_BYTES, batch.body.bytes as usize)?;
        if batch.records.first != next || !body.is_some_and(|body| is_whole(body, &batch)) {
            return damaged;
        }
        if !pace(found + batch.bytes() - at) {
            return Ok(Walk::Ended);
        }
        (at, next) = (found + batch.bytes(), batch.records.next());
    }
    Ok(Walk::Whole { first: header.first })
}
