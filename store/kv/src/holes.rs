//! Copies pairs into replies and events without waiting for the disk.
//!
//! A value that is not at hand leaves a *hole* of its length, so the reply is complete but for those bytes, and the
//! thread that applies commands continues. Another thread fills the holes before the reply is sent.

use std::sync::Arc;

use bytes::{BufMut, Bytes, BytesMut};
use synod_values::{Place, Reader};

use crate::arena::{Arena, Record};
use crate::error::OpError;

/// The values that a buffer lacks.
#[derive(Clone, Debug, Default)]
pub struct Holes(Option<Arc<[Hole]>>);

#[derive(Clone, Debug)]
struct Hole {
    /// Where the pair begins, where its value begins and ends, and where the pair ends.
    bounds: [usize; 4],
    /// The pair's checksum.
    crc: u32,
    place: Place,
}

impl PartialEq for Holes {
    fn eq(&self, other: &Holes) -> bool {
        let identity = |hole: &Hole| (hole.bounds, hole.crc);
        self.all().iter().map(identity).eq(other.all().iter().map(identity))
    }
}

impl Eq for Holes {}

impl Holes {
    fn all(&self) -> &[Hole] {
        self.0.as_deref().unwrap_or_default()
    }

    /// Whether the buffer is complete.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    /// Reads the values, waiting for the disk, and makes `bytes` the complete buffer.
    pub(crate) fn fill(&mut self, bytes: &mut Bytes) -> Result<(), OpError> {
        if self.is_empty() {
            return Ok(());
        }
        let (mut filled, mut reader) = (bytes.to_vec(), Reader::default());
        for Hole { bounds: [start, from, to, end], crc, place } in self.all() {
            let value = reader.read(place).ok().filter(|value| value.len() == to - from);
            filled[*from..*to].copy_from_slice(&value.ok_or(OpError::Unreadable)?);
            if crc32c::crc32c(&filled[*start..*end]) != *crc {
                return Err(OpError::Unreadable);
            }
        }
        (*bytes, self.0) = (filled.into(), None);
        Ok(())
    }
}

/// Copies the pairs of one buffer.
#[derive(Debug, Default)]
pub(crate) struct Copier {
    reader: Reader,
    /// Whether it waits for the disk, so that only a failure leaves a hole.
    waits: bool,
    holes: Vec<Hole>,
}

impl Copier {
    /// A copier for a thread that may wait for the disk.
    pub(crate) fn waiting(reader: Reader) -> Copier {
        Copier { reader, waits: true, holes: Vec::new() }
    }

    /// Appends a record's whole pair.
    #[inline]
    pub(crate) fn put(&mut self, arena: &Arena, record: &Record<'_>, out: &mut BytesMut) {
        match record.inline() {
            Some(pair) => out.put_slice(pair),
            None => self.put_stub(arena, record, out),
        }
    }

    fn put_stub(&mut self, arena: &Arena, record: &Record<'_>, out: &mut BytesMut) {
        let (place, start) = (arena.values.find(record.rev()), out.len());
        out.reserve(record.pair_len());
        record.put_before_value(out);
        let from = out.len();
        let value = self.value(record, &place);
        match &value {
            Some(value) => out.put_slice(value),
            None => out.put_bytes(0, record.value_len()),
        }
        let to = out.len();
        out.put_slice(record.after_value());
        if value.is_none() {
            self.holes.push(Hole { bounds: [start, from, to, out.len()], crc: record.crc(), place });
        }
    }

    /// The value of a stub, if it can be had.
    pub(crate) fn value(&mut self, record: &Record<'_>, place: &Place) -> Option<Bytes> {
        let value = if self.waits { self.reader.read(place).ok() } else { self.reader.try_read(place) };
        value.filter(|value| matches!(place, Place::Memory(_)) || record.has_value(value))
    }

    pub(crate) fn has_holes(&self) -> bool {
        !self.holes.is_empty()
    }

    /// Fails if a value could not be read.
    pub(crate) fn check(&self) -> Result<(), OpError> {
        if self.has_holes() { Err(OpError::Unreadable) } else { Ok(()) }
    }

    pub(crate) fn finish(self) -> Holes {
        Holes(self.has_holes().then(|| self.holes.into()))
    }
}

impl Arena {
    /// Calls `with` with a version's value, waiting for the disk if need be.
    pub(crate) fn with_value<R>(
        &self,
        record: &Record<'_>,
        with: impl FnOnce(&[u8]) -> R,
    ) -> Result<R, OpError> {
        if record.inline().is_some() {
            return Ok(with(record.stored().value));
        }
        let value = Copier::waiting(Reader::default()).value(record, &self.values.find(record.rev()));
        value.map(|value| with(&value)).ok_or(OpError::Unreadable)
    }
}
