//! Recovery: restart from log records.
//!
//! Records are blocks of all branches in the order of their arrival, so parents come before
//! children; after a checkpoint the root comes first. The blocks determine the best chain, and
//! commands that only other branches have return to the pool. Nothing else is recorded: commands in
//! no block are lost, and their origins, if they still run, announce them again.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use synod_core::{Lsn, NodeId, Output, Rng};

use super::gossip::Peer;
use super::header::Hash;
use super::message::Record;
use super::mining::Miner;
use super::pool::Pool;
use super::tree::Tree;
use super::{Counts, Options, Pow};
use crate::opening::Start;

/// The log contains a chain with other rules than these options.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the log holds a chain with other rules: its genesis block is {found}, but these options give {made}"
)]
pub struct WrongChain {
    /// The genesis block of the chain in the log.
    pub found: Hash,
    /// The genesis block for these options.
    pub made: Hash,
}

/// Checks that the log's chain matches these options.
///
/// # Errors
/// `WrongChain` if the log's chain has another genesis block.
pub fn check_chain_of(options: &Options, records: &[Record]) -> Result<(), WrongChain> {
    let made = options.genesis().hash();
    for record in records {
        let found = match record {
            Record::Root(root) => root.genesis,
            Record::Block(block) if block.height == 1 => block.header.previous,
            Record::Block(_) => continue,
        };
        if found != made {
            return Err(WrongChain { found, made });
        }
    }
    Ok(())
}

impl Pow {
    /// Opens a replica from what its disk holds. Blocks were checked before they were recorded.
    pub(super) fn recover(start: Start<Self>, _: &mut Output<Self>) -> Pow {
        let Start { config, now, .. } = start;
        let options = config.options.clone();
        if let Err(wrong) = check_chain_of(&options, &start.records) {
            panic!("{wrong}");
        }
        let mut tree = Tree::from_genesis(&options);
        for record in start.records {
            match record {
                Record::Root(root) => {
                    tree = Tree::new(*root);
                }
                Record::Block(block) => {
                    let parent = block.header.previous;
                    if tree.knows(parent) && !tree.knows(block.header.hash()) {
                        let settled = tree.root.height;
                        tree.insert(block, Lsn::ZERO, settled, &options);
                    }
                }
            }
        }
        let root = tree.root.height;
        if let Some(snapshot) = &start.snapshot {
            assert_eq!(
                snapshot.at.0, root,
                "the log's checkpoint and its snapshot stand behind one block"
            );
        }
        let peers: BTreeMap<NodeId, Peer> = config
            .members
            .all()
            .filter(|id| *id != config.id)
            .take(super::gossip::PEERS_MAX)
            .map(|id| (id, Peer::default()))
            .collect();
        let mut rng = Rng::new(config.seed);
        let mut pow = Pow {
            id: config.id,
            options,
            tree,
            pool: Pool::default(),
            miner: Miner::new(rng.fork()),
            peers,
            tip_sent_to: BTreeSet::new(),
            // `now` may be zero, and the replica layer uses a deadline of zero to signal pending
            // work.
            gossip_at: now + std::time::Duration::from_millis(1),
            orphans: VecDeque::new(),
            durable: Lsn::ZERO,
            durable_to: root,
            delivered: VecDeque::new(),
            delivered_from: root,
            diverged: false,
            floor: root,
            refused_fork: None,
            switches: 0,
            counts: Counts::default(),
            now,
        };
        let blocks = pow.tree.blocks();
        pow.counts.blocks.recovered = blocks.len() as u64;
        // The pool is not recorded, but a losing branch may hold acknowledged commands.
        for block in &blocks {
            let is_on_best_chain = pow.tree.active_at(block.height) == Some(block.header.hash());
            if !is_on_best_chain {
                pow.return_to_pool(block);
            }
        }
        pow.restart_mining(now);
        pow
    }
}
