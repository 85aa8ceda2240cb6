//! Parses the `value` field of an operation, as far as its function alone decides the meaning.
//!
//! The value of a transaction, a bank transfer or an operation on a log has only one possible
//! structure. It is parsed here, while an error can still name its column. Every other value stays
//! a plain [`RawValue`] until [`super::interpretation`] has seen the whole history.
//!
//! The *function* is what the operation does, such as `read`. A *form* is a parsed JSON or EDN
//! value. The *survey* collects the evidence from which the model of the history is inferred.

use super::form::{Form, Kind, Malformed, datum};
use super::function::{Function, Mapping};
use super::raw::{RawValue, key_name};
use super::survey::Survey;
use super::{accesses, logs};
use crate::builder::Builder;
use crate::history::{Transfer, Value};

/// Parses the value of an operation. `text` is the text that `value` was parsed from.
pub(super) fn parse(
    builder: &mut Builder,
    survey: &mut Survey,
    mapping: &Mapping,
    function: Function,
    value: &Form<'_>,
    text: &str,
) -> Result<RawValue, Malformed> {
    // Nil is accepted for every function here, because an event may leave its value out.
    if value.kind == Kind::Nil {
        return Ok(RawValue::One(Value::NIL));
    }
    let is_on_log = match function {
        Function::Send => true,
        // Queues have `poll` too, and databases have `txn`, so only the value shows a log.
        Function::Dequeue | Function::Txn => logs::is_steps(value),
        _ => false,
    };
    if is_on_log {
        survey.has_log_operations = true;
        return Ok(RawValue::Steps(logs::parse_steps(builder, value, text)?));
    }
    match function {
        Function::Txn => {
            let accesses = accesses::from_form(builder, survey, mapping, value, text)?;
            Ok(RawValue::Accesses(accesses))
        }
        Function::Transfer => Ok(RawValue::Transfer(Box::new(transfer(builder, value)?))),
        // Both `[expected new]` and `[key [expected new]]` have two members.
        Function::Cas if value.seq().is_none_or(|members| members.len() != 2) => {
            Err(value.expected("two values [expected new] for cas"))
        }
        _ => Ok(RawValue::from_form(builder, value, text)),
    }
}

/// Parses `{:from 1, :to 2, :amount 5}`.
fn transfer(builder: &mut Builder, map: &Form<'_>) -> Result<Transfer, Malformed> {
    let field = |name| map.get(name).ok_or_else(|| map.expected("{from, to, amount} for transfer"));
    let amount = field("amount")?.int().ok_or_else(|| map.expected("a whole number as amount"))?;
    // A read in JSON can name the account 7 only as the string "7". `key_name` makes both spellings
    // the same key.
    let from = key_name(datum(field("from")?));
    let to = key_name(datum(field("to")?));
    Ok(Transfer { from: builder.key(from), to: builder.key(to), amount })
}
