//! The validity of blocks (section 5, step 5; the rules are Bitcoin's `CheckBlock` and
//! `ContextualCheckBlock`).
//!
//! A miner that breaks a rule has wasted its work, because no replica extends such a block. Every
//! rule depends on the block and its chain alone, so all replicas agree, with one exception: the
//! limit for times in the future uses the local clock. So a block from the future is not invalid
//! for ever; it is rejected now, and may be requested again.

use synod_core::{CommandId, Time, mutant};

use super::block::Block;
use super::header::{BadWork, Hash, Header};
use super::seen::{ORIGINS_MAX, is_too_old, raised};
use super::tree::{MEDIAN_OF, Tree};
use super::work::{U256, bits_of, retarget, target_of};
use super::{Mutant, Options};

/// Why a block is rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Invalid {
    /// The header has no valid proof of work.
    #[error("{0}")]
    Work(#[from] BadWork),
    /// The height is not its parent's plus one.
    #[error("the height is {said}, but its parent's is {parent}")]
    Height {
        /// The height in the coinbase.
        said: u64,
        /// The parent's height.
        parent: u64,
    },
    /// The difficulty is wrong.
    #[error("bits are {said:08x}, expected {expected:08x}")]
    Difficulty {
        /// The header's bits.
        said: u32,
        /// The expected bits.
        expected: u32,
    },
    /// Not later than the median of the eleven blocks before.
    #[error("its time {time} is not later than the median {median} of the blocks before")]
    TooEarly {
        /// The header's time.
        time: u32,
        /// The median.
        median: u32,
    },
    /// Too far ahead of this replica's clock.
    #[error("its time {time} is more than {ahead_max} s ahead of {now}")]
    TooLate {
        /// The header's time.
        time: u32,
        /// This replica's time.
        now: u64,
        /// The limit.
        ahead_max: u64,
    },
    /// The merkle root does not match the body.
    #[error("the merkle root does not match the body")]
    Merkle,
    /// Too many bytes.
    #[error("it has {bytes} bytes where {bytes_max} are allowed")]
    TooLarge {
        /// Its size.
        bytes: usize,
        /// The limit.
        bytes_max: usize,
    },
    /// A command is on the chain already, or twice in the block.
    #[error("{0:?} is in the chain already")]
    Repeated(CommandId),
    /// A command's number is too far below others of its origin.
    #[error("{0:?} is too old")]
    TooOld(CommandId),
    /// The chain would have too many origins.
    #[error("more than {ORIGINS_MAX} origins")]
    TooManyOrigins,
}

/// This replica's wall clock, in seconds since 1970.
pub(super) fn unix(now: Time, options: &Options) -> u64 {
    options.unix_at_zero.saturating_add(std::time::Duration::from_nanos(now.0)).as_secs()
}

/// Checks the rules that depend on the block alone.
pub(super) fn check_alone(block: &Block, options: &Options) -> Result<(), Invalid> {
    check_work(&block.header, options)?;
    // A single command may exceed the limit, or it could never be mined.
    let bytes = block.bytes();
    if bytes > options.block_bytes_max && block.batch.len() > 1 {
        return Err(Invalid::TooLarge { bytes, bytes_max: options.block_bytes_max });
    }
    // The merkle root does not rule this out: repeating the last commands can leave it unchanged.
    let repeated = block.repeated();
    mutant!(options, MinedTwice => let repeated = None);
    if let Some(id) = repeated {
        return Err(Invalid::Repeated(id));
    }
    // The work covers only the header. Anyone could otherwise attach other commands to it.
    mutant!(options, NoMerkle => return Ok(()));
    if block.merkle_root() != block.header.merkle {
        return Err(Invalid::Merkle);
    }
    Ok(())
}

/// Checks the proof of work. Without it, rewriting the chain would cost nothing.
fn check_work(header: &Header, options: &Options) -> Result<(), BadWork> {
    let limit = options.limit();
    mutant!(options, AnyBits => let limit = U256::MAX);
    let outcome = header.check_work(limit);
    mutant!(options, NoWork => if outcome == Err(BadWork::TooLittle) { return Ok(()) });
    outcome
}

/// Checks the rules that depend on the block's chain. The block's parent must be in the tree.
pub(super) fn check_in_chain(
    block: &Block,
    now: Time,
    tree: &Tree,
    options: &Options,
) -> Result<(), Invalid> {
    let parent: Hash = block.header.previous;
    let height = tree.height(parent).expect("the parent is known");
    if block.height != height + 1 {
        return Err(Invalid::Height { said: block.height, parent: height });
    }
    // The chain determines the difficulty. A miner that chose its own could produce confirmations
    // cheaply.
    let expected = tree.next_bits(parent, options);
    mutant!(options, AnyBits => let expected = block.header.bits);
    if block.header.bits != expected {
        return Err(Invalid::Difficulty { said: block.header.bits, expected });
    }
    check_time(&block.header, now, tree, options)?;
    check_commands(block, tree, options)
}

/// Checks a block's time from both sides. The difficulty follows from these times: a miner that
/// could make a period look longer would make the next one easier.
fn check_time(header: &Header, now: Time, tree: &Tree, options: &Options) -> Result<(), Invalid> {
    let time = header.time;
    // Clocks differ, so a block may be older than its parent. A few wrong clocks cannot move a
    // median far.
    let median = tree.median_time(header.previous);
    let is_too_early = time <= median;
    mutant!(options, NoMedianTime => let is_too_early = false);
    if is_too_early {
        return Err(Invalid::TooEarly { time, median });
    }
    let now = unix(now, options);
    let ahead_max = options.future_max.as_secs();
    mutant!(options, NoTwoHours => return Ok(()));
    if u64::from(time) > now.saturating_add(ahead_max) {
        return Err(Invalid::TooLate { time, now, ahead_max });
    }
    Ok(())
}

/// Checks that no command would be executed twice on the block's chain: the store's form of a
/// double spend.
fn check_commands(block: &Block, tree: &Tree, options: &Options) -> Result<(), Invalid> {
    let parent = block.header.previous;
    let highest = tree.highest(parent);
    for command in block.batch.iter() {
        // The chain may have forgotten whether it contains a command this old.
        if is_too_old(highest, command.id) {
            return Err(Invalid::TooOld(command.id));
        }
        mutant!(options, MinedTwice => continue);
        if tree.holds(command.id, parent) {
            return Err(Invalid::Repeated(command.id));
        }
    }
    // Origins are never forgotten, so their number must be limited.
    if raised(highest, block.batch.iter().map(|command| command.id)).len() > ORIGINS_MAX {
        return Err(Invalid::TooManyOrigins);
    }
    Ok(())
}

/// Checks consecutive headers of a chain, the first of which has the height `lowest`: links, work,
/// targets and median times. It checks the headers of a peer's snapshot, and serves tests as a
/// second implementation of the tree's rules. The first header, and whatever depends on earlier
/// headers, is not checked.
///
/// # Errors
/// The invalid header, and the rule that it breaks.
pub fn check_chain(headers: &[Header], lowest: u64, options: &Options) -> Result<(), String> {
    let limit = options.limit();
    for (place, header) in headers.iter().enumerate().skip(1) {
        let height = lowest + place as u64;
        let wrong = |what: &str| Err(format!("block {height}:{}: {what}", header.hash()));
        let before = &headers[place - 1];
        if header.previous != before.hash() {
            return wrong("it does not name the block before it");
        }
        if let Err(why) = header.check_work(limit) {
            return wrong(&why.to_string());
        }
        let mut times: Vec<u32> = headers[place.saturating_sub(MEDIAN_OF)..place]
            .iter()
            .map(|header| header.time)
            .collect();
        // Fewer times give the true median only at the beginning of the chain.
        if times.len() == MEDIAN_OF || lowest == 0 {
            times.sort_unstable();
            if header.time <= times[times.len() / 2] {
                return wrong("it is not later than the median of the eleven before it");
            }
        }
        let period = options.retarget_blocks;
        let expected = if !height.is_multiple_of(period) {
            before.bits
        } else {
            // The genesis block's time is arbitrary, so the first period begins at height 1.
            let first_height = (height - period).max(1);
            let Some(first) =
                first_height.checked_sub(lowest).and_then(|place| headers.get(place as usize))
            else {
                continue;
            };
            let target = target_of(before.bits).map_err(|why| why.to_string())?;
            bits_of(retarget(target, first.time, before.time, options.timespan(), limit))
        };
        if header.bits != expected {
            return wrong(&format!("its bits are {:08x}, expected {expected:08x}", header.bits));
        }
    }
    Ok(())
}
