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
        Ok(Segment {
            number,
            path,
            file,
            dictionary,
            length: AtomicU64::new(0),
            is_damaged: false.into(),
            shared,
        })
    }

    /// Opens the segment of an earlier process. One intact copy of the dictionary is enough: the
    /// scrub finds damage in the other.
    pub(crate) fn open(disk: &dyn Disk, number: u64, shared: Arc<Shared>) -> io::Result<Segment> {
        let path = disk.path(&name(number));
        let open = || {
            let file = disk.open(&name(number))?;
            let mut start = [0; header::START_BYTES];
            file.read_at(0, &mut start)?;
            let dictionary = match &start {
                header::FORMAT_1 => None,
                header::FORMAT_2 => {
                    let lost = || damaged("both copies of its dictionary are damaged");
                    let mut raw = RawFile::open(disk, &name(number))?.ok_or_else(lost)?;
                    Some(header::read_dictionary(&mut raw, number)?.ok_or_else(lost)?)
                }
                _ => return Err(damaged("it is damaged, or was written by a newer release")),
            };
            Ok((file.length()?.into(), file, dictionary))
        };
        let (length, file, dictionary) =
            open().map_err(|error| with_path(&path, &media_error_as_damage(error)))?;
        Ok(Segment { number, path, file, dictionary, length, is_damaged: false.into(), shared })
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
        self.is_damaged.fetch_or(synod_core::repair::is_damage(&error), Relaxed);
        error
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
