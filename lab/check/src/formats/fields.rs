//! Checks the field names of operations, to find misspelt ones.
//!
//! Histories contain fields that the checker does not need (`:node`, `:error`), which are skipped.
//! But a misspelt field would be skipped as well, and the operation checked without it: if `end` is
//! called `stop`, a completed operation has an unknown outcome, which agrees with everything. So a
//! field is refused if it resembles a missing one, and other unknown fields get a warning.

use super::form::{Form, Kind, Malformed, datum};
use super::replies::is_acknowledgement;
use crate::builder::Builder;
use crate::history::Withholds;

/// The field names of one kind of object.
pub(super) struct Schema {
    names: &'static [&'static str],
    /// Pairs of a name that people use by mistake, and the correct name.
    synonyms: &'static [(&'static str, &'static str)],
}

/// Other words for our fields. They are not typing errors, so `is_typing_error` cannot find them.
const SYNONYMS: &[(&str, &str)] = &[
    ("stop", "end"),
    ("finish", "end"),
    ("finished", "end"),
    ("return", "end"),
    ("returned", "end"),
    ("completed", "end"),
    ("until", "end"),
    ("begin", "start"),
    ("call", "start"),
    ("called", "start"),
    ("invoked", "start"),
    ("since", "start"),
    ("client", "process"),
    ("pid", "process"),
    ("proc", "process"),
    ("thread", "process"),
    ("op", "f"),
    ("func", "f"),
    ("function", "f"),
    ("operation", "f"),
    ("status", "type"),
    ("outcome", "type"),
    ("val", "value"),
    ("response", "reply"),
    ("answer", "reply"),
    ("init", "initial"),
    ("initial_value", "initial"),
    ("title", "name"),
];

/// Additional fields that many histories have. They are never taken for mistakes, even if a schema
/// has a similar name. For example, a watch event may have a pair's `create` and no `created`.
const HARMLESS: &[&str] = &[
    "time",
    "index",
    "error",
    "node",
    "line",
    "link",
    "position",
    "final?",
    "create",
    "note",
    "exception",
    "refusal",
];

/// An operation in our own format.
pub(super) const OPERATION: Schema = Schema {
    names: &[
        "process", "f", "key", "value", "result", "start", "end", "type", "id", "request", "reply",
    ],
    synonyms: SYNONYMS,
};

/// The optional first line of our own format.
pub(super) const HEADER: Schema = Schema {
    names: &["synod", "version", "name", "model", "initial", "clock"],
    synonyms: SYNONYMS,
};

// The parts of requests to etcd's store, and of its replies. They have no synonyms, so only typing
// errors are found in them.
pub(super) const DELETE: Schema = Schema::new(&["key", "end"]);
pub(super) const TXN: Schema = Schema::new(&["compare", "then", "else"]);
pub(super) const RANGE: Schema = Schema::new(&["key", "end", "revision", "limit", "serializable"]);
pub(super) const PUT: Schema = Schema::new(&["key", "value", "lease"]);
pub(super) const COMPARE: Schema = Schema::new(&["key", "target", "result", "to"]);
pub(super) const PAIR: Schema = Schema::new(&["key", "value", "create", "mod", "version", "lease"]);
const REPLY: Schema =
    Schema::new(&["revision", "pairs", "count", "deleted", "succeeded", "replies", "error"]);
pub(super) const LEASE_GRANT: Schema = Schema::new(&["id", "ttl"]);
pub(super) const LEASE_ID: Schema = Schema::new(&["id"]);
pub(super) const COMPACT: Schema = Schema::new(&["revision"]);

// The parts of a line with a watch stream.
pub(super) const WATCH_LINE: Schema = Schema::new(&["watch", "responses"]);
pub(super) const WATCH_REQUEST: Schema =
    Schema::new(&["client", "key", "end", "revision", "progress", "previous"]);
pub(super) const WATCH_RESPONSE: Schema =
    Schema::new(&["events", "revision", "progress", "time", "error"]);
pub(super) const WATCH_EVENT: Schema =
    Schema::new(&["type", "key", "value", "revision", "created", "previous"]);

/// An invocation or a completion in Jepsen's format.
///
/// It has its own list of synonyms, because most of `SYNONYMS` stand for fields that an event does
/// not have, such as `start` and `end`. The selection is a judgement.
///
/// `process` needs no synonyms. If a history calls it `client`, its events are read as having no
/// process. Such a history is refused as soon as two operations overlap, so a completion is never
/// paired with the wrong invocation.
pub(super) const EVENT: Schema = Schema {
    names: &["process", "type", "f", "value", "key", "time", "index"],
    synonyms: &[
        ("op", "f"),
        ("func", "f"),
        ("function", "f"),
        ("status", "type"),
        ("val", "value"),
    ],
};

/// Refuses an object with an unknown field that resembles a field that the object lacks.
pub(super) fn check(
    builder: &mut Builder,
    schema: &Schema,
    object: &Form<'_>,
) -> Result<(), Malformed> {
    // A value that is not an object has no names to check, and a key that is not a text cannot be a
    // misspelt name. Whether either is acceptable is the caller's decision.
    for (field, _) in object.map().unwrap_or_default() {
        let Some(name) = field.name() else { continue };
        if schema.names.contains(&name) {
            continue;
        }
        // If the real field is present too, the similar name is an additional field, and no
        // mistake.
        if let Some(meant) = schema.meant(name)
            && object.get(meant).is_none()
        {
            return Err(schema.misspelt(field, name, meant));
        }
        warn_of_unknown(builder, name);
    }
    Ok(())
}

/// The doubts about a field that may change what the store must answer.
pub(super) const UNKNOWN_IN_REQUEST: (Withholds, &str) =
    (Withholds::AllVerdicts, "a request has a field that the model does not know");
pub(super) const UNKNOWN_IN_WATCH: (Withholds, &str) =
    (Withholds::WatchVerdicts, "a watch has a field that the model does not know");

/// Like [`check`], for a request. An unknown field may change the right reply, so it withholds
/// verdicts.
pub(super) fn check_request(
    builder: &mut Builder,
    schema: &Schema,
    object: &Form<'_>,
    (withholds, doubt): (Withholds, &str),
) -> Result<(), Malformed> {
    let mut names = object.map().unwrap_or_default().iter().filter_map(|(field, _)| field.name());
    if names.any(|name| !schema.names.contains(&name) && !HARMLESS.contains(&name)) {
        builder.doubt(withholds, 0, doubt);
    }
    check(builder, schema, object)
}

/// Withholds a pass for each field of an object that nothing compares there.
pub(super) fn warn_of_uncompared(
    builder: &mut Builder,
    object: &Form<'_>,
    is_uncompared: impl Fn(&str) -> bool,
) {
    for (key, value) in object.map().unwrap_or_default() {
        let Some(name) = key.name().filter(|name| is_uncompared(name) && value.kind != Kind::Nil)
        else {
            continue;
        };
        let message = format!(
            "the field {name:?} does not belong to this kind of reply, and was not compared"
        );
        builder.doubt(Withholds::Passes, 0, &message);
    }
}

/// Withholds the verdict if a successful operation may have its result in an unknown field. A read
/// would otherwise count as a read of nil, and a refused update as one that took effect.
pub(super) fn doubt_misplaced_result(
    builder: &mut Builder,
    schema: &Schema,
    object: &Form<'_>,
    is_read: bool,
    line: u32,
) {
    const RESULTS: [&str; 9] =
        ["result", "results", "output", "out", "ret", "return", "returned", "response", "reply"];
    let value = object.get("value");
    for (field, content) in object.map().unwrap_or_default() {
        let Some(name) = field.name() else { continue };
        if schema.names.contains(&name) || HARMLESS.contains(&name) || content.kind == Kind::Nil {
            continue;
        }
        let repeats_value = || value.is_some_and(|value| datum(value) == datum(content));
        let is_acknowledgement = || !is_read && is_acknowledgement(&datum(content));
        let is_result = RESULTS.contains(&name) && !repeats_value() && !is_acknowledgement();
        if is_result || (is_read && value.is_none()) {
            let message =
                "an operation may have its result in an unknown field instead of \"value\"";
            builder.doubt(Withholds::AllVerdicts, line, message);
        }
    }
}

/// Like [`check`], for a reply of etcd's store whose kind has only the fields `compared`.
pub(super) fn check_reply(
    builder: &mut Builder,
    object: &Form<'_>,
    compared: &[&str],
) -> Result<(), Malformed> {
    let is_uncompared = |name: &str| !compared.contains(&name) && REPLY.names.contains(&name);
    warn_of_uncompared(builder, object, is_uncompared);
    check(builder, &REPLY, object)
}

/// An unknown field may hold a result, or change the meaning of a request.
fn warn_of_unknown(builder: &mut Builder, name: &str) {
    if !HARMLESS.contains(&name) {
        builder.warn_of_unknown_field(name);
    }
}

/// Does the same as [`check`] for the millions of operations of a history. It remembers results,
/// because comparing each unknown name with every field of the schema is slow.
pub(super) struct FieldChecker {
    schema: &'static Schema,
    /// The unknown names so far that resemble no field.
    unrelated_names: Vec<String>,
    /// The names of the last accepted object, in order. The next one usually has the same.
    last_names: Vec<String>,
}

impl FieldChecker {
    pub(super) fn new(schema: &'static Schema) -> FieldChecker {
        FieldChecker { schema, unrelated_names: Vec::new(), last_names: Vec::new() }
    }

    pub(super) fn check(
        &mut self,
        builder: &mut Builder,
        object: &Form<'_>,
    ) -> Result<(), Malformed> {
        let entries = object.map().unwrap_or_default();
        // A key that is not a text is never refused, so all such keys may count as the name "".
        let names = entries.iter().map(|(field, _)| field.name().unwrap_or_default());
        // The result depends on the names alone, so the same names are accepted again.
        if names.clone().eq(self.last_names.iter().map(String::as_str)) {
            return Ok(());
        }
        for (field, _) in entries {
            let Some(name) = field.name() else { continue };
            let is_accepted = self.schema.names.contains(&name)
                || self.unrelated_names.iter().any(|unrelated| unrelated == name);
            if is_accepted {
                continue;
            }
            match self.schema.meant(name) {
                Some(meant) if object.get(meant).is_none() => {
                    return Err(self.schema.misspelt(field, name, meant));
                }
                // The real field is present too, so this name is accepted here. It is not
                // remembered as unrelated, because a later object may lack the real field.
                Some(_) => {}
                None => self.unrelated_names.push(name.to_string()),
            }
            warn_of_unknown(builder, name);
        }
        self.last_names = names.map(str::to_string).collect();
        Ok(())
    }
}

impl Schema {
    const fn new(names: &'static [&'static str]) -> Schema {
        Schema { names, synonyms: &[] }
    }

    fn misspelt(&self, field: &Form<'_>, name: &str, meant: &str) -> Malformed {
        field.expected(format!(
            "a field that there is instead of {name:?}, which may mean {meant:?}: {}",
            self.names.join(", ")
        ))
    }

    /// Whether an object has a field that probably stands for one of `names`.
    pub(super) fn has_misspelt(&self, object: &Form<'_>, names: &[&str]) -> bool {
        let fields = object.map().unwrap_or_default().iter().filter_map(|(field, _)| field.name());
        fields
            .filter(|field| !self.names.contains(field))
            .any(|field| self.meant(field).is_some_and(|meant| names.contains(&meant)))
    }

    /// The field that an unknown name probably stands for.
    fn meant(&self, name: &str) -> Option<&'static str> {
        if HARMLESS.contains(&name) {
            return None;
        }
        // The parsers look fields up by their exact names, and would skip `End`. In lower case it
        // has no difference from `end`, and so is reported as a typing error below.
        let name = name.to_ascii_lowercase();
        // Several schemas share one list of synonyms, so the correct name may not be in this one.
        if let Some((_, correct)) = self.synonyms.iter().find(|(synonym, _)| *synonym == name)
            && self.names.contains(correct)
        {
            return Some(correct);
        }
        self.names.iter().copied().find(|field| is_typing_error(&name, field))
    }
}

/// Whether `name` is close enough to `field` to be a typing error. The thresholds are a judgement:
/// higher ones would find more mistakes, and refuse more harmless fields.
fn is_typing_error(name: &str, field: &str) -> bool {
    let tolerated_edits = match field.len() {
        // One edit turns `id` or `f` into many unrelated names.
        0..=2 => 0,
        // A name of two letters is just as easily one edit from a field, as `en` is from `end`.
        3 if name.len() <= 2 => 0,
        3..=6 => 1,
        _ => 2,
    };
    // An edit inserts, deletes or replaces a letter, or swaps two neighbours as in `vaule`. It
    // changes the length by at most one, so the lengths rule out most names cheaply.
    name.chars().count().abs_diff(field.len()) <= tolerated_edits
        && strsim::osa_distance(name, field) <= tolerated_edits
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Typing errors and synonyms are recognized, and unrelated fields are not mistaken for them.
    #[test]
    fn misspelt_fields_are_told_from_others() {
        let operation = |name| OPERATION.meant(name);
        assert_eq!(operation("stop"), Some("end"));
        assert_eq!(operation("repyl"), Some("reply"));
        assert_eq!(operation("vaule"), Some("value"));
        assert_eq!(operation("proces"), Some("process"));
        assert_eq!(operation("End"), Some("end"));
        assert_eq!(operation("Type"), Some("type"));
        for other in ["node", "time", "error", "comment", "index", "seed"] {
            assert_eq!(operation(other), None, "{other}");
        }
        assert_eq!(HEADER.meant("intial"), Some("initial"));
        assert_eq!(HEADER.meant("modle"), Some("model"));
        assert_eq!(EVENT.meant("node"), None);
    }

    #[test]
    fn a_watch_event_may_have_the_create_revision_of_its_pair() {
        assert_eq!(WATCH_EVENT.meant("create"), None);
        assert_eq!(WATCH_EVENT.meant("craeted"), Some("created"));
    }
}
