//! The search for a linearization, for any model: the algorithm of Wing and Gong (JPDC 1993), as
//! improved by Lowe ("Testing for linearizability", 2017) and by Horn and Kroening (FORTE 2015).
//!
//! The search goes through the completions in order of time, and builds an order of its *entries*:
//! the operations that took effect, or may have. An operation is *open* from its invocation to its
//! completion. Any open operation whose reply the model allows may be *placed* next in the order. A
//! completion can be *passed* once its operation is placed. The history is linearizable exactly if
//! all completions can be passed. Otherwise the search is *stuck* at some entry. The work is
//! counted in *steps*: attempts to place an operation.
//!
//! For example, writes of 1 and 2 overlap, and a later read returns 1. The order "1, 2" passes the
//! completions of both writes, but cannot place the read. The search backtracks and finds "2, 1".
//!
//! A *configuration* is the number of passed completions, the set of open operations that are
//! placed, and the model's state. It determines everything that can follow, so no configuration is
//! explored twice (Lowe). One takes some twenty bytes, because states are numbered, and the set has
//! a bit only for each open operation.
//!
//! An operation of unknown outcome has no completion. It stays open for ever, and may be placed,
//! but need not be.
//!
//! Four rules prune branches. Each keeps at least one linearization if there is any:
//! 1. An operation that only reads, and agrees with the state, is placed at once. Placing it
//!    earlier changes nothing for the others.
//! 2. Equal operations of unknown outcome are placed in order of invocation. The earlier one can
//!    always stand in for the later one.
//! 3. An operation of unknown outcome is not placed if the next operation leads to the same state
//!    without it. For example, a write of unknown outcome is useless just before another write.
//! 4. An operation of unknown outcome that only reads is never placed. It changes no state, and has
//!    no reply to explain.
//!
//! The search also *looks ahead* to the next read to complete. A state is a dead end if it cannot
//! lead to the reply without a reset ([`Model::can_lead_to`]), and every reset is placed already.
//!
//! The time is exponential in the number of operations that are open at once. If that number is
//! fixed, the time is linear in the length of the history.
//!
//! `plan.rs` prepares the history and defines stages, slots and classes, `states.rs` and
//! `transitions.rs` turn the model into numbers, and `searcher.rs` has the main loop and the rules.
//! A long search continues in `parallel.rs`, if the budget has threads for it.

use crate::budget::Budget;
use crate::model::Model;
use crate::verdict::Limit;

pub(crate) use super::entry::{Entry, Search};
use super::parallel;
pub(crate) use super::plan::OPEN_MAX;
use super::plan::Plan;
use super::searcher::{Searcher, SoloRun};
use super::states::{self, StateSpace};

/// Looks for a linearization of `entries`, which must be sorted by invocation.
pub(crate) fn search<M: Model>(model: &M, entries: &[Entry<'_, M>], budget: &Budget<'_>) -> Search {
    search_alone_for(STEPS_ALONE_MAX, model, entries, budget)
}

/// After this many steps on one thread, the budget's other threads join in. A shorter search is
/// over before they would be of use.
pub(super) const STEPS_ALONE_MAX: u64 = 200_000;

/// Searches on one thread for `steps_alone` steps, and then on as many as the budget allows. Tests
/// choose `steps_alone` to compare the parallel search with the search on one thread.
pub(super) fn search_alone_for<M: Model>(
    steps_alone: u64,
    model: &M,
    entries: &[Entry<'_, M>],
    budget: &Budget<'_>,
) -> Search {
    let plan = Plan::new(model, entries);
    search_plan(&plan, states::of(model, entries), steps_alone, budget)
}

/// Searches with the fewest 64-bit words that hold a bit for each open operation, because every
/// visited configuration stores these words. Each width is compiled separately, so there are few.
fn search_plan<'a>(
    plan: &'a Plan,
    states: Box<dyn StateSpace<'a> + 'a>,
    steps_alone: u64,
    budget: &Budget<'_>,
) -> Search {
    // `slots` is the greatest number of operations that are open at once.
    match plan.slots {
        0..=64 => run(Searcher::<1>::new(plan, states), steps_alone, budget),
        65..=128 => run(Searcher::<2>::new(plan, states), steps_alone, budget),
        129..=256 => run(Searcher::<4>::new(plan, states), steps_alone, budget),
        257..=OPEN_MAX => run(Searcher::<16>::new(plan, states), steps_alone, budget),
        // Not even the widest configuration has a bit for each open operation.
        _ => plan.exhausted(Limit::OpenOperations, 0),
    }
}

fn run<const W: usize>(
    mut searcher: Searcher<'_, W>,
    steps_alone: u64,
    budget: &Budget<'_>,
) -> Search {
    match searcher.run(steps_alone, budget) {
        SoloRun::Finished(result) => result,
        SoloRun::NeedsThreads(stack) => parallel::resume(searcher, stack, budget),
    }
}
