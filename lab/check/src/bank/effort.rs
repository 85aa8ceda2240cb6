//! Counts steps and memory against one budget, for the search that orders a bank. That search spans
//! the modules `ledger`, `gap` and `timeouts`, which share this counter.
//!
//! A step is a small unit of work, such as looking at one transfer. The counter stops nothing by
//! itself: the search reports its work with `spend`, and gives up when it sees `is_exhausted`.

use crate::budget::{Budget, STEPS_BETWEEN_LOOKS};

/// The steps and the memory that a search has used.
pub(super) struct Effort<'a> {
    budget: Budget<'a>,
    steps: u64,
    /// In bytes. Memory that is freed is not subtracted, so this errs on the high side.
    memory: usize,
    /// The step count at which the budget is checked next. A check may read a clock, which is too
    /// slow for every step. It starts at 0, so that a deadline that has already passed is noticed
    /// at the first step.
    next_check: u64,
    is_exhausted: bool,
}

impl<'a> Effort<'a> {
    pub(super) fn new(budget: Budget<'a>) -> Effort<'a> {
        Effort { budget, steps: 0, memory: 0, next_check: 0, is_exhausted: false }
    }

    pub(super) fn steps(&self) -> u64 {
        self.steps
    }

    /// Counts steps, and checks all limits of the budget if a check is due. So the search may
    /// exceed a limit by about `STEPS_BETWEEN_LOOKS` steps before it notices.
    pub(super) fn spend(&mut self, steps: usize) {
        self.steps += steps as u64;
        if self.steps >= self.next_check {
            self.next_check = self.steps + STEPS_BETWEEN_LOOKS;
            self.is_exhausted = self.budget.over(self.steps, self.memory).is_some();
        }
    }

    /// Counts memory, but does not check its limit. The next check in `spend` does that.
    pub(super) fn add_memory(&mut self, bytes: usize) {
        self.memory += bytes;
    }

    /// Whether the last check found the budget used up.
    pub(super) fn is_exhausted(&self) -> bool {
        self.is_exhausted
    }
}
