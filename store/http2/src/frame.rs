//! Frames: a header of nine bytes, and the payload (RFC 9113, sections 4.1 and 6).
//!
//! | bytes | field, in big-endian order |
//! |---|---|
//! | 0 to 2 | the length of the payload |
//! | 3 | the frame type |
//! | 4 | the flags |
//! | 5 to 8 | one reserved bit, which a receiver ignores, and the stream ID |
//!
//! Numbers in parentheses are sections of that RFC.

use bytes::{BufMut, BytesMut};

/// The connection preface of a client (3.4).
pub const PREFACE: &[u8; 24] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
/// The length of a frame's header, in bytes.
pub const HEAD: usize = 9;
/// The largest payload that a peer must accept without a setting (6.5.2).
pub const PAYLOAD_MAX: usize = 16_384;
/// The initial flow control window of a stream and of a connection, in bytes (6.9.2).
pub const WINDOW: i64 = 65_535;
/// The largest window (6.9.1).
pub const WINDOW_MAX: i64 = (1 << 31) - 1;

/// Declares a module of constants for each group, with the names that the RFC gives them.
macro_rules! numbers {
    ($(#[$doc:meta] $module:ident: $type:ty { $($name:ident = $value:literal,)* })*) => {$(
        #[$doc]
        #[allow(missing_docs)]
        pub mod $module {
            $(pub const $name: $type = $value;)*
        }
    )*};
}

numbers! {
    /// Frame types.
    kind: u8 {
        DATA = 0, HEADERS = 1, PRIORITY = 2, RST_STREAM = 3, SETTINGS = 4, PUSH_PROMISE = 5, PING = 6, GOAWAY = 7,
        WINDOW_UPDATE = 8, CONTINUATION = 9,
    }
    /// Frame flags; their meaning depends on the frame type.
    flag: u8 { END_STREAM = 1, ACK = 1, END_HEADERS = 4, PADDED = 8, PRIORITY = 0x20, }
    /// Error codes (section 7).
    reason: u32 {
        NO_ERROR = 0, PROTOCOL_ERROR = 1, INTERNAL_ERROR = 2, FLOW_CONTROL_ERROR = 3, STREAM_CLOSED = 5, FRAME_SIZE_ERROR = 6,
        REFUSED_STREAM = 7, CANCEL = 8, COMPRESSION_ERROR = 9, ENHANCE_YOUR_CALM = 11, INADEQUATE_SECURITY = 12,
    }
    /// Settings (6.5.2).
    setting: u16 {
        HEADER_TABLE_SIZE = 1, ENABLE_PUSH = 2, MAX_CONCURRENT_STREAMS = 3, INITIAL_WINDOW_SIZE = 4, MAX_FRAME_SIZE = 5,
        MAX_HEADER_LIST_SIZE = 6,
    }
}

/// A frame's header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FrameHeader {
    /// The length of the payload.
    pub length: usize,
    /// The frame type ([`kind`]).
    pub kind: u8,
    /// The flags ([`flag`]).
    pub flags: u8,
    /// The stream's id; 0 for the connection.
    pub stream: u32,
}

impl FrameHeader {
    /// Reads a header; `None` for less than nine bytes.
    #[must_use]
    pub fn read(bytes: &[u8]) -> Option<FrameHeader> {
        let bytes: &[u8; HEAD] = bytes.first_chunk()?;
        Some(FrameHeader {
            length: u32::from_be_bytes([0, bytes[0], bytes[1], bytes[2]]) as usize,
            kind: bytes[3],
            flags: bytes[4],
            stream: u32::from_be_bytes([bytes[5], bytes[6], bytes[7], bytes[8]]) & 0x7fff_ffff,
        })
    }

    /// Whether a flag is set.
    #[must_use]
    pub fn has(&self, flag: u8) -> bool {
        self.flags & flag != 0
    }
}

/// Appends a frame's header. The caller appends the `length` bytes of payload.
///
/// # Panics
/// For a payload of 16 MiB or more, which no frame can have.
pub fn put_head(out: &mut BytesMut, length: usize, kind: u8, flags: u8, stream: u32) {
    assert!(length < 1 << 24, "a frame's payload is shorter than 16 MiB");
    // The first eight of the nine bytes are written as one number.
    out.put_u64(
        (length as u64) << 40
            | u64::from(kind) << 32
            | u64::from(flags) << 24
            | u64::from(stream >> 8),
    );
    out.put_u8(stream as u8);
}

/// Appends SETTINGS.
pub fn put_settings(out: &mut BytesMut, settings: &[(u16, u32)]) {
    put_head(out, settings.len() * 6, kind::SETTINGS, 0, 0);
    for (name, value) in settings {
        out.put_u16(*name);
        out.put_u32(*value);
    }
}

/// Appends the acknowledgement of SETTINGS.
pub fn put_settings_ack(out: &mut BytesMut) {
    put_head(out, 0, kind::SETTINGS, flag::ACK, 0);
}

/// Appends a PING or its acknowledgement.
pub fn put_ping(out: &mut BytesMut, payload: [u8; 8], flags: u8) {
    put_head(out, 8, kind::PING, flags, 0);
    out.put_slice(&payload);
}

/// Appends a WINDOW_UPDATE; `stream` 0 is the connection.
pub fn put_window_update(out: &mut BytesMut, stream: u32, increment: u32) {
    put_head(out, 4, kind::WINDOW_UPDATE, 0, stream);
    out.put_u32(increment);
}

/// Appends a RST_STREAM.
pub fn put_reset(out: &mut BytesMut, stream: u32, reason: u32) {
    put_head(out, 4, kind::RST_STREAM, 0, stream);
    out.put_u32(reason);
}

/// Appends a GOAWAY with a text for debugging.
pub fn put_goaway(out: &mut BytesMut, last_stream: u32, reason: u32, text: &str) {
    put_head(out, 8 + text.len(), kind::GOAWAY, 0, 0);
    out.put_u32(last_stream);
    out.put_u32(reason);
    out.put_slice(text.as_bytes());
}

/// Returns the payload without its padding (6.1), or `None` if the padding is longer than the
/// payload.
#[must_use]
pub fn unpadded(header: FrameHeader, payload: &[u8]) -> Option<&[u8]> {
    if !header.has(flag::PADDED) {
        return Some(payload);
    }
    let (padding, rest) = payload.split_first()?;
    let length = rest.len().checked_sub(usize::from(*padding))?;
    rest.get(..length)
}

/// Returns the identifier and the value of each setting in a SETTINGS frame, including unknown
/// ones. Each setting has six bytes. An incomplete one at the end is ignored, so the caller must
/// check the payload's length.
pub fn settings(payload: &[u8]) -> impl Iterator<Item = (u16, u32)> + '_ {
    let (entries, _) = payload.as_chunks::<6>();
    entries.iter().map(|&[high, low, value @ ..]| {
        (u16::from_be_bytes([high, low]), u32::from_be_bytes(value))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Any header survives a round trip; the reserved bit is ignored.
    #[test]
    fn heads_survive() {
        let mut out = BytesMut::new();
        put_head(&mut out, 0x01_02_03, kind::DATA, flag::END_STREAM, 0x7abb_ccdd);
        let header = FrameHeader::read(&out).unwrap();
        assert_eq!(
            header,
            FrameHeader { length: 0x01_02_03, kind: kind::DATA, flags: 1, stream: 0x7abb_ccdd }
        );
        out[5] |= 0x80;
        assert_eq!(FrameHeader::read(&out), Some(header));
        assert_eq!(FrameHeader::read(&out[..8]), None);
    }

    /// Padding is removed, and refused if it is longer than the frame.
    #[test]
    fn padding() {
        let header = FrameHeader { length: 0, kind: kind::DATA, flags: flag::PADDED, stream: 1 };
        assert_eq!(unpadded(header, &[2, 7, 8, 0, 0]), Some(&[7, 8][..]));
        assert_eq!(unpadded(header, &[4, 7, 8, 0, 0]), Some(&[][..]));
        assert_eq!(unpadded(header, &[5, 7, 8, 0, 0]), None);
        assert_eq!(unpadded(header, &[]), None);
    }
}
