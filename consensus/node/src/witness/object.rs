//! The content of a witness's object.

use bytes::{BufMut as _, Bytes, BytesMut};
use synod_core::wire::{Reader, bounded};
use synod_core::{NodeId, Wire as _, wire_enum, wire_struct};

use crate::runs::PeerRecord;

/// The first bytes of an object, with the version of its format.
const MAGIC: &[u8] = b"synod witness 1\n";

/// The object. It holds none of the cluster's data.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct WitnessObject {
    pub(super) id: u64,
    /// Grows with every write. A version is often a hash of the content, so a content that came
    /// back would let an old, delayed swap succeed.
    pub(super) counter: u64,
    pub(super) claimants: Claimants,
    /// The last known run of each member. A data directory that lacks its run is an older copy.
    pub(super) runs: Vec<(NodeId, PeerRecord)>,
}

/// Who may claim the grant.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Claimants {
    Both,
    Alone(NodeId),
    /// One member has continued without the other permanently.
    Nobody,
}

wire_struct!(WitnessObject { id, counter in bounded, claimants, runs });
wire_enum!(Claimants { 0 Both, 1 Alone(holder), 2 Nobody });

impl WitnessObject {
    /// Encodes the object, followed by a checksum.
    pub(super) fn seal(&self) -> Bytes {
        let mut out = BytesMut::from(MAGIC);
        self.encode(&mut out);
        let checksum = crc32c::crc32c(&out);
        out.put_u32_le(checksum);
        out.freeze()
    }

    /// Decodes an object. Returns `None` if the bytes are damaged, or of another format.
    pub(super) fn open(bytes: &Bytes) -> Option<WitnessObject> {
        let (content, checksum) = bytes.split_last_chunk()?;
        if crc32c::crc32c(content) != u32::from_le_bytes(*checksum) {
            return None;
        }
        let mut reader = Reader::new(bytes.slice_ref(content.strip_prefix(MAGIC)?));
        let object = WitnessObject::decode(&mut reader).ok()?;
        reader.finish().ok()?;
        Some(object)
    }

    pub(super) fn run_of(&self, member: NodeId) -> Option<&PeerRecord> {
        self.runs.iter().find(|(id, _)| *id == member).map(|(_, record)| record)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The format is pinned, and no damaged or shortened object is accepted.
    #[test]
    fn only_an_intact_object_is_read() {
        let claimants = Claimants::Alone(NodeId(2));
        let object = WitnessObject { id: 7, counter: 3, claimants, runs: Vec::new() };
        let bytes = object.seal();
        assert!(bytes.starts_with(b"synod witness 1\n\x07\x03\x01\x02\x00"), "{bytes:?}");
        assert_eq!(WitnessObject::open(&bytes), Some(object));
        for at in 0..bytes.len() {
            let mut damaged = bytes.to_vec();
            damaged[at] ^= 1;
            assert_eq!(WitnessObject::open(&damaged.into()), None);
            assert_eq!(WitnessObject::open(&bytes.slice(..at)), None);
        }
    }
}
