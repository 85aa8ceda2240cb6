//! What the `search` for a sequential order has learned from its deadlocks.
//!
//! With the no-good {a before b, c before d}, once a has gone before b, the write c must wait for
//! d. Without no-goods the search would run into the same deadlock again after each unrelated
//! choice.

use foldhash::fast::FixedState;
use hashbrown::HashMap;

use super::execution::Execution;
use crate::reads_from::Op;

/// Of two writes to one key, `first` goes before `second`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Choice {
    pub(super) first: Op,
    pub(super) second: Op,
}

impl Choice {
    /// Whether `first` is executed, and `second` was executed later or not at all. An operation's
    /// place is `u32::MAX` if it is not executed. So one comparison covers both cases, and is false
    /// if neither write is executed.
    fn is_made(self, execution: &Execution<'_>) -> bool {
        execution.place(self.first) < execution.place(self.second)
    }
}

/// Why a write must not be executed yet.
pub(super) struct Forbidden<'a> {
    /// The no-good that the write would *complete*: all its choices would then be made.
    pub(super) no_good: &'a [Choice],
    /// The other write, which must go first. It is `None` if any one of several would do: with the
    /// no-good {a before b, a before c}, the write a can go after either b or c.
    pub(super) waits_for: Option<Op>,
}

impl Forbidden<'_> {
    /// The choices that are made already, and because of which `write` must wait. `write` is not
    /// executed, so the choices in which it goes first are the ones that are not made yet.
    pub(super) fn causes(&self, write: Op) -> Vec<Choice> {
        self.no_good.iter().copied().filter(|choice| choice.first != write).collect()
    }
}

/// All no-goods so far. None is ever forgotten, so the search never repeats a combination of
/// choices that has failed. There are finitely many combinations, so the search terminates.
#[derive(Default)]
pub(super) struct NoGoods {
    all: Vec<Vec<Choice>>,
    /// For a write, the indexes of the no-goods that have a choice in which it goes first. A choice
    /// is made when its first write is executed, so the write can complete no other no-good.
    by_first_write: HashMap<Op, Vec<u32>, FixedState>,
    /// The number of choices in all no-goods together.
    choices: usize,
}

impl NoGoods {
    pub(super) fn count(&self) -> usize {
        self.all.len()
    }

    /// A rough size in bytes. The factor allows for the lists and the index around the choices.
    pub(super) fn memory(&self) -> usize {
        3 * self.choices * size_of::<Choice>()
    }

    pub(super) fn learn(&mut self, no_good: Vec<Choice>) {
        let index = self.all.len() as u32;
        self.choices += no_good.len();
        for choice in &no_good {
            let indexes = self.by_first_write.entry(choice.first).or_default();
            // A write may go first in several choices of this no-good, but needs only one entry.
            if indexes.last() != Some(&index) {
                indexes.push(index);
            }
        }
        self.all.push(no_good);
    }

    /// Finds a no-good that `write` would complete if it were executed now.
    pub(super) fn forbidding(&self, execution: &Execution<'_>, write: Op) -> Option<Forbidden<'_>> {
        for &index in self.by_first_write.get(&write)? {
            let no_good = &self.all[index as usize];
            // Executing the write now would put it before each write that is not executed yet.
            let would_make =
                |choice: &Choice| choice.first == write && !execution.is_executed(choice.second);
            let would_complete =
                no_good.iter().all(|choice| would_make(choice) || choice.is_made(execution));
            if !would_complete {
                continue;
            }
            // `own` are the choices in which `write` goes first. Once the `second` of any of them
            // is executed, that choice can no longer be made, and this no-good lets `write` go. So
            // `write` waits for one particular operation only if there is just one such choice.
            let mut own = no_good.iter().filter(|choice| choice.first == write);
            let waits_for = match (own.next(), own.next()) {
                (Some(only), None) => Some(only.second),
                _ => None,
            };
            return Some(Forbidden { no_good, waits_for });
        }
        None
    }
}
