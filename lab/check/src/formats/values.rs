//! Parses the `value` field of an operation, as far as its function alone decides the meaning.
//!
//! The value of a transaction, a bank transfer or an operation on a Kafka-style log has only one
//! possible structure. It is parsed here, while an error can still name its column. Any other value
//! may have several meanings: `[7 1]` can be a pair, or the value 1 of the key 7. It stays a plain
//! [`RawValue`] until [`super::interpretation`] has seen the whole history.

use super::form::{Form, Kind, Malformed, datum};
use super::function::{Function, Mapping};
use super::raw::{RawValue, key_name};
use super::survey::Survey;
use super::{accesses, logs};
use crate::builder::Builder;
use crate::history::{Transfer, Value};

pub(super) const EXPECTED_CAS: &str =
    "two values [expected new] for cas, or [key [expected new]] if all values have a key";

/// Parses the value of an operation. `text` is the text that `value` was parsed from, which alone
/// tells an EDN set from a list. `mapping` has the user's own names for functions.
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
        // A `poll` is read as `Dequeue`, because queues use that name too, and `txn` is also used
        // by databases. Only a value of steps, such as `[[:poll {..}]]`, shows that it is a log.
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
        // A completion may have a scalar, such as `true`, as its result.
        Function::Transfer if matches!(value.kind, Kind::Bool(_)) => {
            Ok(RawValue::from_form(builder, value, text))
        }
        Function::Transfer => Ok(RawValue::Transfer(Box::new(transfer(builder, value)?))),
        // `[key expected new]` gets the usual form of a keyed compare-and-set.
        Function::Cas if let Some([key, expected, new]) = value.seq() => {
            survey.has_flat_cas = true;
            let mut intern = |form| RawValue::from_form(builder, form, text);
            let (key, expected, new) = (intern(key), intern(expected), intern(new));
            let pair = RawValue::Pair(expected.into_value(builder), new.into_value(builder));
            Ok(RawValue::List(Box::new([key, pair])))
        }
        // Whether a compare-and-set is `[expected new]` or `[key [expected new]]` is not yet known.
        // Both have two members, so another list can be refused now, with its column. A scalar may
        // be the result in a completion.
        Function::Cas if value.seq().is_some_and(|members| members.len() != 2) => {
            Err(value.expected(EXPECTED_CAS))
        }
        _ => Ok(RawValue::from_form(builder, value, text)),
    }
}

/// Parses `{:from 1, :to 2, :amount 5}`.
fn transfer(builder: &mut Builder, map: &Form<'_>) -> Result<Transfer, Malformed> {
    let field = |name| map.get(name).ok_or_else(|| map.expected("{from, to, amount} for transfer"));
    let amount = field("amount")?.int().ok_or_else(|| map.expected("a whole number as amount"))?;
    // A read returns a map from accounts to balances, and in JSON the keys of a map are strings. So
    // the account 7 of a transfer is "7" in a read. `key_name` makes both spellings the same key.
    let from = key_name(datum(field("from")?));
    let to = key_name(datum(field("to")?));
    Ok(Transfer { from: builder.key(from), to: builder.key(to), amount })
}
