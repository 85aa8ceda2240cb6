//! The bytes of a snapshot from front to back, buffered and with their checksum.

use std::io;

use bytes::{Bytes, BytesMut};
use synod_core::SnapshotRef;

use super::{CHECKSUM_BYTES, Fingerprint, MAGIC, invalid};
use crate::arena::Record;
use crate::record::put_varint;

/// The size of the write buffer.
pub(super) const WRITE_BYTES: usize = 64 << 10;

/// The size of a read.
const READ_BYTES: usize = 256 << 10;

/// The longest varint.
const VARINT_BYTES_MAX: usize = 10;

/// Writes a snapshot.
pub(super) struct SnapshotWriter<'a> {
    out: &'a mut dyn io::Write,
    pub(super) buffer: BytesMut,
    /// The checksum of the bytes that were passed to `out`.
    crc: u32,
    /// The number of bytes before those in `buffer`.
    flushed: u64,
}

impl<'a> SnapshotWriter<'a> {
    pub(super) fn new(out: &'a mut dyn io::Write) -> SnapshotWriter<'a> {
        SnapshotWriter { out, buffer: BytesMut::new(), crc: 0, flushed: 0 }
    }

    /// Writes the buffered bytes, and then the checksum.
    pub(super) fn finish(mut self) -> io::Result<Fingerprint> {
        self.flush_if(0)?;
        self.out.write_all(&self.crc.to_le_bytes())?;
        Ok(Fingerprint { bytes: self.flushed + CHECKSUM_BYTES as u64, crc: self.crc })
    }

    pub(super) fn offset(&self) -> u64 {
        self.flushed + self.buffer.len() as u64
    }

    /// Writes a varint.
    pub(super) fn number(&mut self, value: u64) -> io::Result<()> {
        put_varint(&mut self.buffer, value);
        self.flush_if(WRITE_BYTES)
    }

    /// Writes bytes without their length. Long ones bypass the buffer.
    pub(super) fn bytes(&mut self, bytes: &[u8]) -> io::Result<()> {
        if bytes.len() < WRITE_BYTES {
            self.buffer.extend_from_slice(bytes);
            return self.flush_if(WRITE_BYTES);
        }
        self.flush_if(1)?;
        self.crc = crc32c::crc32c_append(self.crc, bytes);
        self.flushed += bytes.len() as u64;
        self.out.write_all(bytes)
    }

    /// Writes the length of `bytes`, and then the bytes.
    pub(super) fn part(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.number(bytes.len() as u64)?;
        self.bytes(bytes)
    }

    /// Writes the buffer to `out` if it holds `at_least` bytes or more.
    pub(super) fn flush_if(&mut self, at_least: usize) -> io::Result<()> {
        if self.buffer.len() < at_least {
            return Ok(());
        }
        self.crc = crc32c::crc32c_append(self.crc, &self.buffer);
        self.out.write_all(&self.buffer)?;
        self.flushed += self.buffer.len() as u64;
        self.buffer.clear();
        Ok(())
    }
}

/// Reads a snapshot from front to back, up to its checksum. The argument `what` of its methods
/// names the field in an error.
pub(super) struct SnapshotReader<'a> {
    snapshot: &'a SnapshotRef,
    /// The number of bytes read into the buffer so far, and their checksum.
    fetched: u64,
    crc: u32,
    /// The unread bytes begin at `next`.
    buffer: Vec<u8>,
    next: usize,
}

impl<'a> SnapshotReader<'a> {
    /// The snapshot must be at least as long as a checksum.
    pub(super) fn new(snapshot: &'a SnapshotRef) -> SnapshotReader<'a> {
        SnapshotReader { snapshot, fetched: 0, crc: 0, buffer: Vec::new(), next: 0 }
    }

    /// Checks that everything was read, and that the checksum matches.
    pub(super) fn finish(self) -> io::Result<Fingerprint> {
        if self.remaining() > 0 {
            return Err(invalid("trailing bytes"));
        }
        let mut stored = [0; CHECKSUM_BYTES];
        self.snapshot.source.read_at(self.snapshot.bytes - CHECKSUM_BYTES as u64, &mut stored)?;
        if u32::from_le_bytes(stored) != self.crc {
            return Err(invalid("the checksum differs"));
        }
        Ok(Fingerprint { bytes: self.snapshot.bytes, crc: self.crc })
    }

    fn buffered(&self) -> &[u8] {
        &self.buffer[self.next..]
    }

    fn unfetched(&self) -> u64 {
        self.snapshot.bytes - CHECKSUM_BYTES as u64 - self.fetched
    }

    /// The number of unread bytes before the checksum.
    pub(super) fn remaining(&self) -> u64 {
        self.unfetched() + self.buffered().len() as u64
    }

    /// Makes at least `wanted` bytes available, or all that are left.
    fn fill(&mut self, wanted: usize) -> io::Result<()> {
        while self.buffered().len() < wanted && self.unfetched() > 0 {
            self.buffer.drain(..self.next);
            self.next = 0;
            // Allocates only as bytes are really read, independent of the claimed length.
            let old = self.buffer.len();
            let more =
                READ_BYTES.max(old).min(usize::try_from(self.unfetched()).unwrap_or(usize::MAX));
            self.buffer.resize(old + more, 0);
            self.snapshot.source.read_at(self.fetched, &mut self.buffer[old..])?;
            self.crc = crc32c::crc32c_append(self.crc, &self.buffer[old..]);
            self.fetched += more as u64;
        }
        Ok(())
    }

    pub(super) fn take(&mut self, length: usize) -> io::Result<&[u8]> {
        if self.buffered().len() < length {
            if length as u64 > self.remaining() {
                return Err(invalid("it is truncated"));
            }
            self.fill(length)?;
        }
        self.next += length;
        Ok(&self.buffer[self.next - length..self.next])
    }

    /// Reads a varint.
    pub(super) fn number(&mut self, what: &'static str) -> io::Result<u64> {
        if self.buffered().len() < VARINT_BYTES_MAX {
            self.fill(VARINT_BYTES_MAX)?;
        }
        let mut rest = self.buffered();
        let number = crate::record::take_varint(&mut rest).ok_or_else(|| invalid(what))?;
        self.next = self.buffer.len() - rest.len();
        Ok(number)
    }

    pub(super) fn signed(&mut self, what: &'static str) -> io::Result<i64> {
        self.number(what).map(|number| number as i64)
    }

    /// Checks the magic, and returns the format that follows it.
    pub(super) fn format(&mut self) -> io::Result<u8> {
        if self.take(MAGIC.len())? != MAGIC {
            return Err(invalid("not a store snapshot"));
        }
        Ok(self.take(1)?[0])
    }

    /// Takes the bytes of the next record, without checking its content.
    pub(super) fn record(&mut self) -> io::Result<&[u8]> {
        if self.buffered().len() < Record::HEADER_BYTES_MAX {
            self.fill(Record::HEADER_BYTES_MAX)?;
        }
        let length =
            Record::length(self.buffered()).ok_or_else(|| invalid("a record without a length"))?;
        self.take(length)
    }

    /// Reads a length, and then as many bytes.
    pub(super) fn part(&mut self, what: &'static str) -> io::Result<Bytes> {
        let length = self.count(what)?;
        self.take(length).map(Bytes::copy_from_slice)
    }

    /// Reads a count of elements. Each takes at least one byte, so a count above the remaining
    /// bytes is damage.
    pub(super) fn count(&mut self, what: &'static str) -> io::Result<usize> {
        let count = self.number(what)?;
        if count > self.remaining() {
            Err(invalid(what))
        } else {
            usize::try_from(count).map_err(|_| invalid(what))
        }
    }
}
