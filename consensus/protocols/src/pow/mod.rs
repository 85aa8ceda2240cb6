//! Proof of work, after Nakamoto, "Bitcoin: A Peer-to-Peer Electronic Cash System" (2008), with the
//! store's commands instead of payments.
//!
//! # The problem
//!
//! Replicas must agree on an order of commands without knowing who takes part. Votes cannot be
//! counted then, because anyone can invent any number of voters. Hashing cannot be invented, so
//! each replica has a say in proportion to the hashes that it computes. Commands are grouped in
//! *blocks*, and each block contains the hash of the block before it: to change an old block is to
//! redo the work of all later ones.
//!
//! There is no leader and no vote. A replica that finds a nonce with a small enough block hash
//! extends the chain, and the chain with the most work counts. So replicas need not know the
//! members; the price is that no decision is final. A block is delivered once it has
//! `confirmations` blocks, itself included. A branch with more work may still undo it, with a
//! probability that falls exponentially with that number (section 11). Then this replica *rewinds*:
//! the store returns to the fork, and continues along the other branch.
//!
//! ```text
//! root -- A -- B -- C            the best chain, until E arrives
//!          \
//!           B' -- D -- E         more work: B and C are undone, and their commands mined again
//! ```
//!
//! # The messages
//!
//! | message | meaning |
//! |---|---|
//! | `Commands` | Please mine these. |
//! | `Block` | A block that was just mined, or that was requested. |
//! | `Tip` | The sender's best block, and the work of its chain. |
//! | `Want` | Please send your chain, from the last block that we share. |
//! | `Root` | A snapshot, in place of blocks that are no longer kept. |
//! | `Apart` | Our chains fork below what you have settled. |
//!
//! No message is a promise, so gossip does not wait for the disk.
//!
//! # The invariants
//!
//! 1. *Every block in the tree is valid*, by rules that each replica checks itself.
//! 2. *The best chain has the most work* among the known chains that contain the settled blocks.
//! 3. *A command appears at most once on a chain.*
//! 4. *The state machine has applied a prefix of one chain.* It rewinds before it follows another.
//!
//! Agreement is not among them: two replicas may deliver different blocks at one height.
//!
//! # Where this departs from the paper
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
//!   But a replica can be so far behind that the others' snapshot does not show the fork. It then
//!   adopts the snapshot, as after a long downtime, and logs that. Bitcoin keeps everything and has
//!   no such limit.
//! - *Reads* are local; a linearizable one is refused, because finality is a probability.
//! - *Membership* does not exist: a replica joins by connecting to another one and catching up, and
//!   leaves by stopping. So configuration changes are refused.
//!
//! Left out: transactions that spend outputs, scripts and fees (blocks contain commands here),
//! incentive (section 6), simplified verification by headers alone (section 8), relaying of others'
//! commands (each replica sends its own to all peers), and any defence against a majority of
//! hashing power, for which section 11 says there is none.
//!
//! # Reading order
//!
//! The first five rows are the protocol. A line `mutant!(...)` plants a bug for tests: skip it, or
//! read it as the mistake that the code around it avoids.
//!
//! | file | contents | paper |
//! |---|---|---|
//! | `header`, `block`, `work` | a block, its merkle root, its target and its work | 4, 7 |
//! | `mining` | the search for the next block | 4 |
//! | `rules`, `tree` | which blocks are valid, and which chain is the best | 3, 5 |
//! | `message`, `gossip` | how blocks spread, and how a replica catches up | 5 |
//! | `delivery` | confirmations, rewinds and settled blocks | |
//! | `pool`, `seen` | pending commands, and mined ones | 5 |
//! | `recovery` | restart from records | |
//! | `race` | an attacker's chance to undo a block | 11 |
//! | `options`, `wire`, `inspect`, `mutants` | settings, encoding, and support for tests | |

mod block;
mod delivery;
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
    /// The lagging peers whose Tip was answered since the last round of gossip. Each gets only one
    /// answer in a round.
    tip_sent_to: BTreeSet<NodeId>,
    /// When the next round of gossip is due.
    gossip_at: Time,
    /// Blocks that arrived before their parents, oldest first.
    orphans: VecDeque<Arc<Block>>,
    /// The last log record that is on disk.
    durable: Lsn,
    /// The best chain is durable up to this height.
    durable_to: u64,
    /// The hashes of the delivered blocks above the height `delivered_from`, lowest first.
    delivered: VecDeque<Hash>,
    delivered_from: u64,
    /// Whether the best chain may have left the delivered one.
    diverged: bool,
    /// The height of the newest snapshot, saved or begun. No reorganisation may fork below it.
    floor: u64,
    /// The height of the last refused fork, so that the refusal is logged only once.
    refused_fork: Option<u64>,
    /// The number of changes of the best block.
    switches: u64,
    counts: Counts,
    /// The time of the last flush, only for the checks in `inspect`.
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
                self.note_peer(now, from);
                self.on_message(now, from, message, out);
            }
            Input::Installed { from, message: Message::Root(root), snapshot } => {
                self.note_peer(now, from);
                self.on_installed(now, from, *root, snapshot, out);
            }
            Input::Installed { .. } | Input::TransferFailed(_) | Input::Hint(_) => {}
            Input::Propose(batch) => self.on_propose(batch, out),
            Input::Read(read) => out.refuse_read(read, Refusal::Unsupported(NO_READ_BARRIER)),
            Input::Reconfigure(_) => out.decline(Refusal::Unsupported(NO_MEMBERS)),
            Input::Transfer(_) => out.decline(Refusal::Unsupported(NO_LEADER)),
            Input::Durable(upto) => self.durable = upto,
            Input::Freezing(at) => self.on_freezing(at),
            Input::Snapshot(snapshot) => self.on_snapshot(snapshot.at),
            Input::Timeout => {
                if self.miner.due.is_some_and(|due| due <= now) {
                    self.on_mining_due(now, out);
                }
                if self.gossip_at <= now {
                    self.tip_sent_to.clear();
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
        Some(Index(self.settled_height()))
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
            // A valid Root arrives with its snapshot, as `Input::Installed`.
            Message::Root(_) => {}
        }
    }
}
