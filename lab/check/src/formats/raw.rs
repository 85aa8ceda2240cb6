//! A value as it is written in the input, before the whole history determines its meaning.
//!
//! `[7 1]` may be the element 1 of the queue 7, a pair that is a value by itself, the two members
//! of a set, or a value with its version. So a raw value keeps the structure of its text, and
//! [`super::interpretation`] converts it once the meaning is known.
//!
//! All raw values of an input are in memory at once, so they must be small. *Scalars* (nil,
//! booleans, numbers and texts) are interned, and a scalar or a pair of them needs no allocation.

use super::error::Expected;
use super::form::{Form, Kind, datum};
use crate::builder::Builder;
use crate::history::{Access, Datum, History, Key, Transfer, Value};

/// A value with the structure that it has in the input.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum RawValue {
    /// The operation has no value field.
    Nothing,
    /// One scalar, which may be nil.
    One(Value),
    /// A vector or list of exactly two scalars.
    Pair(Value, Value),
    /// A vector or list of any other number of scalars.
    Values(Box<[Value]>),
    /// The members of a set, in the order of the input. Duplicates are kept, because a read of a
    /// set that returns a member twice is a violation.
    Set(Box<[Value]>),
    /// A vector or list with at least one member that is not a scalar.
    List(Box<[RawValue]>),
    /// The keys and values of a map, in the order of the input.
    Map(Box<[(RawValue, RawValue)]>),
    /// The reads, writes and appends of a transaction. This variant and the next two never come
    /// from `from_form`: `super::values` makes them if the operation leaves only one meaning.
    Accesses(Box<[Access]>),
    /// The accounts and the amount of a bank transfer.
    Transfer(Box<Transfer>),
    /// The sends and polls of an operation on a Kafka-style log.
    Steps(Box<[Step]>),
}

/// One step of an operation on a Kafka-style log, which the `Key` names.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Step {
    /// The value is the message in an invocation, and `[offset message]` in a completion.
    Send(Key, RawValue),
    /// The `(offset, message)` pairs that a poll returned for one key.
    Poll(Key, Box<[(i64, Value)]>),
    /// A poll without a result, as in an invocation. Some versions of the test harness Maelstrom
    /// record completed polls like this, too.
    BarePoll,
}

impl RawValue {
    /// Interns the scalars of a form. `text` is the text that the form was parsed from.
    pub(super) fn from_form(builder: &mut Builder, form: &Form<'_>, text: &str) -> RawValue {
        match &form.kind {
            // A set's members are only compared, so even a nested collection is interned as one
            // value.
            Kind::Seq(members) if is_set(form, text) => {
                let intern =
                    |member| RawValue::from_form(builder, member, text).into_value(builder);
                RawValue::Set(members.iter().map(intern).collect())
            }
            Kind::Seq(members) => RawValue::from_list(builder, members, text),
            Kind::Map(forms) => {
                let mut entries = Vec::with_capacity(forms.len());
                for (key, value) in forms {
                    let key = RawValue::from_form(builder, key, text);
                    let value = RawValue::from_form(builder, value, text);
                    entries.push((key, value));
                }
                RawValue::Map(entries.into())
            }
            _ => RawValue::One(builder.value(datum(form))),
        }
    }

    fn from_list(builder: &mut Builder, members: &[Form<'_>], text: &str) -> RawValue {
        let is_nested = members.iter().any(|form| matches!(form.kind, Kind::Seq(_) | Kind::Map(_)));
        if is_nested {
            let members = members.iter().map(|member| RawValue::from_form(builder, member, text));
            return RawValue::List(members.collect());
        }
        let mut intern = |scalar: &Form<'_>| builder.value(datum(scalar));
        match members {
            [first, second] => RawValue::Pair(intern(first), intern(second)),
            _ => RawValue::Values(members.iter().map(intern).collect()),
        }
    }

    /// Whether the value is nil or missing.
    pub(super) fn is_nil(&self) -> bool {
        matches!(self, RawValue::Nothing | RawValue::One(Value::NIL))
    }

    /// Splits a pair whose first member is a scalar, such as `[version value]`. Any other value is
    /// returned unchanged as the error.
    pub(super) fn split_pair(self) -> Result<(Value, RawValue), RawValue> {
        match self {
            RawValue::Pair(first, second) => Ok((first, RawValue::One(second))),
            RawValue::List(mut list) => match &mut list[..] {
                [RawValue::One(first), second] => {
                    Ok((*first, std::mem::replace(second, RawValue::Nothing)))
                }
                _ => Err(RawValue::List(list)),
            },
            other => Err(other),
        }
    }

    /// Splits `[key value]`, whose key may be a collection such as `[:users 1]`. Any other value is
    /// returned unchanged as the error.
    pub(super) fn split_key(self, builder: &mut Builder) -> Result<(Value, RawValue), RawValue> {
        match self.split_pair() {
            Err(RawValue::List(list)) => match <[RawValue; 2]>::try_from(list.into_vec()) {
                Ok([key, value]) => Ok((key.into_value(builder), value)),
                Err(list) => Err(RawValue::List(list.into())),
            },
            split => split,
        }
    }

    /// Whether two values are equal, apart from the order in sets and maps.
    pub(super) fn is_same(&self, other: &RawValue, history: &History) -> bool {
        match (self, other) {
            _ if self == other => true,
            (RawValue::One(_) | RawValue::Transfer(_), _) | (_, RawValue::One(_)) => false,
            _ => self.canonical_text(history) == other.canonical_text(history),
        }
    }

    /// Splits `[version value]`. Any other value was recorded without a version, and gets nil,
    /// which means that the version is unknown.
    pub(super) fn split_version(self) -> (Value, RawValue) {
        self.split_pair().unwrap_or_else(|whole| (Value::NIL, whole))
    }

    /// Interns both members of a pair, such as `[expected new]`. `None` if this is not a pair.
    /// Unlike in `split_pair`, the first member may be a collection, because it is a value and not
    /// a key.
    pub(super) fn into_two_values(self, builder: &mut Builder) -> Option<(Value, Value)> {
        let members = match self {
            RawValue::Pair(first, second) => return Some((first, second)),
            RawValue::List(members) => members.into_vec(),
            _ => return None,
        };
        let [first, second] = <[RawValue; 2]>::try_from(members).ok()?;
        Some((first.into_value(builder), second.into_value(builder)))
    }

    /// The integer that this value is. The error says what was expected instead.
    pub(super) fn whole_number(&self, builder: &mut Builder) -> Result<i64, Expected> {
        let RawValue::One(value) = self else { return Err("a whole number".into()) };
        match builder.history_mut().value(*value) {
            Datum::Int(number) => Ok(*number),
            other => Err(format!("a whole number instead of {other}")),
        }
    }

    /// Interns this as a single value. A missing value becomes nil. The history's table holds only
    /// scalars, so a collection is interned as its *canonical text*: a text that is the same for
    /// all collections with the same content.
    pub(super) fn into_value(self, builder: &mut Builder) -> Value {
        match self {
            RawValue::Nothing => Value::NIL,
            RawValue::One(value) => value,
            collection => {
                let text = collection.canonical_text(builder.history_mut());
                builder.value(Datum::text(text))
            }
        }
    }

    /// The members of a list or a set, or `None` for any other value. Nil counts as an empty list,
    /// because a store may return it for a list or a set that was never written.
    pub(super) fn into_members(self, builder: &mut Builder) -> Option<Box<[Value]>> {
        match self {
            RawValue::Nothing | RawValue::One(Value::NIL) => Some(Box::default()),
            RawValue::Pair(first, second) => Some(Box::new([first, second])),
            RawValue::Values(members) | RawValue::Set(members) => Some(members),
            RawValue::List(members) => {
                Some(members.into_iter().map(|member| member.into_value(builder)).collect())
            }
            RawValue::One(_)
            | RawValue::Map(_)
            | RawValue::Accesses(_)
            | RawValue::Transfer(_)
            | RawValue::Steps(_) => None,
        }
    }

    /// The value as EDN. Sets and maps are sorted, because a store may return their members in any
    /// order, and such a read must still match its write.
    fn canonical_text(&self, history: &History) -> String {
        let scalar = |value: &Value| scalar_text(history.value(*value));
        match self {
            RawValue::Nothing => "nil".into(),
            RawValue::One(value) => scalar(value),
            RawValue::Pair(first, second) => format!("[{} {}]", scalar(first), scalar(second)),
            RawValue::Values(members) => {
                let texts: Vec<String> = members.iter().map(scalar).collect();
                format!("[{}]", texts.join(" "))
            }
            RawValue::Set(members) => {
                let mut texts: Vec<String> = members.iter().map(scalar).collect();
                texts.sort_unstable();
                // As the value of a register, `#{1 1}` is the same set as `#{1}`.
                texts.dedup();
                format!("#{{{}}}", texts.join(" "))
            }
            RawValue::List(members) => {
                let texts: Vec<String> =
                    members.iter().map(|member| member.canonical_text(history)).collect();
                format!("[{}]", texts.join(" "))
            }
            RawValue::Map(entries) => {
                let mut texts = Vec::with_capacity(entries.len());
                for (key, value) in entries {
                    let key = key.canonical_text(history);
                    let value = value.canonical_text(history);
                    texts.push(format!("{key} {value}"));
                }
                texts.sort_unstable();
                format!("{{{}}}", texts.join(", "))
            }
            // These describe whole operations. No store holds them, so any text will do.
            RawValue::Accesses(_) | RawValue::Transfer(_) | RawValue::Steps(_) => {
                "an operation".into()
            }
        }
    }
}

/// Whether a `Seq` is a set. Sets and lists are both parsed as that, and only the text tells them
/// apart: `form.at` is the form's offset in it, and for a set that is the brace of its `#{`.
pub(super) fn is_set(form: &Form<'_>, text: &str) -> bool {
    text.as_bytes().get(form.at as usize) == Some(&b'{')
}

/// A scalar as a member of a collection. Texts get quotes, or `["1"]` would equal `[1]`.
fn scalar_text(scalar: &Datum) -> String {
    // Nil, booleans and integers are written without quotes. A text with the same spelling, such as
    // `"true"`, is not a word for `is_word`, and so gets quotes.
    let Datum::Text(text) = scalar else { return scalar.to_string() };
    // A collection inside a set has already been interned as its canonical text, and gets no
    // quotes. A string of the input that starts with one of these characters looks the same, so
    // `["[1]"]` and `[[1]]` are one value. Quotes in lists would cause false violations, because a
    // transaction's read of `[[1]]` has its members interned too, and must match the write.
    let is_collection = text.starts_with(['[', '{', '#']);
    if is_collection || is_word(text) { text.to_string() } else { format!("{text:?}") }
}

/// Whether a text cannot be mistaken for another value if it has no quotes.
fn is_word(text: &str) -> bool {
    text.starts_with(|first: char| first.is_alphabetic())
        && text.chars().all(|letter| letter.is_alphanumeric() || matches!(letter, '-' | '_'))
        && !matches!(text, "nil" | "null" | "true" | "false")
}

/// Normalizes the name of an account or a log. These names also occur as keys of maps, which JSON
/// can write only as strings, so `"7"` must be the same name as 7. `"07"` stays a text.
pub(super) fn key_name(name: Datum) -> Datum {
    if let Datum::Text(text) = &name
        && let Ok(number) = text.parse::<i64>()
        && number.to_string() == **text
    {
        return Datum::Int(number);
    }
    name
}
