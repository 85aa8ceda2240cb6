//! The rules by which an input's objects are skipped, because they are no operations on the store.
//!
//! - An event of the process `nemesis` is an action of Jepsen's *nemesis*, which injects faults.
//!   Every other value of `process` names a client.
//! - A *note*, such as `{"type":"info","stage":"load"}`, has no known function, and nothing else
//!   that only an operation has.
//!
//! A skipped object is counted in [`Skipped`](crate::history::Skipped). Its other fields are not
//! read, so that they cannot stop the check.

use super::fields::Schema;
use super::form::{Form, Kind, Notation, parse_first};
use super::function::Mapping;
use super::replay::EventType;

pub(super) fn is_nemesis(object: &Form<'_>) -> bool {
    object.get("process").is_some_and(names_nemesis)
}

fn names_nemesis(process: &Form<'_>) -> bool {
    matches!(process.name(), Some("nemesis" | ":nemesis"))
}

/// The nemesis records arbitrary objects, which Clojure may print in a form that is not EDN. If
/// `text` is such an event, this returns the event with its process alone.
pub(super) fn unreadable_nemesis(text: &str, notation: Notation) -> Option<Form<'_>> {
    let field = match notation {
        Notation::Edn => ":process ",
        Notation::Json => "\"process\":",
    };
    let (_, rest) = text.split_once(field)?;
    // With a second field of that name, it is not known which one belongs to the event itself.
    if rest.contains(field) {
        return None;
    }
    let process = parse_first(rest, notation).ok().filter(names_nemesis)?;
    let name = Form { at: 0, kind: Kind::Word("process") };
    Some(Form { at: 0, kind: Kind::Map(vec![(name, process)]) })
}

pub(super) fn has_known_function(object: &Form<'_>, mapping: &Mapping) -> bool {
    object.get("f").and_then(Form::name).is_some_and(|name| mapping.lookup(name).is_some())
}

/// Whether a map is a note. `schema` has the fields of the format's operations.
pub(super) fn is_note(object: &Form<'_>, schema: &Schema, mapping: &Mapping) -> bool {
    let event_type = object.get("type").and_then(Form::name).and_then(EventType::by_name);
    let has = |name| object.get_some(name).is_some();
    if event_type.is_some_and(|known| known != EventType::Info)
        || has_known_function(object, mapping)
        || has("request")
    {
        return false;
    }
    // A client's event with an unknown function may be an operation under the user's own name.
    if has("process") {
        return event_type.is_some() && !has("f") && !has("value");
    }
    // Elle's transactions need neither a process nor a function.
    let accesses = object.get("value").and_then(Form::seq).unwrap_or_default();
    if accesses.first().is_some_and(|access| access.seq().is_some()) {
        return false;
    }
    // Any other object is an operation if it has a function, or a misspelt process or function.
    event_type.is_some() || !(has("f") || schema.has_misspelt(object, &["process", "f"]))
}

/// What to expect of an input that has no operations. `fields` are those of its first note.
pub(super) fn expected_operations(fields: Option<&str>) -> String {
    match fields {
        Some(fields) => format!(
            "operations, but found only objects with fields such as {fields}; write each operation \
             with the fields process, f, value, start and end (docs/reference/history-format.md)"
        ),
        None => "operations, but there are none".into(),
    }
}

/// The first names of a map's fields, for a message.
pub(super) fn field_names(object: &Form<'_>) -> String {
    const LISTED: usize = 8;
    let names = object.map().unwrap_or_default().iter().filter_map(|(field, _)| field.name());
    names.take(LISTED).map(|name| format!("{name:?}")).collect::<Vec<_>>().join(", ")
}
