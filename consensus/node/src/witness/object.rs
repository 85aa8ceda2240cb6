//! The content of a witness's object.

use std::collections::BTreeMap;

use bytes::{BufMut as _, Bytes, BytesMut};
use synod_core::wire::{Reader, bounded};
use synod_core::{NodeId, Wire as _, wire_enum, wire_struct};

use crate::runs::{PeerRecord, PromisedPosition, RunId};

/// The first bytes of an object, with the version of its format.
const MAGIC: &[u8] = b"synod witness 1\n";
/// The key under which each stamp is stored among the runs. No member has this ID.
const STAMP_KEY: NodeId = NodeId(u64::from_be_bytes(*b"written."));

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
    /// Each member's *stamp*: the counter of its last write. Two copies of the object may count to
    /// the same number, but each copy lacks the stamps of the member that uses the other copy.
    pub(super) stamps: BTreeMap<NodeId, u64>,
}

/// The object as it is stored.
struct StoredObject {
    id: u64,
    counter: u64,
    claimants: Claimants,
    runs: Vec<(NodeId, PeerRecord)>,
}

/// Who may claim the grant.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Claimants {
    Both,
    Alone(NodeId),
    /// One member has continued without the other permanently.
    Nobody,
}

wire_struct!(StoredObject { id, counter in bounded, claimants, runs });
wire_enum!(Claimants { 0 Both, 1 Alone(holder), 2 Nobody });

impl WitnessObject {
    /// An object without runs or stamps.
    pub(super) fn new(id: u64, counter: u64, claimants: Claimants) -> WitnessObject {
        WitnessObject { id, counter, claimants, runs: Vec::new(), stamps: BTreeMap::new() }
    }

    /// Encodes the object, followed by a checksum.
    pub(super) fn seal(&self) -> Bytes {
        let WitnessObject { id, counter, claimants, mut runs, stamps } = self.clone();
        for (member, stamp) in stamps {
            let run = RunId { number: stamp, process: member.0 };
            runs.push((
                STAMP_KEY,
                PeerRecord { directory: 0, run, promise: PromisedPosition::default() },
            ));
        }
        let mut out = BytesMut::from(MAGIC);
        StoredObject { id, counter, claimants, runs }.encode(&mut out);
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
        let stored = StoredObject::decode(&mut reader).ok()?;
        reader.finish().ok()?;
        let mut object = WitnessObject::new(stored.id, stored.counter, stored.claimants);
        for (key, record) in stored.runs {
            if key == STAMP_KEY {
                object.stamps.insert(NodeId(record.run.process), record.run.number);
            } else {
                object.runs.push((key, record));
            }
        }
        Some(object)
    }

    /// Zero if the member has not written, or its release has no stamps.
    pub(super) fn stamp_of(&self, member: NodeId) -> u64 {
        self.stamps.get(&member).copied().unwrap_or(0)
    }

    /// Whether this object can be `earlier`, or a successor of it.
    pub(super) fn includes(&self, earlier: &WitnessObject) -> bool {
        self.counter >= earlier.counter
            && earlier.stamps.iter().all(|(member, stamp)| self.stamp_of(*member) >= *stamp)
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
        let object = WitnessObject::new(7, 3, claimants);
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

    /// A stamp is stored as a run, so the format has no field for it.
    #[test]
    fn stamps_are_stored_as_runs() {
        let mut object = WitnessObject::new(7, 3, Claimants::Both);
        object.stamps.insert(NodeId(2), 3);
        let bytes = object.seal();
        let stored = StoredObject::decode_all(bytes.slice(MAGIC.len()..bytes.len() - 4)).unwrap();
        assert_eq!(stored.runs[0].0, NodeId(0x7772_6974_7465_6e2e));
        assert_eq!(stored.runs[0].1.run, RunId { number: 3, process: 2 });
        assert_eq!(WitnessObject::open(&bytes), Some(object));
    }
}
