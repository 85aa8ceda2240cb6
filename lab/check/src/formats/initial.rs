//! Chooses the initial value of registers. The rule depends on the operations only, never on the
//! file format.
//!
//! A register starts with nil, unless the user or the file declares another value. There is one
//! exception, for the conventions of Knossos (a single register) and of dbcop, PolySI and the
//! literature (no real time): such a history starts with 0 if it never reads nil, and reads a 0
//! that may precede every write of 0.

use crate::builder::Builder;
use crate::history::*;
use crate::reading::is_single_object;

/// Sets the initial value, once all operations and the model are known.
///
/// `flag` is the user's value, `header` the file's own.
pub(super) fn choose(builder: &mut Builder, flag: Option<&Datum>, header: Option<&Datum>) {
    let history = builder.history_mut();
    if !matches!(history.model, ModelKind::Register | ModelKind::TxnRegister) {
        return;
    }
    if flag.is_some_and(|initial| *initial != Datum::Nil) && forget_nil_reads(history) {
        builder.warn(WarningKind::Assumption, 0, || {
            "the register does not start with nil, so reads of nil are ignored, as in Knossos"
                .into()
        });
        return;
    }
    if flag.or(header).is_some() {
        return;
    }
    let Some(zero) = history.values.find(&Datum::Int(0)).map(Value) else { return };
    let Some((line, evidence)) = early_read(history, zero) else { return };
    let conventional = is_single_object(history) || history.clock == Clock::PerProcess;
    let message = if conventional && !reads_nil(history) {
        history.initial = zero;
        "0 is read here, so the initial value is assumed to be 0; --initial nil overrides that"
    } else if evidence == Early::BeforeWritesOfZero {
        "0 is read here before it is written, but the initial value is assumed to be nil; --initial 0 overrides that"
    } else {
        return;
    };
    builder.warn(WarningKind::Assumption, line, || message.into());
}

/// Why a read of 0 may have returned the initial value.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Early {
    /// It completed before any write of 0 was invoked.
    BeforeWritesOfZero,
    /// It was invoked before any write had completed.
    BeforeCompletedWrites,
}

/// The line of the first read of 0 that may have returned the initial value.
fn early_read(history: &History, zero: Value) -> Option<(u32, Early)> {
    // For each key: the first invocation of a write of 0, and the first completion of any write.
    let mut firsts = vec![(NEVER, NEVER); history.keys.len()];
    for (i, operation) in history.operations.iter().enumerate() {
        for (key, value) in writes(history, i) {
            let (of_zero, completed) = &mut firsts[key.0 as usize];
            if value == zero {
                *of_zero = operation.invoked.min(*of_zero);
            }
            *completed = operation.completed.min(*completed);
        }
    }
    let shared = history.clock == Clock::Shared;
    history.operations.iter().enumerate().find_map(|(i, operation)| {
        let early = reads(history, i).filter(|(_, value)| *value == zero).find_map(|(key, _)| {
            let (of_zero, completed) = firsts[key.0 as usize];
            if of_zero == NEVER || shared && operation.completed < of_zero {
                Some(Early::BeforeWritesOfZero)
            } else {
                (shared && operation.invoked <= completed).then_some(Early::BeforeCompletedWrites)
            }
        });
        Some((operation.line, early?))
    })
}

fn reads_nil(history: &History) -> bool {
    let answered = (0..history.operations.len()).filter(|&i| history.operations[i].is_ok());
    answered.flat_map(|i| reads(history, i)).any(|(_, value)| value == Value::NIL)
}

/// The values that an operation read, or needed in order to succeed.
fn reads(history: &History, i: usize) -> impl Iterator<Item = (Key, Value)> {
    let operation = &history.operations[i];
    let single = match operation.call {
        Call::Cas { expected, .. } if operation.value_written().is_some() => Some(expected),
        _ => operation.value_read(),
    };
    let accesses = history.accesses(i as u32).iter().filter_map(|access| match access.kind {
        AccessKind::Read(Some(value)) if operation.is_ok() => Some((access.key, value)),
        _ => None,
    });
    single.map(|value| (operation.key, value)).into_iter().chain(accesses)
}

/// The values that an operation wrote or may have written.
fn writes(history: &History, i: usize) -> impl Iterator<Item = (Key, Value)> {
    let operation = &history.operations[i];
    let accesses = history.accesses(i as u32).iter().filter_map(|access| match access.kind {
        AccessKind::Write(value) if operation.outcome != Outcome::Failed => {
            Some((access.key, value))
        }
        _ => None,
    });
    operation.value_written().map(|value| (operation.key, value)).into_iter().chain(accesses)
}

/// In Knossos a read of nil agrees with every state. Returns whether there was such a read.
fn forget_nil_reads(history: &mut History) -> bool {
    // After a delete, nil is a state like any other.
    if history.operations.iter().any(|operation| operation.call == Call::Delete) {
        return false;
    }
    let mut found = false;
    for operation in
        history.operations.iter_mut().filter(|read| read.value_read() == Some(Value::NIL))
    {
        operation.outcome = Outcome::Ok(Reply::Done);
        found = true;
    }
    found
}
