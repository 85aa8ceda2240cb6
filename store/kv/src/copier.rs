//! Copies pairs from the arena into replies, events and snapshots, with the values that are in
//! files.
//!
//! A record whose value is stored apart is a *stub*. A copier either waits for the disk, or leaves
//! a [hole](crate::holes) for each such value that it cannot get at once.

use bytes::{BufMut, Bytes, BytesMut};
use synod_values::{Place, Reader};

use crate::arena::{Arena, Record};
use crate::error::OpError;
use crate::holes::{Hole, Holes};

/// Copies the pairs of one buffer. The default copier never waits for the disk.
#[derive(Debug, Default)]
pub(crate) struct Copier {
    reader: Reader,
    /// Whether the copier waits for the disk, so that only a failure leaves a hole.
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

    /// Appends the pair of a record whose value is stored apart. Zeros stand in for a value that is
    /// not available.
    fn put_stub(&mut self, arena: &Arena, record: &Record<'_>, out: &mut BytesMut) {
        let place = arena.values.find(record.rev());
        let start = out.len();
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
            self.holes.push(Hole {
                pair: start..out.len(),
                value: from..to,
                crc: record.crc(),
                place,
            });
        }
    }

    /// Reads the value of a stub. Returns `None` if it is damaged, or if this copier does not wait
    /// and the read needs the disk or too much decompression.
    pub(crate) fn value(&mut self, record: &Record<'_>, place: &Place) -> Option<Bytes> {
        let value =
            if self.waits { self.reader.read(place).ok()? } else { self.reader.try_read(place)? };
        // A value from a file must match its record's checksum, so that wrong bytes never reach a
        // client.
        let is_intact = matches!(place, Place::Memory(_)) || record.has_value(&value);
        if !is_intact {
            place.mark_as_damaged();
        }
        is_intact.then_some(value)
    }

    /// Calls `with` with a version's value, wherever it is.
    pub(crate) fn with_value<R>(
        &mut self,
        arena: &Arena,
        record: &Record<'_>,
        with: impl FnOnce(&[u8]) -> R,
    ) -> Result<R, OpError> {
        if record.inline().is_some() {
            return Ok(with(record.stored().value));
        }
        let value = self.value(record, &arena.values.find(record.rev()));
        Ok(with(&value.ok_or(OpError::Unreadable)?))
    }

    pub(crate) fn has_holes(&self) -> bool {
        !self.holes.is_empty()
    }

    /// Fails if a value could not be read.
    pub(crate) fn check(&self) -> Result<(), OpError> {
        if self.has_holes() { Err(OpError::Unreadable) } else { Ok(()) }
    }

    /// Returns the values that the buffer still lacks.
    pub(crate) fn finish(self) -> Holes {
        Holes::new(self.holes)
    }
}

impl Arena {
    /// Calls `with` with a version's value, waiting for the disk if need be.
    pub(crate) fn with_value<R>(
        &self,
        record: &Record<'_>,
        with: impl FnOnce(&[u8]) -> R,
    ) -> Result<R, OpError> {
        Copier::waiting(Reader::default()).with_value(self, record, with)
    }

    /// Appends a version as a record with its value inline, even if it is stored as a stub. Fails
    /// if `copier` cannot get the value.
    pub(crate) fn put_whole_record(
        &self,
        record: &Record<'_>,
        copier: &mut Copier,
        out: &mut BytesMut,
    ) -> Result<(), OpError> {
        record.put_whole_header(out);
        copier.put(self, record, out);
        copier.check()
    }
}
