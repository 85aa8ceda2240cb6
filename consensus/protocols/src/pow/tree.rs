//! The block tree, and the choice of the best chain (sections 3 and 5).
//!
//! "Nodes always consider the longest chain to be the correct one": the paper measures length in
//! blocks, but means work, "the greatest proof-of-work effort invested in it" (section 4), and
//! where difficulties differ only work is safe to compare. Of two branches with equal work the
//! first one stays.
//!
//! The tree begins at its root, the block of the newest snapshot. Of earlier blocks it keeps the
//! last headers and the set of mined commands, and some bodies for lagging replicas. There are no
//! branches below the root.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use synod_core::{CommandId, Lsn, mutant};

use super::block::Block;
use super::header::{Hash, Header};
use super::message::{KNOWN_MAX, Root};
use super::mutants::wrapped_target;
use super::seen::{self, HighestNumbers};
use super::work::{U256, bits_of, retarget, target_of, work_of};
use super::{Mutant, Options};

/// A block of the tree, above its root.
pub(super) struct TreeBlock {
    pub(super) block: Arc<Block>,
    /// The work of its whole chain.
    pub(super) work: U256,
    /// The highest command number of each origin on the block's chain.
    highest: Arc<HighestNumbers>,
    /// The order of arrival.
    order: u64,
    /// The block's log record; zero if the block was recovered, and so is durable.
    pub(super) lsn: Lsn,
}

/// All known valid blocks that descend from the root, and the best chain among them.
///
/// Invariants: every node's parent is a node or the root; `active` leads from the root to the tip
/// without gaps; no node's chain has more work than the tip's, unless it forks below what is
/// settled.
pub(super) struct Tree {
    pub(super) root: Root,
    root_hash: Hash,
    nodes: BTreeMap<Hash, TreeBlock>,
    /// The best chain, beginning with the root.
    active: VecDeque<Hash>,
    /// The blocks that contain a command, on any branch.
    holders: BTreeMap<CommandId, Vec<Hash>>,
    next_order: u64,
    bytes: usize,
    /// Blocks of the chain up to the root, for lagging replicas; the last is the root's own.
    past: VecDeque<Arc<Block>>,
    past_bytes: usize,
}

/// The effect of a new block.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum InsertOutcome {
    /// It is on a side branch.
    Side,
    /// It is the new end of the best chain. Blocks that left the chain, and blocks that joined it,
    /// each from the lowest on.
    Best { left: Vec<Hash>, joined: Vec<Hash> },
    /// Its chain has the most work, but forks from the best one below what is settled, at this
    /// height.
    TooDeep { fork: u64 },
}

/// Iterates over a chain's headers backwards: first through the tree, then through those of the
/// root.
struct Ancestors<'a> {
    tree: &'a Tree,
    next: Option<Hash>,
    /// The number of the root's headers that are left.
    left: usize,
}

impl<'a> Iterator for Ancestors<'a> {
    type Item = &'a Header;

    fn next(&mut self) -> Option<&'a Header> {
        if let Some(hash) = self.next {
            if let Some(node) = self.tree.nodes.get(&hash) {
                self.next = Some(node.block.header.previous);
                return Some(&node.block.header);
            }
            self.next = None;
            self.left = self.tree.root.headers.len();
        }
        self.left = self.left.checked_sub(1)?;
        self.tree.root.headers.get(self.left)
    }
}

/// The number of preceding blocks whose median time a new block must exceed, as in Bitcoin.
pub const MEDIAN_OF: usize = 11;

impl Tree {
    pub(super) fn new(root: Root) -> Tree {
        let root_hash = root.hash();
        Tree {
            root,
            root_hash,
            nodes: BTreeMap::new(),
            active: VecDeque::from([root_hash]),
            holders: BTreeMap::new(),
            next_order: 0,
            bytes: 0,
            past: VecDeque::new(),
            past_bytes: 0,
        }
    }

    /// A chain with only the genesis block.
    pub(super) fn from_genesis(options: &Options) -> Tree {
        let header = options.genesis();
        Tree::new(Root {
            genesis: header.hash(),
            height: 0,
            work: U256::ZERO,
            headers: vec![header],
            highest: Arc::default(),
            seen: seen::MinedCommands::default(),
        })
    }

    /// The last block of the best chain.
    pub(super) fn tip(&self) -> Hash {
        *self.active.back().expect("the best chain has its root")
    }

    pub(super) fn tip_height(&self) -> u64 {
        self.root.height + self.active.len() as u64 - 1
    }

    pub(super) fn tip_work(&self) -> U256 {
        self.work(self.tip()).expect("the tip is known")
    }

    /// The block of the best chain at a height.
    pub(super) fn active_at(&self, height: u64) -> Option<Hash> {
        let above_root = height.checked_sub(self.root.height)?;
        self.active.get(usize::try_from(above_root).ok()?).copied()
    }

    pub(super) fn node(&self, hash: Hash) -> Option<&TreeBlock> {
        self.nodes.get(&hash)
    }

    pub(super) fn knows(&self, hash: Hash) -> bool {
        hash == self.root_hash || self.nodes.contains_key(&hash)
    }

    pub(super) fn height(&self, hash: Hash) -> Option<u64> {
        if hash == self.root_hash {
            Some(self.root.height)
        } else {
            self.nodes.get(&hash).map(|node| node.block.height)
        }
    }

    /// The work of the whole chain that ends with this block.
    pub(super) fn work(&self, hash: Hash) -> Option<U256> {
        if hash == self.root_hash {
            Some(self.root.work)
        } else {
            self.nodes.get(&hash).map(|node| node.work)
        }
    }

    /// The highest command number of each origin, on the chain that ends with this block.
    pub(super) fn highest(&self, hash: Hash) -> &Arc<HighestNumbers> {
        self.nodes.get(&hash).map_or(&self.root.highest, |node| &node.highest)
    }

    /// The size in bytes of all blocks above the root.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Every block above the root, in the order of arrival: parents before children.
    pub(super) fn blocks(&self) -> Vec<Arc<Block>> {
        let mut nodes: Vec<&TreeBlock> = self.nodes.values().collect();
        nodes.sort_unstable_by_key(|node| node.order);
        nodes.into_iter().map(|node| node.block.clone()).collect()
    }

    /// The headers of this block and its ancestors, newest first.
    fn ancestors(&self, from: Hash) -> impl Iterator<Item = &Header> {
        Ancestors { tree: self, next: Some(from), left: 0 }
    }

    /// The median of the last eleven times up to `parent`: a new block must be later, so that
    /// single miners cannot hold time back.
    pub(super) fn median_time(&self, parent: Hash) -> u32 {
        let mut times: Vec<u32> =
            self.ancestors(parent).take(MEDIAN_OF).map(|header| header.time).collect();
        times.sort_unstable();
        times[times.len() / 2]
    }

    /// The bits that a block after `parent` must have. They are adjusted after each period, so that
    /// blocks keep their spacing when miners come and go (section 4).
    pub(super) fn next_bits(&self, parent: Hash, options: &Options) -> u32 {
        let height = self.height(parent).expect("the parent is known") + 1;
        let last = self.ancestors(parent).next().expect("the parent is known");
        if !height.is_multiple_of(options.retarget_blocks) {
            return last.bits;
        }
        // As in Bitcoin, the period is measured from its first block to its last, which is one
        // spacing too few. The genesis block's time is arbitrary, so the first period begins at
        // height 1, which is `height - 2` steps below the parent.
        let steps = (options.retarget_blocks - 1).min(height - 2) as usize;
        let first = self.ancestors(parent).nth(steps).expect("a root has a period's headers");
        let target = target_of(last.bits).expect("the bits of a chain's blocks are targets");
        bits_of(next_target(target, first.time, last.time, options))
    }

    /// Whether `old` is `young` or one of its ancestors.
    fn is_ancestor(&self, old: Hash, young: Hash) -> bool {
        let Some(height) = self.height(old) else { return false };
        let mut here = young;
        loop {
            let Some(at) = self.height(here).filter(|at| *at >= height) else { return false };
            // Once the walk is on the best chain, one lookup replaces the rest of it.
            if self.active_at(at) == Some(here) {
                return self.active_at(height) == Some(old);
            }
            if here == old {
                return true;
            }
            match self.nodes.get(&here) {
                Some(node) => here = node.block.header.previous,
                None => return false,
            }
        }
    }

    /// Whether a chain up to `tip` contains a command.
    pub(super) fn holds(&self, id: CommandId, tip: Hash) -> bool {
        if self.root.seen.contains(id) {
            return true;
        }
        // A block on another branch does not count.
        let Some(holders) = self.holders.get(&id) else { return false };
        holders.iter().any(|holder| self.is_ancestor(*holder, tip))
    }

    /// The height at which a block's chain forks from the best one.
    pub(super) fn fork(&self, hash: Hash) -> u64 {
        let mut here = hash;
        loop {
            let height = self.height(here).expect("a chain leads to the root");
            if self.active_at(height) == Some(here) {
                return height;
            }
            here = self.nodes[&here].block.header.previous;
        }
    }

    /// Adds a new block, which the caller has validated and whose parent is known. Its chain
    /// becomes the best if it has the most work, unless it forks below the height `settled`.
    pub(super) fn insert(
        &mut self,
        block: Arc<Block>,
        lsn: Lsn,
        settled: u64,
        options: &Options,
    ) -> InsertOutcome {
        let hash = block.header.hash();
        let parent = block.header.previous;
        debug_assert!(!self.knows(hash), "a block is taken in once");
        let before = self.work(parent).expect("the parent is known");
        let target = target_of(block.header.bits).unwrap_or(U256::MAX);
        let work = before.plus(work_of(target));
        let highest =
            seen::raised(self.highest(parent), block.batch.iter().map(|command| command.id));
        for command in block.batch.iter() {
            self.holders.entry(command.id).or_default().push(hash);
        }
        self.bytes += block.bytes();
        // Work counts, not height: a branch can lower its own difficulty with false times, and then
        // grow long cheaply.
        let is_better = work > self.tip_work();
        mutant!(options, HeightWins => let is_better = block.height > self.tip_height());
        let order = self.next_order;
        self.next_order += 1;
        self.nodes.insert(hash, TreeBlock { block, work, highest, order, lsn });
        if !is_better {
            return InsertOutcome::Side;
        }
        // The state machine cannot be rewound to a point before its snapshot.
        let fork = self.fork(hash);
        if fork < settled {
            return InsertOutcome::TooDeep { fork };
        }
        self.switch_to(hash, fork)
    }

    /// Makes `tip` the end of the best chain, whose blocks above the height `fork` are replaced.
    fn switch_to(&mut self, tip: Hash, fork: u64) -> InsertOutcome {
        let mut joined = Vec::new();
        let mut here = tip;
        while self.active_at(fork) != Some(here) {
            joined.push(here);
            here = self.nodes[&here].block.header.previous;
        }
        joined.reverse();
        let left = self.active.split_off((fork - self.root.height) as usize + 1).into();
        self.active.extend(&joined);
        InsertOutcome::Best { left, joined }
    }

    /// Blocks of the best chain, newest first with growing distances, down to the root: with these
    /// another replica finds the fork between its chain and this one.
    pub(super) fn locator(&self) -> Vec<Hash> {
        let mut known = Vec::new();
        let mut place = self.active.len() - 1;
        let mut step = 1;
        // Leave room for the root, and for one block that the caller adds.
        while place > 0 && known.len() < KNOWN_MAX - 2 {
            known.push(self.active[place]);
            // Most forks are shallow, so the newest blocks are listed without gaps.
            if known.len() > 8 {
                step *= 2;
            }
            place = place.saturating_sub(step);
        }
        known.push(self.root_hash);
        known
    }

    /// The height of a block on the best chain, if all blocks after it are kept.
    fn height_on_best_chain(&self, hash: Hash) -> Option<u64> {
        if let Some(height) = self.height(hash)
            && self.active_at(height) == Some(hash)
        {
            return Some(height);
        }
        let child = self.past.iter().find(|block| block.header.previous == hash)?;
        Some(child.height - 1)
    }

    /// The blocks of the best chain after the first of `known` that is on it, until they reach this
    /// size; `None` if none of `known` is on it.
    pub(super) fn after(&self, known: &[Hash], bytes_max: usize) -> Option<Vec<Arc<Block>>> {
        let from = known.iter().find_map(|hash| self.height_on_best_chain(*hash))?;
        let past = self.past.iter().filter(|block| block.height > from).cloned();
        let above = (from.max(self.root.height) + 1..=self.tip_height())
            .filter_map(|height| Some(self.nodes.get(&self.active_at(height)?)?.block.clone()));
        let mut blocks = Vec::new();
        let mut bytes = 0;
        for block in past.chain(above) {
            if bytes >= bytes_max {
                break;
            }
            bytes += block.bytes();
            blocks.push(block);
        }
        Some(blocks)
    }

    /// The best chain's block at a height, if its body is kept.
    pub(super) fn body_at(&self, height: u64) -> Option<&Arc<Block>> {
        match self.root.height.checked_sub(height) {
            Some(depth) => self.past.iter().nth_back(usize::try_from(depth).ok()?),
            None => Some(&self.node(self.active_at(height)?)?.block),
        }
    }

    /// Makes the best chain's block of this height the root; branches from below are dropped.
    pub(super) fn reroot(&mut self, height: u64, options: &Options) {
        if height <= self.root.height {
            return;
        }
        let Some(hash) = self.active_at(height) else { return };
        // The root keeps what is needed to check later blocks: headers, and the IDs of commands.
        for _ in self.root.height..height {
            self.active.pop_front();
            let node = &self.nodes[&self.active[0]];
            self.root.headers.push(node.block.header);
            for command in node.block.batch.iter() {
                self.root.seen.insert(command.id);
            }
            self.past_bytes += node.block.bytes();
            self.past.push_back(node.block.clone());
        }
        let node = &self.nodes[&hash];
        self.root.height = height;
        self.root.work = node.work;
        self.root.highest = node.highest.clone();
        self.root.seen.forget(&self.root.highest);
        self.root_hash = hash;
        let keep = headers_kept(options);
        let extra = self.root.headers.len().saturating_sub(keep);
        self.root.headers.drain(..extra);
        while self.past_bytes > options.past_bytes_max
            && let Some(block) = self.past.pop_front()
        {
            self.past_bytes -= block.bytes();
        }
        self.prune();
    }

    /// Removes blocks that do not descend from the root.
    fn prune(&mut self) {
        let mut by_order: Vec<(u64, Hash)> =
            self.nodes.iter().map(|(hash, node)| (node.order, *hash)).collect();
        by_order.sort_unstable();
        for (_, hash) in by_order {
            let node = &self.nodes[&hash];
            // Parents come before children, so the parent's outcome is known.
            if node.block.height > self.root.height && self.knows(node.block.header.previous) {
                continue;
            }
            let node = self.nodes.remove(&hash).expect("it was just there");
            self.bytes -= node.block.bytes();
            for command in node.block.batch.iter() {
                if let Some(holders) = self.holders.get_mut(&command.id) {
                    holders.retain(|holder| *holder != hash);
                    if holders.is_empty() {
                        self.holders.remove(&command.id);
                    }
                }
            }
        }
    }

    /// The leaves of the tree, with the work of their chains, for checks of the invariants.
    pub(super) fn tips(&self) -> Vec<(Hash, U256)> {
        let mut tips: BTreeMap<Hash, U256> =
            self.nodes.iter().map(|(hash, node)| (*hash, node.work)).collect();
        for node in self.nodes.values() {
            tips.remove(&node.block.header.previous);
        }
        tips.into_iter().collect()
    }

    /// The known headers of the best chain, lowest first, for checks of the invariants.
    pub(super) fn headers(&self) -> Vec<Header> {
        let above = self.active.iter().skip(1).map(|hash| self.nodes[hash].block.header);
        self.root.headers.iter().copied().chain(above).collect()
    }
}

/// The target after a period whose blocks have times from `first` to `last`.
fn next_target(target: U256, first: u32, last: u32, options: &Options) -> U256 {
    // An easy target times a duration exceeds 256 bits, so the product must not wrap.
    mutant!(options, RetargetOverflow => return wrapped_target(target, first, last, options));
    retarget(target, first, last, options.timespan(), options.limit())
}

/// The number of headers kept up to a root: for median times, and for the next adjustment.
pub(super) fn headers_kept(options: &Options) -> usize {
    MEDIAN_OF.max(options.retarget_blocks as usize)
}
