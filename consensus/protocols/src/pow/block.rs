//! A block: a header and a body, which the header's merkle root covers (sections 2, 5 and 7).
//!
//! The body is a *coinbase* followed by a batch of the store's commands. The coinbase is the one
//! entry that the miner creates itself: the miner's ID, the block's height (so that all blocks of a
//! chain differ), and an extra nonce. There is no reward. The leaves of the merkle tree are double
//! hashes of the encoded entries. As in Bitcoin, hashes are joined in pairs, and an odd last hash
//! with itself. So repeating the last entries can leave the root unchanged (CVE-2012-2459), which
//! is one reason to reject a block that holds a command twice.

use std::collections::BTreeSet;
use std::fmt;

use bytes::BytesMut;
use synod_core::wire::{Reader, put_u64};
use synod_core::{Batch, CommandId, NodeId, Wire, WireError, batch_bytes};

use super::header::{Hash, Header, double_sha};

/// A block of the chain.
#[derive(Clone, PartialEq, Eq)]
pub struct Block {
    /// The 80 bytes with the proof of work.
    pub header: Header,
    /// The number of blocks before it; 0 for the genesis block.
    pub height: u64,
    /// The claimed miner: for operators, never checked.
    pub miner: NodeId,
    /// A random extra nonce. It changes the merkle root, so each candidate block has a fresh range
    /// of hashes to search.
    pub extra: u64,
    /// The commands.
    pub batch: Batch,
}

/// The highest valid height, so that calculations with heights cannot overflow.
pub(super) const HEIGHT_MAX: u64 = 1 << 60;

impl Block {
    /// The expected merkle root of the header.
    #[must_use]
    pub fn merkle_root(&self) -> Hash {
        let mut bytes = BytesMut::new();
        self.encode_coinbase(&mut bytes);
        let mut level = Vec::with_capacity(self.batch.len() + 1);
        level.push(double_sha(&bytes));
        for command in self.batch.iter() {
            bytes.clear();
            command.encode(&mut bytes);
            level.push(double_sha(&bytes));
        }
        root_of(level)
    }

    fn encode_coinbase(&self, out: &mut BytesMut) {
        put_u64(out, self.height);
        self.miner.encode(out);
        put_u64(out, self.extra);
    }

    /// The block's approximate size in bytes, in memory and on the wire.
    #[must_use]
    pub fn bytes(&self) -> usize {
        batch_bytes(&self.batch) + OVERHEAD_BYTES
    }

    /// The first command that repeats an earlier command of this block, if any.
    pub(super) fn repeated(&self) -> Option<CommandId> {
        let mut seen = BTreeSet::new();
        self.batch.iter().map(|command| command.id).find(|id| !seen.insert(*id))
    }
}

/// The approximate size of a header and a coinbase, in bytes.
const OVERHEAD_BYTES: usize = 112;

/// Computes the merkle root of these leaves, of which there must be at least one.
#[must_use]
pub fn root_of(mut level: Vec<Hash>) -> Hash {
    assert!(!level.is_empty(), "a merkle tree has a leaf");
    while level.len() > 1 {
        level = level
            .chunks(2)
            .map(|pair| {
                let mut both = [0; 64];
                both[..32].copy_from_slice(&pair[0].0);
                // An odd last hash is paired with itself.
                both[32..].copy_from_slice(&pair[pair.len() - 1].0);
                double_sha(&both)
            })
            .collect();
    }
    level[0]
}

impl Wire for Block {
    fn encode(&self, out: &mut BytesMut) {
        self.header.encode(out);
        self.encode_coinbase(out);
        self.batch.encode(out);
    }

    fn decode(from: &mut Reader) -> Result<Self, WireError> {
        let header = Header::decode(from)?;
        let height = from.u64("block height")?;
        if height == 0 || height > HEIGHT_MAX {
            let allowed = "from 1 to 2^60: nobody sends the genesis block";
            return Err(WireError::Invalid { what: "block height", value: height, allowed });
        }
        let miner = NodeId(from.u64("miner")?);
        Ok(Block {
            header,
            height,
            miner,
            extra: from.u64("extra nonce")?,
            batch: Batch::decode(from)?,
        })
    }
}

impl fmt::Debug for Block {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Header { previous, time, bits, .. } = &self.header;
        write!(
            f,
            "{}:{:?} after {previous:?} by {:?}",
            self.height,
            self.header.hash(),
            self.miner
        )?;
        write!(f, " t={time} bits={bits:08x} {:?}", self.batch)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use synod_core::{Command, CommandId};

    fn block(commands: u64) -> Block {
        let command = |number| {
            let id = CommandId { origin: NodeId(1), number };
            Command { id, payload: Bytes::from(format!("put {number}")) }
        };
        let header = Header {
            version: 1,
            previous: Hash([1; 32]),
            merkle: Hash([0; 32]),
            time: 1,
            bits: 2,
            nonce: 3,
        };
        let mut block = Block {
            header,
            height: 7,
            miner: NodeId(2),
            extra: 9,
            batch: (1..=commands).map(command).collect(),
        };
        block.header.merkle = block.merkle_root();
        block
    }

    /// The merkle root of Bitcoin's block 100,000, from its four transactions, shows that leaves
    /// are joined as in Bitcoin.
    #[test]
    fn the_root_is_bitcoins() {
        let hash = |text: &str| {
            let mut bytes = [0; 32];
            for (place, byte) in bytes.iter_mut().rev().enumerate() {
                *byte = u8::from_str_radix(&text[place * 2..place * 2 + 2], 16).expect("hex");
            }
            Hash(bytes)
        };
        let leaves = [
            "8c14f0db3df150123e6f3dbbf30f8b955a8249b62ac1d1ff16284aefa3d06d87",
            "fff2525b8931402dd09222c50775608f75787bd2b87e56995a7bdd30f79702c4",
            "6359f0868171b1d194cbee1af2f16ea598ae8fad666d9b012c8ed2b79a236ec4",
            "e9a66845e05d5abc0ad04ec80f774a7e585c6e8db975962d069a522137b80c1d",
        ];
        let root = root_of(leaves.iter().map(|it| hash(it)).collect());
        assert_eq!(
            root.to_string(),
            "f3e94742aca4b5ef85488dc37c06c3282295ffec960994b2c0d5ac2a25a95766"
        );
    }

    /// Any change of a block changes its root; a list with its end doubled has the same root and is
    /// detected.
    #[test]
    fn the_root_stands_for_everything() {
        let plain = block(3);
        for change in [
            |it: &mut Block| it.height += 1,
            |it: &mut Block| it.miner = NodeId(3),
            |it: &mut Block| it.extra += 1,
            |it: &mut Block| it.batch = it.batch.iter().rev().cloned().collect(),
            |it: &mut Block| it.batch = it.batch.iter().skip(1).cloned().collect(),
        ] {
            let mut other = plain.clone();
            change(&mut other);
            assert_ne!(other.merkle_root(), plain.header.merkle);
        }
        let two = block(2);
        let doubled = Block {
            batch: two.batch.iter().chain([&two.batch[1]]).cloned().collect(),
            ..two.clone()
        };
        assert_eq!(doubled.merkle_root(), two.merkle_root(), "CVE-2012-2459");
        assert_eq!(doubled.repeated(), Some(two.batch[1].id));
        assert_eq!(two.repeated(), None);
    }

    /// Blocks come back from their encoding as they were.
    #[test]
    fn blocks_round_trip() {
        for commands in 0..4 {
            let it = block(commands);
            assert_eq!(Block::decode_all(it.to_bytes()), Ok(it));
        }
    }
}
