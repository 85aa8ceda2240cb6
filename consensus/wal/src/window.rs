//! A sliding window over a file, for recovery and the scrub.
//!
//! A log is read once, from front to back, and most records are copied to memory of their own. So
//! there is no buffer of the file's size: small batches are copied out of one reused buffer, and
//! large ones are read directly into place. A restart saves the time of every memory page that it
//! does not touch.

use std::io;

use bytes::Bytes;

use crate::disk::DiskFile;
use crate::segment::{BATCH_HEADER_BYTES, BatchHeader, PAGE_BYTES, is_zero};

/// The size of one read; longer data is read separately.
const WINDOW_BYTES: usize = 256 << 10;

/// A file, seen through a window.
pub(crate) struct Window<'a> {
    file: &'a dyn DiskFile,
    length: usize,
    /// The contents of the window, which begins at `from`.
    bytes: Vec<u8>,
    from: usize,
}

impl<'a> Window<'a> {
    /// A window over the first `length` bytes of a file; reuses `buffer`.
    pub(crate) fn new(file: &'a dyn DiskFile, length: usize, mut buffer: Vec<u8>) -> Window<'a> {
        buffer.clear();
        Window { file, length, bytes: buffer, from: 0 }
    }

    /// Returns the buffer, for the next window.
    pub(crate) fn into_buffer(self) -> Vec<u8> {
        self.bytes
    }

    /// The `length` bytes at `at`; `None` if the file ends before.
    ///
    /// # Errors
    /// If the file cannot be read.
    pub(crate) fn at(&mut self, at: usize, length: usize) -> io::Result<Option<&[u8]>> {
        let Some(end) = at.checked_add(length).filter(|end| *end <= self.length) else {
            return Ok(None);
        };
        if at < self.from || end > self.from + self.bytes.len() {
            self.from = at;
            self.bytes.resize(length.max(WINDOW_BYTES).min(self.length - at), 0);
            self.file.read_at(at as u64, &mut self.bytes)?;
        }
        Ok(Some(&self.bytes[at - self.from..end - self.from]))
    }

    /// Returns the offset and the header of the next batch, given that the previous batch ends at
    /// `at`. A batch follows directly; a mark follows zeros, at the next page. `None` if there is
    /// no valid header of this segment.
    ///
    /// # Errors
    /// If the file cannot be read.
    pub(crate) fn batch(
        &mut self,
        at: usize,
        salt: u32,
    ) -> io::Result<Option<(usize, BatchHeader)>> {
        let Some(page) = at.checked_next_multiple_of(PAGE_BYTES) else { return Ok(None) };
        let is_padding = self.at(at, page - at)?.is_some_and(is_zero);
        let at = if is_padding { page } else { at };
        let Some(bytes) = self.at(at, BATCH_HEADER_BYTES)? else { return Ok(None) };
        let bytes = bytes.try_into().expect("as many as were asked for");
        Ok(BatchHeader::decode_at(bytes, at, salt).map(|batch| (at, batch)))
    }

    /// The `length` bytes at `at` in memory of their own, so that they keep nothing else allocated.
    /// `None` if the file ends before.
    ///
    /// # Errors
    /// If the file cannot be read.
    pub(crate) fn copy(&mut self, at: usize, length: usize) -> io::Result<Option<Bytes>> {
        if length <= WINDOW_BYTES {
            return Ok(self.at(at, length)?.map(Bytes::copy_from_slice));
        }
        if at.checked_add(length).is_none_or(|end| end > self.length) {
            return Ok(None);
        }
        let mut bytes = vec![0; length];
        self.file.read_at(at as u64, &mut bytes)?;
        Ok(Some(bytes.into()))
    }

    /// Whether the file has only zeros from the offset `at` on.
    ///
    /// # Errors
    /// If the file cannot be read.
    pub(crate) fn is_zero_from(&mut self, mut at: usize) -> io::Result<bool> {
        while at < self.length {
            let length = WINDOW_BYTES.min(self.length - at);
            if !self.at(at, length)?.is_some_and(is_zero) {
                return Ok(false);
            }
            at += length;
        }
        Ok(true)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use synod_core::NodeId;

    use super::*;
    use crate::disk::Disk;
    use crate::log::{Log, LogOptions};
    use crate::names;
    use crate::segment::{HEADER_BYTES, Header, Identity};
    use crate::sim_disk::SimDisk;

    /// The zeros in front of a mark do not end the fast path: the segment of a log that was idle at
    /// times is read only once.
    #[test]
    fn a_mark_follows_behind_zeros() {
        let disk = SimDisk::new(0);
        let identity = Identity { cluster: 2, node: NodeId(1) };
        let opened = Log::open(Arc::new(disk.clone()), identity, LogOptions::default());
        let (mut log, _) = opened.expect("nothing is wrong with the disk");
        for record in 0..5u64 {
            log.append(&record).and_then(|()| log.sync()).expect("nothing is wrong with the disk");
            log.mark().expect("nothing is wrong with the disk");
        }
        let file = disk.open(&names::segment(1)).expect("it is there");
        let mut head = [0; HEADER_BYTES];
        file.read_at(0, &mut head).expect("it can be read");
        let Ok(header) = Header::decode(&head) else { panic!("the log wrote it") };
        let mut window = Window::new(&*file, header.capacity as usize, Vec::new());
        let (mut at, mut found) = (HEADER_BYTES, Vec::new());
        while let Some((begins, batch)) = window.batch(at, header.salt()).expect("it can be read") {
            at = begins + batch.bytes();
            found.push((begins % PAGE_BYTES == 0, batch.records.count));
        }
        assert_eq!(found, [(false, 1), (true, 0)].repeat(5));
        assert!(window.is_zero_from(at).expect("it can be read"));
    }
}
