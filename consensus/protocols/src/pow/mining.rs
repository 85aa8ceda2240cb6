//! Mining (section 4): the search for a nonce that makes the header's hash small enough.
//!
//! Mining must not delay anything else. It works in short slices with their own deadlines, so that
//! messages, the disk and clients are served in between; and the options limit the hash rate, so a
//! member uses a known share of CPU time. Hashing has no memory: replacing the candidate block,
//! for newer commands or a newer time, costs only its creation. So it is replaced when the best
//! chain grows, when commands came in (but not too often), and when its time is old.

use std::sync::Arc;
use std::time::Duration;

use synod_core::{Output, Rng, Time};

use super::Pow;
use super::block::Block;
use super::header::{Header, Search};
use super::options::Mining;
use super::rules::unix;
use super::work::{target_of, work_of};

/// The age from which a candidate block is rebuilt if the pool of commands has changed.
const REMAKE_AFTER: Duration = Duration::from_millis(100);

/// The age at which the candidate block is replaced, because its time is old.
const STALE_AFTER: Duration = Duration::from_secs(1);

/// The number of nonces tried when the drawn time of a simulated success arrives. If none meets the
/// target, another time is drawn.
const TRIES_MAX: u32 = 1 << 16;

/// The bytes of a block that are reserved for its header and coinbase.
const RESERVE_BYTES: usize = 256;

/// The miner of a replica.
pub(super) struct Miner {
    rng: Rng,
    /// When to mine next.
    pub(super) due: Option<Time>,
    candidate: Option<CandidateBlock>,
}

/// A block on top of the best chain that lacks only its nonce.
struct CandidateBlock {
    block: Block,
    search: Search,
    next_nonce: u32,
    made_at: Time,
    /// The version of the pool from which the commands were chosen.
    pool_version: u64,
}

impl CandidateBlock {
    /// Tries the next nonces, at most `tries` of them, and returns the first that meets the target.
    fn find_nonce(&mut self, tries: u32) -> Option<u32> {
        for _ in 0..tries {
            if self.search.tries(self.next_nonce) {
                return Some(self.next_nonce);
            }
            self.next_nonce = self.next_nonce.checked_add(1)?;
        }
        None
    }

    /// Whether the block should be replaced by one with a newer time or newer commands.
    fn is_outdated(&self, now: Time, pool_version: u64) -> bool {
        let age = now.since(self.made_at);
        let lacks_commands = self.pool_version != pool_version && age >= REMAKE_AFTER;
        lacks_commands || age >= STALE_AFTER
    }
}

impl Miner {
    pub(super) fn new(rng: Rng) -> Miner {
        Miner { rng, due: None, candidate: None }
    }
}

impl Pow {
    /// Discards the candidate block and schedules the next attempt: at the start, after the best
    /// chain has changed, and after a failed simulated attempt.
    pub(super) fn restart_mining(&mut self, now: Time) {
        self.miner.candidate = None;
        self.miner.due = match self.options.mining {
            Mining::Off => None,
            Mining::Hashing { every, .. } => {
                // A pending slice keeps its time, or a stream of new blocks could postpone it for
                // ever.
                Some(self.miner.due.unwrap_or(now + every).max(now).min(now + every))
            }
            Mining::Drawn { rate } => {
                let bits = self.tree.next_bits(self.tree.tip(), &self.options);
                let work = target_of(bits).map_or(1.0, |target| work_of(target).to_f64());
                // Each hash succeeds independently, so the seconds until a success are
                // exponentially distributed. `rate` is in millionths of a hash per second.
                let mean = work * 1e6 / rate as f64;
                // The last bit of `f64::ln` depends on the platform, and a seed's run must not.
                let drawn = -libm::log(1.0 - self.miner.rng.unit()) * mean;
                Some(now + Duration::from_secs_f64(drawn.clamp(1e-6, 1e9)))
            }
        };
    }

    /// Does one slice of hashing, and publishes the block if a nonce is found.
    pub(super) fn on_mining_due(&mut self, now: Time, out: &mut Output<Self>) {
        let (tries, again) = match self.options.mining {
            Mining::Off => return,
            Mining::Hashing { hashes, every } => (hashes, Some(now + every)),
            Mining::Drawn { .. } => (TRIES_MAX, None),
        };
        self.miner.due = again;
        let has_candidate = self.refresh_candidate(now);
        if !has_candidate {
            // The earliest valid timestamp is too far ahead of the local clock, so wait.
            self.miner.due = Some(now + STALE_AFTER);
            return;
        }
        let Some(candidate) = &mut self.miner.candidate else { return };
        match candidate.find_nonce(tries) {
            Some(nonce) => {
                let Some(CandidateBlock { mut block, .. }) = self.miner.candidate.take() else {
                    return;
                };
                block.header.nonce = nonce;
                self.on_found(now, Arc::new(block), out);
            }
            // All nonces are used up. The next candidate has another extra nonce, and so other
            // hashes.
            None if candidate.next_nonce == u32::MAX => self.miner.candidate = None,
            None => {}
        }
        if self.miner.due.is_none() {
            self.restart_mining(now);
        }
    }

    /// Updates the candidate block; returns false if none can be created now.
    fn refresh_candidate(&mut self, now: Time) -> bool {
        if let Some(candidate) = &self.miner.candidate
            && !candidate.is_outdated(now, self.pool.version)
        {
            return true;
        }
        let tip = self.tree.tip();
        let clock = unix(now, &self.options);
        // The time must be after the median and not too far ahead, or peers reject the block.
        let time = clock.max(u64::from(self.tree.median_time(tip)) + 1);
        let bits = self.tree.next_bits(tip, &self.options);
        let Ok(time) = u32::try_from(time) else { return false };
        let Ok(target) = target_of(bits) else { return false };
        if u64::from(time) > clock + self.options.future_max.as_secs() {
            return false;
        }
        let batch = self.pool.choose(&self.tree, self.options.block_bytes_max - RESERVE_BYTES);
        let header = Header {
            version: 1,
            previous: tip,
            merkle: super::Hash::default(),
            time,
            bits,
            nonce: 0,
        };
        let height = self.tree.tip_height() + 1;
        let mut block =
            Block { header, height, miner: self.id, extra: self.miner.rng.next_u64(), batch };
        block.header.merkle = block.merkle_root();
        let search = Search::new(&block.header, target);
        let pool_version = self.pool.version;
        self.miner.candidate =
            Some(CandidateBlock { block, search, next_nonce: 0, made_at: now, pool_version });
        true
    }

    /// "When a node finds a proof-of-work, it broadcasts the block to all nodes" (section 5, step
    /// 4).
    fn on_found(&mut self, now: Time, block: Arc<Block>, out: &mut Output<Self>) {
        self.counts.blocks.mined += 1;
        self.add_block(now, block.clone(), out);
        let peers: Vec<_> = self.peers.keys().copied().collect();
        for peer in peers {
            self.send_block(peer, block.clone(), out);
        }
    }
}
