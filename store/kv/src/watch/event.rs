//! Watch events, encoded once and shared by all watchers of a group.

use std::ops::Range;
use std::sync::{Arc, OnceLock};

use bytes::{BufMut, Bytes, BytesMut};
use synod_core::mutant;

use crate::arena::{Arena, Record};
use crate::budget::MemoryBudget;
use crate::copier::Copier;
use crate::error::OpError;
use crate::holes::Holes;
use crate::mutants::Mutant;
use crate::record::{KeyValue, put_varint, varint_len};

/// Field 11 of a WatchResponse: an event.
const TAG_EVENTS: u8 = 0x5a;
// The fields of an `mvccpb.Event`. A put has the type 0, which protobuf omits.
const TAG_TYPE: u8 = 0x08;
const TAG_KV: u8 = 0x12;
const TAG_PREV_KV: u8 = 0x1a;
const TYPE_DELETE: u8 = 1;

/// The events of one or several whole revisions, in order.
#[derive(Debug, PartialEq, Eq)]
pub struct EventBatch {
    /// The revision for the response header.
    pub revision: i64,
    /// The events, each with its tag as field 11 of a WatchResponse.
    pub bytes: Bytes,
    /// The end of each event in `bytes`.
    pub ends: Vec<u32>,
}

impl EventBatch {
    /// Splits the events of several batches into fragments of at most `bytes_max` bytes where
    /// possible: a fragment holds at least one event. For watchers with the `fragment` option.
    #[must_use]
    pub fn fragments(batches: &[Arc<EventBatch>], bytes_max: usize) -> Vec<Bytes> {
        if let [batch] = batches {
            return batch.slices(bytes_max);
        }
        let mut pieces = Vec::new();
        let mut piece = BytesMut::new();
        for batch in batches {
            for event in batch.spans() {
                if !piece.is_empty() && piece.len() + event.len() > bytes_max {
                    pieces.push(piece.split().freeze());
                }
                piece.extend_from_slice(&batch.bytes[event]);
            }
        }
        if !piece.is_empty() {
            pieces.push(piece.freeze());
        }
        pieces
    }

    /// [`EventBatch::fragments`] without copying: the batch of a large deletion may have hundreds
    /// of megabytes.
    fn slices(&self, bytes_max: usize) -> Vec<Bytes> {
        let mut pieces = Vec::new();
        let mut start = 0;
        let mut ends = &self.ends[..];
        while !ends.is_empty() {
            let events = ends.partition_point(|end| *end as usize - start <= bytes_max).max(1);
            let end = ends[events - 1] as usize;
            pieces.push(self.bytes.slice(start..end));
            start = end;
            ends = &ends[events..];
        }
        pieces
    }

    /// The place of each event in `bytes`.
    pub fn spans(&self) -> impl Iterator<Item = Range<usize>> {
        let starts = std::iter::once(0).chain(self.ends.iter().map(|end| *end as usize));
        starts.zip(&self.ends).map(|(start, end)| start..*end as usize)
    }
}

/// A batch in a queue, which may lack values that are on disk.
#[derive(Clone, Debug)]
pub struct Queued {
    pub(super) batch: Arc<EventBatch>,
    unread: Option<Arc<MissingValues>>,
}

/// The values that a batch lacks. All streams that share the batch also share one read of them.
#[derive(Debug)]
struct MissingValues {
    holes: Holes,
    budget: Arc<MemoryBudget>,
    filled: OnceLock<Result<Arc<EventBatch>, OpError>>,
}

impl Queued {
    /// Whether [`Queued::read`] would wait for the disk.
    pub(super) fn is_unread(&self) -> bool {
        self.unread.as_ref().is_some_and(|unread| unread.filled.get().is_none())
    }

    /// The complete batch. The first call for any of its streams waits for the disk.
    ///
    /// # Errors
    /// [`OpError::Unreadable`].
    pub fn read(&self) -> Result<Arc<EventBatch>, OpError> {
        let Some(unread) = &self.unread else { return Ok(self.batch.clone()) };
        let fill = || {
            let mut bytes = self.batch.bytes.clone();
            let ends = self.batch.ends.clone();
            unread.holes.clone().fill(&mut bytes)?;
            let bytes = unread.budget.count(bytes);
            Ok(Arc::new(EventBatch { revision: self.batch.revision, bytes, ends }))
        };
        unread.filled.get_or_init(fill).clone()
    }
}

/// Builds a batch.
#[derive(Debug, Default)]
pub(super) struct Batcher {
    bytes: BytesMut,
    ends: Vec<u32>,
    copier: Copier,
}

impl Batcher {
    pub(super) fn is_empty(&self) -> bool {
        self.ends.is_empty()
    }

    /// The bytes of the events so far.
    pub(super) fn len(&self) -> usize {
        self.bytes.len()
    }

    /// Appends the event of a record. `before` is the key's previous version, if the event is to
    /// include it.
    pub(super) fn push(&mut self, arena: &Arena, record: &Record<'_>, before: Option<Record<'_>>) {
        self.push_as(record.key(), arena, record, before);
        mutant!(WatchInventsEvent => if record.tombstone {
            self.push_as(&[record.key(), b"0"].concat(), arena, record, None);
        });
    }

    /// [`Batcher::push`], with `key` as the key if the event is a deletion.
    fn push_as(
        &mut self,
        key: &[u8],
        arena: &Arena,
        record: &Record<'_>,
        before: Option<Record<'_>>,
    ) {
        // A tombstone's pair has only its key. In etcd, its event also has the revision of the
        // deletion.
        let deleted = record.tombstone.then(|| KeyValue {
            key,
            modified: record.main(),
            ..KeyValue::default()
        });
        let kv_len = deleted.map_or(record.pair_len(), |pair| pair.encoded_len());
        let field_len = |length: usize| 1 + varint_len(length as u64) + length;
        let type_len = if record.tombstone { 2 } else { 0 };
        let prev_kv_len = before.map_or(0, |before| field_len(before.pair_len()));
        let length = type_len + field_len(kv_len) + prev_kv_len;

        let out = &mut self.bytes;
        // The event's own tag and length take at most 11 bytes.
        out.reserve(length + 11);
        out.put_u8(TAG_EVENTS);
        put_varint(out, length as u64);
        if record.tombstone {
            out.put_slice(&[TAG_TYPE, TYPE_DELETE]);
        }
        out.put_u8(TAG_KV);
        put_varint(out, kv_len as u64);
        match deleted {
            Some(pair) => pair.encode(out),
            None => self.copier.put(arena, record, out),
        }
        if let Some(before) = before {
            out.put_u8(TAG_PREV_KV);
            put_varint(out, before.pair_len() as u64);
            self.copier.put(arena, &before, out);
        }
        self.ends.push(u32::try_from(out.len()).expect("a batch of less than 4 GiB"));
    }

    /// Completes the batch, with `revision` for the response header, and counts it in `budget`.
    pub(super) fn finish(self, revision: i64, budget: &Arc<MemoryBudget>) -> Queued {
        let holes = self.copier.finish();
        let unread = (!holes.is_empty()).then(|| {
            Arc::new(MissingValues { holes, budget: budget.clone(), filled: OnceLock::new() })
        });
        let capacity = self.bytes.capacity();
        let bytes = budget.count_as(self.bytes.freeze(), capacity);
        Queued { batch: Arc::new(EventBatch { revision, bytes, ends: self.ends }), unread }
    }
}
