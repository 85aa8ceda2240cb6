//! Replaces `compression` under WebAssembly, where Zstandard would need a C cross-compiler: chunks
//! are sent plain.

use bytes::Bytes;
use synod_core::WireError;

pub(crate) fn compress(_plain: &[u8]) -> Option<Bytes> {
    None
}

pub(crate) fn decompress(frame: &[u8]) -> Result<Bytes, WireError> {
    Err(WireError::Invalid {
        what: "length of a compressed chunk",
        value: frame.len() as u64,
        allowed: "none: this build has no compression",
    })
}
