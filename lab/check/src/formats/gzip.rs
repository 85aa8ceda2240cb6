//! Decompresses gzip input as it is read, so that a large history need not be unpacked first.

use std::io::{BufRead, BufReader, Error, ErrorKind, Read};

use flate2::bufread::MultiGzDecoder;

/// Whether an input starts with gzip's magic number (RFC 1952).
pub(super) fn recognizes(head: &[u8]) -> bool {
    head.starts_with(&[0x1f, 0x8b])
}

/// The decompressed bytes of a gzip file. Files that were concatenated have several *members*. All
/// are read, because a history without its later operations could pass by mistake.
pub(super) fn decompressed(input: impl BufRead) -> impl BufRead {
    // The size of the buffer is not critical. A larger one needs fewer calls of the decoder.
    BufReader::with_capacity(1 << 16, Decoder(MultiGzDecoder::new(input)))
}

/// Replaces the decoder's errors about its data with one that tells the user what to do.
struct Decoder<R>(MultiGzDecoder<R>);

impl<R: BufRead> Read for Decoder<R> {
    fn read(&mut self, out: &mut [u8]) -> std::io::Result<usize> {
        self.0.read(out).map_err(|error| match error.kind() {
            // The decoder uses these kinds for data that ends early or is damaged.
            ErrorKind::UnexpectedEof | ErrorKind::InvalidInput | ErrorKind::InvalidData => {
                Error::new(
                    ErrorKind::InvalidData,
                    "the gzip data is truncated or corrupt; copy the file again",
                )
            }
            // Other errors come from reading the file, and keep their own message.
            _ => error,
        })
    }
}
