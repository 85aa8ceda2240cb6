//! The rules of proof of work that tests leave out, one at a time, to see whether tests and
//! simulations notice.
//!
//! Each rule that has a mutant is a function here; without the cargo feature `mutants` its
//! exception is constantly false and costs nothing.

use super::block::Block;
use super::header::BadWork;
use super::rules::Invalid;
use super::tree::Node;
use super::work::{U256, clamped};
use super::{Options, Pow};

synod_core::mutants! {
    /// The highest chain wins, not the one with the most work (Bitcoin before version 0.3.3).
    HeightWins,
    /// A block may be older than the median of the eleven before it.
    NoMedianTime,
    /// A block's timestamp may be arbitrarily far in the future.
    NoTwoHours,
    /// Adjusting the difficulty overflows 256 bits and wraps.
    RetargetOverflow,
    /// A block's bits may be anything, above the limit, too.
    AnyBits,
    /// A block's hash is not compared with its target.
    NoWork,
    /// The merkle root is not compared with the body.
    NoMerkle,
    /// A command may be mined twice on one chain.
    MinedTwice,
    /// Blocks are delivered before they are on the own disk.
    DeliversBeforeDisk,
    /// After a reorganisation, deliveries continue without a rollback.
    NoRewind,
    /// Commands of stale blocks are not returned to the pending pool.
    ForgetsLosers,
    /// A block is delivered one confirmation early.
    OneTooFew,
    /// A block whose parent is unknown is discarded, and the parent is not requested.
    NeverAsks,
    /// A snapshot includes blocks that are not settled.
    SettlesEarly,
}

impl Options {
    #[cfg(feature = "mutants")]
    pub(super) fn has(&self, mutant: Mutant) -> bool {
        self.mutant == Some(mutant)
    }

    #[cfg(not(feature = "mutants"))]
    #[inline]
    pub(super) fn has(&self, _: Mutant) -> bool {
        false
    }
}

/// Rules of validity.
impl Options {
    /// A block that breaks a rule is rejected.
    pub(super) fn reject(&self, reason: Invalid) -> Result<(), Invalid> {
        let mutant = match reason {
            Invalid::Work(BadWork::TooLittle) => Mutant::NoWork,
            Invalid::Difficulty { .. } => Mutant::AnyBits,
            Invalid::TooEarly { .. } => Mutant::NoMedianTime,
            Invalid::TooLate { .. } => Mutant::NoTwoHours,
            Invalid::Merkle => Mutant::NoMerkle,
            Invalid::Repeated(_) => Mutant::MinedTwice,
            _ => return Err(reason),
        };
        if self.has(mutant) { Ok(()) } else { Err(reason) }
    }

    /// No block is easier to mine than the limit allows.
    pub(super) fn easiest_target(&self) -> U256 {
        if self.has(Mutant::AnyBits) { U256::MAX } else { self.limit() }
    }

    /// The next target, from the last one and the time that its blocks took.
    pub(super) fn next_target(&self, target: U256, (first, last): (u32, u32)) -> U256 {
        let (timespan, limit) = (self.timespan(), self.limit());
        if self.has(Mutant::RetargetOverflow) {
            let wrapped = target.wrapping_times(clamped(first, last, timespan));
            return wrapped.times_over(1, timespan).min(limit).max(U256::ONE);
        }
        super::work::retarget(target, first, last, timespan, limit)
    }
}

/// Rules of the best chain.
impl Options {
    /// The chain with the most work wins, not the longest one.
    pub(super) fn is_better(
        &self,
        (block, work): (&Block, U256),
        (height, best): (u64, U256),
    ) -> bool {
        if self.has(Mutant::HeightWins) { block.height > height } else { work > best }
    }

    /// A replica asks for unknown parents.
    pub(super) fn asks(&self) -> bool {
        !self.has(Mutant::NeverAsks)
    }

    /// The commands of blocks that left the best chain are mined again.
    pub(super) fn mines_again(&self) -> bool {
        !self.has(Mutant::ForgetsLosers)
    }

    /// The last settled height of a chain that ends at `tip`.
    pub(super) fn settled_at(&self, tip: u64) -> u64 {
        if self.has(Mutant::SettlesEarly) {
            u64::MAX
        } else {
            tip.saturating_sub(self.settled_after)
        }
    }

    /// The number of confirmations with which a block is delivered.
    pub(super) fn needed_confirmations(&self) -> u64 {
        let early = self.has(Mutant::OneTooFew);
        if early { self.confirmations.saturating_sub(1).max(1) } else { self.confirmations }
    }
}

/// Rules of deliveries.
impl Pow {
    /// A block is delivered once it is durable.
    pub(super) fn may_deliver(&self, node: &Node) -> bool {
        node.lsn <= self.durable || self.options.has(Mutant::DeliversBeforeDisk)
    }

    /// After a reorganisation the deliveries between these heights are taken back.
    pub(super) fn takes_back(&mut self, after: u64, before: u64) -> bool {
        if self.options.has(Mutant::NoRewind) {
            let missing = after + 1..=before;
            let lost = missing.map_while(|height| self.tree.active_at(height)).collect::<Vec<_>>();
            self.delivered.extend(lost);
            return false;
        }
        true
    }
}
