//! The compressed form of a snapshot's chunk: one Zstandard frame. Offsets and checksums refer to
//! the plain bytes.

use bytes::Bytes;
use synod_core::WireError;

/// Shorter chunks gain too little.
const PLAIN_BYTES_MIN: usize = 512;
/// A chunk of a snapshot after decompression; a larger one is sent plain.
const PLAIN_BYTES_MAX: usize = 4 << 20;
/// The fastest of Zstandard's regular compression levels.
const LEVEL: i32 = 1;

/// Compresses a chunk. Returns `None` if its size is out of range, or if it would not get shorter.
pub(crate) fn compress(plain: &[u8]) -> Option<Bytes> {
    if !(PLAIN_BYTES_MIN..=PLAIN_BYTES_MAX).contains(&plain.len()) {
        return None;
    }
    zstd::bulk::compress(plain, LEVEL)
        .ok()
        .filter(|frame| frame.len() < plain.len())
        .map(Bytes::from)
}

/// Decompresses a chunk from a peer. The frame is not trusted.
pub(crate) fn decompress(frame: &[u8]) -> Result<Bytes, WireError> {
    // A frame that declares no valid length counts as `u64::MAX`, and is refused as too long.
    let length = zstd::zstd_safe::get_frame_content_size(frame).ok().flatten().unwrap_or(u64::MAX);
    // The declared length is checked first, so that a small frame cannot cause a huge allocation.
    if length <= PLAIN_BYTES_MAX as u64
        && let Ok(plain) = zstd::bulk::decompress(frame, length as usize)
    {
        return Ok(Bytes::from(plain));
    }
    Err(WireError::Invalid {
        what: "length of a compressed chunk",
        value: length,
        allowed: "that of a valid frame, up to 4 MiB",
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn truncated_and_oversized_frames_are_refused() {
        let frame = compress(&[7; 9000]).expect("it is shorter");
        assert_eq!(decompress(&frame).expect("valid"), [7; 9000][..]);
        assert!((0..frame.len()).all(|length| decompress(&frame[..length]).is_err()));
        let large = zstd::bulk::compress(&vec![0; PLAIN_BYTES_MAX + 1], LEVEL).expect("compressed");
        assert!(decompress(&large).is_err());
    }
}
