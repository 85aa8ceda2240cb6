//! Gossip of blocks, tips and commands (section 5).
//!
//! "New transaction broadcasts do not necessarily need to reach all nodes", and "block broadcasts
//! are also tolerant of dropped messages. If a node does not receive a block, it will request it
//! when it receives the next block and realizes it missed one." So blocks are resent only on
//! request. A miner sends its new block to all. A replica that gets a new best block announces its
//! hash to the others. All regularly announce their best block; a replica with less work requests
//! the blocks after the last common one; if those are no longer kept, it gets a snapshot and the
//! block that it belongs to.
//!
//! There is no membership: every sender becomes a peer, if there is room. The history of a snapshot
//! cannot be verified except for its last headers, as with Bitcoin's `assumeutxo`; there is no
//! defence against a peer that lies about it.

use std::sync::Arc;

use synod_core::{Batch, Index, NodeId, Output, SnapshotRef, Time, mutant};

use super::block::Block;
use super::header::Hash;
use super::message::{Message, Root};
use super::rules::{self, Invalid, check_chain};
use super::tree::{InsertOutcome, Tree, headers_kept};
use super::work::U256;
use super::{Mutant, Pow, Record};

/// The largest number of peers to gossip with.
pub(super) const PEERS_MAX: usize = 64;

/// The number of blocks without a known parent that are kept; the oldest is dropped first.
const ORPHANS_MAX: usize = 64;

/// The size in bytes of this replica's unmined commands that one round of gossip announces again.
const RETOLD_BYTES_MAX: usize = 1 << 20;

/// The number of rejected blocks that are logged.
const NOTES_MAX: u64 = 100;

/// A replica to gossip with.
#[derive(Debug, Default)]
pub(super) struct Peer {
    /// The height of the best block that the peer has announced.
    pub(super) height: u64,
    /// The work that the peer claims for its best chain.
    work: U256,
    pub(super) heard_at: Option<Time>,
    /// When the peer was last asked for blocks; `None` if it may be asked again at once.
    asked_at: Option<Time>,
    /// The peer's last block that is known here: a long reply continues from there, even while its
    /// branch is not the best.
    last_shared: Option<Hash>,
    /// Whether the peer has sent a new block since it was asked.
    sent_news: bool,
}

impl Pow {
    /// Every sender becomes a peer, as long as there is room.
    pub(super) fn note_peer(&mut self, now: Time, from: NodeId) {
        let has_room = self.peers.len() < PEERS_MAX || self.peers.contains_key(&from);
        if has_room && from != self.id && from != NodeId(0) {
            self.peers.entry(from).or_default().heard_at = Some(now);
        }
    }

    // A block is a proof by itself, a tip is only a reason to ask, and offered commands are no
    // promise. The receiver loses nothing if this replica forgets them in a crash: so no gossip
    // waits for the disk.

    pub(super) fn send_block(&mut self, to: NodeId, block: Arc<Block>, out: &mut Output<Self>) {
        out.send_early(to, Message::Block(block));
    }

    fn send_tip(&mut self, to: NodeId, out: &mut Output<Self>) {
        let tip = Message::Tip {
            hash: self.tree.tip(),
            height: self.tree.tip_height(),
            work: self.tree.tip_work(),
        };
        out.send_early(to, tip);
    }

    /// Asks a peer for its best chain, after the last block that both have.
    fn request_blocks(&mut self, now: Time, from: NodeId, out: &mut Output<Self>) {
        mutant!(self, NeverAsks => return);
        let Some(peer) = self.peers.get_mut(&from) else { return };
        // The last reply may still be arriving. Without this wait, each of its blocks that arrives
        // out of order would cause another request.
        if peer.asked_at.is_some_and(|asked| now.since(asked) < self.options.gossip_every) {
            return;
        }
        peer.asked_at = Some(now);
        peer.sent_news = false;
        // A snapshot may have dropped that block since.
        let last_shared = peer.last_shared.filter(|hash| self.tree.knows(*hash));
        let known = last_shared.into_iter().chain(self.tree.locator()).collect();
        out.send_early(from, Message::Want { known, root_height: self.tree.root.height });
    }

    /// Announces this replica's best block to all peers, and its clients' unmined commands.
    pub(super) fn on_gossip_due(&mut self, now: Time, out: &mut Output<Self>) {
        self.gossip_at = now + self.options.gossip_every;
        let batch = self.pool.own_waiting(self.id, RETOLD_BYTES_MAX);
        let peers: Vec<NodeId> = self.peers.keys().copied().collect();
        for peer in peers {
            self.send_tip(peer, out);
            if !batch.is_empty() {
                out.send_early(peer, Message::Commands(batch.clone()));
            }
        }
    }

    /// Offers a batch of this replica's clients to all miners, since any of them may find the next
    /// block.
    pub(super) fn on_propose(&mut self, batch: Batch, out: &mut Output<Self>) {
        if batch.is_empty() {
            return;
        }
        let is_pooled = self.pool.propose(&batch, self.options.pool_bytes_max);
        if !is_pooled {
            // It was never sent, so it is certain that it will never be mined.
            out.refuse(batch, synod_core::Refusal::Busy);
            return;
        }
        for peer in self.peers.keys() {
            out.send_early(*peer, Message::Commands(batch.clone()));
        }
    }

    /// Pools the commands of another replica's clients.
    pub(super) fn on_commands(&mut self, batch: &Batch) {
        for command in batch.iter().filter(|command| command.id.origin != self.id) {
            self.pool.offer(command, &self.tree, self.options.pool_bytes_max);
        }
    }

    /// Compares a peer's best chain with this replica's, so that the one with less work catches up.
    pub(super) fn on_tip(
        &mut self,
        now: Time,
        from: NodeId,
        hash: Hash,
        height: u64,
        work: U256,
        out: &mut Output<Self>,
    ) {
        if let Some(peer) = self.peers.get_mut(&from) {
            peer.height = height;
            peer.work = work;
            if peer.sent_news {
                // The end of a useful reply: the next request may follow at once. After a useless
                // one there is a delay.
                peer.asked_at = None;
            }
            if self.tree.knows(hash) {
                peer.last_shared = Some(hash);
            }
        }
        if work > self.tree.tip_work() && !self.tree.knows(hash) {
            self.request_blocks(now, from, out);
        } else if work < self.tree.tip_work() && !self.tip_sent_to.contains(&from) {
            // Answer once between two rounds, so that a lagging peer need not wait for the next.
            self.tip_sent_to.insert(from);
            self.send_tip(from, out);
        }
    }

    /// Sends a peer the blocks that it lacks, or a snapshot if they are no longer kept. `known` and
    /// `root_height` are as in `Message::Want`.
    pub(super) fn on_want(
        &mut self,
        from: NodeId,
        known: &[Hash],
        root_height: u64,
        out: &mut Output<Self>,
    ) {
        let Some(blocks) = self.tree.after(known, self.options.answer_bytes_max) else {
            // None of its blocks is on this chain, as far as that is kept.
            if self.tree.root.height > root_height {
                out.send_snapshot(from, Message::Root(Box::new(self.tree.root.clone())));
            } else if let Some(root) = known.last().copied() {
                // The peer has settled a block that this chain lacks, so no blocks from here can
                // help.
                out.send_early(from, Message::Apart { root, work: self.tree.tip_work() });
            }
            return;
        };
        for block in blocks {
            self.send_block(from, block, out);
        }
        // Ends the reply: if it was not complete, the peer sees that there is more.
        self.send_tip(from, out);
    }

    /// Checks a peer's block, and adds it to the tree (section 5, step 5).
    pub(super) fn on_block(
        &mut self,
        now: Time,
        from: NodeId,
        block: Arc<Block>,
        out: &mut Output<Self>,
    ) {
        let hash = block.header.hash();
        if self.tree.knows(hash) {
            if let Some(peer) = self.peers.get_mut(&from) {
                peer.last_shared = Some(hash);
            }
            return;
        }
        if self.orphans.iter().any(|orphan| orphan.header.hash() == hash) {
            return;
        }
        // This comes first, so that even a place among the orphans costs some work.
        if let Err(why) = rules::check_alone(&block, &self.options) {
            self.reject(from, &block, why, out);
            return;
        }
        if !self.tree.knows(block.header.previous) {
            self.on_orphan(now, from, block, out);
            return;
        }
        let before = self.tree.tip();
        let mut next = Some(block);
        while let Some(block) = next {
            match rules::check_in_chain(&block, now, &self.tree, &self.options) {
                Ok(()) => self.add_block(now, block, out),
                Err(why) => self.reject(from, &block, why, out),
            }
            next = self.take_ready_orphan();
        }
        if self.tree.knows(hash)
            && let Some(peer) = self.peers.get_mut(&from)
        {
            peer.last_shared = Some(hash);
            peer.sent_news = true;
        }
        if self.tree.tip() != before {
            self.announce_tip(from, out);
        }
    }

    /// Removes and returns an orphan whose parent is in the tree by now.
    fn take_ready_orphan(&mut self) -> Option<Arc<Block>> {
        let place =
            self.orphans.iter().position(|orphan| self.tree.knows(orphan.header.previous))?;
        self.orphans.remove(place)
    }

    /// Announces a new best block, which came from `from`, to the other peers whose chains are
    /// shorter.
    fn announce_tip(&mut self, from: NodeId, out: &mut Output<Self>) {
        let height = self.tree.tip_height();
        let others: Vec<NodeId> = self
            .peers
            .iter()
            .filter(|(id, peer)| **id != from && peer.height < height)
            .map(|(id, _)| *id)
            .collect();
        for other in others {
            self.send_tip(other, out);
        }
    }

    /// Keeps a block whose parent is unknown, and requests the gap. Nobody resends a lost block
    /// unasked, and all its descendants would be orphans too.
    fn on_orphan(&mut self, now: Time, from: NodeId, block: Arc<Block>, out: &mut Output<Self>) {
        mutant!(self, NeverAsks => return);
        if block.height <= self.tree.root.height {
            return; // Older than everything known here: late, or of a chain that is never followed.
        }
        if self.orphans.len() >= ORPHANS_MAX {
            self.orphans.pop_front();
        }
        self.orphans.push_back(block);
        self.request_blocks(now, from, out);
    }

    /// Counts and logs an invalid block.
    fn reject(&mut self, from: NodeId, block: &Block, why: Invalid, out: &mut Output<Self>) {
        self.counts.blocks.rejected += 1;
        // Limits log messages that a liar can cause.
        if self.counts.blocks.rejected <= NOTES_MAX {
            let hash = block.header.hash();
            out.note(format!("block {}:{hash} from {from} is rejected: {why}", block.height));
        }
    }

    /// Adds a valid block to the tree, which may change the best chain.
    pub(super) fn add_block(&mut self, now: Time, block: Arc<Block>, out: &mut Output<Self>) {
        let hash = block.header.hash();
        // Side branches are recorded too: any of them may become the best chain.
        let lsn = out.record(Record::Block(block.clone()));
        match self.tree.insert(block, lsn, self.floor, &self.options) {
            InsertOutcome::Side => {}
            InsertOutcome::TooDeep { fork } => self.note_too_deep(fork, hash, out),
            InsertOutcome::Best { left, joined } => {
                self.switches += 1;
                if !left.is_empty() {
                    // A reorganisation. Above the fork the best chain now has other blocks, which
                    // may not be durable yet.
                    let fork = self.tree.tip_height() - joined.len() as u64;
                    self.durable_to = self.durable_to.min(fork);
                    self.counts.reorganisations.done += 1;
                    let deepest = &mut self.counts.reorganisations.deepest;
                    *deepest = (*deepest).max(left.len() as u64);
                    self.diverged = true;
                }
                self.update_pool(&left, &joined);
                // A block on top of the old tip would no longer extend the best chain.
                self.restart_mining(now);
            }
        }
        if self.tree.bytes() > self.options.tree_bytes_max {
            out.want_snapshot();
        }
    }

    /// Returns the commands of blocks that left the best chain to the pool, and removes those of
    /// blocks that joined it.
    fn update_pool(&mut self, left: &[Hash], joined: &[Hash]) {
        // The winning branch need not contain the commands of the losing one, although their
        // clients may have been answered.
        mutant!(self, ForgetsLosers => let left = &[]);
        for node in left.iter().filter_map(|hash| self.tree.node(*hash)) {
            for command in node.block.batch.iter() {
                self.pool.put(command.clone());
            }
        }
        // This comes second, because a command may be on both branches.
        for node in joined.iter().filter_map(|hash| self.tree.node(*hash)) {
            for command in node.block.batch.iter() {
                self.pool.remove(command.id);
            }
        }
    }

    /// Returns a block's commands to the pool, except those that the best chain has.
    pub(super) fn return_to_pool(&mut self, block: &Block) {
        mutant!(self, ForgetsLosers => return);
        for command in block.batch.iter() {
            self.pool.put_if_minable(command, &self.tree);
        }
    }

    /// Reports to the operator that a peer's chain forks below what is settled here.
    pub(super) fn on_apart(&mut self, root: Hash, work: U256, out: &mut Output<Self>) {
        let height = self.tree.root.height;
        // The message is outdated if it names another root. A fork is irrelevant if the peer's
        // chain has no more work, but a different genesis block is reported in any case.
        let is_ours = root == self.tree.active_at(height).unwrap_or_default();
        if is_ours && height == 0 && self.refused_fork.is_none() {
            // The root is the genesis block, which all chains with the same rules share.
            self.refused_fork = Some(0);
            self.counts.reorganisations.refused += 1;
            out.note(format!(
                "a peer's chain has a different genesis block ({root}): it was started with other rules, \
                 such as another block spacing; the two chains will never converge"
            ));
        } else if is_ours && work > self.tree.tip_work() {
            self.note_too_deep(height.saturating_sub(1), root, out);
        }
    }

    /// Logs a refused reorganisation, but not again for each further block of that branch.
    fn note_too_deep(&mut self, fork: u64, hash: Hash, out: &mut Output<Self>) {
        if self.refused_fork == Some(fork) {
            return;
        }
        self.refused_fork = Some(fork);
        self.counts.reorganisations.refused += 1;
        out.note(format!(
            "a reorganisation is refused: a chain with more work forks at height {fork} or below (block \
             {hash}), but blocks up to {} are settled here; if the others are right, restart this \
             replica with an empty data directory",
            self.floor.max(self.tree.root.height)
        ));
    }

    /// Adopts a peer's snapshot, if its chain has more work and is not known to undo settled
    /// blocks.
    pub(super) fn on_installed(
        &mut self,
        now: Time,
        from: NodeId,
        root: Root,
        snapshot: SnapshotRef,
        out: &mut Output<Self>,
    ) {
        let is_sound = Index(root.height) == snapshot.at && self.is_sound(&root);
        if !is_sound || root.height <= self.floor {
            return;
        }
        // A snapshot ends well below its sender's tip, so also count the work that the sender has
        // announced for its whole chain.
        let claimed_work =
            self.peers.get(&from).map_or(U256::ZERO, |peer| peer.work).max(root.work);
        let is_on_best_chain = self.tree.active_at(root.height) == Some(root.hash());
        if is_on_best_chain || claimed_work <= self.tree.tip_work() {
            return;
        }
        // If the root's headers reach back to the floor, they show whether its chain has the blocks
        // that are settled here.
        let depth = usize::try_from(root.height - self.floor).unwrap_or(usize::MAX);
        let header_at_floor = root.headers.iter().rev().nth(depth);
        if let Some(header) = header_at_floor
            && Some(header.hash()) != self.tree.active_at(self.floor)
        {
            self.note_too_deep(self.floor.saturating_sub(1), root.hash(), out);
            return;
        }
        if header_at_floor.is_none() && self.floor > 0 {
            // A replica that was down for long must catch up, and one on another fork looks the
            // same from here.
            self.counts.unseen += 1;
            out.note(format!(
                "a snapshot at height {} replaces the local chain: it is too far ahead to verify that it \
                 contains the blocks settled here, up to {}",
                root.height, self.floor
            ));
        }
        self.adopt_snapshot(now, root, snapshot, out);
        // The snapshot was the whole reply. The blocks after it take another request.
        if let Some(peer) = self.peers.get_mut(&from) {
            peer.asked_at = None;
        }
        self.request_blocks(now, from, out);
    }

    /// Replaces the state with a peer's snapshot, and the tree with one that begins at its block.
    fn adopt_snapshot(
        &mut self,
        now: Time,
        root: Root,
        snapshot: SnapshotRef,
        out: &mut Output<Self>,
    ) {
        self.counts.installed += 1;
        let height = root.height;
        let blocks = self.tree.blocks();
        self.tree = Tree::new(root);
        self.pool.snapshot_adopted(&self.tree, self.id);
        self.floor = height;
        self.delivered.clear();
        self.delivered_from = height;
        self.durable_to = height;
        self.diverged = false;
        self.switches += 1;
        // The checkpoint after the restore records all of this.
        out.restore(snapshot);
        // The new chain may lack commands of the old tree, which must then be mined again.
        for block in &blocks {
            self.return_to_pool(block);
        }
        // Some blocks of the old tree may descend from the new root.
        for block in blocks {
            let hash = block.header.hash();
            let fits = self.tree.knows(block.header.previous) && !self.tree.knows(hash);
            if fits && rules::check_in_chain(&block, now, &self.tree, &self.options).is_ok() {
                self.add_block(now, block, out);
            }
        }
        self.restart_mining(now);
    }

    /// Whether a root's headers form a chain with valid work, as far as that can be checked.
    fn is_sound(&self, root: &Root) -> bool {
        let kept = headers_kept(&self.options) as u64;
        let wanted = kept.min(root.height + 1);
        let linked = root.headers.windows(2).all(|pair| pair[1].previous == pair[0].hash());
        let genesis = self.options.genesis();
        let proves = |header: &super::Header| {
            *header == genesis || header.check_work(self.options.limit()).is_ok()
        };
        // Headers that reach down to height 0 must begin with the genesis block.
        let begins_right = root.headers.len() as u64 <= root.height || root.headers[0] == genesis;
        root.genesis == genesis.hash()
            && root.headers.len() as u64 == wanted
            && linked
            && check_chain(&root.headers, root.height + 1 - wanted, &self.options).is_ok()
            && begins_right
            && root.headers.iter().all(proves)
    }

    /// The record of the tree's root.
    pub(super) fn root_record(&self) -> Record {
        Record::Root(Box::new(self.tree.root.clone()))
    }
}
