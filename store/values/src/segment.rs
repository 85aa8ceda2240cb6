//! Segments: the files of blocks. One process appends to a segment, and nothing in it is ever
//! changed.
//!
//! A file `values-NUMBER` begins with a [`header`]; blocks follow. A crash may leave anything after
//! the last synced block, which nothing refers to.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Weak};
use std::{fmt, io};

use parking_lot::Mutex;
use synod_core::Index;
use synod_wal::{Disk, DiskFile, RawFile};

use crate::cache::Cache;
use crate::dictionary::Dictionary;
use crate::header;

pub(crate) const PREFIX: &str = "values-";

pub(crate) fn name(number: u64) -> String {
    format!("{PREFIX}{number:016x}")
}

/// The number of the segment with this file name.
pub(crate) fn number_of(file: &str) -> Option<u64> {
    u64::from_str_radix(file.strip_prefix(PREFIX)?, 16).ok().filter(|number| name(*number) == file)
}

/// What the segments of a member share.
#[derive(Debug)]
pub(crate) struct Shared {
    pub(crate) cache: Cache,
    pub(crate) blocks_read: AtomicU64,
    pub(crate) reads_failed: AtomicU64,
    /// For each snapshot that is being written, the segments in which it expects intact values.
    pub(crate) relied_on: Mutex<BTreeMap<Index, Vec<Weak<Segment>>>>,
}

/// An open segment.
pub(crate) struct Segment {
    pub(crate) number: u64,
    pub(crate) path: String,
    pub(crate) file: Box<dyn DiskFile>,
    pub(crate) dictionary: Option<Dictionary>,
    /// The bytes that this process has synced, or the file's length when it was opened.
    pub(crate) length: AtomicU64,
    /// Set when a read finds damage, and never cleared: a repair moves the values elsewhere.
    is_damaged: AtomicBool,
    /// Set with `is_damaged`, and cleared when a repair begins to examine the file.
    is_suspect: AtomicBool,
    /// Set with `is_damaged` if the whole file or its end was missing when it was opened.
    is_lost: AtomicBool,
    pub(crate) shared: Arc<Shared>,
}

impl Segment {
    /// Creates an empty segment, whose name is not durable yet.
    pub(crate) fn create(
        disk: &dyn Disk,
        number: u64,
        dictionary: Option<Dictionary>,
        shared: Arc<Shared>,
    ) -> io::Result<Segment> {
        let path = disk.path(&name(number));
        let file = disk.create(&name(number)).map_err(|error| with_path(&path, &error))?;
        Ok(Segment::new(number, path, file, dictionary, 0, shared))
    }

    fn new(
        number: u64,
        path: String,
        file: Box<dyn DiskFile>,
        dictionary: Option<Dictionary>,
        length: u64,
        shared: Arc<Shared>,
    ) -> Segment {
        Segment {
            number,
            path,
            file,
            dictionary,
            length: length.into(),
            is_damaged: false.into(),
            is_suspect: false.into(),
            is_lost: false.into(),
            shared,
        }
    }

    /// Opens the segment of an earlier process. One intact copy of the dictionary is enough: the
    /// scrub finds damage in the rest of the header.
    pub(crate) fn open(disk: &dyn Disk, number: u64, shared: Arc<Shared>) -> io::Result<Segment> {
        let path = disk.path(&name(number));
        let open = || {
            let file = disk.open(&name(number))?;
            let mut start = [0; header::START_BYTES];
            match file.read_at(0, &mut start) {
                Err(error) if synod_wal::is_media_error(&error) => start.fill(0),
                read => read?,
            }
            let find_dictionary = || match RawFile::open(disk, &name(number))? {
                Some(mut raw) => header::read_dictionary(&mut raw, number),
                None => Ok(None),
            };
            let dictionary = match &start {
                header::FORMAT_1 => None,
                header::FORMAT_2 => {
                    let lost = || damaged("both copies of its dictionary are damaged");
                    Some(find_dictionary()?.ok_or_else(lost)?)
                }
                _ if start.starts_with(header::MAGIC) => {
                    return Err(damaged("it is damaged, or was written by a newer release"));
                }
                // The format is lost. A wrong guess gives no wrong value, because each block has a
                // checksum, and says whether it needs a dictionary.
                _ => find_dictionary()?,
            };
            Ok((file.length()?, file, dictionary))
        };
        let (length, file, dictionary) =
            open().map_err(|error| with_path(&path, &media_error_as_damage(error)))?;
        Ok(Segment::new(number, path, file, dictionary, length, shared))
    }

    /// Opens whatever is left of a segment that [`Segment::open`] has refused as damaged. An empty
    /// file stands in for a missing one.
    pub(crate) fn open_remains(
        disk: &dyn Disk,
        number: u64,
        shared: Arc<Shared>,
    ) -> io::Result<Segment> {
        let path = disk.path(&name(number));
        let file = match disk.open(&name(number)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => disk.create(&name(number)),
            opened => opened,
        };
        let file = file.map_err(|error| with_path(&path, &error))?;
        let length = file.length().map_err(|error| with_path(&path, &error))?;
        let segment = Segment::new(number, path, file, None, length, shared);
        segment.mark_as_lost();
        Ok(segment)
    }

    /// The bytes with which the file begins, unless it is empty or damaged.
    pub(crate) fn header(&self) -> Vec<u8> {
        header::encode(self.number, self.dictionary.as_ref())
    }

    pub(crate) fn is_damaged(&self) -> bool {
        self.is_damaged.load(Relaxed)
    }

    /// Marks the segment for a repair, if this failure of a read is the file's fault.
    pub(crate) fn note_read_failure(&self, error: io::Error) -> io::Error {
        let error = media_error_as_damage(error);
        if synod_core::repair::is_damage(&error) {
            self.mark_as_damaged();
        }
        error
    }

    pub(crate) fn mark_as_damaged(&self) {
        self.is_suspect.store(true, Relaxed);
        self.is_damaged.store(true, Relaxed);
    }

    pub(crate) fn mark_as_lost(&self) {
        self.is_lost.store(true, Relaxed);
        self.mark_as_damaged();
    }

    pub(crate) fn is_lost(&self) -> bool {
        self.is_lost.load(Relaxed)
    }

    /// Whether damage was found since the last call.
    pub(crate) fn take_suspicion(&self) -> bool {
        self.is_suspect.swap(false, Relaxed)
    }

    pub(crate) fn length(&self) -> u64 {
        self.length.load(Relaxed)
    }
}

impl fmt::Debug for Segment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.path)
    }
}

/// An error of a kind that [`synod_core::repair::is_damage`] recognizes.
pub(crate) fn damaged(what: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, what.into())
}

/// Turns an unreadable sector into damage, before a wrapper hides the system's error number.
fn media_error_as_damage(error: io::Error) -> io::Error {
    if synod_wal::is_media_error(&error) {
        damaged(format!("it cannot be read: {error}"))
    } else {
        error
    }
}

/// The same error, with the file that it concerns.
pub(crate) fn with_path(path: &str, error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("{path}: {error}"))
}
