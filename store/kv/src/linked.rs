//! Linked snapshots, which name the files of long values instead of holding them, and their whole
//! form for peers.
//!
//! ```text
//! magic 4 · format 5 · the table of sealed runs, with its length · a snapshot of another format, without its checksum
//! offset of the first record 8 · offset after the last one 8 · length of the whole form 8 · CRC-32C of all before, 4
//! ```
//!
//! A number after a field is its size in bytes, except that the format is one byte with the
//! value 5. The records of values that are durable in the files are *stubs*, without the value. The
//! *whole form* is the inner snapshot with those values filled in: the bytes that a store without
//! files writes. It is produced while it is read, so it is never stored in memory or on disk.

use std::io;
use std::ops::Range;
use std::sync::{Arc, Mutex, PoisonError};

use bytes::{Buf, Bytes, BytesMut};
use synod_core::{SnapshotRef, SnapshotSource};
use synod_values::{Files, Reader, Table};

use crate::arena::{Arena, Record};
use crate::copier::Copier;
use crate::record::take_varint;
use crate::snapshot::{CHECKSUM_BYTES, FORMAT_LINKED, MAGIC, invalid};

/// The bytes of the trailer: the three numbers before the checksum.
pub(crate) const TRAILER_BYTES: usize = 24;

/// Bytes outside the records that are copied at a time.
const COPIED_BYTES: u64 = 64 << 10;

/// The table of a linked snapshot, and the offset after it; `None` for any other snapshot.
fn table(snapshot: &SnapshotRef) -> io::Result<Option<(Table, u64)>> {
    // Enough for the magic, the format, and the table's length as a varint of up to ten bytes.
    let start = snapshot.read(0, 16)?;
    let Some([FORMAT_LINKED, rest @ ..]) = start.strip_prefix(MAGIC) else { return Ok(None) };
    let mut rest = rest;
    let length = take_varint(&mut rest)
        .filter(|length| *length < snapshot.bytes)
        .ok_or_else(|| invalid("its table"))?;
    let offset = (start.len() - rest.len()) as u64;
    Ok(Some((Table(snapshot.read(offset, length as usize)?), offset + length)))
}

/// Keeps the files of the snapshot that a member starts from, as long as that snapshot exists.
///
/// # Errors
/// If the snapshot cannot be read.
pub fn announce(snapshot: &SnapshotRef, files: &Files) -> io::Result<()> {
    let Some((table, _)) = table(snapshot)? else { return Ok(()) };
    table.announce(snapshot.at, files)
}

/// Returns a snapshot in the form that a peer can read without this member's files. A snapshot that
/// is not linked has that form already.
pub(crate) fn whole(snapshot: &SnapshotRef, files: Option<&Arc<Files>>) -> io::Result<SnapshotRef> {
    let (Some(files), Some((table, start))) = (files, table(snapshot)?) else {
        return Ok(snapshot.clone());
    };
    let end = snapshot
        .bytes
        .checked_sub((TRAILER_BYTES + CHECKSUM_BYTES) as u64)
        .ok_or_else(|| invalid("too short"))?;
    let mut trailer = snapshot.read(end, TRAILER_BYTES)?;
    let records_start = trailer.get_u64_le();
    let records_end = trailer.get_u64_le();
    let bytes = trailer.get_u64_le();
    let records = records_start..records_end;
    if ![start, records.start, records.end, end].is_sorted() {
        return Err(invalid("impossible offsets"));
    }
    let mut arena = Arena::new(None);
    arena.values = table.open(files)?.0;
    let positions = Mutex::new(vec![ReadPosition { linked: start, whole: 0, crc: 0 }]);
    let source = WholeSnapshot { linked: snapshot.clone(), arena, records, end, positions };
    Ok(SnapshotRef { at: snapshot.at, bytes, source: Arc::new(source) })
}

/// The whole form of a linked snapshot, produced as it is read.
struct WholeSnapshot {
    linked: SnapshotRef,
    /// Has no records: it only gives access to the values in the files.
    arena: Arena,
    /// The offsets of the records in the linked form.
    records: Range<u64>,
    /// The offset of the trailer in the linked form.
    end: u64,
    /// Positions at which reads have ended, in ascending order. An offset of the whole form can
    /// only be found by expanding the records before it, so each read starts at the nearest of
    /// these.
    positions: Mutex<Vec<ReadPosition>>,
}

/// The same place in both forms, and the checksum of the whole form up to it.
#[derive(Clone, Copy)]
struct ReadPosition {
    linked: u64,
    whole: u64,
    crc: u32,
}

impl WholeSnapshot {
    /// Writes the piece of the whole form that begins at `position` into the empty buffer `out`: a
    /// record with its value, bytes outside the records, or the checksum. Returns the piece's
    /// length in the linked form.
    fn piece(
        &self,
        position: ReadPosition,
        copier: &mut Copier,
        out: &mut BytesMut,
    ) -> io::Result<u64> {
        let read = |length: u64| -> io::Result<Bytes> {
            self.linked.read(position.linked, length as usize)
        };
        if position.linked > self.end {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        if position.linked == self.end {
            out.extend_from_slice(&position.crc.to_le_bytes());
            return Ok(CHECKSUM_BYTES as u64);
        }
        if !self.records.contains(&position.linked) {
            let end =
                if position.linked < self.records.start { self.records.start } else { self.end };
            out.extend_from_slice(&read(COPIED_BYTES.min(end - position.linked))?);
            return Ok(out.len() as u64);
        }
        let length = Record::length(&read(Record::HEADER_BYTES_MAX as u64)?);
        let raw = read(length.ok_or_else(|| invalid("a record without a length"))? as u64)?;
        let (record, _) =
            Record::parse_checked(&raw).ok_or_else(|| invalid("an invalid record"))?;
        self.arena.put_whole_record(&record, copier, out)?;
        Ok(raw.len() as u64)
    }
}

impl SnapshotSource for WholeSnapshot {
    fn read_at(&self, mut offset: u64, mut buffer: &mut [u8]) -> io::Result<()> {
        let mut positions = self.positions.lock().unwrap_or_else(PoisonError::into_inner);
        let mut next =
            positions[positions.partition_point(|position| position.whole <= offset) - 1];
        let mut position = next;
        let mut piece = BytesMut::new();
        let mut copier = Copier::waiting(Reader::passing());
        while !buffer.is_empty() {
            position = next;
            piece.clear();
            let linked = position.linked + self.piece(position, &mut copier, &mut piece)?;
            next = ReadPosition {
                linked,
                whole: position.whole + piece.len() as u64,
                crc: crc32c::crc32c_append(position.crc, &piece),
            };
            // A piece that ends before `offset` contributes nothing.
            let wanted = piece.get((offset - position.whole) as usize..).unwrap_or_default();
            let (filled, rest) = buffer.split_at_mut(wanted.len().min(buffer.len()));
            filled.copy_from_slice(&wanted[..filled.len()]);
            offset += filled.len() as u64;
            buffer = rest;
        }
        // Remembers the start of the last piece, because the next read may begin inside it.
        if positions.last().is_some_and(|last| last.whole < position.whole) {
            positions.push(position);
        }
        Ok(())
    }
}
