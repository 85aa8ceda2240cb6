//! Describes a violation of linearizability in one sentence: "process 1 read 1 after 2 had replaced
//! it".
//!
//! An algorithm that finds a contradiction knows a few operations that take part in it, but not
//! which of them is wrong. [`describe`] decides that with all operations of the key, so that the
//! sentence is true of the whole history. Where no pattern fits, the sentence lists the operations
//! and accuses none.

use super::description::Description;
use super::{register, set, words};
use crate::history::{Call, History, ModelKind, Operation, Reply, Value};
use crate::verdict::Evidence;

/// Finds the wrong operation among `suspects`, given all operations `part` of their key. `None` if
/// no known pattern fits.
pub(crate) fn describe(history: &History, suspects: &[u32], part: &[u32]) -> Option<Evidence> {
    let appends =
        || part.iter().any(|&i| matches!(history.operations[i as usize].call, Call::Append(_)));
    let Description { sentence, operations, cycle } = match history.model {
        ModelKind::Register => register::describe(history, suspects, part),
        ModelKind::KeyValue if !appends() => register::stale_read(history, suspects, part),
        ModelKind::Set => set::describe(history, suspects, part),
        _ => None,
    }?;
    let key = operations.first().map(|&i| history.operations[i as usize].key);
    Some(Evidence { operations, cycle, reason: sentence, key, sufficient: true })
}

/// The sentence for operations that contradict each other in no known pattern.
pub(crate) fn no_order(history: &History, operations: &[u32]) -> String {
    format!("no order of the operations explains that {}", words::listed(history, operations))
}

/// The sentence for the first reply that no order of the operations called until then explains.
pub(crate) fn first_impossible(history: &History, operation: u32) -> String {
    format!("{}, which no order of the operations allows", words::clause(history, operation))
}

/// An operation that must precede another one by its result, but was called after that one had
/// completed.
pub(crate) fn of_order(history: &History, earlier: u32, later: u32) -> String {
    let (late, over) = (&history.operations[earlier as usize], &history.operations[later as usize]);
    let did = words::clause(history, earlier);
    match (&late.call, &over.call) {
        (Call::Write(_) | Call::Cas { .. }, Call::Read)
            if read_by(history, over) == late.value_written() =>
        {
            format!("{} before {did}", words::clause(history, later))
        }
        (Call::Read, Call::Write(new) | Call::Cas { new, .. })
            if read_by(history, late) != Some(*new) =>
        {
            format!("{did} after {} had replaced it", words::assignment(history, late.key, *new))
        }
        _ => format!("{did} after {} had completed", words::the(history, over)),
    }
}

/// The value that a read returned, also for a versioned register.
fn read_by(history: &History, read: &Operation) -> Option<Value> {
    match read.reply() {
        Some(Reply::Values(both)) if history.model == ModelKind::Versioned => both.get(1).copied(),
        _ => read.value_read(),
    }
}
