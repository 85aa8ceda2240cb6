//! Proof of work, after Nakamoto, "Bitcoin: A Peer-to-Peer Electronic Cash System" (2008), with the
//! store's commands instead of payments.
//!
//! There is no leader and no vote. A replica that finds a nonce with a small enough block hash
//! extends the chain, and the chain with the most work counts. So replicas need not know the
//! members; the price is that no decision is final. A block is delivered once it has
//! `confirmations` blocks, itself included. A branch with more work may still undo it, with a
//! probability that falls exponentially with that number (section 11). Then this replica *rewinds*:
//! the store returns to the fork, and continues along the other branch.
//!
//! | file | contents | paper |
//! |---|---|---|
//! | `header`, `wire`, `work` | 80 bytes, double SHA-256, targets, adjusting the difficulty | 4 |
//! | `block` | the body, and its merkle root | 2, 7 |
//! | `rules` | the validity of blocks | 5 |
//! | `tree` | branches, the most work, the root above a snapshot | 3, 5 |
//! | `pool`, `seen` | pending commands, and mined ones | 5 |
//! | `mining` | slices of hashing | 4 |
//! | `gossip`, `message` | blocks, tips, requests, snapshots | 5 |
//! | `recovery` | restart from records | |
//! | `race` | an attacker's race against the honest chain | 11 |
//! | `inspect` | read access for oracles | |
//! | `mutants` | one rule left out at a time, for tests | |
//!
//! Choices that the paper leaves open:
//!
//! - *Headers, targets, times* follow Bitcoin bit for bit: its own headers are valid here, and a
//!   test shows it.
//! - *A clock* is needed to reject blocks from the far future: the wall clock at the replica's
//!   start, and its monotonic clock from then on. Replicas whose clocks differ by more than two
//!   hours do not agree.
//! - *Delivery waits for the own disk*: a client gets its reply once its block has its
//!   confirmations, all durable at this replica, so acknowledged commands survive a crash of all
//!   replicas.
//! - *Settled blocks*: a snapshot contains blocks at least `settled_after` deep, and a branch that
//!   forks below it is never adopted. After a longer partition in which both halves took snapshots,
//!   they cannot merge again: the one with less work reports that, and an operator must decide.
//!   Only if it is so far behind that a snapshot of the others does not show the fork, it adopts
//!   that, as after a long downtime, and reports it. Bitcoin keeps everything and has no such
//!   limit.
//! - *Reads* are local; a linearizable one is refused, because finality is a probability.
//! - *Membership* does not exist: a replica joins by connecting to another one and catching up, and
//!   leaves by stopping. So configuration changes are refused.
//!
//! Left out: transactions that spend outputs, scripts and fees (blocks contain commands here),
//! incentive (section 6), simplified verification by headers alone (section 8), relaying of others'
//! commands (each replica sends its own to all peers), and any defence against a majority of
//! hashing power, for which section 11 says there is none.

mod block;
mod gossip;
mod header;
mod inspect;
mod message;
mod mining;
mod mutants;
mod options;
mod pool;
mod race;
mod recovery;
mod rules;
mod seen;
mod tree;
mod wire;
mod work;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use synod_core::{Index, Input, Lsn, NodeId, Output, Protocol, Refusal, Role, Status, Time};

use crate::opening::opens;
pub use crate::options::OptionsError;
pub use block::{Block, root_of};
use gossip::Peer;
pub use header::{BadWork, HEADER_BYTES, Hash, Header, double_sha};
pub use inspect::Counts;
pub use message::{Message, Record, Root};
use mining::Miner;
pub use mutants::Mutant;
pub use options::{Mining, Options};
use pool::Pool;
pub use race::{Race, Side, exact, nakamoto};
pub use recovery::{WrongChain, check_chain_of};
pub use rules::{Invalid, check_chain};
pub use tree::MEDIAN_OF;
use tree::Tree;
pub use work::{BadBits, U256, bits_of, retarget, target_for, target_of, work_of};

/// The error for linearizable reads.
pub const NO_READ_BARRIER: &str = "proof of work cannot guarantee that a read sees every acknowledged write: finality is probabilistic, \
 and a longer chain may still arrive; use an eventual read";

/// The error for configuration changes.
pub const NO_MEMBERS: &str = "proof of work has no membership: start a replica with the address of any other and it joins by \
     catching up; stop it and it has left";

/// The error for transfers of leadership.
pub const NO_LEADER: &str = "proof of work has no leader";

/// A proof-of-work replica.
///
/// Invariants: `delivered` lists the delivered blocks above `delivered_from`, lowest first; they
/// are on the best chain, unless `diverged`; nothing below `floor` is ever undone.
pub struct Pow {
    id: NodeId,
    options: Options,
    tree: Tree,
    pool: Pool,
    miner: Miner,
    peers: BTreeMap<NodeId, Peer>,
    /// The peers that got the best block's hash since the last round of gossip.
    told: BTreeSet<NodeId>,
    gossip_at: Time,
    orphans: VecDeque<Arc<Block>>,
    durable: Lsn,
    /// The best chain is durable up to this height.
    durable_to: u64,
    delivered: VecDeque<Hash>,
    delivered_from: u64,
    /// Whether the best chain may have left the delivered one.
    diverged: bool,
    /// A snapshot contains this height: no reorganisation goes below it.
    floor: u64,
    /// The height of the last refused reorganisation, which is logged once.
    refused_fork: Option<u64>,
    /// The number of changes of the best block.
    switches: u64,
    counts: Counts,
    /// The time of the last flush, for oracles only.
    now: Time,
}

impl Protocol for Pow {
    opens!(Message);

    /// Another branch has another block at the same height: a snapshot of one must not replace one
    /// of the other.
    const HAS_ONE_ORDER: bool = false;

    fn step(&mut self, now: Time, input: Input<Message>, out: &mut Output<Self>) {
        match input {
            Input::Message { from, message } => {
                self.meet(now, from);
                self.on_message(now, from, message, out);
            }
            Input::Installed { from, message: Message::Root(root), snapshot } => {
                self.meet(now, from);
                self.on_installed(now, from, *root, snapshot, out);
            }
            Input::Installed { .. } | Input::TransferFailed(_) | Input::Hint(_) => {}
            Input::Propose(batch) => self.on_propose(batch, out),
            Input::Read(read) => out.refuse_read(read, Refusal::Unsupported(NO_READ_BARRIER)),
            Input::Reconfigure(_) => out.decline(Refusal::Unsupported(NO_MEMBERS)),
            Input::Transfer(_) => out.decline(Refusal::Unsupported(NO_LEADER)),
            Input::Durable(upto) => self.durable = upto,
            Input::Freezing(at) => {
                // An earlier snapshot that failed is as settled as before, even if a shorter chain
                // with more work has become the best since.
                if at.0 > self.floor {
                    let depth = self.tree.tip_height().saturating_sub(at.0);
                    self.counts.least_settled =
                        Some(self.counts.least_settled.map_or(depth, |least| least.min(depth)));
                    self.floor = at.0;
                }
            }
            Input::Snapshot(snapshot) => self.on_snapshot(snapshot.at),
            Input::Timeout => {
                if self.miner.due.is_some_and(|due| due <= now) {
                    self.on_mining_due(now, out);
                }
                if self.gossip_at <= now {
                    self.told.clear();
                    self.on_gossip_due(now, out);
                }
            }
        }
    }

    fn flush(&mut self, now: Time, out: &mut Output<Self>) {
        self.now = now;
        self.deliver(out);
    }

    fn deadline(&self) -> Option<Time> {
        let gossip = (!self.peers.is_empty()).then_some(self.gossip_at);
        [self.miner.due, gossip].into_iter().flatten().min()
    }

    fn checkpoint(&self, records: &mut Vec<Record>) {
        records.push(self.root_record());
        records.extend(self.tree.blocks().into_iter().map(Record::Block));
    }

    fn settled(&self) -> Option<Index> {
        let deep = self.options.settled_at(self.tree.tip_height());
        // While the best chain has left the delivered one, the state machine's history belongs to
        // another chain.
        let settled = if self.diverged { self.floor } else { deep.min(self.delivered_height()) };
        Some(Index(settled.max(self.floor)))
    }

    fn status(&self) -> Status {
        Status {
            role: Role::Miner,
            leader: None,
            term: self.switches,
            decided: Index(self.delivered_height()),
            last: Index(self.tree.tip_height()),
            members: self.members(),
            peers: self.peer_list(),
        }
    }
}

impl Pow {
    fn on_message(&mut self, now: Time, from: NodeId, message: Message, out: &mut Output<Self>) {
        match message {
            Message::Block(block) => self.on_block(now, from, block, out),
            Message::Tip { hash, height, work } => self.on_tip(now, from, hash, height, work, out),
            Message::Want { known, root_height } => self.on_want(from, &known, root_height, out),
            Message::Apart { root, work } => self.on_apart(root, work, out),
            Message::Commands(batch) => self.on_commands(&batch),
            // Only valid with its snapshot.
            Message::Root(_) => {}
        }
    }

    fn delivered_height(&self) -> u64 {
        self.delivered_from + self.delivered.len() as u64
    }

    /// Delivers durable blocks of the best chain with enough confirmations.
    fn deliver(&mut self, out: &mut Output<Self>) {
        while let Some(hash) = self.tree.active_at(self.durable_to + 1)
            && self.tree.node(hash).is_some_and(|node| self.may_deliver(node))
        {
            self.durable_to += 1;
        }
        if self.diverged {
            // Atomic: back, and forward along the other branch.
            if self.durable_to < self.tree.tip_height() {
                return;
            }
            self.go_back(out);
        }
        let wait = self.options.needed_confirmations();
        // If the chain is durable up to d, a block at height h has d - h + 1 confirmations.
        let deliverable = (self.durable_to + 1).saturating_sub(wait);
        while self.delivered_height() < deliverable {
            let height = self.delivered_height() + 1;
            let hash = self.tree.active_at(height).expect("the best chain has no gaps");
            let batch = self.tree.node(hash).expect("it lies above the root").block.batch.clone();
            batch.iter().for_each(|command| self.pool.delivered(command.id, self.id));
            self.delivered.push_back(hash);
            let confirmations = self.tree.tip_height() + 1 - height;
            let fewest =
                self.counts.fewest_confirmations.map_or(confirmations, |it| it.min(confirmations));
            self.counts.fewest_confirmations = Some(fewest);
            out.deliver(Index(height), batch);
        }
    }

    /// Undoes deliveries that are not on the best chain any more.
    fn go_back(&mut self, out: &mut Output<Self>) {
        self.diverged = false;
        let before = self.delivered_height();
        while let Some(last) = self.delivered.back()
            && self.tree.active_at(self.delivered_height()) != Some(*last)
        {
            self.delivered.pop_back();
        }
        let after = self.delivered_height();
        assert!(
            after >= self.floor,
            "what is settled is not taken back: {after} is below {}",
            self.floor
        );
        if after == before {
            return;
        }
        if !self.takes_back(after, before) {
            return;
        }
        self.counts.reorganisations.rewinds += 1;
        self.counts.reorganisations.taken_back += before - after;
        out.note(format!(
            "a reorganisation rolls back {} delivered blocks, down to height {after}, where a chain with more work forks",
            before - after
        ));
        out.rewind(Index(after));
    }

    fn on_snapshot(&mut self, at: Index) {
        self.floor = self.floor.max(at.0);
        self.tree.reroot(at.0, &self.options);
        while self.delivered_from < at.0 && self.delivered.pop_front().is_some() {
            self.delivered_from += 1;
        }
        let root = self.tree.root.height;
        self.orphans.retain(|orphan| orphan.height > root);
        self.durable_to = self.durable_to.max(root);
    }
}
