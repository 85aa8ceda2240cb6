//! What the encodings of operations, replies and users have in common.

use bytes::{BufMut, BytesMut};
use synod_core::WireError;
use synod_core::wire::{Reader, put_bytes, put_u64};

/// Appends the two's complement of a number as a varint, so a negative number takes ten bytes.
pub(crate) fn put_i64(out: &mut BytesMut, value: i64) {
    put_u64(out, value as u64);
}

pub(crate) fn i64_from(from: &mut Reader, what: &'static str) -> Result<i64, WireError> {
    from.u64(what).map(|value| value as i64)
}

/// The error for a tag, a flag or an enum value that this release does not know.
pub(crate) fn unknown(what: &'static str, value: impl Into<u64>) -> WireError {
    WireError::Invalid { what, value: value.into(), allowed: "a number with a meaning" }
}

/// Reads one byte, and returns the element of `all` at that position. `what` names the field in an
/// error.
pub(crate) fn one_of<T: Copy>(
    from: &mut Reader,
    what: &'static str,
    all: &[T],
) -> Result<T, WireError> {
    let number = from.u8(what)?;
    all.get(usize::from(number)).copied().ok_or_else(|| unknown(what, number))
}

/// Reads a byte of flags, and refuses any that are not in `allowed`.
pub(crate) fn flags_from(
    from: &mut Reader,
    what: &'static str,
    allowed: u8,
) -> Result<u8, WireError> {
    match from.u8(what)? {
        flags if flags & !allowed == 0 => Ok(flags),
        flags => Err(unknown(what, flags)),
    }
}

/// Appends a tag byte, then the value.
pub(crate) fn put_tagged<T>(
    out: &mut BytesMut,
    tag: u8,
    value: &T,
    encode: impl FnOnce(&T, &mut BytesMut),
) {
    out.put_u8(tag);
    encode(value, out);
}

pub(crate) fn put_text(out: &mut BytesMut, text: &str) {
    put_bytes(out, text.as_bytes());
}

pub(crate) fn text_from(from: &mut Reader, what: &'static str) -> Result<String, WireError> {
    let bytes = from.bytes(what)?;
    String::from_utf8(bytes.to_vec()).map_err(|error| WireError::Invalid {
        what,
        value: error.utf8_error().valid_up_to() as u64,
        allowed: "UTF-8",
    })
}

/// Checks that an encoding is refused when it is cut at any length, and that any one flipped bit
/// causes no panic.
#[cfg(test)]
pub(crate) fn refuses_damage<T: synod_core::Wire + std::fmt::Debug>(value: &T) {
    let bytes = value.to_bytes();
    for end in 0..bytes.len() {
        assert!(T::decode_all(bytes.slice(..end)).is_err(), "{value:?} cut at {end}");
    }
    for bit in 0..bytes.len() * 8 {
        let mut flipped = bytes.to_vec();
        flipped[bit / 8] ^= 1 << (bit % 8);
        let _ = T::decode_all(flipped.into());
    }
}
