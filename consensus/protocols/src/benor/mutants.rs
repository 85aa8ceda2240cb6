//! The rules of Ben-Or's protocol that tests leave out, one at a time, to see whether tests and
//! simulations notice.
//!
//! Each rule that has a mutant is a function here; without the cargo feature `mutants` its
//! exception is constantly false and costs nothing.

use super::{BenOr, Record};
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

impl BenOr {
    /// One more proposal than may come from replicas that stop decides.
    pub(super) fn decisive(&self) -> usize {
        if self.has(Mutant::OneDecides) { 1 } else { self.faults() + 1 }
    }

    /// More than half of all must report a value before it is proposed: so two values never are in
    /// one round.
    pub(super) fn is_majority(&self, reports: usize) -> bool {
        reports * 2 + if self.has(Mutant::HalfProposes) { 2 } else { 0 } > self.members.voters.len()
    }

    /// A proposed value is taken over, and a coin is thrown only without one.
    pub(super) fn taken(&self, proposed: Option<bool>) -> Option<bool> {
        proposed.filter(|_| !self.has(Mutant::CoinAlways))
    }

    /// After a crash a replica repeats what it said.
    pub(super) fn forgets(&self, record: &Record) -> bool {
        let is_said = matches!(record, Record::Reported { .. } | Record::Proposed { .. });
        is_said && self.has(Mutant::ForgetsWhatItSaid)
    }
}
