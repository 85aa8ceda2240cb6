//! The storage file of etcd: bbolt's pages.
//!
//! A file is a sequence of pages of one size, nearly always 4096 bytes. The first two are meta
//! pages, and the newest intact one points to the root. From there on everything is B+ trees:
//! branch pages have the first key of each child, and leaf pages hold entries. The root's entries
//! are buckets. A bucket is a tree of its own, or, if it is small, a leaf page inline in its entry.
//! A page whose content does not fit overflows into the following ("further") pages. Unused pages
//! are listed in the freelist.
//!
//! ```text
//! page: id 8 · kind 2 · count 2 · further pages 4 · elements · their keys and values
//! branch element: offset 4 · key's length 4 · page 8      leaf element: flags 4 · offset 4 · key's length 4 · value's length 4
//! bucket: root page 8 (0: it follows here) · sequence 8
//! meta: magic 4 · version 4 · page size 4 · flags 4 · root bucket 16 · freelist 8 · pages in use 8 · transaction 8 · FNV-1a 8
//! ```
//! The table gives sizes in bytes. Numbers are little-endian, as most machines that etcd runs on
//! write them. An offset counts from the element's own first byte.

mod read;
mod write;

use crate::error::Error;

pub use read::{Db, Entry};
pub use write::{Bucket, Pairs, Writer};

const HEADER_BYTES: usize = 16;
const ELEMENT_BYTES: usize = 16;
const BUCKET_BYTES: usize = 16;
const META_BYTES: usize = 64;

const MAGIC: u32 = 0xed0c_daed;
const VERSION: u32 = 2;

const BRANCH: u16 = 0x01;
const LEAF: u16 = 0x02;
const META: u16 = 0x04;
const FREELIST: u16 = 0x10;

/// A leaf element's flag: its value is a bucket.
const IS_BUCKET: u32 = 0x01;

/// The freelist's page number in a file that stores no freelist.
const NO_FREELIST: u64 = u64::MAX;

fn u16_at(bytes: &[u8], at: usize) -> u16 {
    u16::from_le_bytes([bytes[at], bytes[at + 1]])
}

fn u32_at(bytes: &[u8], at: usize) -> u32 {
    u32::from_le_bytes(bytes[at..at + 4].try_into().expect("four bytes"))
}

fn u64_at(bytes: &[u8], at: usize) -> u64 {
    u64::from_le_bytes(bytes[at..at + 8].try_into().expect("eight bytes"))
}

/// The content of a meta page: the state of the file after one transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Meta {
    page_bytes: u32,
    root: u64,
    freelist: u64,
    /// The number of pages, used or free. The file may be longer.
    pages: u64,
    transaction: u64,
}

impl Meta {
    /// Parses the beginning of a meta page. Returns `None` if its magic number, version or checksum
    /// is wrong.
    fn parse(bytes: &[u8]) -> Option<Meta> {
        let bytes = bytes.get(HEADER_BYTES..HEADER_BYTES + META_BYTES)?;
        let is_whole = u32_at(bytes, 0) == MAGIC
            && u32_at(bytes, 4) == VERSION
            && u64_at(bytes, META_BYTES - 8) == fnv(&bytes[..META_BYTES - 8]);
        is_whole.then(|| Meta {
            page_bytes: u32_at(bytes, 8),
            root: u64_at(bytes, 16),
            freelist: u64_at(bytes, 32),
            pages: u64_at(bytes, 40),
            transaction: u64_at(bytes, 48),
        })
    }

    fn encode(&self) -> [u8; META_BYTES] {
        let mut bytes = [0; META_BYTES];
        bytes[..4].copy_from_slice(&MAGIC.to_le_bytes());
        bytes[4..8].copy_from_slice(&VERSION.to_le_bytes());
        bytes[8..12].copy_from_slice(&self.page_bytes.to_le_bytes());
        for (at, number) in
            [(16, self.root), (32, self.freelist), (40, self.pages), (48, self.transaction)]
        {
            bytes[at..at + 8].copy_from_slice(&number.to_le_bytes());
        }
        let sum = fnv(&bytes[..META_BYTES - 8]);
        bytes[META_BYTES - 8..].copy_from_slice(&sum.to_le_bytes());
        bytes
    }
}

/// FNV-1a, 64 bits.
fn fnv(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, |sum, byte| {
        (sum ^ u64::from(*byte)).wrapping_mul(0x100_0000_01b3)
    })
}

/// Encodes the header of a page that has `count` elements and overflows into `further` pages.
fn header(id: u64, kind: u16, count: usize, further: usize) -> [u8; HEADER_BYTES] {
    let mut bytes = [0; HEADER_BYTES];
    bytes[..8].copy_from_slice(&id.to_le_bytes());
    bytes[8..10].copy_from_slice(&kind.to_le_bytes());
    bytes[10..12]
        .copy_from_slice(&u16::try_from(count).expect("a page's elements are few").to_le_bytes());
    bytes[12..]
        .copy_from_slice(&u32::try_from(further).expect("a run of pages is short").to_le_bytes());
    bytes
}

/// Whether a file that begins with the bytes `first` has bbolt's magic number. It may still be
/// damaged.
#[must_use]
pub fn is_bolt(first: &[u8]) -> bool {
    first.len() >= HEADER_BYTES + 4 && u32_at(first, HEADER_BYTES) == MAGIC
}

fn no_bolt() -> Error {
    Error::unfit("not an etcd storage file: neither of its two meta pages is intact")
}
