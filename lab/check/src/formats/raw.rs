//! A value as written in the input, before the whole history determines its meaning.
//!
//! `[7 1]` may be the element 1 of the queue 7, a pair that is a value by itself, a set's two
//! members, or a value with its version. So values are kept in their original structure, at the
//! cost of a few words each, and [`super::reading`] converts them once it has decided.

use super::form::{Form, Kind, datum};
use crate::builder::Builder;
use crate::history::{Access, Datum, Key, Transfer, Value};

/// A value as written.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum RawValue {
    /// No value.
    Nothing,
    /// One datum, also nil.
    One(Value),
    /// A vector or list of two data.
    Pair(Value, Value),
    /// A vector or list of other than two data.
    Values(Box<[Value]>),
    /// A set of data, in the order written.
    Set(Box<[Value]>),
    /// A vector or list that holds something deeper.
    List(Box<[RawValue]>),
    /// A map.
    Map(Box<[(RawValue, RawValue)]>),
    /// The accesses of a transaction.
    Accesses(Box<[Access]>),
    /// What a bank moves.
    Transfer(Box<Transfer>),
    /// The sends and polls of an operation on a log.
    Steps(Box<[Step]>),
}

/// One step of an operation on a log.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Step {
    /// The value is the message in an invocation, and `[offset message]` in a completion.
    Send(Key, RawValue),
    /// The `(offset, message)` pairs that a poll returned for one key.
    Poll(Key, Box<[(i64, Value)]>),
    /// A poll without a result. Some versions of Maelstrom record completed polls like this, too.
    BarePoll,
}

impl RawValue {
    /// From a form of `text`, which tells a set from a vector.
    pub(super) fn of(builder: &mut Builder, form: &Form<'_>, text: &str) -> RawValue {
        match &form.kind {
            Kind::Seq(members) => {
                let set = text.as_bytes().get(form.at as usize) == Some(&b'{');
                let flat = members
                    .iter()
                    .all(|member| !matches!(member.kind, Kind::Seq(_) | Kind::Map(_)));
                match (&members[..], set, flat) {
                    ([one, other], false, true) => {
                        RawValue::Pair(builder.value(datum(one)), builder.value(datum(other)))
                    }
                    (_, false, true) => RawValue::Values(
                        members.iter().map(|member| builder.value(datum(member))).collect(),
                    ),
                    (_, true, true) => RawValue::Set(
                        members.iter().map(|member| builder.value(datum(member))).collect(),
                    ),
                    (_, false, false) => RawValue::List(
                        members.iter().map(|member| RawValue::of(builder, member, text)).collect(),
                    ),
                    (_, true, false) => RawValue::Set(
                        members
                            .iter()
                            .map(|member| RawValue::of(builder, member, text).into_value(builder))
                            .collect(),
                    ),
                }
            }
            Kind::Map(pairs) => RawValue::Map(
                pairs
                    .iter()
                    .map(|(key, value)| {
                        (RawValue::of(builder, key, text), RawValue::of(builder, value, text))
                    })
                    .collect(),
            ),
            _ => RawValue::One(builder.value(datum(form))),
        }
    }

    /// Whether it says nothing, or nil.
    pub(super) fn is_nil(&self) -> bool {
        matches!(self, RawValue::Nothing | RawValue::One(Value::NIL))
    }

    /// The first and the second of a vector of two.
    pub(super) fn split(self) -> Result<(Value, RawValue), RawValue> {
        match self {
            RawValue::Pair(first, second) => Ok((first, RawValue::One(second))),
            RawValue::List(list) => match <Box<[RawValue; 2]>>::try_from(list) {
                Ok(two) => match *two {
                    [RawValue::One(first), second] => Ok((first, second)),
                    two => Err(RawValue::List(Box::new(two))),
                },
                Err(list) => Err(RawValue::List(list)),
            },
            other => Err(other),
        }
    }

    /// As one value: lists, sets and maps are values like others, equal when they hold the same.
    pub(super) fn into_value(self, builder: &mut Builder) -> Value {
        match self {
            RawValue::Nothing => Value::NIL,
            RawValue::One(value) => value,
            deep => {
                let text = deep.spelt(builder);
                builder.value(Datum::text(text))
            }
        }
    }

    /// As members of a list or set; nil has none.
    pub(super) fn into_members(self, builder: &mut Builder) -> Option<Box<[Value]>> {
        match self {
            RawValue::Nothing | RawValue::One(Value::NIL) => Some(Box::default()),
            RawValue::Pair(one, other) => Some(Box::new([one, other])),
            RawValue::Values(members) | RawValue::Set(members) => Some(members),
            RawValue::List(members) => Some(
                members.into_vec().into_iter().map(|member| member.into_value(builder)).collect(),
            ),
            RawValue::One(_)
            | RawValue::Map(_)
            | RawValue::Accesses(_)
            | RawValue::Transfer(_)
            | RawValue::Steps(_) => None,
        }
    }

    /// One canonical spelling: sets and maps in ascending order, however they were written.
    fn spelt(&self, builder: &mut Builder) -> String {
        let history = builder.history_mut();
        let datum = |value: &Value| match history.value(*value) {
            Datum::Text(text) if text.starts_with(['[', '{', '#']) || is_word(text) => {
                text.to_string()
            }
            Datum::Text(text) => format!("{text:?}"),
            other => other.to_string(),
        };
        match self {
            RawValue::Nothing => "nil".into(),
            RawValue::One(value) => datum(value),
            RawValue::Pair(one, other) => format!("[{} {}]", datum(one), datum(other)),
            RawValue::Values(members) => {
                format!("[{}]", members.iter().map(datum).collect::<Vec<String>>().join(" "))
            }
            RawValue::Set(members) => {
                let mut members: Vec<String> = members.iter().map(datum).collect();
                members.sort_unstable();
                members.dedup();
                format!("#{{{}}}", members.join(" "))
            }
            RawValue::List(members) => {
                let members: Vec<String> =
                    members.iter().map(|member| member.spelt(builder)).collect();
                format!("[{}]", members.join(" "))
            }
            RawValue::Map(pairs) => {
                let mut pairs: Vec<String> = pairs
                    .iter()
                    .map(|(key, value)| format!("{} {}", key.spelt(builder), value.spelt(builder)))
                    .collect();
                pairs.sort_unstable();
                format!("{{{}}}", pairs.join(", "))
            }
            RawValue::Accesses(_) | RawValue::Transfer(_) | RawValue::Steps(_) => {
                "an operation".into()
            }
        }
    }
}

/// Whether a text needs no quotes to be told from numbers and marks.
fn is_word(text: &str) -> bool {
    text.starts_with(|first: char| first.is_alphabetic())
        && text.chars().all(|letter| letter.is_alphanumeric() || matches!(letter, '-' | '_'))
        && !matches!(text, "nil" | "null" | "true" | "false")
}

/// The name of an account or a log. These are also keys of maps, which JSON can only write as
/// strings, so `"7"` is 7.
pub(super) fn key_name(name: Datum) -> Datum {
    match &name {
        Datum::Text(text) => text
            .parse()
            .ok()
            .filter(|number: &i64| number.to_string() == **text)
            .map_or(name, Datum::Int),
        _ => name,
    }
}
