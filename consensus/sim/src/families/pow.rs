//! Proof of work in the simulator, with its Byzantine replicas.
//!
//! Any decision may be undone, so the simulator checks what a replica can know by itself, whenever
//! its best chain changes (`Pow::examine`). The chain must be valid and have the most work. The
//! delivered blocks must be a prefix of it, have their confirmations, and be on disk. At the end
//! all replicas must have the same chain, and acknowledged commands of orphaned blocks must have
//! been mined again, unless a replica reports otherwise.

use std::sync::Arc;
use std::time::Duration;

use synod_core::{Rng, Role};
use synod_protocols::pow::{Block, Hash, Message, Options, Pow};

use super::{Simulated, lower_limits};
use crate::byzantine::Lie;
use crate::family::{Clocks, Consistency, Family, Finality, Reads};
use crate::script::Order;

impl Family for Simulated<Pow> {
    type Protocol = Pow;
    /// Replicas may differ until their chains have converged.
    const SCRIPTS: Order = Order::Causal;
    const LEVEL: Consistency = Consistency::Eventual;
    const READS: Reads = Reads::Local;
    /// Clocks start close together. The protocol allows two hours of difference, but block
    /// timestamps also set the difficulty, which is adjusted every few seconds here.
    const CLOCKS_APART: Duration = Duration::from_millis(500);

    fn finality(_: &Options) -> Finality {
        Finality::Probable
    }

    fn options(rng: &mut Rng) -> Options {
        // Block times are whole seconds, and a chain holds at most six blocks per second.
        let spacing = Duration::from_millis([250, 300, 400, 500, 500, 1000][rng.below(6) as usize]);
        let alone = spacing * rng.between(1, 5) as u32;
        let mut options = Options::drawn(spacing, alone);
        options.confirmations = rng.between(1, 6);
        options.gossip_every = spacing * [1, 1, 2, 4][rng.below(4) as usize] / 2;
        // Timestamps are whole seconds, so a difficulty period must cover at least 4 s of blocks.
        let fewest = 4_000u64.div_ceil(spacing.as_millis() as u64);
        options.retarget_blocks = fewest + rng.below(20);
        options.settled_after =
            options.confirmations + [5, 20, 40, 60, 60, 100][rng.below(6) as usize];
        if rng.chance(0.4) {
            // After a long absence, the missing blocks are pruned, and a snapshot is needed.
            options.past_bytes_max = rng.between(1, 2_000) as usize;
        }
        // Small limits for blocks, memory and messages, so that runs often reach them.
        let small = [
            (&mut options.block_bytes_max, 1_024..=3_000),
            (&mut options.pool_bytes_max, 500..=10_000),
            (&mut options.tree_bytes_max, 1_000..=20_000),
            (&mut options.answer_bytes_max, 1..=5_000),
        ];
        lower_limits(rng, 0.3, small);
        options
    }

    /// There are no elections. Faults are timed in units of two block intervals instead.
    fn election_timeout(options: &Options) -> Duration {
        options.spacing * 2
    }

    /// Allows for the slowest case: one of nine miners is left, and the difficulty is still set for
    /// nine.
    fn answer_within(options: &Options) -> Duration {
        options.spacing * 8 * (options.confirmations as u32 + 2)
    }

    /// Replicas whose clocks differ by more than two hours do not agree: clocks may drift, but not
    /// jump.
    fn clocks(_: &Options) -> Clocks {
        Clocks::Bounded(20_000)
    }

    fn admits_loss(protocol: &Pow) -> bool {
        protocol.admits_loss()
    }

    /// A replica that has refused to switch to a chain with more work cannot converge with the
    /// others.
    fn is_estranged(protocol: &Pow) -> bool {
        protocol.counts().reorganisations.refused > 0
    }

    fn examine(protocol: &Pow) -> Result<(), String> {
        protocol.examine()
    }

    /// The count of changes of the best block stands in for the term, so that each change triggers
    /// `examine`.
    fn role_and_term(protocol: &Pow) -> (Role, u64) {
        (Role::Miner, protocol.switches())
    }

    fn bend(message: &Message, lie: Lie<'_>, rng: &mut Rng) -> Option<Message> {
        match message {
            Message::Block(block) => Some(Message::Block(Arc::new(bend(block, &lie, rng)?))),
            // A block that no replica has.
            Message::Tip { height, work, .. } => {
                let mut hash = [0; 32];
                hash.fill_with(|| rng.below(256) as u8);
                Some(Message::Tip { hash: Hash(hash), height: height + rng.below(3), work: *work })
            }
            Message::Want { known, root_height } => {
                let known = known.iter().copied().skip(rng.below(3) as usize).collect();
                Some(Message::Want { known, root_height: *root_height })
            }
            // Client commands are unsigned: the protocol has no defence against invented ones, nor
            // against lies about blocks before a snapshot.
            Message::Commands(_) | Message::Root(_) | Message::Apart { .. } => None,
        }
    }
}

/// A target, in Bitcoin's compact encoding, that is easier than any valid one: a block costs one or
/// two hashes.
const FREE_BITS: u32 = 0x2100_ffff;

/// Returns a copy of `block` that violates one rule, usually with valid work. Returns `None` if the
/// liar knows no suitable other block, or gives up mining.
fn bend(block: &Block, lie: &Lie<'_>, rng: &mut Rng) -> Option<Block> {
    let mut bent = block.clone();
    match rng.below(8) {
        0 => bent.header.time = bent.header.time.saturating_sub(1_000),
        1 => bent.header.time = bent.header.time.saturating_add(10_000),
        2 => bent.header.bits = FREE_BITS,
        // The target is not the required one: its mantissa or its exponent is raised by one, up to
        // a cap.
        3 => {
            bent.header.bits =
                bent.header.bits.wrapping_add(1 << (24 * rng.below(2))).min(0x207f_ffff)
        }
        4 => bent.height += 1 + rng.below(2),
        5 => {
            // The block is not mined again, so its hash probably misses the target.
            bent.header.nonce = bent.header.nonce.wrapping_add(1);
            return Some(bent);
        }
        6 => {
            // The Merkle root belongs to another body.
            bent.batch = heard(lie).find(|other| other.batch != bent.batch)?.batch.clone();
            return Some(bent);
        }
        _ => {
            // A command that is already in the chain, or twice in the block.
            let again =
                heard(lie).find(|other| !other.batch.is_empty() && other.height < bent.height)?;
            bent.batch = bent.batch.iter().chain(again.batch.iter()).cloned().collect();
        }
    }
    // With valid work, only the check of the violated rule can reject the block.
    let is_mined = bent.mine_within(MINED_WITHIN);
    is_mined.then_some(bent)
}

/// The number of hashes after which a liar gives up mining a false block.
const MINED_WITHIN: u32 = 1 << 14;

/// Returns the blocks that the liars have received.
fn heard<'a>(lie: &'a Lie<'_>) -> impl Iterator<Item = &'a Arc<Block>> {
    lie.heard.all().filter_map(|message| match message {
        Message::Block(block) => Some(block),
        _ => None,
    })
}
