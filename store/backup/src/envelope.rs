//! The bytes of every object: a readable header, a compressed and optionally encrypted body, and a
//! checksum.
//!
//! ```text
//! magic 4 · format 1 · key ID · metadata · length of the body · body [· tag 16 · nonce 12] · CRC-32C 4
//! ```
//! The numbers are sizes in bytes. The checksum and the authentication tag also cover the object's
//! name, so one object cannot stand in for another. Format 1 has only the
//! links as its metadata.

use std::time::Duration;

use aws_lc_rs::aead::{Aad, NONCE_LEN, Nonce};
use bytes::Bytes;
use synod_core::wire::Reader;
use synod_core::{Lineage, LineageHead, Managed, SavedLineage, Wire, WireError, wire_struct};
use synod_kv::Store;

use crate::names::Object;
use crate::{Error, Key};

const MAGIC: &[u8] = b"SYBK";
const FORMAT: u8 = 2;
/// A lower bound for the size of an object, even with an empty body.
pub(crate) const EMPTY_BYTES: u64 = 20;
/// The size of a backup object that is read, before and after decompression.
pub(crate) const OBJECT_BYTES_MAX: u64 = 256 << 20;

/// Objects that were complete when this one was written: if one of them is absent, it was lost.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Links {
    /// The newest changes of the same run.
    pub(crate) changes: Option<Object>,
    /// The newest base of the same run.
    pub(crate) base: Option<Object>,
}

wire_struct!(Links { changes, base });

/// What an object says about itself, readable without the key.
#[derive(Clone, Debug, Default)]
pub(crate) struct Metadata {
    pub(crate) links: Links,
    /// Where the object's last state is in the store's lineage: the summary of its history that
    /// distinguishes copies of a cluster. `None` while the lineage is empty.
    pub(crate) head: Option<LineageHead>,
    /// Only for a base: the store's lineage, against which other objects' heads are compared.
    pub(crate) lineage: Option<SavedLineage>,
    /// Only for a base: the time for which the cluster had had an uploader, in milliseconds.
    pub(crate) age_ms: Option<u64>,
    /// Only for a base: the sizes of its parts in the bucket.
    pub(crate) part_bytes: Vec<u64>,
}

wire_struct!(Metadata { links, head, lineage, age_ms, part_bytes });

impl Metadata {
    pub(crate) fn of(store: &Store) -> Metadata {
        let head = store.lineage().and_then(Lineage::head);
        let lineage = store.lineage().and_then(Lineage::saved);
        Metadata { head, lineage: lineage.cloned(), ..Metadata::default() }
    }

    /// For how long the cluster had had an uploader when this base was begun; `None` in format 1,
    /// and for objects that are not bases.
    pub(crate) fn age(&self) -> Option<Duration> {
        self.age_ms.map(Duration::from_millis)
    }
}

/// Reads the key's ID, the metadata, and the length of the body before compression.
fn read_header(format: u8, from: &mut Reader) -> Result<(Option<u64>, Metadata, u64), WireError> {
    let key = Wire::decode(from)?;
    let metadata = match format {
        1 => Metadata { links: Links::decode(from)?, ..Metadata::default() },
        _ => Metadata::decode(from)?,
    };
    Ok((key, metadata, Wire::decode(from)?))
}

/// Zstandard's level.
#[derive(Clone, Copy)]
pub(crate) enum Compression {
    /// No entropy coding: changes are compressed while clients need the CPU.
    Fast = -1,
    Usual = 1,
}

/// Builds the bytes of the object `name`: compresses the body, and encrypts it if there is a key.
pub(crate) fn seal(
    name: &str,
    metadata: &Metadata,
    body: &[u8],
    key: Option<&Key>,
    level: Compression,
) -> Bytes {
    let mut compressed = buffer_for(body.len());
    zstd::zstd_safe::compress(&mut compressed, body, level as i32).expect("the buffer has room");
    seal_compressed(name, metadata, compressed, body.len() as u64, key)
}

/// An empty buffer in which a body of this length can be compressed and sealed.
pub(crate) fn buffer_for(body_bytes: usize) -> Vec<u8> {
    // With room for a usual header, and for tag, nonce and checksum.
    Vec::with_capacity(zstd::zstd_safe::compress_bound(body_bytes) + 1024)
}

/// As [`seal`], for a body that is compressed already, and had `length` bytes before.
pub(crate) fn seal_compressed(
    name: &str,
    metadata: &Metadata,
    mut out: Vec<u8>,
    length: u64,
    key: Option<&Key>,
) -> Bytes {
    let id = key.map(|key| key.id);
    let header =
        [MAGIC, &[FORMAT], &id.to_bytes(), &metadata.to_bytes(), &length.to_bytes()].concat();
    let start = header.len();
    out.splice(..0, header);
    if let Some(key) = key {
        let covered = Aad::from([name.as_bytes(), &out[..start]].concat());
        let sealed = key.cipher.seal_in_place_separate_tag(covered, &mut out[start..]);
        let (nonce, tag) = sealed.expect("the body is within the limit of GCM");
        out.extend_from_slice(tag.as_ref());
        out.extend_from_slice(nonce.as_ref());
    }
    out.extend(checksum(name, &out));
    out.into()
}

pub(crate) fn checksum(name: &str, bytes: &[u8]) -> [u8; 4] {
    crc32c::crc32c_append(crc32c::crc32c(name.as_bytes()), bytes).to_le_bytes()
}

/// An object whose checksum is right.
pub(crate) struct Envelope {
    name: String,
    /// The ID of the key that the body is encrypted with; `None` if it is not encrypted.
    pub(crate) key: Option<u64>,
    pub(crate) metadata: Metadata,
    /// Its size in the bucket.
    pub(crate) bytes: u64,
    /// The length of the body after decompression.
    body_bytes: u64,
    /// The bytes before the body, which the tag authenticates.
    front: Bytes,
    body: Bytes,
}

impl Envelope {
    /// Verifies the checksum and reads the header. The checksum comes first, so that damage is not
    /// mistaken for a newer format or another key.
    pub(crate) fn parse(name: String, mut bytes: Bytes) -> Result<Envelope, Error> {
        let size = bytes.len() as u64;
        let sum = bytes.split_off(bytes.len().saturating_sub(4));
        if sum[..] != checksum(&name, &bytes) {
            return Err(Error::damaged(&name, "the checksum differs"));
        }
        match bytes.strip_prefix(MAGIC) {
            Some([1..=FORMAT, ..]) => {}
            Some([_, ..]) => {
                return Err(Error::Other(format!("{name} needs a newer release of Synod")));
            }
            _ => return Err(Error::damaged(&name, "it is not a backup object")),
        }
        let mut reader = Reader::new(bytes.slice(MAGIC.len() + 1..));
        let (key, metadata, body_bytes) = read_header(bytes[MAGIC.len()], &mut reader)
            .map_err(|why| Error::damaged(&name, why))?;
        let body = bytes.split_off(bytes.len() - reader.remaining());
        Ok(Envelope { name, key, metadata, bytes: size, body_bytes, front: bytes, body })
    }

    /// Decrypts and decompresses the body.
    pub(crate) fn open(&self, key: Option<&Key>) -> Result<Bytes, Error> {
        let mismatch = match (self.key, key) {
            (None, None) => return self.decompress(&self.body),
            (Some(id), Some(key)) if id == key.id => return self.decrypt(key),
            (Some(_), None) => "the backup is encrypted: pass its key with --key-file".to_owned(),
            (Some(id), Some(key)) => format!(
                "wrong key: the backup is encrypted with the key {id:016x}, and --key-file holds {:016x}",
                key.id
            ),
            // A caller with a key expects authentic data, but anyone with access to the bucket
            // could have written a plain object.
            (None, Some(_)) => {
                "the backup is not encrypted; if that is expected, omit --key-file".to_owned()
            }
        };
        Err(Error::Key(mismatch))
    }

    fn decrypt(&self, key: &Key) -> Result<Bytes, Error> {
        let forged = || Error::damaged(&self.name, "authentication failed");
        let (sealed, nonce) = self.body.split_last_chunk::<NONCE_LEN>().ok_or_else(forged)?;
        let covered = Aad::from([self.name.as_bytes(), &self.front].concat());
        let mut sealed = sealed.to_vec();
        let compressed = key.cipher.open_in_place(Nonce::from(nonce), covered, &mut sealed);
        self.decompress(compressed.map_err(|_| forged())?)
    }

    fn decompress(&self, body: &[u8]) -> Result<Bytes, Error> {
        let body = zstd::bulk::decompress(body, self.body_bytes.min(OBJECT_BYTES_MAX) as usize);
        body.map(Bytes::from).map_err(|why| Error::damaged(&self.name, why))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An encrypted object hides its body, and opens neither changed nor renamed, even with a
    /// matching checksum.
    #[test]
    fn forgeries_are_refused() {
        let key = Key::parse(&[7; 32]);
        let sealed = seal("a", &Metadata::default(), b"secret", key.as_ref(), Compression::Fast);
        assert!(!sealed.windows(6).any(|it| it == b"secret"));
        let open = |name: &str, bytes: &[u8]| {
            Envelope::parse(name.to_owned(), [bytes, &checksum(name, bytes)].concat().into())?
                .open(key.as_ref())
        };
        let content = &sealed[..sealed.len() - 4];
        assert_eq!(open("a", content).unwrap(), "secret");
        assert!(open("b", content).is_err());
        for at in 0..content.len() {
            let mut changed = content.to_vec();
            changed[at] ^= 1;
            assert!(open("a", &changed).is_err(), "byte {at}");
        }
    }
}
