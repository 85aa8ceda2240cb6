//! The storage of versions: append-only chunks of memory, in the order of revisions.
//!
//! Every version of every key is one record in a chunk: a small header, then the pair as
//! [`KeyValue`] encodes it. An [`At`] of eight bytes refers to a version. Records are appended in
//! the order of their revisions, and a chunk that is compacted is replaced *in its place*. So the
//! chunks from first to last are the history in order: watchers catch up, and the consistency hash
//! is computed, by walking them. The price is that a chunk's memory is freed only once its live
//! records have been moved (see `scrub`).
//!
//! The tombstones of a deferred deletion are the exception: their chunks are inserted later, into a
//! gap that [`Arena::leave_gap`] has left.
//!
//! Sealed chunks are shared and immutable; only the tail, and a chunk that is being moved, are
//! written. So a frozen copy shares all chunks but those two.
//!
//! A long value is not in its record, but in [`Values`], under the same revision.

use std::cmp::Ordering;
use std::sync::Arc;

use bytes::Bytes;
use smallvec::SmallVec;
pub(crate) use synod_values::Rev;
use synod_values::{Files, Values};

use crate::record::KeyValue;
use crate::version::Header;
pub(crate) use crate::version::{Accounts, Record, mix, tombstone_size, version_size};

/// The size of a chunk; a larger record gets a chunk of its own. Just below the size from which
/// common allocators map pages for each block.
pub(crate) const CHUNK_BYTES: usize = 128 * 1024 - 64;

/// Things that are prefetched together.
pub(crate) type Few<T> = SmallVec<[T; 64]>;

/// A reference to a version's record, with a flag for tombstones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct At {
    /// The chunk; the highest bit says tombstone.
    chunk: u32,
    offset: u32,
}

const TOMBSTONE: u32 = 1 << 31;

impl At {
    fn new(chunk: u32, offset: usize, tombstone: bool) -> At {
        assert!(chunk < TOMBSTONE, "two thousand million chunks");
        let offset = u32::try_from(offset).expect("a chunk of more than 4 GiB");
        At { chunk: if tombstone { chunk | TOMBSTONE } else { chunk }, offset }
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
struct Sealed {
    id: u32,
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
struct Open {
    id: u32,
    bytes: Vec<u8>,
    last: Rev,
}

/// All chunks.
///
/// Invariants: `order` names every sealed chunk once, by ascending revisions, and the tail follows
/// them all; an `At` in the index names a record of a sealed chunk, of the tail, or of the chunk
/// that is being moved.
#[derive(Clone, Debug, Default)]
pub(crate) struct Arena {
    chunks: Vec<Option<Bytes>>,
    order: Vec<Sealed>,
    free: Vec<u32>,
    tail: Open,
    moving: Option<Open>,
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
    pub(crate) fn record(&self, at: At) -> Record<'_> {
        let mut bytes = &self.bytes(at.chunk())[at.offset as usize..];
        Record::parse(&mut bytes).expect("the arena holds records that it wrote itself")
    }

    /// The encoded pair of a version without a copy, if it is whole and its chunk is sealed.
    pub(crate) fn shared_pair(&self, at: At) -> Option<Bytes> {
        Some(self.chunks[at.chunk() as usize].as_ref()?.slice_ref(self.record(at).inline()?))
    }

    /// The main revision of the last version that was appended.
    pub(crate) fn newest(&self) -> i64 {
        self.tail.last.main
    }

    /// Looks at the beginning of each record, so that its memory is near when its key is read next.
    pub(crate) fn touch(&self, records: impl Iterator<Item = At>) {
        let records: Few<&[u8]> =
            records.map(|at| &self.bytes(at.chunk())[at.offset as usize..]).collect();
        // A header with a short key and its revisions may span two cache lines.
        let sum =
            records.iter().fold(0, |sum, rest| sum ^ rest[0] ^ rest[(rest.len() - 1).min(48)]);
        std::hint::black_box(sum);
    }

    pub(crate) fn compare(&self, at: At, key: &[u8]) -> Ordering {
        self.record(at).key().cmp(key)
    }

    pub(crate) fn main(&self, at: At) -> i64 {
        self.record(at).main()
    }

    /// Appends a version and returns its size and digest; revisions must ascend.
    pub(crate) fn append(
        &mut self,
        rev: Rev,
        tombstone: bool,
        pair: &KeyValue<'_>,
    ) -> (At, Accounts) {
        let header = if self.values.takes(pair.value.len()) {
            self.values.push(rev, pair.value);
            Header::of_stub(rev, pair)
        } else {
            Header::of(rev, tombstone, pair)
        };
        let at = self.begin(rev, tombstone, header.record_len());
        (at, header.write_record(pair, &mut self.tail.bytes))
    }

    /// Appends a version whose long value the caller stores.
    pub(crate) fn append_stub(&mut self, rev: Rev, pair: &KeyValue<'_>) -> At {
        let header = Header::of_stub(rev, pair);
        let at = self.begin(rev, false, header.record_len());
        header.write_record(pair, &mut self.tail.bytes);
        at
    }

    /// Skips the revisions up to `last`, so that chunks with them can be inserted later.
    pub(crate) fn leave_gap(&mut self, last: Rev) {
        assert!(self.tail.last < last, "revisions ascend: {last:?} after {:?}", self.tail.last);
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
    pub(crate) fn append_raw(&mut self, rev: Rev, tombstone: bool, raw: &[u8]) -> At {
        let at = self.begin(rev, tombstone, raw.len());
        self.tail.bytes.extend_from_slice(raw);
        at
    }

    /// Makes room in the tail; seals it first if it would grow too large.
    fn begin(&mut self, rev: Rev, tombstone: bool, length: usize) -> At {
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
        At::new(self.tail.id, self.tail.bytes.len(), tombstone)
    }

    /// Seals the tail as a chunk, and starts an empty one.
    fn seal(&mut self) {
        let (id, last) = (self.tail.id, self.tail.last);
        let sealed = without_waste(&mut self.tail.bytes);
        if self.tail.bytes.capacity() != CHUNK_BYTES {
            self.tail.bytes = Vec::with_capacity(CHUNK_BYTES);
        }
        self.order.push(Sealed { id, last });
        self.sealed_bytes += sealed.len();
        self.chunks[id as usize] = Some(sealed);
        self.tail.id = self.reserve();
    }

    fn reserve(&mut self) -> u32 {
        self.free.pop().unwrap_or_else(|| {
            self.chunks.push(None);
            u32::try_from(self.chunks.len() - 1).expect("two thousand million chunks")
        })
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

    /// The records of a chunk, each with its reference.
    pub(crate) fn records_of(
        id: u32,
        chunk: &[u8],
    ) -> impl Iterator<Item = (At, Record<'_>, &[u8])> {
        let mut rest = chunk;
        std::iter::from_fn(move || {
            let before = rest;
            let record = Record::parse(&mut rest)?;
            let raw = &before[..before.len() - rest.len()];
            Some((At::new(id, chunk.len() - before.len(), record.tombstone), record, raw))
        })
    }

    /// Opens a chunk for records that are moved.
    pub(crate) fn begin_move(&mut self) {
        assert!(self.moving.is_none(), "one move at a time");
        self.moving = Some(Open { id: self.reserve(), ..Open::default() });
    }

    /// Copies a record into the open chunk.
    pub(crate) fn move_record(&mut self, record: &Record<'_>, raw: &[u8]) -> At {
        let moving = self.moving.as_mut().expect("a move was begun");
        let rev = record.rev();
        assert!(
            moving.bytes.is_empty() || moving.last < rev,
            "records keep their order when they are moved"
        );
        moving.last = rev;
        let at = At::new(moving.id, moving.bytes.len(), record.tombstone);
        moving.bytes.extend_from_slice(raw);
        at
    }

    /// Writes a tombstone for a gap into the open chunk; returns its size and digest.
    pub(crate) fn insert_tombstone(&mut self, rev: Rev, key: &[u8]) -> (At, Accounts) {
        let moving = self.moving.as_mut().expect("a move was begun");
        let (at, pair) =
            (At::new(moving.id, moving.bytes.len(), true), KeyValue { key, ..KeyValue::default() });
        moving.last = rev;
        (at, Header::of(rev, true, &pair).write_record(&pair, &mut moving.bytes))
    }

    /// The size of the open chunk.
    pub(crate) fn moved_bytes(&self) -> usize {
        self.moving.as_ref().map_or(0, |moving| moving.bytes.len())
    }

    /// Replaces the chunks at `positions` by the open chunk.
    pub(crate) fn end_move(&mut self, positions: std::ops::Range<usize>) {
        let mut moving = self.moving.take().expect("a move was begun");
        let kept =
            (!moving.bytes.is_empty()).then_some(Sealed { id: moving.id, last: moving.last });
        for Sealed { id, .. } in self.order.splice(positions, kept) {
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
    pub(crate) fn history(&self, from: i64) -> impl Iterator<Item = (At, Record<'_>)> {
        self.history_at(Rev { main: from, sub: 0 }, 0)
            .skip_while(move |(_, record)| record.main() < from)
    }

    /// The history from an offset of the chunk that has the revision `rev`.
    pub(crate) fn history_at(
        &self,
        rev: Rev,
        mut offset: usize,
    ) -> impl Iterator<Item = (At, Record<'_>)> {
        let ids = self.order[self.position_of(rev)..]
            .iter()
            .map(|sealed| sealed.id)
            .chain([self.tail.id]);
        ids.flat_map(move |id| {
            let bytes = self.bytes(id);
            let mut rest = &bytes[std::mem::take(&mut offset)..];
            std::iter::from_fn(move || {
                let offset = bytes.len() - rest.len();
                let record = Record::parse(&mut rest)?;
                Some((At::new(id, offset, record.tombstone), record))
            })
        })
    }

    /// The record at an offset of a chunk; `None` at its end.
    pub(crate) fn record_from(&self, chunk: u32, offset: usize) -> Option<(At, Record<'_>)> {
        let record = Record::parse(&mut &self.bytes(chunk)[offset..])?;
        Some((At::new(chunk, offset, record.tombstone), record))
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
    pub(crate) fn chunk_names(&self) -> Vec<u32> {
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
