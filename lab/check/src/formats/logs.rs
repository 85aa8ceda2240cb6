//! Parses the operations of Kafka-style logs, as Jepsen and Maelstrom record them.
//!
//! `crate::guarantees::log` defines their terms, and checks them. The value of an operation is a
//! list of sends and polls, its *steps*, which has several members only in a transaction.
//!
//! | step | invocation | completion |
//! |---|---|---|
//! | send | `[:send key message]` | `[:send key [offset message]]` |
//! | poll | `[:poll]` | `[:poll {key [[offset message] ..]}]` |
//!
//! `Call` has no variants for logs, so `crate::guarantees::records` stores them as transactions.
//!
//! An assignment (`assign` or `subscribe`) lists the keys that its process polls from then on. The
//! check needs it, because the process may then continue at any offset. It is stored as a
//! transaction too, only so that the builder pairs its invocation with its completion.
//! `take_assignments` then moves it from the history to the `Log`, which holds what a history
//! cannot.
//!
//! A value is converted in two stages. `parse_steps` turns a form into steps. Once the history is
//! known to be a log, `call` and `reply` convert the steps.

use super::error::Expected;
use super::form::{Form, Kind, Malformed, datum};
use super::function::Function;
use super::raw::{RawValue, Step, key_name};
use crate::builder::Builder;
use crate::history::*;
use crate::workload::{Assignment, Log};

const EXPECTED: &str =
    "steps of a log: [[send key [offset message]]] or [[poll {key [[offset message] ..]}]]";

const EXPECTED_SENT: &str = "[offset message] as the value of a completed send";

/// The access that stands for one key of an assignment. It marks an operation as an assignment,
/// because the call of a send has only appends, and the call of a poll has no accesses.
const ASSIGNED: AccessKind = AccessKind::Read(None);

/// Whether a value is a list that starts with a send or a poll.
pub(super) fn is_steps(value: &Form<'_>) -> bool {
    let Some([first_step, ..]) = value.seq() else { return false };
    let Some([name, ..]) = first_step.seq() else { return false };
    matches!(name.name(), Some("send" | "poll"))
}

/// Parses a list of steps. `text` is the text that `value` was parsed from.
pub(super) fn parse_steps(
    builder: &mut Builder,
    value: &Form<'_>,
    text: &str,
) -> Result<Box<[Step]>, Malformed> {
    let forms = value.seq().ok_or_else(|| value.expected(EXPECTED))?;
    let mut steps = Vec::new();
    for step in forms {
        let Some([name, arguments @ ..]) = step.seq() else { return Err(step.expected(EXPECTED)) };
        match (name.name(), arguments) {
            (Some("send"), [key, value]) => {
                // A poll names its logs as the keys of a map, which are strings in JSON. `key_name`
                // makes the log 7 of a send the same as the log "7" of a poll.
                let key = builder.key(key_name(datum(key)));
                steps.push(Step::Send(key, RawValue::from_form(builder, value, text)));
            }
            // A *bare* poll has no result: it is an invocation, or its result was not recorded.
            (Some("poll"), [] | [Form { kind: Kind::Nil, .. }]) => steps.push(Step::BarePoll),
            (Some("poll"), [result]) => {
                let records_by_key = result.map().ok_or_else(|| result.expected(EXPECTED))?;
                for (key, records) in records_by_key {
                    let key = builder.key(key_name(datum(key)));
                    steps.push(Step::Poll(key, parse_records(builder, records, text)?));
                }
            }
            _ => return Err(step.expected(EXPECTED)),
        }
    }
    Ok(steps.into())
}

/// Parses `[[offset message] ..]`, or nil for no records.
fn parse_records(
    builder: &mut Builder,
    form: &Form<'_>,
    text: &str,
) -> Result<Box<[(i64, Value)]>, Malformed> {
    if form.kind == Kind::Nil {
        return Ok(Box::default());
    }
    let forms = form.seq().ok_or_else(|| form.expected(EXPECTED))?;
    let mut records = Vec::with_capacity(forms.len());
    for record in forms {
        let Some([Form { kind: Kind::Int(offset), .. }, message]) = record.seq() else {
            return Err(record.expected("a record [offset message] with an integer offset"));
        };
        let message = RawValue::from_form(builder, message, text).into_value(builder);
        records.push((*offset, message));
    }
    Ok(records.into())
}

/// Converts an invocation. The call has the sends only, because a poll does not name its keys.
pub(super) fn call(
    builder: &mut Builder,
    function: Function,
    raw: RawValue,
) -> Result<Call, Expected> {
    if matches!(function, Function::Assign | Function::Subscribe) {
        return assignment_call(builder, raw);
    }
    let steps = match raw {
        RawValue::Steps(steps) => steps.into_vec(),
        // A `poll` may be invoked without a value. Its function is `Dequeue`, because queues use
        // the same name.
        raw if raw.is_nil() && function == Function::Dequeue => Vec::new(),
        _ => return Err(EXPECTED.into()),
    };
    let mut sends = Vec::new();
    for step in steps {
        if let Step::Send(key, message) = step {
            sends.push(Access { key, kind: AccessKind::Append(message.into_value(builder)) });
        }
    }
    Ok(Call::Txn(sends.into()))
}

fn assignment_call(builder: &mut Builder, raw: RawValue) -> Result<Call, Expected> {
    let names = raw.into_members(builder).ok_or("a list of keys")?;
    let mut accesses = Vec::with_capacity(names.len());
    for name in names {
        let name = key_name(builder.history_mut().value(name).clone());
        accesses.push(Access { key: builder.key(name), kind: ASSIGNED });
    }
    Ok(Call::Txn(accesses.into()))
}

/// Converts a completion to a corrected call and a reply. The corrected call has the messages that
/// were sent, and the reply has the records.
///
/// The correction is for formats with one value for a whole operation, such as our JSON lines.
/// There, the function `call` gets the completed step `[:send key [offset message]]`, and takes the
/// whole pair for the message. A poll of the real message would then seem to return something that
/// nobody sent.
///
/// If there is a separate invocation, its message is replaced without a comparison. The client
/// records the message both times, and the store returns only the offset, so a difference would be
/// no evidence against the store.
pub(super) fn reply(
    builder: &mut Builder,
    log: &mut Log,
    raw: RawValue,
) -> Result<(Option<Call>, Reply), Expected> {
    let steps = match raw {
        RawValue::Steps(steps) if *steps != [Step::BarePoll] => steps,
        // This is an assignment, or an operation whose result was not recorded. An empty list of
        // results would claim that a poll returned nothing, so the reply is `Done` instead.
        _ => return Ok((None, Reply::Done)),
    };
    let mut sends = Vec::new();
    let mut results = Vec::new();
    for step in steps {
        match step {
            Step::Send(key, sent) => {
                let (offset, message) = sent.split_pair().map_err(|_| EXPECTED_SENT)?;
                let message = message.into_value(builder);
                // The corrected call gets the bare message, even if the offset is unknown, because
                // the check looks up each polled message in the calls.
                sends.push(Access { key, kind: AccessKind::Append(message) });
                let offset = match *builder.history_mut().value(offset) {
                    Datum::Int(offset) => offset,
                    // The message was sent, but the client did not learn its offset.
                    Datum::Nil => continue,
                    _ => return Err(EXPECTED_SENT.into()),
                };
                // An access has room for one value, so the log makes one of offset and message.
                let record = log.record(builder, offset, message);
                results.push(Access { key, kind: AccessKind::Append(record) });
            }
            Step::Poll(key, polled) => {
                let records =
                    polled.iter().map(|&(offset, message)| log.record(builder, offset, message));
                results.push(Access { key, kind: AccessKind::ReadList(Some(records.collect())) });
            }
            // A poll without a result, beside other steps, has no records to check.
            Step::BarePoll => {}
        }
    }
    Ok((Some(Call::Txn(sends.into())), Reply::Txn(results.into())))
}

/// Moves the assignments from the history to the log, which leaves the sends and polls.
pub(super) fn take_assignments(history: &mut History, log: &mut Log) {
    for operation in &history.operations {
        let Some(accesses) = assigned_keys(operation) else { continue };
        // An assignment of unknown outcome is kept, because it may have taken effect. Without it,
        // the check would report the process's move to another offset as a violation.
        if operation.outcome != Outcome::Failed {
            log.assignments.push(Assignment {
                process: operation.process,
                invoked: operation.invoked,
                keys: accesses.iter().map(|access| access.key).collect(),
            });
        }
    }
    history.operations.retain(|operation| assigned_keys(operation).is_none());
}

/// One access for each assigned key, or `None` if the operation is not an assignment. An assignment
/// of no keys gives `None` too: its call is empty, exactly like the call of a poll.
fn assigned_keys(operation: &Operation) -> Option<&[Access]> {
    match &operation.call {
        Call::Txn(accesses) if accesses.first()?.kind == ASSIGNED => Some(accesses),
        _ => None,
    }
}
