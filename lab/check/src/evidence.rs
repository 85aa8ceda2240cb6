//! Verdicts and evidence that several checkers build in the same way.

use crate::budget::Budget;
use crate::describe::words;
use crate::history::{History, Operation};
use crate::verdict::{Evidence, Exhausted, Finding, Limit, Property, Verdict};

/// An unknown verdict if no operation succeeded and no watch was recorded; otherwise `None`. Such a
/// history violates nothing, so even a dead store would pass without this rule. A watch can be
/// judged even if no request succeeded.
pub(crate) fn without_success(history: &History) -> Option<Verdict> {
    let shows_something =
        history.operations.iter().any(Operation::is_ok) || !history.watches.is_empty();
    if shows_something {
        return None;
    }
    let unanswered = history.unanswered();
    let failed = history.operations.len() - unanswered;
    let progress =
        format!("no operation succeeded ({failed} failed, {unanswered} without an answer)");
    // No budget ran out. `Unsupported` also stands for a history that shows too little.
    Some(Verdict::Unknown(Exhausted { limit: Limit::Unsupported, progress }))
}

/// Evidence from a sentence and the positions of some operations. These may come in any order and
/// may repeat, although `Evidence` needs them ascending.
///
/// It is not marked as *sufficient*, which would claim that these operations alone violate the
/// level. Most callers report something that no operation did, such as a read of an element that
/// nobody added. Only the whole history can show that.
pub(crate) fn evidence(operations: impl IntoIterator<Item = u32>, reason: String) -> Evidence {
    let mut operations: Vec<u32> = operations.into_iter().collect();
    operations.sort_unstable();
    operations.dedup();
    Evidence { operations, reason, ..Evidence::default() }
}

/// Names the process of the operation at a position, such as "process 4".
pub(crate) fn who(history: &History, position: u32) -> String {
    words::who(history, &history.operations[position as usize])
}

/// Runs and times the check of a guarantee. If no operation succeeded, the verdict is unknown
/// without a check, because a store that is down would pass it.
pub(crate) fn timed_finding(
    property: Property,
    algorithm: &str,
    history: &History,
    budget: &Budget<'_>,
    check: impl FnOnce(&History) -> Verdict,
) -> Finding {
    let begin = budget.watcher.now();
    let verdict = without_success(history).unwrap_or_else(|| check(history));
    let elapsed = budget.watcher.now().saturating_sub(begin);
    Finding { property, verdict, algorithm: algorithm.into(), elapsed }
}
