//! The storage of versions: append-only chunks of memory, in the order of revisions.
//!
//! Every version of every key is one record in a chunk: a small header, then the pair as
//! [`KeyValue`] encodes it. A [`RecordRef`] of eight bytes refers to a version. Records are
//! appended in the order of their revisions, and a chunk that is compacted is replaced *in its
//! place*. So the chunks from first to last are the history in order: watchers catch up, and the
//! consistency hash is computed, by walking them. The price is that a chunk's memory is freed only
//! once its live records have been moved (see `scrub`).
//!
//! The tombstones of a deferred deletion are the exception: their chunks are inserted later, into a
//! gap that [`Arena::leave_gap`] has left.
//!
//! Sealed chunks are shared and immutable; only the tail, and a chunk that is being moved, are
//! written. So a frozen copy shares all chunks but those two.
//!
//! A long value is not in its record, but in [`Values`], under the same revision. Such a record is
//! called a *stub*.

use std::cmp::Ordering;
use std::sync::Arc;

use bytes::Bytes;
use smallvec::SmallVec;
pub(crate) use synod_values::Rev;
use synod_values::{Files, Values};

use crate::record::KeyValue;
use crate::version::Header;
pub(crate) use crate::version::{Record, Totals, mix, tombstone_size, version_size};

/// The size of a chunk; a larger record gets a chunk of its own. Just below the size from which
/// common allocators map pages for each block.
pub(crate) const CHUNK_BYTES: usize = 128 * 1024 - 64;

/// A list of items that are prefetched together, usually without an allocation.
pub(crate) type Few<T> = SmallVec<T, 64>;

/// A reference to a version's record, with a flag for tombstones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RecordRef {
    /// The ID of the chunk. The highest bit marks a tombstone, so that the index can tell whether a
    /// key exists without reading its record.
    chunk: u32,
    offset: u32,
}

const TOMBSTONE: u32 = 1 << 31;

impl RecordRef {
    fn new(chunk: u32, offset: usize, tombstone: bool) -> RecordRef {
        assert!(chunk < TOMBSTONE, "two thousand million chunks");
        let offset = u32::try_from(offset).expect("a chunk of more than 4 GiB");
        RecordRef { chunk: if tombstone { chunk | TOMBSTONE } else { chunk }, offset }
    }

    pub(crate) fn is_tombstone(self) -> bool {
        self.chunk & TOMBSTONE != 0
    }

    pub(crate) fn chunk(self) -> u32 {
        self.chunk & !TOMBSTONE
    }

    pub(crate) fn offset(self) -> u32 {
        self.offset
    }
}

/// A sealed chunk, and its place in the history.
#[derive(Clone, Copy, Debug)]
struct SealedChunk {
    id: u32,
    /// The revision of the chunk's last record.
    last: Rev,
}

/// Takes the content of a buffer as shared bytes. If much of its capacity is unused, it is copied
/// and the buffer stays: shrinking it would leave a gap in the heap that is too short for the next
/// long value.
fn without_waste(buffer: &mut Vec<u8>) -> Bytes {
    if buffer.capacity() - buffer.len() <= CHUNK_BYTES / 16 {
        return std::mem::take(buffer).into();
    }
    let copy = Bytes::copy_from_slice(buffer);
    buffer.clear();
    copy
}

/// A chunk that is being filled.
#[derive(Clone, Debug, Default)]
struct OpenChunk {
    id: u32,
    bytes: Vec<u8>,
    /// The revision of the last record, or the end of the last gap. Further records must be above
    /// it.
    last: Rev,
}

/// All chunks.
///
/// Invariants: `order` names every sealed chunk once, by ascending revisions, and the tail follows
/// them all; a `RecordRef` in the index names a record of a sealed chunk, of the tail, or of the
/// chunk that is being moved.
#[derive(Clone, Debug, Default)]
pub(crate) struct Arena {
    /// The bytes of sealed chunks by their IDs; `None` for an ID that is open or free.
    chunks: Vec<Option<Bytes>>,
    order: Vec<SealedChunk>,
    /// IDs that can be reused.
    free: Vec<u32>,
    /// The chunk that new versions are appended to.
    tail: OpenChunk,
    /// The chunk that is filled between [`Arena::begin_move`] and [`Arena::end_move`].
    moving: Option<OpenChunk>,
    /// Bytes of sealed chunks.
    sealed_bytes: usize,
    /// The values of the stubs.
    pub(crate) values: Values,
}

impl Arena {
    pub(crate) fn new(files: Option<Arc<Files>>) -> Arena {
        Arena { chunks: vec![None], values: Values::new(files), ..Arena::default() }
    }

    #[inline]
    fn bytes(&self, chunk: u32) -> &[u8] {
        match &self.chunks[chunk as usize] {
            Some(sealed) => sealed,
            None if chunk == self.tail.id => &self.tail.bytes,
            None => {
                let moving = self.moving.as_ref().filter(|moving| moving.id == chunk);
                &moving.expect("a version points into a chunk that is gone").bytes
            }
        }
    }

    #[inline]
    pub(crate) fn record(&self, at: RecordRef) -> Record<'_> {
        let mut bytes = &self.bytes(at.chunk())[at.offset as usize..];
        Record::parse(&mut bytes).expect("the arena holds records that it wrote itself")
    }

    /// The encoded pair of a version without a copy. `None` for a stub, and if the chunk is not
    /// sealed.
    pub(crate) fn shared_pair(&self, at: RecordRef) -> Option<Bytes> {
        let chunk = self.chunks[at.chunk() as usize].as_ref()?;
        let pair = self.record(at).inline()?;
        Some(chunk.slice_ref(pair))
    }

    /// The main revision of the last version that was appended, or of a later gap. No version is
    /// newer.
    pub(crate) fn newest(&self) -> i64 {
        self.tail.last.main
    }

    /// Loads the beginning of each record into the CPU's cache. The loads are independent, so their
    /// misses overlap.
    pub(crate) fn prefetch(&self, records: impl Iterator<Item = RecordRef>) {
        let records: Few<&[u8]> =
            records.map(|at| &self.bytes(at.chunk())[at.offset as usize..]).collect();
        // A header with a short key and its revisions may span two cache lines.
        let sum =
            records.iter().fold(0, |sum, rest| sum ^ rest[0] ^ rest[(rest.len() - 1).min(48)]);
        std::hint::black_box(sum);
    }

    /// Compares a version's key with `key`.
    pub(crate) fn compare(&self, at: RecordRef, key: &[u8]) -> Ordering {
        self.record(at).key().cmp(key)
    }

    /// The main revision of a version.
    pub(crate) fn main(&self, at: RecordRef) -> i64 {
        self.record(at).main()
    }

    /// Appends a version and returns its size and digest; revisions must ascend.
    pub(crate) fn append(
        &mut self,
        rev: Rev,
        tombstone: bool,
        pair: &KeyValue<'_>,
    ) -> (RecordRef, Totals) {
        let header = if self.values.takes(pair.value.len()) {
            self.values.push(rev, pair.value);
            Header::of_stub(rev, pair)
        } else {
            Header::of(rev, tombstone, pair)
        };
        let at = self.begin_record(rev, tombstone, header.record_len());
        (at, header.write_record(pair, &mut self.tail.bytes))
    }

    /// Appends a version whose long value the caller stores.
    pub(crate) fn append_stub(&mut self, rev: Rev, pair: &KeyValue<'_>) -> RecordRef {
        let header = Header::of_stub(rev, pair);
        let at = self.begin_record(rev, false, header.record_len());
        header.write_record(pair, &mut self.tail.bytes);
        at
    }

    /// Skips the revisions up to `last`, so that chunks with them can be inserted later.
    pub(crate) fn leave_gap(&mut self, last: Rev) {
        assert!(self.tail.last < last, "revisions ascend: {last:?} after {:?}", self.tail.last);
        // Chunks can only be inserted between chunks, so none may span the gap.
        if !self.tail.bytes.is_empty() {
            self.seal();
        }
        self.tail.last = last;
    }

    /// The position in the history of the first chunk with this revision or a later one.
    pub(crate) fn position_of(&self, rev: Rev) -> usize {
        self.order.partition_point(|sealed| sealed.last < rev)
    }

    /// Appends an encoded record.
    pub(crate) fn append_raw(&mut self, rev: Rev, tombstone: bool, raw: &[u8]) -> RecordRef {
        let at = self.begin_record(rev, tombstone, raw.len());
        self.tail.bytes.extend_from_slice(raw);
        at
    }

    /// Returns where the next record, of `length` bytes, will begin. Seals the tail first if the
    /// record does not fit.
    fn begin_record(&mut self, rev: Rev, tombstone: bool, length: usize) -> RecordRef {
        assert!(
            self.tail.last < rev,
            "revisions ascend, so that the chunks are the history: {:?} after {:?}",
            rev,
            self.tail.last
        );
        if self.tail.bytes.len() + length > CHUNK_BYTES && !self.tail.bytes.is_empty() {
            self.seal();
        }
        self.tail.last = rev;
        RecordRef::new(self.tail.id, self.tail.bytes.len(), tombstone)
    }

    /// Seals the tail as a chunk, and starts an empty one.
    fn seal(&mut self) {
        let OpenChunk { id, last, .. } = self.tail;
        let sealed = without_waste(&mut self.tail.bytes);
        if self.tail.bytes.capacity() != CHUNK_BYTES {
            self.tail.bytes = Vec::with_capacity(CHUNK_BYTES);
        }
        self.order.push(SealedChunk { id, last });
        self.sealed_bytes += sealed.len();
        self.chunks[id as usize] = Some(sealed);
        self.tail.id = self.reserve_id();
    }

    /// Returns an unused chunk ID.
    fn reserve_id(&mut self) -> u32 {
        if let Some(id) = self.free.pop() {
            return id;
        }
        self.chunks.push(None);
        u32::try_from(self.chunks.len() - 1).expect("two thousand million chunks")
    }

    /// How many chunks are sealed.
    pub(crate) fn sealed(&self) -> usize {
        self.order.len()
    }

    /// The sealed chunk at a position of the history, with its ID.
    pub(crate) fn chunk_at(&self, position: usize) -> (u32, Bytes) {
        let id = self.order[position].id;
        (id, self.chunks[id as usize].clone().expect("a sealed chunk is there"))
    }

    /// The records of a chunk, each with its reference and its encoded bytes.
    pub(crate) fn records_of(
        id: u32,
        chunk: &[u8],
    ) -> impl Iterator<Item = (RecordRef, Record<'_>, &[u8])> {
        let mut rest = chunk;
        std::iter::from_fn(move || {
            let before = rest;
            let record = Record::parse(&mut rest)?;
            let raw = &before[..before.len() - rest.len()];
            Some((RecordRef::new(id, chunk.len() - before.len(), record.tombstone), record, raw))
        })
    }

    /// Opens a chunk for the middle of the history: for records that are moved, or for the
    /// tombstones of a gap.
    pub(crate) fn begin_move(&mut self) {
        assert!(self.moving.is_none(), "one move at a time");
        self.moving = Some(OpenChunk { id: self.reserve_id(), ..OpenChunk::default() });
    }

    /// Copies a record, whose encoding is `raw`, into the chunk that `begin_move` has opened.
    pub(crate) fn move_record(&mut self, record: &Record<'_>, raw: &[u8]) -> RecordRef {
        let moving = self.moving.as_mut().expect("a move was begun");
        let rev = record.rev();
        assert!(
            moving.bytes.is_empty() || moving.last < rev,
            "records keep their order when they are moved"
        );
        moving.last = rev;
        let at = RecordRef::new(moving.id, moving.bytes.len(), record.tombstone);
        moving.bytes.extend_from_slice(raw);
        at
    }

    /// Writes a tombstone for a gap into the chunk that `begin_move` has opened. Returns its
    /// reference, size and digest.
    pub(crate) fn insert_tombstone(&mut self, rev: Rev, key: &[u8]) -> (RecordRef, Totals) {
        let moving = self.moving.as_mut().expect("a move was begun");
        let at = RecordRef::new(moving.id, moving.bytes.len(), true);
        let pair = KeyValue { key, ..KeyValue::default() };
        moving.last = rev;
        (at, Header::of(rev, true, &pair).write_record(&pair, &mut moving.bytes))
    }

    /// The bytes in the chunk that `begin_move` has opened; 0 if there is none.
    pub(crate) fn moved_bytes(&self) -> usize {
        self.moving.as_ref().map_or(0, |moving| moving.bytes.len())
    }

    /// Replaces the chunks at `positions` by the chunk that `begin_move` has opened, or by nothing
    /// if that is empty. The index must no longer refer to the replaced chunks.
    pub(crate) fn end_move(&mut self, positions: std::ops::Range<usize>) {
        let mut moving = self.moving.take().expect("a move was begun");
        let kept =
            (!moving.bytes.is_empty()).then_some(SealedChunk { id: moving.id, last: moving.last });
        for SealedChunk { id, .. } in self.order.splice(positions, kept) {
            let gone = self.chunks[id as usize].take().expect("a sealed chunk is there");
            self.sealed_bytes -= gone.len();
            self.free.push(id);
        }
        if kept.is_some() {
            self.sealed_bytes += moving.bytes.len();
            self.chunks[moving.id as usize] = Some(without_waste(&mut moving.bytes));
        } else {
            self.free.push(moving.id);
        }
    }

    /// The size of all chunks, dead records included.
    pub(crate) fn bytes_held(&self) -> usize {
        self.sealed_bytes + self.tail.bytes.len()
    }

    /// The history from a main revision on, in order.
    pub(crate) fn history(&self, from: i64) -> impl Iterator<Item = (RecordRef, Record<'_>)> {
        self.history_at(Rev { main: from, sub: 0 }, 0)
            .skip_while(move |(_, record)| record.main() < from)
    }

    /// The history from an offset of the chunk that has the revision `rev`. `offset` must be the
    /// start of a record; 0 includes the chunk's earlier revisions.
    pub(crate) fn history_at(
        &self,
        rev: Rev,
        mut offset: usize,
    ) -> impl Iterator<Item = (RecordRef, Record<'_>)> {
        let ids = self.order[self.position_of(rev)..]
            .iter()
            .map(|sealed| sealed.id)
            .chain([self.tail.id]);
        ids.flat_map(move |id| {
            let bytes = self.bytes(id);
            // The offset applies only to the first chunk.
            let mut rest = &bytes[std::mem::take(&mut offset)..];
            std::iter::from_fn(move || {
                let offset = bytes.len() - rest.len();
                let record = Record::parse(&mut rest)?;
                Some((RecordRef::new(id, offset, record.tombstone), record))
            })
        })
    }

    /// The record at an offset of a chunk; `None` at its end.
    pub(crate) fn record_from(&self, chunk: u32, offset: usize) -> Option<(RecordRef, Record<'_>)> {
        let record = Record::parse(&mut &self.bytes(chunk)[offset..])?;
        Some((RecordRef::new(chunk, offset, record.tombstone), record))
    }

    /// All chunks with their IDs, in the order of the history.
    pub(crate) fn chunks(&self) -> impl Iterator<Item = (u32, &[u8])> {
        self.order
            .iter()
            .map(|sealed| sealed.id)
            .chain([self.tail.id])
            .map(|id| (id, self.bytes(id)))
    }

    /// The IDs of all chunks, in the order of the history.
    pub(crate) fn chunk_ids(&self) -> Vec<u32> {
        self.chunks().map(|(id, _)| id).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Records of any length are read back, and a half-empty tail is used again instead of being
    /// shrunk.
    #[test]
    fn long_records_leave_no_gaps() {
        let (mut arena, mut written) = (Arena::new(None), Vec::new());
        let mut append = |arena: &mut Arena, length: usize| {
            let (main, value) = (written.len() as i64 + 2, vec![written.len() as u8; length]);
            let pair = KeyValue { key: b"k", value: &value, ..KeyValue::default() };
            written.push((arena.append(Rev { main, sub: 0 }, false, &pair).0, value));
            arena.tail.bytes.as_ptr()
        };
        let tails: Vec<*const u8> = (0..5).map(|_| append(&mut arena, 64 << 10)).collect();
        assert_eq!(tails[2..], [tails[1]; 3]);
        for length in [1, CHUNK_BYTES, 100, CHUNK_BYTES - 100, 1 << 20, 50_000, 50_000, 50_000] {
            append(&mut arena, length);
        }
        assert_eq!(arena.tail.bytes.capacity(), CHUNK_BYTES);
        for (at, value) in &written {
            assert_eq!(arena.record(*at).stored().value, value);
        }
    }
}
