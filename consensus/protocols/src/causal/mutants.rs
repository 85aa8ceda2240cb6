//! The rules of causal broadcast that tests leave out, one at a time, to see whether tests and
//! simulations notice.
//!
//! Search for a mutant's name to find the rule that it breaks. Without the cargo feature `mutants`
//! they are compiled out.

use synod_core::Vector;

use super::{Causal, Options};
use crate::options::has_mutants;

synod_core::mutants! {
    /// Delivers a cast before what it depends on, in the order of its origin alone (causal order
    /// becomes FIFO).
    IgnoresDependencies,
    /// Lists only the older half of each other origin's accepted casts as dependencies, and so
    /// forgets what it read recently.
    ForgetsWhatItRead,
    /// Its clock does not advance on accepting a later cast: its next write may lose against a
    /// value it had read.
    ClockIgnoresOthers,
    /// The clock is reset by a restart, although later timestamps were issued.
    ClockNotDurable,
    /// The last write is the one that arrived last, at each replica.
    LastToArriveWins,
    /// Answers its clients before its own disk has the write.
    AnswersBeforeDisk,
    /// Casts before its own disk has the cast: after a crash another one gets its number.
    CastsBeforeDisk,
    /// Confirms what its disk does not hold yet.
    ConfirmsBeforeDisk,
    /// Never retransmits: a lost message stays lost.
    NeverSaysAgain,
    /// Passes on only its own casts, also when another origin is gone.
    NeverPassesOn,
    /// Installing a snapshot drops the casts that it lacks.
    SnapshotForgetsOwn,
    /// Two states are not merged: the received state replaces the local one.
    OverwritesInsteadOfMerging,
    /// A session's token is ignored: another replica answers with what it has.
    IgnoresTokens,
    /// Computes the floor from the members that responded, without waiting for silent ones.
    FloorIgnoresTheSilent,
    /// Keeps the floor from before a snapshot was installed, although the casts that it lacks are
    /// delivered again.
    FloorForgetsWhatComesAgain,
}

has_mutants!(Causal);

/// For [`Mutant::ForgetsWhatItRead`]: the older half of each origin's casts.
pub(super) fn halved(vector: &Vector) -> Vector {
    vector.iter().map(|(origin, count)| (origin, count / 2)).collect()
}

impl Options {
    /// Whether the server ignores the clients' session tokens: a mutant outside of the protocol.
    #[must_use]
    pub fn ignores_tokens(&self) -> bool {
        self.has(Mutant::IgnoresTokens)
    }
}
