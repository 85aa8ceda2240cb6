//! Reads values from segments, with or without waiting for the disk. Files are read, never mapped,
//! so a failure is an error and not a signal.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;

use crate::Rev;
use crate::block;
use crate::cache::Key;
use crate::dictionary;
use crate::segment::{Segment, damaged, with_path};
use crate::window::Window;

/// Bytes that one request may decompress on a thread that must not wait: less than a
/// millisecond.
const AT_ONCE_BYTES: usize = 128 << 10;

/// The short blocks that one reader adds to the cache. Caching one costs a good part of reading it
/// again, and a list would only evict what others need. A range that is read often gets there in
/// several steps.
const SHORT_BLOCKS_CACHED: usize = 16;

/// Where a value is.
#[derive(Clone, Debug)]
pub enum Place {
    /// In memory, because the value is not sealed yet.
    Memory(Bytes),
    /// In a segment.
    Disk(Stored),
    /// Nowhere: a snapshot has named the wrong runs.
    Missing(Rev),
}

impl Place {
    /// Marks the value's file as damaged, because its block is intact but lacks the right value.
    pub fn mark_as_damaged(&self) {
        if let Place::Disk(stored) = self {
            stored.segment.mark_as_damaged();
        }
    }
}

/// The location of a value in a segment. The segment is not deleted while a `Stored` refers to it.
#[derive(Clone, Debug)]
pub struct Stored {
    pub(crate) segment: Arc<Segment>,
    /// The offset of the value's block in the segment.
    pub(crate) offset: u64,
    /// The size of that block on disk.
    pub(crate) bytes: u32,
    /// The size of that block after decompression.
    pub(crate) plain_bytes: u32,
    pub(crate) rev: Rev,
}

impl Stored {
    fn key(&self) -> Key {
        (self.segment.number, self.offset)
    }

    fn extent(&self) -> (u64, u64) {
        (self.offset, self.bytes.into())
    }

    fn unpack(&self, stored: &[u8]) -> Option<Bytes> {
        let Segment { number, dictionary, shared, .. } = &*self.segment;
        shared.blocks_read.fetch_add(1, Relaxed);
        block::unpack(stored, *number, self.offset, self.plain_bytes as usize, dictionary.as_ref())
    }

    /// Reads the plain block, bypassing the cache. Damage marks the segment for a repair.
    pub(crate) fn load(&self) -> io::Result<Bytes> {
        let Stored { segment, offset, .. } = self;
        let mut stored = vec![0; self.bytes as usize];
        let plain = segment.file.read_at(*offset, &mut stored).and_then(|()| {
            self.unpack(&stored).ok_or_else(|| damaged("it does not match its checksum"))
        });
        plain.map_err(|error| {
            segment.shared.reads_failed.fetch_add(1, Relaxed);
            with_path(
                &format!("{}: the block at offset {offset}", segment.path),
                &segment.note_read_failure(error),
            )
        })
    }
}

/// Reads the values of one request.
#[derive(Clone, Debug)]
pub struct Reader {
    /// Bytes that [`Reader::try_read`] may still decompress.
    budget: usize,
    /// Whether blocks from the disk are added to the shared cache.
    fills_cache: bool,
    /// The number of blocks that were decompressed with a dictionary.
    short_blocks: usize,
    logs_failures: bool,
    /// Whether blocks are looked up in the shared cache.
    uses_cache: bool,
    /// The block that was read last. In the files of older releases, neighbouring revisions share
    /// a block, so the next value is often in it.
    last: Option<(Key, Bytes)>,
    window: Window,
}

impl Default for Reader {
    fn default() -> Reader {
        Reader {
            budget: AT_ONCE_BYTES,
            fills_cache: true,
            short_blocks: 0,
            logs_failures: true,
            uses_cache: true,
            last: None,
            window: Window::default(),
        }
    }
}

impl Reader {
    /// A reader for a pass over many values. It adds nothing to the cache, so the pass does not
    /// evict the blocks that other clients read.
    #[must_use]
    pub fn passing() -> Reader {
        Reader { fills_cache: false, ..Reader::default() }
    }

    /// As [`Reader::passing`], for a file that is known to be damaged. It bypasses the cache, to
    /// find out which values the disk still has, and logs no failure.
    #[must_use]
    pub fn salvaging() -> Reader {
        Reader { logs_failures: false, uses_cache: false, ..Reader::passing() }
    }

    /// A reader that logs no failure, for a read that is repeated until a repair has succeeded.
    #[must_use]
    pub fn quiet() -> Reader {
        Reader { logs_failures: false, ..Reader::default() }
    }

    /// Reads a value on a thread that must not wait. `None` if that needs the disk, if it needs
    /// more decompression than one request may do, or if the value is damaged or missing: call
    /// [`Reader::read`] on another thread then.
    pub fn try_read(&mut self, place: &Place) -> Option<Bytes> {
        let stored = match place {
            Place::Memory(value) => return Some(value.clone()),
            Place::Disk(stored) => stored,
            Place::Missing(_) => return None,
        };
        let plain = match self.cached(stored) {
            Some(plain) => plain,
            None => self.load_from_page_cache(stored)?,
        };
        block::find(&plain, stored.rev).map(|value| plain.slice_ref(value))
    }

    /// Decompresses a block, if the budget allows it and the system's page cache has the block.
    fn load_from_page_cache(&mut self, stored: &Stored) -> Option<Bytes> {
        self.budget = self.budget.checked_sub(stored.plain_bytes as usize)?;
        let read = |offset, bytes: &mut [u8]| stored.segment.file.read_cached_at(offset, bytes);
        let plain = match self.window.block(&stored.segment, stored.extent(), read) {
            Some(bytes) => stored.unpack(bytes)?,
            None => {
                let mut bytes = vec![0; stored.bytes as usize];
                read(stored.offset, &mut bytes).then(|| stored.unpack(&bytes))??
            }
        };
        Some(self.keep(stored, plain))
    }

    /// Reads a value, and waits for the disk if necessary.
    ///
    /// # Errors
    /// If its block cannot be read, or is damaged. The error names the file and the offset, and is
    /// logged.
    pub fn read(&mut self, place: &Place) -> io::Result<Bytes> {
        let missing = |rev: Rev| {
            place.mark_as_damaged();
            damaged(format!("the value of revision {} is in no file", rev.main))
        };
        let value = match place {
            Place::Memory(value) => Ok(value.clone()),
            Place::Missing(rev) => Err(missing(*rev)),
            Place::Disk(stored) => self.plain(stored).and_then(|plain| {
                let value = block::find(&plain, stored.rev).ok_or_else(|| missing(stored.rev))?;
                Ok(plain.slice_ref(value))
            }),
        };
        if self.logs_failures
            && let Err(error) = &value
        {
            tracing::error!(%error, "cannot read a value");
        }
        value
    }

    /// Returns the plain block of a value, from a cache or from the disk.
    fn plain(&mut self, stored: &Stored) -> io::Result<Bytes> {
        if let Some(plain) = self.cached(stored) {
            return Ok(plain);
        }
        let read = |offset, bytes: &mut [u8]| stored.segment.file.read_at(offset, bytes).is_ok();
        // `load` also reports the damage of a block that was read ahead.
        let ahead = self.window.block(&stored.segment, stored.extent(), read);
        let plain = match ahead.and_then(|bytes| stored.unpack(bytes)) {
            Some(plain) => plain,
            None => stored.load()?,
        };
        Ok(self.keep(stored, plain))
    }

    fn cached(&self, stored: &Stored) -> Option<Bytes> {
        match &self.last {
            Some((key, plain)) if *key == stored.key() => Some(plain.clone()),
            _ if self.uses_cache => stored.segment.shared.cache.get(stored.key()),
            _ => None,
        }
    }

    /// Remembers a block that was just decompressed for later reads, and returns it.
    fn keep(&mut self, stored: &Stored, plain: Bytes) -> Bytes {
        assert_eq!(plain.len(), stored.plain_bytes as usize, "only a whole block is kept");
        let is_short = stored.segment.dictionary.is_some() && dictionary::is_short(&plain);
        self.short_blocks += usize::from(is_short);
        let is_of_a_list = is_short && self.short_blocks > SHORT_BLOCKS_CACHED;
        if self.fills_cache && !is_of_a_list {
            stored.segment.shared.cache.insert(stored.key(), &plain);
        }
        self.last = Some((stored.key(), plain.clone()));
        plain
    }
}
