//! The Zstandard dictionary of a segment, with which its short blocks are compressed.
//!
//! A block holds one value, so that reading a value does not decompress its neighbours. But a short
//! value repeats little of itself, and would need entropy tables of its own. The dictionary gives
//! all short blocks of a file some typical values to refer to, and one set of tables.
//!
//! Its content is an even sample of the file's first blocks. Zstandard's trainer takes twenty times
//! as long, and its dictionaries compress our benchmarks' objects no better.

use std::io;

use zstd::zstd_safe::{CDict, DDict, zstd_sys};

/// The fastest level with entropy coding, which short texts need most.
pub(crate) const LEVEL: i32 = 1;
/// The size of the longest short block. With a dictionary, longer ones shrink little, and take half
/// as long again to compress.
const SHORT_BYTES: usize = 4 << 10;
/// The entropy tables are computed from a sample of about this many times the dictionary's size.
const SAMPLE_FACTOR: usize = 8;
/// The ID by which a frame says that it needs its file's dictionary. A low one takes a single byte.
const ID: u32 = 1;

/// Whether a plain block is compressed with its segment's dictionary, if there is one.
pub(crate) fn is_short(plain: &[u8]) -> bool {
    plain.len() <= SHORT_BYTES
}

/// A valid dictionary.
pub(crate) struct Dictionary {
    /// The stored form (RFC 8878, section 5).
    pub(crate) bytes: Box<[u8]>,
    pub(crate) for_reading: DDict<'static>,
}

impl Dictionary {
    /// Builds a dictionary of at most `size` bytes, which depends only on the arguments. `None` if
    /// too few of the plain blocks are short, or if Zstandard refuses so small a size.
    pub(crate) fn build<'a>(
        blocks: impl Iterator<Item = &'a [u8]>,
        size: usize,
    ) -> Option<Dictionary> {
        let short: Vec<&[u8]> = blocks.filter(|plain| is_short(plain)).collect();
        let short_bytes: usize = short.iter().map(|plain| plain.len()).sum();
        // Tables that were computed from little more than the content would expect perfect matches.
        if size == 0 || short_bytes < 2 * size {
            return None;
        }
        let sample = |skipped: usize, bytes: usize| -> Vec<&[u8]> {
            short.iter().skip(skipped).step_by((short_bytes / bytes).max(1)).copied().collect()
        };
        let mut content = sample(0, size).concat();
        content.truncate(size);
        Dictionary::load(&finalize(&content, &sample(1, SAMPLE_FACTOR * size), size)?)
    }

    /// Parses the stored form; `None` if it is malformed.
    pub(crate) fn load(bytes: &[u8]) -> Option<Dictionary> {
        Some(Dictionary { for_reading: DDict::try_create(bytes)?, bytes: bytes.into() })
    }

    /// Prepares the dictionary for compression. The result is large, so it is kept for one write.
    pub(crate) fn for_writing(&self) -> io::Result<CDict<'static>> {
        CDict::try_create(&self.bytes, LEVEL).ok_or(io::ErrorKind::OutOfMemory.into())
    }
}

/// Returns the stored form of a dictionary: entropy tables that suit `samples`, and as much of
/// `content` as fits beside them into `size` bytes. It fails if `content` alone is longer.
/// The crate `zstd` has no safe wrapper for this step.
fn finalize(content: &[u8], samples: &[&[u8]], size: usize) -> Option<Vec<u8>> {
    let lengths: Vec<usize> = samples.iter().map(|sample| sample.len()).collect();
    let count = u32::try_from(lengths.len()).ok()?;
    let joined = samples.concat();
    let parameters =
        zstd_sys::ZDICT_params_t { compressionLevel: LEVEL, notificationLevel: 0, dictID: ID };
    let mut out = vec![0u8; size];
    // SAFETY: `out`, `content` and `lengths` are passed with their own lengths, and `joined` is as
    // long as the sum of `lengths`. The function writes only to `out`, and keeps no pointer.
    let written = unsafe {
        zstd_sys::ZDICT_finalizeDictionary(
            out.as_mut_ptr().cast(),
            out.len(),
            content.as_ptr().cast(),
            content.len(),
            joined.as_ptr().cast(),
            lengths.as_ptr(),
            count,
            parameters,
        )
    };
    // An error is a number just below `usize::MAX`.
    out.get(..written).map(<[u8]>::to_vec)
}
