//! Learns which field of a stamped value holds the plain value.
//!
//! A call writes the plain value 7, and its reply has the stamped value `{:value 7, :version 1}`
//! (see [`super::stamped`]). The replies thus show that the field `:value` holds the plain value. A
//! read of `{:value 9, :version 2}` then needs a write of 9, and a write of 2 cannot explain it. In
//! a list such as `[7 1]`, a field is a position.
//!
//! The method is our own. It parses each stamped value once.

use super::form::{self, Kind, Notation};
use super::raw::RawValue;
use crate::builder::Builder;
use crate::history::{Datum, Value};

/// A test that writes 1, 2, 3 may get the versions 1, 2, 3. Only the names then tell the two fields
/// apart.
const VERSION_NAMES: [&str; 2] = ["version", "revision"];

/// The key of a map's entry, or the position of a list's member.
#[derive(PartialEq)]
pub(super) struct Field(Datum);

impl Field {
    /// The one field that holds the plain value in all `(stamped, plain)` examples, if there is one.
    pub(super) fn learn(
        builder: &mut Builder,
        examples: impl Iterator<Item = (Value, Value)>,
    ) -> Option<Field> {
        let mut candidates: Option<Vec<Field>> = None;
        for (stamped, plain) in examples {
            let mut fitting = Vec::new();
            for (field, value) in fields(builder, stamped) {
                let fits_earlier = candidates.as_ref().is_none_or(|known| known.contains(&field));
                if value == plain && fits_earlier {
                    fitting.push(field);
                }
            }
            candidates = Some(fitting);
        }
        let mut candidates = candidates?;
        candidates.retain(|field| !field.is_named_like_a_version());
        let [only] = <[Field; 1]>::try_from(candidates).ok()?;
        Some(only)
    }

    /// The value of this field in `stamped`, if that has the field.
    pub(super) fn of(&self, builder: &mut Builder, stamped: Value) -> Option<Value> {
        let (_, value) = fields(builder, stamped).into_iter().find(|(field, _)| field == self)?;
        Some(value)
    }

    fn is_named_like_a_version(&self) -> bool {
        let name = self.0.to_string().to_lowercase();
        VERSION_NAMES.iter().any(|version| name.contains(version))
    }
}

/// The fields of a map or a list, with their values. Any other value has none.
fn fields(builder: &mut Builder, value: Value) -> Vec<(Field, Value)> {
    // The history holds a collection as a text, which is EDN unless a string in it starts like a
    // collection.
    let text = builder.history_mut().value(value).to_string();
    let Ok(collection) = form::parse(&text, Notation::Edn) else { return Vec::new() };
    let mut intern = |member| RawValue::from_form(builder, member, &text).into_value(builder);
    let mut fields = Vec::new();
    match &collection.kind {
        Kind::Map(entries) => {
            for (key, member) in entries {
                fields.push((Field(form::datum(key)), intern(member)));
            }
        }
        Kind::Seq(members) => {
            for (position, member) in (0..).zip(members) {
                fields.push((Field(Datum::Int(position)), intern(member)));
            }
        }
        _ => {}
    }
    fields
}
