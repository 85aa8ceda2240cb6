//! The search for a linearization, for any model: Wing and Gong's, as Lowe and Horn and Kroening
//! improved it.
//!
//! A configuration consists of the number of passed completions, the set of placed open operations,
//! and the model's state. From it any open operation that the model allows may be placed next; once
//! the operation with the next completion has been placed, that completion is passed. The history
//! is linearizable exactly if all completions can be passed (Wing and Gong, JPDC 1993). A
//! configuration met before is not entered again (Lowe, 2017): the open operations are a bit mask
//! over reused slots rather than over the whole history, and states are interned, so that one takes
//! some twenty bytes and not a bit for each operation.
//!
//! Four rules prune branches; each keeps at least one linearization if there is any:
//! 1. an operation that only reads, and agrees with the state, is placed at once: moving it to the
//!    front changes nothing;
//! 2. operations of unknown outcome that ask the same are used in order of invocation: the earlier
//!    one can stand for the later;
//! 3. one of unknown outcome is not placed if the next operation leads to the same state without
//!    it;
//! 4. one of unknown outcome that only reads is never placed.
//!
//! And one looks ahead: a state that cannot come to agree with the next read to complete, unless by
//! an operation that is already spent, is a dead end ([`Model::can_lead_to`],
//! [`Model::resets_to`]).
//!
//! `plan.rs` prepares the history, `states.rs` and `transitions.rs` turn the model into numbers,
//! and `searcher.rs` has the main loop and these rules. A search that is not over after 200,000
//! steps continues in `parallel.rs`, if there are threads for it.
//!
//! Complexity: exponential in the number of operations open at once, linear in the length for a
//! fixed number.

use std::ops::ControlFlow;

use crate::budget::Budget;
use crate::model::Model;
use crate::verdict::Limit;

pub use super::entry::{Entry, Search};
use super::parallel;
pub use super::plan::OPEN_MAX;
use super::plan::Plan;
use super::searcher::Searcher;
use super::states::{self, StateSpace};

/// Looks for a linearization of `entries`, which must be sorted by invocation.
pub fn search<M: Model>(model: &M, entries: &[Entry<'_, M>], budget: &Budget<'_>) -> Search {
    search_alone_for(STEPS_ALONE_MAX, model, entries, budget)
}

/// After so many steps on one thread the budget's other threads join in: less is over before they
/// would have begun.
pub(super) const STEPS_ALONE_MAX: u64 = 200_000;

/// The search, on one thread for `alone` steps and on as many as the budget allows from then on.
pub(super) fn search_alone_for<M: Model>(
    alone: u64,
    model: &M,
    entries: &[Entry<'_, M>],
    budget: &Budget<'_>,
) -> Search {
    search_plan(&Plan::new(model, entries), states::of(model, entries), alone, budget)
}

/// Searches with the narrowest bit mask that fits, because every visited configuration holds one.
fn search_plan<'a>(
    plan: &'a Plan,
    states: Box<dyn StateSpace<'a> + 'a>,
    alone: u64,
    budget: &Budget<'_>,
) -> Search {
    match plan.slots {
        0..=64 => run(Searcher::<1>::new(plan, states), alone, budget),
        65..=128 => run(Searcher::<2>::new(plan, states), alone, budget),
        129..=256 => run(Searcher::<4>::new(plan, states), alone, budget),
        257..=OPEN_MAX => run(Searcher::<16>::new(plan, states), alone, budget),
        _ => plan.exhausted(Limit::Memory, 0),
    }
}

fn run<const W: usize>(mut searcher: Searcher<'_, W>, alone: u64, budget: &Budget<'_>) -> Search {
    match searcher.run(alone, budget) {
        ControlFlow::Break(result) => result,
        ControlFlow::Continue(stack) => parallel::resume(searcher, stack, budget),
    }
}
