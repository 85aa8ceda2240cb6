//! The compressed form of a snapshot's chunk: one Zstandard frame. Offsets and checksums refer to
//! the plain bytes.

use bytes::Bytes;
use synod_core::WireError;

/// Shorter chunks gain too little.
const PLAIN_BYTES_MIN: usize = 512;
/// A chunk of a snapshot after decompression; a larger one is sent plain.
const PLAIN_BYTES_MAX: usize = 4 << 20;
const LEVEL: i32 = 1;

/// The compressed form, if it is shorter.
pub(crate) fn compress(plain: &[u8]) -> Option<Bytes> {
    if !(PLAIN_BYTES_MIN..=PLAIN_BYTES_MAX).contains(&plain.len()) {
        return None;
    }
    zstd::bulk::compress(plain, LEVEL)
        .ok()
        .filter(|frame| frame.len() < plain.len())
        .map(Bytes::from)
}

/// The plain form. The input is not trusted.
pub(crate) fn decompress(frame: &[u8]) -> Result<Bytes, WireError> {
    let length = zstd::zstd_safe::get_frame_content_size(frame).ok().flatten().unwrap_or(u64::MAX);
    let plain = (length <= PLAIN_BYTES_MAX as u64)
        .then(|| zstd::bulk::decompress(frame, length as usize).ok());
    plain.flatten().map(Bytes::from).ok_or(WireError::Invalid {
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
