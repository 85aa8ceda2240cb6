//! Converts the value of a successful completion to the [`Reply`] that its model expects.
//!
//! This is a step of [`super::interpretation`], which has already removed the key from the value,
//! and which handles transactions itself.
//!
//! `Reply::Done` says only that the call succeeded, so a read with that reply agrees with every
//! state. `Reply::Flag` says whether the call had an effect.
//!
//! The completion of an update usually repeats the argument of its call. The caller has removed
//! such an *echo*, so any value that is left is a *result*. The model compares it, or else all
//! verdicts are unknown.
//!
//! Some clients record a write's value only in its completion. The functions here then also return
//! a *corrected call*, which has that value and replaces the call of the invocation.

use super::error::Expected;
use super::function::Function;
use super::raw::{RawValue, key_name};
use crate::builder::Builder;
use crate::history::*;

/// A call that has succeeded, with the line of its completion.
#[derive(Clone, Copy)]
pub(super) struct Answered<'a> {
    pub(super) function: Function,
    pub(super) call: &'a Call,
    pub(super) line: u32,
}

/// The corrected call, if there is one, and the outcome, in a model without transactions.
pub(super) fn to_single_key_call(
    builder: &mut Builder,
    model: ModelKind,
    answered: Answered<'_>,
    returned: RawValue,
) -> Result<(Option<Call>, Outcome), Expected> {
    let has_value = !returned.is_nil();
    let is_flag = matches!(returned, RawValue::One(value) if matches!(builder.history_mut().value(value), Datum::Bool(_)));
    let (corrected_call, reply) = match answered.call {
        Call::Cas { .. } if is_flag => return Ok((None, to_update(builder, answered, returned))),
        _ if model == ModelKind::Versioned => to_versioned_call(builder, answered, returned),
        Call::Read => (None, to_read(builder, model, returned)?),
        Call::Dequeue => (None, Reply::Value(returned.into_value(builder))),
        // `generate` issues an ID that must be unique. It is stored as adding the ID to a set, with
        // the reply that the element was new. A duplicate ID then violates the model of a set.
        Call::Add(_) if answered.function == Function::Generate => {
            (Some(Call::Add(returned.into_value(builder))), Reply::Flag(true))
        }
        // In these three arms the invocation had no value, and the completion supplies it.
        Call::Write(Value::NIL) if has_value => {
            (Some(Call::Write(returned.into_value(builder))), Reply::Done)
        }
        Call::Add(Value::NIL) if has_value => {
            (Some(Call::Add(returned.into_value(builder))), Reply::Done)
        }
        Call::Enqueue(Value::NIL) if has_value => {
            (Some(Call::Enqueue(returned.into_value(builder))), Reply::Done)
        }
        _ if has_value => return Ok((None, to_update(builder, answered, returned))),
        _ => (None, Reply::Done),
    };
    Ok((corrected_call, Outcome::Ok(reply)))
}

/// The outcome of an update whose completion has a result.
fn to_update(builder: &mut Builder, answered: Answered<'_>, result: RawValue) -> Outcome {
    let result = result.into_value(builder);
    let history = builder.history_mut();
    Outcome::Ok(match (answered.call, history.value(result)) {
        // The count after the increment, or a fencing token: a number that grows with each grant.
        (Call::Increment(_) | Call::Acquire, Datum::Int(number)) => Reply::Number(*number),
        // The new value alone.
        (Call::Cas { new, .. }, datum) if *new == result && !matches!(datum, Datum::Bool(_)) => {
            Reply::Done
        }
        (Call::Cas { .. } | Call::Acquire | Call::Add(_) | Call::Remove(_), Datum::Bool(flag)) => {
            Reply::Flag(*flag)
        }
        // A full queue or an empty account. The models have no such limits to compare.
        (Call::Enqueue(_) | Call::Transfer(_), Datum::Bool(false)) => return Outcome::Failed,
        (_, datum) if is_acknowledgement(datum) => Reply::Done,
        _ => {
            doubt_result(builder, answered.function, answered.line);
            Reply::Done
        }
    })
}

/// Whether a result says only that its call succeeded, as Redis's `"OK"` does.
pub(super) fn is_acknowledgement(result: &Datum) -> bool {
    const WORDS: [&str; 4] = ["ok", "ack", "done", "success"];
    match result {
        Datum::Text(text) => WORDS.iter().any(|word| text.eq_ignore_ascii_case(word)),
        other => *other == Datum::Bool(true),
    }
}

/// Withholds all verdicts. The result may be wrong, or may mean that the call had no effect.
pub(super) fn doubt_result(builder: &mut Builder, function: Function, line: u32) {
    let message =
        format!("the reply to {} has a result that the model cannot compare", function.name());
    builder.doubt(Withholds::AllVerdicts, line, &message);
}

/// The reply of a register that counts its writes, and returns `[version value]`.
fn to_versioned_call(
    builder: &mut Builder,
    answered: Answered<'_>,
    returned: RawValue,
) -> (Option<Call>, Reply) {
    let call = answered.call;
    let (mut version, value) = returned.split_version();
    let version_number = match builder.history_mut().value(version) {
        Datum::Int(number) => Some(*number),
        _ => None,
    };
    if *call == Call::Read {
        let value = value.into_value(builder);
        // A read of nil without a version has found a key that was never written. Such a key is at
        // version 0, and the model checks that. If another value comes without a version, the
        // version is unknown, and the model checks only the value.
        if version_number.is_none() && value == Value::NIL {
            version = builder.value(Datum::Int(0));
        }
        return (None, Reply::Values(Box::new([version, value])));
    }
    let is_echo = match *call {
        _ if value.is_nil() => true,
        Call::Write(Value::NIL) | Call::Delete => true,
        Call::Write(written) => value.clone().into_value(builder) == written,
        Call::Cas { expected, new } => match value {
            RawValue::One(alone) => alone == new,
            _ => value.clone().into_two_values(builder) == Some((expected, new)),
        },
        _ => false,
    };
    if !is_echo {
        doubt_result(builder, answered.function, answered.line);
    }
    // As for a plain register, the completion may supply the value that the invocation lacked.
    let corrected_call = match call {
        Call::Write(Value::NIL) if !value.is_nil() => Some(Call::Write(value.into_value(builder))),
        _ => None,
    };
    // Without a recorded version, the reply says only that the call succeeded.
    // The completion of a deletion may repeat the version that it removed. It created none.
    let created = version_number.filter(|_| *call != Call::Delete);
    (corrected_call, created.map_or(Reply::Done, Reply::Number))
}

fn to_read(builder: &mut Builder, model: ModelKind, returned: RawValue) -> Result<Reply, Expected> {
    Ok(match model {
        ModelKind::Set => {
            // Nil counts as the empty set, which is a state that a set can have, so it is checked.
            Reply::Values(returned.into_members(builder).ok_or("the members of a set")?)
        }
        // A store may return nil for a counter that was never changed.
        ModelKind::Counter if returned.is_nil() => Reply::Number(initial_count(builder)),
        ModelKind::Counter => Reply::Number(returned.whole_number(builder)?),
        // Nil names no balances, so there is nothing to check.
        ModelKind::Bank if returned.is_nil() => Reply::Done,
        ModelKind::Bank => Reply::Balances(balances(builder, returned)?),
        // A read of a queue returns either the element that a dequeue would take, or a list of all
        // elements. The queue is empty if that element is nil or missing.
        ModelKind::Queue | ModelKind::Bag | ModelKind::Stack | ModelKind::PriorityQueue => {
            match returned {
                RawValue::One(element) => Reply::Value(element),
                RawValue::Nothing => Reply::Value(Value::NIL),
                list => Reply::Values(list.into_members(builder).ok_or("what is there")?),
            }
        }
        _ => Reply::Value(returned.into_value(builder)),
    })
}

/// The count at which a counter starts: 0, unless another number was declared.
fn initial_count(builder: &mut Builder) -> i64 {
    let history = builder.history_mut();
    match history.value(history.initial) {
        Datum::Int(count) => *count,
        _ => 0,
    }
}

/// The balance of each account, from a map or from a list of balances.
fn balances(builder: &mut Builder, returned: RawValue) -> Result<Box<[(Key, i64)]>, Expected> {
    let accounts = match returned {
        RawValue::Map(accounts) => accounts.into_vec(),
        list => numbered_accounts(builder, list)?,
    };
    let mut balances = Vec::with_capacity(accounts.len());
    for (account, balance) in accounts {
        let account = account.into_value(builder);
        // The keys of a JSON map are strings. `key_name` makes the account "7" of a read the same
        // as the account 7 of a transfer.
        let name = key_name(builder.history_mut().value(account).clone());
        match balance {
            // A balance of nil counts as 0: the account is left out of the reply, and the bank's
            // model takes a missing account for an empty one. That is a guess, so it gets a
            // warning. The argument 0 means that the warning names no line of the input.
            RawValue::One(Value::NIL) => builder.warn(WarningKind::Assumption, 0, || {
                format!("a read returned nil as the balance of account {name}; it is counted as 0")
            }),
            RawValue::One(_) => balances.push((builder.key(name), balance.whole_number(builder)?)),
            _ => return Err("a balance as a whole number".into()),
        }
    }
    Ok(balances.into())
}

/// Pairs each balance of a list with its position. Older bank tests record only such a list, and
/// number their accounts from 0.
fn numbered_accounts(
    builder: &mut Builder,
    list: RawValue,
) -> Result<Vec<(RawValue, RawValue)>, Expected> {
    let balances = list.into_members(builder).ok_or("the balances of all accounts")?;
    let mut accounts = Vec::with_capacity(balances.len());
    for (number, balance) in (0..).zip(balances) {
        let account = builder.value(Datum::Int(number));
        accounts.push((RawValue::One(account), RawValue::One(balance)));
    }
    Ok(accounts)
}

/// The payload that an echo service returned. Maelstrom records the whole message body, with the
/// payload under `echo`.
pub(super) fn to_echo(builder: &mut Builder, returned: RawValue) -> Reply {
    let field = RawValue::One(builder.value(Datum::text("echo")));
    if let RawValue::Map(body) = &returned
        && let Some((_, payload)) = body.iter().find(|(name, _)| *name == field)
    {
        return Reply::Value(payload.clone().into_value(builder));
    }
    Reply::Value(returned.into_value(builder))
}
