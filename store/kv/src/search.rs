//! Searches a member's log and snapshots for copies of long values whose file is damaged. Of each
//! value, the *stub* is known: its record, with the key, the value's length and the pair's
//! checksum.
//!
//! A put in the log and a pair in a snapshot both have the key with its length, and then the value
//! with its length. So the search works on raw bytes: for every protocol, and in batches and chunks
//! that are damaged elsewhere. A copy must match the stub's key, length and checksum. If two
//! different values do, neither is taken.

use std::collections::BTreeMap;
use std::io;

use bytes::Bytes;
use synod_values::{Disk, RawFile};

use crate::arena::{Record, Rev};
use crate::record::{KeyValue, TAG_VALUE, take_slice};

/// So much of a file is searched at a time.
const WINDOW_BYTES: u64 = 16 << 20;
/// A margin in bytes. A copy may be in another version of the key, whose revisions take more bytes
/// than the stub's.
const NUMBERS_BYTES: u64 = 64;

/// The stubs of one key whose values have the same length, and the same distance from the end of
/// the pair.
///
/// A CRC is linear. Take each stub's checksum with a value of all zeros: putting a candidate in
/// place of the zeros flips the same bits in all these checksums. So a candidate's checksum is
/// computed once, however many versions the key has.
struct SimilarStubs<'a> {
    /// Any one of the stubs.
    sample: Record<'a>,
    /// The checksum that `sample` would have if its value were all zeros.
    sample_with_zeros: u32,
    /// The stubs, by the bits in which their checksum differs from their checksum with zeros.
    by_change: BTreeMap<u32, Vec<Record<'a>>>,
}

/// A search for some values.
pub(crate) struct Search<'a> {
    /// The stubs by key, and then by the length of the value and the number of bytes after it.
    wanted: BTreeMap<&'a [u8], BTreeMap<(usize, usize), SimilarStubs<'a>>>,
    /// For each byte, whether the encoded length of a wanted key begins with it. It lets the scan
    /// skip most offsets.
    first_bytes: [bool; 256],
    /// The bytes of the longest wanted pair.
    longest: usize,
    /// The copies so far. An entry is `None` if two different candidates match.
    found: BTreeMap<Rev, Option<Bytes>>,
}

impl<'a> Search<'a> {
    pub(crate) fn new(stubs: impl Iterator<Item = Record<'a>>) -> Search<'a> {
        let mut search = Search {
            wanted: BTreeMap::new(),
            first_bytes: [false; 256],
            longest: 0,
            found: BTreeMap::new(),
        };
        for stub in stubs {
            let key = stub.key();
            let with_zeros = stub.crc_with(&vec![0; stub.value_len()]);
            let first_varint_byte =
                if key.len() < 0x80 { key.len() } else { key.len() & 0x7f | 0x80 };
            search.first_bytes[first_varint_byte] = true;
            search.longest = search.longest.max(stub.pair_len());
            let shape = (stub.value_len(), stub.after_value().len());
            let new = SimilarStubs {
                sample: stub,
                sample_with_zeros: with_zeros,
                by_change: BTreeMap::new(),
            };
            let similar = search.wanted.entry(key).or_default().entry(shape).or_insert(new);
            similar.by_change.entry(stub.crc() ^ with_zeros).or_default().push(stub);
        }
        search
    }

    /// Considers a value that a key has had at some time.
    pub(crate) fn offer(&mut self, key: &[u8], value: &[u8]) {
        let Some(shapes) = self.wanted.get(key) else { return };
        for (_, similar) in shapes.range((value.len(), 0)..=(value.len(), usize::MAX)) {
            let change = similar.sample.crc_with(value) ^ similar.sample_with_zeros;
            let Some(stubs) = similar.by_change.get(&change) else { continue };
            // These stubs all have the same value, so the first one stands for them all.
            let copy = match self.found.get(&stubs[0].rev()) {
                None => Some(Bytes::copy_from_slice(value)),
                // The checksums collide. Reporting a loss is better than restoring a wrong value.
                Some(Some(earlier)) if earlier != value => None,
                Some(_) => continue,
            };
            for stub in stubs {
                assert!(stub.has_value(value), "equal changes mean a matching checksum");
                self.found.insert(stub.rev(), copy.clone());
            }
        }
    }

    /// Searches the log and the snapshots. Fails only for a reason other than damage.
    pub(crate) fn scan_disk(&mut self, disk: &dyn Disk) -> io::Result<()> {
        if self.wanted.is_empty() {
            return Ok(());
        }
        // Windows overlap, so that a pair at the boundary is whole in one of them.
        let overlap = self.longest as u64 + NUMBERS_BYTES;
        for mut file in RawFile::log_and_snapshots(disk)? {
            for start in (0..file.length()).step_by(WINDOW_BYTES as usize) {
                let window = file.read(start..start + WINDOW_BYTES + overlap)?;
                self.scan(&window);
            }
        }
        Ok(())
    }

    /// Offers every value that follows a wanted key in `bytes`.
    fn scan(&mut self, bytes: &[u8]) {
        for at in 1..bytes.len() {
            if !self.first_bytes[usize::from(bytes[at])] {
                continue;
            }
            let mut put = &bytes[at..];
            let Some(key) = take_slice(&mut put) else { continue };
            if !self.wanted.contains_key(key) {
                continue;
            }
            // In a put of the log, the value follows the key directly.
            if let Some(value) = take_slice(&mut put) {
                self.offer(key, value);
            }
            // A pair of a snapshot begins one byte earlier, with the key's tag.
            if let Some(value) = value_of_pair(&bytes[at - 1..]) {
                self.offer(key, value);
            }
        }
    }

    /// The values that were found.
    pub(crate) fn finish(self) -> BTreeMap<Rev, Bytes> {
        self.found.into_iter().filter_map(|(rev, value)| Some((rev, value?))).collect()
    }
}

/// The value of the encoded pair at the start of `bytes`, if there is such a pair.
fn value_of_pair(mut bytes: &[u8]) -> Option<&[u8]> {
    KeyValue::parse_head(&mut bytes)?;
    let mut field = bytes.strip_prefix(&[TAG_VALUE])?;
    take_slice(&mut field)
}
