//! Searches for a sequential order by executing the sessions, and learns from each deadlock.
//!
//! The search executes all sessions against one memory (`execution`). A read must wait for its
//! value, and a write must wait until the key's value has no readers left. Most operations restrict
//! nobody: they are *forced*, and executed at once. Only a write whose value will be read is a
//! *choice*, because it blocks its key until then. Executing it puts it before all writes of that
//! key that are not executed yet.
//!
//! Choices follow a topological order of the graph that saturation has derived, so a history that
//! agrees with that order needs no backtracking.
//!
//! In a deadlock, some sessions wait for one another in a cycle (`waits`). Each wait is
//! unavoidable, or caused by a choice "write v went before write w". For example, p writes x = 1
//! and q writes x = 2, and then q reads 1. If p goes first, q's write waits for q's own read. So
//! the choice "x = 1 before x = 2" is wrong, whatever else was chosen.
//!
//! The choices of such a cycle cannot all hold: they are a *no-good* (`no_goods`). The search
//! records it, and backtracks to before the latest of these choices. From then on it chooses no
//! write that would complete a no-good. A cycle without any choice proves that there is no order.
//!
//! This is conflict-driven clause learning, with the waits as the explanation of a conflict.
//! "Gradual consistency checking" (CAV'19) leaves this step to a solver of that kind. The search
//! terminates, because every no-good is new and there are finitely many. It takes exponential time
//! at worst.

use super::execution::Execution;
use super::no_goods::NoGoods;
use super::waits;
use crate::budget::{Budget, STEPS_BETWEEN_LOOKS};
use crate::causal::order::{Extra, Readers};
use crate::reads_from::{Op, ReadsFrom};
use crate::verdict::Exhausted;

/// How a search ended.
pub(crate) enum Ending {
    /// This order of all operations explains the reads.
    Order(Vec<Op>),
    /// No order explains the reads.
    Impossible,
}

/// Searches for an order that respects the edges `extra`, which saturation has derived. Of the
/// writes that can go next, it tries the one with the lowest `rank`.
pub(crate) fn search(
    reads_from: &ReadsFrom,
    readers: &Readers,
    extra: &Extra,
    rank: &[u64],
    budget: &Budget,
) -> Result<Ending, Exhausted> {
    let mut execution = Execution::new(reads_from, readers, extra);
    let mut no_goods = NoGoods::default();
    let total = reads_from.len();
    // Executing an operation is a step, and so is undoing one.
    let mut steps = 0;
    // A check of the budget may read a clock, which is too slow for every step.
    let mut next_check = STEPS_BETWEEN_LOOKS;
    // Backtracking shortens the order, so progress is reported as the longest order so far.
    let mut most_executed = 0;
    loop {
        let executed_before = execution.executed();
        execution.run_forced();
        // The extra step is for the choice or the deadlock that follows the forced operations.
        steps += (execution.executed() - executed_before) as u64 + 1;
        most_executed = most_executed.max(execution.executed());
        if steps >= next_check {
            next_check = steps + STEPS_BETWEEN_LOOKS;
            budget.watcher.progress("sequential search", most_executed as u64, total as u64);
            if let Some(limit) = budget.over(steps, no_goods.memory()) {
                let progress = format!(
                    "the search placed at most {most_executed} of {total} operations and met {} \
                     contradictions",
                    no_goods.count()
                );
                return Err(Exhausted { limit, progress });
            }
        }
        if execution.executed() == total {
            return Ok(Ending::Order(execution.order()));
        }
        if let Some(write) = choose_write(&execution, &no_goods, rank) {
            execution.execute(write);
            continue;
        }

        // Operations remain, but none can go next: this is a deadlock.
        let no_good = waits::explain_deadlock(&execution, &no_goods);
        // A choice was made at the place of its first write. Undoing the latest choice is enough to
        // break the no-good. Going back further would discard work that may be right.
        let latest_choice = no_good.iter().map(|choice| execution.place(choice.first)).max();
        // A deadlock that depends on no choice occurs in every order.
        let Some(latest_choice) = latest_choice else { return Ok(Ending::Impossible) };
        steps += execution.executed() as u64 - u64::from(latest_choice);
        // The undone write is not simply chosen again, because it would complete this no-good.
        no_goods.learn(no_good);
        execution.undo_to(latest_choice as usize);
    }
}

/// The write of the lowest rank that can be executed now, and completes no no-good. The caller has
/// executed all forced operations, so whatever can still be executed is a write.
fn choose_write(execution: &Execution<'_>, no_goods: &NoGoods, rank: &[u64]) -> Option<Op> {
    let sessions = 0..execution.reads_from.sessions();
    sessions
        .filter_map(|session| execution.next_of(session))
        .filter(|&op| execution.can_execute(op) && no_goods.forbidding(execution, op).is_none())
        .min_by_key(|&op| rank[op as usize])
}
