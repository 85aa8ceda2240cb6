//! Serves proof of work.
//!
//! The hash rate of a member is no rule of the chain: each member may choose its own, and the
//! difficulty adapts to the total. The initial difficulty suits the initial number of members at
//! the default rate.

use std::time::Duration;

use synod_core::AnyRecord;
use synod_front::contract::{Cell, Offer};
use synod_front::flag_values::ConfigError;
use synod_protocols::pow::{self, Mining, Options, Pow, Record};

use super::{Chosen, DiskLoss, OptionSources, Served};
use crate::flag::Flag;

/// The interval between slices of hashing, in which other tasks of the member's thread run.
const SLICE_EVERY: Duration = Duration::from_millis(5);

/// The default number of hashes in a slice: a few percent of a core.
const HASHES: u32 = 256;

/// The largest `--mining-hashes`: more would keep clients waiting.
const HASHES_MAX: i64 = 8192;

/// The shortest `--block-spacing`: a block's timestamp is in seconds and must exceed the median of
/// eleven, so a chain holds at most six blocks a second.
const SPACING_MIN: Duration = Duration::from_millis(250);
/// The longest `--block-spacing`.
const SPACING_MAX: Duration = Duration::from_secs(3600);

/// The largest `--confirmations`.
const CONFIRMATIONS_MAX: i64 = 100;

/// A write times out after this many times its expected duration: most members may have failed, and
/// the rest find blocks more slowly for a while.
const PATIENCE_TIMES: u32 = 20;

impl Served for Pow {
    const FLAGS: &'static [Flag] = &[
        Flag::honoured(
            "confirmations",
            "3",
            "Confirmations (blocks, including its own) that a write needs before it is \
             acknowledged",
        ),
        Flag::honoured(
            "block-spacing",
            "2s",
            "Target time between blocks; must be the same on all members, and cannot be changed \
             later",
        ),
        Flag::honoured(
            "mining-hashes",
            "256",
            "Hashes that this member tries every 5 ms when idle; 0 disables mining",
        ),
    ];

    const DISK_LOSS: DiskLoss = DiskLoss::Harmless;

    fn check(flags: &Chosen) -> Result<(), ConfigError> {
        confirmations(flags)?;
        spacing(flags)?;
        hashes(flags)?;
        Ok(())
    }

    fn options(from: &OptionSources<'_>) -> Result<Options, ConfigError> {
        let flags = from.flags;
        let spacing = spacing(flags)?;
        let miners = u32::try_from(from.founders.voters.len()).unwrap_or(u32::MAX);
        let mut options = Options::paced(spacing, miners, HASHES, SLICE_EVERY);
        options.mining = match hashes(flags)? {
            0 => Mining::Off,
            hashes => Mining::Hashing { hashes, every: SLICE_EVERY },
        };
        options.confirmations = confirmations(flags)?;
        options.settled_after = options.settled_after.max(options.confirmations);
        options.gossip_every = spacing.clamp(Duration::from_millis(100), Duration::from_secs(1));
        options.unix_at_zero = from.zero;
        options.chain = format!("{:x}", from.cluster);
        options.check().map_err(|wrong| ConfigError::new(wrong.to_string()))?;
        Ok(options)
    }

    fn check_found(options: &Options, records: &[AnyRecord]) -> Result<(), ConfigError> {
        let records: Vec<Record> = records.iter().map(AnyRecord::typed).cloned().collect();
        pow::check_chain_of(options, &records).map_err(|wrong| {
            ConfigError::new(format!("{wrong}; --block-spacing must keep its original value"))
        })
    }

    fn patience(flags: &Chosen) -> Duration {
        let expected = spacing(flags).unwrap_or_default()
            * confirmations(flags).map_or(1, |blocks| blocks as u32);
        (expected * PATIENCE_TIMES).max(super::PATIENCE)
    }

    fn offer(flags: &Chosen) -> Offer {
        const WRITES: Cell = Cell::Noted(
            "acknowledged once its block has the confirmations reported in the response's \
             synod-confirmations, all on this member's disk; a chain with more work may still roll \
             it back, and it is then mined again",
        );
        const TAKEN_BACK: &str =
            "a reorganisation may roll back what a session has seen; use an eventual read";
        Offer {
            writes: WRITES,
            groups: WRITES,
            compares: Cell::Noted(
                "compared at its block's position in the chain; a reorganisation rolls back both \
                 steps, and may change the result",
            ),
            linearizable: Cell::No(
                "finality is probabilistic, and a chain with more work may still arrive; use an \
                 eventual read",
            ),
            sequential: Cell::No(TAKEN_BACK),
            causal: Cell::No(TAKEN_BACK),
            revisions: Cell::Noted(
                "a reorganisation rolls back revisions: watches are then canceled",
            ),
            leases: Cell::No(
                "there is no leader to expire a lease, and a block's timestamp is chosen by its \
                 miner",
            ),
            reconfigure: Cell::No(
                "there is no membership to vote on; a member that has lost its disk restarts with \
                 its old flags and an empty data directory, and catches up by itself",
            ),
            transfer: Cell::No("all members mine; there is no leader"),
            users: Cell::No("a reorganisation may roll back the revocation of a permission"),
            confirmations: confirmations(flags).ok(),
            ..Offer::EVERYTHING
        }
    }
}

fn confirmations(flags: &Chosen) -> Result<u64, ConfigError> {
    Ok(flags.integer("confirmations", 1, CONFIRMATIONS_MAX)?.unsigned_abs())
}

fn hashes(flags: &Chosen) -> Result<u32, ConfigError> {
    Ok(u32::try_from(flags.integer("mining-hashes", 0, HASHES_MAX)?).unwrap_or(HASHES))
}

fn spacing(flags: &Chosen) -> Result<Duration, ConfigError> {
    let spacing = flags.span("block-spacing")?;
    if (SPACING_MIN..=SPACING_MAX).contains(&spacing) {
        return Ok(spacing);
    }
    let text = flags.text("block-spacing");
    Err(ConfigError::new(format!("--block-spacing={text}: expected a duration from 250ms to 1h")))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Every value out of range is refused with the allowed range; the timeout grows with the
    /// expected duration of a write.
    #[test]
    fn flags_are_checked() {
        let chosen = |given: &[(&str, &str)]| {
            Chosen::of(&crate::protocol::find("pow").expect("it is served").row, given)
                .expect("its own flags")
        };
        for (given, why) in [
            ("--confirmations=0", "expected a whole number from 1 to 100"),
            ("--confirmations=many", "expected a whole number from 1 to 100"),
            ("--block-spacing=100ms", "expected a duration from 250ms to 1h"),
            ("--block-spacing=2", "the unit is missing"),
            ("--block-spacing=2h", "expected a duration from 250ms to 1h"),
            ("--mining-hashes=-1", "expected a whole number from 0 to 8192"),
            ("--mining-hashes=100000", "expected a whole number from 0 to 8192"),
        ] {
            let flag =
                given.trim_start_matches("--").split_once('=').expect("a flag and its value");
            let wrong = Pow::check(&chosen(&[flag])).expect_err("it is out of range").to_string();
            assert!(wrong.contains(given) && wrong.contains(why), "{wrong}");
        }
        assert_eq!(Pow::check(&chosen(&[("mining-hashes", "0")])), Ok(()));
        assert_eq!(Pow::patience(&chosen(&[])), Duration::from_secs(120));
        assert_eq!(
            Pow::patience(&chosen(&[("confirmations", "1"), ("block-spacing", "250ms")])),
            super::super::PATIENCE
        );
    }
}
