//! Read access for traces and operators, and checks of the invariants for tests and simulations.

use synod_core::{Index, Members, Peer};

use super::block::Block;
use super::header::Hash;
use super::rules::check_chain;
use super::work::U256;
use super::{Options, Pow};

/// Counters since this replica was opened.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Blocks, by where they came from.
    pub blocks: Blocks,
    /// Changes to another branch.
    pub reorganisations: Reorganisations,
    /// The snapshots of peers that were installed.
    pub installed: u64,
    /// The installed snapshots that were too far ahead to verify that they contain the blocks
    /// settled here.
    pub unseen: u64,
    /// The smallest number of confirmations with which a block was delivered.
    pub fewest_confirmations: Option<u64>,
    /// The smallest depth below the best block at which a snapshot was taken.
    pub least_settled: Option<u64>,
}

/// Counters of blocks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Blocks {
    /// The blocks that this replica has mined.
    pub mined: u64,
    /// The blocks that were found on disk at the start.
    pub recovered: u64,
    /// The invalid blocks that peers have sent.
    pub rejected: u64,
}

/// Counters of changes to another branch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Reorganisations {
    /// The reorganisations that took place.
    pub done: u64,
    /// The largest number of blocks that left the best chain at once.
    pub deepest: u64,
    /// The reorganisations that rolled back delivered blocks.
    pub rewinds: u64,
    /// The delivered blocks that were rolled back.
    pub taken_back: u64,
    /// The reorganisations that were refused, because they would undo settled blocks.
    pub refused: u64,
}

impl Pow {
    /// The counters.
    #[must_use]
    pub fn counts(&self) -> Counts {
        self.counts
    }

    /// The number of changes of the best block.
    #[must_use]
    pub fn switches(&self) -> u64 {
        self.switches
    }

    /// The best block: height, hash, and the work of its chain.
    #[must_use]
    pub fn tip(&self) -> (u64, Hash, U256) {
        (self.tree.tip_height(), self.tree.tip(), self.tree.tip_work())
    }

    /// The hash of the best chain's block at a height, if that is kept.
    #[must_use]
    pub fn block_at(&self, height: u64) -> Option<Hash> {
        self.tree.active_at(height)
    }

    /// The blocks of the best chain from a height downward, as far as they are kept.
    pub fn blocks_down_from(&self, height: u64) -> impl Iterator<Item = &Block> {
        (1..=height.min(self.tree.tip_height()))
            .rev()
            .map_while(|height| Some(&**self.tree.body_at(height)?))
    }

    /// Whether an acknowledged command may be lost permanently. That is so if this replica has
    /// refused a reorganisation, or has installed a snapshot that it could not compare with its
    /// settled blocks. It is also so after a restart if there is a snapshot, which may have dropped
    /// losing branches.
    #[must_use]
    pub fn admits_loss(&self) -> bool {
        let forgot = self.counts.blocks.recovered > 0 && self.tree.root.height > 0;
        self.counts.reorganisations.refused > 0 || self.counts.unseen > 0 || forgot
    }

    /// The height below which no reorganisation is accepted.
    #[must_use]
    pub fn floor(&self) -> u64 {
        self.floor
    }

    /// The height of the tree's root.
    #[must_use]
    pub fn root(&self) -> u64 {
        self.tree.root.height
    }

    /// The number of commands that wait to be mined.
    #[must_use]
    pub fn waiting(&self) -> usize {
        self.pool.len()
    }

    /// The options.
    #[must_use]
    pub fn options(&self) -> &Options {
        &self.options
    }

    /// Checks the invariants of a replica by computing them again: the best chain is valid, header
    /// by header; it has the most work, unless another forks below what is settled; the delivered
    /// blocks are its beginning, and have their confirmations.
    ///
    /// # Errors
    /// The broken invariant.
    pub fn examine(&self) -> Result<(), String> {
        self.examine_best_chain()?;
        self.examine_deliveries()
    }

    /// Checks that the best chain is valid, and that no chain which could replace it has more work.
    fn examine_best_chain(&self) -> Result<(), String> {
        let headers = self.tree.headers();
        let lowest = self.tree.tip_height() + 1 - headers.len() as u64;
        check_chain(&headers, lowest, &self.options)?;
        let latest = super::rules::unix(self.now, &self.options)
            .saturating_add(self.options.future_max.as_secs());
        if let Some(late) = headers.iter().find(|header| u64::from(header.time) > latest) {
            return Err(format!(
                "block {} of the best chain is from the far future: {} is after {latest}",
                late.hash(),
                late.time
            ));
        }
        let best = self.tree.tip_work();
        for (hash, work) in self.tree.tips() {
            if work > best && self.tree.fork(hash) >= self.floor {
                return Err(format!(
                    "the best chain has work {best:?}, but block {hash} has {work:?}"
                ));
            }
        }
        Ok(())
    }

    /// Checks that blocks were delivered and settled only when that was allowed.
    fn examine_deliveries(&self) -> Result<(), String> {
        let mut height = self.delivered_from;
        for hash in &self.delivered {
            height += 1;
            let left = self.tree.active_at(height) != Some(*hash);
            if left && !self.diverged {
                return Err(format!("delivered block {height} is not on the best chain"));
            }
        }
        if let Some(fewest) = self.counts.fewest_confirmations
            && fewest < self.options.confirmations
        {
            return Err(format!("a block was delivered with {fewest} confirmations"));
        }
        if let Some(depth) = self.counts.least_settled
            && depth < self.options.settled_after
        {
            return Err(format!(
                "a snapshot was begun of what lies {depth} blocks deep, which is not settled"
            ));
        }
        // The last deliveries may be about to be rolled back.
        if self.diverged {
            return Ok(());
        }
        if let Some(node) = self.delivered.back().and_then(|hash| self.tree.node(*hash))
            && node.lsn > self.durable
        {
            return Err(format!("block {height} was delivered before it was durable"));
        }
        for hash in self.delivered.iter().rev().take(4) {
            let Some(node) = self.tree.node(*hash) else { continue };
            if node.block.merkle_root() != node.block.header.merkle {
                return Err(format!("the merkle root of block {hash} does not stand for its body"));
            }
        }
        Ok(())
    }

    /// The known replicas, which the status shows in place of a configuration.
    pub(super) fn members(&self) -> Members {
        Members::of(self.peers.keys().copied().chain([self.id]))
    }

    pub(super) fn peer_list(&self) -> Vec<Peer> {
        let peers = self.peers.iter().map(|(id, peer)| Peer {
            id: *id,
            matched: Index(peer.height),
            silent: None,
            snapshotting: false,
        });
        peers.collect()
    }
}
