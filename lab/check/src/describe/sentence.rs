//! Describes a violation of linearizability in one sentence: "process 1 read 1 after 2 had replaced
//! it".
//!
//! An algorithm that finds a contradiction knows a few operations that take part in it, but not
//! which of them is wrong. [`describe`] decides that with all operations of the key, so that the
//! sentence is true of the whole history. The other functions supply more general sentences for
//! when no pattern fits.

use super::description::Description;
use super::{register, set, words};
use crate::history::{Call, History, ModelKind, Operation, Reply, Value};
use crate::verdict::Evidence;

/// Finds the wrong operation among `suspects`, given all operations `part` of their key. Both are
/// positions in the history. Returns `None` if no known pattern fits.
pub(crate) fn describe(history: &History, suspects: &[u32], part: &[u32]) -> Option<Evidence> {
    let description = match history.model {
        ModelKind::Register => register::describe(history, suspects, part)?,
        // A key of a key-value store is a register only if nothing is appended to it, because an
        // append produces a value that no write contains.
        //
        // Even then, only the patterns for stale reads apply. The others conclude from the lack of
        // an equal write that a value was never written. But this model compares values as text: a
        // write of 1 explains a read of "1", and a write of nil explains a read of "".
        ModelKind::KeyValue if !has_append(history, part) => {
            register::stale_read(history, suspects, part)?
        }
        ModelKind::Set => set::describe(history, suspects, part)?,
        // The other models have no patterns here. The caller words their violations.
        _ => return None,
    };
    let Description { sentence, operations, cycle } = description;
    // All cited operations are from `part`, so any of them gives the key. A pattern cites all
    // operations of its proof, so they are `sufficient`: they show the violation by themselves.
    let key = operations.first().map(|&i| history.operations[i as usize].key);
    Some(Evidence { operations, cycle, reason: sentence, key, sufficient: true })
}

fn has_append(history: &History, part: &[u32]) -> bool {
    part.iter().any(|&i| matches!(history.operations[i as usize].call, Call::Append(_)))
}

/// The sentence for operations that contradict each other in no known pattern.
pub(crate) fn no_order(history: &History, operations: &[u32]) -> String {
    format!("no order of the operations explains that {}", words::listed(history, operations))
}

/// The sentence for the first reply that no order of the operations called until then explains.
pub(crate) fn first_impossible(history: &History, operation: u32) -> String {
    format!("{}, which no order of the operations allows", words::clause(history, operation))
}

/// The sentence for two operations whose results contradict real time. `earlier` and `later` are
/// named for the order that their results demand. Real time has the opposite order: `earlier` was
/// called after `later` had completed.
pub(crate) fn of_order(history: &History, earlier: u32, later: u32) -> String {
    let called_last = &history.operations[earlier as usize];
    let completed_first = &history.operations[later as usize];
    let did = words::clause(history, earlier);
    match (&called_last.call, &completed_first.call) {
        // A read from the future: "process 1 read 2 before process 0 wrote 2". The sentence shows a
        // contradiction only if the read returned the value of this write.
        (Call::Write(_) | Call::Cas { .. }, Call::Read)
            if value_read(history, completed_first) == called_last.value_written() =>
        {
            format!("{} before {did}", words::clause(history, later))
        }
        // A stale read: "process 1 read 1 after 2 had replaced it". If the read returned the value
        // of this write, the sentence would claim that 2 had replaced 2.
        (Call::Read, Call::Write(new) | Call::Cas { new, .. })
            if value_read(history, called_last) != Some(*new) =>
        {
            let newer = words::assignment(history, called_last.key, *new);
            format!("{did} after {newer} had replaced it")
        }
        // This sentence states only the order in real time, so it is true of any two calls.
        _ => format!("{did} after {} had completed", words::the(history, completed_first)),
    }
}

/// The value that a read returned. A versioned register replies with `[version value]`, which
/// `Operation::value_read` does not understand.
fn value_read(history: &History, read: &Operation) -> Option<Value> {
    match read.reply() {
        Some(Reply::Values(pair)) if history.model == ModelKind::Versioned => pair.get(1).copied(),
        _ => read.value_read(),
    }
}
