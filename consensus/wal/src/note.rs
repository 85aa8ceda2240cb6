//! The file `outline`: the [outline](synod_core::outline) of the log up to a record, kept apart
//! from the log.
//!
//! ```text
//! magic and version "SYNODOL1" · CRC-32C of the note u32 · its length u32 · the note, in the wire encoding
//! ```
//!
//! It is overwritten after each sync of the log, and seldom synced itself. So it may be old, torn
//! or missing, but what a valid one says was durable. Only a damaged log needs it, and releases
//! that do not know it ignore it.

use std::io;

use bytes::{Bytes, BytesMut};
use synod_core::outline::Outline;
use synod_core::wire::bounded;
use synod_core::{Index, NodeId, Wire, wire_struct};

use crate::disk::{Disk, DiskFile};
use crate::segment::Identity;

pub(crate) const NAME: &str = "outline";
const MAGIC: &[u8; 8] = b"SYNODOL1";
const HEADER_BYTES: usize = 16;

/// The end of a log's durable part.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct End {
    /// The sequence number of the next record.
    pub(crate) sequence: u64,
    /// The number of the last segment.
    pub(crate) segment: u64,
    /// The end of the data in that segment.
    pub(crate) offset: u64,
}

/// The content of the file.
#[derive(Debug, Default)]
pub(crate) struct Note {
    pub(crate) cluster: u64,
    pub(crate) node: NodeId,
    pub(crate) end: End,
    /// Set by a planned stop: nothing after `end` was acknowledged.
    pub(crate) is_closed: bool,
    /// The snapshot that the log is based on.
    pub(crate) snapshot: Index,
    pub(crate) outline: Outline,
}

wire_struct!(End { sequence in bounded, segment in bounded, offset });
wire_struct!(Note { cluster, node, end, is_closed, snapshot, outline });

impl Note {
    /// The note on a disk, if it is valid and of this member.
    pub(crate) fn read(disk: &dyn Disk, identity: Identity) -> Option<Note> {
        let file = disk.open(NAME).ok()?;
        let mut header = [0; HEADER_BYTES];
        file.read_at(0, &mut header).ok()?;
        let (sum, length) = header.strip_prefix(MAGIC)?.split_first_chunk()?;
        let length = u64::from(u32::from_le_bytes(length.try_into().ok()?));
        // A damaged length must not allocate more than the file holds.
        let mut body = vec![0; length.min(file.length().ok()?) as usize];
        file.read_at(HEADER_BYTES as u64, &mut body).ok()?;
        if crc32c::crc32c(&body) != u32::from_le_bytes(*sum) {
            return None;
        }
        let note = Note::decode_all(Bytes::from(body)).ok()?;
        let is_own = note.cluster == identity.cluster && note.node == identity.node;
        is_own.then_some(note)
    }

    /// Overwrites the file, without a sync. Afterwards `buffer` holds the bytes that were written.
    pub(crate) fn write(&self, file: &dyn DiskFile, buffer: &mut BytesMut) -> io::Result<()> {
        buffer.clear();
        buffer.resize(HEADER_BYTES, 0);
        self.encode(buffer);
        let (header, body) = buffer.split_at_mut(HEADER_BYTES);
        header[..8].copy_from_slice(MAGIC);
        header[8..12].copy_from_slice(&crc32c::crc32c(body).to_le_bytes());
        header[12..].copy_from_slice(&(body.len() as u32).to_le_bytes());
        file.write_at(0, buffer)
    }
}
