//! Pairs, stored in their protobuf encoding, `mvccpb.KeyValue`.
//!
//! So a reply is a concatenation of stored bytes, a watch event wraps them, and etcd's consistency
//! hash covers exactly them. The message is encoded by hand, with the field numbers key 1,
//! create_revision 2, mod_revision 3, version 4, value 5, lease 6, in this order, without zero and
//! empty fields.

use std::sync::{Arc, LazyLock};

use bytes::{BufMut, Bytes, BytesMut};
pub use synod_core::wire::put_u64 as put_varint;

use crate::error::OpError;
use crate::holes::Holes;

// A protobuf tag is the field number times 8, plus 0 for a varint or 2 for bytes with a length.
const TAG_KEY: u8 = 0x0a;
const TAG_CREATE: u8 = 0x10;
const TAG_MOD: u8 = 0x18;
const TAG_VERSION: u8 = 0x20;
pub(crate) const TAG_VALUE: u8 = 0x2a;
const TAG_LEASE: u8 = 0x30;

/// A decoded pair; it borrows from its encoding.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct KeyValue<'a> {
    /// The key.
    pub key: &'a [u8],
    /// The revision that created the key.
    pub create: i64,
    /// The revision that changed the key last.
    pub modified: i64,
    /// How often the key was put since its creation.
    pub version: i64,
    /// The value.
    pub value: &'a [u8],
    /// The ID of the key's lease; 0 for none.
    pub lease: i64,
}

/// The encoded length of `value` as a varint.
#[must_use]
pub fn varint_len(value: u64) -> usize {
    (64 - (value | 1).leading_zeros() as usize).div_ceil(7)
}

/// Reads a varint from the front of `bytes`; `None` when it ends early or does not fit 64 bits.
#[inline]
pub fn take_varint(bytes: &mut &[u8]) -> Option<u64> {
    // Most numbers here are small.
    if let [byte @ ..0x80, rest @ ..] = *bytes {
        *bytes = rest;
        return Some(u64::from(*byte));
    }
    if let [low, high @ ..0x80, rest @ ..] = *bytes {
        *bytes = rest;
        return Some(u64::from(low & 0x7f) | u64::from(*high) << 7);
    }
    take_long_varint(bytes)
}

fn take_long_varint(bytes: &mut &[u8]) -> Option<u64> {
    let mut value = 0u64;
    for (i, &byte) in bytes.iter().enumerate().take(10) {
        // Nine bytes hold 63 bits, so the tenth may add only one.
        if i == 9 && byte > 1 {
            return None;
        }
        value |= u64::from(byte & 0x7f) << (7 * i);
        if byte < 0x80 {
            *bytes = &bytes[i + 1..];
            return Some(value);
        }
    }
    None
}

/// Reads a length and as many bytes.
#[inline]
pub(crate) fn take_slice<'a>(bytes: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = usize::try_from(take_varint(bytes)?).ok()?;
    let (taken, rest) = bytes.split_at_checked(length)?;
    *bytes = rest;
    Some(taken)
}

/// The encoded length of a numeric field with its tag. Protobuf omits a field that is 0.
fn number_len(value: i64) -> usize {
    if value == 0 { 0 } else { 1 + varint_len(value as u64) }
}

fn put_number(out: &mut impl BufMut, tag: u8, value: i64) {
    if value != 0 {
        out.put_u8(tag);
        put_varint(out, value as u64);
    }
}

/// Takes the field with this tag from the front of `bytes`. An absent field is 0.
fn take_number(bytes: &mut &[u8], tag: u8) -> Option<i64> {
    if bytes.first() != Some(&tag) {
        return Some(0);
    }
    *bytes = &bytes[1..];
    take_varint(bytes).map(|value| value as i64)
}

impl<'a> KeyValue<'a> {
    /// How many bytes the encoding takes.
    #[must_use]
    pub fn encoded_len(&self) -> usize {
        let mut length = 1 + varint_len(self.key.len() as u64) + self.key.len();
        length += number_len(self.create) + number_len(self.modified) + number_len(self.version);
        if !self.value.is_empty() {
            length += 1 + varint_len(self.value.len() as u64) + self.value.len();
        }
        length + number_len(self.lease)
    }

    /// Appends the encoding.
    pub fn encode(&self, out: &mut impl BufMut) {
        out.put_u8(TAG_KEY);
        put_varint(out, self.key.len() as u64);
        out.put_slice(self.key);
        put_number(out, TAG_CREATE, self.create);
        put_number(out, TAG_MOD, self.modified);
        put_number(out, TAG_VERSION, self.version);
        if !self.value.is_empty() {
            out.put_u8(TAG_VALUE);
            put_varint(out, self.value.len() as u64);
            out.put_slice(self.value);
        }
        put_number(out, TAG_LEASE, self.lease);
    }

    /// Decodes a pair; `None` unless its fields come in the order in which [`KeyValue::encode`]
    /// writes them.
    #[must_use]
    pub fn parse(mut bytes: &'a [u8]) -> Option<KeyValue<'a>> {
        let head = KeyValue::parse_head(&mut bytes)?;
        let mut value: &[u8] = &[];
        if bytes.first() == Some(&TAG_VALUE) {
            bytes = &bytes[1..];
            value = take_slice(&mut bytes)?;
        }
        let lease = take_number(&mut bytes, TAG_LEASE)?;
        bytes.is_empty().then_some(KeyValue { value, lease, ..head })
    }

    /// Takes the fields before the value from the front of `bytes`.
    #[inline]
    pub(crate) fn parse_head(bytes: &mut &'a [u8]) -> Option<KeyValue<'a>> {
        *bytes = bytes.strip_prefix(&[TAG_KEY])?;
        let key = take_slice(bytes)?;
        let create = take_number(bytes, TAG_CREATE)?;
        let modified = take_number(bytes, TAG_MOD)?;
        let version = take_number(bytes, TAG_VERSION)?;
        Some(KeyValue { key, create, modified, version, ..KeyValue::default() })
    }
}

/// Encoded pairs, each an element of a repeated field, which can be appended to a reply without a
/// change.
#[derive(Clone, Debug, Default)]
pub struct KvList {
    bytes: Bytes,
    /// Replaces `bytes` for the previous pairs of a large deletion, which are encoded by the first
    /// thread that reads them.
    deferred: Option<Arc<LazyLock<KvList, Encoder>>>,
    /// The values that `bytes` lacks until [`KvList::read`] fetches them from the disk.
    holes: Holes,
    count: usize,
}

type Encoder = Box<dyn FnOnce() -> KvList + Send>;

impl PartialEq for KvList {
    fn eq(&self, other: &KvList) -> bool {
        self.count == other.count && self.fields() == other.fields()
    }
}

impl Eq for KvList {}

impl KvList {
    /// Field 2: the pairs of a RangeResponse.
    pub const RANGE_KVS: u8 = 0x12;
    /// Field 3: the earlier pairs of a DeleteRangeResponse.
    pub const DELETE_PREV_KVS: u8 = 0x1a;

    pub(crate) fn new(bytes: BytesMut, count: usize, holes: Holes) -> KvList {
        KvList { bytes: bytes.freeze(), deferred: None, holes, count }
    }

    /// A list of `count` pairs that is encoded when it is first read.
    pub(crate) fn deferred(
        count: usize,
        encode: impl FnOnce() -> KvList + Send + 'static,
    ) -> KvList {
        let encode: Encoder = Box::new(encode);
        KvList { deferred: Some(Arc::new(LazyLock::new(encode))), count, ..KvList::default() }
    }

    /// Whether [`KvList::read`] has work to do.
    #[must_use]
    pub fn is_unread(&self) -> bool {
        self.deferred.is_some() || !self.holes.is_empty()
    }

    /// Completes the list; may wait for the disk.
    ///
    /// # Errors
    /// [`OpError::Unreadable`].
    pub fn read(&mut self) -> Result<(), OpError> {
        if let Some(deferred) = self.deferred.take() {
            *self = KvList::clone(&deferred);
        }
        self.holes.fill(&mut self.bytes)
    }

    /// Checks a list from another replica: it must have `count` elements with this field tag, and
    /// nothing else.
    #[must_use]
    pub fn checked(bytes: Bytes, count: usize, tag: u8) -> Option<KvList> {
        let mut rest: &[u8] = &bytes;
        for _ in 0..count {
            if rest.first() != Some(&tag) {
                return None;
            }
            rest = &rest[1..];
            KeyValue::parse(take_slice(&mut rest)?)?;
        }
        rest.is_empty().then_some(KvList { bytes, count, ..KvList::default() })
    }

    /// The elements with their field tags, to be appended to a message. For a large deletion the
    /// first call encodes them.
    ///
    /// # Panics
    /// If values are missing: see [`OpReply::read`](crate::op::OpReply::read).
    #[must_use]
    pub fn fields(&self) -> &Bytes {
        let list = self.deferred.as_deref().map_or(self, LazyLock::force);
        assert!(list.holes.is_empty(), "the reply was not read");
        &list.bytes
    }

    /// The number of pairs.
    #[must_use]
    pub fn len(&self) -> usize {
        self.count
    }

    /// Whether the list has no pairs.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// The encoded pairs, one by one.
    pub fn encoded(&self) -> impl Iterator<Item = &[u8]> {
        let mut rest: &[u8] = self.fields();
        std::iter::from_fn(move || {
            rest = rest.get(1..)?;
            take_slice(&mut rest)
        })
    }

    /// The decoded pairs.
    pub fn iter(&self) -> impl Iterator<Item = KeyValue<'_>> {
        self.encoded().filter_map(KeyValue::parse)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A pair survives encoding with any combination of zero and empty fields, and its length is
    /// computed correctly.
    #[test]
    fn pairs_round_trip() {
        let numbers = [0, 1, 127, 128, i64::MAX, -1];
        for (i, &create) in numbers.iter().enumerate() {
            let modified = numbers[(i + 1) % numbers.len()];
            let version = numbers[(i + 2) % numbers.len()];
            let lease = numbers[(i + 3) % numbers.len()];
            for value in [&b""[..], b"v", &[0xff; 300]] {
                let pair = KeyValue { key: b"k\0y", create, modified, version, value, lease };
                let mut out = Vec::new();
                pair.encode(&mut out);
                assert_eq!(out.len(), pair.encoded_len());
                assert_eq!(KeyValue::parse(&out), Some(pair));
                for end in 0..out.len() {
                    let _ = KeyValue::parse(&out[..end]);
                }
            }
        }
    }

    /// Bytes that are no pair are refused: another first field, a length past the end, fields out
    /// of order.
    #[test]
    fn foreign_bytes_are_refused() {
        for bytes in [
            &b""[..],
            b"\x12\x01a",
            b"\x0a\x05a",
            b"\x0a\x01a\x18\x01\x10\x01",
            b"\x0a\x01a\x10",
            b"\x0a\x01a\x7f",
        ] {
            assert_eq!(KeyValue::parse(bytes), None, "{bytes:x?}");
        }
    }
}
