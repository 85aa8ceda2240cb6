//! Parses the operations of Kafka-style logs, as Jepsen and Maelstrom record them.
//!
//! A send is invoked with `[[:send key message]]` and completes with
//! `[[:send key [offset message]]]`. A poll is invoked with `[[:poll]]` and completes with
//! `[[:poll {key [[offset message] ..]}]]`. A transaction has several such steps. `assign` and
//! `subscribe` list the keys that the process polls from then on.

use super::error::Expected;
use super::form::{Form, Kind, Malformed, datum};
use super::function::Function;
use super::raw::{RawValue, Step, key_name};
use crate::builder::Builder;
use crate::guarantees::log::{Assignment, Log};
use crate::history::*;

const EXPECTED: &str =
    "steps of a log: [[send key [offset message]]] or [[poll {key [[offset message] ..]}]]";

/// Whether a value is a list of sends and polls.
pub(super) fn is_steps(value: &Form<'_>) -> bool {
    let name = value.seq().and_then(|steps| steps.first()?.seq()?.first()?.name());
    matches!(name, Some("send" | "poll"))
}

/// Parses the steps in a form of `text`.
pub(super) fn steps(
    builder: &mut Builder,
    value: &Form<'_>,
    text: &str,
) -> Result<Box<[Step]>, Malformed> {
    let mut steps = Vec::new();
    for step in value.seq().ok_or_else(|| value.expected(EXPECTED))? {
        let (name, rest) =
            step.seq().and_then(<[_]>::split_first).ok_or_else(|| step.expected(EXPECTED))?;
        match (name.name(), rest) {
            (Some("send"), [key, value]) => {
                steps.push(Step::Send(
                    builder.key(key_name(datum(key))),
                    RawValue::of(builder, value, text),
                ));
            }
            (Some("poll"), [] | [Form { kind: Kind::Nil, .. }]) => steps.push(Step::BarePoll),
            (Some("poll"), [polled]) => {
                for (key, records) in polled.map().ok_or_else(|| polled.expected(EXPECTED))? {
                    let key = builder.key(key_name(datum(key)));
                    steps.push(Step::Poll(key, polled_records(builder, records, text)?));
                }
            }
            _ => return Err(step.expected(EXPECTED)),
        }
    }
    Ok(steps.into())
}

fn polled_records(
    builder: &mut Builder,
    form: &Form<'_>,
    text: &str,
) -> Result<Box<[(i64, Value)]>, Malformed> {
    if form.kind == Kind::Nil {
        return Ok(Box::default());
    }
    let record = |record: &Form<'_>| match record.seq() {
        Some([offset, message]) if let Some(offset) = offset.int() => {
            Ok((offset, RawValue::of(builder, message, text).into_value(builder)))
        }
        _ => Err(record.expected("a record [offset message] with an integer offset")),
    };
    form.seq().ok_or_else(|| form.expected(EXPECTED))?.iter().map(record).collect()
}

/// The invocation of an operation. An assignment is a list of reads without a result until
/// [`take_assignments`].
pub(super) fn call(
    builder: &mut Builder,
    function: Function,
    raw: RawValue,
) -> Result<Call, Expected> {
    if matches!(function, Function::Assign | Function::Subscribe) {
        let keys = raw.into_members(builder).ok_or("a list of keys")?;
        let access = |key: &Value| {
            let name = key_name(builder.history_mut().value(*key).clone());
            Access { key: builder.key(name), kind: AccessKind::Read(None) }
        };
        return Ok(Call::Txn(keys.iter().map(access).collect()));
    }
    let steps = match raw {
        RawValue::Steps(steps) => steps.into_vec(),
        raw if raw.is_nil() && function == Function::Dequeue => Vec::new(),
        _ => return Err(EXPECTED.into()),
    };
    let send = |step| match step {
        Step::Send(key, message) => {
            Some(Access { key, kind: AccessKind::Append(message.into_value(builder)) })
        }
        Step::Poll(..) | Step::BarePoll => None,
    };
    Ok(Call::Txn(steps.into_iter().filter_map(send).collect()))
}

/// The completion of an operation, and its invocation with the messages that the completion names.
pub(super) fn reply(
    builder: &mut Builder,
    log: &mut Log,
    raw: RawValue,
) -> Result<(Option<Call>, Reply), Expected> {
    let steps = match raw {
        RawValue::Steps(steps) if *steps != [Step::BarePoll] => steps,
        _ => return Ok((None, Reply::Done)),
    };
    let (mut sends, mut accesses) = (Vec::new(), Vec::new());
    for step in steps {
        accesses.push(match step {
            Step::Send(key, raw) => {
                let missing = "[offset message] as the value of a completed send";
                let (offset, message) = raw.split().map_err(|_| missing)?;
                let message = message.into_value(builder);
                sends.push(Access { key, kind: AccessKind::Append(message) });
                match *builder.history_mut().value(offset) {
                    Datum::Int(offset) => Access {
                        key,
                        kind: AccessKind::Append(log.record(builder, offset, message)),
                    },
                    Datum::Nil => continue,
                    _ => return Err(missing.into()),
                }
            }
            Step::BarePoll => continue,
            Step::Poll(key, records) => {
                let records =
                    records.iter().map(|&(offset, message)| log.record(builder, offset, message));
                Access { key, kind: AccessKind::ReadList(Some(records.collect())) }
            }
        });
    }
    Ok((Some(Call::Txn(sends.into())), Reply::Txn(accesses.into())))
}

/// Moves the assignments from the history to the log, which leaves the sends and polls.
pub(super) fn take_assignments(history: &mut History, log: &mut Log) {
    history.operations.retain(|operation| {
        let Call::Txn(accesses) = &operation.call else { return true };
        if accesses.first().is_none_or(|access| access.kind != AccessKind::Read(None)) {
            return true;
        }
        if operation.outcome != Outcome::Failed {
            let keys = accesses.iter().map(|access| access.key).collect();
            log.assignments.push(Assignment {
                process: operation.process,
                invoked: operation.invoked,
                keys,
            });
        }
        false
    });
}
