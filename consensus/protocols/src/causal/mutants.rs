//! The rules of causal broadcast that tests leave out, one at a time, to see whether tests and
//! simulations notice.
//!
//! Each rule that has a mutant is a function here; without the cargo feature `mutants` its
//! exception is constantly false and costs nothing.

use synod_core::{NodeId, Output, Stamp, Vector};

use super::clock::Clock;
use super::log::{Entry, Log, Prefix};
use super::message::{Cast, Message};
use super::{Causal, Options};
use crate::options::{has_mutants, promises};

synod_core::mutants! {
    /// Delivers a cast before what it depends on, in the order of its origin alone (causal order
    /// becomes FIFO).
    IgnoresDependencies,
    /// Lists only dependencies that its last cast did not, and so forgets what it read from others
    /// since a restart.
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
promises!(Causal);

/// Rules of causal order.
impl Causal {
    /// A cast is accepted after everything that it depends on.
    pub(super) fn has_dependencies(&self, cast: &Cast) -> bool {
        self.log.accepted().dominates(&cast.past) || self.has(Mutant::IgnoresDependencies)
    }

    /// A new cast depends on everything that was accepted from others.
    pub(super) fn dependencies(&self) -> Vector {
        let accepted = self.log.accepted().without(self.id);
        if self.has(Mutant::ForgetsWhatItRead) {
            return accepted.iter().map(|(origin, count)| (origin, count / 2)).collect();
        }
        accepted
    }

    /// The clock never falls behind an accepted cast.
    pub(super) fn observe_clock(&mut self, cast: &Cast) {
        if cast.origin == self.id || !self.has(Mutant::ClockIgnoresOthers) {
            self.clock.observe(cast.last_clock());
        }
    }

    /// The last write is the one with the highest clock, at every replica.
    pub(super) fn stamp(&self, cast: &Cast) -> Stamp {
        let mut stamp = cast.stamp(self.floor());
        if self.has(Mutant::LastToArriveWins) {
            stamp.clock = self.delivered.at().0 << 20;
        }
        stamp
    }

    /// Silent members hold the floor down: whether this one is left out.
    pub(super) fn is_left_out(&self, floor: Option<u64>) -> bool {
        floor.is_none_or(|floor| floor == 0) && self.has(Mutant::FloorIgnoresTheSilent)
    }

    /// What an adopted snapshot lacks is delivered again, and holds the floor down until then.
    pub(super) fn delivers_again(&self) -> Option<u64> {
        let (upto, below) = self.again?;
        (self.delivered.at() < upto && !self.has(Mutant::FloorForgetsWhatComesAgain))
            .then_some(below)
    }
}

/// Rules of durability and repair.
impl Causal {
    /// A cast is delivered once it is durable.
    pub(super) fn may_deliver(&self, entry: &Entry) -> bool {
        entry.lsn <= self.durable || self.has(Mutant::AnswersBeforeDisk)
    }

    /// A new cast waits for the disk: after a crash another one could get its number.
    pub(super) fn send_cast(&self, to: NodeId, cast: Message, out: &mut Output<Self>) {
        self.send_durably(to, cast, Mutant::CastsBeforeDisk, out);
    }

    /// A replica confirms what it has delivered, which is durable.
    pub(super) fn confirmed(&self) -> Vector {
        let early = self.has(Mutant::ConfirmsBeforeDisk);
        if early { self.log.accepted().clone() } else { self.delivered.vector.clone() }
    }

    /// Lost casts are sent again.
    pub(super) fn is_up_to_date(&self, known: &Vector) -> bool {
        known.dominates(&self.delivered.vector) || self.has(Mutant::NeverSaysAgain)
    }

    /// Every replica passes on the casts of others, whose origin may be gone.
    pub(super) fn passes_on(&self, cast: &Cast) -> bool {
        cast.origin == self.id || !self.has(Mutant::NeverPassesOn)
    }

    /// A snapshot can only be adopted if it has everything that this log has dropped; otherwise it
    /// is merged.
    pub(super) fn may_adopt(&self, past: &Prefix) -> bool {
        past.vector.dominates(&self.log.base().vector)
            || self.has(Mutant::OverwritesInsteadOfMerging)
    }

    /// What an adopted snapshot lacks stays in the log.
    pub(super) fn rebase(&mut self, past: &Prefix) {
        self.log.rebase(past.clone());
        if self.has(Mutant::SnapshotForgetsOwn) {
            self.log = Log::new(past.clone());
        }
    }
}

impl Options {
    /// After a restart the clock continues after everything in the log.
    pub(super) fn clock_after(&self, log: &Log) -> Clock {
        let mut clock = Clock::new(self.zero);
        if !self.has(Mutant::ClockNotDurable) {
            clock.observe(log.base().clock);
            log.entries().for_each(|entry| clock.observe(entry.cast.last_clock()));
        }
        clock
    }

    /// Whether the server ignores the clients' session tokens: a mutant outside of the protocol.
    #[must_use]
    pub fn ignores_tokens(&self) -> bool {
        self.has(Mutant::IgnoresTokens)
    }
}
