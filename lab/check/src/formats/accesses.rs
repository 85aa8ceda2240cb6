//! Parses the values of operations, among them the accesses of a transaction:
//! `[[:append x 1] [:r x [1]] [:w y 2]]`, as in Elle and Jepsen.
//!
//! Accesses have a unique form, so they are parsed at once; only whether a list that was read is a
//! register's value or the elements appended to a key is decided when all are known.

use super::error::Expected;
use super::form::{Form, Kind, Malformed, datum};
use super::function::{Function, Mapping};
use super::logs;
use super::raw::{RawValue, key_name};
use super::survey::Survey;
use crate::builder::Builder;
use crate::history::*;

const WHAT: &str = "accesses [[f key value] ..], with f one of r, w, append";

/// Reads the accesses that a form of `text` spells out.
fn of_form(
    builder: &mut Builder,
    survey: &mut Survey,
    mapping: &Mapping,
    value: &Form<'_>,
    text: &str,
) -> Result<Box<[Access]>, Malformed> {
    let accesses = value.seq().ok_or_else(|| value.expected(WHAT))?;
    accesses
        .iter()
        .map(|access| {
            let name = access
                .seq()
                .and_then(|parts| parts.first()?.name())
                .map(|name| mapping.access(name));
            let (f, key, value) = match access.seq() {
                Some([f, key, value]) => (f, key, Some(value)),
                Some([f, key]) if matches!(name, Some("r" | "read")) => (f, key, None),
                _ => return Err(access.expected(WHAT)),
            };
            let key = builder.key(datum(key));
            let mut whole = |form: &Form<'_>| RawValue::of(builder, form, text).into_value(builder);
            let kind = match (name, value) {
                (Some("r" | "read"), None) => AccessKind::Read(None),
                (Some("r" | "read"), Some(value)) => match &value.kind {
                    Kind::Nil => AccessKind::Read(None),
                    Kind::Seq(members) => {
                        survey.list_reads = true;
                        AccessKind::ReadList(Some(members.iter().map(whole).collect()))
                    }
                    _ => AccessKind::Read(Some(whole(value))),
                },
                (Some("w" | "write"), Some(value)) => {
                    survey.writes = true;
                    AccessKind::Write(whole(value))
                }
                (Some("append"), Some(value)) => {
                    survey.appends = true;
                    AccessKind::Append(whole(value))
                }
                _ => {
                    return Err(f.expected(
                        "r, w or append; --map NAME=read, write or append declares another name",
                    ));
                }
            };
            Ok(Access { key, kind })
        })
        .collect()
}

/// The value of an operation. The accesses of a transaction and a bank transfer have a unique form,
/// and are parsed at once.
pub(super) fn value_of(
    builder: &mut Builder,
    survey: &mut Survey,
    mapping: &Mapping,
    function: Function,
    value: &Form<'_>,
    text: &str,
) -> Result<RawValue, Malformed> {
    if value.kind == Kind::Nil {
        return Ok(RawValue::One(Value::NIL));
    }
    match function {
        Function::Send | Function::Dequeue | Function::Txn
            if function == Function::Send || logs::is_steps(value) =>
        {
            survey.log = true;
            Ok(RawValue::Steps(logs::steps(builder, value, text)?))
        }
        Function::Txn => Ok(RawValue::Accesses(of_form(builder, survey, mapping, value, text)?)),
        Function::Transfer => {
            let what = "{from, to, amount} for transfer";
            let part = |name: &str| value.get(name).ok_or_else(|| value.expected(what));
            let amount =
                part("amount")?.int().ok_or_else(|| value.expected("a whole number as amount"))?;
            let (from, to) = (key_name(datum(part("from")?)), key_name(datum(part("to")?)));
            let transfer = Transfer { from: builder.key(from), to: builder.key(to), amount };
            Ok(RawValue::Transfer(Box::new(transfer)))
        }
        // Two at the least, wherever the key may be.
        Function::Cas if value.seq().is_none_or(|parts| parts.len() != 2) => {
            Err(value.expected("two values [expected new] for cas"))
        }
        _ => Ok(RawValue::of(builder, value, text)),
    }
}

/// Accesses out of a value that was kept as it was said.
pub(super) fn of_raw(builder: &mut Builder, raw: RawValue) -> Result<Box<[Access]>, Expected> {
    let RawValue::List(list) = raw else { return Err(WHAT.into()) };
    let one = |access: RawValue| {
        let parts: Vec<RawValue> = match access {
            RawValue::Values(parts) => parts.iter().map(|part| RawValue::One(*part)).collect(),
            RawValue::List(parts) => parts.into_vec(),
            _ => return Err(WHAT.to_string()),
        };
        let Ok([RawValue::One(f), RawValue::One(key), value]) = <[RawValue; 3]>::try_from(parts)
        else {
            return Err(WHAT.to_string());
        };
        let f = builder.history_mut().value(f).to_string();
        let name = builder.history_mut().value(key).clone();
        let key = builder.key(name);
        let kind = match &*f {
            "r" | "read" if value.is_nil() => AccessKind::Read(None),
            "r" | "read" => AccessKind::Read(Some(value.into_value(builder))),
            "w" | "write" => AccessKind::Write(value.into_value(builder)),
            "append" => AccessKind::Append(value.into_value(builder)),
            _ => return Err(WHAT.to_string()),
        };
        Ok(Access { key, kind })
    };
    list.into_vec().into_iter().map(one).collect()
}

/// In a history of registers a list that was read is one value.
pub(super) fn as_values(builder: &mut Builder, accesses: &mut [Access]) {
    for access in accesses {
        if let AccessKind::ReadList(Some(members)) = &mut access.kind {
            let list = match &members[..] {
                [one, other] => RawValue::Pair(*one, *other),
                _ => RawValue::Values(std::mem::take(members)),
            };
            access.kind = AccessKind::Read(Some(list.into_value(builder)));
        }
    }
}

/// Nil that was read is what was there at first: nothing, or an empty list.
pub(super) fn answered(accesses: &mut [Access], model: ModelKind) {
    for access in accesses {
        match access.kind {
            AccessKind::Read(None) if model == ModelKind::ListAppend => {
                access.kind = AccessKind::ReadList(Some(Box::default()));
            }
            AccessKind::Read(None) => access.kind = AccessKind::Read(Some(Value::NIL)),
            AccessKind::ReadList(None) => access.kind = AccessKind::ReadList(Some(Box::default())),
            _ => {}
        }
    }
}

/// Transactions of one access each are plain operations on registers, which more checkers
/// understand. Returns whether the history was converted.
pub(super) fn as_registers(history: &mut History) -> bool {
    let one = |operation: &Operation| matches!(&operation.call, Call::Txn(accesses) if accesses.len() == 1);
    if history.operations.is_empty() || !history.operations.iter().all(one) {
        return false;
    }
    history.model = ModelKind::Register;
    for operation in &mut history.operations {
        let reply = match &operation.outcome {
            Outcome::Ok(Reply::Txn(accesses)) => {
                match accesses.first().map(|access| &access.kind) {
                    Some(AccessKind::Read(Some(value))) => Reply::Value(*value),
                    Some(AccessKind::Read(None)) => Reply::Value(Value::NIL),
                    _ => Reply::Done,
                }
            }
            _ => Reply::Done,
        };
        let Call::Txn(accesses) = &operation.call else { continue };
        let Some(access) = accesses.first() else { continue };
        operation.key = access.key;
        operation.call = match access.kind {
            AccessKind::Write(value) => Call::Write(value),
            _ => Call::Read,
        };
        if operation.is_ok() {
            operation.outcome = Outcome::Ok(reply);
        }
    }
    true
}
