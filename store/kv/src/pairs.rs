//! The encoded pairs of a reply while they are gathered: short ones are copied, long ones shared
//! with the store.

use bytes::{BufMut, Bytes, BytesMut};

use crate::arena::{Arena, RecordRef};
use crate::copier::Copier;
use crate::op::Content;
use crate::record::{KeyValue, KvList, put_varint, varint_len};

/// A pair of at least this length is shared: copying it would take longer than sending one more
/// part.
const SHARED_BYTES_MIN: usize = 32 << 10;

/// Encoded pairs, each as an element of a RangeResponse.
#[derive(Debug)]
pub struct Pairs {
    /// The finished pieces of the output. Copied and shared ones alternate.
    parts: Vec<Bytes>,
    /// The total length of `parts`.
    parts_bytes: usize,
    /// The output after the last shared piece.
    bytes: BytesMut,
    may_share: bool,
    pub(crate) copier: Copier,
}

impl Pairs {
    /// Gathers pairs after the content of `bytes`, and shares the memory of long ones. Never waits
    /// for the disk.
    #[must_use]
    pub fn shared(bytes: BytesMut) -> Pairs {
        Pairs {
            parts: Vec::new(),
            parts_bytes: 0,
            bytes,
            may_share: true,
            copier: Copier::default(),
        }
    }

    /// Gathers pairs after the content of `bytes`, and copies all of them into that one buffer.
    pub(crate) fn copied(bytes: BytesMut, copier: Copier) -> Pairs {
        Pairs { may_share: false, copier, ..Pairs::shared(bytes) }
    }

    /// Returns the `count` gathered pairs as a list. Only for `Pairs::copied`: shared parts would
    /// be lost.
    pub(crate) fn into_list(self, count: usize) -> KvList {
        KvList::new(self.bytes, count, self.copier.finish())
    }

    /// The buffer after the last shared pair, to append other fields.
    pub fn buffer(&mut self) -> &mut BytesMut {
        &mut self.bytes
    }

    /// Returns the output in order: the parts up to the last shared pair, and the buffer with the
    /// rest.
    #[must_use]
    pub fn into_parts(self) -> (Vec<Bytes>, BytesMut) {
        (self.parts, self.bytes)
    }

    /// The bytes of the output so far.
    pub(crate) fn len(&self) -> usize {
        self.parts_bytes + self.bytes.len()
    }

    /// Appends a version's pair; without its value unless `content` is `Full`.
    pub(crate) fn put(&mut self, arena: &Arena, at: RecordRef, content: Content) {
        let record = arena.record(at);
        let out = &mut self.bytes;
        if content != Content::Full {
            let bare = KeyValue { value: b"", ..record.stored() };
            out.put_u8(KvList::RANGE_KVS);
            put_varint(out, bare.encoded_len() as u64);
            bare.encode(out);
            return;
        }
        let length = record.pair_len();
        let shared = if !self.may_share || length < SHARED_BYTES_MIN {
            None
        } else if record.inline().is_some() {
            arena.shared_pair(at)
        } else {
            self.copier.value(&record, &arena.values.find(record.rev()))
        };
        let copied_bytes = if shared.is_some() { 0 } else { length };
        // The tag and the length take at most six bytes.
        out.reserve(copied_bytes + 6);
        out.put_u8(KvList::RANGE_KVS);
        put_varint(out, length as u64);
        let Some(shared) = shared else {
            self.copier.put(arena, &record, out);
            return;
        };
        // A stub shares only its value, so the fields around the value are copied.
        let mut after: &[u8] = &[];
        if record.inline().is_none() {
            record.put_before_value(out);
            after = record.after_value();
        }
        let before = out.split().freeze();
        out.put_slice(after);
        self.parts_bytes += before.len() + shared.len();
        self.parts.extend([before, shared]);
    }
}

/// The bytes that [`Pairs::put`] adds: a tag of one byte, the pair's length, and the pair.
pub(crate) fn pair_len(arena: &Arena, at: RecordRef, content: Content) -> usize {
    let record = arena.record(at);
    let length = match content {
        Content::Full => record.pair_len(),
        _ => KeyValue { value: b"", ..record.stored() }.encoded_len(),
    };
    1 + varint_len(length as u64) + length
}

#[cfg(test)]
mod tests {
    use synod_core::{Audience, NodeId};

    use super::*;
    use crate::Store;
    use crate::op::{Op, Put, RangeRequest};

    /// Shared pairs give the same bytes as copied ones: short and long values, single keys and
    /// ranges, and the last value, which is still in the chunk that is being written.
    #[test]
    fn shared_pairs_are_the_same_bytes() {
        let mut store = Store::new();
        let lengths = [10, SHARED_BYTES_MIN, 300_000, 0, SHARED_BYTES_MIN - 100, 1 << 20, 70_000];
        for (at, length) in lengths.into_iter().enumerate() {
            let value = vec![at as u8; length].into();
            let put = Put { key: vec![b'a' + at as u8].into(), value, ..Put::default() };
            store.apply_op(&Op::Put(put), NodeId(1), Audience::None);
        }
        let mut shared = 0;
        for (key, range_end) in
            [("a", ""), ("b", ""), ("f", ""), ("g", ""), ("a", "\0"), ("c", "e"), ("x", "")]
        {
            let request = RangeRequest {
                key: key.into(),
                range_end: range_end.into(),
                ..RangeRequest::default()
            };
            let mut pairs = Pairs::shared(BytesMut::from(&b"before"[..]));
            let summary =
                store.view().range_within(&request, usize::MAX, &mut pairs).expect("readable");
            let (parts, last) = pairs.into_parts();
            shared += parts.len() / 2;
            let mut copied = BytesMut::from(&b"before"[..]);
            let expected = store.view().range_into(&request, &mut copied).expect("readable");
            assert_eq!(summary, Some(expected));
            assert!([parts.concat(), last.to_vec()].concat() == copied, "{key} to {range_end:?}");
        }
        assert_eq!(shared, 6, "b, f and c by themselves and in the ranges; g is not sealed yet");
    }
}
