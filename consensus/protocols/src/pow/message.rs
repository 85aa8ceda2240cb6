//! The messages (section 5) and log records of proof of work, and their encoding.
//!
//! No sender is trusted: a block proves its own work, a tip is only a reason to ask, and commands
//! are only offered. A snapshot's root is trusted as far as its headers prove it (see `gossip`).

use std::fmt;
use std::sync::Arc;

use synod_core::wire::{self, BytesMut, Reader, put_u64};
use synod_core::{Batch, NodeId, Wire, WireError, wire_enum};

use super::block::{Block, HEIGHT_MAX};
use super::header::{Hash, Header};
use super::seen::{HighestNumbers, MinedCommands, ORIGINS_MAX};
use super::work::U256;

/// The messages of proof of work.
#[derive(Clone)]
pub enum Message {
    /// A whole block.
    Block(Arc<Block>),
    /// The sender's best block.
    Tip {
        /// Its hash.
        hash: Hash,
        /// Its height.
        height: u64,
        /// The work of its whole chain.
        work: U256,
    },
    /// Requests the blocks of the receiver's best chain, after the first block of `known` that is
    /// on that chain.
    Want {
        /// Blocks of the sender's best chain, newest first, with growing distances; the last is the
        /// root of its tree. The last block that the two replicas are known to share may come
        /// before them.
        known: Vec<Hash>,
        /// The height of the root of the sender's tree.
        root_height: u64,
    },
    /// The reply to a Want if the root of the receiver's tree is not on the sender's best chain. No
    /// blocks can then bring the two together.
    Apart {
        /// The receiver's root.
        root: Hash,
        /// The work of the sender's best chain.
        work: U256,
    },
    /// Commands of clients, for any miner.
    Commands(Batch),
    /// Sent with a snapshot: its block.
    Root(Box<Root>),
}

/// A log record.
#[derive(Clone)]
pub enum Record {
    /// An accepted block, on any branch.
    Block(Arc<Block>),
    /// The snapshot's block; everything before it is dropped.
    Root(Box<Root>),
}

/// A snapshot's block, with everything that a replica must know of the chain up to it.
#[derive(Clone, PartialEq, Eq)]
pub struct Root {
    /// The chain's first block.
    pub genesis: Hash,
    /// The height of the snapshot's block.
    pub height: u64,
    /// The work of the chain up to it.
    pub work: U256,
    /// The last headers up to and including the snapshot's block, oldest first. They are needed to
    /// check the times and targets of later blocks.
    pub headers: Vec<Header>,
    /// The highest command number of each origin on the chain.
    pub highest: Arc<HighestNumbers>,
    /// The commands that may not be mined again.
    pub seen: MinedCommands,
}

impl Root {
    /// The header of the snapshot's block.
    #[must_use]
    pub fn header(&self) -> &Header {
        self.headers.last().expect("a root has its own header")
    }

    /// The hash of the snapshot's block.
    #[must_use]
    pub fn hash(&self) -> Hash {
        self.header().hash()
    }
}

/// The largest number of hashes in a Want. Their distances double, so this is enough for any
/// height.
pub(super) const KNOWN_MAX: usize = 129;

/// The largest number of headers in a root: the longest allowed period between two difficulty
/// adjustments.
pub(super) const HEADERS_MAX: u64 = 1 << 16;

fn height(from: &mut Reader) -> Result<u64, WireError> {
    let value = from.u64("height")?;
    if value > HEIGHT_MAX {
        return Err(WireError::Invalid { what: "height", value, allowed: "at most 2^60" });
    }
    Ok(value)
}

fn known_blocks(from: &mut Reader) -> Result<Vec<Hash>, WireError> {
    wire::list(from, "known blocks", KNOWN_MAX as u64)
}

wire_enum!(Message {
    0 Block(block),
    1 Tip { hash, height in height, work },
    2 Want { known in known_blocks, root_height in height },
    3 Commands(batch),
    4 Root(root),
    5 Apart { root, work },
});

wire_enum!(Record { 0 Block(block), 1 Root(root) });

impl Wire for Root {
    fn encode(&self, out: &mut BytesMut) {
        self.genesis.encode(out);
        put_u64(out, self.height);
        self.work.encode(out);
        self.headers.encode(out);
        put_u64(out, self.highest.len() as u64);
        for (origin, number) in self.highest.iter() {
            origin.encode(out);
            put_u64(out, *number);
        }
        self.seen.encode(out);
    }

    fn decode(from: &mut Reader) -> Result<Self, WireError> {
        let genesis = Hash::decode(from)?;
        let height = height(from)?;
        let work = U256::decode(from)?;
        let count = from.count("headers", HEADERS_MAX)?;
        if count == 0 || count as u64 > height.saturating_add(1) {
            let allowed = "at least one, and no more than the chain has";
            return Err(WireError::Invalid { what: "headers", value: count as u64, allowed });
        }
        let headers: Vec<Header> =
            (0..count).map(|_| Header::decode(from)).collect::<Result<_, _>>()?;
        let mut highest = HighestNumbers::new();
        for _ in 0..from.count("origins", ORIGINS_MAX as u64)? {
            highest.insert(NodeId(from.u64("origin")?), from.u64("highest number")?);
        }
        Ok(Root {
            genesis,
            height,
            work,
            headers,
            highest: Arc::new(highest),
            seen: MinedCommands::decode(from)?,
        })
    }
}

impl fmt::Debug for Message {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Message::Block(block) => write!(f, "Block {block:?}"),
            Message::Tip { hash, height, work } => write!(f, "Tip {height}:{hash:?} work {work:?}"),
            Message::Want { known, root_height } => {
                write!(f, "Want after {known:?}, root {root_height}")
            }
            Message::Apart { root, work } => write!(f, "Apart from {root:?} with work {work:?}"),
            Message::Commands(batch) => write!(f, "Commands {batch:?}"),
            Message::Root(root) => write!(f, "Root {root:?}"),
        }
    }
}

impl fmt::Debug for Record {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Record::Block(block) => write!(f, "Block {block:?}"),
            Record::Root(root) => write!(f, "Root {root:?}"),
        }
    }
}

impl fmt::Debug for Root {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{}:{:?} work {:?}, {} headers",
            self.height,
            self.hash(),
            self.work,
            self.headers.len()
        )
    }
}
