//! Chooses the initial value of registers. The rule depends on the history and on what was
//! declared, never on the file format.
//!
//! A register starts with nil, unless the user or the file declares another value. But two kinds of
//! histories start with 0 by convention, and do not say so: those of a single register without
//! a name, as for the checker Knossos, and those without real time, as for the checkers dbcop and
//! PolySI and in the literature. If they started with nil, a correct first read of 0 would be
//! reported as a value that nobody wrote.
//!
//! So such a history starts with 0 if it never reads nil, and has an *early read* of 0: one that
//! may have returned the initial value. `read 0, write 1, read 1` starts with 0, for example, while
//! `write 0, read 0` starts with nil. A warning names the assumption. The rule is our own, and
//! takes three passes over the operations.

use crate::builder::Builder;
use crate::history::*;

/// Sets the initial value to 0 where that is the convention. Call it once all operations and the
/// model are known.
///
/// `by_user` is the value of `--initial`, and `by_file` the value that the input declares. The
/// caller must already have stored the declared value in `history.initial`. Here they only select
/// the rule.
pub(super) fn choose(builder: &mut Builder, by_user: Option<&Datum>, by_file: Option<&Datum>) {
    let history = builder.history_mut();
    // The convention is one of plain registers. Other objects start empty, or as declared.
    if !matches!(history.model, ModelKind::Register | ModelKind::TxnRegister) {
        return;
    }
    // Knossos takes a read of nil for "result unknown", so histories that were recorded for it may
    // have such reads although the register never held nil. Those histories cannot declare an
    // initial value, so the user passes it. `by_file` does not select this rule: a file that
    // declares a value is not for Knossos, and its reads of nil are checked.
    if by_user.is_some_and(|initial| *initial != Datum::Nil) {
        ignore_nil_reads(builder);
        return;
    }
    // A declared value is never replaced by a guess, even if it is nil.
    if by_user.is_some() || by_file.is_some() {
        return;
    }
    // If 0 occurs nowhere in the history, no read has returned it.
    let Some(zero) = history.values.find(&Datum::Int(0)).map(Value) else { return };
    let Some((line, early_read)) = first_early_read(history, zero) else { return };
    let lacks_real_time = history.clock == Clock::PerProcess;
    let follows_convention = history.is_single_object() || lacks_real_time;
    // A read of nil shows that this store returns nil for an unwritten register, and not 0.
    if follows_convention && !has_nil_read(history) {
        history.initial = zero;
        let message =
            "0 is read here, so the initial value is assumed to be 0; --initial nil overrides that";
        builder.warn(WarningKind::Assumption, line, || message.into());
    } else if early_read == EarlyRead::BeforeWritesOfZero {
        // The initial value stays nil, and no write explains this read. The checker will probably
        // report a violation, whose only cause may be the missing option. `BeforeCompletedWrites`
        // needs no warning, because a write of 0 may explain such a read.
        let message = "0 is read here before it is written, but the initial value is assumed to be \
            nil; --initial 0 overrides that";
        builder.warn(WarningKind::Assumption, line, || message.into());
    }
}

/// Why a read of 0 may have returned the initial value.
#[derive(Clone, Copy, PartialEq, Eq)]
enum EarlyRead {
    /// It completed before any write of 0 was invoked, so no write explains it.
    BeforeWritesOfZero,
    /// It was invoked before any write had completed, so the initial value may still have been
    /// there. A concurrent write of 0 may explain it too.
    BeforeCompletedWrites,
}

/// The earliest writes of one key. A time is [`NEVER`], the greatest time, if there is no such
/// write. A write of unknown outcome also completes at `NEVER`.
#[derive(Clone, Copy)]
struct FirstWrites {
    /// The first invocation of a write of 0.
    zero_invoked: Time,
    /// The first completion of a write of any value.
    any_completed: Time,
}

impl FirstWrites {
    /// Whether `read`, which returned 0 for this key, is early.
    fn classify(self, read: &Operation, clock: Clock) -> Option<EarlyRead> {
        // If nothing writes 0, the read is early whatever the times are.
        if self.zero_invoked == NEVER {
            return Some(EarlyRead::BeforeWritesOfZero);
        }
        // Without a shared clock, the times of different processes cannot be compared. The write of
        // 0 may then have come first, so the read is no evidence of an initial 0.
        if clock != Clock::Shared {
            return None;
        }
        // Equal times count as concurrent in both comparisons: a write that is invoked just as the
        // read completes may explain it, and a write that completes just as the read is invoked
        // may still take effect after it.
        if read.completed < self.zero_invoked {
            Some(EarlyRead::BeforeWritesOfZero)
        } else if read.invoked <= self.any_completed {
            Some(EarlyRead::BeforeCompletedWrites)
        } else {
            None
        }
    }
}

/// The line of the first early read of 0, and why it is early.
fn first_early_read(history: &History, zero: Value) -> Option<(u32, EarlyRead)> {
    let unwritten = FirstWrites { zero_invoked: NEVER, any_completed: NEVER };
    let mut first_writes = vec![unwritten; history.keys.len()];
    for (position, operation) in history.operations.iter().enumerate() {
        for (key, value) in values_written(history, position) {
            let first = &mut first_writes[key.0 as usize];
            if value == zero {
                first.zero_invoked = first.zero_invoked.min(operation.invoked);
            }
            first.any_completed = first.any_completed.min(operation.completed);
        }
    }
    for (position, operation) in history.operations.iter().enumerate() {
        for (key, value) in values_read(history, position) {
            if value == zero
                && let Some(early) = first_writes[key.0 as usize].classify(operation, history.clock)
            {
                return Some((operation.line, early));
            }
        }
    }
    None
}

/// Whether some operation certainly saw nil. A compare-and-set from nil that timed out does not
/// count, because it may never have taken effect.
fn has_nil_read(history: &History) -> bool {
    let answered = (0..history.operations.len()).filter(|&i| history.operations[i].is_ok());
    answered.flat_map(|i| values_read(history, i)).any(|(_, value)| value == Value::NIL)
}

/// The values that an operation read. A compare-and-set that may have succeeded counts as a read
/// of its expected value: after `cas 0 1` timed out, a read of 1 can only be explained if the
/// register held 0.
fn values_read(history: &History, position: usize) -> impl Iterator<Item = (Key, Value)> {
    let operation = &history.operations[position];
    // A plain operation reads through its call, and a transaction through its accesses. No
    // operation has both.
    let of_call = match operation.call {
        // `value_written` is `None` if the operation failed or the comparison was refused.
        Call::Cas { expected, .. } if operation.value_written().is_some() => Some(expected),
        _ => operation.value_read(),
    };
    let accesses = history.accesses(position as u32);
    let of_accesses = accesses.iter().filter_map(|access| match access.kind {
        AccessKind::Read(Some(value)) if operation.is_ok() => Some((access.key, value)),
        _ => None,
    });
    of_call.map(|value| (operation.key, value)).into_iter().chain(of_accesses)
}

/// The values that an operation wrote or may have written.
fn values_written(history: &History, position: usize) -> impl Iterator<Item = (Key, Value)> {
    let operation = &history.operations[position];
    let of_call = operation.value_written();
    let accesses = history.accesses(position as u32);
    let of_accesses = accesses.iter().filter_map(|access| match access.kind {
        AccessKind::Write(value) if operation.outcome != Outcome::Failed => {
            Some((access.key, value))
        }
        _ => None,
    });
    of_call.map(|value| (operation.key, value)).into_iter().chain(of_accesses)
}

/// Removes the result of every read of nil, for registers that do not start with nil. The reply
/// becomes `Done`, which agrees with every state, as a read of nil does in Knossos.
fn ignore_nil_reads(builder: &mut Builder) {
    let history = builder.history_mut();
    // After a delete, nil is a state like any other.
    if history.operations.iter().any(|operation| operation.call == Call::Delete) {
        return;
    }
    let mut has_ignored = false;
    for operation in &mut history.operations {
        // Knossos's rule is about plain reads, and `value_read` matches only those. A read of nil
        // inside a transaction is still checked.
        if operation.value_read() == Some(Value::NIL) {
            operation.outcome = Outcome::Ok(Reply::Done);
            has_ignored = true;
        }
    }
    if has_ignored {
        let message =
            "the register does not start with nil, so reads of nil are ignored, as in Knossos";
        // The line 0 means that the warning is not about a particular line.
        builder.warn(WarningKind::Assumption, 0, || message.into());
    }
}
