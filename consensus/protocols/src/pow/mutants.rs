//! The rules of proof of work that tests leave out, one at a time, to see whether tests and
//! simulations notice.
//!
//! Search for a mutant's name to find the rule that it breaks. Without the cargo feature `mutants`
//! they are compiled out.

use super::work::{U256, clamped};
use super::{Options, Pow};
use crate::options::has_mutants;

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

has_mutants!(Pow);

/// For [`Mutant::RetargetOverflow`].
pub(super) fn wrapped_target(target: U256, first: u32, last: u32, options: &Options) -> U256 {
    let timespan = options.timespan();
    let wrapped = target.wrapping_times(clamped(first, last, timespan));
    wrapped.times_over(1, timespan).min(options.limit()).max(U256::ONE)
}

impl Pow {
    /// For [`Mutant::NoRewind`]: counts the best chain as delivered up to this height.
    pub(super) fn pretend_delivered(&mut self, height: u64) {
        let missing = self.delivered_height() + 1..=height;
        self.delivered.extend(missing.map_while(|height| self.tree.active_at(height)));
    }
}
