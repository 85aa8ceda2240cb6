//! The encoding of messages and records: compact, bounded and checked.
//!
//! Numbers are LEB128 varints; byte strings have a length prefix. A decoder never trusts a length
//! or a count beyond the bytes that are really there, never allocates more than its input
//! justifies, and slices byte strings out of its input without copying them.

use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes};

pub use bytes::BytesMut;

use crate::types::{Index, Lsn, NodeId, ReadId, Time};

/// The largest index, term, ballot or view; sums of numbers from a peer cannot overflow.
pub const NUMBER_MAX: u64 = 1 << 60;

/// A type with a binary encoding, for the network and the disk.
pub trait Wire: Sized {
    /// Appends this value's encoding.
    fn encode(&self, out: &mut BytesMut);

    /// Reads one value.
    ///
    /// # Errors
    /// [`WireError`] names the field and what is wrong with it.
    fn decode(from: &mut Reader) -> Result<Self, WireError>;

    /// Reads a value that must fill all of `bytes`.
    ///
    /// # Errors
    /// As [`Wire::decode`], and if bytes are left over.
    fn decode_all(bytes: Bytes) -> Result<Self, WireError> {
        let mut reader = Reader::new(bytes);
        let value = Self::decode(&mut reader)?;
        reader.finish()?;
        Ok(value)
    }

    /// Encodes this value into a new buffer.
    fn to_bytes(&self) -> Bytes {
        let mut out = BytesMut::with_capacity(self.size_hint());
        self.encode(&mut out);
        out.freeze()
    }

    /// A rough size of the encoding, to reserve memory, where it is cheap to compute.
    fn size_hint(&self) -> usize {
        0
    }
}

/// The writing half of [`Wire`], for code that never decodes.
///
/// Every `Wire` type has it. So does an [`AnyRecord`](crate::AnyRecord), which only its protocol
/// can decode.
pub trait Encode {
    /// Appends this value's encoding.
    fn encode_to(&self, out: &mut BytesMut);
}

impl<T: Wire> Encode for T {
    fn encode_to(&self, out: &mut BytesMut) {
        self.encode(out);
    }
}

/// Why bytes cannot be decoded.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WireError {
    /// The input ended inside `what`.
    #[error("{what}: the input ends early")]
    Short {
        /// What was being read.
        what: &'static str,
    },
    /// A value outside its allowed range.
    #[error("{what}: {value} is not allowed ({allowed})")]
    Invalid {
        /// What was being read.
        what: &'static str,
        /// The offending value.
        value: u64,
        /// The allowed values.
        allowed: &'static str,
    },
    /// Bytes after the end of the value.
    #[error("{extra} trailing bytes after the end")]
    Trailing {
        /// The number of extra bytes.
        extra: usize,
    },
}

/// The `allowed` text of a [`WireError::Invalid`] for a count or a depth above its limit.
/// [`WireError::is_over_limit`] recognizes the error by this text.
pub const WITHIN_LIMIT: &str = "no more elements than the limit";

impl WireError {
    /// Whether the input is well-formed so far, but exceeds a limit.
    #[must_use]
    pub fn is_over_limit(&self) -> bool {
        matches!(self, WireError::Invalid { allowed: WITHIN_LIMIT, .. })
    }
}

/// Appends a varint of 1 to 10 bytes.
#[inline]
pub fn put_u64(out: &mut impl BufMut, mut value: u64) {
    // Every command and every answer has IDs, which are this long: their first eight bytes are
    // written in one step.
    if value >> 56 != 0 {
        // Spreads the low 56 bits over eight bytes: into groups of 28 bits, then 14, then 7. The
        // top bit of each byte then says that more bytes follow.
        let halves = value & 0x0fff_ffff | (value << 4) & 0x0fff_ffff_0000_0000;
        let quarters = halves & 0x0000_3fff_0000_3fff | (halves << 2) & 0x3fff_0000_3fff_0000;
        let eighths = quarters & 0x007f_007f_007f_007f | (quarters << 1) & 0x7f00_7f00_7f00_7f00;
        out.put_u64_le(eighths | 0x8080_8080_8080_8080);
        value >>= 56;
    }
    while value >= 0x80 {
        out.put_u8(value as u8 | 0x80);
        value >>= 7;
    }
    out.put_u8(value as u8);
}

/// Appends a length and the bytes.
#[inline]
pub fn put_bytes(out: &mut BytesMut, bytes: &[u8]) {
    put_u64(out, bytes.len() as u64);
    out.extend_from_slice(bytes);
}

/// Reads values from the front of a buffer; byte strings come out as slices of it. Each method's
/// `what` names the value in errors.
pub struct Reader {
    bytes: Bytes,
}

impl Reader {
    /// Creates a reader of `bytes`.
    #[must_use]
    pub fn new(bytes: Bytes) -> Reader {
        Reader { bytes }
    }

    /// The number of bytes left.
    #[must_use]
    pub fn remaining(&self) -> usize {
        self.bytes.len()
    }

    /// One byte: a tag or a flag.
    ///
    /// # Errors
    /// When the input is at its end.
    #[inline]
    pub fn u8(&mut self, what: &'static str) -> Result<u8, WireError> {
        if self.bytes.is_empty() {
            return Err(WireError::Short { what });
        }
        Ok(self.bytes.get_u8())
    }

    /// A varint; encodings longer than ten bytes or past 64 bits are refused.
    ///
    /// # Errors
    /// When the input ends early or the number does not fit.
    #[inline]
    pub fn u64(&mut self, what: &'static str) -> Result<u64, WireError> {
        // Nearly all numbers are lengths and counts below 128.
        if let Some(&byte @ ..0x80) = self.bytes.first() {
            self.bytes.advance(1);
            return Ok(byte.into());
        }
        self.long_u64(what)
    }

    /// The general case of `u64`, for a varint of any length.
    fn long_u64(&mut self, what: &'static str) -> Result<u64, WireError> {
        let mut value = 0u64;
        for (i, &byte) in self.bytes.iter().enumerate().take(10) {
            // Nine bytes hold 63 bits, so the tenth may add only one.
            if i == 9 && byte > 1 {
                break;
            }
            value |= u64::from(byte & 0x7f) << (7 * i);
            if byte < 0x80 {
                self.bytes.advance(i + 1);
                return Ok(value);
            }
        }
        if self.bytes.len() < 10 {
            return Err(WireError::Short { what });
        }
        Err(WireError::Invalid { what, value, allowed: "a varint of at most 64 bits" })
    }

    /// How many elements follow; no more than `max`, and no more than the bytes that are left could
    /// hold at one byte each.
    ///
    /// # Errors
    /// When there would be more.
    pub fn count(&mut self, what: &'static str, max: u64) -> Result<usize, WireError> {
        let count = self.u64(what)?;
        if count > max {
            return Err(WireError::Invalid { what, value: count, allowed: WITHIN_LIMIT });
        }
        if count > self.bytes.len() as u64 {
            return Err(WireError::Short { what });
        }
        Ok(count as usize)
    }

    /// A byte string, sliced without a copy.
    ///
    /// # Errors
    /// When the input is shorter than the length says.
    #[inline]
    pub fn bytes(&mut self, what: &'static str) -> Result<Bytes, WireError> {
        let length = self.u64(what)?;
        if length > self.bytes.len() as u64 {
            return Err(WireError::Short { what });
        }
        Ok(self.bytes.split_to(length as usize))
    }

    /// The next `N` bytes.
    ///
    /// # Errors
    /// When there are fewer.
    pub fn array<const N: usize>(&mut self, what: &'static str) -> Result<[u8; N], WireError> {
        let array = *self.bytes.first_chunk().ok_or(WireError::Short { what })?;
        self.bytes.advance(N);
        Ok(array)
    }

    /// A boolean: exactly 0 or 1.
    ///
    /// # Errors
    /// For any other byte.
    pub fn flag(&mut self, what: &'static str) -> Result<bool, WireError> {
        match self.u8(what)? {
            0 => Ok(false),
            1 => Ok(true),
            other => Err(WireError::Invalid { what, value: u64::from(other), allowed: "0 or 1" }),
        }
    }

    /// Checks that nothing is left.
    ///
    /// # Errors
    /// When something is.
    pub fn finish(&self) -> Result<(), WireError> {
        match self.bytes.len() {
            0 => Ok(()),
            extra => Err(WireError::Trailing { extra }),
        }
    }
}

/// Implements `Wire` for newtypes that may hold any `u64`, unlike `wire_number!`.
macro_rules! wire_as_u64 {
    ($($name:ident),*) => {$(
        impl Wire for $name {
            fn encode(&self, out: &mut BytesMut) {
                put_u64(out, self.0);
            }
            fn decode(from: &mut Reader) -> Result<Self, WireError> {
                Ok($name(from.u64(stringify!($name))?))
            }
        }
    )*};
}

wire_as_u64!(NodeId, Lsn, ReadId, Time);

/// Reads a number up to [`NUMBER_MAX`].
///
/// # Errors
/// When it is larger, or the input ends early.
pub fn bounded(from: &mut Reader) -> Result<u64, WireError> {
    let value = from.u64("number")?;
    if value > NUMBER_MAX {
        return Err(WireError::Invalid { what: "number", value, allowed: "at most 2^60" });
    }
    Ok(value)
}

/// Implements [`Wire`] for a newtype of one number up to [`NUMBER_MAX`].
#[macro_export]
macro_rules! wire_number {
    ($type:ident) => {
        impl $crate::Wire for $type {
            fn encode(&self, out: &mut $crate::wire::BytesMut) {
                $crate::wire::put_u64(out, self.0);
            }
            fn decode(from: &mut $crate::wire::Reader) -> Result<Self, $crate::WireError> {
                Ok($type($crate::wire::bounded(from)?))
            }
        }
    };
}

wire_number!(Index);

/// Implements [`Wire`] for a newtype of an array, whose bytes are written as they are; the text
/// names it in errors.
#[macro_export]
macro_rules! wire_array {
    ($type:ident, $what:literal) => {
        impl $crate::Wire for $type {
            fn encode(&self, out: &mut $crate::wire::BytesMut) {
                out.extend_from_slice(&self.0);
            }
            fn decode(from: &mut $crate::wire::Reader) -> Result<Self, $crate::WireError> {
                Ok($type(from.array($what)?))
            }
        }
    };
}

/// Implements [`Wire`] for a struct: its fields in order. `field in function` reads a field with a
/// function that checks it.
#[macro_export]
macro_rules! wire_struct {
    ($type:ident { $($field:ident $(in $read:path)?),+ $(,)? }) => {
        impl $crate::Wire for $type {
            fn encode(&self, out: &mut $crate::wire::BytesMut) {
                $($crate::Wire::encode(&self.$field, out);)+
            }
            fn decode(from: &mut $crate::wire::Reader) -> Result<Self, $crate::WireError> {
                Ok($type { $($field: $crate::wire_field!(from $(, $read)?)),+ })
            }
        }
    };
}

/// Implements [`Wire`] for an enum: a tag, then the fields in order. A tag is never reused for
/// another variant, because old logs contain it.
#[macro_export]
macro_rules! wire_enum {
    ($type:ident { $(
        $tag:literal $variant:ident
        $({ $($field:ident $(in $read:path)?),+ })?
        $(($value:ident $(in $read_value:path)?))?
    ),+ $(,)? }) => {
        impl $crate::Wire for $type {
            fn encode(&self, out: &mut $crate::wire::BytesMut) {
                match self {
                    $($type::$variant $({ $($field),+ })? $(($value))? => {
                        out.extend_from_slice(&[$tag]);
                        $($($crate::Wire::encode($field, out);)+)?
                        $($crate::Wire::encode($value, out);)?
                    })+
                }
            }
            fn decode(from: &mut $crate::wire::Reader) -> Result<Self, $crate::WireError> {
                Ok(match from.u8(stringify!($type))? {
                    $($tag => $type::$variant
                        $({ $($field: $crate::wire_field!(from $(, $read)?)),+ })?
                        $(({
                            let $value = $crate::wire_field!(from $(, $read_value)?);
                            $value
                        }))?,)+
                    other => {
                        let value = other.into();
                        return Err($crate::WireError::Invalid {
                            what: stringify!($type),
                            value,
                            allowed: "a known kind",
                        });
                    }
                })
            }
        }
    };
}

/// Reads one field for [`wire_struct!`] and [`wire_enum!`].
#[doc(hidden)]
#[macro_export]
macro_rules! wire_field {
    ($from:ident) => {
        $crate::Wire::decode($from)?
    };
    ($from:ident, $read:path) => {
        $read($from)?
    };
}

impl Wire for bool {
    fn encode(&self, out: &mut BytesMut) {
        out.extend_from_slice(&[u8::from(*self)]);
    }
    fn decode(from: &mut Reader) -> Result<Self, WireError> {
        from.flag("flag")
    }
}

impl<A: Wire, B: Wire> Wire for (A, B) {
    fn encode(&self, out: &mut BytesMut) {
        self.0.encode(out);
        self.1.encode(out);
    }
    fn decode(from: &mut Reader) -> Result<Self, WireError> {
        Ok((A::decode(from)?, B::decode(from)?))
    }
}

impl<T: Wire> Wire for Box<T> {
    fn encode(&self, out: &mut BytesMut) {
        (**self).encode(out);
    }
    fn decode(from: &mut Reader) -> Result<Self, WireError> {
        Ok(Box::new(T::decode(from)?))
    }
}

impl Wire for u64 {
    fn encode(&self, out: &mut BytesMut) {
        put_u64(out, *self);
    }
    fn decode(from: &mut Reader) -> Result<Self, WireError> {
        from.u64("number")
    }
}

impl Wire for Bytes {
    fn encode(&self, out: &mut BytesMut) {
        put_bytes(out, self);
    }
    fn decode(from: &mut Reader) -> Result<Self, WireError> {
        from.bytes("bytes")
    }
}

impl<T: Wire> Wire for Option<T> {
    fn encode(&self, out: &mut BytesMut) {
        out.extend_from_slice(&[u8::from(self.is_some())]);
        if let Some(value) = self {
            value.encode(out);
        }
    }
    fn decode(from: &mut Reader) -> Result<Self, WireError> {
        Ok(if from.flag("option")? { Some(T::decode(from)?) } else { None })
    }
}

/// Elements of one list in a message; more are malformed input.
const LIST_MAX: u64 = 1 << 24;

/// Reads a list of at most `max` elements.
///
/// # Errors
/// When it would have more, or an element is malformed.
pub fn list<T: Wire>(from: &mut Reader, what: &'static str, max: u64) -> Result<Vec<T>, WireError> {
    let count = from.count(what, max)?;
    // Grows with the bytes that are really read: a huge count in a short input allocates nothing.
    let mut values = Vec::new();
    for _ in 0..count {
        values.push(T::decode(from)?);
    }
    Ok(values)
}

impl<T: Wire> Wire for Vec<T> {
    fn encode(&self, out: &mut BytesMut) {
        put_u64(out, self.len() as u64);
        for value in self {
            value.encode(out);
        }
    }
    fn decode(from: &mut Reader) -> Result<Self, WireError> {
        list(from, "list", LIST_MAX)
    }
}

impl<T: Wire> Wire for Arc<T> {
    fn encode(&self, out: &mut BytesMut) {
        (**self).encode(out);
    }
    fn decode(from: &mut Reader) -> Result<Self, WireError> {
        Ok(Arc::new(T::decode(from)?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Every bit of a long number lands where LEB128 has it: logs that were written byte by byte
    /// stay the same.
    #[test]
    fn long_numbers_are_leb128() {
        for value in (0..64).flat_map(|bit| [1u64 << bit, 1 << bit | 1 << 56, !(1 << bit)]) {
            let last = value.ilog2() / 7;
            let byte = |at: u32| (value >> (7 * at)) as u8 & 0x7f | u8::from(at < last) << 7;
            assert_eq!(value.to_bytes(), (0..=last).map(byte).collect::<Vec<u8>>(), "{value:#x}");
        }
    }

    /// Numbers of every length come back as they were, and take the bytes that LEB128 says.
    #[test]
    fn varints_round_trip() {
        for shift in 0..64 {
            for value in [(1u64 << shift) - 1, 1 << shift, u64::MAX >> shift] {
                let bytes = value.to_bytes();
                assert!(bytes.len() <= 10);
                assert_eq!(u64::decode_all(bytes), Ok(value));
            }
        }
    }

    #[derive(Debug, PartialEq)]
    enum Shape {
        Empty,
        Circle { at: Index, radius: u64 },
        Name(Bytes),
    }

    wire_enum!(Shape { 0 Empty, 2 Circle { at, radius in bounded }, 5 Name(name) });

    /// An enum is its tag and its fields; unknown tags, and numbers that could overflow a sum, are
    /// refused.
    #[test]
    fn enums_are_tags_and_fields() {
        let circle = Shape::Circle { at: Index(7), radius: 300 };
        for (shape, bytes) in [
            (Shape::Empty, &[0][..]),
            (circle, &[2, 7, 0xac, 2]),
            (Shape::Name(Bytes::from_static(b"ab")), &[5, 2, b'a', b'b']),
        ] {
            assert_eq!(shape.to_bytes(), bytes);
            assert_eq!(Shape::decode_all(Bytes::copy_from_slice(bytes)), Ok(shape));
        }
        assert!(Shape::decode_all(Bytes::from_static(&[1])).is_err());
        for (at, radius) in [(NUMBER_MAX + 1, 0), (0, NUMBER_MAX + 1)] {
            assert!(Shape::decode_all(Shape::Circle { at: Index(at), radius }.to_bytes()).is_err());
        }
    }

    /// A length or a count that promises more than the input holds is refused before anything is
    /// allocated.
    #[test]
    fn lying_lengths_are_refused() {
        let mut out = BytesMut::new();
        put_u64(&mut out, u64::MAX);
        assert_eq!(
            Bytes::decode_all(out.clone().freeze()),
            Err(WireError::Short { what: "bytes" })
        );
        assert!(Vec::<u64>::decode_all(out.freeze()).is_err());
        assert!(u64::decode_all(Bytes::from_static(&[0xff; 11])).is_err());
        assert!(u64::decode_all(Bytes::from_static(&[0x80])).is_err());
        assert_eq!(
            u64::decode_all(Bytes::from_static(&[1, 2])),
            Err(WireError::Trailing { extra: 1 })
        );
    }
}
