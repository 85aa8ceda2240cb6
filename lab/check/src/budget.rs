//! The limits of a check, and its interface for time, progress and cancellation.
//!
//! Checking a history is NP-complete for several levels, so a search may need more time or memory
//! than there is. It therefore calls [`Budget::over`] every few thousand steps. At a limit the
//! verdict is unknown and names the limit; nothing is ever guessed.
//!
//! The checker has no clock of its own. The caller provides the time through a [`Watcher`]: the
//! command line uses a real clock, and tests use none.

use std::time::Duration;

/// The environment of a check: a clock, a receiver of progress, a way to cancel.
pub trait Watcher: Sync {
    /// The time since any fixed moment. The default stands still, so that every measured duration
    /// is zero.
    fn now(&self) -> Duration {
        Duration::ZERO
    }

    /// Reports that `done` of `all` steps of `phase` are finished. Any thread may call it.
    fn progress(&self, phase: &str, done: u64, all: u64) {
        let _ = (phase, done, all);
    }

    /// Whether the check should stop. The remaining verdicts are then unknown.
    fn cancelled(&self) -> bool {
        false
    }
}

/// A watcher without a clock, progress or cancellation.
pub struct Nobody;

impl Watcher for Nobody {}

/// An exhausted budget, or another reason for an unknown verdict.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Limit {
    /// A search took more than [`Budget::steps_max`] steps.
    Steps,
    /// A check needed more memory than [`Budget::memory_max`].
    Memory,
    /// More operations were open at once than the search can track, which is 1,024. An operation of
    /// unknown outcome stays open. Plain registers have no such limit.
    OpenOperations,
    /// Other properties were [required](crate::Wanted::Required), so this one got few steps or none.
    NotRequired,
    /// The [`Budget::deadline`] passed.
    Time,
    /// [`Watcher::cancelled`] asked the check to stop.
    Cancelled,
    /// The history has no shared clock, so real time is not known.
    NoSharedClock,
    /// The level's checker must know which write each read saw, but several writes wrote the value
    /// that a read returned.
    AmbiguousReads,
    /// No checker can judge this level for this history, or the history shows too little.
    Unsupported,
}

impl Limit {
    /// The name in JSON and in messages.
    pub fn name(self) -> &'static str {
        match self {
            Limit::Steps => "steps",
            Limit::Memory => "memory",
            Limit::OpenOperations => "open-operations",
            Limit::NotRequired => "not-required",
            Limit::Time => "time",
            Limit::Cancelled => "cancelled",
            Limit::NoSharedClock => "no-shared-clock",
            Limit::AmbiguousReads => "ambiguous-reads",
            Limit::Unsupported => "unsupported",
        }
    }
}

/// The limits of one check. Use the same budget for all levels of a history: the deadline then
/// bounds the whole check, while each search counts its own steps.
#[derive(Clone, Copy)]
pub struct Budget<'a> {
    /// The number of search steps for each level and key. A step places one operation in an order.
    pub steps_max: u64,
    /// Bytes for remembered search states, over all threads.
    pub memory_max: usize,
    /// The value of [`Watcher::now`] at which to stop; `None` for no time limit. It needs a
    /// watcher with a clock, because the time of the default watcher stays at zero.
    pub deadline: Option<Duration>,
    /// The number of threads that a check may use.
    pub threads: usize,
    /// The source of time and cancellation, and the receiver of progress.
    pub watcher: &'a dyn Watcher,
}

/// How many steps a search may take between two calls of [`Budget::over`]. A smaller number stops a
/// search sooner after a limit, but reads the clock more often.
pub const STEPS_BETWEEN_LOOKS: u64 = 4096;

impl Default for Budget<'static> {
    fn default() -> Budget<'static> {
        Budget {
            // These are round numbers; the memory is 1 GiB. Larger limits decide more histories,
            // but a search that cannot succeed then takes longer to give up.
            steps_max: 200_000_000,
            memory_max: 1 << 30,
            deadline: None,
            threads: 1,
            watcher: &Nobody,
        }
    }
}

impl Budget<'_> {
    /// Whether the deadline has passed, or the check was cancelled.
    pub(crate) fn has_expired(&self) -> bool {
        self.over(0, 0).is_some()
    }

    /// The limit that a search has exceeded after `steps` steps with `memory` bytes in use; `None`
    /// if it may continue. If several limits are exceeded, any of them would explain the stop, and
    /// the first in the order of `Limit` is returned.
    pub fn over(&self, steps: u64, memory: usize) -> Option<Limit> {
        if steps > self.steps_max {
            Some(Limit::Steps)
        } else if memory > self.memory_max {
            Some(Limit::Memory)
        } else if self.deadline.is_some_and(|deadline| self.watcher.now() >= deadline) {
            Some(Limit::Time)
        } else if self.watcher.cancelled() {
            Some(Limit::Cancelled)
        } else {
            None
        }
    }
}
