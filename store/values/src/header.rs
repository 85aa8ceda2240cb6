//! The header of a segment, which precedes its blocks.
//!
//! ```text
//! format 1:  SYNODVAL · 1 u32
//! format 2:  SYNODVAL · 2 u32 · copy · zeros · copy
//! copy:      CRC-32C u32 · length u32 · the dictionary
//! ```
//!
//! Numbers are little-endian, and the checksum is computed as a block's is. A file without a
//! [dictionary](crate::dictionary) has format 1.
//!
//! The dictionary is stored twice, because all short values of the file would be lost with it. The
//! zeros keep the copies in different sectors: they are as long as a sector, or as the dictionary
//! if that is shorter.

use std::io;

use synod_wal::RawFile;
use zstd::zstd_safe::MAGIC_DICTIONARY;

use crate::block;
use crate::dictionary::Dictionary;

/// The length of the magic and the format.
pub(crate) const START_BYTES: usize = 12;
pub(crate) const MAGIC: &[u8] = b"SYNODVAL";
pub(crate) const FORMAT_1: &[u8; START_BYTES] = b"SYNODVAL\x01\0\0\0";
pub(crate) const FORMAT_2: &[u8; START_BYTES] = b"SYNODVAL\x02\0\0\0";

/// The bytes that precede the dictionary in a copy.
const COPY_HEADER_BYTES: usize = 8;
const SECTOR_BYTES: usize = 4096;
/// Both copies lie within this many bytes from the start of the file.
const SEARCHED_BYTES: usize = 64 << 10;

/// The header of the segment with the number `file`.
pub(crate) fn encode(file: u64, dictionary: Option<&Dictionary>) -> Vec<u8> {
    let Some(Dictionary { bytes, .. }) = dictionary else { return FORMAT_1.to_vec() };
    let checked = [&(bytes.len() as u32).to_le_bytes(), &bytes[..]].concat();
    let mut out = FORMAT_2.to_vec();
    for gap in [0, bytes.len().min(SECTOR_BYTES)] {
        out.resize(out.len() + gap, 0);
        out.extend_from_slice(&block::checksum(file, out.len() as u64, &checked));
        out.extend_from_slice(&checked);
    }
    out
}

/// Whether both copies of a dictionary of this size would be found again.
pub(crate) fn has_room_for(dictionary_bytes: usize) -> bool {
    dictionary_bytes <= (SEARCHED_BYTES - START_BYTES - SECTOR_BYTES) / 2 - COPY_HEADER_BYTES
}

/// As [`find_dictionary`], for a file that may have unreadable sectors.
pub(crate) fn read_dictionary(raw: &mut RawFile, file: u64) -> io::Result<Option<Dictionary>> {
    Ok(find_dictionary(&raw.read(0..SEARCHED_BYTES as u64)?, file))
}

/// The first intact copy of the dictionary in the bytes of a segment. It tries every offset,
/// because the format and the length of the first copy may be damaged too.
pub(crate) fn find_dictionary(bytes: &[u8], file: u64) -> Option<Dictionary> {
    let bytes = &bytes[..bytes.len().min(SEARCHED_BYTES)];
    let number = |at: usize| Some(u32::from_le_bytes(*bytes.get(at..)?.first_chunk()?));
    (START_BYTES..bytes.len()).find_map(|at| {
        let start = at + COPY_HEADER_BYTES;
        if number(start)? != MAGIC_DICTIONARY {
            return None;
        }
        let stored = bytes[start..].get(..number(at + 4)? as usize)?;
        if !block::is_intact(&bytes[at..start + stored.len()], file, at as u64) {
            return None;
        }
        Dictionary::load(stored)
    })
}
