//! Blocks: one or more values with their revisions, compressed together.
//!
//! ```text
//! plain:   (main revision i64 · sub revision u32 · length u32 · value), repeated
//! stored:  CRC-32C u32 · length of the frame u32 · plain length u32 · one Zstandard frame
//! ```
//!
//! Numbers are little-endian. The checksum covers the rest of the stored block, and also the number
//! of its file and its offset there. So a block that ends up in the wrong place counts as damaged.
//! A frame that names a dictionary needs the one in the header of its file.

use std::cell::RefCell;
use std::io;

use bytes::Bytes;
use zstd::zstd_safe::{self, CCtx, CDict, DCtx};

use crate::Rev;
use crate::dictionary::{self, Dictionary, LEVEL};

/// The bytes that precede each value in a plain block: its revision and its length.
pub(crate) const ENTRY_BYTES: usize = 16;
/// The bytes that precede the frame in a stored block: the checksum and the two lengths.
const HEADER_BYTES: usize = 12;

/// The best level without Huffman codes. A pod of 10 KB then takes a third more space than with
/// [`LEVEL`], and 40 % less time to decompress, which is the largest cost of a list.
const LONG_BLOCK_LEVEL: i32 = -1;

thread_local! {
    static COMPRESSOR: RefCell<CCtx<'static>> = RefCell::default();
    static DECOMPRESSOR: RefCell<DCtx<'static>> = RefCell::default();
}

/// A block that is not compressed.
#[derive(Clone, Debug)]
pub(crate) struct PlainBlock {
    /// The revision of the block's last value.
    pub(crate) last: Rev,
    pub(crate) bytes: Bytes,
}

impl PlainBlock {
    /// Cuts the block after each value that makes a part at least `bytes` long.
    pub(crate) fn split(&self, bytes: usize) -> Vec<PlainBlock> {
        let mut parts = Vec::new();
        let (mut start, mut end) = (0, 0);
        for (last, value) in entries(&self.bytes) {
            end += ENTRY_BYTES + value.len();
            if end - start >= bytes || end == self.bytes.len() {
                parts.push(PlainBlock { last, bytes: self.bytes.slice(start..end) });
                start = end;
            }
        }
        assert_eq!(start, self.bytes.len(), "the parts have every value");
        parts
    }
}

/// Appends a value to a plain block.
pub(crate) fn put(plain: &mut Vec<u8>, rev: Rev, value: &[u8]) {
    let length = u32::try_from(value.len()).expect("a command is shorter than 4 GiB");
    plain.extend_from_slice(&rev.main.to_le_bytes());
    plain.extend_from_slice(&rev.sub.to_le_bytes());
    plain.extend_from_slice(&length.to_le_bytes());
    plain.extend_from_slice(value);
}

/// The values of a plain block.
pub(crate) fn entries(mut plain: &[u8]) -> impl Iterator<Item = (Rev, &[u8])> {
    std::iter::from_fn(move || {
        let (main, rest) = plain.split_first_chunk()?;
        let (sub, rest) = rest.split_first_chunk()?;
        let (length, rest) = rest.split_first_chunk()?;
        let (value, rest) = rest.split_at_checked(u32::from_le_bytes(*length) as usize)?;
        plain = rest;
        Some((Rev { main: i64::from_le_bytes(*main), sub: u32::from_le_bytes(*sub) }, value))
    })
}

/// The value of a revision in a plain block.
pub(crate) fn find(plain: &[u8], rev: Rev) -> Option<&[u8]> {
    entries(plain).find(|(found, _)| *found == rev).map(|(_, value)| value)
}

/// The checksum of bytes that follow it at `offset` of the file with the number `file`.
pub(crate) fn checksum(file: u64, offset: u64, bytes: &[u8]) -> [u8; 4] {
    let place = crc32c::crc32c_append(crc32c::crc32c(&file.to_le_bytes()), &offset.to_le_bytes());
    crc32c::crc32c_append(place, bytes).to_le_bytes()
}

/// Appends the stored form of a block that will be at this offset of this file.
pub(crate) fn pack(
    plain: &[u8],
    file: u64,
    offset: u64,
    dictionary: Option<&CDict<'_>>,
    out: &mut Vec<u8>,
) -> io::Result<()> {
    let start = out.len();
    out.resize(start + HEADER_BYTES + zstd_safe::compress_bound(plain.len()), 0);
    let room = &mut out[start + HEADER_BYTES..];
    let compressed = COMPRESSOR.with_borrow_mut(|compressor| match dictionary {
        Some(prepared) if dictionary::is_short(plain) => {
            compressor.compress_using_cdict(room, plain, prepared)
        }
        None if dictionary::is_short(plain) => compressor.compress(room, plain, LEVEL),
        _ => compress_long(compressor, room, plain),
    });
    let frame = compressed.map_err(|code| io::Error::other(zstd_safe::get_error_name(code)))?;
    out.truncate(start + HEADER_BYTES + frame);
    let block = &mut out[start..];
    block[4..8].copy_from_slice(&(frame as u32).to_le_bytes());
    block[8..12].copy_from_slice(&(plain.len() as u32).to_le_bytes());
    let sum = checksum(file, offset, &block[4..]);
    block[..4].copy_from_slice(&sum);
    Ok(())
}

/// Compresses without Huffman codes, unless that saves less than a third. Text such as base64
/// repeats nothing, and shrinks only with them.
fn compress_long(
    compressor: &mut CCtx<'_>,
    room: &mut [u8],
    plain: &[u8],
) -> zstd_safe::SafeResult {
    let frame = compressor.compress(room, plain, LONG_BLOCK_LEVEL)?;
    if frame <= plain.len() / 3 * 2 { Ok(frame) } else { compressor.compress(room, plain, LEVEL) }
}

/// Whether a stored block matches its checksum.
pub(crate) fn is_intact(stored: &[u8], file: u64, offset: u64) -> bool {
    stored.split_first_chunk().is_some_and(|(sum, rest)| *sum == checksum(file, offset, rest))
}

/// The stored length of the block at the start of `bytes`, if it matches its checksum.
pub(crate) fn intact_length(bytes: &[u8], file: u64, offset: u64) -> Option<usize> {
    let frame_bytes = u32::from_le_bytes(*bytes.get(4..)?.first_chunk()?) as usize;
    let stored = bytes.get(..HEADER_BYTES + frame_bytes)?;
    is_intact(stored, file, offset).then_some(stored.len())
}

/// Checks and decompresses a block that was read at `offset` of the file with the number `file`.
/// `None` if it is damaged, if its plain length is not `plain_bytes`, or if it needs the
/// dictionary and that is lost.
pub(crate) fn unpack(
    stored: &[u8],
    file: u64,
    offset: u64,
    plain_bytes: usize,
    dictionary: Option<&Dictionary>,
) -> Option<Bytes> {
    let (header, frame) = stored.split_at_checked(HEADER_BYTES)?;
    if !is_intact(stored, file, offset) || header[8..] != (plain_bytes as u32).to_le_bytes() {
        return None;
    }
    let mut plain = Vec::with_capacity(plain_bytes);
    DECOMPRESSOR.with_borrow_mut(|decompressor| {
        match zstd_safe::get_dict_id_from_frame(frame) {
            Some(_) => decompressor
                .decompress_using_ddict(&mut plain, frame, &dictionary?.for_reading)
                .ok(),
            None => decompressor.decompress(&mut plain, frame).ok(),
        }
    })?;
    (plain.len() == plain_bytes).then(|| plain.into())
}

/// The stored length and the plain form of the block at the start of `bytes`, if an intact one is
/// there.
pub(crate) fn recognise(
    bytes: &[u8],
    file: u64,
    offset: u64,
    dictionary: Option<&Dictionary>,
) -> Option<(usize, Bytes)> {
    let number = |at: usize| Some(u32::from_le_bytes(*bytes.get(at..)?.first_chunk()?));
    // A scan tries every offset of a damaged stretch. The frame's magic number rules out nearly all
    // of them without a checksum.
    if number(HEADER_BYTES)? != zstd_safe::MAGICNUMBER {
        return None;
    }
    let frame_bytes = number(4)? as usize;
    let plain_bytes = number(8)? as usize;
    let stored = bytes.get(..HEADER_BYTES + frame_bytes)?;
    let plain = unpack(stored, file, offset, plain_bytes, dictionary)?;
    Some((stored.len(), plain))
}
