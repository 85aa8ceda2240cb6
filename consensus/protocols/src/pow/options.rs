//! The options of proof of work. The options from `spacing` to `chain` determine the genesis block,
//! which identifies a chain, so all replicas need the same values for them. The other options may
//! differ between replicas.

use std::time::Duration;

use crate::options::{self, OptionValue as _, OptionsError};

use super::header::{Hash, Header, double_sha};
#[cfg(feature = "mutants")]
use super::mutants::Mutant;
use super::work::{U256, bits_of, target_for, target_of};

/// How blocks are mined.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mining {
    /// By hashing in short slices, which limits the CPU load and lets other work run in between.
    Hashing {
        /// Hashes in a slice.
        hashes: u32,
        /// The interval between slices.
        every: Duration,
    },
    /// The time of success is drawn from the distribution for this hash rate; then a nonce is
    /// searched for at once. For simulations with a trivial difficulty: hashing has no memory, so
    /// the time between blocks is exponential either way.
    Drawn {
        /// Millionths of a hash per second.
        rate: u64,
    },
    /// Not at all: this replica only follows.
    Off,
}

/// A proof-of-work replica's options.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Options {
    /// The number of confirmations with which a block is delivered, itself included: `k`.
    pub confirmations: u64,
    /// The target time between blocks.
    pub spacing: Duration,
    /// The difficulty is adjusted after so many blocks (Bitcoin: 2016).
    pub retarget_blocks: u64,
    /// The initial target, in compact form.
    pub genesis_bits: u32,
    /// The easiest valid target.
    pub limit_bits: u32,
    /// The genesis block's time, in seconds since 1970.
    pub genesis_time: u32,
    /// How far a block's time may be ahead of the local clock (Bitcoin: two hours).
    pub future_max: Duration,
    /// The largest size of a block in bytes. A larger block is invalid, unless it holds a single
    /// command.
    pub block_bytes_max: usize,
    /// A name that distinguishes chains with the same rules.
    pub chain: String,

    /// The wall clock, as the time since 1970, when the replica's monotonic time was zero.
    pub unix_at_zero: Duration,
    /// How blocks are mined.
    pub mining: Mining,
    /// The interval at which the best block, and unmined commands, are announced to all peers.
    pub gossip_every: Duration,
    /// The depth in blocks at which the chain is settled: snapshots contain only settled blocks,
    /// and a reorganisation below a snapshot is refused.
    pub settled_after: u64,
    /// The size of commands that wait to be mined; beyond it proposals are refused as busy.
    pub pool_bytes_max: usize,
    /// The size of blocks above the last snapshot; beyond it a snapshot is requested.
    pub tree_bytes_max: usize,
    /// The size of blocks below the last snapshot that are kept for lagging replicas.
    pub past_bytes_max: usize,
    /// The size in bytes at which a reply takes no further blocks.
    pub answer_bytes_max: usize,
    /// A rule that is left out, to test the tests.
    #[cfg(feature = "mutants")]
    pub mutant: Option<Mutant>,
}

/// The time of Bitcoin's genesis block; it is not used for adjustments.
const GENESIS_TIME: u32 = 1_231_006_505;

impl Default for Options {
    fn default() -> Self {
        Options::paced(Duration::from_secs(2), 3, 256, Duration::from_millis(5))
    }
}

impl Options {
    /// Options for a block every `spacing` with `miners` miners, each of which tries `hashes`
    /// hashes every `every`.
    #[must_use]
    pub fn paced(spacing: Duration, miners: u32, hashes: u32, every: Duration) -> Options {
        let rate = f64::from(hashes) / every.as_secs_f64().max(1e-6);
        let work = rate * f64::from(miners.max(1)) * spacing.as_secs_f64();
        let limit = target_for(1 << 10);
        Options {
            genesis_bits: bits_of(target_for(work as u64).min(limit)),
            limit_bits: bits_of(limit),
            mining: Mining::Hashing { hashes, every },
            spacing,
            ..Options::plain()
        }
    }

    /// Options for simulations: the initial target is so easy that a block takes 16 hashes on
    /// average, and a single miner finds a block about once in the time `alone`.
    #[must_use]
    pub fn drawn(spacing: Duration, alone: Duration) -> Options {
        let work = 16u64;
        let rate = (work as f64 * 1e6 / alone.as_secs_f64().max(1e-3)) as u64;
        Options {
            genesis_bits: bits_of(target_for(work)),
            limit_bits: bits_of(target_for(2)),
            mining: Mining::Drawn { rate },
            spacing,
            gossip_every: spacing,
            ..Options::plain()
        }
    }

    /// The defaults that do not depend on the hash rate. The caller must set both targets.
    fn plain() -> Options {
        Options {
            confirmations: 3,
            spacing: Duration::from_secs(2),
            retarget_blocks: 30,
            genesis_bits: 0,
            limit_bits: 0,
            genesis_time: GENESIS_TIME,
            future_max: Duration::from_secs(7200),
            block_bytes_max: 1 << 20,
            chain: String::new(),
            unix_at_zero: Duration::from_secs(u64::from(GENESIS_TIME) + 1000),
            mining: Mining::Off,
            gossip_every: Duration::from_secs(1),
            settled_after: 100,
            pool_bytes_max: 32 << 20,
            tree_bytes_max: 64 << 20,
            past_bytes_max: 8 << 20,
            answer_bytes_max: 1 << 20,
            #[cfg(feature = "mutants")]
            mutant: None,
        }
    }

    /// The easiest valid target.
    pub(super) fn limit(&self) -> U256 {
        target_of(self.limit_bits).unwrap_or(U256::MAX)
    }

    /// The target duration of a period between two adjustments, in seconds.
    pub(super) fn timespan(&self) -> u64 {
        (self.spacing.as_millis() as u64).saturating_mul(self.retarget_blocks) / 1000
    }

    /// The genesis block. It has no proof of work, and is never sent.
    #[must_use]
    pub fn genesis(&self) -> Header {
        let rules = format!(
            // Confirmations are not part of the rules: each replica chooses its own.
            "synod: {} spacing={:?} retarget={} limit={:08x} future={:?} bytes={}",
            self.chain,
            self.spacing,
            self.retarget_blocks,
            self.limit_bits,
            self.future_max,
            self.block_bytes_max,
        );
        // With the rules in the genesis block, replicas with different rules share no block at all.
        Header {
            version: 1,
            previous: Hash::default(),
            merkle: double_sha(rules.as_bytes()),
            time: self.genesis_time,
            bits: self.genesis_bits,
            nonce: 0,
        }
    }

    /// Sets an option by name, as in scripts and command lines; returns false for an unknown option
    /// or an invalid value.
    pub fn set(&mut self, name: &str, value: &str) -> bool {
        self.try_set(&name.replace('-', "_"), value).is_some()
    }

    /// Sets an option; returns `None`, and changes nothing, if the name or the value is invalid.
    fn try_set(&mut self, name: &str, value: &str) -> Option<()> {
        match name {
            "confirmations" => self.confirmations = value.parse().ok()?,
            "spacing" => self.spacing = Duration::parse(value)?,
            "retarget_blocks" => self.retarget_blocks = value.parse().ok()?,
            "genesis_bits" => self.genesis_bits = bits(value)?,
            "limit_bits" => self.limit_bits = bits(value)?,
            "future_max" => self.future_max = Duration::parse(value)?,
            "block_bytes_max" => self.block_bytes_max = value.parse().ok()?,
            "chain" => value.clone_into(&mut self.chain),
            "gossip_every" => self.gossip_every = Duration::parse(value)?,
            "settled_after" => self.settled_after = value.parse().ok()?,
            "pool_bytes_max" => self.pool_bytes_max = value.parse().ok()?,
            "tree_bytes_max" => self.tree_bytes_max = value.parse().ok()?,
            "past_bytes_max" => self.past_bytes_max = value.parse().ok()?,
            "answer_bytes_max" => self.answer_bytes_max = value.parse().ok()?,
            // This resets every other option except `spacing` and `mutant`, so it must come before
            // them.
            "drawn" => {
                *self = Options {
                    #[cfg(feature = "mutants")]
                    mutant: self.mutant,
                    ..Options::drawn(self.spacing, Duration::parse(value)?)
                };
            }
            "rate" => self.mining = Mining::Drawn { rate: value.parse().ok()? },
            #[cfg(feature = "mutants")]
            "mutant" => {
                self.mutant = Some(*Mutant::ALL.iter().find(|mutant| mutant.name() == value)?)
            }
            _ => return None,
        }
        Some(())
    }

    /// Validates the combination of options.
    ///
    /// # Errors
    /// [`OptionsError`] with the broken rule.
    pub fn check(&self) -> Result<(), OptionsError> {
        let limit = target_of(self.limit_bits);
        let rules = [
            (self.confirmations == 0, "confirmations must be at least 1"),
            (self.confirmations > 1000, "confirmations must be at most 1000"),
            (
                self.settled_after < self.confirmations,
                "settled_after must be at least confirmations",
            ),
            (self.retarget_blocks < 2, "retarget_blocks must be at least 2"),
            (self.retarget_blocks > 1 << 16, "retarget_blocks must be at most 65536"),
            (
                self.timespan() < 4,
                "retarget_blocks times spacing must be at least 4 s: block timestamps are in seconds",
            ),
            (self.spacing > Duration::from_secs(86_400), "spacing must be at most a day"),
            (limit.is_err(), "limit_bits must encode a target"),
            (
                target_of(self.genesis_bits)
                    .ok()
                    .is_none_or(|genesis| limit.is_ok_and(|limit| genesis > limit)),
                "genesis_bits must encode a target within limit_bits",
            ),
            (self.block_bytes_max < 1024, "block_bytes_max must be at least 1024"),
            (
                self.block_bytes_max > 8 << 20,
                "block_bytes_max must be at most 8 MiB: a block travels as one message",
            ),
            (self.gossip_every.is_zero(), "gossip_every must be longer than zero"),
            (
                self.future_max < Duration::from_secs(60),
                "future_max must be at least a minute: clocks differ",
            ),
            (
                matches!(
                    self.mining,
                    Mining::Hashing { hashes: 0, .. } | Mining::Drawn { rate: 0 }
                ),
                "a miner must hash: turn mining off instead",
            ),
        ];
        options::check(rules)
    }
}

/// Parses a compact target from hexadecimal digits, such as `1d00ffff`.
fn bits(value: &str) -> Option<u32> {
    u32::from_str_radix(value, 16).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The defaults are valid, options are set by name, and each broken rule is named.
    #[test]
    fn options_are_checked() {
        let mut options = Options::default();
        assert_eq!(options.check(), Ok(()));
        assert_eq!(Options::drawn(Duration::from_secs(1), Duration::from_secs(3)).check(), Ok(()));
        assert!(options.set("confirmations", "6") && options.set("settled-after", "50"));
        assert!(!options.set("confirmations", "few") && !options.set("colour", "red"));
        options.confirmations = 51;
        assert_eq!(
            options.check(),
            Err(OptionsError("settled_after must be at least confirmations"))
        );
        let easy = Options { genesis_bits: 0x207f_ffff, ..Options::default() };
        assert_eq!(
            easy.check(),
            Err(OptionsError("genesis_bits must encode a target within limit_bits"))
        );
    }

    /// Different rules give a different chain; a different number of confirmations does not.
    #[test]
    fn the_rules_are_in_the_genesis_block() {
        let hash = |options: Options| options.genesis().hash();
        let plain = hash(Options::default());
        assert_eq!(hash(Options { confirmations: 6, ..Options::default() }), plain);
        assert_ne!(hash(Options { retarget_blocks: 31, ..Options::default() }), plain);
        assert_ne!(hash(Options { chain: "other".into(), ..Options::default() }), plain);
    }
}
