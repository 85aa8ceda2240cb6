//! A value as written in the input, before the whole history determines its meaning.
//!
//! `[7 1]` may be the element 1 of the queue 7, a pair that is a value by itself, a set's two members, or a
//! value with its version. So values are kept in their original structure, at the cost of a few words each, and
//! [`super::reading`] converts them once it has decided.

use super::form::{Form, Kind, datum};
use super::logs::Step;
use crate::builder::Builder;
use crate::history::{Access, Datum, Transfer, Value};

/// A value as written.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Said {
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
    List(Box<[Said]>),
    /// A map.
    Map(Box<[(Said, Said)]>),
    /// The accesses of a transaction.
    Accesses(Box<[Access]>),
    /// What a bank moves.
    Transfer(Box<Transfer>),
    /// The sends and polls of an operation on a log.
    Steps(Box<[Step]>),
}

impl Said {
    /// From a form of `text`, which tells a set from a vector.
    pub(super) fn of(builder: &mut Builder, form: &Form<'_>, text: &str) -> Said {
        match &form.kind {
            Kind::Seq(members) => {
                let set = text.as_bytes().get(form.at as usize) == Some(&b'{');
                let flat = members.iter().all(|member| !matches!(member.kind, Kind::Seq(_) | Kind::Map(_)));
                match (&members[..], set, flat) {
                    ([one, other], false, true) => {
                        Said::Pair(builder.value(datum(one)), builder.value(datum(other)))
                    }
                    (_, false, true) => {
                        Said::Values(members.iter().map(|member| builder.value(datum(member))).collect())
                    }
                    (_, true, true) => {
                        Said::Set(members.iter().map(|member| builder.value(datum(member))).collect())
                    }
                    (_, false, false) => {
                        Said::List(members.iter().map(|member| Said::of(builder, member, text)).collect())
                    }
                    (_, true, false) => Said::Set(
                        members
                            .iter()
                            .map(|member| Said::of(builder, member, text).into_value(builder))
                            .collect(),
                    ),
                }
            }
            Kind::Map(pairs) => Said::Map(
                pairs
                    .iter()
                    .map(|(key, value)| (Said::of(builder, key, text), Said::of(builder, value, text)))
                    .collect(),
            ),
            _ => Said::One(builder.value(datum(form))),
        }
    }

    /// Whether it says nothing, or nil.
    pub(super) fn is_nil(&self) -> bool {
        matches!(self, Said::Nothing | Said::One(Value::NIL))
    }

    /// The first and the second of a vector of two.
    pub(super) fn split(self) -> Result<(Value, Said), Said> {
        match self {
            Said::Pair(first, second) => Ok((first, Said::One(second))),
            Said::List(list) => match <Box<[Said; 2]>>::try_from(list) {
                Ok(two) => match *two {
                    [Said::One(first), second] => Ok((first, second)),
                    two => Err(Said::List(Box::new(two))),
                },
                Err(list) => Err(Said::List(list)),
            },
            other => Err(other),
        }
    }

    /// As one value: lists, sets and maps are values like others, equal when they hold the same.
    pub(super) fn into_value(self, builder: &mut Builder) -> Value {
        match self {
            Said::Nothing => Value::NIL,
            Said::One(value) => value,
            deep => {
                let text = deep.spelt(builder);
                builder.value(Datum::text(text))
            }
        }
    }

    /// As members of a list or set; nil has none.
    pub(super) fn into_members(self, builder: &mut Builder) -> Option<Box<[Value]>> {
        match self {
            Said::Nothing | Said::One(Value::NIL) => Some(Box::default()),
            Said::Pair(one, other) => Some(Box::new([one, other])),
            Said::Values(members) | Said::Set(members) => Some(members),
            Said::List(members) => {
                Some(members.into_vec().into_iter().map(|member| member.into_value(builder)).collect())
            }
            Said::One(_) | Said::Map(_) | Said::Accesses(_) | Said::Transfer(_) | Said::Steps(_) => None,
        }
    }

    /// One canonical spelling: sets and maps in ascending order, however they were written.
    fn spelt(&self, builder: &mut Builder) -> String {
        let history = builder.history_mut();
        let datum = |value: &Value| match history.value(*value) {
            Datum::Text(text) if text.starts_with(['[', '{', '#']) || is_word(text) => text.to_string(),
            Datum::Text(text) => format!("{text:?}"),
            other => other.to_string(),
        };
        match self {
            Said::Nothing => "nil".into(),
            Said::One(value) => datum(value),
            Said::Pair(one, other) => format!("[{} {}]", datum(one), datum(other)),
            Said::Values(members) => {
                format!("[{}]", members.iter().map(datum).collect::<Vec<String>>().join(" "))
            }
            Said::Set(members) => {
                let mut members: Vec<String> = members.iter().map(datum).collect();
                members.sort_unstable();
                members.dedup();
                format!("#{{{}}}", members.join(" "))
            }
            Said::List(members) => {
                let members: Vec<String> = members.iter().map(|member| member.spelt(builder)).collect();
                format!("[{}]", members.join(" "))
            }
            Said::Map(pairs) => {
                let mut pairs: Vec<String> = pairs
                    .iter()
                    .map(|(key, value)| format!("{} {}", key.spelt(builder), value.spelt(builder)))
                    .collect();
                pairs.sort_unstable();
                format!("{{{}}}", pairs.join(", "))
            }
            Said::Accesses(_) | Said::Transfer(_) | Said::Steps(_) => "an operation".into(),
        }
    }
}

/// Whether a text needs no quotes to be told from numbers and marks.
fn is_word(text: &str) -> bool {
    text.starts_with(|first: char| first.is_alphabetic())
        && text.chars().all(|letter| letter.is_alphanumeric() || matches!(letter, '-' | '_'))
        && !matches!(text, "nil" | "null" | "true" | "false")
}
