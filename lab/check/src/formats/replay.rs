//! Converts the buffered events of a history to operations.
//!
//! An [`Event`] still has its raw value. [`super::script`] buffers the events and chooses an
//! [`Interpretation`] of their values. A [`Replay`] then converts each value, and passes the event
//! to the [`Builder`], which pairs it with the other event of its operation.
//!
//! Three kinds of operations can be finished only when the whole history is known. The replay notes
//! them, and at its end calls a module for each:
//!
//! - `stamped`: the store added a version to a written value, so reads return this stamped value
//!   instead of the one in the call.
//! - `late`: a client records the value of a write only in its completion, and the write timed out.
//! - `drains`: a drain got no reply.

use super::error::Expected;
use super::function::Function;
use super::interpretation::Interpretation;
use super::options::ReadPlan;
use super::raw::RawValue;
use super::replies::{self, Answered};
use super::stamped::{self, Stamps};
use super::{drains, late};
use crate::builder::{Builder, Invocation};
use crate::history::*;

/// The `:type` of an event. All but `Invoke` are completions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum EventType {
    Invoke,
    /// The operation took effect.
    Ok,
    /// The operation did not take effect, and never will.
    Fail,
    /// The outcome is unknown.
    Info,
}

impl EventType {
    /// The type with this name, in upper or lower case.
    pub(super) fn by_name(name: &str) -> Option<EventType> {
        let types = [
            ("invoke", EventType::Invoke),
            ("ok", EventType::Ok),
            ("fail", EventType::Fail),
            ("info", EventType::Info),
        ];
        let (_, event_type) = types.iter().find(|(known, _)| known.eq_ignore_ascii_case(name))?;
        Some(*event_type)
    }
}

/// Why the store refused a compare-and-set, if the history records that.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Refusal {
    /// The key had another value than the expected one.
    Mismatch,
    /// The key had no value.
    Absent,
}

/// An invocation or a completion.
#[derive(Clone, Debug)]
pub(super) struct Event {
    /// `None` if the input names no process. The script fills one in before the replay.
    pub(super) process: Option<Process>,
    pub(super) event_type: EventType,
    pub(super) function: Function,
    /// The key, if it has a field of its own. Otherwise it may be a part of the value.
    pub(super) key: Option<Key>,
    pub(super) value: RawValue,
    pub(super) time: Option<Time>,
    /// The input's own number for the event.
    pub(super) id: Option<u64>,
    pub(super) line: u32,
    /// Whether this invokes a read that is marked with `:final? true`.
    pub(super) is_final_read: bool,
    /// Set if this is the failure of a compare-and-set, and the input says why it failed.
    pub(super) refusal: Option<Refusal>,
}

/// Builds a history from events, which must come in the order of the input.
pub(super) struct Replay {
    builder: Builder,
    interpretation: Interpretation,
    /// For each process, by its number, the function and the argument of its last call. The
    /// argument is kept only if the completion may repeat it.
    calls: Vec<(Function, RawValue)>,
    /// The function and the line of the first completion with a stamped value.
    first_stamp: Option<(Function, u32)>,
    /// Whether some invocation is known to lack its value.
    has_late_values: bool,
    /// The values in the completions of writes, where they differ from the values in the calls.
    stamps: Stamps,
    /// The drains, which in the history look like any other dequeue.
    drains: Vec<drains::DrainId>,
    /// The invocation times of the final reads.
    final_reads: Vec<Time>,
}

impl Replay {
    pub(super) fn new(builder: Builder, interpretation: Interpretation) -> Replay {
        Replay {
            builder,
            interpretation,
            calls: Vec::new(),
            first_stamp: None,
            has_late_values: false,
            stamps: Stamps::new(),
            drains: Vec::new(),
            final_reads: Vec::new(),
        }
    }

    /// Adds an event of a history that has both invocations and completions.
    pub(super) fn add_event(&mut self, event: Event) -> Result<(), Expected> {
        // The script has given every event a process, so the fallback is never used. An event may
        // lack a time, and then simply follows the event before it.
        let process = event.process.unwrap_or(Process(0));
        let time = event.time.unwrap_or_else(|| self.builder.next_time());
        match event.event_type {
            EventType::Invoke => self.invoke(process, time, event)?,
            EventType::Ok => self.complete_ok(process, time, event)?,
            EventType::Fail => self.complete_failed(process, time, &event),
            EventType::Info => {
                self.builder.complete(process, None, Outcome::Unknown, time, event.line);
            }
        }
        Ok(())
    }

    fn invoke(&mut self, process: Process, time: Time, event: Event) -> Result<(), Expected> {
        let Event { function, key, value, id, line, is_final_read, .. } = event;
        // A versioned register's write of nil is `[nil nil]`, so a lone nil is a missing value.
        self.has_late_values |= self.interpretation.model == ModelKind::Versioned
            && function == Function::Write
            && value.is_nil();
        // The accesses of a transaction are compared with its reply later, and need no copy.
        let argument = if function == Function::Txn { RawValue::Nothing } else { value.clone() };
        let (key, call) = self.interpretation.call(&mut self.builder, function, key, value)?;
        let (_, argument) = self.interpretation.strip_key(&mut self.builder, argument);
        let number = process.0 as usize;
        if self.calls.len() <= number {
            self.calls.resize(number + 1, (Function::Ignore, RawValue::Nothing));
        }
        self.calls[number] = (function, argument);
        self.builder.invoke(Invocation { process, key, call, time, id, line });
        // The builder may have corrected the time, to keep the events in their order.
        let time = self.builder.last_time();
        if is_final_read {
            self.final_reads.push(time);
        }
        if function == Function::Drain {
            self.drains.push((process, time, line));
        }
        Ok(())
    }

    fn complete_ok(&mut self, process: Process, time: Time, event: Event) -> Result<(), Expected> {
        let Event { function, key, value, line, .. } = event;
        let builder = &mut self.builder;
        let Some((called_key, call)) = builder.open_call(process) else {
            // The builder warns of a completion without an invocation, and leaves it out.
            builder.complete(process, None, Outcome::Ok(Reply::Done), time, line);
            return Ok(());
        };
        // `call` borrows from the builder, which the conversions below change.
        let call = call.clone();
        let (called_function, argument) = &self.calls[process.0 as usize];
        let (key_in_value, mut value) = self.interpretation.strip_key(builder, value);
        // A transaction has its keys in its accesses. A late write may have chosen its key late.
        let has_own_key = !matches!(call, Call::Txn(_)) && *argument != RawValue::Nothing;
        let has_other_key =
            has_own_key && key.or(key_in_value).is_some_and(|key| key != called_key);
        if function != *called_function || has_other_key {
            let message = "a reply has another function or key than the call of its process";
            builder.doubt(Withholds::AllVerdicts, line, message);
            builder.complete(process, None, Outcome::Unknown, time, line);
            return Ok(());
        }
        if function == Function::Drain {
            // The models have no drain, so it becomes one dequeue for each element.
            let elements = self.interpretation.drained_elements(builder, value)?;
            builder.complete_each(process, &elements, time, line);
            return Ok(());
        }
        let is_echo = self.interpretation.may_echo(function, &call)
            && value.is_same(argument, builder.history_mut());
        let stamped_value = self.interpretation.stamped_value(builder, &call, &value);
        if is_echo || stamped_value.is_some() {
            value = RawValue::Nothing;
        }
        let answered = Answered { function, call: &call, line };
        let (corrected_call, outcome) = self.interpretation.outcome(builder, answered, value)?;
        // The corrected call replaces that of the invocation.
        self.has_late_values |= corrected_call.is_some();
        builder.complete(process, corrected_call, outcome, time, line);
        if let Some(stamped_value) = stamped_value {
            // `stamped` finds the write by its completion time, which is unique: the builder gives
            // each event a later time than the one before, and so may have changed `time`.
            self.stamps.insert(builder.last_time(), stamped_value);
            self.first_stamp.get_or_insert((function, line));
        }
        Ok(())
    }

    /// A failed operation says nothing about the state. But a compare-and-set that the store has
    /// refused did observe the state, and may have seen a stale one. So it counts as completed.
    fn complete_failed(&mut self, process: Process, time: Time, event: &Event) {
        let is_refused_cas = event.refusal.is_some()
            && matches!(self.builder.open_call(process), Some((_, Call::Cas { .. })));
        let is_key_absent = event.refusal == Some(Refusal::Absent);
        let (corrected_call, outcome) = if !is_refused_cas {
            (None, Outcome::Failed)
        } else if is_key_absent && self.interpretation.model == ModelKind::Register {
            // The register held nil, which says more than that the comparison failed. So the
            // operation is stored as a read of nil. This reply fits only a plain register: a
            // versioned one, for example, replies to a read with `[version value]`.
            (Some(Call::Read), Outcome::Ok(Reply::Value(Value::NIL)))
        } else {
            // The comparison failed. That is true of an absent key too, in the other models.
            (None, Outcome::Ok(Reply::Flag(false)))
        };
        self.builder.complete(process, corrected_call, outcome, time, event.line);
    }

    /// Adds a whole operation, in a history without invocations. The event's value is both the
    /// argument and the result, and its position in the input serves as its time. The special cases
    /// of refusals and stamped values apply only to a completion that has an invocation.
    pub(super) fn add_lone_completion(
        &mut self,
        event: Event,
        position: usize,
    ) -> Result<(), Expected> {
        let Event { process, event_type, function, key, value, id, line, .. } = event;
        let builder = &mut self.builder;
        let (key, call) = self.interpretation.call(builder, function, key, value.clone())?;
        // The only value of an update is its argument. That of an acquisition is its token.
        let is_argument = self.interpretation.may_echo(function, &call) && call != Call::Acquire;
        let (_, value) = match is_argument {
            true => (None, RawValue::Nothing),
            false => self.interpretation.strip_key(builder, value),
        };
        let mut operation = Operation {
            // As in `add_event`, the fallback is never used.
            process: process.unwrap_or(Process(0)),
            key,
            call,
            outcome: Outcome::Unknown,
            invoked: position as Time,
            completed: position as Time,
            id: builder.id(Some(id.unwrap_or(position as u64))),
            line,
        };
        match event_type {
            EventType::Ok if function == Function::Drain => {
                let elements = self.interpretation.drained_elements(builder, value)?;
                builder.push_each(&operation, &elements);
                return Ok(());
            }
            EventType::Ok => {
                let answered = Answered { function, call: &operation.call, line };
                let (corrected_call, outcome) =
                    self.interpretation.outcome(builder, answered, value)?;
                operation.call = corrected_call.unwrap_or(operation.call);
                operation.outcome = outcome;
            }
            EventType::Fail => operation.outcome = Outcome::Failed,
            EventType::Info if function == Function::Drain => {
                self.drains.push((operation.process, operation.invoked, line));
            }
            // `Invoke` cannot occur: if the history had any invocation, the script would pass all
            // its events to `add_event`.
            EventType::Info | EventType::Invoke => {}
        }
        builder.push(operation);
        Ok(())
    }

    /// Builds the history, after the last event.
    pub(super) fn finish(mut self, plan: &ReadPlan<'_>) -> History {
        if let Some((function, line)) = self.first_stamp {
            // A write that never completed may be the source of a stamped value that was read. The
            // history has such a write only once its call is closed, with an unknown outcome.
            self.builder.close_open_calls();
            if !stamped::reconcile(&mut self.builder, &self.stamps) {
                replies::doubt_result(&mut self.builder, function, line);
            }
        }
        // `None`: events cannot declare an initial value.
        let mut history = self.interpretation.finish(self.builder, plan, None);
        // A `write nil` that timed out lacks its value only if the clients record values late. If
        // no completion has shown that they do, it really writes nil. This step comes after
        // `Interpretation::finish`, because it needs sorted operations and the initial value.
        if self.has_late_values {
            late::infer_values(&mut history);
        }
        drains::expand_unanswered(&mut history, &self.drains);
        history.final_reads = self.final_reads;
        history
    }
}
