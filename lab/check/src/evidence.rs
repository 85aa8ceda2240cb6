//! Verdicts and evidence that several checkers build in the same way.

use crate::explain::words;
use crate::history::{History, Operation};
use crate::reading;
use crate::verdict::{Evidence, Exhausted, Limit, Verdict};

/// An unknown verdict, if nothing succeeded. Any store passes such a test, even a dead one.
pub(crate) fn without_success(history: &History) -> Option<Verdict> {
    if history.operations.iter().any(Operation::is_ok) || !history.watches.is_empty() {
        return None;
    }
    let unanswered = reading::unanswered(history);
    let failed = history.operations.len() - unanswered;
    let progress =
        format!("no operation succeeded ({failed} failed, {unanswered} without an answer)");
    Some(Verdict::Unknown(Exhausted { limit: Limit::Unsupported, progress }))
}

/// Evidence that consists of some operations and a sentence. It does not claim that they suffice
/// without the rest of the history: most of these violations are about something that no operation
/// did.
pub(crate) fn evidence(operations: impl IntoIterator<Item = u32>, reason: String) -> Evidence {
    let mut operations: Vec<u32> = operations.into_iter().collect();
    operations.sort_unstable();
    operations.dedup();
    Evidence { operations, reason, ..Evidence::default() }
}

/// "process 4", for the operation at this position.
pub(crate) fn who(history: &History, i: u32) -> String {
    words::who(history, &history.operations[i as usize])
}
