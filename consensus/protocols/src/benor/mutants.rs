//! The rules of Ben-Or's protocol that tests leave out, one at a time, to see whether tests and
//! simulations notice.
//!
//! Each mutant is planted by a `mutant!` line in `rounds`, next to the rule that it breaks.

use super::BenOr;
use crate::options::has_mutants;

synod_core::mutants! {
    /// A single proposal decides, instead of f + 1.
    OneDecides,
    /// Half of the reports are enough for a proposal: two values may be proposed in one round.
    HalfProposes,
    /// The coin is flipped even when a value was proposed.
    CoinAlways,
    /// Sent messages are forgotten in a crash.
    ForgetsWhatItSaid,
}

has_mutants!(BenOr);
