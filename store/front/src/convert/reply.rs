//! Encodes responses from the store's types directly to protobuf.
//!
//! The store keeps key-value pairs in their encoded form, so a response is a header, ready bytes
//! and a few numbers. The lengths of nested messages are computed first, and everything is written
//! once.
//!
//! A function named `x_len` must return exactly the number of bytes that its `write_x` or `put_x`
//! writes. Field numbers are those of etcd's `rpc.proto`. Before a reply is encoded, the caller
//! must have read any values that it still lacks from disk.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use prost::encoding::WireType;
use synod_kv::op::{DeleteReply, PutReply, RangeReply, TxnOpReply, TxnReply};
use synod_kv::pairs::Pairs;
use synod_kv::range::RangeSummary;
use synod_kv::record::{put_varint, varint_len};

use crate::call::payload::{Framed, PREFIX, Payload, Pieces, start};

/// The header of a response.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Header {
    /// The cluster's id.
    pub cluster: u64,
    /// The responding member's id.
    pub member: u64,
    /// The revision of a write, or the store's current revision for a read.
    pub revision: i64,
    /// The member's term.
    pub term: u64,
}

impl Header {
    /// Returns the header for an operation within a transaction. As in etcd, it has only a
    /// revision.
    fn inner(revision: i64) -> Header {
        Header { revision, ..Header::default() }
    }

    /// The header as a generated message.
    #[must_use]
    pub fn message(self) -> synod_api::etcdserverpb::ResponseHeader {
        synod_api::etcdserverpb::ResponseHeader {
            cluster_id: self.cluster,
            member_id: self.member,
            revision: self.revision,
            raft_term: self.term,
        }
    }

    fn body_len(&self) -> usize {
        number_len(self.cluster)
            + number_len(self.member)
            + number_len(self.revision as u64)
            + number_len(self.term)
    }

    /// The encoded length, as field 1 of a response.
    fn len(&self) -> usize {
        nested_len(self.body_len())
    }

    fn write(&self, out: &mut BytesMut) {
        put_nested_start(out, 1, self.body_len());
        put_number(out, 1, self.cluster);
        put_number(out, 2, self.member);
        put_number(out, 3, self.revision as u64);
        put_number(out, 4, self.term);
    }
}

/// Returns the byte that begins a field whose number is below 16.
fn tag(field: u8, wire_type: WireType) -> u8 {
    field << 3 | wire_type as u8
}

/// The encoded length of a number in a field below 16; 0 is omitted.
fn number_len(number: u64) -> usize {
    if number == 0 { 0 } else { 1 + varint_len(number) }
}

fn put_number(out: &mut BytesMut, field: u8, number: u64) {
    if number != 0 {
        out.put_u8(tag(field, WireType::Varint));
        put_varint(out, number);
    }
}

/// The encoded length of a message or byte string in a field below 16.
fn nested_len(length: usize) -> usize {
    1 + varint_len(length as u64) + length
}

/// Begins a field with a message or byte string. The caller appends its `length` bytes.
fn put_nested_start(out: &mut BytesMut, field: u8, length: usize) {
    out.put_u8(tag(field, WireType::LengthDelimited));
    put_varint(out, length as u64);
}

fn put_nested(out: &mut BytesMut, field: u8, bytes: &[u8]) {
    put_nested_start(out, field, bytes.len());
    out.put_slice(bytes);
}

/// The bytes reserved for the pairs of a range: enough for one pair of usual size, so that the
/// buffer need not grow.
const PAIR_USUAL: usize = 384;

/// Writes a RangeResponse; the store appends the pairs itself.
pub struct RangeWriter {
    out: Pairs,
}

impl RangeWriter {
    /// Starts with the header.
    #[must_use]
    pub fn new(header: &Header) -> RangeWriter {
        let mut out = start(header.len() + PAIR_USUAL);
        header.write(&mut out);
        RangeWriter { out: Pairs::shared(out) }
    }

    /// Where the pairs go, as field 2.
    pub fn pairs(&mut self) -> &mut Pairs {
        &mut self.out
    }

    /// Completes the response with `more` and `count`.
    #[must_use]
    pub fn finish(mut self, summary: &RangeSummary) -> Payload {
        write_range_tail(summary.more, summary.count, self.out.buffer());
        let (mut parts, last) = self.out.into_parts();
        match parts.first_mut() {
            None => Payload::Whole(Framed::finish(last)),
            Some(first) => {
                // `Payload::Parts` excludes the gRPC prefix, so the bytes reserved for it are
                // skipped.
                first.advance(PREFIX);
                parts.push(last.freeze());
                Payload::Parts(parts)
            }
        }
    }
}

/// The bytes of a RangeResponse before and after its pairs.
#[must_use]
pub fn range_ends(header: &Header, summary: &RangeSummary) -> (Bytes, Bytes) {
    let mut head = BytesMut::with_capacity(header.len());
    header.write(&mut head);
    let mut tail = BytesMut::with_capacity(16);
    write_range_tail(summary.more, summary.count, &mut tail);
    (head.freeze(), tail.freeze())
}

/// Encodes a RangeStreamResponse. As in etcd, only the last message has the header, `more` and
/// `count`.
#[must_use]
pub fn range_chunk(header: &Header, pairs: BytesMut, last: Option<&RangeSummary>) -> Payload {
    let (head, tail) = last.map(|summary| range_ends(header, summary)).unwrap_or_default();
    let length = head.len() + pairs.len() + tail.len();
    let mut out = start(nested_len(length));
    put_nested_start(&mut out, 1, length);
    for part in [&head[..], &pairs[..], &tail[..]] {
        out.put_slice(part);
    }
    Payload::Whole(Framed::finish(out))
}

fn range_len(header: &Header, reply: &RangeReply) -> usize {
    header.len()
        + reply.kvs.fields().len()
        + number_len(u64::from(reply.more))
        + number_len(reply.count as u64)
}

fn write_range(header: &Header, reply: &RangeReply, out: &mut BytesMut) {
    header.write(out);
    out.put_slice(reply.kvs.fields());
    write_range_tail(reply.more, reply.count, out);
}

fn write_range_tail(more: bool, count: i64, out: &mut BytesMut) {
    put_number(out, 3, u64::from(more));
    put_number(out, 4, count as u64);
}

/// A response in one piece of `length` bytes.
fn whole(length: usize, write: impl FnOnce(&mut BytesMut)) -> Payload {
    let mut out = start(length);
    write(&mut out);
    Payload::Whole(Framed::finish(out))
}

/// Encodes a PutResponse.
#[must_use]
pub fn put(header: &Header, reply: &PutReply) -> Payload {
    whole(put_len(header, reply), |out| write_put(header, reply, out))
}

fn put_len(header: &Header, reply: &PutReply) -> usize {
    header.len() + reply.prev_kv.as_ref().map_or(0, |pair| nested_len(pair.len()))
}

fn write_put(header: &Header, reply: &PutReply, out: &mut BytesMut) {
    header.write(out);
    if let Some(pair) = &reply.prev_kv {
        put_nested(out, 2, pair);
    }
}

/// Encodes a DeleteRangeResponse.
#[must_use]
pub fn delete_range(header: &Header, reply: &DeleteReply) -> Payload {
    whole(delete_len(header, reply), |out| write_delete(header, reply, out))
}

fn delete_len(header: &Header, reply: &DeleteReply) -> usize {
    header.len() + number_len(reply.deleted as u64) + reply.prev_kvs.fields().len()
}

fn write_delete(header: &Header, reply: &DeleteReply, out: &mut BytesMut) {
    header.write(out);
    put_number(out, 2, reply.deleted as u64);
    out.put_slice(reply.prev_kvs.fields());
}

/// Encodes a TxnResponse.
#[must_use]
pub fn txn(header: &Header, reply: &TxnReply) -> Payload {
    whole(txn_len(header, reply), |out| write_txn(header, reply, out))
}

fn txn_len(header: &Header, reply: &TxnReply) -> usize {
    let responses =
        reply.responses.iter().map(|response| nested_len(nested_len(response_len(response))));
    header.len() + number_len(u64::from(reply.succeeded)) + responses.sum::<usize>()
}

fn response_len(response: &TxnOpReply) -> usize {
    match response {
        TxnOpReply::Range(range) => range_len(&Header::inner(range.revision), range),
        TxnOpReply::Put(put) => put_len(&Header::inner(put.revision), put),
        TxnOpReply::DeleteRange(delete) => delete_len(&Header::inner(delete.revision), delete),
        // As in etcd, a nested transaction's response has an empty header.
        TxnOpReply::Txn(txn) => txn_len(&Header::default(), txn),
        TxnOpReply::Unread(_) => unreachable!("what was put off is read first"),
    }
}

fn write_txn(header: &Header, reply: &TxnReply, out: &mut BytesMut) {
    header.write(out);
    put_number(out, 2, u64::from(reply.succeeded));
    for response in &reply.responses {
        // Each response is wrapped in a ResponseOp, whose one field says which kind it is.
        let length = response_len(response);
        put_nested_start(out, 3, nested_len(length));
        let field = match response {
            TxnOpReply::Range(_) => 1,
            TxnOpReply::Put(_) => 2,
            TxnOpReply::DeleteRange(_) => 3,
            TxnOpReply::Txn(_) | TxnOpReply::Unread(_) => 4,
        };
        put_nested_start(out, field, length);
        match response {
            TxnOpReply::Range(range) => write_range(&Header::inner(range.revision), range, out),
            TxnOpReply::Put(put) => write_put(&Header::inner(put.revision), put, out),
            TxnOpReply::DeleteRange(delete) => {
                write_delete(&Header::inner(delete.revision), delete, out)
            }
            TxnOpReply::Txn(txn) => write_txn(&Header::default(), txn, out),
            TxnOpReply::Unread(_) => unreachable!("what was put off is read first"),
        }
    }
}

/// The fields of a WatchResponse other than header and events.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Watched {
    /// The watch's ID. It is -1 for a refused watch, and for the progress of the whole stream.
    pub watch_id: i64,
    /// The watch has been created.
    pub created: bool,
    /// The watch has ended.
    pub canceled: bool,
    /// If the watch ended because it needs compacted events, the compaction's revision.
    /// Otherwise 0.
    pub compact_revision: i64,
    /// Why the watch ended.
    pub reason: String,
    /// More fragments of the same response follow.
    pub fragment: bool,
}

/// Encoded events larger than this are sent in place instead of being copied into the response.
const EVENTS_COPIED_MAX: usize = 8 * 1024;

/// Encodes a WatchResponse. `events` are already encoded as field 11.
#[must_use]
pub fn watch(header: &Header, watched: &Watched, events: Vec<Bytes>) -> Payload {
    let reason = &watched.reason;
    let mut head_len = header.len() + number_len(watched.watch_id as u64);
    for flag in [watched.created, watched.canceled, watched.fragment] {
        head_len += number_len(u64::from(flag));
    }
    head_len += number_len(watched.compact_revision as u64);
    head_len += if reason.is_empty() { 0 } else { nested_len(reason.len()) };
    let events_len: usize = events.iter().map(Bytes::len).sum();
    let copied = events_len <= EVENTS_COPIED_MAX;
    let mut out =
        if copied { start(head_len + events_len) } else { BytesMut::with_capacity(head_len) };
    header.write(&mut out);
    put_number(&mut out, 2, watched.watch_id as u64);
    put_number(&mut out, 3, u64::from(watched.created));
    put_number(&mut out, 4, u64::from(watched.canceled));
    put_number(&mut out, 5, watched.compact_revision as u64);
    if !reason.is_empty() {
        put_nested(&mut out, 6, reason.as_bytes());
    }
    put_number(&mut out, 7, u64::from(watched.fragment));
    if copied {
        events.iter().for_each(|piece| out.put_slice(piece));
        return Payload::Whole(Framed::finish(out));
    }
    let pieces = std::iter::once(out.freeze()).chain(events);
    Payload::Pieces(Pieces {
        length: head_len + events_len,
        pieces: Box::new(pieces),
        is_from_disk: false,
        is_frugal: false,
    })
}
