//! Linked snapshots, which name the files of long values instead of holding them, and their whole
//! form for peers.
//!
//! ```text
//! magic 4 · format 5 · the table of sealed runs, with its length · a snapshot of format 1 to 4, without its checksum
//! offset of the first record 8 · offset after the last one 8 · length of the whole form 8 · CRC-32C of all before, 4
//! ```
//!
//! The records of sealed values are stubs. The whole form is that snapshot with their values: the
//! bytes that a store without files writes, which every release reads. It is made while it is read,
//! so it takes neither memory nor disk.

use std::io;
use std::ops::Range;
use std::sync::{Arc, Mutex, PoisonError};

use bytes::{Buf, Bytes, BytesMut};
use synod_core::{SnapshotRef, SnapshotSource};
use synod_values::{Files, Reader, Table};

use crate::arena::{Arena, Record};
use crate::copier::Copier;
use crate::record::take_varint;
use crate::snapshot::{CHECKSUM_BYTES, FORMAT_LINKED, MAGIC, bad};

/// The three numbers before the checksum.
pub(crate) const TRAILER_BYTES: usize = 24;

/// Bytes outside the records that are copied at a time.
const COPIED_BYTES: u64 = 64 << 10;

/// The table of a linked snapshot, and the offset after it; `None` for any other snapshot.
fn table(snapshot: &SnapshotRef) -> io::Result<Option<(Table, u64)>> {
    let start = snapshot.read(0, 16)?;
    let Some([FORMAT_LINKED, rest @ ..]) = start.strip_prefix(MAGIC) else { return Ok(None) };
    let mut rest = rest;
    let length = take_varint(&mut rest)
        .filter(|length| *length < snapshot.bytes)
        .ok_or_else(|| bad("its table"))?;
    let offset = (start.len() - rest.len()) as u64;
    Ok(Some((Table(snapshot.read(offset, length as usize)?), offset + length)))
}

/// Keeps the files of the snapshot that a member starts from, as long as that snapshot exists.
///
/// # Errors
/// If the snapshot cannot be read.
pub fn announce(snapshot: &SnapshotRef, files: &Files) -> io::Result<()> {
    table(snapshot)?.map_or(Ok(()), |(table, _)| table.announce(snapshot.at, files))
}

/// The whole form of any snapshot.
pub(crate) fn whole(snapshot: &SnapshotRef, files: Option<&Arc<Files>>) -> io::Result<SnapshotRef> {
    let (Some(files), Some((table, start))) = (files, table(snapshot)?) else {
        return Ok(snapshot.clone());
    };
    let end = snapshot
        .bytes
        .checked_sub((TRAILER_BYTES + CHECKSUM_BYTES) as u64)
        .ok_or_else(|| bad("too short"))?;
    let mut trailer = snapshot.read(end, TRAILER_BYTES)?;
    let (records, bytes) = (trailer.get_u64_le()..trailer.get_u64_le(), trailer.get_u64_le());
    if ![start, records.start, records.end, end].is_sorted() {
        return Err(bad("impossible offsets"));
    }
    let mut arena = Arena::new(None);
    arena.values = table.open(files)?.0;
    let marks = Mutex::new(vec![Mark { linked: start, whole: 0, crc: 0 }]);
    let source = Whole { linked: snapshot.clone(), arena, records, end, marks };
    Ok(SnapshotRef { at: snapshot.at, bytes, source: Arc::new(source) })
}

struct Whole {
    linked: SnapshotRef,
    /// Only for its values.
    arena: Arena,
    records: Range<u64>,
    /// The offset of the trailer.
    end: u64,
    /// Places where reads have ended, in order: the next read continues at one, and a repeated one
    /// goes back to one.
    marks: Mutex<Vec<Mark>>,
}

/// The same place in both forms, and the checksum of the whole form up to it.
#[derive(Clone, Copy)]
struct Mark {
    linked: u64,
    whole: u64,
    crc: u32,
}

impl Whole {
    /// Appends the whole form of the record or the stretch at `mark`, and returns its length in the
    /// linked form.
    fn piece(&self, mark: Mark, copier: &mut Copier, out: &mut BytesMut) -> io::Result<u64> {
        let read =
            |length: u64| -> io::Result<Bytes> { self.linked.read(mark.linked, length as usize) };
        if mark.linked > self.end {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        if mark.linked == self.end {
            out.extend_from_slice(&mark.crc.to_le_bytes());
            return Ok(CHECKSUM_BYTES as u64);
        }
        if !self.records.contains(&mark.linked) {
            let end = if mark.linked < self.records.start { self.records.start } else { self.end };
            out.extend_from_slice(&read(COPIED_BYTES.min(end - mark.linked))?);
            return Ok(out.len() as u64);
        }
        let length = Record::length(&read(Record::HEADER_BYTES_MAX as u64)?);
        let raw = read(length.ok_or_else(|| bad("a record without a length"))? as u64)?;
        let (record, _) = Record::parse_checked(&raw).ok_or_else(|| bad("an invalid record"))?;
        self.arena.put_whole_record(&record, copier, out).map_err(io::Error::other)?;
        Ok(raw.len() as u64)
    }
}

impl SnapshotSource for Whole {
    fn read_at(&self, mut offset: u64, mut buffer: &mut [u8]) -> io::Result<()> {
        let mut marks = self.marks.lock().unwrap_or_else(PoisonError::into_inner);
        let mut next = marks[marks.partition_point(|mark| mark.whole <= offset) - 1];
        let (mut mark, mut piece, mut copier) =
            (next, BytesMut::new(), Copier::waiting(Reader::passing()));
        while !buffer.is_empty() {
            mark = next;
            piece.clear();
            let linked = mark.linked + self.piece(mark, &mut copier, &mut piece)?;
            next = Mark {
                linked,
                whole: mark.whole + piece.len() as u64,
                crc: crc32c::crc32c_append(mark.crc, &piece),
            };
            let wanted = piece.get((offset - mark.whole) as usize..).unwrap_or_default();
            let (now, later) = buffer.split_at_mut(wanted.len().min(buffer.len()));
            now.copy_from_slice(&wanted[..now.len()]);
            (offset, buffer) = (offset + now.len() as u64, later);
        }
        if marks.last().is_some_and(|last| last.whole < mark.whole) {
            marks.push(mark);
        }
        Ok(())
    }
}
